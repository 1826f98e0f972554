//! Decides whether an entry's text would become syntax in the rendered file.
//!
//! Anyone who can write a key could otherwise add directives to a proxy's configuration. Whether
//! a character is dangerous depends on where it lands: `tojson` makes anything safe, and `;` means
//! nothing in a file that has one record per line. So the template is rendered a second time with
//! each suspicious character masked, and the position of each mask decides.

use serde_json::Value;

// Each mask stands for one suspicious character. Masks are control characters, so every escaping
// filter changes them, and they keep the length of the text, so slicing treats them like the
// original.
const LINE_BREAK: char = '\u{1}';
const DELIMITER: char = '\u{2}';
const HASH: char = '\u{3}';
const QUOTE: char = '\u{4}';

/// The characters that end a directive, or open or close a block.
const DELIMITERS: [char; 3] = [';', '{', '}'];

/// The directives with which nginx and HAProxy name a backend.
const BACKEND_DIRECTIVES: [&str; 2] = ["server", "proxy_pass"];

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
            (Self::Service, Value::Object(fields)) => fields
                .iter()
                .map(|(name, value)| (self.mask_key(name), self.mask_value(value)))
                .collect(),
            _ => value.clone(),
        }
    }
}

fn mask(text: &str, is_suspicious: fn(char) -> bool) -> String {
    let mask = |c| match c {
        _ if !is_suspicious(c) => c,
        _ if DELIMITERS.contains(&c) => DELIMITER,
        '#' => HASH,
        '"' => QUOTE,
        _ => LINE_BREAK,
    };
    text.chars().map(mask).collect()
}

fn breaks_line(c: char) -> bool {
    (c.is_control() && c != '\t') || matches!(c, '\u{2028}' | '\u{2029}')
}

fn is_syntax(c: char) -> bool {
    breaks_line(c) || DELIMITERS.contains(&c) || matches!(c, '#' | '"')
}

/// Whether a key or value has any character that a guard would mask.
pub(super) fn has_syntax(key: &str, value: &Value) -> bool {
    if key.chars().any(is_syntax) {
        return true;
    }
    match value {
        Value::String(text) => text.chars().any(is_syntax),
        Value::Array(items) => items.iter().any(|item| has_syntax("", item)),
        Value::Object(fields) => fields.iter().any(|(name, value)| has_syntax(name, value)),
        _ => false,
    }
}

/// Whether a rendered file names `host` as a proxy's backend.
pub(super) fn has_backend(file: &str, host: &str) -> bool {
    file.lines().flat_map(|line| line.split(DELIMITERS)).any(|directive| {
        let mut words = directive.split_ascii_whitespace();
        words.next().is_some_and(|name| BACKEND_DIRECTIVES.contains(&name))
            && words.any(|argument| argument.contains(host))
    })
}

/// Compares the output for the real entries with the output for the masked entries.
///
/// If no mask comes out, the template escapes the text or does not print it. If masks come out but
/// the real output has no extra syntax, the template removes those characters itself.
pub(super) fn leaks(real: &str, masked: &str) -> bool {
    let is_mask = |c: &char| (LINE_BREAK..=QUOTE).contains(c);
    let in_real = real.chars().filter(|c| is_syntax(*c)).count();
    let in_masked = masked.chars().filter(|c| is_syntax(*c) && !is_mask(c)).count();
    in_real > in_masked && has_harmful_mask(masked)
}

/// Whether any masked character would act as syntax where it stands.
fn has_harmful_mask(masked: &str) -> bool {
    let has_delimiters = masked.contains(DELIMITERS);
    let has_quotes = masked.contains('"');
    // JSON and YAML open a string after punctuation, but for nginx such a quote is part of a word.
    let before_quote = if masked.contains(';') { "" } else { "{[,:" };

    let mut place = Place::Bare;
    let mut previous = '\n';
    for (at, c) in masked.char_indices() {
        let rest_of_line = || masked[at..].lines().next().unwrap_or_default();
        let is_harmful = match (c, place) {
            (LINE_BREAK, _) | (QUOTE, Place::Quoted) => true,
            (_, Place::Quoted | Place::Comment) => false,
            (DELIMITER, _) => has_delimiters,
            // The comment would swallow the end of the directive.
            (HASH, _) => rest_of_line().contains(DELIMITERS),
            (QUOTE, _) => has_delimiters || has_quotes,
            _ => false,
        };
        if is_harmful {
            return true;
        }

        place = place.after(c, previous, before_quote);
        previous = c;
    }
    false
}

/// A position in a configuration file, as far as common formats agree on it.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Place {
    Bare,
    Quoted,
    Comment,
    /// Formats disagree about something earlier in the file, so no quote or comment can be trusted.
    Unknown,
}

impl Place {
    /// A quote opens a string at the start of a word, or after a character of `before_quote`.
    fn after(self, c: char, previous: char, before_quote: &str) -> Self {
        let starts_word = previous.is_ascii_whitespace();
        match (self, c) {
            (Self::Bare, '"') if starts_word || before_quote.contains(previous) => Self::Quoted,
            (Self::Bare, '#') if starts_word => Self::Comment,
            (Self::Bare, '"' | '\'' | '\\') | (Self::Quoted, '\\' | '\n') => Self::Unknown,
            (Self::Quoted, '"') | (Self::Comment, '\n') => Self::Bare,
            _ => self,
        }
    }
}
