//! Checks that a node stores what the scenario asked it to write (MGP1-STO-005, 008 and 009).

use std::collections::BTreeSet;

use serde_json::json;

use super::history::{Accepted, NodeRun, Snapshot, read_store, store_of};
use super::{CheckResult, Invariant, InvariantChecker, describe};
use crate::cluster::{Cluster, Write};
use crate::oracle::json_equal;
use crate::oracle::store::Entry;
use crate::verdict::CaseError;

/// The writes that one event has requested from a node.
pub(in crate::cluster) struct Batch<'w> {
    request: &'w Write,
    /// The node's store before the first write.
    before: Snapshot,
    /// Each requested key, with the reason if the node refused the write.
    pub(in crate::cluster) results: Vec<(String, Option<String>)>,
}

impl<'w> Batch<'w> {
    /// Call this before the first write, while the node is up.
    pub(in crate::cluster) fn begin(
        cluster: &mut Cluster<'_>,
        request: &'w Write,
    ) -> Result<Self, CaseError> {
        Ok(Self { request, before: store_of(cluster, request.node)?, results: Vec::new() })
    }
}

impl InvariantChecker<'_> {
    /// Compares a node's store with the writes that it has just accepted or refused.
    pub(in crate::cluster) fn after_writes(
        &mut self,
        cluster: &mut Cluster<'_>,
        Batch { request, before, results }: Batch<'_>,
    ) -> Result<(), CaseError> {
        let departure = cluster.departures.iter().rfind(|departed| departed.node == request.node);
        let after = match departure {
            // A stopping node can leave in the same call.
            Some(departure) if !cluster.nodes()[request.node].is_up() => {
                read_store(&departure.entries)
            }
            _ => store_of(cluster, request.node)?,
        };
        let tombstones = after.values().filter(|entry| entry.deleted).count() as u64;
        let is_full = after.len() as u64 - tombstones >= self.history.max_entries;
        let may_drop_tombstone = tombstones >= self.history.max_tombstones;

        let node = &cluster.nodes()[request.node];
        let run = NodeRun::latest(cluster, request.node);
        let wall = cluster.wall().saturating_add_signed(node.clock);

        for (key, refusal) in results {
            let old = before.get(&key);
            let new = after.get(&key);
            let wanted = Entry {
                value: request.value.clone().unwrap_or_default(),
                timestamp: new.map_or(wall, |entry| entry.timestamp),
                source_node: node.id.clone(),
                deleted: request.value.is_none(),
                registered: request.registered && request.value.is_some(),
            };
            let outcome = match &refusal {
                Some(reason) => check_refusal(&key, &wanted, old, is_full, reason),
                None if new.is_none() && wanted.deleted && may_drop_tombstone => CheckResult::Held,
                None => {
                    // The node's clock decides, unless an archived tombstone is dated later.
                    let follows_archived =
                        old.is_none() && self.may_follow_archived(cluster, &key, &wanted);
                    let wall = if follows_archived { wall.max(wanted.timestamp) } else { wall };
                    self.check_stored(&key, &wanted, old, new, wall, node.updated)
                }
            };
            self.record(cluster.now(), Invariant::LocalWrite, Some(&key), outcome);

            if refusal.is_none() {
                let accepted = Accepted {
                    entry: wanted,
                    run,
                    at: cluster.now(),
                    loss: None,
                    seen_by: BTreeSet::new(),
                };
                self.lease_watches.retain(|watch| watch.key != key);
                self.history.writes.entry(key).or_default().push(accepted);
            }
        }
        Ok(())
    }

    /// Checks the content and timestamp of `new`, which an accepted write has put in place of
    /// `old`. `wall` and `updated` belong to the writer.
    fn check_stored(
        &self,
        key: &str,
        wanted: &Entry,
        old: Option<&Entry>,
        new: Option<&Entry>,
        wall: u64,
        updated: u64,
    ) -> CheckResult {
        let id = &wanted.source_node;
        if wanted.deleted && old.is_none_or(|old| old.deleted) {
            let actual = format!(
                "{id} accepted the deletion of {key}, which does not exist",
                key = json!(key)
            );
            return CheckResult::Violated("MGP1-STO-009", actual);
        }

        if !new.is_some_and(|new| same_content(new, wanted) && new.source_node == *id) {
            let (requirement, what) = if wanted.deleted {
                ("MGP1-STO-009", format!("the deletion of {key}", key = json!(key)))
            } else {
                ("MGP1-STO-008", format!("the value {} for {key}", wanted.value, key = json!(key)))
            };
            let actual = format!("{id} accepted {what}, but holds {}", describe(key, new));
            return CheckResult::Violated(requirement, actual);
        }

        // MGP1-STO-008 dates a write after the entry that it replaces, unless that is future-dated.
        let latest_valid = wall.saturating_add(self.history.max_future_skew);
        let replaced = old.filter(|old| old.timestamp <= latest_valid);
        let due = replaced.map_or(wall, |old| wall.max(old.timestamp + 1));

        // MGP1-LEA-003 dates a registration at its writer's start or later. A node also need not
        // write a registration again that it already has.
        let is_allowed = wanted.timestamp == due
            || (wanted.registered && (wanted.timestamp == due.max(updated) || old == new));
        if !is_allowed {
            let actual = format!("{id} stored {}; the timestamp must be {due}", describe(key, new));
            return CheckResult::Violated("MGP1-STO-008", actual);
        }
        CheckResult::Held
    }
}

/// Whether two entries say the same, apart from their writers and timestamps.
pub(super) fn same_content(a: &Entry, b: &Entry) -> bool {
    a.deleted == b.deleted && a.registered == b.registered && json_equal(&a.value, &b.value)
}

/// Checks that a node had a reason to refuse a write. `old` is what the node held before.
fn check_refusal(
    key: &str,
    wanted: &Entry,
    old: Option<&Entry>,
    is_full: bool,
    reason: &str,
) -> CheckResult {
    let is_new_key = old.is_none_or(|old| old.deleted);
    let is_justified = if wanted.deleted {
        // A registration can be hidden from readers.
        is_new_key || old.is_some_and(|old| old.registered)
    } else {
        is_new_key && is_full
    };
    if is_justified || Entry::check(key, &wanted.to_value()).is_err() {
        return CheckResult::Held;
    }

    let (requirement, what) =
        if wanted.deleted { ("MGP1-STO-009", "deletion") } else { ("MGP1-STO-005", "write") };
    let id = &wanted.source_node;
    let actual = format!("{id} refused a valid {what} of {key} with {reason}", key = json!(key));
    CheckResult::Violated(requirement, actual)
}
