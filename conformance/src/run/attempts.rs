//! The list of attempts at one case, and the outcome that reports show for the whole list.

use serde::{Deserialize, Serialize};

use super::capacity::Seat;
use super::decision::{AttemptResult, Cause, Decision, Leniency, MAX_SHORTAGES, decide};
use super::{Omission, Outcome, OutcomeStatus};
use crate::implementation::shortage::{self, Shortage};
use crate::oracle::pattern::excerpt;
use crate::verdict::Verdict;

/// How a test case passed after it had first failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Retry {
    /// The factor by which timers were longer in the attempt that passed.
    pub slowdown: u64,
    /// What went wrong, as the rest of a sentence that begins with "The first attempt".
    pub first_failure: String,
}

/// One attempt at a case.
#[derive(Debug, Clone)]
pub struct RecordedAttempt {
    /// How much the attempt allowed the node.
    pub leniency: Leniency,
    /// How the attempt counts.
    pub result: AttemptResult,
    /// What the attempt observed.
    pub outcome: Outcome,
}

impl RecordedAttempt {
    /// Returns whether a pass after this attempt counts as a pass after a retry. A late timeline is
    /// routine, whereas a written case is disturbed only rarely.
    fn is_setback(&self) -> bool {
        matches!(
            (self.result, self.leniency),
            (AttemptResult::Suspect { .. } | AttemptResult::Void(Cause::NoStart), _)
                | (AttemptResult::Void(Cause::Late), Leniency::Slowdown(_))
        )
    }
}

impl AttemptResult {
    /// Classifies an attempt that is not void.
    pub(crate) fn of(outcome: &Outcome, step: usize, is_busy: bool) -> Self {
        match (&outcome.verdict, outcome.status()) {
            (Verdict::Pass, _) => Self::Pass,
            (Verdict::Skipped(_), _) => Self::Unsupported,
            _ if outcome.is_proven() => Self::Proven,
            (_, OutcomeStatus::Known) => Self::Expected,
            // Longer timers do not reach a node that uses its defaults.
            (Verdict::Fail(it), _) if it.is_about_default => Self::Expected,
            (_, status) => {
                let requirement = outcome.violated().first().copied();
                Self::Suspect { status, requirement, step, is_busy }
            }
        }
    }

    /// Returns the name that reports use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Pass => "pass",
            Self::Proven => "proven",
            Self::Expected => "expected",
            Self::Suspect { .. } => "suspect",
            Self::Void(_) => "void",
            Self::Unsupported => "unsupported",
        }
    }
}

/// The attempts at one case, oldest first.
pub(super) struct Attempts {
    first: Leniency,
    list: Vec<RecordedAttempt>,
    /// What the machine lacked most recently.
    shortage: Option<Shortage>,
}

impl Attempts {
    pub(super) fn new(first: Leniency) -> Self {
        Self { first, list: Vec::new(), shortage: None }
    }

    /// Returns the leniency of the next attempt, if the case needs one.
    pub(super) fn next(&self) -> Option<Leniency> {
        if let Decision::Again(leniency) = self.decide(true) { Some(leniency) } else { None }
    }

    fn decide(&self, may_continue: bool) -> Decision {
        let summaries = Vec::from_iter(self.list.iter().map(|it| (it.leniency, it.result)));
        decide(self.first, &summaries, may_continue)
    }

    pub(super) fn results(&self) -> impl DoubleEndedIterator<Item = AttemptResult> {
        self.list.iter().map(|it| it.result)
    }

    /// Waits until the machine has room for the next attempt.
    pub(super) fn take_seat(&self, nodes: usize) -> Seat {
        let shortages = self.results().filter(|it| *it == AttemptResult::Void(Cause::Shortage));
        Seat::take(nodes, shortages.count() + 1 >= MAX_SHORTAGES)
    }

    /// Records an attempt. A shortage in its time voids it, unless it has passed or has a proof.
    pub(super) fn add(&mut self, seat: Seat, mut attempt: RecordedAttempt) {
        use AttemptResult::{Pass, Proven, Suspect, Void};
        if matches!(attempt.result, Suspect { .. } | Void(Cause::NoStart)) {
            shortage::check_threads();
        }
        let stands = matches!(attempt.result, Pass | Proven | Void(Cause::SharedCrash));
        if let Some(shortage) = seat.leave(stands) {
            self.shortage = Some(shortage);
            attempt.result = Void(Cause::Shortage);
        }
        self.list.push(attempt);
    }

    /// Returns the outcome of the case. `objection` says why it gets no further attempt, if the run
    /// has prevented one.
    pub(super) fn finish(&mut self, objection: Option<Outcome>) -> Outcome {
        let (mut outcome, accepted) = match self.decide(false) {
            Decision::Accept(0) if self.list.len() == 1 => return self.list.remove(0).outcome,
            Decision::Accept(index) => (self.result_of(&self.list[index]), Some(index)),
            _ => (self.without_result(objection), None),
        };
        let setback = self.list.iter().position(RecordedAttempt::is_setback);
        let first = setback.map(|index| &self.list[index].outcome);
        if let (Verdict::Pass, Some(first), Some(index)) = (&outcome.verdict, first, accepted) {
            let slowdown = self.list[index].leniency.slowdown();
            outcome.retry =
                Some(Retry { slowdown, first_failure: excerpt(&what_went_wrong(first)) });
        }
        outcome.first_attempt = first.cloned().map(Box::new);
        outcome.took = self.list.iter().map(|it| it.outcome.took).sum();
        outcome.excused = self.list.iter().flat_map(|it| it.outcome.excused.clone()).collect();
        // Thousands of attempts can be late, and no report shows their datagrams.
        for attempt in self.list.iter_mut().filter(|it| !it.outcome.has_crashed) {
            attempt.outcome.transcript = Vec::new();
        }
        Outcome { attempts: std::mem::take(&mut self.list), ..outcome }
    }

    fn result_of(&self, accepted: &RecordedAttempt) -> Outcome {
        match self.shortage.filter(|_| accepted.result == AttemptResult::Void(Cause::Shortage)) {
            Some(shortage) => {
                accepted.outcome.replaced_by(Verdict::Error(shortage.to_string()).into())
            }
            None => accepted.outcome.clone(),
        }
    }

    /// Words the last row of the table.
    fn without_result(&self, objection: Option<Outcome>) -> Outcome {
        let mut problems = self.list.iter().map(|it| &it.outcome).filter(|it| it.is_problem());
        let Some(last) = problems.clone().next_back() else {
            return objection
                .unwrap_or_else(|| Verdict::Error("the case got no attempt".to_owned()).into());
        };
        let is_timeline = matches!(self.first, Leniency::Patience(_));
        // A warning does not fail the run, so the lack of its confirmation must not either.
        if let Some(warning) = problems
            .find(|it| !it.violated().is_empty())
            .filter(|it| !is_timeline && it.status() == OutcomeStatus::Warning)
        {
            return warning.clone();
        }
        last.replaced_by(objection.unwrap_or_else(|| {
            match &last.verdict {
                Verdict::Error(why) if is_timeline => {
                    Outcome::omitted(Omission::Unmeasured, why.clone())
                }
                Verdict::Inconclusive(gap) if is_timeline => {
                    let reason =
                        "the timeline could not be measured, because its attempts did not get";
                    Outcome::omitted(Omission::Unmeasured, format!("{reason} {}", gap.missing))
                }
                _ if is_timeline => Outcome::omitted(
                    Omission::Unmeasured,
                    "the timeline failed, but not repeatably".to_owned(),
                ),
                Verdict::Inconclusive(_) | Verdict::Error(_) => last.verdict.clone().into(),
                _ => Verdict::inconclusive(
                    "a repeatable result",
                    "run the case again while the machine is idle",
                )
                .into(),
            }
        }))
    }
}

impl Outcome {
    /// Returns the violations that were seen, but that neither the result nor `retry` shows.
    pub fn unconfirmed(&self) -> Vec<&Outcome> {
        let shown = self.first_attempt.as_deref().filter(|_| self.retry.is_some()).unwrap_or(self);
        let is_failure =
            |it: &&Outcome| matches!(it.verdict, Verdict::Fail(_) | Verdict::ClusterFailed(_));
        let suspects = self.attempts.iter().filter(|it| it.is_setback()).map(|it| &it.outcome);
        let mut seen = std::collections::BTreeSet::from_iter(
            Some(shown).filter(is_failure).map(Outcome::violated),
        );
        suspects
            .chain(&self.excused)
            .filter(is_failure)
            .filter(|it| seen.insert(it.violated()))
            .collect()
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
    use super::AttemptResult::*;
    use super::*;
    use crate::run::Results;
    use crate::run::decision::Summary;
    use crate::run::decision::tests::{BUSY, IDLE, WARNING, for_all_lists};

    fn verdict(result: AttemptResult) -> Verdict {
        match result {
            Pass => Verdict::Pass,
            Proven => Verdict::fail("MGP1-ERR-004", "x", "y"),
            Expected | WARNING => Verdict::fail("MGP1-FRM-003", "x", "y"),
            IDLE | BUSY => Verdict::fail("MGP1-LIV-001", "x", "y"),
            Suspect { .. } => Verdict::fail("MGP1-LIV-002", "x", "y"),
            Void(Cause::Shortage | Cause::NoStart) => Verdict::Error("x".to_owned()),
            Void(_) => Verdict::inconclusive("an answer in time", "run the case again"),
            Unsupported => Verdict::Skipped("x".to_owned()),
        }
    }

    fn finish(first: Leniency, list: &[Summary], objection: Option<Outcome>) -> Outcome {
        let record = |&(leniency, result): &Summary| RecordedAttempt {
            leniency,
            result,
            outcome: verdict(result).into(),
        };
        Attempts { first, list: list.iter().map(record).collect(), shortage: None }
            .finish(objection)
    }

    fn exit_status(outcome: &Outcome, fails_on_retry: bool) -> u8 {
        let outcomes = vec![outcome.clone(), Verdict::Pass.into()];
        Results { outcomes, fails_on_retry, ..Results::default() }.exit_status()
    }

    #[test]
    fn every_violation_is_reported_and_lateness_alone_fails_no_timeline() {
        for_all_lists(4, |first, list| {
            let outcome = finish(first, list, None);
            let retried = outcome.first_attempt.as_deref().filter(|_| outcome.retry.is_some());
            let shown =
                Vec::from_iter(outcome.unconfirmed().into_iter().chain([&outcome]).chain(retried));
            for (_, result) in list.iter().filter(|it| matches!(it.1, Proven | Suspect { .. })) {
                assert!(shown.iter().any(|it| it.verdict == verdict(*result)), "{list:?}");
                assert!(
                    *result == WARNING || exit_status(&outcome, *result != Proven) == 1,
                    "{list:?}"
                );
            }
            let is_harmless = |it: &Summary| {
                matches!(it, (Leniency::Patience(_), Pass | Void(Cause::Late | Cause::Slow)))
            };
            if !list.is_empty() && list.iter().all(is_harmless) {
                assert_eq!(exit_status(&outcome, true), 0, "{list:?}");
            }
        });
    }

    #[test]
    fn a_pass_after_a_late_attempt_reports_the_delay_as_its_first_failure() {
        let list = [(Leniency::Slowdown(1), Void(Cause::Late)), (Leniency::Slowdown(2), Pass)];
        let retry = finish(list[0].0, &list, None).retry.unwrap();
        assert_eq!((retry.slowdown, &*retry.first_failure), (2, "did not get an answer in time"));
    }

    #[test]
    fn without_time_for_a_retry_a_failure_is_not_believed_and_a_warning_stays() {
        let [failure, warning] = [BUSY, WARNING].map(|result| {
            let objection = Outcome::omitted(Omission::OutOfTime, String::new());
            finish(Leniency::Slowdown(1), &[(Leniency::Slowdown(1), result)], Some(objection))
        });
        assert_eq!((failure.omission, failure.unconfirmed().len()), (Some(Omission::OutOfTime), 1));
        assert_eq!(warning.status(), OutcomeStatus::Warning);
    }
}
