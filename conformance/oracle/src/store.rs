//! Chapters 6 and 8: entries, their order and their digests.

use std::cmp::Ordering;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::canonical::{MISTAKES, RFC_8785, json_equal};
use super::fields::{MAX_NODE_ID, integer, is_name, optional};

/// How a digest is defined. No requirement says so itself, so the report of a wrong digest does.
pub const DIGEST_RULE: &str = "SYNC compares digests: the first 16 hex digits of the SHA-256 of each \
    entry's canonical form (chapter 8), combined with XOR below a prefix";

/// Largest entry in canonical form, in bytes (MGP1-STO-004).
pub const MAX_ENTRY_SIZE: usize = 640;
/// Longest key, in bytes (MGP1-STO-001).
const MAX_KEY: usize = 256;

/// A valid entry, without its key.
#[derive(Debug, Clone)]
pub struct Entry {
    /// The value; null in a tombstone.
    pub value: Value,
    /// The writer's wall clock at the write, in milliseconds.
    pub timestamp: u64,
    /// The writer.
    pub source_node: String,
    /// Whether it is a tombstone.
    pub deleted: bool,
    /// Whether it is a registration.
    pub registered: bool,
}

/// Values are compared under JSON equality, because one node can show as `1.0` what another shows
/// as `1`.
impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        let Self { value, timestamp, source_node, deleted, registered } = self;
        *timestamp == other.timestamp
            && *source_node == other.source_node
            && *deleted == other.deleted
            && *registered == other.registered
            && json_equal(value, &other.value)
    }
}

impl Entry {
    /// Checks one member of `localData`.
    ///
    /// # Errors
    /// The reason to skip it (MGP1-STO-001 to MGP1-STO-004).
    pub fn check(key: &str, value: &Value) -> Result<Self, &'static str> {
        if !(1..=MAX_KEY).contains(&key.len()) {
            return Err("entry.key");
        }
        let entry = Self::read(value).ok_or("entry.shape")?;
        if entry.deleted && (!entry.value.is_null() || entry.registered) {
            return Err("entry.tombstone");
        }
        if entry.may_be_long(key) && entry.canonical(key).len() > MAX_ENTRY_SIZE {
            return Err("entry.size");
        }
        Ok(entry)
    }

    /// Whether the entry can exceed the size limit. Most entries are far below it, and computing
    /// their canonical form would take much of a run's time.
    fn may_be_long(&self, key: &str) -> bool {
        /// The longest spelling of one byte of a string, which is `\uXXXX`.
        const MAX_ESCAPE: usize = 6;
        /// A bound on all parts of an entry other than its key and a string value.
        const MAX_OTHER_PARTS: usize = 200;

        let text = self.value.as_str().unwrap_or_default();
        self.value.is_array()
            || self.value.is_object()
            || MAX_ESCAPE * (key.len() + text.len()) + MAX_OTHER_PARTS > MAX_ENTRY_SIZE
    }

    /// Reads an entry that a node holds, without the checks of a receiver.
    pub fn read(value: &Value) -> Option<Self> {
        let members = value.as_object()?;
        let flag = |name: &str| optional(members, name).map_or(Some(false), Value::as_bool);
        let source = members.get("sourceNode")?.as_str()?;
        Some(Self {
            value: members.get("value").cloned().unwrap_or(Value::Null),
            timestamp: integer(members.get("timestamp"))?,
            source_node: is_name(source, MAX_NODE_ID).then(|| source.to_owned())?,
            deleted: flag("deleted")?,
            registered: flag("registered")?,
        })
    }

    /// The entry as chapter 10 shows it: exactly five members.
    pub fn to_value(&self) -> Value {
        json!({
            "value": self.value, "timestamp": self.timestamp, "sourceNode": self.source_node,
            "deleted": self.deleted, "registered": self.registered,
        })
    }

    /// The fields of the canonical form, which omits `deleted` and `registered` if they are false.
    fn fields(&self) -> Value {
        let mut object = json!({
            "value": self.value, "timestamp": self.timestamp, "sourceNode": self.source_node,
        });
        for (name, flag) in [("deleted", self.deleted), ("registered", self.registered)] {
            if flag {
                object[name] = json!(true);
            }
        }
        object
    }

    /// The canonical form: `"key":{…}`.
    pub fn canonical(&self, key: &str) -> String {
        RFC_8785.member(key, &self.fields())
    }

    /// The canonical form, and what nodes hash by mistake instead.
    pub fn likely_texts(&self, key: &str) -> Vec<String> {
        let fields = self.fields();
        let others = [RFC_8785.member(key, &self.to_value()), RFC_8785.text(&fields)];
        let mistakes = MISTAKES.iter().map(|form| form.member(key, &fields)).chain(others);
        std::iter::once(self.canonical(key)).chain(mistakes).collect()
    }

    /// The digest: 16 hex digits.
    pub fn digest(&self, key: &str) -> String {
        digest(&self.canonical(key))
    }

    /// Which of two entries of a key a node keeps: the greater one (MGP1-STO-006).
    pub fn order(&self, other: &Self, key: &str) -> Ordering {
        (self.timestamp.cmp(&other.timestamp))
            .then_with(|| self.digest(key).cmp(&other.digest(key)))
    }
}

/// The digest of an entry with that canonical form.
pub fn digest(canonical: &str) -> String {
    hex::encode(&Sha256::digest(canonical)[..8])
}

/// The path of a key (chapter 6).
pub fn path(key: &str) -> String {
    hex::encode(Sha256::digest(key))
}

/// The digest of a store's entries below a prefix, or `None` if there are none (chapter 8).
pub fn prefix_digest<'a>(
    prefix: &str,
    entries: impl IntoIterator<Item = (&'a str, &'a Entry)>,
) -> Option<String> {
    let below = entries.into_iter().filter(|(key, _)| path(key).starts_with(prefix));
    let digests = below.map(|(key, entry)| {
        u64::from_str_radix(&entry.digest(key), 16).expect("sixteen hex digits")
    });
    digests.reduce(|all, one| all ^ one).map(|digest| format!("{digest:016x}"))
}
