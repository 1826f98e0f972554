//! Checks that values pass through an adapter unchanged.

use serde_json::{Value, json};

use super::StepResult;
use super::conversation::PEER;
use super::rules::{Mistake, VALUES};
use crate::implementation::adapter::Adapter;
use crate::oracle::json_equal;
use crate::oracle::pattern::short;
use crate::spec::message;

/// An ordinary value that no node should find difficult.
pub(super) fn sample() -> Value {
    json!({"list": [1, true], "text": "x"})
}

/// Compares an entry with the [`sample`] that it should hold. `source` says where the entry is from.
pub(super) fn changed_sample(entry: &Value, source: &str) -> Option<Mistake> {
    let value = entry.get("value").filter(|value| !json_equal(value, &sample()))?;
    let seen = format!("{source} has the `value` {} instead of {}", short(value), sample());
    Some(Mistake { rule: &VALUES, seen })
}

pub(super) fn decoded(adapter: &mut dyn Adapter) -> StepResult {
    let data = json!({"localData": {"k": message::entry(sample(), 1, "p1")}});
    let datagram = hex::encode(message::envelope("GOSSIP", "p1", PEER, 1, 1, data).to_string());
    let response = adapter.request(json!({"op": "decode", "datagram": datagram}));
    match response.as_ref().ok().and_then(|it| it.pointer("/message/data/localData/k")) {
        Some(entry) => changed_sample(entry, "the entry from `decode`")
            .map_or(StepResult::Passed, StepResult::Found),
        None => StepResult::NotChecked("`decode` did not return a valid entry; `run` shows why"),
    }
}
