//! Checks that the node stores the entries of a decode vector, or of a merge vector.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::{P1_ADDRESS, P1_TIME, Reads, SentVector, VectorSender, replace, unique_time};
use crate::cases::udp::shared::entries::expected_entry;
use crate::oracle::{self, Decoded, json_equal, sealed};
use crate::spec::fixtures::{Decode, Merge, Vector};
use crate::spec::message::wall_ms;
use crate::udp::ReceivedDatagram;
use crate::verdict::{CaseError, LoggedDatagram, Origin, Violation};

/// The longest valid key (MGP1-STO-001). No SYNC response can show a longer one.
const MAX_KEY_BYTES: usize = 256;
/// A later timestamp in a vector is meant relative to its wall clock. The vectors' other timestamps
/// are tiny numbers, so any limit between the two would do.
const MIN_REALISTIC_TIME: u64 = P1_TIME / 2;

impl VectorSender<'_> {
    /// Sends the vector again with the member's address, and with new timestamps from `offset` on.
    /// Its valid entries must replace older entries, and its invalid entries must have no effect.
    pub(super) fn check_entries(
        &self,
        vector: &Vector<Decode>,
        offset: usize,
    ) -> Result<(), CaseError> {
        let datagram = self.with_new_timestamps(&vector.data.datagram, offset);
        let (data, skipped) = match oracle::decode(&datagram) {
            Decoded::Accepted { mut message, skipped } => (message.json["data"].take(), skipped),
            Decoded::Rejected { .. } => (json!({}), Vec::new()),
        };
        let changes = self.expected_changes(&data["localData"], &skipped)?;

        let seen = self.member.received_count();
        self.member.send_frame(&datagram);
        let sent = SentVector::last_from(&self.member, vector);
        self.harness.in_any_order(|| sent.check_node_answers(&self.member, "PING"))?;
        if !data["pingId"].is_null() {
            // The next vector from this socket must not get the credit for this answer.
            self.member.wait_since(seen, ReceivedDatagram::answers_handmade_probe);
        }

        for Change { key, before, wanted } in changes {
            let held = self.wait_for_entry(key, &before, &wanted)?;
            match sent.check_entry(key, held, wanted) {
                Err(CaseError::Violated(symptom)) if before.is_some() => {
                    // The vectors share their keys, so a newer entry has to replace an older one.
                    return Err(Violation { origin: Origin::MayBeSymptom, ..*symptom }.into());
                }
                result => result?,
            }
        }
        Ok(())
    }

    /// Returns the datagram with the member's address, and with new timestamps from `offset` on.
    fn with_new_timestamps(&self, original: &[u8], offset: usize) -> Vec<u8> {
        let (head, tail) = original.split_at(offset);
        let mut datagram = replace(head, P1_ADDRESS, &self.member.address().to_string());

        let time = unique_time();
        let tail = replace(tail, &P1_TIME.to_string(), &time.to_string());
        // In canonical order, `updated` follows the entries. A new value would look like a restart.
        let updated = |time| format!("\"updated\":{time}");
        datagram.extend(replace(&tail, &updated(time), &updated(P1_TIME)));
        datagram
    }

    /// Reads each key that a datagram names, and predicts its entry after that datagram.
    fn expected_changes<'k>(
        &self,
        entries: &'k Value,
        skipped: &'k [Value],
    ) -> Result<Vec<Change<'k>>, CaseError> {
        let valid_keys = entries.as_object().into_iter().flat_map(Map::keys).map(String::as_str);
        let keys = valid_keys.chain(skipped.iter().filter_map(|item| item["name"].as_str()));

        let mut changes = Vec::new();
        for key in keys.filter(|key| (1..=MAX_KEY_BYTES).contains(&key.len())) {
            let before = self.member.fetch_entry(key)?;
            let wanted = expected_entry(key, before.clone(), &entries[key]);
            changes.push(Change { key, before, wanted });
        }

        // Read the unchanged keys first, because only such a read waits until the node has handled
        // the whole datagram.
        changes.sort_by_key(|change| change.wanted != change.before);
        Ok(changes)
    }

    /// Sends the entries of a merge vector in their order and backward, each time with new keys.
    /// The node must hold the winning entry of each key.
    pub(crate) fn check_merge(&self, vector: &Vector<Merge>) -> Result<(), CaseError> {
        let steps = &vector.data.local_data;
        let suffixes = [unique_time(), unique_time()];
        let now = wall_ms();

        let mut expected = BTreeMap::new();
        let mut gossips = Vec::new();
        for (forward, backward) in steps.iter().zip(steps.iter().rev()) {
            // The two orders have different keys, so they do not wait for each other.
            self.member.wait_until_handled();
            for (entries, suffix) in [forward, backward].into_iter().zip(suffixes) {
                let mut sent = Map::new();
                for (key, entry) in entries.as_object().into_iter().flatten() {
                    let entry = moved_in_time(entry, vector.data.wall, now);
                    let key = if key.is_empty() { key.clone() } else { format!("{key}-{suffix}") };
                    let held = expected.remove(&key).flatten();
                    expected.insert(key.clone(), expected_entry(&key, held, &entry));
                    sent.insert(key, entry);
                }
                self.harness.in_any_order(|| self.member.send_entries(Value::Object(sent)));
                gossips.extend(SentVector::last_from(&self.member, vector).datagrams);
            }
        }
        self.member.wait_until_handled();

        for (key, wanted) in expected.into_iter().filter(|(key, _)| !key.is_empty()) {
            let has_key = |gossip: &&LoggedDatagram| {
                let decoded = oracle::decode(&sealed::readable(&gossip.bytes));
                let Some(message) = decoded.message() else { return false };
                message["data"]["localData"].get(&key).is_some()
            };
            let datagrams = gossips.iter().filter(has_key).cloned().collect();
            let held = self.wait_for_entry(&key, &None, &wanted)?;
            SentVector { vector, datagrams }.check_entry(&key, held, wanted)?;
        }
        Ok(())
    }

    /// Reads the entry of a key that must be `wanted` now, and was `before` the last input.
    fn wait_for_entry(
        &self,
        key: &str,
        before: &Option<Value>,
        wanted: &Option<Value>,
    ) -> Result<Option<Value>, CaseError> {
        let read = || self.member.fetch_entry(key);
        let is_wanted = |held: &Option<Value>| json_equal(&json!(held), &json!(wanted));
        match self.reads {
            Reads::UntilDeadline if !is_wanted(before) => {
                self.member.poll_for_effect(read, is_wanted)
            }
            _ => read(),
        }
    }
}

/// What a datagram must do to one key.
struct Change<'k> {
    key: &'k str,
    before: Option<Value>,
    wanted: Option<Value>,
}

/// Moves an entry from the vector's wall clock to `now`. A realistic timestamp keeps its distance
/// from the clock, and a tiny one stays.
fn moved_in_time(entry: &Value, vector_wall: u64, now: u64) -> Value {
    let mut entry = entry.clone();
    let time = entry["timestamp"].as_u64().unwrap_or(0);
    if time > MIN_REALISTIC_TIME {
        entry["timestamp"] = json!(now + time - vector_wall);
    }
    entry
}
