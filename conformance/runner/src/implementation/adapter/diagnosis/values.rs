//! Checks that values pass through an adapter unchanged.

use serde_json::{Value, json};

use super::StepResult;
use super::conversation::PEER;
use super::rules::{ENCODING, Mistake, VALUES};
use crate::implementation::AdapterError;
use crate::implementation::adapter::Adapter;
use crate::oracle::json_equal;
use crate::oracle::pattern::short;
use crate::spec::message;

/// An ordinary value that no node should find difficult. Its string is not ASCII, so it shows the
/// encoding of the adapter's output.
pub(super) fn sample() -> Value {
    json!({"list": [1, true], "text": "é"})
}

/// Compares an entry with the [`sample`] that it should hold. `source` says where the entry is from.
pub(super) fn changed_sample(entry: &Value, source: &str) -> Option<Mistake> {
    let value = entry.get("value").filter(|value| !json_equal(value, &sample()))?;
    let seen = format!("{source} has the `value` {} instead of {}", short(value), sample());

    let has_same_structure =
        value["text"].is_string() && json_equal(&value["list"], &sample()["list"]);
    let rule = if has_same_structure { &ENCODING } else { &VALUES };
    Some(Mistake { rule, seen })
}

/// Checks that the [`sample`] passes through `decode` unchanged.
pub(super) fn decoded(adapter: &mut dyn Adapter) -> StepResult {
    // Only the character differs, so that an error about the rest is not blamed on the encoding.
    let ascii_sample = message::with(sample(), "text", json!("e"));
    let decodes_ascii = decode_entry(adapter, ascii_sample).is_ok();
    let response = decode_entry(adapter, sample());
    if decodes_ascii && let Err(error) = &response {
        let seen = format!("`decode` works for ASCII, but not for {}: {error}", sample());
        return StepResult::Found(Mistake { rule: &ENCODING, seen });
    }

    let entry =
        response.as_ref().ok().and_then(|response| response.pointer("/message/data/localData/k"));
    let Some(entry) = entry else {
        return StepResult::NotChecked("`decode` did not return a valid entry; `run` shows why");
    };
    match changed_sample(entry, "the entry from `decode`") {
        Some(mistake) => StepResult::Found(mistake),
        None => StepResult::Passed,
    }
}

/// Lets the adapter decode a GOSSIP in which the key `k` has this value.
fn decode_entry(adapter: &mut dyn Adapter, value: Value) -> Result<Value, AdapterError> {
    let data = json!({"localData": {"k": message::entry(value, 1, "p1")}});
    let datagram = hex::encode(message::envelope("GOSSIP", "p1", PEER, 1, 1, data).to_string());
    adapter.request(json!({"op": "decode", "datagram": datagram}))
}
