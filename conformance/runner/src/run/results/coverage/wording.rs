//! Puts the counts of a run into words, and into the command that completes the run.

use std::collections::BTreeSet;

use super::Coverage;
use crate::cases::OVER_UDP;
use crate::implementation::Transport;
use crate::run::results::Results;
use crate::run::results::counts::StatusCounts;
use crate::run::results::profiles::Conformance;
use crate::text::counted;

/// The most `--case` options in the command that plays the remaining timelines.
const MAX_PATTERNS: usize = 4;

impl Coverage {
    /// Says in one sentence where the implementation stands, after this many passes on a retry.
    pub(super) fn sum_up(
        &self,
        transport: &Transport,
        results: &Results,
        retried: usize,
    ) -> String {
        let mut sentence = format!("{} {}", self.implementation, self.standing(transport, results));
        if retried > 1 {
            sentence += &format!(
                "; {retried} test cases passed only after a retry, which can mean a race in the node \
                 or a busy machine"
            );
        }
        sentence + "."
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
    fn standing(&self, transport: &Transport, results: &Results) -> String {
        let StatusCounts { pass, fail, warning, inconclusive, error, known, skipped } = self.counts;
        let cases = |count| counted(count, "test case");
        let mut verdicts =
            results.profiles.iter().filter(|profile| profile.implementation == self.implementation);
        let has_verdict = verdicts.clone().next().is_some();
        let is_conformant =
            has_verdict && verdicts.all(|profile| profile.verdict == Conformance::Conformant);
        let undecided = inconclusive + error + self.missed();

        let verdict = if fail > 0 {
            return format!("failed {}", cases(fail));
        } else if pass + warning + known == 0 {
            return "was not tested".to_owned();
        } else if undecided > 0 {
            let new = if known > 0 { " new" } else { "" };
            format!("has no{new} failure, but {} gave no result", cases(undecided))
        } else if known > 0 {
            return format!("has {} and no new failure", counted(known, "known failure"));
        } else if is_conformant {
            "conforms to every profile that it claims".to_owned()
        } else if results.is_selection || !has_verdict {
            let selected = if results.is_selection { "selected " } else { "" };
            let kind = if *transport == Transport::Mixed { "mixed-language " } else { "" };
            format!("passed {}", counted(pass, &format!("{selected}{kind}test case")))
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
pub(super) fn patterns(ids: &[&str]) -> BTreeSet<String> {
    // Replaces all that follows the separator that `end` finds in an id with a wildcard.
    let wider = |end: fn(&str) -> Option<usize>| {
        let pattern = |id: &&str| {
            let kept = end(id).map_or(0, |separator| separator + 1);
            format!("{}*{OVER_UDP}", &id[..kept])
        };
        BTreeSet::from_iter(ids.iter().map(pattern))
    };

    let exact = ids.iter().map(|id| (*id).to_owned()).collect();
    let by_requirement = wider(|id| id.find('/'));
    let by_group = wider(|id| id.split('/').next()?.rfind('-'));
    let mut choices = [exact, by_requirement, by_group].into_iter();
    choices.find(|patterns| patterns.len() <= MAX_PATTERNS).unwrap_or_else(|| wider(|_| None))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_for_the_remaining_timelines_stays_short() {
        let of = |count: usize, id: fn(usize) -> String| {
            let ids = Vec::from_fn(count, id);
            Vec::from_iter(patterns(&Vec::from_iter(ids.iter().map(String::as_str)))).join(" ")
        };

        let name = |number| format!("MGP1-LIV-008/{number}/over-udp");
        assert_eq!(of(1, name), "MGP1-LIV-008/0/over-udp");
        assert_eq!(of(9, name), "MGP1-LIV-008/*/over-udp");
        assert_eq!(
            of(9, |number| format!("MGP1-LIV-00{number}/a/over-udp")),
            "MGP1-LIV-*/over-udp"
        );
        assert_eq!(of(9, |number| format!("MGP1-LI{number}-001/a/over-udp")), "*/over-udp");
    }

    #[test]
    fn the_mixed_language_cases_are_called_selected_only_in_a_selection() {
        let counts = StatusCounts { pass: 25, ..StatusCounts::default() };
        let coverage = Coverage { counts, ..Coverage::default() };
        let standing = |results| coverage.standing(&Transport::Mixed, &results);
        let selection = Results { is_selection: true, ..Results::default() };

        assert_eq!(standing(Results::default()), "passed 25 mixed-language test cases");
        assert_eq!(standing(selection), "passed 25 selected mixed-language test cases");
    }
}
