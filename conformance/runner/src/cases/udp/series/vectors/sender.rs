//! Sends one golden vector, and checks its effect on the node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Map, Value, json};

use super::{MAX_UDP_PAYLOAD, vectors_node};
use crate::cases::udp::shared::entries::expected_entry;
use crate::cases::udp::shared::sync;
use crate::cases::udp::shared::timing::HOUR;
use crate::checks::{Expectation, expect};
use crate::oracle::sealed::{self, OVERHEAD};
use crate::oracle::{self, Decoded, json_equal};
use crate::spec::fixtures::{Decode, Merge, Vector};
use crate::spec::message::{entry, wall_ms};
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::{CaseError, LoggedDatagram, Violation};

/// Address and time of the peer `p1` in all vectors.
const P1_ADDRESS: &str = "127.0.0.1:9001";
const P1_TIME: u64 = 1_760_000_000_000;
const MAX_KEY_BYTES: usize = 256;
/// Tells [`VectorSender::wait_for_effect`] that a correct node shows the effect.
const EXPECTED: bool = true;

/// What remains to be done once a vector was sent.
pub(super) type LaterCheck<'a> = Box<dyn FnOnce() -> Result<(), CaseError> + 'a>;

/// How long a sender looks for an effect that is missing.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reads {
    UntilDeadline,
    /// The case has failed already, and a deadline for each further vector could add up to minutes.
    Once,
}

/// Sends vectors as the peer `p1`, which is a member.
pub(super) struct VectorSender<'a> {
    pub(super) harness: &'a UdpHarness<'a>,
    pub(super) node: Arc<Node>,
    member: UdpPeer,
    reads: Reads,
}

impl<'a> VectorSender<'a> {
    pub(super) fn join(harness: &'a UdpHarness<'a>, reads: Reads) -> Result<Self, CaseError> {
        let node = vectors_node(harness)?;
        let member = harness.peer("p1", node.address)?;
        member.configure(|behaviour| behaviour.updated = P1_TIME);
        harness.join(&member)?;
        Ok(Self { harness, node, member, reads })
    }

    /// Returns whether the last input has an effect, which `is_expected` says that it must have.
    fn wait_for_effect(
        &self,
        is_expected: bool,
        is_seen: impl Fn() -> Result<bool, CaseError>,
    ) -> Result<bool, CaseError> {
        if is_expected && self.reads == Reads::UntilDeadline {
            return self.member.poll_for_effect(is_seen, |is_seen| *is_seen);
        }
        self.member.wait_until_handled();
        is_seen()
    }

    /// Reads the entry of a key that must be `wanted` now, and was `before` the last input.
    fn wait_for_entry(
        &self,
        key: &str,
        before: &Option<Value>,
        wanted: &Option<Value>,
    ) -> Result<Option<Value>, CaseError> {
        let read = || self.member.fetch_entry(key);
        let is_wanted = |held: &Option<Value>| json_equal(&json!(held), &json!(wanted));
        match self.reads {
            Reads::UntilDeadline if !is_wanted(before) => {
                self.member.poll_for_effect(read, is_wanted)
            }
            _ => read(),
        }
    }

    /// Creates another peer for a vector that would change the state of the member.
    fn new_peer(&self) -> Result<UdpPeer, CaseError> {
        let peer = self.harness.peer("p1", self.member.node())?;
        peer.configure(|behaviour| behaviour.updated = P1_TIME);
        Ok(peer)
    }

    /// Sends a decode vector in the way that suits its message type, and returns its check.
    pub(super) fn send_datagram<'t>(
        &'t self,
        vector: &'t Vector<Decode>,
    ) -> Result<LaterCheck<'t>, CaseError> {
        let datagram = &vector.data.datagram;
        if self.member.has_keys() && datagram.len() + OVERHEAD > MAX_UDP_PAYLOAD {
            return Ok(Box::new(|| Ok(())));
        }
        let decoded = oracle::decode(datagram);
        let message = decoded.message().unwrap_or(&Value::Null);
        // A node probes the sender of what it accepts. That must not leave this host.
        let address = message["address"].as_str().and_then(oracle::address);
        if address.is_some_and(|address| !address.ip().is_loopback()) {
            return Ok(Box::new(|| Ok(())));
        }

        let text = String::from_utf8_lossy(datagram);
        let has_type = |kind: &str| {
            message["type"] == kind
                || message.is_null() && text.contains(&format!("\"type\":\"{kind}\""))
        };
        if has_type("PONG") {
            return self.send_pong(vector);
        }
        if has_type("SYNC") || has_type("MEMBERSHIP") {
            return self.send_joined(vector);
        }
        let check_answer = self.send_probe(vector)?;
        let is_from_p1 = message["updated"] == P1_TIME && message["address"] == P1_ADDRESS;
        match text.find("\"localData\"") {
            // The vectors share their keys, so their entries cannot be sent in a batch.
            Some(offset) if is_from_p1 && datagram[0] == b'{' => Ok(Box::new(move || {
                check_answer()?;
                self.check_entries(vector, offset)
            })),
            _ => Ok(check_answer),
        }
    }

    /// A probe is answered unless it is rejected.
    fn send_probe<'t>(&'t self, vector: &'t Vector<Decode>) -> Result<LaterCheck<'t>, CaseError> {
        let seen = self.member.received_count();
        self.member.send_frame(&vector.data.datagram);
        let sent = SentVector::last_from(&self.member, vector);
        Ok(Box::new(move || {
            sent.check_node_answers(&self.member, "PING")?;
            let is_probe = !vector.data.expect["message"]["data"]["pingId"].is_null();
            let is_answered = self.wait_for_effect(is_probe && sent.is_accepted(), || {
                let received = self.member.received_since(seen);
                Ok(received.iter().any(ReceivedDatagram::answers_handmade_probe))
            })?;
            sent.check_reply("PONG", is_probe, is_answered)
        }))
    }

    /// A valid PONG makes its sender a member. An invalid PONG must leave the probe open.
    fn send_pong<'t>(&'t self, vector: &'t Vector<Decode>) -> Result<LaterCheck<'t>, CaseError> {
        let peer = self.new_peer()?;
        peer.stop_answering();
        peer.send("PING", json!({"pingId": "q"}));
        Ok(Box::new(move || {
            let ping = peer.wait_for(ReceivedDatagram::is_probe);
            let ping = expect("MGP1-LIV-005", "a PING to a new sender after its PING")
                .some(ping, "no probe")?;

            let id = ping.get("data/pingId");
            let id_field = format!("\"pingId\":{id}");
            let bytes = replace(&vector.data.datagram, "\"pingId\":\"q\"", &id_field);
            peer.send_frame(&replace(&bytes, P1_ADDRESS, &peer.address().to_string()));
            let sent = SentVector::last_from(&peer, vector);

            let is_member = self.wait_for_effect(sent.is_accepted(), || peer.ask_if_member())?;
            sent.check_effect("new member", is_member)?;
            if vector.data.expect["verdict"] == "rejected" {
                peer.send("PONG", json!({"pingId": id, "heartbeats": {}}));
                let is_member = self.wait_for_effect(EXPECTED, || peer.ask_if_member())?;
                sent.expect("a new member after a valid PONG that follows the invalid one")
                    .that(is_member, "no member")?;
            }
            Ok(())
        }))
    }

    /// A SYNC request gets a response, an invalid response is not merged, and a MEMBERSHIP message
    /// makes its sender unverified.
    fn send_joined<'t>(&'t self, vector: &'t Vector<Decode>) -> Result<LaterCheck<'t>, CaseError> {
        let peer = self.new_peer()?;
        self.harness.join(&peer)?;
        peer.stop_answering();
        let message = &vector.data.expect["message"];
        let is_leave = message["type"] == "MEMBERSHIP";
        if is_leave {
            // An answer that the node handles after this message would verify the peer again.
            peer.wait_until_handled();
        }

        let key = format!("in-sync-{}", unique_time());
        let original = &vector.data.datagram;
        let datagram = response_with_entry(original, &key).unwrap_or_else(|| original.clone());
        peer.send_frame(&replace(&datagram, P1_ADDRESS, &peer.address().to_string()));
        let sent = SentVector::last_from(&peer, vector);
        Ok(Box::new(move || {
            sent.check_node_answers(&peer, "GOSSIP")?;
            if is_leave {
                let expected = "a member that has to answer again after its MEMBERSHIP message";
                let is_unverified =
                    self.wait_for_effect(EXPECTED, || Ok(!peer.ask_if_member()?))?;
                return expect("MGP1-LIV-010", expected)
                    .showing(&sent.datagrams)
                    .that(is_unverified, "`heartbeats` in the next answer to it");
            }
            let is_request = !message["data"]["digests"].is_null();
            let has_response = self.wait_for_effect(is_request && sent.is_accepted(), || {
                let is_response =
                    |it: &ReceivedDatagram| it.kind() == "SYNC" && !sync::is_request(it);
                Ok(peer.all_received().iter().any(is_response))
            })?;
            // A node that sends no requests gets no responses in practice, so it may lack the
            // entry.
            let is_stored = self.member.fetch_entry(&key)?.is_some();
            if is_stored {
                return sent.check_effect("new entry of this SYNC response", is_stored);
            }
            sent.check_reply("SYNC response", is_request, has_response)
        }))
    }

    /// Sends the vector again with the member's address, and with new timestamps from `offset` on.
    /// Its valid entries must replace older entries, and its invalid entries must have no effect.
    fn check_entries(&self, vector: &Vector<Decode>, offset: usize) -> Result<(), CaseError> {
        let (head, tail) = vector.data.datagram.split_at(offset);
        let mut datagram = replace(head, P1_ADDRESS, &self.member.address().to_string());
        let time = unique_time();
        let tail = replace(tail, &P1_TIME.to_string(), &time.to_string());
        // In canonical order, `updated` follows the entries. A new value would look like a restart.
        let updated = |time| format!("\"updated\":{time}");
        datagram.extend(replace(&tail, &updated(time), &updated(P1_TIME)));
        let (data, skipped) = match oracle::decode(&datagram) {
            Decoded::Accepted { mut message, skipped } => (message["data"].take(), skipped),
            Decoded::Rejected { .. } => (json!({}), Vec::new()),
        };
        let entries = &data["localData"];
        let valid_keys = entries.as_object().into_iter().flat_map(Map::keys).map(String::as_str);
        let keys = valid_keys.chain(skipped.iter().filter_map(|item| item["name"].as_str()));
        let mut changes = Vec::new();
        for key in keys.filter(|key| (1..=MAX_KEY_BYTES).contains(&key.len())) {
            let before = self.member.fetch_entry(key)?;
            changes.push((key, expected_entry(key, before.clone(), &entries[key]), before));
        }
        // Only reading an unchanged key waits for the whole datagram to settle.
        changes.sort_by_key(|(_, wanted, before)| wanted != before);

        let seen = self.member.received_count();
        self.member.send_frame(&datagram);
        let sent = SentVector::last_from(&self.member, vector);
        self.harness.in_any_order(|| sent.check_node_answers(&self.member, "PING"))?;
        if !data["pingId"].is_null() {
            // The next vector from this socket must not get the credit for this answer.
            self.member.wait_since(seen, ReceivedDatagram::answers_handmade_probe);
        }

        for (key, wanted, before) in changes {
            match sent.check_entry(key, self.wait_for_entry(key, &before, &wanted)?, wanted) {
                Err(CaseError::Violated(symptom)) if before.is_some() => {
                    // The vectors share their keys, so a newer entry has to replace an older one.
                    return Err(Violation { may_be_symptom: true, ..*symptom }.into());
                }
                result => result?,
            }
        }
        Ok(())
    }

    /// Sends the entries of a merge vector in their order and backward, each time with new keys.
    /// The node must hold the winning entry of each key.
    pub(super) fn check_merge(&self, vector: &Vector<Merge>) -> Result<(), CaseError> {
        let steps = &vector.data.local_data;
        let suffixes = [unique_time(), unique_time()];
        let now = wall_ms();
        let mut expected = BTreeMap::new();
        let mut gossips = Vec::new();
        for (forward, backward) in steps.iter().zip(steps.iter().rev()) {
            // The two orders have different keys, so they do not wait for each other.
            self.member.wait_until_handled();
            for (entries, suffix) in [forward, backward].into_iter().zip(suffixes) {
                let mut sent = Map::new();
                for (key, entry) in entries.as_object().into_iter().flatten() {
                    let mut entry = entry.clone();
                    // A realistic timestamp keeps its distance from the clock. A tiny one stays.
                    let time = entry["timestamp"].as_u64().unwrap_or(0);
                    if time > P1_TIME / 2 {
                        entry["timestamp"] = json!(now + time - vector.data.wall);
                    }
                    let key = if key.is_empty() { key.clone() } else { format!("{key}-{suffix}") };
                    let held = expected.remove(&key).flatten();
                    expected.insert(key.clone(), expected_entry(&key, held, &entry));
                    sent.insert(key, entry);
                }
                self.harness.in_any_order(|| self.member.send_entries(Value::Object(sent)));
                gossips.extend(SentVector::last_from(&self.member, vector).datagrams);
            }
        }
        self.member.wait_until_handled();

        for (key, wanted) in expected.into_iter().filter(|(key, _)| !key.is_empty()) {
            let has_key = |gossip: &&LoggedDatagram| {
                let decoded = oracle::decode(&sealed::readable(&gossip.bytes));
                decoded.message().is_some_and(|it| it["data"]["localData"].get(&key).is_some())
            };
            let datagrams = gossips.iter().filter(has_key).cloned().collect();
            let held = self.wait_for_entry(&key, &None, &wanted)?;
            SentVector { vector, datagrams }.check_entry(&key, held, wanted)?;
        }
        Ok(())
    }
}

/// A time within the last hour, later than all earlier results.
pub(super) fn unique_time() -> u64 {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    wall_ms() - HOUR / 2 + COUNT.fetch_add(1, Ordering::Relaxed)
}

/// A vector that was sent to the node.
pub(super) struct SentVector<'t, D> {
    vector: &'t Vector<D>,
    datagrams: Vec<LoggedDatagram>,
}

impl<'t, D> SentVector<'t, D> {
    /// Pairs a vector with the datagram that `peer` has just sent for it.
    pub(super) fn last_from(peer: &UdpPeer, vector: &'t Vector<D>) -> Self {
        let sent = Self { vector, datagrams: Vec::from_iter(peer.last_sent()) };
        peer.note_vector(sent.description());
        sent
    }

    fn description(&self) -> String {
        format!("vector {}: a node that {}", self.vector.id, self.vector.fault)
    }

    /// Begins an assertion about the requirement of the vector.
    fn expect(&self, expected: &str) -> Expectation<'_> {
        let expected = format!("{expected} ({})", self.description());
        expect(&self.vector.requirements[0], expected).showing(&self.datagrams)
    }

    fn check_entry(
        &self,
        key: &str,
        held: Option<Value>,
        wanted: Option<Value>,
    ) -> Result<(), CaseError> {
        let held = json!(held);
        let wanted = json!(wanted);
        self.expect(&format!("for the key {key:?} the entry {wanted}"))
            .that(json_equal(&held, &wanted), held.to_string())
    }

    pub(super) fn check_node_answers(&self, peer: &UdpPeer, kind: &str) -> Result<(), CaseError> {
        self.expect("a node that answers the next probe after this datagram")
            .that(peer.probe_and_wait(kind, json!({})).is_ok(), "no answer")
    }
}

impl SentVector<'_, Decode> {
    /// A decoder accepts every cluster, but the node accepts only its own.
    fn is_accepted(&self) -> bool {
        self.vector.data.expect["message"]["cluster"] == ""
    }

    /// Checks that an effect is seen if and only if the vector is valid.
    pub(super) fn check_effect(&self, effect: &str, is_seen: bool) -> Result<(), CaseError> {
        let is_asked = true;
        self.check_reply(effect, is_asked, is_seen)
    }

    /// Checks that an effect is seen if and only if the vector is valid and asks for the effect.
    fn check_reply(&self, effect: &str, is_asked: bool, is_seen: bool) -> Result<(), CaseError> {
        let is_accepted = self.is_accepted();
        let reason = self.vector.data.expect["reason"].as_str().unwrap_or("cluster.mismatch");
        let expected = if !is_accepted {
            format!("no {effect}, because the datagram is rejected with {reason}")
        } else if is_asked {
            format!("a {effect}, because the datagram is valid")
        } else {
            format!("no {effect}, because the datagram does not ask for one")
        };
        let actual = format!("{} {effect}", if is_seen { "a" } else { "no" });
        self.expect(&expected).that(is_seen == (is_accepted && is_asked), actual)
    }
}

/// Adds an entry that shows whether the node accepts the datagram, if that is a SYNC response.
fn response_with_entry(datagram: &[u8], key: &str) -> Option<Vec<u8>> {
    let text = std::str::from_utf8(datagram).ok()?;
    if !text.contains("\"type\":\"SYNC\"") || text.contains("\"digests\":") {
        return None;
    }
    let (head, data) = text.split_once("\"data\":{")?;
    let entry = format!("{}:{}", json!(key), entry(json!(1), wall_ms(), "p1"));
    let data = match data.split_once("\"localData\":{") {
        Some((before, entries)) => format!("{before}\"localData\":{{{entry},{entries}"),
        None if data.contains("\"localData\":") => return None,
        None => format!("\"localData\":{{{entry}}},{data}"),
    };
    Some(format!("{head}\"data\":{{{data}").into_bytes())
}

/// The bytes with each occurrence of a text replaced.
fn replace(bytes: &[u8], old: &str, new: &str) -> Vec<u8> {
    let mut out = Vec::with_capacity(bytes.len());
    let mut rest = bytes;
    while let Some(place) = rest.windows(old.len()).position(|part| part == old.as_bytes()) {
        out.extend_from_slice(&rest[..place]);
        out.extend_from_slice(new.as_bytes());
        rest = &rest[place + old.len()..];
    }
    out.extend_from_slice(rest);
    out
}
