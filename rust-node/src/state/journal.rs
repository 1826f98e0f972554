//! The files `journal.N`, which hold the entries that a node has stored since a snapshot.
//!
//! `state.json` names the first journal that follows it. The node switches to the next number when
//! it takes a snapshot, so a crash before that snapshot is saved leaves a chain of journals.
//!
//! Each entry is a line feed followed by `{"key":{…}}`, so a torn line never spoils the next.

use std::fs::{self, File};
use std::io::{self, Write};
use std::mem;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use super::backlog::Backlog;
use super::chain::{Chain, path_of};
use super::error::StateError;
use super::journal_queue::JournalQueue;
use super::lock::{FILE_MODE, StateLock, is_at};
use crate::atomic_file::{create_anew, sync_directory};
use crate::wire::Entry;

/// The journal of a running node. Only the state directory's threads use it.
#[derive(Debug)]
pub(crate) struct Journal {
    directory: PathBuf,
    lock: Arc<StateLock>,
    queue: Arc<JournalQueue>,
    /// This is held during file operations.
    current: Mutex<Current>,
    /// This is held while the unfinished file of a snapshot takes up space.
    snapshot_space: Mutex<()>,
}

#[derive(Debug, Default)]
struct Current {
    number: u64,
    /// Created at the first append.
    file: Option<Arc<File>>,
    has_lines: bool,
    /// Whether the snapshot that began this journal has yet to be saved.
    may_reuse_journal: bool,
    /// The bytes appended since the last snapshot was taken.
    growth: u64,
    /// Why the journal lacks an entry that was stored since then.
    failure: Option<Failure>,
    /// The journals that this node has replayed or written, and that no snapshot has replaced.
    own: Vec<u64>,
    /// Whether the snapshot in the file and its journals hold every entry from before this journal.
    is_chained: bool,
    /// The files with new lines, which can include earlier journals.
    unsynced: Vec<Arc<File>>,
    has_unsynced_name: bool,
}

#[derive(Debug, Clone, Copy)]
enum Failure {
    Io(io::ErrorKind),
    /// The queue was full.
    Overflow,
}

impl Journal {
    /// Continues after the journals that were replayed.
    pub(super) fn open(directory: &Path, lock: Arc<StateLock>, chain: &Chain) -> Self {
        let current = Mutex::new(Current {
            number: chain.next,
            own: chain.numbers.clone(),
            is_chained: chain.is_chained,
            ..Current::default()
        });
        Self {
            directory: directory.to_owned(),
            lock,
            queue: Arc::default(),
            current,
            snapshot_space: Mutex::default(),
        }
    }

    fn current(&self) -> MutexGuard<'_, Current> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn queue(&self) -> Arc<JournalQueue> {
        Arc::clone(&self.queue)
    }

    pub(super) fn backlog(&self) -> &Backlog {
        &self.queue.backlog
    }

    /// Makes a failed append wait until `write` has returned. An append keeps the journal locked
    /// while it waits, so `write` must not use the journal.
    pub(super) fn during_snapshot<T>(&self, write: impl FnOnce() -> T) -> T {
        let _space = self.snapshot_space.lock().unwrap_or_else(PoisonError::into_inner);
        write()
    }

    /// Appends entries until the queue is closed. This has its own thread, because a write waits
    /// for its line, and must not wait for a slow sync or snapshot.
    pub(crate) fn keep_appending(&self) {
        while self.queue.wait_for_entries() {
            self.append_queued(&mut self.current());
        }
    }

    /// Empties the queue. A failure is only recorded, because a failing disk must not refuse a
    /// write.
    fn append_queued(&self, current: &mut Current) {
        self.queue.drain(|batch| {
            if let Err(why) = self.append(current, &batch.entries) {
                current.failure = Some(Failure::Io(why.kind()));
            }
            if batch.has_overflowed {
                current.failure = Some(Failure::Overflow);
            }
        });
    }

    fn append(&self, current: &mut Current, entries: &[Arc<Entry>]) -> io::Result<()> {
        let mut lines = String::new();
        for entry in entries {
            lines.extend(["\n{", &entry.canonical(), "}"]);
        }

        current.growth += lines.len() as u64;
        write_with_retry(&self.snapshot_space, lines.as_bytes(), |rest| self.write(current, rest))
    }

    /// Appends as many bytes as the disk takes, and returns their number.
    fn write(&self, current: &mut Current, bytes: &[u8]) -> io::Result<usize> {
        let file = match &current.file {
            Some(file) => Arc::clone(file),
            None => {
                self.lock.keep().ok_or(io::ErrorKind::ResourceBusy)?;
                let file = create_anew(&path_of(&self.directory, current.number), FILE_MODE)?;
                current.own.push(current.number);
                current.has_unsynced_name = true;
                Arc::clone(current.file.insert(Arc::new(file)))
            }
        };
        if !current.unsynced.last().is_some_and(|last| Arc::ptr_eq(last, &file)) {
            current.unsynced.push(Arc::clone(&file));
        }

        let written = (&*file).write(bytes);
        current.has_lines |= written.is_ok() || file.metadata().is_ok_and(|file| file.len() > 0);
        written
    }

    /// Brings the unsaved entries to the disk, unless that takes a snapshot.
    pub(crate) fn sync_backlog(&self) {
        if self.backlog().is_empty() {
            return;
        }

        let began = Instant::now();
        self.append_queued(&mut self.current());
        self.sync();

        let current = self.current();
        if current.is_chained && current.failure.is_none() {
            self.backlog().on_synced(began);
        }
    }

    /// Flushes the new lines to the disk, without holding up an append.
    fn sync(&self) {
        let mut current = self.current();
        let files = mem::take(&mut current.unsynced);
        let has_unsynced_name = mem::take(&mut current.has_unsynced_name);
        drop(current);

        for file in files {
            if let Err(why) = file.sync_data() {
                self.current().failure = Some(Failure::Io(why.kind()));
            }
        }
        if has_unsynced_name {
            sync_directory(&self.directory);
        }
    }

    /// Brings every entry that has entered the queue to the disk.
    pub(super) fn drain_and_sync(&self) -> io::Result<()> {
        let mut current = self.current();
        self.append_queued(&mut current);
        let file = current.file.clone();
        drop(current);

        // `sync` alone would not wait for a sync that another thread has begun.
        let synced = file.map_or(Ok(()), |file| file.sync_data());
        synced.inspect_err(|why| self.current().failure = Some(Failure::Io(why.kind())))
    }

    /// Lets go of a file that was removed, or whose directory belongs to another node by now.
    pub(crate) fn check_file(&self) {
        let has_directory = self.lock.keep();
        let mut current = self.current();
        let path = path_of(&self.directory, current.number);
        // The next append replaces a file that is let go, so an error must not count as a removal.
        let is_removed = |file: &File| matches!(is_at(file, &path), Ok(false));
        if current.file.take_if(|file| !has_directory || is_removed(file)).is_some() {
            current.failure = Some(Failure::Io(io::ErrorKind::NotFound));
        }
    }

    /// The bytes appended since the last snapshot was taken.
    pub(crate) fn growth(&self) -> u64 {
        self.current().growth
    }

    /// Why the journal lacks an entry that was stored since the last snapshot was taken.
    pub(crate) fn failure(&self) -> Option<StateError> {
        let current = self.current();
        let why = match current.failure? {
            Failure::Io(kind) => kind.into(),
            Failure::Overflow => io::Error::new(io::ErrorKind::TimedOut, "the disk is too slow"),
        };
        Some(StateError::Access { path: path_of(&self.directory, current.number), why })
    }

    /// Whether the snapshot in the file and its journals hold every entry that has been queued.
    pub(super) fn is_complete(&self) -> bool {
        let is_synced = self.drain_and_sync().is_ok();
        self.sync();
        self.check_file();

        let current = self.current();
        let exists = |number: &u64| path_of(&self.directory, *number).is_file();
        let has_all_lines = is_synced && current.is_chained && current.failure.is_none();
        has_all_lines && self.lock.keep() && current.own.iter().all(exists)
    }

    /// Chooses the journal that follows a snapshot, and returns its number. Take that snapshot
    /// afterward, so that each entry is in the snapshot or in this journal.
    ///
    /// After a failed save, the journal stays, or a full disk would get a new file every second.
    /// Its older lines do no harm to the newer snapshot, unless a later line is missing.
    pub(crate) fn begin_snapshot(&self) -> u64 {
        let mut current = self.current();
        self.append_queued(&mut current);
        let is_reusable = current.may_reuse_journal && current.failure.is_none();
        if current.has_lines && !is_reusable {
            current.number += 1;
            current.file = None;
            current.has_lines = false;
        }

        current.may_reuse_journal = true;
        current.growth = 0;
        current.is_chained &= current.failure.take().is_none();
        current.number
    }

    /// Removes the journals that the saved snapshot has replaced.
    pub(crate) fn on_saved(&self, sequel: u64) {
        let mut current = self.current();
        current.may_reuse_journal = false;
        current.is_chained = true;
        drop(current);

        self.remove_files(|number| number != sequel);
    }

    /// Removes those of this node's own journals that are obsolete. A journal that cannot be removed
    /// only takes up space.
    pub(crate) fn remove_files(&self, is_obsolete: impl Fn(u64) -> bool) {
        let obsolete: Vec<_> = self.current().own.extract_if(.., |it| is_obsolete(*it)).collect();
        for number in obsolete {
            if self.lock.keep() {
                let _ = fs::remove_file(path_of(&self.directory, number));
            }
        }
    }
}

/// Tries twice, because a snapshot that fills the disk frees that space once it has failed.
fn write_with_retry(
    snapshot_space: &Mutex<()>,
    mut rest: &[u8],
    mut write: impl FnMut(&[u8]) -> io::Result<usize>,
) -> io::Result<()> {
    // `write_all` would not tell how much it has written before a failure.
    let mut write_rest = || {
        while !rest.is_empty() {
            match write(rest) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => rest = &rest[written..],
                Err(why) if why.kind() == io::ErrorKind::Interrupted => {}
                Err(why) => return Err(why),
            }
        }
        Ok(())
    };

    write_rest().or_else(|_| {
        let _space = snapshot_space.lock().unwrap_or_else(PoisonError::into_inner);
        write_rest()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_append_gets_the_space_that_a_failing_snapshot_frees() {
        let snapshot_space = Mutex::default();
        let mut disk = Vec::new();

        // The disk is full after one byte, until the append holds the lock, which excludes a snapshot.
        let appended = write_with_retry(&snapshot_space, b"line", |rest| {
            let may_have_snapshot = snapshot_space.try_lock().is_ok();
            if may_have_snapshot && !disk.is_empty() {
                return Err(io::ErrorKind::StorageFull.into());
            }
            disk.write(&rest[..1])
        });

        appended.unwrap();
        assert_eq!(disk, b"line");
    }
}
