//! The options of the commands that run test cases.

use std::num::NonZeroUsize;
use std::time::Duration;

use clap::builder::RangedU64ValueParser;

use super::implementations::ImplementationOptions;
use super::times;
use crate::implementation::{CaseLimit, Implementation, Limits};
use crate::run::NotRun;

/// More threads than this would only exhaust memory.
const MAX_JOBS: u64 = 1_024;

/// Reads the value of `--jobs`.
pub(super) fn jobs() -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(1..=MAX_JOBS)
}

#[derive(Debug, Clone, clap::Args)]
pub(super) struct TestOptions {
    #[command(flatten)]
    pub(super) implementations: ImplementationOptions,
    /// Stop a test case that uses an adapter after this long, in seconds or as in 2m [default: 60,
    /// more on a busy machine, and only if the node asks for far too many ticks]
    #[arg(long, value_name = "TIME", value_parser = times::timeout)]
    case_timeout: Option<u64>,
    /// Start no more test cases or retries on an implementation after this long, in seconds or as
    /// in 2h [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = times::run_timeout)]
    run_timeout: Option<u64>,
    /// Cancel an implementation's other test cases after N failures [default: 20 over UDP]
    #[arg(long, value_name = "N", value_parser = max_failures)]
    max_failures: Option<NonZeroUsize>,
    /// Run at most N implementations at once. For each, run at most N UDP test cases, and at most N
    /// processes of an adapter with the capability `parallel`. The suite runs fewer if the
    /// machine needs that
    #[arg(long, value_name = "N", default_value_t = Limits::default().jobs, value_parser = jobs())]
    pub(super) jobs: usize,
}

fn max_failures(text: &str) -> Result<NonZeroUsize, &'static str> {
    text.parse().map_err(|_| "expected 1 to stop at the first failure, or a larger number")
}

impl TestOptions {
    /// Runs all cases over UDP, however many fail, unless `--max-failures` was given.
    pub(super) fn expect_failures(&mut self) {
        self.max_failures.get_or_insert(NonZeroUsize::MAX);
    }

    /// Works like [`ImplementationOptions::select`], and applies the limits of the run.
    pub(super) fn select(&self) -> Result<(Vec<Implementation>, Vec<NotRun>), String> {
        let (mut selected, missing) = self.implementations.select()?;
        for Implementation { limits, .. } in &mut selected {
            if let Some(seconds) = self.case_timeout {
                limits.case = CaseLimit::of_time(Duration::from_secs(seconds));
            }
            limits.run = self.run_timeout.map(Duration::from_secs);
            limits.failures = self.max_failures.map(NonZeroUsize::get);
            limits.jobs = self.jobs;
        }
        Ok((selected, missing))
    }
}
