//! How a peer reads the node's state: its members with probes, and its entries with SYNC requests.

use std::sync::atomic::Ordering;
use std::time::Duration;

use serde_json::{Value, json};

use super::{ReceivedDatagram, UdpPeer};
use crate::checks::expect;
use crate::journal::unlisted;
use crate::oracle::store;
use crate::spec::message;
use crate::verdict::CaseError;
use crate::verdict::MessageKind;

/// The start of the `pingId` of every probe that [`UdpPeer::probe_and_wait`] or
/// [`UdpPeer::send_probe`] sends.
pub(super) const PROBE_PREFIX: &str = "peer-";

/// How often a request waits for a quarter of the timeout, before a last one waits for all of it.
const QUICK_ATTEMPTS: usize = 3;

impl UdpPeer {
    /// Sends a message that only reads the node's state, so that later datagrams need not wait.
    /// `request` describes it for the steps of a report.
    fn send_read(&self, kind: &str, data: Value, request: &str) {
        self.wait_for_turn();
        self.note_read(request);
        self.transmit_read(kind, data);
    }

    fn transmit_read(&self, kind: &str, data: Value) {
        self.transmit(&self.shared.seal(self.build_message(kind, data).to_string().as_bytes()));
    }

    /// Sends a PING or GOSSIP and returns its `pingId`, for [`UdpPeer::wait_for_answer`].
    pub fn send_probe(&self, kind: &str, data: Value) -> String {
        let id = new_ping_id();
        self.send(kind, message::with(data, "pingId", json!(id)));
        id
    }

    /// Waits for the answer to a probe.
    ///
    /// # Errors
    /// MGP1-LIV-001 after a timeout.
    pub fn wait_for_answer(&self, id: &str) -> Result<ReceivedDatagram, CaseError> {
        let is_answer = |received: &ReceivedDatagram| received.answers(id);
        let answer = self.wait_since(0, is_answer);

        let expected = format!("a PONG with the pingId {id:?} within {:?}", self.timeout);
        expect("MGP1-LIV-001", expected)
            .because("every probe needs an answer at its UDP source address, whoever sends it")
            .some_or(answer, self.lacks(MessageKind::Pong))
    }

    /// Sends a PING or GOSSIP and returns the answer. Datagrams can be lost, so it sends up to
    /// four.
    pub fn probe_and_wait(&self, kind: &str, data: Value) -> Result<ReceivedDatagram, CaseError> {
        let has_items = |field: &Value| field.as_object().is_some_and(|items| !items.is_empty());
        let send = || {
            let id = new_ping_id();
            let probe = message::with(data.clone(), "pingId", json!(id));
            // A node may answer before it applies the probe (chapter 1), so items make it an input.
            if has_items(&data["heartbeats"]) || has_items(&data["localData"]) {
                self.send(kind, probe);
            } else {
                self.send_read(kind, probe, &format!("{kind} {data} with a new pingId"));
            }
            id
        };

        for _ in 0..QUICK_ATTEMPTS {
            let seen = self.received_count();
            let id = send();
            let is_answer = |received: &ReceivedDatagram| received.answers(&id);
            if let Some(answer) = self.wait_within(seen, self.timeout / 4, is_answer) {
                return Ok(answer);
            }
        }
        self.wait_for_answer(&send())
    }

    /// Sends up to four PINGs, and returns the answer.
    pub(crate) fn ping_and_wait(&self) -> Result<ReceivedDatagram, CaseError> {
        self.probe_and_wait("PING", json!({}))
    }

    /// Whether it is a verified member: only then do answers have heartbeats (MGP1-LIV-002).
    pub fn ask_if_member(&self) -> Result<bool, CaseError> {
        Ok(!self.probe_and_wait("GOSSIP", json!({}))?.get("data/heartbeats").is_null())
    }

    /// An answer with the heartbeats of all members that are ALIVE for the node.
    pub fn fetch_heartbeats(&self) -> Result<ReceivedDatagram, CaseError> {
        self.probe_and_wait("GOSSIP", json!({"heartbeats": {}}))
    }

    /// Whether another member is ALIVE for the node.
    pub fn ask_if_alive(&self, other: &Self) -> Result<bool, CaseError> {
        Ok(self.fetch_heartbeats()?.heartbeat(other.address()).is_some())
    }

    /// Requests the entry of one key by SYNC, and returns the prefix for
    /// [`UdpPeer::wait_for_entry`].
    pub fn send_entry_request(&self, key: &str) -> String {
        // No other key's path has such a long prefix in common with this key's. Each request uses
        // another length, so that the prefix identifies the response.
        const SHORTEST_PREFIX: usize = 16;
        const LENGTHS: usize = 48;

        let count = self.requests.fetch_add(1, Ordering::Relaxed);
        let length = SHORTEST_PREFIX + count % LENGTHS;
        let prefix = store::path(key)[..length].to_owned();
        self.wait_for_turn();
        self.note_read_back(key);
        self.transmit_read("SYNC", json!({"prefix": prefix, "digests": {}}));
        prefix
    }

    /// Sends a SYNC request, and returns its prefix for [`UdpPeer::fetch_sync_response`].
    pub(crate) fn send_sync_request(&self, prefix: &str, digests: &Value) -> String {
        let data = json!({"prefix": prefix, "digests": digests});
        let request = format!("SYNC {data}");
        self.send_read("SYNC", data, &request);
        prefix.to_owned()
    }

    /// Waits for the response to [`UdpPeer::send_entry_request`].
    ///
    /// # Errors
    /// MGP1-SYN-002 after a timeout.
    pub fn wait_for_entry(
        &self,
        key: &str,
        prefix: &str,
        seen: usize,
    ) -> Result<Option<Value>, CaseError> {
        let response = self.wait_for_sync_response(prefix, seen, self.timeout);
        Ok(self.expect_response(prefix, response)?.entry(key).cloned())
    }

    fn expect_response(
        &self,
        prefix: &str,
        response: Option<ReceivedDatagram>,
    ) -> Result<ReceivedDatagram, CaseError> {
        let expected = format!("a SYNC response for {prefix:?} within {:?}", self.timeout);
        unlisted(|| {
            let why = "the requester has joined, and each request of a verified member \
                needs a response with the same prefix";
            expect("MGP1-SYN-002", expected)
                .because(why)
                .some_or(response, self.lacks(MessageKind::SyncResponse))
        })
    }

    /// Repeats a SYNC request until a response comes: datagrams can be lost, and a busy machine can
    /// make this peer DEAD for a moment. `request` sends it, and returns its prefix.
    ///
    /// # Errors
    /// MGP1-SYN-002 after a timeout.
    pub fn fetch_sync_response(
        &self,
        request: impl Fn() -> String,
    ) -> Result<ReceivedDatagram, CaseError> {
        for _ in 0..QUICK_ATTEMPTS {
            let seen = self.received_count();
            let prefix = request();
            if let Some(response) = self.wait_for_sync_response(&prefix, seen, self.timeout / 4) {
                return self.expect_response(&prefix, Some(response));
            }
        }

        let seen = self.received_count();
        let prefix = request();
        self.expect_response(&prefix, self.wait_for_sync_response(&prefix, seen, self.timeout))
    }

    /// Waits for the response to a SYNC request for that prefix.
    pub fn wait_for_sync_response(
        &self,
        prefix: &str,
        seen: usize,
        timeout: Duration,
    ) -> Option<ReceivedDatagram> {
        let is_response = |received: &ReceivedDatagram| {
            received.kind().is_sync_response() && received.get("data/prefix") == prefix
        };
        self.wait_within(seen, timeout, is_response)
    }

    /// The entry that the node holds for a key, tombstones included.
    pub fn fetch_entry(&self, key: &str) -> Result<Option<Value>, CaseError> {
        Ok(self.fetch_sync_response(|| self.send_entry_request(key))?.entry(key).cloned())
    }
}

fn new_ping_id() -> String {
    format!("{PROBE_PREFIX}{:016x}", rand::random::<u64>())
}
