//! The recent entries, and the entries that the node has yet to broadcast.

use std::collections::{BTreeMap, BTreeSet};

use super::handled::Handled;
use super::me::Me;
use crate::model::duty::Duty;
use crate::model::freedoms::{OLD_VERSIONS, OMIT_EXPIRED};
use crate::model::stored::{Entries, Stored};
use crate::model::time::Time;

#[derive(Clone, Default)]
pub struct Gossip {
    recent: BTreeMap<String, Recent>,
    queue: BTreeMap<String, Queued>,
    last_broadcast: Option<Time>,
    /// How many broadcast datagrams each member has sent since then.
    echoes: BTreeMap<String, usize>,
}

/// The last new entry of a key. Only [`Gossip`] changes it.
#[derive(Clone)]
pub struct Recent {
    pub entry: Stored,
    pub since: Time,
    /// Whether the node has to repeat the entry in its probes and answers.
    pub repeat: Duty,
    /// The digests of this entry and of the recent entries that it replaced.
    pub versions: BTreeSet<u64>,
}

/// A key that the node has yet to broadcast.
#[derive(Clone, Default)]
struct Queued {
    /// Since when the broadcast is required. `None` if the node may leave it out.
    due: Option<Time>,
    /// The digests of the versions that the node may broadcast.
    versions: BTreeSet<u64>,
}

impl Gossip {
    pub fn recent(&self) -> &BTreeMap<String, Recent> {
        &self.recent
    }

    pub fn last_broadcast(&self) -> Option<Time> {
        self.last_broadcast
    }

    /// How many broadcast datagrams the busiest member has sent since the node's last broadcast.
    pub fn most_echoes(&self) -> usize {
        self.echoes.values().copied().max().unwrap_or(0)
    }

    /// Notes the input of a step, if it is a member's broadcast.
    pub fn note_echo(&mut self, handled: &Handled) {
        if let Some(received) = handled.received()
            && received.is_verified()
            && received.message.kind.is_broadcast()
        {
            *self.echoes.entry(received.message.address.clone()).or_default() += 1;
        }
    }

    pub fn is_queued(&self, key: &str) -> bool {
        self.queue.contains_key(key)
    }

    /// Whether the node may broadcast this version of the entry's key as a new entry.
    pub fn may_broadcast(&self, entry: &Stored) -> bool {
        let queued = self.queue.get(&*entry.key);
        queued.is_some_and(|queued| OLD_VERSIONS.allows(&queued.versions).contains(&entry.digest))
    }

    /// The keys that the node has to broadcast, each with the time since which that is so.
    pub fn due(&self) -> impl Iterator<Item = (&String, Time)> {
        self.queue.iter().filter_map(|(key, queued)| Some((key, queued.due?)))
    }

    /// Notes a new entry, with the node's duties to repeat it and to broadcast it.
    pub fn note_new_entry(&mut self, me: &Me, entry: &Stored, repeat: Duty, broadcast: Duty) {
        let key = entry.key.to_string();
        let mut versions = self.recent.remove(&key).map_or_default(|recent| recent.versions);
        versions.insert(entry.digest);
        let recent = Recent { entry: entry.clone(), since: me.now(), repeat, versions };
        self.recent.insert(key.clone(), recent);

        // An entry from a SYNC can take the place of a queued version, but is not queued itself.
        if broadcast != Duty::MustNot || self.queue.contains_key(&key) {
            let queued = self.queue.entry(key).or_default();
            queued.due = (broadcast == Duty::Must).then_some(me.now());
            queued.versions.insert(entry.digest);
        }
    }

    /// Notes an entry that the node may treat as new or not.
    pub fn allow_new_entry(&mut self, me: &Me, entry: &Stored) {
        self.note_new_entry(me, entry, Duty::May, Duty::May);
    }

    /// Stops demanding the broadcast of keys whose entries the node has dropped, or that have
    /// expired. An expired entry need not be repeated either, even if the clock is set back later.
    pub fn waive_dropped(&mut self, me: &Me, actual: &Entries) {
        let is_expired = |entry: &Stored| OMIT_EXPIRED.allows(me.is_expired(entry));
        for (key, queued) in &mut self.queue {
            queued.due.take_if(|_| actual.get(key).is_none_or(is_expired));
        }
        for recent in self.recent.values_mut() {
            if recent.repeat == Duty::Must && is_expired(&recent.entry) {
                recent.repeat = Duty::May;
            }
        }
    }

    /// Notes a broadcast of these entries by a node that holds the entries `held`.
    pub fn note_broadcast<'a>(
        &mut self,
        me: &Me,
        entries: impl Iterator<Item = &'a Stored>,
        held: &Entries,
    ) {
        self.last_broadcast = Some(me.now());
        self.echoes.clear();
        for entry in entries {
            let Some(queued) = self.queue.get_mut(&*entry.key) else { continue };
            let is_last = held.get(&*entry.key) == Some(entry);
            if queued.versions.remove(&entry.digest) && (is_last || queued.versions.is_empty()) {
                self.queue.remove(&*entry.key);
            }
        }
    }

    /// Forgets the entries that are no longer recent under any tolerance.
    pub fn expire(&mut self, me: &Me) {
        // An entry is recent for three intervals, and the fourth covers the tolerances.
        let limit = 4 * me.config().gossip_interval;
        self.recent.retain(|_, recent| me.now() - me.resumed().max(recent.since) <= limit);
    }
}
