//! Parses JSON text by the strict rules of chapter 3.
//!
//! `serde_json` handles the grammar, numbers and escapes. This module adds the checks that it
//! lacks: duplicate names, the depth of nesting, and the length of numbers.

use alloc::borrow::Cow;
use core::cmp::Ordering;
use core::fmt;

use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::constants::{MAX_DEPTH, MAX_INTEGER, MAX_NUMBER};
use super::reason::Reason;
use crate::prelude::*;

/// A JSON value. Strings without escapes are borrowed from the text.
#[derive(Debug, Clone, PartialEq)]
pub enum Json<'a> {
    /// `null`
    Null,
    /// `true` or `false`
    Bool(bool),
    /// A number written as digits alone.
    Natural(u64),
    /// A number written as a minus sign and digits.
    Negative(i64),
    /// Every other number, rounded to the nearest double.
    Double(f64),
    /// A string, unescaped.
    String(Cow<'a, str>),
    /// An array.
    Array(Vec<Json<'a>>),
    /// An object: names are unique and in the order of RFC 8785.
    Object(Members<'a>),
}

/// The members of an object, sorted by the UTF-16 code units of their names.
pub type Members<'a> = Vec<(Cow<'a, str>, Json<'a>)>;

impl<'a> Json<'a> {
    /// Returns the members if this is an object.
    pub fn as_object(&self) -> Option<&Members<'a>> {
        match self {
            Json::Object(members) => Some(members),
            _ => None,
        }
    }

    /// Returns the text if this is a string.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Json::String(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the number if this is an integer from 0 to 2^53 − 1 (MGP1-JSN-013).
    pub fn as_integer(&self) -> Option<u64> {
        match self {
            Json::Natural(n) if *n <= MAX_INTEGER => Some(*n),
            _ => None,
        }
    }
}

/// Compares two strings by their UTF-16 code units.
///
/// UTF-8 bytes give the same order except that supplementary characters (lead byte from F0) sort
/// before U+E000 to U+FFFF (lead bytes EE and EF).
pub fn utf16_order(a: &str, b: &str) -> Ordering {
    match a.bytes().zip(b.bytes()).find(|(x, y)| x != y) {
        None => a.len().cmp(&b.len()),
        Some((x, y)) if x >= 0xEE && y >= 0xEE && (x >= 0xF0) != (y >= 0xF0) => y.cmp(&x),
        Some((x, y)) => x.cmp(&y),
    }
}

/// Returns the member with this name.
pub fn member<'m, 'a>(members: &'m Members<'a>, name: &str) -> Option<&'m Json<'a>> {
    /// Up to this many members, a scan is used instead of a binary search.
    const FEW_MEMBERS: usize = 8;

    let found = if members.len() <= FEW_MEMBERS {
        members.iter().position(|(other, _)| other == name)?
    } else {
        members.binary_search_by(|(other, _)| utf16_order(other, name)).ok()?
    };
    Some(&members[found].1)
}

/// Like [`member`], but treats `null` as absent (MGP1-JSN-012).
pub fn optional<'m, 'a>(members: &'m Members<'a>, name: &str) -> Option<&'m Json<'a>> {
    member(members, name).filter(|value| **value != Json::Null)
}

/// Reads the text of a message: exactly one object.
///
/// # Errors
/// A `json.…` reason.
pub fn parse(bytes: &[u8]) -> Result<Members<'_>, Reason> {
    let text = core::str::from_utf8(bytes).map_err(|_| Reason::JsonEncoding)?;
    if bytes.first() != Some(&b'{') {
        return Err(Reason::JsonNotObject);
    }
    match parse_value(text, MAX_DEPTH)? {
        Json::Object(members) => Ok(members),
        _ => Err(Reason::JsonNotObject),
    }
}

/// Reads one value of any type with at most `max_depth` objects and arrays open at once.
///
/// # Errors
/// A `json.…` reason.
pub fn parse_value(text: &str, max_depth: u32) -> Result<Json<'_>, Reason> {
    let mut reader = serde_json::Deserializer::from_str(text);
    let seed = ValueSeed { depth_left: max_depth };
    let value = seed.deserialize(&mut reader);
    let value = value.and_then(|value| reader.end().map(|()| value));
    match value {
        Ok(_) if has_long_number(text.as_bytes()) => Err(Reason::JsonNumber),
        Ok(value) => Ok(value),
        Err(why) => Err(reason(&why.to_string())),
    }
}

/// Splits an array into the texts of its items, or an object into its alternating names and values.
/// Returns `None` if the text is not JSON, or does not begin with `open`.
///
/// The parts may violate the other rules of chapter 3. Check each with [`parse_value`].
pub fn parts(text: &str, open: char) -> Option<Vec<&str>> {
    let mut rest = text.trim_ascii_start().strip_prefix(open)?;
    serde_json::from_str::<IgnoredAny>(text).ok()?;

    let mut parts = Vec::new();
    loop {
        rest = rest.trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
        let mut values = serde_json::Deserializer::from_str(rest).into_iter::<IgnoredAny>();
        let Some(Ok(_)) = values.next() else {
            // This is the closing bracket.
            return Some(parts);
        };
        let (part, others) = rest.split_at(values.byte_offset());
        parts.push(part);
        rest = others;
    }
}

/// `serde_json` distinguishes errors only by their messages. The golden vectors detect a change.
fn reason(error: &str) -> Reason {
    let messages = [
        (Reason::JsonDepth.code(), Reason::JsonDepth),
        (Reason::JsonDuplicate.code(), Reason::JsonDuplicate),
        ("number out of range", Reason::JsonNumber),
        ("surrogate", Reason::JsonSurrogate),
        ("unexpected end of hex escape", Reason::JsonSurrogate),
    ];
    let found = messages.into_iter().find(|(message, _)| error.contains(message));
    found.map_or(Reason::JsonSyntax, |(_, reason)| reason)
}

/// Whether a byte can be part of a JSON number.
pub(super) fn in_number(byte: u8) -> bool {
    byte.is_ascii_digit() || matches!(byte, b'+' | b'-' | b'.' | b'e' | b'E')
}

/// Whether a number of a well-formed text has more than 64 characters (MGP1-JSN-007).
fn has_long_number(text: &[u8]) -> bool {
    let run_from = |at: usize| text[at..].iter().take_while(|byte| in_number(**byte)).count();
    let run_before =
        |at: usize| text[..at].iter().rev().take_while(|byte| in_number(**byte)).count();

    // A run of more than 64 characters covers a multiple of 64, so most texts are done here.
    let is_in_long_run =
        |at: usize| in_number(text[at]) && run_before(at) + run_from(at) > MAX_NUMBER;
    if !(0..text.len()).step_by(MAX_NUMBER).any(is_in_long_run) {
        return false;
    }

    // The run may be inside a string, where it does not count.
    let mut in_string = false;
    let mut at = 0;
    while let Some(&byte) = text.get(at) {
        at += match byte {
            b'"' => {
                in_string = !in_string;
                1
            }
            b'\\' => 2,
            _ if !in_string && in_number(byte) => match run_from(at) {
                length if length > MAX_NUMBER => return true,
                length => length,
            },
            _ => 1,
        };
    }
    false
}

/// Reads a value that may open `depth_left` more levels of arrays and objects.
#[derive(Clone, Copy)]
struct ValueSeed {
    depth_left: u32,
}

impl ValueSeed {
    /// The seed for the items of an array or object.
    fn inside<E: de::Error>(self) -> Result<Self, E> {
        match self.depth_left.checked_sub(1) {
            Some(depth_left) => Ok(Self { depth_left }),
            None => Err(E::custom(Reason::JsonDepth)),
        }
    }
}

impl<'de> DeserializeSeed<'de> for ValueSeed {
    type Value = Json<'de>;

    fn deserialize<D: Deserializer<'de>>(self, source: D) -> Result<Json<'de>, D::Error> {
        source.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ValueSeed {
    type Value = Json<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Json<'de>, E> {
        Ok(Json::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Json<'de>, E> {
        Ok(Json::Bool(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Json<'de>, E> {
        Ok(Json::Natural(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Json<'de>, E> {
        Ok(u64::try_from(value).map_or(Json::Negative(value), Json::Natural))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Json<'de>, E> {
        Ok(Json::Double(value))
    }

    fn visit_borrowed_str<E>(self, value: &'de str) -> Result<Json<'de>, E> {
        Ok(Json::String(Cow::Borrowed(value)))
    }

    fn visit_str<E>(self, value: &str) -> Result<Json<'de>, E> {
        Ok(Json::String(Cow::Owned(value.to_owned())))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut source: A) -> Result<Json<'de>, A::Error> {
        let inside = self.inside()?;
        let mut items = Vec::new();
        while let Some(item) = source.next_element_seed(inside)? {
            items.push(item);
        }
        Ok(Json::Array(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut source: A) -> Result<Json<'de>, A::Error> {
        let inside = self.inside()?;
        let mut members: Members<'de> = Vec::new();
        let mut ascending = true;
        while let Some(name) = source.next_key_seed(NameSeed)? {
            if let Some((last, _)) = members.last() {
                ascending &= utf16_order(last, &name).is_lt();
            } else {
                // Allocate once for a typical object, and not at all for an empty one.
                members.reserve(8);
            }
            members.push((name, source.next_value_seed(inside)?));
        }

        // A canonical sender's names ascend strictly, which already proves them unique.
        if !ascending {
            members.sort_unstable_by(|(a, _), (b, _)| utf16_order(a, b));
            if members.array_windows().any(|[(name, _), (next, _)]| name == next) {
                return Err(de::Error::custom(Reason::JsonDuplicate));
            }
        }
        Ok(Json::Object(members))
    }
}

/// Reads the name of an object's member, and borrows it if possible.
struct NameSeed;

impl<'de> DeserializeSeed<'de> for NameSeed {
    type Value = Cow<'de, str>;

    fn deserialize<D: Deserializer<'de>>(self, source: D) -> Result<Cow<'de, str>, D::Error> {
        source.deserialize_str(self)
    }
}

impl<'de> Visitor<'de> for NameSeed {
    type Value = Cow<'de, str>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_borrowed_str<E>(self, value: &'de str) -> Result<Cow<'de, str>, E> {
        Ok(Cow::Borrowed(value))
    }

    fn visit_str<E>(self, value: &str) -> Result<Cow<'de, str>, E> {
        Ok(Cow::Owned(value.to_owned()))
    }
}
