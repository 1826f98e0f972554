//! Temporary directories that do not outlive the suite, even if a signal ends it.
//!
//! A signal drops no values. The paths of these directories therefore share a prefix that is unique
//! to this process, by which the signal handler and the watchdog find them.

use std::io;
use std::sync::{LazyLock, Mutex};

use tempfile::TempDir;

use crate::lock;

/// The start of each directory's name.
static PREFIX: LazyLock<String> =
    LazyLock::new(|| format!("mumbai-conformance-{:016x}-", rand::random::<u64>()));

static CREATING: Mutex<()> = Mutex::new(());

/// Creates a directory, which is deleted when the result is dropped.
pub fn directory() -> io::Result<TempDir> {
    let _turn = lock(&CREATING);
    TempDir::with_prefix(&*PREFIX)
}

/// Returns the start of each directory's absolute path.
#[cfg(unix)]
pub(super) fn path_prefix() -> std::path::PathBuf {
    let prefix = std::env::temp_dir().join(&*PREFIX);
    std::path::absolute(&prefix).unwrap_or(prefix)
}

/// Deletes all directories. No thread can create another directory until the result is dropped.
#[cfg(unix)]
pub(super) fn delete_all() -> std::sync::MutexGuard<'static, ()> {
    let turn = lock(&CREATING);
    for entry in std::fs::read_dir(std::env::temp_dir()).into_iter().flatten().flatten() {
        if entry.file_name().as_encoded_bytes().starts_with(PREFIX.as_bytes()) {
            // The watchdog tries again after the suite has exited.
            let _ = std::fs::remove_dir_all(entry.path());
        }
    }
    turn
}
