//! The assertions of test cases, and the record of which requirements they checked.
//!
//! A verdict credits a requirement only if an assertion about it was evaluated. The call
//! that evaluates an assertion both records its requirement and reports a violation. So a case that
//! returns early gets no credit for the assertions that it did not reach.
//!
//! ```
//! use conformance_driver::checks::{expect, record};
//!
//! let (result, checked) = record(|| expect("MGP1-LIV-001", "a PONG").that(true, "no answer"));
//! assert!(result.is_ok() && checked.contains("MGP1-LIV-001"));
//! ```

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::journal;
use crate::oracle::model::Check;
use crate::oracle::{Judged, TrafficChecker};
use crate::spec::requirements::RequirementId;
use crate::verdict::{CaseError, Difference, Direction, Gap, LoggedDatagram, Topic, Violation};

/// The largest number of datagrams in the evidence of a violation.
const MAX_EVIDENCE: usize = 6;

thread_local! {
    /// The record of the case that runs on this thread. Assertions are made deep inside peers,
    /// timelines and clusters, which `simulate` and `smoke` also use without any case.
    static RECORD: RefCell<CheckedRequirements> = RefCell::default();
}

/// The requirements about which assertions were evaluated.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CheckedRequirements {
    requirements: BTreeSet<RequirementId>,
    /// For each requirement, the number of generated sequences in which the model applied it.
    pub sequences: BTreeMap<RequirementId, u64>,
    /// What the model found.
    pub model: ModelReport,
    /// The field that the last assertion read, if the adapter had not sent it.
    missing_field: Option<String>,
}

/// What the model found in the generated sequences of a case. A verdict names only one violation.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ModelReport {
    /// One finding for each check that did not hold, the most serious first.
    pub findings: Vec<ModelFinding>,
    pub shortfall: Option<Shortfall>,
    /// What the model saw in the sequence that the shortfall cut off. A profile that the node does
    /// not claim may explain it.
    pub undecided: Option<Violation>,
    /// The contents of the file that replays a [`Shortfall::Error`] or the undecided finding.
    pub error_file: Option<String>,
}

impl ModelReport {
    /// Returns the undecided finding if it would fail the case, and what is missing to decide it.
    pub fn undecided_failure(&self) -> Option<(&Violation, Gap)> {
        let violation = self.undecided.as_ref().filter(|violation| !violation.is_warning())?;
        let missing = format!(
            "time to rule out that an unclaimed profile explains a violation of {}",
            violation.requirement
        );
        let advice = "raise --case-timeout, and claim every profile that the node implements";
        Some((violation, Gap::new(missing, advice)))
    }
}

/// A check of the model that did not hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ModelFinding {
    pub check: Check,
    pub violation: Violation,
    /// The number of sequences in which the check did not hold.
    pub sequences: u64,
    /// The contents of the file that replays the violation.
    pub file: String,
    /// Whether a known failure needs `crashes = true` to cover the finding.
    pub is_crash: bool,
    /// The reason from the implementation file, if the file lists this finding as known.
    pub known_failure: Option<String>,
}

/// Why the model did not check all sequences of a case to their end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Shortfall {
    /// The time or the requests were used up.
    Limit(String),
    /// The adapter failed.
    Error(String),
}

impl Shortfall {
    pub fn reason(&self) -> &str {
        match self {
            Self::Limit(reason) | Self::Error(reason) => reason,
        }
    }
}

impl CheckedRequirements {
    /// Returns whether the requirement with this id was checked.
    pub fn contains(&self, id: &str) -> bool {
        self.requirements.iter().any(|checked| *checked == id)
    }

    /// Says which field the last assertion missed in a response of the adapter, if any.
    pub fn missing_field(&self) -> Option<String> {
        let field = self.missing_field.as_ref()?;
        Some(format!("the adapter did not send `{field}`, which this check reads"))
    }

    /// Adds the checks of another thread.
    pub fn merge(&mut self, other: &Self) {
        self.requirements.extend(&other.requirements);
    }
}

/// Runs `case`, and returns its result with the requirements that it checked on this thread.
pub fn record<T>(case: impl FnOnce() -> T) -> (T, CheckedRequirements) {
    let outer = RECORD.take();
    let result = case();
    (result, RECORD.replace(outer))
}

/// Returns whether the case on this thread has checked a requirement so far.
pub fn has_checked(requirement: &str) -> bool {
    RECORD.with_borrow(|record| record.contains(requirement))
}

/// Passes on the result of an assertion that has read the field `name` of `object`, which is part of
/// an adapter's response. If the assertion is false and the field is missing, records that field.
pub fn note_missing_field<T>(
    result: Result<T, CaseError>,
    object: &Value,
    name: &str,
) -> Result<T, CaseError> {
    if result.is_err() && object.is_object() && object.get(name).is_none() {
        RECORD.with_borrow_mut(|record| record.missing_field = Some(name.to_owned()));
    }
    result
}

/// Records in how many generated sequences the model applied each requirement, and what it found.
pub fn of_model(sequences: BTreeMap<RequirementId, u64>, model: ModelReport) {
    RECORD.with_borrow_mut(|record| {
        record.sequences = sequences;
        record.model = model;
    });
}

/// Datagrams that help to explain a violation. They are collected only if an assertion is false.
pub trait Evidence {
    /// Returns the datagrams, the most telling first.
    fn datagrams(&self) -> Vec<LoggedDatagram>;
}

impl Evidence for LoggedDatagram {
    fn datagrams(&self) -> Vec<LoggedDatagram> {
        vec![self.clone()]
    }
}

impl<T: Evidence> Evidence for Option<T> {
    fn datagrams(&self) -> Vec<LoggedDatagram> {
        self.iter().flat_map(Evidence::datagrams).collect()
    }
}

impl<T: Evidence> Evidence for Vec<T> {
    fn datagrams(&self) -> Vec<LoggedDatagram> {
        self.iter().flat_map(Evidence::datagrams).collect()
    }
}

impl<T: Evidence + ?Sized> Evidence for &T {
    fn datagrams(&self) -> Vec<LoggedDatagram> {
        (**self).datagrams()
    }
}

/// Begins an assertion about a requirement. `expected` says what the requirement demands here.
///
/// # Panics
/// If the specification has no such requirement; see [`RequirementId::new`].
pub fn expect<'a>(requirement: &str, expected: impl Into<String>) -> Expectation<'a> {
    let requirement = RequirementId::new(requirement);
    Expectation {
        requirement,
        expected: expected.into(),
        why: None,
        difference: None,
        topic: None,
        evidence: Vec::new(),
        is_observed: true,
    }
}

/// An assertion that has not been evaluated yet. In its methods, `actual` says what the node did.
#[must_use = "an expectation checks nothing until it is evaluated"]
pub struct Expectation<'a> {
    requirement: RequirementId,
    expected: String,
    why: Option<String>,
    difference: Option<Difference>,
    topic: Option<Topic>,
    evidence: Vec<&'a dyn Evidence>,
    /// See [`Self::observed_if`].
    is_observed: bool,
}

impl<'a> Expectation<'a> {
    /// Adds the datagrams that a report shows if the assertion is false.
    pub fn showing(mut self, evidence: &'a dyn Evidence) -> Self {
        self.evidence.push(evidence);
        self
    }

    /// Says how the expectation follows from the inputs and the parameters.
    pub fn because(self, why: impl Into<String>) -> Self {
        Self { why: Some(why.into()), ..self }
    }

    /// Says what the difference is if the assertion is false.
    pub fn differing(self, difference: Difference) -> Self {
        Self { difference: Some(difference), ..self }
    }

    /// Names the peer or key that the assertion is about.
    pub fn about(self, topic: Topic) -> Self {
        Self { topic: Some(topic), ..self }
    }

    /// Marks an assertion that can hold although the case has not seen what it expects, for example
    /// because an item is absent. The steps of a report show it as `ok` only if `is_observed`.
    pub fn observed_if(self, is_observed: bool) -> Self {
        Self { is_observed, ..self }
    }

    /// Asserts that a condition holds.
    pub fn that(self, holds: bool, actual: impl Into<String>) -> Result<(), CaseError> {
        self.some(holds.then_some(()), actual)
    }

    /// Asserts that something was found, and returns it.
    pub fn some<T>(self, found: Option<T>, actual: impl Into<String>) -> Result<T, CaseError> {
        RECORD.with_borrow_mut(|record| {
            record.requirements.insert(self.requirement);
            record.missing_field = None;
        });
        let Some(found) = found else {
            journal::with(|journal| journal.note_miss(self.requirement));
            return Err(self.violation(actual.into()));
        };

        let shown = if self.is_observed { self.expected } else { String::new() };
        journal::with(|journal| journal.note_held(shown));
        Ok(found)
    }

    /// Works like [`Self::some`], but `explain` fills in what the node did instead.
    pub fn some_or<T>(
        self,
        found: Option<T>,
        explain: impl FnOnce(&mut Violation),
    ) -> Result<T, CaseError> {
        let mut result = self.some(found, "");
        if let Err(CaseError::Violated(violation)) = &mut result {
            explain(violation);
        }
        result
    }

    /// Works like [`Self::that`], but `explain` fills in what the node did instead.
    pub fn that_or(
        self,
        holds: bool,
        explain: impl FnOnce(&mut Violation),
    ) -> Result<(), CaseError> {
        self.some_or(holds.then_some(()), explain)
    }

    /// Asserts that nothing was found. Otherwise `actual` describes what was found.
    pub fn none<T, S: Into<String>>(
        self,
        found: Option<T>,
        actual: impl FnOnce(T) -> S,
    ) -> Result<(), CaseError> {
        let actual = found.map(|found| actual(found).into());
        self.that(actual.is_none(), actual.unwrap_or_default())
    }

    fn violation(self, actual: String) -> CaseError {
        let mut evidence: Vec<LoggedDatagram> = Vec::new();
        for datagram in self.evidence.iter().flat_map(|source| source.datagrams()) {
            if evidence.len() < MAX_EVIDENCE && !evidence.contains(&datagram) {
                evidence.push(datagram);
            }
        }
        let Self { requirement, expected, why, difference, topic, .. } = self;
        let deciding = evidence.first().filter(|first| first.direction == Direction::Sent).cloned();
        let plain = Violation::new(&requirement, expected, actual);
        Violation { why, difference, topic, deciding, evidence, ..plain }.into()
    }
}

/// Asserts that a comparison found no mismatch. A mismatch is what was expected, and what the node
/// did instead.
pub fn expect_no_mismatch(
    requirement: &str,
    mismatch: Option<(String, String)>,
) -> Result<(), CaseError> {
    let (expected, actual) = mismatch.unzip();
    expect(requirement, expected.unwrap_or_default()).none(actual, |actual| actual)
}

/// Takes the result of [`TrafficChecker::sent`], and records the requirements that the checker has
/// applied to that datagram.
pub fn of_traffic(
    checker: &TrafficChecker,
    result: Result<Judged, Violation>,
) -> Result<Judged, Violation> {
    let judged = result?;
    let kind = judged.message.kind;
    let data = &judged.message["data"];
    let is_sealed = checker.key().is_some();
    // Each row has a condition, and the requirements that the checker applies under it.
    let applied: [(bool, &[&str]); 6] = [
        (true, &["MGP1-FRM-001", "MGP1-FRM-002", "MGP1-JSN-009"]),
        (true, &["MGP1-ENV-001", "MGP1-ENV-002", "MGP1-DIS-007"]),
        (kind.is_probe(), &["MGP1-ENV-007", "MGP1-DIS-005"]),
        (kind.is_pong(), &["MGP1-LIV-001", "MGP1-LIV-002"]),
        (is_sealed, &["MGP1-SEA-001"]),
        (is_sealed && data["localData"].is_object(), &["MGP1-SEA-002"]),
    ];

    RECORD.with_borrow_mut(|record| {
        for id in applied.iter().filter(|(applies, _)| *applies).flat_map(|(_, ids)| *ids) {
            // This runs for every datagram of a cluster, and looking up an id takes longer.
            if !record.contains(id) {
                record.requirements.insert(RequirementId::new(id));
            }
        }
    });
    Ok(judged)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verdict::Direction;

    #[test]
    fn only_the_assertions_that_a_case_reaches_are_recorded() {
        let (result, checked) = record(|| {
            expect("MGP1-LIV-001", "x").that(true, "y")?;
            drop(expect("MGP1-LIV-002", "never evaluated"));
            expect("MGP1-LIV-003", "x").that(false, "y")?;
            expect("MGP1-LIV-004", "x").that(true, "y")
        });

        assert_eq!(result, Err(CaseError::violated("MGP1-LIV-003", "x", "y")));
        assert!(checked.contains("MGP1-LIV-001"), "it held");
        assert!(!checked.contains("MGP1-LIV-002"), "it was never evaluated");
        assert!(checked.contains("MGP1-LIV-003"), "it did not hold");
        assert!(!checked.contains("MGP1-LIV-004"), "it was not reached");
    }

    #[test]
    fn the_steps_confirm_only_what_was_observed() {
        let kept = journal::Journal::in_virtual_time();
        journal::keep(&kept, || {
            expect("MGP1-LIV-001", "x").observed_if(false).that(true, "").unwrap();
            expect("MGP1-LIV-001", "y").observed_if(true).that(true, "").unwrap();
        });
        let sentences = Vec::from_iter(kept.trace().steps.into_iter().map(|step| step.text));
        assert_eq!(sentences, ["expect y"]);
    }

    #[test]
    fn a_case_gets_no_credit_for_the_checks_of_an_earlier_case() {
        expect("MGP1-LIV-001", "x").that(true, "y").unwrap();
        assert_eq!(record(|| ()).1, CheckedRequirements::default());
    }

    #[test]
    fn a_violation_carries_a_few_distinct_datagrams() {
        let logged =
            |at_ms| LoggedDatagram { at_ms, direction: Direction::Sent, peer: None, bytes: vec![] };
        let culprit = logged(3);
        let context = Vec::from_iter((0..20).map(logged));

        let result =
            expect("MGP1-LIV-001", "x").showing(&culprit).showing(&context).that(false, "");

        let Err(CaseError::Violated(violation)) = result else { panic!("{result:?}") };
        assert_eq!(violation.evidence, [3, 0, 1, 2, 4, 5].map(logged));
    }
}
