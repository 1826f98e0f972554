//! Chapter 6: the stores of a whole cluster.

use serde_json::{Value, json};
use simulation::time::Micros;

use crate::cases::{Case, Needs, declare};
use crate::cluster::{Cluster, Setup};
use crate::oracle::store::path;
use crate::verdict::CaseError;

/// Ten times as many deleted keys as the limit; then a node returns with keys that were deleted
/// while it was away.
pub(crate) fn deleted_keys() -> Case {
    let case = declare(
        "MGP1-STO-011/deleted-keys-free-their-space",
        "keeps deleted keys for ever, or takes them back from a node that was away",
    )
    .also(&["MGP1-SYN-001"]);
    case.through_adapter(Needs::Cluster, |adapter| {
        const LIMIT: usize = 10;
        let setup = Setup::new(3, 3).ten_times_faster().with("maxEntries", LIMIT).with("fanout", 1);
        let mut cluster = Cluster::joined(adapter, setup)?;
        for number in 0..10 * LIMIT {
            let key = format!("key-{number}");
            let refusal =
                cluster.command(number % 3, "set", json!({"key": key, "value": number}))?;
            let expected =
                "a write to be accepted, because tombstones do not count toward maxEntries";
            let actual = format!("refused with {}", refusal.as_deref().unwrap_or_default());
            cluster.expect_that(refusal.is_none(), "MGP1-STO-011", expected, &actual)?;
            cluster.delete(number % 3, &key)?;
        }
        let keys = ["kept", "gone", "gone too"];
        for key in keys {
            cluster.set(0, key, 1)?;
            cluster.expect_convergence("MGP1-DIS-003", key, json!(1))?;
        }
        cluster.separate(&[2]);
        cluster.delete(0, keys[1])?;
        cluster.delete(1, keys[2])?;
        cluster.run_for(cluster.detection_time())?;
        cluster.rejoin(&[2]);
        cluster.expect_convergence("MGP1-SYN-001", keys[1], Value::Null)?;
        cluster.run_for(cluster.detection_time())?;
        cluster.expect_convergence("MGP1-STO-006", keys[1], Value::Null)?;
        cluster.expect_convergence("MGP1-STO-006", keys[2], Value::Null)?;
        cluster.expect_convergence("MGP1-STO-006", keys[0], json!(1))
    })
}

/// All nodes fill their stores while they are separated.
pub(crate) fn full_stores() -> Case {
    let case = declare(
        "MGP1-STO-012/full-stores-become-equal",
        "keeps other entries than its members when stores are full",
    )
    .needs_profile("anti-entropy");
    case.through_adapter(Needs::Cluster, |adapter| {
        const LIMIT: usize = 20;
        let setup = Setup::new(4, 4).ten_times_faster().with("maxEntries", LIMIT);
        let mut cluster = Cluster::joined(adapter, setup)?;
        let all: Vec<usize> = (0..4).collect();
        cluster.network().cut(&all, &all);
        let mut keys = Vec::from_iter((0..4 * LIMIT).map(|number| format!("key-{number}")));
        for (number, key) in keys.iter().enumerate() {
            cluster.set(number % 4, key, number)?;
        }
        cluster.network().heal(&all, &all);
        keys.sort_by_key(|key| path(key));
        cluster.run_until(Micros::seconds(60), |cluster| {
            for node in cluster.up() {
                let entries = cluster.state(node)?["entries"].take();
                if keys[..2 * LIMIT].iter().any(|key| entries.get(key).is_none()) {
                    return Ok(false);
                }
            }
            Ok(true)
        })?;
        // Nodes may relay dropped entries forever, and hold them until their next tick. So stop the
        // traffic, and wait for the last datagrams and the tick after them.
        cluster.network().cut(&all, &all);
        cluster.run_for(Micros::millis(cluster.parameter("gossipInterval")))?;
        let mut sizes = Vec::new();
        for node in all {
            sizes.push(cluster.state(node)?["entries"].as_object().map_or(0, serde_json::Map::len));
        }
        let expected = format!("all nodes hold the same {} entries", 2 * LIMIT);
        let holds = cluster.all_equal()? && sizes.iter().all(|size| *size == 2 * LIMIT);
        cluster.expect_that(holds, "MGP1-STO-012", &expected, &format!("{sizes:?} entries"))
    })
}

/// A writer of each implementation is separated, returns, and restarts without its registration.
pub(crate) fn registrations() -> Case {
    let case = declare(
        "MGP1-STO-015/registrations-follow-their-writer",
        "shows registrations of a dead writer, or hides those of a live one",
    )
    .also(&["MGP1-STO-014"])
    .needs_profile("anti-entropy");
    case.through_adapter(Needs::Cluster, |adapter| {
        const NODES: usize = 4;
        let mut cluster = Cluster::joined(adapter, Setup::new(NODES, 7).ten_times_faster())?;
        for writer in 1..NODES {
            let key = format!("service-{writer}");
            cluster.register(writer, &key, "up")?;
            cluster.expect_convergence("MGP1-DIS-003", &key, json!("up"))?;
            cluster.separate(&[writer]);
            is_hidden(&mut cluster, writer, &key)?;
            cluster.rejoin(&[writer]);
            cluster.expect_convergence("MGP1-STO-014", &key, json!("up"))?;
            // One leaves, the others crash.
            if writer == 1 {
                cluster.leave(writer)?;
                is_hidden(&mut cluster, writer, &key)?;
            } else {
                cluster.kill(writer)?;
            }
            cluster.start(writer)?;
            // The writer may learn of the registration only in its first periodic exchange.
            let within =
                cluster.detection_time() + Micros::millis(cluster.parameter("syncInterval"));
            let deleted = cluster.run_until(within, |cluster| {
                (0..NODES).try_fold(true, |gone, node| {
                    Ok(gone && cluster.state(node)?["entries"][&key]["deleted"] == true)
                })
            })?;
            let expected = "the writer deletes its registration of an earlier start";
            cluster.expect_that(
                deleted.is_some(),
                "MGP1-STO-015",
                expected,
                "some node still holds it",
            )?;
        }
        Ok(())
    })
}

/// Checks that the other nodes hide the registration of an absent writer.
fn is_hidden(cluster: &mut Cluster<'_>, writer: usize, key: &str) -> Result<(), CaseError> {
    let others: Vec<usize> = (0..cluster.nodes().len()).filter(|node| *node != writer).collect();
    let hidden = cluster.run_until(cluster.detection_time(), |cluster| {
        others.iter().try_fold(true, |gone, node| Ok(gone && cluster.get(*node, key)?.is_null()))
    })?;
    let expected = "other nodes hide the registration when its writer is DEAD";
    cluster.expect_that(hidden.is_some(), "MGP1-STO-014", expected, "still visible")
}
