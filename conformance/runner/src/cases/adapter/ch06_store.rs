//! Chapter 6: the stores of a whole cluster.

use serde_json::{Value, json};
use simulation::time::Micros;

use crate::cases::{Case, Needs, declare};
use crate::cluster::{Cluster, Setup};
use crate::oracle::store::path;
use crate::verdict::CaseError;
use crate::virtual_time::claims;

pub(crate) fn deleted_keys() -> Case {
    const MAX_ENTRIES: usize = 10;
    /// Far more keys than fit, so a node that counts tombstones soon refuses a write.
    const KEYS: usize = 10 * MAX_ENTRIES;
    /// For nodes that cannot reconnect, `failureTimeout` is this many times as long as the
    /// partition.
    const TIMEOUT_FACTOR: u64 = 3;

    let case = declare(
        "MGP1-STO-011/deleted-keys-free-their-space",
        "counts deleted keys toward maxEntries, or takes them back from a node that was away",
    )
    .also(&["MGP1-SYN-001"])
    .describe(format!(
        "Three nodes whose timeouts and intervals are a tenth of the defaults have a `maxEntries` \
         of {MAX_ENTRIES} and a `fanout` of 1. They take turns to write and delete {KEYS} keys, \
         and must accept each write. Then three keys reach all nodes, and two of them are deleted \
         while node 2 is partitioned for 800 ms. When the partition has healed, both keys must be \
         deleted on all nodes and stay so, and the third must keep its value. Without the profile \
         `membership`, the partition lasts 600 ms and `failureTimeout` is {TIMEOUT_FACTOR} times \
         that, so that no member becomes DEAD."
    ));
    case.through_adapter(Needs::Cluster, |adapter| {
        let mut setup = Setup::of_nodes(3)
            .random_seed(3)
            .ten_times_faster()
            .with("maxEntries", MAX_ENTRIES)
            .with("fanout", 1);
        // Only `membership` reconnects DEAD members, so other nodes must not get beyond SUSPECT.
        let can_reconnect = claims(adapter, "profiles", "membership")?;
        let usual_timeout = setup.parameter("failureTimeout");
        if !can_reconnect {
            setup = setup.with("failureTimeout", TIMEOUT_FACTOR * usual_timeout);
        }
        let mut cluster = Cluster::joined(adapter, setup)?;

        write_and_delete_keys(&mut cluster, KEYS)?;

        for key in ["kept", "gone", "gone too"] {
            cluster.set(0, key, 1)?;
            cluster.expect_convergence("MGP1-DIS-003", key, json!(1))?;
        }

        cluster.separate(&[2]);
        cluster.delete(0, "gone")?;
        cluster.delete(1, "gone too")?;
        let partition_length =
            if can_reconnect { cluster.detection_time() } else { Micros::millis(usual_timeout) };
        cluster.run_for(partition_length)?;
        cluster.rejoin(&[2]);

        cluster.expect_convergence("MGP1-SYN-001", "gone", Value::Null)?;
        cluster.run_for(cluster.detection_time())?;
        cluster.expect_convergence("MGP1-STO-006", "gone", Value::Null)?;
        cluster.expect_convergence("MGP1-STO-006", "gone too", Value::Null)?;
        cluster.expect_convergence("MGP1-STO-006", "kept", json!(1))
    })
}

/// Lets the three nodes take turns to write a new key and delete it. No write may be refused.
fn write_and_delete_keys(cluster: &mut Cluster<'_>, count: usize) -> Result<(), CaseError> {
    for number in 0..count {
        let writer = number % 3;
        let key = format!("key-{number}");
        let refusal = cluster.command(writer, "set", json!({"key": key, "value": number}))?;
        let expected = "a write to be accepted, because tombstones do not count toward maxEntries";
        let actual = format!("refused with {}", refusal.as_deref().unwrap_or_default());
        cluster.expect_that(refusal.is_none(), "MGP1-STO-011", expected, &actual)?;
        cluster.delete(writer, &key)?;
    }
    Ok(())
}

pub(crate) fn full_stores() -> Case {
    const MAX_ENTRIES: usize = 20;
    const CAPACITY: usize = 2 * MAX_ENTRIES;
    /// The longest wait for the stores, which is 60 `syncInterval`s. A correct node needs a few.
    const SYNC_SECONDS: u64 = 60;

    let case = declare(
        "MGP1-STO-012/full-stores-become-equal",
        "keeps other entries than its members when stores are full",
    )
    .needs_profile("anti-entropy")
    .describe(format!(
        "Four nodes whose timeouts and intervals are a tenth of the defaults have a `maxEntries` \
         of {MAX_ENTRIES}. Each writes {MAX_ENTRIES} keys of its own while all links are cut, and \
         the links heal in the same instant. The suite waits up to {SYNC_SECONDS} s for the \
         entries to spread, cuts the links again, and waits a `gossipInterval`. All nodes must \
         then hold the same {CAPACITY} entries."
    ));
    case.through_adapter(Needs::Cluster, |adapter| {
        let setup =
            Setup::of_nodes(4).random_seed(4).ten_times_faster().with("maxEntries", MAX_ENTRIES);
        let mut cluster = Cluster::joined(adapter, setup)?;
        let all: Vec<usize> = (0..4).collect();

        cluster.cut_links(&all, &all);
        let mut keys = Vec::from_fn(all.len() * MAX_ENTRIES, |number| format!("key-{number}"));
        for (number, key) in keys.iter().enumerate() {
            cluster.set(number % all.len(), key, number)?;
        }
        cluster.heal_links(&all, &all);

        // This wait ends early on a correct node. Other cases assert which keys remain.
        keys.sort_by_key(|key| path(key));
        let limit = Micros::seconds(SYNC_SECONDS);
        cluster.run_until(limit, |cluster| all_hold(cluster, &keys[..CAPACITY]))?;

        // Nodes may relay dropped entries forever, and hold them until their next tick. So stop the
        // traffic, and wait for the last datagrams and the tick after them.
        cluster.cut_links(&all, &all);
        cluster.run_for(Micros::millis(cluster.parameter("gossipInterval")))?;

        let mut sizes = Vec::new();
        for node in all {
            let entries = cluster.state(node)?["entries"].take();
            sizes.push(entries.as_object().map_or(0, serde_json::Map::len));
        }
        let expected = format!("all nodes hold the same {CAPACITY} entries");
        let are_equal = cluster.all_equal()?;
        let holds = are_equal && sizes.iter().all(|size| *size == CAPACITY);
        let stores = if are_equal { "equal" } else { "different" };
        let actual = format!("{stores} stores with {sizes:?} entries");
        cluster.expect_that(holds, "MGP1-STO-012", &expected, &actual)
    })
}

/// Returns whether every running node has an entry for each of these keys.
fn all_hold(cluster: &mut Cluster<'_>, keys: &[String]) -> Result<bool, CaseError> {
    for node in cluster.up() {
        let entries = cluster.state(node)?["entries"].take();
        if keys.iter().any(|key| entries.get(key).is_none()) {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(crate) fn registrations() -> Case {
    const NODES: usize = 4;

    let case = declare(
        "MGP1-STO-015/registrations-follow-their-writer",
        "shows registrations of a dead writer, or hides those of a live one",
    )
    .also(&["MGP1-STO-014"])
    .needs_profile("anti-entropy")
    .describe(format!(
        "A cluster has {NODES} nodes whose timeouts and intervals are a tenth of the defaults. \
         Nodes 1, 2 and 3 in turn register a key, and are then partitioned from the rest. The \
         other nodes must hide the registration within 800 ms, and show it again after the \
         partition heals. Then the writer restarts without registering: node 1 after leaving, \
         which must hide the registration too, and the others after being killed. Within 1.8 s of \
         the restart, every node must hold a tombstone for the key."
    ));
    case.through_adapter(Needs::Cluster, |adapter| {
        let mut cluster =
            Cluster::joined(adapter, Setup::of_nodes(NODES).random_seed(7).ten_times_faster())?;

        for writer in 1..NODES {
            let key = format!("service-{writer}");
            cluster.register(writer, &key, "up")?;
            cluster.expect_convergence("MGP1-DIS-003", &key, json!("up"))?;

            cluster.separate(&[writer]);
            wait_until_hidden(&mut cluster, writer, &key)?;
            cluster.rejoin(&[writer]);
            cluster.expect_convergence("MGP1-STO-014", &key, json!("up"))?;

            // The first writer leaves, and the other writers crash.
            if writer == 1 {
                cluster.leave(writer)?;
                wait_until_hidden(&mut cluster, writer, &key)?;
            } else {
                cluster.kill(writer)?;
            }
            cluster.start(writer)?;
            wait_until_deleted(&mut cluster, &key)?;
        }
        Ok(())
    })
}

/// Waits until the other nodes hide the registration of an absent writer.
fn wait_until_hidden(cluster: &mut Cluster<'_>, writer: usize, key: &str) -> Result<(), CaseError> {
    let others: Vec<usize> = (0..cluster.nodes().len()).filter(|node| *node != writer).collect();
    let hidden_after = cluster.run_until(cluster.detection_time(), |cluster| {
        for node in &others {
            if !cluster.get(*node, key)?.is_null() {
                return Ok(false);
            }
        }
        Ok(true)
    })?;

    let expected = "other nodes stop showing the registration of an absent writer";
    cluster.expect_that(hidden_after.is_some(), "MGP1-STO-014", expected, "still visible")
}

/// Waits until every node holds a tombstone for the registration.
fn wait_until_deleted(cluster: &mut Cluster<'_>, key: &str) -> Result<(), CaseError> {
    // The writer may learn of the registration only in its first periodic exchange.
    let within = cluster.detection_time() + Micros::millis(cluster.parameter("syncInterval"));
    let deleted = cluster.run_until(within, |cluster| {
        for node in 0..cluster.nodes().len() {
            if cluster.state(node)?["entries"][key]["deleted"] != true {
                return Ok(false);
            }
        }
        Ok(true)
    })?;

    let expected = "the writer deletes its registration of an earlier start";
    cluster.expect_that(deleted.is_some(), "MGP1-STO-015", expected, "some node has no tombstone")
}
