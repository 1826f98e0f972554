//! The rounds in which a leaving or flushing node repeats its writes (MGP1-REC-002, MGP1-REC-010).

use alloc::collections::VecDeque;
use alloc::sync::Arc;

use super::time::{Millis, Mono};
use crate::prelude::*;
use crate::wire::Entry;

/// The number of writes that are kept for the handoff.
const MAX_WRITES: usize = 1_000;
/// The number of entries that a probe is assumed to carry. With more writes than this, one answer
/// does not show that all of them arrived.
const WRITES_PER_PROBE: usize = 10;
/// The number of answered rounds that end a handoff of any size.
const MAX_ROUNDS: usize = 2;

/// The last writes, which MGP1-REC-010 repeats even if a peer has confirmed them.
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
pub(super) struct Handoff {
    /// How many more rounds must be answered.
    rounds_needed: usize,
    round: Round,
    /// When the probes of each unanswered round were sent.
    probed: Vec<Mono>,
    pause: Millis,
}

impl Handoff {
    /// Creates a handoff that waits for `pause` between rounds. It has nothing to do until
    /// [`cover`](Self::cover) is called.
    pub(super) fn new(pause: Millis, first_round: Mono) -> Self {
        Self { rounds_needed: 0, round: Round::Due(first_round), probed: Vec::new(), pause }
    }

    /// Requires as many answered rounds as these writes need.
    pub(super) fn cover(&mut self, writes: &PendingWrites) {
        self.rounds_needed = writes.entries().len().div_ceil(WRITES_PER_PROBE).min(MAX_ROUNDS);
    }

    /// Whether members have answered as many rounds as MGP1-REC-010 asks for.
    pub(super) fn is_finished(&self) -> bool {
        self.rounds_needed == 0
    }

    /// The earliest time of the next round, unless a round is under way.
    pub(super) fn next_round(&self) -> Option<Mono> {
        match self.round {
            Round::Due(due) => Some(due),
            Round::Broadcasting => None,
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

    /// Records the answer to a GOSSIP that was `sent` then. Returns whether it is the first answer
    /// to a round.
    pub(super) fn answered(&mut self, sent: Mono) -> bool {
        let Some(round) = self.probed.iter().position(|probed| *probed == sent) else {
            return false;
        };
        self.probed.remove(round);
        self.rounds_needed = self.rounds_needed.saturating_sub(1);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::testing::entry;

    fn writes(count: usize) -> PendingWrites {
        let mut writes = PendingWrites::default();
        for n in 0..count {
            writes.record(entry(&format!("k{n}"), 0, "own"), Mono(100));
        }
        writes
    }

    /// Runs rounds that are all answered, and returns how many were needed.
    fn rounds_for(writes: &PendingWrites) -> u64 {
        let mut handoff = Handoff::new(Millis(500), Mono(0));
        handoff.cover(writes);

        let mut rounds = 0;
        while !handoff.is_finished()
            && let Some(due) = handoff.next_round()
        {
            assert!(handoff.begin_round(due));
            assert!(handoff.end_round(due));
            // Several members answer, but the round counts once.
            handoff.answered(due);
            handoff.answered(due);
            rounds += 1;
        }
        rounds
    }

    #[test]
    fn only_a_gossip_sent_after_the_last_write_acknowledges_it() {
        let mut writes = writes(1);
        writes.acknowledge(Mono(99));
        assert!(writes.is_unacknowledged());
        writes.acknowledge(Mono(100));
        assert!(!writes.is_unacknowledged());
    }

    #[test]
    fn the_last_thousand_writes_are_kept() {
        let writes = writes(1_001);
        assert_eq!(writes.entries().len(), 1_000);
        assert_eq!(writes.entries().next().unwrap().key, "k1");
    }

    #[test]
    fn more_than_ten_writes_need_two_answered_rounds() {
        assert_eq!([0, 10, 11, 500].map(|count| rounds_for(&writes(count))), [0, 1, 2, 2]);
    }

    #[test]
    fn an_unanswered_round_is_repeated_after_a_pause() {
        let mut handoff = Handoff::new(Millis(500), Mono(0));
        handoff.cover(&writes(1));
        assert!(handoff.begin_round(Mono(0)));
        assert!(handoff.end_round(Mono(20)));

        handoff.answered(Mono(10));
        assert!(!handoff.begin_round(Mono(519)));
        assert!(handoff.begin_round(Mono(520)));
    }
}
