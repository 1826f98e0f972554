//! Spoils a valid message in a random way, so that a receiver must reject it.

use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

use crate::oracle::reasons::requirement_of;
use crate::oracle::{self, Decoded, Key, Keyring, Plain, frame};
use crate::spec::message::{wall_ms, with, without};

/// Values that some JSON parsers accept, and that chapter 3 forbids.
#[rustfmt::skip]
const VALUES: &[&[u8]] = &[
    b"NaN", b"-Infinity", b"01", b"-01", b"+1", b".5", b"1.", b"1e", b"1.e1", b"-", b"0x1", b"1_0", b"1e999",
    b"-1e999", b"True", b"nul", b"'a'", b"[1,]", b"[,1]", b"[1 2]", b"{a:1}", b"/**/1", b"\x0b1", b"\x0c1",
    b"\xc2\xa01", br#"{"a":1,}"#, br#"{"a":1,"a":1}"#, br#"{"a":null,"b":1,"\u0061":1}"#,
];

/// Contents of a string that some JSON parsers accept, and that chapter 3 forbids.
#[rustfmt::skip]
const STRINGS: &[&[u8]] = &[
    br"\ud800", br"\udbff\u0041", br"\udfff", br"\udc00\ud800", br"\ud800\ud800", br"\x41", br"\'", br"\u12",
    br"\u+041", br"\U0041", b"\t", b"\n", b"\0", b"\x1f", b"\x80", b"\xc0\xaf", b"\xc3", b"\xe0\x9f\xbf",
    b"\xed\xa0\x80", b"\xf0\x8f\xbf\xbf", b"\xf4\x90\x80\x80", b"\xf8\x88\x80\x80\x80",
];

/// The fields that every message must have.
const ENVELOPE: [&str; 6] =
    ["protocolVersion", "type", "senderId", "address", "updated", "timestamp"];

/// Returns the datagram, and the requirement under which the oracle rejects it.
pub(super) fn spoil(
    random: &mut ChaCha8Rng,
    message: &Value,
    key: Option<Key>,
) -> Option<(Vec<u8>, &'static str)> {
    let (datagram, reason) = match key {
        None => spoil_frame(random, message)?,
        Some(key) if random.random_bool(0.5) => spoil_seal(random, message, key)?,
        Some(key) => {
            let (frame, reason) = spoil_frame(random, message)?;
            (key.seal(&frame, wall_ms()), reason)
        }
    };
    Some((datagram, requirement_of(reason)?))
}

/// Omits the seal, truncates the sealed datagram, or flips a bit near its start or its end.
fn spoil_seal(
    random: &mut ChaCha8Rng,
    message: &Value,
    key: Key,
) -> Option<(Vec<u8>, &'static str)> {
    let text = message.to_string().into_bytes();
    let frame = if random.random_bool(0.5) { frame::deflate(&text, 6) } else { text };
    let mut datagram = key.seal(&frame, wall_ms());

    let offset = random.random_range(0..40);
    match random.random_range(0..4) {
        0 => datagram = frame,
        1 => datagram.truncate(offset + 1),
        2 => datagram[offset] ^= 1,
        _ => *datagram.iter_mut().nth_back(offset)? ^= 1,
    }

    // The window is unlimited, so the seal's time is never the reason.
    let keyring = Keyring { keys: vec![key], plain: Plain::Refuse, window: u64::MAX };
    let reason = keyring.open(&datagram, 0).err()?;
    Some((datagram, reason))
}

/// Truncates the frame, appends a byte, removes or replaces an envelope field, or breaks the JSON.
/// Returns the datagram with the reason to reject it, or `None` if it is still valid.
fn spoil_frame(random: &mut ChaCha8Rng, message: &Value) -> Option<(Vec<u8>, &'static str)> {
    let bytes = |message: Value| message.to_string().into_bytes();
    let text = bytes(message.clone());
    let level = random.random_range(0..10);
    let stream = frame::deflate(&text, level);

    let datagram = match random.random_range(0..12) {
        0 => text[..text.len() - random.random_range(1..100)].to_vec(),
        1 => stream[..stream.len() - random.random_range(1..9)].to_vec(),
        2 => {
            let frame = *[&text, &stream].choose(random)?;
            let extra_byte = *b"\0x},".choose(random)?;
            [frame.as_slice(), &[extra_byte]].concat()
        }
        3 => bytes(without(message.clone(), ENVELOPE.choose(random)?)),
        4 => {
            let value =
                [json!(-1), json!(""), json!([]), json!(true), Value::Null].choose(random)?.clone();
            bytes(with(message.clone(), ENVELOPE.choose(random)?, value))
        }
        5..9 => with_invalid_json(random, message)?,
        _ => frame::deflate(&with_invalid_json(random, message)?, level),
    };

    let Decoded::Rejected { reason } = oracle::decode(&datagram) else { return None };
    Some((datagram, reason))
}

/// Returns the message's text with one value that chapter 3 forbids.
fn with_invalid_json(random: &mut ChaCha8Rng, message: &Value) -> Option<Vec<u8>> {
    let string = [b"\"", *STRINGS.choose(random)?, b"\""].concat();
    let value = match random.random_range(0..12) {
        // Inside a message, these arrays exceed the limit of 32 levels.
        0 => ["[", "]"].map(|bracket| bracket.repeat(32)).concat().into_bytes(),
        1..4 => string,
        // The invalid string as the name of a field.
        4..6 => [b"{", &string[..], b":1}"].concat(),
        _ => VALUES.choose(random)?.to_vec(),
    };

    let place = ["unknown", "data/unknown", "data/localData/invalid/value"].choose(random)?;
    let text = with(message.clone(), place, json!("PLACE")).to_string();
    let (before, after) = text.split_once("\"PLACE\"")?;
    Some([before.as_bytes(), &value, after.as_bytes()].concat())
}
