//! Makes the attempts at a Rust case or an interop scenario, one after the other.

use std::time::Instant;

use super::attempts::Attempts;
use super::decision::{AttemptResult, Cause, Leniency};
use super::{Circumstances, Omission, Outcome, OutcomeStatus};
use crate::lock;
pub use crate::retry_policy::RetryPolicy;

impl RetryPolicy {
    /// Makes attempts with this many nodes until they decide, and returns their outcome.
    ///
    /// `attempt` gets `None` for the first attempt, whose timers are longer than usual by the factor
    /// `slowdown`. For a retry, `attempt` gets the new factor and must start new nodes.
    pub fn run(
        &self,
        slowdown: u64,
        nodes: usize,
        mut attempt: impl FnMut(Option<u64>) -> (Outcome, Circumstances),
    ) -> Outcome {
        let mut attempts = Attempts::new(Leniency::Slowdown(slowdown));
        let mut turn = None;
        while let Some(leniency) = attempts.next() {
            let is_retry = attempts.results().any(|it| it != AttemptResult::Void(Cause::Shortage));
            if is_retry && turn.is_none() {
                // Retries take turns until one of them has confirmed a failure.
                let has_failed = lock(&self.has_failed);
                if !*has_failed {
                    turn = Some(has_failed);
                }
            }
            if is_retry && self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                let reason = "--run-timeout left no time for a retry".to_owned();
                return attempts.finish(Some(Outcome::omitted(Omission::OutOfTime, reason)));
            }
            let seat = attempts.take_seat(nodes);
            let new_slowdown = if is_retry { Some(leniency.slowdown()) } else { None };
            let (outcome, met) = attempt(new_slowdown);
            if outcome.is_blocked() {
                return attempts.finish(Some(outcome));
            }
            attempts.add(seat, leniency, outcome, &met);
        }
        let outcome = attempts.finish(None);
        if let Some(mut has_failed) = turn {
            *has_failed = outcome.status() == OutcomeStatus::Fail;
        }
        outcome
    }
}
