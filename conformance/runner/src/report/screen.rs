//! The stream to which text for people goes, and how to wrap that text in a terminal.

use console::{Term, measure_text_width};

use super::{printable, shorten};

/// The narrowest column into which text is wrapped.
const MIN_COLUMN: usize = 16;

/// The name with which the suite's commands begin.
const SUITE: &str = "mumbai-conformance";

/// What an output stream can show.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Screen {
    /// The number of columns of a terminal. A file or a pipe has none, so scripts get whole lines.
    pub width: Option<usize>,
    /// Whether the text can have ANSI colors.
    pub has_colors: bool,
}

impl Screen {
    /// The short form of a failure on a page, which has the whole steps folded below it.
    pub(super) const PAGE: Self = Self { width: Some(usize::MAX), has_colors: false };

    pub(crate) fn stdout() -> Self {
        Self::of(&Term::stdout(), console::colors_enabled())
    }

    pub(crate) fn stderr() -> Self {
        Self::of(&Term::stderr(), console::colors_enabled_stderr())
    }

    /// Returns whether standard output and standard error reach the same terminal, pipe or file.
    #[cfg(unix)]
    pub(crate) fn is_shared() -> bool {
        use super::destination::FileId;
        FileId::of_stdout().is_some_and(|output| Some(output) == FileId::of_stderr())
    }

    /// Returns whether standard output and standard error both reach the console.
    #[cfg(not(unix))]
    pub(crate) fn is_shared() -> bool {
        Term::stdout().is_term() && Term::stderr().is_term()
    }

    fn of(stream: &Term, has_colors: bool) -> Self {
        Self { width: stream.size_checked().map(|(_, columns)| columns.into()), has_colors }
    }

    /// Returns whether every line of a text fits, with `spare` columns left over.
    pub(super) fn fits(self, text: &str, spare: usize) -> bool {
        let fits = |width| text.lines().all(|line| measure_text_width(line) + spare <= width);
        self.width.is_none_or(fits)
    }

    /// Returns whether long lines may be cut. In a file or a log, nobody could ask for the rest.
    pub(super) fn cuts(self) -> bool {
        self.width.is_some()
    }

    /// Returns a limit on the length of a text, which applies only in a terminal.
    pub(super) fn limit(self, length: usize) -> usize {
        if self.cuts() { length } else { usize::MAX }
    }

    /// In a terminal, keeps the first `height` lines of a text, and the first `width` characters of
    /// each line.
    pub(super) fn clip(self, text: &str, height: usize, width: usize) -> String {
        let height = self.limit(height);
        let lines = text.lines().take(height).map(|line| shorten(line, self.limit(width)));
        let more = if text.lines().count() > height { " …" } else { "" };
        Vec::from_iter(lines).join("\n") + more
    }

    /// Returns `text` as [`printable`] lines, which wrap between words and are indented by the width
    /// of `label`. The first line begins with `label`, which must already be safe to print.
    pub(crate) fn fill(self, label: &str, text: &str) -> String {
        self.fill_columns(label, text, 0)
    }

    /// Returns a label and a text that the reader copies. The text is neither wrapped nor indented,
    /// because a command's quoted argument can have several lines.
    pub(super) fn verbatim(label: &str, text: &str) -> String {
        format!("{label}{}\n", printable(text))
    }

    /// Works like [`Self::fill`], but a line continues at or after `column` of the text.
    pub(super) fn fill_columns(self, label: &str, text: &str, column: usize) -> String {
        let text = printable(text);
        let margin = measure_text_width(label);
        // Without this indentation, a continuation would look like the next line of the text.
        let step = if margin == 0 || text.lines().count() > 1 { 2 } else { 0 };

        let mut rows = Vec::new();
        for line in text.lines() {
            let indentation = line.len() - line.trim_start_matches(' ').len();
            let hanging = indentation.max(column) + step;
            match self.width {
                Some(width) if width >= margin + hanging + MIN_COLUMN => {
                    rows.extend(wrap(line, width - margin, hanging));
                }
                _ => rows.push(line.to_owned()),
            }
        }

        // A continuation can begin with what a CI runner takes for a command.
        let rows = printable(&rows.join(&format!("\n{:margin$}", "")));
        if label.is_empty() && rows.is_empty() { rows } else { format!("{label}{rows}\n") }
    }
}

/// Breaks a line into rows of at most `width` columns, and indents all but the first by `hanging`.
/// A command stays in one row however long it is, so that the reader can copy it.
fn wrap(line: &str, width: usize, hanging: usize) -> Vec<String> {
    let mut rows = Vec::new();
    let mut row = String::new();
    let mut rest = line;
    let mut next_row = |row: &mut String| rows.push(std::mem::replace(row, " ".repeat(hanging)));

    while let Some(start) = rest.find(|character| character != ' ') {
        let (gap, tail) = rest.split_at(start);
        let command = command_length(tail);
        let word;
        (word, rest) = tail.split_at(command.or(tail.find(' ')).unwrap_or(tail.len()));

        let used = measure_text_width(&row) + gap.len();
        let needed = measure_text_width(word);
        // A word that fits into no row begins in this row, and is split wherever a row is full.
        let is_split = command.is_none() && hanging + needed > width;
        let moves_down = used + needed > width && !is_split && !row.is_empty();
        if moves_down || used >= width {
            next_row(&mut row);
        } else {
            row += gap;
        }

        if !is_split {
            row += word;
            continue;
        }
        for character in word.chars() {
            if measure_text_width(&row) >= width {
                next_row(&mut row);
            }
            row.push(character);
        }
    }

    rows.push(row);
    rows
}

/// Returns the length of the command with which a text begins, if it begins with one. A command is
/// either quoted in backticks, or starts the suite and runs to the end of the line.
fn command_length(text: &str) -> Option<usize> {
    if text.split(' ').next() == Some(SUITE) {
        return Some(text.len());
    }
    let end = 1 + text.strip_prefix('`')?.find('`')?;
    Some(text[end..].find(' ').map_or(text.len(), |punctuation| end + punctuation))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NARROW: Screen = Screen { width: Some(24), has_colors: false };

    #[test]
    fn a_labeled_text_wraps_between_words_and_keeps_its_indentation() {
        let text = NARROW.fill("  rule  ", "a known failure, because it is listed");
        assert_eq!(text, "  rule  a known failure,\n        because it is\n        listed\n");
    }

    #[test]
    fn a_continuation_is_indented_more_than_the_next_line() {
        let text = NARROW.fill("", "the first line is too long\n  and so is the second line");
        assert_eq!(text, "the first line is too\n  long\n  and so is the second\n    line\n");
    }

    #[test]
    fn a_step_continues_in_the_column_of_its_sentence() {
        let text = NARROW.fill_columns("", "FAIL  expect a PONG for the PING", 6);
        assert_eq!(text, "FAIL  expect a PONG for\n        the PING\n");
    }

    #[test]
    fn a_word_that_is_longer_than_a_row_is_split() {
        let text = NARROW.fill("got ", &format!("a {}", "é".repeat(24)));
        assert_eq!(text, format!("got a {}\n    {}\n", "é".repeat(18), "é".repeat(6)));
    }

    #[test]
    fn a_command_is_never_broken() {
        for command in ["`./my-node --id a --port 9100`,", "mumbai-conformance smoke --impl n.toml"]
        {
            assert_eq!(NARROW.fill("", &format!("see {command}")), format!("see\n  {command}\n"));
        }
    }

    #[test]
    fn a_pipe_gets_whole_lines() {
        let text = "word ".repeat(99);
        assert_eq!(Screen::default().fill("  rule  ", &text), format!("  rule  {text}\n"));
    }

    #[test]
    fn wrapping_creates_no_command_for_a_ci_runner() {
        let text = NARROW.fill("", "a line of the node's log ::error::x");
        assert!(!text.contains(" ::error::"), "{text}");
    }
}
