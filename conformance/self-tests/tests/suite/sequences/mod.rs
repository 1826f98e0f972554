//! The model finds bugs that a wrapper plants in a correct node, and explains them in a few steps.

mod command;
mod generator;
mod verdicts;

use std::path::Path;
use std::process::Command;

use clap::Parser;
use conformance_audit::command::Audit;
use conformance_runner::implementation::adapter::in_process::RustInProcess;
use conformance_runner::implementation::test_paths::{in_checkout, suite_binary};
use conformance_runner::implementation::{Adapter, AdapterError, built_in};
use conformance_runner::oracle::model::Check;
use conformance_runner::sequences::{Counterexample, Detail, Sequence, Subject, Tally, generate};
use serde_json::{Value, json};

type Change = fn(&mut Value);

/// The Rust node with a change to each request or response.
struct Altered {
    node: RustInProcess,
    request: Change,
    response: Change,
}

impl Adapter for Altered {
    fn request(&mut self, mut body: Value) -> Result<Value, AdapterError> {
        (self.request)(&mut body);
        let mut response = self.node.request(body)?;
        (self.response)(&mut response);
        Ok(response)
    }
}

fn altered(request: Change, response: Change) -> Altered {
    Altered { node: RustInProcess::default(), request, response }
}

/// Plays the first `count` small sequences.
fn tally(adapter: &mut dyn Adapter, count: u64) -> Tally {
    let mut subject = Subject::new(adapter).unwrap();
    let mut tally = Tally::default();
    for seed in 0..count {
        tally.play(&mut subject, seed).unwrap();
    }
    tally
}

/// Returns the shrunk sequence of the first finding about the requirement.
fn find(adapter: &mut dyn Adapter, requirement: &str) -> Counterexample {
    let mut subject = Subject::new(adapter).unwrap();
    for sequence in (0..120).map(generate) {
        let findings = subject.play(&sequence, Detail::None).unwrap().findings;
        let mut checks = findings.iter().map(|finding| finding.check);
        if let Some(check) = checks.find(|check| check.requirement() == requirement) {
            return subject.shrink(sequence, check).unwrap().unwrap();
        }
    }
    panic!("no sequence violates {requirement}");
}

fn set_in_config(request: &mut Value, name: &str, value: Value) {
    if request["op"] == "create" {
        request["config"][name] = value;
    }
}

/// Returns the JSON form of a sequence with one peer and these actions.
fn with_one_peer(actions: Vec<Value>) -> Value {
    let config = json!({
        "host": "10.0.0.2", "port": 9000, "nodeId": "iut", "randomSeed": 1, "gossipInterval": 1000,
    });
    let peer = json!({
        "id": "p", "address": "10.0.0.8:9000", "uptime": 0, "clock": 0, "lease": null,
        "has_run": true, "is_behind_nat": false,
    });
    json!({"config": config, "peers": [peer], "actions": actions})
}

/// A bug that makes a stopping node leave without waiting for its unsent entries.
fn never_waits(response: &mut Value) {
    if response["unsent"] == true {
        response["unsent"] = json!(false);
    }
}

#[test]
fn a_node_that_ignores_a_setting_violates_the_requirement_that_names_it() {
    let bugs: [(&str, Change); 4] = [
        ("MGP1-LIV-010", |request| set_in_config(request, "verifyTimeout", json!(60_000))),
        ("MGP1-STO-011", |request| set_in_config(request, "maxEntries", json!(1_000))),
        ("MGP1-DIS-004", |request| set_in_config(request, "broadcastInterval", json!(1))),
        ("MGP1-LEA-001", |request| set_in_config(request, "lease", json!(0))),
    ];
    for (requirement, bug) in bugs {
        let found = find(&mut altered(bug, |_| ()), requirement);
        // Only the start, the actions and the finding count, not the details of the failing step.
        let is_detail =
            |text: &str| text.contains("the node sends ") || text == "the node gets a tick";
        let lines = found.steps.iter().filter(|step| !is_detail(&step.text)).count();
        assert!(lines <= 9, "{requirement}: {:#?}", found.steps);
    }
}

#[test]
fn a_saved_sequence_fails_on_the_broken_node_and_passes_on_a_correct_one() {
    let mut broken = altered(|request| set_in_config(request, "maxEntries", json!(1_000)), |_| ());
    let found = find(&mut broken, "MGP1-STO-011");
    let directory = tempfile::tempdir().unwrap();
    let sequence = Sequence::read(&found.save(directory.path(), "broken").unwrap()).unwrap();

    let play = |adapter: &mut dyn Adapter| {
        Subject::new(adapter).unwrap().play(&sequence, Detail::Datagrams).unwrap().findings
    };
    assert_eq!(play(&mut broken), [found.finding]);
    assert_eq!(play(&mut RustInProcess::default()), []);
}

#[test]
fn a_violated_should_is_a_warning() {
    let found = find(&mut altered(|_| (), never_waits), "MGP1-REC-010");
    assert!(found.violation().is_warning());
    assert!(!found.finding.check.can_fail());
}

#[test]
fn a_warning_does_not_end_its_sequence() {
    let syncs_often: Change = |request| {
        if let Some(interval) = request.pointer("/config/gossipInterval").cloned() {
            set_in_config(request, "syncInterval", interval);
        }
    };
    let mut adapter = altered(syncs_often, |_| ());
    let mut subject = Subject::new(&mut adapter).unwrap();

    let sequence = |waits: &[u64]| -> Sequence {
        let waits = waits.iter().map(|ms| json!({"do": "wait", "ms": ms}));
        let actions = [json!({"do": "join", "peer": 0})].into_iter().chain(waits);
        serde_json::from_value(with_one_peer(actions.collect())).unwrap()
    };

    let played = subject.play(&sequence(&[5_000, 5_000]), Detail::None).unwrap();
    let checks = Vec::from_iter(played.findings.iter().map(|finding| finding.check.to_string()));
    assert_eq!(checks, ["MGP1-SYN-001/early"]);
    assert_eq!(played.actions, 3);
    assert!(!played.is_cut_short());
}

#[test]
fn a_node_that_ignores_run_violates_networks_and_not_core() {
    let hides_run: Change = |request| hide(request, &["run"]);
    let gossip = json!({"do": "send", "peer": 0, "body": "gossip", "heartbeats": [[null, 1]]});
    let mut sequence = with_one_peer(vec![json!({"do": "join", "peer": 0}), gossip]);
    sequence["peers"][0]["is_behind_nat"] = json!(true);
    let sequence = serde_json::from_value(sequence).unwrap();

    let mut adapter = altered(hides_run, |_| ());
    let played = Subject::new(&mut adapter).unwrap().play(&sequence, Detail::None).unwrap();
    assert_eq!(played.findings[0].check.requirement(), "MGP1-NET-002");
}

#[test]
fn the_finding_for_a_rejected_answer_through_nat_says_why_it_counts() {
    let garbles_ping_id: Change = |request| {
        let Some(datagram) = request["datagram"].as_str() else { return };
        let mut message: Value = serde_json::from_slice(&hex::decode(datagram).unwrap()).unwrap();
        if message["type"] == "PONG" && message["address"] != request["from"] {
            message["data"]["pingId"] = json!("unknown");
            request["datagram"] = json!(hex::encode(message.to_string()));
        }
    };
    let mut sequence = with_one_peer(vec![json!({"do": "join", "peer": 0})]);
    sequence["peers"][0]["is_behind_nat"] = json!(true);
    let sequence = serde_json::from_value(sequence).unwrap();

    let mut adapter = altered(garbles_ping_id, |_| ());
    let played = Subject::new(&mut adapter).unwrap().play(&sequence, Detail::None).unwrap();
    let why = played.findings[0].why.as_deref().unwrap();
    assert!(why.contains("went to 10.0.0.8:9000 0 ms ago"), "{why}");
    assert!(why.contains("`address` counts as its source"), "{why}");
}

/// Removes fields from the envelope of the datagram in a request.
fn hide(request: &mut Value, fields: &[&str]) {
    let Some(datagram) = request["datagram"].as_str() else { return };
    let mut message: Value = serde_json::from_slice(&hex::decode(datagram).unwrap()).unwrap();
    for field in fields {
        message[field] = Value::Null;
    }
    request["datagram"] = json!(hex::encode(message.to_string()));
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_node_that_ignores_the_fields_of_a_profile_fails_only_that_profile() {
    let ignores_leases: Change = |request| {
        hide(request, &["lease", "leases"]);
        set_in_config(request, "lease", json!(0));
    };
    let ignores_run: Change = |request| hide(request, &["run"]);

    for (profile, bug) in [("leases", ignores_leases), ("networks", ignores_run)] {
        let tally = tally(&mut altered(bug, |_| ()), 120);
        let (own, others): (Vec<&Check>, Vec<&Check>) = tally
            .failed
            .keys()
            .filter(|check| check.can_fail())
            .partition(|check| check.requirement().requirement().profile == profile);
        assert!(!own.is_empty(), "{profile}: {others:?}");
        assert!(others.is_empty(), "{profile}: {others:?}");
    }
}

#[test]
fn the_requirements_of_an_unclaimed_profile_are_neither_checked_nor_counted() {
    let without_recovery = |response: &mut Value| {
        never_waits(response);
        if let Some(profiles) = response.get_mut("profiles").and_then(Value::as_array_mut) {
            profiles.retain(|profile| profile != "recovery");
        }
    };

    let tally = tally(&mut altered(|_| (), without_recovery), 20);
    assert!(
        tally.failed.keys().all(|check| check.requirement().requirement().profile != "recovery")
    );
    assert!(tally.requirements.keys().all(|id| id.requirement().profile != "recovery"));
    assert!(tally.requirements.keys().any(|id| id.requirement().profile == "leases"));
}

fn claims_only_core(response: &mut Value) {
    if let Some(profiles) = response.get_mut("profiles") {
        *profiles = json!(["core"]);
    }
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_node_may_implement_more_profiles_than_it_claims() {
    let tally = tally(&mut altered(|_| (), claims_only_core), 30);
    assert_eq!(Vec::from_iter(tally.failed.keys().map(ToString::to_string)), [""; 0]);
}

#[test]
fn unclaimed_profiles_do_not_hide_a_bug() {
    let bug: Change = |request| set_in_config(request, "maxEntries", json!(1_000));
    assert!(find(&mut altered(bug, claims_only_core), "MGP1-STO-011").finding.check.can_fail());
}

/// Each file once showed a false alarm, or a bug that no timeline can show without ruling out a
/// correct node.
fn saved_sequences_pass(name: &str) {
    let implementation =
        built_in().into_iter().find(|implementation| implementation.name == name).unwrap();
    implementation.prepare().unwrap();
    let mut adapter = implementation.adapter().unwrap();
    let mut subject = Subject::new(adapter.as_mut()).unwrap();

    let directory = in_checkout("conformance/self-tests/tests/suite/sequences");
    let files = std::fs::read_dir(directory).unwrap().map(|file| file.unwrap().path());
    for file in files.filter(|file| file.extension().is_some_and(|it| it == "json")) {
        let played = subject.play(&Sequence::read(&file).unwrap(), Detail::None).unwrap();
        assert_eq!(played.findings, [], "{}", file.display());
    }
}

#[test]
fn the_rust_node_passes_the_saved_sequences() {
    saved_sequences_pass("rust");
}

#[test]
fn the_java_node_passes_the_saved_sequences() {
    saved_sequences_pass("java");
}

#[test]
fn the_python_node_passes_the_saved_sequences() {
    saved_sequences_pass("python");
}

/// These sequences showed a false alarm only on a node that differs from the reference nodes.
#[test]
fn permitted_variants_of_the_python_node_pass_their_saved_sequences() {
    // Each row has the name of a sequence's file, and the variants of the node that plays it.
    let saved: [(&str, &[&str]); 15] = [
        ("expired-entry-is-valid-again", &["forgets a recent entry once it has expired"]),
        (
            "registration-is-evicted-twice",
            &[
                "applies the store's limits after each message",
                "repairs its registrations as soon as *",
            ],
        ),
        ("value-makes-room-for-a-tombstone", &["applies the store's limits after each message"]),
        (
            "abandoned-partner-returns",
            &[
                "gives up an exchange as soon as *",
                "does not queue its partner, *",
                "skips an exchange that is due *",
            ],
        ),
        (
            "dropped-entry-fills-a-broadcast",
            &[
                "applies the store's limits after each message",
                "goes on sending an entry after *",
                "sends one datagram per broadcast",
                "judges what fits *",
            ],
        ),
        (
            "dropped-registration-returns-late",
            &["drops an expired registration, *", "repairs its registrations in the first *"],
        ),
        (
            "deletion-makes-room-in-one-message",
            &["applies the store's limits after each message", "goes on sending an entry after *"],
        ),
        (
            "doubled-digit-brings-an-entry",
            &["has one SYNC request open *", "requests a digit twice *"],
        ),
        (
            "registration-at-the-horizon",
            &["repairs its registrations as soon as *", "checks all its *"],
        ),
        ("repair-within-one-step", &["checks all its *"]),
        (
            "request-is-repeated-before-its-response",
            &["repeats a request with its first digests", "checks all its *"],
        ),
        ("host-limit-ends", &["limits the probes to a host whose members are all DEAD"]),
        ("lost-registration-returns", &["drops an expired registration, *", "checks all its *"]),
        ("periodic-gossip-in-round", &["does not count a periodic GOSSIP *"]),
        ("rewrite-and-renewal-in-one-step", &["repairs its registrations as soon as *"]),
    ];

    for (name, variants) in saved {
        replay_on_variants(name, variants, "");
    }
}

/// Requires that a saved sequence passes on a node with these variants, after the Python statements
/// in `change`.
fn replay_on_variants(name: &str, variants: &[&str], change: &str) {
    let directory = tempfile::tempdir().unwrap();
    let mut arguments = vec!["audit", "--variants", "--write", directory.path().to_str().unwrap()];
    arguments.extend(variants.iter().flat_map(|variant| ["--variant", variant]));
    let nodes = Audit::parse_from(arguments).run().unwrap().text;
    assert_eq!(nodes.lines().count(), 1, "{name} needs one node with all its variants");

    let output = replay(name, &directory.path().join("1/python-node"), change);
    assert!(output.ends_with(NOTHING_FOUND), "{name}: {output}");
}

const NOTHING_FOUND: &str = "The model found nothing.\n";

/// Returns the output of a saved sequence on the Python node in `node`, after the statements in
/// `change`.
fn replay(name: &str, node: &Path, change: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    let serve = "adapter.serve(sys.stdin.buffer, sys.stdout.buffer)";
    let script = format!("import sys, adapter\n{change}\n{serve}");
    std::fs::write(directory.path().join("changed.py"), script).unwrap();

    let file = in_checkout(&format!("conformance/self-tests/tests/suite/sequences/{name}.json"));
    let output = Command::new(suite_binary())
        .args(["sequences", "--replay", &file, "--adapter", &crate::python::python("changed.py")])
        .env("PYTHONPATH", node)
        .current_dir(&directory)
        .output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}

/// Lets the node check its timers before each datagram, twice because a death can make a removal
/// due. The permitted variant checks them after each datagram too, which leaves nothing due.
const TIMERS_FIRST: &str = "
from mumbai_gossip._protocol.machine import Machine, tick
def timers_first(self, now, source, datagram, receive=Machine.receive):
    tick._check(self._begin_step(now))
    tick._check(self._node)
    self._finish_step()
    return receive(self, now, source, datagram)
Machine.receive = timers_first
";

#[test]
fn a_python_node_may_remove_a_member_just_before_its_answer() {
    let node = in_checkout("python-node");
    let output = replay("member-is-removed-as-it-answers", node.as_ref(), TIMERS_FIRST);
    assert!(output.ends_with(NOTHING_FOUND), "{output}");
}

#[test]
fn a_stopping_python_node_may_not_send_a_deleted_value_in_place_of_its_recent_tombstone() {
    let repeats_old_writes = "
import inspect
from mumbai_gossip._protocol.machine import shutdown
source = inspect.getsource(shutdown).replace('node.store.get(entry.key) is entry and ', '')
exec(source, vars(shutdown))";
    let node = in_checkout("python-node");
    let output = replay("tombstone-is-recent-while-stopping", node.as_ref(), repeats_old_writes);
    assert!(output.contains("MGP1-DIS-002/recent"), "{output}");
}

#[test]
fn a_python_node_may_send_its_own_deletion_that_the_same_step_replaces() {
    let variants = ["gives up a registration that it has evicted"];
    replay_on_variants("early-deletion-is-replaced", &variants, TIMERS_FIRST);
}
