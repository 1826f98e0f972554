//! Values in each language's own types, and the JSON that `docs/values.md` says readers get.
//!
//! Below 10^21, JSON prints a double as an integer, with the fewest significant digits that
//! identify the double. A library accepts an integer if those are the integer's own digits, so it
//! accepts 1152921504606847000, but refuses 2^60, which is 1152921504606846976. From 10^21 on, JSON
//! prints an exponent, and a library accepts an integer only if a double holds it exactly.
//!
//! Every library refuses half a surrogate pair, and a map with both `7` and `"7"` as keys. Null as
//! a map key is `"null"` in Python, and is refused elsewhere.

use std::collections::BTreeSet;
use std::mem::discriminant;
use std::sync::atomic::AtomicI64;

use base64::prelude::{BASE64_STANDARD, Engine};
use conformance_runner::cases::values::names;
use conformance_runner::oracle::canonical;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Map, Value, json};

use super::application::Language::{self, Java, Python, Rust};

/// Describes a value for an application to build. Numbers are strings, so that they arrive intact.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(tag = "type", content = "of")]
pub enum Native {
    Null,
    Bool(bool),
    Text(String),
    Char(char),
    /// A string with half a surrogate pair.
    Surrogate(u16),
    /// `i64`, `u64` or `i128`; `Long` or `BigInteger`; `int`.
    Integer(String),
    /// `AtomicI64`; `LongAdder`; a subclass of `int`.
    Counter(String),
    Decimal(String),
    Float(String),
    Double(String),
    /// In hexadecimal.
    Bytes(String),
    /// The constant `RED`.
    Enum,
    Instant,
    Optional(Box<Native>),
    /// A struct, record or dataclass with one field, named `field`.
    Record(Box<Native>),
    /// A set with one string.
    Set(String),
    List(Vec<Native>),
    Tuple(Vec<Native>),
    Map(Vec<(Native, Native)>),
}

impl Native {
    /// Returns what readers get if this language writes the value, or `None` if it must refuse.
    pub fn expected(&self, writer: Language) -> Option<Value> {
        match (self, writer) {
            (Self::Null, _) => Some(Value::Null),
            (Self::Bool(flag), _) => Some(json!(flag)),
            (Self::Text(text), _) => Some(json!(text)),
            (Self::Char(character), _) => Some(json!(character)),
            (Self::Enum, _) => Some(json!("RED")),
            (Self::Instant, Java) => Some(json!("1970-01-01T00:00:00Z")),
            (Self::Surrogate(_) | Self::Instant, _) => None,

            (Self::Integer(digits), Rust) if !fits_64_bits(digits) => None,
            (Self::Integer(digits) | Self::Counter(digits), _) => exact_integer(digits),
            (Self::Decimal(_), Python) => None,
            (Self::Decimal(text), _) => exact_decimal(text),
            (Self::Float(text) | Self::Double(text), _) if !double(text).is_finite() => {
                (writer == Rust).then_some(Value::Null)
            }
            (Self::Double(text), Python) if reads_as_other_integer(double(text)) => None,
            (Self::Float(text), Rust) => Some(json!(f64::from(text.parse::<f32>().unwrap()))),
            (Self::Float(text) | Self::Double(text), _) => Some(json!(double(text))),

            (Self::Bytes(_) | Self::Record(_) | Self::Set(_), Python) => None,
            (Self::Bytes(digits), Rust) => Some(json!(hex::decode(digits).unwrap())),
            (Self::Bytes(digits), Java) => {
                Some(json!(BASE64_STANDARD.encode(hex::decode(digits).unwrap())))
            }
            (Self::Optional(inner), _) => inner.expected(writer),
            (Self::Record(inner), _) => Some(json!({"field": inner.expected(writer)?})),
            (Self::Set(item), _) => Some(json!([item])),
            (Self::List(items) | Self::Tuple(items), _) => {
                items.iter().map(|item| item.expected(writer)).collect()
            }
            (Self::Map(pairs), _) => {
                let mut fields = Map::new();
                for (key, item) in pairs {
                    fields.insert(key.expected_as_key(writer)?, item.expected(writer)?);
                }
                // Keys such as 7 and "7" collide, which would lose a value.
                (fields.len() == pairs.len()).then(|| fields.into())
            }
        }
    }

    /// Returns the field name for a map key, or `None` if this language must refuse the key.
    fn expected_as_key(&self, writer: Language) -> Option<String> {
        match self.expected(writer)? {
            Value::Null if writer != Python => None,
            Value::String(text) => Some(text),
            other => Some(canonical(&other)),
        }
    }

    /// Whether a language's standard library has the types for this value.
    pub fn exists_in(&self, language: Language) -> bool {
        match (self, language) {
            (Self::Surrogate(_) | Self::Decimal(_) | Self::Instant, Rust) => false,
            (Self::Char(_) | Self::Float(_) | Self::Optional(_), Python) => false,
            (Self::Optional(inner) | Self::Record(inner), _) => inner.exists_in(language),
            (Self::List(items) | Self::Tuple(items), _) => {
                items.iter().all(|item| item.exists_in(language))
            }
            (Self::Map(pairs), _) => pairs.iter().all(|(key, item)| {
                // The keys of a Rust map all have one type.
                let has_one_type = discriminant(key) == discriminant(&pairs[0].0);
                (has_one_type || language != Rust)
                    && key.exists_in(language)
                    && item.exists_in(language)
            }),
            _ => true,
        }
    }
}

fn double(text: &str) -> f64 {
    text.parse().unwrap()
}

/// Whether a double's JSON text is an integer other than the double's exact value. Python would
/// read it back as an unequal `int`.
pub fn reads_as_other_integer(number: f64) -> bool {
    canonical(&json!(number)).parse::<i128>().is_ok_and(|integer| integer != number as i128)
}

fn fits_64_bits(digits: &str) -> bool {
    digits.parse::<i64>().is_ok() || digits.parse::<u64>().is_ok()
}

/// Returns an integer as a JSON number, unless readers would get other digits.
fn exact_integer(digits: &str) -> Option<Value> {
    let number = double(digits);
    // From here on, the JSON text has an exponent, so the double's exact value counts.
    if number.abs() >= 1e21 {
        return (format!("{number:.0}") == digits).then(|| json!(number));
    }
    exact_decimal(digits)
}

/// Returns a decimal as a JSON number, unless its JSON text would have other digits.
fn exact_decimal(text: &str) -> Option<Value> {
    let number = json!(double(text));
    (significant_digits(&canonical(&number)) == significant_digits(text)).then_some(number)
}

fn significant_digits(number: &str) -> String {
    let mantissa = number.chars().take_while(|character| *character != 'e');
    String::from_iter(mantissa.filter(char::is_ascii_digit)).trim_matches('0').to_owned()
}

/// Generates leaves, and collections of them that are nested up to two levels deep.
pub fn natives() -> impl Strategy<Value = Native> {
    let nested = leaves().prop_recursive(2, 6, 3, |inner| {
        let mut keys = Vec::from(["7", "true", ""].map(|text| Native::Text(text.to_owned())));
        keys.extend([Native::Integer("7".to_owned()), Native::Bool(true), Native::Enum]);
        keys.extend([Native::Null, Native::Surrogate(0xd800)]);
        let pairs = (subsequence(keys, 0..=3), vec(inner.clone(), 3));

        prop_oneof![
            3 => pairs.prop_map(|(keys, items)| Native::Map(keys.into_iter().zip(items).collect())),
            1 => vec(inner.clone(), 0..3).prop_map(Native::List),
            1 => vec(inner.clone(), 0..3).prop_map(Native::Tuple),
            1 => inner.clone().prop_map(|field| Native::Record(field.into())),
            1 => inner.prop_map(|value| Native::Optional(value.into())),
        ]
    });
    prop_oneof![leaves(), nested]
}

fn leaves() -> impl Strategy<Value = Native> + Clone {
    let decimals = |digits: std::ops::Range<i64>, exponents: std::ops::Range<i32>| {
        (digits, exponents).prop_map(|(digits, exponent)| format!("{digits}e{exponent}"))
    };
    let special = || select(&["-0.0", "NaN", "Infinity", "-Infinity"][..]).prop_map(str::to_owned);
    let doubles = prop_oneof![
        4 => decimals(-99..100, -3..45),
        4 => decimals(0..i64::MAX, -20..3),
        2 => any::<f64>().prop_map(|number| format!("{number:e}")),
        1 => special(),
    ];
    let prices = prop_oneof![decimals(-9_999..9_999, -6..6), decimals(0..1 << 57, -20..4)];

    prop_oneof![
        2 => select(vec![Native::Null, Native::Bool(true), Native::Enum, Native::Instant]),
        2 => names().prop_map(Native::Text),
        1 => select(&['a', '\0', '"', 'é', '\u{ffff}'][..]).prop_map(Native::Char),
        1 => (0xd800..=0xdfff_u16).prop_map(Native::Surrogate),
        6 => integers().prop_map(|integer| Native::Integer(integer.to_string())),
        2 => integers().prop_map(|integer| Native::Counter((integer as i64).to_string())),
        3 => prices.prop_map(Native::Decimal),
        2 => prop_oneof![5 => decimals(-9_999..9_999, -9..1), 1 => special()].prop_map(Native::Float),
        5 => doubles.prop_map(Native::Double),
        1 => vec(any::<u8>(), 0..70).prop_map(|bytes| Native::Bytes(hex::encode(bytes))),
        1 => names().prop_map(Native::Set),
    ]
    .boxed()
}

/// Favors the integers at which a type overflows, or a double runs out of digits.
fn integers() -> impl Strategy<Value = i128> {
    let bits = prop_oneof![select(&[7, 8, 15, 31, 53, 63][..]), 0..100];
    let sizes = prop_oneof![
        2 => 0..300_i128,
        4 => (bits, -1..=1_i128).prop_map(|(bits, offset)| (1_i128 << bits) + offset),
        2 => (1..1_000_i128, 0..25_u32).prop_map(|(digits, zeros)| digits * 10_i128.pow(zeros)),
        1 => (54..80).prop_map(|bits| 1_i128 << bits),
        1 => any::<i64>().prop_map(i128::from),
    ];
    (sizes, select(&[1, -1][..])).prop_map(|(size, sign)| size * sign)
}

/// Serializes a value through the Rust type that an application would have.
pub struct AsRust<'a>(pub &'a Native);

impl Serialize for AsRust<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Holder<'a> {
            field: AsRust<'a>,
        }

        match self.0 {
            Native::Null => to.serialize_none(),
            Native::Bool(flag) => flag.serialize(to),
            Native::Text(text) => text.serialize(to),
            Native::Char(character) => character.serialize(to),
            Native::Integer(text) => match (text.parse(), text.parse()) {
                (Ok(small), _) => to.serialize_i64(small),
                (_, Ok(large)) => to.serialize_u64(large),
                _ => to.serialize_i128(text.parse().unwrap()),
            },
            Native::Counter(text) => AtomicI64::new(text.parse().unwrap()).serialize(to),
            Native::Float(text) => to.serialize_f32(text.parse().unwrap()),
            Native::Double(text) => to.serialize_f64(text.parse().unwrap()),
            Native::Bytes(digits) => hex::decode(digits).unwrap().serialize(to),
            Native::Enum => to.serialize_unit_variant("Color", 0, "RED"),
            Native::Optional(inner) => Some(AsRust(inner)).serialize(to),
            Native::Record(inner) => Holder { field: AsRust(inner) }.serialize(to),
            Native::Set(item) => BTreeSet::from([item]).serialize(to),
            Native::List(items) | Native::Tuple(items) => to.collect_seq(items.iter().map(AsRust)),
            Native::Map(pairs) => {
                to.collect_map(pairs.iter().map(|(key, item)| (AsRust(key), AsRust(item))))
            }
            Native::Surrogate(_) | Native::Decimal(_) | Native::Instant => {
                unreachable!("Rust has no such type")
            }
        }
    }
}
