//! Whether others have what this node wrote, and how it gives that to them before it leaves
//! (MGP1-REC-002, MGP1-REC-010).

use std::collections::VecDeque;
use std::sync::Arc;

use super::Parameters;
use crate::wire::Entry;

/// Writes that are kept for the handover.
const MAX_WRITES: usize = 1_000;
/// A probe may have no room for more, so its answer does not show that they all arrived.
const IN_A_PROBE: usize = 10;

/// The last writes of a node. In each round of a handover it broadcasts them, and then probes.
#[derive(Debug)]
pub(super) struct Handover {
    /// Those that no member is known to hold, the oldest first.
    writes: VecDeque<Arc<Entry>>,
    /// When this node last wrote, until a member has answered a later GOSSIP.
    unconfirmed: Option<u64>,
    /// Rounds that members have yet to answer.
    needed: usize,
    /// When the next round begins; `None` while the entries of one wait for their broadcast.
    due: Option<u64>,
    /// When the probes of the unanswered rounds were sent.
    probed: Vec<u64>,
    pause: u64,
}

impl Handover {
    pub(super) fn new(p: &Parameters) -> Self {
        Self {
            writes: VecDeque::new(),
            unconfirmed: None,
            needed: 0,
            due: Some(0),
            probed: Vec::new(),
            pause: p.half(),
        }
    }

    pub(super) fn wrote(&mut self, entry: Arc<Entry>, now: u64) {
        if self.writes.len() >= MAX_WRITES {
            self.writes.pop_front();
        }
        self.writes.push_back(entry);
        self.unconfirmed = Some(now);
    }

    /// A member has the digests of this node, and so all of its writes.
    pub(super) fn arrived(&mut self) {
        self.writes.clear();
        (self.unconfirmed, self.needed) = (None, 0);
    }

    /// A member has used the entries of a GOSSIP that was sent then.
    pub(super) fn answered(&mut self, sent: u64) {
        self.unconfirmed.take_if(|wrote| *wrote <= sent);
        if let Some(round) = self.probed.iter().position(|probed| *probed == sent) {
            self.probed.remove(round);
            self.needed = self.needed.saturating_sub(1);
        }
    }

    /// Whether no member has answered a GOSSIP since the last write.
    pub(super) fn is_unconfirmed(&self) -> bool {
        self.unconfirmed.is_some()
    }

    pub(super) fn begin(&mut self) {
        self.needed = self.writes.len().div_ceil(IN_A_PROBE).min(2);
    }

    pub(super) fn is_running(&self) -> bool {
        self.needed > 0
    }

    /// When the next round begins.
    pub(super) fn due(&self) -> Option<u64> {
        self.due.filter(|_| self.is_running())
    }

    /// The entries to broadcast, if a round begins now.
    pub(super) fn begin_round(&mut self, now: u64) -> Vec<Arc<Entry>> {
        let begins = self.is_running() && self.due.take_if(|due| *due <= now).is_some();
        if begins { self.writes.iter().cloned().collect() } else { Vec::new() }
    }

    /// No entry waits for its broadcast. Returns whether a round ends now, with probes.
    pub(super) fn end_round(&mut self, now: u64) -> bool {
        let ends = self.is_running() && self.due.is_none();
        if ends {
            self.due = Some(now + self.pause);
            self.probed.push(now);
        }
        ends
    }
}
