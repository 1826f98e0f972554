//! The valid settings of a node at their limits, and its local writes.
//!
//! The model cannot follow a node with invalid settings, so those are left to the `settings`
//! modules of the test cases.

use serde_json::{Value, json};

use super::{INTERVAL, empty_sequence, entry, gossip, registration, request};
use crate::oracle;
use crate::sequences::generator::motifs::bare;
use crate::sequences::sequence::{Action, Body, EntryKind, Moment, Sequence};
use crate::spec::{awkward, limits, settings};

/// The number of local writes that share a node. The model reads them all after each request.
const WRITES_PER_NODE: usize = 8;

/// The settings that no requirement obliges a node to accept.
pub(in crate::sequences) fn optional_sequences() -> Vec<Sequence> {
    settings::valid()
        .into_iter()
        .filter(|settings| !is_obligatory(settings))
        .map(|settings| Sequence { may_be_refused: true, ..with_settings(settings) })
        .collect()
}

/// Chapters 4 and 5 require every node to accept any valid id and cluster name, and metadata of up
/// to 512 bytes.
fn is_obligatory(settings: &Value) -> bool {
    ["nodeId", "cluster", "metadata"].iter().any(|name| settings.get(name).is_some())
}

/// The settings and the local writes that a node has to handle.
pub(in crate::sequences) fn sequences() -> Vec<Sequence> {
    let obligatory = settings::valid().into_iter().filter(is_obligatory);
    let mut sequences = Vec::from_iter(obligatory.map(with_settings));

    for writes in writes().chunks(WRITES_PER_NODE) {
        let mut sequence = empty_sequence(json!({}), 1);
        sequence.actions = [&[Action::Join { peer: 0 }], writes].concat();
        sequence.actions.extend([Action::Wait { ms: INTERVAL / 20 }, Action::Send(request())]);
        sequences.push(sequence);
    }
    sequences
}

/// Makes the node send each type of message, and hold each kind of entry.
fn with_settings(settings: Value) -> Sequence {
    let interval = settings["gossipInterval"].as_i64().map_or(INTERVAL, |it| it.min(INTERVAL));
    let mut sequence = empty_sequence(settings, 1);

    let now = (0, Moment::Now);
    let entries = vec![registration("p0", now), entry("t", EntryKind::Tombstone, "p0", now)];
    sequence.actions = vec![
        Action::Join { peer: 0 },
        Action::Set { key: "k".to_owned(), value: json!(1), registered: false },
        Action::Send(gossip(entries)),
        Action::Send(bare(0, Body::Probe)),
        Action::Send(request()),
        Action::TickAfter { ms: interval / 4 },
        Action::Leave,
    ];
    sequence
}

/// Local writes with awkward keys, with awkward values, and with sizes at the limit.
fn writes() -> Vec<Action> {
    let set = |key, value| Action::Set { key, value, registered: false };
    let mut writes = Vec::new();

    let keys = [awkward::names(limits::KEY), awkward::texts(limits::KEY), awkward::strings()];
    for key in keys.concat() {
        writes.push(set(key, json!(1)));
    }

    // A node may refuse an integer that its receivers would round.
    let is_exact = |value: &Value| value.as_u64().is_none_or(|it| it <= oracle::MAX_INTEGER);
    let values = awkward::values()
        .into_iter()
        .filter(|value| !value.is_string() && is_exact(value))
        .chain(awkward::nested(limits::VALUE_DEPTH, 0))
        .chain(awkward::canonical_forms());
    for (number, value) in values.enumerate() {
        writes.push(set(format!("k{number}"), value));
    }

    for size in limits::ENTRY.sizes() {
        for registered in [false, true] {
            let key = format!("é{size}{registered}");
            writes.push(Action::SetSized { key, size, registered });
        }
    }
    writes
}
