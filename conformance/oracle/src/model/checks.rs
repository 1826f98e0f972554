//! Names the checks, counts which of them applied, and tells a MUST from a SHOULD.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt;
use std::rc::Rc;

use super::PROVEN;
use crate::spec::requirements::RequirementId;
use crate::verdict::Violation;

/// Evaluates a check, and returns from the function if the node violated a check that can fail a run.
///
/// Use it only where the rule applies, because each use counts as exercising the requirement.
macro_rules! require {
    ($model:expr, $check:expr => $holds:expr, expected $expected:literal, got $actual:literal) => {
        $model.ledger.check($check, $holds, || (format!($expected), format!($actual)))?
    };
}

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

    /// Whether the check fails a run. It only warns if it is about a SHOULD, or is not in [`PROVEN`].
    pub fn can_fail(self) -> bool {
        self.is_absolute() && PROVEN.contains(&self.0)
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
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The check.
    pub check: Check,
    /// What the requirement demands in this situation.
    pub expected: String,
    /// What the node did.
    pub actual: String,
}

impl Finding {
    pub(super) fn new(name: Name, expected: impl Into<String>, actual: impl Into<String>) -> Self {
        Self { check: Check(name), expected: expected.into(), actual: actual.into() }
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
        Violation { is_unproven: !PROVEN.contains(&self.check.0), ..violation }
    }
}

/// The checks that applied to one node, and its warnings.
#[derive(Clone)]
pub(super) struct Ledger {
    profiles: Rc<[String]>,
    reached: RefCell<BTreeSet<Check>>,
    advice: RefCell<Vec<Finding>>,
    /// The number of warnings, including the repeated ones that `advice` omits.
    warnings: Cell<usize>,
}

impl Ledger {
    pub fn new(profiles: &[String]) -> Self {
        Self {
            profiles: profiles.into(),
            reached: RefCell::default(),
            advice: RefCell::default(),
            warnings: Cell::new(0),
        }
    }

    /// Notes that a check applied and held.
    pub fn reach(&self, name: Name) {
        self.reached.borrow_mut().insert(Check(name));
    }

    /// Evaluates a check. `describe` returns what was expected and what happened.
    pub fn check(
        &self,
        name: Name,
        holds: bool,
        describe: impl FnOnce() -> (String, String),
    ) -> Checked {
        self.reach(name);
        if holds {
            return Ok(());
        }
        let (expected, actual) = describe();
        self.report(Finding::new(name, expected, actual))
    }

    /// Fails if the check can fail a run, and otherwise notes a warning. Ignores the requirements of
    /// unclaimed profiles.
    pub fn report(&self, finding: Finding) -> Checked {
        if !self.applies(finding.check) {
            return Ok(());
        }
        if finding.check.can_fail() {
            return Err(finding);
        }
        self.warnings.set(self.warnings.get() + 1);
        let mut advice = self.advice.borrow_mut();
        if advice.iter().all(|earlier| earlier.check != finding.check) {
            advice.push(finding);
        }
        Ok(())
    }

    /// Whether the node claims the profile of the check.
    pub fn applies(&self, check: Check) -> bool {
        self.profiles.contains(&check.requirement().requirement().profile)
    }

    pub fn reached(&self) -> BTreeSet<Check> {
        self.reached.borrow().iter().copied().filter(|check| self.applies(*check)).collect()
    }

    pub fn warnings(&self) -> usize {
        self.warnings.get()
    }

    pub fn advice(&self) -> Vec<Finding> {
        self.advice.borrow().clone()
    }
}
