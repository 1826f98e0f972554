//! The entry through which `register --publish-status` tells other hosts why an instance is failing.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use mumbai_gossip::wire::Entry;

/// The key of a status is this prefix followed by the key of its instance.
const PREFIX: &str = ".status/";
/// The bytes that a registration has for its key and value, even with the longest node id.
const MAX_BYTES: usize = 500;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct CheckStatus {
    /// The instance's address. Under the name `address`, it would make the status a service.
    pub(crate) instance: Option<String>,
    pub(crate) failure: String,
}

impl CheckStatus {
    pub(crate) fn key(instance_key: &str) -> String {
        format!("{PREFIX}{instance_key}")
    }

    /// The key of the instance, if `key` is the key of a status.
    pub(super) fn instance_key(key: &str) -> Option<&str> {
        key.strip_prefix(PREFIX)
    }

    pub(super) fn of(entry: &Entry) -> Option<Self> {
        serde_json::from_str(entry.value.as_str()).ok()
    }

    /// The value for the entry at `key`, with the failure shortened to fit.
    pub(crate) fn into_value(mut self, key: &str) -> Value {
        let key_bytes = json!(key).to_string().len();
        while !self.failure.is_empty() && key_bytes + json!(self).to_string().len() > MAX_BYTES {
            self.failure.pop();
        }
        json!(self)
    }
}
