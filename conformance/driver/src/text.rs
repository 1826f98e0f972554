//! Shortens and serializes the text of requests and responses.

use serde_json::Value;

/// Truncates a string to `limit` characters, and appends an ellipsis if it was longer.
pub fn shorten(text: &str, limit: usize) -> String {
    match text.char_indices().nth(limit) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// Serializes a value as JSON in ASCII, which means the same in every locale.
pub fn ascii_json(value: &Value) -> String {
    let text = serde_json::to_string(value).expect("a value has a JSON text");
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_in_ascii_has_the_same_meaning() {
        let value = serde_json::json!({"é": "\\मुं😀"});
        assert_eq!(ascii_json(&value), r#"{"\u00e9":"\\\u092e\u0941\u0902\ud83d\ude00"}"#);
        assert_eq!(serde_json::from_str::<Value>(&ascii_json(&value)).unwrap(), value);
    }
}
