//! Checks that a node broadcasts each new entry, and dates each of its writes with the current
//! time.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use super::ObservedMessage;
use super::rule::Rules;
use crate::observe::ObservedViolation;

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

/// The entries that a node sent and received, except those that it sent in responses.
#[derive(Debug, Default)]
pub(super) struct Broadcasts {
    /// The timestamp of the node's first message in the capture.
    first: Option<u64>,
    /// The timestamp of the node's newest write of each key.
    written: HashMap<String, u64>,
    new: HashMap<Version, NewEntry>,
    /// The capture time at which the node received each entry, and whether a SYNC carried it.
    received: HashMap<Version, (Duration, bool)>,
}

impl Broadcasts {
    pub(super) fn sends(
        &mut self,
        message: &ObservedMessage<'_>,
        interval: u64,
        rules: &mut Rules,
    ) {
        let now = message.timestamp;
        let first = *self.first.get_or_insert(now);
        // A node with keys sends all entries in separate messages, which look like broadcasts.
        if message.kind == "SYNC" || message.datagram.is_sealed {
            return;
        }
        for (key, entry) in message.entries.into_iter().flatten() {
            let timestamp = entry["timestamp"].as_u64().unwrap_or_default();
            let is_own = entry["sourceNode"] == message.sender;
            let version = (key.clone(), timestamp);
            if let Some(known) = self.new.get_mut(&version) {
                known.is_broadcast |= message.is_broadcast();
                continue;
            }
            let delay = now.checked_sub(timestamp);
            if is_own {
                let before = self.written.insert(key.clone(), timestamp);
                let before = before.filter(|before| *before != timestamp);
                // Quick successive writes also get the previous timestamp plus one, so that is a
                // failure only if the timestamp is far in the past.
                let is_late = delay.is_some_and(|delay| delay > 1_000);
                let is_clear = |before| before + 1 == timestamp || !is_late;
                if message.is_broadcast() && before.is_some_and(is_clear) {
                    rules.entry("timestamps").or_default().count(!is_late, || {
                        let expected = format!("the time of the write of {key:?}, about {now}");
                        let actual = format!("{timestamp}, that of the entry before plus one");
                        message.failure("MGP1-STO-008", expected, actual)
                    });
                }
            }
            let is_new = match self.received.get(&version) {
                // An entry of another node is new if it has just arrived in a GOSSIP or an answer.
                Some((then, is_loaded)) => {
                    let age = message.datagram.at.saturating_sub(*then).as_millis();
                    !is_loaded && age < u128::from(interval / 2)
                }
                None => is_own && delay.is_some_and(|delay| delay < interval),
            };
            // The broadcast may precede this message, so the capture must have begun early enough.
            if is_new && first + interval < timestamp.min(now) {
                let expected =
                    format!("a broadcast of the new entry {key:?}: a GOSSIP without a pingId");
                let actual = "only probes and answers have it";
                let failure = message.failure("MGP1-DIS-003", expected, actual);
                let is_broadcast = message.is_broadcast();
                self.new.insert(version, NewEntry { is_own, is_broadcast, at: now, failure });
            }
        }
    }

    /// Returns whether the message has entries that the node did not have.
    pub(super) fn receives(&mut self, message: &ObservedMessage<'_>) -> bool {
        let mut has_new = false;
        for (key, entry) in message.entries.into_iter().flatten() {
            let version = (key.clone(), entry["timestamp"].as_u64().unwrap_or_default());
            has_new |= !self.received.contains_key(&version) && !self.new.contains_key(&version);
            let (_, is_loaded) =
                self.received.entry(version).or_insert((message.datagram.at, false));
            *is_loaded |= message.kind == "SYNC";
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
