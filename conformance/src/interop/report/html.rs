//! The report as one HTML page, which has no script and loads nothing else.

use std::fmt::Write;

use super::{Grid, facts, label, notes, problems, title, totals};
use crate::interop::{Cell, Matrix, Scenario, Status};
use crate::report::about::About;
use crate::report::printable;

/// The style sheet of the conformance report, followed by the rules that only this page needs.
const STYLE: &str =
    concat!(include_str!("../../report/html/style.css"), include_str!("interop.css"));

/// Returns the page.
pub fn report(matrix: &Matrix, about: &About) -> String {
    let verdict = match matrix.exit_status() {
        0 => Status::Pass,
        1 => Status::Fail,
        _ => Status::Error,
    };
    format!(
        r#"<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<meta name="color-scheme" content="light dark">
<title>Mumbai Gossip interop matrix</title>
<style>
{STYLE}</style>
</head>
<body>
<header><p class="eyebrow">Mumbai Gossip Protocol</p><h1>Interop matrix</h1></header>
<main>
<p class="verdict {verdict}">{totals}</p>
{table}{problems}{notes}</main>
<footer>mumbai-conformance {version} on {platform}, started {started}, seed {seed}</footer>
</body>
</html>
"#,
        verdict = verdict.name(),
        totals = totals(matrix),
        table = table(matrix),
        problems =
            section("failures", "Failures", &problems(matrix).map(problem).collect::<String>()),
        notes =
            section("notes", "Notes", &notes(matrix).iter().map(|it| note(it)).collect::<String>()),
        version = escape(&about.suite_version),
        platform = escape(&about.platform),
        started = escape(&about.started),
        seed = about.seed,
    )
}

fn section(id: &str, heading: &str, content: &str) -> String {
    if content.is_empty() {
        return String::new();
    }
    format!("<section id=\"{id}\"><h2>{heading}</h2>\n{content}</section>\n")
}

fn table(matrix: &Matrix) -> String {
    let grid = Grid::of(matrix);
    let mut html = String::from(
        "<div class=\"scroll\" role=\"region\" aria-label=\"Results\" tabindex=\"0\">\
         <table class=\"interop\">\n<thead><tr><th scope=\"col\">Scenario</th>",
    );
    for heading in &grid.columns {
        let _ = write!(html, "<th scope=\"col\">{}</th>", escape(heading));
    }
    html.push_str("</tr></thead>\n<tbody>\n");
    for row in &grid.rows {
        let name = row[0].scenario;
        let goal = Scenario::named(name).map_or("", |scenario| scenario.passes_when);
        let cells: String = row.iter().map(|cell| table_cell(cell)).collect();
        let _ =
            writeln!(html, "<tr><th scope=\"row\">{name}<small>{goal}</small></th>{cells}</tr>");
    }
    html + "</tbody></table></div>\n"
}

/// Returns a cell of the table, which links to its explanation unless it simply passed.
fn table_cell(cell: &Cell) -> String {
    let content = match cell.status {
        Status::Pass if cell.first_attempt.is_none() => label(cell).to_owned(),
        Status::Pass | Status::Skipped => format!("<a href=\"#notes\">{}</a>", label(cell)),
        Status::Fail | Status::Error => {
            format!("<a href=\"#{}\">{}</a>", anchor(cell), label(cell))
        }
    };
    let tooltip = cell.reason.clone().unwrap_or_else(|| format!("{:.1} s", cell.seconds));
    format!("<td class=\"is-{}\" title=\"{}\">{content}</td>", cell.status.name(), escape(&tooltip))
}

fn problem(cell: &Cell) -> String {
    let mut html = format!(
        "<article class=\"problem\" id=\"{}\"><h3>{}</h3>\n<dl class=\"facts\">",
        anchor(cell),
        escape(&title(cell))
    );
    for (label, content) in facts(cell) {
        let _ = writeln!(html, "<dt>{label}</dt><dd>{}</dd>", escape(&content));
    }
    html.push_str("</dl>\n");
    for log in &cell.evidence.logs {
        let _ = writeln!(
            html,
            "<details><summary>Log of {} at {}</summary><pre>{}</pre></details>",
            escape(&log.node),
            log.address,
            escape(&log.text)
        );
    }
    html + "</article>\n"
}

fn note(text: &str) -> String {
    format!("<p class=\"note\">{}</p>\n", escape(text))
}

/// Returns an element id for a cell. Names can hold any character, so they are hex-encoded.
fn anchor(cell: &Cell) -> String {
    format!("{}-{}", cell.scenario, hex::encode(cell.nodes.join(",")))
}

fn escape(text: &str) -> String {
    let text = printable(text).replace('&', "&amp;");
    text.replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
