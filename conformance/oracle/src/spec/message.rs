//! Builds valid messages. Cases change them to make invalid ones.

use std::net::SocketAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Map, Value, json};

/// A whole message of version 1 (chapter 4).
pub fn envelope(
    kind: &str,
    id: &str,
    address: SocketAddr,
    updated: u64,
    timestamp: u64,
    data: Value,
) -> Value {
    json!({
        "protocolVersion": 1, "type": kind, "senderId": id, "address": address.to_string(),
        "updated": updated, "timestamp": timestamp, "data": data,
    })
}

/// Adds a `run` to a message, and a `lease` if it is a PONG. Null leaves a field out.
pub fn with_extensions(mut message: Value, run: &Value, lease: &Value) -> Value {
    if !run.is_null() {
        message["run"] = run.clone();
    }
    if !lease.is_null() && message["type"] == "PONG" {
        message["lease"] = lease.clone();
    }
    message
}

/// An entry (chapter 6).
pub fn entry(value: Value, timestamp: u64, source: &str) -> Value {
    json!({"value": value, "timestamp": timestamp, "sourceNode": source})
}

/// A registration.
pub fn registration(value: Value, timestamp: u64, source: &str) -> Value {
    json!({"value": value, "timestamp": timestamp, "sourceNode": source, "registered": true})
}

/// A tombstone.
pub fn tombstone(timestamp: u64, source: &str) -> Value {
    json!({"timestamp": timestamp, "sourceNode": source, "deleted": true})
}

/// Sets a field of an object. `path` has names separated by `/`.
pub fn with(mut object: Value, path: &str, value: Value) -> Value {
    let mut place = &mut object;
    for name in path.split('/') {
        if !place.is_object() {
            *place = Value::Object(Map::new());
        }
        place = &mut place[name];
    }
    *place = value;
    object
}

/// Removes a field of an object. `path` has names separated by `/`.
pub fn without(mut object: Value, path: &str) -> Value {
    let (parents, name) = path.rsplit_once('/').unwrap_or(("", path));
    let mut names = parents.split('/').filter(|name| !name.is_empty());
    if let Some(Value::Object(members)) =
        names.try_fold(&mut object, |place, name| place.get_mut(name))
    {
        members.remove(name);
    }
    object
}

/// Milliseconds of the wall clock.
pub fn wall_ms() -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_set_and_removed_at_its_path() {
        let object = with(json!({"a": {"b": 1}}), "a/c/d", json!(2));
        assert_eq!(object, json!({"a": {"b": 1, "c": {"d": 2}}}));
        assert_eq!(without(object, "a/c"), json!({"a": {"b": 1}}));
        assert_eq!(without(json!({"a": 1}), "b/c"), json!({"a": 1}));
    }
}
