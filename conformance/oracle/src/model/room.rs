//! Decides whether more would have fit into a message (MGP1-DIS-002, MGP1-DIS-004, MGP1-SYN-004).
//!
//! Chapter 7 lets a node judge by the uncompressed size, and MGP1-JSN-008 leaves the spelling of
//! the text to the sender. The model cannot see how a node would have spelled an item that it left
//! out, so it assumes the longest spelling that JSON libraries produce on one line. If the node
//! uses more white space than that, the model demands nothing that depends on room.

use std::collections::BTreeSet;

use super::config::Config;
use super::freedoms::UNCOMPRESSED_SIZE;
use super::observation::Message;
use super::stored::Stored;

/// The longest text of a message (MGP1-FRM-002).
pub(super) const MAX_TEXT: usize = 16_384;
/// The digits of the greatest integer (MGP1-JSN-013).
const MAX_DIGITS: usize = 16;
/// The optional fields of an entry, which the canonical form omits if they are false.
const DEFAULTS: &str = r#", "deleted": false, "registered": false"#;

/// The bytes that a field adds to an object, given the length of its value.
fn field(name: &str, value: usize) -> usize {
    r#", "": "#.len() + name.len() + value
}

/// The bytes that the heartbeats of these addresses add to a message.
pub(super) fn heartbeats_size<'a>(addresses: impl IntoIterator<Item = &'a String>) -> usize {
    let items: usize = addresses.into_iter().map(|address| field(address, MAX_DIGITS)).sum();
    field("heartbeats", "{}".len()) + items
}

/// The bytes that the items of `leases` for these writers add to a message.
pub(super) fn leases_size<'a>(writers: impl IntoIterator<Item = &'a String>) -> usize {
    let writers = BTreeSet::from_iter(writers);
    let items: usize = writers.iter().map(|id| field(id, "[, ]".len() + 2 * MAX_DIGITS)).sum();
    if writers.is_empty() { 0 } else { field("leases", "{}".len()) + items }
}

/// The bytes that these entries add to a message, including their items of `leases`.
pub(super) fn entries_size<'a>(entries: impl IntoIterator<Item = &'a Stored>) -> usize {
    let entries = Vec::from_iter(entries);
    let items: usize =
        entries.iter().map(|entry| ", ".len() + entry.longest_size + DEFAULTS.len()).sum();
    let writers = entries.iter().filter(|entry| entry.registered).map(|entry| &entry.source_node);
    field("localData", "{}".len()) + items + leases_size(writers)
}

/// Whether the message would certainly fit into a datagram with this many more bytes.
pub(super) fn fits(config: &Config, message: &Message, more: usize) -> bool {
    let length = UNCOMPRESSED_SIZE.allows(message.length) + more;
    !message.is_indented && length <= config.packet_size().min(MAX_TEXT)
}
