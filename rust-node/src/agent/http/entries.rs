//! Produces the JSON text of entries piece by piece, while the client reads it.

use std::sync::Arc;
use std::vec;

use super::json::text;
use mumbai_gossip::wire::Entry;

/// The minimum length of each part but the last, in bytes. A store has up to 40 MB, so building the
/// whole text would let a slow client waste memory, and a fast client delay the others.
const PART: usize = 1 << 13;

/// The parts of a JSON object with the value of each key.
#[derive(Debug)]
pub(super) struct EntriesText {
    entries: vec::IntoIter<Arc<Entry>>,
    has_begun: bool,
    has_ended: bool,
}

impl EntriesText {
    pub(super) fn new(entries: Vec<Arc<Entry>>) -> Self {
        Self { entries: entries.into_iter(), has_begun: false, has_ended: false }
    }
}

impl Iterator for EntriesText {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        if self.has_ended {
            return None;
        }

        let mut part = String::with_capacity(PART + 1024);
        while part.len() < PART {
            let Some(entry) = self.entries.next() else {
                part.push_str(if self.has_begun { "}" } else { "{}" });
                self.has_ended = true;
                break;
            };

            part.push(if self.has_begun { ',' } else { '{' });
            self.has_begun = true;
            part.push_str(&text(&entry.key));
            part.push(':');
            part.push_str(entry.value.as_str());
        }
        Some(part)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use mumbai_gossip::wire::CanonicalJson;
    use serde_json::{Value, json};

    #[test]
    fn the_parts_are_one_object() {
        for count in [0, 1, 2, 5_000] {
            let entry = |n: usize| Entry {
                key: format!("\"{n}"),
                value: CanonicalJson::from_value(&json!(n)).unwrap(),
                timestamp: 0,
                source_node: "a".to_owned(),
                deleted: false,
                registered: false,
            };
            let entries = (0..count).map(|n| Arc::new(entry(n))).collect();

            let parts: Vec<_> = EntriesText::new(entries).collect();
            assert_eq!(parts.len() > 1, count == 5_000);
            let object: Value = serde_json::from_str(&parts.concat()).unwrap();
            assert_eq!(object.as_object().unwrap().len(), count);
            assert!((0..count).all(|n| object[format!("\"{n}")] == n));
        }
    }
}
