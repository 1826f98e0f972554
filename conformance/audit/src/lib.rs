//! Runs the suite on deliberately broken nodes, each of which is the Python node or the small Go
//! node with one change. The nodes of `variants` are changed too, but are still correct.
#![forbid(unsafe_code)]

/// Prints a line of progress. `eprintln!` would panic if standard error is closed, as it is after
/// `2>&1 | head`, and the panic would replace the exit status.
macro_rules! note {
    ($($arguments:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stderr(), $($arguments)*);
    }};
}

pub mod command;
mod copies;
mod detection;
mod faults;
pub mod mutants;
mod records;
mod variants;

use std::path::Path;
use std::time::Duration;

use conformance_runner::cases::{Case, CaseKind, Needs};
use conformance_runner::implementation::Implementation;
use conformance_runner::report::in_order;
use conformance_runner::run::details::Details;
use conformance_runner::run::{self, Conformance, Outcome, OutcomeStatus, Progress, Results};
use conformance_runner::spec::requirements;
use serde::Serialize;

pub use self::copies::{Copy, optional_placeholders};
pub use self::faults::{Base, DIRECTORY, Fault, Replacement, read};

/// How many cases may fail through an adapter. These are enough to show a common cause.
const MAX_FAILURES: usize = 5;

/// Stands for a test case if the run stops because the new node answers no PING correctly.
const START: &str = "start";

/// What the report about one node says.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct FirstFailure {
    /// The first case that failed, or `None` if the fault was not found.
    pub case: Option<String>,
    /// The requirement that the report names first.
    pub names_first: Option<String>,
    /// Whether no case failed, but skipped cases keep the fault's profile from being conformant.
    pub is_partial: bool,
}

impl FirstFailure {
    fn of(results: &Results, counts_warnings: bool) -> Self {
        let first =
            in_order(results).into_iter().find(|outcome| is_finding(outcome, counts_warnings));
        Self {
            case: first.map(|outcome| outcome.case.clone()),
            names_first: first.and_then(|outcome| Details::of(outcome).broken),
            is_partial: false,
        }
    }
}

fn is_finding(outcome: &Outcome, counts_warnings: bool) -> bool {
    match outcome.status() {
        OutcomeStatus::Warning => counts_warnings,
        status => status == OutcomeStatus::Fail,
    }
}

/// Raises the time limits. The audit loads the machine, and a timeout that this load causes says
/// nothing about a test case.
fn allow_for_load(implementation: &mut Implementation) {
    implementation.options.limits.answer = Some(Duration::from_secs(60));
    implementation.options.limits.case = Some(Duration::from_secs(600));
}

/// Shows no progress.
pub struct Silent;

impl Progress for Silent {
    fn begin(&self, _: &str, _: &str, _: usize) {}
    fn end(&self, _: &Outcome) {}
}

/// How the suite reaches a broken node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Way {
    /// All cases over UDP, as for an author who has only the command that starts a node.
    Udp(Base),
    /// The adapter of the Python node.
    Adapter,
    /// The model's sequences and clusters of the Python node, through its adapter. They are slow.
    Clusters,
}

/// A selection of test cases, and the number of failures after which the rest are skipped.
struct CaseGroup {
    is_wanted: fn(&Case) -> bool,
    max_failures: Option<usize>,
}

impl Way {
    /// Returns the groups of cases to try. The first group is faster, and often enough.
    fn groups(self) -> [CaseGroup; 2] {
        /// Leaves out the timelines, and the optional cases, which check defaults or run the model.
        fn is_written(case: &Case, needs: Needs) -> bool {
            case.needs == needs && !case.is_optional && case.timeline().is_none()
        }
        let whole = |is_wanted| CaseGroup { is_wanted, max_failures: None };
        let until = |failures, is_wanted| CaseGroup { is_wanted, max_failures: Some(failures) };

        match self {
            Self::Udp(_) => [
                whole(|case| is_written(case, Needs::Wire)),
                until(1, |case| case.timeline().is_some()),
            ],
            Self::Adapter => [
                until(MAX_FAILURES, |case| is_written(case, Needs::Codec)),
                until(MAX_FAILURES, |case| is_written(case, Needs::Core)),
            ],
            Self::Clusters => [
                until(1, |case| case.kind == CaseKind::Sequences),
                until(1, |case| is_written(case, Needs::Cluster)),
            ],
        }
    }
}

/// Runs the cases on a node with a fault or without one. Its command lacks the `omitted`
/// placeholders.
///
/// # Errors
/// The fault does not apply, or the node cannot be copied or built, or exits at once. Such a node
/// says nothing about the test cases, because a typo in the patch has the same effect.
pub fn find(
    repository: &Path,
    cases: &[&Case],
    way: Way,
    fault: Option<&Fault>,
    omitted: &[&str],
) -> Result<FirstFailure, String> {
    let node = if let Way::Udp(node) = way { node } else { Base::Python };
    let mut copy = Copy::of(node, repository, fault, omitted)?;
    // Several audits run at once, and their nodes must not wait for each other to start.
    copy.implementation.options.limits.is_shared = true;

    let mut found = FirstFailure::default();
    for CaseGroup { is_wanted, max_failures } in way.groups() {
        copy.implementation.options.limits.failures = max_failures;
        let cases = Vec::from_iter(cases.iter().copied().filter(|case| is_wanted(case)));
        if cases.is_empty() {
            continue;
        }

        let results = run::run(&[copy.implementation.clone()], &cases, 1, &Silent);
        let first = FirstFailure::of(&results, fault.is_some_and(Fault::is_advisory));
        if first.case.is_some() {
            return Ok(first);
        }

        if let Some(part) = results.not_run.iter().find(|part| !part.asked) {
            // A node that runs but does not answer counts as found, because the suite exits with
            // status 3 and reports the wrong or missing answer.
            let unanswered =
                FirstFailure { case: Some(START.to_owned()), ..FirstFailure::default() };
            return if part.is_unanswered { Ok(unanswered) } else { Err(part.why.clone()) };
        }

        if !omitted.is_empty()
            && let Some(fault) = fault
        {
            found.is_partial |= is_partial(fault, &results, cases);
        }
    }
    Ok(found)
}

/// Returns whether skipped cases keep the profile that a fault breaks from being conformant.
fn is_partial(fault: &Fault, results: &Results, cases: Vec<&Case>) -> bool {
    let Some(requirement) = requirements::find(&fault.breaks) else { return false };
    run::assess(results, cases, |_| true).iter().any(|verdict| {
        verdict.profile == requirement.profile
            && verdict.verdict != Conformance::Conformant
            && verdict.skipped_cases > 0
    })
}
