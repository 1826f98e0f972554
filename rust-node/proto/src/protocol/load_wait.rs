//! How long a library's reads wait for a loading node, instead of saying that a key is missing.

use super::Now;
use super::time::{Millis, Mono};

/// The wait for a first answer. A node that may be the first must be usable while its seeds are down.
const FIRST_ANSWER: Millis = Millis::from_secs(3);
/// The wait for further progress, which outlasts a failed exchange and the start of the next.
const PATIENCE: Millis = Millis::from_secs(10);
/// The whole wait. Application servers often give up on a request after 30 seconds.
const LONGEST: Millis = Millis::from_secs(25);

/// What a read does now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadPlan {
    /// It answers from the store.
    Answer,
    /// It has given up waiting, and answers from a store that may lack keys.
    Guess,
    /// It asks again after each step of the node.
    Wait {
        /// The monotonic time at which the plan changes without a step.
        until: u64,
    },
    /// It cannot tell whether a key exists.
    Fail,
}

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

    /// The plan of a read that may answer from the store once the load makes no progress.
    pub(super) fn wait_or_guess(self, now: Now) -> ReadPlan {
        let until = self.until.0;
        if now.mono < until { ReadPlan::Wait { until } } else { ReadPlan::Guess }
    }

    /// The plan of any other read. It uses the whole time, so a short outage causes only a delay.
    pub(super) fn wait_or_fail(self, now: Now) -> ReadPlan {
        let until = self.limit.0;
        if now.mono < until { ReadPlan::Wait { until } } else { ReadPlan::Fail }
    }
}
