//! Turns what one attempt has observed into a verdict, and says how far that verdict can be trusted.

use std::time::Duration;

use crate::cases::Level;
use crate::implementation::node::ready::swallowed_sigterm;
use crate::implementation::shortage::Shortage;
use crate::run::outcome::attempt::{AttemptResult, VoidReason};
use crate::run::outcome::status::OutcomeStatus;
use crate::run::outcome::{Crash, Outcome};
use crate::trace::Trace;
use crate::udp::{Attempt, Obstacle};
use crate::verdict::{Basis, CaseError, Origin, Verdict, Violation, WarningReason, verdict_of};

/// Requirements about answers. A test case explains a wrong answer better than the traffic checker.
const ANSWER_RULES: [&str; 5] =
    ["MGP1-LIV-001", "MGP1-LIV-002", "MGP1-DIS-007", "MGP1-LEG-002", "MGP1-LEG-006"];

/// A stall of this length can explain a failure however slow the node's timers are, because some
/// times are fixed, such as the second between two reads of a key file (MGP1-SEA-013).
const LONG_STALL: Duration = Duration::from_millis(500);

/// Returns the verdict of one attempt over UDP. The attempt also fails if a node crashed, logged an
/// encryption key, or sent a datagram that violates a MUST.
pub fn attempt_verdict(attempt: Attempt) -> Verdict {
    judge(&attempt).verdict().clone()
}

/// Returns the outcome of one attempt, without its datagrams and logs.
pub(in crate::run) fn judge(attempt: &Attempt) -> Outcome {
    // A cancelled run has failed already, and another failure would exceed `--max-failures`.
    if let Some(Obstacle::Cancelled(reason)) = &attempt.obstacle {
        return Outcome::blocked(reason.clone());
    }

    let verdict = match (most_telling_violation(attempt), &attempt.obstacle) {
        // No obstacle explains a proof.
        (Some(proof), _) if proof.is_certain() => Verdict::Fail(Box::new(proof)),
        // The waits of a blocked attempt have ended early.
        (_, Some(Obstacle::Blocked(reason))) => return Outcome::blocked(reason.clone()),
        // If an input did not reach the node, neither a pass nor a failure says anything.
        (_, Some(Obstacle::System(why))) => Verdict::Error(why.clone()),
        (Some(violation), _) => Verdict::Fail(Box::new(violation)),
        (None, _) => verdict_of(attempt.result.clone()),
    };
    let outcome = Outcome {
        crash: attempt.ended.as_deref().map(Crash::of_exit),
        further_proofs: further_proofs(attempt, &verdict),
        ..verdict.into()
    };

    // A node cannot react to a signal that it never got.
    let has_failed = matches!(outcome.verdict(), Verdict::Fail(_) | Verdict::Inconclusive(_));
    if attempt.obstacle == Some(Obstacle::SwallowedSignal) && has_failed && !outcome.is_proven() {
        return skip(outcome.verdict(), swallowed_sigterm()).into();
    }
    outcome
}

/// Replaces a verdict with a skip, which still says what a failed check has seen.
pub(in crate::run) fn skip(verdict: &Verdict, reason: String) -> Verdict {
    match verdict {
        Verdict::Fail(failure) => CaseError::skipped_despite(failure, &reason).into(),
        _ => Verdict::Skipped(reason),
    }
}

/// Returns the violation of a node that has crashed. `exit` has its signal or status.
pub(crate) fn crash(exit: String) -> Violation {
    Violation::proven("MGP1-ERR-004", "a node that keeps running", exit)
}

/// Returns the violation of a node that has answered a stop signal with another status than 0.
pub(crate) fn wrong_exit_status(exit: String) -> Violation {
    Violation::proven("MGP1-LIV-020", "exit status 0 after a stop signal", exit)
}

/// A case shows only one violation, which should be the cause of any other.
fn most_telling_violation(attempt: &Attempt) -> Option<Violation> {
    // A node that logs a key often does so in the message with which it exits.
    if attempt.has_written_key {
        let expected = "output of the node without its keys";
        return Some(Violation::proven("MGP1-SEA-016", expected, "a key"));
    }
    // Any other failure may be a consequence of the crash.
    if let Some(exit) = &attempt.ended {
        return Some(crash(exit.to_string()));
    }

    let external = match attempt.violation.clone() {
        Some(proof) if proof.is_certain() => Some(proof),
        unproven => failed_stop(attempt).or(unproven),
    };
    match (own_violation(attempt), external) {
        // A requirement that does not apply must not take the place of one that does.
        (Some(_), Some(external)) if attempt.is_result_unclaimed => Some(external),
        (Some(own), Some(external)) => Some(choose(own, external)),
        (own, external) => own.or(external),
    }
}

fn failed_stop(attempt: &Attempt) -> Option<Violation> {
    // The status is the wrapper's, and not the node's.
    if attempt.obstacle == Some(Obstacle::SwallowedSignal) {
        return None;
    }
    attempt.failed_stop.clone().map(wrong_exit_status)
}

/// Returns the violation that the case's own checks have found.
fn own_violation(attempt: &Attempt) -> Option<Violation> {
    let Err(CaseError::Violated(own)) = &attempt.result else { return None };
    // The checks assume that the node has received all inputs.
    if matches!(attempt.obstacle, Some(Obstacle::Blocked(_) | Obstacle::System(_))) {
        return None;
    }

    match attempt.invalid_reply.clone() {
        // A case does not see an invalid datagram, and would call the reply missing. Another case
        // may report the datagram itself, so this case fails only if it misses the reply again.
        Some(invalid) if !own.is_warning() => {
            let note = format!("peers discard this datagram; the case expected {}", own.expected);
            let origin = Origin::Traced { symptom: own.requirement };
            let trace = Trace { notes: vec![note], ..Trace::default() };
            Some(Violation { trace, origin, basis: own.basis, ..invalid })
        }
        _ => Some((**own).clone()),
    }
}

/// Chooses between the case's own violation and one in the traffic or in an exit status.
fn choose(mut own: Violation, external: Violation) -> Violation {
    // A violated SHOULD must not hide a violated MUST.
    if own.is_warning() {
        return external;
    }
    // A retry could clear the other violation, and the proof would be lost with it.
    if own.is_certain() && !external.is_certain() {
        return own;
    }
    // Both have found the same bug, and the case also knows its effect.
    if own.symptom().is_some() && own.requirement == external.requirement {
        return Violation { basis: external.basis, ..own };
    }

    let is_consequence = external.basis == Basis::Rate
        || external.history_check.is_some()
        || external.requirement == "MGP1-LIV-020"
        || ANSWER_RULES.contains(&&*external.requirement);
    // A datagram that is wrong in itself is the likely cause of whatever the case has missed.
    if !is_consequence {
        return external;
    }

    if external.is_certain() && !own.is_certain() {
        own.basis = Basis::Proof;
    }
    own
}

/// Returns one proof for each violated MUST that a failure does not name.
fn further_proofs(attempt: &Attempt, verdict: &Verdict) -> Vec<Violation> {
    let Verdict::Fail(shown) = verdict else { return Vec::new() };
    // Whatever else the case has seen may be a consequence of the crash.
    if attempt.ended.is_some() {
        return Vec::new();
    }

    let mut further: Vec<Violation> = Vec::new();
    for proof in attempt.proofs.iter().chain(&failed_stop(attempt)) {
        let is_named =
            further.iter().chain([&**shown]).any(|named| named.requirement == proof.requirement);
        if !is_named && !proof.is_warning() {
            further.push(proof.clone());
        }
    }
    further
}

/// The conditions under which an attempt ran.
#[derive(Debug, Clone, Copy, Default)]
pub struct Circumstances {
    /// Why the attempt has not measured what its case is about, if it has not.
    pub(crate) disturbance: Option<VoidReason>,
    pub(crate) was_machine_busy: bool,
    /// The longest time for which the suite itself was late.
    pub(crate) longest_stall: Duration,
    /// The node's `gossipInterval`, if the tolerances of the case are multiples of it.
    pub(crate) gossip_interval: Option<Duration>,
    /// The step at which a timeline has failed, or 0.
    pub(crate) step: usize,
}

impl Circumstances {
    /// Returns whether the suite was late enough to explain a failure. A node may give up on a peer
    /// that is one `gossipInterval` late. Each retry doubles that interval, from the usual 100 ms
    /// up to 800 ms, so the short stalls of a busy machine cannot excuse a bug for long.
    fn has_stalled(&self) -> bool {
        self.longest_stall >= self.gossip_interval.unwrap_or(LONG_STALL).min(LONG_STALL)
    }
}

impl AttemptResult {
    /// Says how an attempt counts. `shortage` is what the machine lacked during the attempt.
    pub(in crate::run) fn of(
        outcome: &Outcome,
        circumstances: &Circumstances,
        shortage: Option<Shortage>,
    ) -> Self {
        let status = outcome.status();
        if status == OutcomeStatus::Pass {
            return Self::Pass;
        }
        // A retry on a node of its own shows whether this case has caused the crash.
        if circumstances.disturbance == Some(VoidReason::SharedCrash) {
            return Self::Void(VoidReason::SharedCrash);
        }
        if outcome.is_proven() {
            return Self::Proven;
        }
        // A shortage can break a case in any way, and can even make a feature look unsupported.
        if shortage.is_some() {
            return Self::Void(VoidReason::Shortage);
        }
        if status == OutcomeStatus::Skipped {
            return Self::Unsupported;
        }

        // Timelines are often late, which must not pass for the failure that is expected of them.
        let is_late_timeline =
            outcome.level == Level::Timeline && circumstances.disturbance.is_some();
        if status == OutcomeStatus::Known && !is_late_timeline {
            return Self::Expected;
        }
        if circumstances.has_stalled() {
            return Self::Void(VoidReason::Stall);
        }
        if let Some(cause) = circumstances.disturbance {
            return Self::Void(cause);
        }

        let violation = match outcome.verdict() {
            Verdict::Fail(violation) => Some(violation),
            _ => None,
        };
        // Longer timers do not reach a node that uses its defaults.
        if violation
            .is_some_and(|violation| violation.only_warns == Some(WarningReason::OtherDefault))
        {
            return Self::Expected;
        }

        let requirement = outcome.violated().first().copied();
        // A short pause of the node brings two datagrams closer together, even on an idle machine.
        // Only the longest timers leave enough slack for that.
        let is_rate = violation.is_some_and(|violation| violation.basis == Basis::Rate);
        Self::Suspect {
            status,
            requirement,
            step: circumstances.step,
            is_busy: circumstances.was_machine_busy || is_rate,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::sync::Arc;

    use super::*;
    use crate::implementation::node::Exit;

    #[test]
    fn a_stall_discards_a_failure_only_if_it_is_long_enough_and_nothing_is_proven() {
        let count = |verdict: &Verdict, stall, interval| {
            let circumstances = Circumstances {
                longest_stall: Duration::from_millis(stall),
                gossip_interval: Some(Duration::from_millis(interval)),
                ..Circumstances::default()
            };
            AttemptResult::of(&verdict.clone().into(), &circumstances, None).name()
        };

        let failure = Verdict::fail("MGP1-SEA-013", "x", "y");
        assert_eq!(count(&failure, 150, 100), "void");
        assert_eq!(count(&failure, 150, 200), "suspect");
        assert_eq!(count(&failure, 700, 1_000), "void");
        assert_eq!(count(&Verdict::Pass, 4_000, 100), "pass");
        assert_eq!(count(&Verdict::Fail(Box::new(crash(String::new()))), 4_000, 100), "proven");
    }

    #[test]
    fn an_exceeded_rate_limit_must_repeat_as_often_as_on_a_busy_machine() {
        let failure = Verdict::Fail(Box::new(Violation::of_rate("MGP1-DIS-005", "x", "y")));
        let result = AttemptResult::of(&failure.into(), &Circumstances::default(), None);
        assert_matches!(result, AttemptResult::Suspect { is_busy: true, .. });
    }

    #[test]
    fn a_proof_survives_beside_another_violation() {
        let proof = Violation::proven("MGP1-LIV-001", "x", "y");
        let doubtful = Violation::new("MGP1-SYN-003", "x", "y");
        let judged = |own: &Violation, traffic: &Violation| {
            let violation = Some(traffic.clone());
            let proofs = vec![proof.clone()];
            judge(&Attempt { violation, proofs, ..Attempt::of(Err(own.clone().into())) })
        };

        assert_eq!(judged(&proof, &doubtful).violated(), ["MGP1-LIV-001"]);
        assert_eq!(judged(&doubtful, &proof).further_proofs, std::slice::from_ref(&proof));
    }

    #[test]
    fn a_skip_for_a_swallowed_signal_says_what_the_check_has_seen() {
        let failure = Err(CaseError::violated("MGP1-LIV-019", "a leave message", "none"));
        let obstacle = Some(Obstacle::SwallowedSignal);
        let outcome = judge(&Attempt { obstacle, ..Attempt::of(failure) });
        assert_eq!(outcome.status(), OutcomeStatus::Skipped);
        assert!(outcome.summary().contains("MGP1-LIV-019 expected a leave message, but got none"));
    }

    fn named(result: Result<(), CaseError>, violation: Option<&str>, has_ended: bool) -> String {
        let exit = Exit::presumed(([127, 0, 0, 1], 1).into(), String::new(), String::new());
        let verdict = attempt_verdict(Attempt {
            violation: violation.map(|requirement| Violation::new(requirement, "x", "y")),
            ended: has_ended.then_some(Arc::new(exit)),
            ..Attempt::of(result)
        });
        match verdict {
            Verdict::Fail(failure) => failure.requirement.to_string(),
            verdict => format!("{verdict:?}"),
        }
    }

    #[test]
    fn a_datagram_that_violates_another_requirement_fails_the_case() {
        let failure = || Err(CaseError::violated("MGP1-SYN-003", "x", "y"));
        assert_eq!(named(Ok(()), Some("MGP1-JSN-009"), false), "MGP1-JSN-009");
        assert_eq!(named(failure(), Some("MGP1-JSN-009"), false), "MGP1-JSN-009");
        assert_eq!(named(failure(), Some("MGP1-LIV-001"), false), "MGP1-SYN-003");
    }

    #[test]
    fn a_violated_should_hides_neither_a_crash_nor_a_violated_must() {
        let warning = || Err(CaseError::violated("MGP1-FRM-003", "x", "y"));
        assert_eq!(named(warning(), None, false), "MGP1-FRM-003");
        assert_eq!(named(warning(), None, true), "MGP1-ERR-004");
        assert_eq!(named(warning(), Some("MGP1-LIV-001"), false), "MGP1-LIV-001");
    }

    #[test]
    fn a_crash_is_the_failure_whatever_else_the_case_saw() {
        assert_eq!(named(Ok(()), None, true), "MGP1-ERR-004");
        assert_eq!(named(Ok(()), Some("MGP1-ENV-001"), true), "MGP1-ERR-004");
        assert_eq!(named(Err(CaseError::inconclusive("x", "y")), None, true), "MGP1-ERR-004");
    }
}
