//! Chapter 18: registrations that outlive their writer.

use std::collections::{BTreeMap, BTreeSet};

use super::checks::{Checked, Name};
use super::members::{Duty, List, Member};
use super::room::leases_size;
use super::store::Stored;
use super::time::{NEVER, Span};
use super::{Message, MessageType, Model, Time};
use crate::LeaseItem;

#[derive(Clone)]
pub(super) struct Leases {
    /// The running leases by node id, including those that have expired.
    running: BTreeMap<String, Lease>,
    /// Until when the node keeps the registrations of its previous run.
    keep_until: Span,
    /// Until when it accepts items of `leases`; `None` until it is synchronized.
    accept_until: Option<Span>,
}

#[derive(Clone, Copy)]
struct Lease {
    started: Time,
    until: Span,
    cutoff: Span,
    /// The check that demands the lease.
    rule: Name,
}

impl Leases {
    pub fn new(keep_until: Time) -> Self {
        Self { running: BTreeMap::new(), keep_until: Span::at(keep_until), accept_until: None }
    }
}

impl Default for Leases {
    fn default() -> Self {
        Self::new(NEVER)
    }
}

/// One reason for which a node shows the registrations of a writer.
struct Row {
    /// The `time` that an item of `leases` gives for it.
    time: Span,
    cutoff: Span,
    is_certain: bool,
}

fn time(integer: u64) -> Time {
    Time::try_from(integer).unwrap_or(Time::MAX)
}

fn named<'a>(members: &'a List, id: &'a str) -> impl Iterator<Item = &'a Member> {
    members.values().filter(move |member| member.is_live() && member.id == id)
}

impl Model {
    /// The lease that an answer announces. A node without the profile ignores the field.
    pub(super) fn lease_in(&self, answer: &Message) -> Time {
        if self.config.implements.leases { time(answer.extensions.lease) } else { 0 }
    }

    /// MGP1-LEA-003.
    pub(super) fn not_before_start(&self, timestamp: Time) -> Time {
        let applies = self.config.implements.leases && !self.is_future(self.updated);
        if applies { timestamp.max(self.updated) } else { timestamp }
    }

    /// The id's lease, if it may still be running. A lease may expire a tick late.
    fn running<'a>(&self, leases: &'a Leases, id: &str) -> Option<&'a Lease> {
        leases.running.get(id).filter(|lease| self.now <= lease.until.max + self.config.tick())
    }

    /// Freedom: a node need not keep a lease for longer than `tombstoneRetention`.
    fn new_lease(&self, length: Time, cutoff: Span, rule: Name) -> Lease {
        let min = self.now + length.min(self.config.tombstone_retention);
        let until = Span { min, max: self.now + length + self.timers.pause };
        Lease { started: self.now, until, cutoff, rule }
    }

    /// Freedom: a node need not keep more than `maxMembers` running leases.
    fn put_lease(&mut self, id: &str, lease: Lease) {
        self.leases.running.insert(id.to_owned(), lease);
        let running =
            self.leases.running.keys().filter(|id| self.running(&self.leases, id).is_some());
        if running.count() > self.config.max_members {
            self.leases.running.values_mut().for_each(|lease| lease.until.min = NEVER);
        }
    }

    /// MGP1-LEA-001. Freedom: the node may replace a running lease, or combine the two.
    pub(super) fn start_lease(&mut self, member: &Member) {
        if member.lease == 0 {
            return;
        }
        let mut lease = self.new_lease(member.lease, member.cutoff, "LEA-001/shown");
        if let Some(old) = self.running(&self.leases, &member.id) {
            // Members with one id that become DEAD at the same time can do so in any order.
            if old.started == self.now {
                return self.may_start_lease(&member.id, lease);
            }
            lease.until.max = lease.until.max.max(old.until.max);
            lease.cutoff.min = lease.cutoff.min.min(old.cutoff.min);
        }
        self.put_lease(&member.id, lease);
    }

    /// Freedom: the node may start this lease, or keep whatever the id has.
    fn may_start_lease(&mut self, id: &str, mut lease: Lease) {
        match self.running(&self.leases, id) {
            Some(old) => {
                (lease.until, lease.cutoff) =
                    (lease.until.or(old.until), lease.cutoff.or(old.cutoff))
            }
            None => lease.until.min = NEVER,
        }
        self.put_lease(id, lease);
    }

    /// Freedom: a node may extend its leases by the length of a pause.
    pub(super) fn extend_leases(&mut self, pause: Time) {
        let Leases { running, keep_until, accept_until } = &mut self.leases;
        let ends = running
            .values_mut()
            .map(|lease| &mut lease.until)
            .chain([keep_until])
            .chain(accept_until);
        ends.filter(|end| end.max >= self.now - pause).for_each(|end| end.max += pause);
    }

    /// CUTOFF of chapter 19 (MGP1-LEA-002). `old` is the member that had the address before.
    pub(super) fn cutoff_after(&mut self, answer: &Message, old: Option<&Member>) -> Span {
        let id = &answer.id;
        if let Some(old) = old.filter(|old| old.is_live() && old.id != *id && old.lease > 0) {
            self.may_start_lease(&old.id, self.new_lease(old.lease, old.cutoff, "LEA-001/shown"));
        }
        let same = old.filter(|old| old.id == *id && old.updated == answer.updated);
        let lease = self.running(&self.leases, id).copied();
        if !same.is_some_and(Member::is_live) {
            self.leases.running.remove(id);
        }
        if self.lease_in(answer) == 0 {
            return Span::at(0);
        }
        if let Some(same) = same {
            return same.cutoff;
        }
        let with_lease = named(&self.members.list, id).filter(|member| member.lease > 0);
        let carried = with_lease.map(|member| member.cutoff).reduce(Span::least);
        let without_lease = carried.unwrap_or(Span::at(answer.updated));
        let cutoff = lease.map_or(without_lease, |lease| {
            let with_lease = carried.map_or(lease.cutoff, |carried| carried.least(lease.cutoff));
            if self.now < lease.until.min { with_lease } else { with_lease.or(without_lease) }
        });
        // Freedom: the node may lower a carried cutoff to the new `updated`.
        Span { min: cutoff.min.min(answer.updated), ..cutoff }
    }

    /// Starts the last `gossipInterval` in which the node accepts items (MGP1-LEA-005).
    pub(super) fn limit_lease_items(&mut self) {
        let end = self.now + self.config.gossip_interval;
        self.leases.accept_until = Some(Span { min: end, max: end + self.config.tick() });
    }

    /// ACCEPT LEASES of chapter 19.
    pub(super) fn accept_leases(&mut self, message: &Message) {
        let until = self.leases.accept_until.unwrap_or(Span::at(Time::MAX));
        if !self.config.implements.leases || self.now > until.max {
            return;
        }
        let is_certain = self.now < until.min;
        let lower = |span: Span, to: Time| {
            let lowered = span.least(Span::at(to));
            if is_certain { lowered } else { lowered.or(span) }
        };
        for (id, item) in &message.extensions.leases {
            let cutoff = time(item.cutoff);
            let lease = self.new_lease(time(item.time), Span::at(cutoff), "LEA-005/shown");
            if *id == self.config.id {
                if cutoff == self.updated {
                    self.leases.keep_until = lower(self.leases.keep_until, self.now);
                }
            } else if named(&self.members.list, id).next().is_some() {
                let members =
                    self.members.list.values_mut().filter(|it| it.is_live() && it.id == *id);
                members.for_each(|member| member.cutoff = lower(member.cutoff, cutoff));
            } else if is_certain && self.running(&self.leases, id).is_none() {
                self.put_lease(id, lease);
            } else {
                self.may_start_lease(id, lease);
            }
        }
    }

    pub(super) fn may_clean_up(&self) -> bool {
        self.now >= self.leases.keep_until.min
    }

    pub(super) fn must_clean_up(&self) -> bool {
        self.now >= self.leases.keep_until.max
    }

    /// Whether readers see a registration of another writer, and the check that says so.
    pub(super) fn visibility_of_registration(&self, entry: &Stored) -> (Duty, Name) {
        let (writer, timestamp) = (&entry.source_node, entry.time());
        let members = || named(&self.members.list, writer);
        let lease = self.running(&self.leases, writer);
        let has_lease = members().any(|member| member.lease > 0);
        // Freedom: readers may see that a member is DEAD before the node's next tick reports it.
        if members().any(|member| timestamp >= member.cutoff.max && !self.may_die(member)) {
            return (Duty::Must, if has_lease { "LEA-002/shown" } else { "STO-014/shown" });
        }
        if let Some(lease) =
            lease.filter(|it| self.now < it.until.min && timestamp >= it.cutoff.max)
        {
            return (Duty::Must, lease.rule);
        }
        let mut cutoffs =
            members().map(|member| member.cutoff).chain(lease.map(|lease| lease.cutoff));
        let duty =
            if cutoffs.any(|cutoff| timestamp >= cutoff.min) { Duty::May } else { Duty::MustNot };
        match self.leases.running.get(writer) {
            _ if has_lease => (duty, "LEA-002/hidden"),
            Some(lease) if lease.rule == "LEA-005/shown" => (duty, "LEA-005/hidden"),
            Some(_) => (duty, "LEA-001/hidden"),
            None => (duty, "STO-014/hidden"),
        }
    }

    pub(super) fn check_announced_lease(&self, answer: &Message) -> Checked {
        let (wanted, actual) = (self.config.lease, time(answer.extensions.lease));
        if wanted > 0 || actual > 0 {
            require!(self, "LEA-001/announced" => actual == wanted,
                expected "the lease {wanted} in every PONG", got "{actual}");
        }
        Ok(())
    }

    /// MGP1-LEA-004. Freedom: the items may show the state from before or after this step.
    pub(super) fn check_lease_items(&self, message: &Message) -> Checked {
        let registrations = message.entries.values().filter(|entry| entry.registered);
        for writer in registrations.map(|entry| &entry.source_node).collect::<BTreeSet<_>>() {
            let item = message.extensions.leases.get(writer);
            // Freedom: a response with a single entry omits `leases` if there is no room.
            let may_omit = message.kind == MessageType::Response
                && message.entries.len() == 1
                && !self.fits(message, leases_size([writer]));
            let now = self.wanted_item(writer, item, &self.members.list, &self.leases);
            let is_right = now.is_none() || item.is_none() && may_omit || {
                let members = [&self.step.members_before, &self.members.list];
                members.iter().any(|it| {
                    self.wanted_item(writer, item, it, &self.step.leases_before).is_none()
                })
            };
            if item.is_some() || !is_right {
                let (wanted, actual) =
                    (now.unwrap_or_default(), item.map_or("none".to_owned(), LeaseItem::to_string));
                require!(self, "LEA-004/item" => is_right,
                    expected "{wanted} for {writer} in `leases`", got "{actual}");
            }
        }
        Ok(())
    }

    /// Describes the item that a message needs for the writer, or returns `None` if `item` is right.
    fn wanted_item(
        &self,
        writer: &str,
        item: Option<&LeaseItem>,
        members: &List,
        leases: &Leases,
    ) -> Option<String> {
        let left =
            |until: Span| Span { min: until.min - self.now, max: (until.max - self.now).max(0) };
        let with_lease = named(members, writer).filter(|member| member.lease > 0);
        // Freedom: the node may shorten a lease to `tombstoneRetention` here too.
        let whole =
            |lease: Time| Span { min: lease.min(self.config.tombstone_retention), max: lease };
        let mut rows: Vec<Row> = with_lease
            .map(|it| Row { time: whole(it.lease), cutoff: it.cutoff, is_certain: true })
            .collect();
        rows.extend(self.running(leases, writer).map(|lease| Row {
            time: left(lease.until),
            cutoff: lease.cutoff,
            is_certain: self.now < lease.until.min,
        }));
        if writer == self.config.id {
            // Freedom: no row says what to send if another node with a lease has the node's own id.
            if !rows.is_empty() {
                return None;
            }
            let (keep, synchronized) = (leases.keep_until, self.exchanges.synchronized);
            if self.config.lease > 0 && self.now <= keep.max + self.config.tick() {
                let is_certain =
                    self.now < keep.min && synchronized.is_some_and(|since| since < self.now);
                let may_be_synchronized = synchronized.is_some() || self.came_as_response();
                rows.extend(may_be_synchronized.then(|| Row {
                    time: left(keep),
                    cutoff: Span::at(0),
                    is_certain,
                }));
            }
        }
        let certain = || rows.iter().filter(|row| row.is_certain);
        let Some(all) =
            rows.iter().map(|row| (row.time, row.cutoff)).reduce(|a, b| (a.0.or(b.0), a.1.or(b.1)))
        else {
            return item.map(|_| "no item".to_owned());
        };
        let times = certain().map(|row| row.time.min).max().unwrap_or(0)..=all.0.max;
        // Freedom: the cutoff 0 of a member that has the writer's id but no lease may count.
        let least =
            named(members, writer).map(|member| member.cutoff.min).fold(all.1.min, Time::min);
        let cutoffs = least..=certain().map(|row| row.cutoff.max).min().unwrap_or(all.1.max);
        let is_right = item.map_or(certain().next().is_none(), |item| {
            times.contains(&time(item.time)) && cutoffs.contains(&time(item.cutoff))
        });
        (!is_right).then(|| format!("a time in {times:?} and a cutoff in {cutoffs:?}"))
    }

    /// Whether this step's input is a response, which can have made the node synchronized.
    pub(super) fn came_as_response(&self) -> bool {
        self.step
            .received
            .as_ref()
            .is_some_and(|received| received.message.kind == MessageType::Response)
    }
}
