//! How far a state directory has fallen behind its node.
//!
//! An entry is *unsaved* from the moment that it is stored until a synced journal or a snapshot has
//! it. Nothing here touches the disk, so the answers arrive even while the disk hangs.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Twice the time within which a healthy disk saves an entry.
const SLOW_AGE: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct Backlog(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    unsaved: Option<Unsaved>,
    /// When the first save failed that no snapshot has made up for.
    failing_since: Option<Instant>,
    failed_saves: u64,
}

/// The times between which the unsaved entries were stored.
#[derive(Debug, Clone, Copy)]
struct Unsaved {
    oldest: Instant,
    newest: Instant,
}

impl Backlog {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records entries that have just entered the journal's queue, or were dropped from it.
    pub(super) fn on_stored(&self) {
        let mut state = self.lock();
        let newest = Instant::now();
        let oldest = state.unsaved.map_or(newest, |unsaved| unsaved.oldest);
        state.unsaved = Some(Unsaved { oldest, newest });
    }

    /// Records that the disk has every entry that was stored before `began`.
    pub(super) fn on_synced(&self, began: Instant) {
        let mut state = self.lock();
        state.unsaved.take_if(|unsaved| unsaved.newest < began);
        if let Some(unsaved) = &mut state.unsaved {
            unsaved.oldest = unsaved.oldest.max(began);
        }
    }

    /// Records that a snapshot, which was taken after `began`, is saved.
    pub(super) fn on_snapshot(&self, began: Instant) {
        self.on_synced(began);
        self.lock().failing_since = None;
    }

    pub(super) fn on_failed_save(&self) {
        let mut state = self.lock();
        state.failed_saves += 1;
        state.failing_since.get_or_insert_with(Instant::now);
    }

    pub(crate) fn failed_saves(&self) -> u64 {
        self.lock().failed_saves
    }

    pub(super) fn is_empty(&self) -> bool {
        self.lock().unsaved.is_none()
    }

    /// Whether an entry has been unsaved for so long that the operator must know.
    pub(crate) fn is_slow(&self) -> bool {
        self.lock().unsaved.is_some_and(|unsaved| unsaved.oldest.elapsed() >= SLOW_AGE)
    }

    /// The age of the oldest unsaved entry. A failed snapshot counts as unsaved too, because the
    /// journal grows without a limit until a snapshot succeeds.
    pub(crate) fn unsaved_age(&self) -> Duration {
        let state = self.lock();
        let oldest = state.unsaved.map(|unsaved| unsaved.oldest);
        oldest.into_iter().chain(state.failing_since).min().map_or_default(|time| time.elapsed())
    }
}
