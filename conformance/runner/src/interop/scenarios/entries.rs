//! Scenarios about the store on a network without faults.

use std::time::SystemTime;

use serde_json::{Value, json};

use super::values::{awkward, hard_to_canonicalize, own_entry};
use crate::interop::cluster::{ProcessCluster, StepResult};
use crate::interop::failure::StepFailure;
use crate::interop::model::{ExpectedStore, ObserverWrite};
use crate::interop::node::ProcessNode;
use crate::interop::observer::StoreContents;
use crate::oracle::pattern::short;
use crate::oracle::store::prefix_digest;
use crate::oracle::{Message, json_equal};
use crate::verdict::Violation;

/// Enough entries for an exchange that descends two levels of the hash tree.
const LATE_JOIN_ENTRIES: usize = 2_000;
/// A node that breaks ties incorrectly picks the right winner of half of them by chance.
const TIES: usize = 16;

pub fn values(cluster: &mut ProcessCluster<'_>) -> StepResult {
    cluster.form(0)?;

    let mut writes = Vec::new();
    for (number, node) in cluster.running() {
        for (key, value) in awkward(&node.id, &node.observer.id) {
            writes.push(ObserverWrite::set(number, key, value));
        }
        writes.push(ObserverWrite::set(number, format!("{}/कुंजी 🔑\"\\", node.id), json!(number)));
    }

    ExpectedStore::default().spread(cluster, &writes, cluster.deadline())
}

pub fn own_writes(cluster: &mut ProcessCluster<'_>) -> StepResult {
    for node in &mut cluster.nodes {
        node.settings.set = awkward(&node.id, &node.id);
    }
    cluster.form(0)?;

    let mut model = ExpectedStore::default();
    for number in cluster.numbers() {
        let node = &cluster.nodes[number];
        let written = node.settings.set.iter().cloned();
        let written: StoreContents =
            written.map(|(key, value)| (key, own_entry(&node.id, value))).collect();
        model.adopt(cluster, number, &written)?;
    }
    model.expect_converged(cluster, cluster.deadline(), "the stores did not converge")
}

pub fn digests(cluster: &mut ProcessCluster<'_>) -> StepResult {
    cluster.form(0)?;

    let mut writes = Vec::new();
    for (number, node) in cluster.running() {
        let key = |name: &str| format!("{}/{name}", node.id);
        let values = hard_to_canonicalize();
        writes.extend(values.map(|(name, value)| ObserverWrite::set(number, key(name), value)));
        writes.push(ObserverWrite::delete(number, key("deleted")));
    }
    ExpectedStore::default().spread(cluster, &writes, cluster.deadline())?;

    let converged = SystemTime::now();
    cluster.wait(cluster.deadline(), "equal stores did not get equal digests", |cluster| {
        for (number, node) in cluster.running() {
            let store = node.observer.store().map_err(|reason| node.unreadable(reason))?;
            let digests = root_digests(&store);
            check_response(node, &digests)?;
            // Without the relay, only the requests that happen to go to the observer are visible.
            if cluster.is_relayed && node.participant.claims("anti-entropy") {
                check_requests(node, &cluster.messages(number, converged, |_| true), &digests)?;
            }
        }
        Ok(())
    })
}

/// Returns the digests that a request for the empty prefix must carry for this store.
fn root_digests(store: &StoreContents) -> Value {
    let digest = |digit: char| {
        let entries = store.iter().map(|(key, entry)| (key.as_str(), entry));
        Some((digit.to_string(), json!(prefix_digest(&digit.to_string(), entries)?)))
    };
    Value::Object("0123456789abcdef".chars().filter_map(digest).collect())
}

/// Checks that a node finds nothing to send to a peer whose store equals its own.
fn check_response(node: &ProcessNode<'_>, digests: &Value) -> Result<(), StepFailure> {
    let response = node.observer.sync("", digests).map_err(|reason| node.unreadable(reason))?;
    let entries = response.get("data/localData").as_object().into_iter().flatten();
    let keys: Vec<&String> = entries.map(|(key, _)| key).collect();
    let more = response.get("data/more").as_str().unwrap_or_default();
    if keys.is_empty() && more.is_empty() {
        return Ok(());
    }

    let actual = format!("the entries {} and `more` = {more:?}", short(&json!(keys)));
    let difference = format!("{} responds to the digests of its own store with {actual}", node.id);
    let expected = "an empty response to a request with the digests of the node's own store";
    let violation = Violation::new("MGP1-SYN-003", expected, actual);
    Err(StepFailure::with_differences([difference]).blaming(node.finding(violation)))
}

/// Checks that the latest exchange that a node started has the right digests.
fn check_requests(
    node: &ProcessNode<'_>,
    sent: &[Message],
    digests: &Value,
) -> Result<(), StepFailure> {
    let bodies = sent
        .iter()
        .filter(|message| message.kind.is_sync_request())
        .map(|message| &message["data"]);
    let mut requests = bodies.filter(|data| data["prefix"] == "");
    let difference = match requests.next_back().map(|data| &data["digests"]) {
        Some(actual) if json_equal(actual, digests) => return Ok(()),
        Some(actual) => format!("{} sends the digests {actual}; expected {digests}", node.id),
        None => format!("{} starts no anti-entropy exchange", node.id),
    };
    Err(StepFailure::with_differences([difference]))
}

pub fn conflict(cluster: &mut ProcessCluster<'_>) -> StepResult {
    cluster.form(0)?;

    let mut writes = Vec::new();
    for (number, node) in cluster.running() {
        let value = json!(node.id);
        // All nodes write these keys with the same timestamp.
        for tie in 0..TIES {
            writes.push(ObserverWrite::set(number, format!("tie/{tie}"), value.clone()));
        }

        // Each node has three keys for which its own write is the latest.
        for (winner, winning_node) in cluster.running() {
            let key = |name: &str| format!("{name}-by/{}", winning_node.id);
            let set = |name: &str| ObserverWrite::set(number, key(name), value.clone());
            let delete = |name: &str| ObserverWrite::delete(number, key(name));
            writes.extend(if number == winner {
                [set("overwritten"), delete("deleted"), set("recreated")]
            } else {
                [set("overwritten"), set("deleted"), delete("recreated")]
                    .map(ObserverWrite::earlier)
            });
        }
    }

    ExpectedStore::default().spread(cluster, &writes, cluster.deadline())
}

pub fn late_join(cluster: &mut ProcessCluster<'_>) -> StepResult {
    cluster.add(0)?;
    let write = |index: usize| ObserverWrite::set(0, format!("key-{index}"), json!(index));
    let mut model = ExpectedStore::default();
    model.write(cluster, &(0..LATE_JOIN_ENTRIES).map(write).collect::<Vec<_>>())?;

    // The first node has the last turn, for which it restarts with an empty store.
    for newcomer in cluster.numbers().skip(1).chain([0]) {
        cluster.stop(newcomer);
        cluster.add(newcomer)?;
        let summary = format!("{} did not load the store", cluster.nodes[newcomer].id);
        model.expect_converged(cluster, 2 * cluster.deadline(), &summary)?;
    }
    Ok(())
}
