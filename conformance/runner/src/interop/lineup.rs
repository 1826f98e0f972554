//! Runs one scenario with one combination of implementations.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::cluster::{ProcessCluster, ScenarioError};
use super::failure::StepFailure;
use super::node::{ProcessNode, SilentNode};
use super::{ClusterEvidence, ID_PREFIX, InteropScenario, Participant, evidence};
use crate::cases::{Level, Needs};
use crate::implementation::RunOptions;
use crate::run::{
    Circumstances, Crash, Outcome, OutcomeStatus, Phase, RetryPolicy, Stage, apply_known_failures,
    describe_speed,
};
use crate::run::{Invocation, Task};
use crate::udp::{Timeout, slowdown};
use crate::verdict::{Verdict, Violation};

/// The largest factor by which the machine's load lengthens the timers of a first attempt.
const MAX_INITIAL_SLOWDOWN: u64 = 3;

/// Returns every pair of the items, followed by all items together if there are more than two.
/// A single item is paired with itself.
pub fn combinations<T: Copy>(items: &[T]) -> Vec<Vec<T>> {
    if let [only] = items {
        return vec![vec![*only, *only]];
    }
    let mut combinations = Vec::new();
    for (index, first) in items.iter().enumerate() {
        combinations.extend(items[index + 1..].iter().map(|second| vec![*first, *second]));
    }
    if items.len() > 2 {
        combinations.push(items.to_vec());
    }
    combinations
}

/// Measures the machine's load, and returns the factor by which the nodes' timers should be longer
/// in a first attempt. Scenarios take long, so the factor is smaller than that of test cases.
pub fn initial_slowdown() -> u64 {
    slowdown().min(MAX_INITIAL_SLOWDOWN)
}

/// The implementations of one column of the matrix. Each scenario starts a new cluster of them.
pub struct Lineup<'a> {
    participants: Vec<&'a Participant>,
    seed: u64,
    slowdown: u64,
    retries: RetryPolicy,
    /// Whether the prerequisite scenario did not pass, so that every other one would wait in vain.
    cannot_join: AtomicBool,
}

impl<'a> Lineup<'a> {
    /// Creates a lineup with one node for each participant. `seed` seeds the relay's random faults,
    /// and `slowdown` multiplies the nodes' timers in a first attempt.
    pub fn new(participants: Vec<&'a Participant>, seed: u64, slowdown: u64) -> Self {
        Self {
            participants,
            seed,
            slowdown,
            retries: RetryPolicy::default(),
            cannot_join: AtomicBool::new(false),
        }
    }

    /// Returns the name of the lineup in reports, such as `rust + java`.
    pub fn name(&self) -> String {
        self.names().join(" + ")
    }

    /// Explains why the lineup's scenarios will be slow, if they will.
    pub fn describe_speed(&self) -> String {
        let implementations =
            self.participants.iter().map(|participant| &participant.implementation);
        describe_speed(&Vec::from_iter(implementations), self.slowdown)
    }

    fn names(&self) -> Vec<String> {
        self.participants.iter().map(|participant| participant.name().to_owned()).collect()
    }

    /// Returns the id of a scenario with this lineup. The order of the nodes does not affect it.
    pub fn id(&self, scenario: &InteropScenario) -> String {
        let mut names = self.names();
        names.sort();
        format!("{ID_PREFIX}{}/{}", scenario.name, names.join("+"))
    }

    /// Runs a scenario, and retries it if load may have made it fail.
    pub fn run(&self, scenario: &'static InteropScenario) -> Outcome {
        let mut attempts = Vec::new();
        let outcome = self.retries.run(self.slowdown, self.participants.len(), |slowdown| {
            // This timeout only measures the machine's load during the attempt.
            let load = Timeout::after(Duration::ZERO);
            let (outcome, silent) =
                self.watched_attempt(scenario, slowdown.unwrap_or(self.slowdown));
            if !silent.is_empty() {
                attempts.push((outcome.clone(), silent));
            }
            let circumstances = Circumstances {
                was_machine_busy: load.was_machine_busy(),
                longest_stall: load.longest_stall(),
                ..Circumstances::default()
            };
            (outcome, circumstances)
        });
        let outcome = self.with_hang(outcome, attempts);

        if scenario.phase() == Phase::Prerequisite && *outcome.verdict() != Verdict::Pass {
            self.cannot_join.store(true, Ordering::Relaxed);
        }
        outcome
    }

    /// Waits until the silent nodes of these attempts have answered or hung. The first hang replaces
    /// the outcome, unless a new failure is proven already.
    fn with_hang(&self, outcome: Outcome, attempts: Vec<(Outcome, Vec<SilentNode>)>) -> Outcome {
        if outcome.is_proven() && outcome.status() == OutcomeStatus::Fail {
            attempts.iter().flat_map(|(_, silent)| silent).for_each(|node| node.silence.dismiss());
            return outcome;
        }

        for (attempt, silent) in attempts {
            let Some((verdict, finding)) = silent.iter().find_map(SilentNode::hang) else {
                continue;
            };
            let crash = finding.is_some().then(Crash::default);
            let mut cluster = attempt.cluster.clone().unwrap_or_default();
            cluster.findings = Vec::from_iter(finding);
            let mut hung = Outcome {
                crash,
                cluster: Some(cluster),
                further_proofs: Vec::new(),
                took: outcome.took,
                attempts: outcome.attempts,
                ..attempt
            };
            hung.revise(Stage::Process, "a node has stayed silent", verdict);
            self.apply_known_failures(&mut hung);
            return hung;
        }
        outcome
    }

    /// Runs a scenario once, with timers that are longer by the factor `slowdown`.
    pub fn attempt(&self, scenario: &'static InteropScenario, slowdown: u64) -> Outcome {
        let (outcome, silent) = self.watched_attempt(scenario, slowdown);
        silent.iter().for_each(|node| node.silence.dismiss());
        outcome
    }

    /// Works like [`Self::attempt`], and also returns the nodes that have fallen silent.
    fn watched_attempt(
        &self,
        scenario: &'static InteropScenario,
        slowdown: u64,
    ) -> (Outcome, Vec<SilentNode>) {
        let began = Instant::now();
        let Played { verdict, evidence, has_crashed, silent } =
            self.play_unless_skipped(scenario, slowdown);

        let evidence = ClusterEvidence {
            nodes: self.names(),
            scenario: scenario.name,
            is_encrypted: scenario.is_encrypted(),
            ..evidence
        };
        let is_basic = scenario.phase() == Phase::Prerequisite;
        let proofs = evidence
            .findings
            .iter()
            .filter(|blame| blame.is_proven)
            .map(|blame| Violation::proven(blame.requirement, &blame.expected, &blame.actual));
        let mut outcome = Outcome {
            // Any other finding may be a consequence of the crash.
            further_proofs: if has_crashed { Vec::new() } else { proofs.collect() },
            case: self.id(scenario),
            level: if is_basic { Level::Basic } else { Level::Behaviour },
            crash: has_crashed.then(Crash::default),
            cluster: Some(Box::new(evidence)),
            invocation: self.invocation(),
            ..Outcome::empty(&self.name(), Needs::Wire, verdict, began.elapsed())
        };
        self.apply_known_failures(&mut outcome);
        (outcome, silent)
    }

    fn apply_known_failures(&self, outcome: &mut Outcome) {
        let known = self
            .participants
            .iter()
            .flat_map(|participant| &participant.implementation.known_failures);
        apply_known_failures(outcome, known);
    }

    fn play_unless_skipped(&self, scenario: &InteropScenario, slowdown: u64) -> Played {
        if let Some(missing) = scenario.missing(&self.participants) {
            let mut skipped = Played::without_cluster(Verdict::Skipped(missing));
            skipped.evidence.lacking = scenario.lacking(&self.participants);
            return skipped;
        }
        if self.cannot_join.load(Ordering::Relaxed) {
            return Played::without_cluster(Verdict::Skipped("join must pass first".to_owned()));
        }

        let mut cluster = match ProcessCluster::new(&self.participants, slowdown, self.seed) {
            Ok(cluster) => cluster,
            Err(error) => {
                let why = format!("cannot set up the relay: {error}; try fewer --jobs");
                return Played::without_cluster(Verdict::Error(why));
            }
        };
        let (verdict, evidence) = play(scenario, &mut cluster);
        let silent = cluster.nodes.iter_mut().flat_map(SilentNode::take_all).collect();
        Played { verdict, evidence, has_crashed: cluster.has_crashed(), silent }
    }

    /// Returns the command that selects this lineup again.
    fn invocation(&self) -> Invocation {
        let mut sources = Vec::new();
        let mut options = RunOptions::default();
        for Participant { implementation, .. } in &self.participants {
            if !sources.contains(&implementation.source) {
                sources.push(implementation.source.clone());
            }
            // One command line has set the limits of all participants.
            options = RunOptions { seed: self.seed, ..implementation.options.clone() };
        }
        Invocation { task: Task::WholeRun, sources, options }
    }
}

/// What one attempt at a scenario has observed.
struct Played {
    verdict: Verdict,
    evidence: ClusterEvidence,
    has_crashed: bool,
    silent: Vec<SilentNode>,
}

impl Played {
    fn without_cluster(verdict: Verdict) -> Self {
        let evidence = ClusterEvidence::default();
        Self { verdict, evidence, has_crashed: false, silent: Vec::new() }
    }
}

/// Plays a scenario in a new cluster. A crash, an invalid message or a failed shutdown fails the
/// scenario, whatever else happened.
fn play(
    scenario: &InteropScenario,
    cluster: &mut ProcessCluster<'_>,
) -> (Verdict, ClusterEvidence) {
    let result = (scenario.procedure)(cluster);
    for number in cluster.numbers() {
        cluster.stop(number);
    }

    let invalid = evidence::invalid_messages(cluster);
    let failed_shutdown = cluster.nodes.iter().find_map(ProcessNode::failed_shutdown);
    let summary = match (invalid.first(), &failed_shutdown) {
        (Some(finding), _) => Some(format!("{} sent an invalid message", finding.node)),
        (None, Some(finding)) => Some(format!("{} did not stop cleanly", finding.node)),
        (None, None) => None,
    };
    let mut failure = match (cluster.expect_no_crash().and(result), summary) {
        (Err(ScenarioError::Failed(failure)), _) => failure,
        (_, Some(summary)) => StepFailure::new(summary),
        (Ok(()), None) => return (Verdict::Pass, ClusterEvidence::default()),
        (Err(ScenarioError::Unsupported(reason)), None) => {
            return (Verdict::Skipped(reason), ClusterEvidence::default());
        }
        (Err(ScenarioError::Setup(reason)), None) => {
            return (Verdict::Error(reason), evidence::collect(cluster, StepFailure::default()));
        }
    };
    failure.findings.extend(invalid.into_iter().chain(failed_shutdown));
    (Verdict::ClusterFailed(failure.summary.clone()), evidence::collect(cluster, failure))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_pair_meets_once_and_then_all_meet() {
        assert_eq!(combinations(&[1]), [[1, 1]]);
        assert_eq!(combinations(&[1, 2]), [[1, 2]]);
        assert_eq!(combinations(&[1, 2, 3]), [vec![1, 2], vec![1, 3], vec![2, 3], vec![1, 2, 3]]);
    }
}
