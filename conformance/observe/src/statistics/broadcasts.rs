//! Checks that a node broadcasts each new entry, and dates each of its writes with the current
//! time.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use serde_json::json;

use super::ObservedMessage;
use super::rule::Rules;
use crate::ObservedViolation;

/// A write that is broadcast later than this after its timestamp counts as dated in the past.
const MAX_DELAY_MS: u64 = 1_000;

/// A key and a timestamp.
type Version = (String, u64);

/// A new entry that a node sent.
#[derive(Debug)]
struct NewEntry {
    is_own: bool,
    is_broadcast: bool,
    /// When the node first sent the entry, by the node's clock.
    at: u64,
    failure: ObservedViolation,
}

/// How an entry reached a node.
#[derive(Debug)]
struct Arrival {
    /// The capture time of the first message with the entry.
    at: Duration,
    /// Whether any SYNC carried the entry.
    is_by_sync: bool,
}

/// The entries that a node sent and received, except those that it sent in responses.
#[derive(Debug, Default)]
pub(super) struct Broadcasts {
    /// The timestamp of the node's first message in the capture.
    first: Option<u64>,
    /// The timestamp of the node's newest write of each key.
    written: HashMap<String, u64>,
    new: HashMap<Version, NewEntry>,
    received: HashMap<Version, Arrival>,
}

impl Broadcasts {
    pub(super) fn on_sent(
        &mut self,
        message: &ObservedMessage<'_>,
        interval: u64,
        rules: &mut Rules,
    ) {
        let now = message.timestamp;
        let first = *self.first.get_or_insert(now);
        // A node with keys sends all entries in separate messages, which look like broadcasts.
        if message.kind.is_sync() || message.datagram.is_sealed {
            return;
        }

        for (key, entry) in message.entries.into_iter().flatten() {
            let timestamp = entry["timestamp"].as_u64().unwrap_or_default();
            let is_own = entry["sourceNode"] == message.sender;
            let version = (key.clone(), timestamp);
            if let Some(known) = self.new.get_mut(&version) {
                known.is_broadcast |= message.kind.is_broadcast();
                continue;
            }

            if is_own {
                self.check_timestamp(message, key, timestamp, rules);
            }

            let is_new = match self.received.get(&version) {
                // An entry of another node is new if it has just arrived in a GOSSIP or an answer.
                Some(arrival) => {
                    let age = message.datagram.at.saturating_sub(arrival.at).as_millis();
                    !arrival.is_by_sync && age < u128::from(interval / 2)
                }
                None => is_own && now.checked_sub(timestamp).is_some_and(|age| age < interval),
            };

            // The broadcast may precede this message, so the capture must have begun early enough.
            if is_new && first + interval < timestamp.min(now) {
                let expected = format!(
                    "a broadcast of the new entry {key}: a GOSSIP without a pingId",
                    key = json!(key)
                );
                let actual = "only probes and answers have it";
                let failure = message.failure("MGP1-DIS-003", expected, actual);
                let is_broadcast = message.kind.is_broadcast();
                self.new.insert(version, NewEntry { is_own, is_broadcast, at: now, failure });
            }
        }
    }

    /// Notes one of the node's own entries, and checks the timestamp of a write that replaces
    /// another.
    fn check_timestamp(
        &mut self,
        message: &ObservedMessage<'_>,
        key: &str,
        timestamp: u64,
        rules: &mut Rules,
    ) {
        let Some(before) = self.written.insert(key.to_owned(), timestamp) else { return };
        if before == timestamp || !message.kind.is_broadcast() {
            return;
        }

        // Quick successive writes also get the previous timestamp plus one, so that is a
        // failure only if the timestamp is far in the past.
        let now = message.timestamp;
        let is_late = now.saturating_sub(timestamp) > MAX_DELAY_MS;
        if before + 1 == timestamp || !is_late {
            rules.entry("timestamps").or_default().count(!is_late, || {
                let expected =
                    format!("the time of the write of {key}, about {now}", key = json!(key));
                let actual = format!("{timestamp}, that of the entry before plus one");
                message.failure("MGP1-STO-008", expected, actual)
            });
        }
    }

    /// Returns whether the message has entries that the node did not have.
    pub(super) fn on_received(&mut self, message: &ObservedMessage<'_>) -> bool {
        let mut has_new = false;
        for (key, entry) in message.entries.into_iter().flatten() {
            let version = (key.clone(), entry["timestamp"].as_u64().unwrap_or_default());
            has_new |= !self.received.contains_key(&version) && !self.new.contains_key(&version);

            let first_arrival = Arrival { at: message.datagram.at, is_by_sync: false };
            let arrival = self.received.entry(version).or_insert(first_arrival);
            arrival.is_by_sync |= message.kind.is_sync();
        }
        has_new
    }

    /// Counts the broadcasts until `end`. After that time, the capture may lack some of them.
    pub(super) fn finish(self, end: u64, rules: &mut Rules) {
        // One missing datagram can hide the broadcast of many entries, so each datagram counts
        // once.
        let mut by_datagram: BTreeMap<u64, NewEntry> = BTreeMap::new();
        for entry in self.new.into_values().filter(|entry| entry.at < end) {
            let is_broadcast = entry.is_broadcast;
            let known = by_datagram.entry(entry.failure.number).or_insert(entry);
            known.is_broadcast |= is_broadcast;
        }

        for entry in by_datagram.into_values() {
            let name = if entry.is_own { "broadcasts" } else { "relayed broadcasts" };
            rules.entry(name).or_default().count(entry.is_broadcast, || entry.failure);
        }
    }
}
