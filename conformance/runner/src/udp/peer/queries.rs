//! How a peer reads the node's state: its members with probes, and its entries with SYNC requests.

use std::sync::atomic::Ordering;
use std::time::Duration;

use serde_json::{Value, json};

use super::{ReceivedDatagram, UdpPeer};
use crate::checks::expect;
use crate::lock;
use crate::oracle::store;
use crate::spec::message;
use crate::verdict::CaseError;

/// The start of the `pingId` of every probe that [`UdpPeer::probe`] or [`UdpPeer::send_probe`]
/// sends.
pub(super) const PROBE_PREFIX: &str = "peer-";

impl UdpPeer {
    /// Sends a message that only reads the node's state, so that later datagrams need not wait.
    fn send_read(&self, kind: &str, data: Value) {
        self.wait_for_turn();
        self.transmit(&self.shared.seal(self.message(kind, data).to_string().as_bytes()));
    }

    /// Sends a PING or GOSSIP and returns its `pingId`, for [`UdpPeer::answer`].
    pub fn send_probe(&self, kind: &str, data: Value) -> String {
        let id = new_ping_id();
        self.send(kind, message::with(data, "pingId", json!(id)));
        id
    }

    /// Waits for the answer to a probe.
    ///
    /// # Errors
    /// MGP1-LIV-001 after a timeout.
    pub fn answer(&self, id: &str) -> Result<ReceivedDatagram, CaseError> {
        let is_answer = |received: &ReceivedDatagram| {
            received.kind() == "PONG" && received.get("data/pingId") == id
        };
        let answer = self.wait_since(0, is_answer);
        let other = lock(&self.shared.inbox).iter().rfind(|it| it.kind() == "PONG").cloned();
        let actual = other.as_ref().map_or("no answer".to_owned(), |other| {
            format!("no such answer; the last PONG has the pingId {}", other.get("data/pingId"))
        });
        let expected = format!("a PONG with the pingId {id:?} within {:?}", self.timeout);
        expect("MGP1-LIV-001", expected)
            .showing(&self.last_sent())
            .showing(&other)
            .some(answer, actual)
    }

    /// Sends a PING or GOSSIP and returns the answer. Datagrams can be lost, so it sends up to
    /// four.
    pub fn probe(&self, kind: &str, data: Value) -> Result<ReceivedDatagram, CaseError> {
        let has_items = |field: &Value| field.as_object().is_some_and(|items| !items.is_empty());
        let send = || {
            let id = new_ping_id();
            self.send_read(kind, message::with(data.clone(), "pingId", json!(id)));
            // A node may answer before it applies the probe (chapter 1).
            if has_items(&data["heartbeats"]) || has_items(&data["localData"]) {
                self.note_input();
            }
            id
        };
        for _ in 0..3 {
            let (mark, id) = (self.mark(), send());
            let is_answer = |received: &ReceivedDatagram| {
                received.kind() == "PONG" && received.get("data/pingId") == &*id
            };
            if let Some(answer) = self.wait_within(mark, self.timeout / 4, is_answer) {
                return Ok(answer);
            }
        }
        self.answer(&send())
    }

    /// Whether it is a verified member: only then do answers have heartbeats (MGP1-LIV-002).
    pub fn is_member(&self) -> Result<bool, CaseError> {
        Ok(!self.probe("GOSSIP", json!({}))?.get("data/heartbeats").is_null())
    }

    /// An answer with the heartbeats of all members that are ALIVE for the node.
    pub fn heartbeats(&self) -> Result<ReceivedDatagram, CaseError> {
        self.probe("GOSSIP", json!({"heartbeats": {}}))
    }

    /// Whether another member is ALIVE for the node.
    pub fn sees_alive(&self, other: &Self) -> Result<bool, CaseError> {
        Ok(self.heartbeats()?.heartbeat(other.address()).is_some())
    }

    /// Requests the entry of one key by SYNC, and returns the prefix for [`UdpPeer::entry`].
    pub fn request_entry(&self, key: &str) -> String {
        // No other key has such a long prefix in common with this key. Each request uses another
        // length, so that the prefix identifies the response.
        let count = self.requests.fetch_add(1, Ordering::Relaxed);
        self.request(&store::path(key)[..16 + count % 48], &json!({}))
    }

    /// Sends a SYNC request, and returns its prefix for [`UdpPeer::ask`].
    pub(crate) fn request(&self, prefix: &str, digests: &Value) -> String {
        self.send_read("SYNC", json!({"prefix": prefix, "digests": digests}));
        prefix.to_owned()
    }

    /// Waits for the response to [`UdpPeer::request_entry`].
    ///
    /// # Errors
    /// MGP1-SYN-002 after a timeout.
    pub fn entry(&self, key: &str, prefix: &str, mark: usize) -> Result<Option<Value>, CaseError> {
        let response = self.response(prefix, mark, self.timeout);
        Ok(self.expect_response(prefix, response)?.entry(key).cloned())
    }

    fn expect_response(
        &self,
        prefix: &str,
        response: Option<ReceivedDatagram>,
    ) -> Result<ReceivedDatagram, CaseError> {
        let expected = format!("a SYNC response for {prefix:?} within {:?}", self.timeout);
        expect("MGP1-SYN-002", expected).showing(&self.last_sent()).some(response, "no response")
    }

    /// Repeats a SYNC request until a response comes: datagrams can be lost, and a busy machine can
    /// make this peer DEAD for a moment. `request` sends it, and returns its prefix.
    ///
    /// # Errors
    /// MGP1-SYN-002 after a timeout.
    pub fn ask(&self, request: impl Fn() -> String) -> Result<ReceivedDatagram, CaseError> {
        for _ in 0..3 {
            let (mark, prefix) = (self.mark(), request());
            if let Some(response) = self.response(&prefix, mark, self.timeout / 4) {
                return self.expect_response(&prefix, Some(response));
            }
        }
        let (mark, prefix) = (self.mark(), request());
        self.expect_response(&prefix, self.response(&prefix, mark, self.timeout))
    }

    /// Waits for the response to a SYNC request for that prefix.
    pub fn response(
        &self,
        prefix: &str,
        mark: usize,
        timeout: Duration,
    ) -> Option<ReceivedDatagram> {
        let is_response = |received: &ReceivedDatagram| {
            received.kind() == "SYNC"
                && received.get("data/prefix") == prefix
                && received.get("data/digests").is_null()
        };
        self.wait_within(mark, timeout, is_response)
    }

    /// The entry that the node holds for a key, tombstones included.
    pub fn read(&self, key: &str) -> Result<Option<Value>, CaseError> {
        Ok(self.ask(|| self.request_entry(key))?.entry(key).cloned())
    }
}

fn new_ping_id() -> String {
    format!("{PROBE_PREFIX}{:016x}", rand::random::<u64>())
}
