//! Sends one golden vector, and checks its effect on the node.
//!
//! Sending and checking are separate steps, so that a batch of vectors can be in flight at once.
//! Each `send_*` method sends its first datagram, and returns the rest as a [`LaterCheck`].

mod entries;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::json;

use super::sent::SentVector;
use super::{MAX_UDP_PAYLOAD, vectors_node};
use crate::cases::udp::shared::timing::HOUR;
use crate::checks::expect;
use crate::oracle;
use crate::oracle::sealed::OVERHEAD;
use crate::spec::fixtures::{Decode, Vector};
use crate::spec::message::{entry, wall_ms};
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;
use crate::verdict::MessageKind;

/// Address and time of the peer `p1` in all vectors.
const P1_ADDRESS: &str = "127.0.0.1:9001";
const P1_TIME: u64 = 1_760_000_000_000;
/// How long ago the results of [`unique_time`] begin. Each result adds a millisecond, and a run
/// needs far fewer than this, so no entry is dated in the future. None is old enough to have
/// expired.
const UNIQUE_TIME_AGE: u64 = HOUR / 2;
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

/// How a decode vector is sent, so that its effect shows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Treatment {
    /// It is not sent. A node probes the sender of what it accepts, and that must not leave this
    /// host.
    Withheld,
    /// A new peer sends it as the answer to a probe.
    Answer,
    /// A new member sends it, because it would change the state of its sender.
    FromNewMember,
    /// The member sends it as it is.
    Probe,
    /// The member then sends it again, with new timestamps in the entries that begin at `offset`.
    ProbeWithEntries { offset: usize },
}

/// Returns the treatment that suits the type of a datagram's message.
pub(super) fn treatment(datagram: &[u8]) -> Treatment {
    let decoded = oracle::decode(datagram);
    let message = decoded.json();
    let address = message["address"].as_str().and_then(oracle::address);
    if address.is_some_and(|address| !address.ip().is_loopback()) {
        return Treatment::Withheld;
    }

    let text = String::from_utf8_lossy(datagram);
    // A rejected datagram has no message, so only its text shows its type.
    let has_type = |kind: &str| {
        let is_rejected_of_kind =
            message.is_null() && text.contains(&format!("\"type\":\"{kind}\""));
        message["type"] == kind || is_rejected_of_kind
    };
    if has_type("PONG") {
        return Treatment::Answer;
    }
    if has_type("SYNC") || has_type("MEMBERSHIP") {
        return Treatment::FromNewMember;
    }

    let is_from_p1 = message["updated"] == P1_TIME && message["address"] == P1_ADDRESS;
    match text.find("\"localData\"") {
        Some(offset) if is_from_p1 && datagram[0] == b'{' => Treatment::ProbeWithEntries { offset },
        _ => Treatment::Probe,
    }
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

    /// Returns whether the last input has had an effect. If a correct node must show the effect,
    /// this polls for it. Otherwise it looks once, after the node has handled the input.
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

        match treatment(datagram) {
            Treatment::Withheld => Ok(Box::new(|| Ok(()))),
            Treatment::Answer => self.send_pong(vector),
            Treatment::FromNewMember => self.send_as_new_member(vector),
            Treatment::Probe => self.send_probe(vector),
            Treatment::ProbeWithEntries { offset } => {
                let check_answer = self.send_probe(vector)?;
                // The vectors share their keys, so their entries cannot be sent in a batch.
                Ok(Box::new(move || {
                    check_answer()?;
                    self.check_entries(vector, offset)
                }))
            }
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
                .some_or(ping, peer.lacks(MessageKind::Ping))?;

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

    /// Sends a SYNC or MEMBERSHIP vector. A request gets a response, an invalid response is not
    /// merged, and a MEMBERSHIP message makes its sender unverified.
    fn send_as_new_member<'t>(
        &'t self,
        vector: &'t Vector<Decode>,
    ) -> Result<LaterCheck<'t>, CaseError> {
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
                let is_response = |message: &ReceivedDatagram| message.kind().is_sync_response();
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
}

/// A time within the last hour, later than all earlier results.
pub(super) fn unique_time() -> u64 {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    wall_ms() - UNIQUE_TIME_AGE + COUNT.fetch_add(1, Ordering::Relaxed)
}

/// Adds an entry that shows whether the node accepts the datagram, if that is a SYNC response.
/// The datagram may be invalid, so this edits its text instead of parsing it.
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
