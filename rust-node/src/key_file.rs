//! The file with the keys of a node, which may change while the node runs (chapter 15).

use std::path::{Path, PathBuf};

use mumbai_gossip_proto::KeyFileError;
use mumbai_gossip_proto::internal::{parse_key_file, read_key_file};
use sha2::{Digest, Sha256};

use crate::sealed::Keyring;

const KEY_DIGITS: usize = 64;

/// Logs the warnings that a node would log about a valid file.
#[cfg(feature = "node-cli")]
pub(crate) fn inspect(path: &Path) {
    let mut file = KeyFile::new(path.to_owned());
    // Only the second read parses the file.
    let _ = file.check();
    let _ = file.check();
}

/// The SHA-256 hash of a file's text. It shows changes, and reveals no key.
type TextHash = [u8; 32];

/// A key file, and what earlier reads have found in it.
pub(crate) struct KeyFile {
    pub(crate) path: PathBuf,
    /// The text that the last read found.
    last: Option<TextHash>,
    /// The text whose keys are used.
    used: Option<TextHash>,
    /// The text that all users of this host could read or write at the last read.
    shared: Option<TextHash>,
}

impl KeyFile {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self { path, last: None, used: None, shared: None }
    }

    /// Reads the file. Returns its keys if they are new and two reads in a row found the same text,
    /// because a file that is changing could be half written (MGP1-SEA-013).
    pub(crate) fn check(&mut self) -> Result<Option<Keyring>, KeyFileError> {
        let text = read_key_file(&self.path)?;
        let found = Some(Sha256::digest(&text).into());

        // `chmod` cannot revoke a key that an untrusted user has read, so rotate that key too.
        if self.becomes_shared(found) {
            let path = self.path.display();
            tracing::warn!(
                "{path}: every user on this host can read or write the encryption keys; run `chmod o= {path}`"
            );
        }

        let previous = std::mem::replace(&mut self.last, found);
        if previous != found || self.used == found {
            return Ok(None);
        }

        let keyring = parse_key_file(&self.path, &text)?;
        self.used = found;
        if let Some(line) = key_in_comment(&String::from_utf8_lossy(&text)) {
            let path = self.path.display();
            tracing::warn!(
                "{path}: line {line} has a key in its comment, so that key is not used; move it to a line of its own, or delete it if it is retired"
            );
        }
        Ok(Some(keyring))
    }

    /// Whether all users of this host have access to a text for the first time. It is not an error,
    /// because files in containers often have this mode.
    fn becomes_shared(&mut self, text: Option<TextHash>) -> bool {
        let shared = if is_shared(&self.path) { text } else { None };
        let previous = std::mem::replace(&mut self.shared, shared);
        shared.is_some() && shared != previous
    }
}

/// The number of the first line with a key after other text, as appending to a file without a final
/// line feed leaves it. A key that directly follows `#` was commented out on purpose.
///
/// The comment that `keygen` prints ends with a key id, so an appended key is the last 64 digits of
/// the comment's long hex number.
fn key_in_comment(text: &str) -> Option<usize> {
    let has_key = |line: &str| {
        let line = line.trim_start_matches(['#', ' ', '\t']);
        let mut runs = line.split(|c: char| !c.is_ascii_hexdigit()).map(str::len);
        runs.next() > Some(KEY_DIGITS) || runs.any(|digits| digits >= KEY_DIGITS)
    };
    text.lines().position(has_key).map(|index| index + 1)
}

#[cfg(unix)]
fn is_shared(path: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt;
    const OTHERS_READ_OR_WRITE: u32 = 0o006;
    std::fs::metadata(path).is_ok_and(|file| file.permissions().mode() & OTHERS_READ_OR_WRITE != 0)
}

#[cfg(not(unix))]
fn is_shared(_: &Path) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::fs;

    use super::*;

    const OLD: &str = "0000000000000000000000000000000000000000000000000000000000000000";
    const NEW: &str = "1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f";

    /// A file that is in use with the old key.
    fn used_file() -> (tempfile::TempDir, KeyFile) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keys");
        fs::write(&path, OLD).unwrap();
        let mut file = KeyFile::new(path);
        assert!(file.check().unwrap().is_none());
        assert!(file.check().unwrap().is_some());
        (folder, file)
    }

    #[test]
    fn a_half_written_file_is_not_used() {
        let (_folder, mut file) = used_file();
        for half in [format!("{NEW}\n"), format!("{NEW}\n{}", &OLD[..20])] {
            fs::write(&file.path, half).unwrap();
            assert!(file.check().unwrap().is_none());
        }

        fs::write(&file.path, format!("{NEW}\n{OLD}")).unwrap();
        assert!(file.check().unwrap().is_none(), "it could still be half written");
        assert_eq!(file.check().unwrap().unwrap().ids().count(), 2);
        assert!(file.check().unwrap().is_none(), "nothing changed");
    }

    #[cfg(unix)]
    #[test]
    fn each_change_that_lets_all_users_read_the_keys_is_noticed_once() {
        use std::os::unix::fs::PermissionsExt;
        let (_folder, mut file) = used_file();
        let mut noticed = |mode, text| {
            fs::set_permissions(&file.path, fs::Permissions::from_mode(mode)).unwrap();
            file.becomes_shared(Some([text; 32]))
        };

        assert!(!noticed(0o640, 1));
        assert!(noticed(0o644, 1));
        assert!(!noticed(0o644, 1));
        assert!(noticed(0o644, 2), "new keys");
        assert!(!noticed(0o600, 2));
        assert!(noticed(0o602, 2));
    }

    #[test]
    fn a_key_that_was_appended_to_a_comment_is_noticed() {
        for end in [format!("{OLD} # 0a1b2c3d"), "# keys".into(), "# 1".into(), format!("#{OLD}")] {
            assert_eq!(key_in_comment(&format!("\n{end}{NEW} # 4e5f6a7b\n")), Some(2), "{end}");
        }
        assert_eq!(key_in_comment(&format!("{NEW} # 4e5f6a7b\n# {OLD} # 0a1b2c3d\n")), None);
    }

    #[test]
    fn an_invalid_or_missing_file_replaces_no_keys() {
        let (_folder, mut file) = used_file();
        for text in ["", &NEW[1..], "key"] {
            fs::write(&file.path, text).unwrap();
            assert!(file.check().unwrap().is_none());
            let error = file.check().unwrap_err().to_string();
            assert!(error.starts_with(&*file.path.to_string_lossy()), "{error}");
        }

        fs::remove_file(&file.path).unwrap();
        assert_matches!(file.check(), Err(KeyFileError::Read { .. }));

        fs::write(&file.path, NEW).unwrap();
        file.check().unwrap();
        assert!(file.check().unwrap().is_some(), "a valid file is used again");
    }
}
