use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::scenes::SCENES;
use super::{fields, local};
use crate::implementation::adapter::in_process::RustInProcess;
use crate::implementation::{Adapter, AdapterError};
use crate::oracle::store::Entry;
use crate::oracle::{canonical, frame};
use crate::sequences::{Batch, Detail, Sequence, Subject};
use crate::spec::awkward::depth;
use crate::spec::limits::{self, OFFSETS};

/// The Rust node, with a function that sees each request and can change it.
struct Watched<F> {
    node: RustInProcess,
    watch: F,
}

impl<F: FnMut(&mut Value) + Send> Adapter for Watched<F> {
    fn request(&mut self, mut body: Value) -> Result<Value, AdapterError> {
        (self.watch)(&mut body);
        self.node.request(body)
    }
}

/// Returns the checks that the node violates.
fn play(sequences: &[Sequence], watch: impl FnMut(&mut Value) + Send) -> Vec<String> {
    let mut adapter = Watched { node: RustInProcess::default(), watch };
    let mut subject = Subject::new(&mut adapter).unwrap();

    let mut violated = Vec::new();
    for sequence in sequences {
        let played = subject.play(sequence, Detail::None).unwrap();
        violated.extend(played.findings.iter().map(|finding| finding.check.to_string()));
    }
    violated
}

/// The sizes and numbers that have reached the node, by the name of the quantity.
#[derive(Default)]
struct Measured(BTreeMap<String, BTreeSet<i64>>);

impl Measured {
    fn note(&mut self, quantity: &str, number: Option<impl TryInto<i64>>) {
        let number = number.and_then(|it| it.try_into().ok());
        self.0.entry(quantity.to_owned()).or_default().extend(number);
    }

    /// Notes each field under its name: the length of a string, or the value of an integer.
    fn note_fields(&mut self, prefix: &str, object: &Value) {
        for (name, value) in items(object) {
            let quantity = format!("{prefix}{name}");
            self.note(&quantity, value.as_str().map(str::len));
            self.note(&quantity, value.as_i64());
        }
    }

    fn note_request(&mut self, request: &Value) {
        self.note_fields("config ", &request["config"]);
        if let Some(metadata) = request["config"].get("metadata") {
            self.note("config metadata", Some(canonical(metadata).len()));
        }

        if request["op"] == "set" {
            self.note("set key", request["key"].as_str().map(str::len));
            self.note("set depth", Some(depth(&request["value"])));
            let entry = json!({
                "value": request["value"],
                "sourceNode": "iut",
                "timestamp": request["now"]["wall"],
            });
            let key = request["key"].as_str().unwrap();
            self.note("set size", Entry::read(&entry).map(|entry| entry.canonical(key).len()));
        }

        if let Some(datagram) = request["datagram"].as_str() {
            self.note_datagram(&hex::decode(datagram).unwrap());
        }
    }

    fn note_datagram(&mut self, datagram: &[u8]) {
        self.note("datagram", Some(datagram.len()));
        let text = match frame::text_of(datagram) {
            Ok((_, text)) => text,
            Err(_) => return self.note("text", Some(limits::TEXT.most + 1)),
        };

        self.note("text", Some(text.len()));
        let numbers = text.split(|byte| !byte.is_ascii_digit() && *byte != b'.');
        self.note("number", numbers.map(<[u8]>::len).max());

        let Ok(message) = serde_json::from_slice::<Value>(&text) else { return };
        let data = &message["data"];
        self.note("depth", Some(depth(&message)));
        self.note_fields("", &message);
        self.note_fields("", data);
        self.note_fields("digest ", &data["digests"]);
        self.note("metadata", Some(canonical(&data["metadata"]).len()));

        for (key, entry) in items(&data["localData"]) {
            self.note("key", Some(key.len()));
            self.note_fields("entry ", entry);
        }
        for (address, age) in items(&data["heartbeats"]) {
            self.note("port", address.rsplit(':').next().and_then(|port| port.parse::<i64>().ok()));
            self.note("heartbeat", age.as_i64());
        }
        for (writer, item) in items(&message["leases"]) {
            self.note("item writer", Some(writer.len()));
            self.note("item", item.as_array().map(Vec::len));
            self.note("item time", item[0].as_i64());
            self.note("item cutoff", item[1].as_i64());
        }
    }

    fn assert_reaches(&self, quantity: &str, wanted: impl IntoIterator<Item = i64>) {
        let reached = &self.0[quantity];
        let missing = Vec::from_iter(wanted.into_iter().filter(|number| !reached.contains(number)));
        assert!(missing.is_empty(), "{quantity}: {missing:?}");
    }
}

fn items(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

#[test]
fn the_fixed_sequences_reach_each_limit_and_its_neighbors() {
    use limits::*;

    let mut measured = Measured::default();
    let sequences = [fields::sequences(), local::sequences(), local::optional_sequences()].concat();

    assert_eq!(play(&sequences, |request| measured.note_request(request)), [""; 0]);

    #[rustfmt::skip]
    let sizes = [
        ("senderId", NODE_ID), ("entry sourceNode", NODE_ID), ("item writer", NODE_ID),
        ("cluster", CLUSTER), ("pingId", PING_ID), ("run", RUN), ("key", KEY), ("prefix", PREFIX),
        ("digest a", DIGEST), ("number", NUMBER), ("metadata", METADATA), ("text", TEXT),
        ("item", LEASE_ITEM), ("depth", JSON_DEPTH), ("port", PORT),
        ("set key", KEY), ("set depth", VALUE_DEPTH), ("set size", ENTRY),
    ];
    for (quantity, limit) in sizes {
        measured.assert_reaches(quantity, limit.edges().into_iter().filter(|edge| *edge >= 0));
    }

    #[rustfmt::skip]
    let integers = [
        ("updated", INTEGER), ("timestamp", INTEGER), ("entry timestamp", INTEGER),
        ("item time", INTEGER), ("item cutoff", INTEGER), ("protocolVersion", VERSION),
        ("heartbeat", HEARTBEAT), ("lease", LEASE),
    ];
    for (quantity, limit) in integers {
        measured.assert_reaches(quantity, limit.edges());
    }
    measured.assert_reaches("datagram", [DATAGRAM.most - 1, DATAGRAM.most]);

    // The model cannot follow a node with invalid settings.
    let up_to = |limit: Limit| Limit::range(limit.most - 1, limit.most);
    #[rustfmt::skip]
    let settings = [
        ("nodeId", NODE_ID), ("cluster", CLUSTER), ("port", PORT), ("lease", LEASE),
        ("metadata", up_to(METADATA)),
    ];
    for (name, range) in settings.into_iter().chain(PARAMETERS) {
        let valid = range.edges().into_iter().filter(|edge| range.contains(*edge));
        measured.assert_reaches(&format!("config {name}"), valid);
    }
}

#[test]
fn each_scene_reaches_the_check_that_it_is_about() {
    let mut node = RustInProcess::default();
    let mut subject = Subject::new(&mut node).unwrap();

    let mut missed = Vec::new();
    for (check, scene) in SCENES {
        let plays = OFFSETS.map(|offset| subject.play(&scene(offset), Detail::None).unwrap());
        assert!(plays.iter().all(|played| played.findings.is_empty()), "{check}");

        let mut reached = plays.iter().flat_map(|played| &played.reached);
        if !reached.any(|applied| applied.to_string().ends_with(check)) {
            missed.push(check);
        }
    }
    assert_eq!(missed, [""; 0]);
}

#[test]
fn a_parameter_that_is_off_by_one_is_found() {
    // Each row has a parameter, and the amount that is added to it behind the model's back.
    #[rustfmt::skip]
    let mistakes = [
        ("suspectTimeout", -1), ("failureTimeout", -1), ("deadRetention", -1), ("maxEntries", -1),
        ("maxEntries", 1), ("maxTombstones", -1), ("maxTombstones", 1), ("maxFutureSkew", -1),
        ("maxFutureSkew", 1), ("tombstoneRetention", -1), ("tombstoneRetention", 1),
        ("clockWarning", -1), ("clockWarning", 1), ("broadcastInterval", -1),
    ];

    let sequences = super::scenes::sequences();
    let mut missed = Vec::new();
    for (name, offset) in mistakes {
        let change = |request: &mut Value| {
            if let Some(value) = request["config"][name].as_i64().filter(|it| *it < 1 << 50) {
                request["config"][name] = json!(value + offset);
            }
        };

        let is_missed = sequences
            .iter()
            .filter(|scene| scene.config.contains_key(name))
            .all(|scene| play(std::slice::from_ref(scene), change).is_empty());
        if is_missed {
            missed.push((name, offset));
        }
    }
    assert_eq!(missed, []);
}

#[test]
fn a_boundary_sequence_survives_its_file() {
    let fixed =
        [Batch::Fields, Batch::Limits, Batch::Settings].into_iter().flat_map(Batch::sequences);
    for sequence in fixed.step_by(7) {
        let read: Sequence = serde_json::from_str(&sequence.text()).unwrap();
        assert_eq!(read.text(), sequence.text());
    }
}
