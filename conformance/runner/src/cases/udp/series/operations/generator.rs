//! Draws the messages of the generated cases over UDP.

use std::collections::BTreeMap;

use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;
use serde_json::{Map, Value, json};

use crate::cases::seed::Seed;
use crate::cases::udp::shared::timing::HOUR;
use crate::cases::values::{names, seeded, values};
use crate::oracle::MAX_INTEGER;
use crate::oracle::store::{Entry, MAX_ENTRY_SIZE};
use crate::spec::message::{entry, registration, tombstone, wall_ms, with, without};

/// The member that has a lease.
pub(super) const AGENT: &str = "agent";
/// The member that sends most messages. It has no lease.
pub(super) const SENDER: &str = "sender";
/// A writer need not be a member. The node's own id is missing, because the node rewrites such
/// entries.
const WRITERS: [&str; 6] = [AGENT, AGENT, SENDER, "0", "0.a_b:c-d", "IUT"];
/// The times in transit of broadcasts, in milliseconds.
const DELAYS: [u64; 4] = [0, 30, 0, 1_000];

/// The kind of message in which entries reach the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Carrier {
    Broadcast,
    Probe,
    Answer,
    SyncResponse,
    Ping,
    SyncRequest,
    /// A GOSSIP from a host that is not a member, but has a member's id.
    Stranger,
    /// A GOSSIP from a host that is not a member, but names a member's address.
    Impostor,
    /// A GOSSIP from a member with a new `updated`, before that member has answered again.
    Restarted,
}

impl Carrier {
    /// Returns the requirement under which the node ignores the entries, if it does.
    pub(super) fn ignored_under(self) -> Option<&'static str> {
        match self {
            Self::Broadcast | Self::Probe | Self::Answer | Self::SyncResponse => None,
            Self::Ping | Self::SyncRequest => Some("MGP1-JSN-011"),
            Self::Stranger | Self::Impostor | Self::Restarted => Some("MGP1-LIV-006"),
        }
    }

    pub(super) fn description(self) -> &'static str {
        match self {
            Self::Broadcast => "a broadcast",
            Self::Probe => "a GOSSIP with a `pingId`",
            Self::Answer => "an answer",
            Self::SyncResponse => "a SYNC response",
            Self::Ping => "a PING, which has no field for entries",
            Self::SyncRequest => "a SYNC request, which has no field for entries",
            Self::Stranger => "a GOSSIP from a host that is not a member",
            Self::Impostor => "a GOSSIP that names a member but comes from another address",
            Self::Restarted => "a GOSSIP from a member with a new `updated`",
        }
    }
}

/// One message with entries.
pub(super) struct Operation {
    pub(super) carrier: Carrier,
    /// The entries as they are sent, including invalid ones.
    pub(super) entries: Map<String, Value>,
    /// Whether the text has its fields in reverse order, and is compressed.
    pub(super) is_scrambled: bool,
    /// For how many milliseconds the message was in transit, while later messages overtook it.
    pub(super) delay: u64,
    /// The length of the prefix whose digests are compared afterwards.
    pub(super) prefix_length: usize,
}

pub(super) struct Generator {
    random: ChaCha8Rng,
    runner: TestRunner,
    /// The last full hour, so that a random seed gives the same digests when a run is repeated.
    full_hour: u64,
    /// All entries so far, the latest last.
    history: Vec<(String, Value)>,
    /// The valid entries so far by key, including the rivals in bursts.
    valid_entries: BTreeMap<String, Vec<Entry>>,
}

impl Generator {
    pub(super) fn new(seed: Seed, name: &str) -> Self {
        Self {
            random: seed.rng(name),
            runner: TestRunner::new(seeded(seed.number(name))),
            full_hour: wall_ms() / HOUR * HOUR,
            history: Vec::new(),
            valid_entries: BTreeMap::new(),
        }
    }

    /// Draws a message of any kind with up to four entries.
    pub(super) fn any_message(&mut self) -> Operation {
        use Carrier::*;
        let carrier = match self.random.random_range(0..20) {
            0..8 => Broadcast,
            8..11 => Probe,
            11..13 => Answer,
            13..16 => SyncResponse,
            _ => self.pick(&[Ping, SyncRequest, Stranger, Impostor, Restarted]),
        };

        let count = self.random.random_range(1..=4);
        let entries = (0..count).map(|_| self.any_entry()).collect();
        self.operation(carrier, entries)
    }

    /// Draws a message with one entry for one of `key_count` keys. With a single entry, the result
    /// does not depend on when the node applies its limits. Unless `has_ties` is set, each entry
    /// gets its own number of milliseconds.
    pub(super) fn single_entry(&mut self, key_count: usize, has_ties: bool) -> Operation {
        let key = format!("key-{}", self.random.random_range(0..key_count));

        // Timestamps rise slowly, so that most entries win but some arrive too late.
        let step = self.history.len() as u64;
        let second = step / 8 + self.random.random_range(0..3);
        let tie_breaker = if has_ties { 0 } else { step };
        let mut timestamp = self.full_hour - HOUR + 1_000 * second + tie_breaker;

        // A node may archive an evicted tombstone (chapter 21), so no entry may lose against one.
        let deletions =
            self.history.iter().filter(|(other, sent)| *other == key && sent["deleted"] == true);
        let last_deletion = deletions.filter_map(|(_, sent)| sent["timestamp"].as_u64()).max();
        while last_deletion >= Some(timestamp) {
            timestamp += 1_000;
        }

        let writer = self.pick(&WRITERS);
        let sent = match self.random.random_range(0..5) {
            0 | 1 => tombstone(timestamp, writer),
            2 => registration(json!(step), timestamp, writer),
            _ => entry(json!(step), timestamp, writer),
        };
        self.history.push((key.clone(), sent.clone()));

        let carrier = self.pick(&[Carrier::Broadcast, Carrier::Probe, Carrier::SyncResponse]);
        self.operation(carrier, Map::from_iter([(key, sent)]))
    }

    /// Draws one to three messages with rival entries for the same keys, in any order of age.
    pub(super) fn burst(&mut self) -> Vec<Operation> {
        use Carrier::*;
        let mut burst = vec![self.any_message()];
        for _ in 0..self.pick(&[0, 1, 1, 2]) {
            let mut rivals = Map::new();
            for (key, sent) in &burst[0].entries {
                let timestamp = sent["timestamp"].as_u64().unwrap_or(self.full_hour);
                let timestamp = timestamp.saturating_add_signed(self.pick(&[-1, -1, 0, 1]));
                let rival = self.new_entry(key, timestamp);
                rivals.insert(key.clone(), self.independent_of_archive(key, rival));
            }
            let carrier = self.pick(&[Broadcast, Broadcast, Probe, SyncResponse]);
            burst.push(self.operation(carrier, rivals));
        }
        burst
    }

    fn operation(&mut self, carrier: Carrier, entries: Map<String, Value>) -> Operation {
        let prefix_length = self.pick(&[0, 0, 0, 1, 1, 2, 3, 4, 8, 63]);
        let delay = match carrier {
            Carrier::Broadcast => DELAYS[self.history.len() % DELAYS.len()],
            _ => 0,
        };
        let is_scrambled = self.random.random_ratio(1, 3);
        Operation { carrier, entries, is_scrambled, delay, prefix_length }
    }

    /// Draws an entry that often competes with one of the last few entries.
    fn any_entry(&mut self) -> (String, Value) {
        let last_few = &self.history[self.history.len().saturating_sub(12)..];
        let earlier = last_few.choose(&mut self.random).cloned();
        let choice = self.random.random_range(0..10);
        let (key, sent) = match earlier {
            Some((key, sent)) if choice < 6 => {
                let same_time = sent["timestamp"].as_u64().unwrap_or(self.full_hour);
                let rival = match choice {
                    // An exact copy.
                    0 => sent,
                    // Only the writer differs, so only the digest can decide.
                    1 => with(sent, "sourceNode", json!(self.pick(&WRITERS))),
                    // A tie with other contents.
                    2 | 3 => self.new_entry(&key, same_time),
                    _ => self.entry_at_any_time(&key),
                };
                (key, rival)
            }
            _ => {
                let key = self.new_key();
                let sent = self.entry_at_any_time(&key);
                (key, sent)
            }
        };

        let sent = self.independent_of_archive(&key, sent);
        self.history.push((key.clone(), sent.clone()));
        (key, sent)
    }

    /// Replaces an entry if it and an earlier entry are an expired tombstone and an older value. Only
    /// a node with an archive deletes that value (MGP1-ARC-003), but every node skips a registration
    /// of that age.
    fn independent_of_archive(&mut self, key: &str, sent: Value) -> Value {
        let Ok(entry) = Entry::check(key, &sent) else { return sent };
        let mut rivals = self.valid_entries.get(key).into_iter().flatten();
        if rivals.any(|rival| self.may_delete(&entry, rival) || self.may_delete(rival, &entry)) {
            return registration(entry.value, entry.timestamp, &entry.source_node);
        }

        self.valid_entries.entry(key.to_owned()).or_default().push(entry);
        sent
    }

    /// Whether an entry is an expired tombstone that can win against a value.
    fn may_delete(&self, entry: &Entry, value: &Entry) -> bool {
        let is_expired = entry.timestamp < self.full_hour - 24 * HOUR;
        let is_value = !value.deleted && !value.registered;
        entry.deleted && is_expired && is_value && value.timestamp <= entry.timestamp
    }

    fn entry_at_any_time(&mut self, key: &str) -> Value {
        let timestamp = self.timestamp();
        self.new_entry(key, timestamp)
    }

    fn new_key(&mut self) -> String {
        let name = self.draw(names());
        if self.random.random_ratio(1, 15) {
            // The longest valid key, or a key with one more byte.
            let padding = self.pick(&[256, 256, 257]) - name.len();
            return name + &"k".repeat(padding);
        }
        name
    }

    /// Most timestamps are close together. The others stay at least an hour away from the limits of
    /// MGP1-STO-007 and MGP1-STO-010.
    fn timestamp(&mut self) -> u64 {
        let base = self.full_hour;
        if self.random.random_ratio(4, 5) {
            return base + self.random.random_range(0..4);
        }

        // Expired as a tombstone, not yet expired, ahead but accepted, and too far ahead.
        let hours = [base - 25 * HOUR, base - 22 * HOUR, base + 23 * HOUR, base + 26 * HOUR];

        // Both are less than `base`, but greater if compared as text or as 32-bit integers.
        let greater_as_text = 999_999_999_999;
        let greater_in_32_bits = (base >> 32 << 32) - (1 << 32) - 1;
        let extremes = [0, MAX_INTEGER, greater_as_text, greater_in_32_bits];
        self.pick(&[hours, extremes].concat())
    }

    fn new_entry(&mut self, key: &str, timestamp: u64) -> Value {
        let writer = self.pick(&WRITERS);
        let value = self.draw(values());
        let plain = entry(value.clone(), timestamp, writer);
        match self.random.random_range(0..24) {
            0..4 => tombstone(timestamp, writer),
            4..9 => registration(value, timestamp, writer),
            // Defaults and unknown fields are not part of the canonical form.
            9 => with(with(plain, "deleted", json!(false)), "registered", Value::Null),
            10 => with(plain, "version", json!(2)),
            11 => without(plain, "value"),
            12 => with(tombstone(timestamp, writer), "value", Value::Null),
            // This tombstone is invalid even though many languages treat its value as false.
            13 => {
                let value = self.pick(&[json!(0), json!(""), json!(false), json!([]), json!({})]);
                with(tombstone(timestamp, writer), "value", value)
            }
            14 => self.entry_at_size_limit(key, timestamp, writer),
            _ => plain,
        }
    }

    /// The largest valid entry, or an entry with one more byte.
    fn entry_at_size_limit(&mut self, key: &str, timestamp: u64, writer: &str) -> Value {
        let text = self.draw(names());
        let padded =
            |length: usize| entry(json!(text.clone() + &"v".repeat(length)), timestamp, writer);
        let size = Entry::read(&padded(0)).map_or(0, |entry| entry.canonical(key).len());
        let wanted_size = MAX_ENTRY_SIZE + self.pick(&[0, 0, 1]);
        padded(wanted_size.saturating_sub(size))
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.random.random_range(0..choices.len())].clone()
    }

    fn draw<S: Strategy>(&mut self, strategy: S) -> S::Value {
        strategy.new_tree(&mut self.runner).expect("these strategies reject nothing").current()
    }
}
