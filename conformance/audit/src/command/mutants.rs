//! `--mutants`: how many mechanical mutants the suite finds, without and with the model.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use comfy_table::{Table, presets};
use conformance_runner::cases::{self, Case};
use conformance_runner::exit_status::Conclusion;
use conformance_runner::implementation::DEFAULT_SEED;
use conformance_runner::run::in_parallel;
use conformance_runner::spec::message;
use serde_json::json;

use super::{Audit, Report, select, workers};
use crate::mutants::{self, Measurement, Mutant, Severity, WorstResult};

/// The results of the suite for a sample of mutants.
struct Measurements {
    /// The node without a mutant, which must pass.
    baseline: Measurement,
    /// One measurement for each mutant, in the sample's order.
    of_mutants: Vec<Measurement>,
}

/// Measures a sample of mutants. A survivor is not a problem, because many mutants are correct
/// nodes. The only problem is a baseline that does not pass.
pub(super) fn try_sample(audit: &Audit, repository: &Path, count: usize) -> Result<Report, String> {
    let mut sample = mutants::sample(repository, count, audit.seed)?;
    select(&mut sample.mutants, &audit.faults, |mutant| [&mutant.name]).map_err(|pattern| {
        format!("--fault '{pattern}' matches no mutant of this sample; check --mutants and --seed")
    })?;
    let cases = audit.select_cases(cases::quick(DEFAULT_SEED))?;

    let Measurements { baseline, of_mutants } = measure_all(repository, &cases, &sample.mutants)?;
    let baseline = baseline.with_model;

    let mut text = format!(
        "{}\n{} of {} mutants, seed {}\nwithout the model: {}\nwith the model: {}\n",
        table(&sample.mutants, &of_mutants),
        of_mutants.len(),
        sample.population,
        audit.seed,
        totals(of_mutants.iter().map(|measurement| &measurement.without_model)),
        totals(of_mutants.iter().map(|measurement| &measurement.with_model)),
    );
    if let Some(summary) = &baseline.summary {
        text += &format!(
            "error: these totals are invalid, because the node does not pass without a mutant; \
             fix that first: {}: {summary}\n",
            cell(&baseline)
        );
    }

    let rows = sample.mutants.iter().zip(&of_mutants);
    let rows = rows
        .map(|(mutant, measurement)| message::with(json!(measurement), "mutant", json!(mutant)));
    let conclusion = match baseline.severity {
        Severity::Pass => Conclusion::PASSED,
        Severity::Error => Conclusion::INCOMPLETE,
        Severity::Warning | Severity::Fail => Conclusion::FAILED,
    };
    Ok(Report { text, json: rows.collect(), conclusion })
}

/// Measures the baseline and each mutant, and prints a line of progress for each.
fn measure_all(
    repository: &Path,
    cases: &[Case],
    mutants: &[Mutant],
) -> Result<Measurements, String> {
    // The baseline is the first job, so that it runs in parallel with the mutants.
    let baseline_job = None;
    let mut jobs = vec![baseline_job];
    jobs.extend(mutants.iter().map(Some));

    let done = AtomicUsize::new(0);
    let results = in_parallel(&jobs, workers(), |mutant| {
        let measurement = mutants::measure(repository, cases, *mutant)?;

        let count = done.fetch_add(1, Ordering::Relaxed) + 1;
        let name = mutant.map_or("no mutant", |mutant| &mutant.name);
        note!("{count}/{} {name}: {}", jobs.len(), describe(&measurement));
        Ok(measurement)
    });

    let mut measurements = results.into_iter().collect::<Result<Vec<Measurement>, String>>()?;
    let baseline = measurements.remove(0);
    Ok(Measurements { baseline, of_mutants: measurements })
}

/// Describes the result without the model, and the result with the model if it differs.
fn describe(measurement: &Measurement) -> String {
    let without_model = cell(&measurement.without_model);
    let with_model = cell(&measurement.with_model);
    if with_model == without_model {
        without_model
    } else {
        format!("{without_model}; with the model, {with_model}")
    }
}

fn cell(finding: &WorstResult) -> String {
    let case = finding.case.as_deref().unwrap_or("the node's start");
    match finding.severity {
        Severity::Pass => "survives".to_owned(),
        Severity::Warning => format!("{case} warns"),
        Severity::Error => format!("error in {case}"),
        Severity::Fail => format!("{case} fails"),
    }
}

fn table(mutants: &[Mutant], measurements: &[Measurement]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN);
    table.set_header(["mutant", "without the model", "with the model"]);
    for (mutant, Measurement { without_model, with_model }) in mutants.iter().zip(measurements) {
        table.add_row([mutant.name.clone(), cell(without_model), cell(with_model)]);
    }
    table
}

fn totals<'a>(findings: impl Iterator<Item = &'a WorstResult> + Clone) -> String {
    let [failed, errors, warned, passed] =
        [Severity::Fail, Severity::Error, Severity::Warning, Severity::Pass].map(|severity| {
            findings.clone().filter(|finding| finding.severity == severity).count()
        });
    let found = failed + errors;
    format!(
        "{found} found ({errors} by an error), {warned} with only a warning, {passed} unnoticed"
    )
}
