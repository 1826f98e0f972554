//! Generated sequences with fixed random seeds, checked by the model.

use crate::cases::{Case, CaseKind, Needs, declare};
use crate::checks::{self, ModelFinding, ModelReport, Shortfall, expect};
use crate::implementation::adapter::prefetch::StatePrefetcher;
use crate::implementation::{Adapter, AdapterError};
use crate::sequences::{
    Batch, Counterexample, Detail, End, MAX_ATTEMPTS, Sequence, Subject, Tally, Trial,
};
use crate::verdict::CaseError;

/// The attempts to shrink each finding but the first, because one bug can have many symptoms.
const FURTHER_ATTEMPTS: usize = 50;

/// The cases ignore the run's random seed, so that a verdict never depends on luck.
pub(crate) fn cases() -> Vec<Case> {
    Batch::all().map(case).collect()
}

/// The node gets each sequence of inputs in the batch, and must react as the model permits.
fn case(batch: Batch) -> Case {
    let fault = "departs from the model of the specification in a generated sequence of inputs";
    // A warning of the model must not keep a profile from being conformant.
    let case = declare(&batch.case_id(), fault).of_kind(CaseKind::Sequences);
    let case = case.may_skip_or_warn().describe(
        "Plays a fixed batch of generated sequences, each on a new node in virtual time. In a \
         sequence, peers join, restart, fall silent and send valid and invalid messages, the node \
         writes and deletes keys, and time passes or clocks step. After each input and each timer, \
         expects the node's datagrams, events, members and entries to be what the specification \
         permits. A sequence that fails is shortened before it is shown.",
    );
    case.through_adapter(Needs::Core, move |adapter| check_batch(adapter, batch))
}

/// Records every finding, and returns the most serious problem.
fn check_batch(adapter: &mut dyn Adapter, batch: Batch) -> Result<(), CaseError> {
    let mut adapter = StatePrefetcher::new(adapter);
    let mut subject = Subject::new(&mut adapter)?;
    let mut tally = Tally::default();
    let (mut report, refusals) = run_sequences(&mut subject, &mut tally, batch);

    let mut findings = Vec::from_iter(tally.failed.into_values());
    // The most serious finding comes first.
    findings.sort_by_key(|(found, _)| {
        let check = found.finding.check;
        (!check.can_fail(), !check.is_absolute())
    });

    for (mut found, sequences) in findings {
        let check = found.finding.check;
        // An exit that does not repeat can have an outside cause, such as a lack of memory.
        if check.is_about_exit() && matches!(subject.find(&found.sequence, check), Ok(None)) {
            let why = format!("{}\nthe exit did not repeat", found.finding.actual);
            record_error(&mut report, &found.sequence, &why);
            continue;
        }

        let attempts = if report.findings.is_empty() { MAX_ATTEMPTS } else { FURTHER_ATTEMPTS };
        let shrinking = subject.shrink_in_place(&mut found, attempts);
        report.findings.push(model_finding(&found, sequences, shrinking.err()));
    }

    let problem = most_serious_problem(&report);
    checks::of_model(tally.requirements, report);

    if let Some(problem) = problem {
        return Err(problem);
    }
    // A permitted refusal is no shortfall of the model, so it does not lower a verdict.
    if !refusals.is_empty() {
        return Err(CaseError::Skipped(refusals.join("\n")));
    }
    expect("MGP1-ERR-004", "a node that handles every input").that(true, "")
}

/// In order of severity: a failure, an error of the suite, an undecided failure, a warning, and a
/// limit that kept a sequence from being checked.
fn most_serious_problem(report: &ModelReport) -> Option<CaseError> {
    let worst = report.findings.first().map(|finding| &finding.violation);
    if let Some(violation) = worst
        && !violation.is_warning()
    {
        return Some(violation.clone().into());
    }
    if let Some(Shortfall::Error(why)) = &report.shortfall {
        return Some(CaseError::Suite(why.clone()));
    }
    if let Some((_, gap)) = report.undecided_failure() {
        return Some(CaseError::Inconclusive(gap));
    }
    if let Some(warning) = worst {
        return Some(warning.clone().into());
    }
    let Some(Shortfall::Limit(why)) = &report.shortfall else { return None };
    Some(match &report.undecided {
        Some(warning) => CaseError::skipped_despite(warning, why),
        None => CaseError::Skipped(why.clone()),
    })
}

/// Runs the sequences of a case. The report says why some of them were not checked to their end,
/// and the list has the settings that the node has refused.
fn run_sequences(
    subject: &mut Subject<'_>,
    tally: &mut Tally,
    batch: Batch,
) -> (ModelReport, Vec<String>) {
    let mut report = ModelReport::default();
    let mut refusals = Vec::new();
    for sequence in batch.sequences() {
        let Trial { played, end } = subject.trial(&sequence, Detail::Actions);
        // A sequence that ends with an error is not tallied, so report its first new finding here.
        if matches!(end, End::Failed(_))
            && let Some(new) =
                played.findings.iter().find(|finding| !tally.failed.contains_key(&finding.check))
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
    let check = found.finding.check;
    let mut violation = found.violation();
    if let Some(error) = obstacle {
        let note = if is_out_of_time(&error) {
            "the sequence is not fully shrunk; raise --case-timeout".to_owned()
        } else {
            format!("the sequence is not fully shrunk: {error}")
        };
        violation.trace.notes.push(note);
    }

    let file = found.sequence.text();
    let is_crash = check.is_about_exit();
    ModelFinding { check, violation, sequences, file, is_crash, known_failure: None }
}

fn record_error(report: &mut ModelReport, sequence: &Sequence, why: &str) {
    report.shortfall = Some(Shortfall::Error(why.to_owned()));
    report.error_file = Some(sequence.text());
}

fn is_out_of_time(error: &CaseError) -> bool {
    matches!(error, CaseError::Adapter(AdapterError::OutOfTime { .. }))
}
