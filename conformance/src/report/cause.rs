//! The failure to start with, and the order of the others.

use std::fmt;

use serde::Serialize;

use crate::cases::{Level, is_basic};
use crate::run::{Outcome, Results, Status};
use crate::spec::requirements;
use crate::verdict::Verdict;

/// Fewer failures are read one by one.
const MIN_FAILURES: usize = 3;

/// The requirement that one implementation probably breaks, and how many failures this explains.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CommonCause {
    /// Name of the implementation.
    pub implementation: String,
    /// Id of the requirement.
    pub requirement: String,
    /// Failures that broke or tested it.
    pub failures: usize,
    /// All failures of the implementation.
    pub all_failures: usize,
    /// The first failed case that tests it.
    pub first_case: String,
}

impl CommonCause {
    /// Whether that failure is among those that share the requirement.
    pub fn explains(&self, outcome: &Outcome) -> bool {
        let is_broken = matches!(&outcome.verdict, Verdict::Fail(it) if it.requirement == self.requirement.as_str());
        outcome.implementation == self.implementation
            && outcome.status() == Status::Fail
            && (is_broken || outcome.requirements.contains(&self.requirement))
    }
}

impl fmt::Display for CommonCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { implementation, requirement, failures, all_failures, first_case } = self;
        let sentence = requirements::find(requirement).map_or("", |found| found.sentence.as_str());
        let why = match failures {
            _ if is_basic(first_case) => "; most other cases need it to pass".to_owned(),
            1 => String::new(),
            _ => format!(", which {failures} of {all_failures} failures share"),
        };
        write!(
            f,
            "{implementation}: start with {first_case}: it breaks {requirement}{why}\n  {sentence}"
        )
    }
}

/// All outcomes, failures first. The first failure of an implementation shows its cause best.
pub fn in_order(results: &Results) -> Vec<&Outcome> {
    let mut outcomes: Vec<&Outcome> = results.outcomes.iter().collect();
    outcomes.sort_by_key(|outcome| (outcome.status(), distance(outcome)));
    outcomes
}

/// How far a failure can be from its cause: a fault in a rule fails the cases about this rule, and
/// then those that rely on it. Equally distant ones keep the order of the cases.
fn distance(outcome: &Outcome) -> (bool, Level) {
    let level = Level::of(&outcome.case);
    let Verdict::Fail(failure) = &outcome.verdict else { return (false, level) };
    let is_about = |group: &str| failure.requirement.contains(group);
    match outcome.requirements.contains(&failure.requirement.to_string()) {
        true => (false, level),
        // A datagram of the node is wrong in itself, whatever the case is about.
        false if ["-FRM-", "-JSN-", "-ENV-", "-MSG-", "-STO-"].into_iter().any(is_about) => {
            (false, Level::Basic)
        }
        false => (true, level),
    }
}

/// The common causes of a run: at most one for each implementation.
pub fn common_causes(results: &Results) -> Vec<CommonCause> {
    let failures = in_order(results).into_iter().filter(|outcome| outcome.status() == Status::Fail);
    let mut causes: Vec<CommonCause> = Vec::new();
    for outcome in failures {
        let Verdict::Fail(failure) = &outcome.verdict else { continue };
        let known = causes.iter_mut().find(|cause| cause.implementation == outcome.implementation);
        let cause = match known {
            Some(cause) => cause,
            None => causes.push_mut(CommonCause {
                implementation: outcome.implementation.clone(),
                requirement: failure.requirement.to_string(),
                failures: 0,
                all_failures: 0,
                first_case: outcome.case.clone(),
            }),
        };
        cause.all_failures += 1;
        cause.failures += usize::from(cause.explains(outcome));
    }
    causes.retain(|cause| cause.all_failures >= MIN_FAILURES || is_basic(&cause.first_case));
    causes
}
