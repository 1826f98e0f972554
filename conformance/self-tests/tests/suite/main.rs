//! Tests of the suite itself: its oracle, its cases, its reports and its command line.

mod adapter_mistakes;
mod broken_nodes;
mod command_line;
mod completions;
mod credit;
mod evidence;
mod excuses;
mod history;
mod installed;
mod invariants;
mod layers;
mod limits;
mod lost_output;
mod model_structure;
#[path = "../support/node_socket.rs"]
mod node_socket;
mod null;
mod observe;
mod options;
mod oracle;
mod parallel_adapters;
mod processes;
mod python;
mod reading_cases;
mod reports;
mod samples;
mod schemas;
mod search;
mod sequences;
mod shared_machine;
mod smoke_warnings;
mod traceability;
mod verdicts;
mod worked_example;
mod wrappers;

use conformance_allocator as _;
use conformance_runner::implementation::test_paths::in_checkout;
use conformance_runner::run::{Outcome, Progress};

/// Shows no progress.
struct Quiet;

impl Progress for Quiet {
    fn begin(&self, _: &str, _: &str, _: usize) {}
    fn end(&self, _: &Outcome) {}
}

/// Points insta to this checkout until the result is dropped. Its default is a path from compile time.
fn use_own_snapshots() -> impl Drop {
    let mut settings = insta::Settings::clone_current();
    settings.set_snapshot_path(in_checkout("conformance/self-tests/tests/suite/snapshots"));
    settings.bind_to_scope()
}

/// Fails with a list where there is anything on it.
fn assert_none(what: &str, found: &[String]) {
    assert!(found.is_empty(), "{} {what}:\n{}", found.len(), found.join("\n"));
}
