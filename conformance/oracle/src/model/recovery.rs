//! Chapter 16: preferred partners, leaving, the tombstone limit, cleanup, and wrong clocks.

use std::collections::{BTreeMap, BTreeSet};

use super::checks::{Checked, Name};
use super::members::{Duty, Member, Status};
use super::probes::Probe;
use super::store::{Entries, Stored, tombstone};
use super::sync::{Exchange, Hypothesis};
use super::time::{NEVER, Span};
use super::{Message, MessageType, Model, Response, Sent, Time};
use crate::store::MAX_ENTRY_SIZE;

/// The longest time for which a node delays its MEMBERSHIP message.
const MAX_WAIT: Time = 5_000;
/// More writes than this need two rounds.
const FEW_WRITES: usize = 10;
/// The number of preferred partners that a node has to queue.
const QUEUE: usize = 4;

#[derive(Clone, Default)]
pub(super) struct Recovery {
    /// When differing digests last caused an exchange.
    differed: Option<Span>,

    future: Option<FutureEntries>,
    /// When the node last held a future-dated entry, and when its wall clock was last set back.
    had_future: Option<Time>,
    set_back: Option<Time>,
    repair: Option<Repair>,
    leaving: Leaving,
}

/// A reason for an early exchange with a member. Without a check, the exchange is optional.
#[derive(Clone)]
pub(super) struct Trigger {
    address: String,
    check: Option<Name>,
}

/// The members that the node may prefer as partners. Those that it should prefer have the check
/// that says so, and the time of the trigger.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Preferences(BTreeMap<String, Option<(Name, Time)>>);

impl Preferences {
    pub fn may_include(&self, address: &str) -> bool {
        self.0.contains_key(address)
    }

    pub fn note_start(&mut self, partner: &str) {
        self.0.entry(partner.to_owned()).and_modify(|demand| *demand = None);
    }
}

/// The future-dated entries that the node holds.
#[derive(Clone)]
struct FutureEntries {
    /// When the first and the last of them became future-dated.
    since: Span,
    digests: BTreeSet<u64>,
    /// Whether an exchange that may have led to their repair has ended.
    was_repaired: bool,
}

/// The end of an exchange after which the node may write its future-dated entries again.
#[derive(Clone)]
struct Repair {
    at: Time,
    was_plausible: bool,
    /// The entries that it has to write again or drop.
    due: Vec<Stored>,
}

#[derive(Clone, Default)]
struct Leaving {
    /// The writes that need rounds. Freedom: a write after `stop` need not start the rounds again.
    writes: BTreeMap<String, Stored>,
    /// The last write and its time, until a probe that was not sent earlier is answered.
    unacknowledged: Option<(Stored, Time)>,
    /// The number of all writes that the node may have made, and the time of the last one.
    count: usize,
    last_write: Time,
    stopped: Option<Time>,
    /// The times of the broadcasts since `stop`, and of those whose round may have been answered.
    rounds: BTreeSet<Time>,
    answered: BTreeSet<Time>,
    /// The times of the rounds that were certainly whole, with their probes that are still unanswered.
    whole_rounds: BTreeMap<Time, BTreeSet<String>>,
    /// When the node last broadcast each key.
    broadcast: BTreeMap<String, Time>,
}

/// After a partition, and after the other nodes restart.
impl Model {
    pub(super) fn note_answer_for_recovery(
        &mut self,
        answer: &Message,
        old: Option<&Member>,
        new: &Member,
    ) {
        let check = match old.map(|old| old.status) {
            Some(Status::Dead) => Some((Duty::Must, "REC-001/returned")),
            Some(Status::Suspect) => Some((Duty::Must, "REC-009/returned")),
            // Freedom: a member that is due to become SUSPECT may count as SUSPECT.
            Some(Status::Alive) => {
                old.filter(|old| self.may_be_suspect(old)).map(|_| (Duty::May, "REC-009/returned"))
            }
            None => Some((self.is_oldest(new), "REC-014/oldest")),
        };
        if let Some((duty, check)) = check.filter(|(duty, _)| *duty != Duty::MustNot) {
            self.trigger(&answer.address, (duty == Duty::Must).then_some(check));
        }
    }

    /// Freedom: an answer may count for a round even if the member list has no room for its sender.
    pub(super) fn note_answer_for_leaving(&mut self, answer: &Message, probe: &Probe) {
        if answer.has_heartbeats {
            self.recovery.leaving.note_answer(&answer.ping_id, probe.sent);
        }
    }

    /// Whether a new member has been running for longer than the node and every ALIVE member.
    /// Freedom: the node may measure its own running time with either of its clocks.
    fn is_oldest(&self, new: &Member) -> Duty {
        let own = Span::at(self.started).or(Span::at(self.now - (self.wall - self.updated)));
        let alive = self.members.list.values().filter(|member| member.status == Status::Alive);
        let earliest = alive.map(|member| member.started).fold(own, Span::least);
        match new.started {
            started if started.max < earliest.min => Duty::Must,
            started if started.min <= earliest.max => Duty::May,
            _ => Duty::MustNot,
        }
    }

    fn trigger(&mut self, address: &str, check: Option<Name>) {
        self.step.triggers.push(Trigger { address: address.to_owned(), check });
    }

    /// Applies the digests in a verified sender's request for the empty prefix.
    pub(super) fn note_request(&mut self, request: &Message) {
        if request.kind != MessageType::Request || !request.prefix.is_empty() {
            return;
        }
        let is_equal = request.digests == self.digests("");
        let is_uncertain = self.entries.values().any(|entry| self.is_expired(entry));
        if is_equal || is_uncertain {
            self.recovery.leaving.writes.clear();
            self.recovery.leaving.unacknowledged = None;
        }
        let last = self.recovery.differed.unwrap_or(Span::at(NEVER));
        if (!is_equal || is_uncertain) && self.now - last.min >= self.config.sync_interval {
            let is_certain = self.now - last.max > self.config.sync_interval
                && self.exchanges.synchronized.is_some()
                && !is_uncertain;
            let min = if is_certain { self.now } else { last.min };
            self.recovery.differed = Some(Span { min, max: self.now });
            self.trigger(&request.address, is_certain.then_some("REC-001/digests"));
        }
    }

    /// Freedom: a node need not prefer a member that is its partner already or that it should avoid,
    /// that is no longer ALIVE and verified, or for which its queue has no room.
    pub(super) fn update_preferences(&self, hypothesis: &mut Hypothesis) {
        if hypothesis.early_starts == 0 && hypothesis.preferences.0.values().all(Option::is_none) {
            hypothesis.preferences = Preferences::default();
        }
        for Trigger { address, check } in &self.step.triggers {
            hypothesis.allow_early_start();
            // Freedom: of several new members, a node may prefer only the oldest.
            if !self.step.members_before.contains_key(address) {
                for demand in hypothesis.preferences.0.values_mut() {
                    demand.take_if(|(check, _)| *check == "REC-014/oldest");
                }
            }
            let partner = hypothesis.exchange.as_ref().map(|exchange| &exchange.partner);
            let applies = |check: &Name| {
                hypothesis.is_synchronized || *check == "REC-014/oldest" && partner.is_some()
            };
            let has_room = hypothesis.preferences.0.len() < QUEUE && partner != Some(address);
            let demand = check.filter(applies).filter(|_| has_room).map(|check| (check, self.now));
            let earlier = hypothesis.preferences.0.entry(address.clone()).or_default();
            *earlier = earlier.or(demand);
        }
        for (address, demand) in &mut hypothesis.preferences.0 {
            let is_avoided = hypothesis.avoid.as_ref().is_some_and(|(other, _)| other == address);
            if is_avoided || !self.members.list.get(address).is_some_and(Member::is_sound) {
                *demand = None;
            }
        }
        if self.has_future_entries() {
            hypothesis.early_starts = hypothesis.early_starts.max(1);
        }
    }

    /// Checks that a node without an exchange does not keep a preferred member waiting.
    pub(super) fn check_preferences(&self, hypothesis: &mut Hypothesis, idle: Time) -> Checked {
        let limit = self.config.gossip_interval + self.config.tick();
        for (address, demand) in hypothesis.preferences.0.clone() {
            let Some((name, since)) = demand.filter(|_| hypothesis.is_synchronized) else {
                continue;
            };
            let holds = idle.min(self.now - since) <= limit;
            let expected = format!("an exchange with {address}");
            self.suppose(hypothesis, name, holds, expected, "none within a gossipInterval")?;
        }
        Ok(())
    }

    /// MGP1-REC-008.
    pub(super) fn period_after_a_death(&self) -> Option<(Name, Time)> {
        let is_recent =
            |it: &Member| !it.is_live() && self.now - it.since < 6 * self.config.reconnect_interval;
        let period = 3 * self.config.gossip_interval;
        self.members.list.values().any(is_recent).then_some(("REC-008/period", period))
    }
}

/// At the tombstone limit, and registrations from before a restart.
impl Model {
    /// Whether MGP1-REC-003 applies to an entry of this step, in whatever order the node merges.
    pub(super) fn is_evicted_on_arrival(&self, entry: &Stored) -> bool {
        let before = self.step.entries_before.values();
        let kept = before.filter(|other| self.entries.get(&*other.key) == Some(other));
        let is_evicted = self.config.implements.recovery
            && entry.deleted
            && self.came_in(entry, None)
            && kept.filter(|other| self.is_evicted_before(entry, other)).count()
                >= self.limit_for(true);
        if is_evicted {
            self.ledger.reach("REC-003/not-new");
        }
        is_evicted
    }

    /// MGP1-REC-004. Freedom: without the profile, either tombstone may go first.
    pub(super) fn loses_tie(&self, tombstone: &Stored, other: &Stored) -> bool {
        !self.config.implements.recovery || tombstone.path < other.path
    }

    /// The tombstones with which the node may delete a registration of its previous run.
    pub(super) fn cleanup_tombstones(&self, held: &Stored) -> Vec<(Name, Stored)> {
        let time = if self.is_future(held.time()) { self.wall } else { held.time() + 1 };
        let mut options =
            vec![("REC-005/timestamp", self.own_entry(&held.key, time, &tombstone()))];
        if !self.config.implements.recovery {
            options
                .insert(0, ("STO-015/deletes", self.written(&held.key, Some(held), &tombstone())));
        }
        options
    }
}

/// Slow and fast clocks.
impl Model {
    fn has_fast_member(&self) -> bool {
        self.live().any(|(_, member)| self.is_future(self.now - member.clock))
    }

    fn is_clock_plausible(&self) -> bool {
        !self.has_fast_member() && !self.is_future(self.updated + self.now - self.started)
    }

    /// The states in which the last response of an exchange can leave the node.
    pub(super) fn complete_exchange(
        &self,
        idle: Hypothesis,
        exchange: &Exchange,
        last: &Message,
    ) -> Vec<Hypothesis> {
        let mut complete = Hypothesis { is_synchronized: true, incomplete: None, ..idle.clone() };
        let is_slow =
            exchange.has_skipped_future && (self.is_future(last.updated) || self.has_fast_member());
        let name = match self.is_future(last.timestamp) {
            true => "REC-006/incomplete",
            false if is_slow => "REC-011/incomplete",
            false => return vec![complete],
        };
        let avoid = Some((exchange.partner.clone(), "REC-013/other-partner"));
        let incomplete = Hypothesis { avoid, incomplete: Some(name), ..idle };
        if !self.config.implements.recovery {
            return vec![incomplete, complete];
        }
        if incomplete.is_synchronized {
            return vec![incomplete];
        }
        self.ledger.reach(name);
        let expected =
            "an exchange that reveals a slow clock not to make the node synchronized".to_owned();
        let is_only_advice =
            self.suppose(&mut complete, name, false, expected, "`synchronized`").is_ok();
        [Some(incomplete), is_only_advice.then_some(complete)].into_iter().flatten().collect()
    }

    fn future_entries(&self) -> impl Iterator<Item = &Stored> {
        self.entries.values().filter(|entry| self.is_future(entry.time()))
    }

    /// Whether the node holds future-dated entries, or may have found some since its last tick.
    pub(super) fn has_future_entries(&self) -> bool {
        self.is_since_last_tick(self.recovery.had_future.max(self.recovery.set_back))
            || self.step.entries_before.values().any(|entry| self.is_future(entry.time()))
    }

    fn is_since_last_tick(&self, time: Option<Time>) -> bool {
        self.now - time.unwrap_or(NEVER) <= self.config.tick() + self.timers.pause
    }

    /// Moves the model to another time.
    pub(super) fn set_clocks(&mut self, (mono, wall): (Time, Time)) {
        if wall - self.wall < mono - self.now {
            self.recovery.set_back = Some(mono);
        }
        (self.now, self.wall) = (mono, wall);
    }

    pub(super) fn note_future_entries(&mut self) {
        let digests: BTreeSet<u64> = self.future_entries().map(|entry| entry.digest).collect();
        let had_some = self.step.entries_before.values().any(|it| self.is_future(it.time()));
        if had_some || !digests.is_empty() {
            self.recovery.had_future = Some(self.now);
        } else {
            // The node remembers that it found such entries until an exchange has ended.
            let is_over = !self.has_future_entries();
            self.recovery.future.take_if(|known| known.was_repaired && is_over);
            return self.recovery.future.iter_mut().for_each(|known| known.digests.clear());
        }
        let first = FutureEntries {
            since: Span::at(self.now),
            digests: BTreeSet::new(),
            was_repaired: false,
        };
        let known = self.recovery.future.get_or_insert(first);
        if !digests.is_subset(&known.digests) {
            known.since.max = self.now;
        }
        known.digests = digests;
    }

    /// Whether the exchange may have been running when the node found future-dated entries.
    /// Freedom: a node whose clock was set back may assume that it has some, and a node may find
    /// one that it has written in this step.
    pub(super) fn may_restart_for_repair(&self, exchange: &Exchange, actual: &Entries) -> bool {
        let found = self.recovery.future.as_ref().map_or(self.now, |future| future.since.max);
        let is_new = |entry: &Stored| {
            self.recovery.future.as_ref().is_none_or(|it| !it.digests.contains(&entry.digest))
        };
        self.is_since_last_tick(self.recovery.set_back)
            || self.future_entries().any(is_new)
            || actual.values().filter(|entry| self.is_future(entry.time())).any(is_new)
            || self.has_future_entries() && exchange.started <= found + self.config.tick()
    }

    /// Starts a repair if an exchange has ended. `ends` has one item for each hypothesis.
    pub(super) fn note_ends_of_exchange(&mut self, ends: &[Option<Exchange>]) {
        let last = self.step.received.as_ref().map_or(NEVER, |received| received.message.timestamp);
        let Some(future) = self.recovery.future.clone().filter(|_| !self.is_future(last)) else {
            return;
        };
        if !ends.iter().flatten().any(|exchange| exchange.started >= future.since.min) {
            return;
        }
        let is_certain = |end: &Option<Exchange>| {
            end.as_ref().is_some_and(|it| {
                it.started > future.since.max + self.config.tick() && !it.has_skipped_future
            })
        };
        let is_due = ends.iter().all(is_certain) && !future.was_repaired;
        let due = self.future_entries().filter(|it| is_due && future.digests.contains(&it.digest));
        let (due, was_plausible) = (due.cloned().collect(), self.is_clock_plausible());
        self.recovery.repair = Some(Repair { at: self.now, was_plausible, due });
        self.recovery.future = Some(FutureEntries { was_repaired: true, ..future });
    }

    /// Whether the node may repair the entry now. Freedom: it may wait for its next tick.
    fn may_repair(&self, entry: &Stored) -> bool {
        self.recovery.repair.as_ref().is_some_and(|repair| {
            let is_plausible = repair.was_plausible || self.is_clock_plausible();
            self.now - repair.at <= self.config.tick() + self.timers.pause
                && self.is_future(entry.time())
                && (entry.source_node == self.config.id || is_plausible)
        })
    }

    /// The write with which the node may repair a future-dated entry.
    pub(super) fn repairs(&self, held: Option<&Stored>) -> Vec<(Name, Stored)> {
        let held = held.filter(|held| !held.registered && self.may_repair(held));
        let again = held.map(|held| (self.repair_rule(held), self.written(&held.key, None, held)));
        again.filter(|(_, entry)| entry.size <= MAX_ENTRY_SIZE).into_iter().collect()
    }

    pub(super) fn may_drop_for_repair(&self, held: &Stored) -> bool {
        held.registered && held.source_node != self.config.id && self.may_repair(held)
    }

    fn repair_rule(&self, entry: &Stored) -> Name {
        if entry.source_node == self.config.id { "REC-007/repairs" } else { "REC-012/repairs" }
    }

    pub(super) fn recovery_deadlines(&mut self) -> Checked {
        let repair = self.recovery.repair.clone();
        for (entry, was_plausible) in
            repair.iter().flat_map(|it| it.due.iter().map(|entry| (entry, it.was_plausible)))
        {
            let is_due = match entry.source_node == self.config.id {
                true => !entry.registered,
                false if !was_plausible || !self.is_clock_plausible() => false,
                false => {
                    entry.registered || self.written(&entry.key, None, entry).size <= MAX_ENTRY_SIZE
                }
            };
            if is_due && self.future_entries().any(|held| held == entry) {
                let what = format!("a repair of {:?}, which holds {entry},", entry.key);
                self.due(self.repair_rule(entry), what, self.config.tick(), NEVER)?;
            } else if let Some(repair) = &mut self.recovery.repair {
                repair.due.retain(|other| other != entry);
            }
        }
        self.round_deadlines()
    }
}

impl Leaving {
    fn note_answer(&mut self, ping_id: &str, sent: Time) {
        self.unacknowledged.take_if(|(_, written)| sent >= *written);
        self.answered.extend(self.rounds.range(..=sent).next_back());
        if let Some(probes) = self.whole_rounds.get_mut(&sent) {
            probes.remove(ping_id);
        }
    }
}

/// Before a node leaves.
impl Model {
    pub(super) fn stop(&mut self) {
        self.recovery.leaving.stopped.get_or_insert(self.now);
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.recovery.leaving.stopped.is_some()
    }

    /// Freedom: what a node writes of its own accord may count as a write or not.
    pub(super) fn note_write_for_leaving(&mut self, entry: &Stored, counts: Duty) {
        let leaving = &mut self.recovery.leaving;
        (leaving.count, leaving.last_write) = (leaving.count + 1, self.now);
        if counts == Duty::Must {
            leaving.unacknowledged = Some((entry.clone(), self.now));
            leaving
                .writes
                .extend(leaving.stopped.is_none().then(|| (entry.key.to_string(), entry.clone())));
        }
    }

    /// Freedom: a round may repeat a write that has been replaced, or the entry that replaced it.
    pub(super) fn may_broadcast_again(&self, entry: &Stored) -> bool {
        self.is_stopping()
            && (entry.source_node == self.config.id || self.entries.get(&*entry.key) == Some(entry))
    }

    /// The writes that the node still has to get acknowledged.
    fn open_writes(&self) -> impl Iterator<Item = &Stored> {
        let writes = self.recovery.leaving.writes.values();
        writes.filter(|entry| self.entries.get(&*entry.key) == Some(entry))
    }

    /// Whether the node is stopping, has time left, and has a member for which it has to wait.
    fn can_wait(&self) -> bool {
        self.recovery.leaving.stopped.is_some_and(|stopped| self.now - stopped < MAX_WAIT)
            && self
                .members
                .list
                .values()
                .any(|member| !member.has_left && member.unverified.is_none())
    }

    fn needs_round(&self) -> bool {
        let count = self.open_writes().count();
        let needed = usize::from(count > 0) + usize::from(count > FEW_WRITES);
        self.can_wait() && self.recovery.leaving.answered.len() < needed
    }

    pub(super) fn check_waiting(&mut self, sent: &[Sent], response: &Response) -> Checked {
        if !self.is_stopping() {
            return Ok(());
        }
        self.note_round(sent);
        let (leaving, waits) = (&self.recovery.leaving, response.unsent);
        if self.needs_round() {
            require!(self, "REC-010/waits" => waits,
                expected "the node to wait until its writes were answered in a round", got "`unsent` false");
        }
        let is_held = |(entry, _): &(Stored, Time)| self.entries.get(&*entry.key) == Some(entry);
        if self.can_wait() && leaving.unacknowledged.as_ref().is_some_and(is_held) {
            require!(self, "REC-002/waits" => waits,
                expected "the node to wait for an answer to a GOSSIP after its last write", got "`unsent` false");
        }
        // Freedom: a node that has only just joined, or has entries to broadcast, may wait longer.
        let is_settled = |since: Time| self.now - since > 4 * self.config.gossip_interval;
        let has_joined = self.config.seeds.is_empty()
            || [self.exchanges.synchronized, self.has_partner_since()]
                .iter()
                .all(|it| it.is_some_and(is_settled));
        let answered =
            leaving.whole_rounds.range(leaving.last_write + 1..).filter(|(_, it)| it.is_empty());
        let needed = usize::from(leaving.count > 0) + usize::from(leaving.count > FEW_WRITES);
        if has_joined && !self.has_queued_entries() && answered.count() >= needed {
            require!(self, "REC-010/done" => !waits,
                expected "a node whose writes were all answered not to wait", got "`unsent` true");
        }
        Ok(())
    }

    fn note_round(&mut self, sent: &[Sent]) {
        let messages = || sent.iter().map(|sent| &sent.message);
        let broadcast = messages().filter(|message| message.is_broadcast());
        let keys: BTreeSet<&String> =
            broadcast.flat_map(|message| message.entries.keys()).collect();
        if keys.is_empty() {
            return;
        }
        // An answer to a probe that went out before the broadcast says nothing about the broadcast.
        let later = messages().skip_while(|message| !message.is_broadcast());
        let probes = later.filter(|it| it.is_probe() && it.kind == MessageType::Gossip);
        let probes: BTreeSet<String> = probes.map(|probe| probe.ping_id.clone()).collect();
        let is_whole = self.open_writes().all(|entry| keys.contains(&entry.key.to_string()));
        let leaving = &mut self.recovery.leaving;
        leaving.rounds.insert(self.now);
        leaving.broadcast.extend(keys.into_iter().map(|key| (key.clone(), self.now)));
        if is_whole && !probes.is_empty() {
            leaving.whole_rounds.insert(self.now, probes);
        }
    }

    fn round_deadlines(&mut self) -> Checked {
        if !self.needs_round() || !self.live().any(|(_, member)| !member.has_left) {
            return Ok(());
        }
        // Freedom: a node may postpone a round until MGP1-DIS-004 and MGP1-DIS-005 allow it.
        let limit =
            self.config.gossip_interval + self.config.broadcast_interval + self.config.tick();
        for key in self.open_writes().map(|entry| entry.key.to_string()).collect::<Vec<_>>() {
            let last = self.recovery.leaving.broadcast.get(&key).copied().unwrap_or(NEVER);
            self.due("REC-010/repeats", format!("another broadcast of {key:?}"), limit, last)?;
        }
        Ok(())
    }
}
