//! Looks files up. `Path::exists` and its relatives would take every I/O error for a missing file.

use std::fs::{self, DirEntry};
use std::io;
use std::path::{Path, PathBuf};

use super::error::StateError;

/// Turns "no such file", and no other error, into `None`.
pub(super) fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Reads a file of the state directory, or returns `None` if the file does not exist.
pub(super) fn read_text(path: &Path) -> Result<Option<Vec<u8>>, StateError> {
    if_present(fs::read(path)).map_err(|why| StateError::unreadable(path, why))
}

/// Everything in a directory, which need not exist.
pub(super) fn list(directory: &Path) -> Result<Vec<DirEntry>, StateError> {
    let files = fs::read_dir(directory).and_then(Iterator::collect);
    let files = if_present(files).map_err(|why| StateError::unreadable(directory, why))?;
    Ok(files.unwrap_or_default())
}

/// The first of `first`, `first.2`, `first.3` and so on that does not exist.
pub(super) fn free_name(first: &Path) -> io::Result<PathBuf> {
    let mut name = first.to_owned();
    let mut number = 1_u64;
    while if_present(name.symlink_metadata())?.is_some() {
        number += 1;
        name = first.with_added_extension(number.to_string());
    }
    Ok(name)
}
