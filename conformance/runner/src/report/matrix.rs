//! The matrix of results as a Markdown table: implementations by requirement group for `run`, and
//! scenarios by cluster for `interop`.

use std::collections::{BTreeMap, BTreeSet};

use comfy_table::{Cell, CellAlignment, Table, presets};
use console::{Color, Style};

use super::{Screen, printable};
use crate::cases::Needs;
use crate::interop::{InteropScenario, SCENARIOS};
use crate::run::{Mode, Outcome, OutcomeStatus, Results, StatusCounts};
use crate::spec::groups;
use crate::verdict::Verdict;

/// The number of lines above the first row: the headings and the rule.
const HEADER_LINES: usize = 2;

/// The number of columns that the reason beside a skipped scenario should have at least.
const REASON_WIDTH: usize = 24;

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

/// Returns the code and name of each requirement group that has one of these outcomes.
fn used_groups(outcomes: &[&Outcome]) -> Vec<(&'static str, &'static str)> {
    let used: BTreeSet<&str> = outcomes.iter().map(|outcome| outcome.group()).collect();
    groups::GROUPS.into_iter().filter(|(_, name)| used.contains(name)).collect()
}

fn new_table() -> Table {
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN);
    table
}

/// Renders the whole matrix and its legend. `escape` makes the name of an implementation safe.
pub fn markdown(results: &Results, escape: fn(&str) -> String) -> String {
    let all = Vec::from_iter(&results.outcomes);
    let (table, legend) = match results.mode {
        Mode::Run => {
            let has_colors = false;
            (group_table(results, &all, has_colors, escape), legend(&all).join(" "))
        }
        Mode::Interop => {
            let grid = ScenarioGrid::of(results);
            let headings = grid.columns.iter().map(|heading| escape(heading));
            (scenario_table(results, &grid, headings), String::new())
        }
    };
    format!("{table}\n\n{legend}\n")
}

/// Renders the rows and columns of the matrix of `run` that have a problem, and their legend.
/// Returns nothing if they are too wide for the screen.
pub fn of_problems(results: &Results, screen: Screen) -> String {
    let problems = Vec::from_iter(results.outcomes.iter().filter(|outcome| outcome.is_problem()));
    let table = group_table(results, &problems, screen.has_colors, printable);
    if problems.is_empty() || !screen.fits(&table, 0) {
        return String::new();
    }
    format!("{table}\n{}", screen.fill("", &legend(&problems).join("\n")))
}

/// Renders the matrix of `interop`, with the reason beside each skipped scenario. If the names of
/// the clusters are too wide for the screen, the columns have numbers and a legend.
pub fn of_scenarios(results: &Results, screen: Screen) -> String {
    let grid = ScenarioGrid::of(results);
    if grid.rows.is_empty() {
        return String::new();
    }

    let reasons = Vec::from_iter(grid.rows.iter().map(|(_, row)| {
        reasons_to_skip(row.iter().flatten().map(|index| &results.outcomes[*index]))
    }));

    let spare = if reasons.iter().all(String::is_empty) { 0 } else { REASON_WIDTH };
    let mut table = scenario_table(results, &grid, grid.columns.iter().map(|name| printable(name)));
    let mut legend = String::new();
    if !screen.fits(&table, spare) {
        let numbers = (1..=grid.columns.len()).map(|number| number.to_string());
        table = scenario_table(results, &grid, numbers);
        let names = grid.columns.iter().zip(1..).map(|(name, number)| format!("{number} = {name}"));
        legend = screen.fill("Clusters: ", &Vec::from_iter(names).join(", "));
    }
    let mut clusters = results.outcomes.iter().flat_map(|outcome| &outcome.cluster);
    if clusters.any(|cluster| !cluster.lacking.is_empty()) {
        legend +=
            &screen.fill("", "Needs: a profile to claim, or a {placeholder} for the command.");
    }

    // Put each reason beside its row.
    let lines = Vec::from_iter(table.lines());
    let (header, rows) = lines.split_at(lines.len() - reasons.len());
    let rows = rows.iter().zip(&reasons).map(|(row, reason)| match reason.as_str() {
        "" => format!("{row}\n"),
        reason => screen.fill(&format!("{row} "), reason),
    });
    format!("{}\n{}{legend}", header.join("\n"), String::from_iter(rows))
}

/// Says briefly why some cells of one scenario were skipped.
fn reasons_to_skip<'a>(cells: impl Iterator<Item = &'a Outcome>) -> String {
    let mut lacking = BTreeSet::new();
    let mut reasons = BTreeSet::new();
    for outcome in cells {
        match (outcome.verdict(), &outcome.cluster) {
            (_, Some(cluster)) if !cluster.lacking.is_empty() => {
                lacking.extend(cluster.lacking.iter().map(String::as_str));
            }
            (Verdict::Skipped(why), _) => {
                reasons.insert(why.clone());
            }
            _ => {}
        }
    }

    let mut parts = Vec::new();
    if !lacking.is_empty() {
        parts.push(format!("needs {}", Vec::from_iter(lacking).join(", ")));
    }
    parts.extend(reasons);
    parts.join("; ")
}

fn scenario_table(
    results: &Results,
    grid: &ScenarioGrid,
    headings: impl Iterator<Item = String>,
) -> String {
    let mut table = new_table();
    table.set_header(std::iter::once("scenario".to_owned()).chain(headings));
    for (scenario, row) in &grid.rows {
        let cells =
            row.iter().map(|index| index.map_or("", |index| label(&results.outcomes[index])));
        table.add_row(std::iter::once(scenario.name).chain(cells));
    }
    table.to_string()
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
        let index = |scenario: &InteropScenario, nodes: &Vec<String>| {
            cells().position(|cell| {
                cell.is_some_and(|cell| cell.scenario == scenario.name && cell.nodes == *nodes)
            })
        };

        let mut rows = Vec::new();
        for scenario in &SCENARIOS {
            let row = Vec::from_iter(clusters.iter().map(|nodes| index(scenario, nodes)));
            if row.iter().any(Option::is_some) {
                rows.push((scenario, row));
            }
        }
        Self { columns: clusters.iter().map(heading).collect(), rows }
    }
}

/// Renders the rows and columns that have one of the outcomes in `shown`. Their cells count all
/// outcomes.
fn group_table(
    results: &Results,
    shown: &[&Outcome],
    has_colors: bool,
    escape: fn(&str) -> String,
) -> String {
    let mut rows: BTreeMap<(&str, Needs), BTreeMap<&str, StatusCounts>> = BTreeMap::new();
    for outcome in &results.outcomes {
        let row = rows.entry((outcome.implementation.as_str(), outcome.needs)).or_default();
        row.entry(outcome.group()).or_default().add(outcome.status());
        row.entry("all").or_default().add(outcome.status());
    }
    rows.retain(|row, _| {
        shown.iter().any(|outcome| (outcome.implementation.as_str(), outcome.needs) == *row)
    });

    let mut table = new_table();
    let mut columns = used_groups(shown);
    columns.push(("all", "all"));
    let codes = columns.iter().map(|(code, _)| *code);
    table.set_header(["implementation", "through"].into_iter().chain(codes));

    let mut colors = LineColors::new();
    let mut line = HEADER_LINES;
    for ((implementation, needs), row) in &rows {
        let implementation = escape(implementation);
        let counts = columns.iter().map(|(_, name)| row.get(name).copied().unwrap_or_default());
        let (cells, row_colors): (Vec<_>, _) = counts.map(cell).unzip();
        colors.insert(line, row_colors);
        // A name with line breaks makes its row several lines high.
        line += implementation.split('\n').count();
        let labels = [Cell::new(implementation), Cell::new(needs.route())];
        table.add_row(labels.into_iter().chain(cells));
    }

    let lines = table.lines().enumerate().map(|(number, line)| match colors.get(&number) {
        Some(colors) if has_colors => paint(&line, colors),
        _ => line,
    });
    Vec::from_iter(lines).join("\n")
}

/// Returns sentences that explain the cells, and the rows and columns that have these outcomes.
fn legend(shown: &[&Outcome]) -> Vec<String> {
    let used: BTreeSet<Needs> = shown.iter().map(|outcome| outcome.needs).collect();
    let way = |needs: Needs| {
        let meaning = match needs {
            Needs::Codec => "the adapter's encoder and decoder",
            Needs::Core => "one node in virtual time",
            Needs::Cluster => "many nodes in virtual time",
            Needs::Wire => "a process over UDP",
        };
        format!("{} = {meaning}", needs.route())
    };
    let groups = used_groups(shown).into_iter().map(|(code, name)| format!("{code} {name}"));
    vec![
        "Cells: passed/run; ✓ all passed, ✗ failure, ? inconclusive or error, ! warning, \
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
