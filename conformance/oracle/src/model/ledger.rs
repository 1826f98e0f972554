//! Evaluates checks, counts which of them applied, and tells a failure from a warning.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use super::finding::{Check, Checked, Finding, Name};

/// Evaluates a check, and returns from the function if the node violated a check that can fail a
/// run.
///
/// Use it only where the rule applies, because each use counts as exercising the requirement.
macro_rules! require {
    ($ledger:expr, $check:expr => $holds:expr, expected $expected:literal, got $actual:literal) => {
        $ledger.check($check, $holds, || (format!($expected), format!($actual)))?
    };
    ($ledger:expr, $check:expr => $holds:expr, expected $expected:literal, got $actual:literal, because $why:literal) => {
        $ledger.check_with_reason($check, $holds, || {
            (format!($expected), format!($actual), format!($why))
        })?
    };
}
pub(super) use require;

/// The checks that applied to one node, and its warnings.
#[derive(Clone)]
pub(super) struct Ledger {
    /// The profiles that the node claims.
    profiles: Rc<[String]>,
    reached: RefCell<BTreeSet<Check>>,
    /// The first warning of each check.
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

    /// Works like [`Self::check`], and `describe` also returns why that was expected.
    pub fn check_with_reason(
        &self,
        name: Name,
        holds: bool,
        describe: impl FnOnce() -> (String, String, String),
    ) -> Checked {
        self.reach(name);
        if holds {
            return Ok(());
        }
        let (expected, actual, why) = describe();
        self.report(Finding { why: Some(why), ..Finding::new(name, expected, actual) })
    }

    /// Evaluates a check under one hypothesis about the exchanges. A violated SHOULD does not rule
    /// the hypothesis out, so its finding is returned, and counts only if no better hypothesis is
    /// left.
    pub fn suppose(
        &self,
        name: Name,
        holds: bool,
        expected: &str,
        actual: &str,
    ) -> Checked<Option<Finding>> {
        if holds || Check(name).is_absolute() {
            self.check(name, holds, || (expected.to_owned(), actual.to_owned()))?;
            return Ok(None);
        }
        Ok(Some(Finding::new(name, expected, actual)))
    }

    /// Fails if the check can fail a run, and otherwise notes a warning. Ignores the requirements
    /// of unclaimed profiles.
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
