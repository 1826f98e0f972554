//! Output for terminals. Keys and values come from other hosts, so they must not be able to move
//! the cursor, start a new line or reverse the text around them.

use std::io::{self, Write};

/// Prints a message as one line on standard error.
pub(crate) fn report(message: &str) {
    // Standard error is unbuffered, and `register` shares it with a service, so write one piece.
    let line = format!("mumbai-gossip: {}\n", one_line(message));
    // Standard error may be closed.
    let _ = io::stderr().write_all(line.as_bytes());
}

/// Escapes every character that could end the line or control the terminal.
pub(crate) fn one_line(text: &str) -> String {
    escape(text, |c| c.is_control() || changes_layout(c))
}

/// Escapes the control characters that JSON allows in strings. The result is equivalent JSON.
pub(crate) fn printable(json: &str) -> String {
    escape(json, |c| matches!(c, '\u{7f}'..='\u{9f}') || changes_layout(c))
}

/// True for the Unicode line separators and the marks that change the direction of text.
fn changes_layout(c: char) -> bool {
    matches!(c, '\u{61c}' | '\u{200e}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escape(text: &str, needs_escape: impl Fn(char) -> bool) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if needs_escape(c) {
            escaped.push_str(&format!("\\u{:04x}", u32::from(c)));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// A problem that is reported when it starts or changes, rather than at every retry.
#[derive(Debug, Default)]
pub(crate) struct Problem(Option<String>);

impl Problem {
    pub(crate) fn report(&mut self, message: String) {
        if self.0.as_ref() != Some(&message) {
            report(&message);
            self.0 = Some(message);
        }
    }

    /// Marks the problem as solved, so that it is reported again if it returns.
    pub(crate) fn clear(&mut self) {
        self.0 = None;
    }
}
