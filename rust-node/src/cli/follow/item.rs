//! An entry of the store, as the view keeps it and the template gets it.

use std::sync::Arc;

use serde_json::Value;

use super::injection;
use crate::services::Address;

/// An entry, with everything that can be computed from it alone.
#[derive(Debug)]
pub(super) struct Item {
    pub(super) key: String,
    pub(super) value: Value,
    pub(super) address: Option<String>,
    /// The key or value has characters that could become syntax in the file.
    pub(super) has_syntax: bool,
}

impl Item {
    pub(super) fn new(key: String, value: Value) -> Arc<Self> {
        let address = Address::of(&value).map(|address| address.to_string());
        let has_syntax = injection::has_syntax(&key, &value);
        Arc::new(Self { key, value, address, has_syntax })
    }
}
