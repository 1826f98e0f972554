//! The matrix of results as a Markdown table: implementations by requirement group for `run`, and
//! scenarios by cluster for `interop`.

use std::collections::{BTreeMap, BTreeSet};

use comfy_table::{Cell, CellAlignment, Table, presets};
use console::{Color, Style};

use crate::cases::Needs;
use crate::interop::{InteropScenario, SCENARIOS};
use crate::run::{Mode, Outcome, OutcomeStatus, Results, StatusCounts};
use crate::spec::groups;

/// The number of lines above the first row: the headings and the rule.
const HEADER_LINES: usize = 2;

/// The colors of the last cells in each line of a table, by line number.
type LineColors = BTreeMap<usize, Vec<Option<Color>>>;

/// The text and color of one cell: `12 ✓`, or `11/12` and a mark for the worst status.
fn cell(counts: StatusCounts) -> (Cell, Option<Color>) {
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
            StatusCounts { fail: 1.., .. } => ('✗', Color::Red),
            _ if undecided > 0 => ('?', Color::Yellow),
            StatusCounts { warning: 1.., .. } => ('!', Color::Yellow),
            _ => ('○', Color::Yellow),
        };
        (format!("{}/{run} {mark}", counts.pass), Some(color))
    };
    (Cell::new(text).set_alignment(CellAlignment::Right), color)
}

/// Colors the last cells of a rendered line. Coloring comes after the layout, because the table
/// would count escape codes toward the width of a column.
fn paint(line: &str, colors: &[Option<Color>]) -> String {
    // Splitting from the right leaves any `|` in the implementation's name alone.
    let mut parts = Vec::from_iter(line.rsplitn(colors.len() + 2, '|').map(str::to_owned));
    for (part, color) in parts.iter_mut().skip(1).zip(colors.iter().rev()) {
        if let Some(color) = color {
            let style = Style::new().fg(*color).bright().force_styling(true);
            *part = style.apply_to(&part).to_string();
        }
    }
    parts.reverse();
    parts.join("|")
}

/// Returns the code and name of each requirement group that has an outcome.
fn used_groups(results: &Results) -> Vec<(&'static str, &'static str)> {
    let used: BTreeSet<&str> = results.outcomes.iter().map(Outcome::group).collect();
    groups::GROUPS.into_iter().filter(|(_, name)| used.contains(name)).collect()
}

/// Renders the matrix, with ANSI colors if `has_colors` is set. `escape` makes the name of an
/// implementation safe for the output format.
pub fn render(results: &Results, has_colors: bool, escape: fn(&str) -> String) -> String {
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN);
    let mut colors = LineColors::new();
    match results.mode {
        Mode::Run => colors = fill_with_groups(&mut table, results, escape),
        Mode::Interop => fill_with_scenarios(&mut table, results, escape),
    }
    let lines = table.lines().enumerate().map(|(number, line)| match colors.get(&number) {
        Some(colors) if has_colors => paint(&line, colors),
        _ => line,
    });
    Vec::from_iter(lines).join("\n")
}

fn fill_with_scenarios(table: &mut Table, results: &Results, escape: fn(&str) -> String) {
    let grid = ScenarioGrid::of(results);
    let headings = grid.columns.iter().map(|heading| escape(heading));
    table.set_header(std::iter::once("scenario".to_owned()).chain(headings));
    for (scenario, row) in grid.rows {
        let cells =
            row.iter().map(|index| index.map_or("", |index| label(&results.outcomes[index])));
        table.add_row(std::iter::once(scenario.name).chain(cells));
    }
}

/// Returns the words that stand for an outcome in the interop matrix.
pub(super) fn label(outcome: &Outcome) -> &'static str {
    match outcome.status() {
        OutcomeStatus::Pass if outcome.retry.is_some() => "pass on retry",
        OutcomeStatus::Fail => "FAIL",
        OutcomeStatus::Error => "ERROR",
        status => status.name(),
    }
}

/// The outcomes of `interop`, with one row per scenario and one column per cluster.
pub(super) struct ScenarioGrid {
    pub columns: Vec<String>,
    /// Each cell is the index of an outcome, unless the run left that cell out.
    pub rows: Vec<(&'static InteropScenario, Vec<Option<usize>>)>,
}

impl ScenarioGrid {
    pub(super) fn of(results: &Results) -> Self {
        let cells = || results.outcomes.iter().map(|outcome| outcome.cluster.as_deref());
        let mut clusters = Vec::from_iter(cells().flatten().map(|cell| &cell.nodes));
        clusters.dedup();
        let heading = |nodes: &&Vec<String>| match nodes.len() {
            count @ 3.. if clusters.len() > 1 => format!("all {count}"),
            _ => nodes.join(" + "),
        };
        let row = |scenario: &'static InteropScenario| {
            let index = |nodes: &&Vec<String>| {
                cells().position(|it| {
                    it.is_some_and(|it| it.scenario == scenario.name && it.nodes == **nodes)
                })
            };
            let row = Vec::from_iter(clusters.iter().map(index));
            row.iter().any(Option::is_some).then_some((scenario, row))
        };
        let rows = SCENARIOS.iter().filter_map(row).collect();
        Self { columns: clusters.iter().map(heading).collect(), rows }
    }
}

fn fill_with_groups(
    table: &mut Table,
    results: &Results,
    escape: fn(&str) -> String,
) -> LineColors {
    let mut rows: BTreeMap<(&str, Needs), BTreeMap<&str, StatusCounts>> = BTreeMap::new();
    for outcome in &results.outcomes {
        let row = rows.entry((outcome.implementation.as_str(), outcome.needs)).or_default();
        row.entry(outcome.group()).or_default().add(outcome.status());
        row.entry("all").or_default().add(outcome.status());
    }
    let mut columns = used_groups(results);
    columns.push(("all", "all"));
    let codes = columns.iter().map(|(code, _)| *code);
    table.set_header(["implementation", "through"].into_iter().chain(codes));
    let (mut colors, mut line) = (LineColors::new(), HEADER_LINES);
    for ((implementation, needs), row) in &rows {
        let implementation = escape(implementation);
        let counts = columns.iter().map(|(_, name)| row.get(name).copied().unwrap_or_default());
        let (cells, row_colors): (Vec<_>, _) = counts.map(cell).unzip();
        colors.insert(line, row_colors);
        line += implementation.split('\n').count();
        table
            .add_row([Cell::new(implementation), Cell::new(needs.name())].into_iter().chain(cells));
    }
    colors
}

/// Returns sentences that explain the cells, rows and columns of the matrix.
pub fn legend(results: &Results) -> Vec<String> {
    if results.mode == Mode::Interop {
        return Vec::new();
    }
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
    vec![
        "Cells: cases passed/run; ✓ all passed, ✗ failure, ? inconclusive or error, ! warning, \
         ○ known failure."
            .to_owned(),
        format!("Through: {}.", Vec::from_iter(used.into_iter().map(way)).join(", ")),
        format!("Groups: {}.", Vec::from_iter(groups).join(", ")),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_cells_with_results_are_colored_even_if_a_name_contains_a_bar() {
        let colors = [Some(Color::Green), None, Some(Color::Red)];
        assert_eq!(
            paint("| a|b | core | 1 ✓ |  | 1/2 ✗ |", &colors),
            "| a|b | core |\x1b[38;5;10m 1 ✓ \x1b[0m|  |\x1b[38;5;9m 1/2 ✗ \x1b[0m|"
        );
    }
}
