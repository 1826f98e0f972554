//! The fields that `conformance/ADAPTER.md` names for each response.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{Adapter, AdapterError, TimeLimit};

/// Removes the fields that an adapter has added to a result of `decode`, so that the result can be
/// compared as a whole. The `message` stays as it is, because chapter 10 defines it exactly.
pub fn without_unknown_fields(mut decoded: Value) -> Value {
    let keep = |value: &mut Value, names: &[&str]| {
        if let Value::Object(fields) = value {
            fields.retain(|name, _| names.contains(&name.as_str()));
        }
    };

    keep(&mut decoded, &["verdict", "message", "skipped", "reason"]);
    if let Some(Value::Array(items)) = decoded.get_mut("skipped") {
        for item in items {
            keep(item, &["name", "reason"]);
        }
    }
    decoded
}

/// Passes requests on, and notes the first response that lacks a required field.
///
/// Many serializers omit `false` and empty lists. If most checks do not notice that for a field,
/// the field is left to [`note_missing_field`](crate::checks::note_missing_field).
pub struct FieldWatcher<'a> {
    adapter: &'a mut dyn Adapter,
    /// The nodes that have left, whose `wake` and `outcome` have no meaning.
    departed: BTreeSet<String>,
    missing: Option<String>,
}

impl<'a> FieldWatcher<'a> {
    pub fn new(adapter: &'a mut dyn Adapter) -> Self {
        Self { adapter, departed: BTreeSet::new(), missing: None }
    }

    /// Says which field the adapter did not send, if any.
    pub fn missing(&self) -> Option<String> {
        self.missing.clone()
    }
}

impl Adapter for FieldWatcher<'_> {
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        let op = body["op"].as_str().unwrap_or_default().to_owned();
        let node = body["node"].as_str().unwrap_or_default();
        if op == "leave" {
            self.departed.insert(node.to_owned());
        }

        let is_watched = self.missing.is_none() && !self.departed.contains(node);
        let response = self.adapter.request(body)?;
        if is_watched && let Err(field) = check_response(&op, &response) {
            self.missing =
                Some(format!("the adapter did not send {field} in a response to `{op}`"));
        }
        Ok(response)
    }

    fn take_log(&mut self) -> Option<String> {
        self.adapter.take_log()
    }

    fn set_time_limit(&mut self, limit: TimeLimit) {
        self.adapter.set_time_limit(limit);
    }
}

/// The error names a missing field.
type Presence = Result<(), String>;

/// Checks that an object has these fields. `path` is the object's place in the response.
fn require(object: &Value, path: &str, names: &[&str]) -> Presence {
    match names.iter().find(|name| object[**name].is_null()) {
        Some(name) => Err(format!("`{path}{name}`")),
        None => Ok(()),
    }
}

fn check_response(op: &str, response: &Value) -> Presence {
    match op {
        "decode" if response["verdict"] == "accepted" => {
            require(response, "", &["message", "skipped"])?;
            check_defaults(&response["message"])
        }
        "decode" => require(response, "", &["verdict", "reason"]),
        "set" | "delete" if !response["refused"].is_null() => Ok(()),
        "create" | "tick" | "set" | "delete" | "stop" | "keys" => check_effects(response),
        "datagram" => {
            check_effects(response)?;
            require(response, "", &["outcome"])?;
            check_outcome(&response["outcome"])
        }
        "state" => check_state(response),
        _ => Ok(()),
    }
}

/// Checks the fields that the meaning of a message has even if its datagram does not (chapter 10).
fn check_defaults(message: &Value) -> Presence {
    let data = &message["data"];
    for (_, entry) in data["localData"].as_object().into_iter().flatten() {
        require(entry, "message.data.localData.*.", &["deleted", "registered"])?;
    }

    // Chapter 9 gives such a message other fields.
    if message["protocolVersion"] == 0 {
        return Ok(());
    }

    require(message, "message.", &["cluster", "data"])?;
    let names: &[&str] = match message["type"].as_str() {
        Some("GOSSIP") => &["heartbeats", "localData"],
        Some("PONG") => &["metadata"],
        Some("SYNC") => &["prefix"],
        _ => &[],
    };
    require(data, "message.data.", names)
}

fn check_effects(effects: &Value) -> Presence {
    require(effects, "", &["sent", "events", "wake"])?;
    if !effects["wake"].is_u64() {
        return Err("`wake` as a non-negative integer".to_owned());
    }

    for event in effects["events"].as_array().into_iter().flatten() {
        let names: &[&str] = match event["event"].as_str() {
            Some("member" | "restarted") => &["id", "address"],
            Some("entry") => &["key"],
            Some("idConflict") => &["address"],
            Some("clockSkew") => &["id", "address", "difference"],
            _ => &["event"],
        };
        require(event, "events[].", names)?;
    }

    match &effects["state"] {
        Value::Null => Ok(()),
        state => check_state(state),
    }
}

fn check_outcome(outcome: &Value) -> Presence {
    if outcome["verdict"] != "accepted" {
        return require(outcome, "outcome.", &["verdict", "reason"]);
    }

    for item in outcome["skipped"].as_array().into_iter().flatten() {
        require(item, "outcome.skipped[].", &["name", "reason"])?;
    }
    Ok(())
}

fn check_state(state: &Value) -> Presence {
    require(state, "", &["self", "members", "entries", "counters"])?;
    require(&state["self"], "self.", &["id", "address", "updated"])?;

    for (_, member) in state["members"].as_object().into_iter().flatten() {
        require(member, "members.*.", &["id", "state", "updated", "metadata"])?;
    }
    for (_, entry) in state["entries"].as_object().into_iter().flatten() {
        require(entry, "entries.*.", &["timestamp", "sourceNode"])?;
    }
    Ok(())
}
