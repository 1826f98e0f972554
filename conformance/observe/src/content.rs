//! Tells the datagrams of nodes from those of other protocols.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::time::Duration;

use serde_json::Value;

use super::datagram::CapturedDatagram;
use crate::oracle::{Decoded, Message, decode, decode_legacy, frame, sealed};

/// What a datagram contains.
pub(super) enum Content {
    Message(Message),
    /// A datagram from a node that receivers must reject.
    Invalid,
    Legacy,
    Other,
}

/// Classifies a datagram. `is_node` says whether an address is known to belong to a node.
pub(super) fn content(
    datagram: &CapturedDatagram,
    is_node: impl Fn(&SocketAddr) -> bool,
) -> Content {
    let payload = &datagram.payload;
    if let Decoded::Accepted { message, .. } = decode(payload) {
        return Content::Message(message);
    }

    let text = frame::text_of(payload).map_or_default(|(_, text)| text);
    // Other protocols have a `protocolVersion` too, so that name alone does not identify a node.
    if has_name(&text, "protocolVersion") && (is_node(&datagram.to) || has_envelope(&text)) {
        Content::Invalid
    } else if decode_legacy(payload).message().is_some() {
        Content::Legacy
    } else if is_node(&datagram.from) {
        Content::Invalid
    } else {
        Content::Other
    }
}

fn has_name(text: &[u8], name: &str) -> bool {
    let quoted = format!("\"{name}\"");
    text.windows(quoted.len()).any(|part| part == quoted.as_bytes())
}

/// Returns whether an invalid message has enough of the envelope to come from a node.
fn has_envelope(text: &[u8]) -> bool {
    const TYPES: [&str; 5] = ["GOSSIP", "PING", "PONG", "MEMBERSHIP", "SYNC"];
    const MIN_FIELDS: usize = 3;
    let Ok(value) = serde_json::from_slice::<Value>(text) else {
        return has_name(text, "senderId");
    };

    let names = ["senderId", "address", "updated", "timestamp"];
    let fields = names.iter().filter(|name| value.get(name).is_some()).count();
    let has_type = TYPES.iter().any(|kind| value["type"] == *kind);
    value.get("protocolVersion").is_some() && fields + usize::from(has_type) >= MIN_FIELDS
}

/// Returns whether a datagram has the header of an encrypted datagram, with a plausible time. The
/// first byte is not enough, because one QUIC handshake packet in 16 has it too.
pub(super) fn looks_encrypted(datagram: &CapturedDatagram) -> bool {
    const YEAR: Duration = Duration::from_secs(365 * 86_400);
    sealed::is_sealed(&datagram.payload)
        && Duration::from_millis(sealed::time(&datagram.payload)).abs_diff(datagram.at) <= YEAR
}

/// Returns whether a datagram includes the time at which it was sent, as every message does.
pub(super) fn is_dated(datagram: &CapturedDatagram) -> bool {
    looks_encrypted(datagram) || decode(&datagram.payload).message().is_some()
}

/// Returns the addresses that send anything that is recognizable as a node's datagram.
pub(super) fn node_addresses(datagrams: &[CapturedDatagram]) -> HashSet<SocketAddr> {
    let mut nodes = HashSet::new();
    for datagram in datagrams {
        if nodes.contains(&datagram.from) {
            continue;
        }
        if looks_encrypted(datagram) || !matches!(content(datagram, |_| false), Content::Other) {
            nodes.insert(datagram.from);
        }
    }
    nodes
}
