//! What an operator can configure, at the [limits].
//!
//! A valid setting is *extreme* if it is at or next to the upper end of its range, or needs more
//! than 31 bits. For the settings in `EXTREME_MINIMUM`, so is a value at or next to the lower
//! end. A node may refuse an extreme setting.
//!
//! No case tries a protocol parameter outside its range, because no requirement says what a node
//! then does.

use serde_json::{Map, Value, json};

use super::awkward::{self, depth};
use super::limits::{self, Limit, MAX_PARAMETER};
use crate::oracle::{self, canonical, sealed};

/// Each valid setting at the ends of its range and beside them, as fields of an adapter's `config`.
pub(crate) fn valid() -> Vec<Value> {
    let inside = |limit: Limit| limit.edges().into_iter().filter(move |edge| limit.contains(*edge));
    let mut all = Vec::new();

    for (field, limit) in [("nodeId", limits::NODE_ID), ("cluster", limits::CLUSTER)] {
        all.extend(inside(limit).map(|length| json!({field: "0".repeat(length as usize)})));
    }
    all.extend(inside(limits::PORT).map(|port| json!({"port": port})));

    let hosts = awkward::hosts().into_iter();
    let hosts = hosts.filter(|host| oracle::address(&format!("{host}:1")).is_some());
    all.extend(hosts.map(|host| json!({"host": host})));
    let seeds = awkward::addresses().into_iter().filter(|seed| oracle::address(seed).is_some());
    all.push(json!({"seeds": Vec::from_iter(seeds)}));

    // Deep metadata has a case of its own, because many nodes limit it like the value of an entry.
    let is_usual = |metadata: &Value| {
        depth(metadata) <= limits::VALUE_DEPTH.size()
            && canonical(metadata).len() <= limits::METADATA.size()
    };
    let metadata = awkward::metadata().into_iter().filter(is_usual);
    all.extend(metadata.map(|metadata| json!({"metadata": metadata})));

    all.extend(inside(limits::LEASE).map(|lease| json!({"lease": lease})));
    for (name, range) in limits::PARAMETERS {
        all.extend(inside(range).map(|value| parameter(name, value)));
    }
    all
}

/// The settings whose smallest values are extreme. Many cases rely on the smallest values of the
/// other parameters, such as to fill a list or a datagram, so a refusal would hide unrelated bugs.
const EXTREME_MINIMUM: [&str; 7] = [
    "gossipInterval",
    "compressionThreshold",
    "maxFutureSkew",
    "tombstoneRetention",
    "sealWindow",
    "clockWarning",
    "lease",
];

/// The ranges of these parameters depend on each other, so a default cannot replace one of them.
const LINKED: [&str; 6] = [
    "gossipInterval",
    "suspectTimeout",
    "failureTimeout",
    "verifyTimeout",
    "reconnectInterval",
    "syncInterval",
];

/// Returns why a case is skipped if the node refuses this `config`, or `None` if the `config` has
/// no extreme setting and the node must accept it. `conformance/ADAPTER.md` states the rule.
pub(crate) fn permitted_refusal(config: &Value) -> Option<String> {
    let names = extreme_settings(config);
    if names.is_empty() {
        return None;
    }

    let settings = Vec::from_iter(names.iter().map(|name| format!("`{name}` of {}", config[name])));
    Some(format!("the node refuses an extreme setting: {}", settings.join(" or ")))
}

/// Returns the `config` with defaults in place of its extreme settings, if that makes a difference
/// and leaves it valid.
pub(crate) fn without_extremes(config: &Map<String, Value>) -> Option<Map<String, Value>> {
    let extreme = extreme_settings(&json!(config));
    if extreme.is_empty() || extreme.iter().any(|name| LINKED.contains(name)) {
        return None;
    }

    let mut ordinary = config.clone();
    ordinary.retain(|name, _| !extreme.contains(&name.as_str()));
    Some(ordinary)
}

fn extreme_settings(config: &Value) -> Vec<&'static str> {
    let mut extreme = Vec::new();
    for (name, mut range) in limits::PARAMETERS.into_iter().chain([("lease", limits::LEASE)]) {
        let Some(value) = config[name].as_i64() else { continue };
        if name == "sealWindow"
            && let Some(retention) = config["tombstoneRetention"].as_i64()
        {
            range.most = retention / limits::WINDOWS_PER_RETENTION.most;
        }

        let is_low = value <= range.least + 1 && EXTREME_MINIMUM.contains(&name);
        let is_high = value >= range.most - 1 || value > i64::from(i32::MAX);
        if range.contains(value) && (is_low || is_high) {
            extreme.push(name);
        }
    }
    extreme
}

/// Returns a `config` with this parameter, and with valid values for those that depend on it.
fn parameter(name: &str, value: i64) -> Value {
    let longer = |by: i64| MAX_PARAMETER.min(value + by);
    let mut config = match name {
        "gossipInterval" => json!({
            "suspectTimeout": longer(1), "failureTimeout": longer(2), "verifyTimeout": value,
            "reconnectInterval": value, "syncInterval": value,
        }),
        "suspectTimeout" => json!({"failureTimeout": longer(1)}),
        _ => json!({}),
    };
    config[name] = json!(value);
    config
}

/// Key files with about as many keys, and keys with about as many digits, as chapter 15 allows.
/// The last file is [`largest_key_file`].
pub(crate) fn key_files() -> Vec<String> {
    let counted = limits::KEYS.sizes().map(|count| (0..count).map(key_line).collect());
    counted.chain(awkward::names(limits::KEY_DIGITS)).chain([largest_key_file()]).collect()
}

/// The suite's own keys come first, so that its peers can talk to a node that has these lines.
fn key_line(number: usize) -> String {
    match u8::try_from(number) {
        Ok(own) if own < sealed::OWN_KEYS => sealed::key_line(own),
        _ => format!("{number:0width$x}\n", width = limits::KEY_DIGITS.size()),
    }
}

/// A valid key file with as many keys as possible, which ends with the suite's key 0.
///
/// No requirement limits the size of a comment. The file is one byte longer than the usual buffers,
/// and that byte is a digit of the last key, so a node that loses the end of the file refuses it.
pub(crate) fn largest_key_file() -> String {
    const SIZE: usize = 8_192 + 1;
    let keys: String = (1..limits::KEYS.size()).chain([0]).map(key_line).collect();
    let keys = keys.trim_end();
    format!("#{}\n{keys}", "-".repeat(SIZE - "#\n".len() - keys.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_may_refuse_only_the_ends_of_a_range_that_few_cases_need() {
        let may_refuse =
            |(name, value): (&str, i64)| permitted_refusal(&json!({name: value})).is_some();
        let extreme =
            [("maxEntries", 1 << 31), ("tombstoneRetention", 0), ("fanout", 31), ("lease", 1)];
        let other =
            [("maxEntries", (1 << 31) - 1), ("maxEntries", 1), ("deadRetention", 0), ("lease", 0)];

        for setting in extreme {
            assert!(may_refuse(setting), "{setting:?}");
        }
        for setting in other {
            assert!(!may_refuse(setting), "{setting:?}");
        }
    }
}
