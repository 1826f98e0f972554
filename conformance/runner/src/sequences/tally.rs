//! Counts what many sequences have exercised, and keeps the sequences that violate a requirement.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::{Detail, Played, Sequence, Subject, generate};
use crate::oracle::model::{Check, Finding};
use crate::spec::requirements::RequirementId;
use crate::text::shorten;
use crate::trace::{Mark, Step, Trace};
use crate::verdict::{CaseError, Violation};
use crate::virtual_time::WALL;

/// The characters that remain of a long line in `expected` or `actual`, which can list a whole
/// store.
const MAX_LINE: usize = 400;

/// What the sequences so far have exercised and found.
#[derive(Debug, Default)]
pub struct Tally {
    /// The number of sequences.
    pub sequences: u64,
    /// For each check, the number of sequences in which it applied.
    pub checks: BTreeMap<Check, u64>,
    /// For each requirement, the number of sequences in which one of its checks applied.
    pub requirements: BTreeMap<RequirementId, u64>,
    /// For each check that did not hold: its first sequence, not shrunk, and the number of
    /// sequences.
    pub failed: BTreeMap<Check, (Counterexample, u64)>,
}

impl Tally {
    /// Plays the small sequence that has this random seed.
    pub fn play(&mut self, subject: &mut Subject<'_>, seed: u64) -> Result<(), CaseError> {
        let sequence = generate(seed);
        self.add(&sequence, &subject.play(&sequence, Detail::Actions)?);
        Ok(())
    }

    /// Counts a sequence that was played.
    pub fn add(&mut self, sequence: &Sequence, played: &Played) {
        self.sequences += 1;
        for check in &played.reached {
            *self.checks.entry(*check).or_default() += 1;
        }

        let requirements: BTreeSet<_> = played.reached.iter().map(|it| it.requirement()).collect();
        for requirement in requirements {
            *self.requirements.entry(requirement).or_default() += 1;
        }

        for finding in &played.findings {
            let first = || (Counterexample::new(finding, sequence, played), 0);
            let (_, count) = self.failed.entry(finding.check).or_insert_with(first);
            *count += 1;
        }
    }
}

/// A sequence that violates a requirement.
#[derive(Debug, Clone)]
pub struct Counterexample {
    /// What the model found.
    pub finding: Finding,
    /// The sequence.
    pub sequence: Sequence,
    /// The sequence in words, one step per action. The last step is the finding.
    pub steps: Vec<Step>,
}

impl Counterexample {
    /// Keeps the part of the sequence that was played.
    pub(crate) fn new(finding: &Finding, sequence: &Sequence, played: &Played) -> Self {
        let mut sequence = sequence.clone();
        sequence.actions.truncate(played.actions);
        let mut steps = played.steps.clone();
        if played.ending != Some(finding.check) {
            // A warning does not end its sequence, so its time is not known.
            steps.pop_if(|_| played.ending.is_some());
            let sentence = format!("expect, during these steps, {}", finding.expected);
            steps.push(Step::check(Mark::Failed, sentence));
        }

        let expected = clip(&finding.expected);
        let actual = clip(&finding.actual);
        Self { finding: Finding { expected, actual, ..finding.clone() }, sequence, steps }
    }

    /// Writes the sequence to a file in the directory, and returns the path of that file.
    ///
    /// # Errors
    /// The file that could not be written, and why.
    pub fn save(&self, directory: &Path, implementation: &str) -> Result<PathBuf, String> {
        self.sequence.save(directory, &format!("{implementation}-{}", self.finding.check))
    }

    /// The finding as the violation of a requirement.
    pub fn violation(&self) -> Violation {
        let trace = Trace { epoch: Some(WALL), ..Trace::of(self.steps.clone()) };
        Violation { trace, ..self.finding.violation() }
    }
}

fn clip(text: &str) -> String {
    Vec::from_iter(text.split('\n').map(|line| shorten(line, MAX_LINE))).join("\n")
}
