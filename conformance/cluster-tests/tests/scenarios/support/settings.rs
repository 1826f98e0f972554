//! The settings of a node, under the names of an adapter's `config` (`conformance/ADAPTER.md`).

use serde::Serialize;
use serde_json::{Map, Value, json};

use super::Host;

/// The encryption key that the simulator can read.
pub const KEY: &str = "1111111111111111111111111111111111111111111111111111111111111111";

#[derive(Debug, Clone, Serialize)]
pub struct Settings(Map<String, Value>);

impl Settings {
    pub fn with(mut self, name: &str, value: impl Serialize) -> Self {
        self.0.insert(name.to_owned(), json!(value));
        self
    }

    /// Adds settings, which replace those of the same name.
    pub fn and(mut self, more: Self) -> Self {
        self.0.extend(more.0);
        self
    }

    pub fn id(self, id: &str) -> Self {
        self.with("nodeId", id)
    }
}

pub fn defaults() -> Settings {
    Settings(Map::new())
}

pub fn with(name: &str, value: impl Serialize) -> Settings {
    defaults().with(name, value)
}

pub fn encrypted() -> Settings {
    with("keys", KEY)
}

/// No node begins a regular exchange during the scenario.
pub fn without_exchanges() -> Settings {
    with("syncInterval", 600_000)
}

pub fn seeds(hosts: impl IntoIterator<Item = usize>) -> Settings {
    with("seeds", Vec::from_iter(hosts.into_iter().map(Host::address)))
}

/// The node has no seeds, and continues from a state with these members and entries.
pub fn saved(members: impl IntoIterator<Item = usize>, entries: Value) -> Settings {
    let members = Vec::from_iter(members.into_iter().map(Host::address));
    seeds([]).with("saved", json!({"updated": 1, "members": members, "entries": entries}))
}
