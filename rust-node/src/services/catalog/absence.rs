//! Works out why an instance has no visible key.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::lifecycle::{Event, Phase};
use super::{Catalog, Description, Host, Record};
use crate::services::remains::Remains;
use crate::services::{Address, Cause, CheckStatus};
use mumbai_gossip::wire::Entry;

impl Catalog {
    /// The keys that [`explain_absences`](Self::explain_absences) needs to know about.
    pub(in crate::services) fn absent_keys(&self) -> BTreeSet<String> {
        let missing = self.records.iter().filter(|(_, record)| record.phase.is_missing());
        let keys = missing.map(|(key, _)| key).chain(&self.vanished).chain(self.statuses.keys());
        keys.cloned().collect()
    }

    /// Applies what the store has left. Call [`set_peers`](Self::set_peers) first.
    pub(in crate::services) fn explain_absences(&mut self, remains: &Remains) {
        let mut keys = self.absent_keys();
        let hidden = remains.entries.values().filter(|entry| !entry.deleted);
        let instance = |key| CheckStatus::instance_key(key).unwrap_or(key).to_owned();
        keys.extend(hidden.map(|entry| instance(&entry.key)));
        keys.extend(remains.failures.keys().cloned());
        for key in keys {
            let has_value = self.records.get(&key).is_some_and(Record::has_value);
            // Otherwise the key is visible, or the event that hides or shows it is still to come.
            if !remains.visible.contains(&key) && (!has_value || self.vanished.contains(&key)) {
                let (event, description) = self.explain_absence(&key, remains);
                self.apply(&key, event, description);
            }
        }
    }

    fn explain_absence(&self, key: &str, remains: &Remains) -> (Event, Option<Description>) {
        if let Some((failure, note)) = remains.failures.get(key) {
            let (address, cause) = (Some(failure.address.clone()), Some(failure.cause));
            return (Event::Failed, Some(Description { entry: Arc::clone(note), address, cause }));
        }
        let stored = remains.entries.get(key);
        let stored_status = remains.entries.get(&CheckStatus::key(key));
        // An agent of an earlier release writes no notes, so a status has to count as well.
        let hidden_status = stored_status.filter(|status| {
            let is_same_host = |it: &Arc<Entry>| it.deleted && it.source_node == status.source_node;
            !status.deleted && stored.is_none_or(is_same_host)
        });
        if let Some(status) = self.statuses.get(key).or(hidden_status).and_then(describe_status) {
            return (Event::Failed, Some(status));
        }
        let record = self.records.get(key);
        match stored {
            Some(hidden) if !hidden.deleted => {
                let host = &hidden.source_node;
                let is_cut_off = self.lost.contains(host) && !self.hosts.contains_key(host);
                (
                    if is_cut_off { Event::CutOff } else { Event::Hidden },
                    Some(Description::of(hidden)),
                )
            }
            Some(tombstone)
                if record.is_some_and(|it| self.is_leftover(it, tombstone, remains)) =>
            {
                (Event::Failed, None)
            }
            Some(_) => (Event::Deleted, None),
            // The service never had its key, and has withdrawn its status.
            None if stored_status.is_some_and(|status| {
                status.deleted && record.is_some_and(|it| it.about.entry.key == status.key)
            }) =>
            {
                (Event::Deleted, None)
            }
            None => (Event::Dropped, None),
        }
    }

    /// Whether a restarted node has deleted the registration because nobody renewed it. Such a
    /// tombstone is one millisecond newer than the registration (MGP1-REC-005). A node that stops
    /// cleanly dates its tombstones in the same way, but has not restarted or crashed.
    fn is_leftover(&self, record: &Record, tombstone: &Entry, remains: &Remains) -> bool {
        let Entry { key, timestamp, source_node: host, registered, .. } = &*record.about.entry;
        let started =
            if *host == self.own_id { Some(&remains.started) } else { self.starts.get(host) };
        let was_interrupted = started.is_some_and(|started| started > timestamp)
            || matches!(self.host(record), Host::Dead { .. } | Host::Unknown)
            || matches!(record.phase, Phase::Failing | Phase::Down);
        *registered
            && (key, host, timestamp + 1)
                == (&tombstone.key, &tombstone.source_node, tombstone.timestamp)
            && was_interrupted
    }
}

fn describe_status(entry: &Arc<Entry>) -> Option<Description> {
    let address = CheckStatus::of(entry)?.instance.as_deref().and_then(Address::parse);
    Some(Description { entry: Arc::clone(entry), address, cause: Some(Cause::Check) })
}
