//! Plans the runs of `run --failed`, which must not pass a node because they leave out too much.

use std::collections::BTreeSet;

use super::last_failures::{Failure, Repeats};
use crate::text::counted;

/// One run. The next run follows only if this run passes.
#[derive(Debug)]
pub(super) struct Rerun {
    pub(super) seed: u64,
    /// The ids of the test cases to run. If there are none, all selected cases run.
    pub(super) only: BTreeSet<String>,
    /// Tells the user what runs, and why.
    pub(super) explanation: String,
}

impl Rerun {
    pub(super) fn of_all(seed: u64, reason: &str) -> Self {
        let explanation = format!("{reason}, so all selected test cases run with seed {seed}");
        Self { seed, only: BTreeSet::new(), explanation }
    }
}

/// Returns the runs that repeat these failures. `given_seed` is the value of `--seed`.
pub(super) fn plan(failures: &[(String, Failure)], given_seed: Option<u64>) -> Vec<Rerun> {
    if let Some(seed) = given_seed
        && let Some((id, failure)) = failures.iter().find(|(_, failure)| failure.seed != seed)
    {
        let reason = format!("{id} failed with seed {}, which --seed overrides", failure.seed);
        return vec![Rerun::of_all(seed, &reason)];
    }

    let mut reruns = Vec::new();
    for seed in BTreeSet::from_iter(failures.iter().map(|(_, failure)| failure.seed)) {
        let group = Vec::from_iter(failures.iter().filter(|(_, failure)| failure.seed == seed));
        let find = |repeats| group.iter().find(|(_, failure)| failure.repeats == repeats);
        if let Some((id, _)) = find(Repeats::AfterOtherCases) {
            reruns.push(Rerun::of_all(seed, &format!("{id} does not fail alone")));
            continue;
        }

        let only = BTreeSet::from_iter(group.iter().map(|(id, _)| id.clone()));
        let explanation =
            format!("rerunning {} with seed {seed}", counted(only.len(), "test case"));
        reruns.push(Rerun { seed, only, explanation });
        // Such a case most likely fails alone too, but its pass would prove nothing.
        if let Some((id, _)) = find(Repeats::Unknown) {
            reruns.push(Rerun::of_all(seed, &format!("{id} may fail only after other cases")));
        }
    }

    // The quick runs come first.
    reruns.sort_by_key(|rerun| rerun.only.is_empty());
    reruns
}

#[cfg(test)]
mod tests {
    use super::Repeats::*;
    use super::*;

    /// Describes each run by its seed and its cases.
    fn runs(failures: &[(&str, u64, Repeats)], given_seed: Option<u64>) -> Vec<String> {
        let failures = Vec::from_iter(failures.iter().map(|&(id, seed, repeats)| {
            (id.to_owned(), Failure { seed, repeats, ..Failure::default() })
        }));
        let describe = |Rerun { seed, only, .. }| {
            let cases = if only.is_empty() { "all".to_owned() } else { String::from_iter(only) };
            format!("{seed} {cases}")
        };
        plan(&failures, given_seed).into_iter().map(describe).collect()
    }

    #[test]
    fn each_failure_is_rerun_with_its_own_seed_unless_the_user_gives_another() {
        let failures = [("a", 7, Alone), ("b", 1, Alone), ("c", 7, Alone)];
        assert_eq!(runs(&failures, None), ["1 b", "7 ac"]);
        assert_eq!(runs(&failures, Some(7)), ["7 all"]);
        assert_eq!(runs(&failures[..1], Some(7)), ["7 a"]);
    }

    #[test]
    fn a_pass_needs_all_cases_unless_every_failure_is_known_to_repeat_alone() {
        assert_eq!(runs(&[("a", 1, Alone), ("b", 1, AfterOtherCases)], None), ["1 all"]);
        assert_eq!(runs(&[("a", 1, Alone), ("b", 1, Unknown)], None), ["1 ab", "1 all"]);
    }
}
