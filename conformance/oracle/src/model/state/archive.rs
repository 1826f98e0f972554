//! The tombstones that the node has archived, and what they do to the current step's input.
//!
//! Any node may have an archive, wholly or in part, and no request shows it. The model therefore
//! keeps every tombstone that the node *can* have archived, and reads from the node's entries
//! whether one of them had an effect. A tombstone is *required* if a node with the profile `archive`
//! must have it.

use std::collections::{BTreeMap, BTreeSet};

use super::me::Me;
use super::registrations::Registrations;
use super::store::Store;
use crate::model::freedoms::{
    ARCHIVE_EVICTED, FORGET_ARCHIVED, LIMIT_ARCHIVE, LIMIT_REPLIES, OMIT_REGISTRATIONS,
};
use crate::model::stored::{Entries, Stored};
use crate::model::time::Time;

/// A node keeps at least this many archived tombstones.
const SMALLEST_ARCHIVE: usize = 65_536;
/// A node sends at least this many replies per `gossipInterval` before it leaves one out.
const FEWEST_REPLIES: usize = 16;

#[derive(Clone, Default)]
pub struct Archive {
    possible: BTreeMap<String, Vec<Stored>>,
    required: Entries,
    /// The keys whose entries are registrations, or tombstones that can have replaced one.
    registered: BTreeSet<String>,
    /// The tombstones with which the node may reply to this step's input.
    allowed_replies: Vec<Stored>,
    /// The tombstones with which a node with the profile must reply.
    required_replies: Vec<Stored>,
    /// When the node sent the replies of the last `gossipInterval`.
    reply_times: Vec<Time>,
}

impl Archive {
    /// The tombstones of a key that can be in effect. The node may archive an expired tombstone of
    /// its store before it handles the input.
    pub fn possible<'a>(
        &'a self,
        me: &'a Me,
        store: &'a Store,
        key: &str,
    ) -> impl Iterator<Item = &'a Stored> + use<'a> {
        let expiring = store.get(key).filter(|held| held.deleted && me.is_expired(held));
        let archived = self.possible.get(key).into_iter().flatten();
        archived.chain(expiring).filter(|tombstone| !me.is_future(tombstone.time()))
    }

    /// The tombstone of a key that is in effect in every node with the profile.
    pub fn required(&self, me: &Me, store: &Store, key: &str) -> Option<&Stored> {
        let may_be_full = LIMIT_ARCHIVE.allows(self.possible.len() > SMALLEST_ARCHIVE);
        let tombstone = self.required.get(key)?;
        let is_in_effect = store.get(key).is_none() && !me.is_future(tombstone.time());
        (is_in_effect && !may_be_full).then_some(tombstone)
    }

    pub fn may_reply_with(&self, tombstone: &Stored) -> bool {
        self.allowed_replies.contains(tombstone)
    }

    /// The tombstones that the node's replies must have, unless it has reached its rate limit.
    pub fn required_replies(&self) -> &[Stored] {
        let may_be_limited = LIMIT_REPLIES.allows(self.reply_times.len() >= FEWEST_REPLIES);
        if may_be_limited { &[] } else { &self.required_replies }
    }

    pub fn begin_step(&mut self, me: &Me) {
        self.allowed_replies.clear();
        self.required_replies.clear();
        self.reply_times.retain(|time| me.now() - time <= me.config().gossip_interval);
    }

    /// Notes tombstones that beat an entry of the input.
    pub fn allow_replies(&mut self, tombstones: Vec<Stored>) {
        self.allowed_replies.extend(tombstones);
    }

    pub fn require_reply(&mut self, tombstone: Stored) {
        self.required_replies.push(tombstone);
    }

    /// Notes a reply. The node has no reason to send its tombstones again in this step.
    pub fn note_reply(&mut self, me: &Me, tombstones: &Entries) {
        let is_unsent = |tombstone: &Stored| tombstones.get(&*tombstone.key) != Some(tombstone);
        self.allowed_replies.retain(is_unsent);
        self.required_replies.retain(is_unsent);
        self.reply_times.push(me.now());
    }

    /// Notes an entry that has expired or was evicted. The node can have archived it if it is a
    /// tombstone.
    pub fn allow(&mut self, entry: &Stored) {
        if !entry.deleted {
            return;
        }
        let possible = self.possible.entry(entry.key.to_string()).or_default();
        if !possible.contains(entry) {
            possible.push(entry.clone());
        }
    }

    /// Notes a tombstone that every node with the profile has archived.
    pub fn require(&mut self, tombstone: &Stored) {
        self.allow(tombstone);
        self.required.insert(tombstone.key.to_string(), tombstone.clone());
    }

    /// Notes that the store can have had an entry for a key.
    pub fn allow_forgetting(&mut self, key: &str) {
        FORGET_ARCHIVED.allows(&mut self.required).remove(key);
    }

    /// Follows the changes of a step, before the store adopts the node's `actual` entries.
    pub fn note_store(&mut self, me: &Me, store: &Store, mine: &Registrations, actual: &Entries) {
        if !store.has_changed() && !store.was_maintained() {
            return;
        }

        let held = || store.entries().values().chain(actual.values());
        let registrations = held().filter(|entry| entry.registered).map(|entry| &*entry.key);
        for key in registrations.chain(mine.keys().map(String::as_str)) {
            if !self.registered.contains(key) {
                self.registered.insert(key.to_owned());
            }
        }
        for entry in held() {
            self.allow_forgetting(&entry.key);
        }

        for entry in store.before().values().chain(store.entries().values()) {
            let is_gone = entry.deleted && actual.get(&*entry.key) != Some(entry);
            if is_gone && ARCHIVE_EVICTED.allows(store.may_drop(me, entry, actual)) {
                self.allow(entry);
            }
        }
        for entry in store.entries().values() {
            if self.must_archive(me, store, entry, actual) {
                self.require(entry);
            }
        }

        self.registered
            .retain(|key| actual.get(key).is_some_and(|held| held.deleted || held.registered));
    }

    /// Whether only MGP1-STO-010 explains that the node has dropped a tombstone that it must archive.
    fn must_archive(&self, me: &Me, store: &Store, entry: &Stored, actual: &Entries) -> bool {
        let key = &*entry.key;
        entry.deleted
            && me.is_expired(entry)
            && !actual.contains_key(key)
            && !OMIT_REGISTRATIONS.allows(self.registered.contains(key))
            && store.outvoted(key).is_none()
            && !store.may_evict(me, entry, actual)
    }
}
