//! The objects in the template's variable `entries`. They record what the template looks up.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use minijinja::Value;
use minijinja::value::{Enumerator, Object};

use super::item::Item;

/// The attributes of an element of `entries`.
pub(super) const ATTRIBUTES: &[&str] = &["key", "name", "value", "address"];

/// What a template looked up during one rendering.
#[derive(Debug, Clone, Default)]
pub(super) struct Lookups(Arc<Mutex<Names>>);

#[derive(Debug, Default)]
pub(super) struct Names {
    /// Attributes that no entry has.
    pub(super) attributes: BTreeSet<String>,
    /// Fields that a value lacked, each with the key of the first such value.
    pub(super) fields: BTreeMap<String, String>,
    /// The entry that was read last, which probably caused an error if there was one.
    pub(super) last_item: Option<Arc<Item>>,
    pub(super) has_read_address: bool,
}

impl Lookups {
    pub(super) fn lock(&self) -> MutexGuard<'_, Names> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Tells a template that asks for `address` from one that reads all fields, as `tojson` and `items`
/// do. Those filters list an object's names, and then read each field once.
#[derive(Debug, Default)]
struct Listing(AtomicBool);

impl Listing {
    fn begin(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Records a read of `address`, and returns whether the template asked for it by name.
    fn read_address(&self) -> bool {
        !self.0.swap(false, Ordering::Relaxed)
    }
}

/// An element of `entries`. Its attributes are converted only when the template uses them.
#[derive(Debug)]
pub(super) struct Entry {
    item: Arc<Item>,
    prefix_length: usize,
    lookups: Lookups,
    listing: Listing,
}

impl Entry {
    /// The attribute `name` is the key without its first `prefix_length` bytes.
    pub(super) fn new(item: Arc<Item>, prefix_length: usize, lookups: Lookups) -> Self {
        Self { item, prefix_length, lookups, listing: Listing::default() }
    }
}

impl Object for Entry {
    fn get_value(self: &Arc<Self>, name: &Value) -> Option<Value> {
        let Item { key, value, address, .. } = &*self.item;
        self.lookups.lock().last_item = Some(Arc::clone(&self.item));

        Some(match name.as_str()? {
            "key" => key.as_str().into(),
            "name" => key.get(self.prefix_length..).unwrap_or(key).into(),
            "value" if value.is_object() => {
                Value::from_object(Fields { entry: Arc::clone(self), listing: Listing::default() })
            }
            "value" => Value::from_serialize(value),
            "address" => {
                self.lookups.lock().has_read_address |= self.listing.read_address();
                address.as_deref().into()
            }
            unknown => {
                self.lookups.lock().attributes.insert(unknown.to_owned());
                return None;
            }
        })
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        self.listing.begin();
        Enumerator::Str(ATTRIBUTES)
    }

    /// The default would begin a listing for a mere `if entry`.
    fn enumerator_len(self: &Arc<Self>) -> Option<usize> {
        Some(ATTRIBUTES.len())
    }
}

/// An entry's value, if it is a JSON object.
#[derive(Debug)]
struct Fields {
    entry: Arc<Entry>,
    listing: Listing,
}

impl Object for Fields {
    fn get_value(self: &Arc<Self>, name: &Value) -> Option<Value> {
        let name = name.as_str()?;
        let field = self.entry.item.value.get(name);

        let mut lookups = self.entry.lookups.lock();
        if name == "address" {
            lookups.has_read_address |= self.listing.read_address();
        }
        if field.is_none() {
            lookups.fields.entry(name.to_owned()).or_insert_with(|| self.entry.item.key.clone());
        }
        field.map(Value::from_serialize)
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        self.listing.begin();
        let names = self.entry.item.value.as_object().into_iter().flat_map(|fields| fields.keys());
        Enumerator::Values(names.map(|name| name.as_str().into()).collect())
    }

    fn enumerator_len(self: &Arc<Self>) -> Option<usize> {
        self.entry.item.value.as_object().map(|fields| fields.len())
    }
}
