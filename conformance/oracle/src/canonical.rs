//! RFC 8785 and JSON equality.

use std::cmp::Ordering;

use serde_json::{Number, Value};

/// One way to write JSON without white space: how it orders names, how it writes numbers, and which
/// characters it escapes beyond those that JSON demands.
#[derive(Clone, Copy)]
pub struct Form {
    order: fn(&str, &str) -> Ordering,
    number: fn(&Number) -> String,
    is_escaped: fn(char) -> bool,
}

/// The canonical form.
pub(super) const RFC_8785: Form =
    Form { order: utf16_order, number: ecmascript_number, is_escaped: |_| false };

/// Names in reverse order. A node that hashes such a text as it arrived gets a wrong digest.
pub const REVERSED: Form = Form { order: |a, b| utf16_order(b, a), ..RFC_8785 };

/// The forms that nodes commonly mistake for the canonical one.
pub(super) const MISTAKES: [Form; 8] = [
    REVERSED,
    // By code points, and as a locale orders names.
    Form { order: Ord::cmp, ..RFC_8785 },
    Form { order: |a, b| a.to_lowercase().cmp(&b.to_lowercase()), ..RFC_8785 },
    // `1e21`, `-0`, and `50.0`.
    Form { number: |number| ecmascript_number(number).replace("e+", "e"), ..RFC_8785 },
    Form { number: |number| number.to_string().replace("-0.0", "-0"), ..RFC_8785 },
    Form { number: Number::to_string, ..RFC_8785 },
    // ASCII only, and safe in HTML.
    Form { is_escaped: |character| !character.is_ascii(), ..RFC_8785 },
    Form { is_escaped: |character| "<>&\u{2028}\u{2029}".contains(character), ..RFC_8785 },
];

/// RFC 8785 text of a value: members sorted by UTF-16 code units, no white space, numbers as
/// ECMAScript prints them.
pub fn canonical(value: &Value) -> String {
    RFC_8785.text(value)
}

/// JSON equality of chapter 3: numbers as doubles (so −0 equals 0), objects without order.
pub fn json_equal(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Number(a), Value::Number(b)) => a.as_f64() == b.as_f64(),
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| json_equal(a, b))
        }
        (Value::Object(a), Value::Object(b)) => {
            a.len() == b.len()
                && a.iter().all(|(name, a)| b.get(name).is_some_and(|b| json_equal(a, b)))
        }
        (a, b) => a == b,
    }
}

/// The order in which RFC 8785 sorts member names, which is not that of UTF-8 above U+FFFF.
pub fn utf16_order(a: &str, b: &str) -> Ordering {
    a.encode_utf16().cmp(b.encode_utf16())
}

/// Every JSON number that the oracle reads is a finite double, so the fallback 0 is never used.
fn ecmascript_number(number: &Number) -> String {
    ryu_js::Buffer::new().format(number.as_f64().unwrap_or(0.0)).to_owned()
}

impl Form {
    /// The text of a value.
    pub fn text(&self, value: &Value) -> String {
        let mut text = String::with_capacity(128);
        self.write(value, &mut text);
        text
    }

    /// The text of a name with its value.
    pub fn member(&self, name: &str, value: &Value) -> String {
        let mut text = String::with_capacity(128);
        self.write_member(name, value, &mut text);
        text
    }

    fn write(&self, value: &Value, text: &mut String) {
        match value {
            Value::Null | Value::Bool(_) => *text += &value.to_string(),
            Value::Number(number) => *text += &(self.number)(number),
            Value::String(string) => self.write_string(string, text),
            Value::Array(elements) => {
                text.push('[');
                for (place, element) in elements.iter().enumerate() {
                    if place > 0 {
                        text.push(',');
                    }
                    self.write(element, text);
                }
                text.push(']');
            }
            Value::Object(members) => {
                let mut members: Vec<(&String, &Value)> = members.iter().collect();
                members.sort_by(|(a, _), (b, _)| (self.order)(a, b));

                text.push('{');
                for (place, (name, value)) in members.into_iter().enumerate() {
                    if place > 0 {
                        text.push(',');
                    }
                    self.write_member(name, value, text);
                }
                text.push('}');
            }
        }
    }

    fn write_member(&self, name: &str, value: &Value, text: &mut String) {
        self.write_string(name, text);
        text.push(':');
        self.write(value, text);
    }

    fn write_string(&self, string: &str, text: &mut String) {
        // `serde_json` escapes what JSON demands, in the form of RFC 8785.
        for character in serde_json::to_string(string).unwrap_or_default().chars() {
            if (self.is_escaped)(character) {
                text.extend(character.encode_utf16(&mut [0; 2]).iter().map(escape));
            } else {
                text.push(character);
            }
        }
    }
}

fn escape(unit: &u16) -> String {
    format!("\\u{unit:04x}")
}
