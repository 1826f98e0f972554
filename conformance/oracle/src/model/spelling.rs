//! How much longer than its canonical form a JSON text can be, because MGP1-JSN-008 leaves the
//! spelling to the sender.

/// The length of a canonical text with a space after each separator, and with `\u` escapes for the
/// characters outside ASCII and for those that libraries escape for HTML.
pub(super) fn longest_spelling(canonical: &str) -> usize {
    /// The length of `\uXXXX`.
    const ESCAPE: usize = 6;

    let length = |character: char| match character {
        ',' | ':' | '/' => 2,
        '<' | '>' | '&' => ESCAPE,
        _ if character.is_ascii() => 1,
        _ => ESCAPE * character.len_utf16(),
    };
    canonical.chars().map(length).sum()
}

/// Whether a JSON text has more white space than [`longest_spelling`] assumes. Trailing white space
/// does not count.
pub(super) fn is_indented(text: &[u8]) -> bool {
    let is_extra = |pair: &[u8; 2]| match pair {
        [b' ', next] => b" ,:]}".contains(next),
        [first, _] => first.is_ascii_whitespace(),
    };
    text.trim_ascii_end().array_windows().any(is_extra)
}

#[cfg(test)]
mod tests {
    use super::{is_indented, longest_spelling};

    #[test]
    fn only_single_spaces_and_a_final_line_feed_are_not_indentation() {
        assert!(!is_indented(b"{\"a\": 1, \"b\": 2}\n"));
        assert!(is_indented(b"{\n\"a\":1}"));
        assert!(is_indented(b"{\"a\":  1}"));
        assert!(is_indented(b"{\"a\" : 1}"));
    }

    #[test]
    fn the_longest_spelling_has_spaces_and_escapes() {
        let spelled = r#"{"\u00e9": ["\ud83d\ude00", "\u003c\/"]}"#;
        assert_eq!(longest_spelling(r#"{"é":["😀","</"]}"#), spelled.len());
    }
}
