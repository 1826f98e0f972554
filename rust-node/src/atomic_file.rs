//! Replaces a file so that readers, and a restart after a power failure, see either the complete
//! old contents or the complete new contents.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// A temporary file that is meant to replace another file. It is removed unless it is committed.
#[derive(Debug)]
pub(crate) struct Replacement {
    file: File,
    path: PathBuf,
}

impl Replacement {
    /// Creates an empty file at `path`. On Unix, its permissions are `mode` minus the umask.
    ///
    /// Whatever is at `path` is unlinked rather than opened, because it may be a link to a file
    /// that must not be overwritten.
    pub(crate) fn create(path: PathBuf, mode: u32) -> io::Result<Self> {
        // If the path is still taken after this, `create_new` reports it.
        let _ = fs::remove_file(&path);

        let mut options = File::options();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, mode);
        #[cfg(not(unix))]
        let _ = mode;
        let file = options.write(true).create_new(true).open(&path)?;
        Ok(Self { file, path })
    }

    pub(crate) fn file(&self) -> &File {
        &self.file
    }

    /// Flushes the file to disk and renames it to `target`, which must be in the same directory.
    pub(crate) fn commit(self, target: &Path) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.path, target)?;

        // The rename is durable once the directory is flushed. Windows and some network file
        // systems cannot do that, and the file has been replaced either way.
        let directory = target.parent().filter(|parent| !parent.as_os_str().is_empty());
        let _ = File::open(directory.unwrap_or(Path::new("."))).and_then(|file| file.sync_all());
        Ok(())
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        // After a commit there is nothing left to remove.
        let _ = fs::remove_file(&self.path);
    }
}
