//! Where one implementation stands, with each thing said once. The terminal and HTML show this.

use std::collections::BTreeSet;

use serde::{Serialize, Serializer};

use super::facts::{self, Fact};
use crate::run::{Conformance, NotRun, Part, ProfileVerdict, Results, StatusCounts};
use crate::text::clauses;

/// The verdicts of one implementation.
#[derive(Serialize)]
pub(super) struct Standing<'a> {
    /// One sentence, if the run has accounted for its test cases.
    pub(super) summary: Option<&'a str>,
    pub(super) profiles: Vec<ProfileRow<'a>>,
    /// What concerns several profiles.
    pub(super) facts: Vec<Fact>,
}

/// The verdict of one profile.
pub(super) struct ProfileRow<'a> {
    pub(super) profile: &'a str,
    pub(super) verdict: Conformance,
    pub(super) explanation: String,
}

/// The script of the HTML report reads a row as an array.
impl Serialize for ProfileRow<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.profile, self.verdict, &self.explanation).serialize(serializer)
    }
}

impl<'a> Standing<'a> {
    pub(super) fn of(implementation: &str, results: &'a Results) -> Self {
        let coverage =
            results.coverage.iter().find(|coverage| coverage.implementation == implementation);
        let profiles =
            results.profiles.iter().filter(|profile| profile.implementation == implementation);

        let obstacles = profiles.clone().filter_map(|profile| profile.obstacle.as_deref());
        let shared = repeated(&Vec::from_iter(obstacles));
        let row = |profile: &'a ProfileVerdict| {
            let own = profile.obstacle.as_deref().filter(|obstacle| !shared.contains(obstacle));
            let explanation = clauses(&[&profile.finding, own.unwrap_or_default()]);
            ProfileRow { profile: &profile.profile, verdict: profile.verdict, explanation }
        };

        let as_fact = |obstacle: &&str| ("incomplete", (*obstacle).to_owned());
        let mut facts = Vec::from_iter(shared.iter().map(as_fact));
        facts.extend(coverage.into_iter().flat_map(facts::of_coverage));
        let summary = coverage.map(|coverage| coverage.summary.as_str());
        Self { summary, profiles: profiles.map(row).collect(), facts }
    }
}

/// Returns the texts that occur more than once.
fn repeated<'a>(texts: &[&'a str]) -> BTreeSet<&'a str> {
    let count = |text: &&str| texts.iter().filter(|other| *other == text).count();
    texts.iter().copied().filter(|text| count(text) > 1).collect()
}

/// Returns what did not run, without the hints that a [`Standing`] gives too. If nothing ran, the
/// hint stays, because it says how to select other cases.
pub(super) fn further_not_run(results: &Results) -> impl Iterator<Item = &NotRun> {
    results.not_run.iter().filter(|part| {
        let own = results.coverage.iter().find(|own| own.implementation == part.implementation);
        let Some(coverage) = own else { return true };
        let has_run_nothing = coverage.counts == StatusCounts::default();
        if !part.asked || has_run_nothing {
            return true;
        }
        match part.what {
            Part::Adapter => coverage.need_adapter == 0,
            Part::Udp => coverage.need_node == 0,
            Part::Profile | Part::Selection | Part::Everything => true,
        }
    })
}
