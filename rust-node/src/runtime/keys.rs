//! The thread that reloads a node's key file.

use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::workers::Worker;
use crate::key_file::KeyFile;

/// The time between two reads.
const INTERVAL: Duration = Duration::from_secs(1);
/// The minimum time between two warnings about the same error.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The path of the key file that a node follows, if it follows one.
#[derive(Debug, Default)]
pub(super) struct Followed(Mutex<Option<PathBuf>>);

impl Followed {
    /// Returns the previous path.
    pub(super) fn replace(&self, path: PathBuf) -> Option<PathBuf> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).replace(path)
    }

    fn get(&self) -> Option<PathBuf> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Replaces the keys of a node when the file changes, until the node stops. Blocks.
pub(super) fn follow(followed: &Followed, worker: &Worker) {
    let mut file = KeyFile::new(PathBuf::new());
    let mut warned: Option<(String, Instant)> = None;
    while let Some(path) = followed.get() {
        if path != file.path {
            file = KeyFile::new(path);
        }

        match worker.abandonable(|| file.check()) {
            Ok(None) => {}
            Ok(Some(keyring)) => {
                tracing::info!(file = %file.path.display(), keys = ?keyring, "loaded encryption keys");
                // A node with a key file has keys, so this cannot fail.
                worker.call(|machine, _| drop(machine.replace_keys(keyring)));
            }
            Err(why) => {
                let why = why.to_string();
                let is_new = |(text, at): &(String, Instant)| {
                    *text != why || at.elapsed() >= WARNING_INTERVAL
                };
                if warned.as_ref().is_none_or(is_new) {
                    tracing::warn!("{why}; keeping the current keys");
                    warned = Some((why, Instant::now()));
                }
            }
        }

        if !worker.sleep(INTERVAL) {
            return;
        }
    }
}
