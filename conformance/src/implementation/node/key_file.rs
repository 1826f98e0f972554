//! Key files for node processes (chapter 15).

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use tempfile::{NamedTempFile, TempPath};

use crate::oracle::Keyring;
use crate::oracle::sealed::key_line;

/// A temporary key file, which is deleted when its last clone is dropped.
///
/// Test cases do not handle I/O errors. The launcher and the runner check [`KeyFile::problem`]
/// instead, so that a failure is reported as an error of the suite and never blamed on the node.
#[derive(Debug, Clone)]
pub struct KeyFile(Arc<KeyFileState>);

#[derive(Debug)]
struct KeyFileState {
    path: Option<TempPath>,
    problem: OnceLock<String>,
}

impl KeyFile {
    /// Creates a file with the suite's own keys that have these numbers.
    pub fn new(keys: &[u8]) -> Self {
        Self::with_text(&keys.iter().copied().map(key_line).collect::<String>())
    }

    /// Creates a file with this text.
    pub fn with_text(text: &str) -> Self {
        let (path, problem) = match NamedTempFile::new() {
            Ok(file) => (Some(file.into_temp_path()), OnceLock::new()),
            Err(error) => (None, describe(&error).into()),
        };
        let file = Self(Arc::new(KeyFileState { path, problem }));
        file.write(text);
        file
    }

    /// Replaces the file's text.
    pub fn write(&self, text: &str) {
        if let Err(error) = std::fs::write(self.path(), text) {
            self.0.problem.get_or_init(|| describe(&error));
        }
    }

    /// Sets the file's modification time, as restoring a backup does.
    pub(crate) fn set_modified(&self, time: SystemTime) {
        let file = std::fs::File::options().write(true).open(self.path());
        if let Err(error) = file.and_then(|file| file.set_modified(time)) {
            self.0.problem.get_or_init(|| describe(&error));
        }
    }

    /// Returns why the file could not be created or written, and what to do.
    pub fn problem(&self) -> Option<String> {
        self.0.problem.get().cloned()
    }

    /// Deletes the file while its nodes are still running.
    pub fn delete(&self) {
        // A file that is already missing is what the caller wants.
        let _ = std::fs::remove_file(self.path());
    }

    /// Returns the file's path, which is empty if the file could not be created.
    pub fn path(&self) -> &Path {
        self.0.path.as_deref().unwrap_or(Path::new(""))
    }

    /// Returns the keys in the file, or `None` if the file is missing or invalid.
    pub fn keyring(&self) -> Option<Keyring> {
        Keyring::read(&std::fs::read_to_string(self.path()).ok()?)
    }
}

fn describe(error: &std::io::Error) -> String {
    let variable = if cfg!(windows) { "TMP" } else { "TMPDIR" };
    format!(
        "cannot write a key file in {}: {}; set {variable} to a writable directory",
        std::env::temp_dir().display(),
        error.kind()
    )
}
