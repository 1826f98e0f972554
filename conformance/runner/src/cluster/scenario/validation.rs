//! Refuses scenarios that could not run, or that would not do what their author meant.

use serde_json::{Value, json};
use simulation::time::Micros;

use super::{Scenario, ScenarioEvent, Write};
use crate::cluster::EPOCH;
use crate::implementation::adapter::in_process::RustInProcess;
use crate::implementation::misplaced::field_names;
use crate::implementation::{Adapter, AdapterError};
use crate::oracle::json;
use crate::oracle::store::Entry;
use crate::spec::parameters;

/// Every node lists every other node, so memory grows with the square of this number.
const MAX_NODES: usize = 2_000;
/// The limit on nodes times writes. Each such copy takes about two kilobytes.
const MAX_COPIES: usize = 2_000_000;
/// The longest `duration`. Idle nodes still gossip, so the cost grows with the virtual time.
const MAX_DAYS: u64 = 365;
/// The name that the `toml` crate gives to a date when it converts to another format.
const TOML_DATE: &str = "$__toml_private_datetime";

/// Whether a value, or any value nested in it, satisfies a predicate.
fn contains(value: &Value, predicate: fn(&Value) -> bool) -> bool {
    predicate(value)
        || match value {
            Value::Array(items) => items.iter().any(|item| contains(item, predicate)),
            Value::Object(items) => items.values().any(|item| contains(item, predicate)),
            _ => false,
        }
}

impl Scenario {
    /// Checks ranges, sizes and node numbers.
    pub fn check(&self) -> Result<(), String> {
        if self.nodes == 0 || self.mix.is_empty() {
            return Err("`nodes` and `mix` must not be empty".to_owned());
        }
        let writes = self.events.iter().filter_map(|event| event.write.as_ref());
        let writes = writes.map(|write| write.keys.unwrap_or(1)).fold(0, usize::saturating_add);
        Self::check_size(self.nodes, writes)?;

        if self.duration == Micros::ZERO {
            return Err("`duration` is 0; write a time such as \"30s\"".to_owned());
        }
        if self.duration > Micros::seconds(MAX_DAYS * 86_400) {
            return Err(format!("`duration` is {}; the limit is {MAX_DAYS} days", self.duration));
        }
        for (name, share) in [("loss", self.loss), ("duplicate", self.duplicate)] {
            if !(0.0..1.0).contains(&share) {
                return Err(format!("`{name}` is {share}; it must be from 0 to below 1"));
            }
        }
        self.check_parameters()?;
        self.check_ranges()?;

        for (number, event) in self.events.iter().enumerate() {
            event.check(self).map_err(|error| format!("event {}: {error}", number + 1))?;
        }
        let rotations = self.rotations();
        if rotations.array_windows().any(|[one, next]| one.until >= Some(next.at)) {
            return Err("two key rotations overlap; start each after the previous one".to_owned());
        }
        Ok(())
    }

    /// Checks that each number is a parameter of chapter 11, and that each parameter is a number.
    fn check_parameters(&self) -> Result<(), String> {
        let is_known =
            |name: &str| parameters::all().iter().any(|parameter| parameter.name == name);

        let is_field = |name: &&String| field_names::<Self>().contains(&name.as_str());
        if let Some(name) = self.parameters.keys().find(is_field) {
            return Err(format!("`{name}` is no parameter; move it out of `parameters`"));
        }

        let mut numbers = self.parameters.iter().filter(|(_, value)| value.is_number());
        if let Some((name, _)) = numbers.find(|(name, _)| !is_known(name)) {
            return Err(format!(
                "there is no parameter `{name}`; see `mumbai-conformance spec 11`"
            ));
        }

        let mut others = self.parameters.iter().filter(|(_, value)| !value.is_number());
        if let Some((name, value)) = others.find(|(name, _)| is_known(name)) {
            return Err(format!(
                "the parameter `{name}` is {value}; write a number without a unit, in milliseconds \
                 for a time"
            ));
        }
        Ok(())
    }

    /// Checks the parameters against the ranges of chapter 11. The built-in node accepts exactly
    /// those ranges.
    fn check_ranges(&self) -> Result<(), String> {
        let mut config = json!({"nodeId": "n", "host": "127.0.0.1", "port": 1, "randomSeed": 1});
        for (name, value) in self.setup(true).config {
            // The range of `sealWindow` depends on `keys`. Other fields may be for another adapter.
            if value.is_number() || name == "keys" {
                config[name] = value;
            }
        }

        let now = json!({"mono": 0, "wall": EPOCH});
        let create = json!({"op": "create", "node": "n", "now": now, "config": config});
        match RustInProcess::default().request(create) {
            Err(AdapterError::Refused { message, .. }) => Err(format!(
                "nodes refuse the parameters: {message}; see `mumbai-conformance spec 11`"
            )),
            _ => Ok(()),
        }
    }

    /// Checks that a simulation of this size fits into a few gigabytes of memory.
    pub fn check_size(nodes: usize, writes: usize) -> Result<(), String> {
        if nodes > MAX_NODES {
            return Err(format!(
                "{nodes} nodes are too many; a simulation can have at most {MAX_NODES}"
            ));
        }
        let most = MAX_COPIES / nodes.max(1);
        if writes > most {
            return Err(format!(
                "{writes} writes on {nodes} nodes are too many; the limit is {most}"
            ));
        }
        Ok(())
    }

    /// Refuses TOML's dates and non-finite numbers. The numbers have become null by now.
    pub(super) fn check_toml_values(&self) -> Result<(), String> {
        let is_foreign = |value: &Value| value.is_null() || value.get(TOML_DATE).is_some();
        for (number, event) in (1..).zip(&self.events) {
            let value = event.write.as_ref().and_then(|write| write.value.as_ref());
            if value.is_some_and(|value| contains(value, is_foreign)) {
                return Err(format!("event {number}: JSON has no such value; write it in quotes"));
            }
        }
        Ok(())
    }

    /// The events that rotate the encryption key, in the order of their times.
    pub(super) fn rotations(&self) -> Vec<&ScenarioEvent> {
        let mut rotations: Vec<_> = self.events.iter().filter(|event| event.rotate_key).collect();
        rotations.sort_by_key(|event| event.at);
        rotations
    }
}

impl ScenarioEvent {
    fn check(&self, scenario: &Scenario) -> Result<(), String> {
        let nodes = scenario.nodes;
        let duration = scenario.duration;
        let groups = [&self.cut, &self.pause, &self.kill, &self.leave];
        let clock_node = self.clock.iter().map(|clock| &clock.node);
        let writer = self.write.iter().map(|write| &write.node);
        let mut named = groups.into_iter().flatten().chain(clock_node).chain(writer);
        if let Some(node) = named.find(|node| **node >= nodes) {
            return Err(format!("it names node {node}; there are 0 to {}", nodes - 1));
        }

        if (0..nodes).all(|node| self.cut.contains(&node)) {
            return Err("`cut` has all nodes, so it separates none; name one side".to_owned());
        }
        if self.clock.is_some_and(|step| step.by_ms == 0) {
            return Err("`by_ms` is 0, so the clock does not jump".to_owned());
        }

        let restarts = self.until.is_some() && !(self.kill.is_empty() && self.leave.is_empty());
        if self.new_address && !restarts {
            return Err("`new_address` needs `until`, and `kill` or `leave`".to_owned());
        }
        if self.rotate_key && !(scenario.encrypted && self.until.is_some()) {
            return Err("`rotate_key` needs `until`, and `encrypted = true` at the top".to_owned());
        }
        let can_end = self.rotate_key || groups.iter().any(|nodes| !nodes.is_empty());
        if !can_end && self.until.is_some() {
            return Err("`until` ends only `cut`, `pause`, `kill`, `leave` and `rotate_key`; add \
                        one of them, or a second event"
                .to_owned());
        }
        if !can_end && self.clock.is_none() && self.write.is_none() {
            return Err("it does nothing; add `cut`, `pause`, `kill`, `leave`, `clock` or `write`"
                .to_owned());
        }

        if self.at > duration {
            return Err(format!("it is at {}, after the end at {duration}", self.at));
        }
        if let Some(until) = self.until.filter(|until| *until < self.at) {
            return Err(format!("it ends at {until}, before it begins at {}", self.at));
        }
        match &self.write {
            Some(_) if self.at == Micros::ZERO => {
                Err("it writes before any node runs; add a time such as `at = \"2s\"`".to_owned())
            }
            Some(write) => write.check(),
            None => Ok(()),
        }
    }
}

impl Write {
    /// Checks that a node with a short id would accept the write.
    fn check(&self) -> Result<(), String> {
        if self.key.is_empty() {
            return Err("its key is empty".to_owned());
        }
        if self.keys == Some(0) {
            return Err("it writes 0 `keys`".to_owned());
        }

        let is_inexact = |value: &Value| {
            value.as_i64().is_some_and(|integer| integer as f64 as i128 != i128::from(integer))
        };
        if self.value.as_ref().is_some_and(|value| contains(value, is_inexact)) {
            return Err(
                "an integer has more digits than a JSON number keeps; write it as a string"
                    .to_owned(),
            );
        }

        let entry = json!({
            "value": self.value, "timestamp": EPOCH, "sourceNode": "n", "registered": self.registered,
        });
        let longest_key = self.keys().pop().unwrap_or_default();
        // The limit on nesting applies to the whole message that carries the entry.
        let message = json!({"data": {"entries": {&longest_key: entry}}}).to_string();
        let checked = Entry::check(&longest_key, &entry).and(json::parse(message.as_bytes()));
        checked
            .map(drop)
            .map_err(|reason| format!("nodes refuse it with {reason}; shorten its key or value"))
    }
}
