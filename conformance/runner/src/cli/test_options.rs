//! The options of the commands that run test cases.

use std::num::NonZeroUsize;
use std::time::Duration;

use clap::builder::RangedU64ValueParser;

use super::implementations::ImplementationOptions;
use super::times;
use crate::implementation::{Implementation, Limits};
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
    /// Stop a test case that uses an adapter after this long, in seconds or as in 2m. By default, a
    /// case is stopped only once it has run for at least 60 seconds and sent 500,000 requests
    #[arg(long, value_name = "TIME", value_parser = times::timeout)]
    case_timeout: Option<u64>,
    /// Start no more test cases or retries on an implementation after this long, in seconds or as
    /// in 2h [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = times::run_timeout)]
    run_timeout: Option<u64>,
    /// Cancel an implementation's other test cases after N failures [default: 20 over UDP]
    #[arg(long, value_name = "N", value_parser = max_failures)]
    max_failures: Option<NonZeroUsize>,
    /// Run at most N test cases of an implementation at once, and at most N implementations. The
    /// suite runs fewer on a small or busy machine, and uses only one process of an adapter that
    /// lacks the capability `parallel`
    #[arg(long, value_name = "N", default_value_t = Limits::default().jobs, value_parser = jobs())]
    pub(super) jobs: usize,
    #[arg(skip)]
    records_failures: bool,
}

fn max_failures(text: &str) -> Result<NonZeroUsize, &'static str> {
    text.parse().map_err(|_| "expected 1 to stop at the first failure, or a larger number")
}

impl TestOptions {
    /// Runs all cases over UDP, however many fail, unless `--max-failures` was given.
    pub(super) fn expect_failures(&mut self) {
        self.max_failures.get_or_insert(NonZeroUsize::MAX);
        self.records_failures = true;
    }

    /// Works like [`ImplementationOptions::select`], and applies the limits of the run.
    pub(super) fn select(&self) -> Result<(Vec<Implementation>, Vec<NotRun>), String> {
        let (mut selected, missing) = self.implementations.select()?;
        for implementation in &mut selected {
            implementation.options.records_failures = self.records_failures;
            let limits = &mut implementation.options.limits;
            limits.case = self.case_timeout.map(Duration::from_secs);
            limits.run = self.run_timeout.map(Duration::from_secs);
            limits.failures = self.max_failures.map(NonZeroUsize::get);
            limits.jobs = self.jobs;
        }
        Ok((selected, missing))
    }
}
