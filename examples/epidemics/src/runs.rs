//! Independent runs of a model.

use clap::{Args, value_parser};
use simulation::random::Stream;

/// The total size of all runs, unless `--trials` is given.
const DEFAULT_WORK: u32 = 1_000_000;

/// The options that all models share: the number of runs, their size and their random seed.
#[derive(Debug, Default, Args)]
pub struct Runs {
    /// Number of participants [default: depends on the model]
    #[arg(long, global = true, value_parser = value_parser!(u32).range(2..=10_000_000))]
    pub nodes: Option<u32>,
    /// Number of independent runs [default: 100, or as few as 5 for slow models]
    #[arg(long, global = true, value_parser = value_parser!(u32).range(1..=1_000_000))]
    pub trials: Option<u32>,
    /// Random seed
    #[arg(long, global = true, default_value_t = 1)]
    pub seed: u64,
}

impl Runs {
    /// Returns the result of each run, which gets its own random stream. The larger the `size` of a
    /// run, the fewer runs there are by default.
    pub fn of<T>(&self, name: &str, size: u32, run: impl Fn(&mut Stream) -> T) -> Vec<T> {
        let default_trials = (DEFAULT_WORK / size.max(1)).clamp(5, 100);
        (0..self.trials.unwrap_or(default_trials))
            .map(|trial| run(&mut Stream::indexed(self.seed, name, u64::from(trial))))
            .collect()
    }
}
