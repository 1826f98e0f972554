//! `explain` and `list` show what a test case does before it runs.

use std::path::Path;
use std::process::{Command, Output};

use conformance_runner::cases::{self, Description};
use conformance_runner::implementation::test_paths::{in_checkout, suite_binary};
use serde_json::Value;

use crate::assert_none;
use crate::python::{WRONG_ADAPTER, python};

fn suite(arguments: &[&str]) -> Output {
    let mut command = Command::new(suite_binary());
    command.args(arguments).env("PYTHONPATH", in_checkout("python-node"));
    command.output().unwrap()
}

fn printed(arguments: &[&str]) -> String {
    let output = suite(arguments);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn listed_ids(options: &[&str]) -> Vec<String> {
    let list: Value =
        serde_json::from_str(&printed(&[&["list", "--json"], options].concat())).unwrap();
    let cases = list["cases"].as_array().unwrap();
    Vec::from_iter(cases.iter().map(|case| case["id"].as_str().unwrap().to_owned()))
}

#[test]
fn every_case_has_a_description_and_a_source_file() {
    let mut incomplete = Vec::new();
    for case in cases::all(1) {
        if matches!(case.description, Description::None) {
            incomplete.push(format!("{} needs `describe`", case.id));
        }
        let file = case.source.split(':').next().unwrap();
        if !Path::new(&in_checkout(file)).is_file() {
            incomplete.push(format!("{} names the missing file {file}", case.id));
        }
    }
    assert_none("cases cannot be explained", &incomplete);
}

#[test]
fn explain_prints_the_script_of_a_timeline_once_with_its_file() {
    let text = printed(&["explain", "MGP1-LIV-009/dead", "--no-run"]);
    assert!(text.contains("defined in fixtures/v1/timeline/"), "{text}");
    assert_eq!(text.matches("7300 ms").count(), 1, "{text}");
}

#[test]
fn explain_prints_the_description_of_a_rust_case_with_its_file() {
    let id = "MGP1-FRM-003/compresses";
    let case = cases::all(1).into_iter().find(|case| case.id == id).unwrap();
    let Description::Prose(description) = case.description else { panic!("no description") };

    let text = printed(&["explain", id, "--no-run"]);
    assert!(text.contains(&description), "{text}");
    assert!(text.contains("ch02_framing.rs:"), "{text}");
}

#[test]
fn explain_prints_the_failure_of_a_python_adapter() {
    let adapter = python(&format!("-c {}", shlex::try_quote(WRONG_ADAPTER).unwrap()));
    let output =
        suite(&["explain", "MGP1-JSN-004/top-level", "--name", "n", "--adapter", &adapter]);

    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(1), "{text}");
    let (_, failure) = text.split_once("FAIL n MGP1-JSN-004/top-level").expect(&text);
    let actual = failure.lines().find(|line| line.trim_start().starts_with("actual"));
    assert!(actual.expect(&text).contains("json.syntax"), "{text}");
}

#[test]
fn a_claim_lists_the_cases_that_apply_to_it() {
    let claim = ["core", "membership"].map(str::to_owned);
    let applicable = cases::all(1).into_iter().filter(|case| case.applies_to(&claim));
    let expected = Vec::from_iter(applicable.map(|case| case.id));
    assert_eq!(listed_ids(&["--profile", "core,membership"]), expected);
}

#[test]
fn a_profile_without_core_lists_the_cases_that_need_it() {
    let listed = listed_ids(&["--profile", "leases"]);
    assert!(listed.iter().any(|id| id.starts_with("MGP1-LEA-")));
    assert!(!listed.iter().any(|id| id == "MGP1-LIV-001/plain-ping"));
}

#[test]
fn the_list_of_requirements_explains_its_columns_apart_from_its_rows() {
    let output = suite(&["list", "--requirements"]);
    let rows = String::from_utf8(output.stdout).unwrap();
    let explanation = String::from_utf8(output.stderr).unwrap();

    assert!(rows.lines().all(|row| row.starts_with("MGP1-")), "{rows}");
    assert!(explanation.contains("profile"), "{explanation}");
    assert!(explanation.contains("`wire` over UDP"), "{explanation}");
}

#[test]
fn the_list_of_cases_does_not_name_a_route_after_a_profile() {
    let text = printed(&["list", "--case", "MGP1-ARC-001/restored"]);
    let route = text.lines().nth(1).unwrap().split_whitespace().nth(1);
    assert_eq!(route, Some("state-machine"));
}

#[test]
fn one_command_lists_every_clause_that_is_not_checked() {
    let text = printed(&["list", "--unchecked"]);
    for gap in conformance_runner::spec::requirements::unchecked_clauses() {
        assert!(text.contains(&format!("not checked: {}. {}", gap.clause, gap.reason)), "{text}");
    }
    assert!(text.contains("MGP1-ERR-005 (core)"), "it has no test case at all: {text}");

    let of_core = printed(&["list", "--unchecked", "--profile", "core"]);
    assert!(!of_core.contains("MGP1-SEA-007"), "{of_core}");
}
