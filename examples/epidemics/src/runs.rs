//! Independent runs of a model.

use clap::{Args, value_parser};
use simulation::random::Stream;

/// How often a model runs, and among how many.
#[derive(Debug, Default, Args)]
pub struct Runs {
    /// Number of participants [default: as published]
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
    /// The results of all runs, each with its own random stream. `size` is that of one run.
    pub fn of<T>(&self, name: &str, size: u32, run: impl Fn(&mut Stream) -> T) -> Vec<T> {
        let usual = (1_000_000 / size.max(1)).clamp(5, 100);
        (0..self.trials.unwrap_or(usual))
            .map(|trial| run(&mut Stream::indexed(self.seed, name, u64::from(trial))))
            .collect()
    }
}

/// Reads a share of datagrams that are lost.
pub fn loss(text: &str) -> Result<f64, String> {
    probability(text)
        .ok()
        .filter(|loss| *loss <= 0.99)
        .ok_or_else(|| "a share from 0 to 0.99, such as 0.25".to_owned())
}

/// Reads a probability.
pub fn probability(text: &str) -> Result<f64, String> {
    text.parse()
        .ok()
        .filter(|it| (0.0..=1.0).contains(it))
        .ok_or_else(|| "a probability from 0 to 1, such as 0.7".to_owned())
}

/// True with this probability.
pub fn happens(probability: f64, stream: &mut Stream) -> bool {
    stream.unit() < probability
}
