//! The patterns in vectors (`fixtures/README.md`).

use serde_json::Value;

use crate::json_equal;

/// The first difference between a value and a pattern.
#[derive(Debug, Clone, PartialEq)]
pub struct Mismatch {
    /// The path from the top of the pattern, with dots.
    pub path: String,
    /// The pattern at this path.
    pub expected: Value,
    /// The value at this path, if there is one.
    pub actual: Option<Value>,
}

impl Mismatch {
    /// The expected and the actual value, each with the path.
    pub fn lines(&self) -> (String, String) {
        let actual = self.actual.as_ref().map_or_else(|| "nothing".to_owned(), short);
        (format!("{} = {}", self.path, short(&self.expected)), format!("{} = {actual}", self.path))
    }
}

/// JSON in one line, or its beginning.
pub fn short(value: &Value) -> String {
    excerpt(&value.to_string())
}

/// A text, or its beginning if it is long.
pub fn excerpt(text: &str) -> String {
    match text.char_indices().nth(400) {
        Some((cut, _)) => format!("{}…", &text[..cut]),
        None => text.to_owned(),
    }
}

/// Matches `actual` (`None` if absent) against `pattern`. `path` is their place in the whole value.
pub fn matches(pattern: &Value, actual: Option<&Value>, path: &str) -> Result<(), Mismatch> {
    let differ = || {
        Err(Mismatch { path: path.to_owned(), expected: pattern.clone(), actual: actual.cloned() })
    };
    match pattern {
        Value::Null => match actual {
            None | Some(Value::Null) => Ok(()),
            Some(_) => differ(),
        },
        Value::Object(members) => {
            if let Some(holds) = comparison(pattern, actual) {
                return if holds { Ok(()) } else { differ() };
            }
            let Some(Value::Object(held)) = actual else {
                return differ();
            };
            members
                .iter()
                .try_for_each(|(name, sub)| matches(sub, held.get(name), &format!("{path}.{name}")))
        }
        Value::Array(items) => {
            let Some(Value::Array(held)) = actual else {
                return differ();
            };
            if items.len() != held.len() {
                return differ();
            }
            items
                .iter()
                .zip(held)
                .enumerate()
                .try_for_each(|(i, (sub, item))| matches(sub, Some(item), &format!("{path}[{i}]")))
        }
        scalar => match actual {
            Some(value) if json_equal(scalar, value) => Ok(()),
            _ => differ(),
        },
    }
}

/// The first difference between two values under JSON equality.
pub fn difference(expected: &Value, actual: &Value, path: &str) -> Option<Mismatch> {
    if json_equal(expected, actual) {
        return None;
    }
    let there = matches(expected, Some(actual), path).err();
    let back = || {
        matches(actual, Some(expected), path).err().map(|back| Mismatch {
            expected: back.actual.unwrap_or_else(|| "nothing".into()),
            actual: Some(back.expected),
            path: back.path,
        })
    };
    // Patterns do not distinguish null from absence.
    Some(there.or_else(back).unwrap_or_else(|| Mismatch {
        path: path.to_owned(),
        expected: expected.clone(),
        actual: Some(actual.clone()),
    }))
}

/// Whether a comparison such as `{"$gt":5}` holds. `None` if the pattern is not a comparison.
fn comparison(pattern: &Value, actual: Option<&Value>) -> Option<bool> {
    let members = pattern.as_object()?;
    let (name, bound) = members.iter().next().filter(|_| members.len() == 1)?;
    if !name.starts_with('$') {
        return None;
    }
    if name == "$any" {
        return Some(actual.is_some());
    }
    // All numbers in comparisons are integers below 2^53.
    let (held, bound) = (actual.and_then(Value::as_f64), bound.as_f64()?);
    let holds = |test: fn(&f64, &f64) -> bool| held.is_some_and(|value| test(&value, &bound));
    match name.as_str() {
        "$gt" => Some(holds(f64::gt)),
        "$ge" => Some(holds(f64::ge)),
        "$lt" => Some(holds(f64::lt)),
        "$le" => Some(holds(f64::le)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_value_matches_by_the_members_of_its_pattern() {
        for (pattern, actual, holds) in [
            (json!({"a": {"b": 1}}), json!({"a": {"b": 1.0, "c": 2}, "d": 3}), true),
            (json!({"a": {"b": 1}}), json!({"a": {"b": "1"}}), false),
            (json!({"a": {}}), json!({"a": 1}), false),
            (json!({"a": null}), json!({}), true),
            (json!({"a": null}), json!({"a": null}), true),
            (json!({"a": null}), json!({"a": 0}), false),
            (json!({"$gt": 4}), json!(5), true),
            (json!({"$gt": 5}), json!(5), false),
            (json!({"$ge": 5}), json!(5), true),
            (json!({"$lt": 5}), json!("4"), false),
            (json!({"a": {"$any": true}}), json!({}), false),
            (json!({"a": {"$le": 5}}), json!({}), false),
        ] {
            assert_eq!(matches(&pattern, Some(&actual), "").is_ok(), holds, "{pattern} {actual}");
        }
    }

    #[test]
    fn a_mismatch_says_where() {
        let mismatch =
            matches(&json!({"a": [1, 2]}), Some(&json!({"a": [1, 3]})), "state").unwrap_err();
        assert_eq!(mismatch.lines(), ("state.a[1] = 2".to_owned(), "state.a[1] = 3".to_owned()));
    }
}
