//! Clusters in which a member misses a deletion until its tombstone has expired.

use serde_json::{Value, json};
use simulation::time::Micros;

use crate::cases::{Case, Needs, declare};
use crate::cluster::{Cluster, Setup};
use crate::verdict::CaseError;
use crate::virtual_time::claims;

/// The `tombstoneRetention` in seconds. A tombstone reaches all connected nodes well within it.
const RETENTION: u64 = 3;
/// The node that misses the deletion.
const ABSENT: usize = 2;

pub(super) fn cases() -> Vec<Case> {
    vec![returning_member(), saved_archive()]
}

fn returning_member() -> Case {
    let case = declare(
        "MGP1-ARC-002/returning-member",
        "lets a member keep or spread a key that was deleted while the member was away",
    )
    .describe(describe("is partitioned", "The partition then heals."));
    case.through_adapter(Needs::Cluster, |adapter| {
        let mut cluster = Cluster::joined(adapter, setup())?;
        write_keys(&mut cluster)?;

        cluster.separate(&[ABSENT]);
        delete_and_expire(&mut cluster)?;
        cluster.rejoin(&[ABSENT]);
        expect_only_live_key(&mut cluster, "MGP1-ARC-002")
    })
}

fn saved_archive() -> Case {
    let case = declare("MGP1-ARC-001/saved", "forgets its archive when it restarts")
        .describe(describe(
            "is killed",
            "The other two nodes then restart twice, and node 2 starts again, each with its saved \
             state. The case needs the adapter capability `save`.",
        ))
        .may_skip();
    case.through_adapter(Needs::Cluster, |adapter| {
        if !claims(adapter, "capabilities", "save")? {
            return Err(CaseError::Skipped("the adapter lacks the capability `save`".to_owned()));
        }
        let mut cluster = Cluster::joined(adapter, Setup { saves_state: true, ..setup() })?;
        write_keys(&mut cluster)?;

        cluster.kill(ABSENT)?;
        delete_and_expire(&mut cluster)?;
        for node in [0, 1, 0, 1] {
            cluster.kill(node)?;
            cluster.start(node)?;
            cluster.run_for(Micros::seconds(1))?;
        }

        cluster.start(ABSENT)?;
        expect_only_live_key(&mut cluster, "MGP1-ARC-001")
    })
}

fn describe(absence: &str, end: &str) -> String {
    format!(
        "Three nodes whose timeouts and intervals are a tenth of the defaults have a \
         `tombstoneRetention` of {RETENTION} s. Two keys reach all nodes. Node 2 {absence}, node 0 \
         deletes one key, and the tombstone expires. {end} The deleted key must disappear from all \
         nodes, and the other key must keep its value."
    )
}

fn setup() -> Setup {
    let setup = Setup::of_nodes(3).random_seed(1).ten_times_faster();
    setup.with("tombstoneRetention", 1_000 * RETENTION)
}

fn write_keys(cluster: &mut Cluster<'_>) -> Result<(), CaseError> {
    for key in ["live", "deleted"] {
        cluster.set(0, key, 1)?;
        cluster.expect_convergence("MGP1-DIS-003", key, json!(1))?;
    }
    Ok(())
}

fn delete_and_expire(cluster: &mut Cluster<'_>) -> Result<(), CaseError> {
    cluster.delete(0, "deleted")?;
    cluster.run_for(Micros::seconds(RETENTION + 1))
}

fn expect_only_live_key(cluster: &mut Cluster<'_>, requirement: &str) -> Result<(), CaseError> {
    // Each exchange has a random partner, so this allows for 30 of them.
    let within = Micros::millis(30 * cluster.parameter("syncInterval"));
    cluster.expect_convergence_within(within, requirement, "deleted", Value::Null)?;
    cluster.expect_convergence("MGP1-STO-006", "live", json!(1))
}
