//! Chapter 6: what readers see, and how a node maintains its own registrations.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::checks::{Checked, Finding, Name};
use super::members::Duty;
use super::store::{Entries, Stored, describe, tombstone};
use super::time::NEVER;
use super::{Model, Time};
use crate::json_equal;

#[derive(Clone, Default)]
pub(super) struct Registrations {
    /// The registrations that belong to this run of the node, by key.
    own: BTreeMap<String, Own>,
    /// The digests of all registrations that this run has written.
    written: BTreeSet<u64>,
}

#[derive(Clone)]
struct Own {
    /// The last version that the node wrote.
    entry: Stored,
    /// Whether the node may have given the registration up; see [`Model::may_give_up`].
    is_optional: bool,
}

impl Registrations {
    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.own.keys()
    }
}

impl Model {
    /// Whether readers see the key, and the check that says so.
    pub(super) fn visibility(&self, key: &str) -> (Duty, Name) {
        let Some(entry) = self.entries.get(key).filter(|entry| !entry.deleted) else {
            return (Duty::MustNot, "STO-009/hidden");
        };
        let (duty, name) = match entry.registered {
            false => (Duty::Must, "STO-006/shown"),
            true if entry.source_node == self.config.id => (Duty::Must, "STO-014/shown"),
            true => self.visibility_of_registration(entry),
        };
        // Freedom: a node may hide an expired registration before it drops it.
        (if duty == Duty::Must && self.is_expired(entry) { Duty::May } else { duty }, name)
    }

    /// Whether readers must see the key, or `None` if the node has a choice.
    pub fn is_shown(&self, key: &str) -> Option<bool> {
        let (duty, _) = self.visibility(key);
        (duty != Duty::May).then_some(duty == Duty::Must)
    }

    /// Checks the `entry` that the operation `get` returned.
    ///
    /// # Errors
    /// If readers must see something else.
    pub fn check_read(
        &mut self,
        (mono, wall): (Time, Time),
        key: &str,
        entry: &Value,
    ) -> Result<(), Finding> {
        self.set_clocks((mono, wall));
        let (held, (duty, name)) = (self.entries.get(key), self.visibility(key));
        let (is_shown, holds) = (!entry.is_null(), describe(held));
        match duty {
            Duty::Must => require!(self, name => is_shown,
                expected "readers to see {key:?}, which holds {holds}", got "no entry"),
            Duty::MustNot => require!(self, name => !is_shown,
                expected "readers not to see {key:?}, which holds {holds}", got "the entry"),
            Duty::May => {}
        }
        if let Some(held) = held.filter(|_| is_shown) {
            require!(self, "JSN-014/read" => json_equal(&entry["value"], &held.value),
                expected "readers of {key:?} to see {holds}", got "{entry}");
        }
        Ok(())
    }

    fn is_holder(&self) -> bool {
        self.is_holder_among(&self.members.list)
    }

    fn needs_renewal(&self, entry: &Stored, margin: Time) -> bool {
        2 * (self.wall - entry.time() + margin) > self.config.tombstone_retention
            || self.is_future(entry.time())
    }

    /// What the node may write to the key of its own accord now, each with its rule.
    pub(super) fn own_writes(&self, key: &str, held: Option<&Stored>) -> Vec<(Name, Stored)> {
        let mut options = self.repairs(held);
        let may_be_holder = self.is_holder() || self.is_holder_among(&self.step.members_before);
        let own = self.registrations.own.get(key);
        let has_own_id = held.is_none_or(|held| held.source_node == self.config.id);
        if let Some(own) = own.filter(|_| has_own_id) {
            let again = self.written(key, held, &own.entry);
            if held.is_none_or(|held| *held != own.entry && may_be_holder) {
                options.push(("STO-016/writes-again", again));
            } else if held.into_iter().chain([&own.entry]).any(|it| self.needs_renewal(it, 1)) {
                options.push(("STO-017/renews", again));
            }
        }
        let Some(held) = held.filter(|_| has_own_id) else { return options };
        if held.registered
            && may_be_holder
            && own.is_none_or(|own| own.is_optional)
            && self.may_clean_up()
        {
            options.extend(self.cleanup_tombstones(held));
        }
        // Freedom: a node without a lease may delete its registrations at `stop`.
        if self.step.is_stop && self.config.lease == 0 && (held.registered || own.is_some()) {
            options.push(("STO-009/tombstone", self.written(key, Some(held), &tombstone())));
            options.push(("STO-009/tombstone", self.own_entry(key, held.time() + 1, &tombstone())));
        }
        options
    }

    /// Freedom: a node need not write a registration that it has already made with the same value.
    pub(super) fn may_skip_registration(&self, key: &str, value: &Value) -> bool {
        self.registrations.own.get(key).is_some_and(|own| {
            self.entries.get(key) == Some(&own.entry) && json_equal(&own.entry.value, value)
        })
    }

    /// Notes an entry that the node wrote.
    pub(super) fn note_own_write(&mut self, entry: &Stored) {
        if entry.registered {
            let own = Own { entry: entry.clone(), is_optional: false };
            self.registrations.own.insert(entry.key.to_string(), own);
            self.registrations.written.insert(entry.digest);
        } else {
            self.registrations.own.remove(&*entry.key);
        }
    }

    /// A registration that another node replaces or deletes no longer belongs to its first writer.
    /// If the store `may_overflow`, another entry of the same message can evict the registration first.
    pub(super) fn note_replacement(&mut self, entry: &Stored, may_overflow: bool) {
        let key = &*entry.key;
        if entry.source_node == self.config.id {
            return;
        }
        // Freedom: a node that has already dropped its registration may not notice the replacement.
        let is_held = self.entries.get(key).is_some_and(|held| !self.is_expired(held));
        match self.registrations.own.get_mut(key) {
            Some(own) if !is_held || may_overflow => own.is_optional = true,
            Some(_) => drop(self.registrations.own.remove(key)),
            None => {}
        }
    }

    pub(super) fn update_registrations(&mut self, actual: &Entries) {
        let own = self.registrations.own.iter();
        let lost = own.filter(|(_, own)| self.may_give_up(own, actual)).map(|(key, _)| key.clone());
        for key in lost.collect::<Vec<_>>() {
            self.registrations.own.entry(key).and_modify(|own| own.is_optional = true);
        }
    }

    /// Freedom: a node may give up a registration that was evicted, that a tombstone of its own id
    /// deleted, that was replaced while another node held the id, or that expired in a full store.
    /// A node without a lease may give up all of its registrations at `stop`.
    fn may_give_up(&self, own: &Own, actual: &Entries) -> bool {
        let is_holder = self.is_holder() && self.is_holder_among(&self.step.members_before);
        let is_full = actual.values().filter(|it| !it.deleted).count() >= self.config.max_entries;
        match (actual.get(&*own.entry.key), self.entries.get(&*own.entry.key)) {
            (Some(held), _) if *held == own.entry => false,
            _ if self.step.is_stop && self.config.lease == 0 => true,
            (Some(held), _) => {
                held.deleted || !is_holder || self.registrations.written.contains(&held.digest)
            }
            (None, Some(dropped)) if *dropped != own.entry || !self.is_expired(dropped) => true,
            (None, _) => is_full || !is_holder,
        }
    }

    pub(super) fn registration_deadlines(&mut self) -> Checked {
        let mut due: Vec<(Name, String)> = Vec::new();
        for (key, own) in self.registrations.own.iter().filter(|(_, own)| !own.is_optional) {
            let what =
                || format!("a new write of the registration {key:?} dated {}", own.entry.timestamp);
            match self.entries.get(key) {
                Some(held) if *held != own.entry => due.push(("STO-016/writes-again", what())),
                Some(held) if !self.needs_renewal(held, 0) => {}
                _ => due.push(("STO-017/renews", what())),
            }
        }
        for (key, held) in &self.entries {
            let is_left_over = held.registered
                && held.source_node == self.config.id
                && !self.registrations.own.contains_key(key)
                && !self.registrations.written.contains(&held.digest);
            if is_left_over && self.must_clean_up() && self.is_holder() {
                due.push((
                    "STO-015/deletes",
                    format!("the deletion of {key:?}, which holds {held},"),
                ));
                if self.live().any(|(_, member)| member.id == self.config.id) {
                    self.ledger.reach("LIV-022/holder");
                }
            }
        }
        due.into_iter().try_for_each(|(name, what)| {
            // The tolerance of chapter 1 adds to the `gossipInterval` of MGP1-STO-015 and -016.
            let tolerance = if name == "STO-017/renews" { 0 } else { self.config.tick() };
            self.due(name, what, self.config.gossip_interval + tolerance, NEVER)
        })
    }
}
