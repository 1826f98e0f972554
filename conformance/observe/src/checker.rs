//! The second pass over a capture, which checks each datagram and collects the findings.

use std::collections::{BTreeMap, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde_json::Value;

use super::addresses::{Addresses, NodeKey};
use super::capture::{Capture, CapturedDatagram};
use super::entries::ObservedEntries;
use super::hints::Traffic;
use super::statistics::Statistics;
use super::summary::CaptureSummary;
use super::{ObservedNode, ObservedViolation};
use crate::oracle::sealed::{self, Keyring, Plain};
use crate::oracle::{
    Decoded, Extensions, Message, Sender, TrafficChecker, check_datagram, decode, frame, reasons,
};
use crate::spec::requirements::RequirementId;
use crate::verdict::Violation;

/// The source and the destination of a datagram, as the capture has them.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Route {
    from: SocketAddr,
    to: SocketAddr,
}

#[derive(PartialEq, Eq, Hash)]
struct Probe {
    from: SocketAddr,
    to: SocketAddr,
    ping_id: String,
}

/// Checks the datagrams of a capture, in their order.
pub(super) struct CaptureChecker<'a> {
    addresses: &'a Addresses,
    /// The Unix time of the capture's earliest packet.
    start: Duration,
    max_packet_size: usize,
    /// A lower bound for the nodes' `gossipInterval`, in milliseconds.
    gossip_interval: u64,
    /// The best estimate of the `gossipInterval` of most nodes, in milliseconds.
    usual_interval: u64,
    pub(super) nodes: BTreeMap<NodeKey, ObservedNode>,
    pub(super) findings: BTreeMap<(NodeKey, RequirementId), ObservedViolation>,
    /// The entries that were sent in each cluster.
    entries: BTreeMap<String, ObservedEntries>,
    statistics: Statistics,
    pub(super) traffic: Traffic,
    /// The routes of all messages so far, by the fingerprint of their bytes.
    seen: HashMap<u64, Vec<Route>>,
    /// Probes that their receiver must reject, each with the reason.
    rejected: HashMap<Probe, &'static str>,
}

impl<'a> CaptureChecker<'a> {
    pub(super) fn new(
        capture: &Capture,
        summary: &'a CaptureSummary,
        max_packet_size: usize,
    ) -> Self {
        Self {
            addresses: &summary.addresses,
            start: capture.start,
            max_packet_size,
            // Timers are not exact, and the real interval can be a little shorter.
            gossip_interval: summary.gossip_interval * 4 / 5,
            usual_interval: summary.usual_interval,
            nodes: BTreeMap::new(),
            findings: BTreeMap::new(),
            entries: BTreeMap::new(),
            statistics: Statistics::new(
                summary.gossip_interval,
                summary.usual_interval,
                max_packet_size,
            ),
            traffic: Traffic::default(),
            seen: HashMap::new(),
            rejected: HashMap::new(),
        }
    }

    /// Checks a valid message, and reports the first violation in it.
    pub(super) fn check_message(&mut self, captured: &CapturedDatagram, message: &Message) {
        let is_first_copy = self.note_route(captured, message);
        if !is_first_copy {
            return;
        }

        let key = self.addresses.sender(captured, message);
        let receiver = self.addresses.receiver(captured, message);
        let named = key.address;
        let datagram = &CapturedDatagram { from: named, to: receiver.address, ..captured.clone() };

        let text = |name: &str| message[name].as_str().unwrap_or_default().to_owned();
        let updated = message["updated"].as_u64().unwrap_or_default();
        let cluster = text("cluster");
        let sender = Sender {
            id: Some(text("senderId")),
            address: Some(named.to_string()),
            cluster: cluster.clone(),
            updated: Some(updated),
            ..self.unknown_sender(datagram)
        };

        // Check the message against the earlier messages of its sender.
        let interval = self.gossip_interval;
        let node = self.count_datagram(key, datagram);
        let has_changed = node.updated != Some(updated);
        if has_changed {
            node.note_change(&sender, interval);
        }
        let checked = node.check_sent(datagram, captured.from, message, sender);

        // Check it against what the rest of the cluster has sent.
        let entries = self.entries.entry(cluster).or_default();
        if has_changed {
            entries.restarted(named);
        }
        let violation = checked
            .err()
            .or_else(|| entries.check(named, message, datagram.at, self.usual_interval));
        let violation = violation.or_else(|| self.accepted_probe(datagram, message));
        if let Some(violation) = violation {
            self.add(key, ObservedViolation::new(datagram, violation));
        }

        // Record it for the statistics, for the hints, and for the checks of its receiver.
        if self.addresses.is_recognized(named) {
            self.statistics.record_message(datagram, message);
        }
        self.traffic.record_message(datagram, message);
        if let Some(receiver) = self.nodes.get_mut(&receiver) {
            for _ in 0..=datagram.copies {
                receiver.checker.received_message(datagram.from, message);
            }
        }
    }

    /// Notes the route of a message, and returns whether the message is more than a copy of an
    /// earlier one.
    fn note_route(&mut self, captured: &CapturedDatagram, message: &Message) -> bool {
        let route = Route { from: captured.from, to: captured.to };
        let is_original = |earlier: &Route| {
            if *earlier == route {
                // The network can repeat a datagram so late that the capture has it twice.
                return !message.kind.is_pong();
            }
            // A capture can have a datagram from both sides of NAT. The reader has merged such copies
            // only if they share an IP identification, which IPv6 lacks and a proxy replaces.
            let is_translated =
                [earlier.to, route.to].into_iter().any(|to| self.addresses.is_translated(to));
            earlier.to == route.to
                || (is_translated && !self.addresses.are_different_nodes(earlier.to, route.to))
        };

        let routes = self.seen.entry(fingerprint(&captured.payload)).or_default();
        let is_first_copy = !routes.iter().any(is_original);
        if is_first_copy && !routes.contains(&route) {
            routes.push(route);
        }
        is_first_copy
    }

    /// Returns a violation if this message answers a probe that its receiver had to reject.
    fn accepted_probe(&self, datagram: &CapturedDatagram, message: &Message) -> Option<Violation> {
        if !message.kind.is_pong() {
            return None;
        }
        let id = message["data"]["pingId"].as_str()?;
        let probe = Probe { from: datagram.to, to: datagram.from, ping_id: id.to_owned() };
        let reason = self.rejected.get(&probe)?;

        let expected = format!("no answer to a datagram that must be rejected with {reason}");
        let actual = format!("a PONG with the pingId {id:?} to {}", datagram.to);
        Some(Violation::new(reasons::requirement_of(reason)?, expected, actual))
    }

    /// Checks a datagram that receivers must reject.
    pub(super) fn check_invalid(&mut self, captured: &CapturedDatagram) {
        let key = self.addresses.node_at(captured.from);
        let to = self.addresses.node_at(captured.to).address;
        let datagram = &CapturedDatagram { from: key.address, to, ..captured.clone() };

        self.statistics.record_invalid(datagram);
        if let Decoded::Rejected { reason } = decode(&datagram.payload)
            && let Some(ping_id) = ping_id(&datagram.payload)
        {
            self.rejected.insert(Probe { from: datagram.from, to: datagram.to, ping_id }, reason);
        }

        let sender = self.unknown_sender(datagram);
        let node = self.count_datagram(key, datagram);
        if node.id.is_empty()
            && let Ok((_, text)) = frame::text_of(&datagram.payload)
            && let Ok(value) = serde_json::from_slice::<Value>(&text)
        {
            node.id = value["senderId"].as_str().unwrap_or_default().to_owned();
        }

        if let Err(violation) = check_datagram(&datagram.payload, &sender, None) {
            self.add(key, ObservedViolation::new(datagram, violation));
        }
    }

    /// Notes a datagram of another protocol.
    pub(super) fn note_other(&mut self, captured: &CapturedDatagram) {
        self.traffic.record_other(captured.from, self.addresses.node_at(captured.to).address);
    }

    /// Returns what can be assumed about the sender of any datagram.
    fn unknown_sender(&self, datagram: &CapturedDatagram) -> Sender {
        // The payload is already decrypted, but the other rules for nodes with keys still apply.
        let keyring = datagram.is_sealed.then(|| Keyring {
            keys: Vec::new(),
            plain: Plain::Send,
            window: u64::MAX,
        });
        Sender {
            max_packet_size: self.max_packet_size.saturating_sub(overhead(datagram)),
            keyring,
            // Each node can choose its threshold, and a capture does not show which it chose.
            compression_threshold: frame::MAX_TEXT_SIZE,
            ..Sender::default()
        }
    }

    /// Counts a datagram, and returns the node that sent it.
    fn count_datagram(&mut self, key: NodeKey, datagram: &CapturedDatagram) -> &mut ObservedNode {
        let unknown = self.unknown_sender(datagram);
        let node = self
            .nodes
            .entry(key)
            .or_insert_with(|| ObservedNode::new(key.address, key.host, datagram.at, unknown));
        node.datagrams += 1;
        node.bytes += (datagram.payload.len() + overhead(datagram)) as u64;
        node.last = datagram.at;
        node
    }

    /// Adds the findings of the statistical checks.
    pub(super) fn add_statistics(&mut self) {
        for (address, finding) in std::mem::take(&mut self.statistics).findings() {
            let key = self.addresses.node_at(address);
            let is_known = self.findings.contains_key(&(key, finding.violation.requirement));
            let is_checked = self.nodes.contains_key(&key) && self.addresses.is_recognized(address);
            if is_checked && !is_known {
                self.add(key, finding);
            }
        }
    }

    /// Adds a finding. Further findings about the same node and requirement only raise its count.
    fn add(&mut self, key: NodeKey, finding: ObservedViolation) {
        let node = self.nodes[&key].name();
        let at = finding.at.saturating_sub(self.start);
        let count = finding.count;

        let entry = self.findings.entry((key, finding.violation.requirement));
        let first = entry.or_insert(ObservedViolation { node, at, count: 0, ..finding });
        first.count += count;
    }
}

impl ObservedNode {
    fn new(address: SocketAddr, host: IpAddr, first: Duration, unknown: Sender) -> Self {
        Self {
            id: String::new(),
            cluster: String::new(),
            address,
            host,
            datagrams: 0,
            bytes: 0,
            first,
            last: first,
            clock: None,
            changes: 0,
            left: None,
            updated: None,
            translated_source: None,
            heard: (0, 0),
            elapsed: 0,
            checker: TrafficChecker::of_part(unknown, 0),
        }
    }

    /// Notes a new `updated`, and starts the checks of the node's traffic afresh.
    fn note_change(&mut self, sender: &Sender, gossip_interval: u64) {
        if self.updated.is_some() {
            self.changes += 1;
        }
        self.id = sender.id.clone().unwrap_or_default();
        self.cluster = sender.cluster.clone();
        self.left = None;
        self.updated = sender.updated;
        self.checker = TrafficChecker::of_part(sender.clone(), gossip_interval);
    }

    /// Notes a message of this node, and checks its datagram, which came from `source`.
    fn check_sent(
        &mut self,
        datagram: &CapturedDatagram,
        source: SocketAddr,
        message: &Message,
        sender: Sender,
    ) -> Result<(), Violation> {
        let timestamp = message["timestamp"].as_u64().unwrap_or_default();
        self.follow_clock(datagram.at, timestamp);

        let has_left = self.left.is_some_and(|left| timestamp > left);
        if message.kind.is_leave() {
            self.left = Some(timestamp);
        } else if has_left {
            self.checker.leaves();
        }

        if source != self.address {
            // Only a node with the profile `networks` may be behind NAT (chapter 17).
            if Extensions::of_datagram(&datagram.payload).run.is_none() {
                let sender = Sender { address: Some(source.to_string()), ..sender };
                return check_datagram(&datagram.payload, &sender, None).map(drop);
            }
            self.translated_source = Some(source);
        }
        self.checker.sent(datagram.to, &datagram.payload, self.elapsed, None).map(drop)
    }

    /// Updates `clock` and `elapsed` with a message that was captured at this Unix time.
    fn follow_clock(&mut self, captured: Duration, timestamp: u64) {
        let at = u64::try_from(captured.as_millis()).unwrap_or(u64::MAX);
        // The datagram that was delayed least shows the clock best. Both numbers are below 2^63.
        let clock = timestamp.cast_signed().saturating_sub(at.cast_signed());
        self.clock = Some(self.clock.map_or(clock, |known| known.max(clock)));

        let (last_at, last_timestamp) = self.heard;
        let by_capture = at.saturating_sub(last_at);
        // Two datagrams that have arrived in the wrong order were still sent this far apart.
        let by_sender = timestamp.abs_diff(last_timestamp);
        self.elapsed = self.elapsed.saturating_add(by_capture.max(by_sender));
        self.heard = (at, timestamp);
    }
}

fn fingerprint(payload: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    payload.hash(&mut hasher);
    hasher.finish()
}

/// Returns the number of bytes that decryption has removed from a datagram.
fn overhead(datagram: &CapturedDatagram) -> usize {
    if datagram.is_sealed { sealed::OVERHEAD } else { 0 }
}

/// Finds the `pingId` in a datagram by a text search, because its JSON may be invalid.
fn ping_id(payload: &[u8]) -> Option<String> {
    let (_, text) = frame::text_of(payload).ok()?;
    let text = String::from_utf8_lossy(&text);
    let (_, after) = text.split_once("\"pingId\"")?;
    let value = after.trim_start().strip_prefix(':')?.trim_start().strip_prefix('"')?;
    value.split_once('"').map(|(id, _)| id.to_owned())
}
