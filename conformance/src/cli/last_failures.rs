//! Remembers which test cases failed when they last ran, for `run --failed`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use etcetera::BaseStrategy as _;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::files;
use crate::implementation::Implementation;
use crate::run::{History, Omission, OutcomeStatus, Results};

/// The record of one implementation in the user's cache directory.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct LastFailures {
    /// The random seed of the last run that had a failure.
    pub(super) seed: u64,
    /// The ids of the test cases to rerun.
    pub(super) cases: BTreeSet<String>,
}

impl LastFailures {
    /// Returns `None` if no failure is recorded, or if the record cannot be read.
    pub(super) fn read(implementation: &Implementation) -> Option<Self> {
        serde_json::from_str(&files::read_text(&file(implementation).ok()?).ok()?).ok()
    }

    fn update(&mut self, implementation: &str, results: &Results) {
        let mut coverage = results.coverage.iter().filter(|it| it.implementation == implementation);
        if !results.is_selection && coverage.any(|it| it.missed() == 0) {
            self.cases.clear();
        }
        let own = results.outcomes.iter().filter(|it| it.implementation == implementation);
        for outcome in
            own.clone().filter(|it| matches!(it.omission, None | Some(Omission::Unclaimed)))
        {
            self.cases.remove(&outcome.case);
        }
        let failing = [OutcomeStatus::Fail, OutcomeStatus::Inconclusive, OutcomeStatus::Error];
        for outcome in own.filter(|it| failing.contains(&it.status())) {
            self.seed = results.seed;
            self.cases.insert(outcome.case.clone());
            if let History::Cases(earlier) = &outcome.history {
                self.cases.extend(earlier.iter().cloned());
            }
        }
    }

    fn write(&self, file: &Path) -> io::Result<()> {
        if self.cases.is_empty() {
            return fs::remove_file(file);
        }
        file.parent().map_or(Ok(()), fs::create_dir_all)?;
        files::write(file, &serde_json::to_vec(self)?)
    }
}

/// Updates the records, and notes in `results` how to rerun the failures. A record that cannot be
/// written only costs that offer.
pub(super) fn record(implementations: &[Implementation], results: &mut Results) {
    for implementation in implementations {
        let mut last = LastFailures::read(implementation).unwrap_or_default();
        last.update(&implementation.name, results);
        let is_saved = file(implementation).and_then(|file| last.write(&file)).is_ok();
        if is_saved && !last.cases.is_empty() {
            results.reruns.push(format!("run --failed {}", implementation.arguments));
        }
    }
}

/// Identifies an implementation by its name and directory, so that the record survives a change of
/// the node's flags.
fn file(implementation: &Implementation) -> io::Result<PathBuf> {
    let Implementation { name, wire_command, adapter_command, is_sealed, .. } = implementation;
    let directory = wire_command.iter().chain(adapter_command).find_map(|it| it.directory());
    let directory = directory.unwrap_or(Path::new(".")).canonicalize()?;
    let key = Sha256::digest(format!("{}\0{name}\0{is_sealed}", directory.display()));
    let cache = etcetera::choose_base_strategy().map_err(io::Error::other)?.cache_dir();
    Ok(cache.join(super::NAME).join(format!("failed-{}.json", hex::encode(&key[..16]))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::{Coverage, Outcome};
    use crate::verdict::Verdict;

    #[test]
    fn a_failure_stays_until_its_case_has_another_result_or_a_whole_run_is_complete() {
        let outcome =
            |case: &str, verdict: Verdict| Outcome { case: case.into(), ..verdict.into() };
        let blocked = outcome("blocked", Verdict::Skipped(String::new()));
        let outcomes = vec![
            outcome("fixed", Verdict::Pass),
            outcome("new", Verdict::fail("MGP1-JSN-004", "x", "y")),
            Outcome { omission: Some(Omission::Blocked), ..blocked },
        ];
        let cases = ["blocked", "fixed", "unselected"].map(str::to_owned).into();
        let mut last = LastFailures { seed: 1, cases };
        last.update("", &Results { outcomes, ..Results::default() });
        assert_eq!(Vec::from_iter(&last.cases), ["blocked", "new", "unselected"]);
        last.update("", &Results { coverage: vec![Coverage::default()], ..Results::default() });
        assert!(last.cases.is_empty());
    }
}
