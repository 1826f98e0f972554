//! Puts an awkward value into any place of a message.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::oracle::frame;

/// A placeholder in a message, which the serialized message has in place of an [`Edit::Text`].
const MARK: &str = "TEXT";
/// The default level of zlib.
const COMPRESSION_LEVEL: u32 = 6;

/// A change to a message. Where a variant has two fields, the first is a JSON pointer, and the edit
/// does nothing to a message that lacks the pointer's parent.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Edit {
    /// The field or array item gets this value.
    Value(String, Value),
    /// The field gets this name.
    Name(String, String),
    /// The field gets this JSON text, which need not be valid.
    Text(String, String),
    /// Trailing white space brings the JSON text to this size.
    Padded(usize),
    /// The JSON text is sent as a zlib stream.
    Compressed,
}

impl Edit {
    /// Applies the part of the edit that comes before serialization.
    pub fn change_message(&self, message: &mut Value) {
        match self {
            Self::Value(pointer, value) => put(message, pointer, value.clone()),
            Self::Text(pointer, _) => put(message, pointer, json!(MARK)),
            Self::Name(pointer, new) => {
                if let Some((Value::Object(fields), old)) = parent(message, pointer)
                    && let Some(value) = fields.remove(old)
                {
                    fields.insert(new.clone(), value);
                }
            }
            Self::Padded(_) | Self::Compressed => {}
        }
    }

    /// Applies the part of the edit that comes after serialization.
    pub fn change_bytes(&self, mut bytes: Vec<u8>) -> Vec<u8> {
        match self {
            Self::Value(..) | Self::Name(..) => bytes,
            Self::Text(_, text) => {
                String::from_utf8_lossy(&bytes).replace(&json!(MARK).to_string(), text).into_bytes()
            }
            Self::Padded(size) => {
                bytes.resize(bytes.len().max(*size), b' ');
                bytes
            }
            Self::Compressed => frame::deflate(&bytes, COMPRESSION_LEVEL),
        }
    }

    /// The edit in words, as a further part of a message's description.
    pub fn describe(&self) -> String {
        match self {
            Self::Value(pointer, value) => format!("{value} at {pointer}"),
            Self::Name(pointer, name) => format!("the name {name:?} for {pointer}"),
            Self::Text(pointer, text) => format!("{text} at {pointer}"),
            Self::Padded(size) => format!("padded to {size} bytes"),
            Self::Compressed => "compressed".to_owned(),
        }
    }
}

/// Returns the object or array that a pointer leads into, and the pointer's last part.
fn parent<'a>(message: &'a mut Value, pointer: &'a str) -> Option<(&'a mut Value, &'a str)> {
    let (parent, name) = pointer.rsplit_once('/')?;
    Some((message.pointer_mut(parent)?, name))
}

/// Replaces the value at a pointer, or adds it to its parent object.
fn put(message: &mut Value, pointer: &str, value: Value) {
    if let Some(old) = message.pointer_mut(pointer) {
        *old = value;
    } else if let Some((Value::Object(fields), name)) = parent(message, pointer) {
        fields.insert(name.to_owned(), value);
    }
}
