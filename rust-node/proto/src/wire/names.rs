//! Node ids, ping ids and cluster names share one alphabet.

use super::constants::{MAX_CLUSTER, MAX_NODE_ID, MAX_PING_ID};

fn in_alphabet(text: &str) -> bool {
    text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b':' | b'-'))
}

/// True for a node id: 1 to 64 characters of `A-Z a-z 0-9 . _ : -`.
pub fn is_node_id(text: &str) -> bool {
    (1..=MAX_NODE_ID).contains(&text.len()) && in_alphabet(text)
}

/// True for a `pingId`: 1 to 36 characters of the same alphabet.
pub fn is_ping_id(text: &str) -> bool {
    (1..=MAX_PING_ID).contains(&text.len()) && in_alphabet(text)
}

/// True for the name of a cluster: 0 to 32 characters of the same alphabet.
pub fn is_cluster(text: &str) -> bool {
    text.len() <= MAX_CLUSTER && in_alphabet(text)
}

/// True for lower-case hex digits.
pub fn is_hex(text: &str) -> bool {
    text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
}
