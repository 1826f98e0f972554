//! How a test case ends: a case returns `Result<(), CaseError>`, and reports show a [`Verdict`].

pub(crate) mod adapter_error;

pub use conformance_oracle::verdict::*;

use adapter_error::AdapterError;

/// Why a case did not pass, whether it runs in virtual time or over UDP.
#[derive(Debug, Clone, PartialEq)]
pub enum CaseError {
    /// The implementation violated a requirement.
    Violated(Box<Violation>),
    /// The case could not reach the behavior that it tests.
    Inconclusive(Gap),
    /// Delay or loss spoiled a measurement, so the case asks the runner for another attempt. The
    /// case is inconclusive if every attempt is disturbed.
    Disturbed(Gap),
    /// The case cannot run with this command, adapter or system, for this reason.
    Skipped(String),
    /// The adapter failed.
    Adapter(AdapterError),
    /// The suite could not do its part, such as starting the node or opening a socket.
    Suite(String),
    /// The case, its vector or its scenario is invalid.
    Invalid(String),
}

impl CaseError {
    /// Reports a violation of the requirement with this id; see [`Violation::new`].
    pub fn violated(
        requirement: &str,
        expected: impl Into<String>,
        actual: impl Into<String>,
    ) -> Self {
        Violation::new(requirement, expected, actual).into()
    }

    /// Reports what was missing for a verdict, and what the node's author can do about it.
    pub fn inconclusive(missing: impl Into<String>, advice: impl Into<String>) -> Self {
        Self::Inconclusive(Gap::new(missing, advice))
    }

    /// Skips a case although a check has failed, because of `reason`. The second line of the result
    /// keeps what the check saw, so that the skip hides nothing.
    pub fn skipped_despite(failure: &Violation, reason: &str) -> Self {
        let Violation { requirement, expected, actual, .. } = failure;
        Self::Skipped(format!(
            "{reason}\n  the check of {requirement} expected {expected}, but got {actual}"
        ))
    }

    /// Asks for another attempt, and says what this attempt lacked.
    pub fn disturbed(missing: impl Into<String>) -> Self {
        Self::Disturbed(Gap::new(missing, "run the case again while the machine is idle"))
    }

    /// Rewrites what the implementation did, to add a time or a place. Other errors are unchanged.
    #[must_use]
    pub fn map_actual(mut self, rewrite: impl FnOnce(&str) -> String) -> Self {
        if let Self::Violated(violation) = &mut self {
            violation.actual = rewrite(&violation.actual);
        }
        self
    }
}

impl std::fmt::Display for CaseError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Violated(violation) => {
                let Violation { requirement, expected, actual, .. } = &**violation;
                write!(f, "{requirement} is violated: expected {expected}, got {actual}")
            }
            Self::Inconclusive(gap) | Self::Disturbed(gap) => gap.fmt(f),
            Self::Adapter(error) => error.fmt(f),
            Self::Skipped(reason) | Self::Suite(reason) | Self::Invalid(reason) => reason.fmt(f),
        }
    }
}

impl From<AdapterError> for CaseError {
    fn from(error: AdapterError) -> Self {
        Self::Adapter(error)
    }
}

impl From<Violation> for CaseError {
    fn from(violation: Violation) -> Self {
        Self::Violated(Box::new(violation))
    }
}

impl From<CaseError> for Verdict {
    fn from(error: CaseError) -> Self {
        match error {
            CaseError::Violated(violation) => Self::Fail(violation),
            CaseError::Inconclusive(gap) | CaseError::Disturbed(gap) => {
                Self::Inconclusive(Box::new(gap))
            }
            CaseError::Skipped(reason) => Self::Skipped(reason),
            CaseError::Adapter(error) => Self::Error(error.to_string()),
            CaseError::Suite(error) => Self::Error(error),
            CaseError::Invalid(error) => Self::Error(format!("the case is wrong: {error}")),
        }
    }
}

/// Converts the result of a case into its verdict.
pub fn verdict_of(result: Result<(), CaseError>) -> Verdict {
    match result {
        Ok(()) => Verdict::Pass,
        Err(error) => error.into(),
    }
}
