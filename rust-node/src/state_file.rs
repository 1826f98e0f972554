//! Stores the state from which a node continues after a restart.
//!
//! | File in the state directory | Purpose |
//! |---|---|
//! | `state.json` | The last complete state |
//! | `state.json.new` | The next state, while it is being written |
//! | `state.json.invalid` | The last file that was invalid in whole or in part |
//! | `lock` | Keeps other nodes out, and shows by its date when a node last ran |

use std::fs::{self, File, TryLockError};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant, SystemTime};

use mumbai_gossip_proto::internal::shell_advice;
use thiserror::Error;

use crate::atomic_file::Replacement;
use crate::protocol::Snapshot;
use crate::runtime::{Interval, Worker};
use crate::state_format::{self, Content, Fields, VERSION};
use crate::wire::Reason;

/// The minimum time between two writes.
const INTERVAL: Duration = Duration::from_secs(1);
/// A large file is written less often: the pause is this many times as long as the last write.
const PAUSE_FACTOR: u32 = 20;
/// The longest pause between two writes.
const MAX_INTERVAL: Duration = Duration::from_secs(10);

/// The reason why a state directory cannot be used.
#[derive(Debug, Error)]
pub enum StateError {
    /// The node cannot read or write the directory or a file in it.
    #[error("{}: {why}; {}", path.display(), remedy(why))]
    Access {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system, or [`InvalidData`](io::ErrorKind::InvalidData) if a
        /// later version of the node wrote the file.
        why: io::Error,
    },
    /// Another running node has locked the directory.
    #[error("{}: state directory is locked by another node; give each node its own", .0.display())]
    InUse(PathBuf),
    /// The directory holds the state of a node from another cluster.
    #[error("{}: the state belongs to cluster `{cluster}`; use another state directory", path.display())]
    Cluster {
        /// The state file.
        path: PathBuf,
        /// The name of the other cluster.
        cluster: String,
    },
}

impl StateError {
    /// The error for a state directory whose thread the system has refused.
    pub(crate) fn thread_refused(directory: &Path, why: io::Error) -> Self {
        let why = io::Error::new(why.kind(), ThreadRefused(why));
        Self::Access { path: directory.to_owned(), why }
    }
}

#[derive(Debug, Error)]
#[error("cannot start a thread for the state directory: {0}")]
struct ThreadRefused(io::Error);

fn remedy(why: &io::Error) -> &'static str {
    if why.get_ref().is_some_and(|cause| cause.is::<ThreadRefused>()) {
        return "check the process's limits on threads and memory";
    }

    match why.kind() {
        io::ErrorKind::InvalidData => "upgrade the node, or use another state directory",
        _ => "check that the state directory is writable and the disk is not full",
    }
}

/// A node's `state.json`. It is replaced atomically, so a crash leaves the last complete file.
#[derive(Debug)]
pub(crate) struct StateFile {
    path: PathBuf,
    cluster: String,
    /// The state that this run last wrote.
    written: Option<Snapshot>,
    /// The operating system releases the lock when the process exits. The file's modification time
    /// shows when a node last ran, because `state.json` is written only when the state changes.
    /// `None` if the directory has no lock file, and none can be created.
    lock: Option<File>,
    /// Until when the previous run lasted, as the lock file showed before this run touched it.
    last_run: Option<SystemTime>,
}

impl Drop for StateFile {
    /// Closing the file does not release the lock while a child process that is just starting has
    /// a copy of the descriptor.
    fn drop(&mut self) {
        if let Some(lock) = &self.lock {
            let _ = lock.unlock();
        }
    }
}

impl StateFile {
    /// Creates the directory if it is missing, and keeps other nodes from using it.
    pub(crate) fn open(directory: &Path, cluster: &str) -> Result<Self, StateError> {
        let access = |why| StateError::Access { path: directory.to_owned(), why };
        warn_if_unexpanded(directory);
        fs::create_dir_all(directory).map_err(access)?;

        let lock_path = directory.join("lock");
        let last_run = last_run(directory);
        let path = directory.join("state.json");
        let lock = match open_lock(&lock_path) {
            Ok(lock) => Some(lock),
            // A file that is open only for reading can be locked too.
            Err(why) if is_survivable(&why, &path) => File::open(lock_path).ok(),
            Err(why) => return Err(access(why)),
        };
        // This is `flock`, which on Linux does not exclude the Java node's `fcntl` lock.
        match lock.as_ref().map_or(Ok(()), File::try_lock) {
            Err(TryLockError::WouldBlock) => return Err(StateError::InUse(directory.to_owned())),
            // Some file systems have no locks.
            Err(TryLockError::Error(why)) => tracing::debug!(%why, "cannot lock"),
            Ok(()) => {}
        }

        let file = Self { path, cluster: cluster.to_owned(), written: None, lock, last_run };
        file.touch();
        Ok(file)
    }

    fn access(&self, why: io::Error) -> StateError {
        StateError::Access { path: self.path.clone(), why }
    }

    /// The last state, if there is one. An invalid file is renamed. Invalid entries and members are
    /// skipped, and a copy of their file is kept.
    pub(crate) fn read(&self) -> Result<Option<Snapshot>, StateError> {
        let Some(text) = read_text(&self.path)? else { return Ok(None) };
        let invalid = self.path.with_extension("json.invalid");
        let path = self.path.display();
        let kept = invalid.display();

        let Some(Content { snapshot, skipped, .. }) = parse(&self.path, &text, &self.cluster)?
        else {
            fs::rename(&self.path, &invalid).map_err(|why| self.access(why))?;
            let cause = describe_damage(&text);
            tracing::warn!(
                "{path} is invalid; renamed it to {kept} and starting without it: {cause}"
            );
            return Ok(None);
        };

        if let Some(skipped) = describe_skipped(&self.path, &skipped) {
            // Keep a copy, because the next write omits the skipped items.
            self.replace(&invalid, |file| file.write_all(&text)).map_err(|why| self.access(why))?;
            tracing::warn!("{skipped}; saved a copy of the file as {kept}");
        }
        Ok(Some(snapshot))
    }

    /// Warns if the node was down for longer than tombstones live, so it may have missed deletions.
    pub(crate) fn check_age(&self, snapshot: &Snapshot, retention: Duration) {
        // An error means that the clock was corrected.
        let away = self.last_run.and_then(|time| time.elapsed().ok()).unwrap_or_default();
        if away > retention && !snapshot.entries.is_empty() {
            tracing::warn!(
                "this node was down for {} hours, so it may bring back keys that were deleted in \
                 the meantime; delete them again, and empty {} after a long downtime",
                away.as_secs() / 3600,
                self.path.with_file_name("").display()
            );
        }
    }

    /// Records in the lock file's modification time that the node is still running.
    fn touch(&self) {
        let Some(lock) = &self.lock else { return };
        if let Err(why) = lock.set_modified(SystemTime::now()) {
            tracing::debug!(%why, "cannot set the time of the lock file");
        }
    }

    /// Saves the state of a node that is starting. Fails only if the directory is unusable.
    pub(crate) fn write_first(&mut self, snapshot: Snapshot) -> Result<(), StateError> {
        match self.write(snapshot) {
            Err(StateError::Access { path, why }) if is_survivable(&why, &path) => {
                let error = StateError::Access { path, why };
                tracing::warn!("{error}; starting anyway and retrying");
                Ok(())
            }
            result => result,
        }
    }

    /// Replaces the file if the state has changed.
    pub(crate) fn write(&mut self, snapshot: Snapshot) -> Result<(), StateError> {
        if self.written.as_ref() != Some(&snapshot) {
            self.replace(&self.path, |file| state_format::encode(&self.cluster, &snapshot, file))
                .map_err(|why| self.access(why))?;
            self.written = Some(snapshot);
        }
        Ok(())
    }

    /// Atomically replaces a file in the state directory.
    fn replace(
        &self,
        target: &Path,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<()> {
        // The directory is locked, so the name can be fixed, and crashes leave no files piling up.
        let replacement = Replacement::create(self.path.with_extension("json.new"), 0o666)?;
        let mut file = BufWriter::new(replacement.file());
        write(&mut file)?;
        file.into_inner()?;
        replacement.commit(target)
    }
}

/// The state with which a node would start. Neither changes nor locks the directory.
#[cfg(feature = "cli")]
pub(crate) fn inspect(
    directory: &Path,
    cluster: &str,
    retention: Duration,
) -> Result<Option<Snapshot>, StateError> {
    let access = |why| StateError::Access { path: directory.to_owned(), why };
    warn_if_unexpanded(directory);
    let path = directory.join("state.json");
    match check_writable(directory).and_then(|()| check_access(&directory.join("lock"))) {
        Err(why) if path.is_file() => tracing::warn!("{}", access(why)),
        checked => checked.map_err(access)?,
    }

    let Some(text) = read_text(&path)? else { return Ok(None) };
    // A node does not start unless it can keep an invalid file under another name.
    let Some(Content { snapshot, skipped, .. }) = parse(&path, &text, cluster)? else {
        check_writable(directory).map_err(access)?;
        let path = path.display();
        let cause = describe_damage(&text);
        tracing::warn!("{path} is invalid, so the node would start without it: {cause}");
        return Ok(None);
    };

    if let Some(skipped) = describe_skipped(&path, &skipped) {
        check_writable(directory).map_err(access)?;
        tracing::warn!("{skipped}");
    }

    let cluster = cluster.to_owned();
    let last_run = last_run(directory);
    let file = StateFile { path, cluster, written: None, lock: None, last_run };
    file.check_age(&snapshot, retention);
    Ok(Some(snapshot))
}

/// Checks that the directory, or else its nearest existing parent, is a writable directory.
#[cfg(feature = "cli")]
fn check_writable(directory: &Path) -> io::Result<()> {
    match directory.ancestors().find(|part| part.symlink_metadata().is_ok()) {
        Some(existing) if existing.is_dir() => check_access(&existing.join(".")),
        // A file is in the way, so this creates nothing, and fails as a real start would.
        _ => fs::create_dir_all(directory),
    }
}

/// Fails if the path exists and is not writable. Only Unix can tell without writing.
#[cfg(feature = "cli")]
#[cfg_attr(not(unix), allow(unused_variables))]
fn check_access(path: &Path) -> io::Result<()> {
    #[cfg(unix)]
    if path.try_exists()? {
        rustix::fs::access(path, rustix::fs::Access::WRITE_OK)?;
    }
    Ok(())
}

fn last_run(directory: &Path) -> Option<SystemTime> {
    fs::metadata(directory.join("lock")).and_then(|file| file.modified()).ok()
}

/// `None` if there is no file.
fn read_text(path: &Path) -> Result<Option<Vec<u8>>, StateError> {
    match fs::read(path) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(|why| StateError::Access { path: path.to_owned(), why }),
    }
}

/// `None` if the text is damaged. Fails for the state of a later version or of another cluster.
fn parse<'a>(
    path: &Path,
    text: &'a [u8],
    own_cluster: &str,
) -> Result<Option<Content<'a>>, StateError> {
    let Some(file) = Fields::read(text) else { return Ok(None) };
    let path = path.to_owned();
    if let Some(later) = file.version().filter(|version| *version > VERSION) {
        let why = format!(
            "the file has format version {later}, but this node reads only version {VERSION}"
        );
        let why = io::Error::new(io::ErrorKind::InvalidData, why);
        return Err(StateError::Access { path, why });
    }

    match file.content() {
        Some(Content { cluster, .. }) if cluster != own_cluster => {
            Err(StateError::Cluster { path, cluster })
        }
        content => Ok(content),
    }
}

fn describe_damage(text: &[u8]) -> String {
    match serde_json::from_slice::<serde_json::Value>(text) {
        Err(why) => why.to_string(),
        Ok(_) => "it needs the fields version, cluster, updated, members and entries, each once and valid".to_owned(),
    }
}

fn describe_skipped(path: &Path, skipped: &[(&str, Reason)]) -> Option<String> {
    let (name, reason) = skipped.first()?;
    let count = skipped.len();
    Some(format!(
        "{} has invalid entries or members: skipping {count}, starting with {name:.80} ({reason})",
        path.display()
    ))
}

fn warn_if_unexpanded(directory: &Path) {
    if let Some(advice) = shell_advice(&directory.to_string_lossy()) {
        tracing::warn!("the state directory is literally {}{advice}", directory.display());
    }
}

/// Whether a node may start although it cannot write to its directory. A directory that has no
/// state and is not writable is more likely a wrong path than a failing disk.
fn is_survivable(error: &io::Error, state: &Path) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
        || state.is_file()
}

/// Opens the lock file without creating or truncating any file through a link.
fn open_lock(path: &Path) -> io::Result<File> {
    if path.is_symlink() {
        fs::remove_file(path)?;
    }
    match File::create_new(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            File::options().write(true).open(path)
        }
        created => created,
    }
}

/// Saves the node's state whenever it changes, and blocks until the node stops. A node that stops
/// cleanly sends its final state through `last`.
pub(crate) fn follow(
    mut file: StateFile,
    worker: &Worker,
    last: &Receiver<Snapshot>,
    failures: &AtomicU64,
) {
    let mut warnings = Interval::new(60);
    let mut touches = Interval::new(60);
    let mut pause = INTERVAL;
    // The revision of the last snapshot. A failed write clears it, so that the write is retried.
    let mut seen = None;

    loop {
        let last_state = last.recv_timeout(pause);
        let is_last = last_state.is_ok();
        let snapshot = match last_state {
            Ok(snapshot) => Some(snapshot),
            Err(RecvTimeoutError::Disconnected) => return,
            Err(RecvTimeoutError::Timeout) => snapshot_if_changed(worker, &mut seen),
        };

        let begin = Instant::now();
        if touches.begin() {
            file.touch();
        }

        let saved = match snapshot {
            Some(snapshot) => file.write(snapshot),
            None => Ok(()),
        };
        if let Err(why) = saved {
            seen = None;
            failures.fetch_add(1, Ordering::Relaxed);
            if is_last {
                tracing::error!("{why}; the latest changes were not saved");
            } else if warnings.begin() {
                tracing::warn!("{why}; retrying");
            }
        }
        pause = (begin.elapsed() * PAUSE_FACTOR).clamp(INTERVAL, MAX_INTERVAL);
    }
}

/// Returns the node's state if its revision differs from `seen`, and updates `seen`.
fn snapshot_if_changed(worker: &Worker, seen: &mut Option<u64>) -> Option<Snapshot> {
    let before = *seen;
    let changed = worker.call(move |machine, _| {
        let revision = machine.revision();
        (Some(revision) != before).then(|| (revision, machine.snapshot()))
    });

    let (revision, snapshot) = changed.flatten()?;
    *seen = Some(revision);
    Some(snapshot)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_is_free_again_even_if_a_copy_of_the_lock_is_still_open() {
        let directory = tempfile::tempdir().unwrap();
        let file = StateFile::open(directory.path(), "").unwrap();
        let _copy = file.lock.as_ref().unwrap().try_clone().unwrap();
        drop(file);
        StateFile::open(directory.path(), "").unwrap();
    }
}
