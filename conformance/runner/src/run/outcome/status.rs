//! The status of an outcome, which is the word that all reports use for it.

use serde::{Deserialize, Serialize};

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
