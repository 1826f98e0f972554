//! Traces an invalid entry or field that a node sent back to the datagram from which the node
//! accepted it.

use serde_json::{Value, json};

use crate::oracle::pattern::short;
use crate::oracle::reasons::requirement_of;
use crate::oracle::{self, Decoded, frame, sealed};
use crate::verdict::{Direction, LoggedDatagram, Violation};

/// The fields of a request that its reply repeats.
const REPEATED_FIELDS: [&str; 2] = ["pingId", "prefix"];

/// A part of a datagram that receivers must not accept, and that a node can send again.
struct InvalidPart {
    reason: String,
    /// The entry's key, or `None` for a field of `data`.
    key: Option<String>,
    value: Value,
}

impl InvalidPart {
    /// A node may write an entry in another form, for example without its unknown fields.
    fn is_same(&self, other: &Self) -> bool {
        let is_same_value = match self.key {
            Some(_) => self.value["timestamp"] == other.value["timestamp"],
            None => self.value == other.value,
        };
        self.reason == other.reason && self.key == other.key && is_same_value
    }
}

/// If the node only repeated an invalid entry or field of one of the `received` datagrams, blames
/// the requirement to skip or reject it. That datagram is then the first of the evidence. Returns
/// any other violation unchanged.
pub fn blame_acceptance(violation: Violation, received: &[LoggedDatagram]) -> Violation {
    let sent = violation.evidence.first().filter(|datagram| datagram.direction == Direction::Sent);
    sent.and_then(|sent| acceptance(sent, received)).unwrap_or(violation)
}

/// Returns the violation of accepting the first invalid part of `sent`, if the node received it.
fn acceptance(sent: &LoggedDatagram, received: &[LoggedDatagram]) -> Option<Violation> {
    let repeated = invalid_parts(&sent.bytes).into_iter().next()?;
    let same_part_in = |source: &LoggedDatagram| {
        invalid_parts(&source.bytes).into_iter().find(|part| part.is_same(&repeated))
    };
    let (source, InvalidPart { reason, key, value }) =
        received.iter().rev().find_map(|source| Some((source, same_part_in(source)?)))?;

    // A report shows only the beginning of a datagram, which need not have the invalid part.
    // That part comes last here, because a report also cuts long lines.
    let value = short(&value);
    let (expected, actual) = match key {
        Some(key) => (
            format!(
                "the received entry to be skipped with {reason}: {key}: {value}",
                key = json!(key)
            ),
            "the node stored it and passed it on",
        ),
        None => (
            format!("a request to be rejected with {reason}, because it has the value {value}"),
            "a reply that repeats this value",
        ),
    };

    let violation = Violation::proven(requirement_of(&reason)?, expected, actual);
    let evidence = vec![source.clone(), sent.clone()];
    Some(Violation { evidence, deciding: Some(sent.clone()), ..violation })
}

/// Returns whether [`blame_acceptance`] can trace a violation back to this datagram.
pub fn has_invalid_part(datagram: &[u8]) -> bool {
    !invalid_parts(datagram).is_empty()
}

fn invalid_parts(datagram: &[u8]) -> Vec<InvalidPart> {
    let datagram = sealed::readable(datagram);
    // The decoded message lacks the invalid parts.
    let data = || {
        let text = frame::text_of(&datagram).map_or_default(|(_, text)| text);
        serde_json::from_slice::<Value>(&text).unwrap_or_default()["data"].clone()
    };

    match oracle::decode(&datagram) {
        Decoded::Accepted { skipped, .. } if skipped.is_empty() => Vec::new(),
        Decoded::Accepted { skipped, .. } => {
            let data = data();
            let entry = |item: &Value| {
                let key = item["name"].as_str()?;
                let reason = item["reason"].as_str()?.to_owned();
                let value = data["localData"].get(key)?.clone();
                Some(InvalidPart { reason, key: Some(key.to_owned()), value })
            };
            skipped.iter().filter_map(entry).collect()
        }
        Decoded::Rejected { reason } => {
            let field = reason.strip_prefix("body.").filter(|name| REPEATED_FIELDS.contains(name));
            match field.and_then(|field| data().get(field).cloned()) {
                Some(value) => vec![InvalidPart { reason: reason.to_owned(), key: None, value }],
                None => Vec::new(),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::spec::message::{entry, envelope};

    fn logged(direction: Direction, kind: &str, data: Value) -> LoggedDatagram {
        let message = envelope(kind, "n", ([127, 0, 0, 1], 1).into(), 1, 1, data);
        LoggedDatagram { at_ms: 0, direction, peer: None, bytes: message.to_string().into_bytes() }
    }

    /// Checks that only the source of `invalid` gets the blame, and returns that violation.
    fn blamed(kind: &str, invalid: Value, unrelated: Value) -> Violation {
        let sent = logged(Direction::Sent, kind, invalid.clone());
        let found = oracle::check_datagram(&sent.bytes, &oracle::Sender::default(), None);
        let found = Violation { evidence: vec![sent.clone()], ..found.unwrap_err() };

        let unrelated = [logged(Direction::Received, kind, unrelated)];
        assert_eq!(blame_acceptance(found.clone(), &unrelated), found);

        let source = logged(Direction::Received, kind, invalid);
        let blamed = blame_acceptance(found, std::slice::from_ref(&source));
        assert_eq!(blamed.evidence, [source, sent]);
        blamed
    }

    #[test]
    fn a_node_that_passes_on_an_invalid_entry_is_blamed_for_accepting_it() {
        let data = |time| json!({"localData": {"k": entry(json!(1), time, "p1\n")}});
        let blamed = blamed("GOSSIP", data(7), data(8));
        assert_eq!(blamed.requirement, "MGP1-STO-002");
        assert!(blamed.expected.starts_with("the received entry to be skipped"));
        assert!(blamed.expected.contains(r#""sourceNode":"p1\n""#), "{}", blamed.expected);
    }

    #[test]
    fn a_node_that_repeats_an_invalid_prefix_is_blamed_for_accepting_it() {
        let blamed = blamed("SYNC", json!({"prefix": "a\n"}), json!({"prefix": "A"}));
        assert_eq!(blamed.requirement, "MGP1-MSG-001");
        assert!(blamed.expected.starts_with("a request to be rejected"));
    }
}
