//! Makes attempts at a test case or an interop scenario until they decide its outcome.
//!
//! 1. `capacity` holds an attempt back until the machine has room for its nodes.
//! 2. `triage::attempt` gives the attempt a verdict and an [`AttemptResult`].
//! 3. `triage::retry` looks at all attempts so far, and accepts one or asks for another.
//! 4. `attempts` turns that decision into the [`Outcome`].
//!
//! The loop in this file serves Rust cases and interop scenarios. Timelines take the same steps from
//! the queue in `udp::timelines`.

pub(super) mod attempts;
pub(super) mod capacity;

use std::time::Instant;

use self::attempts::Attempts;
use super::outcome::attempt::{AttemptResult, Leniency, VoidReason};
use super::outcome::status::OutcomeStatus;
use super::outcome::{Omission, Outcome};
use crate::lock;
use crate::retry_policy::RetryPolicy;
use crate::run::triage::attempt::Circumstances;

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
            let is_retry = attempts
                .results()
                .any(|result| result != AttemptResult::Void(VoidReason::Shortage));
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

            let reservation = attempts.reserve(nodes);
            let new_slowdown = if is_retry { Some(leniency.slowdown()) } else { None };
            let (outcome, circumstances) = attempt(new_slowdown);
            if outcome.is_blocked() {
                return attempts.finish(Some(outcome));
            }
            attempts.add(reservation, leniency, outcome, &circumstances);
        }

        let outcome = attempts.finish(None);
        if let Some(mut has_failed) = turn {
            *has_failed = outcome.status() == OutcomeStatus::Fail;
        }
        outcome
    }
}
