//! Chapter 9: the two dialects of version 0.

use serde_json::{Map, Value, json};

use super::fields::{MAX_INTEGER, integer, is_name, optional};
use super::message::{TYPES, keep};
use super::store::Entry;
use super::{Decoded, frame, json as text, message};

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
    parsed.is_ok_and(|it| it.get("protocolVersion").is_none() && it.get("address").is_none())
}

/// MGP1-LEG-001 to MGP1-LEG-003.
fn read(top: &Map<String, Value>) -> Option<Decoded> {
    // The names of type, sender, entries and ping id.
    let (dialect, names) = if top.contains_key("type") {
        ("v0-java", ["type", "senderId", "localData", "pingId"])
    } else {
        ("v0-python", ["message_type", "sender_id", "local_state", "ping_id"])
    };
    let in_seconds = dialect == "v0-python";
    let mut kind = top.get(names[0])?.as_str()?.to_owned();
    if in_seconds {
        kind.make_ascii_uppercase();
    }
    let kind = TYPES.into_iter().find(|known| *known == kind)?;
    let sender = top.get(names[1])?.as_str().filter(|id| is_name(id, 64))?;
    let timestamp = time(in_seconds, top.get("timestamp"))?;
    let empty = json!({});
    // Chapter 9 only recommends this check, so only the vector of a PING may depend on it.
    let data = top.get("data")?.as_object()?;
    let mut skipped = Vec::new();
    let data = match kind {
        "GOSSIP" => {
            let items = optional(data, names[2]).unwrap_or(&empty).as_object()?;
            let check = |key: &str, item: &Value| {
                let item = item.as_object().map_or(Value::Null, |item| {
                    let timestamp = time(in_seconds, item.get("timestamp"));
                    json!({"value": item.get("value"), "timestamp": timestamp, "sourceNode": "v0"})
                });
                Ok(Entry::check(key, &item)?.to_value())
            };
            json!({"localData": keep(items, &mut skipped, check)})
        }
        "PING" => {
            let id = data.get(names[3])?.as_str().filter(|id| is_name(id, 36))?;
            json!({"pingId": id})
        }
        _ => json!({}),
    };
    let message = json!({
        "protocolVersion": 0, "dialect": dialect, "type": kind, "senderId": sender,
        "timestamp": timestamp, "data": data,
    });
    Some(Decoded::Accepted { message, skipped })
}

/// Milliseconds: as they are, or seconds times 1000 as doubles, rounded half to even.
fn time(in_seconds: bool, value: Option<&Value>) -> Option<u64> {
    if !in_seconds {
        return integer(value);
    }
    let milliseconds = (value?.as_f64()? * 1000.0).round_ties_even();
    // In this range the conversion is exact.
    (0.0..=MAX_INTEGER as f64).contains(&milliseconds).then_some(milliseconds as u64)
}

/// What is wrong with the answer to a version 0 PING (MGP1-LEG-005): it has the members of its
/// dialect and no other. Returns its JSON.
pub(super) fn check_answer(
    datagram: &[u8],
    probe: &Value,
    id: Option<&str>,
) -> Result<Value, String> {
    let dialect = &probe["dialect"];
    let wanted = if dialect == "v0-java" {
        (frame::Frame::Raw, ["data", "messageId", "senderId", "timestamp", "type"], "pingId")
    } else {
        (
            frame::Frame::Zlib,
            ["data", "message_id", "message_type", "sender_id", "timestamp"],
            "ping_id",
        )
    };
    let expected = || {
        format!(
            "a PONG of {dialect} as {}, with {} and no other members",
            wanted.0.name(),
            wanted.1.join(", ")
        )
    };
    let (frame, bytes) = frame::text_of(datagram).map_err(|_| expected())?;
    let value = text::parse(&bytes).map_err(|_| expected())?;
    let names = |value: &Value| -> Vec<String> {
        let mut names: Vec<_> =
            value.as_object().into_iter().flat_map(Map::keys).cloned().collect();
        names.sort();
        names
    };
    let Decoded::Accepted { message, .. } = decode(datagram) else {
        return Err(expected());
    };
    let is_right = frame == wanted.0
        && names(&value) == wanted.1
        && names(&value["data"]) == [wanted.2]
        && value["data"][wanted.2] == probe["data"]["pingId"]
        && message["type"] == "PONG"
        && message["dialect"] == *dialect
        && id.is_none_or(|id| message["senderId"] == id);
    if is_right { Ok(value) } else { Err(expected()) }
}
