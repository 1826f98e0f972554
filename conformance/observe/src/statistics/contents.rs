//! Checks what a node's messages must contain: heartbeats, recent entries and the right `updated`.

use std::collections::HashMap;

use serde_json::{Value, json};

use super::rule::Rules;
use super::{ObservedMessage, Settings};
use crate::oracle::canonical;

/// The unit of the age in a heartbeat.
const AGE_UNIT_MS: u64 = 100;

/// The last heartbeat that a node sent for a member.
#[derive(Debug)]
struct Heartbeat {
    /// The timestamp of the message.
    sent: u64,
    /// The age in the heartbeat, in units of [`AGE_UNIT_MS`].
    age: u64,
}

/// A recent write of the node itself.
#[derive(Debug)]
struct OwnWrite {
    timestamp: u64,
    /// The approximate number of bytes that the entry takes in a message.
    size: usize,
}

/// What a node's earlier messages contained.
#[derive(Debug, Default)]
pub(super) struct Contents {
    /// Whether the node's first message with the current `updated` shows that it already had
    /// members.
    has_kept_members: bool,
    /// The `updated` and the metadata in the node's last answer.
    last_answer: Option<(u64, Value)>,
    /// The members that the node considers ALIVE.
    alive: HashMap<String, Heartbeat>,
    /// The node's own recent writes, by key.
    written: HashMap<String, OwnWrite>,
}

impl Contents {
    /// Notes that `updated` has changed, because the node restarted or changed its metadata.
    pub(super) fn on_new_updated(&mut self, is_first: bool, message: &ObservedMessage<'_>) {
        // A new node has no members, so its first message is a PING or an answer to one.
        self.has_kept_members = !is_first
            && (message.kind.is_gossip() || message.kind.is_sync() || message.heartbeats.is_some());
        self.alive.clear();
        self.written.clear();
    }

    pub(super) fn on_sent(
        &mut self,
        message: &ObservedMessage<'_>,
        settings: &Settings,
        rules: &mut Rules,
    ) {
        // Nodes estimate sizes differently, so the suite expects more content only in a datagram
        // that is less than half full.
        let room = (settings.max_packet_size / 2).saturating_sub(message.datagram.payload.len());
        let interval = settings.interval;
        if message.kind.is_pong() {
            self.check_updated(message, rules);
        }

        if message.is_round && room > 0 {
            self.check_heartbeats(message, interval, rules);
        }
        for (member, age) in message.heartbeats.into_iter().flatten() {
            let age = age.as_u64().unwrap_or_default();
            self.alive.insert(member.clone(), Heartbeat { sent: message.timestamp, age });
        }

        // A node with keys sends entries in a separate message.
        let has_entries =
            message.is_round || (message.kind.is_pong() && message.heartbeats.is_some());
        if has_entries && !message.datagram.is_sealed {
            self.check_entries(message, interval, room, rules);
        }
        if !message.kind.is_sync() {
            self.note_writes(message);
        }
    }

    fn note_writes(&mut self, message: &ObservedMessage<'_>) {
        for (key, entry) in message.entries.into_iter().flatten() {
            if entry["sourceNode"] == message.sender {
                let size = canonical(entry).len() + key.len() + 8;
                let timestamp = entry["timestamp"].as_u64().unwrap_or_default();
                self.written.insert(key.clone(), OwnWrite { timestamp, size });
            }
        }
    }

    /// Checks that `updated` changes only after a restart, or together with the metadata.
    fn check_updated(&mut self, message: &ObservedMessage<'_>, rules: &mut Rules) {
        let metadata = message.data["metadata"].clone();
        if let Some((before, old_metadata)) = &self.last_answer
            && *before != message.updated
        {
            let is_justified = !self.has_kept_members || *old_metadata != metadata;
            rules.entry("updated").or_default().count(is_justified, || {
                let expected = "the same `updated` until it starts again or changes its metadata";
                let actual = format!("{before}, then {}", message.updated);
                message.failure("MGP1-ENV-001", expected, actual)
            });
        }
        self.last_answer = Some((message.updated, metadata));
    }

    /// Checks that a round has a heartbeat for each member that must still be ALIVE.
    fn check_heartbeats(
        &mut self,
        message: &ObservedMessage<'_>,
        interval: u64,
        rules: &mut Rules,
    ) {
        // A member is ALIVE for 3.5 intervals after it was last heard from. The check uses 2.5
        // intervals to allow for delays.
        self.alive.retain(|_, heartbeat| {
            let silence = message.timestamp.abs_diff(heartbeat.sent) + heartbeat.age * AGE_UNIT_MS;
            2 * silence <= 5 * interval
        });
        if self.alive.is_empty() {
            return;
        }

        let is_named =
            |member: &str| message.heartbeats.is_some_and(|all| all.contains_key(member));
        let missing = self.alive.keys().find(|member| !is_named(member));
        rules.entry("heartbeats").or_default().count(missing.is_none(), || {
            let member = missing.map_or("", String::as_str);
            let expected = format!("a heartbeat of {member}, which is ALIVE in another message");
            message.failure("MGP1-DIS-002", expected, "none")
        });
    }

    /// Checks that a message has at least one of the node's recent writes that fit into `room`.
    fn check_entries(
        &mut self,
        message: &ObservedMessage<'_>,
        interval: u64,
        room: usize,
        rules: &mut Rules,
    ) {
        let now = message.timestamp;
        // An entry is recent for 3 intervals. The check uses 2.6 intervals to allow for delays.
        self.written.retain(|_, write| 10 * now.abs_diff(write.timestamp) <= 26 * interval);
        // Within one millisecond, the message may have been built before the write.
        let due: Vec<(&String, u64)> = self
            .written
            .iter()
            .filter(|(_, write)| write.timestamp < now && write.size < room)
            .map(|(key, write)| (key, now - write.timestamp))
            .collect();

        // A faulty node may drop an entry after its next round, which comes within 1.1 intervals.
        // Older entries are counted separately so that this bug shows.
        for is_old in [false, true] {
            let mut due = due.iter().filter(|(_, age)| (10 * age > 12 * interval) == is_old);
            let Some((key, age)) = due.clone().next() else { continue };
            let has_one =
                due.any(|(key, _)| message.entries.is_some_and(|all| all.contains_key(*key)));

            let (name, requirement) = match (message.is_round, is_old) {
                (true, false) => ("entries", "MGP1-DIS-002"),
                (true, true) => ("older entries", "MGP1-DIS-002"),
                (false, _) => ("entries in answers", "MGP1-LIV-002"),
            };
            rules.entry(name).or_default().count(has_one, || {
                let expected = format!("the entry {key}, written {age} ms ago", key = json!(key));
                message.failure(requirement, expected, "none")
            });
        }
    }
}
