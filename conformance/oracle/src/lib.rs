//! The reference against which the suite checks nodes, written from `spec/` alone.
//!
//! This is a separate crate so that it cannot share code with any node. It favors simple code over
//! fast code.
//!
//! - [`spec`] reads the requirements, parameters and golden vectors from the repository.
//! - [`decode`] is the decoder of chapter 10, [`canonical`] implements RFC 8785, [`json_equal`] is
//!   the JSON equality of chapter 3, and [`store`] computes digests and orders entries.
//! - [`check_datagram`] checks one datagram that a node sent, and [`TrafficChecker`] checks all of
//!   a node's datagrams together. Both report a [`verdict::Violation`].
//! - [`model`] follows the state of one node through every input and output of its adapter.
#![forbid(unsafe_code)]

mod answers;
mod application;
mod broadcast_pacing;
mod canonical;
mod datagram;
mod difference;
mod duplicates;
mod extensions;
mod fields;
pub mod frame;
pub mod json;
mod legacy;
mod legacy_traffic;
mod message;
mod message_kind;
pub mod model;
pub mod pattern;
mod ping_ids;
mod probe_times;
pub mod reasons;
pub mod sealed;
pub mod source_files;
pub mod spec;
pub mod store;
pub mod trace;
mod traffic;
pub mod verdict;

use serde_json::{Value, json};

pub use application::{Application, OwnActivity};
pub use canonical::{REVERSED, canonical, json_equal, utf16_order};
pub use datagram::{Judged, Sender, beginning, check_datagram};
pub use extensions::{Extensions, LeaseItem};
pub use fields::{MAX_INTEGER, integer, is_name};
pub use legacy::decode as decode_legacy;
pub use message::{address, heartbeat};
pub use message_kind::MessageKind;
pub use ping_ids::varying_bits;
pub use sealed::{Key, Keyring, Plain};
pub use traffic::TrafficChecker;

/// A message that the decoder has accepted. It dereferences to its JSON, so `message["data"]` reads
/// a field. The default stands for no message, and its JSON is null.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Message {
    /// Its narrowest kind.
    pub kind: MessageKind,
    /// Its fields, in the form of chapter 10.
    pub json: Value,
}

impl Message {
    fn new(json: Value) -> Self {
        Self { kind: MessageKind::of_json(&json), json }
    }
}

impl std::ops::Deref for Message {
    type Target = Value;

    fn deref(&self) -> &Value {
        &self.json
    }
}

/// The result of decoding a datagram (chapter 10).
#[derive(Debug, Clone, PartialEq)]
pub enum Decoded {
    /// A message.
    Accepted {
        /// Its kind and its fields.
        message: Message,
        /// The skipped items: objects with `name` and `reason`.
        skipped: Vec<Value>,
    },
    /// No message.
    Rejected {
        /// The first reason that applies.
        reason: &'static str,
    },
}

impl Decoded {
    /// The result as the JSON object of chapter 10.
    pub fn to_value(&self) -> Value {
        match self {
            Decoded::Accepted { message, skipped } => {
                json!({"verdict": "accepted", "message": message.json, "skipped": skipped})
            }
            Decoded::Rejected { reason } => json!({"verdict": "rejected", "reason": reason}),
        }
    }

    /// The message, if it was accepted.
    pub fn message(&self) -> Option<&Message> {
        match self {
            Decoded::Accepted { message, .. } => Some(message),
            Decoded::Rejected { .. } => None,
        }
    }

    /// The kind of the message, or `Any` if it was rejected.
    pub fn kind(&self) -> MessageKind {
        self.message().map_or_default(MessageKind::of)
    }

    /// The fields of the message, or null if it was rejected.
    pub fn json(&self) -> &Value {
        self.message().map_or(&Value::Null, |message| &message.json)
    }
}

/// Decodes one datagram. Needs no clock, cluster, address or state.
pub fn decode(datagram: &[u8]) -> Decoded {
    match frame::text_of(datagram) {
        Ok((_, text)) => decode_text(&text),
        Err(reason) => Decoded::Rejected { reason },
    }
}

/// Works like [`decode`] and [`Extensions::of_datagram`] together, in half the time.
pub fn decode_with_extensions(datagram: &[u8]) -> (Decoded, Extensions) {
    let parsed = frame::text_of(datagram).and_then(|(_, text)| json::parse(&text));
    let extensions = parsed.as_ref().map_or_default(Extensions::of);
    let decoded = parsed.and_then(|value| message::meaning(&value));
    (decoded.unwrap_or_else(|reason| Decoded::Rejected { reason }), extensions)
}

/// Decodes the text of a datagram.
fn decode_text(text: &[u8]) -> Decoded {
    json::parse(text)
        .and_then(|value| message::meaning(&value))
        .unwrap_or_else(|reason| Decoded::Rejected { reason })
}
