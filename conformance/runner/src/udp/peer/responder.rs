//! What a peer does on its own thread: it logs each datagram, and answers probes and SYNC requests.

use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex};
use std::time::Instant;

use serde_json::{Value, json};

use super::ReceivedDatagram;
use crate::lock;
use crate::oracle::{self, Decoded, sealed};
use crate::spec::message::{self, wall_ms};
use crate::udp::DatagramLog;
use crate::udp::order::BARRIER_PREFIX;
use crate::verdict::{Direction, LoggedDatagram, Violation};

/// What a peer sends. A case changes it at any time with [`configure`](super::UdpPeer::configure).
#[derive(Debug, Clone)]
pub struct Behaviour {
    /// Its node id.
    pub id: String,
    /// The `address` in its messages.
    pub address: SocketAddr,
    /// Cluster name.
    pub cluster: String,
    /// Its `updated`.
    pub updated: u64,
    /// Its wall clock minus that of the machine, in milliseconds.
    pub clock: i64,
    /// Whether it answers probes, which makes it a member.
    pub answers: bool,
    /// The number of the suite's own key that it seals with, instead of the first key of its node.
    pub key: Option<u8>,
    /// Whether it seals its messages if its node has keys.
    pub seals: bool,
    /// The `heartbeats` in its answers to a GOSSIP, or null to leave them out.
    pub heartbeats: Value,
    /// The `run` in its messages, valid or not. Null leaves it out.
    pub run: Value,
    /// The `lease` in its PONGs, valid or not. Null leaves it out.
    pub lease: Value,
    /// The `data`, without `prefix`, with which it responds to every SYNC request while it answers.
    pub sync: Option<Value>,
}

/// What the receiving thread and the case share.
pub(super) struct PeerState {
    pub(super) address: SocketAddr,
    pub(super) node: SocketAddr,
    pub(super) socket: UdpSocket,
    pub(super) log: DatagramLog,
    pub(super) behaviour: Mutex<Behaviour>,
    pub(super) stop: AtomicBool,
    pub(super) inbox: Mutex<Vec<ReceivedDatagram>>,
    /// The `pingId`s of the barriers that were answered. A case never sees those answers.
    pub(super) barriers: Mutex<Vec<Value>>,
    /// Wakes the case after each datagram.
    pub(super) arrived: Condvar,
}

impl PeerState {
    /// Builds a message with the envelope that the peer's behavior prescribes.
    pub(super) fn message(&self, kind: &str, data: Value) -> Value {
        let Behaviour { id, address, cluster, updated, clock, run, lease, .. } =
            lock(&self.behaviour).clone();
        let now = wall_ms().saturating_add_signed(clock);
        let mut message = message::envelope(kind, &id, address, updated, now, data);
        if !cluster.is_empty() {
            message["cluster"] = json!(cluster);
        }
        message::with_extensions(message, &run, &lease)
    }

    /// Returns the datagram for these bytes, which is encrypted if the peer has and uses a key.
    pub(super) fn seal(&self, bytes: &[u8]) -> Vec<u8> {
        let Behaviour { key, seals, .. } = *lock(&self.behaviour);
        let key = key.map(sealed::own_key).or_else(|| self.log.key(self.node));
        match key {
            // The seal has the true time even if `clock` is wrong, or the node would reject the
            // datagram (MGP1-SEA-008).
            Some(key) if seals => key.seal(bytes, wall_ms()),
            _ => bytes.to_vec(),
        }
    }

    pub(super) fn reply(&self, message: &Value) {
        let datagram = self.seal(message.to_string().as_bytes());
        self.log.received(self.node, self.address, &datagram);
        self.transmit(&datagram);
    }

    pub(super) fn transmit(&self, bytes: &[u8]) {
        if let Err(error) = self.socket.send_to(bytes, self.node) {
            let length = bytes.len();
            let node = self.node;
            self.log.add_send_error(format!("cannot send {length} bytes to {node}: {error}"));
        }
    }

    pub(super) fn receive_until_stopped(&self) {
        let mut buffer = vec![0; 65_536];
        loop {
            let received = self.socket.recv_from(&mut buffer);
            if self.stop.load(Ordering::Relaxed) {
                return;
            }
            // An error is an ICMP message about an earlier datagram.
            if let Ok((length, from)) = received {
                let began = Instant::now();
                self.handle_datagram(buffer[..length].to_vec(), from);
                // The node may have been waiting for an answer all that time.
                self.log.note_delay(began.elapsed());
            }
        }
    }

    /// Logs a datagram, replies to it if necessary, and only then shows it to the case.
    fn handle_datagram(&self, bytes: Vec<u8>, from: SocketAddr) {
        let frame = sealed::readable(&bytes);
        let (decoded, extensions) = oracle::decode_with_extensions(&frame);
        if from != self.node {
            self.check_foreign_source(&bytes, &decoded, from);
            return;
        }

        let at_ms = self.log.sent(self.node, self.address, &bytes, &decoded).at_ms;
        let received = ReceivedDatagram { bytes, decoded, extensions, at_ms, peer: self.address };
        let mut inbox = lock(&self.inbox);
        self.respond_to(&received);

        if received.kind().is_pong() && received.has_ping_id_with(BARRIER_PREFIX) {
            lock(&self.barriers).push(received.get("data/pingId").clone());
        } else {
            inbox.push(received);
        }
        self.arrived.notify_all();
    }

    /// Reports a datagram from another source that has the node's `address`. Nodes of other cases
    /// may send to this peer too, so any other datagram is ignored.
    fn check_foreign_source(&self, bytes: &[u8], decoded: &Decoded, from: SocketAddr) {
        if decoded.message().is_none_or(|message| message["address"] != self.node.to_string()) {
            return;
        }

        let datagram = LoggedDatagram {
            at_ms: self.log.elapsed_ms(),
            direction: Direction::Sent,
            peer: Some(self.address),
            bytes: bytes.to_vec(),
        };
        let expected = format!("all datagrams of {0} from {0}", self.node);
        let actual = format!("one from {from}");
        self.log.add_violation(Violation {
            evidence: vec![datagram.clone()],
            deciding: Some(datagram),
            ..Violation::proven("MGP1-ENV-002", expected, actual)
        });
    }

    /// Sends the automatic reply to a probe or a SYNC request.
    fn respond_to(&self, received: &ReceivedDatagram) {
        let Behaviour { answers, heartbeats, clock, sync, .. } = lock(&self.behaviour).clone();
        if !answers {
            return;
        }

        if received.is_probe() {
            let mut data = json!({"pingId": received.get("data/pingId"), "metadata": {}});
            if received.kind().is_gossip() && !heartbeats.is_null() {
                data["heartbeats"] = heartbeats;
            }
            // The node measures clock skew with this timestamp, so it must not include delays.
            let timestamp = json!(received.sent_at().saturating_add_signed(clock));
            let answer = message::with(self.message("PONG", data), "timestamp", timestamp);
            self.reply(&answer);
        }

        if let Some(data) = sync
            && received.get("data/digests").is_object()
        {
            let data = message::with(data, "prefix", received.get("data/prefix").clone());
            self.reply(&self.message("SYNC", data));
        }
    }
}
