//! What reports say about mistakes in an adapter.

use std::collections::BTreeSet;

use super::Screen;
use super::block::block;
use crate::cases::Needs;
use crate::run::{Outcome, Results};

/// Says in one line why the adapter could be the cause of an outcome.
pub(super) fn suspicion(outcome: &Outcome) -> Option<String> {
    if !outcome.is_problem() {
        return None;
    }
    if let Some(missing) = &outcome.adapter.missing_field {
        return Some(missing.clone());
    }
    let mistake = outcome.adapter.mistakes.first()?;
    Some(format!("first fix what `smoke` finds in {}: {}", mistake.suspect(), mistake.seen))
}

/// Describes each mistake in the adapter behind an outcome.
pub(super) fn diagnosis(outcome: &Outcome, screen: Screen) -> Vec<String> {
    let mut blocks = Vec::new();
    for mistake in &outcome.adapter.mistakes {
        let name = &outcome.implementation;
        let suspect = mistake.suspect();
        let heading = format!("ADAPTER {name}: a mistake in {suspect} can make test cases fail");
        blocks.push(block(screen, &heading, &mistake.facts()));
    }
    blocks
}

/// Describes each mistake in each adapter of a run once.
pub(super) fn diagnoses(results: &Results, screen: Screen) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let mut blocks = Vec::new();
    for outcome in results.outcomes.iter().filter(|outcome| !outcome.adapter.mistakes.is_empty()) {
        let adapter = (&outcome.implementation, outcome.needs == Needs::Codec);
        if seen.insert(adapter) {
            blocks.extend(diagnosis(outcome, screen));
        }
    }
    blocks
}

/// Returns the diagnoses, followed by the other warnings of a run.
pub(super) fn with_warnings(results: &Results) -> Vec<String> {
    let mut warnings = diagnoses(results, Screen::default());
    warnings.extend(results.warnings().into_iter().map(str::to_owned));
    warnings
}
