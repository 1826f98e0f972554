//! When nodes are absent for days, no deleted key comes back while some node remembers the deletion,
//! and no live key is lost.
//!
//! Each input is one [situation](Situation), with random sizes, writes, losses and times. The nodes
//! have default parameters and state directories. With `--nocapture`, the test prints for each
//! situation how often a returning node had a deleted key, and how often that key came back because
//! every node had forgotten the deletion.

mod week;
mod world;

use std::collections::BTreeMap;

use conformance_runner::cases::seed::Seed;
use conformance_runner::implementation::adapter::mixed::Mixed;
use conformance_runner::implementation::reference::Reference;

use self::week::Situation;
use crate::{adapters, runner};

/// The numbers of runs of one situation.
#[derive(Debug, Default)]
struct Runs {
    all: usize,
    returned_with_deleted_key: usize,
    forgotten_deletion_undone: usize,
}

/// Plays each situation on nodes of these languages.
pub fn of(languages: &[Reference]) {
    let mut totals: BTreeMap<Situation, Runs> = BTreeMap::new();
    let start = |language: &Reference| (language.name().to_owned(), adapters::start(*language));
    let mut nodes = Mixed::new(languages.iter().map(start).collect());

    for input in runner::inputs(Situation::ALL.len() as u64) {
        let situation = Situation::ALL[input.number as usize % Situation::ALL.len()];
        let seed = Seed(input.seed).number(&format!("absence {}", input.number));
        let outcome = match week::play(&mut nodes, situation, seed) {
            Ok(outcome) => outcome,
            Err(error) => input.fail(format!("{situation:?}: {error}")),
        };
        if !outcome.problems.is_empty() {
            input.fail(format!("{situation:?}:\n{}", outcome.problems.join("\n")));
        }

        let runs = totals.entry(situation).or_default();
        runs.all += 1;
        runs.returned_with_deleted_key += usize::from(outcome.has_stale_return);
        runs.forgotten_deletion_undone += usize::from(outcome.has_undone_deletion);
    }

    for (situation, runs) in &totals {
        println!("{situation:?}: {runs:?}");
    }
    let is_replay = totals.len() < Situation::ALL.len();
    let is_exercised = totals.values().any(|runs| runs.returned_with_deleted_key > 0);
    assert!(is_replay || is_exercised, "no node returned with a deleted key");
}
