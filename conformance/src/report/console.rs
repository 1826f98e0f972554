//! The report in a terminal: the problems, the matrix, the verdicts, and a last line of totals.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use console::Style;

use super::{
    CommonCause, common_causes, datagram, evidence, in_order, last_lines, matrix, printable,
};
use crate::implementation::command::quote;
use crate::run::{Conformance, Counts, NotRun, Outcome, Results, Retry};
use crate::verdict::{LoggedDatagram, Verdict, Violation};

pub use super::progress::Ticker;

/// Problems that a terminal shows in full. Hundreds can have one cause, which is among the first.
const MAX_SHOWN: usize = 20;

/// Describes an outcome that did not pass: the requirement, what it demands, what happened, the
/// datagrams, the node's log, and the command that reruns the test case. Returns `None` if the
/// case passed or was skipped.
pub fn problem(outcome: &Outcome, seed: u64) -> Option<String> {
    let status = outcome.status().name().to_uppercase();
    let mut text = format!("{status} {} {}\n", outcome.implementation, outcome.case);
    match &outcome.verdict {
        Verdict::Pass | Verdict::Skipped(_) => return None,
        Verdict::Fail(failure) => describe(failure, &outcome.transcript, &mut text),
        Verdict::Inconclusive(gap) => {
            line(&mut text, "missing", &gap.missing);
            if !gap.waited.is_empty() {
                line(&mut text, "waited", &gap.waited);
            }
            line(&mut text, "to do", &gap.advice);
        }
        Verdict::Error(why) => {
            line(&mut text, "error", why);
            if let Some(last) = outcome.transcript.last() {
                let _ = writeln!(text, "  {}", datagram::line(last));
            }
        }
    }
    if let Some(reason) = &outcome.known_failure {
        line(&mut text, "known", reason);
    }
    if let Some(note) = &outcome.note {
        line(&mut text, "note", note);
    }
    if let Some(log) = &outcome.log {
        line(&mut text, "node log", &last_lines(log).join("\n"));
    }
    line(&mut text, "replay", &replay(&outcome.arguments, &outcome.case, seed));
    Some(printable(&text))
}

/// Returns the command that reruns one test case on the implementation that `arguments` select.
pub fn replay(arguments: &str, case: &str, seed: u64) -> String {
    format!("{} run --case {} --seed {seed} {arguments}", program(), quote(case))
}

/// The command that started this suite.
fn program() -> String {
    if std::env::var_os("CARGO").is_some() {
        return cargo_run();
    }
    let program = std::env::args_os().next().unwrap_or_else(|| "mumbai-conformance".into());
    quote(&program.to_string_lossy())
}

/// The `cargo run` command that starts this suite from the current directory.
fn cargo_run() -> String {
    let workspace = std::env::var_os("CARGO_MANIFEST_DIR")
        .and_then(|package| Some(Path::new(&package).parent()?.to_owned()));
    let here = std::env::current_dir().ok();
    match (workspace, here) {
        (Some(workspace), Some(here)) if !here.starts_with(&workspace) => format!(
            "cargo run --manifest-path {} -p conformance --",
            quote(&workspace.join("Cargo.toml").display().to_string())
        ),
        _ => "cargo run -p conformance --".to_owned(),
    }
}

fn describe(failure: &Violation, datagrams: &[LoggedDatagram], text: &mut String) {
    let sentence = &failure.requirement.requirement().sentence;
    line(text, "rule", &format!("{} {sentence}", failure.requirement));
    line(text, "expected", &failure.expected);
    line(text, "actual", &failure.actual);
    // In a cluster, the last datagrams are usually idle heartbeats, and the steps explain more.
    if !failure.steps.is_empty() {
        return line(text, "steps", &failure.steps.join("\n"));
    }
    let shown = evidence::select(failure, datagrams);
    if shown.len() < datagrams.len() {
        line(text, "datagrams", &format!("{} of {}", shown.len(), datagrams.len()));
    }
    let mut next = 0;
    for index in shown {
        if index > next {
            let _ = writeln!(text, "    ({} more)", index - next);
        }
        next = index + 1;
        let _ = writeln!(text, "  {}", datagram::line(&datagrams[index]));
    }
}

fn line(text: &mut String, label: &str, content: &str) {
    let _ = writeln!(text, "  {label:<10}{}", content.replace('\n', "\n            "));
}

/// Renders the whole report. The last line counts the test cases, and is green only if the exit
/// status is 0.
pub fn render(results: &Results, seed: u64, has_colors: bool) -> String {
    let mut text = String::new();
    let causes = common_causes(results);
    for cause in &causes {
        let _ = writeln!(text, "{}\n", printable(&cause.to_string()));
    }
    let is_problem = |it: &&Outcome| !matches!(it.verdict, Verdict::Pass | Verdict::Skipped(_));
    let mut problems = in_order(results).into_iter().filter(is_problem);
    for problem in problems.by_ref().take(MAX_SHOWN).filter_map(|it| problem(it, seed)) {
        let _ = writeln!(text, "{problem}");
    }
    text.push_str(&others(problems));
    for (implementation, description) in &results.descriptions {
        let _ = writeln!(text, "{}", printable(&format!("{implementation}: {description}")));
    }
    if !results.outcomes.is_empty() {
        let legend = matrix::legend(results).join("\n");
        let _ = writeln!(text, "{}\n{legend}\n", matrix::render(results, has_colors, printable));
    }
    let mut notes = not_run(results);
    for stale in &results.stale {
        let _ = writeln!(notes, "{stale}");
    }
    for (outcome, retry) in results.retried() {
        let _ = writeln!(notes, "passed after a retry: {}", retried(outcome, retry));
    }
    notes.push_str(&skipped(results));
    if !notes.is_empty() {
        let _ = writeln!(text, "{}", printable(&notes));
    }
    text.push_str(&verdicts(results, has_colors));
    for CommonCause { implementation, first_case, .. } in &causes {
        let _ = writeln!(text, "{}: start with {first_case}", printable(implementation));
    }
    let style = if results.exit_status() == 0 { Style::new().green() } else { Style::new().red() };
    let _ = writeln!(text, "{}", style.force_styling(has_colors).apply_to(totals(results, seed)));
    text
}

/// Describes a pass after a retry in one line.
pub(super) fn retried(outcome: &Outcome, retry: &Retry) -> String {
    format!("{} {}; before: {}", outcome.implementation, outcome.case, retry.first_failure)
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

fn totals(results: &Results, seed: u64) -> String {
    let Counts { pass, fail, warning, inconclusive, error, known, skipped } = Counts::of(results);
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

/// Problems that are not shown: how many each requirement has.
fn others<'a>(outcomes: impl Iterator<Item = &'a Outcome>) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for outcome in outcomes {
        let requirement = match &outcome.verdict {
            Verdict::Fail(failure) => failure.requirement.as_str(),
            _ => outcome.requirements.first().unwrap_or(&outcome.case),
        };
        *counts.entry(requirement).or_default() += 1;
    }
    let all: usize = counts.values().sum();
    if all == 0 {
        return String::new();
    }
    let counts: Vec<String> =
        counts.iter().map(|(requirement, count)| format!("{requirement} ({count})")).collect();
    format!("{all} more, which --html FILE and --json FILE show: {}\n\n", counts.join(", "))
}

/// Lists the test cases that did not run. Those that the user's options leave out get only a hint.
pub fn not_run(results: &Results) -> String {
    let describe = |part: &NotRun| {
        let NotRun { implementation, what, why, asked, .. } = part;
        match asked {
            true => format!("hint: {implementation}: {why}\n"),
            false => format!("NOT RUN {implementation} {what}: {why}\n"),
        }
    };
    printable(&results.not_run.iter().map(describe).collect::<String>())
}

/// The reasons for skipped cases, the most frequent first. Empty if none was skipped.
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
