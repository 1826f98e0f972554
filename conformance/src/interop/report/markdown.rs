//! The report in Markdown, for example for the summary of a CI job.

use std::fmt::Write;

use super::{notes, problems, text, title, totals};
use crate::interop::Matrix;
use crate::report::printable;

/// GitHub limits the size of a job summary, and the other reports have every failure.
const MAX_PROBLEMS: usize = 10;

/// Returns the matrix, the notes, and a collapsed section for each of the first failures.
pub fn report(matrix: &Matrix) -> String {
    let mut page = format!("## Mumbai Gossip interop matrix\n\n{}\n\n", totals(matrix));
    if !matrix.cells.is_empty() {
        let _ = writeln!(page, "{}\n", text::table(matrix, escape));
    }
    for note in notes(matrix) {
        let _ = writeln!(page, "- {}", escape(&note));
    }
    for cell in problems(matrix).take(MAX_PROBLEMS) {
        let details = text::problem(cell);
        // A fence that is longer than any run of backticks inside cannot be closed by a log line.
        let longest_run = details.split(|it| it != '`').map(str::len).max().unwrap_or_default();
        let fence = "`".repeat(longest_run.max(2) + 1);
        let _ = write!(
            page,
            "\n<details><summary>{}</summary>\n\n{fence}text\n{details}{fence}\n\n</details>\n",
            escape(&title(cell))
        );
    }
    if let omitted @ 1.. = problems(matrix).count().saturating_sub(MAX_PROBLEMS) {
        let _ = writeln!(page, "\nThe other reports describe {omitted} more failures.");
    }
    page
}

/// Makes a string one line of plain text, both in Markdown and in the HTML that it may contain.
fn escape(text: &str) -> String {
    let escaped = |character: char| match character {
        '\n' => " ".to_owned(),
        '<' | '>' | '&' | '|' | '`' | '*' | '_' | '[' | ']' | '\\' | '~' | '$' | '@' => {
            format!("&#{};", u32::from(character))
        }
        _ => character.to_string(),
    };
    printable(text).chars().map(escaped).collect()
}
