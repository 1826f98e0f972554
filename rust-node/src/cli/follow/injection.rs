//! Decides whether an entry's text would become syntax in the rendered file.
//!
//! Anyone who can write a key could otherwise add directives to a proxy's configuration. Whether
//! a character is dangerous depends on the template: `tojson` makes anything safe, and so does not
//! printing the field at all. So the template is rendered a second time with each suspicious
//! character masked, and the two results are compared.

use serde_json::Value;

/// Stands for one suspicious character. It is a control character, so every escaping filter changes
/// it, and it keeps the length of the text, so slicing treats it like the original.
const MASK: char = '\u{1}';

/// Which text of an entry must not reach the file.
#[derive(Debug, Clone, Copy)]
pub(super) enum Guard {
    /// The file lists services, so neither key nor value may end a line or a directive.
    Service,
    /// The value is meant to be file content, such as a certificate. The key must stay on its line.
    Setting,
}

impl Guard {
    pub(super) fn mask_key(self, key: &str) -> String {
        match self {
            Self::Service => mask(key, is_syntax),
            Self::Setting => mask(key, breaks_line),
        }
    }

    pub(super) fn mask_value(self, value: &Value) -> Value {
        match (self, value) {
            (Self::Service, Value::String(text)) => mask(text, is_syntax).into(),
            (Self::Service, Value::Array(items)) => {
                items.iter().map(|item| self.mask_value(item)).collect()
            }
            (Self::Service, Value::Object(fields)) => {
                let field = |(name, value)| (self.mask_key(name), self.mask_value(value));
                fields.iter().map(|(name, value)| field((name.as_str(), value))).collect()
            }
            _ => value.clone(),
        }
    }
}

fn mask(text: &str, is_suspicious: fn(char) -> bool) -> String {
    text.chars().map(|c| if is_suspicious(c) { MASK } else { c }).collect()
}

fn breaks_line(c: char) -> bool {
    (c.is_control() && c != '\t') || matches!(c, '\u{2028}' | '\u{2029}')
}

fn is_syntax(c: char) -> bool {
    breaks_line(c) || matches!(c, ';' | '{' | '}' | '#' | '"')
}

/// Whether a key or value has any character that a guard would mask.
pub(super) fn has_syntax(key: &str, value: &Value) -> bool {
    key.chars().any(is_syntax)
        || match value {
            Value::String(text) => text.chars().any(is_syntax),
            Value::Array(items) => items.iter().any(|item| has_syntax("", item)),
            Value::Object(fields) => fields.iter().any(|(name, value)| has_syntax(name, value)),
            _ => false,
        }
}

/// Compares the output for the real entries with the output for the masked entries.
///
/// If no mask comes out, the template escapes the text or does not print it. If masks come out but
/// the real output has no extra syntax, the template removes those characters itself.
pub(super) fn leaks(real: &str, masked: &str) -> bool {
    let in_real = real.chars().filter(|c| is_syntax(*c)).count();
    let in_masked = masked.chars().filter(|c| is_syntax(*c) && *c != MASK).count();
    masked.contains(MASK) && in_real > in_masked
}
