//! Checks recorded traffic of a running cluster.
//!
//! A capture begins in the middle of conversations and can lack datagrams. An [`ObservedViolation`] is
//! therefore a violated MUST that no missing datagram can explain. Anything that the network or a
//! node's settings could also cause is only a hint.

pub mod capture;
mod content;
mod datagram;
mod entries;
mod hints;
mod packet;
mod pcapng;
pub mod report;
mod statistics;
pub(crate) mod writer;

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde_json::Value;

use crate::oracle::sealed::{self, Keyring, Plain};
use crate::oracle::{
    Decoded, Extensions, Sender, TrafficChecker, check_datagram, decode, frame, reasons,
};
use crate::spec::parameters;
use crate::spec::requirements::RequirementId;
use crate::verdict::Violation;
use capture::{Capture, CapturedDatagram, Omitted};
use content::{Content, content};
use entries::ObservedEntries;
use hints::Traffic;
use statistics::Statistics;

// Names from earlier releases.
#[doc(hidden)]
pub use self::{ObservedNode as Node, ObservedViolation as Finding};

/// A MUST that one node violates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedViolation {
    /// The node, as `id address`.
    pub node: String,
    /// The number of the node's datagrams that violate the requirement.
    pub count: u64,
    /// The packet number of the first such datagram.
    pub number: u64,
    /// Time from the first packet of the capture to this datagram.
    pub at: Duration,
    /// The destination of this datagram.
    pub to: SocketAddr,
    /// The requirement, and what is wrong with this datagram.
    pub violation: Violation,
}

impl ObservedViolation {
    /// Creates a finding about a datagram. [`CaptureChecker::add`] later fills in the node, and makes the
    /// time relative to the start of the capture.
    fn new(datagram: &CapturedDatagram, violation: Violation) -> Self {
        let CapturedDatagram { number, at, to, .. } = *datagram;
        Self { node: String::new(), count: 1, number, at, to, violation }
    }
}

/// A node that sent at least one datagram.
#[derive(Debug)]
pub struct ObservedNode {
    /// The node's id, or an empty string if no datagram has it.
    pub id: String,
    /// The name of its cluster.
    pub cluster: String,
    /// The address that the node advertises.
    pub address: SocketAddr,
    /// Where its datagrams come from.
    pub host: IpAddr,
    /// Number of its datagrams.
    pub datagrams: u64,
    /// The total size of its datagrams, in bytes.
    pub bytes: u64,
    /// The Unix time of the node's first datagram.
    pub first: Duration,
    /// The Unix time of the node's last datagram.
    pub last: Duration,
    /// The node's clock minus the capturing host's clock, in milliseconds.
    pub clock: Option<i64>,
    /// How often `updated` changed: starts, and changes of its metadata.
    pub changes: u64,
    /// The timestamp of its leave message.
    pub left: Option<u64>,
    updated: Option<u64>,
    /// A source other than its address, from which it has sent a message with a `run`.
    translated_source: Option<SocketAddr>,
    /// When its last message was captured, in milliseconds, and the timestamp of that message.
    heard: (u64, u64),
    /// A time in milliseconds that advances with the faster of the capture's clock and the node's
    /// clock. Neither a delay nor a clock step can then make the node's probes look too frequent.
    elapsed: u64,
    checker: TrafficChecker,
}

impl ObservedNode {
    fn name(&self) -> String {
        let id = if self.id.is_empty() { "(no id)" } else { &self.id };
        format!("{id} {}", self.address)
    }
}

/// What a capture shows.
#[derive(Debug)]
pub struct Observation {
    /// The nodes, in the order of their addresses.
    pub nodes: Vec<ObservedNode>,
    /// The violated requirements, the most frequent first.
    pub findings: Vec<ObservedViolation>,
    /// What else an operator should know, one line each.
    pub hints: Vec<String>,
    /// Datagrams of version 0 nodes, which are not checked.
    pub legacy: Omitted,
    /// Datagrams of other protocols.
    pub others: Omitted,
}

/// Checks a capture. `max_packet_size` is the cluster's `maxPacketSize`, in bytes.
pub fn observe(capture: &Capture, max_packet_size: usize) -> Observation {
    let summary = CaptureSummary::of(capture);
    let mut observer = CaptureChecker {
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
        seen: HashSet::new(),
        rejected: HashMap::new(),
    };
    let (mut legacy, mut others) = (Omitted::default(), capture.dropped);
    for datagram in &capture.datagrams {
        match content(datagram, |source| summary.sources.contains(source)) {
            Content::Message(message) => observer.message(datagram, &message),
            Content::Invalid => observer.invalid(datagram),
            Content::Legacy => legacy.add(datagram.number),
            Content::Other => {
                others.add(datagram.number);
                observer.traffic.other(datagram);
            }
        }
    }
    observer.add_statistics();
    let nodes: Vec<ObservedNode> = observer.nodes.into_values().collect();
    let hints = hints::of(capture, &nodes, &observer.traffic, &summary);
    let mut findings: Vec<ObservedViolation> = observer.findings.into_values().collect();
    findings.sort_by_key(|finding| (Reverse(finding.count), finding.number));
    Observation { nodes, findings, hints, legacy, others }
}

/// What must be known before the first datagram can be checked.
struct CaptureSummary {
    /// Addresses that send messages.
    sources: HashSet<SocketAddr>,
    /// The median time between the GOSSIPs of each node whose traffic the capture has, in
    /// milliseconds.
    intervals: BTreeMap<SocketAddr, u64>,
    /// A lower bound for the nodes' `gossipInterval`. It is 0 if the capture is too short to show
    /// the interval, which disables the limit on probes.
    gossip_interval: u64,
    /// The best estimate of the `gossipInterval` of most nodes.
    usual_interval: u64,
}

impl CaptureSummary {
    fn of(capture: &Capture) -> Self {
        /// The number of gaps between GOSSIPs that an estimate of the interval needs.
        const MIN_GAPS: usize = 10;
        /// The number of gaps that a lower bound needs, because missing datagrams could have
        /// lengthened all of a smaller number.
        const MIN_SHORT_GAPS: usize = 20;
        let mut sources = HashSet::new();
        let mut gossips: BTreeMap<SocketAddr, (Vec<u64>, HashSet<SocketAddr>)> = BTreeMap::new();
        for datagram in &capture.datagrams {
            let content = content(datagram, |_| false);
            if let Content::Message(message) = &content
                && message["type"] == "GOSSIP"
                && message["data"]["pingId"].is_string()
            {
                let at = message["timestamp"].as_u64().unwrap_or_default();
                let (times, targets) = gossips.entry(datagram.from).or_default();
                times.push(at);
                targets.insert(datagram.to);
            }
            if matches!(content, Content::Message(_) | Content::Invalid) {
                sources.insert(datagram.from);
            }
        }
        // On one host, tcpdump sees only a part of what the nodes on other hosts send.
        let most = gossips.values().map(|(_, targets)| targets.len()).max().unwrap_or_default();
        gossips.retain(|_, (_, targets)| 2 * targets.len() > most);
        let (mut intervals, mut short) = (BTreeMap::new(), Vec::new());
        for (node, (times, _)) in gossips {
            let mut gaps: Vec<u64> =
                times.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).collect();
            gaps.sort_unstable();
            if gaps.len() >= MIN_GAPS {
                intervals.insert(node, gaps[gaps.len() / 2]);
            }
            if gaps.len() >= MIN_SHORT_GAPS {
                // Lost datagrams make gaps longer, so the rate limits are based on the short gaps.
                short.push(gaps[gaps.len() / 10]);
            }
        }
        let median = |mut all: Vec<u64>| {
            all.sort_unstable();
            all.get(all.len() / 2).copied()
        };
        let default = parameters::default("gossipInterval");
        Self {
            sources,
            gossip_interval: short.into_iter().min().unwrap_or_default(),
            usual_interval: median(intervals.values().copied().collect()).unwrap_or(default),
            intervals,
        }
    }
}

/// The `pingId` in a datagram whose JSON can be invalid.
fn ping_id(payload: &[u8]) -> Option<String> {
    let (_, text) = frame::text_of(payload).ok()?;
    let text = String::from_utf8_lossy(&text);
    let (_, after) = text.split_once("\"pingId\"")?;
    let value = after.trim_start().strip_prefix(':')?.trim_start().strip_prefix('"')?;
    value.split_once('"').map(|(id, _)| id.to_owned())
}

/// The address that a node names, and the host that it sends from.
type NodeKey = (SocketAddr, IpAddr);

struct CaptureChecker {
    start: Duration,
    max_packet_size: usize,
    gossip_interval: u64,
    usual_interval: u64,
    nodes: BTreeMap<NodeKey, ObservedNode>,
    findings: BTreeMap<(NodeKey, RequirementId), ObservedViolation>,
    /// The entries that were sent in each cluster.
    entries: BTreeMap<String, ObservedEntries>,
    statistics: Statistics,
    traffic: Traffic,
    /// Hashes of the messages so far, without answers.
    seen: HashSet<u64>,
    /// Probes that their receiver must reject: source, receiver and `pingId`, with the reason.
    rejected: HashMap<(SocketAddr, SocketAddr, String), &'static str>,
}

impl CaptureChecker {
    /// Checks a valid message.
    fn message(&mut self, datagram: &CapturedDatagram, message: &Value) {
        // The network can repeat a datagram so late that the capture has it twice.
        let mut hasher = DefaultHasher::new();
        (datagram.from, datagram.to, &datagram.payload).hash(&mut hasher);
        if message["type"] != "PONG" && !self.seen.insert(hasher.finish()) {
            return;
        }
        let text = |name: &str| message[name].as_str().unwrap_or_default().to_owned();
        let number = |name: &str| message[name].as_u64().unwrap_or_default();
        let (updated, timestamp, cluster) =
            (number("updated"), number("timestamp"), text("cluster"));
        let named = text("address").parse().unwrap_or(datagram.from);
        let sender = Sender {
            id: Some(text("senderId")),
            address: Some(datagram.from.to_string()),
            cluster: cluster.clone(),
            updated: Some(updated),
            ..self.unknown_sender(datagram)
        };
        let key = (named, datagram.from.ip());
        let interval = self.gossip_interval;
        let node = self.node(key, datagram);
        let is_new = node.updated != Some(updated);
        if is_new {
            node.changes += u64::from(node.updated.is_some());
            (node.id, node.cluster, node.left) = (text("senderId"), cluster.clone(), None);
            node.updated = Some(updated);
            node.checker = TrafficChecker::of_part(sender.clone(), interval);
        }
        let at = u64::try_from(datagram.at.as_millis()).unwrap_or(u64::MAX);
        // The datagram that was delayed least shows the clock best. Both numbers are below 2^63.
        let clock = timestamp.cast_signed().saturating_sub(at.cast_signed());
        node.clock = Some(node.clock.map_or(clock, |known| known.max(clock)));
        let (heard, last_timestamp) = std::mem::replace(&mut node.heard, (at, timestamp));
        let passed = at.saturating_sub(heard).max(timestamp.saturating_sub(last_timestamp));
        node.elapsed = node.elapsed.saturating_add(passed);
        let has_left = node.left.is_some_and(|left| timestamp > left);
        if message["type"] == "MEMBERSHIP" {
            node.left = Some(timestamp);
        } else if has_left {
            node.checker.leaves();
        }
        let judged = if named == datagram.from {
            node.checker.sent(datagram.to, &datagram.payload, node.elapsed, None)
        } else if Extensions::of_datagram(&datagram.payload).run.is_some() {
            // A node with the profile `networks` may be behind NAT (chapter 17).
            node.translated_source = Some(datagram.from);
            check_datagram(&datagram.payload, &Sender { address: None, ..sender }, None)
        } else {
            check_datagram(&datagram.payload, &sender, None)
        };
        let entries = self.entries.entry(cluster).or_default();
        if is_new {
            entries.restarted(named);
        }
        let violation = judged
            .err()
            .or_else(|| entries.check(named, message, datagram.at, self.usual_interval));
        let violation = violation.or_else(|| self.accepted_probe(datagram, message));
        if let Some(violation) = violation {
            self.add(key, ObservedViolation::new(datagram, violation));
        }
        if named == datagram.from {
            self.statistics.message(datagram, message);
        }
        self.traffic.message(datagram, message);
        if let Some(receiver) = self.nodes.get_mut(&(datagram.to, datagram.to.ip())) {
            for _ in 0..=datagram.copies {
                receiver.checker.received_message(datagram.from, message);
            }
        }
    }

    /// Returns a violation if this message answers a probe that its receiver had to reject.
    fn accepted_probe(&self, datagram: &CapturedDatagram, message: &Value) -> Option<Violation> {
        let id = message["data"]["pingId"].as_str().filter(|_| message["type"] == "PONG")?;
        let reason = self.rejected.get(&(datagram.to, datagram.from, id.to_owned()))?;
        let expected = format!("no answer to a datagram that must be rejected with {reason}");
        let actual = format!("a PONG with the pingId {id:?} to {}", datagram.to);
        Some(Violation::new(reasons::requirement_of(reason)?, expected, actual))
    }

    /// Checks a datagram that receivers must reject.
    fn invalid(&mut self, datagram: &CapturedDatagram) {
        self.statistics.invalid(datagram);
        if let Decoded::Rejected { reason } = decode(&datagram.payload)
            && let Some(id) = ping_id(&datagram.payload)
        {
            self.rejected.insert((datagram.from, datagram.to, id), reason);
        }
        let key = (datagram.from, datagram.from.ip());
        let sender = self.unknown_sender(datagram);
        let node = self.node(key, datagram);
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

    fn unknown_sender(&self, datagram: &CapturedDatagram) -> Sender {
        let overhead = if datagram.is_sealed { sealed::OVERHEAD } else { 0 };
        // The payload is already decrypted, but the other rules for nodes with keys still apply.
        let keyring = datagram.is_sealed.then(|| Keyring {
            keys: Vec::new(),
            plain: Plain::Send,
            window: u64::MAX,
        });
        Sender {
            max_packet_size: self.max_packet_size.saturating_sub(overhead),
            keyring,
            // Each node can choose its threshold, and a capture does not show which it chose.
            compression_threshold: frame::MAX_TEXT_SIZE,
            ..Sender::default()
        }
    }

    /// Counts a datagram, and returns the node that sent it.
    fn node(&mut self, key: NodeKey, datagram: &CapturedDatagram) -> &mut ObservedNode {
        let unknown = self.unknown_sender(datagram);
        let node = self.nodes.entry(key).or_insert_with(|| ObservedNode {
            id: String::new(),
            cluster: String::new(),
            address: key.0,
            host: key.1,
            datagrams: 0,
            bytes: 0,
            first: datagram.at,
            last: datagram.at,
            clock: None,
            changes: 0,
            left: None,
            updated: None,
            translated_source: None,
            heard: (0, 0),
            elapsed: 0,
            checker: TrafficChecker::of_part(unknown, 0),
        });
        node.datagrams += 1;
        let overhead = if datagram.is_sealed { sealed::OVERHEAD } else { 0 };
        node.bytes += (datagram.payload.len() + overhead) as u64;
        node.last = datagram.at;
        node
    }

    /// Adds the findings of the statistical checks.
    fn add_statistics(&mut self) {
        for (address, finding) in std::mem::take(&mut self.statistics).findings() {
            let key = (address, address.ip());
            let is_known = self.findings.contains_key(&(key, finding.violation.requirement));
            if self.nodes.contains_key(&key) && !is_known {
                self.add(key, finding);
            }
        }
    }

    /// Adds a finding. Further findings about the same node and requirement only raise its count.
    fn add(&mut self, key: NodeKey, finding: ObservedViolation) {
        let (node, at) = (self.nodes[&key].name(), finding.at.saturating_sub(self.start));
        let (requirement, count) = (finding.violation.requirement, finding.count);
        let first = self.findings.entry((key, requirement));
        first.or_insert(ObservedViolation { node, at, count: 0, ..finding }).count += count;
    }
}
