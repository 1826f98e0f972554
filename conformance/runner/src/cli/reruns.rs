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
///
/// The failures always run first, because that is quick. If their pass would prove nothing, all
/// selected cases follow.
pub(super) fn plan(failures: &[(String, Failure)], given_seed: Option<u64>) -> Vec<Rerun> {
    let seed_for = |failure: &Failure| given_seed.unwrap_or(failure.seed);

    let mut reruns = Vec::new();
    for seed in BTreeSet::from_iter(failures.iter().map(|(_, failure)| seed_for(failure))) {
        let mut group = failures.iter().filter(|(_, failure)| seed_for(failure) == seed);
        let only = BTreeSet::from_iter(group.clone().map(|(id, _)| id.clone()));
        let explanation =
            format!("rerunning {} with seed {seed}", counted(only.len(), "test case"));
        reruns.push(Rerun { seed, only, explanation });

        if let Some(reason) = group.find_map(|(id, failure)| reason_to_run_all(id, failure, seed)) {
            reruns.push(Rerun::of_all(seed, &reason));
        }
    }

    // The quick runs come first.
    reruns.sort_by_key(|rerun| rerun.only.is_empty());
    reruns
}

/// Says why a pass of the failed test case alone, with this seed, would prove nothing.
fn reason_to_run_all(id: &str, failure: &Failure, seed: u64) -> Option<String> {
    if failure.seed != seed {
        return Some(format!("{id} failed with seed {}, which --seed overrides", failure.seed));
    }
    match failure.repeats {
        Repeats::Alone => None,
        Repeats::Unknown => Some(format!("{id} may fail only after other cases")),
        Repeats::AfterOtherCases => Some(format!("{id} does not fail alone")),
    }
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
        assert_eq!(runs(&failures, Some(7)), ["7 abc", "7 all"]);
        assert_eq!(runs(&failures[..1], Some(7)), ["7 a"]);
    }

    #[test]
    fn all_cases_follow_the_failures_unless_every_failure_is_known_to_repeat_alone() {
        for repeats in [AfterOtherCases, Unknown] {
            assert_eq!(runs(&[("a", 1, Alone), ("b", 1, repeats)], None), ["1 ab", "1 all"]);
        }
    }
}
