//! The invariants about traffic and failure detection.

use simulation::time::Micros;

use super::{CheckResult, Exemption, Invariant, InvariantChecker};
use crate::cluster::Cluster;
use crate::verdict::CaseError;

/// An idle cluster sends at most this many datagrams per node and second.
const MAX_IDLE_RATE: u64 = 30;
/// Seconds over which idle traffic is measured.
const IDLE_SECONDS: u64 = 3;
/// In a cluster up to this size, one broadcast reaches every node.
const ONE_HOP: usize = 10;
/// Enough for three hops, each with a `broadcastInterval`.
const SPREAD_TIME: Micros = Micros::millis(200);
/// Heartbeats can arrive too late by chance, but not this often in a row.
const DETOUR_ATTEMPTS: usize = 4;
/// With a higher latency, correct nodes can miss the time limits of these checks.
const MAX_LATENCY: Micros = Micros::millis(30);

impl InvariantChecker<'_> {
    /// Turns the cluster's counts of members that were marked DEAD into checks.
    pub(super) fn check_deaths(&mut self, cluster: &Cluster<'_>) {
        let invariant = Invariant::NoFalseDeath;
        for _ in 0..cluster.true_deaths {
            self.coverage.count_decided(invariant);
        }
        for _ in 0..cluster.excused_deaths {
            self.coverage.count_exempt(invariant, Exemption::RecentFault);
        }

        for death in &cluster.wrong_deaths {
            let since = death.at.since(cluster.detection_time());
            let outcome = if self.has_sealed_partition(cluster, since) {
                CheckResult::Exempt(Exemption::RecentFault)
            } else {
                let member = death.event["id"].as_str().unwrap_or_default();
                let actual = format!("{} marks {member} DEAD", cluster.nodes()[death.node].id);
                CheckResult::Violated("MGP1-LIV-011", actual)
            };
            self.record(death.at, invariant, None, outcome);
        }
    }

    /// Measures the traffic of a cluster that has converged.
    pub(super) fn check_quiet(&mut self, cluster: &mut Cluster<'_>) -> Result<(), CaseError> {
        let before = cluster.datagrams;
        self.run(cluster, Micros::seconds(IDLE_SECONDS), |_| ())?;
        let rate = (cluster.datagrams - before) / IDLE_SECONDS / cluster.nodes().len() as u64;

        let may_evict =
            |limit| self.history.writes.keys().any(|key| self.history.eviction(key) == Some(limit));
        let outcome = if rate <= MAX_IDLE_RATE {
            CheckResult::Held
        } else if may_evict(Exemption::StoreFull) {
            // Nodes that treat an entry dropped on arrival as new relay it forever (MGP1-STO-012).
            CheckResult::Exempt(Exemption::StoreFull)
        } else {
            let requirement =
                if may_evict(Exemption::TombstonesFull) { "MGP1-REC-003" } else { "MGP1-DIS-003" };
            CheckResult::Violated(requirement, format!("{rate} datagrams per node and second"))
        };
        self.record(cluster.now(), Invariant::Quiet, None, outcome);
        Ok(())
    }

    /// Returns why a check with a time limit cannot run, if it cannot.
    fn time_limit_exemption(&self, invariant: Invariant) -> Option<Exemption> {
        let scenario = self.scenario;
        let is_fast = scenario.loss == 0.0
            && scenario.latency <= MAX_LATENCY
            && scenario.parameters.keys().all(|name| name == "fanout");
        let is_disrupted_for_good =
            self.history.was_disrupted(Micros::MAX.since(Micros(1)), Micros::MAX);

        if !self.is_claimed(invariant) {
            Some(Exemption::ProfileNotClaimed)
        } else if is_disrupted_for_good {
            Some(Exemption::PermanentFault)
        } else if !is_fast {
            Some(Exemption::SlowNetwork)
        } else {
            None
        }
    }

    /// Writes one more key in a cluster that needs several hops for it.
    pub(super) fn check_spread(&mut self, cluster: &mut Cluster<'_>) -> Result<(), CaseError> {
        const KEY: &str = "spread";

        let nodes = cluster.up();
        if nodes.len() <= ONE_HOP {
            return Ok(());
        }
        if let Some(exemption) = self.time_limit_exemption(Invariant::Spread) {
            self.coverage.count_exempt(Invariant::Spread, exemption);
            return Ok(());
        }

        cluster.set(nodes[0], KEY, 1)?;
        cluster.run_for(SPREAD_TIME)?;
        let mut reached = 0;
        for node in &nodes {
            if !cluster.get(*node, KEY)?.is_null() {
                reached += 1;
            }
        }

        // Three quarters of the nodes are enough.
        let outcome = if reached * 4 >= nodes.len() * 3 {
            CheckResult::Held
        } else {
            let all = nodes.len();
            let actual = format!("only {reached} of {all} nodes have a write after {SPREAD_TIME}");
            CheckResult::Violated("MGP1-DIS-003", actual)
        };
        self.record(cluster.now(), Invariant::Spread, Some(KEY), outcome);
        Ok(())
    }

    /// Breaks each link of a three-node cluster in turn. Only then do nodes depend on heartbeats,
    /// and on what they know about the clock of the heartbeats' sender.
    pub(super) fn check_detours(&mut self, cluster: &mut Cluster<'_>) -> Result<(), CaseError> {
        if cluster.nodes().len() != 3 || cluster.up().len() != 3 {
            return Ok(());
        }

        for link in [[0, 1], [0, 2], [1, 2]] {
            let outcome = match self.time_limit_exemption(Invariant::Detour) {
                Some(exemption) => CheckResult::Exempt(exemption),
                None => break_link(cluster, link)?,
            };
            self.record(cluster.now(), Invariant::Detour, None, outcome);
        }
        Ok(())
    }
}

/// Checks that no node is marked DEAD while two nodes cannot reach each other.
fn break_link(cluster: &mut Cluster<'_>, [a, b]: [usize; 2]) -> Result<CheckResult, CaseError> {
    let time = cluster.detection_time();
    for _ in 0..DETOUR_ATTEMPTS {
        let seen = cluster.reports.len();
        cluster.cut_links(&[a], &[b]);
        cluster.cut_links(&[b], &[a]);
        cluster.run_for(time)?;
        cluster.heal_links(&[a], &[b]);
        cluster.heal_links(&[b], &[a]);

        if cluster.reports.drain(seen..).all(|report| report.event["to"] != "DEAD") {
            return Ok(CheckResult::Held);
        }
        cluster.run_for(time)?;
    }

    let [a, b] = [a, b].map(|node| &cluster.nodes()[node].id);
    let actual = format!("without the link between {a} and {b}, a member is marked DEAD");
    Ok(CheckResult::Violated("MGP1-LIV-011", actual))
}
