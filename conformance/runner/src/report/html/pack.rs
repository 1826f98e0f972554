//! Packs the datagrams for the page. Equal datagrams are stored once, and those of test cases that
//! passed are compressed.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};

use crate::journal::seal::Seal;
use crate::oracle::{Decoded, frame, sealed};
use crate::report::datagram::{Reading, form};
use crate::verdict::{Direction, LoggedDatagram};

/// Longer payloads are cut in the page; bundles have them complete.
const MAX_PAYLOAD: usize = 8_192;
const BEST_COMPRESSION: u32 = 9;

/// The datagrams of all outcomes. Equal ones are stored once.
#[derive(Default)]
pub(super) struct PackedDatagrams<'a> {
    peers: Vec<String>,
    datagrams: Vec<Value>,
    known: BTreeMap<&'a [u8], usize>,
    transcripts: Map<String, Value>,
}

impl<'a> PackedDatagrams<'a> {
    /// Adds the datagrams of the outcome with this index. Its row has the number of datagrams that
    /// were left out, and then four values for each datagram.
    pub(super) fn add(&mut self, outcome: usize, kept: &[&'a LoggedDatagram], left_out: usize) {
        if kept.is_empty() {
            return;
        }

        let mut row = vec![json!(left_out)];
        for logged in kept {
            row.push(json!(logged.at_ms));
            row.push(json!(u8::from(logged.direction == Direction::Sent)));
            row.push(json!(self.peer(logged)));
            row.push(json!(self.datagram(&logged.bytes)));
        }
        self.transcripts.insert(outcome.to_string(), Value::Array(row));
    }

    fn peer(&mut self, logged: &LoggedDatagram) -> Option<usize> {
        let name = logged.peer?.to_string();
        if let Some(index) = self.peers.iter().position(|peer| *peer == name) {
            return Some(index);
        }
        self.peers.push(name);
        Some(self.peers.len() - 1)
    }

    fn datagram(&mut self, bytes: &'a [u8]) -> usize {
        *self.known.entry(bytes).or_insert_with(|| {
            self.datagrams.push(explain(bytes));
            self.datagrams.len() - 1
        })
    }

    pub(super) fn into_value(self) -> Value {
        json!({"peers": self.peers, "datagrams": self.datagrams, "transcripts": self.transcripts})
    }
}

/// Describes a datagram as the array that the page's script reads: length, frame, text, hex (null
/// if the payload is the text), rejection reason (null for a valid message), skipped items, type
/// and sender.
fn explain(bytes: &[u8]) -> Value {
    let readable = sealed::readable(bytes);
    let framed = frame::text_of(&readable).ok();
    let text = framed
        .as_ref()
        .and_then(|(_, text)| std::str::from_utf8(text).ok())
        .map(|text| text.chars().take(MAX_PAYLOAD).collect::<String>());
    let is_text = text.as_ref().is_some_and(|text| text.as_bytes() == bytes);
    let hex = (!is_text).then(|| hex::encode(&bytes[..bytes.len().min(MAX_PAYLOAD)]));

    let length = bytes.len();
    let name = form(bytes);
    let accepted = |decoded: Decoded, version: &str| {
        let Decoded::Accepted { message, skipped } = decoded else { return Value::Null };
        let kind = format!("{}{version}", message["type"].as_str().unwrap_or_default());
        json!([length, name, text, hex, null, skipped, kind, message["senderId"]])
    };
    let rejected = |reason| json!([length, name, text, hex, reason, [], null, null]);

    match Reading::of(bytes) {
        Reading::Message(decoded) => accepted(decoded, ""),
        Reading::Version0(decoded) => accepted(decoded, " of version 0"),
        Reading::Rejected(reason) | Reading::Unopened(Seal::Broken { reason, .. }) => {
            rejected(reason)
        }
        // The receiver may have the key, or no keys at all, so no reason is certain.
        Reading::Unopened(_) => json!([length, name, text, hex, null, [], "sealed", null]),
    }
}

/// Returns a value as JSON, compressed with zlib and encoded in base64.
pub(super) fn pack(value: &Value) -> String {
    STANDARD.encode(frame::deflate(value.to_string().as_bytes(), BEST_COMPRESSION))
}
