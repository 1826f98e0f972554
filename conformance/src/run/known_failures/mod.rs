//! Known failures are test cases that an implementation does not pass yet. An entry whose cases
//! pass fails the run, so that the list stays current.
//!
//! A newer suite must not change the exit status of an unchanged node. A test case that is newer
//! than an entry therefore never makes the entry stale, and may find the entry's bug again.

mod history;
mod recording;

use std::borrow::Cow;
use std::collections::BTreeSet;

use serde::Serialize;

use self::history::{HISTORY, History, Revision};
use super::{Outcome, OutcomeStatus};
use crate::cases::glob::matches;
use crate::implementation::KnownFailure;
use crate::verdict::Verdict;

pub use recording::{check_known_failures, write_known_failures};

/// Failures that a release attributed to another requirement, which the implementation files of that
/// release still name. Each row has patterns for the test case, the former requirement and the
/// current requirement.
const REATTRIBUTED: &[[&str; 3]] = &[
    ["*", "MGP1-STO-005", "MGP1-STO-001"],
    ["*", "MGP1-STO-005", "MGP1-STO-002"],
    ["*", "MGP1-STO-005", "MGP1-STO-003"],
    ["*", "MGP1-STO-005", "MGP1-STO-004"],
    ["*", "MGP1-LIV-011", "MGP1-LIV-012"],
    ["*/datagrams", "MGP1-NET-003", "MGP1-LIV-001"],
    ["MGP1-LEG-004/holds-no-id", "MGP1-LEG-004", "MGP1-STO-015"],
    ["MGP1-REC-013/skipped-entries", "MGP1-REC-013", "MGP1-REC-011"],
    ["MGP1-SEA-001/sealed", "MGP1-SEA-001", "MGP1-LIV-019"],
    ["MGP1-LIV-004/unsolicited-answers", "MGP1-LIV-004", "MGP1-ERR-002"],
    ["MGP1-SEA-009/reflected-datagram", "MGP1-LIV-001", "MGP1-SEA-009"],
    ["MGP1-SEA-009/replayed-datagrams", "MGP1-LIV-*", "MGP1-SEA-009"],
    ["MGP1-STO-011/deleted-keys-free-their-space", "MGP1-STO-005", "MGP1-STO-011"],
];

/// The first revision in which a case of sequences reports all its findings.
const ALL_FINDINGS: Revision = 5;

/// Symptoms that the model named before `ALL_FINDINGS`, each with a cause that it now names
/// instead.
const FORMER_SYMPTOMS: &[[&str; 2]] = &[
    ["MGP1-DIS-002", "MGP1-LIV-008"],
    ["MGP1-DIS-002", "MGP1-NET-004"],
    ["MGP1-ERR-001", "MGP1-MSG-002"],
    ["MGP1-LEA-003", "MGP1-JSN-014"],
    ["MGP1-LEA-004", "MGP1-LEA-001"],
    ["MGP1-LEA-004", "MGP1-LEA-002"],
    ["MGP1-LEA-004", "MGP1-LEA-005"],
    ["MGP1-LIV-002", "MGP1-LIV-008"],
    ["MGP1-LIV-002", "MGP1-NET-004"],
    ["MGP1-LIV-003", "MGP1-LIV-011"],
    ["MGP1-LIV-003", "MGP1-LIV-013"],
    ["MGP1-NET-004", "MGP1-LIV-008"],
    ["MGP1-NET-004", "MGP1-LIV-009"],
    ["MGP1-REC-006", "MGP1-SYN-007"],
    ["MGP1-STO-*", "MGP1-JSN-014"],
    ["MGP1-STO-*", "MGP1-LEA-003"],
    ["MGP1-STO-009", "MGP1-STO-008"],
    ["MGP1-STO-015", "MGP1-LIV-022"],
    ["MGP1-SYN-001", "MGP1-SYN-006"],
];

fn is_reattributed(case: &str, former: &str, current: &str) -> bool {
    REATTRIBUTED.iter().any(|[cases, from, to]| {
        matches(cases, case) && matches(from, former) && matches(to, current)
    })
}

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
    apply(outcome, entries, &HISTORY);
}

fn apply<'a>(
    outcome: &mut Outcome,
    entries: impl IntoIterator<Item = &'a KnownFailure>,
    history: &History,
) {
    let is_interop = outcome.cluster.is_some();
    let entries =
        Vec::from_iter(entries.into_iter().filter(|it| it.is_for_interop() == is_interop));
    // Before `ALL_FINDINGS`, a case of sequences reported only its first finding. An entry from then
    // could not list the later findings, which are often symptoms of the same bug.
    let mut hiding: Option<&KnownFailure> = None;
    outcome.match_findings(|alone| {
        apply_to_verdict(alone, &entries, history);
        // The model used to report a symptom of this requirement, which could be any other one.
        let is_renamed = alone.case.starts_with(crate::sequences::CASE_PREFIX)
            && alone.violated() == ["MGP1-NET-002"];
        let hides = |entry: &&KnownFailure| {
            entry.revision(history) < ALL_FINDINGS
                && entry.names(&alone.case)
                && (is_renamed || entry.objection(alone).is_none())
        };
        hiding = hiding.or_else(|| entries.iter().copied().find(hides));
        if let Some(entry) = hiding {
            entry.cover_later_finding(alone);
        }
    });
}

fn apply_to_verdict(outcome: &mut Outcome, entries: &[&KnownFailure], history: &History) {
    if !can_be_known(outcome) {
        return;
    }
    for entry in entries {
        if !entry.names(&outcome.case) {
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
    for entry in entries {
        if entry.cover_newer_case(outcome, |id| entry.lists(id), history) {
            return;
        }
    }
}

fn can_be_known(outcome: &Outcome) -> bool {
    matches!(
        outcome.status(),
        OutcomeStatus::Fail | OutcomeStatus::Warning | OutcomeStatus::Inconclusive
    )
}

/// Completes the known failures after a run, and returns advice about entries that may be obsolete.
///
/// The bug of an entry without a `requirement` is whatever its test cases violate, which is known
/// only once those cases have run.
pub(crate) fn settle_known_failures(
    known: &[KnownFailure],
    implementation: &str,
    outcomes: &mut [Outcome],
) -> Vec<String> {
    settle(known, implementation, outcomes, &HISTORY)
}

fn settle(
    known: &[KnownFailure],
    implementation: &str,
    outcomes: &mut [Outcome],
    history: &History,
) -> Vec<String> {
    let mut advice = Vec::new();
    for entry in known.iter().filter(|entry| !entry.is_for_interop()) {
        let named =
            outcomes.iter().filter(|it| it.involves(implementation) && entry.names(&it.case));
        let (newer, older): (Vec<&Outcome>, Vec<&Outcome>) =
            named.partition(|it| entry.predates(&it.case, history));
        if newer.iter().any(|it| it.verdict == Verdict::Pass)
            && !newer.iter().any(|it| it.is_problem())
            && older.iter().all(|it| it.status() == OutcomeStatus::Skipped)
        {
            advice.push(format!(
                "{}: known failure `{}` passed in this run, but its test cases are newer than the \
                 entry; remove the entry if it also passes in a complete run",
                entry.place, entry.case
            ));
        }
        if entry.requirement.is_none() {
            // If all of the entry's cases have changed, only they can show what its bug violates.
            let witnesses = if older.is_empty() { newer } else { older };
            let violated: BTreeSet<&str> = witnesses.iter().flat_map(|it| it.violated()).collect();
            let is_open = |it: &&mut Outcome| it.involves(implementation) && can_be_known(it);
            for outcome in outcomes.iter_mut().filter(is_open) {
                outcome.match_findings(|alone| {
                    if can_be_known(alone) {
                        entry.cover_newer_case(alone, |id| violated.contains(id), history);
                    }
                });
            }
        }
    }
    advice
}

/// Returns the entries whose test cases pass or do not exist. `ids` lists every test case or every
/// scenario, because an entry is not stale just because this run left out its case.
pub fn stale_failures<'a>(
    known: &[KnownFailure],
    implementation: &str,
    outcomes: &[Outcome],
    ids: impl Iterator<Item = &'a str>,
) -> Vec<StaleFailure> {
    stale(known, implementation, outcomes, ids, &HISTORY)
}

fn stale<'a>(
    known: &[KnownFailure],
    implementation: &str,
    outcomes: &[Outcome],
    ids: impl Iterator<Item = &'a str>,
    history: &History,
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
        let pattern = entry.pattern();
        let passing = matching(&passed, &pattern).filter(|id| !entry.predates(id, history));
        let passing: Vec<&str> = passing.take(SHOWN).collect();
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

    /// Returns the pattern of the entry. The id of an interop cell has the cluster's names in
    /// alphabetical order, but the matrix shows them in another order, so an entry may use either.
    fn pattern(&self) -> Cow<'_, str> {
        match self.case.rsplit_once('/') {
            Some((scenario, cluster)) if self.is_for_interop() && !cluster.contains('*') => {
                let mut names = Vec::from_iter(cluster.split('+').map(str::trim));
                names.sort_unstable();
                format!("{scenario}/{}", names.join("+")).into()
            }
            _ => self.case.as_str().into(),
        }
    }

    fn names(&self, case: &str) -> bool {
        matches(&self.pattern(), case)
    }

    /// Returns the revision that the entry describes. Without the field, that can be any revision
    /// that has its test case, so the entry gets the benefit of the oldest.
    fn revision(&self, history: &History) -> Revision {
        self.revision.unwrap_or_else(|| history.added(&self.case))
    }

    /// Returns whether a test case was added or changed after the entry was written.
    fn predates(&self, case: &str, history: &History) -> bool {
        history.is_newer(case, self.revision(history))
    }

    /// Returns whether the entry's bug violates a requirement, as far as the entry itself says.
    fn lists(&self, requirement: &str) -> bool {
        let own = self.case.split_once('/').map_or(&*self.case, |(requirement, _)| requirement);
        let listed = self.requirement.as_deref().unwrap_or(own);
        listed == requirement || self.is_renamed(&self.case, listed, requirement)
    }

    /// Marks the failure of a newer test case as known if it shows the entry's bug again, and returns
    /// whether it did. An inconclusive case shows no new bug, and the listed bug may be its cause.
    fn cover_newer_case(
        &self,
        outcome: &mut Outcome,
        is_listed: impl Fn(&str) -> bool,
        history: &History,
    ) -> bool {
        let violated = outcome.violated();
        let is_same_bug = outcome.status() == OutcomeStatus::Inconclusive
            || !violated.is_empty() && violated.into_iter().all(is_listed);
        let is_covered = is_same_bug
            && (self.crashes || !outcome.has_crashed)
            && self.predates(&outcome.case, history);
        if is_covered {
            outcome.known_failure = Some(self.reason.clone());
            outcome.note = Some(format!(
                "this case is newer than the known failure at {}, which covers it",
                self.place
            ));
        }
        is_covered
    }

    /// Marks a finding as known that the entry's own finding hid when the entry was written.
    fn cover_later_finding(&self, alone: &mut Outcome) {
        if alone.status() == OutcomeStatus::Fail && (self.crashes || !alone.has_crashed) {
            alone.known_failure = Some(self.reason.clone());
            alone.note = Some(format!(
                "the known failure at {} is from an earlier suite, so it also covers findings that \
                 it does not list; remove it and record the failures again with --write-known-failures",
                self.place
            ));
        }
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

    /// Returns whether the suite that wrote the entry reported `former` where this one reports
    /// `current`.
    fn is_renamed(&self, case: &str, former: &str, current: &str) -> bool {
        let is_symptom =
            |[symptom, cause]: &[&str; 2]| matches(symptom, former) && *cause == current;
        is_reattributed(case, former, current)
            || case.starts_with(crate::sequences::CASE_PREFIX)
                && self.revision.is_none_or(|revision| revision < ALL_FINDINGS)
                && FORMER_SYMPTOMS.iter().any(is_symptom)
    }

    /// Returns the violated requirement if the entry names the requirement that was reported
    /// before.
    fn current_requirement(&self, outcome: &Outcome) -> Option<&'static str> {
        let former = self.requirement.as_deref()?;
        let mut others = outcome.violated().into_iter().filter(|current| *current != former);
        others.find(|current| self.is_renamed(&outcome.case, former, current))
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
            revision: None,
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
    fn only_an_entry_of_a_release_covers_the_cause_of_a_symptom_that_the_model_used_to_name() {
        const CASE: &str = "MGP1-ERR-004/sequences-1";
        let status = |revision, violated| {
            let requirement = Some("MGP1-LEA-004".to_owned());
            let entry = KnownFailure { requirement, revision, ..known(CASE).remove(0) };
            let mut failure = outcome(CASE, Verdict::fail(violated, "x", "y"));
            apply_known_failures(&mut failure, [&entry]);
            failure.status()
        };
        assert_eq!(status(None, "MGP1-LEA-002"), OutcomeStatus::Known);
        assert_eq!(status(None, "MGP1-LEA-003"), OutcomeStatus::Fail);
        assert_eq!(status(Some(ALL_FINDINGS), "MGP1-LEA-002"), OutcomeStatus::Fail);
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

    #[test]
    fn an_interop_entry_may_name_the_cluster_in_any_order() {
        for case in ["interop/join/rust+n", "interop/join/n+rust", "interop/join/rust + n"] {
            assert!(known(case)[0].names("interop/join/n+rust"), "{case}");
            assert!(!known(case)[0].names("interop/join/java+n"), "{case}");
        }
    }

    const ADDED: &str = "MGP1-FRM-010/added";
    const CHANGED: &str = "MGP1-JSN-004/changed";

    fn history() -> History {
        let text =
            format!("[[revisions]]\nrevision = 2\nadded = ['{ADDED}']\nchanged = ['{CHANGED}']");
        History::parse(&text).unwrap()
    }

    fn status(entry: &KnownFailure, mut outcome: Outcome) -> OutcomeStatus {
        apply(&mut outcome, [entry], &history());
        outcome.status()
    }

    fn violates(case: &str, requirement: &str) -> Outcome {
        outcome(case, Verdict::fail(requirement, "x", "y"))
    }

    #[test]
    fn a_newer_case_may_find_a_listed_bug_again_but_no_other_bug() {
        let requirement = Some("MGP1-STO-006".to_owned());
        let entry = KnownFailure { requirement, ..known(IDS[0]).remove(0) };
        for case in [ADDED, CHANGED] {
            assert_eq!(status(&entry, violates(case, "MGP1-STO-006")), OutcomeStatus::Known);
            assert_eq!(status(&entry, violates(case, "MGP1-FRM-010")), OutcomeStatus::Fail);
            let crash = Outcome { has_crashed: true, ..violates(case, "MGP1-STO-006") };
            assert_eq!(status(&entry, crash), OutcomeStatus::Fail);
            let inconclusive = outcome(case, Verdict::inconclusive("x", "y"));
            assert_eq!(status(&entry, inconclusive), OutcomeStatus::Known);
        }
    }

    #[test]
    fn a_case_that_passed_when_the_entry_was_written_must_still_pass() {
        let old = known(IDS[0]).remove(0);
        assert_eq!(status(&old, violates(IDS[1], "MGP1-FRM-010")), OutcomeStatus::Fail);
        assert_eq!(status(&old, violates(ADDED, "MGP1-FRM-010")), OutcomeStatus::Known);
        let new = KnownFailure { revision: Some(2), ..old };
        assert_eq!(status(&new, violates(ADDED, "MGP1-FRM-010")), OutcomeStatus::Fail);
    }

    #[test]
    fn an_entry_without_a_requirement_lists_what_its_case_violates() {
        let entries = known(IDS[0]);
        let mut outcomes = [
            violates(ADDED, "MGP1-STO-006"),
            violates(CHANGED, "MGP1-STO-007"),
            violates(IDS[0], "MGP1-STO-006"),
        ];
        settle(&entries, "n", &mut outcomes, &history());
        assert_eq!(outcomes[0].status(), OutcomeStatus::Known);
        assert_eq!(outcomes[1].status(), OutcomeStatus::Fail);
    }

    #[test]
    fn a_newer_case_that_passes_gives_advice_instead_of_making_an_entry_stale() {
        let check = |pattern, revision, case| {
            let entries = [KnownFailure { revision, ..known(pattern).remove(0) }];
            let mut outcomes = [outcome(case, Verdict::Pass)];
            let stale = stale(&entries, "n", &outcomes, [case].into_iter(), &history());
            (stale.len(), settle(&entries, "n", &mut outcomes, &history()).len())
        };
        assert_eq!(check("MGP1-FRM-010/*", None, ADDED), (0, 1));
        assert_eq!(check(CHANGED, None, CHANGED), (0, 1));
        assert_eq!(check("MGP1-FRM-010/*", None, IDS[0]), (1, 0));
        assert_eq!(check(ADDED, None, ADDED), (1, 0));
        assert_eq!(check(CHANGED, Some(2), CHANGED), (1, 0));
    }
}
