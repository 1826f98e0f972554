//! The file that tells the next run of `follow` that `--exec` has not succeeded yet.
//!
//! Without it, a run that finds the output up to date could not know whether the application has
//! loaded that output.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::PathBuf;

use super::output::{Output, is_read_only};

/// An empty, hidden file next to the output.
pub(super) struct Marker(PathBuf);

impl Marker {
    /// A stream or a device has no marker, because each run writes to it.
    pub(super) fn of(output: &Output) -> Option<Self> {
        let Output::File(path) = output else { return None };
        let mut name = OsString::from(".");
        name.push(path.file_name()?);
        name.push(".exec-pending");
        (path.is_file() || !path.exists()).then(|| Self(path.with_file_name(name)))
    }

    /// Creates the marker, unless its directory is read-only.
    pub(super) fn set(&self) -> io::Result<()> {
        match File::create_new(&self.0) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists && !is_read_only(&error) => {
                Err(error)
            }
            _ => Ok(()),
        }
    }

    /// A marker that stays only makes the next run repeat the command.
    pub(super) fn clear(&self) {
        let _ = fs::remove_file(&self.0);
    }

    /// Whether a previous run has left the marker, or could not have created it.
    pub(super) fn may_be_set(&self) -> bool {
        let is_unset = File::create_new(&self.0).is_ok();
        if is_unset {
            self.clear();
        }
        !is_unset
    }
}
