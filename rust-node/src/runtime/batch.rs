//! Decides how long datagrams are handled in a row, before the socket is read again.
//!
//! A node that is behind examines each datagram that it reads. Under a flood, that could take
//! nearly all of its time, so reading and sorting get at most half.

use std::time::{Duration, Instant};

/// Handling gets at least this long, because calls and the socket need no turn sooner.
const MIN_BATCH: Duration = Duration::from_millis(10);
/// Handling gets at most this long, so that a new probe does not wait in the socket.
const MAX_BATCH: Duration = Duration::from_millis(100);
/// How long a batch may search for probes and answers, which holds up entries and the next read.
const SEARCH: Duration = Duration::from_millis(200);

pub(super) struct Batch {
    /// When the node began to read the socket.
    began: Instant,
    handling: Duration,
}

impl Batch {
    pub(super) fn new(began: Instant) -> Self {
        Self { began, handling: Duration::ZERO }
    }

    /// Records that a datagram was handled from `taken` until `now`.
    pub(super) fn on_handled(&mut self, taken: Instant, now: Instant) {
        self.handling += now - taken;
    }

    pub(super) fn is_over(&self, now: Instant) -> bool {
        self.handling >= self.reading_and_sorting(now).clamp(MIN_BATCH, MAX_BATCH)
    }

    pub(super) fn may_search(&self, now: Instant) -> bool {
        self.reading_and_sorting(now) <= SEARCH
    }

    fn reading_and_sorting(&self, now: Instant) -> Duration {
        (now - self.began).saturating_sub(self.handling)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handling_gets_as_long_as_reading_and_sorting_took_within_limits() {
        for (sorting, expected) in [(0, 10), (40, 40), (500, 100)] {
            let began = Instant::now();
            let mut batch = Batch::new(began);
            let mut now = began + Duration::from_millis(sorting);

            let mut handled = 0;
            while !batch.is_over(now) {
                let taken = now;
                now += Duration::from_millis(1);
                batch.on_handled(taken, now);
                handled += 1;
            }
            assert_eq!(handled, expected);
        }
    }
}
