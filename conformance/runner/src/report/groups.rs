//! Groups the failures that have the same difference, and orders all outcomes for the reader.
//!
//! One bug can fail dozens of test cases. A group says only what its failures have in common, and
//! never that one of them causes the others.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use super::Screen;
use crate::cases::Level;
use crate::run::{DependsOn, Outcome, OutcomeStatus, Results};
use crate::text::counted;
use crate::verdict::{Difference, Verdict, Violation};

/// The number of failures from which the JSON report names the first one.
const MIN_FAILURES: usize = 3;

/// The characters that a terminal shows of what a group has in common, which fill about two rows.
const MAX_LIKENESS: usize = 200;

/// What the failures of a group have in common.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Likeness<'a> {
    Difference(&'a Difference),
    /// The failures have no typed difference, but the same words.
    Words {
        expected: &'a str,
        actual: &'a str,
    },
}

impl<'a> Likeness<'a> {
    fn of(Violation { difference, expected, actual, .. }: &'a Violation) -> Self {
        difference.as_ref().map_or(Self::Words { expected, actual }, Self::Difference)
    }
}

impl fmt::Display for Likeness<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Difference(difference) => difference.fmt(f),
            Self::Words { expected, actual } => write!(f, "expected: {expected}; actual: {actual}"),
        }
    }
}

/// Two or more failures, or warnings, of one implementation that have the same difference.
pub(super) struct Group<'a> {
    likeness: Likeness<'a>,
    /// The outcomes for each violated rule. The largest part is first, and so is its shortest
    /// outcome.
    parts: Vec<Vec<&'a Outcome>>,
}

impl<'a> Group<'a> {
    /// Returns the groups of failures, and then those of warnings, the largest first.
    pub(super) fn all(results: &'a Results) -> Vec<Self> {
        let mut parts: BTreeMap<_, BTreeMap<&str, Vec<&Outcome>>> = BTreeMap::new();
        for outcome in &results.outcomes {
            let Some(violation) = violation_of(outcome) else { continue };
            let likeness = Likeness::of(violation);
            let group = parts.entry((outcome.status(), &outcome.implementation, likeness));
            group.or_default().entry(violation.requirement.as_str()).or_default().push(outcome);
        }

        let group = |((_, _, likeness), rules): (_, BTreeMap<_, Vec<&'a Outcome>>)| {
            let mut parts = Vec::from_iter(rules.into_values());
            for part in &mut parts {
                part.sort_by_key(|outcome| (distance(outcome).0, length(outcome)));
            }
            parts.sort_by_key(|part| Reverse(part.len()));
            Self { likeness, parts }
        };
        let mut groups = Vec::from_iter(parts.into_iter().map(group).filter(|it| it.size() > 1));
        groups.sort_by_key(|group| (group.first().status(), Reverse(group.size())));
        groups
    }

    /// Returns the shortest outcome of the rule that most outcomes violate.
    pub(super) fn first(&self) -> &'a Outcome {
        self.parts[0][0]
    }

    pub(super) fn contains(&self, outcome: &Outcome) -> bool {
        self.outcomes().any(|own| std::ptr::eq(own, outcome))
    }

    fn outcomes(&self) -> impl Iterator<Item = &'a Outcome> {
        self.parts.iter().flatten().copied()
    }

    pub(super) fn size(&self) -> usize {
        self.outcomes().count()
    }

    /// Describes the group. Its example is one of the `described` outcomes, if it has one of them.
    pub(super) fn line(&self, described: &[&Outcome], screen: Screen) -> String {
        let count_rule = |part: &Vec<&Outcome>| {
            let rule = part[0].violated()[0];
            // A control case has confirmed each of these.
            match part.iter().filter(|outcome| outcome.symptom().is_some()).count() {
                0 if self.parts.len() == 1 => rule.to_owned(),
                0 => format!("{rule} ({})", part.len()),
                traced => format!("{rule} ({}, {traced} in cases that rely on it)", part.len()),
            }
        };
        let rules = Vec::from_iter(self.parts.iter().map(count_rule)).join(", ");

        let described = described.iter().copied().find(|outcome| self.contains(outcome));
        let example = described.unwrap_or(self.first());
        let noun = if example.status() == OutcomeStatus::Fail { "failure" } else { "warning" };
        format!(
            "{}: {} of {rules}: {}, for example in {}",
            example.implementation,
            counted(self.size(), noun),
            screen.clip(&self.likeness.to_string(), 1, MAX_LIKENESS),
            example.case
        )
    }
}

/// Returns one line for each group.
pub(super) fn lines(results: &Results) -> Vec<String> {
    Group::all(results).iter().map(|group| group.line(&[], Screen::default())).collect()
}

/// Returns the violation of a failure or a warning. A crash is never part of a group.
fn violation_of(outcome: &Outcome) -> Option<&Violation> {
    let counts = matches!(outcome.status(), OutcomeStatus::Fail | OutcomeStatus::Warning);
    match outcome.verdict() {
        Verdict::Fail(violation) if counts && !outcome.has_crashed() => Some(violation),
        _ => None,
    }
}

/// Returns how much there is to read about an outcome.
fn length(outcome: &Outcome) -> usize {
    let steps = violation_of(outcome).into_iter().flat_map(|violation| &violation.trace.steps);
    steps.map(|step| step.text.len()).sum()
}

/// Sorts the outcomes by status. Crashes and failed basic cases come first, then one outcome of each
/// group, and then the other outcomes, those that rely on the fewest requirements first.
pub fn in_order(results: &Results) -> Vec<&Outcome> {
    let mut groups = Group::all(results);
    // Cases that rely on one rule often fail in the same words, but a case about it says more.
    groups.retain(|group| {
        matches!(group.likeness, Likeness::Difference(_))
            || distance(group.first()).0 == Closeness::Direct
    });
    // A case that only shared the crashed node has a note, and its datagrams explain nothing.
    let is_bystander = |outcome: &Outcome| {
        outcome.has_crashed()
            && (outcome.notes().is_some()
                || !matches!(outcome.depends_on, DependsOn::None | DependsOn::Alone))
    };

    let mut outcomes = Vec::from_iter(&results.outcomes);
    outcomes.sort_by_cached_key(|outcome| {
        let distance = distance(outcome);
        let is_on_top = distance == (Closeness::Direct, Level::Basic);
        let group = groups.iter().position(|group| std::ptr::eq(group.first(), *outcome));
        let rank = if is_on_top { None } else { Some(group.unwrap_or(usize::MAX)) };
        (outcome.status(), rank, distance, is_bystander(outcome))
    });
    outcomes
}

/// Whether a failure is likely to show a bug itself, or only a consequence of it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Closeness {
    Direct,
    Indirect,
}

/// Returns a sort key for how far a failure may be from its cause. A bug fails the test cases about
/// the violated rule, and then the cases that rely on that rule.
fn distance(outcome: &Outcome) -> (Closeness, Level) {
    let level = outcome.level;
    let Verdict::Fail(failure) = outcome.verdict() else { return (Closeness::Direct, level) };
    if outcome.has_crashed() {
        return (Closeness::Direct, Level::Basic);
    }

    let id = failure.requirement;
    let is_about_format = ["FRM", "JSN", "ENV", "MSG"].contains(&id.requirement().group.as_str())
        || ("MGP1-STO-001"..="MGP1-STO-005").contains(&id.as_str());
    let is_of_model = !outcome.checked.model.findings.is_empty();
    if failure.symptom().is_some() || is_of_model {
        (Closeness::Indirect, level)
    } else if outcome.requirements.contains(&id.to_string()) {
        (Closeness::Direct, level)
    } else if is_about_format {
        // The node sent an invalid datagram, which is a cause whatever the test case is about.
        (Closeness::Direct, Level::Basic)
    } else {
        (Closeness::Indirect, level)
    }
}

/// The failure that the reports of one implementation show first. The JSON report has these.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct FirstFailure {
    /// Name of the implementation.
    pub implementation: String,
    /// Id of the requirement that the failure violates.
    pub requirement: String,
    /// The number of failed test cases that violated the requirement.
    pub failures: usize,
    /// The number of all failed test cases of the implementation.
    pub all_failures: usize,
    /// Id of the failed test case.
    pub first_case: String,
}

/// Returns the first failure of each implementation that has several, or has failed a basic case.
pub fn first_failures(results: &Results) -> Vec<FirstFailure> {
    let is_failure = |outcome: &&Outcome| {
        matches!(outcome.verdict(), Verdict::Fail(_)) && outcome.status() == OutcomeStatus::Fail
    };
    let mut by_implementation: BTreeMap<&str, Vec<&Outcome>> = BTreeMap::new();
    for failure in in_order(results).into_iter().filter(is_failure) {
        by_implementation.entry(&failure.implementation).or_default().push(failure);
    }

    let first_of = |failures: Vec<&Outcome>| {
        let first = failures[0];
        let requirement = first.violated()[0];
        (failures.len() >= MIN_FAILURES || first.level == Level::Basic).then(|| FirstFailure {
            implementation: first.implementation.clone(),
            requirement: requirement.to_owned(),
            failures: failures.iter().filter(|it| it.violated()[0] == requirement).count(),
            all_failures: failures.len(),
            first_case: first.case.clone(),
        })
    };
    by_implementation.into_values().filter_map(first_of).collect()
}
