//! The layout that all problems share in text reports.

use super::{Screen, trace};
use crate::notation;

/// Returns a heading, followed by an indented paragraph for each label and its text.
pub(super) fn block(screen: Screen, heading: &str, facts: &[(&str, String)]) -> String {
    let mut text = screen.fill("", heading);
    for (label, content) in facts {
        let head = format!("  {label:<10}");
        text += &match *label {
            "replay" | "capture" => Screen::verbatim(&head, content),
            "steps" => screen.fill_columns(&head, content, notation::SENTENCE_COLUMN),
            // The times tell what this is, and a label would take room from every line.
            "trace" => screen.fill_columns("  ", content, trace::SENTENCE_COLUMN),
            _ => screen.fill(&head, content),
        };
    }
    text
}
