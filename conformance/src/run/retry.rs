//! The only place where a test case or an interop scenario is tried again.
//!
//! A busy machine can make a correct node late, so an attempt that does not pass is retried with
//! slower nodes. A retry never erases anything: the outcome keeps the first attempt, and every
//! report marks a pass that needed a retry.

use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::{Omission, Outcome, OutcomeStatus};
use crate::lock;
use crate::oracle::pattern::excerpt;
pub use crate::retry_policy::RetryPolicy;
use crate::udp::timeline::Hindsight;
use crate::verdict::Verdict;

/// After this many failures have been confirmed by a retry, later failures are believed at once.
const MAX_CONFIRMED: usize = 3;
/// How many retries may be disturbed before the policy gives up.
const MAX_DISTURBED: usize = 5;
/// How often a timeline may fail at different steps before it counts as not played.
const MAX_TIMELINE_FAILURES: usize = 6;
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
        let (mut latest, mut disturbed, mut took) = (None, 0, first.took);
        while disturbed < MAX_DISTURBED {
            if self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                // A warning does not fail the run, so the lack of time must not either.
                if first.status() != OutcomeStatus::Warning {
                    latest = Some(first.out_of_time());
                }
                break;
            }
            slowdown = MAX_SLOWDOWN.min(2 * slowdown);
            let (mut retry, mut doubt) = attempt(Some(slowdown));
            took += retry.took;
            // Load did not cause the first failure, so the node may fail intermittently.
            if retry.status() == OutcomeStatus::Pass && first_doubt == Doubt::Timing {
                (retry, doubt) = attempt(Some(slowdown));
                took += retry.took;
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
        Outcome { took, ..outcome }
    }
}

impl Outcome {
    /// Returns the outcome of a case whose attempt is in doubt and cannot be retried in time.
    fn out_of_time(&self) -> Self {
        Self {
            verdict: Verdict::Skipped("--run-timeout left no time for a retry".to_owned()),
            omission: Some(Omission::OutOfTime),
            transcript: Vec::new(),
            log: None,
            has_crashed: false,
            ..self.clone()
        }
    }
}

/// What follows an attempt at a timeline.
pub(super) enum Next {
    Done(Box<Outcome>),
    /// Another attempt.
    Now,
    /// Another attempt, when the machine is quieter.
    Later,
}

/// The attempts at a timeline over UDP. A timeline cannot be slowed down, so a late attempt does not
/// count, and a timeline fails only if it fails repeatedly at the same step.
#[derive(Default)]
pub(super) struct TimelineAttempts {
    pub(super) hindsight: Hindsight,
    /// The step of each failure, and whether the player was patient.
    failures: Vec<(usize, bool)>,
    first_failure: Option<Box<Outcome>>,
    has_had_error: bool,
    /// What the last late attempt lacked.
    lacked: String,
    took: Duration,
}

impl TimelineAttempts {
    pub(super) fn add(&mut self, outcome: Outcome, doubt: Doubt) -> Next {
        self.took += outcome.took;
        let outcome = match (&outcome.verdict, doubt) {
            (Verdict::Pass | Verdict::Skipped(_), _) | (Verdict::Fail(_), Doubt::None) => outcome,
            (Verdict::Fail(_), _) => {
                let Hindsight { step, is_patient, .. } = self.hindsight;
                self.failures.push((step, is_patient));
                self.hindsight.is_patient = !is_patient;
                let repeats = self.failures.iter().filter(|(earlier, _)| *earlier == step).count();
                // The player cannot see every delay of the node's own timers on a busy machine.
                let needed = if doubt == Doubt::Load { 3 } else { 2 };
                if repeats >= needed && self.failures.contains(&(step, !is_patient)) {
                    outcome
                } else if self.failures.len() == MAX_TIMELINE_FAILURES {
                    let reason = "the timeline failed repeatedly, but not at the same step";
                    Outcome::omitted(Omission::Unmeasured, reason.to_owned())
                } else {
                    self.first_failure.get_or_insert(Box::new(outcome));
                    return Next::Now;
                }
            }
            (Verdict::Error(why), _) if self.has_had_error => {
                Outcome::omitted(Omission::Unmeasured, why.clone())
            }
            (Verdict::Error(_), _) => {
                self.has_had_error = true;
                return Next::Now;
            }
            _ => {
                self.lacked = what_went_wrong(&outcome);
                return Next::Later;
            }
        };
        Next::Done(Box::new(self.end_with(outcome)))
    }

    /// Adds the first failed attempt and the time of all attempts to the final outcome.
    pub(super) fn end_with(&mut self, outcome: Outcome) -> Outcome {
        let first_attempt = self.first_failure.take();
        let first = first_attempt.as_deref().filter(|_| outcome.verdict == Verdict::Pass);
        let retry =
            first.map(|it| Retry { slowdown: 1, first_failure: excerpt(&what_went_wrong(it)) });
        Outcome { retry, first_attempt, took: self.took, ..outcome }
    }

    /// Returns the outcome of a timeline that gets no further attempt.
    pub(super) fn unmeasured(&mut self) -> Outcome {
        let lacked = &self.lacked;
        let reason = format!("the timeline could not be measured, because its attempts {lacked}");
        self.end_with(Outcome::omitted(Omission::Unmeasured, reason))
    }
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
    fn play(script: &[Option<(usize, Doubt)>]) -> Outcome {
        let mut attempts = TimelineAttempts::default();
        for (count, attempt) in (1..).zip(script) {
            let (step, doubt) = attempt.unwrap_or((0, Doubt::None));
            attempts.hindsight.step = step;
            let verdict = match (attempt, doubt) {
                (None, _) => Verdict::Pass,
                (_, Doubt::Disturbed) => Verdict::inconclusive("x", "y"),
                _ => Verdict::fail("MGP1-LIV-001", "x", format!("step {step}")),
            };
            if let Next::Done(outcome) = attempts.add(verdict.into(), doubt) {
                assert_eq!(count, script.len());
                return *outcome;
            }
        }
        attempts.unmeasured()
    }

    #[test]
    fn a_timeline_fails_only_if_the_same_step_fails_again() {
        let at = |step| Some((step, Doubt::Timing));
        assert_eq!(play(&[at(1), at(1)]).status(), OutcomeStatus::Fail);
        assert_eq!(play(&[at(1), at(2), at(1), None]).status(), OutcomeStatus::Pass);
        assert_eq!(play(&[at(1), at(2), None]).status(), OutcomeStatus::Pass);
        assert_eq!(play(&[Some((1, Doubt::Load)); 3]).status(), OutcomeStatus::Fail);
    }

    #[test]
    fn a_timeline_keeps_its_first_failure_whatever_follows() {
        let at = |step| Some((step, Doubt::Load));
        let passed = play(&[at(1), None]);
        assert_eq!(passed.retry.unwrap().first_failure, "expected x, but got step 1");
        let unmeasured = play(&[1, 2, 3, 4, 5, 6].map(at));
        assert_eq!(unmeasured.omission, Some(Omission::Unmeasured));
        assert_eq!(unmeasured.first_attempt.unwrap().summary(), "expected x, got step 1");
    }

    #[test]
    fn a_late_attempt_at_a_timeline_is_neither_a_failure_nor_a_retry() {
        let late = Some((1, Doubt::Disturbed));
        assert_eq!(play(&[late; 6]).omission, Some(Omission::Unmeasured));
        assert_eq!(play(&[late, None]).retry, None);
    }

    #[test]
    fn a_doubtful_failure_after_the_deadline_is_neither_retried_nor_believed() {
        let policy = RetryPolicy { deadline: Some(Instant::now()), ..RetryPolicy::default() };
        let (outcome, slowdowns) = run(&policy, &[Some(Doubt::Load)]);
        assert_eq!((outcome.omission, slowdowns), (Some(Omission::OutOfTime), vec![1]));
        assert_eq!(outcome.first_attempt.unwrap().status(), OutcomeStatus::Fail);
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
