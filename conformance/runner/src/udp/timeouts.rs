//! Measures how late the suite's own threads are, and stretches timeouts to match.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant};

use crate::implementation::processor_share;
use crate::lock;

/// How long the thread that observes the scheduler sleeps at a time. If that thread wakes late,
/// node processes are probably late too.
const TICK: Duration = Duration::from_millis(5);
/// The shortest scheduling delay that makes the machine count as busy.
const DELAY: Duration = Duration::from_millis(25);

// These statics are process-wide because they measure the machine, not a run: one thread observes
// the scheduler for all runs. They hold no setting and no result.
static STALLS: LazyLock<Mutex<Stalls>> = LazyLock::new(|| {
    std::thread::spawn(|| {
        loop {
            std::thread::sleep(TICK);
            TICKS.fetch_add(1, Ordering::Relaxed);
            lock(&STALLS).note_wakeup(Instant::now());
        }
    });
    Mutex::new(Stalls { last_wakeup: Instant::now(), past: Vec::new() })
});
static TICKS: AtomicU64 = AtomicU64::new(0);

/// The times for which the observing thread was kept from running.
struct Stalls {
    last_wakeup: Instant,
    /// The end and the length of each stall that no later stall has exceeded.
    past: Vec<(Instant, Duration)>,
}

impl Stalls {
    fn current(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.last_wakeup + TICK)
    }

    fn note_wakeup(&mut self, now: Instant) {
        let stall = self.current(now);
        self.past.retain(|(_, earlier)| *earlier > stall);
        self.past.push((now, stall));
        self.last_wakeup = now;
    }

    fn longest(&self, since: Instant, now: Instant) -> Duration {
        let past = self.past.iter().filter(|(end, _)| *end > since).map(|(_, stall)| *stall);
        // After a stall of the whole process, the caller can wake before the observing thread.
        past.fold(self.current(now), Duration::max)
    }
}

/// A time limit that counts the ticks of a thread, so it is longer on a busy machine.
pub struct Timeout {
    last_tick: u64,
    started: Instant,
}

impl Timeout {
    /// A timeout that ends after this time on an idle machine.
    pub fn after(time: Duration) -> Self {
        LazyLock::force(&STALLS);
        let started = Instant::now();
        let ticks = u64::try_from(time.as_millis() / TICK.as_millis()).unwrap_or(u64::MAX);
        Self { last_tick: TICKS.load(Ordering::Relaxed).saturating_add(ticks), started }
    }

    /// Whether the time is over.
    pub fn is_over(&self) -> bool {
        TICKS.load(Ordering::Relaxed) >= self.last_tick
    }

    /// Sleeps until the time is over.
    pub(crate) fn wait(&self) {
        while !self.is_over() {
            std::thread::sleep(TICK / 2);
        }
    }

    /// Whether threads woke late since this timeout started.
    pub fn was_machine_busy(&self) -> bool {
        self.longest_stall() > DELAY
    }

    /// Returns the longest time for which the suite did not run since this timeout started.
    pub(crate) fn longest_stall(&self) -> Duration {
        lock(&STALLS).longest(self.started, Instant::now())
    }
}

/// How many times slower nodes should be than on an idle machine, because other programs run.
pub fn slowdown() -> u64 {
    const SLOWEST: u64 = 6;
    let share = processor_share();
    // A node that shares its processor is late now and then, so it gets twice the time.
    if share > 0.9 { 1 } else { SLOWEST.min((2.0 / share).ceil() as u64) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_counts_if_it_ended_during_the_measurement_or_has_not_ended_yet() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let mut stalls = Stalls { last_wakeup: start, past: Vec::new() };
        for wakeup in [5, 910, 915, 1_020, 1_025] {
            stalls.note_wakeup(at(wakeup));
        }

        let longest = |since, now| stalls.longest(at(since), at(now)).as_millis();
        assert_eq!([0, 912, 1_022].map(|since| longest(since, 1_026)), [900, 100, 0]);
        assert_eq!(longest(1_022, 5_030), 4_000);
    }
}
