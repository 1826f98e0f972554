//! The members of a busy node that join, leave, crash, restart and move.

use std::time::Duration;

use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

use super::Run;
use crate::checks::expect;
use crate::spec::message::{entry, wall_ms};
use crate::udp::{ReceivedDatagram, UdpPeer};
use crate::verdict::CaseError;

/// Ids that sort differently as numbers, without regard to case, or by the rules of a language.
const IDS: [&str; 12] = ["0", "9", "10", "100", "1e3", "-1", "B", "Z", "_", "a", "iut-", "z"];

enum State {
    /// The node has shown that the peer is a verified member, and the peer answers every probe.
    Live,
    /// The peer has stopped answering, and may send the answer to this probe again.
    Gone { last_ping_id: Value },
}

struct Member {
    peer: UdpPeer,
    state: State,
}

impl Member {
    fn is_live(&self) -> bool {
        matches!(self.state, State::Live)
    }
}

/// The members that come and go. Each change adds one, until there are `size` of them.
pub(super) struct Crowd {
    size: usize,
    members: Vec<Member>,
    /// The sockets of members that have moved or are lost. The history checks what they still get.
    abandoned: Vec<UdpPeer>,
}

impl Crowd {
    pub(super) fn new(size: usize) -> Self {
        Self { size, members: Vec::new(), abandoned: Vec::new() }
    }

    /// Lets one member crash and another leave for good, early enough for all timeouts to expire.
    pub(super) fn lose_members(&mut self, run: &Run<'_>) -> Result<(), CaseError> {
        for (id, last_message) in [("5", "GOSSIP"), ("6", "MEMBERSHIP")] {
            let peer = new_member(run, id)?;
            peer.stop_answering();
            send_copies(&peer, last_message);
            self.abandoned.push(peer);
        }
        Ok(())
    }

    pub(super) fn is_complete(&self) -> bool {
        self.members.len() == self.size
    }

    pub(super) fn live(&self) -> impl Iterator<Item = &UdpPeer> {
        self.members.iter().filter(|member| member.is_live()).map(|member| &member.peer)
    }

    /// Returns the peers that answer no probes.
    pub(super) fn gone(&self) -> impl Iterator<Item = &UdpPeer> {
        let gone = self.members.iter().filter(|member| !member.is_live());
        gone.map(|member| &member.peer).chain(&self.abandoned)
    }

    /// Changes one member, and says how.
    pub(super) fn change_one_member(
        &mut self,
        run: &Run<'_>,
        random: &mut ChaCha8Rng,
    ) -> Result<String, CaseError> {
        let id = IDS[random.random_range(0..IDS.len())];
        if !self.is_complete() {
            self.members.push(Member { peer: new_member(run, id)?, state: State::Live });
            return Ok(format!("{id:?} joins"));
        }

        let Member { peer, state } = &mut self.members[random.random_range(0..self.size)];
        let name = format!("{:?} at {}", peer.behaviour().id, peer.address());
        let choice = random.random_range(0..10);

        // Of ten live members, three crash, four leave, one moves and two restart.
        if matches!(state, State::Live) && choice < 7 {
            let last_ping_id = match peer.all_probes().last() {
                Some(probe) => probe.get("data/pingId").clone(),
                None => json!("unknown"),
            };
            *state = State::Gone { last_ping_id };
            peer.stop_answering();
            if choice < 3 {
                return Ok(format!("{name} crashes"));
            }
            send_copies(peer, "MEMBERSHIP");
            return Ok(format!("{name} leaves"));
        }

        // Of ten members that are gone, three return, two move and five restart.
        let what = match choice {
            0..3 => "returns".to_owned(),
            3 | 7 => {
                peer.stop_answering();
                peer.wait_until_handled();
                send_copies(peer, "MEMBERSHIP");
                let moved = new_member(run, &peer.behaviour().id)?;
                self.abandoned.push(std::mem::replace(peer, moved));
                format!("moves to {}", peer.address())
            }
            _ => {
                restart(peer, id, random);
                format!("restarts as {:?}", peer.behaviour().id)
            }
        };

        peer.wait_until_handled();
        peer.start_answering();
        *state = State::Live;
        join(run, peer)?;
        Ok(format!("{name} {what}"))
    }

    /// Sends a late datagram of a member that is gone, or about that member.
    pub(super) fn send_stale(&self, run: &Run<'_>, random: &mut ChaCha8Rng) -> Option<String> {
        let Member { peer, state } = self.members.get(random.random_range(0..self.size))?;
        let State::Gone { last_ping_id } = state else { return None };
        // The node may store this entry while it still considers the member verified. That would
        // disturb the prediction for a small store.
        let entries = match run.limits {
            None => json!({"stale entry": entry(json!(1), wall_ms(), "gone")}),
            Some(_) => Value::Null,
        };

        let reporter = &run.senders.member;
        match random.random_range(0..4) {
            0 => peer.send("PONG", json!({"pingId": last_ping_id})),
            1 => peer.send("GOSSIP", json!({"pingId": "stale", "localData": entries})),
            2 => peer.send("SYNC", json!({"prefix": "dead00", "digests": {}})),
            _ => reporter.send("GOSSIP", json!({"heartbeats": {peer.address().to_string(): 1}})),
        }
        Some(format!("a late datagram from or about {}", peer.address()))
    }
}

/// Gives the peer a new `updated` and `run`, and half of the time `new_id`.
fn restart(peer: &UdpPeer, new_id: &str, random: &mut ChaCha8Rng) {
    // A restart can correct a clock, so `updated` need not grow.
    let shift_ms = random.random_range(-60_000..600_000);
    let is_renamed = random.random_bool(0.5);
    peer.configure(|behaviour| {
        behaviour.updated = behaviour.updated.saturating_add_signed(shift_ms);
        behaviour.run = json!(format!("run-{}", behaviour.updated));
        if is_renamed {
            behaviour.id = new_id.to_owned();
        }
    });
}

fn send_copies(peer: &UdpPeer, kind: &str) {
    /// The history expects a leave message to arrive, so one lost datagram must not matter.
    const COPIES: usize = 3;

    for _ in 0..COPIES {
        peer.send(kind, json!({}));
    }
}

fn new_member(run: &Run<'_>, id: &str) -> Result<UdpPeer, CaseError> {
    let peer = run.harness.peer(id, run.senders.member.node())?;
    peer.configure(|behaviour| {
        behaviour.sync = Some(json!({}));
        behaviour.run = json!(format!("run-{}", behaviour.updated));
    });
    join(run, &peer)?;
    Ok(peer)
}

/// Waits until the peer is a member. A full member list has no room until another member is DEAD.
fn join(run: &Run<'_>, peer: &UdpPeer) -> Result<(), CaseError> {
    let pause = Duration::from_millis(run.timing.gossip_interval / 5);
    let time_until_room = Duration::from_millis(run.timing.failure_timeout);
    let has_joined = run.harness.wait_longer(time_until_room, || {
        let seen = peer.received_count();
        let is_member = peer.ask_if_member()?;
        if !is_member {
            peer.wait_within(seen, pause, ReceivedDatagram::is_probe);
        }
        Ok(is_member)
    })?;

    let expected =
        format!("{}, which answers every probe, to become a verified member", peer.address());
    expect("MGP1-LIV-003", expected).showing(peer).that(has_joined, "answers without `heartbeats`")
}
