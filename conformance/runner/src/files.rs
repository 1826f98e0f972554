//! Reads and writes the files that users see: implementation files, scenarios and reports.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

/// The size limit for input files, in bytes.
const MAX_SIZE: u64 = 16 << 20;

/// The encodings in which editors and shells save text files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encoding {
    Utf8,
    Utf8WithBom,
    /// The default of Windows PowerShell.
    Utf16LittleEndian,
    Utf16BigEndian,
}

impl Encoding {
    /// Encodes `text`, including the byte-order mark if this encoding has one.
    pub(crate) fn encode(self, text: &str) -> Vec<u8> {
        let marked = format!("\u{feff}{text}");
        match self {
            Self::Utf8 => text.into(),
            Self::Utf8WithBom => marked.into_bytes(),
            Self::Utf16LittleEndian => marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            Self::Utf16BigEndian => marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        }
    }
}

/// Reads a text file in any [`Encoding`], and returns the text without a byte-order mark.
pub(crate) fn read_with_encoding(path: &Path) -> io::Result<(String, Encoding)> {
    let bytes = read_bytes(path)?;
    let utf8 = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok();
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = bytes.as_chunks::<2>().0.iter().map(|pair| unit(*pair)).collect();
        String::from_utf16(&units).ok()
    };

    let (text, encoding) = match &bytes[..] {
        [0xff, 0xfe, rest @ ..] => (utf16(rest, u16::from_le_bytes), Encoding::Utf16LittleEndian),
        [0xfe, 0xff, rest @ ..] => (utf16(rest, u16::from_be_bytes), Encoding::Utf16BigEndian),
        [0xef, 0xbb, 0xbf, rest @ ..] => (utf8(rest), Encoding::Utf8WithBom),
        all => (utf8(all), Encoding::Utf8),
    };

    let invalid = || io::Error::other("the file is neither UTF-8 nor UTF-16; save it as UTF-8");
    Ok((text.ok_or_else(invalid)?, encoding))
}

/// Reads a text file in any [`Encoding`].
pub(crate) fn read_text(path: &Path) -> io::Result<String> {
    read_with_encoding(path).map(|(text, _)| text)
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
        Ok(existing) if existing.is_file() => OpenOptions::new().append(true).open(path).map(drop),
        // Opening and closing a named pipe would end its reader.
        Ok(_) => Ok(()),
        Err(_) if path.to_string_lossy().ends_with(std::path::is_separator) => {
            Err(io::ErrorKind::IsADirectory.into())
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let temporary = temporary_sibling(path);
            File::create_new(&temporary).and_then(|_| fs::remove_file(&temporary))
        }
        Err(error) => Err(error),
    }
}

/// Writes a file. A regular file is replaced atomically and keeps its permissions, so an
/// interrupted run or a full disk cannot leave it truncated.
///
/// Links, devices, mount points and files in read-only directories cannot be replaced by renaming,
/// so they are written in place.
pub(crate) fn write(path: &Path, contents: &[u8]) -> io::Result<()> {
    let existing = fs::symlink_metadata(path).ok();
    if existing.as_ref().is_some_and(|existing| !is_replaceable(existing)) {
        return fs::write(path, contents);
    }

    let temporary = temporary_sibling(path);
    let Ok(file) = File::create_new(&temporary) else { return fs::write(path, contents) };
    let written = fill_and_close(file, contents, existing);

    let replaced =
        written.and_then(|()| fs::rename(&temporary, path).or_else(|_| fs::write(path, contents)));
    // After a successful rename there is nothing left to remove.
    let _ = fs::remove_file(&temporary);
    replaced
}

/// Writes the contents, and gives the file the permissions of the file that it will replace.
fn fill_and_close(
    mut file: File,
    contents: &[u8],
    existing: Option<fs::Metadata>,
) -> io::Result<()> {
    file.write_all(contents)?;
    if let Some(existing) = existing {
        file.set_permissions(existing.permissions())?;
    }
    Ok(())
}

fn is_replaceable(existing: &fs::Metadata) -> bool {
    #[cfg(unix)]
    if std::os::unix::fs::MetadataExt::nlink(existing) > 1 {
        return false;
    }
    existing.is_file()
}

fn temporary_sibling(path: &Path) -> PathBuf {
    path.with_file_name(format!(".mumbai-conformance-{:016x}.tmp", rand::random::<u64>()))
}

#[cfg(test)]
mod tests {
    use super::*;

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
