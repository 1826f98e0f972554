//! The format of scenario files (docs/search.md): a cluster, and the events that happen to it.

mod result;
mod runner;
mod validation;

pub use result::ScenarioResult;
pub use runner::Datagrams;

use std::fmt;
use std::path::Path;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value};
use simulation::time::Micros;

use crate::implementation::misplaced::{self, field_names};

/// Writes a time as scenario files have it.
fn as_text<S: Serializer>(time: &Micros, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(time)
}

fn as_optional_text<S: Serializer>(time: &Option<Micros>, to: S) -> Result<S::Ok, S::Error> {
    time.map(|time| time.to_string()).serialize(to)
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Keeps an explicit null, which is a valid value, apart from an absent field.
fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(from).map(Some)
}

/// A scenario file.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Scenario {
    /// Number of nodes. Events refer to them by numbers from 0.
    pub nodes: usize,
    /// Implementations of the nodes, in turn.
    pub mix: Vec<String>,
    /// Seed of all random numbers.
    pub seed: u64,
    /// How long the scenario lasts, in virtual time.
    #[serde(serialize_with = "as_text")]
    pub duration: Micros,
    /// Median latency in one direction.
    #[serde(serialize_with = "as_text")]
    pub latency: Micros,
    /// Share of datagrams that is lost.
    #[serde(skip_serializing_if = "is_default")]
    pub loss: f64,
    /// Share of datagrams that arrives twice.
    #[serde(skip_serializing_if = "is_default")]
    pub duplicate: f64,
    /// Whether datagrams from one node to another never overtake each other.
    #[serde(skip_serializing_if = "is_default")]
    pub in_order: bool,
    /// Whether the last node has the id of the first one.
    #[serde(skip_serializing_if = "is_default")]
    pub twins: bool,
    /// For how long registrations outlive the node that wrote them (chapter 18).
    #[serde(serialize_with = "as_text", skip_serializing_if = "is_default")]
    pub lease: Micros,
    /// Whether each node has a state directory.
    #[serde(skip_serializing_if = "is_default")]
    pub state_dirs: bool,
    /// Whether the nodes encrypt their datagrams (chapter 15).
    #[serde(skip_serializing_if = "is_default")]
    pub encrypted: bool,
    /// Parameters of chapter 11 for all nodes.
    #[serde(skip_serializing_if = "is_default")]
    pub parameters: Map<String, Value>,
    /// The faults and writes.
    pub events: Vec<ScenarioEvent>,
}

impl Default for Scenario {
    fn default() -> Self {
        Self {
            nodes: 5,
            mix: vec!["rust".to_owned()],
            seed: 1,
            duration: Micros::seconds(30),
            latency: Micros::millis(5),
            loss: 0.0,
            duplicate: 0.0,
            in_order: false,
            twins: false,
            lease: Micros::ZERO,
            state_dirs: false,
            encrypted: false,
            parameters: Map::new(),
            events: Vec::new(),
        }
    }
}

/// A fault or a write. At `until`, the fault ends, and nodes that were killed or left restart.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ScenarioEvent {
    /// When the event begins.
    #[serde(serialize_with = "as_text")]
    pub at: Micros,
    /// When it ends.
    #[serde(serialize_with = "as_optional_text", skip_serializing_if = "is_default")]
    pub until: Option<Micros>,
    /// Nodes that are separated from all others.
    #[serde(skip_serializing_if = "is_default")]
    pub cut: Vec<usize>,
    /// Nodes that are paused.
    #[serde(skip_serializing_if = "is_default")]
    pub pause: Vec<usize>,
    /// Nodes that are killed.
    #[serde(skip_serializing_if = "is_default")]
    pub kill: Vec<usize>,
    /// Nodes that stop cleanly: they leave once their peers have their entries.
    #[serde(skip_serializing_if = "is_default")]
    pub leave: Vec<usize>,
    /// Whether the nodes of `kill` and `leave` restart at a new address.
    #[serde(skip_serializing_if = "is_default")]
    pub new_address: bool,
    /// Whether the encryption key is rotated, node by node, between `at` and `until`.
    #[serde(skip_serializing_if = "is_default")]
    pub rotate_key: bool,
    /// A wall clock that jumps.
    #[serde(skip_serializing_if = "is_default")]
    pub clock: Option<ClockStep>,
    /// A write, or a deletion if it has no value.
    #[serde(skip_serializing_if = "is_default")]
    pub write: Option<Write>,
}

/// A wall clock that jumps.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClockStep {
    /// The node.
    pub node: usize,
    /// Milliseconds that are added.
    pub by_ms: i64,
}

/// A write or a deletion. It does not happen if the node does not run, or refuses it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Write {
    /// The node.
    pub node: usize,
    /// The key.
    pub key: String,
    /// The value. Without it, the key is deleted.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "is_default")]
    pub value: Option<Value>,
    /// Whether the entry is a registration.
    #[serde(default, skip_serializing_if = "is_default")]
    pub registered: bool,
    /// Writes this many keys at once: `key-0`, `key-1` and so on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub keys: Option<usize>,
}

impl Write {
    /// The keys that are written.
    fn keys(&self) -> Vec<String> {
        match self.keys {
            Some(count) => (0..count).map(|number| format!("{}-{number}", self.key)).collect(),
            None => vec![self.key.clone()],
        }
    }
}

impl Scenario {
    /// Reads and validates a JSON file (`.json`) or a TOML file.
    pub fn read(file: &Path) -> Result<Self, String> {
        let in_file = |error: &dyn fmt::Display| format!("{}: {error}", file.display());
        let text = crate::read_text(file).map_err(|error| in_file(&error))?;

        let is_json = file.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("json"));
        let (scenario, fields): (Self, Option<Map<String, Value>>) = if is_json {
            let scenario = serde_json::from_str(&text).map_err(|error| in_file(&error))?;
            (scenario, serde_json::from_str(&text).ok())
        } else {
            (Self::parse_toml(&text).map_err(|error| in_file(&error))?, toml::from_str(&text).ok())
        };

        // Every field has a default, so a file that has lost its contents would pass.
        if fields.is_none_or(|fields| fields.is_empty()) {
            return Err(in_file(&"the scenario is empty; see `mumbai-conformance spec scenarios`"));
        }
        scenario.check().map_err(|error| in_file(&error))?;
        Ok(scenario)
    }

    fn parse_toml(text: &str) -> Result<Self, String> {
        // The other fields of a write are required, so their absence is an error anyway.
        let of_write = &["registered", "keys"];
        let fields = [field_names::<Self>(), field_names::<ScenarioEvent>(), of_write];
        if let Some((line, why)) =
            misplaced::first(text, &fields.concat(), &["parameters", "value"])
        {
            return Err(format!("line {line}: {why}"));
        }

        let scenario: Self = toml::from_str(text).map_err(|error| {
            let before = error.span().and_then(|at| text.get(..at.start)).unwrap_or_default();
            let line = before.matches('\n').count() + 1;
            format!("line {line}: {}", error.message())
        })?;
        scenario.check_toml_values()?;
        Ok(scenario)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_mistake_is_reported_with_its_place() {
        let error = toml::from_str::<Scenario>("nodes = 3\n[[events]]\nkil = [1]").unwrap_err();
        assert!(error.to_string().contains("unknown field `kil`"), "{error}");

        let error = toml::from_str::<Scenario>("duration = \"5 weeks\"").unwrap_err();
        assert!(error.to_string().contains("line 1"), "{error}");

        let scenario: Scenario = toml::from_str("duration = \"0s\"").unwrap();
        assert!(scenario.check().unwrap_err().starts_with("`duration` is 0"));

        let scenario: Scenario =
            serde_json::from_value(json!({"events": [{"kill": [7]}]})).unwrap();
        assert_eq!(scenario.check().unwrap_err(), "event 1: it names node 7; there are 0 to 4");
    }

    fn read(name: &str, bytes: &[u8]) -> Result<Scenario, String> {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join(name);
        std::fs::write(&file, bytes).unwrap();
        Scenario::read(&file)
    }

    #[test]
    fn a_file_is_read_as_people_and_windows_save_it() {
        for (name, bytes) in [
            ("a.toml", &b"nodes = 3"[..]),
            ("a.TOML", b"\xef\xbb\xbfnodes = 3\r\n"),
            ("a.JSON", b"\xef\xbb\xbf{\"nodes\": 3}\r\n"),
        ] {
            assert_eq!(read(name, bytes).map(|scenario| scenario.nodes), Ok(3), "{name}");
        }
    }

    #[test]
    fn null_is_a_value_and_only_an_absent_value_deletes() {
        let value = |field: &str| {
            let write = format!(r#"{{"node": 0, "key": "k"{field}}}"#);
            let text = format!(r#"{{"events": [{{"at": "2s", "write": {write}}}]}}"#);
            read("a.json", text.as_bytes()).unwrap().events.remove(0).write.unwrap().value
        };
        assert_eq!(value(r#", "value": null"#), Some(Value::Null));
        assert_eq!(value(""), None);
    }

    #[test]
    fn invalid_scenario_files_are_rejected() {
        let event = |write: &str| {
            format!("[[events]]\nat = '1s'\nwrite = {{ node = 0, key = 'k', {write} }}")
        };
        for (text, why) in [
            (String::new(), "the scenario is empty"),
            ("\u{feff}# nodes = 3\r\n".to_owned(), "the scenario is empty"),
            (event(&format!("value = {}{}", "[".repeat(29), "]".repeat(29))), "with json.depth"),
            (
                event("value = 1, keys = 11").replace("'k'", &format!("'{}'", "k".repeat(254))),
                "entry.key",
            ),
            ("parameters = { fanout = 0 }".to_owned(), "`fanout` must be at least 1"),
            (event("value = 2026-12-23"), "event 1: JSON has no such value"),
            (event("value = inf"), "event 1: JSON has no such value"),
            (event("value = { a = [nan] }"), "event 1: JSON has no such value"),
            (event("value = 1, keys = 100000000"), "100000000 writes on 5 nodes are too many"),
            ("nodes = 100000".to_owned(), "a simulation can have at most 2000"),
            ("events = [{ kill = [0], new_address = true }]".to_owned(), "`new_address` needs"),
            ("events = [{ until = '9s', rotate_key = true }]".to_owned(), "`rotate_key` needs"),
            (event("value = 1, keys = 0"), "event 1: it writes 0 `keys`"),
            (
                event("value = 1").replace("at = '1s'", ""),
                "event 1: it writes before any node runs",
            ),
            (event("value = 1234567890123456789"), "event 1: an integer has more digits"),
            (
                event(&format!("value = '{}'", "x".repeat(600))),
                "event 1: nodes refuse it with entry.size",
            ),
            (event("value = 1") + "\nuntil = '2s'", "event 1: `until` ends only"),
            ("nodes = 2\nevents = [{ cut = [0, 1] }]".to_owned(), "event 1: `cut` has all nodes"),
            ("events = [{ clock = { node = 0, by_ms = 0 } }]".to_owned(), "event 1: `by_ms` is 0"),
            ("[[events]]\nkil = [1]".to_owned(), "line 2: unknown field `kil`"),
            ("parameters = { syncInterval = '5s' }".to_owned(), "`syncInterval` is \"5s\""),
            ("duration = '100000000s'".to_owned(), "the limit is 365 days"),
            ("[parameters]\nencrypted = true".to_owned(), "line 2: `encrypted` is below"),
            ("parameters = { encrypted = true }".to_owned(), "`encrypted` is no parameter"),
            ("[[events]]\n[events.write.value]\nkeys = 2".to_owned(), "line 3: `keys` is below"),
            ("parameters = { fanOut = 4 }".to_owned(), "there is no parameter `fanOut`"),
        ] {
            let fault = read("a.toml", text.as_bytes()).unwrap_err();
            assert!(fault.contains(why), "{fault}");
            assert!(!fault.contains('\n'), "{fault}");
        }
        for text in ["{}", "[]"] {
            assert!(read("a.json", text.as_bytes()).unwrap_err().contains("the scenario is empty"));
        }
    }
}
