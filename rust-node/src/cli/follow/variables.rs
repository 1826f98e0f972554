//! The objects in the template's variable `entries`. They record what the template reads.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use minijinja::Value;
use minijinja::value::{Enumerator, Object, ObjectRepr, Serde, ValueKind};
use serde_json::Value as Json;

use super::injection::{Printed, Specials, is_harmless, mask};
use super::item::Item;

/// The attributes of an element of `entries`.
pub(super) const ATTRIBUTES: &[&str] = &["key", "name", "value", "address"];

/// What one run of a template has read and printed.
#[derive(Debug, Default)]
pub(super) struct Trace {
    /// Attributes that no entry has.
    pub(super) attributes: BTreeSet<String>,
    /// Fields that a value lacked.
    pub(super) fields: BTreeSet<String>,
    /// The special characters in the text that was read from the cluster.
    pub(super) read: Specials,
    pub(super) printed: Printed,
}

/// Passes the cluster's data to one run of a template. All clones share their trace.
#[derive(Debug, Clone)]
pub(super) struct Reader {
    trace: Arc<Mutex<Trace>>,
    masks_text: bool,
}

impl Reader {
    pub(super) fn new(masks_text: bool) -> Self {
        Self { trace: Arc::default(), masks_text }
    }

    pub(super) fn trace(&self) -> MutexGuard<'_, Trace> {
        self.trace.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The attribute `name` is the key without its first `prefix_length` bytes.
    pub(super) fn entry(&self, item: &Arc<Item>, prefix_length: usize) -> Value {
        Value::from_object(Entry { item: Arc::clone(item), prefix_length, reader: self.clone() })
    }

    /// A literal that the template compares with the cluster's text, in the same form as that text.
    /// Otherwise `zone == "us east"` would hold only in the run without masks.
    pub(super) fn literal(&self, literal: &Value) -> Value {
        match (literal.as_str(), literal.try_iter()) {
            _ if !self.masks_text => literal.clone(),
            (Some(text), _) if !is_harmless(text) => mask(text).into(),
            (None, Ok(items)) if literal.kind() == ValueKind::Seq => {
                items.map(|item| self.literal(&item)).collect()
            }
            _ => literal.clone(),
        }
    }

    fn text(&self, text: &str) -> String {
        if is_harmless(text) {
            return text.to_owned();
        }
        self.trace().read.add(text);
        if self.masks_text { mask(text) } else { text.to_owned() }
    }

    fn json(&self, json: &Json, is_whole_value: bool) -> Value {
        match json {
            Json::String(text) => self.text(text).into(),
            Json::Array(_) | Json::Object(_) => {
                let structure =
                    Structure { json: json.clone(), is_whole_value, reader: self.clone() };
                Value::from_object(structure)
            }
            _ => Serde(json).into(),
        }
    }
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
        let (prefix, name) = key.split_at_checked(self.prefix_length).unwrap_or(("", key));

        Some(match attribute.as_str()? {
            "key" => format!("{prefix}{}", self.reader.text(name)).into(),
            "name" => self.reader.text(name).into(),
            "value" => {
                let is_whole_value = true;
                self.reader.json(value, is_whole_value)
            }
            "address" => address.as_deref().into(),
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
        let fields = self.json.as_object()?;
        // A loop over the fields passes back the names that it got, which may be masked.
        let by_masked_name = || fields.iter().find(|(known, _)| mask(known) == name);
        let field = fields.get(name).or_else(|| Some(by_masked_name()?.1));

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
                let names = fields.keys().map(|name| self.reader.text(name).into());
                Enumerator::Values(names.collect())
            }
            other => Enumerator::Seq(other.as_array().map_or(0, Vec::len)),
        }
    }

    fn render(self: &Arc<Self>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reader.text(&self.json.to_string()))
    }
}
