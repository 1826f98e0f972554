//! Limits on the log lines and the CPU time that other hosts can cause.

use std::time::{Duration, Instant};

/// The burst allowance, which is enough for a whole cluster that starts at once.
const BURST: Duration = Duration::from_millis(100);

/// Limits datagrams from non-members to a quarter of the node's time. Without a limit, a few
/// datagrams that are expensive to parse could keep a node from answering its members.
#[derive(Debug)]
pub(super) struct TimeBudget {
    /// Time spent, minus a quarter of the time since then.
    spent: Duration,
    updated: Instant,
}

impl TimeBudget {
    pub(super) fn new(now: Instant) -> Self {
        Self { spent: Duration::ZERO, updated: now }
    }

    pub(super) fn has_time(&mut self, now: Instant) -> bool {
        self.spent = self.spent.saturating_sub((now - self.updated) / 4);
        self.updated = now;
        self.spent < BURST
    }

    pub(super) fn spend(&mut self, time: Duration) {
        self.spent += time;
    }
}

/// Limits how often a line is logged.
#[derive(Debug)]
pub(crate) struct Interval {
    pause: Duration,
    last: Option<Instant>,
}

impl Interval {
    pub(crate) fn new(seconds: u64) -> Self {
        Self { pause: Duration::from_secs(seconds), last: None }
    }

    /// Returns whether the pause is over, and starts the next pause if so.
    pub(crate) fn begin(&mut self) -> bool {
        let is_over = self.last.is_none_or(|last| last.elapsed() >= self.pause);
        if is_over {
            self.last = Some(Instant::now());
        }
        is_over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quarter_of_the_time_is_available() {
        let mut now = Instant::now();
        let step = Duration::from_millis(1);
        let mut budget = TimeBudget::new(now);

        let mut spent = 0;
        for _ in 0..10_000 {
            now += step;
            if budget.has_time(now) {
                budget.spend(step);
                spent += 1;
            }
        }
        // A quarter of ten seconds, plus the burst allowance.
        assert!((2_500..=2_700).contains(&spent), "{spent}");
    }
}
