//! The entries on their way from the node's task to the journal.
//!
//! The task must never touch the disk, because a stalled disk would keep it from answering probes.
//! So it only adds entries here, and one thread does nothing but append them. Nobody holds this
//! queue's lock during a file operation.

use std::mem;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Instant;

use tokio::sync::Notify;

use super::backlog::Backlog;
use super::brief_wait::{BRIEF, BriefWaits};
use crate::wire::Entry;

/// As many as a full store has by default. Beyond that, a snapshot is cheaper than the queue.
const MAX_QUEUED_ENTRIES: usize = 65_536;

#[derive(Debug, Default)]
pub(crate) struct JournalQueue {
    state: Mutex<State>,
    /// Wakes the appending thread.
    filled: Condvar,
    /// Wakes the task.
    appended: Notify,
    pub(crate) backlog: Arc<Backlog>,
}

#[derive(Debug, Default)]
struct State {
    batch: Batch,
    progress: Progress,
    /// Whether the appending thread sleeps. Waking it costs a system call even if it does not.
    is_asleep: bool,
    brief_waits: BriefWaits,
    is_closed: bool,
}

/// The entries for one append.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) entries: Vec<Arc<Entry>>,
    /// Whether further entries were dropped, so that the journal is incomplete.
    pub(super) has_overflowed: bool,
}

/// How far the appends are.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Progress {
    /// How many entries have entered the queue.
    pub(crate) added: u64,
    /// How many of those have been appended, or have failed to be.
    pub(crate) handled: u64,
    /// When the current append began.
    pub(crate) busy_since: Option<Instant>,
}

/// The side of the task.
impl JournalQueue {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets other threads run until a condition holds, but only for a [`BRIEF`] time.
    fn linger(&self, is_over: impl Fn(&State) -> bool) {
        let begin = Instant::now();
        let mut state = self.lock();
        if !state.brief_waits.are_worthwhile(begin) {
            return;
        }

        while !is_over(&state) && begin.elapsed() < BRIEF {
            drop(state);
            thread::yield_now();
            state = self.lock();
        }
        state.brief_waits.on_yielded(begin, Instant::now());
    }

    /// Waits briefly for the queued entries, if the appending thread is awake and is not held up.
    pub(crate) fn linger_for_append(&self) {
        self.linger(|State { progress, is_asleep, .. }| {
            let is_slow = progress.busy_since.is_some_and(|time| time.elapsed() >= BRIEF);
            progress.handled == progress.added || *is_asleep || is_slow
        });
    }

    /// Adds entries, unless the queue is full. They can stay there until [`wake`](Self::wake).
    pub(crate) fn add(&self, entries: Vec<Arc<Entry>>) -> Progress {
        let mut state = self.lock();
        if state.batch.entries.len() >= MAX_QUEUED_ENTRIES {
            state.batch.has_overflowed = true;
        } else {
            state.progress.added += entries.len() as u64;
            state.batch.entries.extend(entries);
        }

        self.backlog.on_stored();
        state.progress
    }

    /// Has the queued entries appended.
    pub(crate) fn wake(&self) {
        let mut state = self.lock();
        if state.is_asleep && !state.batch.entries.is_empty() {
            state.is_asleep = false;
            drop(state);
            self.filled.notify_one();
        }
    }

    pub(crate) fn progress(&self) -> Progress {
        self.lock().progress
    }

    /// Waits until an append has ended, which may have been before this call.
    pub(crate) async fn appended(&self) {
        self.appended.notified().await;
    }

    /// Lets the appending thread exit.
    pub(crate) fn close(&self) {
        self.lock().is_closed = true;
        self.filled.notify_one();
    }
}

/// The side of the journal.
impl JournalQueue {
    /// Blocks until there are entries. Returns false once the queue is closed.
    pub(super) fn wait_for_entries(&self) -> bool {
        let begin = Instant::now();
        self.linger(|state| !state.batch.entries.is_empty());

        let mut state = self.lock();
        while state.batch.entries.is_empty() && !state.is_closed {
            state.is_asleep = true;
            state = self.filled.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        state.is_asleep = false;
        state.brief_waits.on_entries(begin.elapsed());

        // The append counts from now, because a thread that the disk has stalled may hold the file.
        state.progress.busy_since.get_or_insert_with(Instant::now);
        !state.is_closed
    }

    /// Passes the queued entries to `append`. Only one thread at a time may call this.
    pub(super) fn drain(&self, append: impl FnOnce(Batch)) {
        let mut state = self.lock();
        let batch = mem::take(&mut state.batch);
        let added = state.progress.added;
        state.progress.busy_since.get_or_insert_with(Instant::now);
        drop(state);

        if !batch.entries.is_empty() {
            append(batch);
        }

        let mut state = self.lock();
        state.progress.handled = added;
        state.progress.busy_since = None;
        drop(state);
        self.appended.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_drops_entries_and_tells_the_next_append() {
        let entry = Entry::read_text(r#""k""#, r#"{"sourceNode":"a","timestamp":1}"#).unwrap();
        let entry = Arc::new(entry);
        let entries = |count| vec![Arc::clone(&entry); count];
        let queue = JournalQueue::default();
        let drain = || {
            let mut outcome = None;
            queue.drain(|batch| outcome = Some((batch.entries.len(), batch.has_overflowed)));
            outcome
        };

        queue.add(entries(MAX_QUEUED_ENTRIES));
        queue.add(entries(1));
        assert_eq!(drain(), Some((MAX_QUEUED_ENTRIES, true)));

        queue.add(entries(1));
        assert_eq!(drain(), Some((1, false)));
    }
}
