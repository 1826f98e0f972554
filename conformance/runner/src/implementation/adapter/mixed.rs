//! Combines the adapters of several implementations into one, for mixed clusters.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::implementation::command::CommandLine;
use crate::implementation::{Adapter, AdapterError, Implementation, built_in};

/// Adapters by name. The id of a node, such as `java-4`, selects its adapter.
pub struct Mixed {
    adapters: Vec<(String, Box<dyn Adapter>)>,
    /// The index of the adapter for each node handle.
    nodes: BTreeMap<String, usize>,
}

impl Mixed {
    /// Combines these adapters.
    pub fn new(adapters: Vec<(String, Box<dyn Adapter>)>) -> Self {
        Self { adapters, nodes: BTreeMap::new() }
    }

    /// Returns the index of the adapter that a node id names, or else 0.
    fn adapter_for(&self, id: &str) -> usize {
        let prefix = id.split('-').next();
        self.adapters.iter().position(|(name, _)| prefix == Some(name)).unwrap_or_default()
    }

    /// Adds what the other adapters say about themselves to the first adapter's `hello`.
    fn complete_hello(&mut self, answer: &mut Value) -> Result<(), AdapterError> {
        let mut hellos = vec![answer.clone()];
        for (_, adapter) in &mut self.adapters[1..] {
            hellos.push(adapter.request(json!({"op": "hello", "adapter": 1}))?);
        }
        answer["hellos"] = hellos.into();

        let names: Vec<&str> = self.adapters.iter().map(|(name, _)| name.as_str()).collect();
        answer["name"] = json!(names.join(", "));
        answer["language"] = json!("several languages");
        answer["mix"] = json!(names);
        Ok(())
    }
}

impl Adapter for Mixed {
    /// The answer to `hello` also has `mix`, the names, and `hellos`, each adapter's own answer.
    /// Other requests without a node go to the first adapter.
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        let handle = body["node"].as_str().unwrap_or_default().to_owned();
        let is_hello = body["op"] == "hello";
        let is_destroy = body["op"] == "destroy";
        if body["op"] == "create" {
            let id = body["config"]["nodeId"].as_str().unwrap_or_default();
            self.nodes.insert(handle.clone(), self.adapter_for(id));
        }

        let index = self.nodes.get(&handle).copied().unwrap_or_default();
        let (_, adapter) = &mut self.adapters[index];
        let mut answer = adapter.request(body)?;

        if is_hello {
            self.complete_hello(&mut answer)?;
        }
        if is_destroy {
            self.nodes.remove(&handle);
        }
        Ok(answer)
    }
}

/// Combines the adapters of these implementations of the repository.
pub fn mixed(names: &[String]) -> Result<Mixed, String> {
    adapters(names, None)
}

/// Combines the adapters with these names. The name `adapter` stands for `command`.
pub fn adapters(names: &[String], command: Option<&CommandLine>) -> Result<Mixed, String> {
    let own = command.map(|command| Implementation {
        adapter_command: Some(command.clone()),
        ..Implementation::named("adapter", String::new())
    });
    adapters_with(names, own.as_ref())
}

/// Combines the adapters with these names. The name `adapter` stands for `own`.
pub(crate) fn adapters_with(
    names: &[String],
    own: Option<&Implementation>,
) -> Result<Mixed, String> {
    let start = |name: &String| Ok((name.clone(), find(name, own)?.adapter()?));
    names.iter().map(start).collect::<Result<_, String>>().map(Mixed::new)
}

/// Checks the names of [`adapters_with`] without starting an adapter.
pub(crate) fn check_names(names: &[String], own: Option<&Implementation>) -> Result<(), String> {
    names.iter().try_for_each(|name| find(name, own).map(drop))
}

fn find(name: &str, own: Option<&Implementation>) -> Result<Implementation, String> {
    if name == "adapter" {
        let advice = "this scenario needs your nodes; name their adapter with --adapter or --impl";
        return own.cloned().ok_or_else(|| advice.to_owned());
    }
    let found = built_in().into_iter().find(|implementation| implementation.name == name);
    found.ok_or_else(|| format!("there is no implementation {name}"))
}
