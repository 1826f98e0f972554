//! The interop matrix fails where it should, and only there.
//!
//! These tests run in real time, so they have a binary of their own, away from CPU-bound tests.

mod command;
mod faulty_node;
#[path = "../support/node_socket.rs"]
mod node_socket;

use conformance_runner::implementation::{Implementation, built_in};
use conformance_runner::interop::{Lineup, Participant, SCENARIOS, initial_slowdown};
use conformance_runner::report::console;
use conformance_runner::run::{Outcome, OutcomeStatus};

use faulty_node::Bug;

fn reference() -> Implementation {
    built_in().into_iter().find(|implementation| implementation.name == "rust").unwrap()
}

/// Runs all scenarios at once for a node that claims everything and the Rust reference node.
/// Checks that exactly the scenarios in `red` fail, and that no failure blames the reference node.
fn assert_fails_exactly(bug: Bug, red: &[&str]) -> Vec<Outcome> {
    let implementation = Implementation { name: "faulty".to_owned(), ..reference() };
    let faulty = Participant { implementation, launcher: Box::new(bug) };
    let rust = Participant::prepare(reference()).unwrap();
    let slowdown = initial_slowdown();

    let cells: Vec<Outcome> = std::thread::scope(|scope| {
        let threads = SCENARIOS.each_ref().map(|scenario| {
            let lineup = Lineup::new(vec![&faulty, &rust], 1, slowdown);
            // A retry would only make an expected failure take several times as long.
            scope.spawn(move || {
                if red.contains(&scenario.name) {
                    lineup.attempt(scenario, slowdown)
                } else {
                    lineup.run(scenario)
                }
            })
        });
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });

    let is_wrong = |cell: &&Outcome| {
        let cluster = cell.cluster.as_ref().unwrap();
        let expected =
            if red.contains(&cluster.scenario) { OutcomeStatus::Fail } else { OutcomeStatus::Pass };
        let blames_rust = cluster.findings.iter().any(|finding| finding.implementation == "rust");
        cell.status() != expected || blames_rust
    };

    let describe = |cell: &Outcome| console::problem(cell, 1).unwrap_or(cell.title());
    let wrong: Vec<String> = cells.iter().filter(is_wrong).map(describe).collect();
    assert!(wrong.is_empty(), "these cells have the wrong result:\n{}", wrong.join("\n"));
    cells
}

fn assert_explains(cells: &[Outcome], scenario: &str, parts: &[&str]) {
    let cell = cells.iter().find(|cell| cell.cluster.as_ref().unwrap().scenario == scenario);
    let problem = console::problem(cell.unwrap(), 1).unwrap();
    for part in parts {
        assert!(problem.contains(part), "{part:?} is missing from:\n{problem}");
    }
}

fn all_except(green: &[&str]) -> Vec<&'static str> {
    SCENARIOS.iter().map(|scenario| scenario.name).filter(|name| !green.contains(name)).collect()
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_node_that_ignores_entries_passes_only_the_scenarios_about_membership() {
    let red = all_except(&["join", "crash", "leave", "rejoin"]);
    let cells = assert_fails_exactly(Bug::IgnoresEntries, &red);
    assert_explains(&cells, "values", &["faulty-1 violates MGP1-STO-006"]);
    assert_explains(&cells, "own-writes", &["faulty-1 lacks \"rust-2/empty\""]);
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_node_with_different_digests_fails_only_digests() {
    let cells = assert_fails_exactly(Bug::DifferentDigests, &["digests"]);
    assert_explains(&cells, "digests", &["faulty-1 violates MGP1-SYN-003"]);
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_node_that_never_rejoins_fails_only_rejoin() {
    let cells = assert_fails_exactly(Bug::NeverRejoins, &["rejoin"]);
    let parts =
        ["faulty-1 lists nobody as ALIVE; expected rust-2", "faulty-1 violates MGP1-LIV-017"];
    assert_explains(&cells, "rejoin", &parts);
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_node_that_rounds_numbers_fails_only_the_scenarios_with_awkward_values() {
    let cells = assert_fails_exactly(Bug::RoundsNumbers, &["values", "own-writes"]);
    let parts = ["faulty-1 has \"rust-2/fractions\" = [0.1,0.3,", "faulty-1 violates MGP1-JSN-014"];
    assert_explains(&cells, "values", &parts);
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_node_that_does_nothing_passes_no_scenario() {
    assert_fails_exactly(Bug::DoesNothing, &all_except(&[]));
}
