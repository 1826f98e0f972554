//! New entries: broadcast once, and repeated while they are recent (chapter 7).

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::Parameters;
use super::store::Store;
use crate::wire::Entry;

/// Entries that wait for their broadcast. SYNC spreads the others.
const MAX_WAITING: usize = 65_536;
/// Entries that wait for the first member, which loads the store by SYNC anyway.
const MAX_WAITING_ALONE: usize = 1_000;
/// Recent entries kept.
const MAX_RECENT: usize = 1_000;
/// Entries tried in one message: more do not fit into 1,400 bytes.
const MAX_IN_MESSAGE: usize = 100;

/// Entries that wait for their broadcast, and recent entries.
#[derive(Debug)]
pub(super) struct Broadcasts {
    waiting: VecDeque<Arc<Entry>>,
    /// Recent entries with the time at which this node received or wrote each: first those that
    /// were broadcast, then those that came by SYNC. A new node has many of these at once.
    recent: [VecDeque<(u64, Arc<Entry>)>; 2],
    /// How long an entry is recent.
    retention: u64,
}

impl Broadcasts {
    pub(super) fn new(p: &Parameters) -> Self {
        Self {
            waiting: VecDeque::new(),
            recent: Default::default(),
            retention: 3 * p.gossip_interval,
        }
    }

    /// Adds an entry to broadcast. Fewer are kept while this node is `alone`.
    pub(super) fn add(&mut self, entry: Arc<Entry>, alone: bool) {
        let max = if alone { MAX_WAITING_ALONE } else { MAX_WAITING };
        if self.waiting.len() >= max {
            self.waiting.pop_front();
        }
        self.waiting.push_back(entry);
    }

    /// Adds a recent entry, which probes and answers repeat.
    pub(super) fn add_recent(&mut self, entry: Arc<Entry>, by_sync: bool, now: u64) {
        let recent = &mut self.recent[usize::from(by_sync)];
        if recent.len() >= MAX_RECENT {
            recent.pop_front();
        }
        recent.push_back((now, entry));
    }

    /// Whether no entry waits for its broadcast.
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Takes the entries of the next message, the oldest first.
    pub(super) fn take(&mut self) -> Vec<Arc<Entry>> {
        let many = self.waiting.len().min(MAX_IN_MESSAGE);
        let mut entries = newest(self.waiting.drain(..many).rev());
        entries.reverse();
        entries
    }

    /// Takes back entries for which the message had no room.
    pub(super) fn put_back(&mut self, entries: impl DoubleEndedIterator<Item = Arc<Entry>>) {
        entries.rev().for_each(|entry| self.waiting.push_front(entry));
    }

    /// The recent entries of a store, as many as a message can hold. Those that came by SYNC are
    /// last.
    pub(super) fn recent(&self, store: &Store) -> Option<Vec<Arc<Entry>>> {
        let recent = self.recent.iter().flat_map(|entries| entries.iter().rev());
        let recent = recent.take(MAX_IN_MESSAGE).filter(|(_, entry)| !store.has_newer(entry));
        let recent = newest(recent.map(|(_, entry)| Arc::clone(entry)));
        (!recent.is_empty()).then_some(recent)
    }

    /// Whether an entry is recent that did not come by SYNC.
    pub(super) fn has_recent(&self, now: u64) -> bool {
        self.recent[0].back().is_some_and(|(since, _)| now - since <= self.retention)
    }

    /// Removes entries that are no longer recent.
    pub(super) fn expire(&mut self, now: u64) {
        for recent in &mut self.recent {
            while recent.front().is_some_and(|(since, _)| now - since > self.retention) {
                recent.pop_front();
            }
        }
    }
}

/// Of several entries for one key only the first, which is the newest.
fn newest(entries: impl Iterator<Item = Arc<Entry>>) -> Vec<Arc<Entry>> {
    let mut keys = BTreeSet::new();
    let mut newest: Vec<_> = entries.collect();
    newest.retain(|entry| keys.insert(entry.key.clone()));
    newest
}
