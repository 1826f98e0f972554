//! The changes that a node makes in its state directory. `validate` substitutes a dry run.

use std::fmt::Debug;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use crate::atomic_file::Replacement;

/// Writes the text of a file.
pub(crate) type Contents<'a> = &'a dyn Fn(&mut dyn Write) -> io::Result<()>;

pub(crate) trait Disk: Debug + Sync {
    /// Chooses the words for a change.
    fn describe<'a>(&self, done: &'a str, planned: &'a str) -> &'a str;

    /// Creates a directory and its parents, unless they exist.
    fn create_directory(&self, path: &Path) -> io::Result<()>;

    /// Opens a lock file. Returns `None` if there is nothing to lock.
    fn open_lock(&self, path: &Path) -> io::Result<Option<File>>;

    /// Opens a lock file that cannot be written. Such a file can still be locked.
    fn open_lock_for_reading(&self, path: &Path) -> Option<File>;

    /// Renames a file within its directory.
    fn rename(&self, path: &Path, target: &Path) -> io::Result<()>;

    /// Replaces a file atomically.
    fn replace(&self, target: &Path, temporary: PathBuf, contents: Contents<'_>) -> io::Result<()>;
}

#[derive(Debug)]
pub(crate) struct RealDisk;

impl Disk for RealDisk {
    fn describe<'a>(&self, done: &'a str, _: &'a str) -> &'a str {
        done
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)
    }

    /// Neither creates nor truncates any file through a link.
    fn open_lock(&self, path: &Path) -> io::Result<Option<File>> {
        if path.is_symlink() {
            fs::remove_file(path)?;
        }
        match File::create_new(path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                File::options().write(true).open(path).map(Some)
            }
            created => created.map(Some),
        }
    }

    fn open_lock_for_reading(&self, path: &Path) -> Option<File> {
        File::open(path).ok()
    }

    fn rename(&self, path: &Path, target: &Path) -> io::Result<()> {
        fs::rename(path, target)
    }

    fn replace(&self, target: &Path, temporary: PathBuf, contents: Contents<'_>) -> io::Result<()> {
        let replacement = Replacement::create(temporary, 0o666)?;
        let mut file = BufWriter::new(replacement.file());
        contents(&mut file)?;
        file.into_inner()?;
        replacement.commit(target)
    }
}
