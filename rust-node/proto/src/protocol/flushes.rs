//! Waits for peers to show this node's writes, while the node keeps running.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;

use super::time::Mono;
use crate::prelude::*;
use crate::wire::Entry;

/// Names a flush that [`Machine::begin_flush`](super::Machine::begin_flush) has begun.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FlushId(u64);

/// The writes that one caller waits for.
#[derive(Debug)]
struct Flush {
    /// The entries that no peer has shown yet, by key.
    awaited: BTreeMap<String, Arc<Entry>>,
    /// From then on, the node repeats them in rounds.
    overdue: Mono,
}

/// The flushes that are still waiting.
#[derive(Debug, Default)]
pub(super) struct Flushes {
    /// The oldest is first.
    waiting: BTreeMap<FlushId, Flush>,
    issued_ids: u64,
}

impl Flushes {
    pub(super) fn begin(&mut self, entries: Vec<Arc<Entry>>, overdue: Mono) -> FlushId {
        self.issued_ids += 1;
        let id = FlushId(self.issued_ids);
        if !entries.is_empty() {
            let awaited = entries.into_iter().map(|entry| (entry.key.clone(), entry)).collect();
            self.waiting.insert(id, Flush { awaited, overdue });
        }
        id
    }

    pub(super) fn is_waiting(&self, id: FlushId) -> bool {
        self.waiting.contains_key(&id)
    }

    /// Stops waiting for a flush, and returns the sorted keys that no peer has shown.
    pub(super) fn end(&mut self, id: FlushId) -> Vec<String> {
        let flush = self.waiting.remove(&id);
        flush.map(|flush| flush.awaited.into_keys().collect()).unwrap_or_default()
    }

    /// Records that a peer holds an entry. It need not be the latest, or a steady writer would
    /// starve a flush.
    pub(super) fn on_shown(&mut self, entry: &Arc<Entry>) {
        self.waiting.retain(|_, flush| {
            if flush.awaited.get(&entry.key).is_some_and(|awaited| !awaited.beats(entry)) {
                flush.awaited.remove(&entry.key);
            }
            !flush.awaited.is_empty()
        });
    }

    /// When the first flush needs rounds.
    pub(super) fn overdue(&self) -> Option<Mono> {
        self.waiting.values().next().map(|flush| flush.overdue)
    }
}
