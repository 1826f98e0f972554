//! `smoke` and `run` name a mistake in an adapter, and allow what the adapter protocol allows.
#![cfg(unix)]

use std::process::Command;

use conformance_runner::implementation::test_paths::{in_checkout, suite_binary};
use serde_json::Value;

use crate::python::python;

/// The Python adapter, which runs the statement in `CHANGE` before it sends each response.
const ADAPTER: &str = r#"
import json, os, sys
from adapter import Adapter
adapter, left = Adapter(), set()
for line in sys.stdin:
    request = json.loads(line)
    response = adapter.respond(request)
    op, node, ok = request["op"], request.get("node"), response.get("ok", {})
    if op == "leave":
        left.add(node)
    exec(os.environ["CHANGE"])
    print(json.dumps(response), flush=True)
"#;

/// Checks the suite's exit status, and returns its standard output.
fn suite(change: &str, arguments: &[&str], status: i32) -> String {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("changed.py"), ADAPTER).unwrap();

    let output = Command::new(suite_binary())
        .args(arguments)
        .args(["--adapter", &python("changed.py")])
        .env("CHANGE", change)
        .env("PYTHONPATH", in_checkout("python-node"))
        .env("XDG_CACHE_HOME", directory.path())
        .current_dir(&directory)
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(status), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn smoke_warns_and_exits_with_3_if_the_diagnosis_crashes_a_python_adapter() {
    let output = suite("assert op != 'datagram'", &["smoke"], 3);
    assert!(output.contains("WARN"), "{output}");
    assert!(output.contains("AssertionError"), "{output}");
}

#[test]
fn smoke_warns_about_a_python_adapter_only_if_its_output_is_not_utf_8() {
    for (encoding, is_wrong) in [("utf-8", false), ("ascii", true), ("latin-1", true)] {
        let change = format!(
            "sys.stdout.reconfigure(encoding='{encoding}', errors='replace')\n\
             import functools\n\
             json.dumps = functools.partial(json.dumps, ensure_ascii=False)"
        );
        let output = suite(&change, &["smoke"], if is_wrong { 3 } else { 0 });
        assert_eq!(output.contains("a response is in UTF-8"), is_wrong, "{encoding}: {output}");
    }
}

#[test]
fn run_names_the_field_that_a_python_adapter_omits_above_the_failure_and_first_in_it() {
    let change = "ok.get('outcome', {}).pop('skipped', None)";
    let output = suite(change, &["run", "--case", "MGP1-STO-007/future-edge"], 1);

    let (above, failure) = output.split_once("\nFAIL ").expect(&output);
    assert!(above.contains("a mistake in the adapter can"), "{output}");

    let first = failure.lines().nth(1).unwrap();
    assert!(first.contains("did not send `skipped`, which this check reads"), "{output}");
}

#[test]
fn a_python_adapter_can_add_fields_and_report_any_wake_after_leave() {
    let change = "ok['note'] = 1\nif node in left: ok['wake'] = 0";
    let cases = ["run", "--case", "MGP1-LIV-019/leave", "--case", "MGP1-MSG-001/plain-ping"];
    assert!(suite(change, &cases, 0).contains("2 passed"));
}

#[test]
fn a_run_with_only_a_python_adapter_does_not_announce_the_basic_cases() {
    let adapter = python(&format!("'{}'", in_checkout("python-node/adapter.py")));
    let directory = tempfile::tempdir().unwrap();
    let output = Command::new(suite_binary())
        .args(["run", "--case", "MGP1-LIV-003/dead", "--adapter", &adapter])
        .env("XDG_CACHE_HOME", directory.path())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(!String::from_utf8_lossy(&output.stderr).contains("basic cases"), "{output:?}");
}

/// Runs two cases with huge limits and one with a small limit. The adapter responds to `create` with
/// this error code if `maxEntries` meets the condition.
fn with_refused_limit(condition: &str, code: &str, status: i32) -> Value {
    let change = format!(
        "if op == 'create' and request['config'].get('maxEntries', 100) {condition}: \
         response = dict(id=request['id'], error=dict(code='{code}', message='no'))"
    );
    let arguments = "run --json - --case MGP1-STO-012/largest-limits \
        --case MGP1-STO-012/changes-in-a-full-store --case MGP1-ERR-004/sequences-settings";
    serde_json::from_str(&suite(&change, &Vec::from_iter(arguments.split(' ')), status)).unwrap()
}

fn with_verdict<'a>(report: &'a Value, verdict: &str) -> Vec<&'a Value> {
    report["outcomes"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|outcome| outcome["verdict"] == verdict)
        .collect()
}

#[test]
fn a_python_adapter_may_refuse_an_extreme_setting() {
    // The refusal is no error, but it leaves a case without a result that was named on its own.
    let report = with_refused_limit(">= 2**31", "bad-request", 3);
    assert!(with_verdict(&report, "error").is_empty());
    let skipped = with_verdict(&report, "skipped");
    assert_eq!(skipped.len(), 2);
    for outcome in skipped {
        assert!(outcome["reason"].as_str().unwrap().contains("`maxEntries` of 45"), "{outcome}");
    }
}

#[test]
fn any_other_failure_to_create_a_python_node_is_an_error() {
    for (condition, code, errors) in [("< 10", "bad-request", 1), (">= 2**31", "internal", 2)] {
        let report = with_refused_limit(condition, code, 3);
        assert_eq!(with_verdict(&report, "error").len(), errors, "{condition}");
    }
}

#[test]
fn run_says_which_of_the_first_checks_a_python_adapter_fails_and_how() {
    let output = suite("assert op != 'decode'", &["run", "--case", "MGP1-FRM-005/empty"], 3);
    assert!(output.contains("it fails the check \"it accepts a valid"), "{output}");
    assert!(output.contains("AssertionError"), "{output}");
}

#[test]
fn run_prints_the_failed_check_of_an_adapter_before_it_starts_the_node() {
    let directory = tempfile::tempdir().unwrap();
    let progress = std::fs::File::create(directory.path().join("progress")).unwrap();

    // The node only copies what the suite has printed so far.
    Command::new(suite_binary())
        .args(["run", "--adapter", "true", "--wire", "sh -c 'cp progress at-start' {id} {port}"])
        .env("XDG_CACHE_HOME", directory.path())
        .current_dir(&directory)
        .stderr(progress)
        .output()
        .unwrap();

    let at_start = std::fs::read_to_string(directory.path().join("at-start")).unwrap();
    assert!(at_start.contains("it fails the check \"it answers hello\""), "{at_start}");
}
