//! Finds what the user has named, but what has no result.
//!
//! A selection that gives status 3 alone must not pass beside another selection. Each named node
//! therefore needs a result for each named pattern.

use super::counts::StatusCounts;
use super::{NotRun, Part, Results};
use crate::cases::glob::matches;
use crate::run::outcome::Outcome;
use crate::run::outcome::status::OutcomeStatus;

/// One `--case` or `--scenario`.
#[derive(Debug, Clone)]
pub struct NamedPattern {
    /// The option as the user wrote it.
    pub option: String,
    /// The pattern for the ids of its outcomes.
    pub ids: String,
}

/// What the user has named. An empty list stands for the suite's own choice, any part of which may
/// lack a result.
#[derive(Debug, Clone, Default)]
pub struct Named {
    /// The names of the implementations.
    pub nodes: Vec<String>,
    /// The patterns that select test cases or scenarios.
    pub patterns: Vec<NamedPattern>,
}

impl Named {
    /// Returns an entry for each node and pattern without a result. `advise` gets the node and the
    /// pattern for the ids, and can say what would give them a result.
    pub fn gaps(
        &self,
        results: &Results,
        advise: impl Fn(&str, &str) -> Option<String>,
    ) -> Vec<NotRun> {
        // A failure or a node that could not run leaves many gaps, which would only distract.
        if StatusCounts::of(results).fail > 0 || results.not_run.iter().any(|part| !part.asked) {
            return Vec::new();
        }

        let everything = [NamedPattern { option: "the run".to_owned(), ids: "*".to_owned() }];
        let patterns = if self.patterns.is_empty() { &everything } else { &self.patterns[..] };
        let mut nodes = Vec::from_iter(self.nodes.iter().map(|name| Some(name.as_str())));
        if nodes.is_empty() {
            nodes.push(None);
        }

        let mut gaps = Vec::new();
        for node in nodes {
            for NamedPattern { option, ids } in patterns {
                if results.outcomes.iter().any(|outcome| is_result(outcome, node, ids)) {
                    continue;
                }
                let advice = node.and_then(|node| advise(node, ids));
                let advice = advice.as_deref().unwrap_or("remove the cause of the skips");
                let why = format!("{option} gave no result; {advice}, or change the selection");
                gaps.push(NotRun::failed(node.unwrap_or("any node"), Part::Selection, why));
            }
        }
        gaps
    }
}

/// Returns whether the outcome is a result for the pattern, on this node or else on any node.
fn is_result(outcome: &Outcome, node: Option<&str>, ids: &str) -> bool {
    outcome.status() != OutcomeStatus::Skipped
        && node.is_none_or(|name| outcome.involves(name))
        && matches(ids, &outcome.case)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::cases::Needs;
    use crate::verdict::Verdict;

    /// Returns the nodes with a gap, in a run in which `a` passed both cases and `b` skipped one.
    fn gaps(nodes: &[&str], patterns: &[&str]) -> Vec<String> {
        let outcome = |node, case: &str, verdict| Outcome {
            case: case.to_owned(),
            ..Outcome::empty(node, Needs::Wire, verdict, Duration::ZERO)
        };
        let outcomes = vec![
            outcome("a", "one", Verdict::Pass),
            outcome("a", "two", Verdict::Pass),
            outcome("b", "one", Verdict::Pass),
            outcome("b", "two", Verdict::Skipped("no {seed}".to_owned())),
        ];

        let pattern = |ids: &&str| NamedPattern { option: ids.to_string(), ids: ids.to_string() };
        let named = Named {
            nodes: nodes.iter().map(ToString::to_string).collect(),
            patterns: patterns.iter().map(pattern).collect(),
        };
        let gaps = named.gaps(&Results { outcomes, ..Results::default() }, |_, _| None);
        gaps.into_iter().map(|gap| gap.implementation).collect()
    }

    #[test]
    fn each_named_node_needs_a_result_for_each_named_pattern() {
        assert_eq!(gaps(&["a", "b"], &["one", "two"]), ["b"]);
        assert_eq!(gaps(&["a", "b", "c"], &[]), ["c"]);
    }

    #[test]
    fn without_a_named_node_a_result_on_any_node_is_enough() {
        assert_eq!(gaps(&[], &["one", "two"]), [""; 0]);
        assert_eq!(gaps(&[], &["one", "three"]), ["any node"]);
    }
}
