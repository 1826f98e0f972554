//! How much CPU time the machine has to spare.

use std::time::{Duration, Instant};

/// Measures the share of a CPU that this thread gets. The measurement takes a while, because
/// schedulers favor a thread that has just started.
pub fn processor_share() -> f64 {
    const MEASURED: Duration = Duration::from_millis(300);
    // A longer gap between two readings of the clock means that the thread was not running. Counting
    // loop iterations instead would not work, because the speed of an idle CPU varies.
    const GAP: Duration = Duration::from_micros(200);

    let started = Instant::now();
    let mut passed = Duration::ZERO;
    let mut ran = Duration::ZERO;
    while passed < MEASURED {
        let step = started.elapsed().saturating_sub(passed);
        passed += step;
        if step < GAP {
            ran += step;
        }
    }
    ran.div_duration_f64(passed)
}
