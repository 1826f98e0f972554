//! Chapter 9: the two dialects of version 0.

use serde_json::{Map, Value, json};

use super::fields::{MAX_INTEGER, MAX_NODE_ID, MAX_PING_ID, integer, is_name, optional};
use super::frame::Frame;
use super::message::{TYPES, keep};
use super::store::Entry;
use super::{Decoded, Message, frame, json as text, message};

/// How one dialect names its fields, and in which frame it answers.
struct Dialect {
    name: &'static str,
    /// The field with the message's type.
    kind: &'static str,
    /// The field with the sender's id.
    sender: &'static str,
    /// The field of `data` with the entries of a GOSSIP.
    entries: &'static str,
    /// The field of `data` with the id of a PING or a PONG.
    ping_id: &'static str,
    /// Whether types may be in lower case.
    ignores_case: bool,
    /// Whether times are in seconds instead of milliseconds.
    uses_seconds: bool,
    answer_frame: Frame,
    /// The members of an answer, in sorted order.
    answer_members: [&'static str; 5],
}

const JAVA: Dialect = Dialect {
    name: "v0-java",
    kind: "type",
    sender: "senderId",
    entries: "localData",
    ping_id: "pingId",
    ignores_case: false,
    uses_seconds: false,
    answer_frame: Frame::Raw,
    answer_members: ["data", "messageId", "senderId", "timestamp", "type"],
};

const PYTHON: Dialect = Dialect {
    name: "v0-python",
    kind: "message_type",
    sender: "sender_id",
    entries: "local_state",
    ping_id: "ping_id",
    ignores_case: true,
    uses_seconds: true,
    answer_frame: Frame::Zlib,
    answer_members: ["data", "message_id", "message_type", "sender_id", "timestamp"],
};

/// Decodes one datagram of either version, without clock, cluster and state.
pub fn decode(datagram: &[u8]) -> Decoded {
    frame::text_of(datagram)
        .and_then(|(_, text)| text::parse(&text))
        .and_then(|value| match &value {
            Value::Object(members) if !members.contains_key("protocolVersion") => {
                read(members).ok_or("legacy.invalid")
            }
            _ => message::meaning(&value),
        })
        .unwrap_or_else(|reason| Decoded::Rejected { reason })
}

/// Whether a node meant a datagram as version 0. A version 1 message that only lacks its
/// `protocolVersion` still has an `address`.
pub(super) fn is_version_0(datagram: &[u8]) -> bool {
    let parsed = frame::text_of(datagram).and_then(|(_, text)| text::parse(&text));
    parsed.is_ok_and(|message| {
        message.get("protocolVersion").is_none() && message.get("address").is_none()
    })
}

/// Returns the meaning of a valid version 0 message (MGP1-LEG-001 to MGP1-LEG-003).
fn read(top: &Map<String, Value>) -> Option<Decoded> {
    let dialect = if top.contains_key(JAVA.kind) { &JAVA } else { &PYTHON };
    let mut kind = top.get(dialect.kind)?.as_str()?.to_owned();
    if dialect.ignores_case {
        kind.make_ascii_uppercase();
    }
    let kind = TYPES.into_iter().find(|known| *known == kind)?;
    let sender = top.get(dialect.sender)?.as_str().filter(|id| is_name(id, MAX_NODE_ID))?;
    let timestamp = dialect.time(top.get("timestamp"))?;
    // Chapter 9 only recommends this check, so only the vector of a PING may depend on it.
    let data = top.get("data")?.as_object()?;

    let mut skipped = Vec::new();
    let data = match kind {
        "GOSSIP" => {
            let empty = json!({});
            let items = optional(data, dialect.entries).unwrap_or(&empty).as_object()?;
            let check = |key: &str, item: &Value| dialect.entry(key, item);
            json!({"localData": keep(items, &mut skipped, check)})
        }
        "PING" => {
            let id = data.get(dialect.ping_id)?.as_str().filter(|id| is_name(id, MAX_PING_ID))?;
            json!({"pingId": id})
        }
        _ => json!({}),
    };

    let message = json!({
        "protocolVersion": 0, "dialect": dialect.name, "type": kind, "senderId": sender,
        "timestamp": timestamp, "data": data,
    });
    Some(Decoded::Accepted { message: Message::new(message), skipped })
}

impl Dialect {
    /// Converts an entry to the form of version 1, and checks it.
    fn entry(&self, key: &str, item: &Value) -> Result<Value, &'static str> {
        let item = item.as_object().map_or(Value::Null, |item| {
            let timestamp = self.time(item.get("timestamp"));
            json!({"value": item.get("value"), "timestamp": timestamp, "sourceNode": "v0"})
        });
        Ok(Entry::check(key, &item)?.to_value())
    }

    /// Reads a time in milliseconds. Seconds are multiplied as doubles, and rounded half to even.
    fn time(&self, value: Option<&Value>) -> Option<u64> {
        if !self.uses_seconds {
            return integer(value);
        }
        let milliseconds = (value?.as_f64()? * 1000.0).round_ties_even();
        // In this range the conversion is exact.
        (0.0..=MAX_INTEGER as f64).contains(&milliseconds).then_some(milliseconds as u64)
    }
}

/// Checks the answer to a version 0 PING, which must have exactly the members of the PING's dialect
/// (MGP1-LEG-005). Returns the answer's JSON, or else a description of the right answer.
pub(super) fn check_answer(
    datagram: &[u8],
    probe: &Value,
    id: Option<&str>,
) -> Result<Value, String> {
    let dialect = if probe["dialect"] == JAVA.name { &JAVA } else { &PYTHON };
    let expected = || {
        format!(
            "a PONG of {} as {}, with {} and no other members",
            probe["dialect"],
            dialect.answer_frame.name(),
            dialect.answer_members.join(", ")
        )
    };

    let (frame, bytes) = frame::text_of(datagram).map_err(|_| expected())?;
    let value = text::parse(&bytes).map_err(|_| expected())?;
    let Decoded::Accepted { message, .. } = decode(datagram) else {
        return Err(expected());
    };

    let is_right = frame == dialect.answer_frame
        && sorted_names(&value) == dialect.answer_members
        && sorted_names(&value["data"]) == [dialect.ping_id]
        && value["data"][dialect.ping_id] == probe["data"]["pingId"]
        && message.kind.is_pong()
        && message["dialect"] == probe["dialect"]
        && id.is_none_or(|id| message["senderId"] == id);
    if is_right { Ok(value) } else { Err(expected()) }
}

fn sorted_names(object: &Value) -> Vec<String> {
    let mut names: Vec<_> = object.as_object().into_iter().flat_map(Map::keys).cloned().collect();
    names.sort();
    names
}
