//! Saves a running node's snapshots when they are due.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::error::StateError;
use super::file::StateFile;
use super::journal::Journal;
use super::journal_queue::JournalQueue;
use crate::protocol::{Machine, Snapshot};

/// The bytes per millisecond that snapshots may cost beyond the journal's. A store of up to 100 kB
/// is therefore saved every second.
///
/// This paces failed snapshots too, by the bytes that they wrote. Each of them fills a tight disk
/// for a moment, in which an append would fail.
const SNAPSHOT_BYTES_PER_MILLI: u64 = 100;

/// The state of a running node, on its way to the file.
pub(crate) struct Save {
    snapshot: Snapshot,
    stage: Stage,
}

impl Save {
    pub(crate) fn of(machine: &Machine) -> Self {
        Self { snapshot: machine.snapshot(), stage: Stage::of(machine) }
    }
}

/// What decides whether a node's state may be saved, and needs to be.
#[derive(Clone, Copy)]
pub(crate) struct Stage {
    revision: u64,
    pub(crate) is_loaded: bool,
}

impl Stage {
    pub(crate) fn of(machine: &Machine) -> Self {
        Self { revision: machine.revision(), is_loaded: machine.is_loaded() }
    }
}

/// Decides when a snapshot replaces the journal.
pub(crate) struct Saver {
    file: StateFile,
    journal: Arc<Journal>,
    /// `None` until a save has succeeded, and after one has failed.
    saved: Option<Saved>,
    /// No snapshot is due before this time.
    retry_at: Instant,
    /// Whether the file is still damaged. Only a node that is ready may replace it, or a later
    /// run would be ready with an incomplete store.
    awaits_sync: bool,
}

/// The snapshot in the file.
#[derive(Clone, Copy)]
struct Saved {
    revision: u64,
    bytes: u64,
    time: Instant,
}

impl Saver {
    /// Saves the state of a node that is starting. Fails only if the directory is unusable.
    pub(crate) fn start(
        file: StateFile,
        journal: Journal,
        machine: &mut Machine,
        was_damaged: bool,
    ) -> Result<Self, StateError> {
        // This starts the machine's list for the journal.
        machine.take_stored();
        let journal = Arc::new(journal);
        let mut saver =
            Self { file, journal, saved: None, retry_at: Instant::now(), awaits_sync: was_damaged };

        if !was_damaged && let Err(error) = saver.save(|| Some(Save::of(machine))) {
            if !saver.file.survives(&error) {
                return Err(error);
            }
            tracing::warn!("{error}; starting anyway and retrying");
        }
        Ok(saver)
    }

    pub(crate) fn journal(&self) -> Arc<Journal> {
        Arc::clone(&self.journal)
    }

    pub(crate) fn queue(&self) -> Arc<JournalQueue> {
        self.journal.queue()
    }

    /// Saves the state that `take` returns, if a snapshot is due.
    pub(crate) fn save_if_due(
        &mut self,
        stage: Stage,
        take: impl FnOnce() -> Option<Save>,
    ) -> Result<(), StateError> {
        let result = if !self.may_save(stage) {
            self.journal.failure().map_or(Ok(()), Err)
        } else if self.is_due(stage) {
            self.save(take)
        } else {
            Ok(())
        };
        result.inspect_err(|_| self.journal.backlog().on_failed_save())
    }

    /// Records that the node is ready.
    pub(crate) fn touch(&self) {
        self.file.touch();
    }

    fn may_save(&self, stage: Stage) -> bool {
        !self.awaits_sync || stage.is_loaded
    }

    fn is_due(&self, stage: Stage) -> bool {
        let is_intact = self.file.exists() && self.journal.failure().is_none();
        let Some(Saved { revision, bytes, time }) = self.saved.filter(|_| is_intact) else {
            return Instant::now() >= self.retry_at;
        };

        let unearned = bytes.saturating_sub(self.journal.growth());
        time.elapsed() >= pause_for(unearned) && revision != stage.revision
    }

    /// Saves even an unchanged state, because the file may have been removed since the last check.
    pub(crate) fn save_last(&mut self, save: Save) -> Result<(), StateError> {
        if save.stage.is_loaded {
            self.file.touch();
        }

        let result = if self.may_save(save.stage) {
            self.save_last_snapshot(save)
        } else if self.is_complete() {
            Ok(())
        } else {
            let removed = || self.file.access(io::ErrorKind::NotFound.into());
            Err(self.journal.failure().unwrap_or_else(removed))
        };
        result.inspect_err(|why| tracing::error!("{why}; the latest changes were not saved"))
    }

    fn save_last_snapshot(&mut self, save: Save) -> Result<(), StateError> {
        match self.save(|| Some(save)) {
            Ok(()) => self.journal.remove_files(|_| true),
            Err(why) if self.is_complete() => {
                tracing::warn!("{}; the journal has the latest changes", why.cause());
            }
            Err(why) => return Err(why),
        }
        Ok(())
    }

    /// Whether the next start would restore every entry.
    fn is_complete(&self) -> bool {
        self.file.exists() && self.journal.is_complete()
    }

    /// Saves the state that `take` returns, unless the node has stopped meanwhile.
    fn save(&mut self, take: impl FnOnce() -> Option<Save>) -> Result<(), StateError> {
        self.saved = None;
        let began = Instant::now();
        let sequel = self.journal.begin_snapshot();
        let Some(Save { snapshot, stage }) = take() else { return Ok(()) };
        let time = Instant::now();

        // The journal can have lines from before the snapshot. Replaying only some of those would
        // undo a part of the snapshot.
        self.journal.drain_and_sync().map_err(|why| self.file.access(why))?;
        let written = self.journal.during_snapshot(|| self.file.write(&snapshot, sequel));
        let bytes = written.map_err(|failed| {
            self.retry_at = Instant::now() + pause_for(failed.bytes);
            failed.why
        })?;

        self.journal.on_saved(sequel);
        self.journal.backlog().on_snapshot(began);
        self.saved = Some(Saved { revision: stage.revision, bytes, time });
        self.awaits_sync = false;
        Ok(())
    }
}

/// The time in which a node earns a snapshot of this size.
fn pause_for(bytes: u64) -> Duration {
    Duration::from_millis(bytes / SNAPSHOT_BYTES_PER_MILLI)
}
