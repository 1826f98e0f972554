//! The output file, which belongs to another application and must keep its owner and permissions.

use std::fmt;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use crate::atomic_file::Replacement;

/// The longest chain of symbolic links that Linux follows.
const MAX_LINKS: usize = 40;
/// The mode of a temporary file that only this user may read.
const PRIVATE_MODE: u32 = 0o600;
/// The mode of an output file that does not exist yet, before the umask is applied.
const DEFAULT_MODE: u32 = 0o666;

/// Where the rendered text goes.
#[derive(Debug, Clone)]
pub(super) enum Output {
    File(PathBuf),
    /// A stream is written through this process's own descriptor. Opening it by name would replace
    /// or overwrite a log that it is redirected to.
    Stdout,
    Stderr,
}

impl Output {
    pub(super) fn new(path: &Path) -> Self {
        match path.to_str() {
            Some("-" | "/dev/stdout" | "/dev/fd/1" | "/proc/self/fd/1") => Self::Stdout,
            Some("/dev/stderr" | "/dev/fd/2" | "/proc/self/fd/2") => Self::Stderr,
            _ => Self::File(path.to_owned()),
        }
    }

    pub(super) fn is_missing(&self) -> bool {
        matches!(self, Self::File(path) if matches!(path.try_exists(), Ok(false)))
    }

    pub(super) fn has_old_contents(&self) -> bool {
        let Self::File(path) = self else { return false };
        path.metadata().map_or_else(|why| why.kind() != ErrorKind::NotFound, |file| file.len() > 0)
    }

    /// Whether the output is this regular file, under any of its names.
    pub(super) fn is_same_file(&self, other: &Path) -> bool {
        #[cfg(unix)]
        let identity = |path: &Path| {
            use std::os::unix::fs::MetadataExt;
            path.metadata().ok().map(|file| (file.dev(), file.ino()))
        };
        #[cfg(not(unix))]
        let identity = |path: &Path| path.canonicalize().ok();

        matches!(self, Self::File(path) if path.is_file() && identity(path) == identity(other))
    }

    /// The current contents, unless the output is a stream or a device.
    pub(super) fn contents(&self) -> Option<Vec<u8>> {
        match self {
            Self::File(path) if path.is_file() => fs::read(path).ok(),
            _ => None,
        }
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::Stdout => f.write_str("standard output"),
            Self::Stderr => f.write_str("standard error"),
        }
    }
}

/// The new contents in a temporary file, which is removed unless it is installed.
pub(super) struct Candidate<'a> {
    text: &'a str,
    /// The path of the temporary file.
    path: PathBuf,
    file: Replacement,
    target: PathBuf,
    method: Method,
}

/// How a candidate is installed.
enum Method {
    Rename,
    /// The target is a device or a pipe, or its directory is not writable.
    Overwrite,
    Print(Box<dyn Write>),
}

impl<'a> Candidate<'a> {
    pub(super) fn write(output: &Output, text: &'a str) -> io::Result<Self> {
        let printed = |stream: Box<dyn Write>| -> io::Result<Self> {
            let candidate = Self::elsewhere(Path::new(""), text)?;
            Ok(Self { method: Method::Print(stream), ..candidate })
        };
        let candidate = match output {
            Output::File(path) => Self::for_file(path, text)?,
            Output::Stdout => printed(Box::new(io::stdout()))?,
            Output::Stderr => printed(Box::new(io::stderr()))?,
        };
        candidate.file.file().write_all(text.as_bytes())?;
        Ok(candidate)
    }

    /// Chooses the place of the temporary file, next to the output if that can be replaced.
    fn for_file(output: &Path, text: &'a str) -> io::Result<Self> {
        let old = match fs::metadata(output) {
            Ok(old) => old,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Self::beside(output, text, DEFAULT_MODE);
            }
            Err(error) => return Err(error),
        };
        if old.is_dir() {
            return Err(ErrorKind::IsADirectory.into());
        }
        if !old.is_file() {
            return Self::elsewhere(output, text);
        }

        match Self::beside(output, text, PRIVATE_MODE) {
            Ok(candidate) => {
                copy_access(output, &old, candidate.file.file())?;
                Ok(candidate)
            }
            Err(error) if is_read_only(&error) => Self::elsewhere(output, text),
            Err(error) => Err(error),
        }
    }

    /// Creates the file next to the target. If `output` is a symbolic link, the link stays.
    fn beside(output: &Path, text: &'a str, mode: u32) -> io::Result<Self> {
        // `canonicalize` would fail for a link whose target does not exist yet.
        let follow = |link: &PathBuf| Some(link.parent()?.join(link.read_link().ok()?));
        let chain = std::iter::successors(Some(output.to_owned()), follow);
        let target = chain.take(MAX_LINKS + 1).last().unwrap_or_default();

        let path = std::path::absolute(target.with_file_name(temporary_name()))?;
        let file = Replacement::create(path.clone(), mode)?;
        Ok(Self { text, path, file, target, method: Method::Rename })
    }

    /// Creates the file in the temporary directory. The output is then overwritten in place.
    fn elsewhere(output: &Path, text: &'a str) -> io::Result<Self> {
        let path = std::env::temp_dir().join(temporary_name());
        let file = Replacement::create(path.clone(), PRIVATE_MODE)?;
        Ok(Self { text, path, file, target: output.to_owned(), method: Method::Overwrite })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Makes the text the contents of the output.
    pub(super) fn install(self) -> io::Result<()> {
        if let Method::Print(mut stream) = self.method {
            return stream.write_all(self.text.as_bytes()).and_then(|()| stream.flush());
        }

        if let Method::Rename = self.method {
            match self.file.commit(&self.target) {
                // The target is a mount point, such as a single file mounted into a container.
                Err(error) if error.kind() == ErrorKind::ResourceBusy => {}
                result => return result,
            }
        }

        // Truncating last means that a reader never finds the file empty.
        let mut file = File::options().write(true).open(&self.target)?;
        file.write_all(self.text.as_bytes())?;
        if file.metadata()?.is_file() {
            file.set_len(self.text.len() as u64)?;
            file.sync_all()?;
        }
        Ok(())
    }
}

/// A hidden name that no `include *.conf` matches and that nobody can predict.
fn temporary_name() -> String {
    format!(".mumbai-gossip-{:016x}.new", rand::random::<u64>())
}

pub(super) fn is_read_only(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem)
}

/// Gives the new file the owner, group, mode and ACL of the old file at `path`.
fn copy_access(path: &Path, old: &Metadata, new: &File) -> io::Result<()> {
    #[cfg(unix)]
    {
        use std::os::unix::fs::{MetadataExt, fchown};
        // Only root may change the owner, but any member of the group may set the group.
        let _ = fchown(new, Some(old.uid()), Some(old.gid()))
            .or_else(|_| fchown(new, None, Some(old.gid())));
    }
    copy_extended_attributes(path, new)?;
    new.set_permissions(old.permissions())
}

#[cfg(target_os = "linux")]
fn copy_extended_attributes(path: &Path, new: &File) -> io::Result<()> {
    use crate::cli::terminal::report;
    use rustix::fs::{XattrFlags, fremovexattr, fsetxattr, getxattr};
    use rustix::io::Errno;

    const ACL: &str = "system.posix_acl_access";
    const SELINUX_LABEL: &str = "security.selinux";
    const MAX_SIZE: usize = 1 << 16;

    let mut value = vec![0; MAX_SIZE];
    match getxattr(path, ACL, &mut value[..]) {
        Ok(length) => match fsetxattr(new, ACL, &value[..length], XattrFlags::empty()) {
            // The ACL names a user that does not exist in this container.
            Err(Errno::INVAL) => report(&format!("cannot keep the ACL of {}", path.display())),
            result => result?,
        },
        // The new file may have inherited an ACL from its directory.
        Err(_) => drop(fremovexattr(new, ACL)),
    }

    if let Ok(length) = getxattr(path, SELINUX_LABEL, &mut value[..]) {
        // The policy may forbid this, and then the directory's default label applies.
        let _ = fsetxattr(new, SELINUX_LABEL, &value[..length], XattrFlags::empty());
    }
    Ok(())
}

#[cfg(not(target_os = "linux"))]
fn copy_extended_attributes(_: &Path, _: &File) -> io::Result<()> {
    Ok(())
}
