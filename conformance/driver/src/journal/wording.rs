//! How the steps of a journal write numbers, long texts, settings and key files.

use serde_json::Value;

use crate::notation::values;
use crate::oracle::Key;

/// How far a number may be from `T` to be written relative to it: about a year. Numbers beyond that
/// are extreme values, whose own digits matter.
const NEAR_EPOCH_MS: u64 = 1 << 35;
/// The digits of a wall clock in milliseconds, from 2001 to 2286.
const WALL_DIGITS: usize = 13;
/// The fewest hex digits in a key file that are hidden, because they could be half of a key.
const MIN_SECRET_DIGITS: usize = 32;

/// Writes timestamps as `T+150` if `T` is given, and the rest as [`values::text`] does.
pub fn abbreviate(sentence: &str, epoch: Option<u64>) -> String {
    let relative = |word: &str| {
        if word.len() != WALL_DIGITS {
            return None;
        }
        let number: u64 = word.parse().ok()?;
        let epoch = epoch.filter(|epoch| epoch.abs_diff(number) < NEAR_EPOCH_MS)?;
        Some(values::timestamp(number, epoch))
    };
    // A number with a sign is a duration.
    let is_in_word =
        |character: char| character.is_ascii_alphanumeric() || ".+-_".contains(character);
    values::text(&replace_spans(sentence, is_in_word, relative))
}

/// Replaces each run of matching characters, unless `replacement` returns `None` for it.
fn replace_spans(
    text: &str,
    matches: impl Fn(char) -> bool,
    replacement: impl Fn(&str) -> Option<String>,
) -> String {
    let mut replaced = String::new();
    let mut rest = text;
    while let Some(start) = rest.find(&matches) {
        let (before, tail) = rest.split_at(start);
        let (span, after) = tail.split_at(tail.find(|it| !matches(it)).unwrap_or(tail.len()));
        replaced += before;
        replaced += replacement(span).as_deref().unwrap_or(span);
        rest = after;
    }
    replaced + rest
}

/// Quotes the text of a key file, with the id of each key in place of the key.
pub fn key_file(text: &str) -> String {
    let hide = |digits: &str| {
        if digits.len() < MIN_SECRET_DIGITS {
            return None;
        }
        let bytes = hex::decode(digits).ok().and_then(|bytes| <[u8; 32]>::try_from(bytes).ok());
        let Some(bytes) = bytes else { return Some(format!("«{} hex digits»", digits.len())) };

        let id = hex::encode(Key::new(&bytes).id());
        let has_capitals = digits.contains(|digit: char| digit.is_ascii_uppercase());
        Some(format!(
            "«key {id} in hex{}»",
            if has_capitals { " with capital letters" } else { "" }
        ))
    };
    Value::from(replace_spans(text, |it| it.is_ascii_hexdigit(), hide)).to_string()
}

/// Describes one field of an adapter's `config`.
pub fn setting(name: &str, value: &Value) -> String {
    match (name, value) {
        ("keys", Value::String(text)) => format!("the key file {}", key_file(text)),
        _ => format!("{name} {value}"),
    }
}

/// Says what a node does in a request `set`, `delete` or `keys` to its adapter.
pub fn command(request: &Value) -> String {
    let Some(key) = request.get("key") else {
        let text = request["keys"].as_str().unwrap_or_default();
        return format!("gets the new key file {}", key_file(text));
    };
    match request.get("value") {
        Some(value) if request["registered"] == true => format!("registers {key} = {value}"),
        Some(value) => format!("writes {key} = {value}"),
        None => format!("deletes {key}"),
    }
}

/// Joins items as in `a, b and c`.
pub fn list(items: &[String]) -> String {
    match items {
        [rest @ .., last] if !rest.is_empty() => format!("{} and {last}", rest.join(", ")),
        _ => items.concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::sealed::{key_line, own_key};

    #[test]
    fn only_whole_timestamps_near_the_start_become_relative() {
        let text = "1760000000150 1759999999999 9007199254740991 a-1760000000000 1760000000000.5";
        assert_eq!(
            abbreviate(text, Some(1_760_000_000_000)),
            "T+150 T-1 9007199254740991 a-1760000000000 1760000000000.5"
        );
    }

    #[test]
    fn a_step_stays_in_one_line_and_counts_its_runs() {
        assert_eq!(abbreviate(&format!("a\n{}b", "x".repeat(505)), None), "a«U+000A»«505 × x»b");
    }

    #[test]
    fn a_key_file_shows_its_layout_but_no_key_and_no_part_of_one() {
        let key = key_line(0);
        let id = hex::encode(own_key(0).id());
        assert_eq!(
            key_file(&format!("# old\n{key}{}", &key[1..])),
            format!(r##""# old\n«key {id} in hex»\n«63 hex digits»\n""##)
        );
    }
}
