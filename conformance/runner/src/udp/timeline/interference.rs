//! Decides whether a node's own keys, or a change of its metadata, can explain a failed step.
//!
//! A timeline describes a node that does only what its steps say. A node program may do more, and
//! the few steps that depend on the whole store or on `updated` then say nothing about the node.
//!
//! These excuses apply only over UDP. Behind an adapter, a node writes only on request, so it plays
//! the same timelines without them.

use serde_json::Value;

use super::script::UdpTimeline;
use crate::oracle::OwnActivity;
use crate::oracle::store::path;
use crate::spec::fixtures::Expect;

/// With more bytes of entries than this, a node may have to choose among its recent entries.
const ROOM_FOR_ENTRIES: usize = 600;

impl UdpTimeline {
    /// Returns the reason to skip a timeline that has failed at this step, if the node's own
    /// activity can explain the failure.
    ///
    /// If the timeline sets `maxEntries`, any key of the node's own excuses any failure, because
    /// the key takes a place in the store. The same holds for a tombstone and `maxTombstones`.
    pub(super) fn interference(&self, step: usize, own: &OwnActivity) -> Option<String> {
        let expect = self.steps().nth(step).and_then(|step| step.expect.clone());
        let expect = &expect.unwrap_or_default();
        if own.has_changed_metadata && self.depends_on_updated(expect) {
            let reason = "the timeline failed, possibly only because the node changes its metadata; \
                for a real result, turn those changes off";
            return Some(reason.to_owned());
        }

        let (key, _) = own.entries.iter().find(|(key, entry)| {
            let limit = if entry.deleted { "maxTombstones" } else { "maxEntries" };
            self.sets(limit) || self.depends_on_key(expect, key)
        })?;
        Some(format!(
            "the timeline failed, possibly only because the node writes keys of its own; for a real \
             result, turn off its writes of {key:?}"
        ))
    }

    fn depends_on_updated(&self, expect: &Expect) -> bool {
        let is_named = patterns(expect).any(|pattern| {
            let message = &pattern["message"];
            message.get("updated").is_some() || message["data"].get("metadata").is_some()
        });

        // `updated` decides who holds an id (MGP1-LIV-022), and who has run longer (MGP1-REC-014).
        let is_compared =
            self.timeline.peers.iter().any(|peer| peer.id == "iut" || peer.updated.is_some());
        // It is also the cutoff for the registrations of a node with a lease (MGP1-LEA-002).
        is_named || is_compared || self.sets("lease")
    }

    fn depends_on_key(&self, expect: &Expect, key: &str) -> bool {
        if expect.counts.contains_key("entries") {
            return true;
        }
        patterns(expect).any(|pattern| {
            let data = &pattern["message"]["data"];
            if pattern["message"]["type"] == "SYNC" {
                let names_digests = data["digests"]
                    .as_object()
                    .is_some_and(|digests| !digests.contains_key("$any"));
                return names_digests || self.requests(key);
            }

            let is_broadcast = data.get("pingId") == Some(&Value::Null);
            if is_broadcast {
                // A pattern that names no entry also counts the broadcasts of the key.
                return data["localData"].is_null();
            }
            data["localData"].is_object() && self.size_of_entries() > ROOM_FOR_ENTRIES
        })
    }

    /// Returns whether a peer requests a prefix below which the key lies.
    fn requests(&self, key: &str) -> bool {
        let path = path(key);
        self.received_data().any(|data| {
            let is_below = data["prefix"].as_str().is_some_and(|prefix| path.starts_with(prefix));
            is_below && data["digests"].is_object()
        })
    }

    fn size_of_entries(&self) -> usize {
        let entries = self.received_data().filter_map(|data| data.get("localData"));
        entries.map(|entries| entries.to_string().len()).sum()
    }

    fn received_data(&self) -> impl Iterator<Item = &Value> {
        self.messages().map(|message| &message["data"])
    }
}

fn patterns(expect: &Expect) -> impl Iterator<Item = &Value> {
    expect.sent.iter().chain(&expect.not_sent)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::oracle::store::Entry;
    use crate::spec::message::entry;

    #[test]
    fn a_nodes_own_activity_excuses_only_the_steps_that_depend_on_it() {
        let script = UdpTimeline::try_from(json!({"wall": 0, "steps": [
            {"at": 0, "expect": {"entries": {"k": null}, "sent": [{"message": {"type": "PONG"}}]}},
            {"at": 0, "expect": {"counts": {"entries": 0}}},
            {"at": 0, "expect": {"notSent": [{"message": {"updated": {"$gt": 1}}}]}},
        ]}))
        .unwrap();

        let excused = |own| [0, 1, 2].map(|step| script.interference(step, &own).is_some());
        let entries = [("own".to_owned(), Entry::read(&entry(json!(1), 1, "iut")).unwrap())].into();
        let idle = OwnActivity::default;

        assert_eq!(excused(idle()), [false, false, false]);
        assert_eq!(excused(OwnActivity { entries, ..idle() }), [false, true, false]);
        assert_eq!(
            excused(OwnActivity { has_changed_metadata: true, ..idle() }),
            [false, false, true]
        );
    }
}
