//! Generated sequences with fixed random seeds, checked by the model.

use super::{Case, Needs, declare};
use crate::checks::{self, expect};
use crate::implementation::adapter::prefetch::StatePrefetcher;
use crate::implementation::command::quote;
use crate::implementation::{Adapter, AdapterError};
use crate::sequences::{Counterexample, Subject, Tally};
use crate::verdict::CaseError;

/// Each case reports one finding, so several cases can show several bugs.
const CASES: u64 = 4;
const SEQUENCES_PER_CASE: u64 = 30;

/// The cases ignore the run's random seed, so that a verdict never depends on luck.
pub(super) fn cases() -> impl Iterator<Item = Case> {
    (0..CASES).map(|number| {
        let id = format!("MGP1-ERR-004/sequences-{}", number + 1);
        let fault = "departs from the model of the specification in a generated sequence of inputs";
        let first = number * SEQUENCES_PER_CASE;
        // A warning of the model must not keep a profile from being conformant.
        declare(&id, fault).optional().through_adapter(Needs::Core, move |it| play(it, first))
    })
}

fn play(adapter: &mut dyn Adapter, first: u64) -> Result<(), CaseError> {
    let mut adapter = StatePrefetcher::new(adapter);
    let (mut subject, mut tally) = (Subject::new(&mut adapter)?, Tally::default());
    let played =
        (first..first + SEQUENCES_PER_CASE).try_for_each(|seed| tally.play(&mut subject, seed));
    checks::count_sequences(&tally.requirements);
    let findings = tally.failed.into_values().map(|(found, _)| found);
    let worst =
        findings.min_by_key(|it| (!it.finding.check.can_fail(), !it.finding.check.is_absolute()));
    let found = match (played, worst) {
        (Ok(()), None) => {
            return expect("MGP1-ERR-004", "a node that handles every input").that(true, "");
        }
        (Err(error), _) if !is_out_of_time(&error) => return Err(error),
        (Err(_), None) => {
            let reason = "the generated sequences did not finish in time; raise --case-timeout";
            return Err(CaseError::Skipped(reason.to_owned()));
        }
        (_, Some(found)) => found,
    };
    // A slow adapter, or a node that does not repeat its behavior, gets the sequence as it was found.
    let found = match subject.shrink(found.sequence.clone(), found.finding.check) {
        Err(error) if !is_out_of_time(&error) => return Err(error),
        shrunk => shrunk.ok().flatten().unwrap_or(found),
    };
    let mut violation = found.violation();
    violation.steps.push(match save(&found) {
        Ok(file) => format!("for every datagram, run `sequences --replay {file}` on this adapter"),
        Err(why) => why,
    });
    Err(violation.into())
}

/// Saves the sequence in a new temporary directory, and returns its path for a shell.
fn save(found: &Counterexample) -> Result<String, String> {
    let directory = tempfile::Builder::new().prefix("mumbai-sequence-").tempdir();
    let directory = directory.map_err(|error| format!("cannot save the sequence: {error}"))?;
    Ok(quote(&found.save(&directory.keep(), "shrunk")?.display().to_string()))
}

fn is_out_of_time(error: &CaseError) -> bool {
    matches!(error, CaseError::Adapter(AdapterError::OutOfTime { .. }))
}
