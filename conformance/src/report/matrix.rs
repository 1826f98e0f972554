//! The matrix of implementations and requirement groups, as a Markdown table.

use std::collections::{BTreeMap, BTreeSet};

use comfy_table::{Cell, CellAlignment, Color, Table, presets};

use crate::cases::Needs;
use crate::run::{Counts, Results};
use crate::spec::groups;

/// The text and colour of one cell: `12 ✓`, or `11/12` and a mark for the worst status.
fn cell(counts: Counts) -> Cell {
    let undecided = counts.inconclusive + counts.error;
    let run = counts.pass + counts.fail + counts.warning + undecided + counts.known;
    let (text, color) = if run == 0 && counts.skipped == 0 {
        (String::new(), None)
    } else if run == 0 {
        ("skipped".to_owned(), Some(Color::Yellow))
    } else if run == counts.pass {
        (format!("{run} ✓"), Some(Color::Green))
    } else {
        let (mark, color) = match counts {
            Counts { fail: 1.., .. } => ('✗', Color::Red),
            _ if undecided > 0 => ('?', Color::Yellow),
            Counts { warning: 1.., .. } => ('!', Color::Yellow),
            _ => ('○', Color::Yellow),
        };
        (format!("{}/{run} {mark}", counts.pass), Some(color))
    };
    let cell = Cell::new(text).set_alignment(CellAlignment::Right);
    match color {
        Some(color) => cell.fg(color),
        None => cell,
    }
}

/// Returns the code and name of each requirement group that has an outcome.
fn used_groups(results: &Results) -> Vec<(&'static str, &'static str)> {
    let used: BTreeSet<&str> = results.outcomes.iter().map(|it| groups::of(&it.case)).collect();
    groups::GROUPS.into_iter().filter(|(_, name)| used.contains(name)).collect()
}

/// Renders the matrix, with ANSI colors if `has_colors` is set. `escape` makes the name of an
/// implementation safe for the output format.
pub fn render(results: &Results, has_colors: bool, escape: fn(&str) -> String) -> String {
    let mut rows: BTreeMap<(&str, Needs), BTreeMap<&str, Counts>> = BTreeMap::new();
    for outcome in &results.outcomes {
        let row = rows.entry((outcome.implementation.as_str(), outcome.needs)).or_default();
        row.entry(groups::of(&outcome.case)).or_default().add(outcome.status());
        row.entry("all").or_default().add(outcome.status());
    }
    let mut columns = used_groups(results);
    columns.push(("all", "all"));
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN);
    if has_colors {
        table.enforce_styling();
    } else {
        table.force_no_tty();
    }
    let codes = columns.iter().map(|(code, _)| *code);
    table.set_header(["implementation", "through"].into_iter().chain(codes));
    for ((implementation, needs), row) in &rows {
        let mut cells = vec![Cell::new(escape(implementation)), Cell::new(needs.name())];
        let counts = columns.iter().map(|(_, name)| row.get(name).copied().unwrap_or_default());
        cells.extend(counts.map(cell));
        table.add_row(cells);
    }
    table.to_string()
}

/// Returns three sentences that explain the cells, rows and columns of the matrix.
pub fn legend(results: &Results) -> [String; 3] {
    let used: BTreeSet<Needs> = results.outcomes.iter().map(|outcome| outcome.needs).collect();
    let way = |needs: Needs| {
        let meaning = match needs {
            Needs::Codec => "the adapter's encoder and decoder",
            Needs::Core => "one node in virtual time",
            Needs::Cluster => "many nodes in virtual time",
            Needs::Wire => "a process over UDP",
        };
        format!("{} = {meaning}", needs.name())
    };
    let groups = used_groups(results).into_iter().map(|(code, name)| format!("{code} {name}"));
    [
        "Cells: cases passed/run; ✓ all passed, ✗ failure, ? inconclusive or error, ! warning, \
         ○ known failure."
            .to_owned(),
        format!("Through: {}.", Vec::from_iter(used.into_iter().map(way)).join(", ")),
        format!("Groups: {}.", Vec::from_iter(groups).join(", ")),
    ]
}
