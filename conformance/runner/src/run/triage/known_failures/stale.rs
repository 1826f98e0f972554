//! Finds the known failures that must be removed, so that the list stays current.

use std::collections::BTreeSet;

use serde::Serialize;

use crate::cases::glob::matches;
use crate::implementation::KnownFailure;
use crate::run::outcome::{INTEROP_ID_PREFIX, Outcome};
use crate::verdict::Verdict;

/// A known failure that matches no case, or one that passes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, thiserror::Error)]
#[error("{place}: known failure `{case}` {why}")]
pub struct StaleFailure {
    /// The entry's file and line.
    pub place: String,
    /// The entry's pattern of case ids.
    pub case: String,
    /// What is wrong, and which lines to remove.
    pub why: String,
}

/// Returns the entries whose test cases pass or do not exist. `ids` lists every test case or every
/// scenario, because an entry is not stale just because this run left out its case.
///
/// A stale entry gives the exit status 1. A pass does not make an entry stale if the case is a
/// timeline over UDP, which can miss a bug that it finds in another run, or if the check of the
/// node's history has found the entry's bug in another case.
pub fn stale_failures<'a>(
    known: &[KnownFailure],
    implementation: &str,
    outcomes: &[Outcome],
    ids: impl Iterator<Item = &'a str>,
) -> Vec<StaleFailure> {
    /// The number of passing test cases that a message names.
    const SHOWN: usize = 5;

    let ids: BTreeSet<&str> = ids.collect();
    let is_interop = ids.first().is_some_and(|id| id.starts_with(INTEROP_ID_PREFIX));
    let own = outcomes.iter().filter(|outcome| outcome.involves(implementation));
    let refutes = |outcome: &&Outcome| {
        *outcome.verdict() == Verdict::Pass && !outcome.kind.repeats_over_udp()
    };
    let passed = own.clone().filter(refutes);
    let passed: BTreeSet<&str> = passed.map(|outcome| outcome.case.as_str()).collect();

    let problem = |entry: &KnownFailure| {
        // The third part of an interop id names a cluster, which another run may have.
        let case = match entry.case.match_indices('/').nth(1) {
            Some((slash, _)) if is_interop => &entry.case[..slash],
            _ => &entry.case,
        };
        if matching(&ids, case).next().is_none() {
            return Some("matches no case".to_owned());
        }

        let pattern = entry.pattern();
        let passing: Vec<&str> = matching(&passed, &pattern).take(SHOWN).collect();
        if passing.is_empty() || own.clone().any(|outcome| entry.covers_history(outcome)) {
            return None;
        }
        Some(format!("passes: {}", passing.join(", ")))
    };

    let relevant = known.iter().filter(|entry| entry.is_for_interop() == is_interop);
    relevant.filter_map(|entry| Some(entry.stale(problem(entry)?))).collect()
}

/// Returns a warning for each entry whose cases have had no problem, and have passed over UDP.
pub(super) fn doubtful_failures(
    known: &[KnownFailure],
    implementation: &str,
    outcomes: &[Outcome],
) -> Vec<String> {
    let is_doubtful = |entry: &&KnownFailure| {
        let mut own = outcomes
            .iter()
            .filter(|outcome| outcome.involves(implementation) && entry.names(&outcome.case));
        !own.clone().any(Outcome::is_problem)
            && own.any(|outcome| {
                *outcome.verdict() == Verdict::Pass && outcome.kind.repeats_over_udp()
            })
    };
    let warning = |KnownFailure { place, case, .. }: &KnownFailure| {
        format!(
            "{place}: known failure `{case}` passed in a timeline over UDP, which can miss a bug; \
             remove the entry if its bug is fixed"
        )
    };
    known.iter().filter(is_doubtful).map(warning).collect()
}

/// Returns the ids that match a pattern, and looks only at those that start like the pattern.
fn matching<'a>(ids: &'a BTreeSet<&'a str>, pattern: &'a str) -> impl Iterator<Item = &'a str> {
    let start = pattern.split('*').next().unwrap_or_default();
    let candidates = ids.range(start..).take_while(move |id| id.starts_with(start));
    candidates.copied().filter(move |id| matches(pattern, id))
}

impl KnownFailure {
    fn stale(&self, what: String) -> StaleFailure {
        let advice = if self.case.contains('*') {
            "remove this entry, or name only the cases that fail"
        } else {
            "remove this entry"
        };
        StaleFailure {
            place: self.place.clone(),
            case: self.case.clone(),
            why: format!(
                "{what}\n  {advice}:\n    [[known_failures]]\n    case = {:?}\n    reason = {:?}",
                self.case, self.reason
            ),
        }
    }
}
