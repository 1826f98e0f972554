//! The entries that a cluster should hold, according to the oracle's merge rule.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use super::cluster::{ProcessCluster, ScenarioError, StepResult};
use super::failure::StepFailure;
use super::node::ProcessNode;
use super::observer::StoreContents;
use crate::oracle::json_equal;
use crate::oracle::pattern::short;
use crate::oracle::store::Entry;
use crate::spec::message::wall_ms;
use crate::udp::Timeout;
use crate::verdict::Violation;

/// How many gossip rounds [`ExpectedStore::spread`] waits for a broadcast before it writes again.
const REWRITE_ROUNDS: u32 = 10;

/// A write that an observer makes at its node.
#[derive(Debug, Clone)]
pub struct ObserverWrite {
    /// The number of the node that receives the write.
    pub node: usize,
    /// The key to write.
    pub key: String,
    /// The new value, or `None` to delete the key.
    pub value: Option<Value>,
    /// Whether the write is dated one millisecond before the other writes of its batch.
    pub is_earlier: bool,
}

impl ObserverWrite {
    /// Sets a key at a node.
    pub fn set(node: usize, key: impl Into<String>, value: Value) -> Self {
        Self { node, key: key.into(), value: Some(value), is_earlier: false }
    }

    /// Deletes a key at a node.
    pub fn delete(node: usize, key: impl Into<String>) -> Self {
        Self { node, key: key.into(), value: None, is_earlier: false }
    }

    /// Dates the write before the other writes of its batch, so that it loses a conflict.
    #[must_use]
    pub fn earlier(self) -> Self {
        Self { is_earlier: true, ..self }
    }
}

struct Expected {
    entry: Entry,
    /// Whether only anti-entropy is certain to deliver the entry. A node broadcasts what it writes
    /// at startup before its peers have verified it, and they may ignore that broadcast.
    needs_sync: bool,
}

/// The expected store of a cluster. Nodes may hold additional keys of their own.
#[derive(Default)]
pub struct ExpectedStore {
    entries: BTreeMap<String, Expected>,
    /// The timestamp of the latest batch of writes.
    clock: u64,
}

impl ExpectedStore {
    /// Makes writes at the same time, and waits until each has reached the node that it is for.
    /// A node receives at most one write per key.
    pub fn write(
        &mut self,
        cluster: &mut ProcessCluster<'_>,
        writes: &[ObserverWrite],
    ) -> StepResult {
        // Even an earlier write of this batch must be newer than all writes of the previous batch.
        self.clock = wall_ms().max(self.clock + 2);
        let mut pending = vec![StoreContents::new(); cluster.nodes.len()];
        for write in writes {
            let entry = Entry {
                value: write.value.clone().unwrap_or_default(),
                timestamp: self.clock - u64::from(write.is_earlier),
                source_node: cluster.nodes[write.node].observer.id.clone(),
                deleted: write.value.is_none(),
                registered: false,
            };
            pending[write.node].insert(write.key.clone(), entry.clone());

            let held = self.entries.get(&write.key);
            if held.is_none_or(|held| entry.order(&held.entry, &write.key) == Ordering::Greater) {
                self.entries.insert(write.key.clone(), Expected { entry, needs_sync: false });
            }
        }

        let summary = "a node did not store the entries that its observer sent";
        cluster.wait(cluster.deadline(), summary, |cluster| {
            for (node, entries) in cluster.nodes.iter().zip(&pending) {
                node.observer.send(entries);
            }
            let mut nodes = cluster.nodes.iter().zip(&mut pending);
            nodes.try_for_each(|(node, entries)| confirm(node, entries))
        })
    }

    /// Makes writes, and waits until the stores converge.
    ///
    /// A node without anti-entropy never recovers a lost broadcast, and that is no bug. If the
    /// cluster has such a node, the writes are repeated with new timestamps until they arrive.
    pub fn spread(
        &mut self,
        cluster: &mut ProcessCluster<'_>,
        writes: &[ObserverWrite],
        limit: Duration,
    ) -> StepResult {
        let all_sync = cluster.running().all(|(_, node)| node.participant.claims("anti-entropy"));
        let timeout = Timeout::after(limit);
        loop {
            self.write(cluster, writes)?;
            if all_sync || timeout.is_over() {
                let limit = if all_sync { limit } else { REWRITE_ROUNDS * cluster.round };
                return self.expect_converged(cluster, limit, "the stores did not converge");
            }

            match self.expect_converged(cluster, REWRITE_ROUNDS * cluster.round, "") {
                // The stores still differ, so write again.
                Err(ScenarioError::Failed(failure)) if !failure.differences.is_empty() => {}
                result => return result,
            }
        }
    }

    /// Waits until a node holds entries that it writes itself, and adds them to the model. The node
    /// chooses the timestamps, so the timestamps in `entries` are ignored.
    pub fn adopt(
        &mut self,
        cluster: &mut ProcessCluster<'_>,
        number: usize,
        entries: &StoreContents,
    ) -> StepResult {
        let summary = format!("{} did not write its own entries", cluster.nodes[number].id);
        let written = cluster.wait(cluster.deadline(), &summary, |cluster| {
            let node = &cluster.nodes[number];
            let store = node.observer.store().map_err(|reason| node.unreadable(reason))?;
            let mut written = entries.clone();
            for (key, entry) in &mut written {
                entry.timestamp = store.get(key).map_or(0, |held| held.timestamp);
            }
            StepFailure::unless_empty(differences(node, &store, written.iter()))?;
            Ok(written)
        })?;

        for (key, entry) in written {
            self.entries.insert(key, Expected { entry, needs_sync: true });
        }
        Ok(())
    }

    /// Waits until every running node holds the expected entries.
    pub fn expect_converged(
        &self,
        cluster: &mut ProcessCluster<'_>,
        limit: Duration,
        summary: &str,
    ) -> StepResult {
        cluster.wait(limit, summary, |cluster| {
            let mut stores = Vec::new();
            for (_, node) in cluster.running() {
                let store = node.observer.store().map_err(|reason| node.unreadable(reason))?;
                stores.push((node, store));
            }

            // A writer may renew its registration at any time, and the newest version must then win.
            let renewed = |key: &String, entry: &Entry| {
                if !entry.registered {
                    return entry.clone();
                }
                let held = stores.iter().filter_map(|(_, store)| store.get(key));
                let timestamp = held.map(|held| held.timestamp).fold(entry.timestamp, u64::max);
                Entry { timestamp, ..entry.clone() }
            };

            let mut all_differences = Vec::new();
            for (node, store) in &stores {
                let syncs = node.participant.claims("anti-entropy");
                let mut due = Vec::new();
                for (key, expected) in &self.entries {
                    if syncs || !expected.needs_sync {
                        due.push((key, renewed(key, &expected.entry)));
                    }
                }
                let due = due.iter().map(|(key, entry)| (*key, entry));
                all_differences.extend(differences(node, store, due));
            }
            StepFailure::unless_empty(all_differences)
        })
    }
}

/// Removes the entries that the node has merged from `pending`, and fails if any remain.
fn confirm(node: &ProcessNode<'_>, pending: &mut StoreContents) -> Result<(), StepFailure> {
    if pending.is_empty() {
        return Ok(());
    }

    let store = node.observer.store().map_err(|reason| node.unreadable(reason))?;
    pending.retain(|key, sent| {
        // An altered copy of the write counts as merged. The convergence check reports it.
        let is_merged = |held: &Entry| {
            (held.timestamp, &held.source_node) == (sent.timestamp, &sent.source_node)
                || held.order(sent, key) == Ordering::Greater
        };
        !store.get(key).is_some_and(is_merged)
    });

    let Some((key, sent)) = pending.first_key_value() else { return Ok(()) };
    let violation = Violation::new(
        "MGP1-STO-006",
        format!(
            "{key} = {}, which a verified member sent repeatedly",
            describe(sent),
            key = json!(key)
        ),
        store.get(key).map_or_else(|| "no entry".to_owned(), describe),
    );
    let failure = StepFailure::with_differences(differences(node, &store, pending.iter()));
    Err(failure.blaming(node.finding(violation)))
}

/// Describes how a node's store differs from the expected entries, in a few lines.
fn differences<'a>(
    node: &ProcessNode<'_>,
    store: &StoreContents,
    expected: impl Iterator<Item = (&'a String, &'a Entry)>,
) -> Vec<String> {
    const SHOWN: usize = 5;
    let is_equal = |a: &Entry, b: &Entry| a == b || json_equal(&a.to_value(), &b.to_value());
    let wrong: Vec<_> = expected
        .filter(|(key, entry)| !store.get(*key).is_some_and(|held| is_equal(held, entry)))
        .collect();

    let id = &node.id;
    let mut lines: Vec<String> = wrong
        .iter()
        .take(SHOWN)
        .map(|(key, entry)| match store.get(*key) {
            Some(held) => {
                format!(
                    "{id} has {key} = {}; expected {}",
                    describe(held),
                    describe(entry),
                    key = json!(key)
                )
            }
            None => format!("{id} lacks {key} = {}", describe(entry), key = json!(key)),
        })
        .collect();
    if wrong.len() > SHOWN {
        lines.push(format!("{id} differs in {} more entries", wrong.len() - SHOWN));
    }
    lines
}

fn describe(entry: &Entry) -> String {
    let value = if entry.deleted { "a tombstone".to_owned() } else { short(&entry.value) };
    let verb = if entry.registered { "registered" } else { "written" };
    format!("{value} ({verb} by {} at {})", entry.source_node, entry.timestamp)
}
