//! Known failures are test cases that an implementation does not pass yet. An entry whose cases
//! pass fails the run, so that the list stays current.
//!
//! A newer suite must not change the exit status of an unchanged node, so an entry covers a failure
//! in any of these cases:
//!
//! 1. A case that the entry names, if the case violates the entry's requirement.
//! 2. A case that is newer than the entry, if the case violates that same requirement.
//! 3. A case that was added after the whole file was recorded, whatever the case violates. One bug
//!    can fail the cases of many requirements.
//!
//! The last two could hide a regression, so the run warns about them. A case that is newer than an
//! entry never makes the entry stale.

mod history;
mod recording;
mod renamed;

use std::borrow::Cow;
use std::collections::BTreeSet;

use serde::Serialize;

use self::history::{HISTORY, History, Revision};
use self::renamed::{ANY, is_renamed};
use super::{Outcome, OutcomeStatus};
use crate::cases::{OVER_UDP, glob::matches};
use crate::implementation::KnownFailure;
use crate::verdict::Verdict;

pub use recording::{check_known_failures, write_known_failures};

/// The first revision in which a case of sequences reports all its findings.
const ALL_FINDINGS: Revision = 5;
/// A file is treated as recorded at this revision or later. Otherwise one handwritten entry without
/// the field `revision`, which this revision introduced, would excuse a large part of the suite.
const OLDEST_FILE: Revision = 5;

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
    if outcome.is_problem() {
        let entries = entries.into_iter().map(|known| Entry::new(known, &[], &HISTORY));
        apply(outcome, &mut Vec::from_iter(entries));
    }
}

/// Applies the known failures again after a run, when the results of each entry's own test cases
/// are known. Returns warnings about entries that are out of date.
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
    let is_interop = outcomes.iter().any(|it| it.cluster.is_some());
    let known = known.iter().filter(|it| it.is_for_interop() == is_interop);
    let own = Vec::from_iter(outcomes.iter().filter(|it| it.involves(implementation)));
    let mut entries = Vec::from_iter(known.map(|it| Entry::new(it, &own, history)));
    for outcome in outcomes.iter_mut().filter(|it| it.involves(implementation) && it.is_problem()) {
        if !is_interop {
            apply(outcome, &mut entries);
        } else if outcome.known_failure.is_some() {
            // An entry of another implementation may be what covers the outcome, so it must stay.
            apply(&mut outcome.clone(), &mut entries);
        }
    }
    entries.iter().flat_map(Entry::warnings).collect()
}

fn apply(outcome: &mut Outcome, entries: &mut [Entry<'_>]) {
    let is_interop = outcome.cluster.is_some();
    let mut entries =
        Vec::from_iter(entries.iter_mut().filter(|it| it.known.is_for_interop() == is_interop));
    let file_revision = entries.iter().map(|it| it.revision).fold(OLDEST_FILE, Revision::max);
    // Before `ALL_FINDINGS`, a case of sequences reported only its first finding. An entry from then
    // could not list the later findings, which are often symptoms of the same bug.
    let mut first_finding: Option<usize> = None;
    outcome.match_findings(|alone| {
        (alone.known_failure, alone.note) = (None, None);
        if !matches!(
            alone.status(),
            OutcomeStatus::Fail | OutcomeStatus::Warning | OutcomeStatus::Inconclusive
        ) {
            return;
        }
        if let Some(index) = entries.iter().position(|entry| entry.covers_own_case(alone)) {
            first_finding =
                first_finding.or((entries[index].revision < ALL_FINDINGS).then_some(index));
            return entries[index].mark_own_case(alone);
        }
        let hides = |index: &usize| {
            alone.status() == OutcomeStatus::Fail && entries[*index].allows_crash(alone)
        };
        let newer = entries.iter().position(|entry| entry.covers_newer_case(alone));
        let added = entries.iter().position(|it| it.covers_added_case(alone, file_revision));
        match newer.or(added).or(first_finding.filter(hides)) {
            Some(index) => entries[index].mark_unlisted(alone),
            None => alone.note = entries.iter().find_map(|entry| entry.objection(alone)),
        }
    });
}

/// A known failure, with what a run has shown about it.
struct Entry<'a> {
    known: &'a KnownFailure,
    history: &'a History,
    revision: Revision,
    /// The requirements that the entry's bug violates.
    requirements: BTreeSet<&'a str>,
    /// Whether some of the entry's own test cases passed, and none had a problem.
    has_passed: bool,
    /// Whether the entry's bug seems fixed, although none of the passes makes the entry stale.
    may_be_fixed: bool,
    /// The test cases in which the entry has covered a failure that it does not list.
    unlisted: BTreeSet<String>,
}

impl<'a> Entry<'a> {
    fn new(known: &'a KnownFailure, outcomes: &[&Outcome], history: &'a History) -> Self {
        let own = Vec::from_iter(outcomes.iter().copied().filter(|it| known.names(&it.case)));
        let has_passed = own.iter().any(|it| it.verdict == Verdict::Pass)
            && !own.iter().any(|it| it.is_problem());
        let proves_fix =
            |it: &&Outcome| it.verdict == Verdict::Pass && known.is_refuted_by(&it.case, history);
        let may_be_fixed = has_passed && !own.iter().any(proves_fix);
        let (newer, older): (Vec<_>, Vec<_>) =
            own.into_iter().partition(|it| known.predates(&it.case, history));
        let in_id = known.case.split('/').next().unwrap_or_default();
        let mut requirements = BTreeSet::from([known.requirement.as_deref().unwrap_or(in_id)]);
        if known.requirement.is_none() {
            // If all of the entry's cases have changed, only they can show what its bug violates.
            let witnesses = if older.is_empty() { newer } else { older };
            requirements.extend(witnesses.iter().flat_map(|it| -> Vec<&'a str> { it.violated() }));
        }
        let (revision, unlisted) = (known.revision(history), BTreeSet::new());
        Self { known, history, revision, requirements, has_passed, may_be_fixed, unlisted }
    }

    /// Returns whether the entry lists a requirement, or the name that it used to have in a case.
    fn lists(&self, case: &str, id: &str) -> bool {
        self.requirements.iter().any(|it| *it == id || is_renamed(self.revision, case, it, id))
    }

    fn allows_crash(&self, outcome: &Outcome) -> bool {
        self.known.crashes || !outcome.has_crashed
    }

    fn covers_own_case(&self, outcome: &Outcome) -> bool {
        let mut ids = outcome.violated().into_iter().chain(outcome.symptom());
        let case = &outcome.case;
        self.known.names(case)
            && self.allows_crash(outcome)
            && (outcome.has_crashed
                || self.known.requirement.is_none()
                || outcome.status() == OutcomeStatus::Inconclusive
                || ids.any(|id| self.lists(case, id) || is_renamed(self.revision, case, ANY, id)))
    }

    /// Returns whether a newer test case shows the entry's bug again. An inconclusive case shows no
    /// new bug, and the entry's bug may be its cause, unless that bug is gone.
    fn covers_newer_case(&self, outcome: &Outcome) -> bool {
        let is_listed = |id: &str| self.lists(&self.known.case, id);
        let is_same_bug = || match &outcome.violated()[..] {
            [] => outcome.status() == OutcomeStatus::Inconclusive && !self.has_passed,
            ids => ids.iter().copied().all(is_listed) || outcome.symptom().is_some_and(is_listed),
        };
        self.known.predates(&outcome.case, self.history)
            && self.allows_crash(outcome)
            && is_same_bug()
    }

    /// Returns whether a test case that was added after the file was recorded has failed, possibly
    /// because of the entry's bug. A failing timeline over UDP is always covered, because those
    /// timelines reach hundreds of states that no older case over UDP tests.
    fn covers_added_case(&self, outcome: &Outcome, file_revision: Revision) -> bool {
        self.history.added(&outcome.case) > file_revision
            && outcome.status() == OutcomeStatus::Fail
            && (outcome.case.ends_with(OVER_UDP) || self.allows_crash(outcome) && !self.has_passed)
    }

    fn mark_own_case(&self, outcome: &mut Outcome) {
        let KnownFailure { reason, place, requirement, .. } = self.known;
        let violated = if outcome.has_crashed { Vec::new() } else { outcome.violated() };
        let is_outdated = requirement.as_deref().is_some_and(|id| !violated.contains(&id));
        outcome.known_failure = Some(reason.clone());
        outcome.note = (violated.first().filter(|_| is_outdated))
            .map(|id| format!("change `requirement` at {place} to {id}, which is now reported"));
    }

    fn mark_unlisted(&mut self, outcome: &mut Outcome) {
        let KnownFailure { reason, place, .. } = self.known;
        self.unlisted.insert(outcome.case.clone());
        outcome.known_failure = Some(reason.clone());
        outcome.note = Some(format!(
            "this failure is not listed, but the older known failure at {place} covers it; unless it \
             is a regression, record it with --write-known-failures"
        ));
    }

    /// Says why the entry does not cover a failure, if it names the test case.
    fn objection(&self, outcome: &Outcome) -> Option<String> {
        let why = match &self.known.requirement {
            _ if !self.known.names(&outcome.case) => return None,
            Some(requirement) if !outcome.has_crashed => format!("covers only {requirement}"),
            _ => "does not cover a crash, unless it has `crashes = true`".to_owned(),
        };
        Some(format!("the known failure at {} {why}", self.known.place))
    }

    fn warnings(&self) -> impl Iterator<Item = String> {
        let KnownFailure { place, case, revision, .. } = self.known;
        let line = format!("`revision = {}`", self.history.current());
        let unlisted = Vec::from_iter(self.unlisted.iter().map(String::as_str)).join(", ");
        let outdated = match (revision, unlisted.is_empty()) {
            (Some(_), true) => None,
            (None, true) => Some(format!(
                "has no `revision`, so it can hide a regression; add the line {line}, or use \
                 --write-known-failures"
            )),
            (_, false) => Some(format!(
                "also covered failures that it does not list, in {unlisted}; unless they are \
                 regressions, use --write-known-failures to list them and to set {line}"
            )),
        };
        let passed = "passed in this run, but only in newer test cases or in timelines over UDP; \
                      remove the entry if its bug is fixed";
        let texts = outdated.into_iter().chain(self.may_be_fixed.then(|| passed.to_owned()));
        texts.map(move |text| format!("{place}: known failure `{case}` {text}"))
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
        let passing = matching(&passed, &pattern).filter(|id| entry.is_refuted_by(id, history));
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

    /// Returns whether a pass of this test case makes the entry stale. Over UDP, a timeline can miss a
    /// bug that it finds in virtual time or in another run.
    fn is_refuted_by(&self, case: &str, history: &History) -> bool {
        !self.predates(case, history) && !case.ends_with(OVER_UDP)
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
    use crate::spec::requirements::RequirementId;
    use crate::verdict::Violation;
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
        assert_eq!(status(None, "MGP1-NET-002"), OutcomeStatus::Known);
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
        apply(&mut outcome, &mut [Entry::new(entry, &[], &history())]);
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

    const TIMELINE: &str = "MGP1-LIV-008/suspect/over-udp";

    #[test]
    fn a_case_that_the_file_cannot_know_only_warns_until_the_file_is_recorded_again() {
        let check = |revision, case| {
            let entries = [KnownFailure { revision, ..known(IDS[0]).remove(0) }];
            let mut outcomes = [violates(case, "MGP1-LIV-008"), violates(IDS[0], "MGP1-FRM-010")];
            let warnings = settle_known_failures(&entries, "n", &mut outcomes);
            (outcomes[0].status(), warnings.concat().contains(case))
        };
        let (warns, fails) = ((OutcomeStatus::Known, true), (OutcomeStatus::Fail, false));
        assert_eq!(check(None, TIMELINE), warns);
        assert_eq!(check(Some(6), TIMELINE), warns);
        assert_eq!(check(Some(7), TIMELINE), fails);
        assert_eq!(check(Some(5), "MGP1-DIS-003/renewal"), warns);
        assert_eq!(check(Some(6), "MGP1-DIS-003/renewal"), fails);
        assert_eq!(check(None, "MGP1-LIV-008/silent-member"), fails);
    }

    #[test]
    fn a_timeline_that_passes_over_udp_makes_no_entry_stale() {
        let entries =
            [KnownFailure { revision: Some(7), ..known("MGP1-LIV-008/suspect").remove(0) }];
        let outcomes = [outcome(TIMELINE, Verdict::Pass)];
        assert_eq!(stale_failures(&entries, "n", &outcomes, [TIMELINE].into_iter()), []);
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
            let warnings = settle(&entries, "n", &mut outcomes, &history());
            (stale.len(), warnings.iter().filter(|it| it.contains("passed in this run")).count())
        };
        assert_eq!(check("MGP1-FRM-010/*", None, ADDED), (0, 1));
        assert_eq!(check(CHANGED, None, CHANGED), (0, 1));
        assert_eq!(check("MGP1-FRM-010/*", None, IDS[0]), (1, 0));
        assert_eq!(check(ADDED, None, ADDED), (1, 0));
        assert_eq!(check(CHANGED, Some(2), CHANGED), (1, 0));
    }

    fn warnings(revision: Option<Revision>, outcomes: &mut [Outcome]) -> Vec<String> {
        let entries = [KnownFailure { revision, ..known(IDS[0]).remove(0) }];
        settle(&entries, "n", outcomes, &history())
    }

    #[test]
    fn an_entry_without_a_revision_gets_a_warning_with_the_line_to_add() {
        let mut outcomes = [violates(IDS[0], "MGP1-FRM-010")];
        let [warning] = &warnings(None, &mut outcomes)[..] else { panic!("expected one warning") };
        assert!(
            warning.starts_with("n.toml:7: ") && warning.contains("`revision = 2`"),
            "{warning}"
        );
        assert_eq!(outcomes[0].status(), OutcomeStatus::Known);
        assert!(warnings(Some(1), &mut outcomes).is_empty());
    }

    #[test]
    fn run_does_not_warn_about_an_entry_for_interop() {
        let mut outcomes = [outcome(IDS[0], Verdict::Pass)];
        assert!(settle(&known("interop/leave"), "n", &mut outcomes, &history()).is_empty());
    }

    #[test]
    fn a_warning_names_the_cases_that_an_entry_covers_beyond_its_own() {
        let mut outcomes = [IDS[0], ADDED, CHANGED].map(|case| violates(case, "MGP1-FRM-010"));
        for revision in [None, Some(1)] {
            let warning = warnings(revision, &mut outcomes).remove(0);
            assert!(warning.contains(&format!(" in {ADDED}, {CHANGED}; ")), "{warning}");
            assert!(warning.contains("`revision = 2`"), "{warning}");
        }
        assert!(warnings(Some(2), &mut outcomes).is_empty());
        assert_eq!(outcomes[1].status(), OutcomeStatus::Fail);
    }

    #[test]
    fn an_entry_whose_own_case_passes_excuses_no_inconclusive_case() {
        let status = |own: Outcome| {
            let mut outcomes = [own, outcome(CHANGED, Verdict::inconclusive("x", "y"))];
            apply(&mut outcomes[1], &mut [Entry::new(&known(IDS[0])[0], &[], &history())]);
            warnings(None, &mut outcomes);
            outcomes[1].status()
        };
        assert_eq!(status(violates(IDS[0], "MGP1-FRM-010")), OutcomeStatus::Known);
        assert_eq!(status(outcome(IDS[0], Verdict::Pass)), OutcomeStatus::Inconclusive);
    }

    #[test]
    fn an_entry_covers_its_failure_after_it_was_traced_to_a_precondition() {
        let status = |listed: &str| {
            let requirement = Some(listed.to_owned());
            let entry = KnownFailure { requirement, revision: Some(2), ..known(IDS[0]).remove(0) };
            let symptom = Some(RequirementId::new("MGP1-NET-004"));
            let traced = Violation { symptom, ..Violation::new("MGP1-LIV-009", "x", "y") };
            status(&entry, outcome(IDS[0], Verdict::Fail(Box::new(traced))))
        };
        assert_eq!(status("MGP1-NET-004"), OutcomeStatus::Known);
        assert_eq!(status("MGP1-LIV-009"), OutcomeStatus::Known);
        assert_eq!(status("MGP1-NET-002"), OutcomeStatus::Fail);
    }
}
