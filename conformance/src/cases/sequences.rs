//! Generated sequences with fixed random seeds, checked by the model.

use super::{Case, Needs, declare};
use crate::checks::{self, ModelFinding, ModelReport, Shortfall, expect};
use crate::implementation::adapter::prefetch::StatePrefetcher;
use crate::implementation::command::quote;
use crate::implementation::{Adapter, AdapterError};
use crate::sequences::{
    CASE_PREFIX, Counterexample, Detail, End, FIXED_SEQUENCES, MAX_ATTEMPTS, Sequence, Subject,
    Tally, Trial, generate,
};
use crate::verdict::CaseError;

/// Each case has its own time limit.
const CASES: u64 = 4;
const SEQUENCES_PER_CASE: u64 = FIXED_SEQUENCES / CASES;

/// The attempts to shrink each finding but the first, because one bug can have many symptoms.
const FURTHER_ATTEMPTS: usize = 50;

/// The cases ignore the run's random seed, so that a verdict never depends on luck.
pub(super) fn cases() -> impl Iterator<Item = Case> {
    (0..CASES).map(|number| {
        let id = format!("{CASE_PREFIX}{}", number + 1);
        let fault = "departs from the model of the specification in a generated sequence of inputs";
        let first = number * SEQUENCES_PER_CASE;
        // A warning of the model must not keep a profile from being conformant.
        declare(&id, fault).optional().through_adapter(Needs::Core, move |it| check(it, first))
    })
}

/// Records every finding, and returns the most serious problem.
fn check(adapter: &mut dyn Adapter, first: u64) -> Result<(), CaseError> {
    let mut adapter = StatePrefetcher::new(adapter);
    let (mut subject, mut tally) = (Subject::new(&mut adapter)?, Tally::default());
    let shortfall = play(&mut subject, &mut tally, first);
    let mut report = ModelReport { findings: Vec::new(), shortfall };
    let mut findings = Vec::from_iter(tally.failed.into_values());
    findings.sort_by_key(|(it, _)| (!it.finding.check.can_fail(), !it.finding.check.is_absolute()));
    for (mut found, sequences) in findings {
        let check = found.finding.check;
        // An exit that does not repeat can have a cause outside the node, such as a lack of memory.
        if check.is_about_exit() && matches!(subject.find(&found.sequence, check), Ok(None)) {
            let hint = replay_hint(&found.sequence, &check.to_string());
            let why = format!("{}\nthe exit did not repeat; {hint}", found.finding.actual);
            report.shortfall = Some(Shortfall::Error(why));
            continue;
        }
        let attempts = if report.findings.is_empty() { MAX_ATTEMPTS } else { FURTHER_ATTEMPTS };
        let shrinking = subject.shrink_in_place(&mut found, attempts);
        report.findings.push(model_finding(&found, sequences, shrinking.err()));
    }
    let worst = report.findings.first().map(|finding| finding.violation.clone());
    let shortfall = report.shortfall.clone();
    checks::of_model(tally.requirements, report);
    match (worst, shortfall) {
        (Some(violation), _) if !violation.is_warning() => Err(violation.into()),
        (_, Some(Shortfall::Error(why))) => Err(CaseError::Suite(why)),
        (Some(violation), _) => Err(violation.into()),
        (None, Some(Shortfall::Limit(why))) => Err(CaseError::Skipped(why)),
        (None, None) => expect("MGP1-ERR-004", "a node that handles every input").that(true, ""),
    }
}

/// Plays the sequences of a case. Returns why some of them were not checked to their end.
fn play(subject: &mut Subject<'_>, tally: &mut Tally, first: u64) -> Option<Shortfall> {
    let mut shortfall = None;
    for sequence in (first..first + SEQUENCES_PER_CASE).map(generate) {
        let Trial { played, end } = subject.trial(&sequence, Detail::Actions);
        match end {
            End::Failed(error) if is_out_of_time(&error) => {
                let why = "the generated sequences did not finish in time; raise --case-timeout";
                return Some(Shortfall::Limit(why.to_owned()));
            }
            End::Failed(error) => {
                let hint = replay_hint(&sequence, "error");
                return Some(Shortfall::Error(format!("{error}\n{hint}")));
            }
            end => shortfall = shortfall.or(end.obstacle().map(Shortfall::Limit)),
        }
        tally.add(&sequence, &played);
    }
    shortfall
}

/// `obstacle` is the error that ended the shrinking early.
fn model_finding(
    found: &Counterexample,
    sequences: u64,
    obstacle: Option<CaseError>,
) -> ModelFinding {
    let (check, mut violation) = (found.finding.check, found.violation());
    violation.steps.extend(obstacle.map(|error| match is_out_of_time(&error) {
        true => "the sequence is not fully shrunk; raise --case-timeout".to_owned(),
        false => format!("the sequence is not fully shrunk: {error}"),
    }));
    let hint = "for every datagram, add `--bundle DIR`, and give the bundle's file in `sequences/` \
        to `sequences --replay`";
    violation.steps.push(hint.to_owned());
    let (file, is_crash) = (found.sequence.text(), check.is_about_exit());
    ModelFinding { check, violation, sequences, file, is_crash, known_failure: None }
}

/// Saves a sequence that gave no finding, and is therefore in no bundle, in a new temporary
/// directory. Says how to replay it.
fn replay_hint(sequence: &Sequence, name: &str) -> String {
    let directory = tempfile::Builder::new().prefix("mumbai-sequence-").tempdir();
    let directory = directory.map_err(|error| format!("cannot save the sequence: {error}"));
    match directory.and_then(|directory| sequence.save(&directory.keep(), name)) {
        Ok(file) => {
            let file = quote(&file.display().to_string());
            format!("for every datagram, run `sequences --replay {file}` on this adapter")
        }
        Err(why) => why,
    }
}

fn is_out_of_time(error: &CaseError) -> bool {
    matches!(error, CaseError::Adapter(AdapterError::OutOfTime { .. }))
}
