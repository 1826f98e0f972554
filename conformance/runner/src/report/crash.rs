//! One bug can crash the node in dozens of test cases. A terminal shows them as one failure.

use crate::run::{CrashCause, Outcome, OutcomeStatus};

/// The implementation and the way it exited, which the outcomes of one crash have in common. The
/// logs cannot tell crashes apart, because they differ in times and addresses.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct CrashKind {
    implementation: String,
    cause: CrashCause,
}

impl CrashKind {
    /// Returns `None` unless a crash is all that fails the test case.
    pub(super) fn of(outcome: &Outcome) -> Option<Self> {
        let crash = outcome.crash.as_ref()?;
        let is_crash = outcome.status() == OutcomeStatus::Fail
            && outcome.cluster.is_none()
            && outcome.further_findings().next().is_none();
        is_crash.then(|| Self {
            implementation: outcome.implementation.clone(),
            cause: crash.cause.clone(),
        })
    }
}

/// Returns the ids of the other test cases that ended with the same crash.
pub(super) fn other_cases<'a>(outcome: &Outcome, all: &'a [Outcome]) -> Vec<&'a str> {
    let Some(crash) = CrashKind::of(outcome) else { return Vec::new() };
    let same = all.iter().filter(|other| CrashKind::of(other).as_ref() == Some(&crash));
    same.map(|other| other.case.as_str()).filter(|case| *case != outcome.case).collect()
}
