//! Makes sure that peers have this node's writes before it leaves (MGP1-REC-002, MGP1-REC-010).

use std::collections::VecDeque;
use std::sync::Arc;

use super::time::{Millis, Mono};
use crate::wire::Entry;

/// The number of writes that are kept for the handover.
const MAX_WRITES: usize = 1_000;
/// The number of entries that a probe is assumed to carry. With more writes than this, one answer
/// does not show that all of them arrived.
const WRITES_PER_PROBE: usize = 10;
/// The number of answered rounds that end a handover of any size.
const MAX_ROUNDS: usize = 2;

/// The local writes that no peer is known to hold.
#[derive(Debug, Default)]
pub(super) struct PendingWrites {
    /// The oldest write comes first.
    entries: VecDeque<Arc<Entry>>,
    /// The time of the last write, until a member answers a GOSSIP that was sent after it.
    unacknowledged: Option<Mono>,
}

impl PendingWrites {
    pub(super) fn record(&mut self, entry: Arc<Entry>, now: Mono) {
        if self.entries.len() >= MAX_WRITES {
            self.entries.pop_front();
        }
        self.entries.push_back(entry);
        self.unacknowledged = Some(now);
    }

    /// Records that a member has merged the recent entries of the GOSSIP that was `sent` then.
    pub(super) fn acknowledge(&mut self, sent: Mono) {
        self.unacknowledged.take_if(|written| *written <= sent);
    }

    /// Forgets all writes, because a member has shown that its store equals ours.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Whether no member has answered a GOSSIP since the last write (MGP1-REC-002).
    pub(super) fn is_unacknowledged(&self) -> bool {
        self.unacknowledged.is_some()
    }

    pub(super) fn entries(&self) -> impl ExactSizeIterator<Item = &Arc<Entry>> {
        self.entries.iter()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Round {
    /// The next round begins at this time.
    Due(Mono),
    /// The writes are queued for broadcast. The round's probes follow when the queue is empty.
    Broadcasting,
}

/// The rounds of MGP1-REC-010. Each round broadcasts the pending writes and then probes members,
/// so an answer shows that the broadcast probably arrived.
#[derive(Debug)]
pub(super) struct Handover {
    /// How many more rounds must be answered.
    rounds_needed: usize,
    round: Round,
    /// When the probes of each unanswered round were sent.
    probed: Vec<Mono>,
    pause: Millis,
}

impl Handover {
    /// Creates a handover that waits for `pause` between rounds. It has nothing to do until
    /// [`cover`](Self::cover) is called.
    pub(super) fn new(pause: Millis, now: Mono) -> Self {
        Self { rounds_needed: 0, round: Round::Due(now), probed: Vec::new(), pause }
    }

    /// Requires as many answered rounds as these writes need.
    pub(super) fn cover(&mut self, writes: &PendingWrites) {
        self.rounds_needed = writes.entries().len().div_ceil(WRITES_PER_PROBE).min(MAX_ROUNDS);
    }

    pub(super) fn is_finished(&self) -> bool {
        self.rounds_needed == 0
    }

    pub(super) fn next_round(&self) -> Option<Mono> {
        match self.round {
            Round::Due(due) if !self.is_finished() => Some(due),
            _ => None,
        }
    }

    /// Begins a round if one is due. The caller then queues the pending writes for broadcast.
    pub(super) fn begin_round(&mut self, now: Mono) -> bool {
        let is_due = self.next_round().is_some_and(|due| due <= now);
        if is_due {
            self.round = Round::Broadcasting;
        }
        is_due
    }

    /// Ends the current round, if there is one. Call it when the broadcast queue is empty, and
    /// send the round's probes if it returns true.
    pub(super) fn end_round(&mut self, now: Mono) -> bool {
        let was_broadcasting = self.round == Round::Broadcasting;
        if was_broadcasting {
            self.round = Round::Due(now + self.pause);
            self.probed.push(now);
        }
        was_broadcasting
    }

    /// Records the answer to a GOSSIP that was `sent` then. Each round counts once.
    pub(super) fn answered(&mut self, sent: Mono) {
        if let Some(round) = self.probed.iter().position(|probed| *probed == sent) {
            self.probed.remove(round);
            self.rounds_needed = self.rounds_needed.saturating_sub(1);
        }
    }
}
