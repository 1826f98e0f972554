//! Predicts the errors of changes to a state directory, without changing or locking anything.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use crate::disk::{Contents, Disk};

#[derive(Debug)]
pub(super) struct DryRun;

impl Disk for DryRun {
    fn describe<'a>(&self, _: &'a str, planned: &'a str) -> &'a str {
        planned
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        if path.is_dir() {
            return Ok(());
        }
        // A dangling link takes the name of a directory, too.
        let existing = existing_part(path);
        if existing == path || !existing.exists() {
            return Err(system::already_exists());
        }
        check_creation(path)
    }

    fn open_lock(&self, path: &Path) -> io::Result<Option<File>> {
        if path.is_symlink() || !path.exists() {
            check_creation(path)?;
        } else {
            File::options().write(true).open(path)?;
        }
        Ok(None)
    }

    fn open_lock_for_reading(&self, _: &Path) -> Option<File> {
        None
    }

    fn rename(&self, _: &Path, target: &Path) -> io::Result<()> {
        check_creation(target)?;
        if is_directory(target) { Err(system::is_a_directory()) } else { Ok(()) }
    }

    fn replace(&self, target: &Path, temporary: PathBuf, _: Contents<'_>) -> io::Result<()> {
        if is_directory(&temporary) {
            return Err(system::already_exists());
        }
        self.rename(&temporary, target)?;
        system::check_room(existing_parent(target))
    }
}

fn is_directory(path: &Path) -> bool {
    path.is_dir() && !path.is_symlink()
}

/// The longest start of a path that exists, even if it is a dangling link.
fn existing_part(path: &Path) -> &Path {
    path.ancestors().find(|part| fs::symlink_metadata(part).is_ok()).unwrap_or(path)
}

fn existing_parent(path: &Path) -> &Path {
    existing_part(path.parent().unwrap_or(path))
}

/// Fails as creating this path and its missing parents would.
fn check_creation(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Err(why) if why.kind() != ErrorKind::NotFound => Err(why),
        _ => system::check_writable(existing_parent(path)),
    }
}

#[cfg(unix)]
mod system {
    use std::io;
    use std::path::Path;

    use rustix::fs::{Access, access, statvfs};
    use rustix::io::Errno;

    pub(super) fn already_exists() -> io::Error {
        Errno::EXIST.into()
    }

    pub(super) fn is_a_directory() -> io::Error {
        Errno::ISDIR.into()
    }

    pub(super) fn check_writable(directory: &Path) -> io::Result<()> {
        Ok(access(directory, Access::WRITE_OK | Access::EXEC_OK)?)
    }

    pub(super) fn check_room(directory: &Path) -> io::Result<()> {
        let Ok(disk) = statvfs(directory) else { return Ok(()) };
        // Some file systems report no size, and some keep blocks for root.
        let free = if rustix::process::geteuid().is_root() { disk.f_bfree } else { disk.f_bavail };
        if disk.f_blocks > 0 && free == 0 { Err(Errno::NOSPC.into()) } else { Ok(()) }
    }
}

/// Elsewhere, only writing would show whether a directory is writable.
#[cfg(not(unix))]
mod system {
    use std::io;
    use std::path::Path;

    pub(super) fn already_exists() -> io::Error {
        io::ErrorKind::AlreadyExists.into()
    }

    pub(super) fn is_a_directory() -> io::Error {
        io::ErrorKind::IsADirectory.into()
    }

    pub(super) fn check_writable(_: &Path) -> io::Result<()> {
        Ok(())
    }

    pub(super) fn check_room(_: &Path) -> io::Result<()> {
        Ok(())
    }
}
