//! Chapter 5: who is a member, failure detection, leaving, and reports about ids and clocks.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::Value;

use super::checks::{Checked, Finding, Name};
use super::observation::Listed;
use super::probes::Probe;
use super::time::{NEVER, Span};
use super::{Message, MessageType, Model, Response, Sent, State, Time};
use crate::canonical;

/// The time within which a report is not repeated.
const MINUTE: Time = 60_000;

/// The members by address.
pub(super) type List = BTreeMap<String, Member>;

#[derive(Clone, Default)]
pub(super) struct Members {
    pub list: List,
    /// When the node last made each kind of report about an address.
    reported: BTreeMap<(Report, String), Time>,
    /// The reasons for reports that the node may still make.
    causes: Vec<Cause>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum Status {
    Alive,
    Suspect,
    Dead,
}

#[derive(Clone)]
pub(super) struct Member {
    pub id: String,
    pub updated: Time,
    metadata: String,
    pub status: Status,
    /// Since when the member has had its status.
    pub since: Time,
    /// Its last sign of life with the node's pauses added, and when the node learned of that sign.
    pub heard: Span,
    learned: Time,
    /// The true time of that sign. Freedom: a node may use it for heartbeats and probes, because
    /// MGP1-LIV-013 applies only to the timeouts.
    pub last_sign: Time,
    pub unverified: Option<Span>,
    /// The time of the last answered probe minus the `timestamp` of the answer.
    pub clock: Time,
    /// When its last answer arrived.
    pub answered: Time,
    /// When it started, by the node's monotonic time. Freedom: the `timestamp` of its answer may
    /// stand for any time between the probe and the answer.
    pub started: Span,
    pub has_left: bool,
    pub run: Option<String>,
    /// Whether it has sent a relocated message since its last answer.
    pub was_relocated: bool,
    pub lease: Time,
    pub cutoff: Span,
}

impl Member {
    pub fn is_live(&self) -> bool {
        self.status != Status::Dead
    }

    /// Whether the member is ALIVE and the node has no reason to doubt it.
    pub fn is_sound(&self) -> bool {
        self.status == Status::Alive && self.unverified.is_none()
    }
}

/// Whether a node has to do something.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Duty {
    MustNot,
    May,
    Must,
}

/// A kind of report.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Report {
    event: &'static str,
    /// The checks that the node makes the report, and that it does not repeat the report too soon.
    reports: Name,
    repeats: Name,
}

const ID_CONFLICT: Report =
    Report { event: "idConflict", reports: "LIV-021/reports", repeats: "LIV-021/repeats" };
const CLOCK_SKEW: Report =
    Report { event: "clockSkew", reports: "LIV-023/reports", repeats: "LIV-023/repeats" };

/// An answer that causes a report. Freedom: the node may make the report in its next tick.
#[derive(Clone)]
struct Cause {
    report: Report,
    address: String,
    at: Time,
    /// Whether the node has to make the report, and has never made one about this address.
    is_owed: bool,
    /// The clock difference, unless the node's clock was stepped since the probe.
    difference: Option<Span>,
}

impl Model {
    pub(super) fn live(&self) -> impl Iterator<Item = (&String, &Member)> {
        self.members.list.iter().filter(|(_, member)| member.is_live())
    }

    pub(super) fn live_member(&self, address: &str) -> Option<&Member> {
        self.members.list.get(address).filter(|member| member.is_live())
    }

    /// Whether the address is that of a live member.
    pub fn is_live(&self, address: &str) -> bool {
        self.live_member(address).is_some()
    }

    pub(super) fn was_live(&self, address: &str) -> bool {
        self.step.members_before.get(address).is_some_and(Member::is_live)
    }

    pub(super) fn is_full(&self) -> bool {
        self.members.list.len() >= self.config.max_members
    }

    /// Whether the node holds its id among these members (MGP1-LIV-022).
    pub(super) fn is_holder_among(&self, members: &List) -> bool {
        let own = (self.updated, &self.config.address);
        let mut namesakes =
            members.iter().filter(|(_, it)| it.is_live() && it.id == self.config.id);
        namesakes.all(|(address, member)| own < (member.updated, address))
    }

    /// ANSWER of chapter 19: the only way to become a member or to come back.
    pub(super) fn receive_answer(
        &mut self,
        answer: &Message,
        probe: &Probe,
        state: &State,
    ) -> Checked {
        let address = &answer.address;
        let old = self.members.list.get(address).cloned();
        let is_listed = old.is_some() || self.make_room(state)?;
        self.note_answer_for_probes(answer, is_listed);
        self.note_answer_for_leaving(answer, probe);
        self.expect_reports(answer, probe, is_listed);
        if !is_listed {
            return Ok(());
        }
        let uptime = answer.timestamp - answer.updated;
        let member = Member {
            id: answer.id.clone(),
            updated: answer.updated,
            metadata: answer.metadata.clone(),
            status: Status::Alive,
            since: old.as_ref().filter(|it| it.is_sound()).map_or(self.now, |it| it.since),
            heard: Span::at(self.now),
            learned: self.now,
            last_sign: self.now,
            unverified: None,
            clock: probe.sent - answer.timestamp,
            answered: self.now,
            started: Span { min: probe.sent - uptime, max: self.now - uptime },
            has_left: false,
            run: answer.extensions.run.clone(),
            was_relocated: false,
            lease: self.lease_in(answer),
            cutoff: self.cutoff_after(answer, old.as_ref()),
        };
        self.note_answer_for_recovery(answer, old.as_ref(), &member);
        self.members.list.insert(address.clone(), member);
        Ok(())
    }

    /// Returns whether there is room for a new member. Freedom: the node chooses which DEAD member
    /// to replace.
    fn make_room(&mut self, state: &State) -> Checked<bool> {
        if !self.is_full() {
            return Ok(true);
        }
        let mut dead = self.members.list.iter().filter(|(_, it)| !it.is_live()).peekable();
        if dead.peek().is_none() {
            self.ledger.reach("LIV-007/limit");
            return Ok(false);
        }
        let replaced = dead.map(|(address, _)| address).find(|it| !state.members.contains_key(*it));
        require!(self, "LIV-007/replaces-dead" => replaced.is_some(),
            expected "a new member to replace a DEAD one in a full list", got "no replacement");
        replaced.cloned().inspect(|address| self.remove_member(address));
        Ok(true)
    }

    fn remove_member(&mut self, address: &str) {
        self.members.list.remove(address);
        self.remember(address);
    }

    /// Returns when a verified sender sent the message. For any other sender, the node probes it.
    pub(super) fn verify_sender(&mut self, message: &Message, source: &str) -> Option<Time> {
        let is_leaving = message.kind == MessageType::Membership;
        if let Some(member) = self.members.list.get_mut(&message.address) {
            member.has_left |= is_leaving;
            if member.is_live() && message.address == source {
                if is_leaving || message.updated != member.updated {
                    member.unverified.get_or_insert(Span::at(self.now));
                }
                if member.unverified.is_none() {
                    return Some(self.now.min(message.timestamp + member.clock));
                }
            }
        }
        self.probe_unverified_sender(message, source);
        None
    }

    /// MGP1-LIV-006.
    pub(super) fn ignore_contents(&mut self, message: &Message) {
        self.step.changes.expect_unchanged(message, "LIV-006/ignores");
        let counts = &mut self.step.counts;
        counts.allow_invalid_items(message);
        if !message.entries.is_empty() || !message.heartbeats.is_empty() {
            counts.require("sender.unknown");
        } else if message.has_heartbeats || message.has_local_data {
            // Freedom: a node may count a message whose fields have no valid item.
            counts.allow("sender.unknown", 1);
        }
    }

    /// Freedom: a node that learns of a sign of life only after a pause may leave that pause out of
    /// the silence too.
    fn with_pauses(&self, sign: Time) -> Time {
        self.now.min(sign + self.timers.paused_since(sign))
    }

    pub(super) fn note_sign_of_life(&mut self, address: &str, time: Time) {
        let latest = self.with_pauses(time);
        let Some(member) = self.members.list.get_mut(address) else { return };
        if time > member.heard.min {
            member.learned = self.now;
        }
        member.last_sign = member.last_sign.max(time);
        member.heard = Span { min: member.heard.min.max(time), max: member.heard.max.max(latest) };
    }

    pub(super) fn receive_heartbeats(&mut self, message: &Message, sent: Time) {
        for (address, tenths) in &message.heartbeats {
            let seen = sent - 100 * tenths;
            let latest = self.with_pauses(seen);
            match self.members.list.get_mut(address) {
                _ if *address == self.config.address => {}
                None if message.kind == MessageType::Pong => self.add_candidate(address),
                // Freedom: a node may probe an unknown address that a verified sender's GOSSIP
                // names.
                None => self.want_probe(address, None),
                Some(member) if !member.is_live() => self.probe_dead_member(address, seen),
                // Freedom: a node may use the heartbeat of a sender that names itself.
                Some(member) if *address == message.address => {
                    member.heard.max = member.heard.max.max(latest);
                }
                Some(member) if member.unverified.is_some() => {}
                Some(_) => self.note_sign_of_life(address, seen),
            }
        }
    }

    /// MGP1-LIV-013.
    pub(super) fn forgive_pause(&mut self, pause: Span) {
        for member in self.members.list.values_mut() {
            member.heard.delay(pause, self.now);
            member.unverified.iter_mut().for_each(|since| since.delay(pause, self.now));
        }
    }

    pub(super) fn may_be_suspect(&self, member: &Member) -> bool {
        self.now - member.heard.min > self.config.suspect_timeout
    }

    pub(super) fn may_die(&self, member: &Member) -> bool {
        self.now - member.heard.min > self.config.failure_timeout
            || member.unverified.is_some_and(|it| self.now - it.min >= self.config.verify_timeout)
    }

    fn set_status(&mut self, address: &str, status: Status) {
        let Some(member) = self.members.list.get_mut(address).filter(|it| it.status != status)
        else {
            return;
        };
        (member.status, member.since) = (status, self.now);
        if status == Status::Dead {
            let member = member.clone();
            self.start_lease(&member);
        }
    }

    /// The members that the node reports as SUSPECT or DEAD, or with `None` as removed, if that was
    /// already due before the input.
    pub(super) fn reported_losses(&self, response: &Response) -> Vec<(String, Option<Status>)> {
        let events = response.events.iter().filter(|event| event["event"] == "member");
        let loss = |event: &Value| {
            let (address, member) = self.members.list.get_key_value(event["address"].as_str()?)?;
            let status = Option::<Status>::deserialize(&event["to"]).ok()?;
            let is_due = match (member.is_live(), status) {
                (true, Some(Status::Suspect)) => self.may_be_suspect(member),
                (true, Some(Status::Dead)) => self.may_die(member),
                (false, None) => self.now - member.since >= self.config.dead_retention,
                _ => false,
            };
            is_due.then(|| (address.clone(), status))
        };
        events.filter_map(loss).collect()
    }

    pub(super) fn apply_losses(&mut self, losses: &[(String, Option<Status>)]) {
        for (address, status) in losses {
            match status {
                Some(status) => self.set_status(address, *status),
                None => self.remove_member(address),
            }
        }
    }

    /// Any step may show a change that is due, and no step may lack a change that is overdue.
    pub(super) fn compare_members(&mut self, state: &State) -> Checked {
        if let Some(address) = state.members.keys().find(|it| !self.members.list.contains_key(*it))
        {
            let limit = self.config.max_members;
            return Err(match state.members.len() > limit {
                true => Finding::new("LIV-007/limit", format!("at most {limit} members"), "more"),
                false => Finding::new("LIV-003/adds", "no member without an answer", address),
            });
        }
        for (address, member) in self.members.list.clone() {
            let listed = state.members.get(&address);
            self.compare_identity(&address, &member, listed)?;
            let status = listed.map_or(Status::Dead, |listed| listed.state);
            self.check_status(&address, &member, status)?;
            self.set_status(&address, status);
            if listed.is_none() {
                let dead_for = if member.is_live() { 0 } else { self.now - member.since };
                let retention = self.config.dead_retention;
                require!(self, "LIV-016/early" => dead_for >= retention,
                    expected "{address} to stay listed for {retention} ms after it became DEAD",
                    got "its removal after {dead_for} ms");
                self.remove_member(&address);
            }
        }
        Ok(())
    }

    fn compare_identity(&self, address: &str, member: &Member, listed: Option<&Listed>) -> Checked {
        if member.answered == self.now {
            let status = listed.map(|listed| listed.state);
            require!(self, "LIV-003/adds" => status == Some(Status::Alive),
                expected "{address} to be ALIVE after its answer", got "{status:?}");
        }
        let Some(listed) = listed else { return Ok(()) };
        let wanted = (&member.id, member.updated, &member.metadata);
        let actual = (&listed.id, listed.updated, &canonical(&listed.metadata));
        require!(self, "LIV-003/identity" => actual == wanted,
            expected "the id, `updated` and metadata of the last answer of {address}, {wanted:?}",
            got "{actual:?}");
        Ok(())
    }

    fn check_status(&self, address: &str, member: &Member, status: Status) -> Checked {
        let config = &self.config;
        let (longest, shortest) = (self.now - member.heard.min, self.now - member.heard.max);
        let was_paused = self.now - self.timers.resumed <= config.failure_timeout;
        let early = if was_paused { "LIV-013/early" } else { "LIV-011/early" };
        // Freedom: a new sign of life, or a pause, may change the status only in the next tick.
        let is_settled = self.now - member.learned.max(self.timers.resumed) > config.tick();
        match (member.status, status) {
            (Status::Dead, _) => require!(self, "LIV-003/stays-dead" => status == Status::Dead,
                expected "{address} to stay DEAD until it answers", got "{status:?}"),
            (_, Status::Dead) => require!(self, early => self.may_die(member),
                expected "{address} to stay live", got "DEAD after {longest} ms of silence"),
            (Status::Alive, Status::Suspect) => {
                require!(self, early => longest > config.suspect_timeout,
                expected "{address} to stay ALIVE", got "SUSPECT after {longest} ms of silence")
            }
            (Status::Suspect, Status::Suspect) if is_settled => {
                require!(self, "LIV-008/alive-again" => longest > config.suspect_timeout,
                    expected "{address} to be ALIVE again", got "SUSPECT after {longest} ms of silence");
            }
            _ => {}
        }
        if !member.is_live() || self.timers.is_paused() {
            return Ok(());
        }
        let is_on_time = |waited: Time, timeout: Time| waited <= timeout + config.tick();
        let name = |usual: Name| if member.was_relocated { "NET-004/silent" } else { usual };
        if shortest > config.failure_timeout {
            require!(self, name("LIV-009/late") =>
                status == Status::Dead || is_on_time(shortest, config.failure_timeout),
                expected "{address} to be DEAD", got "{status:?} after {shortest} ms of silence");
        }
        if shortest > config.suspect_timeout && is_settled {
            require!(self, name("LIV-008/late") =>
                status != Status::Alive || is_on_time(shortest, config.suspect_timeout),
                expected "{address} to be SUSPECT", got "ALIVE after {shortest} ms of silence");
        }
        let waited = member.unverified.map_or(0, |since| self.now - since.max);
        if waited >= config.verify_timeout {
            require!(self, "LIV-010/late" =>
                status == Status::Dead || is_on_time(waited, config.verify_timeout),
                expected "{address} to be DEAD", got "{status:?} after being unverified for {waited} ms");
        }
        Ok(())
    }

    pub(super) fn member_deadlines(&mut self) -> Checked {
        for (address, member) in self.members.list.clone() {
            if !member.is_live() {
                let removal = member.since + self.config.dead_retention;
                self.due(
                    "LIV-016/late",
                    format!("the removal of {address}"),
                    self.config.tick(),
                    removal,
                )?;
            }
        }
        for Cause { report, address, is_owed, .. } in self.members.causes.clone() {
            if is_owed {
                let what = format!("the report {} about {address}", report.event);
                self.due(report.reports, what, self.config.tick(), NEVER)?;
            }
        }
        Ok(())
    }

    /// MGP1-LIV-021 and MGP1-LIV-023. Freedom: a node may report an answer that adds no member.
    fn expect_reports(&mut self, answer: &Message, probe: &Probe, is_listed: bool) {
        let duty = |applies: bool| match (applies, is_listed) {
            (false, _) => Duty::MustNot,
            (true, false) => Duty::May,
            (true, true) => Duty::Must,
        };
        let difference =
            Span { min: answer.timestamp - self.wall, max: answer.timestamp - probe.wall };
        let warning = self.config.clock_warning;
        // Freedom: if the wall clock was stepped since the probe, the node may use either clock.
        let is_steady = self.wall - probe.wall == self.now - probe.sent;
        let is_skewed = difference.min > warning || difference.max < -warning;
        for (report, duty) in [
            (ID_CONFLICT, duty(answer.id == self.config.id)),
            (CLOCK_SKEW, if is_steady { duty(is_skewed) } else { Duty::May }),
        ] {
            if duty != Duty::MustNot {
                let (address, difference) =
                    (answer.address.clone(), is_steady.then_some(difference));
                let is_owed = duty == Duty::Must
                    && !self.members.reported.contains_key(&(report, address.clone()));
                self.members.causes.push(Cause {
                    report,
                    address,
                    at: self.now,
                    is_owed,
                    difference,
                });
            }
        }
    }

    pub(super) fn compare_reports(&mut self, response: &Response) -> Checked {
        let earliest = self.now - self.config.tick() - self.timers.pause;
        self.members.causes.retain(|cause| cause.is_owed || cause.at >= earliest);
        for report in [ID_CONFLICT, CLOCK_SKEW] {
            for event in response.events.iter().filter(|event| event["event"] == report.event) {
                self.check_report(report, event)?;
            }
        }
        Ok(())
    }

    fn check_report(&mut self, report: Report, event: &Value) -> Checked {
        let (kind, address) = (report.event, event["address"].as_str().unwrap_or_default());
        let mut differences = Vec::new();
        for cause in &mut self.members.causes {
            if cause.report == report && cause.address == address {
                cause.is_owed = false;
                differences.push(cause.difference);
            }
        }
        require!(self, report.reports => !differences.is_empty(),
            expected "no such report", got "{event}");
        let last = self.members.reported.insert((report, address.to_owned()), self.now);
        let pause = self.now - last.unwrap_or(NEVER);
        require!(self, report.repeats => pause >= MINUTE,
            expected "one {kind} report per minute and address", got "two within {pause} ms");
        let known: Option<Vec<Span>> = differences.into_iter().collect();
        let difference = known.into_iter().flatten().reduce(Span::or);
        if let Some((Span { min, max }, actual)) = difference.zip(event["difference"].as_f64()) {
            require!(self, "LIV-023/difference" => (min as f64..=max as f64).contains(&actual),
                expected "a clock difference from {min} to {max} ms", got "{actual}");
        }
        Ok(())
    }

    /// Checks what the node sent when it was told to leave.
    ///
    /// # Errors
    /// The first MUST that the node violated.
    pub fn leave(
        &mut self,
        (mono, wall): (Time, Time),
        response: &Response,
    ) -> Result<(), Finding> {
        (self.now, self.wall) = (mono, wall);
        let sent = self.read_datagrams(response)?;
        // Freedom: a node may send other messages first, such as its last broadcast.
        let last: Vec<&Sent> =
            sent.iter().skip_while(|it| it.message.kind != MessageType::Membership).collect();
        self.check_silence(
            last.iter().filter(|it| it.message.kind != MessageType::Membership).count(),
        )?;
        let actual: BTreeSet<&String> = last.iter().map(|sent| &sent.to).collect();
        let wanted: BTreeSet<&String> = self.live().map(|(address, _)| address).collect();
        let is_told = |(address, member)| actual.contains(address) || self.may_die(member);
        require!(self, "LIV-019/members" => actual.is_subset(&wanted) && self.live().all(is_told),
            expected "a MEMBERSHIP message to each of {wanted:?}", got "messages to {actual:?}");
        Ok(())
    }

    /// Checks the number of datagrams that the node sent after it left.
    ///
    /// # Errors
    /// If there were any.
    pub fn check_silence(&self, count: usize) -> Result<(), Finding> {
        require!(self, "LIV-019/silent" => count == 0,
            expected "nothing after the MEMBERSHIP messages", got "{count} further datagrams");
        Ok(())
    }
}
