//! Flushes. One that is overdue runs the rounds of `shutdown.rs`.

use alloc::sync::Arc;

use super::Machine;
use crate::prelude::*;
use crate::protocol::lifecycle::Shutdown;
use crate::protocol::store::Store;
use crate::protocol::time::Mono;
use crate::protocol::{FlushId, Now};

impl Machine {
    /// Begins to wait until a peer holds each earlier write of this node, or a later entry for its
    /// key. Keep running the node until it [is flushed](Self::is_flushed) or your time is up, and
    /// then call [`end_flush`](Self::end_flush).
    pub fn begin_flush(&mut self, now: Now) -> FlushId {
        self.begin_flush_with(now, |store, overdue| store.flushes.begin(overdue))
    }

    /// Like [`begin_flush`](Self::begin_flush), but waits only for the write of one key.
    #[doc(hidden)]
    pub fn begin_flush_of(&mut self, now: Now, key: &str) -> FlushId {
        self.begin_flush_with(now, |store, overdue| {
            let path = store.path(key);
            let unconfirmed = store.at(&path).filter(|_| store.unconfirmed.contains_key(&path));
            let unconfirmed = unconfirmed.map(|entry| (path, Arc::clone(entry)));
            store.flushes.begin_for(unconfirmed, overdue)
        })
    }

    fn begin_flush_with(
        &mut self,
        now: Now,
        begin: impl FnOnce(&mut Store, Mono) -> FlushId,
    ) -> FlushId {
        self.step(now, |machine| {
            machine.review_witnesses();
            // Peers usually relay a new entry back at once, so most flushes need no round.
            let overdue = machine.now.mono + machine.config.parameters.tick_interval();
            begin(&mut machine.store, overdue)
        })
    }

    /// Returns whether a flush has nothing left to wait for.
    pub fn is_flushed(&self, flush: FlushId) -> bool {
        !self.store.flushes.is_waiting(flush)
    }

    /// Ends a flush, and returns the sorted keys that no peer has confirmed.
    pub fn end_flush(&mut self, flush: FlushId) -> Vec<String> {
        self.store.end_flush(flush)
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
