//! The invariant checker, tried on nodes whose adapter misbehaves on purpose.

use conformance_runner::cluster::{Datagrams, Exemption, Invariant, Scenario, ScenarioResult};
use conformance_runner::implementation::adapter::in_process::RustInProcess;
use conformance_runner::implementation::{Adapter, AdapterError};
use conformance_runner::oracle;
use serde_json::{Value, json};

/// The Rust node behind a function that may change any request or response.
struct Tampered<F>(RustInProcess, F);

impl<F: FnMut(&mut RustInProcess, Value) -> Result<Value, AdapterError> + Send> Adapter
    for Tampered<F>
{
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        self.1(&mut self.0, body)
    }
}

fn run(
    file: &str,
    tamper: impl FnMut(&mut RustInProcess, Value) -> Result<Value, AdapterError> + Send,
) -> ScenarioResult {
    let scenario: Scenario = toml::from_str(file).unwrap();
    scenario.check().unwrap();
    let mut adapter = Tampered(RustInProcess::default(), tamper);
    scenario.run_with(&mut adapter, Datagrams::Unchecked, None).unwrap()
}

fn violated(result: &ScenarioResult) -> Vec<(Invariant, &'static str)> {
    result.failed.iter().map(|check| (check.invariant, check.requirement.as_str())).collect()
}

/// Replaces the datagram of a request with an empty one if its message matches.
fn dropping(mut body: Value, matches: impl Fn(&oracle::Message) -> bool) -> Value {
    if let Some(digits) = body["datagram"].as_str()
        && let Ok(bytes) = hex::decode(digits)
        && oracle::decode(&bytes).message().is_some_and(matches)
    {
        body["datagram"] = json!("");
    }
    body
}

/// Makes a key vanish from what all nodes report, from this second on.
fn forgetting(
    key: &'static str,
    second: u64,
) -> impl FnMut(&mut RustInProcess, Value) -> Result<Value, AdapterError> {
    move |node, body| {
        let is_late = body["now"]["mono"].as_u64() >= Some(second * 1_000);
        let mut response = node.request(body)?;
        if is_late && let Some(Value::Object(entries)) = response.get_mut("entries") {
            entries.remove(key);
        }
        Ok(response)
    }
}

const WRITE_AND_DELETE: &str = r#"
    nodes = 3
    duration = "6s"
    events = [
        { at = "2s", write = { node = 0, key = "k", value = 1 } },
        { at = "4s", write = { node = 0, key = "k" } },
    ]"#;

#[test]
fn a_deletion_that_is_acknowledged_and_ignored_is_found() {
    let result = run(WRITE_AND_DELETE, |node, mut body| {
        if body["op"] == "delete" {
            body["op"] = json!("tick");
        }
        node.request(body)
    });

    assert_eq!(violated(&result)[0], (Invariant::LocalWrite, "MGP1-STO-009"));
    let steps = result.violation().unwrap().trace.steps;
    assert!(steps.iter().any(|step| step.text.ends_with(r#"n-0 deletes "k""#)), "{steps:#?}");
}

#[test]
fn a_node_that_stores_another_value_is_found() {
    let result = run(WRITE_AND_DELETE, |node, mut body| {
        if body["op"] == "set" {
            body["value"] = json!(2);
        }
        node.request(body)
    });
    assert_eq!(violated(&result), [(Invariant::LocalWrite, "MGP1-STO-008")]);
}

#[test]
fn a_node_that_refuses_a_valid_write_is_found() {
    let result = run(WRITE_AND_DELETE, |node, body| {
        if body["op"] == "set" {
            return Ok(json!({"refused": "entry.capacity"}));
        }
        node.request(body)
    });
    assert_eq!(violated(&result), [(Invariant::LocalWrite, "MGP1-STO-005")]);
}

#[test]
fn a_lost_write_does_not_excuse_an_older_write_of_its_key() {
    let file = r#"
        nodes = 3
        duration = "12s"
        events = [
            { at = "2s", write = { node = 0, key = "k", value = 1 } },
            { at = "4s", until = "6s", cut = [2] },
            { at = "4.5s", write = { node = 2, key = "k", value = 2 } },
            { at = "5s", until = "7s", kill = [2] },
        ]"#;

    let correct = run(file, |node, body| node.request(body));
    assert!(correct.holds());
    assert_eq!(correct.coverage.exempted(Invariant::Survival), [(Exemption::Crash, 1)].into());

    let forgetful = run(file, forgetting("k", 11));
    assert_eq!(violated(&forgetful), [(Invariant::Survival, "MGP1-STO-006")]);
}

#[test]
fn a_wrong_clock_excuses_neither_the_loss_of_its_own_write_nor_of_another_key() {
    let file = r#"
        nodes = 3
        duration = "12s"
        events = [
            { at = "2s", write = { node = 0, key = "other", value = 1 } },
            { at = "3s", clock = { node = 1, by_ms = 90000000 } },
            { at = "4s", write = { node = 1, key = "own", value = 1 } },
            { at = "5s", clock = { node = 1, by_ms = -90000000 } },
        ]"#;

    let loses_own = run(file, forgetting("own", 6));
    assert_eq!(violated(&loses_own), [(Invariant::Survival, "MGP1-REC-007")]);

    let loses_other = run(file, forgetting("other", 6));
    assert_eq!(violated(&loses_other), [(Invariant::Survival, "MGP1-STO-006")]);
}

#[test]
fn a_full_store_excuses_only_the_keys_that_it_may_drop() {
    let mut keys = ["a", "b", "c"];
    keys.sort_by_key(|key| oracle::store::path(key));

    let write = |node: usize| {
        format!("{{ at = '2s', write = {{ node = {node}, key = '{}', value = 1 }} }}", keys[node])
    };
    let events = [0, 1, 2].map(write).join(", ");
    let file = format!(
        "nodes = 3\nduration = '5s'\nparameters = {{ maxEntries = 1 }}\nevents = [{events}]"
    );

    let result = run(&file, forgetting(keys[0], 4));
    assert_eq!(violated(&result), [(Invariant::Survival, "MGP1-STO-006")]);
    assert_eq!(result.coverage.exempted(Invariant::Survival), [(Exemption::StoreFull, 1)].into());
}

#[test]
fn a_requirement_counts_only_if_the_nodes_claim_its_profile() {
    // The peer never receives the write, so the stopping writer takes it along.
    let file = r#"
        nodes = 2
        duration = "12s"
        events = [{ at = "4s", write = { node = 1, key = "k", value = 1 } }, { at = "4s", leave = [1] }]"#;

    let with_profiles = |profiles: Value| {
        run(file, move |node, body| {
            let is_hello = body["op"] == "hello";
            let has_key = |message: &oracle::Message| message["data"]["localData"]["k"].is_object();
            let mut response = node.request(dropping(body, has_key))?;
            if is_hello {
                response["profiles"] = profiles.clone();
            }
            Ok(response)
        })
    };

    let claimed = with_profiles(json!(["core", "membership", "anti-entropy", "recovery"]));
    assert_eq!(violated(&claimed), [(Invariant::Survival, "MGP1-REC-002")]);

    let unclaimed = with_profiles(json!(["core", "membership", "anti-entropy"]));
    assert!(unclaimed.holds());
    let exempted = unclaimed.coverage.exempted(Invariant::Survival);
    assert_eq!(exempted, [(Exemption::ProfileNotClaimed, 1)].into());
}

#[test]
fn a_partition_that_never_heals_is_not_the_fault_of_the_nodes() {
    let file = r#"
        nodes = 3
        duration = "5s"
        events = [{ at = "2s", cut = [2] }, { at = "3s", write = { node = 2, key = "k", value = 1 } }]"#;

    let result = run(file, |node, body| node.request(body));
    assert!(result.holds(), "{result}");
    assert!(result.converged.is_none(), "{result}");
    assert_eq!(
        result.coverage.exempted(Invariant::Survival),
        [(Exemption::PermanentFault, 1)].into()
    );
}

#[test]
fn a_key_rotation_loses_nothing_even_if_a_node_is_paused_or_restarts() {
    let file = r#"
        nodes = 3
        duration = "15s"
        encrypted = true
        events = [
            { at = "2s", until = "11s", rotate_key = true },
            { at = "3s", until = "9s", pause = [1] },
            { at = "4s", write = { node = 0, key = "k", value = 1 } },
            { at = "5s", until = "10s", kill = [2] },
        ]"#;

    assert!(run(file, |node, body| node.request(body)).holds());

    let deaf = run(file, |node, mut body| {
        if body["op"] == "keys" {
            body["op"] = json!("tick");
        }
        node.request(body)
    });
    assert!(violated(&deaf).contains(&(Invariant::Convergence, "MGP1-LIV-017")), "{deaf}");
}

#[test]
fn a_state_directory_leaves_no_excuse_for_losing_a_write_in_a_crash() {
    let file = r#"
        nodes = 2
        duration = "8s"
        state_dirs = true
        events = [
            { at = "2s", write = { node = 0, key = "k", value = 1 } },
            { at = "4s", until = "5s", kill = [0, 1] },
        ]"#;

    assert!(run(file, |node, body| node.request(body)).holds());

    let forgetful = run(file, |node, mut body| {
        if let Some(entries) = body.pointer_mut("/config/saved/entries") {
            *entries = json!({});
        }
        node.request(body)
    });
    assert_eq!(violated(&forgetful), [(Invariant::Survival, "MGP1-STO-006")]);
}

#[test]
fn a_write_with_a_timestamp_in_the_wrong_unit_is_not_excused_as_clock_skew() {
    let result = run(WRITE_AND_DELETE, |node, mut body| {
        if body["op"] == "set" {
            body["now"]["wall"] = json!(body["now"]["wall"].as_u64().unwrap() * 1_000);
        }
        node.request(body)
    });
    assert_eq!(violated(&result)[0], (Invariant::LocalWrite, "MGP1-STO-008"));
}

#[test]
fn nodes_on_the_same_side_of_a_permanent_partition_must_converge() {
    let file = r#"
        nodes = 3
        duration = "5s"
        events = [{ at = "2s", cut = [2] }, { at = "3s", write = { node = 0, key = "k", value = 1 } }]"#;

    let has_key = |message: &oracle::Message| message["data"]["localData"]["k"].is_object();
    let result = run(file, |node, body| {
        node.request(dropping(body, |message| message.kind.is_sync() || has_key(message)))
    });
    assert!(violated(&result).contains(&(Invariant::Convergence, "MGP1-SYN-001")), "{result}");
}
