//! Output for terminals. Keys and values come from other hosts, so they must not be able to move
//! the cursor, start a new line or reverse the text around them.

use std::io::{self, Write};
use std::sync::OnceLock;

use super::log::Log;

static QUEUE: OnceLock<Log> = OnceLock::new();

/// Keeps [`report`] from blocking from now on. Call [`flush_reports`] before the process exits.
#[cfg(feature = "cli")]
pub(crate) fn queue_reports() {
    QUEUE.get_or_init(|| Log::start(tracing::Level::WARN.into(), super::log::Format::Text, ""));
}

pub(crate) fn flush_reports() {
    if let Some(queue) = QUEUE.get() {
        queue.flush();
    }
}

/// Prints a message as one line on standard error.
pub(crate) fn report(message: &str) {
    // Standard error is unbuffered, and `register` shares it with a service, so write one piece.
    let line = format!("mumbai-gossip: {}\n", one_line(message));
    match QUEUE.get() {
        Some(queue) => queue.add(line),
        // Standard error may be closed.
        None => drop(io::stderr().write_all(line.as_bytes())),
    }
}

/// Escapes every character that could end the line or control the terminal.
pub(crate) fn one_line(text: &str) -> String {
    escape(text, |c| c.is_control() || changes_layout(c))
}

/// True for the Unicode line separators and the marks that change the direction of text.
pub(crate) fn changes_layout(c: char) -> bool {
    matches!(c, '\u{61c}' | '\u{200e}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

pub(crate) fn escape(text: &str, needs_escape: impl Fn(char) -> bool) -> String {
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
