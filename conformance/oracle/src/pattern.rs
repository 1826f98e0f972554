//! The patterns in vectors (`fixtures/README.md`).
//!
//! A pattern is JSON. An object matches any object whose named fields match, null matches an absent
//! field, `{"$any":true}` matches any present one, and `{"$ge":5}` and its like compare numbers.

use serde_json::Value;

use crate::json_equal;

/// The number of characters that an [`excerpt`] keeps.
const EXCERPT_LENGTH: usize = 400;
/// From this number on, the fields of one object share a clause if the same is said about each.
/// For two fields, the shared clause would be no shorter.
const MIN_SHARED_CLAUSE: usize = 3;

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
        let path = visible(&self.path);
        (format!("{path} = {}", short(&self.expected)), format!("{path} = {actual}"))
    }
}

/// What a pattern demands of one field. Failure messages list conditions instead of showing the
/// syntax of patterns.
#[derive(Debug, Clone, PartialEq)]
pub struct Condition {
    /// The names that lead to the field.
    pub path: Vec<String>,
    /// The pattern for the field, which has no fields of its own.
    pub pattern: Value,
}

impl Condition {
    /// Returns the field of `whole` that this condition is about.
    pub fn field<'a>(&self, whole: Option<&'a Value>) -> Option<&'a Value> {
        self.path.iter().try_fold(whole?, |value, name| value.get(name))
    }

    /// Whether the field of `whole` matches. Its parent must be an object, even if the field must be
    /// absent.
    pub fn holds(&self, whole: Option<&Value>) -> bool {
        let nest =
            |inner, name: &String| Value::Object([(name.clone(), inner)].into_iter().collect());
        matches(&self.path.iter().rfold(self.pattern.clone(), nest), whole, "").is_ok()
    }

    /// Returns whether the field is the value of an entry or a part of it, where null is a value.
    pub fn is_in_value(&self) -> bool {
        self.path.iter().any(|name| name == "value")
    }

    /// Says what the field of `whole` really is.
    pub fn found(&self, whole: Option<&Value>) -> String {
        format!("{} is {}", place(&self.path), self.actual(whole))
    }

    fn actual(&self, whole: Option<&Value>) -> String {
        self.field(whole).filter(|value| !value.is_null()).map_or("absent".to_owned(), short)
    }

    fn wanted(&self) -> String {
        let is_null = self.pattern.is_null() && self.is_in_value();
        if is_null { "null".to_owned() } else { describe(&self.pattern) }
    }

    /// Returns the condition about the outermost absent field on this condition's path, or else
    /// this condition.
    fn up_to_absent(&self, whole: Option<&Value>) -> Self {
        let mut outer = self.clone();
        while let Some((_, parent)) = outer.path.split_last() {
            let parent = Self { path: parent.to_vec(), pattern: self.pattern.clone() };
            if parent.field(whole).is_some() {
                break;
            }
            outer = parent;
        }
        outer
    }
}

impl std::fmt::Display for Condition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} is {}", place(&self.path), self.wanted())
    }
}

/// Splits a pattern into conditions. A value matches the pattern if all of them hold.
pub fn conditions(pattern: &Value) -> Vec<Condition> {
    let is_nested = |fields: &&serde_json::Map<String, Value>| {
        !fields.is_empty() && comparison(pattern, None).is_none()
    };
    let Some(fields) = pattern.as_object().filter(is_nested) else {
        return vec![Condition { path: Vec::new(), pattern: pattern.clone() }];
    };

    let mut all = Vec::new();
    for (name, field) in fields {
        for mut condition in conditions(field) {
            condition.path.insert(0, name.clone());
            all.push(condition);
        }
    }
    all
}

/// Joins conditions with "and".
pub fn list(conditions: &[Condition]) -> String {
    excerpt(&clauses(conditions, Condition::wanted))
}

/// Says what the fields of these conditions really are in `whole`, and names an absent object once.
pub fn list_found(conditions: &[&Condition], whole: Option<&Value>) -> String {
    let mut fields = Vec::from_iter(conditions.iter().map(|it| it.up_to_absent(whole)));
    fields.dedup_by(|later, earlier| later.path == earlier.path);
    clauses(&fields, |field| field.actual(whole))
}

/// Joins what `predicate` says about each field with "and".
fn clauses(fields: &[Condition], predicate: impl Fn(&Condition) -> String) -> String {
    let mut groups: Vec<(String, Vec<&[String]>)> = Vec::new();
    for field in fields {
        let said = predicate(field);
        let is_alike = |(other, paths): &&mut (String, Vec<&[String]>)| {
            *other == said && parent(paths[0]) == parent(&field.path)
        };
        match groups.iter_mut().find(is_alike) {
            Some((_, paths)) => paths.push(&field.path),
            None => groups.push((said, vec![&field.path])),
        }
    }

    let mut clauses = Vec::new();
    for (said, paths) in groups {
        let object = parent(paths[0]);
        if paths.len() < MIN_SHARED_CLAUSE || object.is_empty() {
            clauses.extend(paths.iter().map(|path| format!("{} is {said}", place(path))));
        } else {
            let names = Vec::from_iter(paths.iter().filter_map(|path| path.last()).map(quoted));
            clauses.push(format!("each of {} in {} is {said}", names.join(", "), place(object)));
        }
    }
    clauses.join(" and ")
}

fn parent(path: &[String]) -> &[String] {
    path.split_last().map_or(&[], |(_, parent)| parent)
}

/// Writes a path as in `data.heartbeats["127.0.0.1:9001"]`.
fn place(path: &[String]) -> String {
    let mut place = String::new();
    for name in path {
        let is_word = !name.is_empty() && name.chars().all(char::is_alphanumeric);
        place += &match (is_word, place.is_empty()) {
            (true, true) => name.clone(),
            (true, false) => format!(".{name}"),
            (false, _) => format!("[{}]", quoted(name)),
        };
    }
    place
}

fn quoted(name: impl AsRef<str>) -> String {
    visible(&Value::from(name.as_ref()).to_string())
}

/// Says in words which values match a pattern, such as `at least 3` or `absent`.
pub fn describe(pattern: &Value) -> String {
    const COMPARISONS: [(&str, &str); 4] =
        [("$gt", "more than"), ("$ge", "at least"), ("$lt", "less than"), ("$le", "at most")];
    let bound = |(name, words)| Some(format!("{words} {}", pattern.get(name)?));

    match pattern {
        Value::Null => "absent".to_owned(),
        Value::Array(items) if has_operator(pattern) => {
            format!("[{}]", items.iter().map(describe).collect::<Vec<_>>().join(", "))
        }
        Value::Object(fields) if fields.is_empty() || fields.contains_key("$any") => {
            "present".to_owned()
        }
        Value::Object(_) => COMPARISONS
            .into_iter()
            .find_map(bound)
            .unwrap_or_else(|| format!("one where {}", list(&conditions(pattern)))),
        scalar => short(scalar),
    }
}

/// Returns whether any part of a pattern is `$any` or a comparison.
pub fn has_operator(pattern: &Value) -> bool {
    match pattern {
        Value::Array(items) => items.iter().any(has_operator),
        Value::Object(fields) => {
            fields.iter().any(|(name, field)| name.starts_with('$') || has_operator(field))
        }
        _ => false,
    }
}

/// JSON in one line, or its beginning.
pub fn short(value: &Value) -> String {
    excerpt(&value.to_string())
}

/// A text, or its beginning if it is long.
pub fn excerpt(text: &str) -> String {
    match text.char_indices().nth(EXCERPT_LENGTH) {
        Some((cut, _)) => format!("{}…", visible(&text[..cut])),
        None => visible(text),
    }
}

/// Names the characters beyond ASCII that a terminal would hide, as the steps of a report do.
fn visible(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_ascii() || character.escape_debug().len() == 1 {
            shown.push(character);
        } else {
            shown += &format!("«U+{:04X}»", u32::from(character));
        }
    }
    shown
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
            for (name, member) in members {
                matches(member, held.get(name), &format!("{path}.{name}"))?;
            }
            Ok(())
        }
        Value::Array(items) => {
            let Some(Value::Array(held)) = actual else {
                return differ();
            };
            if items.len() != held.len() {
                return differ();
            }
            for (index, (item, held)) in items.iter().zip(held).enumerate() {
                matches(item, Some(held), &format!("{path}[{index}]"))?;
            }
            Ok(())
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

    // A pattern ignores the fields that it does not name, so match in both directions.
    let forward = matches(expected, Some(actual), path).err();
    let backward = || {
        matches(actual, Some(expected), path).err().map(|back| Mismatch {
            expected: back.actual.unwrap_or_else(|| "nothing".into()),
            actual: Some(back.expected),
            path: back.path,
        })
    };

    // Patterns do not distinguish null from absence.
    Some(forward.or_else(backward).unwrap_or_else(|| Mismatch {
        path: path.to_owned(),
        expected: expected.clone(),
        actual: Some(actual.clone()),
    }))
}

/// Whether a comparison such as `{"$gt":5}` holds. `None` if the pattern is not a comparison.
fn comparison(pattern: &Value, actual: Option<&Value>) -> Option<bool> {
    let members = pattern.as_object()?;
    let (name, bound) = members.iter().next()?;
    if members.len() > 1 || !name.starts_with('$') {
        return None;
    }
    if name == "$any" {
        return Some(actual.is_some());
    }

    // All numbers in comparisons are integers below 2^53.
    let held = actual.and_then(Value::as_f64);
    let bound = bound.as_f64()?;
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
    fn a_pattern_checks_only_the_fields_and_comparisons_that_it_names() {
        for (pattern, actual, holds) in [
            // Nested fields.
            (json!({"a": {"b": 1}}), json!({"a": {"b": 1.0, "c": 2}, "d": 3}), true),
            (json!({"a": {"b": 1}}), json!({"a": {"b": "1"}}), false),
            (json!({"a": {}}), json!({"a": 1}), false),
            // Null stands for an absent field.
            (json!({"a": null}), json!({}), true),
            (json!({"a": null}), json!({"a": null}), true),
            (json!({"a": null}), json!({"a": 0}), false),
            // Comparisons.
            (json!({"$gt": 4}), json!(5), true),
            (json!({"$gt": 5}), json!(5), false),
            (json!({"$ge": 5}), json!(5), true),
            (json!({"$lt": 5}), json!("4"), false),
            (json!({"a": {"$any": true}}), json!({}), false),
            (json!({"a": {"$le": 5}}), json!({}), false),
        ] {
            assert_eq!(matches(&pattern, Some(&actual), "").is_ok(), holds, "{pattern} {actual}");
            let all_hold =
                conditions(&pattern).iter().all(|condition| condition.holds(Some(&actual)));
            assert_eq!(all_hold, holds, "the conditions of {pattern} for {actual}");
        }
    }

    #[test]
    fn a_pattern_is_described_without_its_syntax() {
        let pattern = json!({"a": {"$any": true}, "b": {"c": [{"$ge": 2}, 0], "d": null}});
        assert_eq!(
            describe(&pattern),
            "one where a is present and b.c is [at least 2, 0] and b.d is absent"
        );
    }

    #[test]
    fn a_description_names_hidden_characters() {
        let pattern = json!({"\u{e000}": "é\u{200b}"});
        assert_eq!(describe(&pattern), r#"one where ["«U+E000»"] is "é«U+200B»""#);
    }

    #[test]
    fn a_mismatch_says_where() {
        let mismatch =
            matches(&json!({"a": [1, 2]}), Some(&json!({"a": [1, 3]})), "state").unwrap_err();
        assert_eq!(mismatch.lines(), ("state.a[1] = 2".to_owned(), "state.a[1] = 3".to_owned()));
    }
}
