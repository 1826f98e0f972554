//! Numbers requests and checks answers, for all transports of the adapter protocol.

use serde_json::{Value, json};

use super::AdapterError;
use crate::oracle::pattern::short;
use crate::text::shorten;

/// The number of characters that are kept of an error message, which can be an endless stack trace.
const MAX_MESSAGE: usize = 2_000;

/// Adds `id` to a request. Returns its `op` and the request.
///
/// # Errors
/// [`AdapterError::Garbage`] if the request is not an object with an `op`: an error of the suite.
pub fn wrap(body: Value, id: u64) -> Result<(String, Value), AdapterError> {
    let Value::Object(mut request) = body else {
        return Err(garbage("?", &body, "the suite to send an object"));
    };
    let Some(op) = request.get("op").and_then(Value::as_str).map(str::to_owned) else {
        return Err(garbage("?", &Value::Object(request), "the suite to name an operation"));
    };

    request.insert("id".to_owned(), json!(id));
    Ok((op, Value::Object(request)))
}

/// Returns the field `ok` of an answer.
///
/// # Errors
/// [`AdapterError::Refused`] for a valid error, [`AdapterError::Garbage`] for an invalid answer.
pub fn unwrap(op: &str, id: u64, answer: Value) -> Result<Value, AdapterError> {
    if answer.get("id") != Some(&json!(id)) {
        return Err(garbage(op, &answer, &format!("an object with \"id\":{id}")));
    }

    if let Some(error) = answer.get("error") {
        let text = |name: &str| Some(shorten(error.get(name)?.as_str()?, MAX_MESSAGE));
        return match (text("code"), text("message")) {
            (Some(code), Some(message)) => {
                Err(AdapterError::Refused { op: op.to_owned(), code, message })
            }
            _ => Err(garbage(op, &answer, "an error with strings \"code\" and \"message\"")),
        };
    }

    match answer {
        Value::Object(mut members) => match members.remove("ok") {
            Some(ok) => Ok(ok),
            None => Err(garbage(op, &Value::Object(members), "\"ok\" or \"error\"")),
        },
        other => Err(garbage(op, &other, "an object")),
    }
}

/// Parses a response. Some JSON libraries accept invalid JSON, such as `NaN` or half of a surrogate
/// pair, and write it back. The suite tolerates that here, so that a test case can report that the
/// node accepted it.
///
/// # Errors
/// The response is invalid JSON in any other way.
pub fn parse(answer: &[u8]) -> serde_json::Result<Value> {
    serde_json::from_slice(answer).or_else(|why| {
        let mut text = String::from_utf8_lossy(answer).into_owned();
        for number in ["-Infinity", "Infinity", "NaN"] {
            text = text.replace(number, "null");
        }
        serde_json::from_str(&without_half_pairs(&text)).map_err(|_| why)
    })
}

/// JSON text with U+FFFD for each half of a surrogate pair.
fn without_half_pairs(text: &str) -> String {
    /// The length of `\uXXXX`.
    const UNIT: usize = 6;
    let unit_at = |at: usize| {
        let digits = text.get(at..at + UNIT)?.strip_prefix("\\u")?;
        u16::from_str_radix(digits, 16).ok()
    };

    let mut repaired = String::new();
    let mut at = 0;
    while let Some(found) = text[at..].find('\\') {
        let start = at + found;
        // A whole pair, half of a pair, or the first two characters of any other escape.
        let (length, is_half) = match (unit_at(start), unit_at(start + UNIT)) {
            (Some(0xD800..=0xDBFF), Some(0xDC00..=0xDFFF)) => (2 * UNIT, false),
            (Some(0xD800..=0xDFFF), _) => (UNIT, true),
            _ => (2, false),
        };
        let Some(escape) = text.get(start..start + length) else { break };

        repaired += &text[at..start];
        repaired += if is_half { "\\ufffd" } else { escape };
        at = start + length;
    }
    repaired + &text[at..]
}

fn garbage(op: &str, got: &Value, expected: &str) -> AdapterError {
    AdapterError::Garbage { op: op.to_owned(), got: short(got), expected: expected.to_owned() }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn an_answer_has_the_id_of_its_request_and_a_result_or_an_error() {
        for answer in [json!({"id": 2, "ok": {}}), json!({"id": 1})] {
            assert_matches!(unwrap("hello", 1, answer), Err(AdapterError::Garbage { .. }));
        }

        let answer = json!({"id": 1, "error": {"code": "unknown-op", "message": "no"}});
        assert!(unwrap("x", 1, answer).unwrap_err().is_unknown_op());
    }

    #[test]
    fn an_answer_may_repeat_what_a_node_should_not_have_accepted() {
        let read = parse(br#"{"a":[NaN,-Infinity],"b":"\uD83d \ud7ff \ud83d\ude00 \\"}"#).unwrap();
        assert_eq!(read, json!({"a": [null, null], "b": "\u{fffd} \u{d7ff} 😀 \\"}));
        assert!(parse(b"debug: ready").is_err());
    }

    #[test]
    fn a_long_error_message_is_shortened() {
        let answer = json!({"id": 1, "error": {"code": "internal", "message": "é".repeat(9_999)}});
        let error = unwrap("decode", 1, answer).unwrap_err().to_string();
        assert!(error.ends_with("é…"));
        assert!(error.chars().count() < MAX_MESSAGE + 100);
    }
}
