//! The rule for the exit status of every command, which `docs/results.md` states for users.
//!
//! A command only says what it has found, as a [`Conclusion`], or that it cannot use its input. No
//! other module chooses a status.

/// Everything that the user named was checked, and nothing failed.
pub const PASSED: u8 = 0;
/// A check failed.
pub const FAILED: u8 = 1;
/// The options or a file cannot be used as written. clap uses this status too.
pub const UNUSABLE_INPUT: u8 = 2;
/// Work that the user asked for was not done.
pub const INCOMPLETE: u8 = 3;
/// A test case could not reach the behavior that it checks.
pub const INCONCLUSIVE: u8 = 4;

/// What a command has found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Conclusion {
    /// Whether a check failed. A time limit is never the reason.
    pub has_failed: bool,
    /// Whether any work that the user asked for has no result.
    pub is_incomplete: bool,
    /// Whether a test case was inconclusive.
    pub is_inconclusive: bool,
}

impl Conclusion {
    /// All work was done, and nothing failed.
    pub const PASSED: Self =
        Self { has_failed: false, is_incomplete: false, is_inconclusive: false };
    /// A check failed.
    pub const FAILED: Self = Self { has_failed: true, ..Self::PASSED };
    /// Work was not done.
    pub const INCOMPLETE: Self = Self { is_incomplete: true, ..Self::PASSED };

    /// Creates the conclusion of a command whose checks cannot be inconclusive.
    pub fn new(has_failed: bool, is_incomplete: bool) -> Self {
        Self { has_failed, is_incomplete, is_inconclusive: false }
    }

    /// Joins the conclusions of two parts of a command, so that neither part hides the other.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            has_failed: self.has_failed || other.has_failed,
            is_incomplete: self.is_incomplete || other.is_incomplete,
            is_inconclusive: self.is_inconclusive || other.is_inconclusive,
        }
    }

    /// Returns the exit status.
    pub fn exit_status(self) -> u8 {
        if self.has_failed {
            FAILED
        } else if self.is_incomplete {
            INCOMPLETE
        } else if self.is_inconclusive {
            INCONCLUSIVE
        } else {
            PASSED
        }
    }
}

impl FromIterator<Self> for Conclusion {
    fn from_iter<T: IntoIterator<Item = Self>>(parts: T) -> Self {
        parts.into_iter().fold(Self::PASSED, Self::and)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_outranks_missing_work_which_outranks_an_inconclusive_case() {
        let inconclusive = Conclusion { is_inconclusive: true, ..Conclusion::PASSED };
        let parts = [Conclusion::PASSED, inconclusive, Conclusion::INCOMPLETE, Conclusion::FAILED];
        let status = |count| Conclusion::from_iter(parts.into_iter().take(count)).exit_status();
        assert_eq!([1, 2, 3, 4].map(status), [0, 4, 3, 1]);
    }
}
