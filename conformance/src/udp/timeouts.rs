//! Timeouts that last longer while the machine is busy.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// How long the thread that observes the scheduler sleeps at a time. If that thread wakes late,
/// node processes are probably late too.
const TICK: Duration = Duration::from_millis(5);
/// The shortest scheduling delay that makes the machine count as busy.
const DELAY: Duration = Duration::from_millis(25);

// These statics are process-wide because they measure the machine, not a run: one thread observes
// the scheduler for all runs. They hold no setting and no result.
static STARTED: LazyLock<Instant> = LazyLock::new(|| {
    std::thread::spawn(|| {
        loop {
            let slept = Instant::now();
            std::thread::sleep(TICK);
            TICKS.fetch_add(1, Ordering::Relaxed);
            if slept.elapsed() > TICK + DELAY {
                LAST_DELAY.store(now(), Ordering::Relaxed);
            }
        }
    });
    Instant::now()
});
static TICKS: AtomicU64 = AtomicU64::new(0);
static LAST_DELAY: AtomicU64 = AtomicU64::new(0);

fn now() -> u64 {
    u64::try_from(STARTED.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// A time limit that counts the ticks of a thread, so it is longer on a busy machine.
pub struct Timeout {
    last_tick: u64,
    started: u64,
}

impl Timeout {
    /// A timeout that ends after this time on an idle machine.
    pub fn after(time: Duration) -> Self {
        let started = now();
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
        LAST_DELAY.load(Ordering::Relaxed) > self.started
    }
}

/// How many times slower nodes should be than on an idle machine, because other programs run.
pub fn slowdown() -> u64 {
    const SLOWEST: u64 = 6;
    let share = processor_share();
    // A node that shares its processor is late now and then, so it gets twice the time.
    if share > 0.9 { 1 } else { SLOWEST.min((2.0 / share).ceil() as u64) }
}

/// Measures the share of a CPU that this thread gets. The measurement takes a while, because
/// schedulers favor a thread that has just started.
fn processor_share() -> f64 {
    const MEASURED: Duration = Duration::from_millis(300);
    // A longer gap between two readings of the clock means that the thread was not running. Counting
    // loop iterations instead would not work, because the speed of an idle CPU varies.
    const GAP: Duration = Duration::from_micros(200);
    let started = Instant::now();
    let (mut passed, mut ran) = (Duration::ZERO, Duration::ZERO);
    while passed < MEASURED {
        let step = started.elapsed().saturating_sub(passed);
        passed += step;
        ran += if step < GAP { step } else { Duration::ZERO };
    }
    ran.div_duration_f64(passed)
}
