//! A registration that another node replaces or deletes no longer belongs to its first
//! writer, so that writer must never write it again.

use std::sync::Arc;

use serde_json::{Value, json};

use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::spec::message::{entry, registration, tombstone, wall_ms};
use crate::udp::{Node, UdpHarness, UdpPeer};
use crate::verdict::{CaseError, LoggedDatagram};

/// For each case, the registrations that a member deletes, overwrites and registers itself.
const TAKEN_OVER_KEYS: [&str; 3] = ["deleted", "overwritten", "registered"];
const DROPPED_KEYS: [&str; 3] = ["evicted", "replaced", "expired"];
/// The value of the node's own registrations.
const OWN: &str = "own";
/// The `tombstoneRetention` of [`forgetful_node`], in `gossipInterval`s. It is short, so that a
/// case sees the time of a renewal and the expiry of the member's entries.
const RETENTION_INTERVALS: u64 = 16;
/// The time between two reads of the registrations, in `gossipInterval`s. A node that wrongly
/// restores a registration does so within one interval and a tick (MGP1-STO-016), so the next read
/// shows it. A correct node never restores these registrations.
const READ_INTERVALS: u64 = 3;
/// How far ahead the member dates its entries, in `gossipInterval`s, so that they beat a renewal
/// that happens before they arrive. If they take longer than this, the attempt does not count.
const LEAD_INTERVALS: u64 = 3;

pub(crate) fn cases() -> Vec<Case> {
    vec![taken_over(), dropped_tombstone()]
}

fn taken_over() -> Case {
    let case = declare(
        "MGP1-STO-016/taken-over",
        "writes its registration again after another node has replaced or deleted it",
    )
    .describe(
        "The node's command writes registrations. A member replaces three of them with a \
         tombstone, a plain value and a registration of its own. Three `gossipInterval`s later, \
         it sends newer registrations of the node's id from an earlier start for the same keys. \
         After each of the two messages, the suite requests the keys by SYNC, and expects that \
         the node has written none of its registrations again.",
    );
    case.over_udp(|harness| {
        // This case needs no limits, but sharing a node saves a start.
        let node = match forgetful_node(harness) {
            Err(CaseError::Skipped(_)) => harness.start_node(settings())?,
            node => node?,
        };

        let takeover = Takeover::send_newer_entries(harness, &node, TAKEN_OVER_KEYS)?;
        takeover.check_stay_gone(READ_INTERVALS, "another node replaced or deleted it")?;

        // The node has no registration left to restore, so these entries must not bring one back.
        let previous = registration(json!("previous"), takeover.time + 1, "iut");
        let entries = TAKEN_OVER_KEYS.iter().map(|key| (*key, previous.clone())).collect();
        takeover.member.send_entries(entries);

        let cause = "another node took the key over, and an entry of an earlier run followed";
        takeover.check_stay_gone(READ_INTERVALS, cause)
    })
}

fn dropped_tombstone() -> Case {
    let case = declare(
        "MGP1-STO-016/dropped-tombstone",
        "brings a deleted registration back when the tombstone is gone, or at its next renewal",
    )
    .describe(
        "The node's command writes registrations, and sets `maxTombstones` to 1 and, without \
         keys, `tombstoneRetention` to 16 `gossipInterval`s. A member replaces three \
         registrations with a tombstone, a plain value and a registration of its own. A second \
         tombstone in the same message makes the node drop the first. The suite requests the keys \
         by SYNC for 24 `gossipInterval`s, and expects that the node writes none of its \
         registrations again, even after the member's registration has expired.",
    );
    case.over_udp(|harness| {
        let node = forgetful_node(harness)?;
        let takeover = Takeover::send_newer_entries(harness, &node, DROPPED_KEYS)?;
        let cause = "another node replaced or deleted it, even if that entry has been dropped";
        // The last read comes after the member's entries have expired.
        let until_expiry = LEAD_INTERVALS + RETENTION_INTERVALS;
        takeover.check_stay_gone(until_expiry + READ_INTERVALS, cause)
    })
}

fn settings() -> NodeSettings {
    let keys = TAKEN_OVER_KEYS.into_iter().chain(DROPPED_KEYS);
    let register = keys.map(|key| (key.to_owned(), json!(OWN))).collect();
    NodeSettings { register, ..NodeSettings::patient() }
}

/// Returns a node that keeps one tombstone, and only for a short time.
fn forgetful_node(harness: &UdpHarness<'_>) -> Result<Arc<Node>, CaseError> {
    let mut limits = vec![("max_tombstones", 1)];
    // With keys, `tombstoneRetention` must be at least three times `sealWindow`.
    if !harness.has_keys() {
        let retention = RETENTION_INTERVALS * harness.timing().gossip_interval;
        limits.push(("tombstone_retention_ms", retention));
    }
    harness.shared_node_with("takeovers", NodeSettings { limits, ..settings() })
}

/// A member that has replaced or deleted three registrations of the node.
struct Takeover<'a> {
    harness: &'a UdpHarness<'a>,
    node: &'a Node,
    member: UdpPeer,
    keys: [&'static str; 3],
    /// The `timestamp` of the member's entries, and their datagram.
    time: u64,
    datagram: Option<LoggedDatagram>,
}

impl<'a> Takeover<'a> {
    /// Sends one GOSSIP with a tombstone, a value and a registration for the three keys.
    fn send_newer_entries(
        harness: &'a UdpHarness<'a>,
        node: &'a Node,
        keys: [&'static str; 3],
    ) -> Result<Self, CaseError> {
        let member = harness.join_member("member", node)?;
        for key in keys {
            let is_written =
                harness.wait_until(|| Ok(member.fetch_entry(key)?.as_ref().is_some_and(is_own)))?;
            expect("MGP1-STO-008", format!("the registration {key:?} of the command line"))
                .that(is_written, "no entry of this node for that key")?;
        }

        let [deleted, overwritten, registered] = keys;
        let time = wall_ms() + LEAD_INTERVALS * node.timing.gossip_interval;
        member.send_entries(json!({
            deleted: tombstone(time, "member"),
            overwritten: entry(json!(1), time, "member"),
            registered: registration(json!(1), time, "member"),
            // With room for one tombstone, this tombstone evicts the first one in the same step.
            format!("after {deleted}"): tombstone(time + 1, "member"),
        }));
        let datagram = member.last_sent();

        if member.ping_and_wait()?.sent_at() >= time {
            return Err(CaseError::disturbed("entries that arrive before their `timestamp`"));
        }
        Ok(Self { harness, node, member, keys, time, datagram })
    }

    /// Checks for this many `gossipInterval`s that the node holds none of its registrations.
    fn check_stay_gone(&self, intervals: u64, cause: &str) -> Result<(), CaseError> {
        let member = &self.member;
        let pacer = self.harness.pacer(self.node)?;

        for _ in 0..intervals.div_ceil(READ_INTERVALS) {
            pacer.wait(READ_INTERVALS * self.node.timing.gossip_interval)?;
            for key in self.keys {
                let response = member.fetch_sync_response(|| member.send_entry_request(key))?;
                let own = response.entry(key).filter(|entry| is_own(entry));
                let expected = format!("the registration {key:?} to stay gone after {cause}");
                expect("MGP1-STO-016", expected)
                    .showing(&self.datagram)
                    .showing(&response)
                    .none(own, Value::to_string)?;
            }
        }
        Ok(())
    }
}

fn is_own(entry: &Value) -> bool {
    entry["value"] == OWN
}
