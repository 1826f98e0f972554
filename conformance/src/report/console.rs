//! The report in a terminal: the failures, the matrix, and a summary in the last line.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;

use console::Style;

use super::{common_causes, datagram, evidence, in_order, matrix, printable};
use crate::implementation::command::quote;
use crate::run::{self, Counts, NotRun, Outcome, Results};
use crate::spec::requirements::{self, Requirement};
use crate::verdict::{LoggedDatagram, Verdict, Violation};

pub use super::progress::Ticker;

/// Problems that a terminal shows in full. Hundreds can have one cause, which is among the first.
const MAX_SHOWN: usize = 20;

/// Describes an outcome that did not pass: the requirement, what it demands, what happened, the
/// datagrams, and the command that runs only this case. `None` if it passed or was skipped.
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
    line(&mut text, "replay", &replay(&outcome.arguments, &outcome.case, seed));
    Some(printable(&text))
}

/// The command that runs one case again on the implementation that `arguments` select.
pub fn replay(arguments: &str, case: &str, seed: u64) -> String {
    format!("{} run --case {} --seed {seed} {arguments}", program(), quote(case))
}

/// The command that started this suite.
fn program() -> String {
    if std::env::var_os("CARGO").is_some() {
        return cargo_run();
    }
    quote(&std::env::args().next().unwrap_or_else(|| "mumbai-conformance".to_owned()))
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
    let sentence = requirements::find(&failure.requirement)
        .map_or("(not in the specification)", |r| r.sentence.as_str());
    line(text, "rule", &format!("{} {sentence}", failure.requirement));
    line(text, "expected", &failure.expected);
    line(text, "actual", &failure.actual);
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
    let _ = writeln!(text, "  {label:<10}{content}");
}

/// The whole report.
pub fn render(results: &Results, seed: u64, colours: bool) -> String {
    let mut text = String::new();
    for cause in common_causes(results) {
        let _ = writeln!(text, "{cause}\n");
    }
    let mut problems = in_order(results)
        .into_iter()
        .filter_map(|outcome| problem(outcome, seed).map(|problem| (outcome, problem)));
    for (_, problem) in problems.by_ref().take(MAX_SHOWN) {
        let _ = writeln!(text, "{problem}");
    }
    text.push_str(&others(problems.map(|(outcome, _)| outcome)));
    for (implementation, description) in &results.descriptions {
        let _ = writeln!(text, "{implementation}: {}", printable(description));
    }
    let _ = writeln!(text, "{}", matrix::render(results, colours));
    text.push_str(&not_run(results));
    for stale in &results.stale {
        let _ = writeln!(text, "{stale}");
    }
    for case in run::repeated() {
        let _ = writeln!(text, "passed only when repeated: {case}");
    }
    text.push_str(&skipped(results));
    let _ = writeln!(text, "{}", coverage(results));
    for cause in common_causes(results) {
        let _ = writeln!(text, "{}: start with {}", cause.implementation, cause.first_case);
    }
    let counts = Counts::of(results);
    let known = match counts.known {
        0 => String::new(),
        count => format!("{count} known failures, "),
    };
    let summary = format!(
        "{} passed, {} failed, {} warnings, {} inconclusive, {} errors, {known}{} skipped, seed {seed}, {:.1} s",
        counts.pass,
        counts.fail,
        counts.warning,
        counts.inconclusive,
        counts.error,
        counts.skipped,
        results.took.as_secs_f64(),
    );
    let is_good = counts.fail == 0 && results.stale.is_empty();
    let style = if is_good { Style::new().green() } else { Style::new().red() };
    let _ = writeln!(text, "{}", style.force_styling(colours).apply_to(summary));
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

/// What was not tested, one line each. What the user left out is only a hint.
pub fn not_run(results: &Results) -> String {
    let describe = |part: &NotRun| {
        let NotRun { implementation, what, why, asked } = part;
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
            // Each case needs something else, but the command lacks the same placeholder.
            let lacking = why.rfind("the command has no {").map(|at| &why[at..]);
            *reasons.entry(lacking.unwrap_or(why)).or_default() += 1;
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

/// How many requirements of the specification this run tested.
fn coverage(results: &Results) -> String {
    let is_tested = |requirement: &&Requirement| {
        results.outcomes.iter().any(|outcome| {
            matches!(outcome.verdict, Verdict::Pass | Verdict::Fail(_))
                && outcome.requirements.contains(&requirement.id)
        })
    };
    let all = requirements::all();
    let tested: Vec<&Requirement> = all.iter().filter(is_tested).collect();
    let profiles: BTreeSet<&str> =
        tested.iter().map(|requirement| requirement.profile.as_str()).collect();
    let profiles: Vec<&str> = profiles.into_iter().collect();
    let others = match tested.len() < all.len() {
        true => "; `mumbai-conformance list --requirements` lists all",
        false => "",
    };
    let (tested, all) = (tested.len(), all.len());
    format!("{tested} of {all} requirements tested (profiles {}){others}", profiles.join(", "))
}
