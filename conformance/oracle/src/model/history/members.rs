//! Chapter 5: which addresses can be members, and in which states.

use std::collections::{BTreeMap, BTreeSet};

use super::clock::{HANDLING, Moment};
use super::event::{Checked, Event, SeenDatagram};
use crate::model::observation::MessageType;
use crate::model::time::Time;
use crate::verdict::Basis;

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

#[derive(Debug, Clone, Default)]
struct Peer {
    /// The `updated` and the `run` of each of its answers.
    identities: BTreeSet<(Time, Option<String>)>,
    /// Its last answer, with the `updated`.
    answer: Option<(SeenDatagram, Time)>,
    /// The last input that can be a sign of life, or cause a probe.
    mention: Option<SeenDatagram>,
    /// Whether a heartbeat has named it, which can make it a candidate (MGP1-LIV-015).
    was_named: bool,
    /// The first input since the last answer that must have made it unverified.
    departure: Option<SeenDatagram>,
    /// The first and the last input that may have made it unverified, until it is verified again.
    doubts: Option<(Time, Time)>,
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
    /// Returns the check under which the peer must be DEAD by `now`, the reason, and the evidence.
    fn cause_of_death(
        &self,
        event: &Event<'_>,
        now: Time,
    ) -> Option<(&'static str, &str, &SeenDatagram)> {
        let config = event.config;
        let causes = [
            ("DIS-007/stays-dead", "has not answered since it was DEAD", &self.death, 0),
            (
                "LIV-010/late",
                "has been unverified for `verifyTimeout`",
                &self.departure,
                config.verify_timeout,
            ),
            (
                "LIV-009/late",
                "has been silent for `failureTimeout`",
                &self.mention,
                config.failure_timeout,
            ),
        ];
        causes.into_iter().find_map(|(check, reason, since, timeout)| {
            let since =
                since.as_ref().filter(|it| event.clock.has_run(it.at.wall, now, timeout))?;
            Some((check, reason, since))
        })
    }

    /// Whether the node has had time for the last answer, which could otherwise be overtaken.
    fn has_answered_before(&self, time: Time) -> bool {
        self.answer.as_ref().is_some_and(|(answer, _)| answer.at.wall + HANDLING < time)
    }

    fn mention(&mut self, input: &Event<'_>) {
        (self.mention, self.search) = (Some(input.seen.clone()), None);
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
        self.answer = Some((input.seen.clone(), message.updated));
        (self.mention, self.departure, self.death) = (None, None, None);
    }

    fn note_heartbeat(&mut self, output: &Event<'_>, tenths: Time) {
        let sent = output.message.timestamp;
        if self.heartbeat.as_ref().is_some_and(|newest| newest.sent > sent) {
            return;
        }
        let heard = sent - 100 * tenths;
        self.heartbeat = Some(Heartbeat { seen: output.seen.clone(), sent, heard });
        self.alive_since.get_or_insert(sent);
        // Only an answer is a sign of life of an unverified member.
        if let Some((_, last)) = self.doubts
            && last + output.config.verify_timeout + HANDLING < heard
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
    pub fn received(&mut self, input: &Event<'_>) -> Origin {
        let (message, now) = (&input.message, input.wall());
        for address in message.heartbeats.keys() {
            let named = self.peers.entry(address.clone()).or_default();
            named.was_named = true;
            named.mention(input);
        }
        let peer = self.peers.entry(message.address.clone()).or_default();
        let (is_pong, is_direct) =
            (message.kind == MessageType::Pong, input.peer == message.address);
        let has_changed = message.kind == MessageType::Membership
            || peer.answer.as_ref().is_some_and(|(_, updated)| *updated != message.updated);
        if has_changed {
            peer.doubts = Some((peer.doubts.map_or(now, |(first, _)| first), now));
            if is_direct && !is_pong && peer.has_answered_before(now) {
                peer.departure.get_or_insert_with(|| input.seen.clone());
            }
        }
        let mut is_answer = false;
        if is_pong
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
        peer.mention(input);
        Origin {
            address: message.address.clone(),
            updated: message.updated,
            run: message.extensions.run.clone(),
            is_relocated: !is_direct && !is_answer,
            while_dead,
        }
    }

    /// Says what shows that the sender of an input was unverified, if anything does. Later answers
    /// count too, because they can overtake the input.
    pub fn unverified(&self, origin: &Origin) -> Option<Basis> {
        let peer = self.peers.get(&origin.address)?;
        let verifies = |(updated, run): &(Time, Option<String>)| {
            *updated == origin.updated
                && (!origin.is_relocated || run.is_some() && *run == origin.run)
        };
        if !peer.identities.iter().any(verifies) {
            // No answer so far fits the input, so no order of handling can verify its sender.
            return Some(Basis::Proof);
        }
        let while_dead = origin.while_dead?;
        if peer.answer.as_ref().is_some_and(|(answer, _)| answer.at >= while_dead) {
            return None;
        }
        // Only a deadline says that the sender was DEAD.
        Some(Basis::Observation)
    }

    pub fn check(&self, output: &Event<'_>) -> Checked {
        let (message, to) = (&output.message, &output.peer);
        match (message.kind, self.peers.get(to)) {
            (MessageType::Ping, Some(peer)) => check_ping(output, peer)?,
            // Anyone may get a short answer (MGP1-DIS-007).
            (MessageType::Pong, _) if !message.has_heartbeats => {}
            (kind, Some(peer)) => {
                check_live(output, to, peer, &format!("a {kind} for a live member"))?
            }
            (_, None) => {}
        }
        for address in message.heartbeats.keys() {
            // Two nodes of the suite can be each other's members.
            let Some(peer) = self.peers.get(address) else { continue };
            let fails = |check, reason| {
                let texts = (
                    format!("no heartbeat for {address}, which {reason}"),
                    "a heartbeat".to_owned(),
                );
                output.fails(check, Basis::Observation, texts, &peer.mention)
            };
            if peer.identities.is_empty() {
                return fails("LIV-003/answered", "has never answered a probe");
            }
            check_live(output, address, peer, "a heartbeat for it")?;
            if peer
                .mention
                .as_ref()
                .is_some_and(|it| output.is_after(it, output.config.suspect_timeout))
            {
                return fails("LIV-008/late", "has been silent for `suspectTimeout`");
            }
        }
        Ok(())
    }

    pub fn sent(&mut self, output: &Event<'_>) {
        let message = &output.message;
        if message.is_probe() {
            self.probes
                .insert(message.ping_id.clone(), Probe { to: output.peer.clone(), answered: None });
        }
        for (address, tenths) in &message.heartbeats {
            if let Some(peer) = self.peers.get_mut(address) {
                peer.note_heartbeat(output, *tenths);
            }
        }
        if message.kind != MessageType::Ping {
            return;
        }
        let Some(peer) = self.peers.get_mut(&output.peer) else { return };
        peer.alive_since = None;
        if peer.answer.as_ref().is_some_and(|(answer, _)| output.is_after(answer, 0)) {
            peer.death.get_or_insert_with(|| output.seen.clone());
            peer.search.get_or_insert_with(|| output.seen.clone());
        }
    }
}

fn check_live(output: &Event<'_>, address: &str, peer: &Peer, actual: &str) -> Checked {
    let Some((check, reason, since)) = peer.cause_of_death(output, output.message.timestamp) else {
        return Ok(());
    };
    let expected = format!("{address} to be DEAD, because it {reason}");
    output.fails(check, Basis::Observation, (expected, actual.to_owned()), [since])
}

/// Checks that the recipient of a PING can be DEAD already, and need not be forgotten yet.
fn check_ping(output: &Event<'_>, peer: &Peer) -> Checked {
    let (config, now, to) = (output.config, output.message.timestamp, &output.peer);
    if let Some(heartbeat) = &peer.heartbeat {
        let unverified = peer.doubts.map_or(Time::MAX, |(first, _)| first + config.verify_timeout);
        let earliest = unverified.min(heartbeat.heard + config.failure_timeout);
        // A PING can have been on its way when the answer to an earlier PING arrived.
        let is_settled =
            peer.alive_since.is_some_and(|it| it + HANDLING < now) && heartbeat.sent <= now;
        if output.clock.knows_timing()
            && is_settled
            && output.wall() + config.gossip_interval < earliest
        {
            // No datagram shows the member's state, so the violation names the type of the probe.
            let left = earliest - output.wall();
            let expected = format!("a GOSSIP to {to}, which has to stay live for {left} ms more");
            let actual =
                "a PING; if the node has marked it DEAD, that violates MGP1-LIV-011".to_owned();
            return output.fails(
                "LIV-012/gossip",
                Basis::Observation,
                (expected, actual),
                [&heartbeat.seen],
            );
        }
    }
    let as_candidate = if peer.was_named { 2 * config.failure_timeout } else { 0 };
    let retention = as_candidate.max(config.dead_retention + config.remembered_retention);
    if peer.search.as_ref().is_some_and(|it| output.is_after(it, retention)) && !config.is_seed(to)
    {
        let expected =
            format!("{to} to be forgotten after `deadRetention` and `rememberedRetention`");
        return output.fails(
            "LIV-016/forgets",
            Basis::Observation,
            (expected, "a PING".to_owned()),
            &peer.search,
        );
    }
    Ok(())
}
