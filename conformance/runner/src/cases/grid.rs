//! Puts each awkward value into each field and each map key of the messages. The oracle says what
//! every such datagram means.

use std::net::SocketAddr;

use serde_json::{Value, json};

use crate::oracle::pattern::short;
use crate::oracle::reasons::requirement_of;
use crate::oracle::{self, Decoded};
use crate::spec::awkward::{HOST, strings, values};
use crate::spec::message::{envelope, with};

/// One message with one awkward value.
pub(super) struct Cell {
    /// Says what is where, as in `a PING with true at /type`.
    pub(super) description: String,
    pub(super) message: Value,
    pub(super) datagram: Vec<u8>,
    pub(super) meaning: Decoded,
}

impl Cell {
    /// Returns the requirement that decides about the datagram.
    pub(super) fn requirement(&self) -> &'static str {
        let reason = match &self.meaning {
            Decoded::Rejected { reason } => Some(*reason),
            Decoded::Accepted { skipped, .. } => {
                skipped.first().and_then(|it| it["reason"].as_str())
            }
        };
        reason.and_then(requirement_of).unwrap_or("MGP1-JSN-008")
    }
}

/// The member in whose name the grid is sent.
pub(super) struct Author {
    pub(super) address: SocketAddr,
    pub(super) updated: u64,
    pub(super) now: u64,
}

impl Author {
    pub(super) const ID: &str = "grid";

    /// The valid messages, each with the part of it that is varied.
    const TEMPLATES: [(Template, &str); 6] = [
        (Self::ping, ""),
        (Self::gossip, "/data"),
        (Self::gossip, "/leases"),
        (Self::pong, "/data"),
        (Self::sync_request, "/data"),
        (Self::sync_response, "/data"),
    ];

    fn message(&self, kind: &str, data: Value) -> Value {
        envelope(kind, Self::ID, self.address, self.updated, self.now, data)
    }

    /// Uses another address, because a new id or `updated` would make the member unverified.
    fn ping(&self, id: &str) -> Value {
        let mut ping = self.message("PING", json!({"pingId": id}));
        ping = with(ping, "address", json!(format!("{HOST}:9")));
        for optional_field in ["cluster", "run", "lease", "leases"] {
            ping = with(ping, optional_field, Value::Null);
        }
        ping
    }

    fn gossip(&self, id: &str) -> Value {
        let entry = json!({
            "value": 1, "timestamp": self.now, "sourceNode": "other", "deleted": false, "registered": false,
        });
        let data =
            json!({"pingId": id, "heartbeats": {format!("{HOST}:9"): 5}, "localData": {id: entry}});
        with(self.message("GOSSIP", data), "leases", json!({"other": null}))
    }

    fn pong(&self, id: &str) -> Value {
        self.message(
            "PONG",
            json!({"pingId": id, "metadata": {"a": 1}, "heartbeats": {}, "localData": {}}),
        )
    }

    fn sync_request(&self, id: &str) -> Value {
        self.message("SYNC", json!({"prefix": id, "digests": {"a": "0123456789abcdef"}}))
    }

    fn sync_response(&self, id: &str) -> Value {
        self.message("SYNC", json!({"prefix": id, "localData": {}, "more": ""}))
    }

    /// Returns the whole grid. Each cell has a `pingId`, `prefix` and key of its own, unless that
    /// is the place of its awkward value.
    pub(super) fn cells(&self) -> Vec<Cell> {
        let values = values();
        let strings = strings();
        let mut cells = Vec::new();
        for (template, part) in Self::TEMPLATES {
            for (parent, name) in places(&template(self, "KEY"), part) {
                // The objects directly below `/data`, such as `heartbeats`, are maps too.
                let is_map = parent == "/leases" || parent.matches('/').count() == 2;
                let mut changes = Vec::from_iter(values.iter().map(Change::Value));
                if is_map {
                    changes.extend(strings.iter().map(|key| Change::Key(key)));
                }
                for change in changes {
                    let id = format!("ce11{:012x}", cells.len());
                    let [parent, name] = [&parent, &name].map(|it| it.replace("KEY", &id));
                    cells.extend(change.apply(template(self, &id), &parent, &name));
                }
            }
        }
        cells
    }
}

/// Builds a valid message from a string that can be a `pingId`, a `prefix` or a key.
type Template = fn(&Author, &str) -> Value;

#[derive(Clone, Copy)]
enum Change<'a> {
    Value(&'a Value),
    Key(&'a str),
}

impl Change<'_> {
    fn apply(self, mut message: Value, parent: &str, name: &str) -> Option<Cell> {
        let kind = message["type"].as_str()?.to_owned();
        let fields = message.pointer_mut(parent)?.as_object_mut()?;
        let usual = fields.remove(name)?;
        let (key, value, what) = match self {
            Self::Value(value) => {
                (name, value.clone(), format!("{} at {parent}/{name}", short(value)))
            }
            Self::Key(key) => (key, usual, format!("the key {} in {parent}", short(&json!(key)))),
        };
        fields.insert(key.to_owned(), value);
        let description = format!("a {kind} with {what}");
        let datagram = message.to_string().into_bytes();
        Some(Cell { description, message, meaning: oracle::decode(&datagram), datagram })
    }
}

/// Returns each field below a JSON pointer, as the pointer to its object and its name.
fn places(message: &Value, parent: &str) -> Vec<(String, String)> {
    let Some(Value::Object(fields)) = message.pointer(parent) else { return Vec::new() };
    let mut found = Vec::new();
    for name in fields.keys() {
        found.push((parent.to_owned(), name.clone()));
        found.extend(places(message, &format!("{parent}/{name}")));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_grid_reaches_every_field_and_no_valid_address_leaves_loopback() {
        let cells = Author { address: ([127, 0, 0, 1], 9_001).into(), updated: 1, now: 1 }.cells();
        println!("{} cells", cells.len());
        let reasons = oracle::reasons::REASONS.map(|(reason, _)| reason);
        for reason in
            reasons.into_iter().filter(|it| it.starts_with("envelope.") || it.starts_with("body."))
        {
            assert!(cells.iter().any(|it| it.meaning == Decoded::Rejected { reason }), "{reason}");
        }
        let addresses = Vec::from_iter(strings().iter().filter_map(|it| oracle::address(it)));
        assert!(!addresses.is_empty() && addresses.iter().all(|it| it.ip().is_loopback()));
    }
}
