//! Warnings about the user's commands and files. They are printed at once, because they often
//! explain the error that follows, and are kept for the reports.

use std::sync::Mutex;

use crate::lock;
use crate::text::printable;

static WARNINGS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Prints a warning, unless it was printed before. The suite can read an input more than once.
pub(crate) fn warn(text: &str) {
    let text = printable(text);
    let mut warnings = lock(&WARNINGS);
    if !warnings.contains(&text) {
        eprintln!("warning: {text}");
        warnings.push(text);
    }
}

/// Returns the warnings of this process so far.
pub(crate) fn all() -> Vec<String> {
    lock(&WARNINGS).clone()
}
