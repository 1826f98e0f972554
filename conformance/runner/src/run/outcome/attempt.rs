//! What an outcome records about each attempt at its test case.

use serde::{Deserialize, Serialize};

use super::Outcome;
use super::status::OutcomeStatus;

/// How a test case passed after it had first failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Retry {
    /// The factor by which timers were longer in the attempt that passed.
    pub slowdown: u64,
    /// What went wrong, as the rest of a sentence that begins with "The first attempt".
    pub first_failure: String,
}

/// One attempt at a case.
#[derive(Debug, Clone)]
pub struct RecordedAttempt {
    /// How much the attempt allowed the node.
    pub leniency: Leniency,
    /// How the attempt counts.
    pub result: AttemptResult,
    /// What the attempt observed.
    pub outcome: Outcome,
}

/// What one attempt has shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AttemptResult {
    /// Every check held.
    Pass,
    /// A crash, or a violation that no delay can explain.
    Proven,
    /// A known failure or another default, which a retry would not change.
    Expected,
    /// A problem that delay or loss may explain.
    Suspect {
        /// Two attempts confirm each other only if they have the same status, requirement and step.
        status: OutcomeStatus,
        /// The requirement that seems to be violated, if there is one.
        requirement: Option<&'static str>,
        /// The step of a timeline, or 0.
        step: usize,
        /// Whether the machine was busy, or the problem is an exceeded rate limit.
        is_busy: bool,
    },
    /// The attempt says nothing about the behavior that the case checks.
    Void(VoidReason),
    /// The command or the system cannot do what the case needs.
    Unsupported,
}

impl AttemptResult {
    /// Returns the name that reports use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Pass => "pass",
            Self::Proven => "proven",
            Self::Expected => "expected",
            Self::Suspect { .. } => "suspect",
            Self::Void(_) => "void",
            Self::Unsupported => "unsupported",
        }
    }
}

/// Why an attempt does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VoidReason {
    /// Delay or loss spoiled the measurement.
    Late,
    /// The suite itself stalled for long enough to explain the problem.
    Stall,
    /// A timeline missed an expectation, but was too slow for that expectation to apply.
    Slow,
    /// The node of a timeline did not start, for example because it refuses the settings.
    NoStart,
    /// The machine lacked memory, threads, files or a port.
    Shortage,
    /// A shared node crashed. The crash fails the run, but another case may have caused it.
    SharedCrash,
}

/// How much an attempt allows the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Leniency {
    /// The timers of a Rust case or a scenario are longer by this factor.
    Slowdown(u64),
    /// A timeline cannot be slowed down, but its player can wait longer for the node. Waiting
    /// delays later inputs, so a problem has to occur both with and without it.
    Patience(bool),
}

impl Leniency {
    /// Returns the factor by which the nodes' timers are longer than usual.
    pub fn slowdown(self) -> u64 {
        if let Self::Slowdown(factor) = self { factor } else { 1 }
    }
}
