//! Chooses the lines of a log that a report shows.
//!
//! Many runtimes write an error above its stack trace, so the last lines alone can lack the error.
//! An excerpt therefore also has the last *messages*, which are the lines that are not stack frames.
//! A *frame* is an indented line, a line with a number such as `#3`, or the function name that Go
//! writes above an indented source location.

use std::collections::BTreeSet;
use std::ops::Range;

/// The line that stands for omitted lines.
const GAP: &str = "…";

/// A selection of the lines of a log.
pub(crate) struct Excerpt<'a> {
    lines: Vec<&'a str>,
    shown: BTreeSet<usize>,
}

impl<'a> Excerpt<'a> {
    /// Begins an excerpt that shows none of these lines yet.
    pub(crate) fn of(lines: impl IntoIterator<Item = &'a str>) -> Self {
        Self { lines: Vec::from_iter(lines), shown: BTreeSet::new() }
    }

    /// Adds the last `count` lines and the last `count` messages.
    pub(crate) fn with_last(self, count: usize) -> Self {
        let end = self.lines.len();
        self.with_last_before(end, count)
    }

    /// Works like [`Self::with_last`] for the lines before the index `end`.
    pub(super) fn with_last_before(self, end: usize, count: usize) -> Self {
        self.with_lines(end.saturating_sub(count)..end).with_messages_before(end, count)
    }

    /// Adds the lines with these indexes, as far as they exist.
    pub(super) fn with_lines(mut self, range: Range<usize>) -> Self {
        self.shown.extend(range.start..range.end.min(self.lines.len()));
        self
    }

    /// Adds the last `count` messages before the index `end`, each with the line below it.
    pub(super) fn with_messages_before(mut self, end: usize, count: usize) -> Self {
        let messages = (0..end).rev().filter(|index| self.is_message(*index));
        for index in Vec::from_iter(messages.take(count)) {
            self = self.with_lines(index..index + 2);
        }
        self
    }

    /// Returns the selected lines, with `…` for each gap between them.
    pub(crate) fn lines(&self) -> Vec<&'a str> {
        let mut lines = Vec::new();
        for &index in &self.shown {
            if !lines.is_empty() && !self.shown.contains(&(index - 1)) {
                lines.push(GAP);
            }
            lines.push(self.lines[index]);
        }
        lines
    }

    fn is_message(&self, index: usize) -> bool {
        let line = self.lines[index];
        let is_go_function = self.lines.get(index + 1).is_some_and(|next| is_go_location(next));
        let is_frame = line.starts_with([' ', '\t']) || is_numbered(line) || is_go_function;
        // The log can itself be an excerpt.
        !is_frame && !line.is_empty() && line != GAP
    }
}

fn is_numbered(line: &str) -> bool {
    line.strip_prefix('#')
        .is_some_and(|rest| rest.starts_with(|first: char| first.is_ascii_digit()))
}

fn is_go_location(line: &str) -> bool {
    line.starts_with('\t') && line.contains(".go:")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_excerpt_has_the_error_of_a_long_stack_trace() {
        for (language, above, frame, below) in [
            (
                "Java",
                "Wrapper\n\tat A.a\nCaused by: boom\n",
                "\tat B.b(B.java:1)\n",
                "\t... 3 more",
            ),
            ("JavaScript", "Error: boom\n", "    at f (node.js:1:1)\n", "\nNode.js v22"),
            ("C#", "fail: Node[0]\n      System.Exception: boom\n", "         at Node.F()\n", ""),
            ("Ruby", "node.rb:1: boom (RuntimeError)\n", "\tfrom node.rb:2\n", ""),
            ("Python", "Traceback:\n", "  File \"node.py\"\n    f()\n", "ValueError: boom"),
            ("Rust", "boom\nstack backtrace:\n", "   0: f\n      at a.rs:1\n", "note: omitted"),
            ("Go", "boom\n\ngoroutine 1 [running]:\n", "main.f()\n\t/main.go:1 +0x1\n", ""),
            ("PHP", "Exception: boom\nStack trace:\n", "#0 node.php(1): f()\n", ""),
        ] {
            let log = [&"routine\n".repeat(50), above, &frame.repeat(50), below].concat();
            let lines = Excerpt::of(log.lines()).with_last(4).lines();

            assert!(lines.concat().contains("boom"), "{language}: {lines:?}");
            assert!(lines.len() <= 12, "{language}: {lines:?}");
        }
    }
}
