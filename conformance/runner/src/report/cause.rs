//! The failure to start with, and the order of the others.

use std::cmp::Reverse;
use std::fmt;

use serde::Serialize;

use crate::cases::Level;
use crate::run::{DependsOn, Outcome, OutcomeStatus, Results};
use crate::verdict::Verdict;

/// The number of failures from which a report names a common cause.
const MIN_FAILURES: usize = 3;

/// The requirement whose violation probably causes most failures of one implementation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CommonCause {
    /// Name of the implementation.
    pub implementation: String,
    /// Id of the requirement.
    pub requirement: String,
    /// The number of failed test cases that violated the requirement.
    pub failures: usize,
    /// The number of all failed test cases of the implementation.
    pub all_failures: usize,
    /// The failed test case to read first.
    pub first_case: String,
    /// Whether most other test cases need `first_case` to pass.
    #[serde(skip)]
    pub is_basic: bool,
}

impl CommonCause {
    /// Returns whether `outcome` is one of the failures that violate the requirement.
    pub fn explains(&self, outcome: &Outcome) -> bool {
        outcome.implementation == self.implementation
            && violated_must(outcome) == Some(&self.requirement)
    }
}

impl fmt::Display for CommonCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { implementation, requirement, failures, all_failures, first_case, is_basic } =
            self;
        let why = if *is_basic {
            "; most other cases need it to pass".to_owned()
        } else if *failures == 1 {
            String::new()
        } else {
            format!(", which {failures} of {all_failures} failures share")
        };
        write!(f, "{implementation}: start with {first_case}: it violates {requirement}{why}")
    }
}

/// Returns the requirement that a failed test case violated.
fn violated_must(outcome: &Outcome) -> Option<&'static str> {
    match &outcome.verdict {
        Verdict::Fail(violation) if outcome.status() == OutcomeStatus::Fail => {
            Some(violation.requirement.as_str())
        }
        _ => None,
    }
}

/// The failures of one implementation, those that rely on the fewest other requirements first.
struct Failures<'a>(Vec<&'a Outcome>);

impl<'a> Failures<'a> {
    fn of_each_implementation(results: &'a Results) -> Vec<Self> {
        let outcomes = by_distance(results).into_iter();
        let failures = outcomes.filter(|outcome| violated_must(outcome).is_some());

        let mut all: Vec<Self> = Vec::new();
        for outcome in failures {
            let name = &outcome.implementation;
            match all.iter_mut().find(|known| known.first().implementation == *name) {
                Some(failures) => failures.0.push(outcome),
                None => all.push(Self(vec![outcome])),
            }
        }
        all
    }

    fn first(&self) -> &'a Outcome {
        self.0[0]
    }

    /// Counts the failures that violate the same requirement as this failure.
    fn count_like(&self, failure: &Outcome) -> usize {
        self.0.iter().filter(|other| violated_must(other) == violated_must(failure)).count()
    }

    /// Returns the first failure of the requirement that most failures violate.
    fn most_common(&self) -> &'a Outcome {
        // Unlike `max_by_key`, this keeps the first of equal elements.
        let most = self.0.iter().min_by_key(|failure| Reverse(self.count_like(failure)));
        most.copied().unwrap_or(self.first())
    }

    /// Describes the requirement that one of the failures violates.
    fn cause(&self, failure: &Outcome) -> CommonCause {
        CommonCause {
            implementation: failure.implementation.clone(),
            requirement: violated_must(failure).unwrap_or_default().to_owned(),
            failures: self.count_like(failure),
            all_failures: self.0.len(),
            first_case: failure.case.clone(),
            is_basic: failure.level == Level::Basic,
        }
    }

    fn need_a_headline(&self) -> bool {
        self.0.len() >= MIN_FAILURES || self.first().level == Level::Basic
    }

    /// Names the most common cause, unless the first failure has that cause.
    fn second_cause(&self) -> Option<String> {
        let most = self.cause(self.most_common());
        if most == self.cause(self.first()) {
            return None;
        }

        let CommonCause { implementation, requirement, failures, all_failures, first_case, .. } =
            most;
        Some(format!(
            "{implementation}: then read {first_case}: it violates {requirement}, which {failures} \
             of {all_failures} failures share"
        ))
    }
}

/// Sorts the outcomes by status. The failures that the headlines name come first, so that a short
/// report shows them. The other failures follow, those that rely on the fewest requirements first.
pub fn in_order(results: &Results) -> Vec<&Outcome> {
    let failures = Failures::of_each_implementation(results);
    let named = Vec::from_iter(failures.iter().flat_map(|own| [own.first(), own.most_common()]));
    let mut outcomes = by_distance(results);
    outcomes.sort_by_key(|outcome| !named.iter().any(|first| std::ptr::eq(*first, *outcome)));
    outcomes
}

fn by_distance(results: &Results) -> Vec<&Outcome> {
    let mut outcomes: Vec<&Outcome> = results.outcomes.iter().collect();
    // A case that only shared the crashed node has a note, and its datagrams explain nothing.
    let is_bystander = |outcome: &Outcome| {
        outcome.has_crashed
            && (outcome.notes().is_some()
                || !matches!(outcome.depends_on, DependsOn::None | DependsOn::Alone))
    };
    outcomes.sort_by_key(|outcome| (outcome.status(), distance(outcome), is_bystander(outcome)));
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
    let Verdict::Fail(failure) = &outcome.verdict else { return (Closeness::Direct, level) };
    if outcome.has_crashed {
        return (Closeness::Direct, Level::Basic);
    }

    let id = failure.requirement;
    let is_about_format = ["FRM", "JSN", "ENV", "MSG"].contains(&id.requirement().group.as_str())
        || ("MGP1-STO-001"..="MGP1-STO-005").contains(&id.as_str());
    let is_of_model = !outcome.checked.model.findings.is_empty();
    if failure.symptom.is_some() || is_of_model {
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

/// Returns at most one common cause for each implementation.
pub fn common_causes(results: &Results) -> Vec<CommonCause> {
    let failures = Failures::of_each_implementation(results).into_iter();
    failures.filter(Failures::need_a_headline).map(|own| own.cause(own.first())).collect()
}

/// Says which failure to read after the one that [`common_causes`] names.
pub(super) fn second_causes(results: &Results) -> Vec<String> {
    let failures = Failures::of_each_implementation(results).into_iter();
    failures.filter(Failures::need_a_headline).filter_map(|own| own.second_cause()).collect()
}

/// Says which failures to read first.
pub(super) fn headlines(results: &Results) -> Vec<String> {
    common_causes(results).iter().map(ToString::to_string).chain(second_causes(results)).collect()
}
