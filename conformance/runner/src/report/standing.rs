//! Where one implementation stands, with each thing said once. The terminal and HTML show this.

use super::facts::{self, Fact};
use crate::run::{Conformance, NotRun, Part, ProfileVerdict, Results, StatusCounts};
use crate::text::clauses;

/// The verdicts of one implementation.
#[derive(serde::Serialize)]
pub(super) struct Standing<'a> {
    /// One sentence, if the run has accounted for its test cases.
    pub(super) summary: Option<&'a str>,
    /// The name, verdict and explanation of each profile.
    pub(super) profiles: Vec<(&'a str, Conformance, String)>,
    /// What concerns several profiles.
    pub(super) facts: Vec<Fact>,
}

impl<'a> Standing<'a> {
    pub(super) fn of(implementation: &str, results: &'a Results) -> Self {
        let coverage = results.coverage.iter().find(|it| it.implementation == implementation);
        let profiles = results.profiles.iter().filter(|it| it.implementation == implementation);
        let obstacles = Vec::from_iter(profiles.clone().filter_map(|it| it.obstacle.as_deref()));
        let count = |obstacle: &&str| obstacles.iter().filter(|it| *it == obstacle).count();
        let shared = obstacles.iter().copied().max_by_key(count).filter(|it| count(it) > 1);
        let row = |it: &'a ProfileVerdict| {
            let own = it.obstacle.as_deref().filter(|obstacle| Some(*obstacle) != shared);
            (it.profile.as_str(), it.verdict, clauses(&[&it.finding, own.unwrap_or_default()]))
        };
        let mut facts = Vec::from_iter(shared.map(|obstacle| ("incomplete", obstacle.to_owned())));
        facts.extend(coverage.into_iter().flat_map(facts::of_coverage));
        let summary = coverage.map(|it| it.summary.as_str());
        Self { summary, profiles: profiles.map(row).collect(), facts }
    }
}

/// Returns what did not run, without the hints that a [`Standing`] gives too. If nothing ran, the
/// hint stays, because it says how to select other cases.
pub(super) fn further_not_run(results: &Results) -> impl Iterator<Item = &NotRun> {
    results.not_run.iter().filter(|part| {
        let own = results.coverage.iter().find(|it| it.implementation == part.implementation);
        let own = own.filter(|it| part.asked && it.counts != StatusCounts::default());
        own.is_none_or(|coverage| match part.what {
            Part::Adapter => coverage.need_adapter == 0,
            Part::Udp => coverage.need_node == 0,
            Part::Profile | Part::Everything => true,
        })
    })
}
