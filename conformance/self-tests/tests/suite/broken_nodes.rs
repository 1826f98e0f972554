//! A run gives a useful report about a node that hangs, dies of a signal, or has several bugs.
#![cfg(unix)]

use std::io::{BufRead, BufReader, Read};
use std::process::{Command, Output, Stdio};

use conformance_runner::implementation::command::quote;
use conformance_runner::implementation::command::template;
use conformance_runner::implementation::test_paths::{in_checkout, suite_binary};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use crate::python::python;

const NODE: &str = "node.py run --id {id} --port {port} --seed {seed} \
    --gossip-interval-ms {gossip_interval_ms} --suspect-timeout-ms {suspect_timeout_ms} \
    --failure-timeout-ms {failure_timeout_ms} --verify-timeout-ms {verify_timeout_ms}";

/// The Python node. Each datagram first passes through a function `change`.
const WRAPPER: &str = "
import os, runpy, signal, socket, time
def recvfrom_into(self, buffer):
    datagram, source = self.recvfrom(len(buffer))
    datagram = change(datagram)
    buffer[:len(datagram)] = datagram
    return len(datagram), source
socket.socket.recvfrom_into = recvfrom_into
runpy.run_module('mumbai_gossip', run_name='__main__')
";

/// Accepts trailing bytes after the JSON object, which violates MGP1-JSN-003 in several vectors.
const TRIMS: &str = "def change(it): return it[:it.rfind(b'}') + 1] if it[:1] == b'{' else it";

/// A working directory with the script of a broken node or adapter.
struct Project(TempDir);

impl Project {
    fn new(file: &str, text: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join(file), text).unwrap();
        Self(directory)
    }

    fn with_node(change: &str) -> Self {
        Self::new("node.py", &format!("{change}\n{WRAPPER}"))
    }

    fn suite(&self, arguments: &str) -> Command {
        let mut command = Command::new(suite_binary());
        command.args(template::split(arguments).unwrap()).current_dir(&self.0);
        command.env("PYTHONPATH", in_checkout("python-node"));
        command
    }

    /// Runs the suite on the node, and returns the exit status and the outcomes.
    fn run(&self, options: &str) -> (Option<i32>, Vec<Value>) {
        let output =
            self.suite(&format!("run {options} --json - -- {}", python(NODE))).output().unwrap();
        (output.status.code(), outcomes(&output))
    }
}

fn outcomes(output: &Output) -> Vec<Value> {
    let report: Value = serde_json::from_slice(&output.stdout).expect("a report");
    report["outcomes"].as_array().unwrap().clone()
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn the_case_after_a_python_node_hangs_gets_a_new_node() {
    let project =
        Project::with_node("def change(it): return time.sleep(999) if b'}x' in it[-2:] else it");
    let (_, outcomes) = project.run("--jobs 1 --case *JSN-003/datagrams --case *JSN-004/datagrams");

    assert_eq!(outcomes[0]["verdict"], "fail");
    assert_eq!(outcomes[1]["verdict"], "pass");
    assert!(!outcomes[1]["firstAttempt"].to_string().contains("no answer"), "{}", outcomes[1]);
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_case_names_every_vector_that_a_python_node_fails() {
    let (_, outcomes) = Project::with_node(TRIMS).run("--case MGP1-JSN-003/datagrams");
    let actual = outcomes[0]["actual"].as_str().unwrap();
    assert!(actual.contains("more vectors fail: MGP1-JSN-003/"), "{actual}");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn an_interrupted_run_prints_and_saves_the_failures_of_a_python_node() {
    let project = Project::with_node(TRIMS);
    let cases = "--case MGP1-JSN-003/datagrams --case MGP1-LIV-009/default-timeouts";
    let files = "--json report.json --write-known-failures node.toml";
    let mut suite = project.suite(&format!("run {cases} {files} -- {}", python(NODE)));
    let mut suite = suite.stderr(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();

    let mut errors = BufReader::new(suite.stderr.take().unwrap());
    errors.by_ref().lines().find(|line| line.as_ref().unwrap().contains("FAIL"));
    // A test runner in the background ignores SIGINT, and all three signals take the same path.
    kill_process(Pid::from_child(&suite), Signal::TERM).unwrap();

    let mut report = String::new();
    errors.read_to_string(&mut report).unwrap();
    assert_eq!(suite.wait().unwrap().code(), Some(128 + Signal::TERM.as_raw()));
    assert!(report.contains("MUST reject"), "{report}");
    assert!(report.contains("--case MGP1-JSN-003/"), "{report}");

    let saved = std::fs::read(project.0.path().join("report.json")).unwrap();
    let saved: Value = serde_json::from_slice(&saved).unwrap();
    assert_eq!(saved["interrupted"], true);
    assert_eq!(saved["counts"]["fail"], 1);
    assert!(!project.0.path().join("node.toml").exists());
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_python_node_that_sigint_kills_violates_the_rule_about_signals() {
    let dies = "import signal\nsignal.signal(2, signal.SIG_DFL)\nsignal.signal = lambda *_: None";
    let project = Project::with_node(&format!("{dies}\ndef change(it): return it"));
    let (_, outcomes) = project.run("--profile core,membership --case MGP1-LIV-020/sigint");
    assert_eq!(outcomes[0]["broken"], "MGP1-LIV-020");
    assert_eq!(outcomes[0]["actual"], "SIGINT killed the process");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_pass_after_a_retry_of_a_python_node_fails_the_run_only_on_request() {
    // The processes that start after the bug has shown do not have it.
    let flaky = "
import os
has_bug = not os.path.exists('shown') or os.path.exists('persists')
def change(it):
    return b'' if has_bug and b'peer-' in it and open('shown', 'w') else it";

    for (option, status) in [("", 0), ("--fail-on-retry", 1)] {
        let project = Project::with_node(flaky);
        let (actual, outcomes) = project.run(&format!("{option} --case MGP1-LIV-001/plain-ping"));
        assert_eq!(actual, Some(status));
        assert_eq!(outcomes[0]["verdict"], "pass");
    }

    // Only a failure has a bundle. Its replay then passes after a retry.
    let project = Project::with_node(flaky);
    let file = |name| project.0.path().join(name);
    std::fs::write(file("persists"), "").unwrap();
    project.run("--fail-on-retry --bundle bundles --case MGP1-LIV-001/plain-ping");
    std::fs::remove_file(file("persists")).unwrap();
    std::fs::remove_file(file("shown")).unwrap();
    let replay = project.suite("replay bundles").output().unwrap();
    let text = String::from_utf8_lossy(&replay.stdout);
    assert_eq!(replay.status.code(), Some(1), "{text}");
    assert!(text.contains(" passed, 0 failed, "), "{text}");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_known_failure_of_a_python_node_covers_a_hang_only_if_it_says_so() {
    let project =
        Project::with_node("def change(it): return time.sleep(999) if b'}x' in it[-2:] else it");
    for (crashes, status) in [(false, 1), (true, 0)] {
        let file = format!(
            "name = 'node'\nwire = {:?}\n[[known_failures]]\n\
             case = 'MGP1-JSN-003/datagrams'\nreason = 'a bug'\ncrashes = {crashes}",
            python(NODE)
        );
        std::fs::write(project.0.path().join("node.toml"), file).unwrap();

        let arguments = "run --impl node.toml --start-timeout 15 --case MGP1-JSN-003/datagrams";
        let output = project.suite(arguments).output().unwrap();
        assert_eq!(output.status.code(), Some(status), "{output:?}");
    }
}

/// An adapter that gives the wrong reason for every oversized message after the first.
const STALE_ADAPTER: &str = r#"
import json, sys
from adapter import Adapter
adapter, is_stale = Adapter(), False
for line in sys.stdin:
    response = adapter.respond(json.loads(line))
    if response.get("ok", {}).get("reason") == "inflate.too-big":
        response["ok"]["reason"] = "inflate.invalid" if is_stale else "inflate.too-big"
        is_stale = True
    print(json.dumps(response), flush=True)
"#;

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn the_replay_command_includes_the_case_that_spoiled_a_python_adapter() {
    let project = Project::new("stale.py", STALE_ADAPTER);
    let run = |arguments: &str| project.suite(arguments).output().unwrap();

    let first = run(&format!(
        "run --jobs 1 --case MGP1-FRM-010/* --adapter {}",
        quote(&python("stale.py"))
    ));
    let report = String::from_utf8(first.stdout).unwrap();
    assert!(
        report.contains("passes alone in a new process; it fails after MGP1-FRM-010/"),
        "{report}"
    );

    let replay = report.lines().find(|line| line.trim_start().starts_with("replay")).unwrap();
    let (_, arguments) = replay.rsplit_once(" run ").unwrap();
    assert_eq!(run(&format!("run {arguments}")).status.code(), Some(1));
}

/// Returns the sentences of an outcome's steps.
fn steps_of(outcome: &Value) -> String {
    let steps = outcome["steps"].as_array().expect("steps").iter();
    Vec::from_iter(steps.map(|step| step.as_str().unwrap())).join("\n")
}

#[test]
fn a_failure_of_a_python_node_shows_its_settings_its_peers_and_their_inputs() {
    let change = "def change(it): return it.replace(b'GOSSIP', b'PING')";
    let (_, outcomes) = Project::with_node(change).run("--case MGP1-LIV-003/plain-pong");
    let failure = outcomes.iter().find(|outcome| outcome["verdict"] == "fail").unwrap();

    let steps = steps_of(failure);
    for part in ["has the id \"iut\"", "it has gossipInterval ", "peers: ", "GOSSIP {", "\nFAIL "] {
        assert!(steps.contains(part), "{part} is missing from\n{steps}");
    }
}

/// Drops the datagram that follows a failed send.
const GIVES_UP: &str = "
import socket
send, has_failed = socket.socket.sendto, False
def change(it): return it
def sendto(self, *arguments):
    global has_failed
    is_dropped, has_failed = has_failed, False
    try:
        return 0 if is_dropped else send(self, *arguments)
    except OSError:
        has_failed = True
        raise
socket.socket.sendto = sendto
";

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn the_report_on_the_send_errors_of_a_python_node_says_how_the_control_run_ended() {
    const CASE: &str = "MGP1-ERR-004/send-errors";
    let failure_of = |bugs: &str| {
        let (_, outcomes) = Project::with_node(bugs).run(&format!("--case {CASE}"));
        outcomes.into_iter().find(|outcome| outcome["case"] == CASE).unwrap()
    };

    let one_bug = failure_of(GIVES_UP);
    assert_eq!(one_bug["broken"], "MGP1-ERR-004");
    assert!(one_bug["why"].as_str().unwrap().contains("passed this check in a control run"));

    let ignores_heartbeats = "def change(it): return it.replace(b'heartbeats', b'ignored')";
    let two_bugs = failure_of(&format!("{GIVES_UP}{ignores_heartbeats}"));
    assert_eq!(two_bugs["broken"], "MGP1-LIV-014");
    let steps = steps_of(&two_bugs);
    assert!(steps.contains("these addresses, the node violated MGP1-LIV-015"), "{steps}");
}

#[test]
fn a_verbose_run_of_a_python_node_shows_signals_and_announces_only_the_selected_case() {
    let options = "--verbose --case MGP1-LIV-019/sigterm --profile core,membership --json -";
    let project = Project::with_node("def change(it): return it");
    let output = project.suite(&format!("run {options} -- {}", python(NODE))).output().unwrap();

    let [outcome] = &outcomes(&output)[..] else { panic!("{output:?}") };
    let steps = steps_of(outcome);
    let signal = steps.find("gets SIGTERM").expect(&steps);
    assert!(steps[signal..].contains(r#""type":"MEMBERSHIP""#), "{steps}");

    let progress = String::from_utf8(output.stderr).unwrap();
    assert!(progress.contains(": 1 case\n"), "{progress}");
}
