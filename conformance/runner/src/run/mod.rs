//! Runs test cases on implementations, and turns their outcomes into verdicts.
//!
//! `runner` is the entry point. It takes each implementation through these steps:
//!
//! 1. `plan` selects the test cases that can run.
//! 2. `adapter` and `udp` run them. Over UDP, the harness observes one
//!    [`Attempt`](crate::udp::Attempt) at a time, including the exits of its nodes.
//! 3. `retry` judges each attempt over UDP, and accepts one or asks for another.
//! 4. `case` turns the result of each test case into the [`Outcome`] that reports show. Steps 2
//!    and 3 call it. After the last node has stopped, `udp::crashes` fails a test case for each
//!    crash that no outcome shows.
//! 5. `known_failures` marks each failure that the implementation file lists as its outcome is
//!    made, and settles the list once all test cases have finished.
//! 6. `results` collects the outcomes. [`assess`] then derives a verdict for each claimed profile.
//!
//! `precondition` traces a failure to a rule that the test case relies on. `schedule` runs tasks in
//! parallel, and `progress` reports on them. This file only exports names, so the modules below
//! it import each name from the module that defines it.

mod adapter;
mod case;
mod known_failures;
mod outcome;
mod plan;
mod precondition;
mod progress;
mod results;
mod retry;
mod runner;
mod schedule;
mod udp;

pub use crate::retry_policy::RetryPolicy;
pub use case::{applies, reason_to_skip, run_case};
pub use known_failures::recording::{check_known_failures, write_known_failures};
pub use known_failures::stale::{StaleFailure, stale_failures};
pub use known_failures::{apply_known_failures, settle_known_failures};
pub use outcome::attempt::{AttemptResult, Cause, Leniency, RecordedAttempt, Retry};
pub use outcome::status::OutcomeStatus;
pub use outcome::{History, Omission, Outcome, Script, details};
pub(crate) use outcome::{INTEROP_ID_PREFIX, cluster_evidence};
pub use progress::Progress;
pub use results::counts::StatusCounts;
pub use results::coverage::Coverage;
pub use results::gaps::{Named, NamedPattern};
pub use results::profiles::{Claim, Conformance, ProfileVerdict, assess};
pub use results::{Mode, NotRun, Part, Results, RunTiming};
pub(crate) use retry::judgment::crash;
pub use retry::judgment::{Circumstances, attempt_verdict};
pub use runner::run;
pub use schedule::{Phase, Scheduler, in_parallel};
pub use udp::case::run_udp_case;
pub use udp::speed::describe_speed;
