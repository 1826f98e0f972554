//! The running leases, and the cutoffs that decide which registrations readers see.
//!
//! Readers see a writer's registrations while the writer is a live member, or while its *lease*
//! runs. In both cases, they see only registrations that are dated at the *cutoff* or later.

use std::collections::{BTreeMap, BTreeSet};

use super::me::Me;
use super::members::{Member, Members, live_with_id};
use crate::MessageKind;
use crate::model::duty::Duty;
use crate::model::finding::Name;
use crate::model::freedoms::{
    EXTEND_LEASES, KEEP_LEASE, LATE_LEASE, LATE_STATE, LEASE_AFTER_REUSE, LEASES_IN_OTHER_TYPES,
    LIMIT_LEASES, LOWER_CUTOFF, REPLACE_LEASE,
};
use crate::model::observation::Message;
use crate::model::stored::Stored;
use crate::model::time::{NEVER, Span, Time, to_time};

#[derive(Clone)]
pub struct Leases {
    /// The running leases by node id, including those that have expired.
    running: BTreeMap<String, Lease>,
    /// Until when the node keeps the registrations of its previous run.
    keep_until: Span,
    /// Until when the node accepts items of `leases`; `None` until it is synchronized.
    accept_until: Option<Span>,
    /// The writer and the cutoff of every item that has reached the node, even if it had to ignore
    /// the item.
    told: BTreeSet<(String, Time)>,
}

/// A running lease. Only [`Leases`] changes it.
#[derive(Clone, Copy)]
pub struct Lease {
    started: Time,
    /// When the lease expires. The minimum is [`NEVER`] if the node may not have the lease at all.
    pub until: Span,
    pub cutoff: Span,
    origin: Origin,
}

/// What started a running lease.
#[derive(Clone, Copy)]
enum Origin {
    /// The death of a member (MGP1-LEA-001).
    Death,
    /// An item of `leases` (MGP1-LEA-005).
    Item,
}

impl Origin {
    /// The check that fails if readers miss a registration that a lease of this origin covers.
    fn shown_check(self) -> Name {
        match self {
            Self::Death => "LEA-001/shown",
            Self::Item => "LEA-005/shown",
        }
    }

    /// The check that fails if readers see a registration that the lease does not cover.
    fn hidden_check(self) -> Name {
        match self {
            Self::Death => "LEA-001/hidden",
            Self::Item => "LEA-005/hidden",
        }
    }
}

impl Lease {
    pub fn is_from_item(&self) -> bool {
        matches!(self.origin, Origin::Item)
    }

    fn new(me: &Me, length: Time, cutoff: Span, origin: Origin) -> Self {
        let shortest = LIMIT_LEASES.allows(length.min(me.config().tombstone_retention));
        let until = Span { min: me.now() + shortest, max: me.now() + length + me.pause() };
        Self { started: me.now(), until, cutoff, origin }
    }
}

/// The lease that an answer announces. A node without the profile ignores the field.
pub fn announced_in(me: &Me, answer: &Message) -> Time {
    if me.config().implements.leases { to_time(answer.extensions.lease) } else { 0 }
}

impl Leases {
    pub fn new(me: &Me) -> Self {
        let keep_until = Span::at(me.now() + me.config().lease);
        Self { running: BTreeMap::new(), keep_until, accept_until: None, told: BTreeSet::new() }
    }

    pub fn keep_until(&self) -> Span {
        self.keep_until
    }

    /// Whether an item that has reached the node gave the writer this cutoff.
    pub fn was_told(&self, writer: &str, cutoff: Time) -> bool {
        self.told.contains(&(writer.to_owned(), cutoff))
    }

    /// The id's lease, if it may still be running.
    pub fn running(&self, me: &Me, id: &str) -> Option<&Lease> {
        let margin = LATE_LEASE.allows(me.config().tick());
        self.running.get(id).filter(|lease| me.now() <= lease.until.max + margin)
    }

    /// Returns whether readers must see a registration of another writer, and the check that fails
    /// if the node decides otherwise.
    pub fn visibility(&self, me: &Me, members: &Members, entry: &Stored) -> (Duty, Name) {
        let writer = &entry.source_node;
        let timestamp = entry.time();
        let members = || live_with_id(members.list(), writer);
        let lease = self.running(me, writer);
        let has_lease = members().any(|member| member.lease > 0);

        let surely_shows = |member: &Member| {
            timestamp >= member.cutoff.max && !LATE_STATE.allows(member.may_die(me))
        };
        if members().any(surely_shows) {
            return (Duty::Must, if has_lease { "LEA-002/shown" } else { "STO-014/shown" });
        }
        if let Some(lease) = lease
            && me.now() < lease.until.min
            && timestamp >= lease.cutoff.max
        {
            return (Duty::Must, lease.origin.shown_check());
        }

        let mut cutoffs =
            members().map(|member| member.cutoff).chain(lease.map(|lease| lease.cutoff));
        let duty =
            if cutoffs.any(|cutoff| timestamp >= cutoff.min) { Duty::May } else { Duty::MustNot };
        match self.running.get(writer) {
            _ if has_lease => (duty, "LEA-002/hidden"),
            Some(lease) => (duty, lease.origin.hidden_check()),
            None => (duty, "STO-014/hidden"),
        }
    }

    /// Stores a lease. With more leases than `maxMembers`, the node may have dropped any of them.
    fn put(&mut self, me: &Me, id: &str, lease: Lease) {
        self.running.insert(id.to_owned(), lease);

        let count = self.running.keys().filter(|id| self.running(me, id).is_some()).count();
        if LIMIT_LEASES.allows(count > me.config().max_members) {
            for lease in self.running.values_mut() {
                lease.until.min = NEVER;
            }
        }
    }

    /// Notes that the node may either start this lease or keep the id's current lease.
    fn allow(&mut self, me: &Me, id: &str, mut lease: Lease) {
        match self.running(me, id) {
            Some(old) => {
                lease.until = lease.until.or(old.until);
                lease.cutoff = lease.cutoff.or(old.cutoff);
            }
            None => lease.until.min = NEVER,
        }
        self.put(me, id, lease);
    }

    /// START LEASE, for a member that has become DEAD.
    pub fn start(&mut self, me: &Me, member: &Member) {
        if member.lease == 0 {
            return;
        }

        let mut lease = Lease::new(me, member.lease, member.cutoff, Origin::Death);
        if let Some(old) = REPLACE_LEASE.allows(self.running(me, &member.id)) {
            // Members with one id that become DEAD at the same time can do so in any order.
            if old.started == me.now() {
                return self.allow(me, &member.id, lease);
            }
            lease.until.max = lease.until.max.max(old.until.max);
            lease.cutoff.min = lease.cutoff.min.min(old.cutoff.min);
        }
        self.put(me, &member.id, lease);
    }

    /// Lets the node extend by a pause each deadline that had not passed when the pause began.
    pub fn forgive_pause(&mut self, me: &Me, pause: Time) {
        let running = self.running.values_mut().map(|lease| &mut lease.until);
        let ends = running.chain([&mut self.keep_until]).chain(&mut self.accept_until);
        for end in ends.filter(|end| end.max >= me.now() - pause) {
            end.max += EXTEND_LEASES.allows(pause);
        }
    }

    /// CUTOFF (MGP1-LEA-002). The list must not have the answer's member yet.
    pub fn cutoff(&mut self, me: &Me, members: &Members, answer: &Message) -> Span {
        let id = &answer.id;
        let old = members.get(&answer.address);
        let replaced = old.filter(|old| old.is_live() && old.id != *id && old.lease > 0);
        if let Some(old) = LEASE_AFTER_REUSE.allows(replaced) {
            self.allow(me, &old.id, Lease::new(me, old.lease, old.cutoff, Origin::Death));
        }

        let same_run = old.filter(|old| old.id == *id && old.updated == answer.updated);
        let lease = self.running(me, id).copied();
        if !same_run.is_some_and(Member::is_live) {
            self.running.remove(id);
        }

        if announced_in(me, answer) == 0 {
            return Span::at(0);
        }
        if let Some(same_run) = same_run {
            return same_run.cutoff;
        }

        // A new run inherits the least cutoff of its id's live members and running lease.
        let with_lease = live_with_id(members.list(), id).filter(|member| member.lease > 0);
        let carried = with_lease.map(|member| member.cutoff).reduce(Span::least);
        let if_expired = carried.unwrap_or(Span::at(answer.updated));
        let cutoff = lease.map_or(if_expired, |lease| {
            let if_running = carried.map_or(lease.cutoff, |carried| carried.least(lease.cutoff));
            if me.now() < lease.until.min { if_running } else { if_running.or(if_expired) }
        });
        Span { min: LOWER_CUTOFF.allows(cutoff.min.min(answer.updated)), ..cutoff }
    }

    /// Starts the last `gossipInterval` in which the node accepts items (MGP1-LEA-005).
    pub fn note_synchronized(&mut self, me: &Me) {
        let end = me.now() + me.config().gossip_interval;
        self.accept_until = Some(Span { min: end, max: end + me.config().tick() });
    }

    /// Remembers the items of a message for [`Self::was_told`].
    pub fn note_items(&mut self, message: &Message) {
        let items = message.extensions.leases.iter();
        self.told.extend(items.map(|(id, item)| (id.clone(), to_time(item.cutoff))));
    }

    /// ACCEPT LEASES.
    pub fn accept(&mut self, me: &Me, members: &mut Members, message: &Message) {
        let until = self.accept_until.unwrap_or(Span::at(Time::MAX));
        if !me.config().implements.leases || me.now() > until.max {
            return;
        }

        let is_other_type = matches!(message.kind, MessageKind::Ping | MessageKind::SyncRequest);
        let is_certain = me.now() < until.min && !LEASES_IN_OTHER_TYPES.allows(is_other_type);
        let lower = |span: Span, to: Time| {
            let lowered = span.least(Span::at(to));
            if is_certain { lowered } else { lowered.or(span) }
        };

        for (id, item) in &message.extensions.leases {
            let cutoff = to_time(item.cutoff);
            let lease = Lease::new(me, to_time(item.time), Span::at(cutoff), Origin::Item);
            if *id == me.config().id {
                if cutoff == me.updated() {
                    self.keep_until = lower(self.keep_until, me.now());
                }
            } else if live_with_id(members.list(), id).next().is_some() {
                members.change_cutoffs(id, |old| lower(old, cutoff));
            } else if !is_certain || KEEP_LEASE.allows(self.running(me, id).is_some()) {
                self.allow(me, id, lease);
            } else {
                self.put(me, id, lease);
            }
        }
    }
}
