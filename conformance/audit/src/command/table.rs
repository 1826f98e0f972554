//! `--table`: checks or updates the table of what catches each fault.

use std::fmt::Write as _;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use conformance_runner::cases;
use conformance_runner::exit_status::Conclusion;
use conformance_runner::run::in_parallel;
use conformance_runner::sequences::requirement_of;
use serde_json::json;

use super::{Audit, Report, workers};
use crate::detection::{self, FILE, Row, Sequences};
use crate::{Fault, records};

/// Measures the selected faults. A row that differs from the table is a problem unless it is
/// updated.
pub(super) fn try_faults(audit: &Audit, repository: &Path) -> Result<Report, String> {
    let all = crate::read(repository)?;
    let committed = detection::read(repository)?;
    let faults = audit.select_faults(all.clone())?;
    let suite = cases::quick(1);
    let sequences = Sequences::new()?;

    let committed_row = |fault: &Fault| committed.iter().find(|row| row.is_about(fault));
    let measure = |fault: &Fault| {
        let old = committed_row(fault);
        let row = Row::measure(repository, &suite, &sequences, fault, old)?;
        let row = row.with_other_case_of(old, repository, &suite, fault)?;
        if audit.update { row.with_other_case(repository, &suite, fault) } else { Ok(row) }
    };
    let measured = measure_all(&faults, measure);

    let mut rows = Vec::new();
    let mut problems = Vec::new();
    let mut conclusion = Conclusion::PASSED;
    for (fault, row) in faults.iter().zip(measured) {
        let old = committed_row(fault);
        match row {
            Err(why) => {
                let name = &fault.name;
                problems.push(format!("error: the node with `{name}` was not tested: {why}"));
                conclusion.is_incomplete = true;
            }
            Ok(row) if audit.update || old == Some(&row) => rows.push(row),
            Ok(row) => {
                conclusion.has_failed = true;
                problems.push(format!(
                    "{FILE} differs; if the change is intended, run this command with --update\n\
                 - {}\n+ {}",
                    old.map_or_default(Row::line),
                    row.line()
                ));
            }
        }
    }

    let mut text = problems.iter().fold(String::new(), |text, problem| text + problem + "\n");
    let verb = if audit.update { "updated" } else { "unchanged" };
    let _ = writeln!(text, "{} of {} rows {verb}", rows.len(), faults.len());
    let json = json!({"rows": Vec::from_iter(rows.iter().map(Row::line)), "problems": problems});

    if audit.update {
        // A new row takes precedence over a committed row, because it comes first.
        rows.extend(committed);
        detection::write(repository, &all, &rows)?;
        records::update(repository, &suite)?;
    }

    let rows = detection::read(repository)?;
    text += &(records::shares(&all, &rows, &suite) + &summary(&all, &rows));
    Ok(Report { text, json, conclusion })
}

/// Measures faults in parallel, and prints a line of progress for each.
fn measure_all(
    faults: &[Fault],
    measure: impl Fn(&Fault) -> Result<Row, String> + Sync,
) -> Vec<Result<Row, String>> {
    let done = AtomicUsize::new(0);
    in_parallel(faults, workers(), |fault| {
        let row = measure(fault);

        let count = done.fetch_add(1, Ordering::Relaxed) + 1;
        let checks = match &row {
            Ok(row) => row.checks().unwrap_or_default().join(" "),
            Err(_) => "error".to_owned(),
        };
        note!("{count}/{} {}: {checks}", faults.len(), fault.name);
        row
    })
}

/// Says how well the model does in the whole table.
fn summary(faults: &[Fault], rows: &[Row]) -> String {
    let mut tried = 0;
    let mut found = 0;
    let mut names_violated = 0;
    let mut names_planted = 0;
    for fault in faults {
        let row = rows.iter().find(|row| row.is_about(fault));
        let Some(checks) = row.and_then(Row::checks) else { continue };
        tried += 1;

        let Some(first) = checks.first() else { continue };
        let named = requirement_of(first);
        found += 1;
        names_violated += usize::from(fault.breaks(&named));
        names_planted += usize::from(fault.breaks == named);
    }

    format!(
        "In the whole table, the model fails {found} of the {tried} faults that it is tried on.\n\
         Its first failure names a violated requirement for {names_violated} of them, and the \
         planted one for {names_planted}.\n"
    )
}
