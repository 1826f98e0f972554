//! Chapter 21: what an archived tombstone does to received entries and to local writes.

use crate::model::few::Few;
use crate::model::finding::Checked;
use crate::model::ledger::{Ledger, require};
use crate::model::observation::Sent;
use crate::model::state::node::Node;
use crate::model::stored::{Entries, Stored};

/// Checks that the node has not stored an entry that loses against an archived tombstone.
pub fn outdated(ledger: &Ledger, entry: &Stored, tombstone: &Stored, actual: &Entries) -> Checked {
    let key = &*entry.key;
    require!(ledger, "ARC-001/not-stored" => actual.get(key) != Some(entry),
        expected "no entry for {key:?}, because the node has archived {tombstone}", got "{entry}");
    Ok(())
}

/// Checks that the node has sent each tombstone that its replies so far have lacked. Such a
/// tombstone can be in a message that looks like a broadcast, but beside other entries only if the
/// tombstone itself still waits for its broadcast.
pub fn replies(ledger: &Ledger, node: &Node, to: &str, sent: &[Sent]) -> Checked {
    for tombstone in node.archive.required_replies() {
        let key = &*tombstone.key;
        let reply = sent.iter().find(|sent| {
            sent.to == to
                && sent.message.is_broadcast()
                && sent.message.entries.get(key) == Some(tombstone)
        });
        require!(ledger, "ARC-002/reply" => reply.is_some(),
            expected "a GOSSIP without a pingId to {to}, with {tombstone} for {key:?}", got "none");

        let entries = reply.into_iter().flat_map(|reply| reply.message.entries.values());
        let others = entries.filter(|entry| !node.archive.may_reply_with(entry));
        let others = Few::of(others.map(|entry| &*entry.key));
        let may_be_broadcast = node.gossip.may_broadcast(tombstone);
        require!(ledger, "ARC-002/reply" => others.is_empty() || may_be_broadcast,
            expected "no other entries in the reply with {tombstone} for {key:?}",
            got "entries for {others:?}");
    }
    Ok(())
}

/// Checks that the node has dropped a value that loses against an expired tombstone.
pub fn deletion(ledger: &Ledger, value: &Stored, tombstone: &Stored, actual: &Entries) -> Checked {
    let key = &*value.key;
    require!(ledger, "ARC-003/drops" => actual.get(key) != Some(value),
        expected "no entry for {key:?} after {tombstone}, which has expired", got "{value}");
    Ok(())
}

/// Checks that a local write is not dated as if the node had no archive. `wanted` follows the
/// archived tombstone, and `plain` does not.
pub fn write(ledger: &Ledger, wanted: &Stored, plain: &Stored, actual: &Entries) -> Checked {
    let key = &*wanted.key;
    if wanted != plain {
        require!(ledger, "ARC-004/timestamp" => actual.get(key) != Some(plain),
            expected "{key:?} to hold {wanted}, which follows the archived tombstone", got "{plain}");
    }
    Ok(())
}
