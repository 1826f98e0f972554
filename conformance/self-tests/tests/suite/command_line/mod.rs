//! The suite as a CI job uses it: exit statuses, pipes, report files and odd environments.
#![cfg(unix)]

mod action;
mod destinations;

use std::ffi::OsStr;
use std::os::unix::fs::PermissionsExt;
#[cfg(target_os = "linux")]
use std::process::Stdio;
use std::process::{Command, Output};
use std::time::Duration;

use conformance_runner::cases::{self, Level, Needs};
use conformance_runner::implementation::command::CommandLine;
use conformance_runner::implementation::test_paths::{in_checkout, suite_binary};
use conformance_runner::implementation::{Implementation, NodeSettings, built_in};
use conformance_runner::run::{self, Conformance};
use conformance_runner::udp::{Nodes, Timeout, UdpHarness};
use serde_json::{Value, json};
use tempfile::{TempDir, tempdir};

use crate::python::{module_path, python};

const PING: &str = "MGP1-LIV-001/plain-ping";

// The suite's exit statuses.
const EXIT_OK: i32 = 0;
const EXIT_VIOLATION: i32 = 1;
const EXIT_USAGE: i32 = 2;
const EXIT_ERROR: i32 = 3;

/// The start of red text in a terminal.
const RED: &str = "\x1b[31m";

/// A node that answers the PINGs that wait for its start. `MODE` says what it does with other
/// PINGs:
/// - `answer`: it answers them.
/// - `talkative`: its answer proves a violation, so the case fails without a timeout or a retry.
/// - `crash`: it exits with status 9.
/// - `flaky`: its first process ignores them, and later processes answer them.
/// - `crash-once`: its first process crashes, and later processes answer them.
const SCRIPTED_NODE: &str = r#"
import json, os, socket, sys, time
name, port, mode = sys.argv[1], int(sys.argv[2]), os.environ["MODE"]
if mode in ("flaky", "crash-once"):
    mode = "answer" if os.path.exists("started") else {"flaky": "ignore", "crash-once": "crash"}[mode]
    open("started", "w").close()
updated = int(time.time() * 1000)
own = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
own.bind(("127.0.0.1", port))
while True:
    datagram, source = own.recvfrom(65536)
    ping = json.loads(datagram)
    data = dict(pingId=ping["data"]["pingId"], metadata={})
    if ping["senderId"] != "probe" and mode == "talkative":
        print("sending heartbeats to a stranger", file=sys.stderr, flush=True)
        data["heartbeats"] = {f"127.0.0.1:{port}": 1}
    elif ping["senderId"] != "probe" and mode != "answer":
        print("dropping a PING", file=sys.stderr, flush=True)
        if mode == "crash":
            os._exit(9)
        continue
    pong = dict(protocolVersion=1, type="PONG", senderId=name, address=f"127.0.0.1:{port}",
                timestamp=int(time.time() * 1000), updated=updated, data=data)
    own.sendto(json.dumps(pong, sort_keys=True, separators=(",", ":")).encode(), source)
"#;

/// A working directory for runs of the suite.
struct Job(TempDir);

impl Job {
    fn new() -> Self {
        let job = Self(tempdir().unwrap());
        job.script(
            "node",
            &format!("#!/bin/sh\nexec '{}' reference-node run \"$@\"\n", suite_binary()),
        );
        job.script("scripted.py", SCRIPTED_NODE);
        job
    }

    /// Writes an executable file.
    fn script(&self, name: &str, text: &str) {
        let file = self.0.path().join(name);
        std::fs::write(&file, text).unwrap();
        std::fs::set_permissions(file, std::fs::Permissions::from_mode(0o755)).unwrap();
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.0.path().join(name)).unwrap()
    }

    fn suite(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(suite_binary());
        command.args(arguments).current_dir(self.0.path());
        command.env("XDG_CACHE_HOME", self.0.path().join("cache"));
        command.env_remove("NO_COLOR").env_remove("CLICOLOR_FORCE");
        command
    }

    /// Runs only the test case [`PING`].
    fn ping(&self, arguments: &[&str]) -> Command {
        let mut command = self.suite(&["run", "--case", PING]);
        for case in cases::quick(1) {
            if case.level == Level::Basic && case.id != PING {
                command.args(["--skip", &case.id]);
            }
        }
        command.args(arguments);
        command
    }

    /// Runs [`PING`] on [`SCRIPTED_NODE`] in this mode.
    fn ping_scripted(&self, mode: &str, arguments: &[&str]) -> Command {
        let mut command = self.ping(arguments);
        command.args(["--wire", &scripted()]).env("MODE", mode);
        command
    }
}

/// The options that select the Rust node.
const NODE: [&str; 2] = ["--wire", "sh node --id {id} --port {port}"];

/// Returns the command of [`SCRIPTED_NODE`]. `env` gives it the same name with every interpreter.
fn scripted() -> String {
    format!("env {}", python("scripted.py {id} {port} {gossip_interval_ms}"))
}

/// The Python node. It accepts duplicate names in JSON while the file `buggy` exists.
const CARELESS_NODE: &str = r#"
import os, runpy, socket
class Careless(socket.socket):
    def recvfrom_into(self, buffer):
        datagram, source = self.recvfrom(len(buffer))
        datagram = datagram.replace(b'"type":"PING","type"', b'"type"')
        buffer[:len(datagram)] = datagram
        return len(datagram), source
if os.path.exists("buggy"):
    socket.socket = Careless
runpy.run_module("mumbai_gossip", run_name="__main__")
"#;

impl Job {
    fn with_careless_node() -> Self {
        let job = Self::new();
        job.script("careless.py", CARELESS_NODE);
        job.script("buggy", "");
        job
    }

    fn careless(&self, arguments: &[&str]) -> Command {
        let mut command = self.suite(&["run", "--skip", "*/plain-*"]);
        command
            .args(arguments)
            .args(["--wire", &python("careless.py run --id {id} --port {port}")]);
        command.env("PYTHONPATH", module_path());
        command
    }
}

/// Checks the exit status, and returns standard output followed by standard error.
#[track_caller]
fn expect(command: &mut Command, status: i32) -> String {
    let Output { status: found, stdout, stderr } = command.output().unwrap();
    let text = String::from_utf8_lossy_owned([stdout, stderr].concat());
    assert_eq!(found.code(), Some(status), "{text}");
    text
}

#[test]
fn a_run_in_which_nothing_ran_does_not_end_in_green() {
    let job = Job::new();
    let mut command = job.suite(&["--", "./missing", "{id}", "{port}"]);
    let text = expect(command.env("CLICOLOR_FORCE", "1"), EXIT_ERROR);

    let versions = concat!("mumbai-conformance ", env!("CARGO_PKG_VERSION"), ", specification 1.");
    assert!(text.contains(versions), "{text}");

    let totals = text.lines().find(|line| line.contains("0 passed")).unwrap();
    assert!(totals.starts_with(RED), "{totals}");
    assert!(totals.contains("not tested"), "{totals}");
}

#[cfg(target_os = "linux")]
#[test]
fn no_color_turns_off_the_colors_in_a_terminal() {
    let is_colored = |no_color: &str| {
        let line = format!("{no_color} '{}' run -- ./missing {{id}} {{port}}", suite_binary());
        let mut script = Command::new("script");
        script.args(["-qec", &line, "/dev/null"]).stdin(Stdio::null());
        script.env("TERM", "xterm").env_remove("NO_COLOR").env_remove("CLICOLOR_FORCE");
        expect(&mut script, EXIT_ERROR).contains(RED)
    };

    assert!(is_colored(""));
    assert!(!is_colored("NO_COLOR=1"));
}

#[cfg(target_os = "linux")]
#[test]
fn smoke_needs_one_row_for_each_step_and_wraps_in_a_narrow_terminal() {
    let job = Job::new();
    let widest = |text: &str| text.lines().map(|line| line.chars().count()).max().unwrap();

    let piped = expect(job.suite(&["smoke"]).args(NODE), EXIT_OK);
    assert!(widest(&piped) <= 100, "{piped}");

    let line = format!("stty cols 50 rows 30; '{}' smoke --wire '{}'", suite_binary(), NODE[1]);
    let mut script = Command::new("script");
    script.args(["-qec", &line, "/dev/null"]).stdin(Stdio::null()).current_dir(job.0.path());
    let narrow = expect(&mut script, EXIT_OK);
    assert!(widest(&piped) > 50, "{narrow}");
    assert!(widest(&narrow) <= 50, "{narrow}");
}

/// Writes a script that starts the Rust node, and notes its start and its orderly exit in files.
fn counting_node(job: &Job, status: u8) -> String {
    let node = format!("'{}' reference-node run \"$@\"", suite_binary());
    job.script(
        "counting",
        &format!("echo >>started; trap : TERM; {node}; echo >>exited; exit {status}"),
    );
    "sh counting --id {id} --port {port} --seed {seed} --gossip-interval-ms {gossip_interval_ms} \
     --suspect-timeout-ms {suspect_timeout_ms} --failure-timeout-ms {failure_timeout_ms}"
        .to_owned()
}

/// Returns how many nodes of [`counting_node`] have started, and how many of those were killed.
fn started_and_killed(job: &Job) -> (usize, usize) {
    let count = |name| std::fs::read(job.0.path().join(name)).unwrap_or_default().len();
    (count("started"), count("started") - count("exited"))
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn nodes_are_killed_unless_the_user_asks_for_a_graceful_stop() {
    for (option, is_killed) in [(None, true), (Some("--graceful-stop"), false)] {
        let job = Job::new();
        let text = expect(job.ping(&["--wire", &counting_node(&job, 0)]).args(option), EXIT_OK);
        let (started, killed) = started_and_killed(&job);
        assert!(started > 0, "{text}");
        assert!(!text.contains("warning:"), "{text}");
        assert_eq!(killed, if is_killed { started } else { 0 });
    }
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_graceful_stop_still_kills_the_node_whose_crash_a_scenario_needs() {
    let job = Job::new();
    let mut command = job.suite(&["interop", "--graceful-stop", "--scenario", "crash"]);
    expect(command.args(["--impl", "rust", "--wire", &counting_node(&job, 0)]), EXIT_OK);

    let (started, killed) = started_and_killed(&job);
    assert!(0 < killed, "{killed} of {started}");
    assert!(killed < started, "{killed} of {started}");
}

#[test]
fn without_membership_an_unclean_exit_in_a_graceful_stop_only_gets_a_warning() {
    let job = Job::new();
    let mut command = job.ping(&["--graceful-stop", "--profile", "core"]);
    let text = expect(command.args(["--wire", &counting_node(&job, 23)]), EXIT_OK);
    assert_eq!(text.matches("got SIGTERM and ended with exit status: 23").count(), 1, "{text}");
}

#[test]
fn interop_shows_the_reason_for_a_skipped_scenario_in_its_row() {
    let job = Job::new();
    let mut command = job.suite(&["interop", "--impl", "rust", "--scenario", "nat"]);
    let text =
        expect(command.args(["--wire", &format!("{} --seed {{seed}}", NODE[1])]), EXIT_ERROR);

    let row = text.lines().find(|line| line.starts_with("| nat ")).unwrap();
    assert!(row.ends_with("| needs networks, {advertise}"), "{text}");
    assert!(!text.contains("has no"), "{text}");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_closed_pipe_changes_neither_the_exit_status_nor_the_reports() {
    let job = Job::new();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);

    let commands =
        [job.ping(&["--json", "r.json", NODE[0], NODE[1]]), job.suite(&["completions", "bash"])];
    for mut command in commands {
        command.stdout(writer.try_clone().unwrap()).stderr(writer.try_clone().unwrap());
        expect(&mut command, EXIT_OK);
    }
    assert!(job.read("r.json").contains(PING));
}

#[test]
fn a_report_named_dash_is_alone_on_standard_output() {
    let job = Job::new();
    let output = job.ping(&["--json", "-"]).args(NODE).output().unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["profiles"][0]["verdict"], "partial");
    assert!(!job.0.path().join("-").exists());

    assert!(
        expect(job.ping(&["--json", "-", "--html", "-"]).args(NODE), EXIT_USAGE).contains("both")
    );
}

#[test]
fn every_report_repeats_a_warning_about_the_adapter() {
    let job = Job::new();
    let formats = ["json", "junit", "html", "markdown"];

    let mut run = job.ping(&["--adapter", "./missing", NODE[0], NODE[1]]);
    run.args(formats.iter().flat_map(|format| [format!("--{format}"), format.to_string()]));
    run.output().unwrap();

    for format in formats {
        assert!(job.read(format).contains("the adapter does not work"), "{format}");
    }
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_failing_python_node_gets_the_matrix_and_its_legend_unless_the_user_names_cases() {
    let job = Job::new();
    let named = expect(&mut job.ping_scripted("talkative", &[]), EXIT_VIOLATION);
    let all = expect(
        job.suite(&["run"]).args(["--wire", &scripted()]).env("MODE", "talkative"),
        EXIT_VIOLATION,
    );

    assert!(named.contains("1 failed"), "{named}");
    assert!(named.contains("core          failed"), "{named}");
    for part in ["| implementation", "Cells:", "Groups:"] {
        assert!(all.contains(part), "{part}:\n{all}\n{named}");
        assert!(!named.contains(part), "{part}:\n{all}\n{named}");
    }
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_pattern_of_a_profile_that_is_not_claimed_has_no_skips_and_leaves_the_run_incomplete() {
    let job = Job::new();
    let text = expect(job.ping(&["--case", "MGP1-LEG-*"]).args(NODE), EXIT_ERROR);
    assert!(text.contains(" 0 skipped"), "{text}");
    assert!(text.contains("add legacy to --profile"), "{text}");
}

#[test]
fn only_a_pattern_that_matches_no_whole_id_selects_by_substring() {
    let job = Job::new();
    let list = |pattern: &str, status| expect(&mut job.suite(&["list", "--case", pattern]), status);

    let part = list("LIV-001/plain", 0);
    assert!(part.contains("MGP1-LIV-001/plain-ping"), "{part}");
    assert!(part.contains("selects by substring"), "{part}");
    assert!(list("archive", 0).contains("MGP1-ARC-003/"));
    assert!(!list("MGP1-LIV-001", 0).contains("selects by substring"));

    for unknown in ["no-such-case", ""] {
        assert!(list(unknown, 2).contains("matches no case"));
    }
}

#[test]
fn an_unusable_temporary_directory_is_named_without_a_panic() {
    let job = Job::new();
    let wire = "sh node --id {id} --port {port} --key-file {key_file}";
    let mut command = job.ping(&["--sealed", "--profile", "core,sealed", "--wire", wire]);
    let text = expect(command.env("TMPDIR", job.0.path().join("missing")), EXIT_ERROR);
    assert!(text.contains("set TMPDIR"), "{text}");
    assert!(!text.contains("panicked"), "{text}");
}

// The file systems of macOS refuse such a name.
#[cfg(target_os = "linux")]
#[test]
fn a_file_name_need_not_be_utf_8() {
    use std::os::unix::ffi::OsStrExt;
    let job = Job::new();
    let mut command = job.suite(&["run", "--wire", "./missing {id} {port}", "--json"]);
    expect(command.arg(OsStr::from_bytes(b"r\xff.json")), EXIT_ERROR);
}

#[test]
fn a_script_with_windows_line_endings_is_named_as_the_cause() {
    let job = Job::new();
    job.script("crlf", "#!/usr/bin/env sh\r\nexec sleep 1\r\n");
    for command in [
        ["--wire", "./crlf {id} {port}"],
        ["--wire", "sh crlf {id} {port}"],
        ["--adapter", "./crlf"],
    ] {
        assert!(
            expect(job.suite(&["smoke"]).args(command), EXIT_ERROR).contains("CRLF"),
            "{command:?}"
        );
    }
}

#[test]
fn smoke_names_an_empty_input_and_a_byte_order_mark() {
    let job = Job::new();
    job.script("marked", "#!/bin/sh\nread line; printf '\\357\\273\\277{}\\n'; read line\n");
    for (command, cause) in [
        (["--wire", "sh -c cat {id} {port}"], "standard input is empty"),
        (["--adapter", "./marked"], "column 1, which is a byte-order mark"),
    ] {
        let text = expect(job.suite(&["smoke"]).args(command), EXIT_ERROR);
        assert!(text.contains(cause), "{text}");
    }
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn smoke_shows_the_exit_and_the_log_of_a_python_node_that_crashes_after_its_first_answer() {
    let job = Job::new();
    let text =
        expect(job.suite(&["smoke", "--wire", &scripted()]).env("MODE", "crash"), EXIT_ERROR);
    for part in ["FAIL it keeps running", "status: 9", "dropping a PING"] {
        assert!(text.contains(part), "{text}");
    }
}

#[test]
fn the_suite_selects_no_garbage_collector_for_a_node() {
    let job = Job::new();
    let mut command =
        job.suite(&["smoke", "--wire", "sh -c 'echo options: $JAVA_TOOL_OPTIONS' {id} {port}"]);
    let text = expect(command.env_remove("JAVA_TOOL_OPTIONS"), EXIT_ERROR);
    assert!(text.contains("options: -XX"), "{text}");
    assert!(!text.contains("GC"), "{text}");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_node_behind_a_script_without_exec_can_be_paused() {
    let job = Job::new();
    job.script("wrapper", &job.read("node").replace("exec ", "").replace("\"$@\"", "\"$@\"; :"));

    let mut command = job.suite(&["run", "--case", "MGP1-LIV-013/paused-process"]);
    command.args(["--skip", "*/plain-*"]);
    command.args(["--", "sh", "wrapper", "--id", "{id}", "--port", "{port}"]);
    for name in ["gossip_interval", "suspect_timeout", "failure_timeout", "verify_timeout"] {
        command.args([format!("--{}-ms", name.replace('_', "-")), format!("{{{name}_ms}}")]);
    }
    assert!(expect(&mut command, EXIT_OK).contains("1 passed"));
}

#[test]
fn explain_accepts_the_case_id_of_a_failure() {
    let job = Job::new();
    let text = expect(&mut job.suite(&["explain", "MGP1-JSN-004/datagrams", "--no-run"]), EXIT_OK);
    assert!(text.starts_with("MGP1-JSN-004 (core)"), "{text}");
    assert!(text.contains("since version 1.0"), "{text}");
    assert_eq!(text.matches("detects a node that").count(), 1, "{text}");
}

#[test]
fn completions_name_the_commands_and_options() {
    let text = expect(&mut Job::new().suite(&["completions", "zsh"]), EXIT_OK);
    assert!(text.contains("observe"));
    assert!(text.contains("--write-known-failures"));
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_failure_of_a_python_node_has_its_log_and_replays_from_the_bundle_directory() {
    let job = Job::new();

    let reports = ["--json", "json", "--junit", "junit", "--html", "html", "--markdown", "md"];
    let arguments = [&reports[..], &["--bundle", "b"]].concat();
    let terminal = expect(&mut job.ping_scripted("talkative", &arguments), EXIT_VIOLATION);

    let files = ["json", "junit", "html", "md", "b/env/MGP1-LIV-001.plain-ping/node.log"];
    for text in files.map(|file| job.read(file)).into_iter().chain([terminal]) {
        assert!(text.contains("sending heartbeats to a stranger"), "{text}");
    }

    let replayed = expect(job.suite(&["replay", "b"]).env("MODE", "talkative"), EXIT_VIOLATION);
    assert!(replayed.contains("the same verdict as in the bundle"), "{replayed}");

    // A run that passes removes the bundle.
    expect(&mut job.ping_scripted("answer", &["--bundle", "b"]), EXIT_OK);
    assert!(expect(&mut job.suite(&["replay", "b"]), EXIT_USAGE).contains("has no bundle"));
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_failure_through_a_python_adapter_has_what_the_adapter_logged() {
    const NOISY: &str = r#"
import json, subprocess, sys, time
adapter = subprocess.Popen([sys.executable, sys.argv[1]], text=True,
                           stdin=subprocess.PIPE, stdout=subprocess.PIPE)
for line in sys.stdin:
    request = json.loads(line)
    if request["op"] == "create":
        print("out of nodes", file=sys.stderr, flush=True)
        time.sleep(1)
        response = json.dumps({"id": request["id"], "error": {"code": "internal", "message": "no"}})
    else:
        print(line, end="", file=adapter.stdin, flush=True)
        response = adapter.stdout.readline().strip()
    print(response, flush=True)
"#;

    let job = Job::new();
    job.script("noisy.py", NOISY);
    let adapter = in_checkout("python-node/adapter.py");
    let case = cases::quick(1).into_iter().find(|case| case.needs == Needs::Core).unwrap();

    let mut command = job.suite(&["run", "--case", &case.id, "--adapter"]);
    let text = expect(command.arg(python(&format!("noisy.py '{adapter}'"))), EXIT_ERROR);
    assert!(text.contains("node log  out of nodes"), "{text}");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_known_failure_of_a_python_node_does_not_hide_a_new_crash() {
    let job = Job::new();

    let record = ["--write-known-failures", "n.toml"];
    expect(&mut job.ping_scripted("talkative", &record), EXIT_VIOLATION);
    expect(job.ping(&["--impl", "n.toml"]).env("MODE", "talkative"), EXIT_OK);

    let text =
        expect(job.ping(&["--impl", "n.toml"]).args(record).env("MODE", "crash"), EXIT_VIOLATION);
    assert!(text.contains("exit status: 9"), "{text}");
    assert!(text.contains("does not cover a crash"), "{text}");

    expect(job.ping(&["--impl", "n.toml"]).env("MODE", "crash"), EXIT_OK);
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_python_node_that_passes_after_a_retry_is_marked_and_keeps_its_first_attempt() {
    let job = Job::new();
    let reports = ["--json", "r.json", "--junit", "junit", "--html", "html", "--bundle", "b"];
    let text = expect(&mut job.ping_scripted("flaky", &reports), EXIT_OK);
    let notice = format!("passed after a retry: env {PING}. The first attempt expected ");
    assert!(text.contains(&notice), "{text}");

    let report: Value = serde_json::from_str(&job.read("r.json")).unwrap();
    assert!(report["outcomes"][0]["retry"]["slowdown"].as_u64() > Some(1));
    assert_eq!(report["outcomes"][0]["firstAttempt"]["verdict"], "fail");

    let bundled_log = "b/env/MGP1-LIV-001.plain-ping/first-attempt/node.log";
    for file in ["r.json", "junit", "html", bundled_log] {
        assert!(job.read(file).contains("dropping a PING"), "{file}");
    }
}

#[test]
fn a_python_node_that_crashes_once_fails_although_it_survives_the_retry() {
    let text = expect(&mut Job::new().ping_scripted("crash-once", &[]), EXIT_VIOLATION);
    for part in ["MGP1-ERR-004", "exit status: 9", "node log  dropping a PING"] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[test]
fn a_peer_stops_waiting_when_its_python_node_has_crashed() {
    let job = Job::new();
    let script = job.0.path().join("scripted.py");
    let line =
        format!("env MODE=crash {}", python(&format!("'{}' {{id}} {{port}}", script.display())));
    let mut implementation = Implementation::named("crashing");
    implementation.wire_command = Some(CommandLine::parse(&line).unwrap());

    let nodes = Nodes::with_slowdown(implementation.launcher().unwrap().into(), 1);
    let harness = UdpHarness::new("", &nodes);
    let peer = harness.silent_peer("peer", harness.shared_node().unwrap().address).unwrap();

    peer.send_probe("PING", json!({}));
    let limit = Duration::from_secs(120);
    let timeout = Timeout::after(limit);
    assert!(peer.wait_within(0, limit, |_| true).is_none());
    assert!(!timeout.is_over());
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_python_adapter_that_only_decodes_cannot_claim_membership() {
    const DECODER: &str = r#"
import json, subprocess, sys
adapter = subprocess.Popen([sys.executable, sys.argv[1]], text=True,
                           stdin=subprocess.PIPE, stdout=subprocess.PIPE)
for line in sys.stdin:
    print(line, end="", file=adapter.stdin, flush=True)
    response = json.loads(adapter.stdout.readline())
    if "capabilities" in response.get("ok", {}):
        response["ok"].update(profiles=["core", "membership"], capabilities=["decode"])
    print(json.dumps(response), flush=True)
"#;

    let job = Job::new();
    job.script("decoder.py", DECODER);
    let adapter = in_checkout("python-node/adapter.py");
    let adapter = python(&format!("decoder.py '{adapter}'"));

    for claim in [&[][..], &["--profile", "core,membership"]] {
        let text = expect(job.suite(&["run", "--adapter", &adapter]).args(claim), EXIT_ERROR);
        let is_untested = |line: &str| line.contains("not tested") && line.contains("membership");
        assert!(text.lines().any(is_untested), "{text}");
    }
}

#[test]
fn a_python_adapter_may_read_its_requests_in_any_encoding_that_includes_ascii() {
    const IN_CP1252: &str = r#"
import json, sys
sys.path.insert(0, sys.argv[1])
from adapter import Adapter
adapter = Adapter()
sys.stdin.reconfigure(encoding="cp1252", errors="replace")
for line in sys.stdin:
    print(json.dumps(adapter.respond(json.loads(line))), flush=True)
"#;

    let job = Job::new();
    job.script("cp1252.py", IN_CP1252);
    let adapter = &python(&format!("cp1252.py '{}'", in_checkout("python-node")));
    expect(
        &mut job.suite(&["run", "--case", "MGP1-JSN-014/encode-*", "--adapter", adapter]),
        EXIT_OK,
    );
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_python_node_that_cannot_answer_a_ping_is_reported_before_the_adapter_cases_begin() {
    let job = Job::new();
    let adapter = &python(&format!("'{}'", in_checkout("python-node/adapter.py")));

    let missing = ["--wire", "./missing {id} {port}"];
    let failing = ["--wire", &scripted()];
    for (node, problem, status) in
        [(failing, "FAIL ", EXIT_VIOLATION), (missing, "NOT RUN ", EXIT_ERROR)]
    {
        let mut command = job.ping(&["--case", "MGP1-FRM-004/*", "--adapter", adapter]);
        let output = command.args(node).env("MODE", "talkative").output().unwrap();

        let progress = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(status), "{progress}");
        let (before, _) = progress.split_once(", stdio: ").unwrap();
        assert!(before.contains(problem), "{progress}");
    }
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_broken_adapter_does_not_fail_a_run_that_selects_only_cases_over_udp() {
    let job = Job::new();
    let text = expect(job.ping(&["--adapter", "./missing"]).args(NODE), EXIT_OK);
    assert!(text.contains("hint: sh: the adapter does not work"), "{text}");
}

#[test]
fn search_mixes_the_nodes_of_a_python_adapter_with_reference_nodes() {
    let job = Job::new();
    let adapter = python(&format!("'{}'", in_checkout("python-node/adapter.py")));
    let search =
        |mix| job.suite(&["search", "--schedules", "1", "--adapter", &adapter, "--mix", mix]);
    assert!(expect(&mut search("rust,adapter"), EXIT_OK).contains("1 schedules (rust, adapter)"));
    assert!(expect(&mut search("rust"), EXIT_USAGE).contains("--mix rust,adapter"));
}

#[test]
fn a_run_is_incomplete_if_a_running_node_claims_a_profile_that_only_a_command_could_show() {
    let rust = built_in().into_iter().find(|it| it.name == "rust").unwrap();
    let settings = NodeSettings { gossip_interval_ms: 1_000, ..NodeSettings::default() };
    let node = rust.launcher().unwrap().launch(&settings).unwrap();

    let implementation = Implementation {
        target: Some(node.address()),
        profiles: vec!["core".to_owned(), "legacy".to_owned()],
        has_given_profiles: true,
        ..Implementation::named("running")
    };

    let suite = cases::quick(1);
    let ping = Vec::from_iter(suite.iter().filter(|case| case.id == PING));
    let mut results = run::run(&[implementation], &ping, 1, &crate::Quiet);
    results.profiles = run::assess(&results, &suite, |_| true);

    assert_eq!(results.profiles[1].verdict, Conformance::NotTested);
    assert_eq!(results.exit_status(), 3);
}

#[test]
fn a_python_node_that_answers_an_invalid_datagram_violates_the_rule_of_that_datagram() {
    let job = Job::with_careless_node();
    let text = expect(&mut job.careless(&["--case", "MGP1-ERR-004/next-datagram"]), EXIT_VIOLATION);
    assert!(text.contains("rule      MGP1-JSN-004 "), "{text}");
    assert!(text.contains(r#""type":"PING","type":"GOSSIP""#), "{text}");
}

#[test]
fn the_first_failure_of_a_python_node_is_described_in_the_progress_and_once_in_each_stream() {
    let job = Job::new();
    let descriptions = |text: &[u8]| String::from_utf8_lossy(text).matches("\n  rule  ").count();
    let mut command = job.ping_scripted("talkative", &[]);

    let apart = command.output().unwrap();
    assert_eq!(descriptions(&apart.stderr), 1);
    assert_eq!(descriptions(&apart.stdout), 1);

    // Both streams go to one file.
    let log = std::fs::File::create(job.0.path().join("log")).unwrap();
    expect(command.stdout(log.try_clone().unwrap()).stderr(log), EXIT_VIOLATION);
    assert_eq!(descriptions(job.read("log").as_bytes()), 1);
}

#[test]
fn the_vector_that_a_python_node_failed_is_rerun_with_its_seed_until_it_passes() {
    let job = Job::with_careless_node();
    let vectors = ["--case", "MGP1-JSN-004/top-level", "--case", "MGP1-FRM-011/then-nul"];
    let first = expect(job.careless(&vectors).args(["--seed", "7"]), EXIT_VIOLATION);
    assert!(first.contains("1 passed, 1 failed"), "{first}");
    assert!(first.contains(" run --failed "), "{first}");

    std::fs::remove_file(job.0.path().join("buggy")).unwrap();
    let rerun = expect(&mut job.careless(&["--failed"]), EXIT_OK);
    for part in ["\n1 passed, 0 failed", "seed 7", "core          partial"] {
        assert!(rerun.contains(part), "{part}: {rerun}");
    }

    let last = expect(job.careless(&vectors).arg("--failed"), EXIT_OK);
    assert!(last.contains("no failure is recorded"), "{last}");
    assert!(last.contains("\n2 passed"), "{last}");
}

#[test]
fn a_rerun_of_a_python_node_that_skips_its_failure_is_incomplete_even_if_another_node_passes() {
    const VECTOR: &str = "MGP1-JSN-004/top-level";
    const NEEDS_CLUSTER: &str = "MGP1-ENV-004/clusters";
    let job = Job::with_careless_node();
    expect(&mut job.careless(&["--case", VECTOR]), EXIT_VIOLATION);
    std::fs::remove_file(job.0.path().join("buggy")).unwrap();

    let mut files = std::fs::read_dir(job.0.path().join("cache/mumbai-conformance")).unwrap();
    let file = files.next().unwrap().unwrap().path();
    let mut record: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    let failures = record["failures"].as_object_mut().unwrap();
    let failure = failures.values().next().unwrap().clone();
    failures.insert(NEEDS_CLUSTER.to_owned(), failure);
    std::fs::write(file, record.to_string()).unwrap();

    let with_cluster = ["--wire", "sh node --id {id} --port {port} --cluster {cluster}"];
    let rerun = expect(job.careless(&["--failed"]).args(with_cluster), EXIT_ERROR);
    assert!(rerun.contains(&format!("failure {NEEDS_CLUSTER} gave no result")), "{rerun}");
    assert!(rerun.contains("\n3 passed, "), "{rerun}");

    // The record remains, and also counts if another random seed makes all selected cases run.
    let pattern = ["--case", "MGP1-ENV-004/*s"];
    expect(job.careless(&["--failed", "--seed", "2"]).args(pattern), EXIT_ERROR);
}

#[test]
fn an_unwritable_cache_only_removes_the_offer_to_rerun_a_python_node() {
    let job = Job::new();
    // A file is in the place of the cache's directory.
    job.script("cache", "");

    let text = expect(&mut job.ping_scripted("talkative", &[]), EXIT_VIOLATION);
    assert!(!text.contains("--failed"));
}

#[test]
fn a_replay_of_python_nodes_ends_with_what_still_fails_and_the_totals_of_all_bundles() {
    let job = Job::new();
    job.script("broken", "#!/bin/sh\nMODE=talkative exec \"$@\"\n");
    let broken = format!("./broken {}", scripted());
    let mut run = job.ping(&["--bundle", "b", "--wire", &broken]);
    expect(run.args(["--wire", &scripted()]).env("MODE", "talkative"), EXIT_VIOLATION);

    // The scripted node cannot pass the other basic cases, which the bundles would run too.
    for (name, wire) in [("broken", &broken), ("env", &scripted())] {
        let file = format!("b/{name}/MGP1-LIV-001.plain-ping/bundle.json");
        let mut bundle: Value = serde_json::from_str(&job.read(&file)).unwrap();
        bundle["arguments"] = job.ping(&["--wire", wire]).get_args().map(OsStr::to_str).collect();
        job.script(&file, &bundle.to_string());
    }

    let text = expect(job.suite(&["replay", "b"]).env("MODE", "answer"), EXIT_VIOLATION);
    let end = "the same verdict as in the bundle: fail of MGP1-DIS-002\n1 passed, 1 failed, ";
    assert!(text.contains(end), "{text}");
    assert_eq!(text.matches(" passed, ").count(), 1, "{text}");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_hung_start_shows_its_output_and_lets_other_nodes_start() {
    // The first start with an entry hangs until the second one has run, and the notice is printed.
    const HANGING: &str = r#"#!/bin/sh
case "$*" in *--set*|*--register*)
    if mkdir first 2>/dev/null; then
        echo 'invalid entry' >&2
        until [ -e second ] && grep -q 'invalid entry' progress; do sleep 1; done
        echo yes >resumed
    fi
    touch second
esac
exec ./node "$@"
"#;

    let job = Job::new();
    job.script("hanging", HANGING);
    let mut command = job.suite(&["run", "--case", "MGP1-STO-005/too-deep"]);
    command.args(["--case", "MGP1-STO-005/too-large", "--wire"]);
    command.arg("./hanging --id {id} --port {port} --set {set} --register {register}");
    command.stderr(std::fs::File::create(job.0.path().join("progress")).unwrap());

    expect(&mut command, EXIT_OK);
    assert_eq!(job.read("resumed"), "yes\n");
}
