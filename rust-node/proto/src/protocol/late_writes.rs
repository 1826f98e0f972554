//! Keeps writes that arrive during a handoff from prolonging it.

use super::time::{Millis, Mono};

/// For how long a handoff still takes on new writes.
const WINDOW: Millis = Millis(1_000);
/// By how much the broadcast queue may grow during a handoff. A round adds up to 1,000 entries.
const MAX_GROWTH: usize = 1_500;

/// How a local write reaches the peers. During a handoff, it only moves down this list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Delivery {
    /// The node waits for a peer to acknowledge the write.
    Confirmed,
    /// The write is broadcast, but the node does not wait for an answer.
    Unconfirmed,
    /// The write is only stored, because writes have arrived faster than the node can send them.
    Unsent,
}

#[derive(Debug)]
pub(super) struct LateWrites {
    pub(super) delivery: Delivery,
    window_end: Mono,
    max_queued: usize,
}

impl LateWrites {
    /// For a handoff that begins now, with `queued` entries waiting for their broadcast.
    pub(super) fn new(now: Mono, queued: usize) -> Self {
        Self {
            delivery: Delivery::Confirmed,
            window_end: now + WINDOW,
            max_queued: queued + MAX_GROWTH,
        }
    }

    /// Decides how the next write is delivered.
    pub(super) fn admit(&mut self, now: Mono, queued: usize) {
        if queued >= self.max_queued {
            self.delivery = Delivery::Unsent;
        } else if now >= self.window_end && self.delivery == Delivery::Confirmed {
            self.delivery = Delivery::Unconfirmed;
        }
    }
}
