//! The entries, and what happens to them in the current step.
//!
//! The model first applies the step's input to its own entries, without expiry or eviction. It then
//! compares them with the `actual` entries that the node reports, and adopts those.

use std::collections::{BTreeMap, BTreeSet};

use super::handled::Handled;
use super::me::Me;
use super::registrations::Registrations;
use crate::model::duty::Duty;
use crate::model::finding::Name;
use crate::model::freedoms::{
    ANY_TIED_TOMBSTONE, CAPACITY_COUNT, COUNT_REFUSALS, DROPPED_AS_NEW, LIMITS_AT_ANY_TIME,
    OMIT_EXPIRED,
};
use crate::model::observation::Message;
use crate::model::stored::{Entries, Stored};

#[derive(Clone, Default)]
pub struct Store {
    entries: Entries,
    /// The entries at the start of the step, because a node may send before it applies a message.
    before: Entries,
    changes: Changes,
}

/// What happens to the store in one step.
#[derive(Clone, Default)]
struct Changes {
    /// For each key of the input, the check that fails if the node holds another entry than expected.
    rules: BTreeMap<String, Name>,
    /// The entries of the input that changed the store.
    merged: Entries,
    /// The received entries that lost against the entry that the node held.
    outvoted: Entries,
    /// The keys of those that lost against an archived tombstone instead.
    outdated: BTreeSet<String>,
    /// What the node wrote of its own accord.
    own: Entries,
    has_skipped_future: bool,
    /// Whether the node also changed the store of its own accord, by writing or dropping entries.
    was_maintained: bool,
}

/// Whether there are more tombstones, or more other entries, than the node may hold.
pub fn is_over_limit(me: &Me, entries: &Entries, is_tombstone: bool) -> bool {
    let count = entries.values().filter(|entry| entry.deleted == is_tombstone).count();
    count > me.config().store_limit(is_tombstone)
}

/// Whether EVICT drops `entry` before `other`.
fn is_evicted_before(me: &Me, entry: &Stored, other: &Stored) -> bool {
    match (entry.deleted, other.deleted) {
        _ if entry.key == other.key => false,
        (false, false) => entry.path > other.path,
        (true, true) if entry.timestamp == other.timestamp => {
            ANY_TIED_TOMBSTONE.allows(!me.config().implements.recovery) || entry.path < other.path
        }
        (true, true) => entry.timestamp < other.timestamp,
        _ => false,
    }
}

impl Store {
    pub fn entries(&self) -> &Entries {
        &self.entries
    }

    pub fn before(&self) -> &Entries {
        &self.before
    }

    pub fn get(&self, key: &str) -> Option<&Stored> {
        self.entries.get(key)
    }

    /// Whether the store holds exactly this version of the entry's key.
    pub fn holds(&self, entry: &Stored) -> bool {
        self.get(&entry.key) == Some(entry)
    }

    pub fn has_changed(&self) -> bool {
        self.entries != self.before
    }

    /// For each key of this step's input, the check that fails if the node holds another entry.
    pub fn rules(&self) -> &BTreeMap<String, Name> {
        &self.changes.rules
    }

    /// The entry of this step's input that changed the key.
    pub fn merged(&self, key: &str) -> Option<&Stored> {
        self.changes.merged.get(key)
    }

    /// The entry of this step's input that lost against the held entry.
    pub fn outvoted(&self, key: &str) -> Option<&Stored> {
        self.changes.outvoted.get(key)
    }

    /// The entries that changed the store in this step, whether or not it still holds them.
    pub fn arrivals(&self) -> impl Iterator<Item = &Stored> {
        self.changes.merged.values().chain(self.changes.own.values())
    }

    pub fn has_skipped_future(&self) -> bool {
        self.changes.has_skipped_future
    }

    /// Whether the node wrote or dropped entries of its own accord in this step.
    pub fn was_maintained(&self) -> bool {
        self.changes.was_maintained
    }

    /// Whether digests and responses may leave out some of the entries.
    pub fn has_expired_entries(&self, me: &Me) -> bool {
        OMIT_EXPIRED.allows(self.before.values().any(|entry| me.is_expired(entry)))
    }

    pub fn future_entries(&self, me: &Me) -> impl Iterator<Item = &Stored> {
        self.entries.values().filter(|entry| me.is_future(entry.time()))
    }

    pub fn had_future_entries(&self, me: &Me) -> bool {
        self.before.values().any(|entry| me.is_future(entry.time()))
    }

    /// Whether EVICT can have dropped the entry. Every entry that the node held at any point of the
    /// step can have displaced it.
    pub fn may_evict(&self, me: &Me, entry: &Stored, actual: &Entries) -> bool {
        let stores = LIMITS_AT_ANY_TIME.allows([&self.before, &self.entries, actual]);
        let held = stores.into_iter().flat_map(Entries::values);
        let kept = held.filter(|other| is_evicted_before(me, entry, other)).map(|other| &other.key);
        BTreeSet::from_iter(kept).len() >= me.config().store_limit(entry.deleted)
    }

    pub fn may_drop(&self, me: &Me, entry: &Stored, actual: &Entries) -> bool {
        me.is_expired(entry) || self.may_evict(me, entry, actual)
    }

    /// Whether MGP1-REC-003 applies to an entry of this step, in whatever order the node merges.
    pub fn is_evicted_on_arrival(&self, me: &Me, handled: &Handled, entry: &Stored) -> bool {
        let kept = self.before.values().filter(|other| self.holds(other));
        me.config().implements.recovery
            && entry.deleted
            && handled.contains(entry)
            && kept.filter(|other| is_evicted_before(me, entry, other)).count()
                >= me.config().max_tombstones
    }

    /// Whether the node treats an entry that changed its store as a new entry (chapter 7).
    pub fn is_new(&self, me: &Me, handled: &Handled, entry: &Stored, actual: &Entries) -> Duty {
        match actual.get(&*entry.key) {
            None if self.is_evicted_on_arrival(me, handled, entry) => Duty::MustNot,
            Some(held) if held == entry && !is_over_limit(me, actual, entry.deleted) => Duty::Must,
            _ => DROPPED_AS_NEW.allows(Duty::May),
        }
    }

    /// Whether the node finds a new entry in this step's input.
    pub fn has_new_entry(&self, me: &Me, handled: &Handled, actual: &Entries) -> Duty {
        let merged = self.changes.merged.values();
        let duties = Vec::from_iter(merged.map(|entry| self.is_new(me, handled, entry, actual)));

        // An outvoted entry wins if the node has dropped the held entry first.
        let may_have_won =
            |entry: &Stored| actual.get(&*entry.key).is_none_or(|held| held == entry);

        if duties.contains(&Duty::Must) {
            Duty::Must
        } else if duties.contains(&Duty::May) || self.changes.outvoted.values().any(may_have_won) {
            Duty::May
        } else {
            Duty::MustNot
        }
    }

    /// How often the node may count `entry.capacity` in this step, beyond the evictions that the
    /// model has seen. It may also count evicted tombstones, and its own writes that a full store
    /// refuses.
    pub fn uncertain_evictions(&self, me: &Me, mine: &Registrations, actual: &Entries) -> usize {
        let config = me.config();
        let changes = &self.changes;
        let keys = BTreeSet::from_iter(self.entries.keys().chain(actual.keys())).len();

        let lacks =
            |key: &String| self.get(key).is_none_or(|held| held.deleted || me.is_expired(held));
        let may_refuse = keys >= config.max_entries && mine.keys().any(lacks);
        if COUNT_REFUSALS.allows(may_refuse) {
            // Nothing limits how often a node tries to write a registration again.
            return usize::MAX;
        }

        if keys <= config.max_tombstones.min(2 * config.max_entries) {
            return 0;
        }
        let inputs = changes.merged.len() + changes.outvoted.len() + mine.keys().count();
        CAPACITY_COUNT.allows(keys - actual.len() + inputs)
    }

    pub fn begin_step(&mut self) {
        if self.has_changed() {
            self.before.clone_from(&self.entries);
        }
        self.changes = Changes::default();
    }

    /// MERGE, without EVICT. Returns the keys of the skipped entries, with the reasons.
    pub fn merge(
        &mut self,
        me: &Me,
        mine: &mut Registrations,
        message: &Message,
        is_relocated: bool,
    ) -> Vec<(String, String)> {
        let mut skipped = Vec::new();
        let values =
            self.entries.values().chain(message.entries.values()).filter(|entry| !entry.deleted);
        let may_overflow =
            message.entries.len() > 1 && values.count() > me.config().non_tombstone_limit();

        for (key, entry) in &message.entries {
            let mut skip = |reason: &str| skipped.push((key.clone(), reason.to_owned()));
            let (rule, wins) = match self.entries.get(key) {
                _ if me.is_future(entry.time()) => {
                    skip("entry.future");
                    self.changes.has_skipped_future = true;
                    ("STO-007/not-stored", false)
                }
                _ if me.is_expired(entry) => {
                    skip("entry.expired");
                    ("STO-010/not-stored", false)
                }

                _ if self.changes.outdated.contains(key) => ("STO-006/winner", false),
                None => ("STO-006/new-key", true),
                Some(held) if me.is_future(held.time()) => ("STO-018/received", true),
                Some(held) => {
                    let wins = entry.rank() > held.rank();
                    if !wins && entry != held {
                        self.changes.outvoted.insert(key.clone(), entry.clone());
                    }
                    ("STO-006/winner", wins)
                }
            };

            self.note_rule(key, if wins && is_relocated { "NET-002/entries" } else { rule });
            if wins {
                mine.note_replacement(me, self.get(key), entry, may_overflow);
                self.put(entry);
            }
        }
        skipped
    }

    /// Notes an entry of the input that MERGE must not store (MGP1-ARC-001).
    pub fn note_outdated(&mut self, entry: &Stored) {
        self.changes.outdated.insert(entry.key.to_string());
        self.changes.outvoted.insert(entry.key.to_string(), entry.clone());
    }

    /// Drops a value that an expired tombstone has deleted (MGP1-ARC-003).
    pub fn drop_deleted(&mut self, key: &str) {
        self.entries.remove(key);
    }

    /// Stores a local write.
    pub fn write(&mut self, me: &Me, entry: &Stored) {
        let is_before_start = me.wall() < me.updated() && me.config().implements.leases;
        let rule = match self.get(&entry.key) {
            Some(held) if me.is_future(held.time()) => "STO-018/written",
            _ if entry.registered && is_before_start => "LEA-003/timestamp",
            _ if entry.deleted => "STO-009/tombstone",
            _ => "STO-008/timestamp",
        };
        self.note_rule(&entry.key, rule);
        self.put(entry);
    }

    /// Notes which check fails if the node holds an unexpected entry for a key of the input.
    pub fn note_rule(&mut self, key: &str, rule: Name) {
        self.changes.rules.insert(key.to_owned(), rule);
    }

    /// Stores an entry of the input.
    pub fn put(&mut self, entry: &Stored) {
        self.entries.insert(entry.key.to_string(), entry.clone());
        self.changes.merged.insert(entry.key.to_string(), entry.clone());
    }

    /// Stores an entry that the node wrote of its own accord before it handled the input.
    pub fn put_early(&mut self, entry: &Stored) {
        self.entries.insert(entry.key.to_string(), entry.clone());
        self.changes.was_maintained = true;
    }

    /// Notes an entry that the node wrote of its own accord after it handled the input.
    pub fn note_own(&mut self, entry: &Stored) {
        self.changes.own.insert(entry.key.to_string(), entry.clone());
    }

    /// Notes whether the node's entries differ from what the input alone explains.
    pub fn compare(&mut self, actual: &Entries) {
        self.changes.was_maintained |= self.entries != *actual;
    }

    pub fn adopt(&mut self, actual: &Entries) {
        if self.entries != *actual {
            self.entries.clone_from(actual);
        }
    }
}
