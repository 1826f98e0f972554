//! The status of an outcome, which is the word that all reports use for it.

use serde::{Deserialize, Serialize};

use super::Results;

/// How an outcome counts in reports and in the exit status. Reports sort outcomes in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OutcomeStatus {
    /// The requirement holds.
    Pass,
    /// A MUST is violated.
    Fail,
    /// A SHOULD is violated.
    Warning,
    /// The test case could not reach the behavior that it checks.
    Inconclusive,
    /// The suite or the adapter failed.
    Error,
    /// The implementation file lists this failure. It does not change the exit status.
    Known,
    /// The test case belongs to a claimed profile, but could not run.
    Skipped,
}

impl OutcomeStatus {
    /// Returns the name that reports use.
    pub fn name(self) -> &'static str {
        match self {
            OutcomeStatus::Pass => "pass",
            OutcomeStatus::Fail => "fail",
            OutcomeStatus::Warning => "warning",
            OutcomeStatus::Inconclusive => "inconclusive",
            OutcomeStatus::Error => "error",
            OutcomeStatus::Known => "known",
            OutcomeStatus::Skipped => "skipped",
        }
    }
}

/// The number of outcomes by status.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[allow(missing_docs, reason = "the fields are the variants of `OutcomeStatus`")]
pub struct StatusCounts {
    pub pass: usize,
    pub fail: usize,
    pub warning: usize,
    pub inconclusive: usize,
    pub error: usize,
    pub known: usize,
    pub skipped: usize,
}

impl StatusCounts {
    /// Counts all outcomes of a run.
    pub fn of(results: &Results) -> Self {
        let mut counts = StatusCounts::default();
        results.outcomes.iter().for_each(|outcome| counts.add(outcome.status()));
        counts
    }

    /// Counts one outcome with this status.
    pub fn add(&mut self, status: OutcomeStatus) {
        match status {
            OutcomeStatus::Pass => self.pass += 1,
            OutcomeStatus::Fail => self.fail += 1,
            OutcomeStatus::Warning => self.warning += 1,
            OutcomeStatus::Inconclusive => self.inconclusive += 1,
            OutcomeStatus::Error => self.error += 1,
            OutcomeStatus::Known => self.known += 1,
            OutcomeStatus::Skipped => self.skipped += 1,
        }
    }
}
