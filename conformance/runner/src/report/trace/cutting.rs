//! Cuts a step that is too long for a terminal.

use crate::report::Screen;

/// The characters that a line may have without being cut.
const MAX_WIDTH: usize = 400;
/// The characters that a line may have without losing its middle, where whole entries can be.
const MAX_WIDTH_OF_SHORT_WORDS: usize = 2 * MAX_WIDTH;
/// The characters that remain of the beginning of a cut line.
const KEPT_BEGINNING: usize = 280;
/// The characters that remain of the end of a cut line, which often has the deciding field.
const KEPT_END: usize = 90;

/// How far a cut moves so that it does not split a name.
const MAX_NAME: usize = 30;

/// A longer word is the first thing that a long line loses, because it is filler or a hex dump.
const MAX_WORD: usize = 80;
/// The characters that remain of such a word.
const KEPT_OF_WORD: usize = 16;

/// Cuts the long words of a long line, and then its middle if that is not enough.
pub(super) fn cut(text: &str, screen: Screen) -> String {
    if !screen.cuts() || text.chars().count() <= MAX_WIDTH {
        return text.to_owned();
    }

    let text = without_filler(text);
    if text.chars().count() <= MAX_WIDTH_OF_SHORT_WORDS {
        return text;
    }

    let symbols = symbols(&text);
    let start = fitting(symbols.iter(), KEPT_BEGINNING);
    let end = symbols.len() - fitting(symbols.iter().rev(), KEPT_END);

    // A cut next to a comma or space splits no name.
    let is_boundary = |index: &usize| matches!(symbols[index - 1], "," | " ");
    let start = (1..=start).rev().take(MAX_NAME).find(is_boundary).unwrap_or(start);
    let end = (end..symbols.len()).take(MAX_NAME).find(is_boundary).unwrap_or(end);
    [symbols[..start].concat(), omission(&symbols[start..end]), symbols[end..].concat()].concat()
}

/// Cuts the long words of a line.
pub(super) fn without_filler(text: &str) -> String {
    let whole = symbols(text);
    let words = whole.split_inclusive(|symbol| is_delimiter(symbol));
    words.map(cut_word).collect()
}

/// Replaces the end of a long word with its length. `word` includes the delimiter after it.
fn cut_word(word: &[&str]) -> String {
    let length = word.iter().take_while(|symbol| !is_delimiter(symbol)).count();
    if length <= MAX_WORD {
        return word.concat();
    }

    // Nothing says how long a word was that has already been cut.
    let is_cut = word[..length].last() == Some(&"…");
    let rest = if is_cut { "…".to_owned() } else { omission(&word[KEPT_OF_WORD..length]) };
    [word[..KEPT_OF_WORD].concat(), rest, word[length..].concat()].concat()
}

fn is_delimiter(symbol: &str) -> bool {
    matches!(symbol, "\"" | " ")
}

/// Splits a string into characters and whole abbreviations, so that truncation never splits `«…»`.
fn symbols(text: &str) -> Vec<&str> {
    let mut symbols = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let (symbol, after) = rest.split_at(abbreviation_length(rest).unwrap_or(first.len_utf8()));
        symbols.push(symbol);
        rest = after;
    }
    symbols
}

/// Returns the length in bytes of the abbreviation that starts a string. Abbreviations can nest.
fn abbreviation_length(text: &str) -> Option<usize> {
    let mut depth = 0_usize;
    for (index, character) in text.char_indices().take(MAX_WORD) {
        match character {
            '«' => depth += 1,
            '»' if depth == 1 => return Some(index + character.len_utf8()),
            _ if depth == 0 => return None,
            '»' => depth -= 1,
            _ => {}
        }
    }
    None
}

/// Counts the first symbols that together have at most `width` characters.
fn fitting<'a>(symbols: impl Iterator<Item = &'a &'a str>, width: usize) -> usize {
    let mut used = 0;
    let fits = |symbol: &&&str| {
        used += symbol.chars().count();
        used <= width
    };
    symbols.take_while(fits).count()
}

/// Returns the abbreviation that replaces these symbols.
fn omission(symbols: &[&str]) -> String {
    format!("«{} more characters»", characters(symbols))
}

/// Counts the characters for which symbols stand, including those that they abbreviate.
fn characters(of: &[&str]) -> usize {
    let abbreviated = |symbol: &str| {
        let (count, what) = symbol.strip_prefix('«')?.strip_suffix('»')?.split_once(' ')?;
        let each = match what.strip_prefix("× ") {
            Some("space") | None => 1,
            Some(unit) => characters(&symbols(unit)),
        };
        count.parse::<usize>().ok()?.checked_mul(each)
    };
    of.iter().map(|symbol| abbreviated(symbol).unwrap_or(1)).fold(0, usize::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_line_keeps_both_ends_and_says_how_much_is_missing() {
        let line = cut(&format!("a{}z", "é ".repeat(499)), Screen::PAGE);
        assert!(line.starts_with("aé"));
        assert!(line.contains("«632 more characters»"));
        assert!(line.ends_with("é z"));
    }

    #[test]
    fn a_cut_goes_through_no_abbreviation_and_counts_what_the_abbreviations_stand_for() {
        let line = cut(&"«100 × ab» ".repeat(100), Screen::PAGE);
        let expected = format!(
            "{}«{} more characters»{}",
            "«100 × ab» ".repeat(25),
            67 * 201,
            "«100 × ab» ".repeat(8)
        );
        assert_eq!(line, expected);
    }

    #[test]
    fn a_word_of_unknown_length_gets_no_count() {
        assert_eq!(without_filler(&format!("{}…", "ab".repeat(300))), "abababababababab…");
    }

    #[test]
    fn a_long_line_loses_its_filler_before_its_structure() {
        let line = cut(&format!(r#"{{"a":"{0}","b":"{0}"}}"#, "x".repeat(516)), Screen::PAGE);
        let value = format!("{}«500 more characters»", "x".repeat(KEPT_OF_WORD));
        assert_eq!(line, format!(r#"{{"a":"{value}","b":"{value}"}}"#));
    }
}
