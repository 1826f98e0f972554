//! The addresses that the node has a reason to probe, other than its live members.
//!
//! - A *wanted* probe is one for which a message gave a reason. It is *demanded* while a check
//!   would fail without it, and optional once that demand is waived.
//! - A *candidate* is an unknown address that an answer named in its heartbeats (MGP1-LIV-015).
//! - A *remembered* address is that of a DEAD member that has been removed (MGP1-LIV-016).

use std::collections::{BTreeMap, BTreeSet};

use super::me::Me;
use super::members::Members;
use crate::model::duty::Duty;
use crate::model::finding::Name;
use crate::model::freedoms::{
    ANSWER_WITHOUT_ROOM, CANDIDATE_TIMEOUT, CANDIDATE_TURNS, FORGET_ADDRESS, IGNORE_CANDIDATES,
    POSTPONED_PROBE, PROBE_EACH_SEED,
};
use crate::model::observation::Message;
use crate::model::time::{NEVER, Time};

/// The check that fails if the node does not probe an unverified sender.
pub const PROBE_OF_SENDER: Name = "LIV-005/at-once";
/// The check that fails if the node does not probe a new candidate.
pub const PROBE_OF_CANDIDATE: Name = "LIV-015/at-once";
/// The check that fails if the node does not probe a DEAD member that has a recent heartbeat.
pub const PROBE_OF_DEAD: Name = "LIV-024/probes";

/// How many candidates a node probes at a time (MGP1-LIV-015).
const CANDIDATES_AT_ONCE: usize = 32;

#[derive(Clone, Default)]
pub struct Contacts {
    /// The probes that a message asked for and that the node has not sent yet, by address.
    wanted: BTreeMap<String, Wanted>,
    candidates: BTreeMap<String, Candidate>,
    /// Until when a candidate may have to wait for its turn.
    turns_until: Option<Time>,
    remembered: BTreeMap<String, Remembered>,
    /// The members that sent an answer with `heartbeats`.
    joined_through: BTreeSet<String>,
    /// Whether any node sent such an answer, even one that did not become a member.
    may_have_joined: bool,
    /// The last two reconnection probes of each seed, and under `None` those of lost members.
    reconnections: BTreeMap<Option<String>, Vec<Reconnection>>,
}

#[derive(Clone)]
struct Wanted {
    since: Time,
    /// The check that demands the probe, unless the probe is optional.
    demand: Option<Name>,
    /// Whether an earlier wanted probe was still unsent.
    follows_another: bool,
    /// Whether the node has since sent a probe that may have been the periodic GOSSIP, in which
    /// case the wanted probe can still follow.
    was_overtaken: bool,
}

#[derive(Clone)]
struct Candidate {
    /// Until when the node has to probe the candidate.
    must_until: Time,
    /// Until when the node may probe the candidate.
    may_until: Time,
    was_probed: bool,
}

#[derive(Clone)]
struct Remembered {
    since: Time,
    /// False if the node may have forgotten the address.
    is_certain: bool,
}

/// A probe of MGP1-LIV-017.
#[derive(Clone, Copy)]
pub struct Reconnection {
    pub at: Time,
    /// The shortest period that the node may have used since that probe.
    pub period: Time,
}

/// The latest time at which a candidate's `failureTimeout` can end if it starts now.
fn latest_timeout(me: &Me) -> Time {
    CANDIDATE_TIMEOUT.allows(me.now() + me.config().failure_timeout + me.config().tick())
}

/// The key in [`Contacts::reconnections`] for this address.
fn reconnection_group(me: &Me, address: &str) -> Option<String> {
    me.config().is_seed(address).then(|| address.to_owned())
}

impl Contacts {
    /// Whether the node has joined (MGP1-LIV-014).
    pub fn has_joined(&self, me: &Me, members: &Members) -> Duty {
        if !self.may_have_joined {
            Duty::MustNot
        } else if members.is_full(me) || self.joined_through.is_empty() {
            ANSWER_WITHOUT_ROOM.allows(Duty::May)
        } else {
            Duty::Must
        }
    }

    /// Whether the node may probe the address as a seed, as a candidate, or because of a message.
    pub fn may_probe(&self, me: &Me, members: &Members, address: &str) -> bool {
        let timeout = me.config().failure_timeout;
        let is_within = |until: Time| me.now() <= until || me.now() - me.resumed() <= timeout;

        let has_answered = PROBE_EACH_SEED.allows(self.joined_through.contains(address));
        let is_open_seed = me.config().is_seed(address)
            && !(has_answered && self.has_joined(me, members) == Duty::Must);
        let is_wanted = |wanted: &Wanted| POSTPONED_PROBE.allows(is_within(wanted.since + timeout));
        let is_current =
            |candidate: &Candidate| !candidate.was_probed || is_within(candidate.may_until);

        is_open_seed
            || self.wanted.get(address).is_some_and(is_wanted)
            || self.candidates.get(address).is_some_and(is_current)
    }

    /// The probes that a message has demanded, each with its check.
    pub fn demanded(&self) -> impl Iterator<Item = (Name, &String)> {
        self.wanted.iter().filter_map(|(address, wanted)| Some((wanted.demand?, address)))
    }

    fn are_taking_turns(&self, me: &Me) -> bool {
        CANDIDATE_TURNS.allows(self.turns_until.is_some_and(|until| me.now() <= until))
    }

    /// The candidates that the node has to probe every half `gossipInterval`.
    pub fn candidates(&self, me: &Me) -> impl Iterator<Item = &String> {
        let now = me.now();
        let are_taking_turns = self.are_taking_turns(me);
        self.candidates
            .iter()
            .filter(move |(_, candidate)| now < candidate.must_until && !are_taking_turns)
            .map(|(address, _)| address)
    }

    /// The addresses that the node has ever had to remember, unless they have answered since.
    pub fn remembered(&self) -> impl Iterator<Item = &String> {
        self.remembered.keys()
    }

    pub fn remembered_since(&self, address: &str) -> Option<Time> {
        self.remembered.get(address).map(|remembered| remembered.since)
    }

    /// Whether there is an address that the node certainly still remembers.
    pub fn remembers_any(&self, me: &Me) -> bool {
        let retention = me.config().remembered_retention;
        let mut certain = self.remembered.values().filter(|remembered| remembered.is_certain);
        certain.any(|remembered| me.now() - remembered.since < retention)
    }

    /// The second most recent reconnection probe that limits when this address may be probed.
    pub fn second_last_reconnection(&self, me: &Me, address: &str) -> Option<Reconnection> {
        self.reconnections.get(&reconnection_group(me, address))?.iter().rev().nth(1).copied()
    }

    /// Notes an answer. `is_listed` says that its sender is now a member.
    pub fn note_answer(&mut self, answer: &Message, is_listed: bool) {
        let address = &answer.address;
        self.may_have_joined |= answer.has_heartbeats;

        if is_listed {
            if answer.has_heartbeats {
                self.joined_through.insert(address.clone());
            }
            self.candidates.remove(address);
            self.remembered.remove(address);
        } else if let Some(remembered) = self.remembered.get_mut(address) {
            remembered.is_certain = false;
        }
    }

    pub fn remember(&mut self, me: &Me, members: &Members, address: &str) {
        let remembered = Remembered { since: me.now(), is_certain: true };
        self.remembered.insert(address.to_owned(), remembered);
        self.apply_limits(me, members);
    }

    /// Notes a reason to probe the address. Without a `demand`, the probe is optional.
    pub fn want_probe(&mut self, me: &Me, address: &str, demand: Option<Name>) {
        let earlier = self.wanted.get(address);
        let wanted = Wanted {
            since: me.now(),
            demand: demand.or(earlier.and_then(|wanted| wanted.demand)),
            follows_another: earlier.is_some(),
            was_overtaken: false,
        };
        self.wanted.insert(address.to_owned(), wanted);
    }

    /// Notes an unknown address in the heartbeats of an answer. If that address is a candidate
    /// already, the node may restart its timeout.
    pub fn add_candidate(&mut self, me: &Me, members: &Members, address: &str) {
        if let Some(candidate) = self.candidates.get_mut(address)
            && (me.now() <= candidate.may_until || !candidate.was_probed)
        {
            candidate.may_until = latest_timeout(me);
            candidate.was_probed = false;
            return;
        }

        let must_until = me.now() + me.config().failure_timeout;
        let candidate = Candidate { must_until, may_until: latest_timeout(me), was_probed: false };
        self.candidates.insert(address.to_owned(), candidate);
        self.apply_limits(me, members);
        self.want_probe(me, address, Some(PROBE_OF_CANDIDATE));
    }

    /// Stops demanding probes of the addresses for which the node may have no room (MGP1-LIV-007),
    /// or that have to take turns.
    pub fn apply_limits(&mut self, me: &Me, members: &Members) {
        if self.candidates.len() > CANDIDATES_AT_ONCE {
            // The current turn can last for half a `gossipInterval`, even if all of it is answered.
            let turn = me.config().half_interval() + me.config().tick();
            self.turns_until = Some(me.now() + turn);
        }

        let count = self.candidates.len() + self.remembered.len();
        let is_crowded = FORGET_ADDRESS.allows(count > me.config().max_members);
        if is_crowded {
            for remembered in self.remembered.values_mut() {
                remembered.is_certain = false;
            }
        }
        if is_crowded || IGNORE_CANDIDATES.allows(members.is_full(me)) {
            for candidate in self.candidates.values_mut() {
                candidate.must_until = NEVER;
            }
        }
    }

    /// Makes each demanded probe optional if its reason is gone, or if the address `is_limited`.
    pub fn waive_demands(&mut self, me: &Me, members: &Members, is_limited: impl Fn(&str) -> bool) {
        let are_taking_turns = self.are_taking_turns(me);
        for (address, wanted) in &mut self.wanted {
            let Some(check) = wanted.demand else { continue };

            let must_probe = |candidate: &Candidate| candidate.must_until > NEVER;
            let has_reason = match check {
                PROBE_OF_CANDIDATE if are_taking_turns => false,
                PROBE_OF_CANDIDATE => self.candidates.get(address).is_some_and(must_probe),
                PROBE_OF_DEAD => members.get(address).is_some_and(|member| !member.is_live()),
                _ => true,
            };
            if !has_reason || is_limited(address) {
                wanted.demand = None;
            }
        }
    }

    /// Notes a probe that the node sent. Returns the check that demanded the probe, if any.
    pub fn note_probe(
        &mut self,
        me: &Me,
        members: &Members,
        to: &str,
        may_be_periodic: bool,
    ) -> Option<Name> {
        let has_timer = me.config().is_seed(to)
            || members.get(to).is_some()
            || self.remembered.contains_key(to)
            || self.candidates.get(to).is_some_and(|candidate| candidate.was_probed);
        if let Some(candidate) = self.candidates.get_mut(to)
            && !candidate.was_probed
        {
            candidate.may_until = latest_timeout(me);
            candidate.was_probed = true;
        }

        let wanted = self.wanted.get_mut(to)?;
        // A postponed probe can follow a probe that a timer sent just before the datagram arrived,
        // and it can follow the periodic GOSSIP.
        let is_later = wanted.since < me.now();
        let can_follow = if is_later {
            may_be_periodic && !wanted.was_overtaken
        } else {
            has_timer || wanted.follows_another
        };

        if POSTPONED_PROBE.allows(can_follow) {
            wanted.was_overtaken = is_later;
            return wanted.demand.take();
        }
        self.wanted.remove(to)?.demand
    }

    /// Notes a probe of MGP1-LIV-017, and keeps the last two probes of its group.
    pub fn note_reconnection(&mut self, me: &Me, members: &Members, to: &str) {
        let earlier = self.reconnections.entry(reconnection_group(me, to)).or_default();
        earlier.push(Reconnection { at: me.now(), period: shortest_period(me, members) });
        earlier.drain(..earlier.len().saturating_sub(2));
    }

    /// Notes that the node may be using the shortest of the periods that apply now.
    pub fn note_periods(&mut self, me: &Me, members: &Members) {
        let period = shortest_period(me, members);
        for reconnection in self.reconnections.values_mut().flatten() {
            reconnection.period = reconnection.period.min(period);
        }
    }
}

fn shortest_period(me: &Me, members: &Members) -> Time {
    members.reconnect_periods(me).map(|(_, period)| period).min().unwrap_or_default()
}
