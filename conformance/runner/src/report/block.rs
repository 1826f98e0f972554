//! The layout that all problems share in text reports.

use super::Screen;
use crate::notation::{self, Mark};

/// Returns a heading, followed by an indented paragraph for each label and its text.
pub(super) fn block(screen: Screen, heading: &str, facts: &[(&str, String)]) -> String {
    let mut text = screen.fill("", heading);
    for (label, content) in facts {
        // The reader copies these, and a line break would spoil the copy.
        let screen = if ["replay", "capture"].contains(label) { Screen::default() } else { screen };
        let head = format!("  {label:<10}");
        text += &match *label {
            "steps" => screen.fill_columns(&head, content, sentence_column()),
            _ => screen.fill(&head, content),
        };
    }
    text
}

/// Returns the column at which the sentence of a step begins.
fn sentence_column() -> usize {
    notation::line(Mark::None, "", "").len()
}
