//! The golden vectors, sent to a node: all that decode datagrams, and those that merge entries.
//!
//! Most vectors are probes, so an answer shows whether the node accepted them. Many vectors have the
//! same `pingId`, so each vector of a batch comes from a socket of its own, which identifies the
//! answer. A PING follows each vector, so that a silent node does not pass.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Map, Value, json};

use crate::cases::udp::shared::entries::expected_entry;
use crate::cases::udp::shared::sync;
use crate::cases::udp::shared::timing::HOUR;
use crate::cases::{Case, Level, OVER_UDP, declare};
use crate::checks::{Expectation, expect};
use crate::implementation::NodeSettings;
use crate::oracle::sealed::{self, OVERHEAD};
use crate::oracle::{self, Decoded, json_equal};
use crate::spec::fixtures::{Decode, Merge, Vector, load};
use crate::spec::message::{entry, wall_ms};
use crate::spec::requirements::{self, Requirement, RequirementId};
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::{CaseError, LoggedDatagram, Violation};

/// Address and time of the peer `p1` in all vectors.
const HOME: &str = "127.0.0.1:9001";
const TIME: u64 = 1_760_000_000_000;
/// The longest datagram of UDP over IPv4, in bytes.
const MAX_UDP_PAYLOAD: usize = 65_507;
/// Requirements about rejection reasons and the `decode` command, which a peer cannot observe.
const NOT_VISIBLE: [&str; 2] = ["MGP1-ERR-001", "MGP1-ERR-005"];

/// One case for each requirement that has vectors, and one for what follows a rejected vector.
pub(crate) fn cases() -> Vec<Case> {
    let (decode, merge) = (load::<Decode>().0, load::<Merge>().0);
    let mut cases = Vec::from_iter(visible_rules().filter_map(|rule| {
        let vectors = Vectors::of(rule, &decode, &merge);
        let count = vectors.decode.len() + vectors.merge.len();
        let fault = format!("decides differently about one of {count} golden vectors");
        (count > 0).then(|| vectors.into_case(&format!("{}/datagrams", rule.id), &fault, rule))
    }));
    cases.push(next_datagram(decode));
    cases
}

/// Returns a case for each vector that [`cases`] send, which sends only that vector.
pub(crate) fn single_vectors() -> Vec<Case> {
    let (decode, merge) = (load::<Decode>().0, load::<Merge>().0);
    let mut cases = Vec::new();
    for rule in visible_rules() {
        let all = Vectors::of(rule, &decode, &merge);
        let mut add = |id: &str, fault: &str, decode, merge| {
            cases.push(Vectors { decode, merge }.into_case(
                &format!("{id}{OVER_UDP}"),
                fault,
                rule,
            ));
        };
        all.decode.iter().for_each(|it| add(&it.id, &it.fault, vec![it.clone()], Vec::new()));
        all.merge.iter().for_each(|it| add(&it.id, &it.fault, Vec::new(), vec![it.clone()]));
    }
    cases
}

fn visible_rules() -> impl Iterator<Item = &'static Requirement> {
    requirements::all().iter().filter(|rule| !NOT_VISIBLE.contains(&rule.id.as_str()))
}

/// The other cases repeat a probe that gets no answer, so they forgive the loss of one datagram.
fn next_datagram(mut vectors: Vec<Vector<Decode>>) -> Case {
    let mut reasons = BTreeSet::new();
    vectors.retain(|Vector { data, .. }| {
        let Some(reason) = data.expect["reason"].as_str() else { return false };
        data.keys.is_none()
            && data.datagram.len() + OVERHEAD <= MAX_UDP_PAYLOAD
            && (reason.starts_with("inflate.") || reasons.insert(reason.to_owned()))
    });
    let case = declare(
        "MGP1-ERR-004/next-datagram",
        "does not reset its inflater or its parser after a rejected datagram",
    );
    case.conditional().over_udp(move |harness| {
        // A datagram of another case would meet the stale state first.
        let peer = harness.join_member("next", &*harness.start_node(NodeSettings::patient())?)?;
        let is_answered = || {
            let (id, seen) = (format!("{NEXT_PREFIX}{}", later()), peer.received_count());
            let ping = peer.build_message("PING", json!({"pingId": id})).to_string();
            peer.send_bytes(&oracle::frame::deflate(ping.as_bytes(), 6));
            peer.wait_since(seen, |it| it.get("data/pingId") == &*id).is_some()
        };
        expect("MGP1-FRM-009", "an answer to a compressed PING").that(is_answered(), "none")?;
        for (index, Vector { id, data, .. }) in vectors.iter().enumerate() {
            let (rejected, is_answered) = harness.in_any_order(|| {
                peer.send_bytes(&data.datagram);
                (peer.last_sent(), is_answered())
            });
            expect(
                "MGP1-ERR-004",
                format!("an answer to the compressed PING right after the vector {id}"),
            )
            .showing(&rejected)
            .showing(&peer.last_sent())
            .that(is_answered, "none")?;
            if has_answered_vector(&peer, 0) {
                // A concurrent node may have answered an earlier vector late.
                return vectors[..=index].iter().rev().try_for_each(|it| check_rejected(&peer, it));
            }
        }
        Ok(())
    })
}

/// The start of the `pingId` of each PING that follows a vector in [`next_datagram`].
const NEXT_PREFIX: &str = "next-";

fn has_answered_vector(peer: &UdpPeer, seen: usize) -> bool {
    peer.received_since(seen).iter().any(|it| {
        it.answers_handmade_probe()
            && it.get("data/pingId").as_str().is_some_and(|id| !id.starts_with(NEXT_PREFIX))
    })
}

/// Sends an invalid vector alone, and blames an answer on the rule that the vector breaks. The
/// traffic checker cannot read the vector's `pingId`, so it sees only a PONG without a probe.
fn check_rejected(peer: &UdpPeer, vector: &Vector<Decode>) -> Result<(), CaseError> {
    peer.wait_until_handled();
    let seen = peer.received_count();
    peer.send_bytes(&vector.data.datagram);
    let sent = SentVector::by(peer, vector);
    sent.check_node_answers(peer, "PING")?;
    peer.wait_until_handled();
    match sent.check_effect(true, has_answered_vector(peer, seen), "PONG") {
        Err(CaseError::Violated(cause)) => {
            Err(Violation { symptom: Some(RequirementId::new("MGP1-LIV-001")), ..*cause }.into())
        }
        result => result,
    }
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

/// The vectors that one case sends.
struct Vectors {
    decode: Vec<Vector<Decode>>,
    merge: Vec<Vector<Merge>>,
}

impl Vectors {
    /// Selects the vectors of a requirement that need no special settings.
    fn of(rule: &Requirement, decode: &[Vector<Decode>], merge: &[Vector<Merge>]) -> Self {
        let decode = decode.iter().filter(|it| it.requirements[0] == rule.id);
        let merge = merge.iter().filter(|it| it.requirements[0] == rule.id);
        Self {
            decode: decode.filter(|it| it.data.keys.is_none()).cloned().collect(),
            merge: merge.filter(|it| it.data.config.is_empty()).cloned().collect(),
        }
    }

    fn into_case(self, id: &str, fault: &str, rule: &Requirement) -> Case {
        declare(id, fault).at_level(level(rule)).over_udp(move |harness| {
            let node = vectors_node(harness)?;
            // These cases use the same keys.
            let _exclusive = node.exclusive();
            let mut run = VectorRun { harness, failures: Vec::new(), has_lost_node: false };
            run.send_all(&self.decode, |sender, vector| sender.decode(vector))?;
            run.send_all(&self.merge, |sender, vector| Ok(Box::new(|| sender.merge(vector))))?;
            run.finish()
        })
    }
}

fn vectors_node(harness: &UdpHarness<'_>) -> Result<Arc<Node>, CaseError> {
    harness.shared_node_with("vectors", NodeSettings::default())
}

/// Vectors that are sent without waiting for answers in between.
const BATCH: usize = 6;
/// How many further failing vectors a failure names. The case ends there, because each
/// failure can take a timeout.
const MAX_NAMED: usize = 20;

/// What remains to be done once a vector was sent.
type LaterCheck<'a> = Box<dyn FnOnce() -> Result<(), CaseError> + 'a>;

type SendVector<D> =
    for<'t> fn(&'t VectorSender<'_>, &'t Vector<D>) -> Result<LaterCheck<'t>, CaseError>;

/// Sends the vectors of one case, and collects those that fail.
struct VectorRun<'a> {
    harness: &'a UdpHarness<'a>,
    /// The id of each vector that has failed, with its violation.
    failures: Vec<(String, Box<Violation>)>,
    /// Whether a failing vector has made the node crash or hang.
    has_lost_node: bool,
}

impl VectorRun<'_> {
    /// Sends the vectors in batches until one fails. A node can lose datagrams of a batch, so only
    /// the failure of a vector that is sent alone counts.
    fn send_all<D>(&mut self, vectors: &[Vector<D>], send: SendVector<D>) -> Result<(), CaseError> {
        let mut senders = Vec::new();
        for batch in vectors.chunks(BATCH) {
            if self.harness.is_retry() || !self.failures.is_empty() {
                self.send_each_alone(batch, send)?;
                continue;
            }
            while senders.len() < batch.len() {
                senders.push(VectorSender::join(self.harness, Reads::UntilDeadline)?);
            }
            let Err(error) = send_batch(&senders, batch, send) else { continue };
            senders[0].node.kill_if_hung(self.harness.timeout());
            self.send_each_alone(batch, send)?;
            if self.failures.is_empty() {
                return Err(CaseError::disturbed(format!(
                    "a batch of vectors without loss ({error})"
                )));
            }
        }
        Ok(())
    }

    /// Gives each vector a new peer, so that a failure cannot come from an earlier vector.
    fn send_each_alone<D>(
        &mut self,
        vectors: &[Vector<D>],
        send: SendVector<D>,
    ) -> Result<(), CaseError> {
        for vector in vectors {
            if self.has_lost_node || self.failures.len() > MAX_NAMED {
                break;
            }
            let reads = if self.failures.is_empty() { Reads::UntilDeadline } else { Reads::Once };
            let sender = VectorSender::join(self.harness, reads)?;
            match send(&sender, vector).and_then(|check| check()) {
                Err(CaseError::Violated(violation)) => {
                    self.failures.push((vector.id.clone(), violation));
                    sender.node.kill_if_hung(self.harness.timeout());
                    self.has_lost_node = !sender.node.process().is_running();
                }
                result => result?,
            }
        }
        Ok(())
    }

    /// Returns the first violation, with the names of the other failing vectors.
    fn finish(self) -> Result<(), CaseError> {
        let mut failures = self.failures.into_iter();
        let Some((_, mut first)) = failures.next() else { return Ok(()) };
        let count = failures.len();
        let names = Vec::from_iter(failures.map(|(id, _)| id)).join(", ");
        first.actual += &match count {
            0 => String::new(),
            1 => format!("; 1 more vector fails: {names}"),
            2..MAX_NAMED => format!("; {count} more vectors fail: {names}"),
            _ => format!("; at least {count} more vectors fail: {names}"),
        };
        Err(CaseError::Violated(first))
    }
}

fn send_batch<D>(
    senders: &[VectorSender<'_>],
    batch: &[Vector<D>],
    send: SendVector<D>,
) -> Result<(), CaseError> {
    let sent = senders.iter().zip(batch).map(|(sender, vector)| send(sender, vector));
    let checks: Vec<_> = senders[0].harness.in_any_order(|| sent.collect::<Result<_, _>>())?;
    checks.into_iter().try_for_each(|check| check())
}

/// How long a sender looks for an effect that is missing.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reads {
    UntilDeadline,
    /// The case has failed already, and a deadline for each further vector could add up to minutes.
    Once,
}

/// Sends vectors as the peer `p1`, which is a member.
struct VectorSender<'a> {
    harness: &'a UdpHarness<'a>,
    node: Arc<Node>,
    member: UdpPeer,
    reads: Reads,
}

impl<'a> VectorSender<'a> {
    fn join(harness: &'a UdpHarness<'a>, reads: Reads) -> Result<Self, CaseError> {
        let node = vectors_node(harness)?;
        let member = harness.peer("p1", node.address)?;
        member.configure(|behaviour| behaviour.updated = TIME);
        harness.join(&member)?;
        Ok(Self { harness, node, member, reads })
    }

    /// Returns whether the last input has an effect, which `is_expected` says that it must have.
    fn has_effect(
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
    fn read_entry(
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
        peer.configure(|behaviour| behaviour.updated = TIME);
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
        // The vectors share their keys, so their entries cannot be sent in a batch.
        Ok(Box::new(move || answer().and_then(|()| self.entries(vector, place))))
    }

    /// A probe is answered unless it is rejected.
    fn probe<'t>(&'t self, vector: &'t Vector<Decode>) -> Result<LaterCheck<'t>, CaseError> {
        let seen = self.member.received_count();
        self.member.send_bytes(&vector.data.datagram);
        let sent = SentVector::by(&self.member, vector);
        Ok(Box::new(move || {
            sent.check_node_answers(&self.member, "PING")?;
            let is_probe = !vector.data.expect["message"]["data"]["pingId"].is_null();
            let is_answered = self.has_effect(is_probe && sent.is_accepted(), || {
                let received = self.member.received_since(seen);
                Ok(received.iter().any(ReceivedDatagram::answers_handmade_probe))
            })?;
            sent.check_effect(is_probe, is_answered, "PONG")
        }))
    }

    /// A valid PONG makes its sender a member. An invalid PONG must leave the probe open.
    fn pong<'t>(&'t self, vector: &'t Vector<Decode>) -> Result<LaterCheck<'t>, CaseError> {
        let peer = self.new_peer()?;
        peer.stop_answering();
        peer.send("PING", json!({"pingId": "q"}));
        Ok(Box::new(move || {
            let ping = peer.wait_for(ReceivedDatagram::is_probe);
            let ping = expect("MGP1-LIV-005", "a PING to a new sender after its PING")
                .some(ping, "no probe")?;
            let id = ping.get("data/pingId");
            let named = format!("\"pingId\":{id}");
            let bytes = replace(&vector.data.datagram, "\"pingId\":\"q\"", &named);
            peer.send_bytes(&replace(&bytes, HOME, &peer.address().to_string()));
            let sent = SentVector::by(&peer, vector);
            let is_member = self.has_effect(sent.is_accepted(), || peer.ask_if_member())?;
            sent.check_effect(true, is_member, "new member")?;
            if vector.data.expect["verdict"] == "rejected" {
                peer.send("PONG", json!({"pingId": id, "heartbeats": {}}));
                sent.expect("a new member after a valid PONG that follows the invalid one")
                    .that(self.has_effect(true, || peer.ask_if_member())?, "no member")?;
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
        let message = &vector.data.expect["message"];
        let is_leave = message["type"] == "MEMBERSHIP";
        if is_leave {
            // An answer that the node handles after this message would verify the peer again.
            peer.wait_until_handled();
        }
        let own = peer.address().to_string();
        let (key, datagram) = (format!("in-sync-{}", later()), &vector.data.datagram);
        let response = response_with_entry(datagram, &key);
        peer.send_bytes(&replace(&response.unwrap_or_else(|| datagram.clone()), HOME, &own));
        let sent = SentVector::by(&peer, vector);
        Ok(Box::new(move || {
            sent.check_node_answers(&peer, "GOSSIP")?;
            if is_leave {
                let expected = "a member that has to answer again after its MEMBERSHIP message";
                let is_unverified = self.has_effect(true, || Ok(!peer.ask_if_member()?))?;
                return expect("MGP1-LIV-010", expected)
                    .showing(&sent.datagrams)
                    .that(is_unverified, "`heartbeats` in the next answer to it");
            }
            let is_request = !message["data"]["digests"].is_null();
            let has_response = self.has_effect(is_request && sent.is_accepted(), || {
                let is_response =
                    |it: &ReceivedDatagram| it.kind() == "SYNC" && !sync::is_request(it);
                Ok(peer.all_received().iter().any(is_response))
            })?;
            // A node that sends no requests gets no responses in practice, so it may lack the entry.
            if self.member.fetch_entry(&key)?.is_some() {
                return sent.check_effect(true, true, "new entry of this SYNC response");
            }
            sent.check_effect(is_request, has_response, "SYNC response")
        }))
    }

    /// The valid entries of a member replace older ones. The others have no effect.
    fn entries(&self, vector: &Vector<Decode>, place: usize) -> Result<(), CaseError> {
        let (head, tail) = vector.data.datagram.split_at(place);
        let mut datagram = replace(head, HOME, &self.member.address().to_string());
        datagram.extend(replace(tail, &TIME.to_string(), &later().to_string()));
        let (data, skipped) = match oracle::decode(&datagram) {
            Decoded::Accepted { mut message, skipped } => (message["data"].take(), skipped),
            Decoded::Rejected { .. } => (json!({}), Vec::new()),
        };
        let entries = &data["localData"];
        let names = skipped.iter().filter_map(|item| item["name"].as_str());
        let keys =
            entries.as_object().into_iter().flat_map(Map::keys).map(String::as_str).chain(names);
        let mut changes = Vec::new();
        for key in keys.filter(|key| (1..=256).contains(&key.len())) {
            let before = self.member.fetch_entry(key)?;
            changes.push((key, expected_entry(key, before.clone(), &entries[key]), before));
        }
        // Only reading an unchanged key waits for the whole datagram to settle.
        changes.sort_by_key(|(_, wanted, before)| wanted != before);

        let seen = self.member.received_count();
        self.member.send_bytes(&datagram);
        let sent = SentVector::by(&self.member, vector);
        self.harness.in_any_order(|| sent.check_node_answers(&self.member, "PING"))?;
        if !data["pingId"].is_null() {
            // The next vector from this socket must not get the credit for this answer.
            self.member.wait_since(seen, ReceivedDatagram::answers_handmade_probe);
        }
        for (key, wanted, before) in changes {
            match sent.check_entry(key, self.read_entry(key, &before, &wanted)?, wanted) {
                Err(CaseError::Violated(symptom)) if before.is_some() => {
                    // The vectors share their keys, so a newer entry has to replace an older one.
                    return Err(Violation { may_be_symptom: true, ..*symptom }.into());
                }
                result => result?,
            }
        }
        Ok(())
    }

    /// The entries of a merge vector, in their order and backwards, each time with new keys.
    fn merge(&self, vector: &Vector<Merge>) -> Result<(), CaseError> {
        let forward = &vector.data.local_data;
        let (suffixes, now) = ([later(), later()], wall_ms());
        let (mut expected, mut gossips) = (BTreeMap::new(), Vec::new());
        for step in forward.iter().zip(forward.iter().rev()) {
            // The two orders have different keys, so they do not wait for each other.
            self.member.wait_until_handled();
            for (entries, suffix) in <[_; 2]>::from(step).into_iter().zip(suffixes) {
                let mut sent = Map::new();
                for (key, entry) in entries.as_object().into_iter().flatten() {
                    let mut entry = entry.clone();
                    if let Some(time) = entry["timestamp"].as_u64().filter(|time| *time > TIME / 2)
                    {
                        entry["timestamp"] = json!(now + time - vector.data.wall);
                    }
                    let key = if key.is_empty() { key.clone() } else { format!("{key}-{suffix}") };
                    let held = expected.remove(&key).flatten();
                    expected.insert(key.clone(), expected_entry(&key, held, &entry));
                    sent.insert(key, entry);
                }
                self.harness.in_any_order(|| self.member.send_entries(Value::Object(sent)));
                gossips.extend(SentVector::by(&self.member, vector).datagrams);
            }
        }
        self.member.wait_until_handled();
        for (key, wanted) in expected.into_iter().filter(|(key, _)| !key.is_empty()) {
            let has_key = |gossip: &&LoggedDatagram| {
                let decoded = oracle::decode(&sealed::readable(&gossip.bytes));
                decoded.message().is_some_and(|it| it["data"]["localData"].get(&key).is_some())
            };
            let datagrams = gossips.iter().filter(has_key).cloned().collect();
            let held = self.read_entry(&key, &None, &wanted)?;
            SentVector { vector, datagrams }.check_entry(&key, held, wanted)?;
        }
        Ok(())
    }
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
        let (held, wanted) = (json!(held), json!(wanted));
        self.expect(&format!("for the key {key:?} the entry {wanted}"))
            .that(json_equal(&held, &wanted), held.to_string())
    }

    fn check_node_answers(&self, peer: &UdpPeer, kind: &str) -> Result<(), CaseError> {
        self.expect("a node that answers the next probe after this datagram")
            .that(peer.probe_and_wait(kind, json!({})).is_ok(), "no answer")
    }
}

impl SentVector<'_, Decode> {
    /// A decoder accepts every cluster, but the node accepts only its own.
    fn is_accepted(&self) -> bool {
        self.vector.data.expect["message"]["cluster"] == ""
    }

    /// Compares what the vector expects with what the node did. `has_effect` says whether a valid
    /// datagram of this kind has the effect.
    fn check_effect(&self, has_effect: bool, is_seen: bool, effect: &str) -> Result<(), CaseError> {
        let is_accepted = self.is_accepted();
        let reason = self.vector.data.expect["reason"].as_str().unwrap_or("cluster.mismatch");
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
