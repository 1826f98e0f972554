//! Makes sure that every crash in the launcher's list fails a test case, as does a failed shutdown.
//!
//! Most crashes have done so already. All cases that see a shared node crash are retried alone, and
//! usually one of them crashes its own node again. This module handles the rest, such as a crash
//! between two cases, in a control run, or while a shared node is stopped.

use crate::cases::Case;
use crate::implementation::Implementation;
use crate::implementation::node::Exit;
use crate::run::case::complete;
use crate::run::outcome::status::OutcomeStatus;
use crate::run::outcome::{Crash, CrashCause, DependsOn, Outcome, Stage};
use crate::run::triage::attempt::{crash, wrong_exit_status};
use crate::spec::requirements;
use crate::verdict::Verdict;

/// Fails a case for a crash, unless an outcome shows that crash already. `users` has the ids of the
/// cases that used the node, in the order of their ends.
pub(super) fn report_crash(
    exit: &Exit,
    users: &[String],
    implementation: &Implementation,
    cases: &[&Case],
    outcomes: &mut [Outcome],
) {
    if outcomes.iter().any(|outcome| shows(outcome, exit, users)) {
        return;
    }

    let Some(outcome) = outcomes.iter_mut().max_by_key(|outcome| suitability(outcome, users))
    else {
        return;
    };
    let Some(case) = cases.iter().find(|case| case.id == outcome.case) else { return };

    // The attempt that saw the crash has the datagrams that led to it.
    let witness = seen_crash(outcome).unwrap_or(outcome);
    let crashed = Outcome {
        datagrams: witness.datagrams.clone(),
        took: outcome.took,
        log: exit.log.clone(),
        crash: Some(Crash::of_exit(exit)),
        ..Verdict::Fail(Box::new(crash(exit.to_string()))).into()
    };
    let reason =
        "no case reproduced the crash of this shared node, so another case may be the cause";
    charge(outcome, Stage::Attribution, reason, complete(implementation, case, crashed));
}

/// Fails a case for a node that `--graceful-stop` has stopped, unless an outcome shows that the
/// node's stops fail.
pub(super) fn report_failed_shutdown(
    exit: &Exit,
    users: &[String],
    implementation: &Implementation,
    cases: &[&Case],
    outcomes: &mut [Outcome],
) {
    let violation = wrong_exit_status(exit.to_string());
    let id = violation.requirement.as_str();
    if requirements::reason_not_to_judge(id, &implementation.profiles).is_some()
        || outcomes.iter().any(|outcome| outcome.violated().contains(&id))
    {
        return;
    }

    let Some(outcome) = outcomes.iter_mut().max_by_key(|outcome| suitability(outcome, users))
    else {
        return;
    };
    let Some(case) = cases.iter().find(|case| case.id == outcome.case) else { return };
    let failed = Outcome {
        took: outcome.took,
        log: exit.log.clone(),
        ..Verdict::Fail(Box::new(violation)).into()
    };
    let reason = "--graceful-stop sent the signal after the case had ended";
    charge(outcome, Stage::Attribution, reason, complete(implementation, case, failed));
}

/// Returns whether an outcome reports this crash already.
fn shows(outcome: &Outcome, exit: &Exit, users: &[String]) -> bool {
    let (Verdict::Fail(_), Some(crash)) = (outcome.verdict(), &outcome.crash) else { return false };
    let is_user = users.is_empty() || users.contains(&outcome.case);
    let is_same = crash.cause == CrashCause::Exit(exit.signature());

    if outcome.status() == OutcomeStatus::Known {
        // A known crash must not stand for a crash of another kind, or in another case.
        return is_user && is_same;
    }
    is_user || is_same
}

/// How well a case could report a crash. The earlier fields weigh more.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Suitability {
    is_user: bool,
    /// A case shows only one failure, and the crash should not displace another.
    has_room: bool,
    has_seen_crash: bool,
    last_use: Option<usize>,
}

fn suitability(outcome: &Outcome, users: &[String]) -> Suitability {
    // The first shared node starts before any case, and a control run has no outcome, so a node
    // may have no user.
    let last_use = users.iter().rposition(|id| *id == outcome.case);
    Suitability {
        is_user: last_use.is_some(),
        has_room: outcome.status() != OutcomeStatus::Fail,
        has_seen_crash: seen_crash(outcome).is_some(),
        last_use,
    }
}

/// Returns the attempt in which a case saw a shared node crash.
pub(super) fn seen_crash(outcome: &Outcome) -> Option<&Outcome> {
    outcome.attempts.iter().map(|attempt| &attempt.outcome).find(|outcome| outcome.has_crashed())
}

/// Fails a case for a crash, and keeps the case's attempts.
pub(super) fn charge(outcome: &mut Outcome, stage: Stage, reason: &'static str, crashed: Outcome) {
    // A known crash must not displace a new failure.
    if outcome.status() == OutcomeStatus::Fail && crashed.status() == OutcomeStatus::Known {
        return;
    }

    let mut earlier = outcome.replace(stage, reason, crashed);
    if *earlier.verdict() == Verdict::Pass && earlier.depends_on == DependsOn::Alone {
        outcome.depends_on = DependsOn::WholeRun;
    }
    outcome.attempts = std::mem::take(&mut earlier.attempts);
    outcome.excused = std::mem::take(&mut earlier.excused);
    if earlier.is_problem() {
        outcome.excused.push(earlier);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_known_failure_stands_only_for_a_crash_with_its_own_cause() {
        let exit = Exit::presumed(([127, 0, 0, 1], 1).into(), String::new(), "gone".to_owned());
        let known = |crash| Outcome {
            crash: Some(crash),
            known_failure: Some(String::new()),
            ..Verdict::fail("MGP1-ERR-004", "a node that keeps running", "gone").into()
        };

        assert!(shows(&known(Crash::of_exit(&exit)), &exit, &[]));
        assert!(!shows(&known(Crash::of(CrashCause::Hang)), &exit, &[]));
    }
}
