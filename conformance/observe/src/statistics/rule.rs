//! Decides whether a node violates a rule, or whether chance explains its failures.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use crate::ObservedViolation;

/// The accepted false-alarm rate is one in this many captures of correct nodes, of any length.
const CAPTURES: f64 = 10_000.0;
/// An upper bound for the number of rules that are tested for each node.
const RULES: f64 = 16.0;

/// How often a node did what a rule demands, and how often not.
#[derive(Debug, Default)]
pub(super) struct Rule {
    successes: u64,
    failures: u64,
    first: Option<ObservedViolation>,
}

impl Rule {
    /// Counts a success or a failure. Only the first failure is kept as a finding.
    pub(super) fn count(&mut self, is_success: bool, failure: impl FnOnce() -> ObservedViolation) {
        if is_success {
            self.count_success();
        } else {
            self.count_failure(failure);
        }
    }

    pub(super) fn count_success(&mut self) {
        self.successes += 1;
    }

    fn count_failure(&mut self, failure: impl FnOnce() -> ObservedViolation) {
        self.failures += 1;
        self.first.get_or_insert_with(failure);
    }

    /// Returns the first failure if a correct node would hardly fail so often. `rate` is the
    /// fraction of the traffic that the capture has, and therefore the success rate of a correct
    /// node.
    pub(super) fn broken(self, rate: f64, nodes: usize) -> Option<ObservedViolation> {
        let all = self.successes + self.failures;
        // Harmless causes can affect one kind of exchange more than others, so the node must reach
        // less than a fifth of the expected rate.
        let fails_mostly = 5.0 * self.successes as f64 <= rate * all as f64;
        let failure = self.first?;
        if !fails_mostly || is_chance(self.successes, all, rate, nodes) {
            return None;
        }
        Some(ObservedViolation { count: self.failures, ..failure })
    }
}

/// The rules of one node, by name.
pub(super) type Rules = BTreeMap<&'static str, Rule>;

/// Datagrams that a node must send soon. Each has the finding to report if the node does not, and
/// the finding's `to` is the destination.
#[derive(Debug, Default)]
pub(super) struct DueDatagrams(pub Vec<ObservedViolation>);

impl DueDatagrams {
    /// Adds a finding. Beyond a limit, new findings are dropped, because every message of the node
    /// scans the list, and a flood of senders would make that cost quadratic.
    pub(super) fn add(&mut self, finding: ObservedViolation) {
        const MAX_PENDING: usize = 256;
        if self.0.len() < MAX_PENDING {
            self.0.push(finding);
        }
    }

    /// Counts a success for each datagram to this address that has become due since `since`.
    pub(super) fn count_sent(&mut self, to: SocketAddr, since: Duration, rule: &mut Rule) {
        let is_done = |finding: &mut ObservedViolation| finding.to == to && finding.at >= since;
        for _ in self.0.extract_if(.., is_done) {
            rule.count_success();
        }
    }

    /// Counts a failure for each datagram that became due before `before`.
    pub(super) fn count_overdue(&mut self, before: Duration, rule: &mut Rule) {
        let is_late = |finding: &mut ObservedViolation| finding.at < before;
        for finding in self.0.extract_if(.., is_late) {
            rule.count_failure(|| finding);
        }
    }
}

/// Returns whether chance explains so few successes in `all` attempts, each of which succeeds at
/// `rate`. The logarithm of the Chernoff bound never underestimates the probability, and never
/// underflows.
pub(super) fn is_chance(successes: u64, all: u64, rate: f64, nodes: usize) -> bool {
    // A capture never shows that a rate is exactly 0 or 1.
    let rate = rate.clamp(0.01, 0.99);
    let share = successes as f64 / all.max(1) as f64;

    // The Chernoff bound for the probability of this share is `exp(-surprise)`.
    let term = |share: f64, rate: f64| if share > 0.0 { share * (share / rate).ln() } else { 0.0 };
    let surprise = all as f64 * (term(share, rate) + term(1.0 - share, 1.0 - rate));

    // Each rule of each node is another opportunity for a false alarm.
    let tests = CAPTURES * RULES * nodes as f64;
    share >= rate || surprise < tests.ln()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_chance_explains_does_not_depend_on_the_length() {
        for all in [100, 10_000, 1_000_000, 1_000_000_000] {
            assert!(is_chance(all * 6 / 10, all, 0.6, 3), "{all}");
            assert!(!is_chance(all / 10, all, 0.6, 3), "{all}");
        }
        assert!(is_chance(0, 3, 0.9, 3));
        assert!(is_chance(0, 0, 0.9, 3));
    }
}
