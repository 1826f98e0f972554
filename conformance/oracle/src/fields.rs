//! The kinds of field that both messages and entries have.

use serde_json::{Map, Value};

/// The largest integer of the protocol (MGP1-JSN-013).
pub const MAX_INTEGER: u64 = (1 << 53) - 1;

/// The greatest lengths of a node id, a cluster name and a `pingId`.
pub(super) const MAX_NODE_ID: usize = 64;
pub(super) const MAX_CLUSTER: usize = 32;
pub(super) const MAX_PING_ID: usize = 36;

/// Whether a text is 1 to `longest` characters of the node id alphabet.
pub fn is_name(text: &str, longest: usize) -> bool {
    let in_alphabet = |byte: u8| byte.is_ascii_alphanumeric() || b"._:-".contains(&byte);
    (1..=longest).contains(&text.len()) && text.bytes().all(in_alphabet)
}

/// The member of that name, where `null` counts as absent (MGP1-JSN-012).
pub(super) fn optional<'a>(members: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    members.get(name).filter(|value| !value.is_null())
}

/// The value as an integer from 0 to 2^53−1 (MGP1-JSN-013).
pub fn integer(value: Option<&Value>) -> Option<u64> {
    value?.as_u64().filter(|integer| *integer <= MAX_INTEGER)
}
