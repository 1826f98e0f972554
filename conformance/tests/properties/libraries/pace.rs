//! Adapts the nodes' timers and the test's deadlines to the load of the machine.

use std::time::{Duration, Instant};

use conformance_runner::implementation::processor_share;

use super::failure::{Failure, Rule};

#[derive(Debug, Clone, Copy)]
pub struct Pace {
    /// The factor by which all timers and deadlines are stretched.
    slowdown: u64,
    /// How long a condition may take to come true, before the slowdown.
    patience_ms: u64,
}

impl Pace {
    /// For a cluster that has no faults, and so never waits for its timers.
    pub const SLOWEST: Self = Self { slowdown: 8, patience_ms: 15_000 };

    /// Chooses a pace for the current load. A node that gets too little CPU time for its timers
    /// falls behind, and never catches up.
    pub fn measure() -> Self {
        /// The share of a CPU that is enough for timers without a slowdown.
        const ENOUGH: f64 = 0.25;
        /// Even a fast machine needs a margin, because the JVM is slow until it has warmed up.
        const MIN_SLOWDOWN: u64 = 2;

        let needed = ((ENOUGH / processor_share()).ceil() as u64).max(MIN_SLOWDOWN);
        Self { slowdown: needed.min(Self::SLOWEST.slowdown), ..Self::SLOWEST }
    }

    /// Slows down if the machine has become busier, and returns whether it has.
    pub fn slow_down_if_busier(&mut self) -> bool {
        let before = self.slowdown;
        self.slowdown = before.max(Self::measure().slowdown);
        self.slowdown > before
    }

    /// Returns a pace for shrinking, at which a failing check gives up sooner.
    pub fn impatient(self) -> Self {
        Self { patience_ms: 1_500, ..self }
    }

    pub fn scale(self, milliseconds: u64) -> u64 {
        milliseconds * self.slowdown
    }

    /// Repeats a check until it passes. Otherwise returns the failure of the attempt that got
    /// furthest, because a busy machine can make any attempt fail an earlier rule.
    pub fn eventually<T>(
        self,
        mut check: impl FnMut() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let began = Instant::now();
        let mut furthest: Option<Failure> = None;
        loop {
            let failure = match check() {
                Err(failure) if failure.rule != Rule::Returns => failure,
                result => return result,
            };

            let worst = match furthest {
                Some(earlier) if earlier.rule > failure.rule => earlier,
                _ => failure,
            };
            if began.elapsed() > Duration::from_millis(self.scale(self.patience_ms)) {
                return Err(worst);
            }
            furthest = Some(worst);

            let pause = Duration::from_millis(1) + began.elapsed() / 4;
            std::thread::sleep(pause.min(Duration::from_millis(self.scale(200))));
        }
    }
}
