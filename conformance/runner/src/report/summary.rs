//! A short summary of a run in Markdown.

use std::fmt::Write as _;

use super::about::suite_and_specification;
use super::console::{self, MAX_SHOWN};
use super::description::{describe, heading};
use super::facts::{self, Depth};
use super::{Screen, adapter, in_order, matrix, printable, shorten};
use crate::run::Results;

pub use super::badge::badge;

/// The number of characters in one block of a node's text. GitHub discards a job summary of more
/// than 1 MiB.
const MAX_BLOCK: usize = 16_000;

/// Renders the verdicts, the matrix, the notes and the first problems as Markdown.
pub fn markdown(results: &Results) -> String {
    let seed = results.seed;
    let (headline, totals) = (results.headline(), console::totals(results, seed));
    let mut text = format!("### Mumbai Gossip: {headline}\n\n{totals}\n\n");
    let _ = writeln!(text, "Tested with {}.\n", suite_and_specification());
    for coverage in &results.coverage {
        let facts = facts::of_coverage(coverage).into_iter();
        let facts = String::from_iter(facts.map(|(label, it)| format!("{label:<12}{it}\n")));
        let _ = writeln!(text, "{}\n\n{}", escape(&coverage.summary), block(&printable(&facts)));
    }
    if !results.profiles.is_empty() {
        text.push_str("| Implementation | Profile | Verdict | Detail |\n|---|---|---|---|\n");
        for it in &results.profiles {
            let (name, detail) = (escape(&it.implementation), escape(&it.detail));
            let _ =
                writeln!(text, "| {name} | {} | {} | {detail} |", it.profile, it.verdict.name());
        }
        text.push('\n');
    }
    if !results.outcomes.is_empty() {
        let _ = writeln!(text, "{}", matrix::markdown(results, escape));
    }
    text += &block(&adapter::diagnoses(results, Screen::default()).join("\n"));
    let problems = Vec::from_iter(in_order(results).into_iter().filter(|it| it.is_problem()));
    for (index, outcome) in problems.iter().take(MAX_SHOWN).enumerate() {
        let open = if index == 0 { " open" } else { "" };
        let heading = one_line(&heading(outcome)).replace('&', "&amp;").replace('<', "&lt;");
        let facts = block(&describe(outcome, seed, Depth::Normal));
        let _ =
            writeln!(text, "<details{open}><summary>{heading}</summary>\n\n{facts}\n</details>\n");
    }
    let others = console::others(problems.get(MAX_SHOWN..).unwrap_or_default());
    text + &block(&(others + &console::notes(results)))
}

/// Formats a node's text as a code block, so that it cannot become a link, an image or markup.
fn block(text: &str) -> String {
    if text.is_empty() {
        return String::new();
    }
    let text = shorten(text.trim_end(), MAX_BLOCK);
    // No line can close a fence that is longer than every run of backticks inside it.
    let longest_run = text.split(|it| it != '`').map(str::len).max().unwrap_or_default();
    let fence = "`".repeat(longest_run.max(2) + 1);
    format!("{fence}text\n{text}\n{fence}\n")
}

fn one_line(text: &str) -> String {
    printable(&shorten(text, 1_000)).split_whitespace().collect::<Vec<_>>().join(" ")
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
