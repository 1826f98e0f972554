//! Writes a message in the different ways that chapter 3 treats as equal (MGP1-JSN-008).
//!
//! Each choice depends only on the string or number that is being written, so a datagram keeps its
//! spelling when shrinking removes other actions. Shrinking restores the plain spelling unless
//! the finding depends on the spelling.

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
    /// The part that this part's field of this name belongs to.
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

    /// Writes optional white space, if the peer uses it.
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
        let escaped_place = choice % string.len().max(1);
        let is_upper_case = choice.is_multiple_of(3);

        self.text.push('"');
        for (place, character) in string.char_indices() {
            let is_ordinary = matches!(character, ' '..='~') && !"\"\\".contains(character);
            if character == '/' {
                self.text.push_str("\\/");
            } else if is_ordinary && place != escaped_place {
                self.text.push(character);
            } else {
                for unit in character.encode_utf16(&mut [0; 2]) {
                    let _ = if is_upper_case {
                        write!(self.text, "\\u{unit:04X}")
                    } else {
                        write!(self.text, "\\u{unit:04x}")
                    };
                }
            }
        }
        self.text.push('"');
    }
}

/// Another text for the same IEEE 754 double. For example, 1.5 becomes `1.500E+0`, `1.50` or
/// `1.5e0`.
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
    const OFFSET_BASIS: u32 = 0x811c_9dc5;
    const PRIME: u32 = 0x0100_0193;

    let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(PRIME);
    (text.bytes().fold(OFFSET_BASIS, step) >> 8) as usize
}
