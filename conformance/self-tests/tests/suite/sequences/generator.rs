//! The fixed small sequences reach rare checks, and vary what peers send.

use conformance_runner::implementation::adapter::in_process::RustInProcess;
use conformance_runner::implementation::{Adapter, AdapterError};
use conformance_runner::sequences::{Detail, Subject, Tally, fixed_small_sequences};
use serde_json::Value;

/// The Rust node, and the texts that it received.
#[derive(Default)]
struct Recorder {
    node: RustInProcess,
    texts: Vec<String>,
}

impl Adapter for Recorder {
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        if let Some(datagram) = body["datagram"].as_str() {
            self.texts.push(String::from_utf8(hex::decode(datagram).unwrap()).unwrap());
        }
        self.node.request(body)
    }
}

#[test]
fn the_fixed_sequences_reach_rare_checks_with_varied_messages() {
    let mut recorder = Recorder::default();
    let mut tally = Tally::default();
    let mut subject = Subject::new(&mut recorder).unwrap();
    for sequence in fixed_small_sequences() {
        tally.add(&sequence, &subject.play(&sequence, Detail::None).unwrap());
    }

    for id in ["REC-006", "REC-007", "REC-011", "REC-012", "NET-004", "STO-018", "LEA-003"] {
        let mut counts = tally.requirements.iter();
        let count = counts.find(|(requirement, _)| **requirement == format!("MGP1-{id}").as_str());
        assert!(count.is_some_and(|(_, count)| *count >= 5), "{id}: {count:?}");
    }

    // Traces of reversed fields, needless escapes, white space and other number forms.
    for spelling in ["{\"updated\"", "\\u006", " :\t", "00E+"] {
        assert!(recorder.texts.iter().any(|text| text.contains(spelling)), "{spelling:?}");
    }

    // Metadata reaches its limit of 512 bytes, and both neighboring sizes.
    let messages = recorder.texts.iter().map(|text| serde_json::from_str::<Value>(text).unwrap());
    let sizes =
        Vec::from_iter(messages.map(|message| message["data"]["metadata"].to_string().len()));
    for size in [511, 512, 513] {
        assert!(sizes.contains(&size), "no metadata has {size} bytes");
    }
}
