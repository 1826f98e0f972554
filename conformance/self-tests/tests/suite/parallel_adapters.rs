//! Several processes of an adapter share the test cases, but only if the adapter agrees.
#![cfg(unix)]

use std::process::Command;

use conformance_runner::implementation::test_paths::{in_checkout, suite_binary};
use serde_json::Value;

use crate::python::python;

/// The Python adapter with a bug in its store. It records its start, and lists `parallel` on request.
const ADAPTER: &str = r#"
import json, os, sys
sys.path.insert(0, sys.argv[1])
from adapter import Adapter
adapter = Adapter()
open(f"starts/{os.getpid()}", "w").close()
def is_running(pid):
    try:
        return os.kill(int(pid), 0) is None
    except OSError:
        return False
running = sum(map(is_running, os.listdir("starts")))
open(f"running/{running}", "w").close()
for line in sys.stdin:
    request = json.loads(line)
    response = adapter.respond(request)
    if request["op"] == "hello" and sys.argv[2] != "parallel":
        response["ok"]["capabilities"].remove("parallel")
    if request["op"] == "digest":
        response["ok"]["digest"] = "0" * 16
    print(json.dumps(response), flush=True)
"#;

struct Run {
    /// The most adapter processes that ran at once.
    processes: usize,
    /// Each case with its verdict.
    verdicts: Vec<[Value; 2]>,
}

fn run(capability: &str, options: &[&str]) -> Run {
    let directory = tempfile::tempdir().unwrap();
    let path = |name| directory.path().join(name);
    std::fs::write(path("faulty.py"), ADAPTER).unwrap();
    std::fs::create_dir(path("starts")).unwrap();
    std::fs::create_dir(path("running")).unwrap();

    let node = in_checkout("python-node");
    let adapter = python(&format!("faulty.py '{node}' {capability}"));
    let output = Command::new(suite_binary())
        .args(["run", "--adapter", &adapter, "--json", "report.json"])
        .args(["--case", "MGP1-SYN-003/*", "--case", "MGP1-LIV-001/*"])
        .args(options)
        .current_dir(&directory)
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");

    let report: Value =
        serde_json::from_slice(&std::fs::read(path("report.json")).unwrap()).unwrap();
    let outcomes = report["outcomes"].as_array().unwrap().iter();
    let verdicts = outcomes.map(|outcome| [outcome["case"].clone(), outcome["verdict"].clone()]);

    // Each process names a file after the number of processes that were running at its start.
    let files = std::fs::read_dir(path("running")).unwrap().map(|file| file.unwrap().file_name());
    let counts = files.map(|name| name.to_str().unwrap().parse().unwrap());

    Run { processes: counts.max().unwrap(), verdicts: verdicts.collect() }
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_python_adapter_that_agrees_gets_a_process_for_each_cpu_and_the_same_verdicts() {
    let cpus = std::thread::available_parallelism().unwrap().get();

    let serial = run("serial", &[]);
    assert_eq!(serial.processes, 1);

    let parallel = run("parallel", &[]);
    assert_eq!(parallel.processes, cpus.min(8));
    assert_eq!(parallel.verdicts, serial.verdicts);
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_python_adapter_stays_alone_with_one_job_or_a_limit_on_failures() {
    for options in [["--jobs", "1"], ["--max-failures", "2"]] {
        assert_eq!(run("parallel", &options).processes, 1, "{options:?}");
    }
}
