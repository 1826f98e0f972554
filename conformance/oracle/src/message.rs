//! Turns a JSON object into the meaning of a message, or the reason to reject it (chapters 4, 5, 6,
//! 8 and 10).

use std::net::SocketAddr;

use serde_json::{Map, Value, json};

use super::fields::{MAX_CLUSTER, MAX_NODE_ID, MAX_PING_ID, integer, is_name, optional};
use super::store::Entry;
use super::{Decoded, Message, canonical, utf16_order};

/// The types of chapter 5.
pub(super) const TYPES: [&str; 5] = ["GOSSIP", "PING", "PONG", "MEMBERSHIP", "SYNC"];

/// Largest metadata in canonical form, in bytes (chapter 5).
const MAX_METADATA: usize = 512;

/// The most hex digits in the `prefix` of a SYNC.
const MAX_PREFIX: usize = 63;
/// The number of hex digits in a digest.
const DIGEST_LENGTH: usize = 16;

/// A valid part of a message, or the code of the reason to reject or skip it.
type Validated<T> = Result<T, &'static str>;

/// Checks a parsed text from `protocolVersion` on and says what it means.
///
/// # Errors
/// The first reason of chapter 10 that applies.
pub(super) fn meaning(text: &Value) -> Validated<Decoded> {
    let message = text.as_object().ok_or("json.not-object")?;

    // MGP1-ENV-003
    if integer(message.get("protocolVersion")) != Some(1) {
        return Err("version.unsupported");
    }

    // MGP1-ENV-004, as far as a decoder can tell
    let cluster = match optional(message, "cluster") {
        None => "",
        Some(name) => name
            .as_str()
            .filter(|name| name.is_empty() || is_name(name, MAX_CLUSTER))
            .ok_or("cluster.mismatch")?,
    };

    // MGP1-ENV-005
    let text_of = |name: &str| message.get(name).and_then(Value::as_str);
    let kind = text_of("type").filter(|kind| TYPES.contains(kind));
    let kind = kind.ok_or("envelope.type")?;
    let sender = text_of("senderId").filter(|id| is_name(id, MAX_NODE_ID));
    let sender = sender.ok_or("envelope.senderId")?;
    let from = text_of("address").filter(|text| address(text).is_some());
    let from = from.ok_or("envelope.address")?;
    let updated = integer(message.get("updated")).ok_or("envelope.updated")?;
    let timestamp = integer(message.get("timestamp")).ok_or("envelope.timestamp")?;
    let data = message.get("data").and_then(Value::as_object);
    let data = data.ok_or("envelope.data")?;

    let mut skipped = Vec::new();
    let data = body(kind, data, &mut skipped)?;
    let mut message = json!({
        "protocolVersion": 1, "cluster": cluster, "type": kind, "senderId": sender, "address": from,
        "updated": updated, "timestamp": timestamp,
    });
    message["data"] = data;
    Ok(Decoded::Accepted { message: Message::new(message), skipped })
}

/// Validates the fields of `data` that the type defines (MGP1-MSG-001 and MGP1-MSG-002). The order
/// of the checks decides which reason counts if several fields are invalid.
fn body(kind: &str, data: &Map<String, Value>, skipped: &mut Vec<Value>) -> Validated<Value> {
    let mut meaning = Map::new();
    let mut put = |name: &str, value: Value| meaning.insert(name.to_owned(), value);
    let is_request = kind == "SYNC" && optional(data, "digests").is_some();
    let is_response = kind == "SYNC" && !is_request;
    let has_lists = matches!(kind, "GOSSIP" | "PONG");

    if matches!(kind, "PING" | "PONG" | "GOSSIP") {
        match optional(data, "pingId") {
            Some(Value::String(id)) if is_name(id, MAX_PING_ID) => drop(put("pingId", json!(id))),
            None if kind == "GOSSIP" => {}
            _ => return Err("body.pingId"),
        }
    }
    if kind == "PONG" {
        put("metadata", metadata(data)?);
    }

    let empty = json!({});
    // An absent section counts as empty, except in a PONG, where the difference matters.
    let section = |name: &str| optional(data, name).or((kind != "PONG").then_some(&empty));
    // Heartbeats are checked before entries, but are listed after them if they are skipped.
    let mut skipped_heartbeats = Vec::new();
    if has_lists && let Some(items) = section("heartbeats") {
        let items = items.as_object().ok_or("body.heartbeats")?;
        let check = |name: &str, value: &Value| heartbeat(name, value).map(Value::from);
        put("heartbeats", keep(items, &mut skipped_heartbeats, check));
    }
    if (has_lists || is_response)
        && let Some(items) = section("localData")
    {
        let items = items.as_object().ok_or("body.localData")?;
        let check = |key: &str, value: &Value| Ok(Entry::check(key, value)?.to_value());
        put("localData", keep(items, skipped, check));
    }
    skipped.append(&mut skipped_heartbeats);

    if kind == "SYNC" {
        let prefix = data.get("prefix").and_then(Value::as_str);
        let prefix = prefix.filter(|text| text.len() <= MAX_PREFIX && is_hex(text));
        put("prefix", json!(prefix.ok_or("body.prefix")?));
    }
    if is_request {
        let digests = data["digests"].as_object().filter(|digests| digests.iter().all(is_digest));
        put("digests", json!(digests.ok_or("body.digests")?));
    }
    if is_response {
        let more = match optional(data, "more") {
            None => Some(""),
            Some(more) => more.as_str().filter(|digits| is_hex(digits)),
        };
        put("more", json!(more.ok_or("body.more")?));
    }
    Ok(Value::Object(meaning))
}

/// The `metadata` of a PONG, which is empty if it is absent.
fn metadata(data: &Map<String, Value>) -> Validated<Value> {
    let metadata = match optional(data, "metadata") {
        None => json!({}),
        Some(metadata) => metadata.clone(),
    };
    if !metadata.is_object() || canonical(&metadata).len() > MAX_METADATA {
        return Err("body.metadata");
    }
    Ok(metadata)
}

/// Whether a member of `digests` maps one hex digit to a digest.
fn is_digest((digit, digest): (&String, &Value)) -> bool {
    let digest = digest.as_str().unwrap_or_default();
    digit.len() == 1 && is_hex(digit) && digest.len() == DIGEST_LENGTH && is_hex(digest)
}

/// Returns the valid items of a section, and adds the invalid ones to `skipped`, in the order of
/// their names in RFC 8785.
pub(super) fn keep(
    items: &Map<String, Value>,
    skipped: &mut Vec<Value>,
    check: impl Fn(&str, &Value) -> Validated<Value>,
) -> Value {
    let mut names: Vec<&String> = items.keys().collect();
    names.sort_by(|a, b| utf16_order(a, b));

    let mut kept = Map::new();
    for name in names {
        match check(name, &items[name]) {
            Ok(value) => drop(kept.insert(name.clone(), value)),
            Err(reason) => skipped.push(json!({"name": name, "reason": reason})),
        }
    }
    Value::Object(kept)
}

/// A heartbeat: an address and tenths of a second from 1 (MGP1-MSG-003).
///
/// # Errors
/// `heartbeat.invalid`.
pub fn heartbeat(name: &str, age: &Value) -> Validated<u64> {
    let age = integer(Some(age)).filter(|age| *age > 0);
    address(name).and(age).ok_or("heartbeat.invalid")
}

/// The address that a text names in its one canonical form (chapter 4).
pub fn address(text: &str) -> Option<SocketAddr> {
    let address: SocketAddr = text.parse().ok()?;
    let is_usable = match address {
        SocketAddr::V4(v4) => !v4.ip().is_broadcast(),
        SocketAddr::V6(v6) => v6.ip().to_ipv4_mapped().is_none() && v6.scope_id() == 0,
    };
    let ip = address.ip();
    let is_one_peer = address.port() > 0 && !ip.is_unspecified() && !ip.is_multicast();
    // The standard library writes IPv4 in decimal and IPv6 as RFC 5952 does.
    let is_canonical = address.to_string() == text;
    (is_usable && is_one_peer && is_canonical).then_some(address)
}

fn is_hex(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_one_text() {
        for good in ["127.0.0.1:9000", "[::1]:1", "[2001:db8::1]:65535"] {
            assert!(address(good).is_some(), "{good}");
        }
        for bad in [
            // A missing or invalid port.
            "127.0.0.1",
            "127.0.0.1:0",
            "127.0.0.1:65536",
            // Not the address of one peer.
            "0.0.0.0:1",
            "224.0.0.1:1",
            "255.255.255.255:1",
            "[::]:1",
            "[ff02::1]:1",
            // Not in canonical form.
            "127.0.0.1:09000",
            "127.0.0.01:1",
            " 127.0.0.1:1",
            "[::ffff:1.2.3.4]:1",
            "[fe80::1%1]:1",
            "[2001:DB8::1]:1",
            "[2001:db8:0:0:0:0:0:1]:1",
            "localhost:1",
        ] {
            assert_eq!(address(bad), None, "{bad}");
        }
    }
}
