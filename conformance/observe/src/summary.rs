//! The first pass over a capture, which finds the nodes and estimates their `gossipInterval`.

use std::collections::{BTreeMap, HashSet};
use std::net::SocketAddr;

use super::addresses::{Addresses, named_in};
use super::capture::Capture;
use super::content::{Content, content};
use super::rounds::RoundFinder;
use crate::oracle::Message;
use crate::spec::parameters;

/// The number of gaps between GOSSIPs that an estimate of the interval needs.
const MIN_GAPS: usize = 10;
/// The number of gaps that a lower bound needs, because missing datagrams could have lengthened all
/// of a smaller number.
const MIN_SHORT_GAPS: usize = 20;

/// What must be known before the first datagram can be checked.
pub(super) struct CaptureSummary {
    /// Addresses that send messages.
    pub(super) sources: HashSet<SocketAddr>,
    pub(super) addresses: Addresses,
    /// The median time between the GOSSIPs of each node whose traffic the capture has, in
    /// milliseconds.
    pub(super) intervals: BTreeMap<SocketAddr, u64>,
    /// A lower bound for the nodes' `gossipInterval`. It is 0 if the capture is too short to show
    /// the interval, which disables the limit on probes.
    pub(super) gossip_interval: u64,
    /// The best estimate of the `gossipInterval` of most nodes.
    pub(super) usual_interval: u64,
}

/// The GOSSIPs with a `pingId` that one node has sent, which is one in each round.
#[derive(Default)]
struct Rounds {
    /// The `timestamp` and `pingId` of each probe so far.
    probes: HashSet<(u64, String)>,
    timestamps: Vec<u64>,
    targets: HashSet<SocketAddr>,
}

impl Rounds {
    fn add(&mut self, to: SocketAddr, probe: &Message) {
        let timestamp = probe["timestamp"].as_u64().unwrap_or_default();
        // A capture can have a probe from both sides of NAT.
        let is_new = self.probes.insert((timestamp, probe["data"]["pingId"].to_string()));
        if is_new {
            self.timestamps.push(timestamp);
            self.targets.insert(to);
        }
    }

    /// Returns the milliseconds between consecutive rounds, the shortest first.
    fn sorted_gaps(&self) -> Vec<u64> {
        let pairs = self.timestamps.array_windows();
        let mut gaps = Vec::from_iter(pairs.map(|[one, next]| next.saturating_sub(*one)));
        gaps.sort_unstable();
        gaps
    }
}

impl CaptureSummary {
    pub(super) fn of(capture: &Capture) -> Self {
        let mut sources = HashSet::new();
        let mut addresses = Addresses::default();
        let mut rounds_by_node: BTreeMap<SocketAddr, Rounds> = BTreeMap::new();
        let mut round_finder = RoundFinder::default();
        for datagram in &capture.datagrams {
            let content = content(datagram, |_| false);
            if let Content::Message(message) = &content {
                addresses.add(datagram, message);
                let is_round = round_finder.add(datagram, message);
                if is_round {
                    let rounds = rounds_by_node.entry(named_in(message, datagram)).or_default();
                    rounds.add(datagram.to, message);
                }
            }
            if matches!(content, Content::Message(_) | Content::Invalid) {
                sources.insert(datagram.from);
            }
        }

        // On one host, tcpdump sees only a part of what the nodes on other hosts send.
        let target_counts = rounds_by_node.values().map(|rounds| rounds.targets.len());
        let most_targets = target_counts.max().unwrap_or_default();
        rounds_by_node.retain(|_, rounds| 2 * rounds.targets.len() > most_targets);

        let mut intervals = BTreeMap::new();
        let mut short_gaps = Vec::new();
        for (node, rounds) in rounds_by_node {
            let gaps = rounds.sorted_gaps();
            if gaps.len() >= MIN_GAPS {
                intervals.insert(node, gaps[gaps.len() / 2]);
            }
            if gaps.len() >= MIN_SHORT_GAPS {
                // Lost datagrams make gaps longer, so the rate limits are based on the short gaps.
                short_gaps.push(gaps[gaps.len() / 10]);
            }
        }

        let default = parameters::default("gossipInterval");
        Self {
            sources,
            addresses,
            gossip_interval: short_gaps.into_iter().min().unwrap_or_default(),
            usual_interval: median(intervals.values().copied().collect()).unwrap_or(default),
            intervals,
        }
    }
}

fn median(mut values: Vec<u64>) -> Option<u64> {
    values.sort_unstable();
    values.get(values.len() / 2).copied()
}
