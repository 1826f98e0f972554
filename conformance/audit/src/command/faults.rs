//! Tries the listed faults.
//!
//! A *trial* runs the suite in one [`Way`] on a node with one fault. Each way also gets a
//! *control*: a trial without a fault, which must pass. The audit has three steps:
//!
//! 1. Faults are tried over UDP and, with `--adapter`, through the adapter.
//! 2. With `--without`, a miss is *excused* and dropped if the fault is in an optional feature.
//! 3. With `--adapter`, the faults that no trial has found go on to the model and the clusters.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use conformance_runner::cases::{self, Case, CaseKind};
use conformance_runner::run::in_parallel;

use super::findings::{self, Finding, Findings, Trial, is_found, is_visible};
use super::{Audit, Report, workers};
use crate::{Base, Fault, FirstFailure, Way, detection};

/// The random seed of the cases, which `--seed` does not change.
const CASE_SEED: u64 = 1;

/// A node that does not start is a problem, and so is a fault that is not found, unless the
/// detection table already counts it as a miss over UDP.
pub(super) fn try_listed(audit: &Audit, repository: &Path) -> Result<Report, String> {
    let runner = Runner {
        audit,
        repository,
        faults: audit.select_faults(crate::read(repository)?)?,
        omitted: audit.omitted_placeholders()?,
        cases: cases::quick(CASE_SEED),
    };

    let mut findings = runner.run_all(&runner.first_trials());
    if !runner.omitted.is_empty() {
        runner.drop_excused_misses(&mut findings);
    }
    if audit.adapter {
        let missed = (0..runner.faults.len()).filter(|index| !is_found(&findings, *index));
        let trials = plan(Way::Clusters, missed);
        findings.extend(runner.run_all(&trials));
    }

    let mut known_misses = detection::read(repository)?;
    known_misses.retain(|row| !row.is_caught_over_udp(&runner.cases));
    Ok(findings::report(&runner.faults, &findings, &known_misses))
}

struct Runner<'a> {
    audit: &'a Audit,
    repository: &'a Path,
    faults: Vec<Fault>,
    /// The placeholders that are left out of the node's command.
    omitted: Vec<&'static str>,
    cases: Vec<Case>,
}

impl Runner<'_> {
    fn first_trials(&self) -> Vec<Trial> {
        let faults = &self.faults;
        let nodes = self.audit.node.map_or(Base::ALL.to_vec(), |node| vec![node]);

        let mut trials = Vec::new();
        for node in nodes {
            let can_show =
                |&index: &usize| faults[index].is_for(node) && is_visible(&faults[index]);
            trials.extend(plan(Way::Udp(node), (0..faults.len()).filter(can_show)));
        }
        if self.audit.adapter {
            trials.extend(plan(Way::Adapter, 0..faults.len()));
        }
        trials
    }

    /// Runs trials in parallel, and prints a line of progress for each.
    fn run_all(&self, trials: &[Trial]) -> Findings {
        let done = AtomicUsize::new(0);
        let findings = in_parallel(trials, workers(), |&trial| {
            let found = self.run(trial);

            let count = done.fetch_add(1, Ordering::Relaxed) + 1;
            let name = trial.fault_name(&self.faults);
            note!("{count}/{} {:?}: {name}: {}", trials.len(), trial.way, describe(&found));
            (trial, found)
        });
        findings.into_iter().collect()
    }

    fn run(&self, trial: Trial) -> Finding {
        let fault = trial.fault.map(|index| &self.faults[index]);
        // The control must pass every case that a broken node runs.
        let tried = fault.map_or(self.faults.as_slice(), std::slice::from_ref);
        let is_wanted = |case: &&Case| {
            !self.audit.own_cases
                || case.kind == CaseKind::Sequences
                || tried.iter().any(|fault| fault.is_own_case(case))
        };

        let cases: Vec<&Case> = self.cases.iter().filter(is_wanted).collect();
        crate::find(self.repository, &cases, trial.way, fault, &self.omitted)
    }

    /// A node need not offer an optional feature, so a missing placeholder may hide a fault in that
    /// feature. Such a fault is one that the feature's own cases find if nothing is left out.
    fn drop_excused_misses(&self, findings: &mut Findings) {
        let conditional = Vec::from_iter(self.cases.iter().filter(|case| case.is_conditional));
        let passed = findings.iter().filter(|(_, found)| **found == Ok(FirstFailure::default()));
        let passed: Vec<Trial> = passed.map(|(trial, _)| *trial).collect();

        for trial in passed {
            let Some(index) = trial.fault else { continue };
            let fault = Some(&self.faults[index]);
            let retried = crate::find(self.repository, &conditional, trial.way, fault, &[]);
            let is_excused = retried.is_ok_and(|found| found.case.is_some());
            if is_excused {
                findings.remove(&trial);
            }
        }
    }
}

/// A control and a trial for each fault, or nothing if there are no faults.
fn plan(way: Way, faults: impl Iterator<Item = usize>) -> Vec<Trial> {
    let mut trials: Vec<Trial> = faults.map(|index| Trial::of_fault(way, index)).collect();
    if !trials.is_empty() {
        trials.insert(0, Trial::control(way));
    }
    trials
}

fn describe(found: &Finding) -> String {
    match found {
        Ok(FirstFailure { case: Some(case), names_first, .. }) => {
            let first = names_first.as_deref().unwrap_or("nothing");
            format!("{case} fails, {first} is first")
        }
        Ok(FirstFailure { is_partial: true, .. }) => "the profile is partial".to_owned(),
        Ok(_) => "no case fails".to_owned(),
        Err(_) => "error".to_owned(),
    }
}
