//! A run over UDP does not blame the node for the machine, and says what it has left out.
#![cfg(target_os = "linux")]

use std::process::Command;

use conformance_runner::implementation::test_paths::suite_binary;
use serde_json::Value;

const NODE: &str = r#"exec "$SUITE" reference-node run "$@""#;
/// Timelines that need no loopback address besides 127.0.0.1.
const TIMELINES: &str = "--profile core --case 'MGP1-STO-006/*/over-udp' \
    --case 'MGP1-LIV-001/*/over-udp' --skip '*/ping/*' --skip '*/full-answer/*' \
    --skip '*/own-write/*' --skip '*/first-write-stays/*'";

struct Run {
    status: Option<i32>,
    report: Value,
    screen: String,
}

/// Runs the suite after the shell command `before`, on the node that the shell command `node` starts.
fn run(before: &str, options: &str, node: &str) -> Run {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("node"), node).unwrap();
    let script = format!(
        "{before}\nexec \"$SUITE\" run --json - {options} -- sh node --id {{id}} --host {{host}} \
         --port {{port}} --seed {{seed}} --max-members {{max_members}} --max-entries {{max_entries}} \
         --max-tombstones {{max_tombstones}}"
    );

    let mut shell = Command::new("sh");
    shell.args(["-c", &script]).env("SUITE", suite_binary());
    let output = shell.current_dir(&directory).output().unwrap();

    let screen = String::from_utf8(output.stderr).unwrap();
    let report = serde_json::from_slice(&output.stdout).expect(&screen);
    Run { status: output.status.code(), report, screen }
}

#[test]
fn few_open_files_make_a_run_slower_but_not_shorter() {
    let Run { status, report, screen } = run("ulimit -n 64", TIMELINES, NODE);
    assert_eq!(status, Some(0), "{screen}");
    assert_eq!(report["counts"]["skipped"], 0, "{screen}");
    assert!(report["coverage"][0]["timelinesPlayed"].as_u64() > Some(10), "{screen}");
}

#[test]
fn a_case_that_cannot_get_enough_files_is_an_error_that_names_the_limit() {
    let Run { status, screen, .. } = run("ulimit -n 17", "--case MGP1-LIV-001/plain-ping", NODE);
    assert_eq!(status, Some(3), "{screen}");
    assert!(screen.contains("ulimit -n"), "{screen}");
}

#[test]
fn a_node_whose_port_another_node_has_taken_has_not_crashed() {
    // The second node is the timeline's. `timeout` runs the other node in a process group of its own.
    let node = format!(
        r#"if [ -e first ] && mkdir second; then
          timeout 5 "$SUITE" reference-node run "$@" >/dev/null 2>&1 & sleep 1
        fi
        touch first; {NODE}"#
    );
    let options = "--fail-on-retry --case MGP1-STO-006/changes-of-kind/over-udp";
    let Run { status, screen, .. } = run("", options, &node);
    assert_eq!(status, Some(0), "{screen}");
}

#[test]
fn a_refused_setting_is_shown_with_the_message_of_the_node() {
    let node = format!(r#"case "$*" in *--max-entries*) echo no Int32 >&2; exit 2;; esac; {NODE}"#);
    let options = "--case MGP1-STO-012/largest-limits/over-udp --case MGP1-LIV-001/plain-ping";
    let Run { status, screen, .. } = run("", options, &node);
    assert_eq!(status, Some(0), "{screen}");
    assert!(screen.contains("`maxEntries` of"), "{screen}");
    assert!(screen.contains("no Int32"), "{screen}");
}

#[test]
fn a_timeline_that_does_not_fit_into_the_time_is_counted_and_leaves_the_run_incomplete() {
    let options = "--run-timeout 25 --case MGP1-SYN-001/period --case MGP1-LIV-001/plain-ping \
                   --case MGP1-LEG-005 --profile core,anti-entropy";
    let Run { status, report, screen } = run("", options, NODE);
    assert_eq!(status, Some(3), "{screen}");

    let coverage = &report["coverage"][0];
    let counts = coverage["counts"].as_object().unwrap().values();
    let counted_apart =
        ["needAdapter", "needNode", "notStarted", "notApplicable"].map(|name| &coverage[name]);
    let total: u64 = counts.chain(counted_apart).map(|count| count.as_u64().unwrap()).sum();
    assert_eq!(total, coverage["selected"]);
    assert_eq!(coverage["needAdapter"], 1);
    assert_eq!(coverage["skippedButSupported"], 1);

    assert!(screen.contains("0 of 1 played over UDP"), "{screen}");
    assert!(screen.contains(" run --case MGP1-SYN-001/period/over-udp "), "{screen}");
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_timeline_whose_node_ignores_its_seeds_leaves_the_run_incomplete() {
    let node = r#"exec "$SUITE" reference-node run $(echo "$*" | sed 's/--seed [^ ]*//g')"#;
    let options = "--case MGP1-STO-006/changes-of-kind/over-udp --case MGP1-LIV-001/plain-ping";
    let Run { status, screen, .. } = run("", options, node);
    assert_eq!(status, Some(3), "{screen}");
    assert!(screen.contains("0 of 1 played over UDP"), "{screen}");
}
