//! An entry of the store, as the view keeps it and the template gets it.

use std::sync::Arc;

use serde_json::Value;

use crate::agent::services::Address;

/// An entry, with everything that can be computed from it alone.
#[derive(Debug)]
pub(super) struct Item {
    pub(super) key: String,
    pub(super) value: Value,
    pub(super) address: Option<String>,
}

impl Item {
    pub(super) fn new(key: String, value: Value) -> Arc<Self> {
        let address = Address::of(&value).map(|address| address.to_string());
        Arc::new(Self { key, value, address })
    }

    pub(super) fn is_service(&self) -> bool {
        self.address.is_some()
    }
}
