//! The JSON text of the state file, which `file.rs` stores.

use std::borrow::Cow;
use std::collections::HashSet;
use std::io::{self, Write};
use std::sync::Arc;

use mumbai_gossip_proto::internal::{Json, parse_value, parts, read_address};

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

/// The valid contents of a state file.
pub(crate) struct Content<'a> {
    pub(crate) cluster: String,
    pub(crate) snapshot: Snapshot,
    /// The first journal that follows the snapshot, if the file names one.
    pub(crate) journal: Option<u64>,
    /// The keys of invalid entries and the invalid members, as in the text.
    pub(crate) skipped: Vec<(&'a str, Reason)>,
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
    pub(crate) fn content(&self) -> Option<Content<'a>> {
        self.version()?;
        let mut skipped = Vec::new();

        let mut entries = Vec::new();
        let items = parts(self.text("entries")?, '{')?;
        let (items, _) = items.as_chunks();
        let mut keys = HashSet::with_capacity(items.len());
        for [key, item] in items {
            match Entry::read_text(key, item) {
                Ok(entry) if keys.insert(unescaped(key, &entry)) => entries.push(Arc::new(entry)),
                Ok(_) => skipped.push((*key, Reason::JsonDuplicate)),
                Err(reason) => skipped.push((*key, reason)),
            }
        }

        let has_lost_all_entries = entries.is_empty() && !items.is_empty();

        let mut members = Vec::new();
        for text in parts(self.text("members")?, '[')? {
            match parse_value(text, 0).ok().and_then(|json| read_address(json.as_str()?)) {
                Some(member) => members.push(member),
                None => skipped.push((text, Reason::EnvelopeAddress)),
            }
        }

        let updated = self.value("updated")?.as_integer()?;
        let cluster = self.value("cluster")?.as_str()?.to_owned();
        let snapshot = Snapshot { updated, members, entries };
        let journal = self.positive_integer("journal");
        Some(Content { cluster, snapshot, journal, skipped, has_lost_all_entries })
    }
}

/// An entry's key, borrowed from its JSON text if possible. Copies would leave a hole beside each
/// entry in the heap, which a large store never fills again.
fn unescaped<'a>(key: &'a str, entry: &Entry) -> Cow<'a, str> {
    let bare = key.trim_matches('"');
    if bare == entry.key { bare.into() } else { entry.key.clone().into() }
}
