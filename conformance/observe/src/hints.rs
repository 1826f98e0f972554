//! Hints for an operator: observations that violate no requirement, or that have more than one
//! explanation.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use super::ObservedNode;
use super::capture::{Capture, CapturedDatagram};
use super::summary::CaptureSummary;
use crate::oracle::{Message, MessageKind};
use crate::spec::parameters;

/// The number of probes that a hint needs, because a few unanswered probes can be bad luck.
const MIN_PROBES: u64 = 5;
/// How often `updated` changes before it is worth a hint.
const MIN_CHANGES: u64 = 5;
/// If `updated` changes less often than this, on average, the changes are probably deployments.
const CHANGE_SECONDS: u64 = 600;

type ByAddress<'a> = BTreeMap<SocketAddr, &'a ObservedNode>;

/// What one address sent to another.
#[derive(Debug, Default, Clone, Copy)]
struct SentCounts {
    pings: u64,
    gossips: u64,
    answers: u64,
    /// The probes that the source received while it was running, as a later datagram from it
    /// proves.
    received: u64,
    all: u64,
    /// Datagrams of other protocols.
    others: u64,
}

/// Who sent what to whom.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    /// The counts for each source and destination.
    pairs: BTreeMap<(SocketAddr, SocketAddr), SentCounts>,
    /// The counts for each source.
    sources: BTreeMap<SocketAddr, SentCounts>,
    /// The counts for each destination.
    targets: BTreeMap<SocketAddr, SentCounts>,
    /// Probes to each address since it last sent something.
    waiting: BTreeMap<SocketAddr, u64>,
}

impl Traffic {
    pub(super) fn record_message(&mut self, datagram: &CapturedDatagram, message: &Message) {
        self.count(datagram.from, datagram.to, |sent| {
            sent.all += 1;
            match message.kind {
                MessageKind::Ping => sent.pings += 1,
                MessageKind::GossipProbe => sent.gossips += 1,
                MessageKind::Pong => sent.answers += 1,
                _ => {}
            }
        });

        // If many probes arrived since the node's last datagram, the node was probably down for
        // most of them, so only a few count.
        let received = self.waiting.remove(&datagram.from).unwrap_or_default().min(MIN_PROBES);
        self.sources.entry(datagram.from).or_default().received += received;
        if message.kind.is_probe() {
            *self.waiting.entry(datagram.to).or_default() += 1;
        }
    }

    pub(super) fn record_other(&mut self, from: SocketAddr, to: SocketAddr) {
        self.count(from, to, |sent| sent.others += 1);
    }

    fn count(&mut self, from: SocketAddr, to: SocketAddr, add: impl Fn(&mut SentCounts)) {
        add(self.pairs.entry((from, to)).or_default());
        add(self.sources.entry(from).or_default());
        add(self.targets.entry(to).or_default());
    }

    fn sent_by(&self, node: SocketAddr) -> SentCounts {
        self.sources.get(&node).copied().unwrap_or_default()
    }
}

/// Returns all hints, one line each.
pub(super) fn of(
    capture: &Capture,
    nodes: &[ObservedNode],
    traffic: &Traffic,
    summary: &CaptureSummary,
) -> Vec<String> {
    // Several hosts can claim one address. Reversing the list lets the first of them count.
    let by_address: ByAddress<'_> = nodes.iter().rev().map(|node| (node.address, node)).collect();

    let mut hints = shared_ids(nodes);
    hints.extend(clocks(nodes));
    hints.extend(silent_targets(&by_address, traffic));
    hints.extend(unanswered_senders(nodes, traffic));
    hints.extend(other_clusters(&by_address, traffic));
    hints.extend(separate_parts(nodes, traffic));
    hints.extend(other_protocols(&by_address, traffic));
    for node in nodes {
        hints.extend(about_node(node, capture, summary));
    }
    hints
}

/// Returns the hints that follow from the datagrams of one node.
fn about_node(node: &ObservedNode, capture: &Capture, summary: &CaptureSummary) -> Vec<String> {
    let name = node.name();
    let mut hints = Vec::new();

    let timeout = u128::from(parameters::scaled("failureTimeout", summary.usual_interval));
    let silence = capture.end.saturating_sub(node.last);
    if node.left.is_none() && silence.as_millis() > timeout {
        hints.push(format!(
            "{name} sent nothing in the last {} s and did not leave; it may have crashed or lost \
             its network",
            silence.as_secs()
        ));
    }

    if let Some(source) = node.translated_source {
        let is_recognized = summary.addresses.is_recognized(node.address);
        let gap = if is_recognized { "" } else { "; its recurring behavior was not checked" };
        hints.push(format!(
            "{name} sends from {source}; it is behind NAT, or violates MGP1-ENV-002{gap}"
        ));
    }

    let time = node.last.saturating_sub(node.first);
    if node.changes >= MIN_CHANGES && time.as_secs() < node.changes * CHANGE_SECONDS {
        hints.push(format!(
            "{name} changed `updated` {} times; it keeps restarting, changes its metadata, or \
             violates MGP1-ENV-001",
            node.changes
        ));
    }

    let usual = summary.usual_interval;
    // One of the two intervals is less than three fifths of the other.
    if let Some(interval) = summary.intervals.get(&node.address)
        && (interval * 5 < usual * 3 || interval * 3 > usual * 5)
    {
        hints.push(format!(
            "{name} sends a GOSSIP every {interval} ms, but most nodes every {usual} ms; it has a \
             different gossipInterval, probes members that do not answer, or violates MGP1-DIS-001"
        ));
    }
    hints
}

/// Finds nodes of one cluster that use the same id at the same time.
fn shared_ids(nodes: &[ObservedNode]) -> Vec<String> {
    let mut by_id: BTreeMap<(&str, &str), Vec<&ObservedNode>> = BTreeMap::new();
    for node in nodes.iter().filter(|node| !node.id.is_empty()) {
        by_id.entry((&node.cluster, &node.id)).or_default().push(node);
    }

    let mut hints = Vec::new();
    for ((_, id), mut nodes) in by_id {
        nodes.sort_by_key(|node| (node.first, node.last));
        // A node that overlaps any earlier node also overlaps the one that was heard last.
        let mut addresses = BTreeSet::new();
        let mut heard_last = nodes[0];
        for node in nodes {
            if node.address != heard_last.address && node.first < heard_last.last {
                addresses.extend([node, heard_last].map(|node| node.address.to_string()));
            }
            if node.last > heard_last.last {
                heard_last = node;
            }
        }

        if !addresses.is_empty() {
            let addresses = Vec::from_iter(addresses).join(" and ");
            hints.push(format!("{addresses} have the same id {id:?}; give each node a unique id"));
        }
    }
    hints
}

/// Compares each clock with the median clock. The capturing host counts as a node, because its own
/// clock can be wrong.
fn clocks(nodes: &[ObservedNode]) -> Vec<String> {
    let mut clocks: Vec<i64> = nodes.iter().filter_map(|node| node.clock).chain([0]).collect();
    clocks.sort_unstable();
    // Of two middle values, the one closer to the capturing host's clock counts as the median.
    let middle = [clocks[(clocks.len() - 1) / 2], clocks[clocks.len() / 2]];
    let median = middle.into_iter().min_by_key(|clock| clock.abs()).unwrap_or_default();

    let allowed = parameters::default("clockWarning");
    let describe = |name: String, clock: i64| {
        let difference = clock.abs_diff(median);
        if difference <= allowed {
            return None;
        }
        let seconds = difference as f64 / 1_000.0;
        let direction = if clock > median { "ahead of" } else { "behind" };
        Some(format!(
            "the clock of {name} is {seconds:.1} s {direction} its peers; synchronize it, for \
             example with NTP"
        ))
    };

    let of_nodes = nodes.iter().filter_map(|node| describe(node.name(), node.clock?));
    of_nodes.chain(describe("the capturing host".to_owned(), 0)).collect()
}

/// Finds addresses that answer at most half of the probes that they get.
fn silent_targets(by_address: &ByAddress<'_>, traffic: &Traffic) -> Vec<String> {
    let mut hints = Vec::new();
    for (target, received) in &traffic.targets {
        let node = by_address.get(target);
        let SentCounts { answers, received: while_running, .. } = traffic.sent_by(*target);
        let all = received.pings + received.gossips;
        let probes = if node.is_some() { while_running } else { all };
        if probes < MIN_PROBES || answers * 2 > probes {
            continue;
        }

        hints.push(match node {
            Some(node) => format!(
                "{} answered {answers} of {probes} probes, but sends other datagrams; either the \
                 network drops the probes or the node violates MGP1-LIV-001",
                node.name()
            ),
            None => format!(
                "{target} got {probes} probes and sent nothing; no node is running there, a \
                 firewall drops the probes, or the capture lacks its datagrams"
            ),
        });
    }
    hints
}

/// Finds nodes that get no answers, or that have no member although they get answers.
fn unanswered_senders(nodes: &[ObservedNode], traffic: &Traffic) -> Vec<String> {
    let to_live_targets = traffic.pairs.keys().filter(|(_, to)| traffic.sent_by(*to).answers > 0);
    let with_live_target: BTreeSet<SocketAddr> = to_live_targets.map(|(from, _)| *from).collect();

    let mut hints = Vec::new();
    for node in nodes {
        let sent = traffic.sent_by(node.address);
        let probes = sent.pings + sent.gossips;
        let answers = traffic.targets.get(&node.address).map_or(0, |received| received.answers);
        let has_live_target = with_live_target.contains(&node.address);
        if probes >= MIN_PROBES && answers == 0 && has_live_target {
            hints.push(format!(
                "{} got no answer to its {probes} probes, although its peers got answers; its \
                 probes do not arrive, or the answers go elsewhere",
                node.name()
            ));
        } else if sent.pings >= MIN_PROBES && answers >= MIN_PROBES && sent.gossips == 0 {
            hints.push(format!(
                "{} got {answers} answers and still has no member; a firewall drops the answers, \
                 or the node advertises the wrong address",
                node.name()
            ));
        }
    }
    hints
}

/// Counts the datagrams that the nodes of one cluster send to those of another.
fn other_clusters(by_address: &ByAddress<'_>, traffic: &Traffic) -> Vec<String> {
    struct Crossing {
        count: u64,
        example: String,
    }

    let mut by_clusters: BTreeMap<(&str, &str), Crossing> = BTreeMap::new();
    for ((from, to), sent) in &traffic.pairs {
        if let (Some(from), Some(to)) = (by_address.get(from), by_address.get(to))
            && from.cluster != to.cluster
        {
            let first =
                || Crossing { count: 0, example: format!("{} to {}", from.name(), to.name()) };
            by_clusters.entry((&from.cluster, &to.cluster)).or_insert_with(first).count += sent.all;
        }
    }

    let mut hints = Vec::new();
    for ((from, to), Crossing { count, example }) in by_clusters {
        hints.push(format!(
            "{count} datagrams from cluster {from:?} to cluster {to:?}, which rejects them (for \
             example from {example}); check the seeds and the cluster names"
        ));
    }
    hints
}

/// Returns the parts of each cluster, where two nodes that gossip belong to the same part if one
/// has answered the other.
fn connected_parts<'a>(
    nodes: &'a [ObservedNode],
    traffic: &Traffic,
) -> BTreeMap<&'a str, Vec<BTreeSet<SocketAddr>>> {
    let gossiping = nodes.iter().filter(|node| traffic.sent_by(node.address).gossips >= MIN_PROBES);
    let mut unvisited: BTreeSet<(&str, SocketAddr)> =
        gossiping.map(|node| (node.cluster.as_str(), node.address)).collect();

    let mut neighbors: BTreeMap<SocketAddr, Vec<SocketAddr>> = BTreeMap::new();
    for ((from, to), _) in traffic.pairs.iter().filter(|(_, sent)| sent.answers > 0) {
        neighbors.entry(*from).or_default().push(*to);
        neighbors.entry(*to).or_default().push(*from);
    }

    let mut clusters: BTreeMap<&str, Vec<BTreeSet<SocketAddr>>> = BTreeMap::new();
    while let Some((cluster, first)) = unvisited.pop_first() {
        let mut part = BTreeSet::new();
        let mut reached = vec![first];
        while let Some(address) = reached.pop() {
            part.insert(address);
            for neighbor in neighbors.get(&address).into_iter().flatten() {
                if unvisited.remove(&(cluster, *neighbor)) {
                    reached.push(*neighbor);
                }
            }
        }
        clusters.entry(cluster).or_default().push(part);
    }
    clusters
}

/// Finds clusters whose parts exchange no answers with each other.
fn separate_parts(nodes: &[ObservedNode], traffic: &Traffic) -> Vec<String> {
    let clusters = connected_parts(nodes, traffic);
    let mut hints = Vec::new();
    for (cluster, parts) in clusters.iter().filter(|(_, parts)| parts.len() > 1) {
        let describe = |part: &BTreeSet<SocketAddr>| {
            Vec::from_iter(part.iter().map(ToString::to_string)).join(", ")
        };
        let parts = Vec::from_iter(parts.iter().map(describe)).join(" | ");
        hints.push(format!(
            "cluster {cluster:?} is partitioned into {parts}; a firewall separates the parts, or \
             they have no seed in common"
        ));
    }
    hints
}

fn other_protocols(by_address: &ByAddress<'_>, traffic: &Traffic) -> Vec<String> {
    let mut hints = Vec::new();
    for ((from, to), sent) in traffic.pairs.iter().filter(|(_, sent)| sent.others > 0) {
        if let Some(node) = by_address.get(to) {
            hints.push(format!(
                "{from} sends {} datagrams of another protocol to {}",
                sent.others,
                node.name()
            ));
        }
    }
    hints
}
