//! The only place where a test case or an interop scenario is tried again.
//!
//! A busy machine can make a correct node late, so an attempt that does not pass is retried with
//! slower nodes. A retry never erases anything: the outcome keeps the first attempt, and every
//! report marks a pass that needed a retry.

use std::time::Instant;

use serde::{Deserialize, Serialize};

use super::{Outcome, OutcomeStatus};
use crate::lock;
use crate::oracle::pattern::excerpt;
pub use crate::retry_policy::RetryPolicy;
use crate::verdict::Verdict;

/// After this many failures have been confirmed by a retry, later failures are believed at once.
const MAX_CONFIRMED: usize = 3;
/// How many retries may be disturbed before the policy gives up.
const MAX_DISTURBED: usize = 5;
/// How often a timeline is played over UDP before it counts as not run.
const MAX_TIMELINE_ATTEMPTS: usize = 6;
/// The largest factor by which a retry lengthens the nodes' timers.
const MAX_SLOWDOWN: u64 = 8;

/// How a test case passed after it had first failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Retry {
    /// The factor by which timers were longer in the attempt that passed.
    pub slowdown: u64,
    /// What went wrong, as the rest of a sentence that begins with "The first attempt".
    pub first_failure: String,
}

/// Why an attempt that did not pass might not be the node's fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Doubt {
    /// There is no doubt, because a datagram or a crash proves the failure.
    None,
    /// The machine was idle, but the result depends on timing.
    Timing,
    /// The machine was busy.
    Load,
    /// The test case says that delay or loss spoiled its measurement.
    Disturbed,
    /// A shared node crashed or hung, and another test case may be the cause.
    SharedCrash,
}

impl Doubt {
    /// Returns the doubt about a failure that depends on timing.
    pub fn about_timing(was_machine_busy: bool) -> Self {
        if was_machine_busy { Self::Load } else { Self::Timing }
    }
}

impl RetryPolicy {
    /// Makes attempts until one of them decides, and returns its outcome.
    ///
    /// `attempt` gets `None` for the first attempt, whose timers are longer than usual by the factor
    /// `slowdown`. For a retry, `attempt` gets the new factor and must start new nodes.
    pub fn run(
        &self,
        mut slowdown: u64,
        mut attempt: impl FnMut(Option<u64>) -> (Outcome, Doubt),
    ) -> Outcome {
        let began = Instant::now();
        let (first, first_doubt) = attempt(None);
        if first_doubt == Doubt::None
            || matches!(
                first.status(),
                OutcomeStatus::Pass | OutcomeStatus::Skipped | OutcomeStatus::Known
            )
        {
            return first;
        }
        let mut confirmed = lock(&self.confirmed);
        if *confirmed >= MAX_CONFIRMED && matches!(first_doubt, Doubt::Timing | Doubt::Load) {
            return first;
        }
        let (mut latest, mut disturbed) = (None, 0);
        while disturbed < MAX_DISTURBED {
            slowdown = MAX_SLOWDOWN.min(2 * slowdown);
            let (mut retry, mut doubt) = attempt(Some(slowdown));
            // Load did not cause the first failure, so the node may fail intermittently.
            if retry.status() == OutcomeStatus::Pass && first_doubt == Doubt::Timing {
                (retry, doubt) = attempt(Some(slowdown));
            }
            match (retry.status(), doubt) {
                (OutcomeStatus::Pass, _) => {
                    let first_failure = excerpt(&what_went_wrong(&first));
                    latest =
                        Some(Outcome { retry: Some(Retry { slowdown, first_failure }), ..retry });
                    break;
                }
                // The command cannot express longer timers, so the earlier failure stands.
                (OutcomeStatus::Skipped, _) => break,
                (_, Doubt::Disturbed) => disturbed += 1,
                (_, Doubt::Load) if slowdown < MAX_SLOWDOWN => latest = Some(retry),
                _ => {
                    *confirmed += 1;
                    latest = Some(retry);
                    break;
                }
            }
        }
        let outcome = match latest {
            Some(latest) => Outcome { first_attempt: Some(Box::new(first)), ..latest },
            None => first,
        };
        Outcome { took: began.elapsed(), ..outcome }
    }
}

/// Makes attempts at a timeline over UDP until they decide, and returns the outcome. A timeline cannot
/// be slowed down, so it fails only if undisturbed attempts fail repeatedly at the same step.
///
/// `attempt` gets the step that has failed before, or 0, and replaces it by the step that fails now.
pub(super) fn confirm_timeline(mut attempt: impl FnMut(&mut usize) -> (Outcome, Doubt)) -> Outcome {
    let began = Instant::now();
    let (mut first, mut step, mut failures) = (None, 0, Vec::new());
    let mut reason = "no failure occurred twice".to_owned();
    for count in 0..MAX_TIMELINE_ATTEMPTS {
        // Hundreds of timelines must not make a run on a busy machine six times as long.
        if count == MAX_TIMELINE_ATTEMPTS / 2 && failures.is_empty() {
            break;
        }
        let (outcome, doubt) = attempt(&mut step);
        let is_final = match (&outcome.verdict, doubt) {
            (Verdict::Pass | Verdict::Skipped(_), _) | (Verdict::Fail(_), Doubt::None) => true,
            (Verdict::Fail(_), _) => {
                failures.push(step);
                // The player cannot see every delay of the node's own timers on a busy machine.
                let needed = if doubt == Doubt::Load { 3 } else { 2 };
                failures.iter().filter(|earlier| **earlier == step).count() >= needed
            }
            _ => false,
        };
        if is_final {
            let first_failure = first.as_deref().map(|first| excerpt(&what_went_wrong(first)));
            let retry = first_failure.filter(|_| outcome.verdict == Verdict::Pass);
            let retry = retry.map(|first_failure| Retry { slowdown: 1, first_failure });
            return Outcome { retry, first_attempt: first, took: began.elapsed(), ..outcome };
        }
        if !matches!(outcome.verdict, Verdict::Fail(_)) {
            reason = format!("an attempt {}", what_went_wrong(&outcome));
        }
        // Only a failure without any sign of load can point to a race in the node.
        if doubt == Doubt::Timing && matches!(outcome.verdict, Verdict::Fail(_)) {
            first.get_or_insert(Box::new(outcome));
        }
    }
    let reason = format!("not run, because the timeline could not be measured: {reason}");
    Outcome { took: began.elapsed(), ..Verdict::Skipped(reason).into() }
}

/// Leaves out the advice of an inconclusive attempt, because the retry has already followed it.
fn what_went_wrong(attempt: &Outcome) -> String {
    match &attempt.verdict {
        Verdict::Fail(it) => format!("expected {}, but got {}", it.expected, it.actual),
        Verdict::Inconclusive(gap) => format!("did not get {}", gap.missing),
        _ => format!("failed: {}", attempt.summary()),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::cases::Needs;

    /// `None` is an attempt that passes. Returns the outcome and each attempt's slowdown.
    fn run(policy: &RetryPolicy, script: &[Option<Doubt>]) -> (Outcome, Vec<u64>) {
        let mut slowdowns = Vec::new();
        let outcome = policy.run(1, |slowdown| {
            let doubt = script[slowdowns.len()];
            let failure =
                Verdict::fail("MGP1-LIV-001", "x", format!("attempt {}", slowdowns.len()));
            slowdowns.push(slowdown.unwrap_or(1));
            let verdict = doubt.map_or(Verdict::Pass, |_| failure);
            (
                Outcome::empty("n", Needs::Wire, verdict, Duration::ZERO),
                doubt.unwrap_or(Doubt::None),
            )
        });
        (outcome, slowdowns)
    }

    /// Each attempt is the step that fails with the doubt about it, or `None` for a pass.
    fn play(attempts: &[Option<(usize, Doubt)>]) -> (OutcomeStatus, usize) {
        let mut count = 0;
        let outcome = confirm_timeline(|step| {
            count += 1;
            let Some((failed, doubt)) = attempts[count - 1] else {
                return (Verdict::Pass.into(), Doubt::None);
            };
            *step = failed;
            let verdict = match doubt {
                Doubt::Disturbed => Verdict::inconclusive("x", "y"),
                _ => Verdict::fail("MGP1-LIV-001", "x", "y"),
            };
            (verdict.into(), doubt)
        });
        (outcome.status(), count)
    }

    #[test]
    fn a_timeline_fails_only_if_the_same_step_fails_again() {
        let at = |step| Some((step, Doubt::Timing));
        assert_eq!(play(&[at(1), at(1)]), (OutcomeStatus::Fail, 2));
        assert_eq!(play(&[at(1), at(2), None]), (OutcomeStatus::Pass, 3));
        assert_eq!(play(&[Some((1, Doubt::Load)); 3]), (OutcomeStatus::Fail, 3));
    }

    #[test]
    fn a_timeline_that_is_always_disturbed_is_not_run() {
        assert_eq!(play(&[Some((1, Doubt::Disturbed)); 6]), (OutcomeStatus::Skipped, 3));
    }

    #[test]
    fn a_proven_failure_is_not_retried() {
        let (outcome, slowdowns) = run(&RetryPolicy::default(), &[Some(Doubt::None)]);
        assert_eq!((outcome.status(), slowdowns), (OutcomeStatus::Fail, vec![1]));
    }

    #[test]
    fn nodes_get_slower_while_the_machine_is_busy_and_the_first_attempt_is_kept() {
        let script = [Some(Doubt::Load), Some(Doubt::Load), None];
        let (outcome, slowdowns) = run(&RetryPolicy::default(), &script);
        assert_eq!((outcome.status(), slowdowns), (OutcomeStatus::Pass, vec![1, 2, 4]));
        assert_eq!(outcome.retry.unwrap().first_failure, "expected x, but got attempt 0");
        assert_eq!(outcome.first_attempt.unwrap().status(), OutcomeStatus::Fail);
    }

    #[test]
    fn a_pass_after_a_disturbed_attempt_does_not_advise_another_attempt() {
        let disturbed = Verdict::inconclusive("an answer in time", "run the case again");
        let outcome = RetryPolicy::default().run(1, |slowdown| match slowdown {
            None => (disturbed.clone().into(), Doubt::Disturbed),
            Some(_) => (Verdict::Pass.into(), Doubt::None),
        });
        assert_eq!(outcome.retry.unwrap().first_failure, "did not get an answer in time");
    }

    #[test]
    fn a_failure_on_an_idle_machine_needs_two_passes() {
        let script = [Some(Doubt::Timing), None, Some(Doubt::Timing)];
        assert_eq!(run(&RetryPolicy::default(), &script).0.status(), OutcomeStatus::Fail);
    }

    #[test]
    fn a_crash_in_a_retry_is_final() {
        let (outcome, _) = run(&RetryPolicy::default(), &[Some(Doubt::Load), Some(Doubt::None)]);
        assert_eq!(outcome.summary(), "expected x, got attempt 1");
    }

    #[test]
    fn after_three_confirmed_failures_only_a_case_that_asks_is_retried() {
        let policy = RetryPolicy::default();
        let attempts = |doubt| run(&policy, &[Some(doubt); 9]).1.len();
        assert_eq!([Doubt::Timing; 4].map(attempts), [2, 2, 2, 1]);
        assert_eq!(attempts(Doubt::Disturbed), 1 + MAX_DISTURBED);
    }
}
