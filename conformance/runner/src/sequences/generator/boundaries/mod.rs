//! Short sequences that try each [limit](crate::spec::limits) at its value, one below and one
//! above.
//!
//! A random sequence rarely has one exact value in the one state in which that value matters, so
//! these sequences are enumerated. Each starts a new node, and goes on after its value, because a
//! mishandled value can look harmless until a later step.

pub(in crate::sequences) mod fields;
pub(in crate::sequences) mod local;
pub(in crate::sequences) mod scenes;
#[cfg(test)]
mod tests;

use serde_json::{Map, Value, json};

use super::NODE_ID;
use super::motifs::bare;
use crate::oracle::model::Time;
use crate::sequences::sequence::{
    Body, DigestChoice, EntryKind, LeaseItem, Moment, Peer, Sequence, SymbolicEntry,
    SymbolicMessage,
};

/// The default `gossipInterval`.
const INTERVAL: Time = 1_000;

/// A sequence without actions. Its node has the default settings, except for these, and no seeds.
fn empty_sequence(settings: Value, peers: usize) -> Sequence {
    let identity = json!({"nodeId": NODE_ID, "host": "10.0.0.2", "port": 9_000, "randomSeed": 1});
    let mut config = Map::new();
    for part in [identity, settings] {
        if let Value::Object(fields) = part {
            config.extend(fields);
        }
    }

    let peer = |number| Peer {
        id: format!("p{number}"),
        address: format!("10.0.1.{number}:9000"),
        uptime: 0,
        clock: 0,
        lease: Value::Null,
        has_run: true,
        is_behind_nat: false,
        metadata: Map::new(),
        spelling: Vec::new(),
        token_length: None,
    };

    Sequence {
        config,
        peers: (0..peers).map(peer).collect(),
        actions: Vec::new(),
        max_ticks: None,
        may_be_refused: false,
    }
}

fn entry(key: &str, kind: EntryKind, writer: &str, dated: (Time, Moment)) -> SymbolicEntry {
    SymbolicEntry {
        key: key.to_owned(),
        kind,
        writer: Some(writer.to_owned()),
        value: json!(1),
        dated,
        overrides: Map::new(),
        size: None,
    }
}

/// A registration whose key is the id of its writer.
fn registration(writer: &str, dated: (Time, Moment)) -> SymbolicEntry {
    entry(writer, EntryKind::Registration, writer, dated)
}

/// The first peer broadcasts these entries.
fn gossip(entries: Vec<SymbolicEntry>) -> SymbolicMessage {
    SymbolicMessage { entries, ..bare(0, Body::Gossip) }
}

/// The first peer sends a registration of an absent writer, who has this much of its lease left.
fn absent_writer(writer: &str, time: Time) -> SymbolicMessage {
    let leases = vec![LeaseItem { writer: writer.to_owned(), time, cutoff: Moment::Zero }];
    SymbolicMessage { leases, ..gossip(vec![registration(writer, (0, Moment::Now))]) }
}

/// The first peer asks for all entries.
fn request() -> SymbolicMessage {
    bare(0, Body::Request { prefix: String::new(), digests: DigestChoice::Empty })
}
