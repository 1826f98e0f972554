//! Why a state directory cannot be used, and what to do about it.

use std::fs::TryLockError;
use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;

/// The reason why a state directory cannot be used.
#[derive(Debug, Error)]
pub enum StateError {
    /// The node cannot read or write the directory or a file in it.
    #[error("{}", describe_access(path, why))]
    Access {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system, or [`InvalidData`](io::ErrorKind::InvalidData) if a
        /// later version of the node wrote the file.
        why: io::Error,
    },
    /// Another running node has locked the directory.
    #[error(
        "{}: state directory is locked by another node; stop that node to take over its entries, \
         or give each node its own directory, which starts empty",
        .0.display()
    )]
    InUse(PathBuf),
    /// The directory holds the state of a node from another cluster.
    #[error(
        "{}: the state belongs to cluster `{cluster}`; start with that cluster name, or none if it \
         is empty, or see \"Rename a cluster\" in the manual; a new state directory abandons the \
         saved entries",
        path.display()
    )]
    Cluster {
        /// The state file.
        path: PathBuf,
        /// The name of the other cluster.
        cluster: String,
    },
    /// The state file is damaged, and the node has no other seed node to recover from. The file is
    /// unchanged.
    #[error(
        "{} is damaged: {cause}; restore it from a backup, add a seed to recover from peers, or \
         remove it to start with an empty store",
        path.display()
    )]
    Damaged {
        /// The state file.
        path: PathBuf,
        /// What is wrong with the file.
        cause: String,
    },
    /// The state file is damaged, and the seed nodes to recover from do not resolve. The file is
    /// unchanged, and a later start may succeed.
    #[error("{} is damaged: {cause}; recovering from peers needs a seed, but {why}", path.display())]
    UnresolvedSeed {
        /// The state file.
        path: PathBuf,
        /// What is wrong with the file.
        cause: String,
        /// The error of the lookup.
        why: io::Error,
    },
}

impl StateError {
    /// The error for a state directory whose thread the system has refused.
    pub(crate) fn thread_refused(directory: &Path, why: io::Error) -> Self {
        let why = io::Error::new(why.kind(), ThreadRefused(why));
        Self::Access { path: directory.to_owned(), why }
    }

    pub(super) fn unreadable(path: &Path, why: io::Error) -> Self {
        let why = io::Error::new(why.kind(), Unreadable(why));
        Self::Access { path: path.to_owned(), why }
    }

    /// The error without its remedy.
    pub(crate) fn cause(&self) -> String {
        match self {
            Self::Access { path, why } => format!("cannot write {}: {why}", path.display()),
            other => other.to_string(),
        }
    }

    pub(super) fn of_lock(directory: &Path, error: TryLockError) -> Self {
        match error {
            TryLockError::WouldBlock => Self::InUse(directory.to_owned()),
            TryLockError::Error(why) => Self::Access { path: directory.to_owned(), why },
        }
    }
}

#[derive(Debug, Error)]
#[error("cannot start a thread for the state directory: {0}")]
struct ThreadRefused(io::Error);

#[derive(Debug, Error)]
#[error(transparent)]
struct Unreadable(io::Error);

fn describe_access(path: &Path, why: &io::Error) -> String {
    let is_read = why.get_ref().is_some_and(|cause| cause.is::<Unreadable>());
    let lacks_thread = why.get_ref().is_some_and(|cause| cause.is::<ThreadRefused>());
    let remedy = if lacks_thread || why.kind() == io::ErrorKind::OutOfMemory {
        "check the process's limits on threads and memory"
    } else if is_read {
        "check its owner and mode"
    } else if why.kind() == io::ErrorKind::InvalidData {
        "upgrade the node; a new state directory abandons the saved entries"
    } else {
        "check that the state directory is writable and the disk is not full"
    };

    let action = if is_read { "cannot read " } else { "" };
    format!("{action}{}: {why}; {remedy}", path.display())
}
