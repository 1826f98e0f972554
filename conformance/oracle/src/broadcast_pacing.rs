//! Checks the interval between a node's broadcasts (MGP1-DIS-004).

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::Message;
use crate::verdict::Violation;

/// This many broadcast datagrams from a member let a node broadcast early.
pub(crate) const ECHOES: usize = 12;

/// When a node received its entries, and when it last broadcast. Times are in milliseconds.
#[derive(Debug, Clone, Default)]
pub(super) struct BroadcastPacing {
    /// The node's `broadcastInterval`.
    interval: u64,
    /// When the node's last broadcast began.
    last_broadcast: u64,
    arrivals: BTreeMap<EntryVersion, Arrivals>,
    /// How many broadcast datagrams the node has received.
    echoes: usize,
    /// When the node broadcast early. Several peers can report the same broadcast, with times that
    /// differ by a millisecond.
    early: BTreeSet<u64>,
}

/// When the node received an entry.
#[derive(Debug, Clone)]
struct Arrivals {
    first: u64,
    last: u64,
}

/// Identifies one write of a key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct EntryVersion {
    key: String,
    timestamp: Option<u64>,
}

impl BroadcastPacing {
    pub(super) fn new(interval: u64) -> Self {
        Self { interval, ..Self::default() }
    }

    /// Notes when the entries of a received message arrived.
    pub(super) fn note_arrivals(&mut self, message: &Message, wall: u64) {
        self.echoes += usize::from(message.kind.is_broadcast());
        for entry in entries(message) {
            self.arrivals.entry(entry).or_insert(Arrivals { first: wall, last: wall }).last = wall;
        }
    }

    /// Checks the pause between broadcasts. One broadcast can take several datagrams and some time,
    /// so only an entry that arrived after its first datagram shows that the next one has begun.
    pub(super) fn check(&mut self, at: u64, message: &Value) -> Result<(), Violation> {
        if self.may_be_reply(message) {
            return Ok(());
        }

        let arrivals = entries(message).filter_map(|entry| self.arrivals.get(&entry));
        let newest = arrivals.map(|arrivals| arrivals.first).max();
        // A node can read its clock just before an entry arrives.
        if newest.is_none_or(|arrival| at.min(arrival) <= self.last_broadcast) {
            self.last_broadcast = self.last_broadcast.min(at);
            return Ok(());
        }

        let pause = at.saturating_sub(self.last_broadcast);
        self.last_broadcast = at;
        // The clocks of a node can differ by a millisecond.
        if pause + 1 >= self.interval {
            return Ok(());
        }

        let is_excused =
            self.early.range(at.saturating_sub(1)..=at.saturating_add(1)).next().is_some();
        if is_excused {
            return Ok(());
        }
        // Nobody sees when the node reads a datagram, so every datagram counts, but only once.
        if self.early.len() < self.echoes / ECHOES {
            self.early.insert(at);
            return Ok(());
        }
        let expected = format!("{} ms between two broadcasts", self.interval);
        Err(Violation::of_rate("MGP1-DIS-004", expected, format!("{pause} ms")))
    }

    /// Whether a message has only tombstones that beat an entry which arrived after them. It can
    /// then be the reply of MGP1-ARC-002, which is no broadcast.
    fn may_be_reply(&self, message: &Value) -> bool {
        let beats_later_arrival = |tombstone: EntryVersion| {
            let since = self.arrivals.get(&tombstone).map_or(0, |arrivals| arrivals.first);
            let oldest = EntryVersion { key: tombstone.key.clone(), timestamp: None };
            self.arrivals.range(oldest..tombstone).any(|(_, arrivals)| arrivals.last >= since)
        };

        let items = message["data"]["localData"].as_object();
        let are_tombstones =
            items.is_some_and(|items| items.values().all(|entry| entry["deleted"] == true));
        are_tombstones && entries(message).all(beats_later_arrival)
    }
}

fn entries(message: &Value) -> impl Iterator<Item = EntryVersion> {
    let entries = message["data"]["localData"].as_object().into_iter().flatten();
    entries.map(|(key, entry)| EntryVersion {
        key: key.clone(),
        timestamp: entry["timestamp"].as_u64(),
    })
}
