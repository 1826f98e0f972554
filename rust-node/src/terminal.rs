//! Text that is shown on a terminal.

use std::io::{self, Write};

/// Prints a message on standard error.
pub(crate) fn report(line: &str) {
    // Standard error may be closed.
    let _ = writeln!(io::stderr(), "mumbai-gossip: {line}");
}

/// JSON in which no character controls the terminal. Those below U+0020 are escaped already.
pub(crate) fn printable(json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    for c in json.chars() {
        match c {
            // Also those that break lines or turn the direction of the text.
            '\u{7f}'..='\u{9f}'
            | '\u{61c}'
            | '\u{200e}'..='\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2066}'..='\u{2069}' => text.push_str(&format!("\\u{:04x}", u32::from(c))),
            _ => text.push(c),
        }
    }
    text
}
