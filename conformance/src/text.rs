//! Shortens and escapes the text that passes between the suite and an implementation.

use serde_json::Value;

/// Returns the first `most` characters of a text, followed by an ellipsis if there are more.
pub fn shorten(text: &str, most: usize) -> String {
    match text.char_indices().nth(most) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// Serializes a value as JSON in ASCII, which means the same in every locale.
pub(crate) fn ascii_json(value: &Value) -> String {
    let text = value.to_string();
    if text.is_ascii() {
        return text;
    }
    let mut ascii = String::with_capacity(text.len());
    for unit in text.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte) if byte.is_ascii() => ascii.push(byte.into()),
            _ => ascii += &format!("\\u{unit:04x}"),
        }
    }
    ascii
}

/// Makes a node's text safe to print. Removes color codes, and escapes the characters that control
/// a terminal, change the direction of text, or start a command for a CI runner.
pub fn printable(text: &str) -> String {
    let mut printable = String::with_capacity(text.len());
    for character in console::strip_ansi_codes(text).chars() {
        match character {
            '\n' | '\t' => printable.push(character),
            '\0'..='\u{1f}'
            | '\u{7f}'..='\u{9f}'
            | '\u{61c}'
            | '\u{200e}'..='\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2066}'..='\u{2069}' => printable.extend(character.escape_unicode()),
            _ => printable.push(character),
        }
    }
    printable.split_inclusive('\n').map(without_ci_command).collect()
}

/// GitHub's runner obeys a line that starts with `::name::` or contains `##[`, and Azure's runner
/// obeys `##vso[`.
fn without_ci_command(line: &str) -> String {
    let line = line.replace("##[", "#\\u{23}[").replace("##vso[", "#\\u{23}vso[");
    match line.trim_start().strip_prefix("::") {
        Some(rest) if rest.contains("::") => line.replacen(':', "\\u{3a}", 1),
        _ => line,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_in_ascii_has_the_same_meaning() {
        let value = serde_json::json!({"é": "\\मुं😀"});
        assert_eq!(ascii_json(&value), r#"{"\u00e9":"\\\u092e\u0941\u0902\ud83d\ude00"}"#);
        assert_eq!(serde_json::from_str::<Value>(&ascii_json(&value)).unwrap(), value);
    }

    #[test]
    fn no_line_of_a_node_is_a_command_for_a_ci_runner() {
        let log = printable("up\n  ::error::x\na ##[error]x\n::1 is my address");
        assert_eq!(log, "up\n  \\u{3a}:error::x\na #\\u{23}[error]x\n::1 is my address");
    }
}
