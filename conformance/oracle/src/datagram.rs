//! Checks one datagram that a node sent, by chapters 2 to 8.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use serde_json::{Value, json};

use super::frame::{self, Frame, MAX_TEXT_SIZE};
use super::pattern::short;
use super::sealed::{self, Keyring, Plain};
use super::{Decoded, Extensions, Message, MessageKind, json_equal};
use crate::verdict::Violation;

/// zlib's default level.
const COMPRESSION_LEVEL: u32 = 6;

/// The node that sent a datagram. Fields that are `None` are not checked.
#[derive(Debug, Clone)]
pub struct Sender {
    /// Its node id.
    pub id: Option<String>,
    /// The address at which its peers reach it.
    pub address: Option<String>,
    /// The name of its cluster.
    pub cluster: String,
    /// Its metadata.
    pub metadata: Option<Value>,
    /// Its wall clock when it started.
    pub updated: Option<u64>,
    /// Its `maxPacketSize`, in bytes.
    pub max_packet_size: usize,
    /// Its `compressionThreshold`, in bytes.
    pub compression_threshold: usize,
    /// Its keys, if it has any.
    pub keyring: Option<Keyring>,
    /// Whether it can seal with another key than the first, because its key file changes.
    pub seals_with_any_key: bool,
}

impl Default for Sender {
    /// An unknown node with the defaults of chapter 11.
    fn default() -> Self {
        Self {
            id: None,
            address: None,
            cluster: String::new(),
            metadata: None,
            updated: None,
            max_packet_size: 1_400,
            compression_threshold: 200,
            keyring: None,
            seals_with_any_key: false,
        }
    }
}

/// A datagram that violates no MUST.
#[derive(Debug, Clone, PartialEq)]
pub struct Judged {
    /// Its frame.
    pub frame: Frame,
    /// The message.
    pub message: Message,
    /// The fields that chapters 17 and 18 add to the envelope.
    pub extensions: Extensions,
    /// A SHOULD that it violates.
    pub advice: Option<Violation>,
}

/// Checks one datagram. `wall` is the range of the sender's wall clock at that time.
///
/// # Errors
/// The first MUST that the datagram violates.
pub fn check_datagram(
    datagram: &[u8],
    sender: &Sender,
    wall: Option<RangeInclusive<u64>>,
) -> Result<Judged, Violation> {
    if datagram.len() > sender.max_packet_size {
        let expected = format!("at most {} bytes", sender.max_packet_size);
        let actual = format!("{} bytes", datagram.len());
        return Err(Violation::proven("MGP1-FRM-002", expected, actual));
    }

    let datagram = &*unseal(datagram, sender, wall.as_ref())?;
    let Accepted { frame, text, parsed, message } = accept(datagram)?;
    check_envelope(&message, sender, wall)?;
    check_body(&message, sender)?;

    let has_secrets = sender.keyring.is_some() && has_items(&message, "localData");
    if has_secrets && (frame != Frame::Raw || has_items(&message, "heartbeats")) {
        let expected = "entries as JSON text without compression, and no heartbeats beside them";
        let defect = if frame == Frame::Raw { "entries beside heartbeats" } else { "zlib" };
        let actual = format!("{defect}: {}", beginning(datagram));
        return Err(Violation::proven("MGP1-SEA-002", expected, actual));
    }

    let may_compress = frame == Frame::Raw && !has_secrets;
    let advice = if may_compress { missed_compression(&text, sender) } else { None };
    Ok(Judged { frame, message, extensions: Extensions::of(&parsed), advice })
}

/// The stages of decoding a datagram that receivers accept in full.
struct Accepted {
    frame: Frame,
    text: Vec<u8>,
    /// The text as JSON, including the fields that are not part of the meaning.
    parsed: Value,
    message: Message,
}

/// Decodes a datagram as a receiver does, and blames its sender for anything rejected or skipped.
fn accept(datagram: &[u8]) -> Result<Accepted, Violation> {
    let rejected = |reason: &str, message: &Value| rejection(datagram, reason, message);
    let (frame, text) =
        frame::text_of(datagram).map_err(|reason| rejected(reason, &Value::Null))?;
    let parsed = super::json::parse(&text).map_err(|reason| rejected(reason, &Value::Null))?;
    let (message, skipped) = match super::message::meaning(&parsed) {
        Ok(Decoded::Accepted { message, skipped }) => (message, skipped),
        Ok(Decoded::Rejected { reason }) | Err(reason) => return Err(rejected(reason, &parsed)),
    };

    if text.len() > MAX_TEXT_SIZE {
        let expected = format!("a text of at most {MAX_TEXT_SIZE} bytes");
        let actual = format!("{} bytes", text.len());
        return Err(Violation::proven("MGP1-FRM-002", expected, actual));
    }
    if let Some(item) = skipped.first() {
        let reason = item["reason"].as_str().unwrap_or_default();
        let rule = rule_for_senders(reason, &parsed);
        let actual = format!("{}, which they skip with the reason {reason}", item["name"]);
        return Err(Violation::proven(rule, "only items that receivers accept", actual));
    }
    Ok(Accepted { frame, text, parsed, message })
}

/// Describes a datagram that receivers reject. `message` is its JSON, or null if it has none.
fn rejection(datagram: &[u8], reason: &str, message: &Value) -> Violation {
    // The envelope can fill the beginning of a datagram, so name the invalid field itself.
    let field =
        reason.strip_prefix("body.").and_then(|name| Some((name, message["data"].get(name)?)));
    let actual = match field {
        Some((name, value)) => {
            let kind = message["type"].as_str().unwrap_or_default();
            let value = short(value);
            format!(
                "the node sent an invalid {kind} with {name:?}:{value}, which receivers reject with {reason}"
            )
        }
        None if reason == "inflate.too-big" => {
            format!(
                "the node sent a zlib stream whose text is too long, which receivers reject with {reason}"
            )
        }
        None => format!(
            "the node sent a datagram that receivers reject with {reason}: {}",
            beginning(datagram)
        ),
    };

    let expected = "a datagram that every node accepts";
    Violation::proven(rule_for_senders(reason, message), expected, actual)
}

/// Returns the violated SHOULD if a text that was sent uncompressed is worth compressing.
fn missed_compression(text: &[u8], sender: &Sender) -> Option<Violation> {
    if text.len() <= sender.compression_threshold {
        return None;
    }
    let compressed = frame::deflate(text, COMPRESSION_LEVEL).len();
    if compressed >= text.len() {
        return None;
    }

    let expected = format!("a zlib stream, which takes {compressed} bytes");
    // The node's own compressor may save less, so this does not prove a violation.
    Some(Violation::new("MGP1-FRM-003", expected, format!("{} bytes of text", text.len())))
}

fn has_items(message: &Value, section: &str) -> bool {
    message["data"][section].as_object().is_some_and(|items| !items.is_empty())
}

/// The frame of a datagram, which must be sealed if its sender has keys.
fn unseal<'a>(
    datagram: &'a [u8],
    sender: &Sender,
    wall: Option<&RangeInclusive<u64>>,
) -> Result<Cow<'a, [u8]>, Violation> {
    let keyring = sender.keyring.as_ref().filter(|keyring| keyring.plain != Plain::Send);
    let Some(keyring) = keyring else { return Ok(Cow::Borrowed(datagram)) };

    let expected = "a datagram that is sealed with the first key at the time of the sender";
    let count = if sender.seals_with_any_key { keyring.keys.len() } else { 1 };
    let allowed =
        Keyring { keys: keyring.keys[..count].to_vec(), plain: Plain::Refuse, ..*keyring };
    let time = sealed::time(datagram);
    let frame = allowed.open(datagram, time).map_err(|reason| {
        let actual = format!("one that a node with only this key rejects with {reason}");
        Violation::proven("MGP1-SEA-001", expected, actual)
    })?;

    match wall {
        Some(wall) if !wall.contains(&time) => {
            Err(Violation::new("MGP1-SEA-001", expected, format!("the time {time}")))
        }
        _ => Ok(frame),
    }
}

/// The requirement that the sender of `message` violates if receivers reject the message, or skip
/// an item of it, for this reason. The requirement that names the reason is about receivers.
fn rule_for_senders(reason: &str, message: &Value) -> &'static str {
    let kind = message["type"].as_str().unwrap_or_default();
    let (group, detail) = reason.split_once('.').unwrap_or_default();
    match (group, detail, kind) {
        ("json", ..) => "MGP1-JSN-009",
        ("version" | "cluster" | "envelope", ..) => "MGP1-ENV-001",
        ("entry", ..) => "MGP1-STO-005",
        ("body", _, "SYNC") if MessageKind::of_json(message).is_sync_request() => "MGP1-SYN-001",
        ("body", "prefix", _) => "MGP1-SYN-002",
        ("body", _, "SYNC") => "MGP1-SYN-003",
        ("body", "metadata", _) => "MGP1-MSG-004",
        ("body", "pingId", "PONG") => "MGP1-LIV-001",
        ("body", "pingId", _) => "MGP1-ENV-007",
        ("body" | "heartbeat", _, "PONG") => "MGP1-LIV-002",
        ("body" | "heartbeat", ..) => "MGP1-DIS-002",
        ("inflate", "too-big", _) => "MGP1-FRM-002",
        _ => "MGP1-FRM-001",
    }
}

/// Checks the envelope against what is known about its sender.
fn check_envelope(
    message: &Value,
    sender: &Sender,
    wall: Option<RangeInclusive<u64>>,
) -> Result<(), Violation> {
    let known = [
        ("senderId", sender.id.as_ref().map(|id| json!(id))),
        ("address", sender.address.as_ref().map(|address| json!(address))),
        ("cluster", Some(json!(sender.cluster))),
        ("updated", sender.updated.map(|updated| json!(updated))),
    ];
    for (name, wanted) in known {
        if let Some(wanted) = wanted.filter(|wanted| *wanted != message[name]) {
            let rule = if name == "address" { "MGP1-ENV-002" } else { "MGP1-ENV-001" };
            let actual = format!("{name} {}", message[name]);
            return Err(Violation::proven(rule, format!("{name} {wanted}"), actual));
        }
    }

    let timestamp = message["timestamp"].as_u64().unwrap_or_default();
    match wall {
        Some(wall) if !wall.contains(&timestamp) => {
            let (earliest, latest) = wall.into_inner();
            let expected =
                format!("the wall clock of the sender as timestamp, {earliest} to {latest}");
            Err(Violation::new("MGP1-ENV-001", expected, timestamp.to_string()))
        }
        _ => Ok(()),
    }
}

/// Checks that a PONG has its sender's metadata, and that no heartbeat names the sender.
fn check_body(message: &Message, sender: &Sender) -> Result<(), Violation> {
    let data = &message["data"];
    if let Some(metadata) = &sender.metadata
        && message.kind.is_pong()
        && !json_equal(metadata, &data["metadata"])
    {
        let actual = data["metadata"].to_string();
        return Err(Violation::proven("MGP1-LIV-001", format!("its metadata {metadata}"), actual));
    }

    let own = message["address"].as_str().unwrap_or_default();
    if data["heartbeats"].get(own).is_some() {
        let actual = format!("one of {own}, the sender");
        return Err(Violation::proven("MGP1-DIS-002", "heartbeats of members", actual));
    }
    Ok(())
}

/// The beginning of a datagram, as text if it is printable or looks like JSON, else in hex.
pub fn beginning(datagram: &[u8]) -> String {
    const SHOWN: usize = 300;
    let datagram = sealed::readable(datagram);
    let text = frame::text_of(&datagram).map_or(datagram.to_vec(), |(_, text)| text);

    let head = &text[..text.len().min(SHOWN)];
    let end = if text.len() > SHOWN { "…" } else { "" };
    let head = match std::str::from_utf8(head) {
        Ok(head) if head.starts_with('{') || !head.contains(char::is_control) => head,
        _ => return format!("{}{end}", hex::encode(head)),
    };

    // A JSON escape would hide that the text has the character itself.
    let show = |character: char| match character {
        _ if character.is_control() => format!("«U+{:04X}»", u32::from(character)),
        _ => character.to_string(),
    };
    String::from_iter(head.chars().map(show)) + end
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::message::envelope;

    #[test]
    fn json_with_a_control_character_is_quoted_as_text_and_other_bytes_in_hex() {
        assert_eq!(beginning(b"{\"\n\":1}"), "{\"«U+000A»\":1}");
        assert_eq!(beginning(b"\0\n"), "000a");
    }

    #[test]
    fn an_invalid_message_violates_a_requirement_for_its_sender() {
        for (kind, data, requirement) in [
            ("SYNC", json!({"prefix": "", "digests": {"0": "abc"}}), "MGP1-SYN-001"),
            ("SYNC", json!({"prefix": "", "more": "A"}), "MGP1-SYN-003"),
            ("PING", json!({"pingId": "a b"}), "MGP1-ENV-007"),
            ("GOSSIP", json!({"heartbeats": {"127.0.0.1:2": 0}}), "MGP1-DIS-002"),
            ("GOSSIP", json!({"localData": {"k": {}}}), "MGP1-STO-005"),
        ] {
            let text = envelope(kind, "n", ([127, 0, 0, 1], 1).into(), 1, 1, data).to_string();
            let violation = check_datagram(text.as_bytes(), &Sender::default(), None).unwrap_err();
            assert_eq!(violation.requirement.as_str(), requirement, "{text}");
        }
    }
}
