//! Null nodes: a UDP socket that answers without a protocol.

use std::collections::BTreeSet;
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

use super::Kind;
use crate::node_socket;
use conformance_runner::spec::message::{self, wall_ms};

/// Longest wait for a datagram before the node checks whether it must stop.
const LONGEST_WAIT: Duration = Duration::from_millis(100);

/// Settings of a null node.
#[derive(Debug, Clone)]
pub struct NodeOptions {
    /// Node id.
    pub id: String,
    /// Where to listen; port 0 for any.
    pub listen: SocketAddr,
    /// Addresses to join by.
    pub seeds: Vec<SocketAddr>,
    /// Milliseconds between two rounds.
    pub gossip_interval_ms: u64,
    /// Seed of the random kind.
    pub random_seed: u64,
}

/// A null node. It listens from the start and answers while it [runs](Self::run).
pub struct NullNode {
    kind: Kind,
    socket: UdpSocket,
    address: SocketAddr,
    id: String,
    interval: Duration,
    /// Addresses that it knows.
    heard: BTreeSet<SocketAddr>,
    started: u64,
    random: ChaCha8Rng,
}

impl NullNode {
    /// Binds its socket.
    ///
    /// # Errors
    /// The error of the system.
    pub fn bind(kind: Kind, options: NodeOptions) -> io::Result<Self> {
        let socket = node_socket::bind(options.listen)?;
        let interval = Duration::from_millis(options.gossip_interval_ms.max(1));
        socket.set_read_timeout(Some(interval.min(LONGEST_WAIT)))?;
        Ok(Self {
            kind,
            address: socket.local_addr()?,
            socket,
            id: options.id,
            interval,
            heard: options.seeds.into_iter().collect(),
            started: wall_ms(),
            random: ChaCha8Rng::seed_from_u64(options.random_seed),
        })
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Answers and gossips until `stop` is set.
    pub fn run(&mut self, stop: &AtomicBool) {
        let mut buffer = vec![0; 65_536];
        let mut round = Instant::now();
        while !stop.load(Ordering::Relaxed) {
            // An error is the read timeout, or the ICMP answer to something sent before.
            if let Ok((length, from)) = self.socket.recv_from(&mut buffer)
                && let Some(answer) = self.answer(&buffer[..length], from)
            {
                // A datagram that cannot be sent counts as lost.
                let _ = self.socket.send_to(&answer, from);
            }

            if round.elapsed() >= self.interval {
                round = Instant::now();
                if let Some(gossip) = self.gossip() {
                    for peer in &self.heard {
                        let _ = self.socket.send_to(&gossip, peer);
                    }
                }
            }
        }
    }

    fn answer(&mut self, datagram: &[u8], from: SocketAddr) -> Option<Vec<u8>> {
        match self.kind {
            Kind::Silent | Kind::Reject => None,
            Kind::Echo => Some(datagram.to_vec()),
            Kind::Accept => {
                self.heard.insert(from);
                Some(self.pong(datagram))
            }
            Kind::Random => {
                self.heard.insert(from);
                Some(self.any_answer(datagram))
            }
        }
    }

    /// What it sends to all addresses in a round.
    fn gossip(&mut self) -> Option<Vec<u8>> {
        match self.kind {
            Kind::Accept => Some(self.message("GOSSIP", json!({"localData": {}}))),
            Kind::Random => Some(self.anything()),
            Kind::Reject => Some(self.message("PING", json!({"pingId": wall_ms().to_string()}))),
            _ => None,
        }
    }

    /// A random answer. Three of four are right, so that this kind gets beyond the first PING.
    fn any_answer(&mut self, probe: &[u8]) -> Vec<u8> {
        if self.random.random_ratio(3, 4) { self.pong(probe) } else { self.anything() }
    }

    /// A message of any type, with random ids.
    fn anything(&mut self) -> Vec<u8> {
        let id = format!("{:016x}", self.random.random::<u64>());
        match self.random.random_range(0..4) {
            0 => self.message("PING", json!({"pingId": id})),
            1 => self.message("PONG", json!({"pingId": id, "heartbeats": {}})),
            2 => self.message("GOSSIP", json!({"localData": {}})),
            _ => id.into_bytes(),
        }
    }

    /// A PONG with the `pingId` of the datagram, if it has one.
    fn pong(&mut self, datagram: &[u8]) -> Vec<u8> {
        let probe: Value = serde_json::from_slice(datagram).unwrap_or_default();
        let ping_id = probe["data"]["pingId"].as_str().unwrap_or("none").to_owned();
        self.message("PONG", json!({"pingId": ping_id, "heartbeats": {}}))
    }

    fn message(&mut self, kind: &str, data: Value) -> Vec<u8> {
        let message =
            message::envelope(kind, &self.id, self.address, self.started, wall_ms(), data);
        message.to_string().into_bytes()
    }
}
