//! Checks that nodes relay entries unchanged, and never go back to an older entry.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

use serde_json::json;

use crate::oracle::pattern::short;
use crate::oracle::store::Entry;
use crate::oracle::{Message, json_equal};
use crate::spec::parameters;
use crate::verdict::Violation;

/// A concurrent node can read an entry for one message, and finish that message this much later than
/// another message with a newer entry.
const OVERLAP_MS: u64 = 100;

/// When a message was sent.
#[derive(Clone, Copy)]
struct Moment {
    /// The message's timestamp, by the sender's wall clock.
    timestamp: u64,
    /// The time by the capture's clock.
    captured: Duration,
}

impl Moment {
    /// Returns the milliseconds that have passed by both clocks. The sender's clock alone can be
    /// stepped, and the capture's clock alone includes delays in the network.
    fn since(self, earlier: Self) -> u64 {
        let by_capture = self.captured.saturating_sub(earlier.captured).as_millis();
        let by_sender = self.timestamp.saturating_sub(earlier.timestamp);
        by_sender.min(by_capture.try_into().unwrap_or(u64::MAX))
    }
}

/// What the nodes of one cluster sent.
#[derive(Default)]
pub(super) struct ObservedEntries {
    /// By key: the newest entry that its own writer sent, and other versions of the same write.
    versions: HashMap<String, Vec<Entry>>,
    /// By sender and key: the newest entry that it sent, and when it first did.
    sent: HashMap<SocketAddr, HashMap<String, (Entry, Moment)>>,
}

impl ObservedEntries {
    /// Forgets what a node sent, because it started again with an empty store.
    pub(super) fn restarted(&mut self, node: SocketAddr) {
        self.sent.remove(&node);
    }

    /// Checks the entries of a message that a node sent, and that was captured at that Unix time.
    pub(super) fn check(
        &mut self,
        node: SocketAddr,
        message: &Message,
        captured: Duration,
        gossip_interval: u64,
    ) -> Option<Violation> {
        // A node may go on gossiping a replaced entry while that entry is recent (chapter 7), which
        // is for three intervals and one tick.
        let recent = if message.kind.is_sync() { 0 } else { gossip_interval * 13 / 4 };
        let timestamp = message["timestamp"].as_u64().unwrap_or_default();
        let now = Moment { timestamp, captured };
        let entries = message["data"]["localData"].as_object()?;
        let sent = self.sent.entry(node).or_default();

        let mut first_violation = None;
        for (key, value) in entries {
            let Ok(entry) = Entry::check(key, value) else { continue };
            let is_writer = message["senderId"] == entry.source_node;
            let versions = self.versions.entry(key.clone()).or_default();
            let altered = check_version(versions, key, &entry, is_writer, timestamp);
            let outdated = check_order(sent, key, entry, now, recent);
            first_violation = first_violation.or(altered).or(outdated);
        }
        first_violation
    }
}

/// Records an entry among the known `versions` of its key. Returns a violation if the entry has the
/// writer and the timestamp of the newest write, but differs from all its versions.
fn check_version(
    versions: &mut Vec<Entry>,
    key: &str,
    entry: &Entry,
    is_writer: bool,
    message_timestamp: u64,
) -> Option<Violation> {
    if is_writer && entry.timestamp > message_timestamp {
        // The writer's clock is behind, so it used an older entry's timestamp plus one. If the
        // writer restarts without its store, its next write can get that timestamp again.
        versions.clear();
        return None;
    }
    if is_writer && versions.first().is_none_or(|newest| newest.timestamp < entry.timestamp) {
        *versions = vec![entry.clone()];
        return None;
    }

    let original = versions.first()?;
    let is_same_write =
        original.timestamp == entry.timestamp && original.source_node == entry.source_node;
    let is_known = |known: &Entry| json_equal(&known.to_value(), &entry.to_value());
    if !is_same_write || versions.iter().any(is_known) {
        return None;
    }

    let original = short(&original.to_value());
    let altered = short(&entry.to_value());
    // Other nodes will relay this version, so only the first node that sends it is reported.
    versions.push(entry.clone());
    Some(if is_writer {
        let expected = format!("a new timestamp for each write of {key}", key = json!(key));
        Violation::new("MGP1-STO-008", expected, format!("{original} and {altered}"))
    } else {
        let expected = format!("{key} as its writer sent it: {original}", key = json!(key));
        let actual = format!("{altered}, from this node or one before it");
        Violation::new("MGP1-JSN-014", expected, actual)
    })
}

/// Records an entry among those that a node has `sent`. Returns a violation if the node has sent a
/// newer entry for the key more than `recent` milliseconds ago.
fn check_order(
    sent: &mut HashMap<String, (Entry, Moment)>,
    key: &str,
    entry: Entry,
    now: Moment,
    recent: u64,
) -> Option<Violation> {
    let (before, at) = match sent.get(key) {
        Some((before, at)) if entry.order(before, key) == Ordering::Less => (before, *at),
        Some((before, _)) if entry.order(before, key) == Ordering::Equal => return None,
        _ => {
            sent.insert(key.to_owned(), (entry, now));
            return None;
        }
    };

    // An older entry can return legitimately: tombstones and registrations expire, including one
    // that the capture missed, and MGP1-STO-018 replaces future-dated entries. Messages can also be
    // reordered.
    let is_old = before.timestamp + parameters::default("tombstoneRetention") < now.timestamp;
    let is_future_dated = before.timestamp > at.timestamp;
    let can_go = before.deleted || before.registered || is_old || is_future_dated;
    if can_go || now.since(at) <= recent + OVERLAP_MS {
        return None;
    }

    let expected =
        format!("{key} not older than before: {}", short(&before.to_value()), key = json!(key));
    Some(Violation::new("MGP1-STO-006", expected, short(&entry.to_value())))
}
