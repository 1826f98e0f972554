//! Checks the conversation of one node: what it sends must fit what it received.
//!
//! A check that calls its violation [proven](Violation::proven) must not depend on
//! the order in which the node handles its datagrams, or in which several peers read them.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::RangeInclusive;

use serde_json::Value;

use super::answers::{Answer, ReceivedProbes};
use super::application::{Application, OwnActivity};
use super::broadcast_pacing::BroadcastPacing;
use super::datagram::{Judged, Sender, check_datagram};
use super::duplicates::Duplicates;
use super::legacy_traffic::LegacyTraffic;
use super::ping_ids::PingIds;
use super::probe_times::{ProbeTimes, ports_of_host};
use super::store::path;
use super::{Decoded, Extensions, Key, Message, MessageKind, decode, sealed};
use crate::model::history::History;
use crate::verdict::Violation;

/// The conversation of one node. Times are monotonic, in milliseconds.
///
/// Pass each datagram to [`Self::received`] or [`Self::sent`], and call [`Self::settled`] whenever
/// the node must have answered all probes so far.
#[derive(Debug, Clone, Default)]
pub struct TrafficChecker {
    sender: Sender,
    seeds: BTreeSet<SocketAddr>,
    legacy: LegacyTraffic,
    has_left: bool,
    /// Whether the checker knows every datagram since the node's start. Otherwise it reports only
    /// what no unknown datagram can explain.
    is_complete: bool,
    /// Whether the node got a datagram that was wrong only in the time of its seal. The node may
    /// have handled that datagram when the time was right, so the conversation proves nothing
    /// anymore.
    has_untimely_input: bool,
    received_probes: ReceivedProbes,
    /// The source and `pingId` of each message that the node must reject, with the requirement.
    rejected: BTreeMap<(SocketAddr, String), &'static str>,
    /// The `pingId`s of probes that had a `run` and came from another source than their `address`,
    /// each with that source and with that `address`.
    through_nat: BTreeSet<(String, String)>,
    /// The destinations of the node's own probes, by `pingId`.
    probes: BTreeMap<String, SocketAddr>,
    probe_times: ProbeTimes,
    /// Addresses that answered a probe. Only these can be members.
    answered: BTreeSet<SocketAddr>,
    /// Present if the interval between broadcasts is checked.
    broadcast_pacing: Option<BroadcastPacing>,
    /// The prefixes that SYNC responses named in `more`, each after the response's sender.
    named_prefixes: BTreeSet<(SocketAddr, String)>,
    history: Option<History>,
    ping_ids: PingIds,
    /// The application around a node program. Without one, `updated` and the metadata are fixed.
    application: Option<Application>,
    /// Present if the suite has not started the node, and may reach it over a real network.
    duplicates: Option<Duplicates>,
}

impl TrafficChecker {
    /// The conversation of a node that starts now.
    pub fn new(
        sender: Sender,
        seeds: impl IntoIterator<Item = SocketAddr>,
        gossip_interval: u64,
    ) -> Self {
        let seeds = seeds.into_iter().collect();
        let probe_times = ProbeTimes::new(gossip_interval);
        Self { sender, seeds, probe_times, is_complete: true, ..Self::default() }
    }

    /// Sets whether the node also accepts version 0. By default, the node does not.
    #[must_use]
    pub fn with_legacy(mut self, is_accepted: bool) -> Self {
        self.legacy.is_accepted = is_accepted;
        self
    }

    /// Also checks the interval between the node's broadcasts (MGP1-DIS-004).
    #[must_use]
    pub fn with_broadcast_interval(self, interval: u64) -> Self {
        Self { broadcast_pacing: Some(BroadcastPacing::new(interval)), ..self }
    }

    /// Lets [`Self::check_history`] compare each datagram with all earlier ones.
    #[must_use]
    pub fn with_history(self, history: Option<History>) -> Self {
        Self { history, ..self }
    }

    /// Allows the node to write keys and to change its metadata of its own accord.
    #[must_use]
    pub fn with_application(self, application: Application) -> Self {
        Self { application: Some(application), ..self }
    }

    /// Allows for a node that is running already, and for a network that duplicates datagrams. The
    /// node's other members can let it broadcast early, so its pauses are not checked.
    #[must_use]
    pub fn for_running_node(self) -> Self {
        Self { duplicates: Some(Duplicates::default()), broadcast_pacing: None, ..self }
    }

    /// Notes the answer to the PING with which the suite waited for the node's start.
    pub fn note_first_answer(&mut self, answer: &Value) {
        if let Some(application) = &mut self.application {
            application.note_first_answer(answer);
        }
    }

    /// Returns what the node has done of its own accord so far.
    pub fn own_activity(&self) -> OwnActivity {
        self.application.as_ref().map_or_default(Application::activity)
    }

    /// A part of the conversation of a running node, in which datagrams can be missing.
    pub fn of_part(sender: Sender, gossip_interval: u64) -> Self {
        Self { is_complete: false, ..Self::new(sender, [], gossip_interval) }
    }

    /// Notes that the node leaves. It may still send leave messages.
    pub fn leaves(&mut self) {
        self.has_left = true;
    }

    /// The key that the node seals with.
    pub fn key(&self) -> Option<Key> {
        self.sender.keyring.as_ref().map(|keyring| keyring.keys[0].clone())
    }

    /// Returns the reason for which a node with keys rejects a datagram without decoding it.
    pub fn reason_not_to_open(&self, datagram: &[u8], wall: u64) -> Option<&'static str> {
        self.sender.keyring.as_ref()?.open(datagram, wall).err()
    }

    /// Replaces the keys of the node.
    pub fn set_keys(&mut self, keys: Vec<Key>) {
        if let Some(keyring) = &mut self.sender.keyring {
            keyring.keys = keys;
        }
    }

    /// Replaces the keys of the node, and allows it to seal with any of them.
    pub fn allow_keys(&mut self, keys: Vec<Key>) {
        self.sender.seals_with_any_key = true;
        self.set_keys(keys);
    }

    /// Notes a datagram that the node received when its wall clock showed `wall`.
    pub fn received(&mut self, from: SocketAddr, datagram: &[u8], wall: u64) {
        if let Some(history) = &mut self.history
            && let Some(frame) = frame_of(datagram, &self.sender)
        {
            history.received(from, datagram, &frame, wall);
        }

        let frame = match &self.sender.keyring {
            Some(keyring) => keyring.open(datagram, wall),
            None => Ok(Cow::Borrowed(datagram)),
        };
        let Ok(frame) = frame else {
            self.has_untimely_input |= frame_of(datagram, &self.sender).is_some();
            return;
        };

        match self.legacy.decode(&frame) {
            Decoded::Accepted { message, .. } => {
                self.note_contents(&message, wall);
                self.note_nat(from, &message, &frame);
                self.received_message(from, &message);
            }
            Decoded::Rejected { reason } => self.legacy.note_rejection(from, reason),
        }
    }

    /// Notes which entries a received message has, and when they first arrived.
    fn note_contents(&mut self, message: &Message, wall: u64) {
        if let Some(application) = &mut self.application {
            application.received(message);
        }
        if let Some(pacing) = &mut self.broadcast_pacing {
            pacing.note_arrivals(message, wall);
        }
    }

    /// Notes a received message that may have come through NAT.
    fn note_nat(&mut self, from: SocketAddr, message: &Value, frame: &[u8]) {
        if let Some(id) = message["data"]["pingId"].as_str()
            && message["address"] != from.to_string()
            && Extensions::of_datagram(frame).run.is_some()
        {
            let address = message["address"].as_str().unwrap_or_default().to_owned();
            self.through_nat.extend([from.to_string(), address].map(|at| (id.to_owned(), at)));
        }
    }

    /// Notes a decoded datagram that the node received.
    pub fn received_message(&mut self, from: SocketAddr, message: &Message) {
        let ping_id = message["data"]["pingId"].as_str();
        let rejected_by = if message["protocolVersion"] == 0 {
            self.answered.insert(from);
            None
        } else if message["cluster"] != *self.sender.cluster {
            Some("MGP1-ENV-004")
        } else if self.sender.address.as_deref() == message["address"].as_str() {
            Some("MGP1-ENV-006")
        } else {
            None
        };

        if let Some(requirement) = rejected_by {
            if let Some(id) = ping_id {
                self.rejected.insert((from, id.to_owned()), requirement);
            }
            return;
        }

        match (message.kind, ping_id) {
            // The `pingId` proves the address, whatever the source is (MGP1-NET-002).
            (MessageKind::Pong, Some(id)) => {
                let probed = self.probes.get(id).filter(|to| message["address"] == to.to_string());
                self.answered.extend(probed);
            }
            (kind, _) if kind.is_sync() => self.note_named_prefixes(from, message),
            _ if self.has_left => {}
            (MessageKind::Ping, Some(_)) if message["protocolVersion"] == 0 => {
                self.legacy.note_ping(from, message);
            }
            (kind, Some(id)) if kind.is_probe() => self.received_probes.add(id, from, message),
            _ => {}
        }
    }

    /// Notes the prefixes for which a SYNC response invites further requests.
    fn note_named_prefixes(&mut self, from: SocketAddr, message: &Value) {
        let data = &message["data"];
        let prefix = data["prefix"].as_str().unwrap_or_default();
        let more = data["more"].as_str().unwrap_or_default();
        let address = message["address"].as_str().and_then(|text| text.parse().ok());
        let sender = address.unwrap_or(from);

        for digit in more.chars() {
            self.named_prefixes.insert((sender, format!("{prefix}{digit}")));
        }
    }

    /// Checks a datagram that the node sent at the time `at`. `wall` is the range in which the
    /// node's wall clock was then, if that is known.
    ///
    /// # Errors
    /// The first MUST that the datagram violates.
    pub fn sent(
        &mut self,
        to: SocketAddr,
        datagram: &[u8],
        at: u64,
        wall: Option<RangeInclusive<u64>>,
    ) -> Result<Judged, Violation> {
        if let Some(judged) = self.legacy.check_answer(to, datagram, self.sender.id.as_deref())? {
            return Ok(judged);
        }
        self.legacy.check_version(to, datagram)?;

        let judged = check_datagram(datagram, &self.sender, wall)
            .inspect_err(|_| self.note_faulty_probe(to, datagram))?;

        if let Some(duplicates) = &mut self.duplicates
            && duplicates.is_copy_of_probe(to, &judged.message)
        {
            return Ok(judged);
        }

        let identity = self.follow_identity(&judged.message);
        if let Err(mut violation) = self.check_conversation(to, &judged, at) {
            // A running node can have had inputs that the suite does not know: copies from the
            // network, or the datagrams of an earlier peer with the same address.
            if self.has_untimely_input || self.duplicates.is_some() {
                violation.doubt();
            }
            return Err(violation);
        }
        identity?;
        Ok(judged)
    }

    /// Follows the node's `updated` and metadata.
    fn follow_identity(&mut self, message: &Message) -> Result<(), Violation> {
        if let Some(application) = &mut self.application {
            return application.sent(message);
        }
        // The node's first message shows when it started.
        if self.sender.updated.is_none() {
            self.sender.updated = message["updated"].as_u64();
        }

        // Within the millisecond of `updated`, the metadata can change again without a new value.
        let is_settled = message["timestamp"] != message["updated"];
        if !self.is_complete && is_settled && message.kind.is_pong() {
            self.sender.metadata.get_or_insert_with(|| message["data"]["metadata"].clone());
        }
        Ok(())
    }

    /// Checks a datagram that a peer has read at `wall` against the node's history, if it has one.
    ///
    /// # Errors
    /// A MUST that the datagram violates. The evidence is dated by the wall clock.
    pub fn check_history(
        &mut self,
        to: SocketAddr,
        datagram: &[u8],
        wall: u64,
    ) -> Result<(), Violation> {
        let Some(history) = &mut self.history else { return Ok(()) };
        let Some(frame) = frame_of(datagram, &self.sender) else { return Ok(()) };
        history.sent(to, datagram, &frame, wall)
    }

    /// Checks a valid message against what the node has received and sent before.
    fn check_conversation(
        &mut self,
        to: SocketAddr,
        judged: &Judged,
        at: u64,
    ) -> Result<(), Violation> {
        let kind = judged.message.kind;
        let data = &judged.message["data"];
        self.check_destination(to, kind)?;
        self.check_prefix(to, kind, data)?;

        if kind.is_broadcast()
            && self.sender.keyring.is_none()
            && let Some(pacing) = &mut self.broadcast_pacing
        {
            pacing.check(at, &judged.message)?;
        }
        match (kind, data["pingId"].as_str()) {
            (MessageKind::Pong, Some(id)) => self.check_answer(to, id, data)?,
            (_, Some(id)) => self.check_probe(to, id, kind, at)?,
            _ => {}
        }
        Ok(())
    }

    /// Checks that the node may send this type of message to this address now.
    fn check_destination(&self, to: SocketAddr, kind: MessageKind) -> Result<(), Violation> {
        if self.has_left && !kind.is_leave() {
            let expected = "nothing after the leave messages";
            return Err(Violation::proven("MGP1-LIV-019", expected, format!("a {kind} to {to}")));
        }

        if !kind.is_ping() && !kind.is_pong() && self.is_complete && !self.answered.contains(&to) {
            let expected =
                format!("only PING and PONG to {to}, which has not answered a probe of this node");
            return Err(Violation::proven("MGP1-DIS-007", expected, format!("a {kind}")));
        }
        Ok(())
    }

    /// Checks the entries and the reason of a SYNC whose prefix is not empty.
    fn check_prefix(
        &self,
        to: SocketAddr,
        kind: MessageKind,
        data: &Value,
    ) -> Result<(), Violation> {
        let prefix = data["prefix"].as_str().unwrap_or_default();
        if prefix.is_empty() {
            return Ok(());
        }

        let mut keys = data["localData"].as_object().into_iter().flat_map(|entries| entries.keys());
        if let Some(key) = keys.find(|key| !path(key).starts_with(prefix)) {
            let expected = format!("entries below {prefix:?}");
            return Err(Violation::proven("MGP1-SYN-003", expected, format!("the key {key:?}")));
        }

        if kind.is_sync_request()
            && self.is_complete
            && !self.named_prefixes.contains(&(to, prefix.to_owned()))
        {
            let expected = "requests for the empty prefix, and for those that `more` named";
            return Err(Violation::proven("MGP1-SYN-001", expected, format!("one for {prefix:?}")));
        }
        Ok(())
    }

    /// Checks that all probes are answered. Call it after the node has handled a datagram.
    ///
    /// # Errors
    /// The first probe without an answer.
    pub fn settled(&mut self) -> Result<(), Violation> {
        // A node with a cluster name may reject version 0 (chapter 9).
        let legacy_ping = self.legacy.take_unanswered().filter(|_| self.sender.cluster.is_empty());
        let Some((from, probe)) = self.received_probes.take_unanswered().or(legacy_ping) else {
            return Ok(());
        };

        let rule = if probe["protocolVersion"] == 0 { "MGP1-LEG-005" } else { "MGP1-LIV-001" };
        let expected = format!("a PONG with the pingId {} to {from}", probe["data"]["pingId"]);
        Err(Violation::new(rule, expected, "none"))
    }

    /// A peer answers a probe even if it has read the probe too late for its `timestamp`. That peer
    /// is then a member, so what the node sends to it must not count as further violations.
    fn note_faulty_probe(&mut self, to: SocketAddr, datagram: &[u8]) {
        let decoded = decode(&sealed::readable(datagram));
        let probe = decoded.message().filter(|message| message.kind.is_probe());
        if let Some(id) = probe.and_then(|probe| probe["data"]["pingId"].as_str()) {
            self.probes.insert(id.to_owned(), to);
        }
    }

    /// Checks that a PONG answers a received probe, and has the right content for that probe.
    fn check_answer(&mut self, to: SocketAddr, id: &str, data: &Value) -> Result<(), Violation> {
        // A capture can show the destination after NAT has translated it.
        let is_through_nat =
            self.is_complete && self.through_nat.contains(&(id.to_owned(), to.to_string()));
        let is_to_member = self.answered.contains(&to) || !self.is_complete;
        let answer = Answer { to, data: data.clone(), is_to_member, is_through_nat };
        if let Some(result) = self.received_probes.answer(id, answer) {
            if let Some(duplicates) = &mut self.duplicates {
                duplicates.note_answer(to, id);
            }
            return result;
        }

        let rejected_by = self.rejected.get(&(to, id.to_owned())).copied();
        // A capture can lack the probe, or the second copy of a duplicated probe.
        if rejected_by.is_none() && !self.is_complete {
            return Ok(());
        }
        if rejected_by.is_none()
            && let Some(duplicates) = &mut self.duplicates
            && duplicates.explains_answer(to, id)
        {
            return Ok(());
        }

        let (requirement, expected) = match rejected_by {
            Some(requirement) => (requirement, "no answer to a message that must be rejected"),
            None if is_through_nat => {
                ("MGP1-NET-003", "one PONG without heartbeats, to the source of the probe")
            }
            None => (
                "MGP1-LIV-001",
                "one PONG for each probe that the node may accept, to its source, and no other PONG",
            ),
        };
        let actual = format!("a PONG with the pingId {id:?} to {to}");
        Err(Violation::proven(requirement, expected, actual))
    }

    /// Checks a probe's `pingId`, and the rate of probes to its address and its host.
    fn check_probe(
        &mut self,
        to: SocketAddr,
        id: &str,
        kind: MessageKind,
        at: u64,
    ) -> Result<(), Violation> {
        if self.probes.insert(id.to_owned(), to).is_some() {
            let expected = "a new pingId with 64 random bits in each probe";
            return Err(Violation::proven("MGP1-ENV-007", expected, format!("{id:?}")));
        }
        self.ping_ids.add(kind, id)?;
        self.probe_times.add(to, kind, at)?;

        let has_no_member = || self.answered.range(ports_of_host(to)).next().is_none();
        if self.is_complete && kind.is_ping() && !self.seeds.contains(&to) && has_no_member() {
            self.probe_times.check_host(to, at, &self.seeds)?;
        }
        Ok(())
    }
}

/// Removes a seal whatever its time, because the node can handle the datagram at any later time.
fn frame_of<'a>(datagram: &'a [u8], node: &Sender) -> Option<Cow<'a, [u8]>> {
    match &node.keyring {
        Some(keyring) => keyring.open(datagram, sealed::time(datagram)).ok(),
        None => Some(Cow::Borrowed(datagram)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::spec::message::{envelope, with};

    const NODE: u16 = 9000;
    const MEMBER: u16 = 9001;
    const STRANGER: u16 = 9002;

    fn address(port: u16) -> SocketAddr {
        ([127, 0, 0, 1], port).into()
    }

    fn message(kind: &str, sender: u16, data: Value) -> Value {
        envelope(kind, "n", address(sender), 1, 1, data)
    }

    fn receive(checker: &mut TrafficChecker, from: u16, message: &Value) {
        checker.received(address(from), message.to_string().as_bytes(), 1);
    }

    /// Returns the requirement that the message violates.
    fn send(checker: &mut TrafficChecker, to: u16, message: &Value) -> Option<&'static str> {
        let result = checker.sent(address(to), message.to_string().as_bytes(), 1, None);
        result.err().map(|violation| violation.requirement.as_str())
    }

    fn node_with_a_member() -> TrafficChecker {
        let mut checker = TrafficChecker::new(Sender::default(), [], 1_000).with_legacy(true);
        let data = json!({"pingId": "first-question"});
        assert_eq!(send(&mut checker, MEMBER, &message("PING", NODE, data.clone())), None);
        receive(&mut checker, MEMBER, &message("PONG", MEMBER, data));
        checker
    }

    /// A GOSSIP in the member's name. Null leaves the heartbeats out.
    fn gossip(heartbeats: Value) -> Value {
        message("GOSSIP", MEMBER, json!({"pingId": "q", "heartbeats": heartbeats}))
    }

    /// The node's answer to [`gossip`].
    fn pong(heartbeats: Value) -> Value {
        message("PONG", NODE, json!({"pingId": "q", "heartbeats": heartbeats}))
    }

    /// Checks that the answers pass in both orders, whichever probe came first, and only once.
    fn assert_any_order(probes: [(u16, Value); 2], answers: [(u16, Value); 2]) {
        for (first_probe, first_answer) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
            let mut checker = node_with_a_member();
            for (from, probe) in [&probes[first_probe], &probes[1 - first_probe]] {
                receive(&mut checker, *from, probe);
            }
            for (to, answer) in [&answers[first_answer], &answers[1 - first_answer]] {
                assert_eq!(send(&mut checker, *to, answer), None, "{first_probe} {first_answer}");
            }

            assert_eq!(checker.clone().settled(), Ok(()));
            let (to, repeated) = &answers[0];
            assert!(send(&mut checker, *to, repeated).is_some());
        }
    }

    #[test]
    fn the_probe_of_a_member_may_overtake_a_forged_copy() {
        assert_any_order(
            [(STRANGER, gossip(Value::Null)), (MEMBER, gossip(Value::Null))],
            [(STRANGER, pong(Value::Null)), (MEMBER, pong(json!({})))],
        );
    }

    #[test]
    fn a_member_may_get_the_long_answer_for_its_probe_through_nat_and_a_short_one_for_its_own() {
        let through_nat = with(gossip(Value::Null), "run", json!("run-of-the-member"));
        assert_any_order(
            [(STRANGER, through_nat), (MEMBER, gossip(Value::Null))],
            [(MEMBER, pong(json!({}))), (MEMBER, pong(Value::Null))],
        );
    }

    #[test]
    fn probes_that_differ_only_in_their_heartbeats_may_be_answered_in_any_order() {
        assert_any_order(
            [(MEMBER, gossip(json!({"127.0.0.1:7": 1}))), (MEMBER, gossip(json!({})))],
            [(MEMBER, pong(json!({}))), (MEMBER, pong(json!({"127.0.0.1:7": 2})))],
        );
    }

    #[test]
    fn two_long_answers_need_two_gossips() {
        let mut checker = node_with_a_member();
        receive(&mut checker, MEMBER, &gossip(Value::Null));
        receive(&mut checker, MEMBER, &message("PING", MEMBER, json!({"pingId": "q"})));

        assert_eq!(send(&mut checker, MEMBER, &pong(json!({}))), None);
        assert_eq!(send(&mut checker, MEMBER, &pong(json!({}))), Some("MGP1-LIV-002"));
    }

    #[test]
    fn the_answer_to_a_ping_may_have_an_empty_local_data_but_no_heartbeats_field() {
        let entries = json!({"k": crate::spec::message::entry(json!(1), 1, "n")});
        for (name, value, violated) in [
            ("localData", json!({}), None),
            ("localData", entries, Some("MGP1-LIV-002")),
            ("heartbeats", json!({}), Some("MGP1-LIV-002")),
        ] {
            let mut checker = node_with_a_member();
            receive(&mut checker, MEMBER, &message("PING", MEMBER, json!({"pingId": "q"})));

            let answer = message("PONG", NODE, json!({"pingId": "q", name: value}));
            assert_eq!(send(&mut checker, MEMBER, &answer), violated, "{answer}");
        }
    }

    #[test]
    fn the_network_of_a_running_node_may_duplicate_some_answers_but_not_all() {
        // The network duplicates one answer in `every`.
        let first_violation = |every: usize| {
            let mut checker = node_with_a_member().for_running_node();
            (0..40).find_map(|number| {
                let data = json!({"pingId": number.to_string()});
                receive(&mut checker, MEMBER, &message("PING", MEMBER, data.clone()));
                let answer = message("PONG", NODE, data).to_string();
                let copies = if number % every == 0 { 2 } else { 1 };
                (0..copies)
                    .find_map(|_| checker.sent(address(MEMBER), answer.as_bytes(), 1, None).err())
            })
        };

        assert_eq!(first_violation(4), None);
        assert!(!first_violation(1).unwrap().is_certain());
    }

    #[test]
    fn a_copy_of_a_running_nodes_probe_is_no_reused_ping_id() {
        let mut checker = node_with_a_member().for_running_node();
        let probe = message("GOSSIP", NODE, json!({"pingId": "second-question"}));
        let later = with(probe.clone(), "timestamp", json!(2));

        assert_eq!(send(&mut checker, MEMBER, &probe), None, "the probe");
        assert_eq!(send(&mut checker, MEMBER, &probe), None, "its copy");
        assert_eq!(send(&mut checker, MEMBER, &later), Some("MGP1-ENV-007"));
    }

    /// A message of version 0, in the Java dialect.
    fn legacy(kind: &str, id: &str) -> Value {
        json!({"type": kind, "senderId": "n", "messageId": "m", "timestamp": 1, "data": {"pingId": id}})
    }

    #[test]
    fn pings_of_version_0_may_be_answered_in_any_order() {
        assert_any_order(
            [(STRANGER, legacy("PING", "a")), (STRANGER, legacy("PING", "b"))],
            [(STRANGER, legacy("PONG", "a")), (STRANGER, legacy("PONG", "b"))],
        );
        assert_any_order(
            [(MEMBER, legacy("PING", "a")), (MEMBER, gossip(Value::Null))],
            [(MEMBER, legacy("PONG", "a")), (MEMBER, pong(json!({})))],
        );
    }

    #[test]
    fn an_unexpected_answer_of_version_0_violates_the_legacy_profile() {
        for (kind, violated) in [("ping", "MGP1-LEG-002"), ("GOSSIP", "MGP1-LEG-006")] {
            let mut checker = node_with_a_member();
            receive(&mut checker, STRANGER, &legacy(kind, "q"));
            assert_eq!(send(&mut checker, STRANGER, &legacy("PONG", "q")), Some(violated));
        }
    }

    #[test]
    fn an_answer_of_version_0_violates_the_version_check_unless_the_node_is_a_bridge() {
        let mut checker = TrafficChecker::new(Sender::default(), [], 1_000);
        assert_eq!(send(&mut checker, STRANGER, &legacy("PONG", "q")), Some("MGP1-ENV-001"));
        receive(&mut checker, STRANGER, &legacy("PING", "q"));
        assert_eq!(send(&mut checker, STRANGER, &legacy("PONG", "q")), Some("MGP1-ENV-003"));
    }

    #[test]
    fn a_ping_of_version_0_must_not_be_answered_in_version_1() {
        let mut checker = node_with_a_member();
        receive(&mut checker, STRANGER, &legacy("PING", "q"));
        assert_eq!(send(&mut checker, STRANGER, &pong(Value::Null)), Some("MGP1-LEG-005"));
    }

    #[test]
    fn a_probe_that_a_peer_reads_late_causes_no_certain_violation() {
        let mut checker = TrafficChecker::new(Sender::default(), [], 1_000);
        let data = json!({"pingId": "first-question"});
        let ping = message("PING", NODE, data.clone()).to_string();
        let late = checker.sent(address(MEMBER), ping.as_bytes(), 1, Some(20_000..=30_000));
        assert!(!late.unwrap_err().is_certain());

        receive(&mut checker, MEMBER, &message("PONG", MEMBER, data));
        assert_eq!(send(&mut checker, MEMBER, &message("GOSSIP", NODE, json!({}))), None);
    }

    #[test]
    fn each_twelve_received_broadcast_datagrams_excuse_one_early_broadcast() {
        for (received, excused) in [(11, 0), (12, 1), (23, 1), (24, 2)] {
            let mut checker = node_with_a_member().with_broadcast_interval(10);
            for _ in 4..received {
                receive(&mut checker, MEMBER, &message("GOSSIP", MEMBER, json!({})));
            }
            let data = |at: u64| {
                let entry = json!({"sourceNode": "n", "timestamp": 1, "value": 1});
                json!({"localData": {at.to_string(): entry}})
            };
            let times = [100, 102, 104, 106];
            for at in times {
                let broadcast = message("GOSSIP", MEMBER, data(at)).to_string();
                checker.received(address(MEMBER), broadcast.as_bytes(), at);
            }

            let violation = times.into_iter().enumerate().find_map(|(index, at)| {
                let relay = message("GOSSIP", NODE, data(at)).to_string();
                let result = checker.sent(address(MEMBER), relay.as_bytes(), at, None);
                Some((index, result.err()?.requirement.as_str()))
            });
            assert_eq!(violation, Some((1 + excused, "MGP1-DIS-004")), "{received} datagrams");
        }
    }

    #[test]
    fn a_message_without_a_sender_id_is_a_certain_violation() {
        let mut checker = TrafficChecker::new(Sender::default(), [], 1_000);
        let ping = message("PING", NODE, json!({"pingId": "first-question"}));
        let ping = crate::spec::message::without(ping, "senderId").to_string();

        let violation = checker.sent(address(MEMBER), ping.as_bytes(), 1, None).unwrap_err();
        assert_eq!(violation.requirement, "MGP1-ENV-001");
        assert!(violation.is_certain());
    }

    #[test]
    fn an_answer_to_a_probe_that_was_sealed_too_far_ahead_is_no_certain_violation() {
        let keyring = crate::Keyring::read(&sealed::key_line(0));
        let mut checker = TrafficChecker::new(Sender { keyring, ..Sender::default() }, [], 0);
        let seal =
            |message: Value| sealed::own_key(0).seal(message.to_string().as_bytes(), 300_100);

        checker.received(address(MEMBER), &seal(gossip(Value::Null)), 1);
        let answer = checker.sent(address(MEMBER), &seal(pong(Value::Null)), 200, None);
        assert!(!answer.unwrap_err().is_certain());
    }

    #[test]
    fn a_sealed_datagram_that_a_peer_reads_late_is_no_certain_violation() {
        let keyring = crate::Keyring::read(&sealed::key_line(0));
        let mut checker = TrafficChecker::new(Sender { keyring, ..Sender::default() }, [], 0);
        let ping = message("PING", NODE, json!({"pingId": "first-question"})).to_string();
        let ping = sealed::own_key(0).seal(ping.as_bytes(), 1);

        let late = checker.sent(address(MEMBER), &ping, 1, Some(20_000..=30_000));
        assert!(!late.unwrap_err().is_certain());
    }
}
