//! The values that scenarios write.

use serde_json::{Value, json};

use crate::interop::cluster::ProcessCluster;
use crate::interop::model::ObserverWrite;
use crate::oracle::store::{Entry, MAX_ENTRY_SIZE, path};
use crate::spec::message::wall_ms;

/// The deepest nesting that a value may have (chapter 6).
const MAX_DEPTH: usize = 28;

/// Returns the entry that results if `writer` sets a key to `value` now.
pub fn own_entry(writer: &str, value: Value) -> Entry {
    Entry {
        value,
        timestamp: wall_ms(),
        source_node: writer.to_owned(),
        deleted: false,
        registered: false,
    }
}

/// Returns one small write for each node. `label` keeps the keys of different steps apart.
pub fn one_per_node(cluster: &ProcessCluster<'_>, label: &str) -> Vec<ObserverWrite> {
    let write = |number: usize| {
        let id = &cluster.nodes[number].id;
        ObserverWrite::set(number, format!("{label}/{id}"), json!(id))
    };
    cluster.numbers().map(write).collect()
}

/// Returns values that JSON libraries tend to alter, under ASCII keys that start with `prefix`.
/// The last one makes an entry of exactly the maximum size if `writer` writes it.
pub fn awkward(prefix: &str, writer: &str) -> Vec<(String, Value)> {
    let nested = (0..MAX_DEPTH).fold(json!(1), |inner, _| json!([inner]));
    let values = [
        ("unicode", json!("मुंबई 🚆 e\u{301} é \u{2028}\u{feff}")),
        ("escapes", json!("\"\\/\u{0}\u{1f}\u{7f}\n\t<>&")),
        ("integers", json!([0, -1, 2_147_483_648_u64, 9_007_199_254_740_991_u64])),
        ("fractions", json!([0.1, 0.300_000_000_000_000_04, 1.0 / 3.0, 50.0, -0.0])),
        ("extremes", json!([1e21, 1e-7, 5e-324, f64::MAX])),
        ("lookalikes", json!(["1", "true", "null", "2025-01-01", 1, true, null])),
        ("empty", json!({"": "", "array": [], "object": {}})),
        ("null", Value::Null),
        ("nested", nested),
    ];

    let mut entries: Vec<(String, Value)> =
        values.into_iter().map(|(name, value)| (format!("{prefix}/{name}"), value)).collect();

    let key = format!("{prefix}/largest");
    let empty = own_entry(writer, json!(""));
    let padding = "x".repeat(MAX_ENTRY_SIZE - empty.canonical(&key).len());
    entries.push((key, json!(padding)));
    entries
}

/// Returns values whose canonical form (RFC 8785) differs from what most libraries print, although
/// nearly all libraries read them correctly.
pub fn hard_to_canonicalize() -> [(&'static str, Value); 5] {
    [
        ("numbers", json!([50.0, -0.0, 1e21, 1e20, 1e-7, 0.000_001])),
        ("name-order", json!({"b": 1, "B": 2, "a": 3, "10": 4, "9": 5, "\u{ff5e}": 6, "🚆": 7})),
        ("non-ascii", json!("मुंबई é 🚆")),
        ("html", json!("<a href=\"/\">&\u{2028}\u{7f}")),
        ("control", json!("\u{8}\u{c}\n\u{1f}")),
    ]
}

/// Returns hex digits that differ for each key and compress to no less than half of their length.
pub fn incompressible(key: &str, length: usize) -> Value {
    let blocks = std::iter::successors(Some(path(key)), |block| Some(path(block)));
    json!(blocks.flat_map(String::into_bytes).map(char::from).take(length).collect::<String>())
}
