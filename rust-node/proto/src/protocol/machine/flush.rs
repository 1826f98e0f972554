//! Flushes. One that is overdue runs the rounds of `shutdown.rs`.

use core::ops::RangeInclusive;

use super::Machine;
use crate::prelude::*;
use crate::protocol::key_cache::Path;
use crate::protocol::lifecycle::Shutdown;
use crate::protocol::store::paths_below;
use crate::protocol::{FlushId, Now};

impl Machine {
    /// Begins to wait until a peer holds each earlier write of this node, or a later entry for its
    /// key. Keep running the node until it [is flushed](Self::is_flushed) or your time is up, and
    /// then call [`end_flush`](Self::end_flush).
    pub fn begin_flush(&mut self, now: Now) -> FlushId {
        self.begin_flush_below(now, paths_below(""))
    }

    /// Like [`begin_flush`](Self::begin_flush), but waits only for the write of one key.
    #[doc(hidden)]
    pub fn begin_flush_of(&mut self, now: Now, key: &str) -> FlushId {
        let path = self.store.path(key);
        self.begin_flush_below(now, path..=path)
    }

    fn begin_flush_below(&mut self, now: Now, paths: RangeInclusive<Path>) -> FlushId {
        self.step(now, |machine| {
            machine.review_witnesses();
            let store = &machine.store;
            let unconfirmed = store.unconfirmed.range(paths).filter_map(|(path, _)| store.at(path));
            let own = unconfirmed.filter(|entry| entry.source_node == machine.config.node_id);
            let own = own.cloned().collect();

            // Peers usually relay a new entry back at once, so most flushes need no round.
            let overdue = machine.now.mono + machine.config.parameters.tick_interval();
            machine.store.flushes.begin(own, overdue)
        })
    }

    /// Returns whether a flush has nothing left to wait for.
    pub fn is_flushed(&self, flush: FlushId) -> bool {
        !self.store.flushes.is_waiting(flush)
    }

    /// Ends a flush, and returns the sorted keys that no peer has confirmed.
    pub fn end_flush(&mut self, flush: FlushId) -> Vec<String> {
        self.store.flushes.end(flush)
    }

    /// Keeps rounds going for as long as a running node has an overdue flush.
    pub(super) fn update_flush_rounds(&mut self) {
        let is_overdue = self.store.flushes.overdue().is_some_and(|time| time <= self.now.mono);
        if !is_overdue || !matches!(self.shutdown, Shutdown::Running) {
            self.flush_rounds = None;
        } else if self.flush_rounds.is_none() {
            self.flush_rounds = Some(self.new_handoff());
        }
    }
}
