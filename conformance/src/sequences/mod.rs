//! Generates sequences of inputs, plays them on one node of an adapter, and lets the oracle's
//! [`model`](crate::oracle::model) check every step.
//!
//! A sequence is a configuration, some peers and a list of actions. Actions are symbolic, such as
//! "the peer answers its last probe", so any part of a sequence is a sequence too. That is why
//! shrinking needs only deletion, and does not use proptest.

mod driver;
mod generator;
mod peers;
mod sequence;
mod shrinking;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

pub use self::driver::{Detail, Played};
pub use self::generator::generate;
pub use self::sequence::Sequence;
use crate::implementation::Adapter;
use crate::oracle::model::{BEHAVIOR_PROFILES, Check, Finding};
use crate::spec::requirements::RequirementId;
use crate::verdict::{CaseError, Violation};

/// The nodes of an adapter, and what the adapter says about them.
pub struct Subject<'a> {
    adapter: &'a mut dyn Adapter,
    profiles: Vec<String>,
    /// Each set of profiles that the node may implement. The set that last explained it comes
    /// first.
    candidates: Vec<Vec<String>>,
    /// Whether a node can announce a lease.
    can_lease: bool,
}

impl<'a> Subject<'a> {
    /// Asks the adapter for its profiles and capabilities.
    pub fn new(adapter: &'a mut dyn Adapter) -> Result<Self, CaseError> {
        let hello = adapter.request(serde_json::json!({"op": "hello", "adapter": 1}))?;
        let names = |field: &str| -> Vec<String> {
            let names = hello[field].as_array().into_iter().flatten();
            names.filter_map(|name| Some(name.as_str()?.to_owned())).collect()
        };
        let (profiles, capabilities) = (names("profiles"), names("capabilities"));
        let has = |names: &[String], name: &str| names.iter().any(|it| it == name);
        let can_lease = has(&profiles, "leases") && has(&capabilities, "lease");
        let mut candidates = vec![profiles.clone()];
        for unclaimed in BEHAVIOR_PROFILES.into_iter().filter(|name| !has(&profiles, name)) {
            let mut wider = candidates.clone();
            wider.iter_mut().for_each(|profiles| profiles.push(unclaimed.to_owned()));
            candidates.extend(wider);
        }
        Ok(Self { adapter, profiles, candidates, can_lease })
    }

    /// Plays a sequence on a new node.
    ///
    /// A node may implement more profiles than it claims, and a profile can override an earlier
    /// requirement. So a violation counts only if no set of further profiles explains the node. The
    /// result is then the one of the set that explained the most requests.
    ///
    /// # Errors
    /// If the adapter fails or refuses a request.
    pub fn play(&mut self, sequence: &Sequence, detail: Detail) -> Result<Played, CaseError> {
        let mut best = self.play_as(&self.candidates[0].clone(), sequence, detail)?;
        for index in 1..self.candidates.len() {
            if !best.is_cut_short() {
                break;
            }
            let played = self.play_as(&self.candidates[index].clone(), sequence, detail)?;
            if !played.is_cut_short() || played.calls > best.calls {
                best = played;
                self.candidates[..=index].rotate_right(1);
            }
        }
        Ok(best)
    }

    fn claims(&self, profile: &str) -> bool {
        self.profiles.iter().any(|claimed| claimed == profile)
    }
}

/// What the sequences so far have exercised and found.
#[derive(Debug, Default)]
pub struct Tally {
    /// The number of sequences.
    pub sequences: u64,
    /// For each check, the number of sequences in which it applied.
    pub checks: BTreeMap<Check, u64>,
    /// For each requirement, the number of sequences in which one of its checks applied.
    pub requirements: BTreeMap<RequirementId, u64>,
    /// For each check that did not hold: its first sequence, not shrunk, and the number of sequences.
    pub failed: BTreeMap<Check, (Counterexample, u64)>,
}

impl Tally {
    /// Plays the sequence that has this random seed.
    pub fn play(&mut self, subject: &mut Subject<'_>, seed: u64) -> Result<(), CaseError> {
        let sequence = generate(seed);
        let played = subject.play(&sequence, Detail::None)?;
        self.sequences += 1;
        for check in &played.reached {
            *self.checks.entry(*check).or_default() += 1;
        }
        let requirements: BTreeSet<_> = played.reached.iter().map(|it| it.requirement()).collect();
        for requirement in requirements {
            *self.requirements.entry(requirement).or_default() += 1;
        }
        for finding in played.findings {
            let found = Counterexample { finding, sequence: sequence.clone(), steps: Vec::new() };
            self.failed.entry(found.finding.check).or_insert((found, 0)).1 += 1;
        }
        Ok(())
    }
}

/// A sequence that violates a requirement.
#[derive(Debug, Clone)]
pub struct Counterexample {
    /// What the model found.
    pub finding: Finding,
    /// The sequence.
    pub sequence: Sequence,
    /// The sequence in words, one line per action. Empty until the sequence is shrunk.
    pub steps: Vec<String>,
}

impl Counterexample {
    /// Writes the sequence to a file in the directory, and returns the path of that file.
    ///
    /// # Errors
    /// The file that could not be written, and why.
    pub fn save(&self, directory: &Path, implementation: &str) -> Result<PathBuf, String> {
        let name = format!("{implementation}-{}", self.finding.check);
        let file =
            directory.join(name.replace(|it: char| !it.is_ascii_alphanumeric(), "-") + ".json");
        let text = serde_json::to_string_pretty(&self.sequence).unwrap_or_default() + "\n";
        std::fs::create_dir_all(directory)
            .and_then(|()| std::fs::write(&file, text))
            .map_err(|error| format!("cannot write {}: {error}", file.display()))?;
        Ok(file)
    }

    /// The finding as the violation of a requirement.
    pub fn violation(&self) -> Violation {
        Violation { steps: self.steps.clone(), ..self.finding.violation() }
    }
}

/// Describes a finding and the steps that led to it.
pub fn describe(finding: &Finding, steps: &[String]) -> String {
    let Finding { check, expected, actual } = finding;
    let mut text = format!("{check}: {}\n", check.requirement().requirement().sentence);
    for step in steps {
        let _ = writeln!(text, "    {step}");
    }
    format!("{text}  expected: {expected}\n  actual:   {actual}\n")
}
