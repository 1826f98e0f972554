//! `audit --mutants`: how many mechanical mutants the suite finds, without and with the model.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use comfy_table::{Table, presets};
use serde_json::json;

use super::{Audit, Report, select, workers};
use crate::audit::mutants::{self, Measurement, Mutant, Severity, WorstResult};
use crate::cases::{self, Case};
use crate::run::in_parallel;
use crate::spec::message::with;

/// Measures a sample of mutants. A survivor is not a problem, because many mutants are correct
/// nodes. The only problem is a node that does not pass without any mutant.
pub(super) fn try_sample(audit: &Audit, repository: &Path, count: usize) -> Result<Report, String> {
    let mut sample = mutants::sample(repository, count, audit.seed)?;
    select(&mut sample.mutants, &audit.faults, |mutant| [&mutant.name]).map_err(|pattern| {
        format!("--fault '{pattern}' matches no mutant of this sample; check --mutants and --seed")
    })?;
    let cases = audit.select_cases(cases::quick(cases::seed::DEFAULT))?;

    let (control, measured) = measure_all(repository, &cases, &sample.mutants)?;
    let unchanged = control.with_model;

    let mut text = format!(
        "{}\n{} of {} mutants, seed {}\nwithout the model: {}\nwith the model: {}\n",
        table(&sample.mutants, &measured),
        measured.len(),
        sample.population,
        audit.seed,
        totals(measured.iter().map(|measurement| &measurement.without_model)),
        totals(measured.iter().map(|measurement| &measurement.with_model)),
    );
    if let Some(summary) = &unchanged.summary {
        text += &format!(
            "error: these totals are invalid, because the node does not pass without a mutant; \
             fix that first: {}: {summary}\n",
            cell(&unchanged)
        );
    }

    let rows = sample.mutants.iter().zip(&measured);
    let rows =
        rows.map(|(mutant, measured)| with(json!(measured), "mutant", json!(mutant))).collect();
    Ok(Report { text, json: rows, has_problems: unchanged.severity != Severity::Pass })
}

/// Measures the node without a mutant and with each mutant, and prints a line of progress for each.
fn measure_all(
    repository: &Path,
    cases: &[Case],
    mutants: &[Mutant],
) -> Result<(Measurement, Vec<Measurement>), String> {
    let nodes = Vec::from_iter([None].into_iter().chain(mutants.iter().map(Some)));
    let done = AtomicUsize::new(0);
    let measured = in_parallel(&nodes, workers(), |mutant| {
        let measured = mutants::measure(repository, cases, *mutant)?;

        let count = done.fetch_add(1, Ordering::Relaxed) + 1;
        let name = mutant.map_or("no mutant", |mutant| &mutant.name);
        let without = cell(&measured.without_model);
        let with = cell(&measured.with_model);
        let model =
            if with == without { String::new() } else { format!("; with the model, {with}") };
        eprintln!("{count}/{} {name}: {without}{model}", nodes.len());
        Ok(measured)
    });

    let mut measured = measured.into_iter().collect::<Result<Vec<Measurement>, String>>()?;
    let control = measured.remove(0);
    Ok((control, measured))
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

fn table(mutants: &[Mutant], measured: &[Measurement]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN);
    table.set_header(["mutant", "without the model", "with the model"]);
    for (mutant, Measurement { without_model, with_model }) in mutants.iter().zip(measured) {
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
