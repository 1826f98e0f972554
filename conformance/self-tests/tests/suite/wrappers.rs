//! A node may run behind a wrapper script or a container client. The suite stops such a node, and
//! does not blame it for the signals that never reach it. These tests imitate a client, and
//! `tests/containers` runs real ones.
#![cfg(unix)]

use std::process::{Command, Stdio};
use std::time::Duration;

use conformance_runner::implementation::command::{CommandLine, quote, template};
use conformance_runner::implementation::node::process::ProcessLauncher;
use conformance_runner::implementation::test_paths::suite_binary;
use conformance_runner::implementation::{Launcher, NodeSettings, SetupClock, Shutdown};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use crate::limits::{has_exited, wait_for};
use crate::python::python;

// The suite's exit statuses.
const EXIT_OK: i32 = 0;
const EXIT_INCOMPLETE: i32 = 3;

const SILENT_NODE: &str = "client.py sh -c 'exec sleep 100' {id} {port}";
const FLAGS: &str = "--id {id} --port {port} --seed {seed} --set {set} --register {register} \
    --gossip-interval-ms {gossip_interval_ms} --suspect-timeout-ms {suspect_timeout_ms} \
    --failure-timeout-ms {failure_timeout_ms} --verify-timeout-ms {verify_timeout_ms}";

/// Stands in for `docker run`: the node is outside the process group, and gets only SIGTERM.
const CLIENT: &str = r#"
import signal, subprocess, sys
early = []
signal.signal(signal.SIGTERM, lambda *_: early.append(True))
node = subprocess.Popen(sys.argv[1:], start_new_session=True)
with open("nodes", "a") as file:
    print(node.pid, file=file)
signal.signal(signal.SIGTERM, lambda *_: node.terminate())
if early:
    node.terminate()
sys.exit(node.wait())
"#;

/// Relays as Podman does: through a child process, and only until one of those children fails. The
/// first argument is the time that a relay takes, in seconds.
const SLOW_CLIENT: &str = r#"
import os, select, signal, subprocess, sys
signals, wake = os.pipe()
os.set_blocking(wake, False)
signal.set_wakeup_fd(wake)
for number in signal.SIGTERM, signal.SIGCONT:
    signal.signal(number, lambda *_: None)
node = subprocess.Popen(sys.argv[2:], start_new_session=True)
with open("nodes", "a") as file:
    print(node.pid, file=file)
is_relaying = True
while node.poll() is None:
    if select.select([signals], [], [], 0.02)[0]:
        relay = f"sleep {sys.argv[1]}; kill -{os.read(signals, 1)[0]} {node.pid}"
        is_relaying = is_relaying and subprocess.call(["sh", "-c", relay]) == 0
sys.exit(node.returncode)
"#;

/// Holds the port in its argument, but neither answers nor exits on SIGTERM.
const HUNG_NODE: &str = r#"
import signal, socket, sys, time
signal.signal(signal.SIGTERM, signal.SIG_IGN)
udp = socket.socket(type=socket.SOCK_DGRAM)
udp.bind(("127.0.0.1", int(sys.argv[2])))
time.sleep(100)
"#;

/// A directory with the scripts above, and with `wrapper.sh`, which does not pass signals on.
struct Project(TempDir);

impl Project {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let project = Self(directory);
        project.write("client.py", CLIENT);
        project.write("slow_client.py", SLOW_CLIENT);
        project.write("hung_node.py", HUNG_NODE);
        project.write("wrapper.sh", "\"$@\"; exit");
        project
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.0.path().join(name), text).unwrap();
    }

    fn has_file(&self, name: &str) -> bool {
        self.0.path().join(name).exists()
    }

    /// Returns a launcher for the Rust node behind `wrapper`.
    fn launcher(&self, wrapper: &str) -> ProcessLauncher {
        let node = format!("{wrapper} {} reference-node run {FLAGS}", quote(&suite_binary()));
        let command = CommandLine::parse(&node).unwrap().in_directory(self.0.path().to_owned());
        ProcessLauncher::new(command, Duration::from_secs(45), SetupClock::default()).unwrap()
    }

    /// Runs the suite, and returns its standard error.
    fn warnings(&self, arguments: &str) -> String {
        String::from_utf8(self.suite(arguments).output().unwrap().stderr).unwrap()
    }

    fn suite(&self, arguments: &str) -> Command {
        let mut command = Command::new(suite_binary());
        command.args(template::split(arguments).unwrap()).current_dir(&self.0);
        command
    }

    /// Runs the suite on the Rust node behind `wrapper`, requires an exit status, and returns the
    /// JSON report.
    fn report(&self, options: &str, wrapper: &str, status: i32) -> Value {
        let node = format!("{wrapper} {} reference-node run {FLAGS}", quote(&suite_binary()));
        let output = self.suite(&format!("{options} --json - -- {node}")).output().unwrap();
        assert_eq!(
            output.status.code(),
            Some(status),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Returns the process ids of the nodes that `client.py` has started.
    fn nodes(&self) -> Vec<String> {
        let text = std::fs::read_to_string(self.0.path().join("nodes")).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    fn assert_no_node_is_left(&self) {
        assert!(!self.nodes().is_empty());
        wait_for(|| self.nodes().iter().all(|node| has_exited(node)).then_some(()));
    }

    /// Kills the processes that the suite could not reach, and returns their number.
    fn kill_survivors(&self) -> usize {
        let survivors = Vec::from_iter(self.nodes().into_iter().filter(|node| !has_exited(node)));
        for node in &survivors {
            kill_process(Pid::from_raw(node.parse().unwrap()).unwrap(), Signal::KILL).unwrap();
        }
        survivors.len()
    }
}

#[track_caller]
fn assert_skipped(outcome: &Value, reason: &str) {
    assert!(outcome["reason"].as_str().is_some_and(|it| it.contains(reason)), "{outcome}");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_run_stops_the_nodes_behind_a_python_client_even_if_a_shell_starts_the_client() {
    let project = Project::new();
    let wrapper = format!("sh wrapper.sh {}", python("client.py"));
    project.report("run --case */plain-ping", &wrapper, EXIT_OK);
    project.assert_no_node_is_left();
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_suite_that_is_interrupted_or_killed_stops_the_node_behind_a_python_client() {
    for signal in [Signal::INT, Signal::KILL] {
        let project = Project::new();
        let mut suite = project.suite(&format!("run -- {}", python(SILENT_NODE)));
        let mut suite = suite.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        wait_for(|| project.nodes().pop());

        kill_process(Pid::from_child(&suite), signal).unwrap();
        suite.wait().unwrap();
        project.assert_no_node_is_left();
    }
}

#[test]
fn a_suite_that_is_interrupted_while_a_python_client_starts_names_that_client() {
    let project = Project::new();
    let mut suite = project.suite(&format!("run -- {}", python(SILENT_NODE)));
    let suite = suite.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    wait_for(|| project.nodes().pop());

    kill_process(Pid::from_child(&suite), Signal::INT).unwrap();

    let warnings = String::from_utf8(suite.wait_with_output().unwrap().stderr).unwrap();
    let warning = warnings.lines().find(|line| line.contains("interrupted the start"));
    assert!(warning.is_some_and(|line| line.contains("client.py")), "{warnings}");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_node_that_never_answers_is_stopped_behind_a_python_client() {
    let project = Project::new();
    let arguments = &format!("run --start-timeout 5 -- {}", python(SILENT_NODE));
    assert_eq!(project.suite(arguments).output().unwrap().status.code(), Some(3));
    project.assert_no_node_is_left();
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn interop_restarts_a_node_behind_a_python_client_and_skips_the_scenario_that_kills_it() {
    let project = Project::new();
    let options = "interop --impl rust --scenario join --scenario crash --bundle bundles";
    let report = project.report(options, &python("client.py"), EXIT_INCOMPLETE);
    assert_eq!(report["cells"][0]["status"], "pass");
    assert_skipped(&report["cells"][1], "SIGKILL does not reach the node");
    project.assert_no_node_is_left();
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn interop_kills_a_node_behind_a_script_and_skips_the_scenario_that_needs_sigterm() {
    let options = "interop --impl rust --scenario crash --scenario leave --bundle bundles";
    let report = Project::new().report(options, "sh wrapper.sh", EXIT_INCOMPLETE);
    assert_eq!(report["cells"][0]["status"], "pass");
    assert_skipped(&report["cells"][1], "do not pass signals on");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_node_behind_a_script_is_not_blamed_for_staying_after_sigterm() {
    let options = "run --profile core,membership,anti-entropy,recovery --case */plain-ping \
                   --case MGP1-REC-002/unanswered";
    let report = Project::new().report(options, "sh wrapper.sh", EXIT_INCOMPLETE);
    assert_skipped(&report["outcomes"][1], "do not pass signals on");
}

#[test]
fn an_ordinary_node_is_killed_without_a_grace_period_and_has_not_crashed() {
    let project = Project::new();
    project.write("watcher.sh", "trap ': >got-sigterm' TERM; \"$@\" & wait");
    let launcher = project.launcher("sh watcher.sh");

    let mut node = launcher.launch(&NodeSettings::default()).unwrap();
    node.shut_down();
    assert!(!project.has_file("got-sigterm"));
    assert!(node.exit().unwrap().to_string().contains("SIGKILL"));
    assert_eq!(launcher.crashes(), []);
}

#[test]
fn a_graceful_stop_reaches_a_node_whose_script_waits_for_it_before_handling_sigterm() {
    let project = Project::new();
    project.write("patient.sh", "trap : TERM; \"$@\" && : >has-left");
    let launcher = project.launcher("sh patient.sh").with_shutdown(Shutdown::Graceful);
    drop(launcher.launch(&NodeSettings::default()).unwrap());
    assert!(project.has_file("has-left"));
}

#[test]
fn during_cleanup_only_a_fault_behind_a_python_client_is_a_crash() {
    for (status, crashes) in [(0, 0), (1, 0), (143, 0), (139, 1)] {
        let project = Project::new();
        let client =
            CLIENT.replace("sys.exit(node.wait())", &format!("node.wait(); exit({status})"));
        project.write("client.py", &client);

        let launcher = project.launcher(&python("client.py"));
        drop(launcher.launch(&NodeSettings::default()).unwrap());
        assert_eq!(launcher.crashes().len(), crashes, "status {status}");
        assert_eq!(project.kill_survivors(), 0);
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_python_client_that_relays_like_podman_stops_its_node_after_an_attempt_to_pause_it() {
    for wrapper in ["", "sh wrapper.sh"] {
        let project = Project::new();
        let launcher = project.launcher(&format!("{wrapper} {}", python("slow_client.py 0.2")));
        let mut node = launcher.launch(&NodeSettings::default()).unwrap();

        assert!(!node.pause());
        drop(node);
        assert_eq!(project.kill_survivors(), 0, "{wrapper}");
    }
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_python_client_that_begins_to_relay_after_its_node_has_answered_is_not_signaled_before() {
    const LATE_CLIENT: &str = r#"
import signal, subprocess, sys, time
time.sleep(6)
node = subprocess.Popen(sys.argv[1:], start_new_session=True)
with open("nodes", "a") as file:
    print(node.pid, file=file)
time.sleep(1)
signal.signal(signal.SIGTERM, lambda *_: node.terminate())
sys.exit(node.wait())
"#;
    let project = Project::new();
    project.write("client.py", LATE_CLIENT);
    drop(project.launcher(&python("client.py")).launch(&NodeSettings::default()).unwrap());
    assert_eq!(project.kill_survivors(), 0);
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_suite_that_is_interrupted_or_killed_waits_for_a_slow_python_client() {
    for signal in [Signal::INT, Signal::KILL] {
        let project = Project::new();
        let node =
            format!("{} {} reference-node run", python("slow_client.py 3"), quote(&suite_binary()));
        let mut suite = project.suite(&format!("run --jobs 4 -- {node} {FLAGS}"));
        let mut suite = suite.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        wait_for(|| (project.nodes().len() >= 3).then_some(()));

        kill_process(Pid::from_child(&suite), signal).unwrap();
        suite.wait().unwrap();
        project.assert_no_node_is_left();
    }
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_hung_node_is_named_only_if_it_survives_behind_a_python_client() {
    for (client, survivors) in [(python("client.py"), 1), (String::new(), 0)] {
        let project = Project::new();
        let node = format!("{client} {}", python("hung_node.py {id} {port}"));
        let warnings = project.warnings(&format!("smoke --start-timeout 5 -- {node}"));

        assert_eq!(project.kill_survivors(), survivors);
        assert_eq!(warnings.matches("warning:").count(), survivors, "{warnings}");
        assert_eq!(warnings.matches("the node at 127.0.0.1:").count(), survivors, "{warnings}");
    }
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_hung_adapter_behind_a_python_client_is_stopped_or_named() {
    for (script, survivors) in [("exec sleep 100", 0), ("trap '' TERM; exec sleep 100", 1)] {
        let project = Project::new();
        project.write("hung.sh", script);
        let adapter = quote(&python("client.py sh hung.sh"));
        let warnings = project.warnings(&format!("smoke --start-timeout 5 --adapter {adapter}"));

        assert_eq!(project.kill_survivors(), survivors);
        let named = warnings.matches("client.py sh hung.sh`, because it did not exit").count();
        assert_eq!(named, survivors, "{warnings}");
    }
}
