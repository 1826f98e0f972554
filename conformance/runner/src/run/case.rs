//! Runs one test case, and completes its outcome.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use super::invocation::{Invocation, Task};
use super::outcome::{Omission, Outcome, Stage};
use super::triage::known_failures::apply_known_failures;
use crate::cases::{Case, Description, Procedure};
use crate::implementation::Implementation;
use crate::spec::requirements;
use crate::verdict::Verdict;

/// Runs one test case, unless there is a [`reason_to_skip`] it. A panic becomes [`Verdict::Error`].
pub fn run_case<R: Into<Outcome>>(
    implementation: &Implementation,
    case: &Case,
    procedure: impl FnOnce() -> R,
) -> Outcome {
    let began = Instant::now();
    let mut outcome: Outcome = match reason_to_skip(implementation, case) {
        Some(reason) => Verdict::Skipped(reason).into(),
        None => catch_unwind(AssertUnwindSafe(|| procedure().into())).unwrap_or_else(|panic| {
            let message = panic_message(&*panic);
            Verdict::Error(format!("internal error in the suite: {message}")).into()
        }),
    };

    if let Verdict::Fail(failure) = outcome.verdict()
        && requirements::reason_not_to_judge(&failure.requirement, &implementation.profiles)
            .is_some()
    {
        let reason = format!("the case relies on {}, which does not apply", failure.requirement);
        outcome.omission = Some(Omission::Unclaimed);
        outcome.revise(Stage::Claims, "the profile is not claimed", Verdict::Skipped(reason));
    }

    // A procedure that waits for nodes to start measures its own time.
    if outcome.took.is_zero() {
        outcome.took = began.elapsed();
    }
    complete(implementation, case, outcome)
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message")
}

/// Names the implementation and the test case in an outcome, and applies the known failures.
pub(super) fn complete(implementation: &Implementation, case: &Case, mut bare: Outcome) -> Outcome {
    if bare.is_problem() {
        bare.detects = Some(case.detects.clone());
        bare.description = first_paragraph(&case.description);
    } else {
        bare.log = None;
    }

    // The case's reason explains only its own checks. It does not explain a proof in the traffic or
    // in the history, or the violation to which a failed check was traced.
    if let Some(violation) = bare.violation_mut()
        && violation.why.is_none()
        && !violation.is_certain()
        && violation.history_check.is_none()
        && violation.symptom().is_none()
        && case.requirements.first().is_some_and(|own| violation.requirement == own.as_str())
    {
        violation.why.clone_from(&case.why);
    }

    let mut outcome = Outcome {
        implementation: implementation.name.clone(),
        invocation: Invocation::of(implementation, Task::WholeRun),
        case: case.id.clone(),
        kind: case.kind,
        vector_detects: vector_detects(case),
        needs: case.needs,
        level: case.level,
        requirements: case.requirements.clone(),
        ..bare
    };

    outcome.limit_size();
    outcome.note_shortfall();
    apply_known_failures(&mut outcome, &implementation.known_failures);
    outcome
}

/// Further paragraphs describe the cases that a case repeats, which a failure names by itself.
fn first_paragraph(description: &Description) -> Option<String> {
    match description {
        Description::Prose(text) => text.lines().next().map(str::to_owned),
        Description::None | Description::Script(_) => None,
    }
}

/// Returns the bug that a vector detects. A broader case can fail for too many other reasons.
fn vector_detects(case: &Case) -> Option<String> {
    let is_telling = match &case.procedure {
        Procedure::Adapter(_) => case.kind.is_golden_vector(),
        Procedure::Timeline(vector) => vector.data.is_wholly_visible(),
        // A case that sends vectors over UDP already names the bug in its violation.
        Procedure::Wire(_) => false,
    };
    is_telling.then(|| case.detects.clone())
}

/// Returns whether a test case applies to an implementation that claims these profiles.
pub fn applies(case: &Case, profiles: &[String]) -> bool {
    case.applies_to(profiles)
}

/// Returns why a test case does not apply to the implementation, or cannot run on this machine.
pub fn reason_to_skip(implementation: &Implementation, case: &Case) -> Option<String> {
    if let Some(reason) = case.reason_not_to_apply(&implementation.profiles) {
        return Some(reason);
    }
    let unavailable = implementation.unavailable_profile()?;
    if !needs_profile(case, unavailable.profile) {
        return None;
    }
    Some(unavailable.reason.to_string())
}

pub(super) fn needs_profile(case: &Case, profile: &str) -> bool {
    let mut listed = case.requirements.iter().filter_map(|id| requirements::find(id));
    case.profiles.contains(&profile) || listed.any(|requirement| requirement.profile == profile)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cases::Needs;
    use crate::implementation::KnownFailure;
    use crate::run::outcome::Crash;
    use crate::run::outcome::status::OutcomeStatus;

    fn entry() -> KnownFailure {
        KnownFailure {
            case: "MGP1-FRM-010/known".to_owned(),
            reason: "not yet".to_owned(),
            place: "n.toml:7".to_owned(),
            requirement: None,
            crashes: false,
        }
    }

    fn outcome(known: KnownFailure, run: impl Into<Outcome>) -> Outcome {
        let mut implementation = Implementation::named("n");
        implementation.known_failures.push(known);
        let procedure = Procedure::Adapter(Box::new(|_| Verdict::Pass));
        let case =
            crate::cases::declare("MGP1-FRM-010/known", "").complete(Needs::Codec, procedure);
        run_case(&implementation, &case, || run)
    }

    fn failure() -> Verdict {
        Verdict::fail("MGP1-FRM-010", "x", "y")
    }

    #[test]
    fn a_failure_that_the_implementation_file_lists_is_known() {
        let known = outcome(entry(), failure());
        assert_eq!(known.status(), OutcomeStatus::Known);
        assert_eq!(known.known_failure.as_deref(), Some("not yet"));
        assert_eq!(
            outcome(entry(), Verdict::inconclusive("x", "y")).status(),
            OutcomeStatus::Known
        );
        assert_eq!(outcome(entry(), Verdict::Pass).status(), OutcomeStatus::Pass);
    }

    #[test]
    fn a_known_failure_covers_a_crash_only_if_it_says_so() {
        let crash = || Outcome { crash: Some(Crash::default()), ..failure().into() };
        let changed = outcome(entry(), crash());
        assert_eq!(changed.status(), OutcomeStatus::Fail);
        assert!(changed.note.unwrap().contains("crashes = true"));

        let requirement = Some("MGP1-LIV-001".to_owned());
        let known = KnownFailure { crashes: true, requirement, ..entry() };
        assert_eq!(outcome(known, crash()).status(), OutcomeStatus::Known);
    }

    #[test]
    fn a_known_failure_covers_only_the_requirement_that_it_names() {
        let known = KnownFailure { requirement: Some("MGP1-FRM-010".to_owned()), ..entry() };
        assert_eq!(outcome(known.clone(), failure()).status(), OutcomeStatus::Known);
        let changed = outcome(known, Verdict::fail("MGP1-JSN-009", "x", "y"));
        assert_eq!(changed.status(), OutcomeStatus::Fail);
        assert!(changed.note.unwrap().contains("n.toml:7 covers only MGP1-FRM-010"));
    }

    #[test]
    fn a_failure_of_a_profile_that_is_not_claimed_does_not_count() {
        let unclaimed = outcome(entry(), Verdict::fail("MGP1-LEG-001", "x", "y"));
        assert_eq!(unclaimed.status(), OutcomeStatus::Skipped);
    }
}
