//! Renders a [`Matrix`] as text, Markdown, JSON, JUnit XML and HTML.
//!
//! Logs and values come from the nodes under test, so every format treats them as untrusted text.

pub mod html;
pub mod junit;
pub mod markdown;
pub mod text;

use std::io;
use std::path::Path;

use serde_json::{Value, json};

use super::{Cell, Matrix, Scenario, Status};
use crate::oracle::sealed::{OWN_KEYS, key_line};
use crate::report::about::About;
use crate::report::bundle::file_name;

const STATUSES: [Status; 4] = [Status::Pass, Status::Fail, Status::Error, Status::Skipped];

/// Returns the JSON report.
pub fn json(matrix: &Matrix, about: &About) -> Value {
    let counts = STATUSES.map(|status| (status.name().to_owned(), json!(matrix.count(status))));
    json!({
        "interopReport": 1,
        "about": about,
        "seconds": matrix.seconds,
        "exitStatus": matrix.exit_status(),
        "counts": Value::Object(counts.into_iter().collect()),
        "cells": matrix.cells,
        "unavailable": matrix.unavailable,
    })
}

/// Saves the capture and the description of each failed cell in a directory of its own below
/// `directory`, and notes the capture's path in the cell.
///
/// # Errors
/// The first file that could not be written.
pub fn save_evidence(matrix: &mut Matrix, directory: &Path) -> io::Result<()> {
    for cell in matrix.cells.iter_mut().filter(|cell| !cell.evidence.pcap.is_empty()) {
        let place = directory.join(file_name(&cell.nodes.join("_"))).join(cell.scenario);
        std::fs::create_dir_all(&place)?;
        let capture = place.join("capture.pcap");
        std::fs::write(&capture, &cell.evidence.pcap)?;
        cell.evidence.capture = Some(capture);
        std::fs::write(place.join("failure.txt"), text::problem(cell))?;
        // These are the suite's public test keys, which `observe --key-file` needs.
        if Scenario::named(cell.scenario).is_some_and(Scenario::is_encrypted) {
            std::fs::write(place.join("keys"), (0..OWN_KEYS).map(key_line).collect::<String>())?;
        }
    }
    Ok(())
}

/// The cells arranged with one row per scenario and one column per cluster.
struct Grid<'a> {
    columns: Vec<String>,
    rows: Vec<Vec<&'a Cell>>,
}

impl<'a> Grid<'a> {
    fn of(matrix: &'a Matrix) -> Self {
        let clusters: Vec<&[Cell]> = matrix.cells.chunk_by(|a, b| a.nodes == b.nodes).collect();
        let heading = |cells: &&[Cell]| match cells[0].nodes.len() {
            count @ 3.. if clusters.len() > 1 => format!("all {count}"),
            _ => cluster_name(&cells[0]),
        };
        let height = clusters.first().map_or(0, |cells| cells.len());
        let row = |index| clusters.iter().filter_map(|cells| cells.get(index)).collect();
        Self {
            columns: clusters.iter().map(heading).collect(),
            rows: (0..height).map(row).collect(),
        }
    }
}

fn cluster_name(cell: &Cell) -> String {
    cell.nodes.join(" + ")
}

fn title(cell: &Cell) -> String {
    format!("{}: {}", cluster_name(cell), cell.scenario)
}

/// Returns the word that stands for a cell in a table.
fn label(cell: &Cell) -> &'static str {
    match cell.status {
        Status::Pass if cell.first_attempt.is_some() => "pass on retry",
        Status::Pass => "pass",
        Status::Fail => "FAIL",
        Status::Error => "ERROR",
        Status::Skipped => "skipped",
    }
}

/// Returns the cells that failed or could not run.
fn problems(matrix: &Matrix) -> impl Iterator<Item = &Cell> {
    matrix.cells.iter().filter(|cell| matches!(cell.status, Status::Fail | Status::Error))
}

/// Returns the details of a failed cell as pairs of a label and a text, without the logs.
fn facts(cell: &Cell) -> Vec<(&'static str, String)> {
    let evidence = &cell.evidence;
    let mut facts = Vec::new();
    facts.extend(cell.reason.clone().map(|reason| ("problem", reason)));
    if !evidence.differences.is_empty() {
        facts.push(("state", evidence.differences.join("\n")));
    }
    for finding in &evidence.findings {
        let packet =
            finding.packet.map(|number| format!(" in packet {number}")).unwrap_or_default();
        facts.extend([
            ("at fault", format!("{} violates {}{packet}", finding.node, finding.requirement)),
            ("rule", finding.rule.to_owned()),
            ("expected", finding.expected.clone()),
            ("actual", finding.actual.clone()),
        ]);
    }
    if cell.status == Status::Fail && evidence.findings.is_empty() {
        facts.push(("at fault", "unknown; the traffic proves no violation".to_owned()));
    }
    facts.extend(cell.first_attempt.clone().map(|reason| ("first try", reason)));
    facts.extend(evidence.capture.as_ref().map(|path| ("capture", path.display().to_string())));
    facts.push(("repeat", cell.repeat.clone()));
    facts
}

/// Explains unavailable implementations, skipped cells and retries, one topic per item.
fn notes(matrix: &Matrix) -> Vec<String> {
    let mut notes: Vec<String> = matrix
        .unavailable
        .iter()
        .map(|missing| format!("{} did not take part: {}", missing.implementation, missing.reason))
        .collect();
    let mut skips: Vec<(&str, Vec<&str>)> = Vec::new();
    for cell in matrix.cells.iter().filter(|cell| cell.status == Status::Skipped) {
        let reason = cell.reason.as_deref().unwrap_or_default();
        match skips.iter_mut().find(|(known, _)| *known == reason) {
            Some((_, scenarios)) if scenarios.contains(&cell.scenario) => {}
            Some((_, scenarios)) => scenarios.push(cell.scenario),
            None => skips.push((reason, vec![cell.scenario])),
        }
    }
    for (reason, scenarios) in skips {
        notes.push(format!("skipped {}: {reason}", scenarios.join(", ")));
    }
    for cell in matrix.cells.iter().filter(|cell| cell.status == Status::Pass) {
        if let Some(reason) = &cell.first_attempt {
            notes.push(format!("{} passed only with slower nodes; at first {reason}", title(cell)));
        }
    }
    notes
}

/// Summarizes a run in one line.
fn totals(matrix: &Matrix) -> String {
    let [passed, failed, errors, skipped] = STATUSES.map(|status| matrix.count(status));
    let errors = if errors > 0 { format!(", {errors} could not run") } else { String::new() };
    format!(
        "{passed} passed, {failed} failed{errors}, {skipped} skipped in {:.0} s",
        matrix.seconds
    )
}
