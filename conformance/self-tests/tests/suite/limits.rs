//! A run comes to an end, and nothing that it started outlives it.

use std::process::{Command, Output};
#[cfg(unix)]
use std::{path::Path, process::Stdio, time::Duration, time::Instant};

use conformance_runner::implementation::test_paths::{in_checkout, suite_binary};

use crate::python::python;

/// The Python adapter, except that it wants to be woken every millisecond.
const RESTLESS: &str = r#"
import json, os, subprocess, sys
adapter = subprocess.Popen([sys.executable, os.environ["ADAPTER"]],
                           stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
for line in sys.stdin:
    adapter.stdin.write(line)
    adapter.stdin.flush()
    answer = json.loads(adapter.stdout.readline())
    if "wake" in answer.get("ok", {}):
        answer["ok"]["wake"] = json.loads(line)["now"]["mono"] + 1
    print(json.dumps(answer), flush=True)
"#;

fn restless(options: &[&str]) -> Output {
    let folder = tempfile::tempdir().unwrap();
    let script = folder.path().join("restless.py");
    std::fs::write(&script, RESTLESS).unwrap();

    Command::new(suite_binary())
        .args(["run", "--adapter", &python(&format!("'{}'", script.display()))])
        .args(["--case", "MGP1-LIV-016/*"])
        .args(options)
        .env("ADAPTER", in_checkout("python-node/adapter.py"))
        .output()
        .unwrap()
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_python_node_that_wants_to_be_woken_every_millisecond_does_not_stall_the_run() {
    let output = restless(&["--case-timeout", "1"]);
    let report = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(3), "{report}");
    assert!(report.contains("1 s"), "{report}");
}

#[test]
fn no_case_of_a_slow_python_node_begins_after_the_time_for_the_run() {
    let output = restless(&["--case-timeout", "1", "--run-timeout", "1"]);
    let report = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(3), "{report}");
    assert!(report.contains("--run-timeout"), "{report}");
}

#[cfg(unix)]
#[test]
fn a_suite_that_is_killed_leaves_no_nodes_and_reports_that_it_was_interrupted() {
    use rustix::process::{Pid, Signal, kill_process};

    for (signal, status) in
        [(Signal::TERM, Some(143)), (Signal::INT, Some(130)), (Signal::KILL, None)]
    {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("pid");
        let node = format!(
            "sh -c 'echo $$ >{0}.new; mv {0}.new {0}; exec sleep 600' {{id}} {{port}}",
            file.display()
        );
        let report = folder.path().join("report.json");
        std::fs::write(&report, "the report of an earlier run").unwrap();
        let mut suite = Command::new(suite_binary())
            .args(["run", "--wire", &node, "--json"])
            .arg(&report)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();

        let written = wait_for(|| std::fs::read_to_string(Path::new(&file)).ok());
        kill_process(Pid::from_child(&suite), signal).unwrap();

        assert_eq!(suite.wait().unwrap().code(), status);
        wait_for(|| has_exited(written.trim()).then_some(()));
        let report = std::fs::read_to_string(report).unwrap();
        assert!(report.contains(r#""interrupted":true"#), "{report}");
        let status = 128 + signal.as_raw();
        assert!(report.contains(&format!(r#""exitStatus":{status},"#)), "{report}");
    }
}

#[cfg(unix)]
#[test]
fn a_suite_that_is_killed_leaves_no_key_files() {
    use rustix::process::{Pid, Signal, kill_process};

    for signal in [Signal::TERM, Signal::KILL] {
        let directory = tempfile::tempdir().unwrap();
        let temporary = directory.path().join("temporary files");
        std::fs::create_dir(&temporary).unwrap();
        let node = "sh -c 'touch started; exec sleep 600' {id} {port} {key_file}";
        let mut suite = Command::new(suite_binary())
            .args(["run", "--sealed", "--profile", "core,sealed", "--wire", node])
            .current_dir(&directory)
            .env("TMPDIR", &temporary)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();

        let count = || temporary.read_dir().unwrap().count();
        wait_for(|| (directory.path().join("started").exists() && count() > 0).then_some(()));
        kill_process(Pid::from_child(&suite), signal).unwrap();

        suite.wait().unwrap();
        wait_for(|| (count() == 0).then_some(()));
    }
}

/// An orphan remains a zombie if the container's first process does not reap it.
#[cfg(unix)]
pub fn has_exited(pid: &str) -> bool {
    let state = Command::new("ps").args(["-o", "stat=", "-p", pid]).output().unwrap().stdout;
    state.trim_ascii().first().is_none_or(|state| *state == b'Z')
}

/// Waits for something that a process does.
#[cfg(unix)]
pub fn wait_for<T>(mut look: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(began.elapsed() < Duration::from_secs(30), "nothing happened for 30 s");
        std::thread::sleep(Duration::from_millis(10));
    }
}
