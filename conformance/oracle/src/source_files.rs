//! Distinguishes source files from the lock files and backups that editors keep beside them.

use std::path::Path;

/// Returns whether a file has this extension, and is not hidden.
pub fn is_source(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|actual| actual == extension) && !is_hidden(path)
}

/// Returns whether the name of a file starts with a dot.
pub fn is_hidden(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
}
