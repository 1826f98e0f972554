//! This node's own registrations, and the repairs that keep the store in line with them
//! (chapter 6).

use alloc::collections::{BTreeMap, BTreeSet};
use core::ops::RangeInclusive;

use super::time::Wall;
use crate::prelude::*;
use crate::wire::{CanonicalJson, Entry};

/// How to replace an entry that has this node's id but was not written by this run.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Repair {
    /// Register this value again (MGP1-STO-016).
    Register(String, CanonicalJson),
    /// Delete a previous run's registration (MGP1-STO-015).
    Delete(String),
}

/// What happens to a registration when this node leaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lifetime {
    /// The node deletes it.
    Node,
    /// It stays for the node's lease, because its service keeps running.
    Leased,
}

#[derive(Debug)]
struct Registration {
    timestamp: Wall,
    value: CanonicalJson,
    lifetime: Lifetime,
}

/// What this node has registered in its current run.
#[derive(Debug, Default)]
pub(super) struct Registrations {
    own: BTreeMap<String, Registration>,
    /// The keys of `own` by timestamp, so that a tick finds the stale ones without a scan.
    by_timestamp: BTreeSet<(Wall, String)>,
    /// Keys whose entries have our id, but were written by a previous run or another process.
    foreign: BTreeSet<String>,
}

impl Registrations {
    /// Records a local write.
    pub(super) fn wrote(&mut self, entry: &Entry) {
        self.forget(&entry.key);
        if entry.registered {
            let registration = Registration {
                timestamp: Wall(entry.timestamp),
                value: entry.value.clone(),
                lifetime: Lifetime::Node,
            };
            self.by_timestamp.insert((registration.timestamp, entry.key.clone()));
            self.own.insert(entry.key.clone(), registration);
        }
    }

    fn forget(&mut self, key: &str) {
        self.foreign.remove(key);
        if let Some((key, own)) = self.own.remove_entry(key) {
            self.by_timestamp.remove(&(own.timestamp, key));
        }
    }

    /// Records that a received entry has replaced the stored one.
    pub(super) fn received(&mut self, entry: &Entry, own_id: &str) {
        if entry.source_node != own_id {
            self.forget(&entry.key);
        } else if entry.registered || self.own.contains_key(&entry.key) {
            self.foreign.insert(entry.key.clone());
        } else {
            self.foreign.remove(&entry.key);
        }
    }

    pub(super) fn has_foreign(&self) -> bool {
        !self.foreign.is_empty()
    }

    /// Whether this run has registered this value, and nobody has replaced it.
    pub(super) fn has(&self, key: &str, value: &CanonicalJson) -> bool {
        self.own.get(key).is_some_and(|own| own.value == *value) && !self.foreign.contains(key)
    }

    /// Makes a registration outlive this node.
    pub(super) fn lease(&mut self, key: &str) {
        if let Some(own) = self.own.get_mut(key) {
            own.lifetime = Lifetime::Leased;
        }
    }

    pub(super) fn is_leased(&self, key: &str) -> bool {
        self.own.get(key).is_some_and(|own| own.lifetime == Lifetime::Leased)
    }

    /// The keys of the registrations that end when this node leaves.
    pub(super) fn ending(&self) -> Vec<String> {
        let ending = self.own.iter().filter(|(_, own)| own.lifetime == Lifetime::Node);
        ending.map(|(key, _)| key.clone()).collect()
    }

    /// Takes the repairs that are due. While the node `is_inheriting`, it deletes nothing, because
    /// the services of its previous run still have time to renew (chapter 18).
    pub(super) fn take_repairs(&mut self, is_inheriting: bool) -> Vec<Repair> {
        let own = &self.own;
        let due = self.foreign.extract_if(.., |key| !is_inheriting || own.contains_key(key));
        let repair = |key: String| match own.get(&key) {
            Some(own) => Repair::Register(key, own.value.clone()),
            None => Repair::Delete(key),
        };
        due.map(repair).collect()
    }

    /// The keys and values of this run's registrations.
    pub(super) fn all(&self) -> Vec<(String, CanonicalJson)> {
        self.own.iter().map(|(key, own)| (key.clone(), own.value.clone())).collect()
    }

    /// The registrations whose timestamps are outside the `fresh` range. They must be written
    /// again (MGP1-STO-017).
    pub(super) fn stale(&self, fresh: &RangeInclusive<Wall>) -> Vec<(String, CanonicalJson)> {
        let old = self.by_timestamp.iter().take_while(|(at, _)| at < fresh.start());
        let future = self.by_timestamp.iter().rev().take_while(|(at, _)| at > fresh.end());
        old.chain(future)
            .filter(|(_, key)| !self.foreign.contains(key))
            .map(|(_, key)| (key.clone(), self.own[key].value.clone()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::testing::{entry, registration};

    #[test]
    fn a_previous_runs_registration_is_deleted_once_it_is_no_longer_inherited() {
        let mut registrations = Registrations::default();
        registrations.received(&registration("web", 1, "own"), "own");
        assert_eq!(registrations.take_repairs(true), []);
        assert_eq!(registrations.take_repairs(false), [Repair::Delete("web".to_owned())]);
    }

    #[test]
    fn a_registration_is_restored_if_a_previous_run_replaced_it_but_not_if_a_peer_did() {
        let mut registrations = Registrations::default();
        let own = registration("web", 1, "own");
        registrations.wrote(&own);

        registrations.received(&entry("web", 2, "own"), "own");
        let repair = Repair::Register("web".to_owned(), own.value.clone());
        assert_eq!(registrations.take_repairs(true), [repair]);

        registrations.received(&entry("web", 3, "peer"), "own");
        assert!(!registrations.has("web", &own.value));
        assert!(!registrations.has_foreign());
    }

    #[test]
    fn only_registrations_without_a_lease_end_with_the_node() {
        let mut registrations = Registrations::default();
        registrations.wrote(&registration("embedded", 1, "own"));
        registrations.wrote(&registration("external", 1, "own"));
        registrations.lease("external");
        assert_eq!(registrations.ending(), ["embedded"]);
    }

    #[test]
    fn old_and_future_dated_registrations_are_stale() {
        let mut registrations = Registrations::default();
        for (key, timestamp) in [("old", 9), ("fresh", 10), ("future", 21)] {
            registrations.wrote(&registration(key, timestamp, "own"));
        }
        let stale = registrations.stale(&(Wall(10)..=Wall(20)));
        assert_eq!(stale.iter().map(|(key, _)| key).collect::<Vec<_>>(), ["old", "future"]);

        registrations.wrote(&registration("old", 20, "own"));
        registrations.received(&entry("future", 22, "peer"), "own");
        assert_eq!(registrations.stale(&(Wall(10)..=Wall(20))), []);
    }
}
