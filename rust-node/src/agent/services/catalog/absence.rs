//! Works out why an instance has no visible key.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;

use super::lifecycle::{Event, Phase};
use super::{Catalog, Description, Host, Record};
use crate::agent::services::remains::Remains;
use crate::agent::services::{Address, Cause, CheckStatus};
use mumbai_gossip::wire::Entry;

impl Catalog {
    /// Records that the store has gained or dropped a tombstone or a registration.
    pub(in crate::agent::services) fn notice(&mut self, entry: &Entry) {
        let key = CheckStatus::instance_key(&entry.key).unwrap_or(&entry.key);
        if entry.registered || self.is_absent(key) {
            self.question(key);
        }
    }

    /// Makes the next survey look at an instance.
    pub(in crate::agent::services) fn question(&mut self, key: &str) {
        self.questions.insert(key.to_owned());
    }

    /// The keys that [`explain_absences`](Self::explain_absences) needs to know about. Call
    /// [`set_peers`](Self::set_peers) first.
    pub(in crate::agent::services) fn take_questions(&mut self) -> BTreeSet<String> {
        let mut keys = mem::take(&mut self.questions);
        keys.extend(self.vanished.iter().cloned());
        keys
    }

    fn is_absent(&self, key: &str) -> bool {
        self.is_missing(key) || self.vanished.contains(key) || self.statuses.contains_key(key)
    }

    /// Answers the questions with the tombstones, hidden registrations and notes in the store.
    pub(in crate::agent::services) fn explain_absences(&mut self, remains: &Remains) {
        let is_hidden = |key: &str| remains.entries.get(key).is_some_and(|entry| !entry.deleted);
        for key in &remains.keys {
            let is_instance = self.is_absent(key)
                || remains.failures.contains_key(key)
                || is_hidden(key)
                || is_hidden(&CheckStatus::key(key));
            let has_value = self.records.get(key).is_some_and(Record::has_value);

            // If the record still has a value, the event that hides its key has yet to arrive.
            if is_instance && (!has_value || self.vanished.contains(key)) {
                let (event, description) = self.explain_absence(key, remains);
                self.apply(key, event, description);
            }
        }
    }

    fn explain_absence(&self, key: &str, remains: &Remains) -> (Event, Option<Description>) {
        if let Some((failure, note)) = remains.failures.get(key) {
            let description = Description {
                entry: Arc::clone(note),
                address: Some(failure.address.clone()),
                cause: Some(failure.cause),
            };
            return (Event::Failed, Some(description));
        }

        let stored = remains.entries.get(key);
        let stored_status = remains.entries.get(&CheckStatus::key(key));

        // A failure has no note if its value has no address, so a hidden status counts as well.
        let hidden_status = stored_status.filter(|status| {
            let is_deleted_by_same_host =
                |entry: &Arc<Entry>| entry.deleted && entry.source_node == status.source_node;
            !status.deleted && stored.is_none_or(is_deleted_by_same_host)
        });
        if let Some(status) = self.statuses.get(key).or(hidden_status).and_then(describe_status) {
            return (Event::Failed, Some(status));
        }

        let record = self.records.get(key);
        match stored {
            Some(hidden) if !hidden.deleted => {
                let host = &hidden.source_node;
                let is_cut_off = self.lost.contains(host) && !self.hosts.contains_key(host);
                let event = if is_cut_off { Event::CutOff } else { Event::Hidden };
                (event, Some(Description::of(hidden)))
            }
            Some(tombstone) => {
                let is_leftover =
                    record.is_some_and(|record| self.is_leftover(record, tombstone, remains));
                (if is_leftover { Event::Failed } else { Event::Deleted }, None)
            }
            None => {
                // A service that never had its key has stopped if it has withdrawn its status.
                let has_withdrawn = stored_status.zip(record).is_some_and(|(status, record)| {
                    status.deleted && record.about.entry.key == status.key
                });
                (if has_withdrawn { Event::Deleted } else { Event::Dropped }, None)
            }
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

        let follows_directly = tombstone.key == *key
            && tombstone.source_node == *host
            && tombstone.timestamp == timestamp + 1;
        *registered && follows_directly && was_interrupted
    }
}

fn describe_status(entry: &Arc<Entry>) -> Option<Description> {
    let address = CheckStatus::of(entry)?.instance.as_deref().and_then(Address::parse);
    Some(Description { entry: Arc::clone(entry), address, cause: Some(Cause::Check) })
}
