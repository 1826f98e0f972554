//! How long a library's reads wait for a loading node, instead of saying that a key is missing.

use super::time::{Millis, Mono};

/// The wait for a first answer. A node must be usable while its seeds are down.
const FIRST_ANSWER: Millis = Millis::from_secs(3);
/// The wait for further progress, which outlasts a failed exchange and the start of the next.
const PATIENCE: Millis = Millis::from_secs(10);
/// The whole wait. Application servers often give up on a request after 30 seconds.
const LONGEST: Millis = Millis::from_secs(25);

/// One wait. It does not begin again for a peer that answers late.
#[derive(Debug, Clone, Copy)]
pub(super) struct LoadWait {
    pub(super) until: Mono,
    limit: Mono,
}

impl LoadWait {
    pub(super) fn new(now: Mono) -> Self {
        Self { until: now + FIRST_ANSWER, limit: now + LONGEST }
    }

    /// Extends the wait, unless it is over.
    pub(super) fn on_progress(&mut self, now: Mono) {
        if now < self.until {
            self.until = self.limit.min(now + PATIENCE);
        }
    }
}
