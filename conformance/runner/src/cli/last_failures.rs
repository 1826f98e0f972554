//! Remembers which test cases failed when they last ran, for `run --failed`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use etcetera::BaseStrategy as _;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::cases::OVER_UDP;
use crate::cases::glob::matches;
use crate::files;
use crate::implementation::{Implementation, Shutdown};
use crate::run::{DependsOn, Omission, Outcome, OutcomeStatus, Results};
use crate::run::{Invocation, Task};

/// The patterns of `--case` and `--skip`. Without any, all test cases are selected.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Patterns {
    pub(super) cases: BTreeSet<String>,
    pub(super) skipped: BTreeSet<String>,
}

impl Patterns {
    /// Returns whether these patterns are sure to select every case that `other` selects.
    fn include(&self, other: &Self) -> bool {
        let names_all = !other.cases.is_empty() && self.cases.is_superset(&other.cases);
        (self.cases.is_empty() || names_all) && self.skipped.is_subset(&other.skipped)
    }

    /// Works like [`Self::include`] for the cases on which a failure can depend. No failure depends
    /// on a timeline over UDP, because each timeline has its own node. Single vectors have the same
    /// suffix, but they run only if they are named.
    pub(super) fn include_possible_causes(&self, other: &Self) -> bool {
        let mut with_timelines = self.clone();
        with_timelines.skipped.retain(|pattern| !pattern.ends_with(OVER_UDP));
        with_timelines.include(other)
    }
}

/// Whether a failure also occurs if its test case runs alone.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Repeats {
    Alone,
    /// The case shared its process, and the suite checks only the first few such failures.
    #[default]
    Unknown,
    AfterOtherCases,
}

/// What it takes to repeat the failure of one test case.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Failure {
    pub(super) seed: u64,
    pub(super) repeats: Repeats,
    /// The selection of the run that had the failure.
    pub(super) selection: Patterns,
    /// Whether the failure is a crash or a failed stop under `--graceful-stop`, which a killed node
    /// may not have.
    pub(super) needs_graceful_stop: bool,
}

/// Which test cases a run has covered.
#[derive(Debug, Clone)]
pub(super) struct Extent {
    pub(super) selection: Patterns,
    /// Whether `--failed` has left out some of the selected cases.
    pub(super) is_narrowed: bool,
    /// Whether `--failed` has started the run, which then needs a result for each recorded failure.
    pub(super) is_rerun: bool,
}

/// The record of one implementation in the user's cache directory.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct LastFailures {
    /// The failures by the ids of their test cases.
    pub(super) failures: BTreeMap<String, Failure>,
}

impl LastFailures {
    /// Returns `None` if no failure is recorded, or if the record cannot be read.
    pub(super) fn read(implementation: &Implementation) -> Option<Self> {
        let file = file(implementation).ok()?;
        let text = files::read_text(&file).ok()?;
        serde_json::from_str(&text).ok()
    }

    /// Forgets the failures that a run has refuted, and records the run's own failures.
    fn update(&mut self, implementation: &Implementation, results: &Results, extent: &Extent) {
        let is_graceful = implementation.options.limits.shutdown == Shutdown::Graceful;
        let own =
            results.outcomes.iter().filter(|outcome| outcome.implementation == implementation.name);
        let outcomes = BTreeMap::from_iter(own.map(|outcome| (&outcome.case, outcome)));

        // An interrupted run has no coverage.
        let coverage =
            results.coverage.iter().find(|own| own.implementation == implementation.name);
        let is_cut_short = coverage.is_none_or(|coverage| coverage.not_started > 0)
            || outcomes.values().any(|outcome| outcome.is_blocked());
        let has_run_selection = !extent.is_narrowed && !is_cut_short;

        let is_refuted = |id: &String, failure: &Failure| {
            let lacks_graceful_stop = failure.needs_graceful_stop && !is_graceful;
            if failure.seed != results.seed || lacks_graceful_stop {
                return false;
            }
            let has_run_causes =
                has_run_selection && extent.selection.include_possible_causes(&failure.selection);
            let has_run_same = has_run_selection && extent.selection.include(&failure.selection);
            match outcomes.get(id) {
                Some(outcome) if is_failure(outcome) || is_missed(outcome) => false,
                Some(outcome) if outcome.status() != OutcomeStatus::Skipped => {
                    failure.repeats == Repeats::Alone || has_run_causes
                }
                // The case no longer exists or applies, as after the user has removed a profile or
                // a placeholder. A rerun must keep the failure, or the next rerun would pass.
                _ => has_run_same && !extent.is_rerun,
            }
        };
        self.failures.retain(|id, failure| !is_refuted(id, failure));

        for outcome in outcomes.into_values().filter(|outcome| is_failure(outcome)) {
            let repeats = match outcome.depends_on {
                DependsOn::Alone => Repeats::Alone,
                DependsOn::None => Repeats::Unknown,
                DependsOn::Cases(_) | DependsOn::WholeRun => Repeats::AfterOtherCases,
            };
            let failure = Failure {
                seed: results.seed,
                repeats,
                selection: extent.selection.clone(),
                needs_graceful_stop: is_graceful
                    && (outcome.has_crashed() || outcome.violated().contains(&"MGP1-LIV-020")),
            };
            self.failures.insert(outcome.case.clone(), failure);
        }
    }

    fn write(&self, file: &Path) -> io::Result<()> {
        if self.failures.is_empty() {
            return fs::remove_file(file);
        }
        if let Some(directory) = file.parent() {
            fs::create_dir_all(directory)?;
        }
        files::write(file, &serde_json::to_vec(self)?)
    }
}

fn is_failure(outcome: &Outcome) -> bool {
    matches!(
        outcome.status(),
        OutcomeStatus::Fail | OutcomeStatus::Inconclusive | OutcomeStatus::Error
    )
}

fn is_missed(outcome: &Outcome) -> bool {
    outcome.omission.is_some_and(Omission::is_miss)
}

/// Updates the records, and notes in `results` how to rerun the failures. If a record cannot be
/// written, the report only lacks that hint.
pub(super) fn record(implementations: &[Implementation], results: &mut Results, extent: &Extent) {
    for implementation in implementations {
        let mut last = LastFailures::read(implementation).unwrap_or_default();
        last.update(implementation, results, extent);
        let is_saved = file(implementation).and_then(|file| last.write(&file)).is_ok();
        if is_saved && !last.failures.is_empty() {
            let mut rerun = Invocation::of(implementation, Task::Failed);
            // A basic case runs, and can fail, without being named.
            let named = &mut rerun.options.named;
            let is_named = |id: &String| named.iter().any(|pattern| matches(pattern, id));
            if !last.failures.keys().all(is_named) {
                named.clear();
            }
            results.reruns.push(rerun);
        }
    }
}

/// Identifies an implementation by its name and directory, so that the record survives a change of
/// the node's flags.
fn file(implementation: &Implementation) -> io::Result<PathBuf> {
    let Implementation { name, wire_command, adapter_command, .. } = implementation;
    let is_sealed = implementation.options.is_sealed;
    let directory =
        wire_command.iter().chain(adapter_command).find_map(|command| command.directory());
    let directory = directory.unwrap_or(Path::new(".")).canonicalize()?;

    let key = Sha256::digest(format!("{}\0{name}\0{is_sealed}", directory.display()));
    let cache = etcetera::choose_base_strategy().map_err(io::Error::other)?.cache_dir();
    Ok(cache.join(super::NAME).join(format!("failed-{}.json", hex::encode(&key[..16]))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::Coverage;
    use crate::verdict::Verdict;

    /// The random seed of the run that has the failure.
    const SEED: u64 = 7;
    const OTHER_SEED: u64 = 1;

    /// Records a failure in a whole run with [`SEED`], and returns whether a later run forgets it.
    fn is_forgotten(
        depends_on: &DependsOn,
        later: Option<Outcome>,
        seed: u64,
        extent: &Extent,
    ) -> bool {
        let run = |outcomes, seed| Results {
            outcomes,
            seed,
            coverage: vec![Coverage::default()],
            ..Results::default()
        };
        let failure = Verdict::fail("MGP1-JSN-004", "x", "y").into();
        let failure = Outcome { depends_on: depends_on.clone(), ..failure };
        let node = Implementation::named("");

        let mut last = LastFailures::default();
        last.update(&node, &run(vec![failure], SEED), &whole());
        last.update(&node, &run(Vec::from_iter(later), seed), extent);
        last.failures.is_empty()
    }

    fn whole() -> Extent {
        Extent { selection: Patterns::default(), is_narrowed: false, is_rerun: false }
    }

    #[test]
    fn a_pass_clears_a_failure_only_in_a_run_that_could_have_repeated_it() {
        let pass = || Some(Verdict::Pass.into());
        let narrowed = Extent { is_narrowed: true, ..whole() };
        let mut selected = whole();
        selected.selection.cases.insert("one".to_owned());

        for depends_on in [DependsOn::Alone, DependsOn::None, DependsOn::WholeRun] {
            assert!(is_forgotten(&depends_on, pass(), SEED, &whole()));
            assert!(!is_forgotten(&depends_on, pass(), OTHER_SEED, &whole()));
            for part in [&narrowed, &selected] {
                assert_eq!(
                    is_forgotten(&depends_on, pass(), SEED, part),
                    depends_on == DependsOn::Alone
                );
                assert!(!is_forgotten(&depends_on, None, SEED, part));
            }
        }
    }

    #[test]
    fn a_whole_run_keeps_the_failure_of_a_case_that_was_blocked() {
        let skipped = Verdict::Skipped(String::new()).into();
        let blocked = Outcome { omission: Some(Omission::Blocked), ..skipped };

        assert!(!is_forgotten(&DependsOn::Alone, Some(blocked), SEED, &whole()));
    }

    #[test]
    fn a_skipped_or_absent_case_clears_its_failure_only_in_a_whole_run_that_is_no_rerun() {
        let rerun = Extent { is_rerun: true, ..whole() };
        let mut selected = whole();
        selected.selection.cases.insert("one".to_owned());

        for later in [Some(Outcome::from(Verdict::Skipped(String::new()))), None] {
            assert!(is_forgotten(&DependsOn::Alone, later.clone(), SEED, &whole()));
            for other in [&selected, &rerun] {
                assert!(!is_forgotten(&DependsOn::Alone, later.clone(), SEED, other));
            }
        }
    }

    #[test]
    fn a_run_without_timelines_clears_the_failures_that_pass_and_keeps_those_that_it_skips() {
        let pass = || Some(Verdict::Pass.into());
        let skipping = |pattern: &str| {
            let mut extent = whole();
            extent.selection.skipped.insert(pattern.to_owned());
            extent
        };

        assert!(is_forgotten(&DependsOn::None, pass(), SEED, &skipping("*/over-udp")));
        assert!(is_forgotten(&DependsOn::None, pass(), SEED, &skipping("MGP1-LIV-*/over-udp")));
        assert!(!is_forgotten(&DependsOn::None, pass(), SEED, &skipping("*/datagrams")));
        assert!(!is_forgotten(&DependsOn::None, None, SEED, &skipping("*/over-udp")));
    }
}
