//! The layout that all problems share in text reports.

use super::Screen;
use crate::notation::SENTENCE_COLUMN;

/// Returns a heading, followed by an indented paragraph for each label and its text.
pub(super) fn block(screen: Screen, heading: &str, facts: &[(&str, String)]) -> String {
    let mut text = screen.fill("", heading);
    for (label, content) in facts {
        // The reader copies these, and a line break would spoil the copy.
        let screen = if ["replay", "capture"].contains(label) { Screen::default() } else { screen };
        let head = format!("  {label:<10}");
        text += &match *label {
            "steps" => screen.fill_columns(&head, content, SENTENCE_COLUMN),
            _ => screen.fill(&head, content),
        };
    }
    text
}
