//! Key files for node processes (chapter 15).

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::SystemTime;

use tempfile::{NamedTempFile, TempDir};

use crate::implementation::command::scratch;
use crate::journal;
use crate::lock;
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
    /// Holds nothing but the file and its links.
    directory: Option<TempDir>,
    path: PathBuf,
    replacement: Replacement,
    problem: OnceLock<String>,
    /// The keys of each valid text so far.
    keyrings: Mutex<Vec<Keyring>>,
}

/// How a tool gives a file a new text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Replacement {
    /// As a shell's redirection does.
    InPlace,
    /// As editors and configuration tools do.
    Rename,
    /// As Kubernetes does for a secret. A system without symbolic links gets a rename instead.
    SwappedLink,
}

impl std::fmt::Display for Replacement {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::InPlace => "rewriting the key file",
            Self::Rename => "renaming another file to the key file",
            Self::SwappedLink => "swapping a symbolic link in the key file's path",
        })
    }
}

const NAME: &str = "keys";

impl KeyFile {
    /// Creates a file with the suite's own keys that have these numbers.
    pub fn new(keys: &[u8]) -> Self {
        Self::replaced_by(Replacement::InPlace, keys)
    }

    /// Works like [`Self::new`], and sets how [`Self::write`] replaces the text.
    pub(crate) fn replaced_by(replacement: Replacement, keys: &[u8]) -> Self {
        Self::create(replacement, &keys.iter().copied().map(key_line).collect::<String>())
    }

    /// Creates a file with this text.
    pub fn with_text(text: &str) -> Self {
        Self::create(Replacement::InPlace, text)
    }

    fn create(replacement: Replacement, text: &str) -> Self {
        let (directory, problem) = match scratch::directory() {
            Ok(directory) => (Some(directory), OnceLock::new()),
            Err(error) => (None, describe(&error).into()),
        };
        let path = directory.as_ref().map_or_default(|directory| directory.path().join(NAME));
        let keyrings = Mutex::default();
        let file = Self(Arc::new(KeyFileState { directory, path, replacement, problem, keyrings }));
        file.write(text);
        file
    }

    /// Replaces the file's text.
    pub fn write(&self, text: &str) {
        let Some(directory) = self.0.directory.as_ref().map(TempDir::path) else { return };
        lock(&self.0.keyrings).extend(Keyring::read(text));
        let result = match self.0.replacement {
            Replacement::InPlace if self.path().exists() => std::fs::write(self.path(), text),
            #[cfg(unix)]
            Replacement::SwappedLink => swap_link(directory, text),
            _ => rename_into(directory, text),
        };
        if let Err(error) = result {
            self.0.problem.get_or_init(|| describe(&error));
        }
    }

    /// Returns how [`Self::write`] replaces the text.
    pub(crate) fn replacement(&self) -> Replacement {
        self.0.replacement
    }

    /// Sets the file's modification time, as restoring a backup does.
    pub(crate) fn set_modified(&self, time: SystemTime) {
        let age = time.elapsed().unwrap_or_default().as_secs();
        journal::note(|| format!("the key file gets a modification time of {age} s ago"));
        let file = std::fs::File::options().write(true).open(self.path());
        if let Err(error) = file.and_then(|file| file.set_modified(time)) {
            self.0.problem.get_or_init(|| describe(&error));
        }
    }

    /// Gives the file the mode that secrets in containers often have.
    pub(crate) fn make_readable_by_all(&self) {
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt;

            let mode = std::fs::Permissions::from_mode(0o644);
            if let Err(error) = std::fs::set_permissions(self.path(), mode) {
                self.0.problem.get_or_init(|| describe(&error));
            }
        }
    }

    /// Returns why the file could not be created or written, and what to do.
    pub fn problem(&self) -> Option<String> {
        self.0.problem.get().cloned()
    }

    /// Deletes the file while its nodes are still running.
    pub fn delete(&self) {
        journal::note(|| "the key file is deleted".to_owned());
        // A file that is already missing is what the caller wants.
        let _ = std::fs::remove_file(self.path());
    }

    /// Returns the file's path, which is empty if the file could not be created.
    pub fn path(&self) -> &Path {
        &self.0.path
    }

    /// Returns the keys of each valid text that the file has had. A node may still use any of them.
    pub(super) fn keyrings_so_far(&self) -> Vec<Keyring> {
        lock(&self.0.keyrings).clone()
    }

    /// Returns the keys in the file, or `None` if the file is missing or invalid.
    pub fn keyring(&self) -> Option<Keyring> {
        Keyring::read(&std::fs::read_to_string(self.path()).ok()?)
    }
}

/// Creates a file that only its owner can read, and moves it to the key file's place.
fn rename_into(directory: &Path, text: &str) -> io::Result<()> {
    let mut file = NamedTempFile::new_in(directory)?;
    file.write_all(text.as_bytes())?;
    file.persist(directory.join(NAME)).map(drop).map_err(|error| error.error)
}

/// The key file is a link to `..data/keys`, and `..data` is a link to the current version.
#[cfg(unix)]
fn swap_link(directory: &Path, text: &str) -> io::Result<()> {
    use std::os::unix::fs::symlink;

    let current = directory.join("..data");
    let next = directory.join("..data_tmp");
    let previous = std::fs::read_link(&current);

    let version = format!("..{:016x}", rand::random::<u64>());
    std::fs::create_dir(directory.join(&version))?;
    rename_into(&directory.join(&version), text)?;

    symlink(version, &next)?;
    std::fs::rename(next, current)?;
    match previous {
        Ok(previous) => std::fs::remove_dir_all(directory.join(previous)),
        Err(_) => symlink(Path::new("..data").join(NAME), directory.join(NAME)),
    }
}

fn describe(error: &io::Error) -> String {
    let variable = if cfg!(windows) { "TMP" } else { "TMPDIR" };
    format!(
        "cannot write a key file in {}: {}; set {variable} to a writable directory",
        std::env::temp_dir().display(),
        error.kind()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_way_of_replacing_gives_the_same_path_the_new_keys() {
        for replacement in [Replacement::InPlace, Replacement::Rename, Replacement::SwappedLink] {
            let file = KeyFile::replaced_by(replacement, &[0]);
            for count in [2, 3] {
                file.write(&(0..count).map(key_line).collect::<String>());
                assert_eq!(file.keyring().unwrap().keys.len(), usize::from(count));
            }
            assert_eq!(file.problem(), None);
        }
    }
}
