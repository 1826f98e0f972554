//! The result of one test case, and how it counts.

pub(super) mod attempt;
pub(crate) mod cluster_evidence;
mod crash;
pub mod details;
mod findings;
pub(super) mod part;
mod ruling;
pub(super) mod status;

use std::time::Duration;

use self::attempt::{RecordedAttempt, Retry};
use self::cluster_evidence::ClusterEvidence;
pub use self::crash::{Crash, CrashCause};
pub use self::ruling::{Revision, Ruling, Stage};
use self::status::OutcomeStatus;
use super::invocation::{Invocation, Task};
use crate::cases::{CaseKind, Level, Needs};
use crate::checks::{CheckedRequirements, Shortfall};
use crate::implementation::Implementation;
use crate::implementation::adapter::diagnosis::AdapterFindings;
use crate::spec::groups;
use crate::text::shorten;
use crate::trace::Trace;
use crate::verdict::{LoggedDatagram, Verdict, Violation};

/// The start of the id of every interop scenario.
pub(crate) const INTEROP_ID_PREFIX: &str = "interop/";

/// How many failures of each transport run again alone, to check their replay commands.
pub(super) const CHECKED_REPLAYS: usize = 3;

/// The number of characters that an outcome keeps of each message, which can quote an adapter.
const MAX_TEXT: usize = 4_000;
/// The number of bytes that an outcome keeps of each datagram, twice as many as UDP can carry.
const MAX_DATAGRAM: usize = 1 << 17;

/// The result of one test case on one implementation, or of one interop scenario in one cluster.
#[derive(Debug, Clone)]
pub struct Outcome {
    /// The name of the implementation, or the names of all implementations in the cluster.
    pub implementation: String,
    /// How the test case reached the implementation.
    pub needs: Needs,
    /// The id of the test case.
    pub case: String,
    /// Where the inputs of the test case come from.
    pub kind: CaseKind,
    /// The bug that the test case detects, if the case checks one whole vector.
    pub vector_detects: Option<String>,
    /// The bug that the test case was written to detect, if the case did not pass.
    pub detects: Option<String>,
    /// What a test case that is written in Rust does and expects, if the case did not pass.
    pub description: Option<String>,
    /// The steps of a pass, if the run is verbose.
    pub script: Option<Box<Script>>,
    /// How much the test case relies on behavior that other cases test.
    pub level: Level,
    /// The ids of the requirements that the test case lists.
    pub requirements: Vec<String>,
    /// The requirements that the test case really checked.
    pub checked: CheckedRequirements,
    /// The [verdict](Self::verdict), and how it has changed.
    pub ruling: Ruling,
    /// How long the test case took, including retries, but not the starts of its nodes.
    pub took: Duration,
    /// The datagrams that were exchanged, oldest first. Long cases omit the middle.
    pub datagrams: Vec<LoggedDatagram>,
    /// The output of the nodes, if the test case did not pass and they wrote anything.
    pub log: Option<String>,
    /// Present if a node exited on its own or hung, or its adapter reported an internal error.
    pub crash: Option<Crash>,
    /// Why the test case was skipped, unless the node or the system lacks something that it needs.
    pub omission: Option<Omission>,
    /// How the test case passed, if it passed only after a retry.
    pub retry: Option<Retry>,
    /// The first attempt with all its evidence, if a later attempt decided.
    pub first_attempt: Option<Box<Outcome>>,
    /// Every attempt, oldest first, unless the only attempt is this outcome.
    pub attempts: Vec<RecordedAttempt>,
    /// The failures that a control run has put down to another bug, that a crash has displaced, or
    /// that the model could not decide.
    pub excused: Vec<Outcome>,
    /// The proven violations of other MUSTs than the verdict's, which no known failure may hide.
    pub further_proofs: Vec<Violation>,
    /// The scenario and the evidence from its nodes, if this is an outcome of `interop`.
    pub cluster: Option<Box<ClusterEvidence>>,
    /// The reason from the implementation file, if the file lists this failure as known.
    pub known_failure: Option<String>,
    /// How a known failure relates to this failure, such as why it does not cover this failure.
    pub note: Option<String>,
    /// What suggests that the adapter, and not the node, is the cause of a problem.
    pub adapter: AdapterFindings,
    /// What has to run before the test case to reproduce its failure.
    pub depends_on: DependsOn,
    /// The run on this implementation or cluster, from which [`Self::replay`] is derived.
    pub invocation: Invocation,
}

/// The steps of a test case that has passed, and the datagrams that belong to them.
#[derive(Debug, Clone, Default)]
pub struct Script {
    pub trace: Trace,
    pub datagrams: Vec<LoggedDatagram>,
}

/// Why a test case was skipped although the node and the system support it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Omission {
    /// The case relies on a profile that is not claimed.
    Unclaimed,
    /// Other cases have failed.
    Blocked,
    /// A limit left no time for the case, for its retry, or for the rest of its sequences.
    OutOfTime,
    /// No attempt at the timeline gave a reliable result.
    Unmeasured,
    /// The timeline's node did not start with settings that it must accept.
    NoStart,
    /// The node has refused an extreme setting, as it may.
    RefusedSetting,
}

impl Omission {
    /// Returns whether another run of the same node could give the case a result.
    pub(crate) fn is_miss(self) -> bool {
        !matches!(self, Self::Unclaimed | Self::RefusedSetting)
    }

    /// Returns whether the run is incomplete without the case. A timeline cannot be slowed down, so
    /// a busy machine can keep it from being measured, and no verdict depends on it.
    pub(super) fn fails_run(self) -> bool {
        self.is_miss() && self != Self::Unmeasured
    }
}

/// The earlier test cases on which a failure depends, because they used the same process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DependsOn {
    /// The suite knows of no such cases, but has not run the test case alone.
    None,
    /// The test case has its result in a process that no other case has used.
    Alone,
    /// The test case passes alone, but fails after these cases.
    Cases(Vec<String>),
    /// The test case passes alone, and the suite has not found the cases that it needs.
    WholeRun,
}

impl DependsOn {
    /// Explains the replay command of a failure that depends on other test cases.
    pub(crate) fn explanation(&self) -> Option<String> {
        let cause = match self {
            Self::None | Self::Alone => return None,
            Self::Cases(cases) => format!("it fails after {}", cases.join(", ")),
            Self::WholeRun => "its failure depends on other cases or on chance".to_owned(),
        };
        Some(format!("this case passes alone in a new process; {cause}"))
    }
}

impl From<Verdict> for Outcome {
    /// Starts an outcome that [`run_case`](crate::run::run_case) completes with its implementation
    /// and test case.
    fn from(verdict: Verdict) -> Self {
        Self::empty("", Needs::Wire, verdict, Duration::ZERO)
    }
}

impl From<(Verdict, CheckedRequirements)> for Outcome {
    /// Takes the result of [`record`](crate::checks::record).
    fn from((verdict, checked): (Verdict, CheckedRequirements)) -> Self {
        Self { checked, ..verdict.into() }
    }
}

impl Outcome {
    /// Creates an outcome that belongs to no test case.
    pub fn empty(implementation: &str, needs: Needs, verdict: Verdict, took: Duration) -> Self {
        Self {
            implementation: implementation.to_owned(),
            needs,
            case: String::new(),
            kind: CaseKind::Procedure,
            vector_detects: None,
            detects: None,
            description: None,
            script: None,
            level: Level::Behaviour,
            requirements: Vec::new(),
            checked: CheckedRequirements::default(),
            ruling: Ruling::new(verdict),
            took,
            datagrams: Vec::new(),
            log: None,
            crash: None,
            omission: None,
            retry: None,
            first_attempt: None,
            attempts: Vec::new(),
            excused: Vec::new(),
            further_proofs: Vec::new(),
            cluster: None,
            known_failure: None,
            note: None,
            adapter: AdapterFindings::default(),
            depends_on: DependsOn::None,
            invocation: Invocation::of(&Implementation::named(implementation), Task::WholeRun),
        }
    }

    /// Skips a test case that the node and the system support.
    pub(super) fn omitted(omission: Omission, reason: String) -> Self {
        Self { omission: Some(omission), ..Verdict::Skipped(reason).into() }
    }

    /// Skips a test case because other cases have failed.
    pub(crate) fn blocked(reason: String) -> Self {
        Self::omitted(Omission::Blocked, reason)
    }

    /// Returns the outcome of the same case with the verdict of `other`, because no attempt has
    /// decided the case.
    pub(super) fn replaced_by(&self, other: Self) -> Self {
        let verdict = other.verdict().clone();
        let log = if other.is_problem() { self.log.clone() } else { None };
        let mut outcome = Self {
            omission: other.omission,
            crash: other.crash,
            known_failure: other.known_failure,
            note: other.note,
            log,
            ..self.clone()
        };
        outcome.revise(Stage::Retries, "no attempt has decided the case", verdict);
        outcome
    }

    /// Returns whether the outcome has a [`Crash`].
    pub fn has_crashed(&self) -> bool {
        self.crash.is_some()
    }

    /// Returns what else the reader must know about the failure.
    pub(crate) fn notes(&self) -> Option<String> {
        let last = self.revisions().last().filter(|last| last.stage == Stage::Attribution);
        let attribution = last.map(|revision| revision.reason);
        let notes = Vec::from_iter(attribution.into_iter().chain(self.note.as_deref()));
        if notes.is_empty() { None } else { Some(notes.join("; ")) }
    }

    /// Returns whether a crash or the bytes of a datagram prove the failure.
    pub(crate) fn is_proven(&self) -> bool {
        match (self.verdict(), &self.cluster) {
            (Verdict::Fail(violation), _) => violation.is_certain(),
            (Verdict::ClusterFailed(_), Some(cluster)) => {
                cluster.findings.iter().any(|blame| blame.is_proven)
            }
            _ => false,
        }
    }

    /// Returns whether the test case was skipped because other cases had failed.
    pub fn is_blocked(&self) -> bool {
        self.omission == Some(Omission::Blocked)
    }

    /// Returns how the outcome counts in reports and in the exit status.
    pub fn status(&self) -> OutcomeStatus {
        match self.verdict() {
            Verdict::Fail(_) | Verdict::ClusterFailed(_) | Verdict::Inconclusive(_)
                if self.known_failure.is_some() =>
            {
                OutcomeStatus::Known
            }
            Verdict::Pass => OutcomeStatus::Pass,
            Verdict::Fail(failure) if failure.is_warning() => OutcomeStatus::Warning,
            Verdict::Fail(_) | Verdict::ClusterFailed(_) => OutcomeStatus::Fail,
            Verdict::Inconclusive(_) => OutcomeStatus::Inconclusive,
            Verdict::Error(_) => OutcomeStatus::Error,
            Verdict::Skipped(_) => OutcomeStatus::Skipped,
        }
    }

    /// Returns whether reports list the outcome as a problem: it neither passed nor was skipped.
    pub fn is_problem(&self) -> bool {
        !matches!(self.verdict(), Verdict::Pass | Verdict::Skipped(_))
    }

    /// Returns whether the implementation with this name took part.
    pub fn involves(&self, implementation: &str) -> bool {
        match &self.cluster {
            Some(cluster) => cluster.nodes.iter().any(|name| name == implementation),
            None => self.implementation == implementation,
        }
    }

    /// Returns the ids of the requirements that were violated, starting with the verdict's.
    pub fn violated(&self) -> Vec<&'static str> {
        match (self.verdict(), &self.cluster) {
            (Verdict::Fail(violation), _) => {
                let mut ids = vec![violation.requirement.as_str()];
                for finding in &self.checked.model.findings {
                    let id = finding.violation.requirement.as_str();
                    if !ids.contains(&id) {
                        ids.push(id);
                    }
                }
                ids
            }
            (Verdict::ClusterFailed(_), Some(cluster)) => {
                cluster.findings.iter().map(|blame| blame.requirement).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns the requirement whose check failed first, if the failure was traced to another one.
    pub(crate) fn symptom(&self) -> Option<&'static str> {
        let Verdict::Fail(violation) = self.verdict() else { return None };
        violation.symptom().map(|id| id.as_str())
    }

    /// Returns the requirement group under which a matrix counts the outcome. A failure belongs to
    /// the violated requirement, even if the test case is about another requirement.
    pub fn group(&self) -> &'static str {
        groups::of(self.violated().first().copied().unwrap_or(&self.case))
    }

    /// Names the implementation and the test case, or the cluster and the scenario.
    pub fn title(&self) -> String {
        match &self.cluster {
            Some(cluster) => format!("{}: {}", self.implementation, cluster.scenario),
            None => format!("{} {}", self.implementation, self.case),
        }
    }

    /// Describes the verdict in one sentence.
    pub fn summary(&self) -> String {
        let difference = self.cluster.as_ref().and_then(|cluster| cluster.differences.first());
        match (self.verdict(), difference) {
            (Verdict::Pass, _) => "passed".to_owned(),
            (Verdict::Fail(violation), _) => {
                format!("expected {}, got {}", violation.expected, violation.actual)
            }
            (Verdict::Inconclusive(gap), _) => gap.to_string(),
            (Verdict::ClusterFailed(summary), Some(difference)) => {
                format!("{summary}: {difference}")
            }
            (Verdict::ClusterFailed(text) | Verdict::Error(text) | Verdict::Skipped(text), _) => {
                text.clone()
            }
        }
    }

    /// Returns the command that repeats the outcome.
    pub fn replay(&self) -> Invocation {
        let case = self.case.clone();
        self.invocation.with_task(match (&self.cluster, &self.depends_on) {
            (Some(cluster), _) => {
                Task::Scenario { name: cluster.scenario.to_owned(), nodes: cluster.nodes.clone() }
            }
            (None, DependsOn::None | DependsOn::Alone) => Task::Cases(vec![case]),
            (None, DependsOn::Cases(earlier)) => {
                Task::CasesInOrder([&earlier[..], &[case]].concat())
            }
            (None, DependsOn::WholeRun) => Task::WholeRun,
        })
    }

    /// Returns the arguments that select the implementation or the cluster for any one case.
    pub fn selection(&self) -> Vec<String> {
        match self.cluster {
            Some(_) => self.replay().selection(),
            None => self.invocation.with_task(Task::Cases(vec![self.case.clone()])).selection(),
        }
    }

    /// Shortens the messages and datagrams, because an adapter can make them arbitrarily long.
    pub(super) fn limit_size(&mut self) {
        let limit = |text: &mut String| *text = shorten(text, MAX_TEXT);
        let limit_violation = |violation: &mut Violation| {
            limit(&mut violation.expected);
            limit(&mut violation.actual);
            violation.trace.steps.iter_mut().for_each(|step| limit(&mut step.text));
            violation.trace.notes.iter_mut().for_each(limit);
        };

        let model = &mut self.checked.model;
        model.findings.iter_mut().for_each(|finding| limit_violation(&mut finding.violation));
        model.undecided.iter_mut().for_each(limit_violation);
        if let Some(Shortfall::Error(text)) = &mut model.shortfall {
            limit(text);
        }

        let limit_datagrams = |datagrams: &mut [LoggedDatagram]| {
            datagrams.iter_mut().for_each(|datagram| datagram.bytes.truncate(MAX_DATAGRAM));
        };
        limit_datagrams(&mut self.datagrams);
        if let Some(violation) = self.violation_mut() {
            limit_violation(violation);
            limit_datagrams(&mut violation.evidence);
        }
        if let Some(text) = self.text_mut() {
            limit(text);
        }
    }
}
