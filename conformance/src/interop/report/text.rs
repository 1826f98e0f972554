//! The report for a terminal.

use std::fmt::Write;

use comfy_table::{Table, presets};

use super::{Grid, facts, label, notes, problems, title, totals};
use crate::interop::{Cell, Matrix};
use crate::report::printable;

/// Returns the failures, the matrix, the notes and the totals.
pub fn report(matrix: &Matrix) -> String {
    let mut text = String::new();
    for cell in problems(matrix) {
        let _ = writeln!(text, "{}", problem(cell));
    }
    if !matrix.cells.is_empty() {
        let _ = writeln!(text, "{}\n", table(matrix, str::to_owned));
    }
    for note in notes(matrix) {
        let _ = writeln!(text, "{}", note.replace('\n', "\n  "));
    }
    let _ = writeln!(text, "{}", totals(matrix));
    printable(&text)
}

/// Returns the line that is printed when a cell has finished.
pub fn progress(cell: &Cell) -> String {
    printable(&format!("{:<8}{} ({:.1} s)", cell.status.name(), title(cell), cell.seconds))
}

/// Describes a cell that did not pass, including the logs of its nodes.
pub fn problem(cell: &Cell) -> String {
    let mut text = format!("{} {}\n", label(cell), title(cell));
    let logs = cell.evidence.logs.iter();
    let logs = logs.map(|log| ("log", format!("{} at {}\n{}", log.node, log.address, log.text)));
    for (label, content) in facts(cell).into_iter().chain(logs) {
        let _ = writeln!(text, "  {label:<11}{}", content.replace('\n', "\n             "));
    }
    printable(&text)
}

/// Returns the matrix as a table that is also valid Markdown. `escape` is applied to the headings.
pub(super) fn table(matrix: &Matrix, escape: fn(&str) -> String) -> Table {
    let grid = Grid::of(matrix);
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN).force_no_tty();
    let headings = grid.columns.iter().map(|heading| escape(heading));
    table.set_header(std::iter::once("scenario".to_owned()).chain(headings));
    for row in grid.rows {
        table.add_row(std::iter::once(row[0].scenario).chain(row.iter().map(|cell| label(cell))));
    }
    table
}
