//! The names of the checks, and what a check reports if it does not hold.

use std::fmt;

use super::vetted::VETTED;
use crate::spec::requirements::RequirementId;
use crate::verdict::{Difference, Origin, Violation, WarningReason};

/// The result of a part of a step.
pub(super) type Checked<T = ()> = Result<T, Finding>;

/// The name of a check in this module's source, such as `LIV-009/late`.
pub(super) type Name = &'static str;

/// The check that applies to every datagram that a node receives.
pub(super) const KEEPS_RUNNING: Name = "ERR-004/keeps-running";

/// The check that the adapter's process survives every input.
const STAYS_UP: Name = "ERR-004/stays-up";

/// One rule of the model. A requirement can have several.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Check(pub(super) Name);

impl Check {
    /// The requirement that the check tests.
    pub fn requirement(self) -> RequirementId {
        RequirementId::new(&format!("MGP1-{}", self.0.split('/').next().unwrap_or_default()))
    }

    /// Whether the check fails a run. It only warns if it is about a SHOULD, or is not in
    /// [`VETTED`].
    pub fn can_fail(self) -> bool {
        self.is_absolute() && VETTED.contains(&self.0)
    }

    /// Whether this is the check of [`Finding::exit`].
    pub fn is_about_exit(self) -> bool {
        self.0 == STAYS_UP
    }

    /// Whether the requirement is a MUST.
    pub fn is_absolute(self) -> bool {
        self.requirement().requirement().keyword.is_absolute()
    }
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("MGP1-{}", self.0))
    }
}

/// A check that did not hold.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// The check.
    pub check: Check,
    /// What the requirement demands in this situation.
    pub expected: String,
    /// What the node did.
    pub actual: String,
    /// How the expectation follows from the inputs and the parameters, if the check says so.
    pub why: Option<String>,
    /// The check that failed first, if that finding was then traced to `check`.
    pub symptom: Option<Check>,
}

impl Finding {
    pub(super) fn new(name: Name, expected: impl Into<String>, actual: impl Into<String>) -> Self {
        Self {
            check: Check(name),
            expected: expected.into(),
            actual: actual.into(),
            why: None,
            symptom: None,
        }
    }

    /// The finding for a node that failed while it handled a request.
    pub fn crash(actual: String) -> Self {
        Self::new(KEEPS_RUNNING, "a node that handles every input and goes on", actual)
    }

    /// The finding for a node whose process exited while it handled a request.
    pub fn exit(actual: String) -> Self {
        Self::new(STAYS_UP, "a node that keeps running", actual)
    }

    /// The finding as the violation of a requirement.
    pub fn violation(&self) -> Violation {
        let violation = Violation::new(&self.check.requirement(), &self.expected, &self.actual);
        let traced = |symptom: Check| Origin::Traced { symptom: symptom.requirement() };
        Violation {
            only_warns: (!VETTED.contains(&self.check.0)).then_some(WarningReason::UnvettedCheck),
            why: self.why.clone(),
            difference: Some(Difference::Check(self.check)),
            origin: self.symptom.map_or(Origin::Own, traced),
            ..violation
        }
    }
}
