//! A node gets credit only for what the cases really observed, and blame only for what it did.
#![cfg(unix)]

use std::time::Duration;

use conformance_runner::cases::{self, Case, Procedure};
use conformance_runner::implementation::command::CommandLine;
use conformance_runner::implementation::test_paths::suite_binary;
use conformance_runner::implementation::{Adapter, AdapterError, Implementation, built_in};
use conformance_runner::run::details::Details;
use conformance_runner::run::{self, Outcome, OutcomeStatus};
use conformance_runner::verdict::Verdict;
use serde_json::Value;

use crate::Quiet;

/// The Rust node behind a shell script that can exit or change the arguments first.
fn wrapped(script: &str, flags: &str) -> Implementation {
    let script = format!("{script}\nexec \"$0\" reference-node run \"$@\"");
    let command =
        format!("sh -c '{script}' '{}' --id {{id}} --port {{port}} {flags}", suite_binary());
    let mut node = Implementation::named("node");
    node.wire_command = Some(CommandLine::parse(&command).unwrap());
    node
}

fn outcomes(node: Implementation, is_selected: impl Fn(&str) -> bool) -> Vec<Outcome> {
    let suite = cases::quick(1);
    let selected: Vec<&Case> = suite.iter().filter(|case| is_selected(&case.id)).collect();
    run::run(&[node], &selected, 1, &Quiet).outcomes
}

fn outcome(node: Implementation, case: &str) -> Outcome {
    outcomes(node, |id| id == case).remove(0)
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn an_exit_is_a_refusal_but_a_crash_is_not() {
    for (reaction, status) in [
        ("exit 2", OutcomeStatus::Pass),
        ("kill -SEGV $$", OutcomeStatus::Fail),
        ("exit 139", OutcomeStatus::Fail),
    ] {
        let node = wrapped(
            &format!("ulimit -c 0; case \"$*\" in *deep=*) {reaction};; esac"),
            "--set {set}",
        );
        let outcome = outcome(node, "MGP1-STO-005/too-deep");
        assert_eq!(outcome.status(), status, "{reaction}: {:?}", outcome.verdict());
    }
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_case_that_lacks_a_placeholder_for_its_last_part_does_not_pass() {
    let flags = "--gossip-interval-ms {gossip_interval_ms} --suspect-timeout-ms {suspect_timeout_ms} \
        --failure-timeout-ms {failure_timeout_ms} --max-members {max_members} \
        --remembered-retention-ms {remembered_retention_ms}";
    let outcome = outcome(wrapped("", flags), "MGP1-LIV-007/full-lists");
    assert_eq!(
        Details::of(&outcome).reason.as_deref(),
        Some("the command has no {dead_retention_ms}")
    );
}

#[test]
fn a_case_asks_for_the_gossip_interval_if_another_timing_placeholder_needs_it() {
    let mut node = wrapped("", "--sync-interval-ms {sync_interval_ms}");
    node.profiles.push("anti-entropy".to_owned());
    let outcome = outcome(node, "MGP1-SYN-006/endless-exchange");
    assert_eq!(
        Details::of(&outcome).reason.as_deref(),
        Some("the command has no {gossip_interval_ms}")
    );
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_default_that_differs_from_chapter_11_is_a_warning() {
    let case = "MGP1-LIV-009/default-timeouts";
    let with_default = |reaction: &str| {
        let script = format!("case \"$*\" in *--gossip-interval-ms*) ;; *) {reaction};; esac");
        outcome(wrapped(&script, "--gossip-interval-ms {gossip_interval_ms}"), case)
    };

    let fast = with_default("set -- \"$@\" --gossip-interval-ms 200");
    assert_eq!(fast.status(), OutcomeStatus::Warning, "{:?}", fast.verdict());
    assert!(Details::of(&fast).expected.unwrap().starts_with("gossipInterval to be 1000 ms"));

    assert_eq!(with_default("exit 2").status(), OutcomeStatus::Skipped);
}

#[test]
fn after_two_silent_starts_with_a_key_file_the_remaining_sealed_cases_fail_without_another_start() {
    let directory = tempfile::tempdir().unwrap();
    let starts = directory.path().join("starts");
    let script = format!(
        "case \"$*\" in *--key-file*) echo >>\"{}\"; exec sleep 60;; esac",
        starts.display()
    );

    let mut node = wrapped(&script, "--key-file {key_file}");
    node.profiles.push("sealed".to_owned());
    node.options.limits.start = Duration::from_secs(3);

    let outcomes =
        outcomes(node, |id| id.starts_with("MGP1-SEA-006/") && !id.ends_with("/over-udp"));

    assert!(outcomes.len() > 1);
    for outcome in &outcomes {
        assert_eq!(Details::of(outcome).broken.as_deref(), Some("MGP1-SEA-009"), "{outcome:?}");
    }
    assert_eq!(std::fs::read_to_string(starts).unwrap().lines().count(), 2);
}

#[test]
fn an_adapter_without_encode_violates_no_requirement_about_key_files() {
    struct DecodeOnly(Box<dyn Adapter>);

    impl Adapter for DecodeOnly {
        fn request(&mut self, mut body: Value) -> Result<Value, AdapterError> {
            if body["op"] == "encode" {
                body["op"] = "no-such-operation".into();
            }
            self.0.request(body)
        }
    }

    let rust = built_in().into_iter().find(|implementation| implementation.name == "rust").unwrap();
    let mut adapter = DecodeOnly(rust.adapter().unwrap());

    for case in cases::quick(1).iter().filter(|case| case.id.starts_with("MGP1-SEA-011/")) {
        if let Procedure::Adapter(procedure) = &case.procedure {
            assert!(!matches!(procedure(&mut adapter), Verdict::Fail(_)), "{}", case.id);
        }
    }
}
