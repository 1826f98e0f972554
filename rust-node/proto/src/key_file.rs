//! Reads the file with the keys of a node (chapter 15). This is the crate's only I/O. It is here
//! because only the crate of `Keyring` can give it the method `from_file`.

extern crate std;

use std::fs;
use std::io::{self, Read};
use std::path::{self, Path, PathBuf};

use thiserror::Error;

use crate::literal_path::shell_advice;
use crate::prelude::*;
use crate::sealed::{Keyring, KeyringError};

/// The largest key file, in bytes. This is more than eight keys with long comments need.
const MAX_FILE: u64 = 1 << 16;
/// A path with this many hex digits in a row may be a key that was passed in place of a path.
const KEY_LIKE_DIGITS: usize = 32;

/// The reason why a key file cannot be used.
#[derive(Debug, Error)]
pub enum KeyFileError {
    /// The file cannot be read.
    #[error("{}: {why}{}", path.display(), remedy(path, why))]
    Read {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        why: io::Error,
    },
    /// The file does not exist, and its path looks like a key, so the error does not repeat it.
    #[error(
        "the key file's path looks like a key; save the key in a file, and pass that file's path"
    )]
    KeyAsName,
    /// The file's contents are invalid.
    #[error("{}: {why}", path.display())]
    Invalid {
        /// The file.
        path: PathBuf,
        /// What is wrong, and in which line.
        why: KeyringError,
    },
}

fn remedy(path: &Path, why: &io::Error) -> &'static str {
    match why.kind() {
        // The error from `parse` already includes a remedy.
        io::ErrorKind::InvalidData => "",
        _ => shell_advice(&path.to_string_lossy())
            .unwrap_or("; check that the key file exists and is readable"),
    }
}

impl Keyring {
    /// Reads a key file. A `Node` with this keyring reloads the file within five seconds of each
    /// change, and keeps its current keys while the file is missing or invalid. A relative path is
    /// resolved now. A pipe is read only once.
    ///
    /// # Errors
    /// Returns a [`KeyFileError`] if the file cannot be read, or if its contents are invalid.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, KeyFileError> {
        let path = path.as_ref();
        let mut keyring = parse(path, &read(path)?)?;
        let unreadable = |why| KeyFileError::Read { path: path.to_owned(), why };
        if path.metadata().map_err(unreadable)?.is_file() {
            keyring.file = Some(path::absolute(path).unwrap_or_else(|_| path.to_owned()));
        }
        Ok(keyring)
    }

    /// Returns the file that a node with this keyring reloads.
    #[doc(hidden)]
    pub fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }
}

/// Returns the contents of a key file.
pub fn read(path: &Path) -> Result<Vec<u8>, KeyFileError> {
    read_limited(path).map_err(|why| {
        if looks_like_key(path) {
            KeyFileError::KeyAsName
        } else {
            KeyFileError::Read { path: path.to_owned(), why }
        }
    })
}

fn read_limited(path: &Path) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    fs::File::open(path)?.take(MAX_FILE + 1).read_to_end(&mut text)?;
    if text.len() as u64 > MAX_FILE {
        return Err(io::Error::other("the file is larger than 64 KiB"));
    }
    Ok(text)
}

fn looks_like_key(path: &Path) -> bool {
    let name = path.to_string_lossy();
    let mut hex_runs = name.split(|c: char| !c.is_ascii_hexdigit());
    hex_runs.any(|digits| digits.len() >= KEY_LIKE_DIGITS)
}

/// Returns the keys in the contents of a key file.
pub fn parse(path: &Path, text: &[u8]) -> Result<Keyring, KeyFileError> {
    let has_byte_order_mark =
        matches!(text, [0xef, 0xbb, 0xbf, ..] | [0xff, 0xfe, ..] | [0xfe, 0xff, ..]);
    // PowerShell appends UTF-16 to any file.
    if has_byte_order_mark || text.contains(&0) {
        let why = "the file is UTF-16 or starts with a byte-order mark; save it as plain UTF-8";
        let why = io::Error::new(io::ErrorKind::InvalidData, why);
        return Err(KeyFileError::Read { path: path.to_owned(), why });
    }

    let keyring = String::from_utf8_lossy(text).parse();
    keyring.map_err(|why| KeyFileError::Invalid { path: path.to_owned(), why })
}
