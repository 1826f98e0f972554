//! Where a report goes. Two paths are the same destination if they lead to the same file, however
//! they are spelled.

use std::ffi::OsString;
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use crate::files;

/// The number of symbolic links after which Linux gives up on a path.
const MAX_LINKS: usize = 40;

/// What a path stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Destination<'a> {
    Stdout,
    Stderr,
    /// A device, a pipe or an inherited file descriptor, which has no contents to replace.
    Stream(&'a Path),
    /// A file that a report replaces.
    File(&'a Path),
}

impl<'a> Destination<'a> {
    pub fn of(path: &'a Path) -> Self {
        // A discarded report must stay discarded, even if a standard stream is discarded too.
        let file = FileId::of(path).filter(|_| !is_same_file(path, Path::new("/dev/null")));
        let is_device = path.metadata().is_ok_and(|kind| !kind.is_file() && !kind.is_dir());
        let is_descriptor = is_same_file(directory_of(path), Path::new("/dev/fd"));

        if path == Path::new("-") || (file.is_some() && file == FileId::of_stdout()) {
            Self::Stdout
        } else if file.is_some() && file == FileId::of_stderr() {
            Self::Stderr
        } else if is_device || is_descriptor {
            Self::Stream(path)
        } else {
            Self::File(path)
        }
    }

    /// Creates missing directories, and checks that [`Self::write`] can succeed.
    pub(crate) fn check(self) -> io::Result<()> {
        match self {
            Self::Stdout | Self::Stderr => Ok(()),
            // Opening and closing a named pipe would end its reader.
            Self::Stream(path) => path.metadata().map(drop),
            Self::File(path) => files::check_writable(path),
        }
    }

    /// Appends to a stream, or replaces a file.
    pub fn write(self, contents: &[u8]) -> io::Result<()> {
        let written = match self {
            Self::Stdout => io::stdout().write_all(contents).and_then(|()| io::stdout().flush()),
            Self::Stderr => io::stderr().write_all(contents),
            Self::Stream(path) => OpenOptions::new().append(true).open(path)?.write_all(contents),
            Self::File(path) => files::write(path, contents),
        };
        match written {
            // A reader such as `head` may stop early.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            other => other,
        }
    }
}

/// Returns whether two paths lead to one file, or will once that file is created.
pub(crate) fn is_same_file(one: &Path, other: &Path) -> bool {
    let place = Place::of(one);
    place.is_some() && place == Place::of(other)
}

/// A file, or the name that a new file will have in a directory.
#[derive(PartialEq)]
enum Place {
    Existing(FileId),
    New(FileId, OsString),
}

impl Place {
    fn of(path: &Path) -> Option<Self> {
        if let Some(file) = FileId::of(path) {
            return Some(Self::Existing(file));
        }

        // A dangling link leads to its target as soon as another report has created the target.
        let follow = |link: &PathBuf| Some(directory_of(link).join(fs::read_link(link).ok()?));
        let target = std::iter::successors(Some(path.to_owned()), follow).take(MAX_LINKS).last()?;
        Some(Self::New(FileId::of(directory_of(&target))?, target.file_name()?.to_owned()))
    }
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// The identity of an existing file, directory, device or pipe.
#[cfg(unix)]
#[derive(PartialEq)]
pub(super) struct FileId {
    device: u64,
    inode: u64,
}

#[cfg(unix)]
impl FileId {
    fn of(path: &Path) -> Option<Self> {
        path.metadata().ok().map(Self::new)
    }

    pub(super) fn of_stdout() -> Option<Self> {
        Self::of_stream(io::stdout())
    }

    pub(super) fn of_stderr() -> Option<Self> {
        Self::of_stream(io::stderr())
    }

    fn of_stream(stream: impl std::os::fd::AsFd) -> Option<Self> {
        fs::File::from(stream.as_fd().try_clone_to_owned().ok()?).metadata().ok().map(Self::new)
    }

    fn new(file: fs::Metadata) -> Self {
        use std::os::unix::fs::MetadataExt;
        Self { device: file.dev(), inode: file.ino() }
    }
}

/// The canonical path of an existing file or directory. The standard streams have none.
#[cfg(not(unix))]
#[derive(PartialEq)]
struct FileId(PathBuf);

#[cfg(not(unix))]
impl FileId {
    fn of(path: &Path) -> Option<Self> {
        path.canonicalize().ok().map(Self)
    }

    fn of_stdout() -> Option<Self> {
        None
    }

    fn of_stderr() -> Option<Self> {
        None
    }
}
