//! Finds entries whose text would become syntax in the rendered file.
//!
//! Anyone who can write a key could otherwise add directives to a proxy's configuration. Whether
//! a character is dangerous depends on the template: `tojson` makes anything safe, and so does not
//! printing the field at all. So the template is rendered a second time with a tag in front of
//! each suspicious character, and the tags that come out intact identify the offending entries.

use std::collections::BTreeSet;

use serde_json::Value;

/// Tags are delimited by control characters, which every escaping filter changes.
const TAG_START: char = '\u{1}';
const TAG_END: char = '\u{2}';

/// Services end up in proxy configurations, so their text must not end a directive either. Other
/// entries are settings in any format, and must only stay on their line.
fn is_syntax(c: char, is_service: bool) -> bool {
    let breaks_line = c.is_control() && c != '\t' || matches!(c, '\u{2028}' | '\u{2029}');
    breaks_line || is_service && matches!(c, ';' | '{' | '}' | '#' | '"')
}

pub(super) fn has_syntax(key: &str, value: &Value, is_service: bool) -> bool {
    let in_value = |key: &str, value| has_syntax(key, value, is_service);
    key.chars().any(|c| is_syntax(c, is_service))
        || match value {
            Value::String(text) => in_value(text, &Value::Null),
            Value::Array(items) => items.iter().any(|item| in_value("", item)),
            Value::Object(fields) => fields.iter().any(|(name, value)| in_value(name, value)),
            _ => false,
        }
}

/// Tags the suspicious characters of one entry with its number.
pub(super) struct Tagger {
    pub(super) number: usize,
    pub(super) is_service: bool,
}

impl Tagger {
    pub(super) fn text(&self, text: &str) -> String {
        let mut tagged = String::new();
        for c in text.chars() {
            if is_syntax(c, self.is_service) {
                tagged.push_str(&format!("{TAG_START}{}{TAG_END}", self.number));
            }
            tagged.push(c);
        }
        tagged
    }

    pub(super) fn value(&self, value: &Value) -> Value {
        match value {
            Value::String(text) => self.text(text).into(),
            Value::Array(items) => items.iter().map(|item| self.value(item)).collect(),
            Value::Object(fields) => {
                fields.iter().map(|(name, value)| (self.text(name), self.value(value))).collect()
            }
            other => other.clone(),
        }
    }
}

/// The numbers of the entries whose tagged characters reached the output unchanged.
pub(super) fn offenders(output: &str) -> BTreeSet<usize> {
    let number = |(start, _): (usize, &str)| {
        let after = &output[start + 1..];
        let rest = after.trim_start_matches(|c: char| c.is_ascii_digit());
        let tagged = rest.strip_prefix(TAG_END)?.chars().next()?;
        after[..after.len() - rest.len()].parse().ok().filter(|_| is_syntax(tagged, true))
    };
    output.match_indices(TAG_START).filter_map(number).collect()
}
