//! The golden vectors, sent to a node: all that decode datagrams, and those that merge entries.
//!
//! Most vectors are probes, so an answer shows whether the node accepted them. A PING follows each,
//! so that a silent node does not pass.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Map, Value, json};

use super::{Case, Level, declare};
use crate::checks::{Expectation, expect};
use crate::implementation::NodeSettings;
use crate::oracle::sealed::{self, OVERHEAD};
use crate::oracle::store::Entry;
use crate::oracle::{self, Decoded, json_equal};
use crate::spec::fixtures::{Decode, Merge, Vector, load};
use crate::spec::message::{entry, wall_ms};
use crate::spec::requirements::{self, Requirement};
use crate::udp::{ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::{CaseError, LoggedDatagram, Violation};

/// Address and time of the peer `p1` in all vectors.
const HOME: &str = "127.0.0.1:9001";
const TIME: u64 = 1_760_000_000_000;
/// The longest datagram of UDP over IPv4, in bytes.
const MAX_UDP_PAYLOAD: usize = 65_507;
pub(super) const HOUR: u64 = 3_600_000;

/// Requirements about rejection reasons and the `decode` command, which a peer cannot observe.
const NOT_VISIBLE: [&str; 2] = ["MGP1-ERR-001", "MGP1-ERR-005"];

/// One case for each requirement that has vectors.
pub(super) fn cases() -> Vec<Case> {
    let (decode, merge) = (load::<Decode>().0, load::<Merge>().0);
    let cases = requirements::all().iter().filter(|rule| !NOT_VISIBLE.contains(&rule.id.as_str()));
    cases.filter_map(|rule| case(rule, &decode, &merge)).collect()
}

fn level(requirement: &Requirement) -> Level {
    /// The vectors of these requirements are any message in any form, so they rely on other rules.
    const BROAD: [&str; 7] = [
        "MGP1-FRM-001",
        "MGP1-FRM-004",
        "MGP1-FRM-009",
        "MGP1-FRM-010",
        "MGP1-JSN-008",
        "MGP1-STO-002",
        "MGP1-STO-004",
    ];
    match requirement.chapter {
        _ if BROAD.contains(&requirement.id.as_str()) => Level::BroadVectors,
        // Framing, JSON and the envelope.
        2..=4 => Level::Texts,
        _ => Level::Entries,
    }
}

fn case(
    requirement: &Requirement,
    decode: &[Vector<Decode>],
    merge: &[Vector<Merge>],
) -> Option<Case> {
    let rule = requirement.id.as_str();
    let decode: Vec<_> = decode
        .iter()
        .filter(|vector| vector.requirements[0] == rule && vector.data.keys.is_none())
        .cloned()
        .collect();
    let merge: Vec<_> = merge
        .iter()
        .filter(|vector| vector.requirements[0] == rule && vector.data.config.is_empty())
        .cloned()
        .collect();
    let count = decode.len() + merge.len();

    let fault = format!("decides differently about one of {count} golden vectors");
    let run = move |harness: &UdpHarness<'_>| {
        let node = harness.shared_node_with("vectors", NodeSettings::default())?;
        // These cases use the same keys.
        let _exclusive = node.exclusive();
        in_batches(harness, &decode, |sender, vector| sender.decode(vector))?;
        in_batches(harness, &merge, |sender, vector| sender.merge(vector))
    };
    (count > 0).then(|| {
        declare(&format!("{rule}/datagrams"), &fault).at_level(level(requirement)).over_udp(run)
    })
}

/// Vectors that are sent without waiting for answers in between.
const BATCH: usize = 6;

/// What remains to be checked once a vector was sent.
type LaterCheck<'a> = Box<dyn FnOnce() -> Result<(), CaseError> + 'a>;

/// Sends several vectors at a time. A node can lose datagrams of a batch, so a retry sends each
/// vector alone.
fn in_batches<D>(
    harness: &UdpHarness<'_>,
    vectors: &[Vector<D>],
    send: for<'t> fn(&'t VectorSender<'_>, &'t Vector<D>) -> Result<LaterCheck<'t>, CaseError>,
) -> Result<(), CaseError> {
    let run = |sender: &VectorSender<'_>, batch: &[Vector<D>]| {
        let checks =
            batch.iter().map(|vector| send(sender, vector)).collect::<Result<Vec<_>, _>>()?;
        checks.into_iter().try_for_each(|check| check())
    };
    // Each vector gets a new peer, so that a failure cannot come from an earlier vector.
    let run_each_alone = |batch: &[Vector<D>]| {
        batch.chunks(1).try_for_each(|one| run(&VectorSender::new(harness)?, one))
    };
    if harness.is_retry() {
        return run_each_alone(vectors);
    }
    let sender = VectorSender::new(harness)?;
    for batch in vectors.chunks(BATCH) {
        if let Err(error) = run(&sender, batch) {
            // A failure in a batch can name the wrong vector, so the case looks for the right one.
            run_each_alone(batch)?;
            return Err(CaseError::disturbed(format!("a batch of vectors without loss ({error})")));
        }
    }
    Ok(())
}

/// Sends vectors as the peer `p1`, which is a member.
struct VectorSender<'a> {
    harness: &'a UdpHarness<'a>,
    member: UdpPeer,
}

impl<'a> VectorSender<'a> {
    fn new(harness: &'a UdpHarness<'a>) -> Result<Self, CaseError> {
        let node = harness.shared_node_with("vectors", NodeSettings::default())?;
        let member = harness.peer("p1", node.address)?;
        member.change(|behaviour| behaviour.updated = TIME);
        harness.join(&member)?;
        Ok(Self { harness, member })
    }

    /// Creates another peer for a vector that would change the state of the member.
    fn new_peer(&self) -> Result<UdpPeer, CaseError> {
        let peer = self.harness.peer("p1", self.member.node())?;
        peer.change(|behaviour| behaviour.updated = TIME);
        Ok(peer)
    }

    fn decode<'t>(&'t self, vector: &'t Vector<Decode>) -> Result<LaterCheck<'t>, CaseError> {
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
        let says = |kind: &str| {
            message["type"] == kind
                || message.is_null() && text.contains(&format!("\"type\":\"{kind}\""))
        };
        if says("PONG") {
            return self.pong(vector);
        }
        if says("SYNC") || says("MEMBERSHIP") {
            return self.member_only(vector);
        }
        let answer = self.probe(vector)?;
        let is_plain = message["updated"] == TIME && message["address"] == HOME;
        let place = text.find("\"localData\"").filter(|_| is_plain && datagram[0] == b'{');
        let Some(place) = place else {
            return Ok(answer);
        };
        let entries = self.entries(vector, place)?;
        Ok(Box::new(|| answer().and_then(|()| entries())))
    }

    /// A probe is answered unless it is rejected.
    fn probe<'t>(&'t self, vector: &'t Vector<Decode>) -> Result<LaterCheck<'t>, CaseError> {
        let mark = self.member.mark();
        let before = self.member.send_probe("PING", json!({}));
        self.member.send_bytes(&vector.data.datagram);
        let sent = SentVector::by(&self.member, vector);
        let after = self.member.send_probe("PING", json!({}));
        Ok(Box::new(move || {
            sent.check_node_answers(&self.member, &after)?;
            let pongs = self.member.received_since(mark);
            let pongs = pongs.iter().filter(|pong| pong.kind() == "PONG");
            let mut between =
                pongs.skip_while(|pong| pong.get("data/pingId") != before.as_str()).skip(1);
            let is_probe = !vector.data.expect["message"]["data"]["pingId"].is_null();
            let is_answered =
                between.next().is_some_and(|pong| pong.get("data/pingId") != after.as_str());
            sent.check_effect(is_probe, is_answered, "PONG")
        }))
    }

    /// A valid PONG makes its sender a member. An invalid PONG must leave the probe open.
    fn pong<'t>(&'t self, vector: &'t Vector<Decode>) -> Result<LaterCheck<'t>, CaseError> {
        let peer = self.new_peer()?;
        peer.stop_answering();
        peer.send("PING", json!({"pingId": "q"}));
        Ok(Box::new(move || {
            let ping = peer.wait_since(0, ReceivedDatagram::is_probe);
            let ping = expect("MGP1-LIV-005", "a PING to a new sender after its PING")
                .some(ping, "no probe")?;
            let id = ping.get("data/pingId");
            let named = format!("\"pingId\":{id}");
            let bytes = replace(&vector.data.datagram, "\"pingId\":\"q\"", &named);
            peer.send_bytes(&replace(&bytes, HOME, &peer.address().to_string()));
            let sent = SentVector::by(&peer, vector);
            sent.check_effect(true, peer.is_member()?, "new member")?;
            if vector.data.expect["verdict"] == "rejected" {
                peer.send("PONG", json!({"pingId": id, "heartbeats": {}}));
                sent.expect("a new member after a valid PONG that follows the invalid one")
                    .that(peer.is_member()?, "no member")?;
            }
            Ok(())
        }))
    }

    /// A SYNC request gets a response, an invalid response is not merged, and a MEMBERSHIP message
    /// makes its sender unverified.
    fn member_only<'t>(&'t self, vector: &'t Vector<Decode>) -> Result<LaterCheck<'t>, CaseError> {
        let peer = self.new_peer()?;
        self.harness.join(&peer)?;
        peer.stop_answering();
        let own = peer.address().to_string();
        let mark = peer.mark();
        let (key, datagram) = (format!("in-sync-{}", later()), &vector.data.datagram);
        let response = response_with_entry(datagram, &key);
        peer.send_bytes(&replace(&response.unwrap_or_else(|| datagram.clone()), HOME, &own));
        let sent = SentVector::by(&peer, vector);
        let control = peer.send_probe("GOSSIP", json!({}));
        let request = peer.request_entry(&key);
        Ok(Box::new(move || {
            let answer = sent.check_node_answers(&peer, &control)?;
            let message = &vector.data.expect["message"];
            if message["type"] == "MEMBERSHIP" {
                let expected = "a member that has to answer again after its MEMBERSHIP message";
                let is_unverified = answer.get("data/heartbeats").is_null();
                return expect("MGP1-LIV-010", expected)
                    .showing(&sent.datagrams)
                    .that(is_unverified, "`heartbeats` in the next answer to it");
            }
            let has_entry = peer.entry(&key, &request, mark)?.is_some();
            // A node that sends no requests may ignore responses.
            if has_entry {
                return sent.check_effect(true, true, "new entry of this SYNC response");
            }
            let is_response = |received: &ReceivedDatagram| {
                received.kind() == "SYNC"
                    && received.get("data/digests").is_null()
                    && received.get("data/prefix") != request.as_str()
            };
            let is_request = !message["data"]["digests"].is_null();
            let has_response = peer.received_since(0).iter().any(is_response);
            sent.check_effect(is_request, has_response, "SYNC response")
        }))
    }

    /// The valid entries of a member replace older ones. The others have no effect.
    fn entries<'t>(
        &'t self,
        vector: &'t Vector<Decode>,
        place: usize,
    ) -> Result<LaterCheck<'t>, CaseError> {
        let (head, tail) = vector.data.datagram.split_at(place);
        let mut datagram = replace(head, HOME, &self.member.address().to_string());
        datagram.extend(replace(tail, &TIME.to_string(), &later().to_string()));
        let (entries, skipped) = match oracle::decode(&datagram) {
            Decoded::Accepted { mut message, skipped } => {
                (message["data"]["localData"].take(), skipped)
            }
            Decoded::Rejected { .. } => (json!({}), Vec::new()),
        };
        let names = skipped.iter().filter_map(|item| item["name"].as_str());
        let keys =
            entries.as_object().into_iter().flat_map(Map::keys).map(String::as_str).chain(names);
        let keys: Vec<String> =
            keys.filter(|key| (1..=256).contains(&key.len())).map(str::to_owned).collect();

        let request = || keys.iter().map(|key| self.member.request_entry(key)).collect::<Vec<_>>();
        let (mark, before) = (self.member.mark(), request());
        self.member.send_bytes(&datagram);
        let sent = SentVector::by(&self.member, vector);
        let (control, after) = (self.member.send_probe("PING", json!({})), request());
        Ok(Box::new(move || {
            sent.check_node_answers(&self.member, &control)?;
            for (key, (before, after)) in keys.iter().zip(before.iter().zip(&after)) {
                let held = self.member.entry(key, before, mark)?;
                let needs_merge = held.is_some();
                let expected = winner(key, held, &entries[key]);
                match sent.check_entry(key, self.member.entry(key, after, mark)?, expected) {
                    Err(CaseError::Violated(symptom)) if needs_merge => {
                        return Err(self.blame_merge(*symptom));
                    }
                    result => result?,
                }
            }
            Ok(())
        }))
    }

    /// The vectors share their keys, so they rely on a newer entry replacing an older one. Blames
    /// that rule if it also fails for two plain entries, and otherwise returns the symptom.
    fn blame_merge(&self, symptom: Violation) -> CaseError {
        let (key, mark) = (format!("plain-{}", later()), self.member.mark());
        let mut gossips = Vec::new();
        for value in ["older", "newer"] {
            self.member.send_entries(json!({&key: entry(json!(value), later(), "p1")}));
            gossips.extend(self.member.last_sent());
        }
        match self.member.entry(&key, &self.member.request_entry(&key), mark) {
            Ok(Some(held)) if held["value"] == "older" => {
                let expected = format!("the newer of two entries for the key {key:?}");
                let cause = Violation::new("MGP1-STO-006", expected, held.to_string());
                Violation { evidence: gossips, symptom: Some(symptom.requirement), ..cause }.into()
            }
            _ => symptom.into(),
        }
    }

    /// The entries of a merge vector, in their order and backwards, each time with new keys.
    fn merge<'t>(&'t self, vector: &'t Vector<Merge>) -> Result<LaterCheck<'t>, CaseError> {
        let mark = self.member.mark();
        let (mut requests, mut gossips) = (Vec::new(), Vec::new());
        let mut messages = vector.data.local_data.clone();
        for _ in 0..2 {
            let (suffix, now) = (later(), wall_ms());
            let mut expected = BTreeMap::new();
            for entries in &messages {
                let mut sent = Map::new();
                for (key, entry) in entries.as_object().into_iter().flatten() {
                    let mut entry = entry.clone();
                    if let Some(time) = entry["timestamp"].as_u64().filter(|time| *time > TIME / 2)
                    {
                        entry["timestamp"] = json!(now + time - vector.data.wall);
                    }
                    let key = if key.is_empty() { key.clone() } else { format!("{key}-{suffix}") };
                    let held = expected.remove(&key).flatten();
                    expected.insert(key.clone(), winner(&key, held, &entry));
                    sent.insert(key, entry);
                }
                self.member.send_entries(Value::Object(sent));
                gossips.extend(self.member.last_sent());
            }
            let keys = expected.into_iter().filter(|(key, _)| !key.is_empty());
            requests.extend(keys.map(|(key, held)| (self.member.request_entry(&key), key, held)));
            messages.reverse();
        }
        Ok(Box::new(move || {
            for (prefix, key, expected) in requests {
                let has_key = |gossip: &&LoggedDatagram| {
                    let decoded = oracle::decode(&sealed::readable(&gossip.bytes));
                    decoded.message().is_some_and(|it| it["data"]["localData"].get(&key).is_some())
                };
                let sent = SentVector {
                    vector,
                    datagrams: gossips.iter().filter(has_key).cloned().collect(),
                };
                sent.check_entry(&key, self.member.entry(&key, &prefix, mark)?, expected)?;
            }
            Ok(())
        }))
    }
}

/// What a node holds for a key after it received an entry (MGP1-STO-006, MGP1-STO-007,
/// MGP1-STO-010).
pub(super) fn winner(key: &str, held: Option<Value>, sent: &Value) -> Option<Value> {
    let Ok(sent) = Entry::check(key, sent) else {
        return held;
    };
    let is_beaten = held.as_ref().is_some_and(|held| {
        Entry::check(key, held).is_ok_and(|held| sent.order(&held, key).is_le())
    });
    if reason_to_skip(&sent).is_some() || is_beaten {
        return held;
    }
    Some(sent.to_value())
}

/// Returns why a node with the default parameters skips a valid entry that arrives now.
pub(super) fn reason_to_skip(entry: &Entry) -> Option<&'static str> {
    let now = wall_ms();
    if entry.timestamp > now + 24 * HOUR {
        return Some("entry.future");
    }
    let can_expire = entry.deleted || entry.registered;
    (can_expire && entry.timestamp + 24 * HOUR < now).then_some("entry.expired")
}

/// A time within the last hour, later than all earlier results.
fn later() -> u64 {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    wall_ms() - HOUR / 2 + COUNT.fetch_add(1, Ordering::Relaxed)
}

/// A vector that was sent to the node.
struct SentVector<'t, D> {
    vector: &'t Vector<D>,
    datagrams: Vec<LoggedDatagram>,
}

impl<'t, D> SentVector<'t, D> {
    /// Pairs a vector with the datagram that `peer` has just sent for it.
    fn by(peer: &UdpPeer, vector: &'t Vector<D>) -> Self {
        Self { vector, datagrams: Vec::from_iter(peer.last_sent()) }
    }

    /// Begins an assertion about the requirement of the vector.
    fn expect(&self, expected: &str) -> Expectation<'_> {
        let Vector { id, fault, requirements, .. } = self.vector;
        let expected = format!("{expected} (vector {id}: a node that {fault})");
        expect(&requirements[0], expected).showing(&self.datagrams)
    }

    fn check_entry(
        &self,
        key: &str,
        held: Option<Value>,
        wanted: Option<Value>,
    ) -> Result<(), CaseError> {
        let (held, wanted) = (json!(held), json!(wanted));
        self.expect(&format!("for the key {key:?} the entry {wanted}"))
            .that(json_equal(&held, &wanted), held.to_string())
    }

    /// Returns the answer to the probe that followed the vector.
    fn check_node_answers(
        &self,
        peer: &UdpPeer,
        ping_id: &str,
    ) -> Result<ReceivedDatagram, CaseError> {
        self.expect("a node that answers the next probe after this datagram")
            .some(peer.answer(ping_id).ok(), "no answer")
    }
}

impl SentVector<'_, Decode> {
    /// Compares what the vector expects with what the node did. `has_effect` says whether a valid
    /// datagram of this kind has the effect.
    fn check_effect(&self, has_effect: bool, is_seen: bool, effect: &str) -> Result<(), CaseError> {
        let wanted = &self.vector.data.expect;
        // A decoder accepts every cluster, but the node accepts only its own.
        let is_accepted = !wanted["message"].is_null() && wanted["message"]["cluster"] == "";
        let reason = wanted["reason"].as_str().unwrap_or("cluster.mismatch");
        let expected = match (is_accepted, has_effect) {
            (true, true) => format!("a {effect}, because the datagram is valid"),
            (true, false) => format!("no {effect}, because the datagram does not ask for one"),
            (false, _) => format!("no {effect}, because the datagram is rejected with {reason}"),
        };
        let actual = format!("{} {effect}", if is_seen { "a" } else { "no" });
        self.expect(&expected).that(is_seen == (is_accepted && has_effect), actual)
    }
}

/// A SYNC response with another entry, which shows whether it was accepted.
fn response_with_entry(datagram: &[u8], key: &str) -> Option<Vec<u8>> {
    let text = std::str::from_utf8(datagram).ok()?;
    let is_response = text.contains("\"type\":\"SYNC\"") && !text.contains("\"digests\":");
    let (head, data) = text.split_once("\"data\":{").filter(|_| is_response)?;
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
