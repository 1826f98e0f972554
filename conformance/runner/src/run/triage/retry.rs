//! Turns the attempts at a Rust case, a timeline or an interop scenario into one decision.
//!
//! [`decide`] has the exact rules in their order of precedence, and `docs/results.md` summarizes
//! them. It does no I/O and reads no clock.
//!
//! Each attempt has an [`AttemptResult`], which says how far its verdict can be trusted, and a
//! [`Leniency`], which says how much time the node got. A *problem* is the result
//! [`Suspect`](AttemptResult::Suspect), which counts only once it has repeated.

use crate::run::outcome::attempt::{AttemptResult, Leniency, VoidReason};

/// The largest factor by which a retry lengthens the nodes' timers.
const MAX_SLOWDOWN: u64 = 8;
/// How often a problem must occur if the machine's load cannot explain it.
const REPEATS: usize = 2;
/// How often a problem must occur if the machine's load can explain it.
const REPEATS_UNDER_LOAD: usize = 4;
/// The most attempts at a Rust case or a scenario, not counting those with a shortage.
const MAX_ATTEMPTS: usize = 7;
/// A timeline gets more attempts, because its deadlines cannot grow.
const MAX_TIMELINE_ATTEMPTS: usize = 12;
/// A node that refuses a timeline's settings this often will keep refusing them.
const MAX_REFUSALS: usize = 2;
/// How many attempts may meet a shortage. The last of them runs alone.
pub(in crate::run) const MAX_SHORTAGES: usize = 4;

/// One attempt, as far as it matters for the decision.
pub(in crate::run) type Summary = (Leniency, AttemptResult);

/// What follows from the attempts so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::run) enum Decision {
    /// Another attempt is needed.
    Again(Leniency),
    /// The attempt with this index gives the result.
    Accept(usize),
    /// No attempt is reliable, and there will be no further attempt.
    Undecided,
}

/// Decides about a case. `first` is the leniency of its first attempt.
pub(in crate::run) fn decide(
    first: Leniency,
    attempts: &[Summary],
    may_continue: bool,
) -> Decision {
    let may_continue = may_continue && has_attempts_left(first, attempts);
    let accepted = proof(attempts)
        .or_else(|| expected_problem(attempts))
        .or_else(|| repeated_problem(attempts))
        .or_else(|| pass_after_last_problem(attempts, may_continue))
        .or_else(|| missing_feature(attempts))
        .or_else(|| lasting_shortage(attempts));
    match accepted {
        Some(index) => Decision::Accept(index),
        None if may_continue => Decision::Again(next_leniency(first, attempts)),
        None => Decision::Undecided,
    }
}

/// No delay explains a proof, so no other attempt outweighs it.
fn proof(attempts: &[Summary]) -> Option<usize> {
    latest(attempts, AttemptResult::Proven)
}

/// A known failure or another default does not fail the run, so it needs no confirmation.
fn expected_problem(attempts: &[Summary]) -> Option<usize> {
    latest(attempts, AttemptResult::Expected)
}

/// Delay and loss rarely cause the same problem again.
fn repeated_problem(attempts: &[Summary]) -> Option<usize> {
    (0..attempts.len()).find(|index| is_confirmed(&attempts[..=*index]))
}

fn pass_after_last_problem(attempts: &[Summary], may_continue: bool) -> Option<usize> {
    // Load did not cause a problem on an idle machine, so the node may fail intermittently.
    let was_idle = attempts
        .iter()
        .any(|(_, result)| matches!(result, AttemptResult::Suspect { is_busy: false, .. }));
    let needed_passes = if was_idle && may_continue { 2 } else { 1 };

    let after_problem = attempts.iter().rposition(is_suspect).map_or(0, |index| index + 1);
    if count(&attempts[after_problem..], AttemptResult::Pass) < needed_passes {
        return None;
    }
    latest(attempts, AttemptResult::Pass)
}

/// A retry can be skipped only because of its longer timers, so one skip must not erase a problem.
fn missing_feature(attempts: &[Summary]) -> Option<usize> {
    let problems = attempts.iter().filter(|attempt| is_suspect(attempt)).count();
    if count(attempts, AttemptResult::Unsupported) <= problems {
        return None;
    }
    latest(attempts, AttemptResult::Unsupported)
}

/// The last of these attempts ran alone, so the machine cannot run the case at all.
fn lasting_shortage(attempts: &[Summary]) -> Option<usize> {
    let shortage = AttemptResult::Void(VoidReason::Shortage);
    if count(attempts, shortage) < MAX_SHORTAGES {
        return None;
    }
    latest(attempts, shortage)
}

fn has_attempts_left(first: Leniency, attempts: &[Summary]) -> bool {
    let limit = match first {
        Leniency::Slowdown(_) => MAX_ATTEMPTS,
        Leniency::Patience(_) => MAX_TIMELINE_ATTEMPTS,
    };
    let used = attempts.len() - count(attempts, AttemptResult::Void(VoidReason::Shortage));
    used < limit && count(attempts, AttemptResult::Void(VoidReason::NoStart)) < MAX_REFUSALS
}

fn count(attempts: &[Summary], wanted: AttemptResult) -> usize {
    attempts.iter().filter(|(_, result)| *result == wanted).count()
}

fn latest(attempts: &[Summary], wanted: AttemptResult) -> Option<usize> {
    attempts.iter().rposition(|(_, result)| *result == wanted)
}

fn is_suspect((_, result): &Summary) -> bool {
    matches!(result, AttemptResult::Suspect { .. })
}

/// Returns whether the problem of the last attempt has occurred often enough.
fn is_confirmed(attempts: &[Summary]) -> bool {
    let problem = |result| match result {
        AttemptResult::Suspect { status, requirement, step, .. } => {
            Some((status, requirement, step))
        }
        _ => None,
    };
    let Some(&(leniency, last @ AttemptResult::Suspect { is_busy, .. })) = attempts.last() else {
        return false;
    };

    let same =
        Vec::from_iter(attempts.iter().filter(|(_, result)| problem(*result) == problem(last)));
    // A timeline must show its problem both with and without extra waits.
    let has_both_modes = match leniency {
        Leniency::Slowdown(_) => true,
        Leniency::Patience(_) => same.iter().any(|(other, _)| *other != leniency),
    };

    let may_be_load = is_busy && leniency.slowdown() < MAX_SLOWDOWN;
    let needed = if may_be_load { REPEATS_UNDER_LOAD } else { REPEATS };
    has_both_modes && same.len() >= needed
}

fn next_leniency(first: Leniency, attempts: &[Summary]) -> Leniency {
    use AttemptResult::{Suspect, Unsupported, Void};
    use Leniency::{Patience, Slowdown};
    match attempts.last().copied() {
        None => first,
        // The command may be unable to express longer timers.
        Some((Slowdown(_), _)) if count(attempts, Unsupported) > 0 => first,
        Some((Slowdown(factor), Suspect { .. } | Void(VoidReason::Late | VoidReason::Stall))) => {
            Slowdown(MAX_SLOWDOWN.min(2 * factor))
        }
        Some((Patience(is_patient), Suspect { .. })) => Patience(!is_patient),
        // A slow node may pass in only one mode, but a problem needs the mode that can confirm it.
        Some((Patience(is_patient), Void(VoidReason::Slow)))
            if !attempts.iter().any(is_suspect) =>
        {
            Patience(!is_patient)
        }
        Some((leniency, _)) => leniency,
    }
}

#[cfg(test)]
pub(in crate::run) mod tests {
    use super::AttemptResult::*;
    use super::Decision::*;
    use super::Leniency::*;
    use super::*;
    use crate::run::outcome::status::OutcomeStatus;

    pub(in crate::run) const IDLE: AttemptResult =
        Suspect { status: OutcomeStatus::Fail, requirement: None, step: 0, is_busy: false };
    pub(in crate::run) const BUSY: AttemptResult =
        Suspect { status: OutcomeStatus::Fail, requirement: None, step: 0, is_busy: true };
    pub(in crate::run) const WARNING: AttemptResult =
        Suspect { status: OutcomeStatus::Warning, requirement: None, step: 0, is_busy: false };
    const LATER_STEP: AttemptResult =
        Suspect { status: OutcomeStatus::Fail, requirement: None, step: 1, is_busy: false };
    const RESULTS: [AttemptResult; 14] = [
        Pass,
        Proven,
        Expected,
        IDLE,
        BUSY,
        WARNING,
        LATER_STEP,
        Unsupported,
        Void(VoidReason::Late),
        Void(VoidReason::Stall),
        Void(VoidReason::Slow),
        Void(VoidReason::NoStart),
        Void(VoidReason::Shortage),
        Void(VoidReason::SharedCrash),
    ];

    /// Visits every list of up to `length` attempts in both modes, even if it continues after a
    /// decision.
    pub(in crate::run) fn for_all_lists(
        length: usize,
        mut visit: impl FnMut(Leniency, &[Summary]),
    ) {
        for first in [Slowdown(1), Patience(false)] {
            let mut open = vec![Vec::new()];
            while let Some(list) = open.pop() {
                visit(first, &list);
                if list.len() < length {
                    let leniency = next_leniency(first, &list);
                    open.extend(RESULTS.map(|result| [&list[..], &[(leniency, result)]].concat()));
                }
            }
        }
    }

    /// Makes these attempts, all of which must be asked for. Returns their leniencies and the
    /// decision.
    fn play(first: Leniency, results: &[AttemptResult]) -> (Vec<Leniency>, Decision) {
        let mut attempts = Vec::new();
        for result in results {
            let Again(leniency) = decide(first, &attempts, true) else { panic!("{attempts:?}") };
            attempts.push((leniency, *result));
        }
        let leniencies = attempts.iter().map(|(leniency, _)| *leniency).collect();
        (leniencies, decide(first, &attempts, true))
    }

    #[test]
    fn a_proof_always_decides_and_nothing_else_fails_without_repeating() {
        for_all_lists(5, |first, list| {
            let count = |wanted: &[AttemptResult]| {
                list.iter().filter(|(_, result)| wanted.contains(result)).count()
            };
            let may_continue = list.len() % 2 == 1;
            let accepted = match decide(first, list, may_continue) {
                Accept(index) => Some(list[index].1),
                Again(_) if !may_continue => panic!("{list:?}"),
                _ => None,
            };

            assert_eq!(accepted == Some(Proven), count(&[Proven]) > 0, "{list:?}");
            match accepted {
                Some(IDLE | BUSY) => assert!(count(&[IDLE, BUSY]) > 1, "{list:?}"),
                Some(Void(cause)) => assert_eq!(cause, VoidReason::Shortage),
                Some(Pass) => {
                    let mut results = list.iter().map(|(_, result)| *result);
                    let last = results.rfind(|result| matches!(result, Pass | Suspect { .. }));
                    assert_eq!(last, Some(Pass), "{list:?}");
                }
                _ => {}
            }
        });
    }

    #[test]
    fn attempts_that_are_all_late_end_without_a_result() {
        assert_eq!(play(Slowdown(1), &[Void(VoidReason::Late); 7]).1, Undecided);
        assert_eq!(play(Patience(false), &[Void(VoidReason::Slow); 12]).1, Undecided);
    }

    #[test]
    fn a_bug_fails_once_the_timers_have_outgrown_the_stalls_of_the_suite() {
        let stall = Void(VoidReason::Stall);
        let expected = ([1, 2, 4, 8].map(Slowdown).into(), Accept(3));
        assert_eq!(play(Slowdown(1), &[stall, stall, BUSY, BUSY]), expected);
    }

    #[test]
    fn timers_double_while_the_machine_is_busy() {
        assert_eq!(play(Slowdown(1), &[BUSY; 4]), ([1, 2, 4, 8].map(Slowdown).into(), Accept(3)));
        assert_eq!(play(Slowdown(6), &[BUSY; 2]).1, Accept(1));
    }

    #[test]
    fn a_problem_on_an_idle_machine_needs_two_passes() {
        assert_eq!(play(Slowdown(1), &[BUSY, Pass]).1, Accept(1));
        assert_eq!(play(Slowdown(1), &[IDLE, Pass, Pass]).1, Accept(2));
        assert_eq!(play(Slowdown(1), &[IDLE, Pass, IDLE]).1, Accept(2));
    }

    #[test]
    fn neither_a_warning_nor_a_skip_replaces_a_failure() {
        assert_eq!(play(Slowdown(1), &[IDLE, WARNING, IDLE]).1, Accept(2));
        let expected = ([1, 2, 1].map(Slowdown).into(), Accept(2));
        assert_eq!(play(Slowdown(1), &[IDLE, Unsupported, IDLE]), expected);
    }

    #[test]
    fn violations_of_different_requirements_do_not_confirm_each_other() {
        let requirement = Some("MGP1-DIS-003");
        let other = Suspect { status: OutcomeStatus::Fail, requirement, step: 0, is_busy: false };
        assert_eq!(play(Slowdown(1), &[IDLE, other, Pass, Pass]).1, Accept(3));
        assert_eq!(play(Slowdown(1), &[IDLE, other, other]).1, Accept(2));
    }

    #[test]
    fn a_timeline_must_fail_at_one_step_with_and_without_patience() {
        assert_eq!(play(Patience(false), &[IDLE, LATER_STEP, IDLE, IDLE]).1, Accept(3));
        let slow = Void(VoidReason::Slow);
        let expected = ([false, true, false, false].map(Patience).into(), Accept(3));
        assert_eq!(play(Patience(false), &[slow, IDLE, slow, IDLE]), expected);
    }
}
