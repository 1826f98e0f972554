//! A datagram that a peer received, and the fields that cases read from it.

use std::net::SocketAddr;

use serde_json::Value;

use super::queries::PROBE_PREFIX;
use crate::checks::Evidence;
use crate::oracle::{Decoded, Extensions};
use crate::verdict::{Direction, LoggedDatagram, MessageKind};

/// A datagram that a peer received.
#[derive(Debug, Clone)]
pub struct ReceivedDatagram {
    /// The payload.
    pub bytes: Vec<u8>,
    /// The message, or why it is invalid.
    pub decoded: Decoded,
    /// Its `run`, `lease` and `leases`.
    pub extensions: Extensions,
    /// When it arrived, in milliseconds since the case began.
    pub(super) at_ms: u64,
    pub(super) peer: SocketAddr,
}

impl Evidence for ReceivedDatagram {
    fn datagrams(&self) -> Vec<LoggedDatagram> {
        vec![LoggedDatagram {
            at_ms: self.at_ms,
            direction: Direction::Sent,
            peer: Some(self.peer),
            bytes: self.bytes.clone(),
        }]
    }
}

impl ReceivedDatagram {
    /// The field at a path of names separated by `/`, or null.
    pub fn get(&self, path: &str) -> &Value {
        let message = self.decoded.json();
        path.split('/').try_fold(message, |place, name| place.get(name)).unwrap_or(&Value::Null)
    }

    /// The kind of the message, or `Any` if the datagram is invalid.
    pub fn kind(&self) -> MessageKind {
        self.decoded.kind()
    }

    /// The node's wall clock when it sent this, in milliseconds. Delays of the suite do not
    /// change it.
    pub fn sent_at(&self) -> u64 {
        self.get("timestamp").as_u64().unwrap_or_default()
    }

    /// Whether recent entries can belong to this message (MGP1-DIS-002, MGP1-LIV-002). A node with
    /// keys sends those entries in a *follow-up*, a GOSSIP that looks like a broadcast.
    pub(crate) fn can_have_follow_up(&self) -> bool {
        self.is_gossip_probe() || self.kind().is_pong() && !self.get("data/heartbeats").is_null()
    }

    /// Whether it is a GOSSIP without a `pingId` that has this key.
    pub(crate) fn is_broadcast_of(&self, key: &str) -> bool {
        self.is_broadcast() && self.entry(key).is_some()
    }

    /// The entry with that key, if the message has it.
    pub fn entry(&self, key: &str) -> Option<&Value> {
        self.get("data/localData").get(key)
    }

    /// The heartbeat of a member, if the message has it.
    pub fn heartbeat(&self, address: SocketAddr) -> Option<u64> {
        self.get("data/heartbeats").get(address.to_string())?.as_u64()
    }

    /// Whether it is a PONG with this `pingId`.
    pub(crate) fn answers(&self, ping_id: &str) -> bool {
        self.kind().is_pong() && self.get("data/pingId") == ping_id
    }

    /// Whether it is a PONG whose `pingId` the case has chosen itself, for example in a vector.
    pub(crate) fn answers_handmade_probe(&self) -> bool {
        self.kind().is_pong() && !self.has_ping_id_with(PROBE_PREFIX)
    }

    pub(super) fn has_ping_id_with(&self, prefix: &str) -> bool {
        self.get("data/pingId").as_str().is_some_and(|id| id.starts_with(prefix))
    }

    /// Whether it is a GOSSIP without a `pingId`.
    pub fn is_broadcast(&self) -> bool {
        self.kind().is_broadcast()
    }

    /// Whether it is a GOSSIP with a `pingId`.
    pub(crate) fn is_gossip_probe(&self) -> bool {
        self.kind() == MessageKind::GossipProbe
    }

    /// Whether it is a probe: a PING, or a GOSSIP with a `pingId`.
    pub fn is_probe(&self) -> bool {
        self.kind().is_probe()
    }
}
