//! The JSON text of the state file, which `file.rs` stores.

use std::collections::HashSet;
use std::io::{self, Write};
use std::sync::Arc;

use mumbai_gossip_proto::internal::{Json, parse_value, parts, read_address};
use serde_json::Value;

use crate::protocol::Snapshot;
use crate::wire::{Entry, Reason};

/// The version of the format.
pub(crate) const VERSION: u64 = 1;

pub(crate) fn encode(
    cluster: &str,
    snapshot: &Snapshot,
    journal: u64,
    file: &mut dyn Write,
) -> io::Result<()> {
    write!(file, r#"{{"cluster":"{cluster}","entries":{{"#)?;
    let mut comma = "";
    for entry in &snapshot.entries {
        write!(file, "{comma}{}", entry.canonical())?;
        comma = ",";
    }

    let members: Vec<_> = snapshot.members.iter().map(|address| format!("\"{address}\"")).collect();
    let members = members.join(",");
    let updated = snapshot.updated;
    write!(file, r#"}},"journal":{journal},"#)?;
    writeln!(file, r#""members":[{members}],"updated":{updated},"version":{VERSION}}}"#)
}

/// The key of an invalid entry, or an invalid member, as a JSON text.
pub(crate) type Skipped = (String, Reason);

/// The valid contents of a state file.
pub(crate) struct Content {
    pub(crate) cluster: String,
    pub(crate) snapshot: Snapshot,
    /// The first journal that follows the snapshot, if the file names one.
    pub(crate) journal: Option<u64>,
    pub(crate) skipped: Vec<Skipped>,
    /// Whether the file has entries, and all of them are invalid.
    pub(crate) has_lost_all_entries: bool,
}

/// The alternating names and values of a file's fields, as unparsed JSON. Each entry and member is
/// parsed separately, so that an invalid item does not affect the others.
pub(crate) struct Fields<'a>(Vec<&'a str>);

impl<'a> Fields<'a> {
    pub(crate) fn read(text: &'a [u8]) -> Option<Self> {
        let text = std::str::from_utf8(text).ok()?;
        // An editor may have added a byte order mark.
        parts(text.trim_prefix('\u{feff}'), '{').map(Self)
    }

    /// The text of a field, if there is exactly one of that name.
    fn text(&self, name: &str) -> Option<&'a str> {
        let (fields, _) = self.0.as_chunks();
        let mut found = fields.iter().filter(|[field, _]| field.trim_matches('"') == name);
        let [_, text] = found.next()?;
        found.next().is_none().then_some(text)
    }

    /// The value of a field, unless it is an array or an object.
    fn value(&self, name: &str) -> Option<Json<'a>> {
        parse_value(self.text(name)?, 0).ok()
    }

    fn positive_integer(&self, name: &str) -> Option<u64> {
        self.value(name)?.as_integer().filter(|number| *number > 0)
    }

    pub(crate) fn version(&self) -> Option<u64> {
        self.positive_integer("version")
    }

    /// Returns `None` if a field is missing, repeated or invalid.
    pub(crate) fn content(&self) -> Option<Content> {
        self.version()?;
        let mut skipped = Vec::new();

        let entries = read_entries(self.text("entries")?, &mut skipped)?;
        let has_lost_all_entries = entries.is_empty() && !skipped.is_empty();
        let entries = without_repeats(entries, &mut skipped);

        let mut members = Vec::new();
        for text in parts(self.text("members")?, '[')? {
            match parse_value(text, 0).ok().and_then(|json| read_address(json.as_str()?)) {
                Some(member) => members.push(member),
                None => skipped.push((text.to_owned(), Reason::EnvelopeAddress)),
            }
        }

        let updated = self.value("updated")?.as_integer()?;
        let cluster = self.value("cluster")?.as_str()?.to_owned();
        let snapshot = Snapshot { updated, members, entries };
        let journal = self.positive_integer("journal");
        Some(Content { cluster, snapshot, journal, skipped, has_lost_all_entries })
    }
}

/// Reads the valid items of the field `entries`.
fn read_entries(text: &str, skipped: &mut Vec<Skipped>) -> Option<Vec<Arc<Entry>>> {
    let mut entries = Vec::new();
    for [key, item] in parts(text, '{')?.as_chunks().0 {
        match Entry::read_text(key, item) {
            Ok(entry) => entries.push(Arc::new(entry)),
            Err(reason) => skipped.push((key.to_string(), reason)),
        }
    }
    Some(entries)
}

/// Keeps the first entry of each key. As a pass of its own, this needs no copies of the keys, which
/// would leave a hole beside each entry in the heap.
fn without_repeats(entries: Vec<Arc<Entry>>, skipped: &mut Vec<Skipped>) -> Vec<Arc<Entry>> {
    let mut keys = HashSet::with_capacity(entries.len());
    let mut unique = Vec::with_capacity(entries.len());
    for entry in &entries {
        if keys.insert(entry.key.as_str()) {
            unique.push(Arc::clone(entry));
        } else {
            skipped.push((Value::from(entry.key.as_str()).to_string(), Reason::JsonDuplicate));
        }
    }
    unique
}
