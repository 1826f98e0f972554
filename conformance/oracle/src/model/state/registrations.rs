//! The registrations that belong to this run of the node.

use std::collections::{BTreeMap, BTreeSet};

use super::handled::Handled;
use super::me::Me;
use super::members::Members;
use crate::model::freedoms::{
    ACCEPT_DELETION, DELETE_AT_STOP, DROP_BEFORE_RENEWAL, EVICTED_REGISTRATION, LIMITS_AT_ANY_TIME,
    YIELD_TO_HOLDER,
};
use crate::model::stored::{Entries, Stored};
use crate::model::time::Time;

#[derive(Clone, Default)]
pub struct Registrations {
    own: BTreeMap<String, Own>,
    /// The digests of all registrations that this run has written.
    written: BTreeSet<u64>,
}

#[derive(Clone)]
struct Own {
    /// The last version that the node wrote.
    entry: Stored,
    /// Whether the node may have given the registration up.
    is_optional: bool,
}

/// Whether MGP1-STO-017 applies to a registration `margin` milliseconds from now.
pub fn needs_renewal(me: &Me, entry: &Stored, margin: Time) -> bool {
    let age = me.wall() - entry.time() + margin;
    let is_half_expired = 2 * age > me.config().tombstone_retention;
    is_half_expired || me.is_future(entry.time())
}

/// Whether the node may delete its registrations in this step because it is about to leave.
pub fn may_delete_all(me: &Me, handled: &Handled) -> bool {
    DELETE_AT_STOP.allows(handled.is_stop() && me.config().lease == 0)
}

impl Registrations {
    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.own.keys()
    }

    /// The last version of the registration that the node wrote, even if it may have given it up.
    pub fn get(&self, key: &str) -> Option<&Stored> {
        self.own.get(key).map(|own| &own.entry)
    }

    /// The registrations that the node has to maintain.
    pub fn certain(&self) -> impl Iterator<Item = &Stored> {
        self.own.values().filter(|own| !own.is_optional).map(|own| &own.entry)
    }

    pub fn is_certain(&self, key: &str) -> bool {
        self.own.get(key).is_some_and(|own| !own.is_optional)
    }

    /// Whether the entry is a registration of the node's id that only an earlier run can have
    /// written.
    pub fn is_left_over(&self, me: &Me, entry: &Stored) -> bool {
        entry.registered
            && me.is_writer_of(entry)
            && !self.own.contains_key(&*entry.key)
            && !self.written.contains(&entry.digest)
    }

    /// Notes an entry that the node wrote.
    pub fn note_write(&mut self, entry: &Stored) {
        if entry.registered {
            let own = Own { entry: entry.clone(), is_optional: false };
            self.own.insert(entry.key.to_string(), own);
            self.written.insert(entry.digest);
        } else {
            self.own.remove(&*entry.key);
        }
    }

    /// Notes a received entry that replaces `held`. A registration that another node replaces or
    /// deletes no longer belongs to its first writer. If the store `may_overflow`, another entry of
    /// the same message can evict the registration first.
    pub fn note_replacement(
        &mut self,
        me: &Me,
        held: Option<&Stored>,
        entry: &Stored,
        may_overflow: bool,
    ) {
        if me.is_writer_of(entry) {
            return;
        }

        // A node that has already dropped its registration does not notice the replacement.
        let may_be_dropped = DROP_BEFORE_RENEWAL
            .allows(held.is_none_or(|held| me.is_expired(held)))
            || LIMITS_AT_ANY_TIME.allows(may_overflow);
        match self.own.get_mut(&*entry.key) {
            Some(own) if may_be_dropped => own.is_optional = true,
            Some(_) => drop(self.own.remove(&*entry.key)),
            None => {}
        }
    }

    /// Marks the expired registrations that the node may drop and fail to write again before it
    /// handles this step's input, which can then hide the loss or make room.
    pub fn note_expiry(&mut self, me: &Me, members: &Members, held: &Entries) {
        for own in self.own.values_mut().filter(|own| me.is_expired(&own.entry)) {
            let others = held.values().filter(|entry| !entry.deleted && entry.key != own.entry.key);
            let is_full = others.count() >= me.config().max_entries;
            let was_holder = members.holds_id(me).before;
            own.is_optional |= DROP_BEFORE_RENEWAL.allows(is_full || !was_holder);
        }
    }

    /// Marks the registrations that the node may have given up, given the entries that the model
    /// `expected` and the `actual` entries of the node.
    pub fn note_losses(
        &mut self,
        me: &Me,
        members: &Members,
        handled: &Handled,
        expected: &Entries,
        actual: &Entries,
    ) {
        let is_holder = members.holds_id(me).throughout();
        let is_full =
            actual.values().filter(|entry| !entry.deleted).count() >= me.config().max_entries;

        for (key, own) in &mut self.own {
            own.is_optional |= match (actual.get(key), expected.get(key)) {
                (Some(held), _) if *held == own.entry => false,
                _ if may_delete_all(me, handled) => true,
                (Some(held), _) => {
                    ACCEPT_DELETION.allows(held.deleted)
                        || YIELD_TO_HOLDER.allows(!is_holder)
                        || self.written.contains(&held.digest)
                }
                (None, Some(dropped)) if *dropped != own.entry || !me.is_expired(dropped) => {
                    EVICTED_REGISTRATION.allows(true)
                }
                (None, _) => DROP_BEFORE_RENEWAL.allows(is_full || !is_holder),
            };
        }
    }
}
