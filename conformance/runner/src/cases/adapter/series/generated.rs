//! Cases with random messages and entries, which a node must handle as the oracle does.
//! A failure shows the smallest input that still fails. The same `--seed` draws the same inputs.

use std::cell::RefCell;
use std::collections::BTreeMap;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::{Config, TestCaseError, TestError, TestRunner};
use serde_json::{Map, Value, json};

use crate::cases::adapter::shared::codec::{CodecResult, Decoder, encoded_datagram};
use crate::cases::adapter::shared::timelines::{read_digest, send_entries};
use crate::cases::messages::{messages, short_messages};
use crate::cases::seed::Seed;
use crate::cases::values::{names, seeded, values};
use crate::cases::{Case, Needs, declare};
use crate::checks::{expect, expect_no_mismatch};
use crate::implementation::Adapter;
use crate::oracle::pattern::{difference, short};
use crate::oracle::store::DIGEST_RULE;
use crate::oracle::store::{Entry, path, prefix_digest};
use crate::oracle::{self, Sender, frame, json_equal};
use crate::spec::fixtures::one_peer;
use crate::spec::message;
use crate::verdict::CaseError;
use crate::virtual_time::{WALL, run_timeline};

/// The number of messages that a case draws.
const MESSAGES: u32 = 150;
/// The number of stores that a case about merging or hashing draws.
const STORES: u32 = 10;
/// Bytes that an encoder may use for fields that are not part of the meaning, such as `run`.
const ROOM_FOR_OTHER_FIELDS: usize = 200;

pub(crate) fn cases(seed: Seed) -> Vec<Case> {
    vec![decoding(seed), damaged(seed), encoding(seed), merging(seed), hashing(seed)]
}

fn decoding(seed: Seed) -> Case {
    let case = declare(
        "MGP1-JSN-008/generated",
        "misreads an unusual string or number in a valid message",
    )
    .describe(format!(
        "The decoder gets {MESSAGES} random messages of all types, as JSON text or as zlib streams \
         of any level. They have unusual strings and numbers, nested values, and texts of up to \
         16,384 bytes. The decoder must return the meaning of each message, and skip exactly the \
         invalid entries. The random seed determines the inputs, and a failure shows the smallest \
         that the suite could find."
    ));
    case.through_adapter(Needs::Codec, move |adapter| {
        let zlib_level = proptest::option::of(0..10_u32);
        let seed = seed.number("generated: reads");
        check_random_inputs(adapter, seed, MESSAGES, (messages(), zlib_level), check_decoded)
    })
}

fn check_decoded(adapter: &mut dyn Adapter, (message, level): (Value, Option<u32>)) -> CodecResult {
    let text = message.to_string().into_bytes();
    let datagram = match level {
        Some(level) => frame::deflate(&text, level),
        None => text,
    };

    let response = Decoder::default().decode(adapter, &datagram)?;
    let found = difference(&oracle::decode(&datagram).to_value(), &response, "answer");
    check_match("MGP1-JSN-008", &message, found.map(|found| found.lines()))
}

fn damaged(seed: Seed) -> Case {
    let case = declare(
        "MGP1-ERR-001/damaged",
        "accepts a damaged text that is invalid, or misreads one that is still valid",
    )
    .describe(format!(
        "The decoder gets {MESSAGES} random messages as JSON text. In nearly all, one byte after \
         the first is replaced by JSON punctuation, a part of a number or an escape, a space, or a \
         control or non-ASCII byte. The decoder must return the meaning of each text that is still \
         valid, and reject every other, with any reason. The random seed determines the inputs, \
         and a failure shows the smallest that the suite could find."
    ));
    case.through_adapter(Needs::Codec, move |adapter| {
        let seed = seed.number("generated: damaged");
        check_random_inputs(adapter, seed, MESSAGES, damaged_texts(), check_damaged)
    })
}

/// The damage is drawn before the message, because a failure without damage is simpler.
fn damaged_texts() -> impl Strategy<Value = Vec<u8>> {
    /// Punctuation of JSON, parts of numbers and escapes, and control and non-ASCII bytes.
    const BYTES: &[u8] = b"\"\\{}[],:0-1.e9uDn\x00\x7f\x80\xc3 ";
    let damage = proptest::option::weighted(0.99, (any::<Index>(), select(BYTES)));
    (damage, short_messages()).prop_filter_map("a form of a number", |(damage, message)| {
        let mut text = message.to_string().into_bytes();
        if let Some((place, byte)) = damage {
            // The first byte stays, because it identifies the frame.
            let place = 1 + place.index(text.len() - 1);
            if makes_untested_number(&text, place, byte) {
                return None;
            }
            text[place] = byte;
        }
        Some(text)
    })
}

/// Returns whether this byte at this place could make a number such as `1.0`, `1e3` or `-0`.
/// Chapter 3 promises that these forms are never tested where an integer is required.
fn makes_untested_number(text: &[u8], place: usize, byte: u8) -> bool {
    match byte {
        b'.' | b'e' => text[place - 1].is_ascii_digit(),
        b'-' => text.get(place + 1) == Some(&b'0'),
        _ => false,
    }
}

/// Several reasons to reject a damaged text can be right, so only verdict and meaning count.
fn check_damaged(adapter: &mut dyn Adapter, text: Vec<u8>) -> CodecResult {
    let expected = oracle::decode(&text).to_value();
    let response = Decoder::default().decode(adapter, &text)?;

    let is_equal = expected["verdict"] == response["verdict"]
        && json_equal(&expected["message"], &response["message"]);
    let text = json!(String::from_utf8_lossy(&text));
    let mismatch = if is_equal { None } else { Some((short(&expected), short(&response))) };
    check_match("MGP1-ERR-001", &text, mismatch)
}

fn encoding(seed: Seed) -> Case {
    let case = declare(
        "MGP1-JSN-009/generated",
        "writes an unusual string or number so that receivers reject or misread it",
    )
    .also(&["MGP1-JSN-014"])
    .describe(format!(
        "The encoder gets the meanings of {MESSAGES} random messages of all types, with unusual \
         strings and numbers and nested values. It must return a valid datagram with the same \
         meaning under JSON equality. It may refuse a message only if the longest way to write it, \
         plus {ROOM_FOR_OTHER_FIELDS} bytes, exceeds the default `maxPacketSize`. The random seed \
         determines the inputs, and a failure shows the smallest that the suite could find."
    ));
    case.through_adapter(Needs::Codec, move |adapter| {
        let meanings = messages().prop_filter_map("an invalid message", |message| {
            oracle::decode(message.to_string().as_bytes()).message().map(|it| it.json.clone())
        });
        let seed = seed.number("generated: writes");
        check_random_inputs(adapter, seed, MESSAGES, meanings, check_encoded)
    })
}

fn check_encoded(adapter: &mut dyn Adapter, meaning: Value) -> CodecResult {
    let response = adapter.request(json!({"op": "encode", "message": meaning}))?;
    let datagram = encoded_datagram(&response);

    let cluster = meaning["cluster"].as_str().unwrap_or_default().to_owned();
    let sender = Sender { cluster, ..Sender::default() };
    // An encoder may judge what fits by the uncompressed size of its own text (chapter 7).
    let may_not_fit = longest_text(&meaning) + ROOM_FOR_OTHER_FIELDS > sender.max_packet_size;
    if may_not_fit && !response["refused"].is_null() {
        return Ok(());
    }

    let in_message = |actual: &str| format!("{actual}, in {}", short(&meaning));
    let datagram =
        expect("MGP1-JSN-009", "a datagram").some(datagram, in_message(&response.to_string()))?;
    let decoded = oracle::check_datagram(&datagram, &sender, None)
        .map_err(|violation| CaseError::from(violation).map_actual(in_message))?;

    let found = difference(&meaning, &decoded.message, "message");
    check_match("MGP1-JSN-014", &meaning, found.map(|found| found.lines()))
}

/// How many bytes a value takes if its encoder escapes every character except ASCII letters and
/// digits, writes each fraction with all 64 characters, and puts a space after each separator.
fn longest_text(value: &Value) -> usize {
    const LONGEST_NUMBER: usize = 64;

    let char_size = |letter: char| {
        if letter.is_ascii_alphanumeric() { 1 } else { r"\u0000".len() * letter.len_utf16() }
    };
    let quoted = |text: &str| "\"\"".len() + text.chars().map(char_size).sum::<usize>();
    let item_size = |item: &Value| longest_text(item) + ", ".len();

    match value {
        Value::Null | Value::Bool(_) => "false".len(),
        Value::Number(number) if number.is_f64() => LONGEST_NUMBER,
        Value::Number(number) => number.to_string().len() + ".0E+00".len(),
        Value::String(text) => quoted(text),
        Value::Array(items) => "[]".len() + items.iter().map(item_size).sum::<usize>(),
        Value::Object(fields) => {
            let sizes =
                fields.iter().map(|(name, item)| quoted(name) + ": ".len() + item_size(item));
            "{}".len() + sizes.sum::<usize>()
        }
    }
}

fn merging(seed: Seed) -> Case {
    let case = declare(
        "MGP1-STO-006/generated",
        "keeps other entries depending on the order in which they arrive",
    )
    .describe(format!(
        "In each of {STORES} runs, a new node with one member gets up to 40 GOSSIPs, each with one \
         random value, registration or tombstone for one of four keys. All timestamps lie within \
         20 ms, so many are equal. The node must end up with the valid entry of each key that has \
         the greatest `timestamp`, or the greatest digest among equals. If the adapter offers \
         `digest`, the digest of the empty prefix must be that of these entries. The random seed \
         determines the inputs, and a failure shows the smallest that the suite could find."
    ));
    case.through_adapter(Needs::Core, move |adapter| {
        let write = ((0..4).prop_map(|key| format!("key {key}")), entries());
        let seed = seed.number("generated: merges");
        check_random_inputs(adapter, seed, STORES, vec(write, 0..=40), check_merged)
    })
}

fn check_merged(adapter: &mut dyn Adapter, writes: Vec<(String, Value)>) -> CodecResult {
    let mut kept: BTreeMap<&String, Entry> = BTreeMap::new();
    for (key, value) in &writes {
        let Ok(entry) = Entry::check(key, value) else { continue };
        let wins = kept.get(key).is_none_or(|held| entry.order(held, key).is_gt());
        if wins {
            kept.insert(key, entry);
        }
    }
    let wanted = kept.iter().map(|(key, entry)| ((*key).clone(), entry.to_value())).collect();

    run_timeline(adapter, "MGP1-STO-006", &Map::new(), WALL, &one_peer(), |runner| {
        for (key, value) in &writes {
            send_entries(runner, &json!({key: value}))?;
        }

        let entries = runner.ask("state", json!({}))?["entries"].take();
        let found =
            difference(&Value::Object(wanted), &entries, "entries").map(|found| found.lines());
        expect_no_mismatch("MGP1-STO-006", found)?;

        let wanted = prefix_digest("", kept.iter().map(|(key, entry)| (key.as_str(), entry)));
        let Some(actual) = read_digest(runner, "")? else { return Ok(()) };
        let forms = Vec::from_iter(kept.iter().map(|(key, entry)| entry.canonical(key)));
        expect("MGP1-SYN-003", format!("the digest {} of the merged entries", json!(wanted)))
            .because(format!("{DIGEST_RULE}; the canonical forms are {}", forms.join(" and ")))
            .that(actual == json!(wanted), actual.to_string())
    })
}

fn hashing(seed: Seed) -> Case {
    let case = declare("MGP1-SYN-003/generated", "computes a wrong digest for an unusual value")
        .may_skip()
        .describe(format!(
            "In each of {STORES} runs, a new node with one member gets up to 60 random entries \
             with different keys, one per GOSSIP. Keys and values have unusual strings and \
             numbers. After each entry, the suite asks the adapter for the digest of the first 16 \
             digits of the key's path, which must be the digest of the entry's canonical form. The \
             random seed determines the inputs, and a failure shows the smallest that the suite \
             could find."
        ));
    case.through_adapter(Needs::Core, move |adapter| {
        let stores = btree_map(names(), entries(), 0..=60);
        let seed = seed.number("generated: hashes");
        check_random_inputs(adapter, seed, STORES, stores, check_digests)
    })
}

fn check_digests(adapter: &mut dyn Adapter, entries: BTreeMap<String, Value>) -> CodecResult {
    run_timeline(adapter, "MGP1-SYN-003", &Map::new(), WALL, &one_peer(), |runner| {
        for (key, sent) in &entries {
            let Ok(entry) = Entry::check(key, sent) else { continue };
            send_entries(runner, &json!({key: sent}))?;

            // No other key shares a prefix of this length.
            let Some(actual) = read_digest(runner, &path(key)[..16])? else {
                return Err(CaseError::Skipped("its adapter does not offer digest".to_owned()));
            };
            let wanted = entry.digest(key);
            let canonical = entry.canonical(key);
            let expected = format!("the digest {wanted} of the canonical form {canonical}");
            expect("MGP1-SYN-003", expected)
                .because(DIGEST_RULE)
                .that(actual == wanted, actual.to_string())?;
        }
        Ok(())
    })
}

/// Entries that a node at the time [`WALL`] stores, often with equal timestamps.
fn entries() -> impl Strategy<Value = Value> {
    (values(), 0..20_u64, 0..5).prop_map(|(value, age, kind)| match kind {
        0 => message::entry(value, WALL - age, "p1"),
        1 => message::tombstone(WALL - age, "p1"),
        _ => {
            let is_registered = kind == 2;
            let entry = message::entry(value, WALL - age, "p1");
            message::with(entry, "registered", json!(is_registered))
        }
    })
}

/// Checks `count` random inputs, and shrinks the first failing input for as long as it still fails.
fn check_random_inputs<I: Strategy>(
    adapter: &mut dyn Adapter,
    seed: u64,
    count: u32,
    inputs: I,
    check: impl Fn(&mut dyn Adapter, I::Value) -> CodecResult,
) -> Result<(), CaseError> {
    let config = Config {
        cases: count,
        max_shrink_iters: u32::MAX - 1,
        // In milliseconds, and well below the time limit of a case.
        max_shrink_time: 5_000,
        ..seeded(seed)
    };
    let adapter = RefCell::new(adapter);
    // This keeps the last violation, because proptest itself reports only a message.
    let verdict = RefCell::new(Ok(()));

    let result = TestRunner::new(config).run(&inputs, |input| {
        let mut verdict = verdict.borrow_mut();
        // Nothing more can be asked of an adapter that failed.
        if matches!(*verdict, Err(CaseError::Adapter(_) | CaseError::Suite(_))) {
            return Ok(());
        }

        match check(*adapter.borrow_mut(), input) {
            Err(failure @ CaseError::Violated(_)) => {
                *verdict = Err(failure);
                return Err(TestCaseError::fail("a smaller input can fail too"));
            }
            // During shrinking, a smaller input that passes must not hide the failure.
            other if verdict.is_ok() => *verdict = other,
            _ => {}
        }
        Ok(())
    });

    match result {
        // Run the smallest input again, so that its datagram is the last one in the report.
        Err(TestError::Fail(_, smallest)) => drop(check(adapter.into_inner(), smallest)),
        Err(TestError::Abort(why)) => return Err(CaseError::Suite(why.to_string())),
        Ok(()) => {}
    }
    verdict.into_inner()
}

/// Asserts that there is no mismatch, and otherwise names the message that caused it.
fn check_match(rule: &str, message: &Value, mismatch: Option<(String, String)>) -> CodecResult {
    let in_message = |(expected, actual)| (expected, format!("{actual}, in {}", short(message)));
    expect_no_mismatch(rule, mismatch.map(in_message))
}
