//! The store that a node must hold after the generated operations so far.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use crate::cases::udp::shared::entries::reason_to_skip;
use crate::cases::udp::shared::sync::{HashedEntry, PeerStore};
use crate::oracle::reasons::requirement_of;
use crate::oracle::store::Entry;

/// The limits of a node with a small store.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub(super) max_entries: usize,
    pub(super) max_tombstones: usize,
}

/// What a received entry does to the store.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    New,
    /// The node holds this entry already, or an entry that beats it.
    Lost,
    /// The node does not merge the entry, because of this requirement.
    Skipped(&'static str),
}

#[derive(Default)]
pub(super) struct ExpectedStore {
    store: PeerStore,
}

impl ExpectedStore {
    pub(super) fn get(&self, key: &str) -> Option<&Entry> {
        self.entries().get(key).map(|held| &held.entry)
    }

    pub(super) fn entries(&self) -> &BTreeMap<String, HashedEntry> {
        self.store.entries()
    }

    pub(super) fn digests(&self, prefix: &str) -> Map<String, Value> {
        self.store.digests(prefix)
    }

    pub(super) fn merge(&mut self, key: &str, sent: &Value) -> Effect {
        let skipped_for =
            |reason| Effect::Skipped(requirement_of(reason).expect("a reason of chapter 10"));
        let entry = match Entry::check(key, sent) {
            Ok(entry) => entry,
            Err(reason) => return skipped_for(reason),
        };
        if let Some(reason) = reason_to_skip(&entry) {
            return skipped_for(reason);
        }
        if self.get(key).is_some_and(|held| entry.order(held, key).is_le()) {
            return Effect::Lost;
        }

        self.store.insert(key, entry);
        Effect::New
    }

    /// Applies the limits after one entry. Returns the dropped key and the requirement that drops
    /// it.
    pub(super) fn evict(&mut self, limits: Limits) -> Option<(String, &'static str)> {
        let (tombstones, others): (Vec<_>, Vec<_>) =
            self.entries().iter().partition(|(_, held)| held.entry.deleted);

        let (key, requirement) = if others.len() > 2 * limits.max_entries {
            let (key, _) = others.iter().max_by_key(|(_, held)| &held.path)?;
            (*key, "MGP1-STO-012")
        } else if tombstones.len() > limits.max_tombstones {
            let (key, oldest) =
                tombstones.iter().min_by_key(|(_, held)| (held.entry.timestamp, &held.path))?;
            let timestamp = oldest.entry.timestamp;
            let tied = tombstones.iter().filter(|(_, held)| held.entry.timestamp == timestamp);
            (*key, if tied.count() > 1 { "MGP1-REC-004" } else { "MGP1-STO-013" })
        } else {
            return None;
        };

        let key = key.clone();
        self.store.remove(&key);
        Some((key, requirement))
    }
}
