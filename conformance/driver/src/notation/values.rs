//! Shows JSON values and datagrams in the lines of a script, without losing any of their content.
//!
//! There are three abbreviations: `T+150` for a timestamp, `«505 × x»` for a repetition, and
//! `each of "a","b","c":1` for the fields of an object that have the same value.

use serde_json::Value;

use crate::oracle::frame::{self, Frame};
use crate::oracle::{Keyring, Plain, sealed};

/// Stands in a script for a part of a vector that has no words yet. A test looks for this text.
pub const UNKNOWN: &str = "«unknown field»";

/// A number within this many milliseconds of T, which is 115 days, is shown relative to T. The
/// longest default duration is one day.
const NEAR_T: u64 = 10_000_000_000;
/// The fewest repetitions that are counted. A reader can count fewer.
const MIN_REPEATS: usize = 8;
/// The fewest characters that a count replaces, so that ids and digests stay as they are.
const MIN_REPEATED_LENGTH: usize = 24;
/// The longest text whose repetitions are counted, which is enough for `{"a":` and `\u0000`.
const MAX_UNIT: usize = 8;
/// The fewest fields that share one value. Two are easier to read in full.
const MIN_EQUAL_FIELDS: usize = 3;

/// Returns a value as JSON. If T is given, timestamps outside of any `value` are relative to it.
pub fn json(value: &Value, t: Option<u64>) -> String {
    text(&compact(value, t))
}

/// Works like [`json`], but leaves hidden characters and repetitions as they are.
fn compact(value: &Value, t: Option<u64>) -> String {
    match value {
        Value::Object(fields) => {
            let fields = Vec::from_iter(fields);
            let mut parts = Vec::new();
            for equal in fields.chunk_by(|(_, one), (_, next)| one == next) {
                let size = if equal.len() < MIN_EQUAL_FIELDS { 1 } else { equal.len() };
                parts.extend(equal.chunks(size).map(|group| shared_field(group, t)));
            }
            format!("{{{}}}", parts.join(","))
        }
        Value::Array(items) => {
            format!("[{}]", Vec::from_iter(items.iter().map(|item| compact(item, t))).join(","))
        }
        _ => match value.as_u64().zip(t) {
            Some((time, t)) if time.abs_diff(t) < NEAR_T => timestamp(time, t),
            _ => value.to_string(),
        },
    }
}

/// Returns fields of an object that all have the same value.
fn shared_field(fields: &[(&String, &Value)], t: Option<u64>) -> String {
    let (name, value) = fields[0];
    let t = if name == "value" { None } else { t };
    let value = compact(value, t);
    let names =
        Vec::from_iter(fields.iter().map(|(name, _)| Value::from(name.as_str()).to_string()))
            .join(",");
    if fields.len() == 1 { format!("{names}:{value}") } else { format!("each of {names}:{value}") }
}

/// Returns a time relative to T, such as `T+150`.
pub fn timestamp(time: u64, t: u64) -> String {
    match i128::from(time) - i128::from(t) {
        0 => "T".to_owned(),
        offset => format!("T{offset:+}"),
    }
}

/// Returns a string as JSON.
pub fn string(text: &str) -> String {
    json(&Value::from(text), None)
}

/// Replaces invisible characters with their names, and long repetitions with counts.
pub fn text(text: &str) -> String {
    visible(text.as_bytes())
}

/// Returns the size and the content of a datagram. `keys` is the receiver's key file.
pub fn datagram(bytes: &[u8], keys: Option<&str>, t: Option<u64>) -> String {
    if !sealed::is_sealed(bytes) {
        return plain_datagram(bytes);
    }

    let mut known = sealed::own_keys();
    known.extend(keys.and_then(Keyring::read).into_iter().flat_map(|keyring| keyring.keys));
    let keyring = Keyring { keys: known, plain: Plain::Refuse, window: u64::MAX };
    let content = match keyring.open(bytes, 0) {
        Ok(frame) => format!("around {}", plain_datagram(&frame)),
        Err("seal.tag") => "whose tag does not verify".to_owned(),
        Err("seal.salt") => "whose tag verifies, but whose salt is not the derived one".to_owned(),
        Err(_) => format!("in hex: {}", in_hex(bytes)),
    };

    let id = sealed::key_id(bytes);
    let time = json(&sealed::time(bytes).into(), t);
    format!("{} sealed bytes with the key id {id} and the time {time}, {content}", bytes.len())
}

fn plain_datagram(bytes: &[u8]) -> String {
    let size = match bytes.len() {
        0 => return "an empty datagram".to_owned(),
        1 => "1 byte".to_owned(),
        length => format!("{length} bytes"),
    };
    match frame::text_of(bytes) {
        Ok((Frame::Zlib, text)) => format!(
            "{size} of zlib that inflate to {} bytes: {}; the stream in hex: {}",
            text.len(),
            visible(&text),
            in_hex(bytes)
        ),
        Err("inflate.invalid" | "inflate.too-big") => {
            format!("{size} of {}; the stream in hex: {}", rejected_zlib(bytes), in_hex(bytes))
        }
        _ if bytes[0] == b'{' || str::from_utf8(bytes).is_ok() => {
            format!("{size}: {}", visible(bytes))
        }
        _ => format!("{size}, in hex: {}", in_hex(bytes)),
    }
}

/// Says what a zlib stream that receivers reject inflates to, and how it ends.
fn rejected_zlib(bytes: &[u8]) -> String {
    /// The maximum number of bytes to inflate. It is twice the protocol's limit, so that a report
    /// can distinguish a slightly oversized message from a decompression bomb.
    const MAX_SALVAGED: usize = 2 * frame::MAX_TEXT_SIZE;

    let frame::Salvage { text, trailing_bytes } = frame::salvage(bytes, MAX_SALVAGED);
    let length = text.len();
    let course = match trailing_bytes {
        None if length == MAX_SALVAGED => format!("that inflate to at least {length} bytes"),
        None => format!("that inflate to {length} bytes, and then are cut off or corrupt"),
        Some(0) => format!("that inflate to {length} bytes"),
        Some(count) => {
            format!("whose stream inflates to {length} bytes, and ends before the last {count}")
        }
    };
    format!("zlib {course}: {}", visible(&text))
}

fn in_hex(bytes: &[u8]) -> String {
    with_counts(&Vec::from_iter(bytes.iter().map(|byte| format!("{byte:02x}"))))
}

/// Works like [`text`], for bytes that need not be UTF-8.
fn visible(text: &[u8]) -> String {
    let mut symbols = Vec::new();
    for chunk in text.utf8_chunks() {
        for character in chunk.valid().chars() {
            let is_hidden = character.is_control() || character.escape_debug().len() > 2;
            symbols.push(if is_hidden {
                format!("«U+{:04X}»", u32::from(character))
            } else {
                character.to_string()
            });
        }
        symbols.extend(chunk.invalid().iter().map(|byte| format!("«byte {byte:02x}»")));
    }
    with_counts(&symbols)
}

/// Joins symbols, and replaces each long repetition with its count.
fn with_counts(symbols: &[String]) -> String {
    let mut text = String::new();
    let mut rest = symbols;
    while let [first, ..] = rest {
        let repetition = (1..=MAX_UNIT).find_map(|length| {
            let unit = rest.get(..length)?;
            let repeats = rest.chunks(length).take_while(|other| *other == unit).count();
            let is_long = repeats >= MIN_REPEATS && repeats * length >= MIN_REPEATED_LENGTH;
            is_long.then_some((unit, repeats))
        });
        let Some((unit, repeats)) = repetition else {
            text += first;
            rest = &rest[1..];
            continue;
        };

        let name = unit.concat();
        text += &format!("«{repeats} × {}»", if name == " " { "space" } else { &name });
        rest = &rest[unit.len() * repeats..];
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const T: u64 = 1_760_000_000_000;

    #[test]
    fn timestamps_are_relative_but_values_are_not() {
        let entry = json!({"timestamp": T + 150, "updated": 1, "value": {"n": T}});
        assert_eq!(
            json(&entry, Some(T)),
            r#"{"timestamp":T+150,"updated":1,"value":{"n":1760000000000}}"#
        );
    }

    #[test]
    fn a_datagram_shows_its_size_its_hidden_characters_and_counts_for_its_repetitions() {
        let bytes = [b"{\n\xff".as_slice(), &b"[1,".repeat(500)].concat();
        assert_eq!(datagram(&bytes, None, None), "1503 bytes: {«U+000A»«byte ff»«500 × [1,»");
    }

    #[test]
    fn a_rejected_zlib_stream_shows_its_text_and_its_defect() {
        let stream = frame::deflate(b"{}", 6);
        let cut = datagram(&stream[..stream.len() - 1], None, None);
        assert!(cut.contains("2 bytes, and then are cut off or corrupt: {};"), "{cut}");

        let extended = datagram(&[&stream[..], b"\n"].concat(), None, None);
        assert!(extended.contains("2 bytes, and ends before the last 1: {};"), "{extended}");
    }
}
