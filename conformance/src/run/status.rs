//! The status of an outcome, which is the word that all reports use for it.

use serde::{Deserialize, Serialize};

use super::Results;

/// How an outcome counts in reports and in the exit status. Reports sort outcomes in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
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

impl Status {
    /// Returns the name that reports use.
    pub fn name(self) -> &'static str {
        match self {
            Status::Pass => "pass",
            Status::Fail => "fail",
            Status::Warning => "warning",
            Status::Inconclusive => "inconclusive",
            Status::Error => "error",
            Status::Known => "known",
            Status::Skipped => "skipped",
        }
    }
}

/// The number of outcomes by status.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[allow(missing_docs, reason = "the fields are the variants of `Status`")]
pub struct Counts {
    pub pass: usize,
    pub fail: usize,
    pub warning: usize,
    pub inconclusive: usize,
    pub error: usize,
    pub known: usize,
    pub skipped: usize,
}

impl Counts {
    /// Counts all outcomes of a run.
    pub fn of(results: &Results) -> Self {
        let mut counts = Counts::default();
        results.outcomes.iter().for_each(|outcome| counts.add(outcome.status()));
        counts
    }

    /// Counts one outcome with this status.
    pub fn add(&mut self, status: Status) {
        *match status {
            Status::Pass => &mut self.pass,
            Status::Fail => &mut self.fail,
            Status::Warning => &mut self.warning,
            Status::Inconclusive => &mut self.inconclusive,
            Status::Error => &mut self.error,
            Status::Known => &mut self.known,
            Status::Skipped => &mut self.skipped,
        } += 1;
    }
}
