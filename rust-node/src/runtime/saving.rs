//! The threads of a state directory.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use tokio::sync::mpsc;

use super::calls::Call;
use super::gate::Gate;
use super::rate_limit::Interval;
use super::task::{Reports, Saving};
use super::workers::Worker;
use crate::state::{Journal, Save, Saver, Stage, StateError};

/// The time between two checks whether a snapshot is due.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between two syncs of the journal. It leaves a sync time to finish within a second.
const SYNC_INTERVAL: Duration = Duration::from_millis(500);

/// Starts the threads that append to the journal, sync it, and save snapshots.
pub(super) fn spawn(
    saver: Saver,
    directory: &Path,
    reports: &Arc<Reports>,
    calls: &mpsc::Sender<Call>,
    running: Arc<mpsc::Receiver<()>>,
) -> io::Result<Saving> {
    // If a later thread is refused, dropping the gate ends the first.
    let gate = Gate::new(saver.queue(), directory.to_owned());
    let appended = saver.journal();
    reports.workers.try_spawn(calls, move |_| appended.keep_appending())?;

    let synced = saver.journal();
    reports.workers.try_spawn(calls, move |worker| keep_synced(&synced, worker))?;

    let (last_state, last) = channel();
    let shared = Arc::clone(reports);
    reports.workers.try_spawn(calls, move |worker| {
        if let Some(saved) = keep_saved(saver, worker, &last) {
            shared.last_save.get_or_init(|| saved.map_err(Arc::new));
        }
        // `stopped` must wait for the directory's lock even if the runtime has shut down.
        drop(running);
    })?;
    Ok(Saving { gate, last_state })
}

/// Saves snapshots, and blocks until the node stops. A node that stops cleanly sends its final
/// state through `last`. Returns the result of saving that state, or `None` if there was none.
fn keep_saved(
    mut saver: Saver,
    worker: &Worker,
    last: &Receiver<Save>,
) -> Option<Result<(), StateError>> {
    let mut warnings = Interval::new(60);
    let mut touches = Interval::new(60);

    loop {
        match last.recv_timeout(CHECK_INTERVAL) {
            Ok(save) => return Some(saver.save_last(save)),
            Err(RecvTimeoutError::Disconnected) => return None,
            Err(RecvTimeoutError::Timeout) => {}
        }

        saver.journal().check_file();
        let Some(stage) = worker.call(|machine, _| Stage::of(machine)) else { continue };
        if stage.is_loaded && touches.begin() {
            saver.touch();
        }

        let saved = saver.save_if_due(stage, || worker.call(|machine, _| Save::of(machine)));
        if let Err(why) = saved
            && warnings.begin()
        {
            tracing::warn!("{why}; retrying");
        }
    }
}

/// Syncs the journal until the node stops. This has its own thread, so that it waits neither for a
/// large snapshot nor for a runtime that the application blocks.
fn keep_synced(journal: &Journal, worker: &Worker) {
    while worker.sleep(SYNC_INTERVAL) {
        journal.sync_backlog();
    }
    journal.sync_backlog();
}
