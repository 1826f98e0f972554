//! The verdict of a case. ISO/IEC 9646 defines pass, fail and inconclusive.

use std::net::SocketAddr;

pub use crate::difference::{Difference, Topic};
pub use crate::message_kind::MessageKind;
use crate::spec::requirements::RequirementId;
use crate::trace::Trace;

/// The verdict of one case on one implementation.
#[derive(Debug, Clone, PartialEq)]
pub enum Verdict {
    /// The requirement holds.
    Pass,
    /// A requirement is violated.
    Fail(Box<Violation>),
    /// A cluster of several implementations did not do what an `interop` scenario expects. The text
    /// says what went wrong, which need not be the fault of one particular node.
    ClusterFailed(String),
    /// The case could not reach its test.
    Inconclusive(Box<Gap>),
    /// The suite or the adapter failed.
    Error(String),
    /// The case did not run, for this reason.
    Skipped(String),
}

impl Verdict {
    /// A failure; see [`Violation`].
    pub fn fail(requirement: &str, expected: impl Into<String>, actual: impl Into<String>) -> Self {
        Verdict::Fail(Box::new(Violation::new(requirement, expected, actual)))
    }

    /// An inconclusive verdict of a case that did not wait; see [`Gap`].
    pub fn inconclusive(missing: impl Into<String>, advice: impl Into<String>) -> Self {
        Verdict::Inconclusive(Box::new(Gap::new(missing, advice)))
    }
}

/// Why a case is inconclusive. A case first establishes its preconditions, and then tests the node.
/// A gap tells the node's author what was missing, and how to get a verdict.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gap {
    /// What was missing.
    pub missing: String,
    /// What the suite waited for, how long, and what arrived. Empty if it did not wait.
    pub waited: String,
    /// What to do.
    pub advice: String,
}

impl Gap {
    /// Describes a case that is inconclusive without having waited for anything.
    pub fn new(missing: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { missing: missing.into(), waited: String::new(), advice: advice.into() }
    }
}

impl std::fmt::Display for Gap {
    /// All fields in one line.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.missing)?;
        if !self.waited.is_empty() {
            write!(f, "; waited {}", self.waited)?;
        }
        write!(f, "; to do: {}", self.advice)
    }
}

/// What a violation rests on. The check that finds the violation says so.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Basis {
    /// The bytes of datagrams, a log or an exit status prove it, however late and in whatever order
    /// the datagrams were handled or read.
    Proof,
    /// Two datagrams came too close together, which a delay of the first can cause.
    Rate,
    /// Anything else that was observed. Delay or loss may explain it.
    Observation,
}

/// Evidence that an implementation violated a requirement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The violated requirement.
    pub requirement: RequirementId,
    /// What the requirement demands in this situation.
    pub expected: String,
    /// What the implementation did.
    pub actual: String,
    /// How the expectation follows from the inputs and the parameters, if the check can say. It
    /// never guesses the bug.
    pub why: Option<String>,
    /// The difference between `expected` and `actual`, if the check has it as data.
    pub difference: Option<Difference>,
    /// The peer or key that the check is about, if the check names one.
    pub topic: Option<Topic>,
    /// What the violation rests on.
    pub basis: Basis,
    /// What led to the violation.
    pub trace: Trace,
    /// The datagram of the node that the check rejected, or the closest one to a missing datagram.
    /// The evidence has it too, but can also have datagrams that are only context.
    pub deciding: Option<LoggedDatagram>,
    /// The datagrams that show the violation, the most telling first. Empty if the case names none.
    pub evidence: Vec<LoggedDatagram>,
    /// Why the violation is only a warning, even if its requirement is a MUST.
    pub only_warns: Option<WarningReason>,
    /// Whether the bug may belong to another requirement than the failed check.
    pub origin: Origin,
    /// The index in [`CHECKS`](crate::model::history::CHECKS), if the history found the violation.
    pub history_check: Option<u8>,
    /// The index of the failed step, if the player of a timeline found the violation.
    pub step: Option<usize>,
    /// The index of the failed claim among the claims of that step, if a claim has failed.
    pub claim: Option<usize>,
}

/// Why the violation of a MUST is only a warning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WarningReason {
    /// The test case could not set a parameter, so the failure may only mean that the node's
    /// default differs from the specification's.
    OtherDefault,
    /// The model's check is not in [`VETTED`](crate::model::VETTED), so it has not been tried on
    /// enough correct nodes to rule out false alarms.
    UnvettedCheck,
    /// A node with invalid settings answered and then aborted. The suite cannot tell such a crash
    /// from a late refusal of those settings.
    MayBeRefusal,
}

/// How a violation relates to the check that failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// The check is about the violated requirement.
    Own,
    /// The real cause may be a violation of another requirement that the test case relies on. The
    /// runner runs that requirement's control cases before it assigns the blame.
    MayBeSymptom,
    /// The check of another requirement failed first, and that failure was traced to this one.
    Traced {
        /// The requirement whose check failed first.
        symptom: RequirementId,
    },
}

impl Violation {
    /// Describes a violation of the requirement with this id.
    ///
    /// # Panics
    /// If the specification has no such requirement; see [`RequirementId::new`].
    pub fn new(requirement: &str, expected: impl Into<String>, actual: impl Into<String>) -> Self {
        let requirement = RequirementId::new(requirement);
        Self {
            requirement,
            expected: expected.into(),
            actual: actual.into(),
            basis: Basis::Observation,
            why: None,
            difference: None,
            topic: None,
            trace: Trace::default(),
            deciding: None,
            evidence: Vec::new(),
            only_warns: None,
            origin: Origin::Own,
            history_check: None,
            step: None,
            claim: None,
        }
    }

    /// Describes a violation that rests on [`Basis::Proof`].
    pub fn proven(
        requirement: &str,
        expected: impl Into<String>,
        actual: impl Into<String>,
    ) -> Self {
        Self { basis: Basis::Proof, ..Self::new(requirement, expected, actual) }
    }

    /// Describes a violation that rests on [`Basis::Rate`].
    pub fn of_rate(
        requirement: &str,
        expected: impl Into<String>,
        actual: impl Into<String>,
    ) -> Self {
        Self { basis: Basis::Rate, ..Self::new(requirement, expected, actual) }
    }

    /// Notes that a delay can explain the violation, even if its check has called it proven.
    pub fn doubt(&mut self) {
        if self.is_certain() {
            self.basis = Basis::Observation;
        }
    }

    /// Returns the requirement whose check failed first, if the failure was traced to another one.
    pub fn symptom(&self) -> Option<RequirementId> {
        match self.origin {
            Origin::Traced { symptom } => Some(symptom),
            Origin::Own | Origin::MayBeSymptom => None,
        }
    }

    /// Whether the node can be conformant in spite of the violation.
    pub fn is_warning(&self) -> bool {
        self.only_warns.is_some() || !self.requirement.requirement().keyword.is_absolute()
    }

    /// Whether the violation rests on [`Basis::Proof`].
    pub fn is_certain(&self) -> bool {
        self.basis == Basis::Proof
    }
}

/// A datagram in the log of a case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoggedDatagram {
    /// Milliseconds since the case began (virtual or real).
    pub at_ms: u64,
    /// Whether the implementation sent it or received it.
    pub direction: Direction,
    /// The address of the other node.
    pub peer: Option<SocketAddr>,
    /// The payload.
    pub bytes: Vec<u8>,
}

/// The direction, as seen from the implementation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From the implementation.
    Sent,
    /// To the implementation.
    Received,
}

/// The number of datagrams that a case keeps: half from its start, and half from its end.
pub const KEPT: usize = 400;

/// Appends a datagram to a case's log. A full log drops from its middle, because the start and the
/// end explain a failure best.
pub fn push(datagrams: &mut Vec<LoggedDatagram>, logged: LoggedDatagram) {
    if datagrams.len() >= KEPT {
        datagrams.remove(KEPT / 2);
    }
    datagrams.push(logged);
}
