//! Statistical checks of what a node must do repeatedly.
//!
//! A single failure can have a harmless cause, such as a lost datagram, a pause or a clock step. A
//! node is therefore reported only if it fails so often that chance cannot explain it. The module
//! `rule` makes that decision for all checks.
//!
//! Each message is recorded in the [`NodeHistory`] of its sender and of its receiver. Whenever a
//! node had to do something, the history counts a success or a failure under the name of a *rule*,
//! such as `"probes senders"`. [`Statistics::findings`] weighs those counts at the end.

mod answers;
mod broadcasts;
mod contents;
mod randomness;
mod rule;
mod sync;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Map, Value};

use super::ObservedViolation;
use super::capture::CapturedDatagram;
use crate::oracle::Message;
use crate::rounds::RoundFinder;
use crate::verdict::{MessageKind, Violation};
use answers::Requests;
use broadcasts::Broadcasts;
use contents::Contents;
use randomness::Randomness;
use rule::{DueDatagrams, Rules};
use sync::SyncHistory;

/// The parts of a message that the rules are about.
struct ObservedMessage<'a> {
    datagram: &'a CapturedDatagram,
    kind: MessageKind,
    /// Whether this is the GOSSIP that a node sends in each round (MGP1-DIS-001).
    is_round: bool,
    sender: &'a str,
    updated: u64,
    timestamp: u64,
    data: &'a Value,
    ping_id: Option<&'a str>,
    prefix: &'a str,
    more: &'a str,
    heartbeats: Option<&'a Map<String, Value>>,
    entries: Option<&'a Map<String, Value>>,
    digests: Option<&'a Map<String, Value>>,
}

impl<'a> ObservedMessage<'a> {
    fn new(datagram: &'a CapturedDatagram, message: &'a Message, rounds: &mut RoundFinder) -> Self {
        let data = &message["data"];
        let text = |value: &'a Value| value.as_str().unwrap_or_default();
        let number = |name: &str| message[name].as_u64().unwrap_or_default();
        Self {
            datagram,
            kind: message.kind,
            is_round: rounds.add(datagram, message),
            sender: text(&message["senderId"]),
            updated: number("updated"),
            timestamp: number("timestamp"),
            data,
            ping_id: data["pingId"].as_str(),
            prefix: text(&data["prefix"]),
            more: text(&data["more"]),
            heartbeats: data["heartbeats"].as_object(),
            entries: data["localData"].as_object(),
            digests: data["digests"].as_object(),
        }
    }

    /// Returns a finding that points to this message.
    fn failure(
        &self,
        requirement: &'static str,
        expected: impl Into<String>,
        actual: impl Into<String>,
    ) -> ObservedViolation {
        ObservedViolation::new(self.datagram, Violation::new(requirement, expected, actual))
    }
}

/// The parameters of the cluster.
#[derive(Debug, Default)]
struct Settings {
    /// A lower bound for `gossipInterval`, in milliseconds.
    interval: u64,
    /// The best estimate of `gossipInterval`.
    usual_interval: Duration,
    max_packet_size: usize,
}

/// What one node did.
#[derive(Debug, Default)]
struct NodeHistory {
    updated: u64,
    rules: Rules,
    randomness: Randomness,
    contents: Contents,
    broadcasts: Broadcasts,
    sync: SyncHistory,
    /// The `updated` in the last answer that this node got from each peer.
    verified: HashMap<SocketAddr, u64>,
    /// The senders that this node had to verify, each with its `updated`. Each sender counts once,
    /// because one lost answer would otherwise count as many failures.
    judged: HashSet<(SocketAddr, u64)>,
    /// The capture time at which this node last probed each address, or got an answer from it.
    contacts: HashMap<SocketAddr, Duration>,
    /// The probes that this node must still send to verify new senders.
    expected_probes: DueDatagrams,
}

/// The statistical checks of all nodes.
#[derive(Debug, Default)]
pub(super) struct Statistics {
    settings: Settings,
    nodes: BTreeMap<SocketAddr, NodeHistory>,
    requests: Requests,
    rounds: RoundFinder,
    /// Nodes that send invalid datagrams. Any such datagram may have been an answer.
    unreadable: HashSet<SocketAddr>,
    /// Nodes whose answer to a PING had heartbeats or entries. One such answer proves a violation.
    too_full: BTreeMap<SocketAddr, ObservedViolation>,
}

impl Statistics {
    /// `interval` is a lower bound for `gossipInterval`, and `usual` is its best estimate.
    pub(super) fn new(interval: u64, usual: u64, max_packet_size: usize) -> Self {
        let usual_interval = Duration::from_millis(usual);
        Self { settings: Settings { interval, usual_interval, max_packet_size }, ..Self::default() }
    }

    /// Notes a datagram that other nodes reject.
    pub(super) fn record_invalid(&mut self, datagram: &CapturedDatagram) {
        self.unreadable.insert(datagram.from);
    }

    /// Notes a message, whose datagram has the addresses that its two nodes name.
    pub(super) fn record_message(&mut self, datagram: &CapturedDatagram, message: &Message) {
        let message = &ObservedMessage::new(datagram, message, &mut self.rounds);
        let node = self.nodes.entry(message.datagram.from).or_default();
        if node.updated != message.updated {
            node.on_new_updated(message);
        }
        if let Some(digests) = message.digests
            && message.prefix.is_empty()
        {
            sync::check_responses(&mut self.nodes, message, digests);
        }

        let node = self.nodes.entry(message.datagram.from).or_default();
        node.on_sent(message, &self.settings);
        self.answer(message);
        self.requests.add(message);

        // The receiver is assumed to get the message. The statistics allow for those that are lost.
        let receiver = self.nodes.entry(message.datagram.to).or_default();
        receiver.on_received(message, &self.settings);
    }

    /// Checks an answer, and notes whether its sender must now verify the requester (MGP1-LIV-005).
    fn answer(&mut self, message: &ObservedMessage<'_>) {
        let from = message.datagram.from;
        let to = message.datagram.to;
        let Some(request) = self.requests.answer(message) else { return };
        let has_entries = message.entries.is_some_and(|entries| !entries.is_empty());
        if request.kind.is_ping() && (message.heartbeats.is_some() || has_entries) {
            let failure = self.too_full.entry(from).or_insert_with(|| {
                let expected = "only metadata in the answer to a PING";
                let actual = message.data.to_string();
                ObservedViolation { count: 0, ..message.failure("MGP1-LIV-002", expected, actual) }
            });
            failure.count += 1;
        }

        let updated = self.nodes.get(&to).map(|sender| sender.updated);
        let node = self.nodes.entry(from).or_default();
        if message.kind.is_sync_response() && message.prefix.is_empty() {
            // `check_responses` later fills in what the response lacks.
            let failure = message.failure("MGP1-SYN-003", "", "neither");
            node.sync.responses.push((message.data.clone(), failure));
        }

        // A node adds heartbeats to its answer only if it has verified the sender of the GOSSIP.
        let is_verified = match request.kind {
            MessageKind::Ping => node.verified.get(&to).copied() == updated,
            MessageKind::GossipProbe => request.is_verified,
            _ => true,
        };
        if request.answers.len() != 1 || is_verified {
            return;
        }
        let is_new_sender = node.judged.insert((to, updated.unwrap_or_default()));
        if is_new_sender {
            node.expect_probe(message, &self.settings);
        }
    }

    /// Returns the violations that chance cannot explain, each with the node's address.
    pub(super) fn findings(self) -> Vec<(SocketAddr, ObservedViolation)> {
        let share = self.requests.captured_share();
        let nodes = self.nodes.len();
        let mut findings: Vec<(SocketAddr, ObservedViolation)> =
            self.too_full.into_iter().collect();

        let silences = [MessageKind::GossipProbe, MessageKind::SyncRequest]
            .into_iter()
            .flat_map(|kind| self.requests.silences(kind));
        let silences = silences.filter(|record| !self.unreadable.contains(&record.node));
        for record in silences.chain(self.requests.repetitions()) {
            if let Some(failure) = record.rule.broken(record.expected_rate, nodes) {
                findings.push((record.node, failure));
            }
        }

        for (address, node) in self.nodes {
            let failures = node.failures(self.settings.interval, share, nodes);
            findings.extend(failures.into_iter().map(|failure| (address, failure)));
        }
        findings
    }
}

impl NodeHistory {
    /// Notes that `updated` has changed, because the node restarted or changed its metadata.
    fn on_new_updated(&mut self, message: &ObservedMessage<'_>) {
        self.contents.on_new_updated(self.updated == 0, message);
        self.sync.on_new_updated();
        self.expected_probes.0.clear();
        self.updated = message.updated;
    }

    fn on_sent(&mut self, message: &ObservedMessage<'_>, settings: &Settings) {
        let rules = &mut self.rules;
        self.randomness.on_sent(message);
        self.contents.on_sent(message, settings, rules);
        self.broadcasts.on_sent(message, settings.interval, rules);

        // After this time, a node has done what it must do at once or in the next round.
        let grace_period = 3 * settings.usual_interval;
        let overdue = message.datagram.at.saturating_sub(grace_period);
        self.sync.expected.count_overdue(overdue, rules.entry("follows responses").or_default());
        self.expected_probes.count_overdue(overdue, rules.entry("probes senders").or_default());

        if message.kind.is_sync_request() {
            self.sync.on_request(message, rules);
        } else if message.kind.is_probe() {
            self.contact(message.datagram.to, message.datagram.at, settings);
        }
    }

    fn on_received(&mut self, message: &ObservedMessage<'_>, settings: &Settings) {
        if message.kind.is_pong() {
            self.verified.insert(message.datagram.from, message.updated);
            self.contact(message.datagram.from, message.datagram.at, settings);
        }
        let has_new = self.broadcasts.on_received(message);
        if message.kind.is_sync_response() {
            self.sync.on_received(message, has_new);
        }
    }

    /// Notes that the node must probe the receiver of this answer, whom it has not verified.
    fn expect_probe(&mut self, answer: &ObservedMessage<'_>, settings: &Settings) {
        let to = answer.datagram.to;
        let expected = format!("a probe to {to} at once, because it is not verified");
        let failure = answer.failure("MGP1-LIV-005", expected, "none");

        // After a recent contact, the limit on probes (MGP1-DIS-005) can forbid another probe.
        let recent = answer.datagram.at.saturating_sub(settings.usual_interval);
        if self.contacts.get(&to).is_some_and(|last| *last >= recent) {
            self.rules.entry("probes senders").or_default().count_success();
        } else {
            self.expected_probes.add(failure);
        }
    }

    /// Notes a probe to an address, or an answer from there.
    fn contact(&mut self, address: SocketAddr, at: Duration, settings: &Settings) {
        self.contacts.insert(address, at);
        // A regular round may probe the address by chance, but only after 0.9 intervals. An earlier
        // probe is therefore the immediate one.
        let at_once = settings.usual_interval * 3 / 4;
        let rule = self.rules.entry("probes senders").or_default();
        self.expected_probes.count_sent(address, at.saturating_sub(at_once), rule);
    }

    /// Returns the node's findings. `share` is the fraction of the traffic that the capture has, and
    /// `nodes` is the number of nodes in the capture.
    fn failures(mut self, interval: u64, share: f64, nodes: usize) -> Vec<ObservedViolation> {
        self.broadcasts.finish(self.randomness.end_of_broadcasts(interval), &mut self.rules);
        let mut failures = self.randomness.failures(interval, nodes);
        failures.extend(self.rules.into_values().filter_map(|rule| rule.broken(share, nodes)));
        failures
    }
}
