//! Known failures are test cases that an implementation does not pass yet. An entry whose cases
//! pass fails the run, so that the list stays current.

mod recording;

use std::collections::BTreeSet;

use serde::Serialize;

use super::{Outcome, OutcomeStatus};
use crate::cases::glob::matches;
use crate::implementation::KnownFailure;
use crate::verdict::Verdict;

pub use recording::{check_known_failures, write_known_failures};

/// Failures that a release attributed to another requirement, which the implementation files of that
/// release still name. Each row has patterns for the test case, the former requirement and the
/// current requirement.
const REATTRIBUTED: [[&str; 3]; 9] = [
    ["*", "MGP1-STO-005", "MGP1-STO-001"],
    ["*", "MGP1-STO-005", "MGP1-STO-002"],
    ["*", "MGP1-STO-005", "MGP1-STO-003"],
    ["*", "MGP1-STO-005", "MGP1-STO-004"],
    ["*/datagrams", "MGP1-NET-003", "MGP1-LIV-001"],
    ["MGP1-LIV-004/unsolicited-answers", "MGP1-LIV-004", "MGP1-ERR-002"],
    ["MGP1-SEA-009/reflected-datagram", "MGP1-LIV-001", "MGP1-SEA-009"],
    ["MGP1-SEA-009/replayed-datagrams", "MGP1-LIV-*", "MGP1-SEA-009"],
    ["MGP1-STO-011/deleted-keys-free-their-space", "MGP1-STO-005", "MGP1-STO-011"],
];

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

/// Marks a failure as known if one of the entries covers it. Otherwise notes why an entry that names
/// its test case does not.
pub fn apply_known_failures<'a>(
    outcome: &mut Outcome,
    entries: impl IntoIterator<Item = &'a KnownFailure>,
) {
    if !matches!(
        outcome.status(),
        OutcomeStatus::Fail | OutcomeStatus::Warning | OutcomeStatus::Inconclusive
    ) {
        return;
    }
    let is_interop = outcome.cluster.is_some();
    for entry in entries {
        if entry.is_for_interop() != is_interop || !matches(&entry.case, &outcome.case) {
            continue;
        }
        let Some(objection) = entry.objection(outcome) else {
            outcome.known_failure = Some(entry.reason.clone());
            outcome.note = entry.current_requirement(outcome).map(|id| {
                format!("change `requirement` at {} to {id}, which is now reported", entry.place)
            });
            return;
        };
        outcome.note.get_or_insert(format!("the known failure at {} {objection}", entry.place));
    }
}

/// Returns the entries whose test cases pass or do not exist. `ids` lists every test case or every
/// scenario, because an entry is not stale just because this run left out its case.
pub fn stale_failures<'a>(
    known: &[KnownFailure],
    implementation: &str,
    outcomes: &[Outcome],
    ids: impl Iterator<Item = &'a str>,
) -> Vec<StaleFailure> {
    const SHOWN: usize = 5;
    let ids: BTreeSet<&str> = ids.collect();
    let is_interop = ids.first().is_some_and(|id| id.starts_with(super::INTEROP_ID_PREFIX));
    let passed =
        outcomes.iter().filter(|it| it.involves(implementation) && it.verdict == Verdict::Pass);
    let passed: BTreeSet<&str> = passed.map(|outcome| outcome.case.as_str()).collect();
    let problem = |entry: &KnownFailure| {
        // The third part of an interop id names a cluster, which another run may have.
        let cluster = entry.case.match_indices('/').nth(1).filter(|_| is_interop);
        let case = cluster.map_or(&*entry.case, |(slash, _)| &entry.case[..slash]);
        if matching(&ids, case).next().is_none() {
            return Some("matches no case".to_owned());
        }
        let passing: Vec<&str> = matching(&passed, &entry.case).take(SHOWN).collect();
        (!passing.is_empty()).then(|| format!("passes: {}", passing.join(", ")))
    };
    let relevant = known.iter().filter(|entry| entry.is_for_interop() == is_interop);
    relevant.filter_map(|entry| Some(entry.stale(problem(entry)?))).collect()
}

/// Returns the ids that match a pattern, and looks only at those that start like the pattern.
fn matching<'a>(ids: &'a BTreeSet<&'a str>, pattern: &'a str) -> impl Iterator<Item = &'a str> {
    let start = pattern.split('*').next().unwrap_or_default();
    let candidates = ids.range(start..).take_while(move |id| id.starts_with(start));
    candidates.copied().filter(move |id| matches(pattern, id))
}

impl KnownFailure {
    /// Returns whether the entry is about `interop`. Other entries, even `*`, apply only to `run`.
    fn is_for_interop(&self) -> bool {
        self.case.starts_with(super::INTEROP_ID_PREFIX)
    }

    /// Says why the entry does not cover this failure of its test case.
    fn objection(&self, outcome: &Outcome) -> Option<String> {
        if outcome.has_crashed {
            let objection = "does not cover a crash, unless it has `crashes = true`";
            return (!self.crashes).then(|| objection.to_owned());
        }
        let requirement = self.requirement.as_deref()?;
        let is_covered = outcome.status() == OutcomeStatus::Inconclusive
            || outcome.violated().contains(&requirement)
            || self.current_requirement(outcome).is_some();
        (!is_covered).then(|| format!("covers only {requirement}"))
    }

    /// Returns the violated requirement if the entry names its predecessor in [`REATTRIBUTED`].
    fn current_requirement(&self, outcome: &Outcome) -> Option<&'static str> {
        let former = self.requirement.as_deref()?;
        outcome.violated().into_iter().filter(|current| *current != former).find(|current| {
            REATTRIBUTED.iter().any(|[case, from, to]| {
                matches(case, &outcome.case) && matches(from, former) && matches(to, current)
            })
        })
    }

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cases::Needs;
    use std::time::Duration;

    pub(super) fn outcome(case: &str, verdict: Verdict) -> Outcome {
        Outcome {
            case: case.to_owned(),
            ..Outcome::empty("n", Needs::Wire, verdict, Duration::ZERO)
        }
    }

    fn known(case: &str) -> Vec<KnownFailure> {
        vec![KnownFailure {
            case: case.to_owned(),
            reason: "not yet".to_owned(),
            place: "n.toml:7".to_owned(),
            requirement: None,
            crashes: false,
        }]
    }

    pub(super) const IDS: [&str; 2] = ["MGP1-FRM-010/a", "MGP1-FRM-010/b"];

    #[test]
    fn an_entry_whose_case_passes_is_stale_and_shows_the_lines_to_remove() {
        let outcomes = [outcome(IDS[0], Verdict::Pass)];
        let stale = stale_failures(&known("MGP1-FRM-010"), "n", &outcomes, IDS.into_iter());
        let line = stale[0].to_string();
        assert!(line.starts_with("n.toml:7: "), "{line}");
        assert!(line.contains(r#"case = "MGP1-FRM-010""#), "{line}");
    }

    #[test]
    fn an_entry_of_a_release_covers_its_failure_under_the_new_requirement_but_nothing_else() {
        let mut entries = known("*");
        entries[0].requirement = Some("MGP1-STO-005".to_owned());
        let apply = |requirement, has_crashed| {
            let failure = outcome(IDS[0], Verdict::fail(requirement, "x", "y"));
            let mut failure = Outcome { has_crashed, ..failure };
            apply_known_failures(&mut failure, &entries);
            (failure.status(), failure.note.unwrap_or_default())
        };
        let (status, note) = apply("MGP1-STO-001", false);
        assert_eq!(status, OutcomeStatus::Known);
        assert!(note.contains("n.toml:7 to MGP1-STO-001"), "{note}");
        assert_eq!(apply("MGP1-STO-005", false), (OutcomeStatus::Known, String::new()));
        assert_eq!(apply("MGP1-STO-006", false).0, OutcomeStatus::Fail);
        assert_eq!(apply("MGP1-STO-001", true).0, OutcomeStatus::Fail);
    }

    #[test]
    fn only_an_entry_that_matches_no_case_of_the_suite_is_stale() {
        let stale = |case| stale_failures(&known(case), "n", &[], IDS.into_iter()).len();
        assert_eq!(stale("MGP1-NON-*"), 1);
        assert_eq!(stale("MGP1-FRM-010/b"), 0);
    }

    #[test]
    fn run_and_interop_each_ignore_the_entries_of_the_other() {
        let stale =
            |case, ids: &[&str]| stale_failures(&known(case), "n", &[], ids.iter().copied()).len();
        assert_eq!(stale("interop/leave", &IDS), 0);
        assert_eq!(stale("MGP1-FRM-010", &["interop/leave"]), 0);
        assert_eq!(stale("interop/leave/java+n", &["interop/leave"]), 0);
        assert_eq!(stale("interop/levae/java+n", &["interop/leave"]), 1);
    }
}
