//! The file `state.json`: reading it at a start, setting a damaged one aside, and replacing it.

use std::fs::{self, TryLockError};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use mumbai_gossip_proto::internal::shell_advice;

use super::chain::Chain;
use super::error::StateError;
use super::journal::Journal;
use super::json::{self, Content, Fields, Skipped, VERSION};
use super::lock::{FILE_MODE, StateLock};
use super::lookup::{free_name, read_text};
use super::strays::{self, Stray};
use crate::atomic_file::Replacement;
use crate::protocol::Snapshot;

/// A node's `state.json`. It is replaced atomically, so a crash leaves the last complete file.
#[derive(Debug)]
pub(crate) struct StateFile {
    directory: PathBuf,
    path: PathBuf,
    cluster: String,
    lock: Arc<StateLock>,
    /// Until when the previous run lasted, as the lock file showed before this run touched it.
    last_run: Option<SystemTime>,
}

/// An attempt to write a file.
pub(super) struct FailedWrite {
    pub(super) why: StateError,
    /// How much room the attempt took up before it was removed again.
    pub(super) bytes: u64,
}

/// What a node finds in its state directory.
pub(crate) struct Found {
    /// The last snapshot, with the entries of its journals.
    pub(crate) state: Option<Snapshot>,
    /// Whether the node must sync with a peer before it is ready.
    pub(crate) is_damaged: bool,
    chain: Chain,
}

impl Found {
    fn nothing() -> Self {
        Self { state: None, is_damaged: false, chain: Chain::empty() }
    }

    fn intact(directory: &Path, content: Content) -> Result<Self, StateError> {
        let Content { mut snapshot, journal, .. } = content;
        let chain = match journal {
            Some(first) => Chain::starting_at(directory, first)?,
            None => Chain::empty(),
        };
        chain.replay(directory, &mut snapshot.entries)?;
        Ok(Self { state: Some(snapshot), is_damaged: false, chain })
    }

    /// The journals still have the latest writes, which no peer may have.
    fn damaged(directory: &Path) -> Result<Self, StateError> {
        let mut snapshot = Snapshot { updated: 0, members: Vec::new(), entries: Vec::new() };
        let chain = Chain::all(directory)?;
        chain.replay(directory, &mut snapshot.entries)?;
        Ok(Self { state: Some(snapshot), is_damaged: true, chain })
    }

    fn strays(&self, directory: &Path) -> Result<Vec<Stray>, StateError> {
        let restored = self.state.as_ref().map(|state| state.entries.as_slice());
        strays::find(directory, &self.chain, restored.unwrap_or_default())
    }
}

impl Drop for StateFile {
    fn drop(&mut self) {
        self.lock.close();
    }
}

impl StateFile {
    fn unlocked(directory: &Path, cluster: &str) -> Self {
        warn_if_unexpanded(directory);
        Self {
            directory: directory.to_owned(),
            path: directory.join("state.json"),
            cluster: cluster.to_owned(),
            lock: Arc::new(StateLock::new(directory)),
            last_run: None,
        }
    }

    /// Creates the directory if it is missing, and keeps other nodes from using it.
    pub(crate) fn open(directory: &Path, cluster: &str) -> Result<Self, StateError> {
        let mut file = Self::unlocked(directory, cluster);
        let last_run = file.lock.last_run();
        let locked = match file.lock.acquire() {
            Err(TryLockError::Error(why)) if is_survivable(&why, &file.path) => {
                file.lock.acquire_without_writing()
            }
            locked => locked,
        };
        locked.map_err(|error| StateError::of_lock(directory, error))?;

        // An error of the lock says more about an unusable directory, so it comes first.
        file.last_run = last_run?;
        Ok(file)
    }

    /// Records that the node is ready. Until then it may miss deletions, so its downtime lasts.
    pub(crate) fn touch(&self) {
        self.lock.touch();
    }

    /// Whether the file is known to exist. After an error, another snapshot is the safe choice.
    pub(crate) fn exists(&self) -> bool {
        self.path.exists()
    }

    /// Opens the journal that continues what [`read`](Self::read) has found, and clears all other
    /// journals away.
    pub(crate) fn open_journal(&self, found: &mut Found) -> Result<Journal, StateError> {
        let remaining = strays::clear_away(&self.directory, found.strays(&self.directory)?);
        strays::warn(&self.directory, &remaining)?;
        strays::avoid(&mut found.chain, &remaining);
        Ok(Journal::open(&self.directory, Arc::clone(&self.lock), &found.chain))
    }

    pub(super) fn access(&self, why: io::Error) -> StateError {
        StateError::Access { path: self.path.clone(), why }
    }

    /// Reads the last state. A damaged file is renamed if the node has another seed node to recover
    /// from. Invalid entries and members are skipped, and a copy of their file is kept.
    pub(crate) fn read(
        &self,
        has_other_seed: impl FnOnce() -> io::Result<bool>,
    ) -> Result<Found, StateError> {
        let Some(text) = read_text(&self.path)? else { return Ok(Found::nothing()) };
        let Some(content) = parse(&self.path, &text, &self.cluster)? else {
            let cause = check_recovery(&self.path, &text, has_other_seed)?;
            self.set_aside(&text, &cause)?;
            return Found::damaged(&self.directory);
        };

        if let Some(skipped) = describe_skipped(&self.path, &content.skipped) {
            // Keep a copy, because the next write omits the skipped items.
            let copy = self.free_name_for_copy()?;
            self.replace(&copy, |file| file.write_all(&text)).map_err(|failed| failed.why)?;
            tracing::warn!("{skipped}; saved a copy of the file as {}", copy.display());
        }
        Found::intact(&self.directory, content)
    }

    /// Moves a damaged file's content to another name. An empty file takes its place, which counts
    /// as damaged too, so the next run also waits for a peer. At no moment is there no file.
    fn set_aside(&self, text: &[u8], cause: &str) -> Result<(), StateError> {
        if text.is_empty() {
            tracing::warn!("{} is damaged; recovering from peers: {cause}", self.path.display());
            return Ok(());
        }

        let copy = self.free_name_for_copy()?;
        if self.link_to(&copy).is_err() {
            self.replace(&copy, |file| file.write_all(text)).map_err(|failed| failed.why)?;
        }
        // If this fails, the damaged file serves as well as an empty one.
        let _ = self.replace(&self.path, |_| Ok(()));

        let (path, copy) = (self.path.display(), copy.display());
        tracing::warn!(
            "{path} is damaged; renamed it to {copy} and recovering from peers: {cause}"
        );
        Ok(())
    }

    /// Gives the file a second, private name, which needs no room on the disk.
    fn link_to(&self, name: &Path) -> io::Result<()> {
        // A symbolic link may lead out of the directory.
        if self.path.symlink_metadata()?.is_symlink() {
            return Err(io::ErrorKind::Unsupported.into());
        }

        #[cfg(unix)]
        fs::set_permissions(&self.path, std::os::unix::fs::PermissionsExt::from_mode(FILE_MODE))?;
        fs::hard_link(&self.path, name)
    }

    fn free_name_for_copy(&self) -> Result<PathBuf, StateError> {
        let first = self.path.with_extension("json.invalid");
        free_name(&first).map_err(|why| StateError::unreadable(&first, why))
    }

    /// Returns whether the node was down for longer than tombstones live, and has restored keys
    /// whose deletions it may have missed. Warns if so.
    pub(crate) fn check_age(&self, found: &Found, retention: Duration) -> bool {
        // An error means that the clock was corrected.
        let away = self.last_run.and_then(|time| time.elapsed().ok()).unwrap_or_default();
        let mut entries = found.state.iter().flat_map(|state| &state.entries);
        let may_be_outdated = away > retention && entries.any(|entry| !entry.deleted);
        if may_be_outdated {
            tracing::warn!(
                "this node was down for {} hours, so it waits for any peers to send the deletions \
                 that it has missed; if no peer remembers a deletion, delete that key again",
                away.as_secs() / 3600
            );
        }
        may_be_outdated
    }

    /// Whether a node may start although its first [`write`](Self::write) has failed.
    pub(crate) fn survives(&self, error: &StateError) -> bool {
        matches!(error, StateError::Access { why, .. } if is_survivable(why, &self.path))
    }

    /// Replaces the snapshot, which the journal `sequel` follows. Returns its size in bytes.
    pub(super) fn write(&self, snapshot: &Snapshot, sequel: u64) -> Result<u64, FailedWrite> {
        if !self.lock.keep() {
            return Err(FailedWrite { why: StateError::InUse(self.directory.clone()), bytes: 0 });
        }

        let encode = |file: &mut dyn Write| json::encode(&self.cluster, snapshot, sequel, file);
        self.replace(&self.path, encode)
    }

    /// Atomically replaces a file in the state directory, and returns its size in bytes.
    fn replace(
        &self,
        target: &Path,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> Result<u64, FailedWrite> {
        let failed = |why, bytes| FailedWrite { why: self.access(why), bytes };
        // The directory is locked, so the name can be fixed, and crashes leave no files piling up.
        let replacement = Replacement::create(self.path.with_extension("json.new"), FILE_MODE);
        let replacement = replacement.map_err(|why| failed(why, 0))?;

        let mut file = BufWriter::new(replacement.file());
        let written = write(&mut file).and_then(|()| file.flush());
        drop(file);

        let bytes = replacement.file().metadata().map_or(0, |file| file.len());
        written.and_then(|()| replacement.commit(target)).map_err(|why| failed(why, bytes))?;
        Ok(bytes)
    }
}

/// The state with which a node would start. Neither changes nor locks the directory.
#[cfg(feature = "node-cli")]
pub(crate) fn inspect(
    directory: &Path,
    cluster: &str,
    retention: Duration,
    has_other_seed: impl FnOnce() -> io::Result<bool>,
) -> Result<Option<Snapshot>, StateError> {
    let access = |why| StateError::Access { path: directory.to_owned(), why };
    let mut file = StateFile::unlocked(directory, cluster);
    let path = &file.path;
    match check_writable(directory).and_then(|()| check_access(&directory.join("lock"))) {
        Err(why) if path.is_file() => tracing::warn!("{}", access(why)),
        checked => checked.map_err(access)?,
    }

    let Some(text) = read_text(path)? else {
        strays::warn(directory, &Found::nothing().strays(directory)?)?;
        return Ok(None);
    };
    // A node does not start unless it can keep an invalid file under another name.
    let found = if let Some(content) = parse(path, &text, cluster)? {
        if let Some(skipped) = describe_skipped(path, &content.skipped) {
            check_writable(directory).map_err(access)?;
            tracing::warn!("{skipped}");
        }
        Found::intact(directory, content)?
    } else {
        let cause = check_recovery(path, &text, has_other_seed)?;
        if !text.is_empty() {
            check_writable(directory).map_err(access)?;
        }
        tracing::warn!(
            "{} is damaged, so the node would recover from its peers: {cause}",
            path.display()
        );
        Found::damaged(directory)?
    };

    strays::warn(directory, &found.strays(directory)?)?;
    file.last_run = file.lock.last_run()?;
    file.check_age(&found, retention);
    Ok(found.state)
}

/// Checks that the directory, or else its nearest existing parent, is a writable directory.
#[cfg(feature = "node-cli")]
fn check_writable(directory: &Path) -> io::Result<()> {
    match directory.ancestors().find(|part| part.symlink_metadata().is_ok()) {
        Some(existing) if existing.is_dir() => check_access(&existing.join(".")),
        // A file is in the way, so this creates nothing, and fails as a real start would.
        _ => fs::create_dir_all(directory),
    }
}

/// Fails if the path exists and is not writable. Only Unix can tell without writing.
#[cfg(feature = "node-cli")]
#[cfg_attr(not(unix), allow(unused_variables))]
fn check_access(path: &Path) -> io::Result<()> {
    #[cfg(unix)]
    if path.try_exists()? {
        rustix::fs::access(path, rustix::fs::Access::WRITE_OK)?;
    }
    Ok(())
}

/// `None` if the text is damaged. Fails for the state of a later version or of another cluster.
fn parse(path: &Path, text: &[u8], own_cluster: &str) -> Result<Option<Content>, StateError> {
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
        content => Ok(content.filter(|content| !content.has_lost_all_entries)),
    }
}

/// Describes the damage of a file. Fails if a node that starts without the file would be ready with
/// an empty store.
fn check_recovery(
    path: &Path,
    text: &[u8],
    has_other_seed: impl FnOnce() -> io::Result<bool>,
) -> Result<String, StateError> {
    let (path, cause) = (path.to_owned(), describe_damage(text));
    match has_other_seed() {
        Ok(true) => Ok(cause),
        Ok(false) => Err(StateError::Damaged { path, cause }),
        Err(why) => Err(StateError::UnresolvedSeed { path, cause, why }),
    }
}

fn describe_damage(text: &[u8]) -> String {
    if text.is_empty() {
        return "the file is empty".to_owned();
    }
    // These are the byte-order marks, and `{` without one. A crash can leave other zero bytes.
    if let [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..] | [b'{', 0, ..] | [0, b'{', ..] = text {
        return "the file is UTF-16; save it as UTF-8".to_owned();
    }
    if Fields::read(text).and_then(|file| file.content()).is_some() {
        return "none of its entries is valid".to_owned();
    }
    match serde_json::from_slice::<serde_json::Value>(text) {
        Err(why) => why.to_string(),
        Ok(_) => "it needs the fields version, cluster, updated, members and entries, each once and valid".to_owned(),
    }
}

fn describe_skipped(path: &Path, skipped: &[Skipped]) -> Option<String> {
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
