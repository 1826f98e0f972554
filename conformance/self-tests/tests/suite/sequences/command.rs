//! The command `sequences` loses no finding, whatever happens to the adapter or to the search.
#![cfg(unix)]

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use conformance_runner::implementation::test_paths::{in_checkout, suite_binary};
use conformance_runner::sequences::Sequence;
use serde_json::json;

use super::with_one_peer;
use crate::python::python;

/// The Python node. Each argument adds a bug:
/// - `exits`: it exits on a deletion.
/// - `misses`: it deletes the wrong key.
/// - `flakes`: one write has an internal error.
/// - `babbles` and `always-babbles`: one tick, or every tick, gets an invalid response.
const ADAPTER: &str = r#"
import json, os, sys
import adapter

def once(bug):
    is_first = bug in sys.argv and not os.path.exists(bug)
    if is_first:
        open(bug, "w").close()
    return is_first

node = adapter.Adapter()
for line in sys.stdin.buffer:
    request = json.loads(line)
    op = request["op"]
    if op == "delete" and "exits" in sys.argv:
        os._exit(2)
    if op == "delete" and "misses" in sys.argv:
        request["key"] = "another key"
    if op == "set" and once("flakes"):
        response = {"id": request["id"], "error": {"code": "internal", "message": "by chance"}}
    elif op == "tick" and (once("babbles") or "always-babbles" in sys.argv):
        response = "not a response"
    else:
        response = node.respond(request)
    print(json.dumps(response), flush=True)
"#;

fn sequences(directory: &Path, bugs: &str, arguments: &[&str]) -> Command {
    std::fs::write(directory.join("faulty.py"), ADAPTER).unwrap();
    let adapter = python(&format!("faulty.py {bugs}"));

    let mut command = Command::new(suite_binary());
    command.args(["sequences", "--name", "node", "--adapter", &adapter]).args(arguments);
    command.env("PYTHONPATH", in_checkout("python-node")).env("TMPDIR", directory);
    command.current_dir(directory);
    command
}

/// Returns the exit status, and the standard output followed by the standard error.
fn finish(mut command: Command) -> (i32, String) {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

const SEARCH: [&str; 6] = ["--seed", "1", "--count", "8", "--time", "10m"];

#[test]
fn the_search_of_a_python_node_continues_after_an_error_and_after_a_finding_that_does_not_repeat() {
    let directory = tempfile::tempdir().unwrap();
    let (status, text) = finish(sequences(directory.path(), "babbles flakes misses", &SEARCH));
    assert_eq!(status, 1, "{text}");
    for part in ["ERROR in sequence 0", "did not repeat", "FAIL MGP1-STO-009", "8 sequences"] {
        assert!(text.contains(part), "{part}: {text}");
    }
    Sequence::read(&directory.path().join("node-error-1.json")).unwrap();
}

#[test]
fn the_search_gives_up_on_a_python_adapter_that_always_fails() {
    let directory = tempfile::tempdir().unwrap();
    let (status, text) = finish(sequences(directory.path(), "always-babbles", &SEARCH));
    assert_eq!(status, 3, "{text}");
    assert!(text.contains("gave up"), "{text}");
}

#[test]
fn a_search_of_a_python_node_that_is_killed_has_shown_its_seed_and_saved_its_finding() {
    let directory = tempfile::tempdir().unwrap();
    let mut command = sequences(directory.path(), "exits", &SEARCH);
    let mut search = command.stdout(Stdio::piped()).spawn().unwrap();

    let mut lines = BufReader::new(search.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.next().unwrap().ends_with("seed 1"));
    assert!(lines.any(|line| line.contains("--replay")));

    search.kill().unwrap();
    search.wait().unwrap();

    let replay = ["--replay", "node-MGP1-ERR-004-stays-up.json"];
    let (status, text) = finish(sequences(directory.path(), "exits", &replay));
    assert_eq!(status, 1, "{text}");
    assert!(text.contains("the node deletes"), "{text}");
}

#[test]
fn an_unwritable_output_for_a_python_node_is_replaced_by_a_temporary_directory() {
    let directory = tempfile::tempdir().unwrap();
    let mut command = sequences(directory.path(), "misses", &SEARCH);
    command.args(["--output", "faulty.py/found"]);

    let (status, text) = finish(command);
    assert_eq!(status, 1, "{text}");
    assert!(text.contains("cannot write to"), "{text}");
    assert!(text.contains("/mumbai-sequence-"), "{text}");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_replay_on_a_python_node_runs_to_its_end_or_says_that_it_did_not() {
    let directory = tempfile::tempdir().unwrap();
    let replay = |bugs: &str| {
        let write = json!({"do": "set", "key": "last", "value": 1, "registered": false});
        let sequence = with_one_peer(vec![json!({"do": "wait", "ms": 1_200_000}), write]);
        std::fs::write(directory.path().join("long.json"), sequence.to_string()).unwrap();
        finish(sequences(directory.path(), bugs, &["--replay", "long.json"]))
    };

    let (status, text) = replay("");
    assert_eq!(status, 0);
    assert!(text.contains("the node writes \"last\""));

    let (status, text) = replay("babbles");
    assert_eq!(status, 3, "{text}");
    assert!(text.contains("stopped at action 1 of 2"), "{text}");
}
