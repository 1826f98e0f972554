//! Accounts for every selected test case of an implementation, and sums the run up in one sentence.

use std::collections::BTreeSet;

use serde::Serialize;

use super::{Conformance, Omission, OutcomeStatus, Part, Results, StatusCounts};
use crate::cases::{Case, Level, Needs, OVER_UDP};
use crate::implementation::command::quote;
use crate::implementation::{Implementation, Transport};
use crate::text::counted;

/// The most `--case` options in the command that plays the remaining timelines.
const MAX_PATTERNS: usize = 4;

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
    /// The test cases of other profiles, and the timelines over UDP that the adapter has played.
    pub not_applicable: usize,
    /// The number of timelines to play over UDP that the node and the machine support.
    pub timelines: usize,
    /// How many of those timelines have a result.
    pub timelines_played: usize,
    /// The arguments of the suite that play the remaining timelines, quoted for a shell.
    #[serde(skip)]
    pub rest: Option<String>,
}

impl Coverage {
    /// Accounts for the `selected` test cases, once `results` has its verdicts.
    pub fn of(implementation: &Implementation, selected: &[&Case], results: &Results) -> Self {
        let name = &implementation.name;
        let outcomes = Vec::from_iter(results.outcomes.iter().filter(|it| it.involves(name)));
        let mut all =
            Self { implementation: name.clone(), selected: outcomes.len(), ..Self::default() };
        let mut unplayed = Vec::new();
        for outcome in &outcomes {
            let is_missed = outcome.omission.is_some_and(|it| it != Omission::Unclaimed);
            all.counts.add(outcome.status());
            all.skipped_but_supported += usize::from(is_missed);
            if outcome.level == Level::Timeline {
                all.timelines_played += usize::from(outcome.status() != OutcomeStatus::Skipped);
                unplayed.extend(is_missed.then_some(outcome.case.as_str()));
            }
        }
        let has_outcome = BTreeSet::from_iter(outcomes.iter().map(|it| &it.case));
        let claim = results.claims.iter().find(|it| it.implementation == *name);
        let profiles = claim.map_or(&implementation.profiles, |claim| &claim.profiles);
        let is_planned = |case: &Case| match case.timeline() {
            Some(_) => results.timelines.get(name).is_none_or(|ids| ids.contains(&case.id)),
            None => implementation.transport != Transport::Mixed || case.needs == Needs::Cluster,
        };
        for case in selected.iter().filter(|case| !has_outcome.contains(&case.id)) {
            all.selected += 1;
            *match Part::of(case.needs) {
                _ if !case.applies_to(profiles) || !is_planned(case) => &mut all.not_applicable,
                _ if implementation.offers(case.needs) => {
                    unplayed.extend(case.timeline().map(|_| case.id.as_str()));
                    &mut all.not_started
                }
                Part::Udp => &mut all.need_node,
                _ => &mut all.need_adapter,
            } += 1;
        }
        all.timelines = all.timelines_played + unplayed.len();
        // After a failure, the next step is to fix the node.
        let has_failed = all.counts.fail > 0 || all.not_started > 0;
        all.rest = (!unplayed.is_empty() && !has_failed).then(|| {
            let select = |pattern: String| format!(" --case {}", quote(&pattern));
            let cases = String::from_iter(patterns(&unplayed).into_iter().map(select));
            format!("run{cases} {}", implementation.arguments)
        });
        let retried = outcomes.iter().filter(|it| it.retry.is_some());
        let caveat = match retried.count() {
            0 | 1 => String::new(),
            count => format!(
                "; {count} test cases passed only after a retry, which can mean a race in the node \
                 or a busy machine"
            ),
        };
        Self { summary: format!("{name} {}{caveat}.", all.standing(results)), ..all }
    }

    /// Returns the number of test cases that should have run, but did not.
    pub fn missed(&self) -> usize {
        self.not_started + self.skipped_but_supported
    }

    /// Lists the counts that are not zero, which add up to `selected`.
    pub fn breakdown(&self) -> String {
        let StatusCounts { pass, fail, warning, inconclusive, error, known, skipped } = self.counts;
        let counts = [
            (pass, "passed"),
            (fail, "failed"),
            (warning, "with a warning"),
            (inconclusive, "inconclusive"),
            (error, "with an error"),
            (known, "known to fail"),
            (self.missed(), "should have run but did not"),
            (skipped - self.skipped_but_supported, "skipped as unsupported"),
            (self.need_adapter, "only with an adapter"),
            (self.need_node, "only with a node command"),
            (self.not_applicable, "not applicable"),
        ];
        let counts = counts.iter().filter(|(count, _)| *count > 0);
        let counts = Vec::from_iter(counts.map(|(count, label)| format!("{count} {label}")));
        format!("{} selected: {}", self.selected, counts.join(", "))
    }

    /// Returns the summary without its subject.
    fn standing(&self, results: &Results) -> String {
        let StatusCounts { pass, fail, warning, inconclusive, error, known, skipped } = self.counts;
        let cases = |count| counted(count, "test case");
        let mut verdicts =
            results.profiles.iter().filter(|it| it.implementation == self.implementation);
        let has_verdict = verdicts.clone().next().is_some();
        let verdict = if fail > 0 {
            return format!("failed {}", cases(fail));
        } else if pass + warning + known == 0 {
            return "was not tested".to_owned();
        } else if let undecided @ 1.. = inconclusive + error + self.missed() {
            let new = if known > 0 { " new" } else { "" };
            format!("has no{new} failure, but {} gave no result", cases(undecided))
        } else if known > 0 {
            return format!("has {} and no new failure", counted(known, "known failure"));
        } else if has_verdict && verdicts.all(|it| it.verdict == Conformance::Conformant) {
            "conforms to every profile that it claims".to_owned()
        } else if results.is_selection || !has_verdict {
            format!("passed {}", counted(pass, "selected test case"))
        } else {
            let how = match (skipped, self.need_adapter, self.need_node) {
                (1.., 1.., _) => " over UDP with this command",
                (1.., ..) => " with these commands",
                (0, 1.., _) => " over UDP",
                (0, 0, 1..) => " through an adapter",
                (0, 0, 0) => "",
            };
            let checks = if warning > 0 { "checks of MUSTs" } else { "checks" };
            format!("passed the suite's {checks}{how}")
        };
        match warning {
            0 => verdict,
            _ => format!("{verdict}, with {}", counted(warning, "warning")),
        }
    }
}

/// Returns a few patterns that select these timelines, and as few other timelines as possible.
fn patterns(ids: &[&str]) -> BTreeSet<String> {
    let wider = |end: fn(&str) -> Option<usize>| {
        let pattern = |id: &&str| format!("{}*{OVER_UDP}", &id[..end(id).map_or(0, |it| it + 1)]);
        BTreeSet::from_iter(ids.iter().map(pattern))
    };
    let exact = ids.iter().map(|id| (*id).to_owned()).collect();
    let by_requirement = wider(|id| id.find('/'));
    let by_group = wider(|id| id.split('/').next()?.rfind('-'));
    let mut choices = [exact, by_requirement, by_group].into_iter();
    choices.find(|it| it.len() <= MAX_PATTERNS).unwrap_or_else(|| wider(|_| None))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_for_the_remaining_timelines_stays_short() {
        let of = |count: usize, id: fn(usize) -> String| {
            let ids = Vec::from_iter((0..count).map(id));
            Vec::from_iter(patterns(&Vec::from_iter(ids.iter().map(String::as_str)))).join(" ")
        };
        let name = |it| format!("MGP1-LIV-008/{it}/over-udp");
        assert_eq!(of(1, name), "MGP1-LIV-008/0/over-udp");
        assert_eq!(of(9, name), "MGP1-LIV-008/*/over-udp");
        assert_eq!(of(9, |it| format!("MGP1-LIV-00{it}/a/over-udp")), "MGP1-LIV-*/over-udp");
        assert_eq!(of(9, |it| format!("MGP1-LI{it}-001/a/over-udp")), "*/over-udp");
    }
}
