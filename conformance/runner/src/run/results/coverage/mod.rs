//! Accounts for every selected test case of an implementation.

mod wording;

use std::collections::BTreeSet;

use serde::Serialize;

use super::Results;
use super::counts::StatusCounts;
use crate::cases::{Case, Level, Needs};
use crate::implementation::{Implementation, Transport};
use crate::run::invocation::{Invocation, Task};
use crate::run::outcome::part::Part;
use crate::run::outcome::status::OutcomeStatus;
use crate::run::outcome::{Omission, Outcome};
use crate::spec::requirements::unchecked_clauses;

/// What became of the selected test cases of one implementation. Each is in exactly one of `counts`,
/// `need_adapter`, `need_node`, `not_started` and `not_applicable`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Coverage {
    /// The name of the implementation.
    pub implementation: String,
    /// One sentence on where the implementation stands.
    pub summary: String,
    /// The number of selected test cases.
    pub selected: usize,
    /// The test cases that have an outcome.
    pub counts: StatusCounts,
    /// How many of the skipped cases should have run.
    pub skipped_but_supported: usize,
    /// The test cases that only an adapter can run.
    pub need_adapter: usize,
    /// The test cases that need a command that starts a node.
    pub need_node: usize,
    /// The test cases that should have run, but that the run never reached.
    pub not_started: usize,
    /// The test cases of other profiles, and the timelines that the run does not play over UDP.
    pub not_applicable: usize,
    /// The number of timelines to play over UDP that the node and the machine support.
    pub timelines: usize,
    /// How many of those timelines have a result.
    pub timelines_played: usize,
    /// The requirements that a test case has checked, and that have a clause which no case can check.
    pub partly_checked: Vec<&'static str>,
    /// The command that plays the remaining timelines.
    #[serde(skip)]
    pub rest: Option<Invocation>,
    /// The related test cases that the patterns have left out, if the node could run any.
    #[serde(skip)]
    pub related: Option<Related>,
}

/// Test cases that check the same requirements as the selected cases.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Related {
    /// The number of those cases.
    pub count: usize,
    /// The command that runs them together with the selected cases.
    pub command: Invocation,
}

impl Related {
    fn of(implementation: &Implementation, cases: &[&Case], results: &Results) -> Option<Self> {
        let profiles = claimed_profiles(implementation, results);
        // A reference node leaves the timelines to its adapter.
        let plays_timelines = implementation.reference.is_none() && implementation.target.is_none();
        let can_run = |case: &&&Case| {
            case.applies_to(profiles)
                && implementation.offers(case.needs)
                && (case.needs == Needs::Wire || !implementation.options.is_sealed)
                && (case.timeline().is_none() || plays_timelines)
        };
        let count = cases.iter().filter(can_run).count();

        let mut command = Invocation::of(implementation, Task::WholeRun);
        command.options.adds_related = true;
        (count > 0).then_some(Self { count, command })
    }
}

impl Coverage {
    /// Accounts for the `selected` test cases and the `related` cases that were left out, once
    /// `results` has its verdicts.
    pub fn of(
        implementation: &Implementation,
        selected: &[&Case],
        related: &[&Case],
        results: &Results,
    ) -> Self {
        let name = &implementation.name;
        let outcomes =
            Vec::from_iter(results.outcomes.iter().filter(|outcome| outcome.involves(name)));
        let has_outcome = BTreeSet::from_iter(outcomes.iter().map(|outcome| &outcome.case));
        let absent =
            Vec::from_iter(selected.iter().copied().filter(|case| !has_outcome.contains(&case.id)));

        let mut coverage = Self {
            implementation: name.clone(),
            selected: outcomes.len() + absent.len(),
            partly_checked: partly_checked(&outcomes),
            related: Related::of(implementation, related, results),
            ..Self::default()
        };
        let mut unplayed = coverage.count_outcomes(&outcomes);
        unplayed.extend(coverage.count_absent(&absent, implementation, results));
        coverage.timelines = coverage.timelines_played + unplayed.len();

        // After a failure, the next step is to fix the node.
        let has_failed = coverage.counts.fail > 0 || coverage.not_started > 0;
        if !unplayed.is_empty() && !has_failed {
            let task = Task::Cases(Vec::from_iter(wording::patterns(&unplayed)));
            coverage.rest = Some(Invocation::of(implementation, task));
        }

        let retried = outcomes.iter().filter(|outcome| outcome.retry.is_some()).count();
        coverage.summary = coverage.sum_up(&implementation.transport, results, retried);
        coverage
    }

    /// Counts the test cases that have an outcome, and returns the ids of the timelines among them
    /// that should have been played, but were not.
    fn count_outcomes<'a>(&mut self, outcomes: &[&'a Outcome]) -> Vec<&'a str> {
        let mut unplayed = Vec::new();
        for outcome in outcomes {
            let is_missed = outcome.omission.is_some_and(Omission::is_miss);
            self.counts.add(outcome.status());
            if is_missed {
                self.skipped_but_supported += 1;
            }

            if outcome.level != Level::Timeline {
                continue;
            }
            if is_missed {
                unplayed.push(outcome.case.as_str());
            } else if outcome.status() != OutcomeStatus::Skipped {
                self.timelines_played += 1;
            }
        }
        unplayed
    }

    /// Counts the selected test cases that have no outcome, and returns the ids of the timelines
    /// among them that should have been played.
    fn count_absent<'a>(
        &mut self,
        absent: &[&'a Case],
        implementation: &Implementation,
        results: &Results,
    ) -> Vec<&'a str> {
        let name = &implementation.name;
        let profiles = claimed_profiles(implementation, results);
        let is_planned = |case: &Case| match case.timeline() {
            Some(_) => results.timelines.get(name).is_none_or(|ids| ids.contains(&case.id)),
            None => implementation.transport != Transport::Mixed || case.needs == Needs::Cluster,
        };

        let mut unplayed = Vec::new();
        for case in absent {
            if !case.applies_to(profiles) || !is_planned(case) {
                self.not_applicable += 1;
            } else if implementation.offers(case.needs) {
                self.not_started += 1;
                if case.timeline().is_some() {
                    unplayed.push(case.id.as_str());
                }
            } else if Part::of(case.needs) == Part::Udp {
                self.need_node += 1;
            } else {
                self.need_adapter += 1;
            }
        }
        unplayed
    }

    /// Returns the number of test cases that should have run, but did not.
    pub fn missed(&self) -> usize {
        self.not_started + self.skipped_but_supported
    }
}

/// An adapter can replace the default profiles, so the claim of the run comes first.
fn claimed_profiles<'a>(implementation: &'a Implementation, results: &'a Results) -> &'a [String] {
    let claim = results.claims.iter().find(|claim| claim.implementation == implementation.name);
    claim.map_or(&implementation.profiles, |claim| &claim.profiles)
}

/// Returns the requirements that have a clause without a case, and whose own cases have passed.
fn partly_checked(outcomes: &[&Outcome]) -> Vec<&'static str> {
    let has_passed = |id: &&str| {
        let mut passed = outcomes.iter().filter(|outcome| outcome.status() == OutcomeStatus::Pass);
        passed.any(|outcome| outcome.requirements.iter().any(|listed| listed == id))
    };
    let mut ids = Vec::from_iter(unchecked_clauses().iter().map(|clause| clause.id.as_str()));
    // The clauses of one requirement need not be adjacent.
    let mut seen = BTreeSet::new();
    ids.retain(|id| seen.insert(*id));
    ids.retain(has_passed);
    ids
}
