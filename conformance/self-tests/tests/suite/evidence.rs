//! Nothing erases a crash or an invalid message, and a failure reaches the author with its cause.
#![cfg(target_os = "linux")]

use std::process::Command;

use conformance_runner::implementation::test_paths::{in_checkout, suite_binary};
use serde_json::Value;

use crate::python::python;

/// The Python node. Each message that it sends passes through `sent`, and each datagram that it
/// receives through `got`. `once` is true for one call among all processes of a run.
const NODE: &str = "
import atexit, json, os, resource, runpy, socket, sys, time, zlib
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
def crash(): os.kill(os.getpid(), 11)
def once(): return not os.path.exists('struck') and bool(open('struck', 'w'))
def sent(message): pass
def got(datagram): return datagram
exec(os.environ['BUG'])
send = socket.socket.sendto
def sendto(self, datagram, to):
    message = json.loads(datagram if datagram[:1] == b'{' else zlib.decompress(datagram))
    sent(message)
    return send(self, zlib.compress(json.dumps(message, separators=',:').encode()), to)
def recvfrom_into(self, buffer):
    datagram, source = self.recvfrom(len(buffer))
    datagram = got(datagram)
    buffer[:len(datagram)] = datagram
    return len(datagram), source
socket.socket.sendto, socket.socket.recvfrom_into = sendto, recvfrom_into
runpy.run_module('mumbai_gossip', run_name='__main__')
";

const TIMELINE: &str = "MGP1-STO-006/changes-of-kind/over-udp";
const LEAVE: &str = "MGP1-LIV-019/leave/over-udp";
const PING: &str = "MGP1-LIV-001/plain-ping";

/// The manual's wrapper script, which reports a signal as an exit status.
const WRAPPER: &str =
    "\"$@\" & node=$!; trap 'kill -TERM $node' INT TERM; wait $node || wait $node";

/// Runs the suite on the node with a bug, requires an exit status, and returns the JSON report.
/// `before` is a shell command, which can set `wrapper` to the start of the node's command, and
/// `flags` to its end.
fn report(bug: &str, before: &str, arguments: &str, status: i32) -> Value {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("node.py"), NODE).unwrap();
    std::fs::write(directory.path().join("wrapper.sh"), WRAPPER).unwrap();

    let node = python("node.py");
    let script = format!(
        "{before}\nexec \"$0\" {arguments} --json - -- $wrapper {node} run --id {{id}} \
         --host {{host}} --port {{port}} --advertise {{advertise}} --seed {{seed}} \
         --gossip-interval-ms {{gossip_interval_ms}} $flags"
    );

    let output = Command::new("sh")
        .args(["-c", &script, &suite_binary()])
        .env("PYTHONPATH", in_checkout("python-node"))
        .env("XDG_CACHE_HOME", directory.path())
        // The suite keeps the captures of failed scenarios in the temporary directory.
        .env("TMPDIR", directory.path())
        .env("BUG", bug)
        .current_dir(&directory)
        .output()
        .unwrap();

    assert_eq!(output.status.code(), Some(status), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Runs these cases on the node with a bug, requires exit status 1, and returns their outcomes.
fn fails<const N: usize>(bug: &str, cases: [&str; N]) -> [Value; N] {
    fails_with(bug, "", "", cases)
}

/// Like [`fails`], with the shell command `before` of [`report`] and further options for `run`.
fn fails_with<const N: usize>(
    bug: &str,
    before: &str,
    options: &str,
    cases: [&str; N],
) -> [Value; N] {
    let arguments = format!("run {options} --case {}", cases.join(" --case "));
    let report = report(bug, before, &arguments, 1);

    let outcomes = report["outcomes"].as_array().unwrap();
    cases.map(|id| outcomes.iter().find(|outcome| outcome["case"] == id).expect(id).clone())
}

#[test]
fn one_invalid_message_of_a_python_node_fails_the_run() {
    // The first PONG answers the PING with which the suite waits for the start.
    for mark in ["PONG", "peer-"] {
        let bug = format!("def sent(it): '{mark}' in str(it) and once() and it.pop('senderId')");
        let [ping] = fails(&bug, [PING]);
        assert_eq!(ping["broken"], "MGP1-ENV-001");
    }
}

#[test]
fn one_crash_of_a_python_node_at_the_start_of_a_timeline_fails_the_run() {
    let [timeline] = fails("'--seed' in sys.argv and once() and crash()", [TIMELINE]);
    assert_eq!(timeline["broken"], "MGP1-ERR-004");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn without_a_shortage_a_killed_or_aborted_python_node_fails_the_run() {
    // A lack of memory or of threads also kills a process with SIGKILL or SIGABRT.
    for signal in [9, 6] {
        let bug = format!("'--seed' in sys.argv and once() and os.kill(os.getpid(), {signal})");
        let [timeline] = fails(&bug, [TIMELINE]);
        assert_eq!(timeline["broken"], "MGP1-ERR-004", "signal {signal}");
    }
}

#[test]
fn a_python_node_that_crashes_after_it_listens_on_all_addresses_is_not_skipped() {
    // The node answers nothing, and crashes on the byte with which the suite finds its open port.
    let bug = "if '0.0.0.0' in sys.argv: got = lambda it: crash() if it == bytes(1) else b''";
    // Unlike MGP1-ENV-002/wildcard, this case needs no second loopback address.
    let profiles = "--profile core --profile networks";
    let [behind_nat] =
        fails_with(bug, "flags=--allow-unencrypted", profiles, ["MGP1-NET-003/node-behind-nat"]);
    assert_eq!(behind_nat["broken"], "MGP1-ERR-004");
}

#[test]
fn a_python_node_that_is_dying_as_its_timeline_ends_fails_the_run() {
    // The timeline ends when it has read the value 2. The next PING of `probe` comes after that.
    let bug = "ended = []\n\
               def got(it): return crash() if ended and b'\"probe\"' in it else it\n\
               def sent(it): it['type'] == 'SYNC' and \"'value': 2\" in str(it) and ended.append(it)";
    let [timeline] = fails(bug, [TIMELINE]);
    assert_eq!(timeline["broken"], "MGP1-ERR-004");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_shortage_of_files_does_not_excuse_the_crash_of_a_shared_python_node() {
    let bug = "def got(it): return crash() if it.endswith(b'}x') and once() else it";
    let cases = ["MGP1-JSN-003/datagrams", "MGP1-JSN-004/datagrams", "MGP1-JSN-007/datagrams"];
    let outcomes = fails_with(bug, "ulimit -n 40", "", cases);
    assert_eq!(outcomes.iter().filter(|outcome| outcome["broken"] == "MGP1-ERR-004").count(), 1);
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn another_default_of_a_python_node_excuses_a_failed_timeline_but_not_a_crash() {
    let bug = "sys.argv += ['--sync-interval-ms', '5000']\n\
               def got(it): return crash() if b'older' in it else it\n\
               def sent(it): it['type'] == 'MEMBERSHIP' and os._exit(0)";
    let cases = ["MGP1-SYN-001/default-interval", TIMELINE, LEAVE];

    let [default, crash, leave] =
        fails_with(bug, "", "--profile core,membership,anti-entropy", cases);
    assert_eq!(default["verdict"], "warning");
    assert_eq!(crash["broken"], "MGP1-ERR-004");
    assert_eq!(leave["verdict"], "skipped");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_python_node_whose_clock_is_behind_still_fails_a_timeline() {
    let bug = "def sent(it): it['timestamp'] -= 300\n\
               def got(it): return b'' if b'\"k\"' in it else it";
    let [timeline] = fails(bug, [TIMELINE]);
    assert_eq!(timeline["broken"], "MGP1-STO-006");
}

#[test]
fn an_invalid_sync_response_of_a_python_node_is_shown_and_holds_back_only_its_readers() {
    let bug = "def sent(it): it['type'] == 'SYNC' and it['data'].update(localData=[])";
    let cases = ["MGP1-SYN-002/plain-sync", "MGP1-SYN-002/only-requests", "MGP1-LIV-019/sigterm"];
    let [sync, reader, other] = fails_with(bug, "", "--profile core,membership", cases);
    assert!(sync["actual"].as_str().unwrap().contains(r#""localData":[]"#), "{sync}");
    assert_eq!(reader["verdict"], "skipped");
    assert_eq!(other["verdict"], "pass");
}

#[test]
fn the_limit_on_failures_cancels_the_running_cases_of_a_python_node() {
    let bug = "def sent(it): it['type'] == 'MEMBERSHIP' and crash()";
    let cases = ["MGP1-LIV-019/sigterm", "MGP1-SYN-001/default-interval"];
    let [failed, cancelled] =
        fails_with(bug, "", "--max-failures 1 --profile core,membership,anti-entropy", cases);
    assert_eq!(failed["verdict"], "fail");
    assert_eq!(cancelled["verdict"], "skipped");
}

/// The first node with a seed ignores the suite's PINGs, and panics on its seed's answer.
const PANICS_ON_FIRST_ANSWER: &str = "if '--seed' in sys.argv and once(): \
    got = lambda it: b'' if b'\"probe\"' in it else os._exit(101)";

#[test]
fn one_panic_of_a_python_node_after_its_first_datagram_fails_the_run() {
    let [timeline] = fails(PANICS_ON_FIRST_ANSWER, [TIMELINE]);
    assert_eq!(timeline["broken"], "MGP1-ERR-004");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn one_panic_of_a_python_node_right_after_it_probes_a_silent_seed_fails_the_run() {
    let bug = "if '--seed' in sys.argv and once(): \
               probes = []; got = lambda it: b''; \
               sent = lambda it: os._exit(1) if probes else probes.append(it)";
    let [case] = fails(bug, ["MGP1-LIV-020/before-joining"]);
    assert_eq!(case["broken"], "MGP1-ERR-004");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_python_node_that_exits_before_its_first_datagram_has_only_refused_a_timeline() {
    let arguments = format!("run --case {PING} --case {TIMELINE}");
    let report = report("'--seed' in sys.argv and os._exit(101)", "", &arguments, 3);
    assert_eq!(report["counts"]["skipped"], 1);
}

#[test]
fn a_crash_of_a_shared_python_node_in_the_last_cleanup_fails_the_run() {
    let arguments = format!("run --graceful-stop --case {PING}");
    let report = report("atexit.register(crash)", "", &arguments, 1);
    assert_eq!(report["profiles"][0]["violated"][0], "MGP1-ERR-004");

    let outcomes = report["outcomes"].as_array().unwrap();
    let failure = outcomes.iter().find(|outcome| outcome["verdict"] == "fail").unwrap();
    assert!(failure["note"].to_string().contains("another case may be the cause"), "{failure}");
}

#[test]
fn a_python_node_that_claims_membership_must_stop_cleanly_in_a_graceful_stop() {
    let bug = "atexit.register(os._exit, 1)";
    let options = "--graceful-stop --profile core,membership";
    let run = report(bug, "", &format!("run {options} --case {PING}"), 1);
    assert_eq!(run["profiles"][1]["violated"][0], "MGP1-LIV-020");

    let interop = report(bug, "", &format!("interop {options} --impl rust --scenario join"), 1);
    assert_eq!(interop["cells"][0]["findings"][0]["requirement"], "MGP1-LIV-020");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_run_is_incomplete_if_a_graceful_stop_has_to_kill_a_python_node() {
    let arguments = format!("run --graceful-stop --profile core,membership --case {PING}");
    let report = report("atexit.register(time.sleep, 3_600)", "", &arguments, 3);
    assert!(report["notRun"].to_string().contains("after SIGTERM"), "{report}");
}

/// Returns a bug that blocks one process for this many seconds, at the first datagram with `mark`.
fn blocks_once(mark: &str, seconds: u32) -> String {
    format!("def got(it): b'{mark}' in it and once() and time.sleep({seconds}); return it")
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn one_hang_of_a_python_node_fails_the_run_but_a_stall_or_a_backlog_does_not() {
    let arguments = format!("run --start-timeout 15 --case {PING}");
    let hung = report(&blocks_once("peer-", 3_600), "", &arguments, 1);
    assert_eq!(hung["profiles"][0]["violated"][0], "MGP1-ERR-004");

    report(&blocks_once("peer-", 6), "", &arguments, 0);

    // Within the start timeout, only the answers to the closed peers of the case arrive.
    let lags = r#"
import threading
lags, send_now = [], socket.socket.sendto
def sent(it): '"peer-' in json.dumps(it) and once() and lags.append(20)
def send_late(*all): threading.Timer(lags[0], send_now, all).start() if lags else send_now(*all)
socket.socket.sendto = send_late
"#;
    report(lags, "", &arguments, 0);
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_hang_of_a_python_node_ends_the_long_wait_of_a_case_but_a_backlog_does_not() {
    const STREAM: &str = "MGP1-ERR-004/stream-of-entries";
    let options = "--start-timeout 15";
    let [hung] = fails_with(&blocks_once("stream-5", 3_600), "", options, [STREAM]);
    assert!(hung["actual"].as_str().unwrap().starts_with("a hang"), "{hung}");
    assert_eq!(hung["attempts"], Value::Null, "a hang needs no retry");

    // Any PING after the stream has to wait for longer than the start timeout.
    let lags = r#"
delays = []
def sent(it):
    if '"stream-' in json.dumps(it) and once(): delays.extend([8] * 5)
    if it['type'] == 'PONG' and delays: time.sleep(delays.pop())
"#;
    report(lags, "", &format!("run {options} --case {STREAM}"), 0);
}

#[test]
fn an_adapter_does_not_hide_a_bug_in_the_socket_layer_of_a_python_node() {
    let forges_its_id = "def sent(it):\n  if it['type'] == 'MEMBERSHIP': it['senderId'] = 'other'";
    let adapter = python(&in_checkout("python-node/adapter.py"));
    let arguments = format!("run --adapter \"{adapter}\" --case MGP1-LIV-019/leave");

    let report = report(forges_its_id, "", &arguments, 1);
    let cases = report["outcomes"].as_array().unwrap();
    let failed = cases.iter().filter(|case| case["verdict"] == "fail");
    assert_eq!(Vec::from_iter(failed.map(|case| &case["case"])), [LEAVE]);
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn one_hang_of_a_python_node_fails_an_interop_scenario() {
    // A hang before the suite has its first answer would count as a failed start.
    let bug = "
first_pings, has_started = [], False
def sent(it):
    global has_started
    has_started |= it['type'] == 'PONG' and it['data']['pingId'] in first_pings
def got(it):
    if b'\"probe\"' in it: first_pings.append(json.loads(it)['data']['pingId'])
    if b'GOSSIP' in it and not has_started: return b''
    if b'GOSSIP' in it and once(): time.sleep(3600)
    return it
";
    let report = report(bug, "", "interop --start-timeout 15 --impl rust --scenario join", 1);
    assert_eq!(report["cells"][0]["findings"][0]["requirement"], "MGP1-ERR-004");
}

#[test]
fn a_python_node_may_change_its_metadata_once_its_first_answer_has_shown_the_given_metadata() {
    // The node sleeps so that its clock has passed the new `updated` before it reads another PING.
    let changes_after_first_answer = "
changed = []
def sent(it):
    if changed: it['updated'] = changed[0]
    if it['type'] != 'PONG': return
    if changed or hides_metadata: it['data']['metadata'] = {'changed': bool(changed)}
    if not changed: time.sleep(0.002); changed.append(it['timestamp'] + 1)";

    for (hides_metadata, status) in [("False", 0), ("True", 1)] {
        let node = format!("hides_metadata = {hides_metadata}{changes_after_first_answer}");
        let before = "flags='--metadata {metadata}'";
        let report = report(&node, before, "run --case MGP1-MSG-004/own-metadata", status);
        assert_eq!(report["counts"]["skipped"], 0);
    }
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn the_exit_of_a_python_node_after_it_leaves_counts_even_behind_a_wrapper() {
    let wrapper = "wrapper='sh wrapper.sh'";
    for (exit, requirement) in [
        ("crash", "MGP1-ERR-004"),
        ("os._exit, 101", "MGP1-ERR-004"),
        ("os._exit, 1", "MGP1-LIV-020"),
    ] {
        let [leave] = fails_with(&format!("atexit.register({exit})"), wrapper, "", [LEAVE]);
        assert_eq!(leave["broken"], requirement, "{exit}");
    }

    let arguments = format!("run --graceful-stop --case {PING} --case {LEAVE}");
    report("atexit.register(os._exit, 143)", wrapper, &arguments, 0);
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn one_invalid_message_or_crash_of_a_python_node_fails_an_interop_scenario() {
    let arguments = "interop --impl rust --scenario join --graceful-stop --bundle bundles";
    for (bug, requirement) in [
        ("def sent(it): it['type'] == 'GOSSIP' and once() and it.pop('senderId')", "MGP1-ENV-001"),
        (PANICS_ON_FIRST_ANSWER, "MGP1-ERR-004"),
        ("'--seed' in sys.argv and atexit.register(crash)", "MGP1-ERR-004"),
        ("once() and atexit.register(crash)", "MGP1-ERR-004"),
    ] {
        let report = report(bug, "", arguments, 1);
        assert_eq!(report["cells"][0]["findings"][0]["requirement"], requirement, "{bug}");
    }
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_python_node_is_not_blamed_for_an_attempt_in_which_the_suite_stalled() {
    // The first process ignores the case's peer, and pauses the suite, which is its parent.
    let bug = "import signal\n\
               paused = []\n\
               def pause(): os.kill(os.getppid(), signal.SIGSTOP); time.sleep(1); \
                   os.kill(os.getppid(), signal.SIGCONT); paused.append(1)\n\
               def ignore(): paused or pause(); return b''\n\
               if once(): got = lambda it: it if b'\"probe\"' in it else ignore()";
    let arguments = format!("run --case {PING}");
    let report = report(bug, "", &arguments, 0);
    assert_eq!(report["outcomes"][0]["attempts"][0]["result"], "void");
    assert_eq!(report["outcomes"][0]["retry"], Value::Null);
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_rerun_stops_a_python_node_gracefully_if_that_has_crashed_it() {
    let node = python("node.py");
    let first_run = format!(
        "\"$0\" run --graceful-stop --case {TIMELINE} -- {node} run \
         --id {{id}} --host {{host}} --port {{port}} --seed {{seed}} >&2"
    );
    let bug = "'--seed' in sys.argv and atexit.register(crash)";
    let [timeline] = fails_with(bug, &first_run, "--failed", [TIMELINE]);
    assert_eq!(timeline["broken"], "MGP1-ERR-004");
}
