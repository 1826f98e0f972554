//! Checks that a node chooses the times and the targets of its rounds at random.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;

use super::ObservedMessage;
use super::rule::is_chance;
use crate::ObservedViolation;
use crate::verdict::Violation;

/// The number of rounds that a finding needs, because fewer rounds can be alike by chance.
const MIN_ROUNDS: usize = 20;
/// The smallest fraction of a correct node's intervals that differ from the median. With a timer as
/// coarse as that of Windows, only half of them differ.
const DIFFERENT_INTERVALS: f64 = 0.4;
/// The smallest fraction of rounds in which a correct node follows a target with a different target
/// than last time. The fraction is a half with two members, and greater with more.
const DIFFERENT_WAYS: f64 = 0.4;

#[derive(Debug)]
struct Round {
    timestamp: u64,
    target: SocketAddr,
}

/// A regularity that chance does not explain.
struct Pattern {
    /// How often the node followed the pattern.
    count: u64,
    expected: &'static str,
    actual: String,
}

/// The rounds of a node.
#[derive(Debug, Default)]
pub(super) struct Randomness {
    /// A finding that points to the node's first round.
    first: Option<ObservedViolation>,
    rounds: Vec<Round>,
    /// The targets of all the node's probes.
    targets: HashSet<SocketAddr>,
    most_members: usize,
}

impl Randomness {
    pub(super) fn on_sent(&mut self, message: &ObservedMessage<'_>) {
        self.most_members = self.most_members.max(message.heartbeats.map_or(0, |all| all.len()));
        if message.kind.is_probe() {
            self.targets.insert(message.datagram.to);
        }
        if message.is_round {
            self.first.get_or_insert_with(|| message.failure("MGP1-DIS-001", "", ""));
            self.rounds.push(Round { timestamp: message.timestamp, target: message.datagram.to });
        }
    }

    /// Whether the capture has what the node sends to each of its members.
    fn has_all_targets(&self) -> bool {
        self.targets.len() >= self.most_members.max(1)
    }

    /// Returns the time on the node's clock until which the capture has all of the node's
    /// broadcasts.
    pub(super) fn end_of_broadcasts(&self, interval: u64) -> u64 {
        // With up to five members, each of them gets all broadcasts.
        let has_all = self.most_members <= 5 || self.has_all_targets();
        match self.rounds.last() {
            Some(last) if has_all => last.timestamp.saturating_sub(2 * interval),
            _ => 0,
        }
    }

    /// Returns a finding for each choice that is not random.
    pub(super) fn failures(mut self, interval: u64, nodes: usize) -> Vec<ObservedViolation> {
        if self.rounds.len() < MIN_ROUNDS || !self.has_all_targets() {
            return Vec::new();
        }
        let Some(first) = self.first.take() else { return Vec::new() };

        self.rounds.sort_by_key(|round| round.timestamp);
        let found = [self.intervals(interval, nodes), self.order(nodes)].into_iter().flatten();
        let finding = |Pattern { count, expected, actual }| {
            let violation = Violation::new("MGP1-DIS-001", expected, actual);
            ObservedViolation { count, violation, ..first.clone() }
        };
        found.map(finding).collect()
    }

    /// Finds rounds that follow each other at a fixed interval, to within 1%.
    fn intervals(&self, interval: u64, nodes: usize) -> Option<Pattern> {
        let gaps = self.rounds.array_windows().map(|[one, next]| next.timestamp - one.timestamp);
        let mut gaps: Vec<u64> = gaps.collect();
        gaps.sort_unstable();
        let usual = gaps[gaps.len() / 2];
        let is_equal = |gap: &&u64| 100 * gap.abs_diff(usual) <= usual;
        let equal = gaps.iter().filter(is_equal).count() as u64;
        let all = gaps.len() as u64;

        // For an interval below 50 ms, timestamps are too coarse to show a difference of 1%.
        let is_measurable = usual >= 50 && usual * 2 > interval;
        let is_random = is_chance(all - equal, all, DIFFERENT_INTERVALS, nodes);
        if !is_measurable || is_random {
            return None;
        }
        Some(Pattern {
            count: equal,
            expected: "intervals that differ by up to 10 % at random",
            actual: format!("{equal} of {all} intervals have {usual} ms"),
        })
    }

    /// Finds a fixed order of targets, in which each target always has the same successor.
    fn order(&self, nodes: usize) -> Option<Pattern> {
        let mut targets: Vec<SocketAddr> = Vec::new();
        for Round { target, .. } in &self.rounds {
            // Three rounds in a row to one target suggest a single member, and say nothing about
            // the order.
            if !targets.ends_with(&[*target, *target]) {
                targets.push(*target);
            }
        }

        let mut successors: HashMap<SocketAddr, SocketAddr> = HashMap::new();
        let mut same = 0;
        let mut all = 0;
        for &[target, next] in targets.array_windows() {
            if let Some(before) = successors.insert(target, next) {
                all += 1;
                same += u64::from(before == next);
            }
        }

        if is_chance(all - same, all, DIFFERENT_WAYS, nodes) {
            return None;
        }
        let members = successors.len();
        Some(Pattern {
            count: same,
            expected: "a random member in each round",
            actual: format!("the same order of {members} members in {same} of {all} rounds"),
        })
    }
}
