//! Reads and writes the files that users see: implementation files, scenarios and reports.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::path::Path;

use tempfile::NamedTempFile;

/// The size limit for input files, in bytes.
const MAX_SIZE: u64 = 16 << 20;

/// Reads a UTF-8 file as it is, with its byte order mark and its line endings.
pub(crate) fn read_verbatim(path: &Path) -> io::Result<String> {
    // UTF-16 without a byte order mark can be valid UTF-8, but is full of NUL characters.
    let text = String::from_utf8(read_bytes(path)?).ok().filter(|text| !text.contains('\0'));
    text.ok_or_else(|| {
        io::Error::other("the file is in another encoding, such as UTF-16; save it as UTF-8")
    })
}

/// Reads a UTF-8 file. A byte order mark and CRLF make no difference to the result.
pub(crate) fn read_text(path: &Path) -> io::Result<String> {
    Ok(read_verbatim(path)?.trim_start_matches('\u{feff}').replace("\r\n", "\n"))
}

/// Reads a file of at most [`MAX_SIZE`] bytes.
pub(crate) fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(MAX_SIZE + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_SIZE {
        return Err(io::Error::other("it has more than 16 MB, so it is probably another file"));
    }
    Ok(bytes)
}

/// Creates the parent directory of `path` and checks that [`write`] can succeed, without creating
/// or changing the file.
pub(crate) fn check_writable(path: &Path) -> io::Result<()> {
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)?;
    }

    match fs::metadata(path) {
        Ok(existing) if existing.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
        Ok(existing) if existing.is_file() => {
            OpenOptions::new().append(true).open(path)?;
            temporary_beside(&path.canonicalize()?).map(drop)
        }
        // Opening and closing a named pipe would end its reader.
        Ok(_) => Ok(()),
        Err(_) if path.to_string_lossy().ends_with(std::path::is_separator) => {
            Err(io::ErrorKind::IsADirectory.into())
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => temporary_beside(path).map(drop),
        Err(error) => Err(error),
    }
}

/// Writes a file. A regular file is replaced atomically and keeps its permissions, so an
/// interrupted run or a full disk cannot leave it truncated.
pub(crate) fn write(path: &Path, contents: &[u8]) -> io::Result<()> {
    let existing = fs::metadata(path).ok();
    if existing.as_ref().is_some_and(|existing| !existing.is_file()) {
        // A device or a pipe, such as /dev/stdout, has no contents to replace.
        return fs::write(path, contents);
    }

    let target = if existing.is_some() { path.canonicalize()? } else { path.to_owned() };
    let mut temporary = temporary_beside(&target)?;
    temporary.write_all(contents)?;
    if let Some(existing) = existing {
        temporary.as_file().set_permissions(existing.permissions())?;
    }
    temporary.persist(target)?;
    Ok(())
}

/// Creates a temporary file with the permissions of an ordinary new file.
fn temporary_beside(path: &Path) -> io::Result<NamedTempFile> {
    let directory = path.parent().unwrap_or(Path::new("."));
    let mut builder = tempfile::Builder::new();
    builder.prefix(".mumbai-conformance-").make_in(directory, |path| File::create_new(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> io::Result<String> {
        let file = NamedTempFile::new().unwrap();
        fs::write(&file, bytes).unwrap();
        read_text(file.path())
    }

    #[test]
    fn a_byte_order_mark_and_crlf_make_no_difference() {
        assert_eq!(read("\u{feff}a\r\nb\r\n".as_bytes()).unwrap(), "a\nb\n");
    }

    #[test]
    fn utf_16_is_refused_by_name() {
        for text in ["\u{feff}a = 1", "a = 1"] {
            let bytes = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
            assert!(read(&bytes).unwrap_err().to_string().contains("UTF-16"));
        }
    }

    #[test]
    fn checking_a_new_file_leaves_nothing_behind() {
        let directory = tempfile::tempdir().unwrap();
        check_writable(&directory.path().join("new/report.xml")).unwrap();
        assert_eq!(fs::read_dir(directory.path().join("new")).unwrap().count(), 0);
    }

    #[test]
    fn a_directory_is_not_a_writable_file() {
        let directory = tempfile::tempdir().unwrap();
        assert!(check_writable(directory.path()).is_err());
        assert!(check_writable(&directory.path().join("new/")).is_err());
    }

    #[cfg(unix)]
    #[test]
    fn writing_keeps_permissions_and_links() {
        use std::os::unix::fs::{PermissionsExt, symlink};

        let directory = tempfile::tempdir().unwrap();
        let [file, link] = ["file", "link"].map(|name| directory.path().join(name));
        fs::write(&file, "old").unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
        symlink(&file, &link).unwrap();

        for (path, contents) in [(&file, "direct"), (&link, "through the link")] {
            write(path, contents.as_bytes()).unwrap();
            assert_eq!(fs::read_to_string(&file).unwrap(), contents);
            assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o640);
        }

        assert!(link.is_symlink());
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2);
    }
}
