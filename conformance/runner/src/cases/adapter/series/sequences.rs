//! Generated sequences with fixed random seeds, checked by the model.

use crate::cases::{Case, Needs, declare};
use crate::checks::{self, ModelFinding, ModelReport, Shortfall, expect};
use crate::implementation::adapter::prefetch::StatePrefetcher;
use crate::implementation::{Adapter, AdapterError};
use crate::sequences::{
    Batch, Counterexample, Detail, End, MAX_ATTEMPTS, Sequence, Subject, Tally, Trial,
};
use crate::verdict::CaseError;

/// The attempts to shrink each finding but the first, because one bug can have many symptoms.
const FURTHER_ATTEMPTS: usize = 50;

const REPLAY_HINT: &str = "for every datagram, add `--bundle DIR`, and give the bundle's file in \
    `sequences/` to `sequences --replay`";

/// The cases ignore the run's random seed, so that a verdict never depends on luck.
pub(crate) fn cases() -> Vec<Case> {
    Batch::all()
        .map(|batch| {
            let id = batch.case_id();
            let fault =
                "departs from the model of the specification in a generated sequence of inputs";
            // A warning of the model must not keep a profile from being conformant.
            declare(&id, fault).optional().through_adapter(Needs::Core, move |it| check(it, batch))
        })
        .collect()
}

/// Records every finding, and returns the most serious problem.
fn check(adapter: &mut dyn Adapter, batch: Batch) -> Result<(), CaseError> {
    let mut adapter = StatePrefetcher::new(adapter);
    let (mut subject, mut tally) = (Subject::new(&mut adapter)?, Tally::default());
    let (mut report, refusals) = play(&mut subject, &mut tally, batch);
    let mut findings = Vec::from_iter(tally.failed.into_values());
    findings.sort_by_key(|(it, _)| (!it.finding.check.can_fail(), !it.finding.check.is_absolute()));
    for (mut found, sequences) in findings {
        let check = found.finding.check;
        // An exit that does not repeat can have a cause outside the node, such as a lack of memory.
        if check.is_about_exit() && matches!(subject.find(&found.sequence, check), Ok(None)) {
            let why = format!("{}\nthe exit did not repeat", found.finding.actual);
            record_error(&mut report, &found.sequence, &why);
            continue;
        }
        let attempts = if report.findings.is_empty() { MAX_ATTEMPTS } else { FURTHER_ATTEMPTS };
        let shrinking = subject.shrink_in_place(&mut found, attempts);
        report.findings.push(model_finding(&found, sequences, shrinking.err()));
    }
    let worst = report.findings.first().map(|finding| finding.violation.clone());
    let (shortfall, undecided) = (report.shortfall.clone(), report.undecided.clone());
    let gap = report.undecided_failure().map(|(_, gap)| gap);
    checks::of_model(tally.requirements, report);
    match (worst, shortfall, gap) {
        (Some(violation), ..) if !violation.is_warning() => Err(violation.into()),
        (_, Some(Shortfall::Error(why)), _) => Err(CaseError::Suite(why)),
        (.., Some(gap)) => Err(CaseError::Inconclusive(gap)),
        (Some(violation), ..) => Err(violation.into()),
        (None, Some(Shortfall::Limit(why)), None) => Err(match undecided {
            Some(warning) => CaseError::skipped_despite(&warning, &why),
            None => CaseError::Skipped(why),
        }),
        // A permitted refusal is no shortfall of the model, so it does not lower a verdict.
        (None, None, None) if !refusals.is_empty() => Err(CaseError::Skipped(refusals.join("\n"))),
        (None, None, None) => {
            expect("MGP1-ERR-004", "a node that handles every input").that(true, "")
        }
    }
}

/// Plays the sequences of a case. The report says why some of them were not checked to their end,
/// and the list has the settings that the node has refused.
fn play(subject: &mut Subject<'_>, tally: &mut Tally, batch: Batch) -> (ModelReport, Vec<String>) {
    let (mut report, mut refusals) = (ModelReport::default(), Vec::new());
    for sequence in batch.sequences() {
        let Trial { played, end } = subject.trial(&sequence, Detail::Actions);
        if matches!(end, End::Failed(_))
            && let Some(new) =
                played.findings.iter().find(|it| !tally.failed.contains_key(&it.check))
        {
            let found = Counterexample::new(new, &sequence, &played);
            report.undecided = Some(found.violation());
            report.error_file = Some(found.sequence.text());
        }
        match end {
            End::Failed(error) if is_out_of_time(&error) => {
                let why = "the generated sequences did not finish in time; raise --case-timeout";
                report.shortfall = Some(Shortfall::Limit(why.to_owned()));
                break;
            }
            End::Failed(error) => {
                record_error(&mut report, &sequence, &error.to_string());
                break;
            }
            End::Declined(why) => {
                if !refusals.contains(&why) {
                    refusals.push(why);
                }
                continue;
            }
            end => report.shortfall = report.shortfall.or(end.obstacle().map(Shortfall::Limit)),
        }
        tally.add(&sequence, &played);
    }
    (report, refusals)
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
    violation.steps.push(REPLAY_HINT.to_owned());
    let (file, is_crash) = (found.sequence.text(), check.is_about_exit());
    ModelFinding { check, violation, sequences, file, is_crash, known_failure: None }
}

fn record_error(report: &mut ModelReport, sequence: &Sequence, why: &str) {
    report.shortfall = Some(Shortfall::Error(format!("{why}\n{REPLAY_HINT}")));
    report.error_file = Some(sequence.text());
}

fn is_out_of_time(error: &CaseError) -> bool {
    matches!(error, CaseError::Adapter(AdapterError::OutOfTime { .. }))
}
