//! Runs test cases on implementations, and turns their outcomes into verdicts.
//!
//! `runner` is the entry point. It takes each implementation through these steps:
//!
//! 1. `plan` selects the test cases that can run.
//! 2. `adapter` and `udp` run them. Over UDP, the harness observes one
//!    [`Attempt`](crate::udp::Attempt) at a time, including the exits of its nodes.
//! 3. `retry` makes further attempts over UDP until they decide a test case.
//! 4. `case` turns the result of each test case into the [`Outcome`] that reports show.
//! 5. `results` collects the outcomes. [`assess`] then derives a verdict for each claimed profile.
//!
//! `triage` decides how a failure counts, at several of these steps. `schedule` runs tasks in
//! parallel, `progress` reports on them, and `invocation` derives replay commands. This file only
//! exports names, so the modules below it import each name from the module that defines it.

mod adapter;
mod case;
mod invocation;
mod outcome;
mod plan;
mod progress;
mod results;
mod retry;
mod runner;
mod schedule;
mod triage;
mod udp;

pub use crate::retry_policy::RetryPolicy;
pub use case::{applies, reason_to_skip, run_case};
pub use invocation::{Invocation, Task};
pub use outcome::attempt::{AttemptResult, Leniency, RecordedAttempt, Retry, VoidReason};
pub use outcome::part::Part;
pub use outcome::status::OutcomeStatus;
pub use outcome::{
    Crash, CrashCause, DependsOn, Omission, Outcome, Revision, Ruling, Script, Stage, details,
};
pub(crate) use outcome::{INTEROP_ID_PREFIX, cluster_evidence};
pub use progress::Progress;
pub use results::counts::StatusCounts;
pub use results::coverage::Coverage;
pub use results::gaps::{Named, NamedPattern};
pub use results::profiles::{Claim, Conformance, ProfileVerdict, assess};
pub use results::{Mode, NotRun, Results, RunTiming};
pub use runner::run;
pub use schedule::{Phase, Scheduler, in_parallel};
pub use triage::attempt::{Circumstances, attempt_verdict};
pub(crate) use triage::attempt::{crash, wrong_exit_status};
pub use triage::known_failures::recording::{Changes, check_known_failures, write_known_failures};
pub use triage::known_failures::stale::{StaleFailure, stale_failures};
pub use triage::known_failures::{apply_known_failures, settle_known_failures};
pub use udp::case::run_udp_case;
pub use udp::speed::describe_speed;
