//! The fixed small sequences reach rare checks, and vary what peers send.

use conformance::implementation::adapter::in_process::RustInProcess;
use conformance::implementation::{Adapter, AdapterError};
use conformance::sequences::{Detail, Subject, Tally, fixed_small_sequences};
use serde_json::Value;

/// The Rust node, and the texts that it received.
#[derive(Default)]
struct Recorder {
    node: RustInProcess,
    texts: Vec<String>,
}

impl Adapter for Recorder {
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        let bytes = body["datagram"].as_str().map(|it| hex::decode(it).unwrap());
        self.texts.extend(bytes.map(|bytes| String::from_utf8(bytes).unwrap()));
        self.node.request(body)
    }
}

#[test]
fn the_fixed_sequences_reach_rare_checks_with_varied_messages() {
    let (mut recorder, mut tally) = (Recorder::default(), Tally::default());
    let mut subject = Subject::new(&mut recorder).unwrap();
    for sequence in fixed_small_sequences() {
        tally.add(&sequence, &subject.play(&sequence, Detail::None).unwrap());
    }

    for id in ["REC-006", "REC-007", "REC-011", "REC-012", "NET-004", "STO-018", "LEA-003"] {
        let mut counts = tally.requirements.iter();
        let count = counts.find(|(it, _)| **it == format!("MGP1-{id}").as_str());
        assert!(count.is_some_and(|(_, count)| *count >= 5), "{id}: {count:?}");
    }
    for spelling in ["{\"updated\"", "\\u006", " :\t", "00E+"] {
        assert!(recorder.texts.iter().any(|text| text.contains(spelling)), "{spelling:?}");
    }
    let messages = recorder.texts.iter().map(|text| serde_json::from_str::<Value>(text).unwrap());
    let sizes = Vec::from_iter(messages.map(|it| it["data"]["metadata"].to_string().len()));
    assert!([511, 512, 513].iter().all(|size| sizes.contains(size)));
}
