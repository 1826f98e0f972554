//! JSON values as a node keeps them.

use std::fmt;

use super::constants::{LEVELS_AROUND_VALUE, MAX_DEPTH};
use super::jcs::{changed_integer, write_json};
use super::json::{self, Json};
use super::reason::Reason;

/// A JSON value held as its canonical text.
///
/// Two values are the same under JSON equality exactly when these strings are.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CanonicalJson(Box<str>);

impl CanonicalJson {
    /// The value `null`.
    pub fn null() -> Self {
        Self("null".into())
    }

    /// The value `{}`.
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
                Self(text.into())
            }
        }
    }

    /// Takes a value that is nested at most 28 levels deep: a message adds four.
    ///
    /// # Errors
    /// `json.depth`, where it is deeper, and `json.number` for an integer with more digits than a
    /// double keeps: readers would see another one.
    pub fn from_value(value: &serde_json::Value) -> Result<Self, Reason> {
        let text = value.to_string();
        if changed_integer(&text).is_some() {
            return Err(Reason::JsonNumber);
        }
        let value = json::parse_value(&text, MAX_DEPTH - LEVELS_AROUND_VALUE)?;
        Ok(Self::from_json(&value))
    }

    /// The canonical text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The value as a tree.
    pub fn to_value(&self) -> serde_json::Value {
        serde_json::from_str(&self.0).unwrap_or_default()
    }

    /// True for `null`.
    pub fn is_null(&self) -> bool {
        &*self.0 == "null"
    }

    /// True for `{}`.
    pub fn is_empty_object(&self) -> bool {
        &*self.0 == "{}"
    }
}

impl fmt::Debug for CanonicalJson {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
