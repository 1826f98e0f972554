//! Writes a message in the different ways that chapter 3 treats as equal (MGP1-JSN-008).
//!
//! Each choice depends only on the string or number that is being written, so a datagram keeps its
//! spelling when shrinking removes other actions.

use std::fmt::Write as _;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Number, Value};

/// One way in which a peer's JSON differs from compact JSON with sorted fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Spelling {
    ReversedFields,
    ShuffledFields,
    Escapes,
    WhiteSpace,
    /// Applies only inside values and metadata, because integer fields have one form.
    NumberForms,
}

impl Spelling {
    pub const ALL: [Self; 5] = [
        Self::ReversedFields,
        Self::ShuffledFields,
        Self::Escapes,
        Self::WhiteSpace,
        Self::NumberForms,
    ];

    pub fn describe(self) -> &'static str {
        match self {
            Self::ReversedFields => "reversed fields",
            Self::ShuffledFields => "shuffled fields",
            Self::Escapes => "needless escapes",
            Self::WhiteSpace => "white space",
            Self::NumberForms => "other number forms",
        }
    }
}

/// The part of a message that is being written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Envelope,
    Data,
    Entries,
    Entry,
    /// A value or metadata.
    UserData,
    Other,
}

impl Part {
    fn field(self, name: &str) -> Self {
        match (self, name) {
            (Self::Envelope, "data") => Self::Data,
            (Self::Data, "localData") => Self::Entries,
            (Self::Entries, _) => Self::Entry,
            (Self::Data, "metadata") | (Self::Entry, "value") | (Self::UserData, _) => {
                Self::UserData
            }
            _ => Self::Other,
        }
    }
}

/// The text of a message.
pub(super) fn spell(message: &Value, spellings: &[Spelling]) -> String {
    if spellings.is_empty() {
        return message.to_string();
    }

    let mut writer = Writer { spellings, text: String::new() };
    writer.value(message, Part::Envelope);
    writer.space("\r\n");
    writer.text
}

struct Writer<'a> {
    spellings: &'a [Spelling],
    text: String,
}

impl Writer<'_> {
    fn uses(&self, spelling: Spelling) -> bool {
        self.spellings.contains(&spelling)
    }

    fn space(&mut self, space: &str) {
        if self.uses(Spelling::WhiteSpace) {
            self.text.push_str(space);
        }
    }

    fn value(&mut self, value: &Value, part: Part) {
        match value {
            Value::Object(fields) => self.object(fields, part),
            Value::Array(items) => {
                self.text.push('[');
                self.space(" ");
                for (place, item) in items.iter().enumerate() {
                    if place > 0 {
                        self.text.push(',');
                    }
                    self.value(item, part);
                    self.space("\n");
                }
                self.text.push(']');
            }
            Value::String(string) if self.uses(Spelling::Escapes) => self.escaped(string),
            Value::Number(number) if part == Part::UserData && self.uses(Spelling::NumberForms) => {
                self.text.push_str(&other_form(number));
            }
            _ => self.text.push_str(&value.to_string()),
        }
    }

    fn object(&mut self, fields: &Map<String, Value>, part: Part) {
        let mut fields = Vec::from_iter(fields);
        if self.uses(Spelling::ShuffledFields) {
            fields.sort_by_cached_key(|(name, _)| hash(name));
        }
        if self.uses(Spelling::ReversedFields) {
            fields.reverse();
        }

        self.text.push('{');
        self.space("\n");
        for (place, (name, value)) in fields.into_iter().enumerate() {
            if place > 0 {
                self.text.push(',');
            }
            self.value(&Value::from(name.as_str()), Part::Other);
            self.space(" ");
            self.text.push(':');
            self.space("\t");
            self.value(value, part.field(name));
        }
        self.text.push('}');
    }

    /// Escapes one ordinary character and all special ones, so that long strings stay small.
    fn escaped(&mut self, string: &str) {
        let choice = hash(string);
        let chosen = choice % string.len().max(1);

        self.text.push('"');
        for (place, character) in string.char_indices() {
            let is_ordinary = matches!(character, ' '..='~') && !"\"\\".contains(character);
            if character == '/' {
                self.text.push_str("\\/");
            } else if is_ordinary && place != chosen {
                self.text.push(character);
            } else {
                for unit in character.encode_utf16(&mut [0; 2]) {
                    let _ = match choice % 3 {
                        0 => write!(self.text, "\\u{unit:04X}"),
                        _ => write!(self.text, "\\u{unit:04x}"),
                    };
                }
            }
        }
        self.text.push('"');
    }
}

/// Another text for the same IEEE 754 double.
fn other_form(number: &Number) -> String {
    let Some(double) = number.as_f64() else { return number.to_string() };
    let scientific = format!("{double:e}");
    let Some((digits, exponent)) = scientific.split_once('e') else { return scientific };
    let point = if digits.contains('.') { "" } else { "." };
    let sign = if exponent.starts_with('-') { "" } else { "+" };

    match hash(&scientific) % 3 {
        0 => format!("{digits}{point}00E{sign}{exponent}"),
        1 if (1e-9..1e22).contains(&double.abs()) && double.fract() != 0.0 => format!("{double}0"),
        1 if double.abs() < 1e22 && double.fract() == 0.0 => format!("{double}.0"),
        _ => scientific,
    }
}

/// FNV-1a. The standard library's hash can change, and a saved sequence must replay the same bytes.
fn hash(text: &str) -> usize {
    let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    (text.bytes().fold(0x811c_9dc5, step) >> 8) as usize
}
