//! Known failures are test cases that an implementation does not pass yet.
//!
//! An *entry* in the implementation file names test cases, and optionally a requirement and the
//! [revision](history) of the suite that recorded it. Four rules say what an entry *covers*:
//!
//! 1. An entry covers the cases that it names, if they violate its requirement. It *lists* those
//!    failures.
//! 2. While one of those cases still fails, the entry also covers the failures that its bug may
//!    cause in newer cases, with a warning. A newer suite then keeps the exit status of an
//!    unchanged node.
//! 3. An entry whose case passes is [stale](stale::stale_failures), and fails the run.
//! 4. A known failure hides no proven violation of a requirement that no entry names, except for
//!    the effects of an invalid datagram that the node has accepted.

mod history;
pub(super) mod recording;
mod renamed;
pub(super) mod stale;

use std::borrow::Cow;
use std::collections::BTreeSet;

use self::history::{CaseRevisions, HISTORY, Revision};
use self::renamed::{ANY, is_renamed};
use super::outcome::status::OutcomeStatus;
use super::outcome::{INTEROP_ID_PREFIX, Outcome};
use crate::cases::{OVER_UDP, glob::matches};
use crate::implementation::KnownFailure;
use crate::oracle::{self, sealed};
use crate::sequences::CASE_PREFIX;
use crate::verdict::{Direction, LoggedDatagram, Verdict, Violation};

/// The first revision whose entries say their revision, and list all findings of a case of sequences.
const EXACT_ENTRIES: Revision = 5;
/// The first revision that checks datagrams against a node's history.
const HISTORY_CHECKS: Revision = 9;
/// The first revision that reports a proven violation beside a known failure of the same case.
const FURTHER_PROOFS: Revision = 10;
/// The first revision that takes a panic after a stop signal for a crash.
const CRASHES_DURING_STOP: Revision = 10;
/// What earlier revisions reported for such a panic: a missing leave message, or a wrong exit status.
const STOP_REQUIREMENTS: [&str; 2] = ["MGP1-LIV-019", "MGP1-LIV-020"];

/// Marks a failure as known if one of the entries lists it. Otherwise notes why an entry that names
/// its test case does not.
pub fn apply_known_failures<'a>(
    outcome: &mut Outcome,
    entries: impl IntoIterator<Item = &'a KnownFailure>,
) {
    if outcome.is_problem() {
        let entries = entries.into_iter().map(|known| Entry::new(known, &HISTORY));
        apply(outcome, &mut Vec::from_iter(entries));
    }
}

/// Returns whether a failure will be known at the end of the run if every entry still fails.
pub(super) fn may_be_known(outcome: &Outcome, entries: &[KnownFailure]) -> bool {
    let failing = |known| Entry { still_fails: true, ..Entry::new(known, &HISTORY) };
    let mut outcome = outcome.clone();
    apply(&mut outcome, &mut Vec::from_iter(entries.iter().map(failing)));
    outcome.status() == OutcomeStatus::Known
}

/// Lets the entries that still fail cover newer cases, unless the run `is_strict`. Returns warnings
/// about entries that are out of date.
pub fn settle_known_failures(
    known: &[KnownFailure],
    implementation: &str,
    outcomes: &mut [Outcome],
    is_strict: bool,
) -> Vec<String> {
    // Reading the history builds all test cases again, and only an entry needs it.
    let history = if known.is_empty() { &CaseRevisions::default() } else { &*HISTORY };
    settle(known, implementation, outcomes, is_strict, history)
}

fn settle(
    known: &[KnownFailure],
    implementation: &str,
    outcomes: &mut [Outcome],
    is_strict: bool,
    history: &CaseRevisions,
) -> Vec<String> {
    let is_interop = outcomes.iter().any(|outcome| outcome.cluster.is_some());
    let known = known.iter().filter(|known| known.is_for_interop() == is_interop);
    let mut entries = Vec::from_iter(known.map(|known| Entry::new(known, history)));
    let own =
        Vec::from_iter(outcomes.iter_mut().filter(|outcome| outcome.involves(implementation)));

    for entry in &mut entries {
        own.iter().for_each(|outcome| entry.observe(outcome));
        entry.still_fails &= !is_strict;
    }

    for outcome in own {
        // An entry of another implementation may cover the failure of a cluster.
        let is_covered = is_interop && outcome.known_failure.is_some();
        if outcome.is_problem() && !is_covered {
            apply(outcome, &mut entries);
        }
        uncover_further_proof(outcome, &mut entries);
    }
    entries.iter().flat_map(Entry::warnings).collect()
}

/// Applies the first two rules to each finding of an outcome.
fn apply(outcome: &mut Outcome, entries: &mut [Entry<'_>]) {
    let is_interop = outcome.cluster.is_some();
    let mut entries = Vec::from_iter(
        entries.iter_mut().filter(|entry| entry.known.is_for_interop() == is_interop),
    );
    // Without the floor, one entry without a revision would excuse a large part of the suite.
    let recorded = entries.iter().map(|entry| entry.revision).fold(EXACT_ENTRIES, Revision::max);

    outcome.match_findings(|failure| {
        failure.known_failure = None;
        failure.note = None;
        if let Some(entry) = entries.iter().find(|entry| entry.lists(failure)) {
            entry.mark_listed(failure);
        } else if let Some(entry) =
            entries.iter_mut().find(|entry| entry.may_cause(failure, recorded))
        {
            entry.mark_unlisted(failure);
        } else if is_coverable(failure) {
            failure.note = entries.iter().find_map(|entry| entry.objection(failure));
        }
    });
}

/// The fourth rule. An entry for any case counts, because chance decides which case reports a
/// violation in the traffic.
fn uncover_further_proof(outcome: &mut Outcome, entries: &mut [Entry<'_>]) {
    let is_expected = |id: &str| {
        entries.iter().any(|entry| {
            let is_listed_here =
                entry.known.names(&outcome.case) && entry.is_listed(&outcome.case, id);
            entry.requirements.contains(id) || is_listed_here
        })
    };

    let mut proofs = outcome.further_proofs.iter().filter(|proof| !is_consequence(proof, outcome));
    let Some(proof) = proofs.find(|proof| !is_expected(&proof.requirement)).cloned() else {
        return;
    };
    let Some(entry) = entries.iter_mut().find(|entry| entry.lists(outcome)) else { return };

    // The suite that the entry describes did not show the proof, so the node may be unchanged.
    if entry.revision < FURTHER_PROOFS && entry.still_fails {
        entry.mark_unlisted(outcome);
        return;
    }

    let place = &entry.known.place;
    let id = proof.requirement;
    outcome.known_failure = None;
    outcome.note = Some(format!("the known failure at {place} does not cover {id}"));
    // The report of a cluster lists all its findings anyway.
    if outcome.cluster.is_none() {
        outcome.verdict = Verdict::Fail(Box::new(proof));
    }
}

/// A node that accepts an invalid datagram also acts on it. The traffic checker cannot read that
/// datagram, so it takes each effect for another violation. Only the format of what the node sends
/// does not depend on the node's state.
fn is_consequence(proof: &Violation, outcome: &Outcome) -> bool {
    matches!(&outcome.verdict, Verdict::Fail(failure) if is_failure_to_reject(failure))
        && !is_about_format(proof)
}

/// Returns whether the failure violates a rule for rejecting datagrams.
fn is_failure_to_reject(failure: &Violation) -> bool {
    /// These rules are only about rejected datagrams, which can be well-formed, as plaintext is.
    const ONLY_ABOUT_REJECTION: [&str; 2] = ["MGP1-ERR-002", "MGP1-SEA-003"];
    let is_invalid_input = |datagram: &LoggedDatagram| {
        datagram.direction == Direction::Received
            && oracle::decode(&sealed::readable(&datagram.bytes)).message().is_none()
    };
    let shows_invalid_input =
        || is_about_format(failure) && failure.evidence.iter().any(is_invalid_input);
    ONLY_ABOUT_REJECTION.contains(&failure.requirement.as_str()) || shows_invalid_input()
}

fn is_about_format(violation: &Violation) -> bool {
    ["FRM", "JSN", "ENV", "MSG", "SEA"]
        .contains(&violation.requirement.requirement().group.as_str())
}

/// Returns whether a check of the node's history found the failure.
fn is_from_history(failure: &Outcome) -> bool {
    matches!(&failure.verdict, Verdict::Fail(violation) if violation.history_check.is_some())
}

fn is_coverable(outcome: &Outcome) -> bool {
    matches!(
        outcome.verdict,
        Verdict::Fail(_) | Verdict::ClusterFailed(_) | Verdict::Inconclusive(_)
    )
}

/// A known failure, with what a run has shown about it.
struct Entry<'a> {
    known: &'a KnownFailure,
    history: &'a CaseRevisions,
    revision: Revision,
    /// The requirements that the entry's bug violates.
    requirements: BTreeSet<&'a str>,
    /// Whether the run has a failure that the entry lists.
    still_fails: bool,
    /// Whether one of the entry's own test cases has passed without making it stale.
    has_passed_weakly: bool,
    /// Whether one of them has a problem, listed or not.
    has_problem: bool,
    /// The test cases in which the entry has covered a failure that it does not list.
    unlisted: BTreeSet<String>,
}

impl<'a> Entry<'a> {
    fn new(known: &'a KnownFailure, history: &'a CaseRevisions) -> Self {
        // The id of a test case begins with its requirement.
        let requirement_in_id = known.case.split('/').next().unwrap_or_default();
        let requirement = known.requirement.as_deref().unwrap_or(requirement_in_id);
        Self {
            known,
            history,
            revision: known.revision(history),
            requirements: BTreeSet::from([requirement]),
            still_fails: false,
            has_passed_weakly: false,
            has_problem: false,
            unlisted: BTreeSet::new(),
        }
    }

    /// Notes what an outcome says about the entry's bug.
    fn observe(&mut self, outcome: &Outcome) {
        if !self.known.names(&outcome.case) {
            return;
        }

        let pass_would_refute = self.known.is_refuted_by(&outcome.case, self.history);
        self.has_passed_weakly |= outcome.verdict == Verdict::Pass && !pass_would_refute;
        self.has_problem |= outcome.is_problem();

        let further = Vec::from_iter(outcome.further_findings().map(|(_, alone)| alone));
        if !further.iter().chain([outcome]).any(|failure| self.lists(failure)) {
            return;
        }
        self.still_fails = true;
        for id in outcome.violated() {
            if self.is_listed(&outcome.case, id) {
                self.requirements.insert(id);
            }
        }
    }

    /// Returns whether the entry lists a requirement, or the name that it used to have in a case.
    fn is_listed(&self, case: &str, id: &str) -> bool {
        let is_same = |listed| listed == id || is_renamed(self.revision, case, listed, id);
        self.known.requirement.as_deref().is_none_or(is_same)
    }

    fn allows_crash(&self, outcome: &Outcome) -> bool {
        self.known.crashes || !outcome.has_crashed || self.was_recorded_as_failed_stop(outcome)
    }

    /// Returns whether the entry is what an earlier suite would have recorded for this crash.
    fn was_recorded_as_failed_stop(&self, outcome: &Outcome) -> bool {
        outcome.is_crash_during_stop
            && self.revision < CRASHES_DURING_STOP
            && STOP_REQUIREMENTS.iter().any(|id| self.requirements.contains(id))
    }

    /// The first rule: returns whether the entry names this case and this failure.
    fn lists(&self, failure: &Outcome) -> bool {
        let case = &failure.case;
        if !is_coverable(failure) || !self.known.names(case) || !self.allows_crash(failure) {
            return false;
        }
        // The case stopped early, so it may not have reached the entry's requirement.
        if failure.has_crashed || matches!(failure.verdict, Verdict::Inconclusive(_)) {
            return true;
        }
        if self.known.requirement.is_none() {
            return true;
        }
        let is_listed = |id| self.is_listed(case, id) || is_renamed(self.revision, case, ANY, id);
        failure.violated().into_iter().chain(failure.symptom()).any(is_listed)
    }

    /// The second rule: returns whether the entry's bug may have caused a failure that the entry
    /// does not list. `recorded` is the revision of the file.
    fn may_cause(&self, failure: &Outcome, recorded: Revision) -> bool {
        if !self.still_fails || !is_coverable(failure) || !self.allows_crash(failure) {
            return false;
        }

        // One bug can violate many requirements, so a new check may fail in any way.
        if failure.status() == OutcomeStatus::Fail && self.is_check_new(failure, recorded) {
            return true;
        }

        // The history can show a bug in any case, and in another case in the next run. A check
        // that has changed may find a bug that it used to miss.
        if is_from_history(failure) || self.has_check_changed(failure) {
            return self.is_same_bug(failure);
        }
        false
    }

    /// Returns whether the suite that `recorded` the file could not have reported this failure.
    fn is_check_new(&self, failure: &Outcome, recorded: Revision) -> bool {
        if self.history.added(&failure.case) > recorded {
            return true;
        }
        if is_from_history(failure) && recorded < HISTORY_CHECKS {
            return true;
        }
        // Older suites reported only the first finding of a case of sequences.
        self.revision < EXACT_ENTRIES
            && self.known.names(&failure.case)
            && failure.case.starts_with(CASE_PREFIX)
    }

    fn has_check_changed(&self, failure: &Outcome) -> bool {
        // An entry need not name a requirement, so look up the failure's requirements too.
        self.known.predates(&failure.case, self.history)
            || self.history.is_extended(&failure.case, self.revision)
            || failure.violated().iter().any(|id| self.history.is_newer(id, self.revision))
    }

    fn is_same_bug(&self, failure: &Outcome) -> bool {
        // An earlier suite reported this crash under another requirement.
        if self.was_recorded_as_failed_stop(failure) {
            return true;
        }

        let violated = failure.violated();
        if violated.is_empty() {
            return failure.status() == OutcomeStatus::Inconclusive;
        }
        let is_same = |id: &str| self.requirements.contains(id);
        violated.into_iter().all(is_same) || failure.symptom().is_some_and(is_same)
    }

    fn mark_listed(&self, outcome: &mut Outcome) {
        let KnownFailure { reason, place, requirement, .. } = self.known;
        let violated = if outcome.has_crashed { Vec::new() } else { outcome.violated() };
        let is_outdated = requirement.as_deref().is_some_and(|id| !violated.contains(&id));

        outcome.known_failure = Some(reason.clone());
        if is_outdated && let Some(id) = violated.first() {
            outcome.note =
                Some(format!("change `requirement` at {place} to {id}, which is now reported"));
        }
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
        if !self.known.names(&outcome.case) {
            return None;
        }
        let why = match &self.known.requirement {
            Some(requirement) if !outcome.has_crashed => format!("covers only {requirement}"),
            _ => "does not cover a crash, unless it has `crashes = true`".to_owned(),
        };
        Some(format!("the known failure at {} {why}", self.known.place))
    }

    /// Returns advice on how to bring the entry up to date.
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
        let mut texts = Vec::from_iter(outdated);
        if self.has_passed_weakly && !self.has_problem {
            texts.push(passed.to_owned());
        }
        texts.into_iter().map(move |text| format!("{place}: known failure `{case}` {text}"))
    }
}

impl KnownFailure {
    /// Returns whether the entry is about `interop`. Other entries, even `*`, apply only to `run`.
    fn is_for_interop(&self) -> bool {
        self.case.starts_with(INTEROP_ID_PREFIX)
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
    fn revision(&self, history: &CaseRevisions) -> Revision {
        self.revision.unwrap_or_else(|| history.added(&self.case))
    }

    /// Returns whether a test case was added or changed after the entry was written.
    fn predates(&self, case: &str, history: &CaseRevisions) -> bool {
        let is_newer = |id: &str| history.is_newer(id, self.revision(history));
        // Any case can report a violation in the traffic, so a change to that check counts for all.
        is_newer(case) || self.requirement.as_deref().is_some_and(is_newer)
    }

    /// Returns whether a pass of this test case makes the entry stale. Over UDP, a timeline can miss a
    /// bug that it finds in virtual time or in another run.
    fn is_refuted_by(&self, case: &str, history: &CaseRevisions) -> bool {
        !self.predates(case, history) && !case.ends_with(OVER_UDP)
    }
}

#[cfg(test)]
mod tests;
