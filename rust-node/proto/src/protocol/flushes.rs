//! Waits for peers to show this node's writes, while the node keeps running.
//!
//! The *backlog* is the store's unconfirmed entries that this node wrote. A flush waits for the
//! backlog as it was when the flush began. All flushes share the store's table, and each only counts
//! its entries there, because a server that is cut off can have thousands of both. A flush gets its
//! own copy of an entry only if the store replaces or drops that entry meanwhile.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;

use super::path::Path;
use super::time::Mono;
use crate::prelude::*;
use crate::wire::Entry;

/// Names a flush that [`Machine::begin_flush`](super::Machine::begin_flush) has begun.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FlushId(u64);

/// The writes that one caller waits for.
#[derive(Debug)]
struct Flush {
    /// How many of them are in the backlog. A flush of one key shares none.
    shared: usize,
    /// The rest of them. Later flushes must not wait for these.
    copies: BTreeMap<Path, Arc<Entry>>,
    /// From then on, the node repeats them in rounds.
    overdue: Mono,
}

impl Flush {
    fn is_done(&self) -> bool {
        self.shared == 0 && self.copies.is_empty()
    }
}

/// The flushes that are still waiting.
#[derive(Debug)]
pub(super) struct Flushes {
    own_id: String,
    /// The size of the backlog.
    backlog: usize,
    /// For each entry that joined the backlog while a flush was waiting, the first flush that waits
    /// for it. All waiting flushes began after the other entries had joined.
    first_flush: BTreeMap<Path, FlushId>,
    /// The oldest is first.
    waiting: BTreeMap<FlushId, Flush>,
    next_id: FlushId,
}

impl Flushes {
    pub(super) fn new(own_id: &str) -> Self {
        Self {
            own_id: own_id.to_owned(),
            backlog: 0,
            first_flush: BTreeMap::new(),
            waiting: BTreeMap::new(),
            next_id: FlushId(0),
        }
    }

    fn is_own(&self, entry: &Entry) -> bool {
        entry.source_node == self.own_id
    }

    /// Begins to wait for the whole backlog.
    pub(super) fn begin(&mut self, overdue: Mono) -> FlushId {
        self.add(Flush { shared: self.backlog, copies: BTreeMap::new(), overdue })
    }

    /// Begins to wait for at most one unconfirmed entry.
    pub(super) fn begin_for(
        &mut self,
        unconfirmed: Option<(Path, Arc<Entry>)>,
        overdue: Mono,
    ) -> FlushId {
        let own = unconfirmed.filter(|(_, entry)| self.is_own(entry));
        self.add(Flush { shared: 0, copies: BTreeMap::from_iter(own), overdue })
    }

    fn add(&mut self, flush: Flush) -> FlushId {
        let id = self.next_id;
        self.next_id.0 += 1;
        if !flush.is_done() {
            self.waiting.insert(id, flush);
        }
        id
    }

    pub(super) fn is_waiting(&self, id: FlushId) -> bool {
        self.waiting.contains_key(&id)
    }

    /// Stops waiting for a flush, and returns the sorted keys that no peer has shown.
    pub(super) fn end<'a>(
        &mut self,
        id: FlushId,
        unconfirmed: impl Iterator<Item = (&'a Path, &'a Arc<Entry>)>,
    ) -> Vec<String> {
        let Some(flush) = self.waiting.remove(&id) else { return Vec::new() };
        let is_awaited = |path| self.first_flush.get(path).is_none_or(|first| *first <= id);
        let shared = unconfirmed.filter(|(path, entry)| self.is_own(entry) && is_awaited(*path));
        let shared = shared.take(flush.shared).map(|(_, entry)| entry.key.clone());
        let copies = flush.copies.values().map(|entry| entry.key.clone());

        let mut keys: Vec<_> = shared.chain(copies).collect();
        keys.sort_unstable();
        keys
    }

    /// Records that a held entry has become unconfirmed.
    pub(super) fn on_doubt(&mut self, path: Path, entry: &Entry) {
        if self.is_own(entry) {
            self.backlog += 1;
            if !self.waiting.is_empty() {
                self.first_flush.insert(path, self.next_id);
            }
        }
    }

    /// Records that an unconfirmed entry has got a witness.
    pub(super) fn on_confirmed(&mut self, path: Path, entry: &Arc<Entry>) {
        self.leave_backlog(path, entry, |_| {});
        self.on_shown(path, entry);
    }

    /// Records that the store has replaced or dropped an unconfirmed entry.
    pub(super) fn on_replaced(&mut self, path: Path, entry: &Arc<Entry>) {
        self.leave_backlog(path, entry, |flush| _ = flush.copies.insert(path, Arc::clone(entry)));
    }

    /// Takes an entry out of the backlog, and calls `update` for each flush that has waited for it.
    fn leave_backlog(&mut self, path: Path, entry: &Entry, update: impl Fn(&mut Flush)) {
        if !self.is_own(entry) {
            return;
        }

        self.backlog -= 1;
        let first = self.first_flush.remove(&path).unwrap_or(FlushId(0));
        let later = self.waiting.range_mut(first..).map(|(_, flush)| flush);
        for flush in later.filter(|flush| flush.shared > 0) {
            flush.shared -= 1;
            update(flush);
        }
    }

    /// Records that a peer holds an entry. It need not be the latest, or a steady writer would
    /// starve a flush.
    pub(super) fn on_shown(&mut self, path: Path, entry: &Entry) {
        self.waiting.retain(|_, flush| {
            if flush.copies.get(&path).is_some_and(|awaited| !awaited.beats(entry)) {
                flush.copies.remove(&path);
            }
            !flush.is_done()
        });
    }

    /// When the first flush needs rounds.
    pub(super) fn overdue(&self) -> Option<Mono> {
        self.waiting.values().next().map(|flush| flush.overdue)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::confirmation::{Confirmer, Doubt, Rank, WitnessId};
    use crate::protocol::store::Store;
    use crate::protocol::testing::{entry, store_with};

    fn write(store: &mut Store, key: &str, timestamp: u64) {
        store.restore(&entry(key, timestamp, "own"), &mut Vec::new());
        store.doubt(key, Doubt::Written);
    }

    fn show(store: &mut Store, key: &str, timestamp: u64) {
        let witness = Confirmer { id: WitnessId::MIN, rank: Rank::Senior };
        store.confirm(&entry(key, timestamp, "own"), witness);
    }

    #[test]
    fn overlapping_flushes_each_wait_for_their_own_versions_and_copy_only_replaced_entries() {
        let mut store = store_with([]);
        write(&mut store, "hot", 1);
        write(&mut store, "cold", 1);
        let first = store.flushes.begin(Mono(0));
        write(&mut store, "hot", 2);
        write(&mut store, "late", 2);
        let second = store.flushes.begin(Mono(0));
        write(&mut store, "later", 3);
        assert_eq!([first, second].map(|id| store.flushes.waiting[&id].copies.len()), [1, 0]);

        show(&mut store, "cold", 1);
        assert!(store.flushes.is_waiting(first));
        show(&mut store, "hot", 1);
        assert!(!store.flushes.is_waiting(first));
        assert_eq!(store.end_flush(second), ["hot", "late"]);
    }

    #[test]
    fn a_later_entry_that_the_store_has_skipped_ends_only_the_waiting_flushes() {
        let mut store = store_with([]);
        write(&mut store, "k", 1);
        let waiting = store.flushes.begin(Mono(0));
        show(&mut store, "k", 2);
        assert!(!store.flushes.is_waiting(waiting));

        let later = store.flushes.begin(Mono(0));
        assert_eq!(store.end_flush(later), ["k"]);
    }
}
