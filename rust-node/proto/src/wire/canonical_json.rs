//! JSON values as a node keeps them.

use alloc::borrow::Cow;
use core::fmt;

use super::constants::{LEVELS_AROUND_VALUE, MAX_DEPTH};
use super::jcs::{changed_integer, write_json};
use super::json::{self, Json};
use super::reason::Reason;
use crate::prelude::*;

/// A JSON value, stored as its canonical text (RFC 8785).
///
/// Two values are equal as JSON exactly when their canonical texts are equal.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CanonicalJson(
    /// `null` is borrowed, because every tombstone has it.
    Cow<'static, str>,
);

impl CanonicalJson {
    /// Returns the value `null`.
    pub fn null() -> Self {
        Self("null".into())
    }

    /// Returns the value `{}`.
    pub fn empty_object() -> Self {
        Self("{}".into())
    }

    pub(crate) fn from_json(value: &Json<'_>) -> Self {
        match value {
            Json::Null => Self::null(),
            Json::Object(members) if members.is_empty() => Self::empty_object(),
            _ => {
                let mut text = String::with_capacity(32);
                write_json(&mut text, value);
                text.shrink_to_fit();
                Self(text.into())
            }
        }
    }

    /// Converts a value to its canonical text.
    ///
    /// # Errors
    /// Returns [`Reason::JsonDepth`] if the value is nested more than 28 levels deep, and
    /// [`Reason::JsonNumber`] if it has an integer whose digits would change when stored as a
    /// double.
    pub fn from_value(value: &serde_json::Value) -> Result<Self, Reason> {
        // A string can break neither rule, so it need not be written and parsed again.
        if let Some(text) = value.as_str() {
            return Ok(Self::from_json(&Json::String(text.into())));
        }

        let text = value.to_string();
        if changed_integer(&text).is_some() {
            return Err(Reason::JsonNumber);
        }
        let value = json::parse_value(&text, MAX_DEPTH - LEVELS_AROUND_VALUE)?;
        Ok(Self::from_json(&value))
    }

    /// Returns the canonical text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Parses the text into a [`serde_json::Value`].
    pub fn to_value(&self) -> serde_json::Value {
        serde_json::from_str(&self.0).unwrap_or_default()
    }

    /// Returns whether the value is `null`.
    pub fn is_null(&self) -> bool {
        &*self.0 == "null"
    }
}

impl fmt::Debug for CanonicalJson {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
