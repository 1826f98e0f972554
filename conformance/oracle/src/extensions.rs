//! The envelope fields that chapters 17 and 18 add: `run`, `lease` and `leases`.
//!
//! They are not part of the meaning of a message (chapter 10), and an invalid value never causes a
//! rejection. It counts as absent.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::fields::MAX_NODE_ID;
use super::{frame, integer, is_name};

/// The shortest `run`. Fewer characters of the node id alphabet cannot hold 64 bits.
const MIN_RUN: usize = 11;
const MAX_RUN: usize = 36;

/// The valid extension fields of one message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Extensions {
    /// The random value that the sender chose at its start (MGP1-NET-001).
    pub run: Option<String>,
    /// How many milliseconds the sender's registrations outlive the sender (MGP1-LEA-001).
    pub lease: u64,
    /// How the sender shows the registrations of each writer, by node id (MGP1-LEA-004).
    pub leases: BTreeMap<String, LeaseItem>,
}

/// One item of `leases`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaseItem {
    /// How many milliseconds the sender would show the registrations without their writer.
    pub time: u64,
    /// The smallest `timestamp` of the registrations that the sender shows.
    pub cutoff: u64,
}

impl Extensions {
    /// Reads the fields of a parsed message.
    pub fn of(message: &Value) -> Self {
        let is_run = |run: &&str| run.len() >= MIN_RUN && is_name(run, MAX_RUN);
        let items = message["leases"].as_object().into_iter().flatten();
        Self {
            run: message["run"].as_str().filter(is_run).map(str::to_owned),
            lease: integer(message.get("lease")).unwrap_or(0),
            leases: items
                .filter(|(writer, _)| is_name(writer, MAX_NODE_ID))
                .filter_map(|(writer, item)| Some((writer.clone(), LeaseItem::of(item)?)))
                .collect(),
        }
    }

    /// Reads the fields of a datagram that is not sealed. An unreadable datagram has none.
    pub fn of_datagram(datagram: &[u8]) -> Self {
        let message = frame::text_of(datagram).and_then(|(_, text)| super::json::parse(&text));
        message.map_or_default(|message| Self::of(&message))
    }

    /// Returns a copy of `meaning` with those fields added that do not have their default value.
    pub fn added_to(&self, meaning: &Value) -> Value {
        let mut message = meaning.clone();
        if let Some(run) = &self.run {
            message["run"] = json!(run);
        }
        if self.lease > 0 {
            message["lease"] = json!(self.lease);
        }
        if !self.leases.is_empty() {
            let items = self.leases.iter();
            let items = items.map(|(id, item)| (id.clone(), json!([item.time, item.cutoff])));
            message["leases"] = Value::Object(items.collect::<Map<_, _>>());
        }
        message
    }
}

impl LeaseItem {
    fn of(item: &Value) -> Option<Self> {
        let [time, cutoff] = item.as_array()?.as_slice() else { return None };
        Some(Self { time: integer(Some(time))?, cutoff: integer(Some(cutoff))? })
    }
}

impl std::fmt::Display for LeaseItem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "[{}, {}]", self.time, self.cutoff)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_fields_are_read() {
        let message = json!({"run": "Az09._:-Az0", "lease": 5, "leases": {"agent": [3, 7]}});
        let extensions = Extensions::of_datagram(message.to_string().as_bytes());
        assert_eq!(extensions.leases["agent"], LeaseItem { time: 3, cutoff: 7 });
        assert_eq!(extensions.added_to(&json!({})), message);
    }

    #[test]
    fn invalid_values_count_as_absent() {
        for message in [
            json!({"run": "0123456789", "lease": -1, "leases": [[1, 2]]}),
            json!({"run": "x".repeat(37), "lease": "5", "leases": {"a b": [1, 2]}}),
            json!({"run": "with a space", "lease": 1.5, "leases": {"a": [1], "b": [1, 2, 3]}}),
            json!({"run": null, "lease": 1_u64 << 53, "leases": {"a": [1, "2"]}}),
        ] {
            assert_eq!(Extensions::of(&message), Extensions::default(), "{message}");
        }
    }
}
