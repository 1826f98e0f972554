//! The invariants that a cluster must keep whatever faults it meets.
//!
//! The [`InvariantChecker`] compares the nodes with a [`ClusterHistory`] of what the scenario
//! requested. It takes only timestamps from the nodes, and checks those too. A check covers one
//! write, key or event, and ends in one of three ways: it holds, a named [`Exemption`] applies, or
//! a requirement is violated.
//!
//! A violation is reported under the requirement that should have prevented it. For example, a lost
//! write violates MGP1-REC-007 if it was future-dated, MGP1-REC-002 if its only holder stopped
//! cleanly, and otherwise MGP1-STO-006. Violated MUSTs are listed before violated SHOULDs.
//!
//! | Invariant | One check per |
//! |---|---|
//! | local write | request |
//! | survival | accepted request |
//! | provenance | key |
//! | convergence | key, and one for the member lists |
//! | initial sync | key and restart |
//! | registration | registration |
//! | lease | registration and observer |
//! | no false death | DEAD report |
//! | detour | link |
//! | spread, quiet | schedule |

mod archive;
mod convergence;
mod coverage;
mod exemption;
mod history;
mod initial_sync;
mod leases;
mod local_writes;
mod network;
mod registrations;
mod survival;

pub use coverage::Coverage;
pub use exemption::Exemption;
pub(super) use local_writes::Batch;

use std::collections::BTreeMap;
use std::fmt;

use simulation::time::Micros;

use serde_json::json;

use self::history::{ClusterHistory, Loss, NodeRun, Snapshot, read_store, store_of};
use self::leases::LeaseWatch;
use super::{Cluster, DepartedNode, Scenario};
use crate::oracle::store::Entry;
use crate::spec::requirements::{RequirementId, reason_not_to_judge};
use crate::verdict::{CaseError, Violation};

/// A node may lose its writes if it stops this soon after a partition or pause has ended.
const SETTLING_TIME: Micros = Micros::seconds(2);
/// The checker looks at the cluster at least this often, even if no node reports an event.
const POLL_INTERVAL: Micros = Micros::seconds(1);

/// A property that the operators of a cluster rely on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Invariant {
    /// A node applies a local write as it was requested.
    LocalWrite,
    /// An accepted write or deletion survives.
    Survival,
    /// Nodes hold nothing that nobody wrote.
    Provenance,
    /// The nodes converge after the last fault.
    Convergence,
    /// A node that has finished its initial sync has the cluster's entries.
    InitialSync,
    /// A registration lives as long as its writer.
    Registration,
    /// A registration outlives its writer by the writer's lease.
    Lease,
    /// No reachable node is marked DEAD.
    NoFalseDeath,
    /// Heartbeats take a detour around a broken link.
    Detour,
    /// A write spreads quickly.
    Spread,
    /// An idle cluster is quiet.
    Quiet,
}

impl Invariant {
    /// The short name in the output of `search`.
    pub fn name(self) -> &'static str {
        match self {
            Self::LocalWrite => "local write",
            Self::Survival => "survival",
            Self::Provenance => "provenance",
            Self::Convergence => "convergence",
            Self::InitialSync => "initial sync",
            Self::Registration => "registration",
            Self::Lease => "lease",
            Self::NoFalseDeath => "no false death",
            Self::Detour => "detour",
            Self::Spread => "spread",
            Self::Quiet => "quiet",
        }
    }

    /// The invariant in one sentence.
    pub fn statement(self) -> &'static str {
        match self {
            Self::LocalWrite => "a node stores a valid local write exactly as it was requested",
            Self::Survival => "an accepted write or deletion stays until the key is written again",
            Self::Provenance => "every entry in the cluster comes from a requested write",
            Self::Convergence => {
                "soon after the last fault, all nodes list each other and hold the same entries"
            }
            Self::InitialSync => "a node that has finished its initial sync has its peers' entries",
            Self::Registration => {
                "a registration is visible while its writer runs, and ends with its writer's lease"
            }
            Self::Lease => "a registration stays visible for the lease after its writer has exited",
            Self::NoFalseDeath => "no node marks a running, reachable member DEAD",
            Self::Detour => "two nodes whose link breaks stay members while a third reaches both",
            Self::Spread => "in a healthy cluster, a write reaches nearly all nodes at once",
            Self::Quiet => "a cluster without writes or faults sends little",
        }
    }

    /// The profiles without which correct nodes cannot keep the invariant.
    fn profiles(self) -> &'static [&'static str] {
        match self {
            Self::LocalWrite | Self::Provenance | Self::Quiet => &[],
            Self::NoFalseDeath | Self::Detour | Self::Spread => &["membership"],
            Self::Survival | Self::Convergence | Self::InitialSync | Self::Registration => {
                &["membership", "anti-entropy"]
            }
            Self::Lease => &["membership", "anti-entropy", "leases"],
        }
    }
}

/// A failed check of an invariant.
#[derive(Debug, Clone, PartialEq)]
pub struct FailedCheck {
    /// The violated invariant.
    pub invariant: Invariant,
    /// The requirement that should have protected the invariant in this situation.
    pub requirement: RequirementId,
    /// The virtual time at which the checker noticed.
    pub at: Micros,
    /// The key, if the check was about one.
    pub key: Option<String>,
    /// What the nodes did.
    pub actual: String,
}

impl FailedCheck {
    /// Whether the requirement is a MUST rather than a SHOULD.
    pub fn is_absolute(&self) -> bool {
        self.requirement.requirement().keyword.is_absolute()
    }
}

impl From<&FailedCheck> for Violation {
    fn from(check: &FailedCheck) -> Self {
        let actual = format!("at {} ms: {}", check.at.as_millis(), check.actual);
        Self::new(&check.requirement, check.invariant.statement(), actual)
    }
}

impl fmt::Display for FailedCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Violation { requirement, expected, actual, .. } = self.into();
        write!(f, "{requirement}: {expected}\n  {actual}")
    }
}

/// How one check ended.
#[derive(Debug)]
enum CheckResult {
    Held,
    Exempt(Exemption),
    /// The id of the requirement, and what the nodes did.
    Violated(&'static str, String),
}

impl CheckResult {
    fn exemption(&self) -> Option<Exemption> {
        match self {
            Self::Exempt(exemption) => Some(*exemption),
            Self::Held | Self::Violated(..) => None,
        }
    }
}

/// Follows a scenario as it runs, and checks the invariants.
pub(super) struct InvariantChecker<'s> {
    scenario: &'s Scenario,
    /// The profiles that all nodes claim.
    profiles: Vec<String>,
    history: ClusterHistory,
    /// For each node in its initial sync, the entries that all of its peers held when it started.
    baselines: BTreeMap<usize, initial_sync::Baseline>,
    /// The registrations of exited writers whose leases have not ended.
    lease_watches: Vec<LeaseWatch>,
    /// How many of the cluster's reports the checker has read.
    reports_read: usize,
    coverage: Coverage,
    failed: Vec<FailedCheck>,
}

impl<'s> InvariantChecker<'s> {
    pub(super) fn new(scenario: &'s Scenario, cluster: &Cluster<'_>) -> Self {
        Self {
            scenario,
            profiles: cluster.support.profiles(),
            history: ClusterHistory::new(scenario, cluster),
            baselines: BTreeMap::new(),
            lease_watches: Vec::new(),
            reports_read: 0,
            coverage: Coverage::default(),
            failed: Vec::new(),
        }
    }

    /// Lets time pass, and calls `on_report` whenever a node has reported an event.
    pub(super) fn run(
        &mut self,
        cluster: &mut Cluster<'_>,
        time: Micros,
        mut on_report: impl FnMut(&Cluster<'_>),
    ) -> Result<(), CaseError> {
        let end = cluster.now() + time;
        loop {
            cluster.run_until(end.since(cluster.now()).min(POLL_INTERVAL), |cluster| {
                on_report(cluster);
                self.observe(cluster)?;
                Ok(false)
            })?;
            self.check_leases(cluster, None)?;
            if cluster.now() >= end {
                return Ok(());
            }
        }
    }

    /// Handles what the nodes have reported since the last call.
    fn observe(&mut self, cluster: &mut Cluster<'_>) -> Result<(), CaseError> {
        while let Some(report) = cluster.reports.get(self.reports_read) {
            self.reports_read += 1;
            let node = report.node;
            match report.event["event"].as_str() {
                Some("synchronized") => self.check_initial_sync(cluster, node)?,
                Some("entry") => {
                    let key = report.event["key"].as_str().unwrap_or_default().to_owned();
                    self.history.note_arrival(cluster, node, &key)?;
                    self.check_leases(cluster, Some((node, &key)))?;
                }
                _ => {}
            }
        }

        for departure in std::mem::take(&mut cluster.departures) {
            let loss = if self.could_hand_off(cluster, &departure) {
                Loss::NotHandedOff
            } else {
                Loss::Excused(Exemption::StoppedWhilePeersAway)
            };
            let store = read_store(&departure.entries);
            self.history.note_exit(cluster, departure.node, &store, loss)?;
            self.watch_leases(cluster, departure.node)?;
        }
        Ok(())
    }

    /// Whether all peers were ready to take the writes of a node that has just left.
    fn could_hand_off(&self, cluster: &Cluster<'_>, departure: &DepartedNode) -> bool {
        if self.history.was_disrupted(departure.told_at.since(SETTLING_TIME), cluster.now()) {
            return false;
        }
        let peers = cluster.running();
        let is_ready =
            |peer: &usize| cluster.nodes()[*peer].is_synchronized && !cluster.is_stopping(*peer);
        peers.len() + 1 == cluster.nodes().len() && peers.iter().all(is_ready)
    }

    /// Call this before a node is killed.
    pub(super) fn before_kill(
        &mut self,
        cluster: &mut Cluster<'_>,
        node: usize,
    ) -> Result<(), CaseError> {
        if cluster.running().contains(&node) {
            let store = store_of(cluster, node)?;
            self.history.note_exit(cluster, node, &store, Loss::Excused(Exemption::Crash))?;
            self.watch_leases(cluster, node)?;
        }
        Ok(())
    }

    /// Call this when a node is told to stop.
    pub(super) fn before_stop(&mut self, cluster: &Cluster<'_>, node: usize) {
        self.history.stopped_runs.insert(NodeRun::latest(cluster, node));
    }

    /// Call this before each restart that the scenario asks for.
    pub(super) fn before_restart(
        &mut self,
        cluster: &mut Cluster<'_>,
        node: usize,
    ) -> Result<(), CaseError> {
        self.note_concurrent_starts(cluster, node)?;
        self.history.note_restart(node);
        self.take_baseline(cluster, node)
    }

    /// Checks the final state, after the nodes have converged or have had their time to do so.
    /// Returns the failed checks, violated MUSTs first.
    pub(super) fn finish(
        mut self,
        cluster: &mut Cluster<'_>,
        has_lost_seeds: bool,
    ) -> Result<(Vec<FailedCheck>, Coverage), CaseError> {
        let has_converged = self.has_converged(cluster)?;
        if has_converged {
            self.check_quiet(cluster)?;
        }

        self.wait_for_registrations_to_end(cluster)?;
        self.check_deaths(cluster);
        let state = self.check_convergence(cluster, has_lost_seeds)?;
        self.check_provenance(cluster, &state);
        self.check_survival(cluster, &state);
        self.check_registrations(cluster, &state)?;

        // These checks write a key and break links, so they come after all comparisons.
        if has_converged {
            self.check_spread(cluster)?;
            self.check_detours(cluster)?;
        }

        self.failed.sort_by_key(|check| !check.is_absolute());
        Ok((self.failed, self.coverage))
    }

    /// Whether the nodes claim all profiles that an invariant needs.
    fn is_claimed(&self, invariant: Invariant) -> bool {
        invariant.profiles().iter().all(|needed| self.profiles.iter().any(|name| name == needed))
    }

    /// Counts one check. A violation counts only if the nodes claim the profiles that it concerns.
    fn record(
        &mut self,
        at: Micros,
        invariant: Invariant,
        key: Option<&str>,
        outcome: CheckResult,
    ) {
        match outcome {
            CheckResult::Held => self.coverage.count_decided(invariant),
            CheckResult::Exempt(exemption) => self.coverage.count_exempt(invariant, exemption),
            CheckResult::Violated(id, _)
                if !self.is_claimed(invariant)
                    || reason_not_to_judge(id, &self.profiles).is_some() =>
            {
                self.coverage.count_exempt(invariant, Exemption::ProfileNotClaimed);
            }
            CheckResult::Violated(id, actual) => {
                self.coverage.count_decided(invariant);
                let requirement = RequirementId::new(id);
                let key = key.map(str::to_owned);
                self.failed.push(FailedCheck { invariant, requirement, at, key, actual });
            }
        }
    }
}

/// The entries on which the nodes have converged.
#[derive(Default)]
struct FinalState {
    store: Snapshot,
    /// The keys on which the nodes disagree.
    disputed: BTreeMap<String, Dispute>,
}

/// How the check of convergence has ended for a key on which the nodes disagree.
#[derive(Clone, Copy)]
enum Dispute {
    /// The check has failed, so no other check needs to report the key.
    Reported,
    /// The disagreement is allowed, and the other checks of the key get the same exemption.
    Exempt(Exemption),
}

/// Describes the entry of a key in a message.
fn describe(key: &str, entry: Option<&Entry>) -> String {
    entry.map_or_else(
        || format!("no entry for {key}", key = json!(key)),
        |entry| entry.canonical(key),
    )
}
