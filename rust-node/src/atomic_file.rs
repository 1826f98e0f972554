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
    /// Creates the temporary file with [`create_anew`].
    pub(crate) fn create(path: PathBuf, mode: u32) -> io::Result<Self> {
        Ok(Self { file: create_anew(&path, mode)?, path })
    }

    pub(crate) fn file(&self) -> &File {
        &self.file
    }

    /// Flushes the file to disk and renames it to `target`, which must be in the same directory.
    pub(crate) fn commit(self, target: &Path) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.path, target)?;

        let directory = target.parent().filter(|parent| !parent.as_os_str().is_empty());
        sync_directory(directory.unwrap_or(Path::new(".")));
        Ok(())
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        // After a commit there is nothing left to remove.
        let _ = fs::remove_file(&self.path);
    }
}

/// Creates an empty file at `path`. On Unix, its permissions are `mode` minus the umask.
///
/// Whatever is at `path` is unlinked rather than opened, because it may be a link to a file that
/// must not be overwritten.
pub(crate) fn create_anew(path: &Path, mode: u32) -> io::Result<File> {
    // If the path is still taken after this, `create_new` reports it.
    let _ = fs::remove_file(path);

    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, mode);
    #[cfg(not(unix))]
    let _ = mode;
    options.append(true).create_new(true).open(path)
}

/// Makes the names in a directory durable. Windows and some network file systems cannot do that.
pub(crate) fn sync_directory(directory: &Path) {
    let _ = File::open(directory).and_then(|file| file.sync_all());
}
