//! The threads that save a running node's snapshots, and sync its journal.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use super::error::StateError;
use super::file::StateFile;
use super::journal::{Journal, Sequel};
use crate::protocol::{Machine, Snapshot};
use crate::runtime::{Interval, Worker};

/// The time between two checks whether a snapshot is due.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between two syncs of the journal. It leaves a sync time to finish within a second.
const SYNC_INTERVAL: Duration = Duration::from_millis(500);
/// The bytes per millisecond that snapshots may cost beyond the journal's. A store of up to 100 kB
/// is therefore saved every second.
const ALLOWANCE: u128 = 100;

/// The state of a running node, on its way to the file.
pub(crate) struct Save {
    snapshot: Snapshot,
    sequel: Sequel,
    revision: u64,
    is_synchronized: bool,
    is_loaded: bool,
}

impl Save {
    pub(crate) fn of(machine: &Machine, journal: &Journal) -> Self {
        Self {
            snapshot: machine.snapshot(),
            sequel: journal.switch(),
            revision: machine.revision(),
            is_synchronized: machine.is_synchronized(),
            is_loaded: machine.is_loaded(),
        }
    }
}

/// Decides when a snapshot replaces the journal.
pub(crate) struct Saver {
    file: StateFile,
    journal: Arc<Journal>,
    /// `None` until a save has succeeded, and after one has failed.
    saved: Option<Saved>,
    /// Whether the file is still damaged. Only a node that has synced may replace it, or a later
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
        let mut saver = Self { file, journal, saved: None, awaits_sync: was_damaged };

        if !was_damaged && let Err(error) = saver.save(Save::of(machine, &saver.journal)) {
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

    /// Saves snapshots, and blocks until the node stops. A node that stops cleanly sends its final
    /// state through `last`. Returns the result of saving that state, or `None` if there was none.
    pub(crate) fn follow(
        mut self,
        worker: &Worker,
        last: &Receiver<Save>,
        failures: &AtomicU64,
    ) -> Option<Result<(), StateError>> {
        let mut warnings = Interval::new(60);
        let mut touches = Interval::new(60);

        loop {
            match last.recv_timeout(CHECK_INTERVAL) {
                Ok(save) => return Some(self.save_last(save)),
                Err(RecvTimeoutError::Disconnected) => return None,
                Err(RecvTimeoutError::Timeout) => {}
            }

            self.journal.check_file();
            let is_loaded = worker.call(|machine, _| machine.is_loaded()) == Some(true);
            if is_loaded && touches.begin() {
                self.file.touch();
            }

            if let Err(why) = self.save_if_due(worker) {
                failures.fetch_add(1, Ordering::Relaxed);
                if warnings.begin() {
                    tracing::warn!("{why}; retrying");
                }
            }
        }
    }

    fn save_if_due(&mut self, worker: &Worker) -> Result<(), StateError> {
        let is_intact = self.file.exists() && self.journal.failure().is_none();
        let intact = if is_intact { self.saved } else { None };
        if let Some(Saved { bytes, time, .. }) = intact {
            let earned = u128::from(self.journal.bytes()) + time.elapsed().as_millis() * ALLOWANCE;
            if earned < u128::from(bytes) {
                return Ok(());
            }
        }

        let journal = self.journal();
        let awaits_sync = self.awaits_sync;
        let save = worker.call(move |machine, _| {
            let has_changed = intact.is_none_or(|saved| saved.revision != machine.revision());
            let may_save = !awaits_sync || machine.is_synchronized();
            (has_changed && may_save).then(|| Save::of(machine, &journal))
        });

        match save.flatten() {
            Some(save) => self.save(save),
            None if awaits_sync => self.journal.failure().map_or(Ok(()), Err),
            None => Ok(()),
        }
    }

    /// Saves even an unchanged state, because the file may have been removed since the last check.
    fn save_last(&mut self, save: Save) -> Result<(), StateError> {
        if save.is_loaded {
            self.file.touch();
        }

        let result = if self.awaits_sync && !save.is_synchronized {
            save.sequel.failure.map_or(Ok(()), Err)
        } else {
            self.save(save).inspect(|()| self.journal.remove_files(|_| true))
        };
        result.inspect_err(|why| tracing::error!("{why}; the latest changes were not saved"))
    }

    fn save(&mut self, Save { snapshot, sequel, revision, .. }: Save) -> Result<(), StateError> {
        self.saved = None;
        let time = Instant::now();
        let bytes = self.file.write(&snapshot, &sequel)?;

        self.journal.on_saved(&sequel);
        self.saved = Some(Saved { revision, bytes, time });
        self.awaits_sync = false;
        Ok(())
    }
}

/// Syncs the journal until the node stops. This has its own thread, so that it waits neither for a
/// large snapshot nor for a runtime that the application blocks.
pub(crate) fn keep_synced(journal: &Journal, worker: &Worker) {
    while worker.sleep(SYNC_INTERVAL) {
        journal.sync();
    }
    journal.sync();
}
