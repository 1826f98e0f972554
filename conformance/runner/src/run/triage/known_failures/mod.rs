//! Known failures are test cases that an implementation does not pass yet.
//!
//! An *entry* in the implementation file names test cases and one requirement, which by default is
//! the case's own. Four rules say what an entry *covers*:
//!
//! 1. An entry covers a violation of its requirement in the cases that it names. It covers a crash
//!    or a hang only if it says so.
//! 2. An entry also covers a violation of its requirement that the check of a node's history finds
//!    in another case, because chance decides which case sees it.
//! 3. An entry whose case passes is [stale](stale::stale_failures), and fails the run.
//! 4. A known failure hides no proven violation of a requirement that no entry names, except for
//!    the effects of an invalid datagram that the node has accepted.

pub(in crate::run) mod recording;
pub(in crate::run) mod stale;

use std::borrow::Cow;

use crate::cases::glob::matches;
use crate::implementation::KnownFailure;
use crate::oracle::{self, sealed};
use crate::run::outcome::{INTEROP_ID_PREFIX, Outcome, Stage};
use crate::verdict::{Direction, LoggedDatagram, Verdict, Violation};

/// Applies the first two rules to each finding of an outcome. If an entry names the test case but
/// does not cover its failure, the outcome gets a note that says why.
pub fn apply_known_failures<'a>(
    outcome: &mut Outcome,
    entries: impl IntoIterator<Item = &'a KnownFailure>,
) {
    if !outcome.is_problem() {
        return;
    }
    let entries = Vec::from_iter(entries.into_iter().filter(|entry| entry.applies_to(outcome)));

    outcome.match_findings(|failure| {
        failure.known_failure = covering_entry(&entries, failure).map(|entry| entry.reason.clone());
        failure.note = None;
        if failure.known_failure.is_none() && is_coverable(failure) {
            failure.note = entries.iter().find_map(|entry| entry.objection(failure));
        }
    });
}

/// Applies the fourth rule at the end of a run. Returns warnings about entries that may be out of
/// date.
pub fn settle_known_failures(
    entries: &[KnownFailure],
    implementation: &str,
    outcomes: &mut [Outcome],
) -> Vec<String> {
    for outcome in outcomes.iter_mut().filter(|outcome| outcome.involves(implementation)) {
        let entries = Vec::from_iter(entries.iter().filter(|entry| entry.applies_to(outcome)));
        uncover_further_proof(outcome, &entries);
    }
    stale::doubtful_failures(entries, implementation, outcomes)
}

fn covering_entry<'a>(entries: &[&'a KnownFailure], failure: &Outcome) -> Option<&'a KnownFailure> {
    // A cluster can violate several requirements at once. The fourth rule sees to the proven ones.
    let findings = failure.cluster.iter().flat_map(|cluster| &cluster.findings);
    let mut unproven = findings.filter(|blame| !blame.is_proven);
    let is_listed = |id| entries.iter().any(|entry| entry.lists(&failure.case, id));
    if !failure.has_crashed() && !unproven.all(|blame| is_listed(blame.requirement)) {
        return None;
    }

    let covers = |entry: &&KnownFailure| entry.covers(failure) || entry.covers_history(failure);
    entries.iter().copied().find(covers)
}

/// The fourth rule. An entry for any case counts, because chance decides which case reports a
/// violation in the traffic.
fn uncover_further_proof(outcome: &mut Outcome, entries: &[&KnownFailure]) {
    let is_named = |id: &str| entries.iter().any(|entry| entry.own_requirement() == id);
    let mut proofs = outcome.further_proofs.iter().filter(|proof| !is_consequence(proof, outcome));
    let Some(proof) = proofs.find(|proof| !is_named(&proof.requirement)).cloned() else { return };
    let Some(entry) = covering_entry(entries, outcome) else { return };

    let place = &entry.place;
    let id = proof.requirement;
    outcome.known_failure = None;
    outcome.note = Some(format!("the known failure at {place} does not cover {id}"));
    // The report of a cluster lists all its findings anyway.
    if outcome.cluster.is_none() {
        let failure = Verdict::Fail(Box::new(proof));
        outcome.revise(Stage::KnownFailures, "no known failure covers this proof", failure);
    }
}

/// A node that accepts an invalid datagram also acts on it. The traffic checker cannot read that
/// datagram, so it takes each effect for another violation. Only the format of what the node sends
/// does not depend on the node's state.
fn is_consequence(proof: &Violation, outcome: &Outcome) -> bool {
    matches!(outcome.verdict(), Verdict::Fail(failure) if is_failure_to_reject(failure))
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

fn is_coverable(outcome: &Outcome) -> bool {
    matches!(
        outcome.verdict(),
        Verdict::Fail(_) | Verdict::ClusterFailed(_) | Verdict::Inconclusive(_)
    )
}

/// Returns the requirement with which the id of a test case begins.
fn requirement_of(case: &str) -> &str {
    case.split_once('/').map_or(case, |(requirement, _)| requirement)
}

impl KnownFailure {
    /// The first rule: returns whether the entry names this case and this failure.
    fn covers(&self, failure: &Outcome) -> bool {
        if !is_coverable(failure) || !self.names(&failure.case) {
            return false;
        }
        // The case stopped early, so it may not have reached the entry's requirement.
        if failure.has_crashed() {
            return self.crashes;
        }

        let violated = failure.violated();
        if violated.is_empty() {
            // The case was inconclusive, or nothing shows which rule a cluster has violated.
            return self.requirement.is_none();
        }
        violated.into_iter().any(|id| self.lists(&failure.case, id))
    }

    /// The second rule: returns whether the check of a node's history has found the entry's bug.
    fn covers_history(&self, failure: &Outcome) -> bool {
        let Verdict::Fail(violation) = failure.verdict() else { return false };
        violation.history_check.is_some()
            && !failure.has_crashed()
            && violation.requirement == self.own_requirement()
    }

    /// Returns whether the entry lists a violation of a requirement in a test case.
    fn lists(&self, case: &str, id: &str) -> bool {
        let is_listed = match &self.requirement {
            Some(requirement) => requirement == id,
            // A scenario has no requirement of its own, so the entry stands for its failed step.
            None if self.is_for_interop() => true,
            None => requirement_of(case) == id,
        };
        is_listed && self.names(case)
    }

    /// Returns the requirement that the entry names, in `requirement` or else in `case`.
    fn own_requirement(&self) -> &str {
        self.requirement.as_deref().unwrap_or(requirement_of(&self.case))
    }

    /// Says why the entry does not cover a failure, if it names the test case.
    fn objection(&self, failure: &Outcome) -> Option<String> {
        if !self.names(&failure.case) {
            return None;
        }
        let why = if failure.has_crashed() {
            "does not cover a crash or a hang, unless it has `crashes = true`".to_owned()
        } else {
            let requirement = self.requirement.as_deref().unwrap_or(requirement_of(&failure.case));
            format!("covers only {requirement}")
        };
        Some(format!("the known failure at {} {why}", self.place))
    }

    /// Returns whether the entry is about `interop`. Other entries, even `*`, apply only to `run`.
    fn is_for_interop(&self) -> bool {
        self.case.starts_with(INTEROP_ID_PREFIX)
    }

    fn applies_to(&self, outcome: &Outcome) -> bool {
        self.is_for_interop() == outcome.cluster.is_some()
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
}

#[cfg(test)]
mod tests;
