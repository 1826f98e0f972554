//! The commands name nodes and times in the same way.

use std::path::Path;
use std::process::{Command, Output};

use conformance_runner::implementation::test_paths::{in_checkout, suite_binary};
use tempfile::tempdir;

use crate::python::python;

fn suite(directory: &Path, arguments: &str) -> Command {
    let mut command = Command::new(suite_binary());
    command.args(arguments.split(' ')).current_dir(directory);
    command.env("XDG_CACHE_HOME", directory.join("cache"));
    command
}

fn text_of(output: Output, status: i32) -> String {
    assert_eq!(output.status.code(), Some(status), "{output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn the_timeouts_of_a_run_take_a_unit() {
    let directory = tempdir().unwrap();
    let run = "run --impl rust --case MGP1-JSN-004/top-level --start-timeout 1m \
        --answer-timeout 9500ms --case-timeout 60 --run-timeout 0.5h";
    let text = text_of(suite(directory.path(), run).output().unwrap(), 0);
    assert!(text.contains("1 passed"), "{text}");
}

#[test]
fn only_require_conformant_rejects_a_partial_verdict() {
    let directory = tempdir().unwrap();
    for (option, status) in [("--fail-on-retry", 0), ("--require-conformant", 3)] {
        let run = format!("run --impl rust --case MGP1-JSN-004/top-level {option}");
        let text = text_of(suite(directory.path(), &run).output().unwrap(), status);
        assert!(text.contains("partial"), "{text}");
    }
}

#[test]
fn a_run_counts_the_related_cases_that_it_leaves_out_and_offers_a_command_that_adds_them() {
    let directory = tempdir().unwrap();
    let run = |arguments: &str| text_of(suite(directory.path(), arguments).output().unwrap(), 0);
    let passed = |text: &str| -> usize {
        let totals = text.lines().find_map(|line| line.split_once(" passed, "));
        totals.unwrap().0.parse().unwrap()
    };

    let narrow = run("run --impl rust --case MGP1-ARC-002/* --skip */sequences-*");
    assert!(narrow.contains("1 related test case for the same requirements"), "{narrow}");

    let offer = narrow.lines().find(|line| line.contains("to add them")).unwrap();
    let arguments = &offer[offer.find("run --seed").unwrap()..];
    let wide = run(&arguments.replace('\'', ""));
    assert_eq!(passed(&wide), passed(&narrow) + 1, "{wide}");
    assert!(!wide.contains("related test case"), "{wide}");
}

#[test]
fn generated_sequences_are_related_to_a_whole_requirement_but_not_to_one_of_its_cases() {
    let directory = tempdir().unwrap();
    let lists_sequences = |pattern: &str| {
        let list = suite(directory.path(), &format!("list --related --case {pattern}")).output();
        text_of(list.unwrap(), 0).contains("MGP1-ERR-004/sequences-archive")
    };

    assert!(lists_sequences("MGP1-ARC-*"));
    assert!(!lists_sequences("MGP1-ARC-001/restored"));
}

#[test]
fn search_and_its_replay_take_a_python_adapter_from_an_implementation_file() {
    let directory = tempdir().unwrap();
    let file = format!(
        "name = 'mine'\ndirectory = {:?}\nadapter = {:?}\n",
        in_checkout("python-node"),
        python("-B adapter.py")
    );
    std::fs::write(directory.path().join("mine.toml"), file).unwrap();
    let scenario = "nodes = 2\nmix = ['adapter']\nduration = '1s'\n";
    std::fs::write(directory.path().join("found.toml"), scenario).unwrap();

    let search = "search --impl rust --impl mine.toml --schedules 1";
    let text = text_of(suite(directory.path(), search).output().unwrap(), 0);
    assert!(text.contains("1 schedules (rust, adapter)"), "{text}");

    let replay = "simulate replay --impl mine.toml found.toml";
    text_of(suite(directory.path(), replay).output().unwrap(), 0);
}

#[test]
fn search_is_incomplete_if_a_python_adapter_has_other_profiles_than_its_file() {
    let directory = tempdir().unwrap();
    let file = format!(
        "name = 'mine'\nprofiles = ['core']\ndirectory = {:?}\nadapter = {:?}\n",
        in_checkout("python-node"),
        python("-B adapter.py")
    );
    std::fs::write(directory.path().join("mine.toml"), file).unwrap();

    let search = "search --impl mine.toml --schedules 1";
    let text = text_of(suite(directory.path(), search).output().unwrap(), 3);
    assert!(text.contains("make the two lists equal"), "{text}");
}

#[test]
fn search_refuses_a_mix_without_the_selected_implementation() {
    let directory = tempdir().unwrap();
    let output = suite(directory.path(), "search --impl rust --mix java").output().unwrap();
    let text = text_of(output, 2);
    assert!(text.contains("--mix java,rust"), "{text}");
}
