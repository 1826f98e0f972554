//! Chapter 5: which addresses can be members, and in which states.
//!
//! No datagram shows a member's state directly. A heartbeat shows that the node regards a peer as
//! ALIVE, and a PING shows that it does not regard the peer as live. The checks compare these signs
//! with the inputs from and about that peer.

use std::collections::{BTreeMap, BTreeSet};

use super::clock::{HANDLING, Moment};
use super::event::{Checked, Event, SeenDatagram};
use crate::model::time::{TENTH, Time};
use crate::verdict::{Basis, MessageKind};

/// The parts of an input that decide whether its sender is verified.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Origin {
    pub address: String,
    updated: Time,
    run: Option<String>,
    is_relocated: bool,
    /// The time of the input, if the node should have had its sender as DEAD by then.
    while_dead: Option<Moment>,
}

/// A heartbeat that the node has sent.
#[derive(Debug, Clone)]
struct Heartbeat {
    seen: SeenDatagram,
    /// The `timestamp` of its message.
    sent: Time,
    /// The time of the sign of life.
    heard: Time,
}

/// A probe that the node has sent.
#[derive(Debug, Clone)]
struct Probe {
    to: String,
    /// The time of the first answer from that address.
    answered: Option<Time>,
}

/// The times of the first and the last input that may have made a peer unverified.
#[derive(Debug, Clone, Copy)]
struct Doubts {
    first: Time,
    last: Time,
}

/// Why a peer must be DEAD.
struct CauseOfDeath<'a> {
    check: &'static str,
    reason: &'static str,
    /// The datagram with which the timeout began.
    since: &'a SeenDatagram,
}

/// The last answer of a peer.
#[derive(Debug, Clone)]
struct Answer {
    seen: SeenDatagram,
    updated: Time,
}

/// What the datagrams so far say about one address.
#[derive(Debug, Clone, Default)]
struct Peer {
    /// The `updated` and the `run` of each of its answers.
    identities: BTreeSet<(Time, Option<String>)>,
    answer: Option<Answer>,
    /// The last input that can be a sign of life, or cause a probe.
    mention: Option<SeenDatagram>,
    /// Whether a heartbeat has named it, which can make it a candidate (MGP1-LIV-015).
    was_named: bool,
    /// The first input since the last answer that must have made it unverified.
    departure: Option<SeenDatagram>,
    /// The inputs that may have made it unverified, until it is verified again.
    doubts: Option<Doubts>,
    /// The node's newest heartbeat for it.
    heartbeat: Option<Heartbeat>,
    /// The `timestamp` of the first heartbeat for it since its last PING.
    alive_since: Option<Time>,
    /// The first PING well after the last answer. Live members get no PING.
    death: Option<SeenDatagram>,
    /// The first PING since the last mention.
    search: Option<SeenDatagram>,
}

impl Peer {
    /// Says why the peer must be DEAD by `now`, if it must.
    fn cause_of_death(&self, event: &Event<'_>, now: Time) -> Option<CauseOfDeath<'_>> {
        let has_run =
            |since: &SeenDatagram, timeout| event.clock.has_run(since.at.wall, now, timeout);

        if let Some(since) = &self.death
            && has_run(since, 0)
        {
            let reason = "has not answered since it was DEAD";
            return Some(CauseOfDeath { check: "DIS-007/stays-dead", reason, since });
        }
        if let Some(since) = &self.departure
            && has_run(since, event.config.verify_timeout)
        {
            let reason = "has been unverified for `verifyTimeout`";
            return Some(CauseOfDeath { check: "LIV-010/late", reason, since });
        }
        if let Some(since) = &self.mention
            && has_run(since, event.config.failure_timeout)
        {
            let reason = "has been silent for `failureTimeout`";
            return Some(CauseOfDeath { check: "LIV-009/late", reason, since });
        }
        None
    }

    /// Whether the node has had time for the last answer, which could otherwise be overtaken.
    fn has_answered_before(&self, time: Time) -> bool {
        self.answer.as_ref().is_some_and(|answer| answer.seen.at.wall + HANDLING < time)
    }

    fn note_mention(&mut self, input: &Event<'_>) {
        self.mention = Some(input.seen.clone());
        self.search = None;
    }

    /// Notes whether a message says that the peer is leaving, or has another `updated`.
    fn note_change(&mut self, input: &Event<'_>) {
        let message = &input.message;
        let has_changed = message.kind.is_leave()
            || self.answer.as_ref().is_some_and(|answer| answer.updated != message.updated);
        if !has_changed {
            return;
        }

        let now = input.wall();
        let first = self.doubts.map_or(now, |doubts| doubts.first);
        self.doubts = Some(Doubts { first, last: now });

        let is_direct = input.peer == message.address;
        if is_direct && !message.kind.is_pong() && self.has_answered_before(now) {
            self.departure.get_or_insert_with(|| input.seen.clone());
        }
    }

    fn note_answer(&mut self, input: &Event<'_>, probe: &Probe) {
        let message = &input.message;
        self.identities.insert((message.updated, message.extensions.run.clone()));

        // A copy of an answer counts only if the first was lost, which a later heartbeat makes
        // unlikely.
        if let (Some(answered), Some(heartbeat)) = (probe.answered, &self.heartbeat)
            && answered < heartbeat.heard
        {
            return;
        }

        self.answer = Some(Answer { seen: input.seen.clone(), updated: message.updated });
        self.mention = None;
        self.departure = None;
        self.death = None;
    }

    fn note_heartbeat(&mut self, output: &Event<'_>, tenths: Time) {
        let sent = output.message.timestamp;
        if self.heartbeat.as_ref().is_some_and(|newest| newest.sent > sent) {
            return;
        }

        let heard = sent - TENTH * tenths;
        self.heartbeat = Some(Heartbeat { seen: output.seen.clone(), sent, heard });
        self.alive_since.get_or_insert(sent);

        // Only an answer is a sign of life of an unverified member.
        if let Some(doubts) = self.doubts
            && doubts.last + output.config.verify_timeout + HANDLING < heard
        {
            self.doubts = None;
        }
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Members {
    peers: BTreeMap<String, Peer>,
    /// By `pingId`.
    probes: BTreeMap<String, Probe>,
}

impl Members {
    /// Notes an input, and returns what decides whether its sender is verified.
    pub fn received(&mut self, input: &Event<'_>) -> Origin {
        let message = &input.message;
        let now = input.wall();
        for address in message.heartbeats.keys() {
            let named = self.peers.entry(address.clone()).or_default();
            named.was_named = true;
            named.note_mention(input);
        }

        let peer = self.peers.entry(message.address.clone()).or_default();
        peer.note_change(input);

        let is_direct = input.peer == message.address;
        let mut is_answer = false;
        if message.kind.is_pong()
            && let Some(probe) = self.probes.get_mut(&message.ping_id)
            && probe.to == message.address
        {
            is_answer = true;
            peer.note_answer(input, probe);
            if is_direct {
                probe.answered.get_or_insert(now);
            }
        }

        let while_dead = peer.cause_of_death(input, now).map(|_| input.seen.at);
        peer.note_mention(input);
        Origin {
            address: message.address.clone(),
            updated: message.updated,
            run: message.extensions.run.clone(),
            is_relocated: !is_direct && !is_answer,
            while_dead,
        }
    }

    /// If the sender of an input was unverified, returns the basis for that claim. Later answers
    /// count too, because they can overtake the input.
    pub fn unverified(&self, origin: &Origin) -> Option<Basis> {
        let peer = self.peers.get(&origin.address)?;
        let verifies = |(updated, run): &(Time, Option<String>)| {
            let is_proved = run.is_some() && *run == origin.run;
            *updated == origin.updated && (!origin.is_relocated || is_proved)
        };

        if !peer.identities.iter().any(verifies) {
            // No answer so far fits the input, so no order of handling can verify its sender.
            return Some(Basis::Proof);
        }

        let while_dead = origin.while_dead?;
        if peer.answer.as_ref().is_some_and(|answer| answer.seen.at >= while_dead) {
            return None;
        }
        // Only a deadline says that the sender was DEAD.
        Some(Basis::Observation)
    }

    /// Checks that the destination and the heartbeats of an output fit the peers' possible states.
    pub fn check(&self, output: &Event<'_>) -> Checked {
        let message = &output.message;
        let to = &output.peer;
        match (message.kind, self.peers.get(to)) {
            (MessageKind::Ping, Some(peer)) => check_ping(output, peer)?,
            // Anyone may get a short answer (MGP1-DIS-007).
            (MessageKind::Pong, _) if !message.has_heartbeats => {}
            (kind, Some(peer)) => {
                check_live(output, to, peer, &format!("a {} for a live member", kind.name()))?
            }
            (_, None) => {}
        }

        for address in message.heartbeats.keys() {
            // Two nodes of the suite can be each other's members.
            if let Some(peer) = self.peers.get(address) {
                check_heartbeat(output, address, peer)?;
            }
        }
        Ok(())
    }

    /// Notes the probe and the heartbeats in an output.
    pub fn sent(&mut self, output: &Event<'_>) {
        let message = &output.message;
        if message.kind.is_probe() {
            let probe = Probe { to: output.peer.clone(), answered: None };
            self.probes.insert(message.ping_id.clone(), probe);
        }

        for (address, tenths) in &message.heartbeats {
            if let Some(peer) = self.peers.get_mut(address) {
                peer.note_heartbeat(output, *tenths);
            }
        }

        if !message.kind.is_ping() {
            return;
        }
        let Some(peer) = self.peers.get_mut(&output.peer) else { return };
        peer.alive_since = None;
        if peer.answer.as_ref().is_some_and(|answer| output.is_after(&answer.seen, 0)) {
            peer.death.get_or_insert_with(|| output.seen.clone());
            peer.search.get_or_insert_with(|| output.seen.clone());
        }
    }
}

/// Checks that a peer for which the node sent a heartbeat can be ALIVE.
fn check_heartbeat(output: &Event<'_>, address: &str, peer: &Peer) -> Checked {
    let fails = |check, reason| {
        let expected = format!("no heartbeat for {address}, which {reason}");
        output.fails(check, Basis::Observation, (expected, "a heartbeat".to_owned()), &peer.mention)
    };

    if peer.identities.is_empty() {
        return fails("LIV-003/answered", "has never answered a probe");
    }
    check_live(output, address, peer, "a heartbeat for it")?;
    if let Some(mention) = &peer.mention
        && output.is_after(mention, output.config.suspect_timeout)
    {
        return fails("LIV-008/late", "has been silent for `suspectTimeout`");
    }
    Ok(())
}

/// Checks that a peer can still be live. `actual` describes the output that treats it as live.
fn check_live(output: &Event<'_>, address: &str, peer: &Peer, actual: &str) -> Checked {
    let cause = peer.cause_of_death(output, output.message.timestamp);
    let Some(CauseOfDeath { check, reason, since }) = cause else { return Ok(()) };

    let expected = format!("{address} to be DEAD, because it {reason}");
    output.fails(check, Basis::Observation, (expected, actual.to_owned()), [since])
}

/// Checks that the recipient of a PING can be DEAD already, and need not be forgotten yet.
fn check_ping(output: &Event<'_>, peer: &Peer) -> Checked {
    if let Some(heartbeat) = &peer.heartbeat {
        check_may_be_dead(output, peer, heartbeat)?;
    }
    check_is_remembered(output, peer)
}

/// Checks that a timeout can have made the peer DEAD since the node's last heartbeat for it.
fn check_may_be_dead(output: &Event<'_>, peer: &Peer, heartbeat: &Heartbeat) -> Checked {
    let config = output.config;
    let unverified = peer.doubts.map_or(Time::MAX, |doubts| doubts.first + config.verify_timeout);
    let earliest = unverified.min(heartbeat.heard + config.failure_timeout);
    let is_early = output.wall() + config.gossip_interval < earliest;

    // A PING can have been on its way when the answer to an earlier PING arrived.
    let now = output.message.timestamp;
    let is_settled =
        peer.alive_since.is_some_and(|since| since + HANDLING < now) && heartbeat.sent <= now;
    if !(output.clock.knows_timing() && is_settled && is_early) {
        return Ok(());
    }

    // No datagram shows the member's state, so the violation names the type of the probe.
    let to = &output.peer;
    let left = earliest - output.wall();
    let expected = format!("a GOSSIP to {to}, which has to stay live for {left} ms more");
    let actual = "a PING; if the node has marked it DEAD, that violates MGP1-LIV-011".to_owned();
    output.fails("LIV-012/gossip", Basis::Observation, (expected, actual), [&heartbeat.seen])
}

/// Checks that the node has not been probing a lost peer for longer than it may remember the peer.
fn check_is_remembered(output: &Event<'_>, peer: &Peer) -> Checked {
    let config = output.config;
    let to = &output.peer;
    let as_candidate = if peer.was_named { 2 * config.failure_timeout } else { 0 };
    let retention = as_candidate.max(config.dead_retention + config.remembered_retention);
    let is_overdue = peer.search.as_ref().is_some_and(|search| output.is_after(search, retention));
    if !is_overdue || config.is_seed(to) {
        return Ok(());
    }

    let expected = format!("{to} to be forgotten after `deadRetention` and `rememberedRetention`");
    let texts = (expected, "a PING".to_owned());
    output.fails("LIV-016/forgets", Basis::Observation, texts, &peer.search)
}
