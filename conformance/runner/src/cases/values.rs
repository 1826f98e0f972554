//! Random JSON values for the generated cases and the property tests. They favor the shapes on
//! which JSON libraries and languages disagree, because such a value changes in transit or gets a
//! wrong digest.
//!
//! The strategies are boxed, because their nested state could overflow a thread's stack.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, RngAlgorithm, RngSeed};
use serde_json::{Map, Value, json};

/// The deepest value that an entry can have (MGP1-STO-005).
const MAX_DEPTH: usize = 28;

/// Returns a configuration with which proptest draws the same inputs for the same random seed.
pub(super) fn seeded(seed: u64) -> Config {
    Config {
        failure_persistence: None,
        rng_algorithm: RngAlgorithm::XorShift,
        rng_seed: RngSeed::Fixed(seed),
        ..Config::default()
    }
}

/// Any value that an entry can have.
pub fn values() -> BoxedStrategy<Value> {
    let nested = leaves().prop_recursive(3, 12, 3, |inner| {
        prop_oneof![vec(inner.clone(), 0..4).prop_map(Value::from), objects(inner, 4)]
    });
    let deep = (leaves(), MAX_DEPTH - 2..=MAX_DEPTH).prop_map(|(leaf, depth)| {
        let wrap = |value, level| if level % 2 == 0 { json!([value]) } else { json!({"a": value}) };
        (0..depth).fold(leaf, wrap)
    });
    prop_oneof![8 => leaves(), 20 => nested, 1 => deep].boxed()
}

fn leaves() -> BoxedStrategy<Value> {
    prop_oneof![
        1 => Just(Value::Null),
        1 => any::<bool>().prop_map(Value::from),
        4 => numbers(),
        3 => names().prop_map(Value::from),
    ]
    .boxed()
}

fn numbers() -> BoxedStrategy<Value> {
    /// Values at which integer types overflow, or at which the canonical form changes its notation.
    const EDGES: &[f64] = &[0.0, -0.0, 1e-7, 1e-6, 1e15, 1e16, 1e20, 1e21, 5e-324, f64::MAX];
    prop_oneof![
        (-1_000..1_000).prop_map(Value::from),
        (-1_000..1_000).prop_map(|eighths| json!(f64::from(eighths) / 8.0)),
        // Most have seventeen digits and an exponent.
        any::<f64>().prop_map(Value::from),
        select(EDGES).prop_map(Value::from),
        (-999..1_000, -12..25).prop_map(|(digits, exponent)| {
            json!(format!("{digits}e{exponent}").parse::<f64>().ok())
        }),
        // Beyond 2^53, the digest is computed from the nearest double.
        (select(&[31, 32, 53, 62][..]), -1..=1_i64, select(&[1, -1][..]))
            .prop_map(|(bits, offset, sign)| json!(sign * ((1_i64 << bits) + offset))),
    ]
    .boxed()
}

/// Objects with up to `most` fields.
pub fn objects(values: impl Strategy<Value = Value>, most: usize) -> impl Strategy<Value = Value> {
    vec((names(), values), 0..=most).prop_map(|fields| Value::Object(Map::from_iter(fields)))
}

/// Strings for keys, field names and values, including the empty string.
pub fn names() -> BoxedStrategy<String> {
    /// Some languages give these names a meaning, convert them, or order them as numbers.
    #[rustfmt::skip]
    const WORDS: &[&str] = &[
        "", "9", "10", "-1", "1e3", "null", "true", "__proto__", "constructor", "toJSON", "value",
        "deleted", "a", "A", "\u{e9}", "e\u{301}", "\\u0041", "2026-01-01T00:00:00Z",
    ];
    #[rustfmt::skip]
    const CHARACTERS: &[char] = &[
        'a', 'Z', '0', ' ', '"', '\\', '/', '<', '&', '\'', '%', '\0', '\u{8}', '\t', '\n', '\u{c}',
        '\r', '\u{1}', '\u{1f}', '\u{7f}', '\u{80}', 'é', 'ß', '中', '\u{2028}', '\u{e000}',
        '\u{feff}', '\u{fffd}', '\u{ffff}', '😀', '\u{10ffff}',
    ];
    prop_oneof![
        2 => vec(select(CHARACTERS), 1..12).prop_map(String::from_iter),
        1 => select(WORDS).prop_map(str::to_owned),
    ]
    .boxed()
}
