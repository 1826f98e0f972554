//! The file `lock`, which keeps other nodes out of a state directory.
//!
//! Its modification time shows when a node was last ready, because `state.json` is written only
//! when the state changes. The operating system releases the lock when the process exits.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use super::error::StateError;
use super::lookup::if_present;

/// The store can hold secrets, so only the node's user may read the files that the node creates.
pub(crate) const FILE_MODE: u32 = 0o600;
#[cfg(unix)]
const DIRECTORY_MODE: u32 = 0o700;

/// The lock of one directory. It is held from [`acquire`](Self::acquire) until it is closed.
#[derive(Debug)]
pub(crate) struct StateLock {
    path: PathBuf,
    holding: Mutex<Holding>,
}

#[derive(Debug, Default)]
struct Holding {
    file: Option<Locked>,
    /// Whether this node has given up the directory for good.
    is_closed: bool,
}

impl StateLock {
    pub(crate) fn new(directory: &Path) -> Self {
        Self { path: directory.join("lock"), holding: Mutex::default() }
    }

    fn holding(&self) -> MutexGuard<'_, Holding> {
        self.holding.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// When a node last ran in the directory. Ask before acquiring the lock.
    pub(crate) fn last_run(&self) -> Result<Option<SystemTime>, StateError> {
        let modified = fs::metadata(&self.path).and_then(|file| file.modified());
        if_present(modified).map_err(|why| StateError::unreadable(&self.path, why))
    }

    /// Records that the node is still running.
    pub(crate) fn touch(&self) {
        let holding = self.holding();
        let Some(Locked(file)) = &holding.file else { return };
        if let Err(why) = file.set_modified(SystemTime::now()) {
            tracing::debug!(%why, "cannot set the time of the lock file");
        }
    }

    /// Creates the directory and the lock file if they are missing, and takes the lock. Does nothing
    /// if this node holds the lock, unless the lock file has been removed since.
    pub(crate) fn acquire(&self) -> Result<(), TryLockError> {
        let mut holding = self.holding();
        if holding.is_closed {
            return Err(TryLockError::WouldBlock);
        }
        if let Some(Locked(file)) = &holding.file
            && is_at(file, &self.path).map_err(TryLockError::Error)?
        {
            return Ok(());
        }

        holding.file = None;
        let file = self.create().map_err(TryLockError::Error)?;
        // The other node may exit, but its state must not be overwritten even then.
        let locked = Locked::new(file, Access::Write).inspect_err(|_| holding.is_closed = true);
        holding.file = Some(locked?);
        Ok(())
    }

    /// Takes the lock in a directory that cannot be written, if the directory has a lock file.
    pub(crate) fn acquire_without_writing(&self) -> Result<(), TryLockError> {
        if let Ok(file) = File::open(&self.path) {
            self.holding().file = Some(Locked::new(file, Access::Read)?);
        }
        Ok(())
    }

    /// Takes the lock again if its file or directory was removed. Returns whether the directory is
    /// still this node's. A lock file that cannot be created is no reason to lose the state.
    pub(crate) fn keep(&self) -> bool {
        !matches!(self.acquire(), Err(TryLockError::WouldBlock))
    }

    pub(crate) fn close(&self) {
        *self.holding() = Holding { file: None, is_closed: true };
    }

    /// Opens the lock file without creating or truncating any file through a link.
    fn create(&self) -> io::Result<File> {
        create_directories(&self.path.with_file_name(""))?;
        if if_present(self.path.symlink_metadata())?.is_some_and(|file| file.is_symlink()) {
            fs::remove_file(&self.path)?;
        }

        let mut options = File::options();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, FILE_MODE);
        match options.write(true).create_new(true).open(&self.path) {
            Err(why) if why.kind() == io::ErrorKind::AlreadyExists => {
                File::options().write(true).open(&self.path)
            }
            created => created,
        }
    }
}

/// A lock file, with the locks that its file system supports.
#[derive(Debug)]
struct Locked(File);

impl Locked {
    /// Fails only if another node holds a lock.
    fn new(file: File, access: Access) -> Result<Self, TryLockError> {
        let locked = Self(file);
        let file = &locked.0;
        let result = file.try_lock().and_then(|()| match set_record_lock(file, access) {
            // On SMB, `flock` is a record lock too, so the conflict may be with this node itself.
            Err(TryLockError::WouldBlock) => {
                let _ = file.unlock();
                set_record_lock(file, access)
            }
            result => result,
        });

        match result {
            Err(TryLockError::WouldBlock) => return Err(TryLockError::WouldBlock),
            // Some file systems have no locks.
            Err(TryLockError::Error(why)) => tracing::debug!(%why, "cannot lock"),
            Ok(()) => {}
        }
        Ok(locked)
    }
}

impl Drop for Locked {
    /// Closing the file would not release the lock while a child process that is just starting has
    /// a copy of the descriptor.
    fn drop(&mut self) {
        let _ = set_record_lock(&self.0, Access::None);
        let _ = self.0.unlock();
    }
}

/// What a record lock claims. It cannot claim more than its file was opened for.
#[derive(Clone, Copy)]
enum Access {
    None,
    Read,
    Write,
}

/// Takes the `fcntl` lock that a Java node uses, which on Linux is independent of `flock`. Unlike an
/// ordinary `fcntl` lock, this kind survives if the process opens and closes the file again.
#[cfg(target_os = "linux")]
fn set_record_lock(file: &File, access: Access) -> Result<(), TryLockError> {
    use nix::errno::Errno;
    use nix::fcntl::{FcntlArg, fcntl};
    use nix::libc;

    let kind = match access {
        Access::None => libc::F_UNLCK,
        Access::Read => libc::F_RDLCK,
        Access::Write => libc::F_WRLCK,
    };
    let whole_file =
        libc::flock { l_type: kind as libc::c_short, l_whence: 0, l_start: 0, l_len: 0, l_pid: 0 };
    match fcntl(file, FcntlArg::F_OFD_SETLK(&whole_file)) {
        Ok(_) => Ok(()),
        Err(Errno::EAGAIN | Errno::EACCES) => Err(TryLockError::WouldBlock),
        Err(why) => Err(TryLockError::Error(why.into())),
    }
}

/// On other systems, `flock` conflicts with a Java node's lock by itself.
#[cfg(not(target_os = "linux"))]
fn set_record_lock(_: &File, _: Access) -> Result<(), TryLockError> {
    Ok(())
}

/// Whether `path` still names the open file.
#[cfg(unix)]
pub(crate) fn is_at(file: &File, path: &Path) -> io::Result<bool> {
    use std::os::unix::fs::MetadataExt;
    let identity = |metadata: fs::Metadata| (metadata.dev(), metadata.ino());
    let named = if_present(fs::metadata(path))?;
    Ok(named.map(identity) == Some(identity(file.metadata()?)))
}

#[cfg(not(unix))]
pub(crate) fn is_at(_: &File, path: &Path) -> io::Result<bool> {
    path.try_exists()
}

/// Creates a directory and its missing parents for the node's user alone.
pub(crate) fn create_directories(directory: &Path) -> io::Result<()> {
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, DIRECTORY_MODE);
    // A trailing slash would make a look-up follow a link, or fail for a file.
    let directory = directory.components().as_path();
    let result = builder.recursive(true).create(directory);

    // `create` takes a directory that it cannot look up for a file, so let that error through.
    let is_taken = result.as_ref().is_err_and(|why| why.kind() == io::ErrorKind::AlreadyExists);
    if is_taken
        && let Err(why) = directory.symlink_metadata()
        && why.kind() != io::ErrorKind::NotFound
    {
        return Err(why);
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acquire(directory: &Path) -> Result<StateLock, TryLockError> {
        let lock = StateLock::new(directory);
        lock.acquire().map(|()| lock)
    }

    #[test]
    fn the_directory_is_free_again_even_if_a_copy_of_the_lock_is_still_open() {
        let directory = tempfile::tempdir().unwrap();
        let lock = acquire(directory.path()).unwrap();
        let _copy = lock.holding().file.as_ref().unwrap().0.try_clone().unwrap();
        drop(lock);
        acquire(directory.path()).unwrap();
    }

    #[cfg(all(target_os = "linux", feature = "node-cli"))]
    #[test]
    fn the_lock_excludes_that_of_a_java_node_in_both_orders() {
        use std::assert_matches;

        use rustix::fs::{FlockOperation, fcntl_lock};

        let directory = tempfile::tempdir().unwrap();
        let lock_as_java = || {
            let file = File::create(directory.path().join("lock")).unwrap();
            fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).map(|()| file)
        };

        let lock = acquire(directory.path()).unwrap();
        assert!(acquire(directory.path()).is_err());
        assert!(lock_as_java().is_err(), "the refused node has released nothing");

        drop(lock);
        let _java = lock_as_java().unwrap();
        assert_matches!(acquire(directory.path()), Err(TryLockError::WouldBlock));
    }
}
