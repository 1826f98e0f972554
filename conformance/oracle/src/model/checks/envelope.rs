//! Chapters 2 to 4: what every datagram of a node has in common.

use crate::beginning;
use crate::model::finding::{Checked, Finding};
use crate::model::ledger::{Ledger, require};
use crate::model::observation::Message;
use crate::model::room::MAX_TEXT;
use crate::model::state::node::Node;

/// Checks the size and the envelope of a datagram that the node sent, and returns its message.
pub fn datagram(ledger: &Ledger, node: &Node, datagram: &[u8]) -> Checked<Message> {
    let config = node.config();
    let size = datagram.len();
    let limit = config.max_packet_size;
    require!(ledger, "FRM-002/size" => size <= limit,
        expected "at most {limit} bytes", got "{size} bytes");

    let invalid = |reason: &str| {
        let actual = format!("the node sent a datagram with {reason}: {}", beginning(datagram));
        Finding::new("JSN-009/valid", "a message that every node accepts in full", actual)
    };
    let message = Message::read(datagram, &config.cluster);
    let is_too_long = match &message {
        Ok(message) => message.length > MAX_TEXT,
        // A receiver rejects such a text, but the sender's mistake is its size and not its JSON.
        Err(reason) => *reason == "inflate.too-big",
    };
    require!(ledger, "FRM-002/size" => !is_too_long,
        expected "a text of at most {MAX_TEXT} bytes", got "a longer text");

    let message = message.map_err(invalid)?;
    if let Some((_, reason)) = message.invalid.first() {
        return Err(invalid(reason));
    }
    ledger.reach("JSN-009/valid");

    let wanted = (&config.id, &config.address, node.me.updated(), node.me.wall());
    let actual = (&message.id, &message.address, message.updated, message.timestamp);
    require!(ledger, "ENV-001/fields" => actual == wanted,
        expected "the id, address, `updated` and `timestamp` {wanted:?}", got "{actual:?}");
    Ok(message)
}

/// A single id says nothing about randomness, so the model checks only that the id is new.
pub fn ping_id(ledger: &Ledger, node: &Node, probe: &Message) -> Checked {
    let id = &probe.ping_id;
    require!(ledger, "ENV-007/new" => !node.probes.has_used(id),
        expected "a new pingId with 64 random bits", got "{id:?}");
    Ok(())
}
