//! Decides when the task and the journal's thread wait for each other without sleeping.
//!
//! Waking a thread on another core takes longer than an append. So during back-to-back writes, a
//! waiting thread first yields for a moment. Spinning instead would keep the other thread off a
//! single core. But on a busy host, a yield gives away a whole time slice, and sleeping is faster.

use std::time::{Duration, Instant};

/// Waking a thread on another core takes about this long, so shorter waits do not sleep.
pub(super) const BRIEF: Duration = Duration::from_micros(50);
/// A wait that has slept includes the time for waking up.
const SHORT: Duration = BRIEF.saturating_mul(2);
/// After a yield has lost the core, the threads only sleep for this many times as long, so that
/// such yields cost at most 2% of the time.
const BACKOFF: u32 = 50;
/// A paused process loses its core for much longer than any time slice.
const MAX_BACKOFF: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct BriefWaits {
    /// Whether the journal's last wait for entries was so short that writes come back to back.
    is_in_demand: bool,
    host_is_busy_until: Option<Instant>,
}

impl BriefWaits {
    pub(super) fn are_worthwhile(&self, now: Instant) -> bool {
        self.is_in_demand && self.host_is_busy_until.is_none_or(|time| time <= now)
    }

    /// Records how long the journal's thread has waited for entries.
    pub(super) fn on_entries(&mut self, waited: Duration) {
        self.is_in_demand = waited < SHORT;
    }

    /// Records a brief wait, which other processes can prolong.
    pub(super) fn on_yielded(&mut self, begin: Instant, now: Instant) {
        let waited = now - begin;
        if waited >= SHORT {
            self.host_is_busy_until = Some(now + MAX_BACKOFF.min(BACKOFF * waited));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLISECOND: Duration = Duration::from_millis(1);

    #[test]
    fn threads_yield_only_during_back_to_back_writes() {
        let now = Instant::now();
        let mut waits = BriefWaits::default();
        assert!(!waits.are_worthwhile(now));

        waits.on_entries(BRIEF);
        assert!(waits.are_worthwhile(now));

        waits.on_entries(MILLISECOND);
        assert!(!waits.are_worthwhile(now));
    }

    #[test]
    fn threads_stop_yielding_for_a_while_once_a_yield_has_lost_the_core() {
        let begin = Instant::now();
        let mut waits = BriefWaits::default();
        waits.on_entries(BRIEF);
        waits.on_yielded(begin, begin + BRIEF);
        assert!(waits.are_worthwhile(begin + BRIEF));

        waits.on_yielded(begin, begin + MILLISECOND);
        assert!(!waits.are_worthwhile(begin + 50 * MILLISECOND));
        assert!(waits.are_worthwhile(begin + 51 * MILLISECOND));
    }
}
