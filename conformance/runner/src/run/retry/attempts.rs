//! The list of attempts at one case, and the outcome that reports show for the whole list.

use std::collections::BTreeSet;

use super::capacity::Reservation;
use crate::implementation::shortage::{self, Shortage};
use crate::oracle::pattern::excerpt;
use crate::run::outcome::attempt::{AttemptResult, Leniency, RecordedAttempt, Retry, VoidReason};
use crate::run::outcome::status::OutcomeStatus;
use crate::run::outcome::{Omission, Outcome, Stage};
use crate::run::triage::attempt::{Circumstances, skip};
use crate::run::triage::retry::{Decision, MAX_SHORTAGES, decide};
use crate::verdict::Verdict;

impl RecordedAttempt {
    /// Returns whether a pass after this attempt counts as a pass after a retry. A late timeline is
    /// routine, whereas a Rust case is disturbed only rarely.
    fn is_setback(&self) -> bool {
        matches!(
            (self.result, self.leniency),
            (AttemptResult::Suspect { .. } | AttemptResult::Void(VoidReason::NoStart), _)
                | (AttemptResult::Void(VoidReason::Late), Leniency::Slowdown(_))
        )
    }

    fn is_suite_error(&self) -> bool {
        matches!(self.result, AttemptResult::Suspect { status: OutcomeStatus::Error, .. })
    }
}

/// The attempts at one case, oldest first.
pub(in crate::run) struct Attempts {
    /// The leniency of the first attempt.
    first: Leniency,
    list: Vec<RecordedAttempt>,
    /// What the machine lacked most recently.
    shortage: Option<Shortage>,
}

impl Attempts {
    pub(in crate::run) fn new(first: Leniency) -> Self {
        Self { first, list: Vec::new(), shortage: None }
    }

    /// Returns the leniency of the next attempt, if the case needs one.
    pub(in crate::run) fn next(&self) -> Option<Leniency> {
        let may_continue = true;
        match self.decide(may_continue) {
            Decision::Again(leniency) => Some(leniency),
            Decision::Accept(_) | Decision::Undecided => None,
        }
    }

    fn decide(&self, may_continue: bool) -> Decision {
        let summaries =
            Vec::from_iter(self.list.iter().map(|attempt| (attempt.leniency, attempt.result)));
        decide(self.first, &summaries, may_continue)
    }

    pub(in crate::run) fn results(&self) -> impl DoubleEndedIterator<Item = AttemptResult> {
        self.list.iter().map(|attempt| attempt.result)
    }

    /// Waits until the machine has room for the next attempt.
    pub(in crate::run) fn reserve(&self, nodes: usize) -> Reservation {
        let shortages =
            self.results().filter(|result| *result == AttemptResult::Void(VoidReason::Shortage));
        let is_last_try = shortages.count() + 1 >= MAX_SHORTAGES;
        Reservation::acquire(nodes, is_last_try)
    }

    /// Records an attempt, and returns how it counts.
    pub(in crate::run) fn add(
        &mut self,
        reservation: Reservation,
        leniency: Leniency,
        outcome: Outcome,
        circumstances: &Circumstances,
    ) -> AttemptResult {
        let is_beyond_doubt = *outcome.verdict() == Verdict::Pass || outcome.is_proven();
        let is_late =
            matches!(circumstances.disturbance, Some(VoidReason::Late | VoidReason::Slow));
        // A lack of threads shows only in a test, which is too costly for each late timeline.
        if outcome.is_problem() && !is_beyond_doubt && !is_late {
            shortage::check_threads();
        }

        let shortage = reservation.release(is_beyond_doubt);
        self.shortage = shortage.or(self.shortage);
        let result = AttemptResult::of(&outcome, circumstances, shortage);
        self.list.push(RecordedAttempt { leniency, result, outcome });
        result
    }

    /// Returns whether the attempts speak against the node only if the case's expectations apply.
    pub(in crate::run) fn rely_on_expectations(&self) -> bool {
        let stands_anyway = |attempt: &RecordedAttempt| {
            attempt.result == AttemptResult::Proven || attempt.is_suite_error()
        };
        let is_against_node = |attempt: &RecordedAttempt| {
            attempt.is_setback() || attempt.result == AttemptResult::Expected
        };
        !self.list.iter().any(stands_anyway) && self.list.iter().any(is_against_node)
    }

    /// Returns the outcome of a case whose expectations have turned out not to apply to the node.
    pub(in crate::run) fn withdraw(&mut self, mut skipped: Outcome) -> Outcome {
        if let Some(failed) = self.first_violation() {
            let verdict = skip(failed.outcome.verdict(), skipped.summary());
            skipped.revise(Stage::Retries, "an attempt has failed before the skip", verdict);
        }
        let unsupported =
            |attempt| RecordedAttempt { result: AttemptResult::Unsupported, ..attempt };
        Outcome { attempts: self.list.drain(..).map(unsupported).collect(), ..skipped }
    }

    /// Returns the outcome of the case. `skipped` says why it gets no further attempt, if the run
    /// has prevented one.
    pub(in crate::run) fn finish(&mut self, skipped: Option<Outcome>) -> Outcome {
        let may_continue = false;
        let (mut outcome, accepted) = match self.decide(may_continue) {
            Decision::Accept(0) if self.list.len() == 1 => return self.list.remove(0).outcome,
            Decision::Accept(index) => (self.result_of(&self.list[index]), Some(index)),
            _ => (self.without_result(skipped), None),
        };

        let setback = self.list.iter().position(RecordedAttempt::is_setback);
        let first = setback.map(|index| &self.list[index].outcome);
        if let (Verdict::Pass, Some(first), Some(index)) = (outcome.verdict(), first, accepted) {
            let slowdown = self.list[index].leniency.slowdown();
            outcome.retry =
                Some(Retry { slowdown, first_failure: excerpt(&what_went_wrong(first)) });
        }
        outcome.first_attempt = first.cloned().map(Box::new);

        outcome.took = self.list.iter().map(|attempt| attempt.outcome.took).sum();
        outcome.excused =
            self.list.iter().flat_map(|attempt| attempt.outcome.excused.clone()).collect();
        // Thousands of attempts can be late, and no report shows their datagrams.
        for attempt in self.list.iter_mut().filter(|attempt| !attempt.outcome.has_crashed()) {
            attempt.outcome.datagrams = Vec::new();
        }
        Outcome { attempts: std::mem::take(&mut self.list), ..outcome }
    }

    /// Returns the first attempt that has violated a requirement.
    fn first_violation(&self) -> Option<&RecordedAttempt> {
        self.list.iter().find(|attempt| !attempt.outcome.violated().is_empty())
    }

    fn result_of(&self, accepted: &RecordedAttempt) -> Outcome {
        match (accepted.result, self.shortage) {
            (AttemptResult::Void(VoidReason::Shortage), Some(shortage)) => {
                accepted.outcome.replaced_by(Verdict::Error(shortage.to_string()).into())
            }
            _ => accepted.outcome.clone(),
        }
    }

    /// Returns the outcome of a case that no attempt has decided.
    fn without_result(&self, skipped: Option<Outcome>) -> Outcome {
        let Some(last) = self.list.iter().rfind(|attempt| attempt.outcome.is_problem()) else {
            return skipped
                .unwrap_or_else(|| Verdict::Error("the case got no attempt".to_owned()).into());
        };

        if matches!(self.first, Leniency::Patience(_)) {
            // A skipped timeline does not fail the run, so it must not hide a bug of the suite.
            if let Some(error) = self.list.iter().find(|attempt| attempt.is_suite_error()) {
                return error.outcome.clone();
            }
            return last.outcome.replaced_by(skipped.unwrap_or_else(|| unmeasured(last)));
        }

        // A warning does not fail the run, so the lack of its confirmation must not either.
        if let Some(first) = self.first_violation()
            && first.outcome.status() == OutcomeStatus::Warning
        {
            return first.outcome.clone();
        }
        last.outcome.replaced_by(skipped.unwrap_or_else(|| undecided(last).into()))
    }
}

/// Skips a timeline because of its last problem.
fn unmeasured(last: &RecordedAttempt) -> Outcome {
    let reason = match (last.outcome.verdict(), last.result) {
        (Verdict::Error(why), _) => return Outcome::omitted(Omission::NoStart, why.clone()),
        (_, AttemptResult::Void(VoidReason::Stall)) => {
            "the timeline could not be measured, because the suite itself stalled".to_owned()
        }
        (Verdict::Inconclusive(gap), _) => format!(
            "the timeline could not be measured, because its attempts did not get {}",
            gap.missing
        ),
        _ => "the timeline failed, but not repeatably".to_owned(),
    };
    Outcome::omitted(Omission::Unmeasured, reason)
}

/// Returns the verdict of any other case whose last problem was not confirmed.
fn undecided(last: &RecordedAttempt) -> Verdict {
    let missing = match (last.outcome.verdict(), last.result) {
        (Verdict::Inconclusive(_) | Verdict::Error(_), _) => return last.outcome.verdict().clone(),
        (_, AttemptResult::Void(VoidReason::Stall)) => {
            "an attempt in which the suite itself did not stall"
        }
        _ => "a repeatable result",
    };
    Verdict::inconclusive(missing, "run the case again while the machine is idle")
}

impl Outcome {
    /// Returns the violations that were seen, but that neither the result nor `retry` shows.
    pub fn unconfirmed(&self) -> Vec<&Outcome> {
        let shown = match self.first_attempt.as_deref() {
            Some(first) if self.retry.is_some() => first,
            _ => self,
        };
        let is_failure = |outcome: &Outcome| {
            matches!(outcome.verdict(), Verdict::Fail(_) | Verdict::ClusterFailed(_))
        };
        let mut seen = BTreeSet::new();
        if is_failure(shown) {
            seen.insert(shown.violated());
        }

        let setbacks = self.attempts.iter().filter(|attempt| attempt.is_setback());
        let mut unconfirmed = Vec::new();
        for outcome in setbacks.map(|attempt| &attempt.outcome).chain(&self.excused) {
            if is_failure(outcome) && seen.insert(outcome.violated()) {
                unconfirmed.push(outcome);
            }
        }
        unconfirmed
    }
}

/// Leaves out the advice of an inconclusive attempt, because the retry has already followed it.
fn what_went_wrong(attempt: &Outcome) -> String {
    match attempt.verdict() {
        Verdict::Fail(violation) => {
            format!("expected {}, but got {}", violation.expected, violation.actual)
        }
        Verdict::Inconclusive(gap) => format!("did not get {}", gap.missing),
        _ => format!("failed: {}", attempt.summary()),
    }
}

#[cfg(test)]
mod tests {
    use super::AttemptResult::*;
    use super::*;
    use crate::run::results::Results;
    use crate::run::triage::retry::Summary;
    use crate::run::triage::retry::tests::{BUSY, IDLE, WARNING, for_all_lists};

    fn verdict(result: AttemptResult) -> Verdict {
        match result {
            Pass => Verdict::Pass,
            Proven => Verdict::fail("MGP1-ERR-004", "x", "y"),
            Expected | WARNING => Verdict::fail("MGP1-FRM-003", "x", "y"),
            IDLE | BUSY | Void(VoidReason::Stall) => Verdict::fail("MGP1-LIV-001", "x", "y"),
            Suspect { .. } => Verdict::fail("MGP1-LIV-002", "x", "y"),
            Void(VoidReason::Shortage | VoidReason::NoStart) => Verdict::Error("x".to_owned()),
            Void(_) => Verdict::inconclusive("an answer in time", "run the case again"),
            Unsupported => Verdict::Skipped("x".to_owned()),
        }
    }

    fn finish(first: Leniency, list: &[Summary], skipped: Option<Outcome>) -> Outcome {
        let record = |&(leniency, result): &Summary| RecordedAttempt {
            leniency,
            result,
            outcome: verdict(result).into(),
        };
        Attempts { first, list: list.iter().map(record).collect(), shortage: None }.finish(skipped)
    }

    fn exit_status(outcome: &Outcome, fails_on_retry: bool) -> u8 {
        let outcomes = vec![outcome.clone(), Verdict::Pass.into()];
        Results { outcomes, fails_on_retry, ..Results::default() }.exit_status()
    }

    #[test]
    fn every_violation_is_reported_and_lateness_alone_fails_no_timeline() {
        for_all_lists(4, |first, list| {
            let outcome = finish(first, list, None);
            let retried =
                if outcome.retry.is_some() { outcome.first_attempt.as_deref() } else { None };
            let shown =
                Vec::from_iter(outcome.unconfirmed().into_iter().chain([&outcome]).chain(retried));

            let problems =
                list.iter().filter(|(_, result)| matches!(result, Proven | Suspect { .. }));
            for (_, result) in problems {
                assert!(
                    shown.iter().any(|outcome| *outcome.verdict() == verdict(*result)),
                    "{list:?}"
                );
                if *result != WARNING {
                    let fails_on_retry = *result != Proven;
                    assert_eq!(exit_status(&outcome, fails_on_retry), 1, "{list:?}");
                }
            }

            let is_harmless = |attempt: &Summary| {
                matches!(
                    attempt,
                    (Leniency::Patience(_), Pass | Void(VoidReason::Late | VoidReason::Slow))
                )
            };
            if !list.is_empty() && list.iter().all(is_harmless) {
                assert_eq!(exit_status(&outcome, true), 0, "{list:?}");
            }
        });
    }

    #[test]
    fn a_pass_after_a_late_attempt_reports_the_delay_as_its_first_failure() {
        let list = [(Leniency::Slowdown(1), Void(VoidReason::Late)), (Leniency::Slowdown(2), Pass)];
        let retry = finish(list[0].0, &list, None).retry.unwrap();
        assert_eq!(retry.slowdown, 2);
        assert_eq!(retry.first_failure, "did not get an answer in time");
    }

    #[test]
    fn a_failure_during_a_stall_of_the_suite_is_never_held_against_the_node() {
        let stall = (Leniency::Slowdown(1), Void(VoidReason::Stall));
        let passed = finish(stall.0, &[stall, (Leniency::Slowdown(2), Pass)], None);
        assert_eq!(exit_status(&passed, true), 0);
        assert_eq!(exit_status(&finish(stall.0, &[stall; 7], None), true), 4);
    }

    #[test]
    fn a_withdrawn_timeline_says_what_its_attempts_have_seen() {
        let leniency = Leniency::Patience(false);
        let list = vec![RecordedAttempt { leniency, result: IDLE, outcome: verdict(IDLE).into() }];
        let mut attempts = Attempts { first: leniency, list, shortage: None };

        let outcome = attempts.withdraw(Verdict::Skipped("other defaults".to_owned()).into());
        let summary = "other defaults\n  the check of MGP1-LIV-001 expected x, but got y";
        assert_eq!(*outcome.verdict(), Verdict::Skipped(summary.to_owned()));
    }

    #[test]
    fn without_time_for_a_retry_a_failure_is_not_believed_and_a_warning_stays() {
        let [failure, warning] = [BUSY, WARNING].map(|result| {
            let skipped = Outcome::omitted(Omission::OutOfTime, String::new());
            finish(Leniency::Slowdown(1), &[(Leniency::Slowdown(1), result)], Some(skipped))
        });

        assert_eq!(failure.omission, Some(Omission::OutOfTime));
        assert_eq!(failure.unconfirmed().len(), 1);
        assert_eq!(warning.status(), OutcomeStatus::Warning);
    }
}
