//! How many outcomes of a run have each status.

use serde::Serialize;

use super::Results;
use crate::run::outcome::status::OutcomeStatus;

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
