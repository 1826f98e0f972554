//! Checks each datagram of a node's process against what the node can know:
//!
//! - An entry of another writer came from a verified sender, is unchanged, and was neither expired
//!   nor future-dated, unless it is an archived tombstone in a reply.
//! - A key does not go back to an older version, unless expiry or eviction can explain that.
//! - A new entry is broadcast once, and is repeated only while it is recent.
//! - A digest matches entries that the node may have held, and a SYNC response has a request and
//!   omits nothing.
//! - A member has answered a probe, is not DEAD too early, and becomes SUSPECT, DEAD and forgotten
//!   in time. These deadlines need the timing placeholders, and do not count the node's pauses.
//!
//! A node has no history under `--target`, with `{legacy}`, or after a restart at the same address.
//!
//! An input is noted before it is sent, and an output after it has arrived. So an output can only
//! be caused by inputs that were noted earlier, and a reply is built after every output that was
//! noted before its request. Proofs rest on these two facts alone. Any input may be lost, or be
//! handled after later inputs, so a check that needs a deadline proves nothing.

mod clock;
mod entries;
mod event;
mod members;
mod sync;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::Value;

use self::clock::NodeClock;
use self::entries::Entries;
pub use self::event::CHECKS;
use self::event::{Event, SeenDatagram};
use self::members::Members;
use self::sync::Requests;
use super::config::Config;
use super::observation::Message;
use super::time::to_time;
use crate::verdict::{Direction, LoggedDatagram, Violation};

/// What is known about a node's process apart from its datagrams.
#[derive(Debug, Clone, Default)]
pub struct Process {
    /// Its settings, as the `config` of the adapter protocol.
    pub config: Value,
    /// Whether it was given its timeouts and intervals. Its defaults may differ from chapter 11.
    pub has_known_timing: bool,
    /// Whether it has encryption keys.
    pub has_keys: bool,
    /// The keys that it writes at its start.
    pub writes: Vec<String>,
    /// Becomes true before the process is told to stop.
    pub is_stopping: Arc<AtomicBool>,
}

/// Everything that one process has received and sent since its start.
#[derive(Debug, Clone)]
pub struct History {
    process: Process,
    config: Config,
    clock: NodeClock,
    members: Members,
    entries: Entries,
    requests: Requests,
}

impl History {
    /// Begins the history of a process that has not started yet.
    pub fn new(process: Process) -> Self {
        let config = Config::read(&process.config, &[]);
        let interval = if process.has_known_timing { Some(config.gossip_interval) } else { None };
        Self {
            clock: NodeClock::new(interval),
            members: Members::default(),
            entries: Entries::new(&process.writes),
            requests: Requests::default(),
            process,
            config,
        }
    }

    /// Notes a datagram that a peer is about to send. `frame` is the datagram without its seal.
    pub(crate) fn received(&mut self, from: SocketAddr, datagram: &[u8], frame: &[u8], wall: u64) {
        let Ok(message) = Message::read(frame, &self.config.cluster) else { return };
        let seen = self.see(Direction::Received, from, datagram, wall);
        let input = Event::new(&self.config, &self.clock, from, message, seen);

        let origin = self.members.received(&input);
        self.entries.received(&input, &origin);
        self.requests.received(&input, origin);
    }

    /// Notes and checks a datagram that a peer has read. The evidence of a violation is dated by
    /// the wall clock.
    pub(crate) fn sent(
        &mut self,
        to: SocketAddr,
        datagram: &[u8],
        frame: &[u8],
        wall: u64,
    ) -> Result<(), Violation> {
        let Ok(message) = Message::read(frame, &self.config.cluster) else { return Ok(()) };
        let seen = self.see(Direction::Sent, to, datagram, wall);
        if message.kind.is_probe() {
            self.clock.note_probe(message.timestamp);
        }
        let mut output = Event::new(&self.config, &self.clock, to, message, seen);

        // A reply with archived tombstones says nothing about the store.
        if self.entries.is_reply(&output) {
            self.entries.note_reply(&output);
            output.message.entries.clear();
        }

        let mut results = vec![
            self.entries.check_origins(&output, &self.members),
            self.requests.check(&output, &self.entries, &self.members),
        ];
        // A leaving node repeats entries (MGP1-REC-010), and need not maintain its members.
        if !self.process.is_stopping.load(Ordering::SeqCst) {
            results.push(self.members.check(&output));
            // With keys, recent entries travel in a GOSSIP that looks like a broadcast.
            if output.message.is_broadcast() && !self.process.has_keys {
                results.push(self.entries.check_broadcast(&output));
            } else if !output.message.kind.is_sync_response() {
                results.push(self.entries.check_recent(&output));
            }
        }

        self.entries.sent(&output);
        self.members.sent(&output);

        // A proof needs no retry, so it takes precedence over an earlier violation.
        let is_proof =
            |result: &&Result<(), Violation>| result.as_ref().is_err_and(Violation::is_certain);
        if let Some(proof) = results.iter().find(is_proof) {
            return proof.clone();
        }
        results.into_iter().collect()
    }

    fn see(
        &mut self,
        direction: Direction,
        peer: SocketAddr,
        bytes: &[u8],
        wall: u64,
    ) -> SeenDatagram {
        let datagram =
            LoggedDatagram { at_ms: wall, direction, peer: Some(peer), bytes: bytes.to_vec() };
        SeenDatagram { at: self.clock.next(to_time(wall)), datagram: Arc::new(datagram) }
    }
}
