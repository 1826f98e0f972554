//! Traces an invalid entry that a node sent back to the datagram from which the node accepted it.

use serde_json::Value;

use crate::oracle::reasons::REASONS;
use crate::oracle::{self, Decoded, frame, sealed};
use crate::verdict::{LoggedDatagram, Violation};

/// The requirement that the oracle names for any invalid entry that a node sends.
const INVALID_WRITE: &str = "MGP1-STO-005";

/// An entry that receivers must skip.
#[derive(PartialEq)]
struct InvalidEntry {
    key: String,
    timestamp: Value,
    reason: String,
}

/// If the node only passed on an invalid entry that is in one of the `received` datagrams, blames
/// the requirement to skip that entry. Returns any other violation unchanged.
pub fn blame_acceptance(violation: Violation, received: &[LoggedDatagram]) -> Violation {
    let sent = violation.evidence.first().filter(|_| violation.requirement == INVALID_WRITE);
    sent.and_then(|sent| acceptance(sent, received)).unwrap_or(violation)
}

fn acceptance(sent: &LoggedDatagram, received: &[LoggedDatagram]) -> Option<Violation> {
    let entry = invalid_entries(&sent.bytes).into_iter().next()?;
    let source = received.iter().rfind(|it| invalid_entries(&it.bytes).contains(&entry))?;
    let (reason, requirement) = REASONS.iter().find(|(reason, _)| *reason == entry.reason)?;
    let expected = format!("the received entry {:?} to be skipped with {reason}", entry.key);
    let violation = Violation::new(requirement, expected, "the node stored it and passed it on");
    Some(Violation { evidence: vec![source.clone(), sent.clone()], ..violation })
}

/// Returns whether a datagram has an entry that receivers must skip.
pub fn has_invalid_entry(datagram: &[u8]) -> bool {
    !invalid_entries(datagram).is_empty()
}

fn invalid_entries(datagram: &[u8]) -> Vec<InvalidEntry> {
    let datagram = sealed::readable(datagram);
    let skipped = match oracle::decode(&datagram) {
        Decoded::Accepted { skipped, .. } if !skipped.is_empty() => skipped,
        _ => return Vec::new(),
    };
    // The decoded message lacks the skipped entries.
    let text = frame::text_of(&datagram).map(|(_, text)| text).unwrap_or_default();
    let message: Value = serde_json::from_slice(&text).unwrap_or_default();
    let entry = |item: &Value| {
        let (key, reason) =
            (item["name"].as_str()?.to_owned(), item["reason"].as_str()?.to_owned());
        let timestamp = message["data"]["localData"].get(&key)?["timestamp"].clone();
        Some(InvalidEntry { key, timestamp, reason })
    };
    skipped.iter().filter_map(entry).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::spec::message::{entry, envelope};
    use crate::verdict::Direction;

    fn with_long_key(direction: Direction, timestamp: u64) -> LoggedDatagram {
        let data = json!({"localData": {"é".repeat(129): entry(json!(1), timestamp, "p1")}});
        let message = envelope("GOSSIP", "n", ([127, 0, 0, 1], 1).into(), 1, 1, data);
        LoggedDatagram { at_ms: 0, direction, peer: None, bytes: message.to_string().into_bytes() }
    }

    #[test]
    fn a_node_that_passes_on_an_invalid_entry_is_blamed_for_accepting_it() {
        let (source, sent) =
            (with_long_key(Direction::Received, 7), with_long_key(Direction::Sent, 7));
        let found =
            Violation { evidence: vec![sent.clone()], ..Violation::new(INVALID_WRITE, "", "") };
        let unrelated = [with_long_key(Direction::Received, 8)];
        assert_eq!(blame_acceptance(found.clone(), &unrelated), found);
        let blamed = blame_acceptance(found, std::slice::from_ref(&source));
        assert_eq!((&*blamed.requirement, blamed.evidence), ("MGP1-STO-001", vec![source, sent]));
    }
}
