//! Text as people save and type it: files with a byte-order mark, and values that are nearly JSON.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::Read;
use std::net::SocketAddrV6;

use crate::cli::terminal::report;
use mumbai_gossip::wire::{CanonicalJson, changed_integer};
use mumbai_gossip_proto::internal::shell_advice;
use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Number, Value};

/// The size limit of the files that a node reads at startup, in bytes.
const MAX_FILE: u64 = 1 << 20;

/// The text of a small file, without the byte-order mark that some editors write.
pub(crate) fn read(path: &str) -> Result<String, String> {
    let error = |why: &dyn fmt::Display| format!("cannot read {path}: {why}");
    let mut bytes = Vec::new();
    let file =
        File::open(path).map_err(|why| error(&why) + shell_advice(path).unwrap_or_default())?;
    file.take(MAX_FILE + 1).read_to_end(&mut bytes).map_err(|why| error(&why))?;

    if bytes.len() as u64 > MAX_FILE {
        return Err(error(&"it is larger than 1 MiB; check the path"));
    }
    // UTF-16 without a byte-order mark can be valid UTF-8.
    if bytes.contains(&0) {
        return Err(error(&"it has NUL bytes, as in UTF-16; save it as UTF-8"));
    }
    let text = decode(&bytes).ok_or_else(|| error(&"it is not UTF-8; save it as UTF-8"))?;
    Ok(text.to_owned())
}

/// Whether a file can be read again, which a pipe cannot.
#[cfg(feature = "cli")]
pub(crate) fn is_regular_file(path: &str) -> Result<bool, String> {
    let file = std::fs::metadata(path).map_err(|why| format!("cannot read {path}: {why}"))?;
    Ok(file.is_file())
}

/// Decodes UTF-8, and drops a leading byte-order mark.
pub(crate) fn decode(bytes: &[u8]) -> Option<&str> {
    let text = str::from_utf8(bytes).ok()?;
    Some(text.trim_prefix('\u{feff}'))
}

/// Parses a value from the command line as JSON, or else takes it as a string.
///
/// A number that would change, such as the version 1.0, stays a string. Text that only looks like
/// JSON causes a warning, because some shells strip the quotes. JSON that would lose data is an
/// error.
pub(crate) fn json_or_text(typed: &str) -> Result<Value, String> {
    // `"$(cat FILE)"` passes a file's byte-order mark on.
    let typed = typed.trim_prefix('\u{feff}');
    let is_kept = |value: &Value| {
        CanonicalJson::from_value(value).is_ok_and(|kept| kept.as_str() == typed.trim())
    };

    match serde_json::from_str::<Value>(typed) {
        Ok(value) if value.is_number() && !is_kept(&value) => Ok(typed.into()),
        Ok(_) => json(typed),
        Err(why) => {
            if typed.starts_with(['{', '[']) && typed.parse::<SocketAddrV6>().is_err() {
                let text = Value::from(typed);
                report(&format!("storing {text} as a string, because it is not JSON: {why}"));
            }
            Ok(typed.into())
        }
    }
}

/// Parses JSON, and refuses a value that nodes could not store unchanged.
pub(crate) fn json(text: &str) -> Result<Value, String> {
    let Exact(value) = serde_json::from_str(text).map_err(|why| {
        if why.is_data() {
            format!("in the value, {why}; keep one of them")
        } else {
            format!("the value is not JSON: {why}; a string needs quotes, as in \"text\"")
        }
    })?;
    check_integers(text)?;
    Ok(value)
}

/// Names the first integer of a JSON text that nodes would change.
pub(crate) fn check_integers(json: &str) -> Result<(), String> {
    match changed_integer(json) {
        None => Ok(()),
        Some(number) => Err(format!(
            "{number} has more digits than a JSON number can hold; write it as a string"
        )),
    }
}

/// A value without repeated names.
struct Exact(Value);

impl<'de> Deserialize<'de> for Exact {
    fn deserialize<D: Deserializer<'de>>(source: D) -> Result<Self, D::Error> {
        source.deserialize_any(ExactVisitor).map(Self)
    }
}

struct ExactVisitor;

impl<'de> Visitor<'de> for ExactVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Value, E> {
        Ok(Number::from_f64(value).map_or(Value::Null, Value::Number))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut all = Vec::new();
        while let Some(Exact(item)) = items.next_element()? {
            all.push(item);
        }
        Ok(all.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Value, A::Error> {
        let mut all = BTreeMap::new();
        while let Some((name, Exact(value))) = members.next_entry::<String, Exact>()? {
            if all.insert(name.clone(), value).is_some() {
                return Err(A::Error::custom(format!("the name `{name}` appears twice")));
            }
        }
        Ok(Value::Object(Map::from_iter(all)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_byte_order_mark_is_dropped_and_utf_16_is_refused() {
        assert_eq!(decode(b"id"), Some("id"));
        assert_eq!(decode(b"\xef\xbb\xbfid"), Some("id"));
        assert_eq!(decode(b"\xff\xfei\0d\0"), None);
    }

    #[test]
    fn a_typed_value_keeps_what_it_says() {
        for (typed, value) in [
            ("5", json!(5)),
            ("-5", json!(-5)),
            ("0.5", json!(0.5)),
            ("1.10", json!("1.10")),
            ("\u{feff}[5]", json!([5])),
            ("1.0", json!("1.0")),
            ("1234e56", json!("1234e56")),
            ("1234567890123456789", json!("1234567890123456789")),
            ("{port: 8080}", json!("{port: 8080}")),
            (r#"{"port": 8080}"#, json!({"port": 8080})),
        ] {
            assert_eq!(json_or_text(typed), Ok(value));
        }
    }

    #[test]
    fn json_that_would_change_is_an_error() {
        assert!(json_or_text(r#"{"a":1,"a":2}"#).unwrap_err().contains("`a` appears twice"));
        assert!(
            json_or_text("[1234567890123456789]").unwrap_err().contains("write it as a string")
        );
        assert_eq!(json("1000000000000000000"), Ok(json!(1_000_000_000_000_000_000_u64)));
    }
}
