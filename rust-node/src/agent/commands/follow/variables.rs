//! The objects in the template's variable `entries`. They record what the template reads.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use minijinja::Value;
use minijinja::value::{Enumerator, Object, ObjectRepr, Serde};
use serde_json::Value as Json;

use super::injection::{is_harmless, trusted};
use super::item::Item;

/// The attributes of an element of `entries`.
pub(super) const ATTRIBUTES: &[&str] = &["key", "name", "value", "address"];

/// What one run of a template has read.
#[derive(Debug, Default)]
pub(super) struct Trace {
    /// Attributes that no entry has.
    pub(super) attributes: BTreeSet<String>,
    /// Fields that a value lacked.
    pub(super) fields: BTreeSet<String>,
    /// How often an attribute of an entry was read, which measures how far the run got.
    pub(super) reads: usize,
    pub(super) last_read: Option<Arc<Item>>,
}

/// Passes the cluster's data to one run of a template. All clones share their trace.
#[derive(Debug, Clone, Default)]
pub(super) struct Reader {
    trace: Arc<Mutex<Trace>>,
}

impl Reader {
    pub(super) fn trace(&self) -> MutexGuard<'_, Trace> {
        self.trace.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The attribute `name` is the key without its first `prefix_length` bytes.
    pub(super) fn entry(&self, item: &Arc<Item>, prefix_length: usize) -> Value {
        Value::from_object(Entry { item: Arc::clone(item), prefix_length, reader: self.clone() })
    }

    fn json(&self, json: &Json, is_whole_value: bool) -> Value {
        match json {
            Json::String(text) => string(text, text),
            Json::Array(_) | Json::Object(_) => {
                let structure =
                    Structure { json: json.clone(), is_whole_value, reader: self.clone() };
                Value::from_object(structure)
            }
            _ => Serde(json).into(),
        }
    }
}

/// A `text` whose part `from_cluster` decides whether it is trusted. The mark keeps the pieces of
/// an IPv6 address printable.
fn string(text: &str, from_cluster: &str) -> Value {
    if is_harmless(from_cluster) { trusted(text.into()) } else { text.into() }
}

/// An element of `entries`. Its attributes are converted only when the template uses them.
#[derive(Debug)]
struct Entry {
    item: Arc<Item>,
    prefix_length: usize,
    reader: Reader,
}

impl Object for Entry {
    fn get_value(self: &Arc<Self>, attribute: &Value) -> Option<Value> {
        let Item { key, value, address } = &*self.item;
        // The prefix comes from the command line, so it is trusted.
        let name = key.get(self.prefix_length..).unwrap_or(key);
        self.reader.trace().reads += 1;
        self.reader.trace().last_read = Some(Arc::clone(&self.item));

        Some(match attribute.as_str()? {
            "key" => string(key, name),
            "name" => string(name, name),
            "value" => {
                let is_whole_value = true;
                self.reader.json(value, is_whole_value)
            }
            "address" => trusted(address.as_deref().into()),
            unknown => {
                self.reader.trace().attributes.insert(unknown.to_owned());
                return None;
            }
        })
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Str(ATTRIBUTES)
    }
}

/// A JSON array or object. If it is printed, its brackets and quotes are text from the cluster.
#[derive(Debug)]
struct Structure {
    json: Json,
    is_whole_value: bool,
    reader: Reader,
}

impl Structure {
    fn field(&self, name: &str) -> Option<&Json> {
        let field = self.json.as_object()?.get(name);
        if field.is_none() && self.is_whole_value {
            self.reader.trace().fields.insert(name.to_owned());
        }
        field
    }
}

impl Object for Structure {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        if self.json.is_array() { ObjectRepr::Seq } else { ObjectRepr::Map }
    }

    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        let part = match key.as_str() {
            Some(name) => self.field(name),
            None => self.json.get(key.as_usize()?),
        };
        let is_whole_value = false;
        Some(self.reader.json(part?, is_whole_value))
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        match &self.json {
            Json::Object(fields) => {
                Enumerator::Values(fields.keys().map(|name| string(name, name)).collect())
            }
            other => Enumerator::Seq(other.as_array().map_or(0, Vec::len)),
        }
    }

    fn render(self: &Arc<Self>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.json.to_string())
    }
}
