//! What the implementations behind an adapter claim and support, as their `hello` states it.

use serde_json::{Value, json};

use crate::implementation::{Adapter, AdapterError};

/// The `hello` responses of the implementations in a cluster.
#[derive(Debug, Clone)]
pub struct Support {
    /// The names of the implementations, if the adapter combines several.
    pub(super) names: Vec<String>,
    hellos: Vec<Value>,
}

fn strings(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}

impl Support {
    /// Sends `hello` to an adapter, and keeps the responses.
    pub fn of(adapter: &mut dyn Adapter) -> Result<Self, AdapterError> {
        let hello = adapter.request(json!({"op": "hello", "adapter": 1}))?;
        let names = strings(&hello["mix"]).map(str::to_owned).collect();
        let hellos = hello["hellos"].as_array().cloned().unwrap_or_else(|| vec![hello]);
        Ok(Self { names, hellos })
    }

    /// The profiles that every implementation claims.
    pub fn profiles(&self) -> Vec<String> {
        let first = self.hellos.iter().take(1).flat_map(|hello| strings(&hello["profiles"]));
        first.filter(|profile| self.all_claim(profile)).map(str::to_owned).collect()
    }

    /// Whether every implementation claims this profile.
    pub fn all_claim(&self, profile: &str) -> bool {
        self.hellos.iter().all(|hello| strings(&hello["profiles"]).any(|name| name == profile))
    }

    /// Whether at least one adapter has this capability.
    pub fn any_offers(&self, capability: &str) -> bool {
        (0..self.hellos.len()).any(|index| self.offers(index, capability))
    }

    /// The names of the implementations whose adapters lack this capability.
    pub fn lacking(&self, capability: &str) -> Vec<&str> {
        let names = self.names.iter().enumerate();
        names
            .filter(|(index, _)| !self.offers(*index, capability))
            .map(|(_, name)| &**name)
            .collect()
    }

    /// Whether the adapter of the node with this id, such as `java-4`, has this capability.
    pub(super) fn node_offers(&self, id: &str, capability: &str) -> bool {
        self.offers(self.index_of(id), capability)
    }

    /// Whether the implementation of the node with this id claims this profile.
    pub(super) fn node_claims(&self, id: &str, profile: &str) -> bool {
        let hello = self.hellos.get(self.index_of(id));
        hello.is_some_and(|hello| strings(&hello["profiles"]).any(|name| name == profile))
    }

    fn index_of(&self, id: &str) -> usize {
        self.names.iter().position(|name| id.split('-').next() == Some(name)).unwrap_or(0)
    }

    fn offers(&self, index: usize, capability: &str) -> bool {
        let hello = self.hellos.get(index);
        hello.is_some_and(|hello| strings(&hello["capabilities"]).any(|name| name == capability))
    }
}
