//! The rules that the libraries must keep, and the report of a violation.

use std::fmt::{self, Display};

/// The rules about a quiet cluster are checked in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    Returns,
    Refusals,
    OwnWrites,
    Flushes,
    Members,
    Agreement,
    Winner,
    Getters,
    Watchers,
    Values,
    Leases,
    Leftovers,
}

impl Rule {
    fn statement(self) -> &'static str {
        match self {
            Self::Returns => "every call returns, and throws only what its manual names",
            Self::Refusals => "a write or deletion is refused exactly where the manual says so",
            Self::OwnWrites => "a node reads its own writes",
            Self::Flushes => "a flush succeeds once peers are reachable",
            Self::Members => "every node becomes ready, and lists exactly the running nodes",
            Self::Agreement => "all nodes end with the same entries",
            Self::Winner => "each key ends with a write that may win",
            Self::Getters => "all getters of a node show the same",
            Self::Watchers => "each watcher ends with its node's view",
            Self::Values => "an accepted value reads back as the manual says",
            Self::Leases => "a node announces the lease that it was given",
            Self::Leftovers => "a node logs no error, and leaves no thread or port behind",
        }
    }

    /// Returns a violation of this rule, unless `is_kept`.
    pub fn require(self, is_kept: bool, evidence: impl FnOnce() -> String) -> Result<(), Failure> {
        is_kept.ok_or_else(|| self.violated(evidence()))
    }

    pub fn violated(self, evidence: String) -> Failure {
        Failure { rule: self, evidence }
    }
}

#[derive(Debug, Clone)]
pub struct Failure {
    pub rule: Rule,
    pub evidence: String,
}

impl Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Violated: {}.\n{}", self.rule.statement(), self.evidence)
    }
}
