//! Decides whether more would have fit into a message (MGP1-DIS-002, MGP1-DIS-004, MGP1-SYN-004).
//!
//! Chapter 7 lets a node judge by the uncompressed size, and MGP1-JSN-008 leaves the spelling of
//! the text to the sender. The model cannot see how a node would have spelled an item that it left
//! out, so it assumes the longest spelling that JSON libraries produce on one line. If the node
//! uses more white space than that, the model demands nothing that depends on room.

use std::collections::BTreeSet;

use super::store::Stored;
use super::{Message, Model};

/// The longest text of a message (MGP1-FRM-002).
const MAX_TEXT: usize = 16_384;
/// The digits of the greatest integer (MGP1-JSN-013).
const INTEGER: usize = 16;
/// The optional fields of an entry, which the canonical form omits if they are false.
const DEFAULTS: &str = r#", "deleted": false, "registered": false"#;

/// The length of a canonical text with a space after each separator, and with `\u` escapes for the
/// characters outside ASCII and for those that libraries escape for HTML.
pub(super) fn longest_spelling(canonical: &str) -> usize {
    let length = |character: char| match character {
        ',' | ':' | '/' => 2,
        '<' | '>' | '&' => 6,
        _ if character.is_ascii() => 1,
        _ => 6 * character.len_utf16(),
    };
    canonical.chars().map(length).sum()
}

/// Whether a text has more white space than [`longest_spelling`] allows for, apart from its end.
pub(super) fn is_indented(text: &[u8]) -> bool {
    let is_extra = |pair: &[u8]| match pair {
        [b' ', next] => b" ,:]}".contains(next),
        [first, _] => first.is_ascii_whitespace(),
        _ => false,
    };
    text.trim_ascii_end().windows(2).any(is_extra)
}

/// The bytes that a field adds to an object, given the length of its value.
fn field(name: &str, value: usize) -> usize {
    r#", "": "#.len() + name.len() + value
}

/// The bytes that the heartbeats of these addresses add to a message.
pub(super) fn heartbeats_size<'a>(addresses: impl IntoIterator<Item = &'a String>) -> usize {
    let items: usize = addresses.into_iter().map(|address| field(address, INTEGER)).sum();
    field("heartbeats", "{}".len()) + items
}

/// The bytes that the items of `leases` for these writers add to a message.
pub(super) fn leases_size<'a>(writers: impl IntoIterator<Item = &'a String>) -> usize {
    let writers = BTreeSet::from_iter(writers);
    let items: usize = writers.iter().map(|id| field(id, "[, ]".len() + 2 * INTEGER)).sum();
    if writers.is_empty() { 0 } else { field("leases", "{}".len()) + items }
}

/// The bytes that these entries add to a message, including their items of `leases`.
pub(super) fn entries_size<'a>(entries: impl IntoIterator<Item = &'a Stored>) -> usize {
    let entries = Vec::from_iter(entries);
    let items: usize = entries.iter().map(|it| ", ".len() + it.longest_size + DEFAULTS.len()).sum();
    let writers = entries.iter().filter(|entry| entry.registered).map(|entry| &entry.source_node);
    field("localData", "{}".len()) + items + leases_size(writers)
}

impl Model {
    /// Whether the message would certainly fit into a datagram with this many more bytes.
    pub(super) fn fits(&self, message: &Message, more: usize) -> bool {
        !message.is_indented && message.length + more <= self.packet_size().min(MAX_TEXT)
    }
}

#[cfg(test)]
mod tests {
    use super::{is_indented, longest_spelling};

    #[test]
    fn only_single_spaces_and_a_final_line_feed_are_not_indentation() {
        assert!(!is_indented(b"{\"a\": 1, \"b\": 2}\n"));
        assert!(is_indented(b"{\n\"a\":1}") && is_indented(b"{\"a\":  1}"));
        assert!(is_indented(b"{\"a\" : 1}"));
    }

    #[test]
    fn the_longest_spelling_has_spaces_and_escapes() {
        let spelled = r#"{"\u00e9": ["\ud83d\ude00", "\u003c\/"]}"#;
        assert_eq!(longest_spelling(r#"{"é":["😀","</"]}"#), spelled.len());
    }
}
