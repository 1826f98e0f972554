//! Nothing erases a crash or an invalid message, and a failure reaches the author with its cause.
#![cfg(target_os = "linux")]

use std::process::Command;

use serde_json::Value;

/// The Python node. Each message that it sends passes through `sent`, and each datagram that it
/// receives through `got`. `once` is true for one call among all processes of a run.
const NODE: &str = "
import json, os, resource, runpy, socket, sys, time, zlib
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
def crash(): os.kill(os.getpid(), 11)
def once(): return not os.path.exists('struck') and bool(open('struck', 'w'))
def sent(message): pass
def got(datagram): return datagram
exec(os.environ['BUG'])
send, receive = socket.socket.sendto, socket.socket.recvfrom
def sendto(self, datagram, to):
    message = json.loads(datagram if datagram[:1] == b'{' else zlib.decompress(datagram))
    sent(message)
    return send(self, zlib.compress(json.dumps(message, separators=',:').encode()), to)
def recvfrom(self, *arguments):
    datagram, source = receive(self, *arguments)
    return got(datagram), source
socket.socket.sendto, socket.socket.recvfrom = sendto, recvfrom
runpy.run_module('mumbai_gossip', run_name='__main__')
";
const TIMELINE: &str = "MGP1-STO-006/changes-of-kind/over-udp";

/// Runs these cases on the node with a bug, requires exit status 1, and returns their outcomes.
fn fails<const N: usize>(bug: &str, before: &str, options: &str, cases: [&str; N]) -> [Value; N] {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("node.py"), NODE).unwrap();
    let script = format!(
        "{before}\nexec \"$0\" run --json - {options} --case {} -- python3 node.py run --id {{id}} \
         --host {{host}} --port {{port}} --advertise {{advertise}} --seed {{seed}} \
         --gossip-interval-ms {{gossip_interval_ms}}",
        cases.join(" --case ")
    );
    let output = Command::new("sh")
        .args(["-c", &script, env!("CARGO_BIN_EXE_mumbai-conformance")])
        .env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/../python-node"))
        .env("BUG", bug)
        .current_dir(&directory)
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1), "{}", String::from_utf8_lossy(&output.stderr));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let outcomes = report["outcomes"].as_array().unwrap();
    cases.map(|id| outcomes.iter().find(|it| it["case"] == id).expect(id).clone())
}

#[test]
fn one_invalid_message_of_a_python_node_fails_the_run() {
    // The first PONG answers the PING with which the suite waits for the start.
    for mark in ["PONG", "peer-"] {
        let bug = format!("def sent(it): '{mark}' in str(it) and once() and it.pop('senderId')");
        let [ping] = fails(&bug, "", "", ["MGP1-LIV-001/plain-ping"]);
        assert_eq!(ping["broken"], "MGP1-ENV-001");
    }
}

#[test]
fn one_crash_of_a_python_node_at_the_start_of_a_timeline_fails_the_run() {
    let [timeline] = fails("'--seed' in sys.argv and once() and crash()", "", "", [TIMELINE]);
    assert_eq!(timeline["broken"], "MGP1-ERR-004");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run suite`"]
fn without_a_shortage_a_killed_or_aborted_python_node_fails_the_run() {
    // A lack of memory or of threads ends a process with these signals too.
    for signal in [9, 6] {
        let bug = format!("'--seed' in sys.argv and once() and os.kill(os.getpid(), {signal})");
        let [timeline] = fails(&bug, "", "", [TIMELINE]);
        assert_eq!(timeline["broken"], "MGP1-ERR-004", "signal {signal}");
    }
}

#[test]
fn a_python_node_that_crashes_after_it_listens_on_all_addresses_is_not_skipped() {
    // The node stays for a second, so that the suite can see its open port.
    let bug = "def got(it): return time.sleep(1) or crash() if '0.0.0.0' in sys.argv else it";
    let [wildcard] = fails(bug, "", "--profile core", ["MGP1-ENV-002/wildcard"]);
    assert_eq!(wildcard["broken"], "MGP1-ERR-004");
}

#[test]
fn a_python_node_that_is_dying_as_its_timeline_ends_fails_the_run() {
    // The timeline ends when it has read the value 2.
    let bug = "import threading\n\
               dying = threading.Timer(0.25, crash)\n\
               def got(it): return b'' if dying.ident else it\n\
               def sent(it): it['type'] == 'SYNC' and \"'value': 2\" in str(it) and dying.start()";
    let [timeline] = fails(bug, "", "", [TIMELINE]);
    assert_eq!(timeline["broken"], "MGP1-ERR-004");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run suite`"]
fn a_shortage_of_files_does_not_excuse_the_crash_of_a_shared_python_node() {
    let bug = "def got(it): return crash() if it.endswith(b'}x') and once() else it";
    let cases = ["MGP1-JSN-003/datagrams", "MGP1-JSN-004/datagrams", "MGP1-JSN-007/datagrams"];
    let outcomes = fails(bug, "ulimit -n 40", "", cases);
    assert_eq!(outcomes.iter().filter(|it| it["broken"] == "MGP1-ERR-004").count(), 1);
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run suite`"]
fn another_default_of_a_python_node_excuses_a_failed_timeline_but_not_a_crash() {
    let bug = "sys.argv += ['--sync-interval-ms', '5000']\n\
               def got(it): return crash() if b'older' in it else it\n\
               def sent(it): it['type'] == 'MEMBERSHIP' and os._exit(0)";
    let cases = ["MGP1-SYN-001/default-interval", TIMELINE, "MGP1-LIV-019/leave/over-udp"];
    let [default, crash, leave] = fails(bug, "", "--profile core,membership,anti-entropy", cases);
    assert_eq!([&default["verdict"], &crash["broken"]], ["warning", "MGP1-ERR-004"]);
    assert_eq!(leave["verdict"], "skipped");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run suite`"]
fn a_python_node_whose_clock_is_behind_still_fails_a_timeline() {
    let bug = "def sent(it): it['timestamp'] -= 300\n\
               def got(it): return b'' if b'\"k\"' in it else it";
    let [timeline] = fails(bug, "", "", [TIMELINE]);
    assert_eq!(timeline["broken"], "MGP1-STO-006");
}

#[test]
fn an_invalid_sync_response_of_a_python_node_is_shown_and_holds_back_only_its_readers() {
    let bug = "def sent(it): it['type'] == 'SYNC' and it['data'].update(localData=[])";
    let cases = ["MGP1-SYN-002/plain-sync", "MGP1-SYN-002/only-requests", "MGP1-LIV-019/sigterm"];
    let [sync, reader, other] = fails(bug, "", "--profile core,membership", cases);
    assert!(sync["actual"].as_str().unwrap().contains(r#""localData":[]"#), "{sync}");
    assert_eq!([&reader["verdict"], &other["verdict"]], ["skipped", "pass"]);
}

#[test]
fn the_limit_on_failures_cancels_the_running_cases_of_a_python_node() {
    let bug = "def sent(it): it['type'] == 'MEMBERSHIP' and crash()";
    let cases = ["MGP1-LIV-019/sigterm", "MGP1-SYN-001/default-interval"];
    let [failed, cancelled] =
        fails(bug, "", "--max-failures 1 --profile core,membership,anti-entropy", cases);
    assert_eq!([&failed["verdict"], &cancelled["verdict"]], ["fail", "skipped"]);
}
