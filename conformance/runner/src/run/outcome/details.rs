//! The explanations that reports attach to an outcome.

use serde::{Deserialize, Serialize};

use super::Outcome;
use crate::notation;
use crate::run::outcome::attempt::Retry;
use crate::verdict::Verdict;

/// The explanations of an outcome. A test case that passed at the first attempt has none.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Details {
    /// The id of the violated requirement.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broken: Option<String>,
    /// What the requirement demands in this test case.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected: Option<String>,
    /// What the implementation did.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub actual: Option<String>,
    /// How the expectation follows from the inputs and the parameters, if the check can say.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    /// What led to the violation, one line for each step.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<String>,
    /// The reason that the implementation file gives for this known failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub known: Option<String>,
    /// Why a known failure that names the test case does not cover this failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// Why the test case was inconclusive, had an error or was skipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// How the test case passed, if it passed only after a retry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry: Option<Retry>,
    /// The output of the nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log: Option<String>,
}

impl Details {
    /// Collects the explanations of `outcome`.
    pub fn of(outcome: &Outcome) -> Self {
        let mut details = Self {
            known: outcome.known_failure.clone(),
            note: outcome.notes(),
            retry: outcome.retry.clone(),
            log: outcome.log.clone(),
            ..Self::default()
        };

        match outcome.verdict() {
            Verdict::Pass => {}
            Verdict::Fail(failure) => {
                details.broken = Some(failure.requirement.to_string());
                details.expected = Some(failure.expected.clone());
                details.actual = Some(failure.actual.clone());
                details.why.clone_from(&failure.why);
                details.steps = notation::lines(&failure.trace);
            }
            Verdict::ClusterFailed(summary) => {
                details.broken = outcome.violated().first().map(|id| (*id).to_owned());
                details.reason = Some(summary.clone());
            }
            Verdict::Inconclusive(gap) => details.reason = Some(gap.to_string()),
            Verdict::Error(why) | Verdict::Skipped(why) => details.reason = Some(why.clone()),
        }
        details
    }
}
