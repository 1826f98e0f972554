//! Chapter 5: whom a node probes and when, and how it answers probes.

use std::collections::{BTreeMap, BTreeSet};

use super::checks::{Checked, Name};
use super::members::{Duty, Member};
use super::time::NEVER;
use super::{Message, MessageType, Model, Received, Sent, State, Time};

/// The shortest `pingId` that can have 64 random bits.
const MIN_PING_ID: usize = 11;

#[derive(Clone, Default)]
pub(super) struct Probes {
    /// The unanswered probes by `pingId`.
    pub open: BTreeMap<String, Probe>,
    used: BTreeSet<String>,
    /// The probes that a message asked for and that the node has not sent yet, by address.
    wanted: BTreeMap<String, Wanted>,
    candidates: BTreeMap<String, Candidate>,
    remembered: BTreeMap<String, Remembered>,
    /// The members that sent an answer with `heartbeats`.
    joined_through: BTreeSet<String>,
    /// Freedom: an answer with `heartbeats` may end the probes of seeds even if it adds no member.
    may_have_joined: bool,
    /// The last two reconnection probes of each seed, and under `None` those of lost members. Each
    /// has its time, and the shortest period that the node may have used since.
    reconnections: BTreeMap<Option<String>, Vec<(Time, Time)>>,
}

#[derive(Clone)]
pub(super) struct Probe {
    pub to: String,
    pub sent: Time,
    pub wall: Time,
    /// Freedom: a PONG from the wrong source, or with the wrong `address`, may close the probe, and
    /// so may a limit on open probes.
    may_be_closed: bool,
}

#[derive(Clone)]
struct Wanted {
    since: Time,
    /// The check that demands the probe. Freedom: without one, the node may send the probe later,
    /// for example because a limit was in the way.
    demand: Option<Name>,
}

/// Freedom: the `failureTimeout` of a candidate may count from the first or the last answer that
/// named it, or from its first probe.
#[derive(Clone)]
struct Candidate {
    must_until: Time,
    may_until: Time,
    was_probed: bool,
}

#[derive(Clone)]
struct Remembered {
    since: Time,
    is_certain: bool,
}

impl Model {
    /// Whether a PONG has the `pingId` of an open probe to its source (MGP1-LIV-004).
    pub(super) fn is_solicited(&mut self, pong: &Message, source: &str, is_accepted: bool) -> bool {
        let Some(probe) = self.probes.open.get_mut(&pong.ping_id) else { return false };
        let left = probe.sent + self.config.failure_timeout - self.now;
        probe.may_be_closed |= probe.to != source;
        probe.to == source && left >= 0 && (is_accepted || left > 0 && !probe.may_be_closed)
    }

    pub(super) fn receive_pong(&mut self, pong: &Message, source: &str, state: &State) -> Checked {
        let Some(probe) = self.probes.open.remove(&pong.ping_id) else { return Ok(()) };
        if pong.address == source {
            return self.receive_answer(pong, &probe, state);
        }
        self.probes.open.insert(pong.ping_id.clone(), Probe { may_be_closed: true, ..probe });
        Ok(())
    }

    pub(super) fn note_answer_for_probes(&mut self, answer: &Message, is_listed: bool) {
        let (probes, address) = (&mut self.probes, &answer.address);
        probes.may_have_joined |= answer.has_heartbeats;
        if is_listed {
            probes.joined_through.extend(answer.has_heartbeats.then(|| address.clone()));
            probes.candidates.remove(address);
            probes.remembered.remove(address);
        } else if let Some(remembered) = probes.remembered.get_mut(address) {
            remembered.is_certain = false;
        }
    }

    pub(super) fn remember(&mut self, address: &str) {
        let remembered = Remembered { since: self.now, is_certain: true };
        self.probes.remembered.insert(address.to_owned(), remembered);
        self.allow_forgetting();
    }

    /// Freedom: a node may forget any address to stay within MGP1-LIV-007, and need not probe
    /// candidates while its member list is full.
    fn allow_forgetting(&mut self) {
        let is_full = self.is_full();
        let Probes { candidates, remembered, .. } = &mut self.probes;
        let is_crowded = candidates.len() + remembered.len() > self.config.max_members;
        remembered.values_mut().for_each(|it| it.is_certain &= !is_crowded);
        if is_crowded || is_full {
            candidates.values_mut().for_each(|candidate| candidate.must_until = NEVER);
        }
    }

    pub(super) fn want_probe(&mut self, address: &str, demand: Option<Name>) {
        let earlier = self.probes.wanted.get(address).and_then(|wanted| wanted.demand);
        let wanted = Wanted { since: self.now, demand: demand.or(earlier) };
        self.probes.wanted.insert(address.to_owned(), wanted);
    }

    pub(super) fn probe_unverified_sender(&mut self, message: &Message, source: &str) {
        // The answer of a node for which there is no room needs no further probe.
        let is_answer = message.kind == MessageType::Pong && message.address == source;
        self.want_probe(&message.address, (!is_answer).then_some("LIV-005/at-once"));
    }

    pub(super) fn probe_dead_member(&mut self, address: &str, seen: Time) {
        let left = seen + self.config.suspect_timeout - self.now;
        if left >= 0 {
            self.want_probe(address, (left > 0).then_some("LIV-024/probes"));
        }
    }

    pub(super) fn add_candidate(&mut self, address: &str) {
        let until = self.now + self.config.failure_timeout;
        let may_until = until + self.config.tick();
        let known = self.probes.candidates.get_mut(address);
        if let Some(candidate) = known.filter(|it| self.now <= it.may_until || !it.was_probed) {
            (candidate.may_until, candidate.was_probed) = (may_until, false);
            return;
        }
        let candidate = Candidate { must_until: until, may_until, was_probed: false };
        self.probes.candidates.insert(address.to_owned(), candidate);
        self.allow_forgetting();
        self.want_probe(address, Some("LIV-015/at-once"));
    }

    /// Checks that the node sent exactly the reply that the message of this step needs.
    pub(super) fn check_replies(&self, sent: &[Sent]) -> Checked {
        let received = self.step.received.as_ref();
        let is_probe = received.is_some_and(|it| it.message.is_probe());
        let is_request = received.is_some_and(|it| it.message.kind == MessageType::Request);
        let is_verified = received.is_some_and(|it| it.sent.is_some());
        let is_proved = is_verified && received.is_some_and(Received::is_relocated);
        let response = if is_proved { "NET-002/response" } else { "SYN-002/one-response" };
        for (kind, name, applies, wanted) in [
            (MessageType::Pong, "LIV-001/one-answer", is_probe, is_probe),
            (MessageType::Response, response, is_request, is_request && is_verified),
        ] {
            let replies: Vec<_> = sent.iter().filter(|it| it.message.kind == kind).collect();
            let (wanted, count) = (usize::from(wanted), replies.len());
            if applies || count > 0 {
                require!(self, name => count == wanted, expected "{wanted} {kind}", got "{count}");
            }
            let Some((received, reply)) = received.zip(replies.first()) else { continue };
            match kind {
                MessageType::Pong => self.check_answer(received, &reply.message)?,
                _ => self.check_response(&received.message, &reply.message)?,
            }
            self.check_reply_address(received, &reply.message, &reply.to)?;
        }
        Ok(())
    }

    fn check_answer(&self, probe: &Received, answer: &Message) -> Checked {
        let wanted = (&probe.message.ping_id, &self.config.metadata);
        let actual = (&answer.ping_id, &answer.metadata);
        require!(self, "LIV-001/contents" => actual == wanted,
            expected "the pingId and metadata {wanted:?}", got "{actual:?}");
        self.check_announced_lease(answer)?;
        if probe.sent.is_some() && probe.message.kind == MessageType::Gossip {
            let name = if probe.is_relocated() { "NET-002/full-answer" } else { "LIV-002/full" };
            // Freedom: a node may omit `heartbeats` if it has none to add.
            let has_none =
                !self.members.list.keys().any(|it| self.needs_heartbeat(it, Some(probe)));
            require!(self, name => answer.has_heartbeats || has_none,
                expected "`heartbeats` in the answer to a verified sender's GOSSIP", got "none");
            return self.check_payload(answer, Some(probe));
        }
        require!(self, "LIV-002/small" => !answer.has_heartbeats && answer.entries.is_empty(),
            expected "no heartbeats or entries for a PING or an unverified sender", got "some");
        Ok(())
    }

    /// Checks that each probe has a reason, and that the probes due at once are there.
    pub(super) fn check_probes(&mut self, sent: &[Sent]) -> Checked {
        for Sent { to, message } in sent.iter().filter(|it| it.message.is_probe()) {
            let id = &message.ping_id;
            let is_new = self.probes.used.insert(id.clone());
            require!(self, "ENV-007/new" => is_new && id.len() >= MIN_PING_ID,
                expected "a new pingId with 64 random bits", got "{id:?}");
            let has_reason = self.has_reason_to_probe(to);
            self.check_probe_limits(to, message.kind, has_reason)?;
            // Freedom: MGP1-DIS-002 applies only to the periodic GOSSIP, so other probes may be
            // empty.
            let may_be_empty =
                has_reason && message.heartbeats.is_empty() && message.entries.is_empty();
            match message.kind {
                MessageType::Gossip if !may_be_empty => self.check_payload(message, None)?,
                MessageType::Ping if self.is_live(to) && self.was_live(to) => {
                    require!(self, "LIV-012/gossip" => false,
                        expected "a GOSSIP with a pingId as the probe of the live member {to}", got "a PING");
                }
                MessageType::Ping if !has_reason => self.check_reconnection(to)?,
                _ => {}
            }
            self.note_probe(to, message);
        }
        for (address, wanted) in self.probes.wanted.clone() {
            let Some(name) = wanted.demand else { continue };
            if !self.is_demanded(&address, name) {
                self.probes.wanted.insert(address, Wanted { demand: None, ..wanted });
            } else if name != "LIV-024/probes" {
                require!(self, name => false, expected "a probe of {address} at once", got "none");
            }
        }
        Ok(())
    }

    /// Whether a probe that `name` demanded is still needed, and no limit forbids it.
    fn is_demanded(&self, address: &str, name: Name) -> bool {
        let applies = match name {
            "LIV-015/at-once" => {
                self.probes.candidates.get(address).is_some_and(|it| it.must_until > NEVER)
            }
            "LIV-024/probes" => self.members.list.get(address).is_some_and(|it| !it.is_live()),
            _ => true,
        };
        applies && self.now - self.last_limiting_probe(address) > self.config.half_interval()
    }

    fn note_probe(&mut self, to: &str, message: &Message) {
        if let Some(name) = self.probes.wanted.remove(to).and_then(|wanted| wanted.demand) {
            self.ledger.reach(name);
        }
        if let Some(candidate) = self.probes.candidates.get_mut(to).filter(|it| !it.was_probed) {
            let until = self.now + self.config.failure_timeout + self.config.tick();
            (candidate.may_until, candidate.was_probed) = (until, true);
        }
        self.allow_closing_probes();
        let to = to.to_owned();
        let probe = Probe { to, sent: self.now, wall: self.wall, may_be_closed: false };
        self.probes.open.insert(message.ping_id.clone(), probe);
    }

    /// Freedom: a node may limit its open probes, and forget those to addresses that are not
    /// members to make room for a new probe. The model assumes a limit of at least `maxMembers`.
    fn allow_closing_probes(&mut self) {
        let earliest = self.now - self.config.failure_timeout - self.config.tick();
        let open = self.probes.open.values().filter(|probe| probe.sent >= earliest);
        if open.count() >= self.config.max_members {
            for probe in self.probes.open.values_mut() {
                probe.may_be_closed |=
                    !self.members.list.get(&probe.to).is_some_and(Member::is_live);
            }
        }
    }

    /// Whether a rule other than the periodic GOSSIP and reconnection allows a probe of the address.
    fn has_reason_to_probe(&self, address: &str) -> bool {
        let (config, probes) = (&self.config, &self.probes);
        let is_within = |until: Time| {
            self.now <= until || self.now - self.timers.resumed <= config.failure_timeout
        };
        // Freedom: a node may start the probes of MGP1-LIV-012 a `gossipInterval` early.
        let silence = config.suspect_timeout - config.half_interval() - config.gossip_interval;
        let is_doubtful = |member: &Member| {
            member.is_live()
                && (member.unverified.is_some() || self.now - member.last_sign >= silence)
        };
        // Freedom: a node may probe each seed until that seed has answered with heartbeats.
        config.is_seed(address)
            && !(probes.joined_through.contains(address) && self.has_joined() == Duty::Must)
            || probes
                .wanted
                .get(address)
                .is_some_and(|it| is_within(it.since + config.failure_timeout))
            || probes
                .candidates
                .get(address)
                .is_some_and(|it| !it.was_probed || is_within(it.may_until))
            || self.members.list.get(address).is_some_and(is_doubtful)
            || self.step.members_before.get(address).is_some_and(is_doubtful)
            || self.is_stopping() && self.is_live(address)
    }

    /// Whether the node counts as joined. An answer from a node that is not listed may count or not.
    fn has_joined(&self) -> Duty {
        match self.probes.may_have_joined {
            false => Duty::MustNot,
            true if self.is_full() || self.probes.joined_through.is_empty() => Duty::May,
            true => Duty::Must,
        }
    }

    /// Checks a PING that can only be one of MGP1-LIV-017.
    fn check_reconnection(&mut self, to: &str) -> Checked {
        let is_seed = self.config.is_seed(to);
        let is_listed =
            self.members.list.contains_key(to) || self.step.members_before.contains_key(to);
        if !is_seed && !is_listed {
            let since = self.probes.remembered.get(to).map(|it| it.since.max(self.timers.resumed));
            let limit = self.config.remembered_retention + self.config.tick();
            let name = if since.is_some() { "LIV-016/forgets" } else { "LIV-015/needless" };
            require!(self, name => since.is_some_and(|since| self.now - since <= limit),
                expected "no probe of {to}, which is not a candidate or remembered now", got "a PING");
        }
        let period = self.reconnect_periods().map(|(_, period)| period).min().unwrap_or_default();
        let earlier = self.probes.reconnections.entry(is_seed.then(|| to.to_owned())).or_default();
        earlier.push((self.now, period));
        if earlier.len() > 2 {
            let (first, period) = earlier.remove(0);
            let span = self.now - first;
            require!(self, "LIV-017/too-often" => span >= period,
                expected "one probe of a lost member or seed every {period} ms",
                got "three within {span} ms, the last to {to}");
        }
        Ok(())
    }

    /// The periods that apply now to the probes of seeds and lost members.
    fn reconnect_periods(&self) -> impl Iterator<Item = (Name, Time)> + use<> {
        let is_alone = self.live().next().is_none();
        let alone = is_alone.then_some(("LIV-018/period", self.config.gossip_interval));
        let usual = ("LIV-017/period", self.config.reconnect_interval);
        [Some(usual), alone, self.period_after_a_death()].into_iter().flatten()
    }

    pub(super) fn probe_deadlines(&mut self) -> Checked {
        self.allow_forgetting();
        let (half, tick) = (self.config.half_interval(), self.config.tick());
        let silence = self.config.suspect_timeout - half;
        let doubtful = self
            .live()
            .filter(|(_, it)| it.unverified.is_some() || self.now - it.heard.max > silence);
        let candidates = self.probes.candidates.iter().filter(|(_, it)| self.now < it.must_until);
        let seeds = self.other_seeds().filter(|_| self.has_joined() == Duty::MustNot);
        let wanted = self.probes.wanted.iter().filter_map(|(to, it)| Some((it.demand?, to)));
        let due: Vec<(Name, String)> = (doubtful.map(|(to, _)| ("LIV-012/period", to)))
            .chain(candidates.map(|(to, _)| ("LIV-015/period", to)))
            .chain(seeds.map(|to| ("LIV-014/period", to)))
            .chain(wanted)
            .map(|(name, to)| (name, to.clone()))
            .collect();
        for (name, to) in due {
            self.due(name, format!("a probe of {to}"), tick, self.last_limiting_probe(&to) + half)?;
        }
        self.reconnection_deadlines()
    }

    fn other_seeds(&self) -> impl Iterator<Item = &String> {
        self.config.seeds.iter().filter(|seed| **seed != self.config.address)
    }

    fn reconnection_deadlines(&mut self) -> Checked {
        let seeds: Vec<String> =
            self.other_seeds().filter(|it| !self.is_live(it)).cloned().collect();
        let retention = self.config.remembered_retention;
        let is_kept = |it: &Remembered| it.is_certain && self.now - it.since < retention;
        let has_lost = self.probes.remembered.values().any(is_kept)
            || self.members.list.values().any(|member| !member.is_live());
        for (name, period) in self.reconnect_periods() {
            let earlier = self.probes.reconnections.values_mut().flatten();
            earlier.for_each(|(_, shortest)| *shortest = period.min(*shortest));
            // The node skips a probe that a limit forbids, and the probe that caused this is older.
            let limit = period + self.config.half_interval() + self.config.tick();
            for seed in &seeds {
                self.due(
                    name,
                    format!("a probe of the seed {seed}"),
                    limit,
                    self.last_limiting_probe(seed),
                )?;
            }
            if has_lost {
                // Freedom: the node chooses the address, and that member may have returned since.
                let listed = self.members.list.iter();
                let lost = listed.filter(|(_, it)| !it.is_live() || self.now - it.since <= limit);
                let lost = lost.map(|(address, _)| address).chain(self.probes.remembered.keys());
                let last = lost.map(|address| self.last_limiting_probe(address)).max();
                let what = "a probe of a DEAD or remembered address".to_owned();
                self.due(name, what, limit, last.unwrap_or(NEVER))?;
            }
        }
        Ok(())
    }
}
