//! The report in a terminal: the problems, the matrix, the verdicts, and a last line of totals.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use console::Style;

use super::cause::headlines;
use super::facts::{self, Depth, clip};
use super::{CommonCause, common_causes, in_order, matrix, printable, shorten};
use crate::run::{Conformance, Mode, NotRun, Outcome, Part, Results, Retry, StatusCounts};
use crate::verdict::Verdict;

pub use super::progress::Ticker;

/// The number of problems that a terminal or a summary describes. Hundreds of problems can have one
/// cause, which is among the first.
pub(super) const MAX_SHOWN: usize = 10;

/// Describes an outcome in full. Returns `None` if the test case passed or was skipped.
pub fn problem(outcome: &Outcome, seed: u64) -> Option<String> {
    outcome.is_problem().then(|| describe(outcome, seed, Depth::Full))
}

/// Returns a heading, followed by the facts about an outcome.
pub(super) fn describe(outcome: &Outcome, seed: u64, depth: Depth) -> String {
    let mut text = format!("{}\n", heading(outcome));
    for (label, content) in facts::of(outcome, seed, depth) {
        let _ = writeln!(text, "  {label:<10}{}", content.replace('\n', "\n            "));
    }
    printable(&text)
}

/// Returns a line such as `FAIL my-node MGP1-JSN-004/datagrams`.
pub(super) fn heading(outcome: &Outcome) -> String {
    format!("{} {}", outcome.status().name().to_uppercase(), outcome.title())
}

/// Renders the whole report. The last line counts the test cases, and is green only if the exit
/// status is 0.
pub fn render(results: &Results, seed: u64, has_colors: bool) -> String {
    render_with(Matrix::Shown, results, seed, has_colors)
}

/// Whether a report has the matrix and its legend.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Matrix {
    Shown,
    Omitted,
}

/// Works like [`render`], but can leave out the matrix.
pub(crate) fn render_with(table: Matrix, results: &Results, seed: u64, has_colors: bool) -> String {
    let mut text = String::new();
    for headline in headlines(results) {
        let _ = writeln!(text, "{}\n", printable(&headline));
    }
    let problems = Vec::from_iter(in_order(results).into_iter().filter(|it| it.is_problem()));
    // The reader starts with the first problem of each implementation.
    let mut introduced = BTreeSet::new();
    for outcome in problems.iter().take(MAX_SHOWN) {
        let subject = outcome.cluster.is_none().then_some(&outcome.implementation);
        let depth = if introduced.insert(subject) { Depth::Normal } else { Depth::Brief };
        let _ = writeln!(text, "{}", describe(outcome, seed, depth));
    }
    text.push_str(&others(problems.get(MAX_SHOWN..).unwrap_or_default()));
    if problems.len() > 1 {
        text.push_str("For all datagrams and logs, add --html FILE or --bundle DIR.\n\n");
    }
    for (implementation, description) in &results.descriptions {
        let _ = writeln!(text, "{}", printable(&format!("{implementation}: {description}")));
    }
    if table == Matrix::Shown && !results.outcomes.is_empty() {
        let legend: String =
            matrix::legend(results).iter().map(|line| format!("{line}\n")).collect();
        let _ = writeln!(text, "{}\n{legend}", matrix::render(results, has_colors, printable));
    }
    let notes = notes(results);
    if !notes.is_empty() {
        let _ = writeln!(text, "{notes}");
    }
    text.push_str(&verdicts(results, has_colors));
    for CommonCause { implementation, first_case, .. } in &common_causes(results) {
        let _ = writeln!(text, "{}: start with {first_case}", printable(implementation));
    }
    let style = if results.exit_status() == 0 { Style::new().green() } else { Style::new().red() };
    let _ = writeln!(text, "{}", style.force_styling(has_colors).apply_to(totals(results, seed)));
    text
}

/// Lists what did not run, outdated known failures, retries, and the reasons for skipped cases.
pub(super) fn notes(results: &Results) -> String {
    let mut notes = not_run(results);
    for stale in results.stale.iter().take(MAX_SHOWN) {
        let _ = writeln!(notes, "{}", clip(&stale.to_string(), 5, 600));
    }
    if let more @ 1.. = results.stale.len().saturating_sub(MAX_SHOWN) {
        let _ =
            writeln!(notes, "{more} more known failures are out of date; --json FILE lists them");
    }
    for (outcome, retry) in results.retried() {
        let _ = writeln!(notes, "passed after a retry: {}", retried(outcome, retry));
    }
    printable(&(notes + &exercised(results) + &skipped(results)))
}

/// Says for each implementation how many requirements the generated sequences exercised.
fn exercised(results: &Results) -> String {
    let mut counts: BTreeMap<&str, BTreeMap<&str, u64>> = BTreeMap::new();
    for outcome in &results.outcomes {
        for (requirement, count) in &outcome.checked.sequences {
            let counts = counts.entry(&outcome.implementation).or_default();
            *counts.entry(requirement.as_str()).or_default() += count;
        }
    }
    let describe = |(name, counts): (&&str, &BTreeMap<&str, u64>)| {
        let (all, often) = (counts.len(), counts.values().filter(|count| **count >= 10).count());
        format!(
            "{name}: generated sequences exercised {all} requirements, {often} of them at least \
             ten times; --json FILE has the counts\n"
        )
    };
    counts.iter().map(describe).collect()
}

/// Describes a pass after a retry in one line.
pub(super) fn retried(outcome: &Outcome, retry: &Retry) -> String {
    format!("{}; before: {}", outcome.title(), retry.first_failure)
}

/// Lists the verdict of each claimed profile below the name of its implementation.
fn verdicts(results: &Results, has_colors: bool) -> String {
    let mut text = String::new();
    for profiles in results.profiles.chunk_by(|a, b| a.implementation == b.implementation) {
        let _ = writeln!(text, "{}", printable(&profiles[0].implementation));
        for it in profiles {
            let style = match it.verdict {
                Conformance::Conformant => Style::new().green(),
                Conformance::Partial | Conformance::NotTested => Style::new().yellow(),
                Conformance::Failed => Style::new().red(),
            };
            let verdict = style.force_styling(has_colors).apply_to(it.verdict.name());
            let _ = writeln!(text, "  {:<14}{verdict:<13}{}", it.profile, printable(&it.detail));
        }
    }
    text
}

/// Counts the outcomes in one line.
pub(super) fn totals(results: &Results, seed: u64) -> String {
    let StatusCounts { pass, fail, warning, inconclusive, error, known, skipped } =
        StatusCounts::of(results);
    let known = if known > 0 { format!("{known} known failures, ") } else { String::new() };
    let mut text = format!(
        "{pass} passed, {fail} failed, {warning} warnings, {inconclusive} inconclusive, \
         {error} errors, {known}{skipped} skipped, seed {seed}, {:.1} s",
        results.took.as_secs_f64(),
    );
    // Without this, the counts of an unsuccessful run would read like a success.
    if results.exit_status() != 0 && fail + inconclusive + error == 0 {
        text += &format!("; {}", results.headline());
    }
    text
}

/// Counts the problems that are not described, by requirement or by scenario, the most frequent
/// first.
pub(super) fn others(problems: &[&Outcome]) -> String {
    if problems.is_empty() {
        return String::new();
    }
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for outcome in problems {
        let own = outcome.requirements.first().unwrap_or(&outcome.case);
        let topic = outcome.cluster.as_ref().map(|cluster| cluster.scenario);
        *counts.entry(topic.or(outcome.violated().first().copied()).unwrap_or(own)).or_default() +=
            1;
    }
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, count)| Reverse(*count));
    let counts = Vec::from_iter(counts.iter().map(|(topic, count)| format!("{topic} ({count})")));
    format!("{} more: {}\n", problems.len(), shorten(&counts.join(", "), 600))
}

/// Lists the test cases that did not run. Those that the user's options leave out get only a hint.
pub fn not_run(results: &Results) -> String {
    let describe = |part: &NotRun| {
        let NotRun { implementation, what, why, asked, .. } = part;
        let why = shorten(why, 8_000);
        match asked {
            _ if results.mode == Mode::Interop && *what == Part::Everything => {
                format!("{implementation} did not take part: {why}\n")
            }
            true => format!("hint: {implementation}: {why}\n"),
            false => format!("NOT RUN {implementation} {what}: {why}\n"),
        }
    };
    printable(&results.not_run.iter().map(describe).collect::<String>())
}

/// Lists the reasons for skipped cases, the most frequent first.
fn skipped(results: &Results) -> String {
    let mut reasons: BTreeMap<&str, usize> = BTreeMap::new();
    for outcome in &results.outcomes {
        if let Verdict::Skipped(why) = &outcome.verdict {
            *reasons.entry(why).or_default() += 1;
        }
    }
    let mut reasons: Vec<_> = reasons.into_iter().collect();
    reasons.sort_by_key(|(_, count)| Reverse(*count));
    let all: usize = reasons.iter().map(|(_, count)| count).sum();
    if all == 0 {
        return String::new();
    }
    let reasons: Vec<String> =
        reasons.iter().map(|(reason, count)| format!("{reason} ({count})")).collect();
    format!("{all} skipped: {}\n", reasons.join(", "))
}
