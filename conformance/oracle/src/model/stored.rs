//! Entries with their keys, paths and digests.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde_json::Value;

use super::spelling::longest_spelling;
use super::time::{Time, to_time};
use crate::pattern::short;
use crate::store::{Entry, digest, path};

/// The digests of a SYNC request, by digit.
pub(super) type Digests = BTreeMap<char, u64>;

/// Entries by key.
pub(super) type Entries = BTreeMap<String, Stored>;

/// An entry with its key. Two entries are equal if their canonical forms are.
#[derive(Debug, Clone)]
pub struct Stored {
    entry: Arc<Entry>,
    pub(super) key: Arc<str>,
    pub(super) path: Arc<str>,
    pub(super) digest: u64,
    /// The length of the canonical form.
    pub(super) size: usize,
    /// The length in the spelling of [`longest_spelling`].
    pub(super) longest_size: usize,
}

impl Stored {
    pub(super) fn new(key: &str, entry: Entry) -> Self {
        let text = entry.canonical(key);
        let digest = u64::from_str_radix(&digest(&text), 16).unwrap_or_default();
        Self {
            entry: entry.into(),
            key: key.into(),
            path: path(key).into(),
            digest,
            size: text.len(),
            longest_size: longest_spelling(&text),
        }
    }

    /// Of two entries for a key, a node keeps the one with the greater rank (MGP1-STO-006).
    pub(super) fn rank(&self) -> (u64, u64) {
        (self.timestamp, self.digest)
    }

    /// The entry's `timestamp`.
    pub fn time(&self) -> Time {
        to_time(self.timestamp)
    }
}

impl std::ops::Deref for Stored {
    type Target = Entry;

    fn deref(&self) -> &Entry {
        &self.entry
    }
}

impl PartialEq for Stored {
    fn eq(&self, other: &Self) -> bool {
        self.digest == other.digest
    }
}

impl fmt::Display for Stored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.deleted, self.registered) {
            (true, _) => write!(f, "a tombstone")?,
            (_, true) => write!(f, "the registration {}", short(&self.value))?,
            _ => write!(f, "the value {}", short(&self.value))?,
        }
        write!(f, " of {} dated {}", self.source_node, self.timestamp)
    }
}

pub(super) fn describe(entry: Option<&Stored>) -> String {
    entry.map_or_else(|| "nothing".to_owned(), Stored::to_string)
}

/// A tombstone whose writer and `timestamp` are still to be set.
pub(super) fn tombstone() -> Entry {
    Entry {
        value: Value::Null,
        timestamp: 0,
        source_node: String::new(),
        deleted: true,
        registered: false,
    }
}

/// The entries below a prefix, by the next digit of their paths.
pub(super) fn groups<'a>(entries: &'a Entries, prefix: &str) -> BTreeMap<char, Vec<&'a Stored>> {
    let mut groups: BTreeMap<char, Vec<&Stored>> = BTreeMap::new();
    for entry in entries.values() {
        if let Some(digit) = entry.path.strip_prefix(prefix).and_then(|rest| rest.chars().next()) {
            groups.entry(digit).or_default().push(entry);
        }
    }
    groups
}

/// The digest of several entries, which is the XOR of their digests.
pub(super) fn digest_of(group: &[&Stored]) -> u64 {
    group.iter().fold(0, |all, entry| all ^ entry.digest)
}

/// The digests of a request for this prefix.
pub(super) fn digests(entries: &Entries, prefix: &str) -> Digests {
    groups(entries, prefix).iter().map(|(digit, group)| (*digit, digest_of(group))).collect()
}
