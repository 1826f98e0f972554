//! A short summary of a run in Markdown.

mod annotations;

use std::fmt::Write as _;

use super::about::suite_and_specification;
use super::console::{self, MAX_SHOWN};
use super::description::{describe, heading};
use super::facts::{self, Depth};
use super::{Screen, adapter, in_order, matrix, printable, shorten};
use crate::run::{ProfileVerdict, Results};

pub use super::badge::badge;
pub use annotations::annotations;

/// The number of characters in one block of a node's text. GitHub discards a job summary of more
/// than 1 MiB.
const MAX_BLOCK: usize = 16_000;
/// The number of characters in a heading or a table cell.
const MAX_LINE: usize = 1_000;

/// Renders the verdicts, the matrix, the notes and the first problems as Markdown.
pub fn markdown(results: &Results) -> String {
    let headline = results.headline();
    let totals = console::totals(results);
    let mut text = format!("### Mumbai Gossip: {headline}\n\n{totals}\n\n");
    let _ = writeln!(text, "Tested with {}.\n", suite_and_specification());

    for coverage in &results.coverage {
        let facts = facts::of_coverage(coverage).into_iter();
        let facts = String::from_iter(facts.map(|(label, fact)| format!("{label:<12}{fact}\n")));
        let _ = writeln!(text, "{}\n\n{}", escape(&coverage.summary), block(&printable(&facts)));
    }
    if !results.profiles.is_empty() {
        text += &verdict_table(&results.profiles);
    }
    if !results.outcomes.is_empty() {
        let _ = writeln!(text, "{}", matrix::markdown(results, escape));
    }
    text += &block(&adapter::diagnoses(results, Screen::default()).join("\n"));

    let problems =
        Vec::from_iter(in_order(results).into_iter().filter(|outcome| outcome.is_problem()));
    for (index, outcome) in problems.iter().take(MAX_SHOWN).enumerate() {
        let open = if index == 0 { " open" } else { "" };
        let heading = one_line(&heading(outcome)).replace('&', "&amp;").replace('<', "&lt;");
        let facts = block(&describe(outcome, Depth::Normal));
        let _ =
            writeln!(text, "<details{open}><summary>{heading}</summary>\n\n{facts}\n</details>\n");
    }
    let others = console::others(problems.get(MAX_SHOWN..).unwrap_or_default());
    text + &block(&(others + &console::notes(results)))
}

fn verdict_table(profiles: &[ProfileVerdict]) -> String {
    let mut text =
        "| Implementation | Profile | Verdict | Detail |\n|---|---|---|---|\n".to_owned();
    for ProfileVerdict { implementation, profile, verdict, detail, .. } in profiles {
        let name = escape(implementation);
        let detail = escape(detail);
        let _ = writeln!(text, "| {name} | {profile} | {} | {detail} |", verdict.name());
    }
    text + "\n"
}

/// Formats a node's text as a code block, so that it cannot become a link, an image or markup.
fn block(text: &str) -> String {
    if text.is_empty() {
        return String::new();
    }
    let text = shorten(text.trim_end(), MAX_BLOCK);
    // No line can close a fence that is longer than every run of backticks inside it.
    let longest_run =
        text.split(|character| character != '`').map(str::len).max().unwrap_or_default();
    let fence = "`".repeat(longest_run.max(2) + 1);
    format!("{fence}text\n{text}\n{fence}\n")
}

fn one_line(text: &str) -> String {
    printable(&shorten(text, MAX_LINE)).split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Escapes the characters that would be markup in a table cell.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for character in one_line(text).chars() {
        if "\\`*[]<>|&~$".contains(character) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}
