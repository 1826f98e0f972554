use serde_json::{Value, json};

use super::{FIXED_SEEDS, MAX_TICKS, generate};
use crate::implementation::adapter::in_process::RustInProcess;
use crate::implementation::{Adapter, AdapterError};
use crate::sequences::{Counterexample, Detail, Subject};
use crate::spec::limits::DATAGRAM;

/// The Rust node, with a function that sees each request and can change its response.
struct Watched<F> {
    node: RustInProcess,
    watch: F,
}

impl<F: FnMut(&Value, &mut Value) + Send> Adapter for Watched<F> {
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        let mut response = self.node.request(body.clone())?;
        (self.watch)(&body, &mut response);
        Ok(response)
    }
}

fn watched(watch: impl FnMut(&Value, &mut Value) + Send) -> impl Adapter {
    Watched { node: RustInProcess::default(), watch }
}

#[test]
fn the_fixed_sequences_take_a_node_past_the_usual_limits() {
    let mut most_members = 0;
    let mut most_entries = 0;
    let mut largest_datagram = 0;
    let mut uptime = 0;
    let mut adapter = watched(|request, response| {
        let count = |name: &str| response[name].as_object().map_or(0, serde_json::Map::len);
        most_members = most_members.max(count("members"));
        most_entries = most_entries.max(count("entries"));

        let hex_digits = request["datagram"].as_str().map_or(0, str::len);
        largest_datagram = largest_datagram.max(hex_digits / 2);
        uptime = uptime.max(request["now"]["mono"].as_u64().unwrap_or(0));
    });

    let mut subject = Subject::new(&mut adapter).unwrap();
    for sequence in (0..FIXED_SEEDS).map(generate) {
        assert_eq!(subject.play(&sequence, Detail::None).unwrap().findings, []);
    }
    drop(adapter);

    assert!(most_members > 256);
    assert!(most_entries > 1_024);
    assert!(uptime > 1 << 32);

    let nearly_full = DATAGRAM.size() * 9 / 10..=DATAGRAM.size();
    assert!(nearly_full.contains(&largest_datagram), "{largest_datagram}");
}

#[test]
fn a_large_failure_gets_fewer_attempts_and_a_short_report() {
    const ATTEMPTS: usize = 30;

    // The node loses its members once it has more than 100. Each attempt creates a node.
    let mut nodes = 0;
    let mut adapter = watched(|request, response| {
        if request["op"] == "create" {
            nodes += 1;
        }
        if response["members"].as_object().is_some_and(|members| members.len() > 100) {
            response["members"] = json!({});
        }
    });

    let mut subject = Subject::new(&mut adapter).unwrap();
    let sequence = generate(0);
    let played = subject.play(&sequence, Detail::Actions).unwrap();
    let mut found = Counterexample::new(&played.findings[0], &sequence, &played);
    subject.shrink_in_place(&mut found, ATTEMPTS).unwrap();
    drop(adapter);

    assert!(nodes < ATTEMPTS, "{nodes}");
    let steps = &found.steps;
    let has_reply = steps.iter().rev().take(5).any(|step| step.text.contains("sends PONG"));
    assert!(has_reply, "the reply that shows the bug is missing: {steps:#?}");
    assert!(steps.len() > 101, "{steps:#?}");
    assert!(steps.last().unwrap().is(crate::trace::Mark::Failed), "{steps:#?}");
}

#[test]
fn a_node_that_ticks_at_a_fixed_rate_finishes_a_sequence_of_months() {
    let mut adapter = watched(|request, response| {
        if let Some((wake, now)) = response["wake"].as_u64().zip(request["now"]["mono"].as_u64()) {
            response["wake"] = json!(wake.min(now + 100));
        }
    });

    let sequences = (0..FIXED_SEEDS).map(generate);
    let slowest =
        sequences.max_by_key(|sequence| sequence.config["gossipInterval"].as_u64()).unwrap();

    let played = Subject::new(&mut adapter).unwrap().play(&slowest, Detail::None).unwrap();
    assert_eq!(played.findings, []);
    assert_eq!(played.actions, slowest.length());
    assert!(played.calls < MAX_TICKS * slowest.length());
}
