//! What the model sees of a node: inputs, responses, state and messages.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Map, Value};

use super::spelling::is_indented;
use super::stored::{Entries, Stored};
use super::time::Time;
use crate::store::Entry;
use crate::{Decoded, Extensions, MessageKind, canonical, frame, json, message};

/// A request to the node, other than `leave`.
#[derive(Debug, Clone, PartialEq)]
pub enum Input {
    /// The node starts.
    Create,
    /// The node does what is due.
    Tick,
    /// A datagram arrives.
    Datagram {
        /// The UDP source address.
        from: String,
        /// The payload.
        bytes: Vec<u8>,
    },
    /// A local write.
    Set {
        /// The key, which can be invalid.
        key: String,
        /// The value.
        value: Value,
        /// Whether the write is a registration.
        registered: bool,
    },
    /// A local deletion.
    Delete {
        /// The key.
        key: String,
    },
    /// The node is about to leave.
    Stop,
}

/// The effects of a request, as `conformance/ADAPTER.md` describes them.
#[derive(Debug, Clone, Default)]
pub struct Response {
    /// The datagrams that the node sent, with their destinations.
    pub sent: Vec<(String, Vec<u8>)>,
    /// The events that it reported.
    pub events: Vec<Value>,
    /// Whether it accepted the datagram; null for other requests.
    pub outcome: Value,
    /// Why it refused the write.
    pub refused: Option<String>,
    /// When it wants its next tick.
    pub wake: Option<Time>,
    /// Whether it would still wait before it leaves.
    pub unsent: bool,
}

/// The response to the operation `state`.
#[derive(Debug, Clone, Deserialize)]
pub struct State {
    pub(super) members: BTreeMap<String, Listed>,
    #[serde(deserialize_with = "read_entries")]
    pub(super) entries: Entries,
    pub(super) counters: BTreeMap<String, usize>,
    #[serde(default)]
    pub(super) synchronized: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum Status {
    Alive,
    Suspect,
    Dead,
}

impl Status {
    /// Returns the specification's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Alive => "ALIVE",
            Self::Suspect => "SUSPECT",
            Self::Dead => "DEAD",
        }
    }
}

/// A member as the node lists it.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct Listed {
    pub id: String,
    pub state: Status,
    pub updated: Time,
    pub metadata: Value,
}

impl State {
    /// Reads the response.
    ///
    /// # Errors
    /// What is wrong with its form.
    pub fn read(response: Value) -> Result<Self, String> {
        serde_json::from_value(response).map_err(|error| error.to_string())
    }

    /// Reads the response like [`State::read`], but does not hash the `known` entries again. In a
    /// large store, that would take most of each step.
    ///
    /// # Errors
    /// What is wrong with its form.
    pub fn read_with(mut response: Value, known: &Entries) -> Result<Self, String> {
        let listed = response.get_mut("entries").and_then(Value::as_object_mut).map(std::mem::take);
        let state = Self::read(response)?;
        Ok(Self { entries: stored_entries(listed.unwrap_or_default(), known)?, ..state })
    }
}

fn read_entries<'de, D: serde::Deserializer<'de>>(input: D) -> Result<Entries, D::Error> {
    stored_entries(Map::deserialize(input)?, &Entries::new()).map_err(serde::de::Error::custom)
}

fn stored_entries(listed: Map<String, Value>, known: &Entries) -> Result<Entries, String> {
    let read = |(key, value): (String, Value)| {
        let entry = Entry::read(&value).ok_or_else(|| format!("the entry {key:?} is invalid"))?;
        let stored = match known.get(&key) {
            Some(stored) if **stored == entry => stored.clone(),
            _ => Stored::new(&key, entry),
        };
        Ok((key, stored))
    };
    listed.into_iter().map(read).collect()
}

/// A message that the node sent.
#[derive(Debug, Clone)]
pub struct Sent {
    /// The destination.
    pub to: String,
    /// The message.
    pub message: Message,
}

/// A decoded message, with its items in the form that the model computes with.
#[derive(Debug, Clone)]
pub struct Message {
    /// Its kind.
    pub kind: MessageKind,
    /// Its `pingId`, or the empty string.
    pub ping_id: String,
    /// Its `prefix`, or the empty string.
    pub prefix: String,
    pub(super) id: String,
    pub(super) address: String,
    pub(super) updated: Time,
    pub(super) timestamp: Time,
    pub(super) extensions: Extensions,
    /// In canonical form.
    pub(super) metadata: String,
    pub(super) heartbeats: BTreeMap<String, Time>,
    pub(super) entries: Entries,
    pub(super) digests: BTreeMap<char, u64>,
    pub(super) more: String,
    /// The names and reasons of the items that are invalid in themselves.
    pub(super) invalid: Vec<(String, String)>,
    /// Whether `heartbeats` and `localData` are present, even if they are empty.
    pub(super) has_heartbeats: bool,
    pub(super) has_local_data: bool,
    /// The length of the uncompressed text.
    pub(super) length: usize,
    /// Whether the JSON text is indented or padded. Trailing white space does not count.
    pub(super) is_indented: bool,
}

impl Message {
    /// Decodes a datagram for a node of this cluster, or returns the reason to reject it.
    pub(super) fn read(datagram: &[u8], cluster: &str) -> Result<Self, &'static str> {
        let (_, text) = frame::text_of(datagram)?;
        let raw = json::parse(&text)?;
        let decoded = message::meaning(&raw);

        // Only the version is checked before the cluster name.
        let named_cluster = raw["cluster"].as_str().unwrap_or_default();
        if named_cluster != cluster && decoded != Err("version.unsupported") {
            return Err("cluster.mismatch");
        }
        let (meaning, skipped) = match decoded? {
            Decoded::Accepted { message, skipped } => (message, skipped),
            Decoded::Rejected { reason } => return Err(reason),
        };

        let string = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let time = |value: &Value| value.as_i64().unwrap_or_default();
        let data = &meaning["data"];
        let items = |name: &str| data[name].as_object().into_iter().flatten();
        let digest = |(digit, digest): (&String, &Value)| {
            Some((digit.chars().next()?, u64::from_str_radix(digest.as_str()?, 16).ok()?))
        };
        let entry = |(key, entry): (&String, &Value)| {
            Some((key.clone(), Stored::new(key, Entry::read(entry)?)))
        };

        Ok(Self {
            kind: meaning.kind,
            ping_id: string(&data["pingId"]),
            prefix: string(&data["prefix"]),
            id: string(&meaning["senderId"]),
            address: string(&meaning["address"]),
            updated: time(&meaning["updated"]),
            timestamp: time(&meaning["timestamp"]),
            extensions: Extensions::of(&raw),
            metadata: canonical(&data["metadata"]),
            heartbeats: items("heartbeats").map(|(name, age)| (name.clone(), time(age))).collect(),
            entries: items("localData").filter_map(entry).collect(),
            digests: items("digests").filter_map(digest).collect(),
            more: string(&data["more"]),
            invalid: skipped
                .iter()
                .map(|item| (string(&item["name"]), string(&item["reason"])))
                .collect(),
            has_heartbeats: !raw["data"]["heartbeats"].is_null(),
            has_local_data: !raw["data"]["localData"].is_null(),
            length: text.len(),
            is_indented: is_indented(&text),
        })
    }

    /// Whether it is a GOSSIP with entries and without a `pingId`.
    pub(super) fn is_broadcast(&self) -> bool {
        self.kind.is_broadcast() && !self.entries.is_empty()
    }
}
