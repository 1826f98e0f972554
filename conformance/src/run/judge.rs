//! Decides the verdict of a case and how it counts. `udp` only repeats an attempt that failed.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use super::{Outcome, Status};
use crate::cases::Case;
use crate::cases::glob::matches;
use crate::implementation::Implementation;
use crate::spec::requirements;
use crate::udp::{Attempt, RATE_LIMITS};
use crate::verdict::{CaseError, Verdict, verdict_of};

/// Requirements about answers. A case knows better than the log why one was wrong.
const DETAILS: [&str; 3] = ["MGP1-LIV-001", "MGP1-LIV-002", "MGP1-DIS-007"];

/// Runs one case if it applies to the implementation. A panic becomes [`Verdict::Error`].
pub fn judge(
    implementation: &Implementation,
    case: &Case,
    procedure: impl FnOnce() -> Verdict,
) -> Outcome {
    let began = Instant::now();
    let verdict = match reason_to_skip(implementation, case) {
        Some(reason) => Verdict::Skipped(reason),
        None => catch_unwind(AssertUnwindSafe(procedure)).unwrap_or_else(|panic| {
            let message = panic
                .downcast_ref::<String>()
                .map(String::as_str)
                .or_else(|| panic.downcast_ref::<&str>().copied());
            Verdict::Error(format!("the suite panicked: {}", message.unwrap_or("no message")))
        }),
    };
    let verdict = match &verdict {
        Verdict::Fail(failure) => {
            requirements::reason_not_to_judge(&failure.requirement, &implementation.profiles)
                .map_or(verdict, Verdict::Skipped)
        }
        _ => verdict,
    };
    Outcome {
        case: case.id.clone(),
        requirements: case.requirements.clone(),
        arguments: implementation.arguments.clone(),
        known_failure: known_failure(implementation, case, &verdict),
        ..Outcome::empty(&implementation.name, case.needs, verdict, began.elapsed())
    }
}

/// Why the case does not apply: its first requirement does not judge the implementation.
pub fn reason_to_skip(implementation: &Implementation, case: &Case) -> Option<String> {
    requirements::reason_not_to_judge(case.requirements.first()?, &implementation.profiles)
}

/// The reason from the implementation file, if it lists this case and the case did not pass.
fn known_failure(
    implementation: &Implementation,
    case: &Case,
    verdict: &Verdict,
) -> Option<String> {
    let mut known = implementation.known_failures.iter();
    let known = known.find(|known| matches(&known.case, &case.id))?;
    matches!(verdict, Verdict::Fail(_) | Verdict::Inconclusive(_)).then(|| known.reason.clone())
}

/// The verdict of a case over UDP: it also fails if a node ended, wrote a key, or sent a datagram
/// that breaks a MUST.
pub fn attempt_verdict(attempt: Attempt) -> Verdict {
    if attempt.has_written_key {
        let expected = "output of the node without its keys";
        return Verdict::fail("MGP1-SEA-016", expected, "a key");
    }
    let result =
        match (attempt.result, &attempt.ended) {
            (Err(error @ CaseError::Violated(_)), Some(output)) => Err(error
                .map_actual(|actual| format!("{actual}; the process of the node ended; {output}"))),
            // Other errors are about the suite or its command.
            (Err(CaseError::Inconclusive(_) | CaseError::Skipped(_)), Some(output)) => {
                let ended = format!("the process of the node ended; {output}");
                Err(CaseError::violated("MGP1-ERR-004", "a node that keeps running", ended))
            }
            (result, _) => result,
        };
    let is_detail = |id: &str| DETAILS.contains(&id) || RATE_LIMITS.contains(&id);
    verdict_of(match attempt.violation {
        Some(violation) if result.is_ok() || !is_detail(&violation.requirement) => {
            Err(violation.into())
        }
        _ => result,
    })
}

impl Outcome {
    /// How it counts.
    pub fn status(&self) -> Status {
        match &self.verdict {
            Verdict::Fail(_) | Verdict::Inconclusive(_) if self.known_failure.is_some() => {
                Status::Known
            }
            Verdict::Pass => Status::Pass,
            Verdict::Fail(failure) if failure.requirement.requirement().keyword.is_absolute() => {
                Status::Fail
            }
            Verdict::Fail(_) => Status::Warning,
            Verdict::Inconclusive(_) => Status::Inconclusive,
            Verdict::Error(_) => Status::Error,
            Verdict::Skipped(_) => Status::Skipped,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cases::{Needs, Procedure};
    use crate::implementation::KnownFailure;
    use crate::verdict::Violation;

    fn judged(verdict: Verdict) -> Outcome {
        let mut implementation = Implementation::named("n", String::new());
        implementation.known_failures.push(KnownFailure {
            case: "MGP1-FRM-010/known".to_owned(),
            reason: "not yet".to_owned(),
            place: "n.toml:7".to_owned(),
        });
        let procedure = Procedure::Adapter(Box::new(|_| Verdict::Pass));
        let case = Case::new("MGP1-FRM-010/known", &[], "", Needs::Codec, procedure);
        judge(&implementation, &case, || verdict)
    }

    #[test]
    fn a_failure_that_the_implementation_file_lists_is_known() {
        let outcome = judged(Verdict::fail("MGP1-FRM-010", "x", "y"));
        assert_eq!(outcome.status(), Status::Known);
        assert_eq!(outcome.known_failure.as_deref(), Some("not yet"));
        assert_eq!(judged(Verdict::inconclusive("x", "y")).status(), Status::Known);
        assert_eq!(judged(Verdict::Pass).status(), Status::Pass);
    }

    #[test]
    fn a_failure_of_a_profile_that_is_not_claimed_does_not_count() {
        let outcome = judged(Verdict::fail("MGP1-LEG-001", "x", "y"));
        assert_eq!(outcome.verdict, Verdict::Skipped("profile legacy is not claimed".to_owned()));
    }

    fn named(
        result: Result<(), CaseError>,
        violation: Option<&'static str>,
        has_ended: bool,
    ) -> String {
        let verdict = attempt_verdict(Attempt {
            result,
            violation: violation.map(|requirement| Violation::new(requirement, "x", "y")),
            ended: has_ended.then(String::new),
            has_written_key: false,
            was_machine_busy: false,
            datagrams: Vec::new(),
        });
        match verdict {
            Verdict::Fail(failure) => failure.requirement.to_string(),
            verdict => format!("{verdict:?}"),
        }
    }

    #[test]
    fn a_datagram_that_breaks_another_requirement_fails_the_case() {
        let failure = || Err(CaseError::violated("MGP1-SYN-003", "x", "y"));
        assert_eq!(named(Ok(()), Some("MGP1-JSN-009"), false), "MGP1-JSN-009");
        assert_eq!(named(failure(), Some("MGP1-JSN-009"), false), "MGP1-JSN-009");
        assert_eq!(named(failure(), Some("MGP1-LIV-001"), false), "MGP1-SYN-003");
    }

    #[test]
    fn a_node_that_ends_breaks_a_requirement_unless_the_case_passes() {
        assert_eq!(named(Ok(()), None, true), "Pass");
        assert_eq!(named(Err(CaseError::inconclusive("x", "y")), None, true), "MGP1-ERR-004");
    }
}
