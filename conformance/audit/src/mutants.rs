//! Mechanical mutants of the Python node's protocol code. Nobody chooses them, so they measure the
//! suite without the bias of the listed faults, which were written together with the test cases.

use std::path::Path;
use std::process::Command;

use conformance_runner::cases::{Case, CaseKind, Needs};
use conformance_runner::implementation::Implementation;
use conformance_runner::implementation::command::spawn;
use conformance_runner::implementation::reference::python_executable;
use conformance_runner::run::{self, Outcome, OutcomeStatus, Progress, Results};
use serde::{Deserialize, Serialize};

use super::{Base, Copy, Fault};

/// The script that enumerates and samples the mutants, relative to the repository.
const SCRIPT: &str = "conformance/audit/mutants.py";

/// How many UDP cases of one mutant run at once. Several mutants run at the same time, and a
/// machine with too many nodes spends its time on retries.
const UDP_JOBS: usize = 10;

/// A uniform sample of the mutants.
#[derive(Debug, Deserialize)]
pub struct Sample {
    /// The number of all mutants.
    pub population: usize,
    /// The selected mutants. A larger sample with the same random seed begins with the same
    /// mutants.
    pub mutants: Vec<Mutant>,
}

/// One small change of the source code, with the fields of a [`Fault`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mutant {
    /// The position and the kind of the change.
    pub name: String,
    /// The changed module of the Python node.
    pub file: String,
    /// The text to replace.
    pub old: String,
    /// The text that takes its place.
    pub new: String,
}

impl From<Mutant> for Fault {
    fn from(Mutant { name, file, old, new }: Mutant) -> Self {
        Self { name, file, old, new, ..Self::default() }
    }
}

/// Selects `count` mutants, or all of them if there are fewer.
///
/// # Errors
/// Python is missing, or the script fails.
pub fn sample(repository: &Path, count: usize, seed: u64) -> Result<Sample, String> {
    let package = Base::Python.paths().sources;
    let mut python = Command::new(python_executable()?);
    python.args([SCRIPT, package, &count.to_string(), &seed.to_string()]).current_dir(repository);

    let output =
        spawn::output(&mut python).map_err(|error| format!("cannot run {SCRIPT}: {error}"))?;
    if !output.status.success() {
        return Err(format!("{SCRIPT} failed: {}", String::from_utf8_lossy(&output.stderr)));
    }
    serde_json::from_slice(&output.stdout)
        .map_err(|error| format!("the output of {SCRIPT}: {error}"))
}

/// The most serious result of some test cases. The variants are ordered by severity.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// No case noticed anything.
    #[default]
    Pass,
    /// A case warned, but `run` would exit with status 0.
    Warning,
    /// A case could not reach a verdict, for example because the node did not start, raised an
    /// exception or hung. `run` would exit with status 3 or 4.
    Error,
    /// A MUST is violated. `run` would exit with status 1.
    Fail,
}

/// What some test cases say about a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct WorstResult {
    /// The most serious result.
    pub severity: Severity,
    /// The first test case with that result, unless all cases passed or none could run.
    pub case: Option<String>,
    /// What went wrong.
    pub summary: Option<String>,
}

impl WorstResult {
    /// Whether `run` would exit with a status other than 0.
    pub fn fails_the_run(&self) -> bool {
        self.severity >= Severity::Error
    }

    fn of(results: &Results) -> Self {
        let of_cases = results.outcomes.iter().filter_map(|outcome| {
            let severity = match outcome.status() {
                OutcomeStatus::Pass | OutcomeStatus::Skipped | OutcomeStatus::Known => return None,
                OutcomeStatus::Warning => Severity::Warning,
                OutcomeStatus::Error | OutcomeStatus::Inconclusive => Severity::Error,
                OutcomeStatus::Fail => Severity::Fail,
            };
            let case = Some(outcome.case.clone());
            let summary = Some(outcome.summary());
            Some(Self { severity, case, summary })
        });
        let not_run = results.not_run.iter().filter(|part| !part.asked).map(|part| Self {
            severity: Severity::Error,
            case: None,
            summary: Some(part.why.clone()),
        });
        of_cases.chain(not_run).fold(Self::default(), Self::or_worse)
    }

    fn or_worse(self, other: Self) -> Self {
        if other.severity > self.severity { other } else { self }
    }
}

/// What a run says about a node, without and with the model's test cases.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Measurement {
    /// The result of all other test cases.
    pub without_model: WorstResult,
    /// The result of all test cases.
    pub with_model: WorstResult,
}

/// Runs the cases on the Python node with a mutant or without one, until the run would fail.
///
/// # Errors
/// The mutant does not apply, or the node cannot be copied.
pub fn measure(
    repository: &Path,
    cases: &[Case],
    mutant: Option<&Mutant>,
) -> Result<Measurement, String> {
    let mut copy = Copy::new(repository, mutant.cloned().map(Fault::from).as_ref())?;
    let node = &mut copy.implementation;
    node.options.limits.failures = Some(1);
    node.options.limits.is_shared = true;
    node.options.limits.jobs = UDP_JOBS;

    let (model, written): (Vec<&Case>, Vec<&Case>) =
        cases.iter().partition(|case| case.kind == CaseKind::Sequences);
    let (udp, mut adapter): (Vec<&Case>, Vec<&Case>) = written
        .into_iter()
        .filter(|case| case.timeline().is_none())
        .partition(|case| case.needs == Needs::Wire);
    // The cheapest cases come first.
    adapter.sort_by_key(|case| case.needs);

    let mut found = WorstResult::of(&run_on(node, &adapter));
    if !found.fails_the_run() {
        found = found.or_worse(confirmed_over_udp(node, udp));
    }
    let without_model = found.clone();
    if !found.fails_the_run() {
        found = found.or_worse(WorstResult::of(&run_on(node, &model)));
    }
    Ok(Measurement { without_model, with_model: found })
}

/// Runs the cases, and then again those that did not pass. The audit overloads the machine, and a
/// failure that the load has caused must not count as a find.
fn confirmed_over_udp(node: &Implementation, mut cases: Vec<&Case>) -> WorstResult {
    for outcome in run_on(node, &cases).outcomes {
        if outcome.status() == OutcomeStatus::Pass {
            cases.retain(|case| case.id != outcome.case);
        }
    }
    WorstResult::of(&run_on(node, &cases))
}

fn run_on(node: &Implementation, cases: &[&Case]) -> Results {
    run::run(std::slice::from_ref(node), cases, 1, &UntilError)
}

/// Stops at the first error, because a mutant that hangs would reach a time limit in every case.
struct UntilError;

impl Progress for UntilError {
    fn begin(&self, _: &str, _: &str, _: usize) {}
    fn end(&self, _: &Outcome) {}
    fn stops_after(&self, outcome: &Outcome) -> bool {
        outcome.status() == OutcomeStatus::Error
    }
}
