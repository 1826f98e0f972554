//! `smoke` warns about a node that test cases would fail, and then exits with status 3.
#![cfg(unix)]

use std::process::Command;

use conformance_runner::implementation::test_paths::suite_binary;

/// Runs `smoke` on a shell script, in which `$SUITE reference-node run "$@"` starts the Rust node.
/// Returns the names of the steps with a warning, and the whole output.
fn warnings(script: &str, profiles: &str) -> (Vec<String>, String) {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("node"), script).unwrap();

    let output = Command::new(suite_binary())
        .args(["smoke", "--profile", profiles, "--wire", "sh node --id {id} --port {port}"])
        .env("SUITE", suite_binary())
        .current_dir(&directory)
        .output()
        .unwrap();

    let text = String::from_utf8(output.stdout).unwrap();
    let names = text.lines().filter_map(|line| line.strip_prefix("  WARN "));
    let names = Vec::from_iter(names.map(str::to_owned));
    assert_eq!(output.status.code(), Some(if names.is_empty() { 0 } else { 3 }), "{text}");
    (names, text)
}

#[test]
fn smoke_warns_only_about_a_node_that_reloads_its_entries() {
    let saving_in = |directory: &str| {
        let script = format!(r#"exec "$SUITE" reference-node run "$@" --state-dir {directory}"#);
        warnings(&script, "core")
    };

    let (names, text) = saving_in("shared");
    assert_eq!(names, ["a new process has no received entries"], "{text}");
    assert!(text.contains(r#"the entry "smoke""#), "{text}");

    let (names, text) = saving_in("own-$$");
    assert!(names.is_empty(), "{text}");
}

#[test]
fn smoke_warns_about_a_node_that_starts_only_once() {
    let keeps_its_lock = r#"mkdir lock && exec "$SUITE" reference-node run "$@""#;
    let (names, text) = warnings(keeps_its_lock, "core");
    assert_eq!(names, ["a second process starts"], "{text}");
}

#[test]
fn smoke_warns_about_the_status_after_sigterm_only_with_membership() {
    let exits_with_1 = r#"
        "$SUITE" reference-node run "$@" &
        trap 'kill $!; wait $!; exit 1' TERM
        wait
    "#;

    let (names, text) = warnings(exits_with_1, "core,membership");
    assert_eq!(names, ["it exits on SIGTERM"], "{text}");

    let (names, text) = warnings(exits_with_1, "core");
    assert!(names.is_empty(), "{text}");
}
