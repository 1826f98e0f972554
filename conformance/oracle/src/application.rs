//! What a node program does of its own accord: it may write keys, and change its metadata.
//!
//! A peer sees the metadata only in answers, so it can miss a change. No violation that this module
//! reports is therefore a proof.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use crate::store::Entry;
use crate::verdict::Violation;
use crate::{Message, json_equal};

/// How many milliseconds a concurrent node may go on sending the previous `updated` after a change.
const OVERLAP: u64 = 50;
/// Between two answers, metadata can change and change back. A node is suspected only if its answers
/// have had this many values of `updated`, and never any other metadata.
const SUSPICIOUS_VALUES: usize = 3;
/// A concurrent node can show new metadata just before it changes `updated`, so two versions with
/// one `updated` are harmless. This many are not.
const SUSPICIOUS_VERSIONS: usize = 3;

/// What a node has done without the suite asking for it, as far as its messages show.
#[derive(Debug, Clone, Default)]
pub struct OwnActivity {
    /// The latest entry of each key that only the node has written, even if it was dropped since.
    pub entries: BTreeMap<String, Entry>,
    /// Whether its `updated` has changed.
    pub has_changed_metadata: bool,
}

/// The metadata in a node's answers so far.
#[derive(Debug, Clone, Default)]
enum Answers {
    #[default]
    None,
    /// All had this metadata, with these values of `updated`.
    Same(Value, BTreeSet<u64>),
    Different,
}

/// The metadata in one answer.
#[derive(Debug, Clone)]
struct Sample {
    timestamp: u64,
    metadata: Value,
}

/// The metadata in the answers with one `updated`, from [`OVERLAP`] after that time. Earlier answers
/// prove nothing, because the metadata can change twice within a millisecond.
#[derive(Debug, Clone)]
struct Published {
    /// The first such answer.
    first: Sample,
    /// Other metadata, and the `timestamp` by which the answers had shown both.
    other: Option<Sample>,
}

/// The least and the greatest `timestamp` of the messages that had one value of `updated`.
#[derive(Debug, Clone, Copy)]
struct Period {
    first: u64,
    last: u64,
}

impl Period {
    fn at(timestamp: u64) -> Self {
        Self { first: timestamp, last: timestamp }
    }
}

/// Follows the application around a node that runs as a process.
#[derive(Debug, Clone, Default)]
pub struct Application {
    /// The fields of the metadata that the command was given. The program can add more.
    given_metadata: Map<String, Value>,
    /// The keys that the command was given, or that the node has received.
    given_keys: BTreeSet<String>,
    own_entries: BTreeMap<String, Entry>,
    /// By `updated`.
    periods: BTreeMap<u64, Period>,
    answers: Answers,
    /// What the node has published under each `updated`.
    published: BTreeMap<u64, Published>,
    /// The distinct metadata in its answers while it has had only one `updated`.
    early_versions: Vec<Value>,
}

impl Application {
    /// Describes a program that is started with these fields of metadata, and writes these keys.
    pub fn new(given_metadata: Map<String, Value>, given_keys: BTreeSet<String>) -> Self {
        Self { given_metadata, given_keys, ..Self::default() }
    }

    pub(super) fn activity(&self) -> OwnActivity {
        OwnActivity {
            entries: self.own_entries.clone(),
            has_changed_metadata: self.periods.len() > 1,
        }
    }

    pub(super) fn received(&mut self, message: &Value) {
        self.given_keys.extend(entries(message).map(|(key, _)| key.clone()));
    }

    /// Notes a valid message of the node, and checks its `updated` and its metadata.
    pub(super) fn sent(&mut self, message: &Message) -> Result<(), Violation> {
        self.note_own_entries(message);

        let updated = message["updated"].as_u64().unwrap_or_default();
        let timestamp = message["timestamp"].as_u64().unwrap_or_default();
        self.check_period(updated, timestamp)?;

        if message.kind.is_pong() {
            let metadata = &message["data"]["metadata"];
            self.check_given_metadata(updated, metadata)?;
            self.check_reason_for_change(updated, metadata)?;
            self.note_published(updated, timestamp, metadata);
            self.check_updated_ever_changes(updated, timestamp, metadata)?;
        }
        self.check_change_is_announced(updated)
    }

    /// Notes the answer that showed the node's start, which no peer receives. If that answer has
    /// the given metadata, the node may change its metadata before a peer asks.
    pub(super) fn note_first_answer(&mut self, answer: &Value) {
        if self.has_given_fields(&answer["data"]["metadata"]) {
            let updated = answer["updated"].as_u64().unwrap_or_default();
            let timestamp = answer["timestamp"].as_u64().unwrap_or_default();
            self.periods.entry(updated).or_insert(Period::at(timestamp));
        }
    }

    fn has_given_fields(&self, metadata: &Value) -> bool {
        self.given_metadata
            .iter()
            .all(|(name, value)| metadata.get(name).is_some_and(|actual| json_equal(actual, value)))
    }

    fn note_own_entries(&mut self, message: &Value) {
        for (key, entry) in entries(message) {
            if entry["sourceNode"] != message["senderId"] || self.given_keys.contains(key) {
                continue;
            }

            let Some(entry) = Entry::read(entry) else { continue };
            if self.own_entries.get(key).is_none_or(|known| known.timestamp < entry.timestamp) {
                self.own_entries.insert(key.clone(), entry);
            }
        }
    }

    /// `updated` is the time of the last change, so no message after that time has an earlier value.
    fn check_period(&mut self, updated: u64, timestamp: u64) -> Result<(), Violation> {
        let period = self.periods.entry(updated).or_insert(Period::at(timestamp));
        period.first = period.first.min(timestamp);
        period.last = period.last.max(timestamp);
        let began = updated.min(period.first);

        let outdated = |old: u64, at: u64, new: u64| {
            let expected = "the time of its start, or of its last change of metadata, as `updated`";
            let actual = format!("{old} in a message dated {at}, but {new} in another message");
            Err(Violation::new("MGP1-ENV-001", expected, actual))
        };
        if let Some((&previous, earlier)) = self.periods.range(..updated).next_back()
            && earlier.last > began + OVERLAP
        {
            return outdated(previous, earlier.last, updated);
        }
        if let Some((&next, later)) = self.periods.range(updated + 1..).next()
            && timestamp > next.min(later.first) + OVERLAP
        {
            return outdated(updated, timestamp, next);
        }
        Ok(())
    }

    /// Until its first change, the metadata has the fields that the command was given.
    fn check_given_metadata(&self, updated: u64, metadata: &Value) -> Result<(), Violation> {
        let has_changed = self.periods.range(..updated).next().is_some();
        if has_changed || self.has_given_fields(metadata) {
            return Ok(());
        }
        let expected = format!("its metadata {}", Value::Object(self.given_metadata.clone()));
        Err(Violation::new("MGP1-LIV-001", expected, metadata.to_string()))
    }

    fn note_published(&mut self, updated: u64, timestamp: u64, metadata: &Value) {
        if timestamp <= updated + OVERLAP {
            return;
        }

        let sample = |timestamp| Sample { timestamp, metadata: metadata.clone() };
        let Published { first, other } = self
            .published
            .entry(updated)
            .or_insert_with(|| Published { first: sample(timestamp), other: None });
        if other.is_none() && !json_equal(&first.metadata, metadata) {
            *other = Some(sample(timestamp.max(first.timestamp)));
        }
    }

    /// Once the answers have shown a change of the metadata, `updated` has to change too.
    fn check_change_is_announced(&mut self, updated: u64) -> Result<(), Violation> {
        let Some(Published { first, other: Some(changed) }) = self.published.get(&updated) else {
            return Ok(());
        };
        let period = self.periods.get(&updated);
        if period.is_none_or(|period| period.last <= changed.timestamp + OVERLAP) {
            return Ok(());
        }

        let violation = unannounced_change(updated, &first.metadata, &changed.metadata);
        // Other cases may share the node, and only another change should fail them.
        self.published.remove(&updated);
        Err(violation)
    }

    /// Notices repeated changes without waiting for [`OVERLAP`], which is longer than many cases.
    fn check_updated_ever_changes(
        &mut self,
        updated: u64,
        timestamp: u64,
        metadata: &Value,
    ) -> Result<(), Violation> {
        let is_known = self.early_versions.iter().any(|known| json_equal(known, metadata));
        if self.periods.len() > 1 || timestamp <= updated || is_known {
            return Ok(());
        }

        self.early_versions.push(metadata.clone());
        if self.early_versions.len() < SUSPICIOUS_VERSIONS {
            return Ok(());
        }

        let versions = std::mem::take(&mut self.early_versions);
        Err(unannounced_change(updated, &versions[0], metadata))
    }

    /// `updated` must not keep changing while the metadata stays the same.
    fn check_reason_for_change(&mut self, updated: u64, metadata: &Value) -> Result<(), Violation> {
        match &mut self.answers {
            Answers::None => self.answers = Answers::Same(metadata.clone(), [updated].into()),
            Answers::Same(known, values) if json_equal(known, metadata) => {
                values.insert(updated);
                if values.len() >= SUSPICIOUS_VALUES {
                    let expected = "the same `updated` until the node changes its metadata";
                    let values = Vec::from_iter(values.iter().map(u64::to_string)).join(", ");
                    let actual = format!("{values} in answers with the metadata {metadata}");
                    return Err(Violation::new("MGP1-ENV-001", expected, actual));
                }
            }
            Answers::Same(..) | Answers::Different => self.answers = Answers::Different,
        }
        Ok(())
    }
}

fn unannounced_change(updated: u64, old: &Value, new: &Value) -> Violation {
    let actual = format!("{updated} in answers with the metadata {old} and {new}");
    Violation::new("MGP1-ENV-001", "a new `updated` when the metadata changes", actual)
}

fn entries(message: &Value) -> impl Iterator<Item = (&String, &Value)> {
    message["data"]["localData"].as_object().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::spec::message::{entry, envelope};

    fn pong(updated: u64, timestamp: u64, data: Value) -> Message {
        Message::new(envelope("PONG", "n", ([127, 0, 0, 1], 1).into(), updated, timestamp, data))
    }

    /// Returns what the answers of a node that was given `{"a":1}` violate. Each answer has an
    /// `updated`, a `timestamp` and metadata.
    fn violated(answers: &[(u64, u64, &Value)]) -> Option<&'static str> {
        let given = Map::from_iter([("a".to_owned(), json!(1))]);
        let mut application = Application::new(given, BTreeSet::new());
        let violation = answers.iter().find_map(|(updated, timestamp, metadata)| {
            application.sent(&pong(*updated, *timestamp, json!({"metadata": metadata}))).err()
        })?;
        assert!(!violation.is_certain());
        Some(violation.requirement.as_str())
    }

    #[test]
    fn a_node_may_add_metadata_and_change_it_even_if_its_answers_are_read_out_of_order() {
        let old = &json!({"a": 1, "own": 1});
        let new = &json!({});
        let answers = [(0, 10, old), (500, 900, new), (0, 499, old), (950, 960, new)];
        assert_eq!(violated(&answers), None);
    }

    #[test]
    fn the_given_metadata_must_stay_while_updated_does() {
        let answers = [(0, 10, &json!({"a": 1})), (0, 20, &json!({}))];
        assert_eq!(violated(&answers), Some("MGP1-LIV-001"));
    }

    #[test]
    fn updated_must_not_keep_changing_while_the_metadata_never_does() {
        let same = &json!({"a": 1});
        let answers = [(0, 0, same), (1, 1, same), (2, 2, same)];
        assert_eq!(violated(&answers[..2]), None);
        assert_eq!(violated(&answers), Some("MGP1-ENV-001"));
    }

    #[test]
    fn metadata_must_not_change_without_a_new_updated() {
        let old = &json!({"a": 1});
        let new = &json!({"a": 1, "b": 2});
        assert_eq!(violated(&[(0, 100, old), (0, 200, new), (0, 251, new)]), Some("MGP1-ENV-001"));
        assert_eq!(violated(&[(0, 100, old), (0, 200, new), (0, 251, old)]), Some("MGP1-ENV-001"));
    }

    #[test]
    fn quick_changes_of_metadata_are_suspect_only_if_updated_has_never_changed() {
        let [a, b, c] = &[1, 2, 3].map(|load| json!({"a": 1, "load": load}));
        assert_eq!(violated(&[(0, 1, a), (0, 2, b), (0, 3, c)]), Some("MGP1-ENV-001"));
        assert_eq!(violated(&[(0, 0, a), (0, 0, b), (0, 0, c)]), None);
        assert_eq!(violated(&[(0, 1, a), (5, 6, a), (5, 6, b), (5, 6, c)]), None);
    }

    #[test]
    fn a_concurrent_node_may_change_its_metadata_just_before_or_after_updated() {
        let old = &json!({"a": 1});
        let new = &json!({"a": 1, "b": 2});
        for answers in [
            // The metadata changes 40 ms before `updated` does.
            [(0, 100, old), (0, 200, new), (0, 250, new), (240, 900, new)],
            // The same, but the first two answers are read out of order.
            [(0, 200, new), (0, 100, old), (0, 250, new), (240, 900, new)],
            // The old metadata still appears 50 ms after the new `updated`.
            [(0, 100, old), (200, 250, old), (200, 300, new), (200, 900, new)],
        ] {
            assert_eq!(violated(&answers), None, "{answers:?}");
        }
    }

    #[test]
    fn updated_must_neither_go_back_nor_be_a_counter() {
        let old = &json!({"a": 1});
        let new = &json!({"a": 1, "b": 2});
        assert_eq!(violated(&[(500, 500, new), (0, 900, old)]), Some("MGP1-ENV-001"));
        assert_eq!(violated(&[(0, 500, old), (1, 900, new)]), Some("MGP1-ENV-001"));
    }

    #[test]
    fn a_key_is_the_nodes_own_only_if_the_suite_has_never_named_it() {
        let mut application = Application::new(Map::new(), ["set".to_owned()].into());
        let own = entry(json!(1), 1, "n");
        let foreign = entry(json!(1), 1, "w");
        application.received(&pong(1, 1, json!({"localData": {"received": own}})));

        let entries = json!({"set": own, "received": own, "foreign": foreign, "own": own});
        application.sent(&pong(1, 1, json!({"localData": entries}))).unwrap();

        assert_eq!(Vec::from_iter(application.activity().entries.into_keys()), ["own"]);
    }
}
