//! Scenarios in which the relay injects network faults.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::SystemTime;

use serde_json::json;

use super::values::{incompressible, one_per_node};
use crate::interop::Blame;
use crate::interop::cluster::{ProcessCluster, ScenarioError, StepResult};
use crate::interop::failure::StepFailure;
use crate::interop::model::{ExpectedStore, ObserverWrite};
use crate::interop::relay::{Faults, Partition, Role};
use crate::verdict::Violation;

/// The UDP payload that fits into the smallest MTU of IPv6 (MGP1-NET-005).
const SMALL_PAYLOAD: usize = 1_232;

pub fn loss(cluster: &mut ProcessCluster<'_>) -> StepResult {
    cluster.form(0)?;
    let began = SystemTime::now();
    let max_delay = cluster.round / 2;
    cluster.relay.set_faults(Faults {
        loss: 0.2,
        duplication: 0.05,
        max_delay,
        ..Faults::default()
    });

    let writes = one_per_node(cluster, "loss");
    let mut model = ExpectedStore::default();
    for _ in 0..5 {
        model.spread(cluster, &writes, 3 * cluster.deadline())?;
    }
    expect_no_false_death(cluster, began)
}

/// Watches the cluster for four failure timeouts.
///
/// Heartbeats show only that a member is not ALIVE, and SUSPECT is normal under loss. A node that
/// also probes the member with a PING instead of a GOSSIP considers it DEAD (chapter 1).
fn expect_no_false_death(cluster: &mut ProcessCluster<'_>, since: SystemTime) -> StepResult {
    // The pairs of a node and a peer that the node did not list as ALIVE at some time.
    let mut unlisted = BTreeSet::new();
    cluster.run_for(4 * cluster.longest(|timing| timing.failure_timeout), |cluster| {
        for (number, node) in cluster.running() {
            let Ok(members) = node.observer.members() else { continue };
            let missing = cluster.running().filter(|(_, peer)| !members.contains(&peer.address));
            unlisted.extend(missing.map(|(peer, _)| (number, peer)));
        }
    })?;

    // PINGs from the join may still have been under way when the faults began.
    let since = since + 2 * cluster.round;
    let is_dead = |(number, peer): &(usize, usize)| {
        let sent = cluster.messages(*number, since, |to| to == Role::Node(*peer));
        sent.iter().any(|message| message.kind.is_ping())
    };
    let deaths = unlisted.into_iter().filter(is_dead).map(|(number, peer)| {
        format!("{} marked {} as DEAD", cluster.nodes[number].id, cluster.nodes[peer].id)
    });
    StepFailure::unless_empty(deaths.collect())
        .map_err(|failure| failure.titled("a running node was marked DEAD"))?;
    cluster.expect_connected("the member lists did not recover under loss")
}

pub fn rejoin(cluster: &mut ProcessCluster<'_>) -> StepResult {
    cluster.form(0)?;
    for isolated in cluster.numbers() {
        split(cluster, isolated..isolated + 1)?;
        // If the partition simply healed, a peer's probes would cover for a node that sends none.
        let partition = Some(Partition { inside: isolated..isolated + 1, heals_from_inside: true });
        cluster.relay.set_faults(Faults { partition, ..Faults::default() });

        let summary = format!("{} did not rejoin", cluster.nodes[isolated].id);
        cluster.wait(cluster.deadline(), &summary, |cluster| {
            let members = cluster.check_members(|_, _| true);
            if !cluster.relay.is_partitioned() {
                return members;
            }
            let expected = "a probe to a lost member every `reconnectInterval`";
            let violation = Violation::new("MGP1-LIV-017", expected, "no datagram to any peer");
            let finding = cluster.nodes[isolated].finding(violation);
            Err(members.err().unwrap_or_default().blaming(finding))
        })?;
    }
    Ok(())
}

pub fn partition(cluster: &mut ProcessCluster<'_>) -> StepResult {
    cluster.form(0)?;
    let mut model = ExpectedStore::default();
    let before = one_per_node(cluster, "before");
    model.spread(cluster, &before, cluster.deadline())?;

    split(cluster, 0..cluster.nodes.len() / 2)?;
    // Each node writes a new key, deletes its old key, and writes a key that all nodes contest.
    let mut during = one_per_node(cluster, "during");
    during.extend(before.iter().map(|write| ObserverWrite::delete(write.node, write.key.as_str())));
    during.extend(
        cluster.numbers().map(|number| ObserverWrite::set(number, "contested", json!(number))),
    );
    model.write(cluster, &during)?;
    // An entry is gossiped for three rounds. After that, only anti-entropy can deliver it.
    cluster.run_for(5 * cluster.round, |_| ())?;

    cluster.relay.set_faults(Faults::default());
    cluster.expect_connected("the nodes did not reconnect after the partition healed")?;
    let summary = "the stores did not converge after the partition healed";
    model.expect_converged(cluster, cluster.deadline(), summary)
}

/// Partitions the cluster, and waits until each side has marked the other side DEAD. Nodes with a
/// short `deadRetention` have also removed those members by then.
fn split(cluster: &mut ProcessCluster<'_>, inside: Range<usize>) -> StepResult {
    let partition = Some(Partition { inside: inside.clone(), heals_from_inside: false });
    cluster.relay.set_faults(Faults { partition, ..Faults::default() });
    cluster.wait(cluster.deadline(), "the nodes did not notice the partition", |cluster| {
        cluster.check_members(|a, b| inside.contains(&a) == inside.contains(&b))
    })?;
    let until_removed = cluster.longest(|timing| timing.failure_timeout) + 5 * cluster.round;
    cluster.run_for(until_removed, |_| ())
}

pub fn nat(cluster: &mut ProcessCluster<'_>) -> StepResult {
    cluster.relay.set_faults(Faults { has_nat: true, ..Faults::default() });
    cluster.form(0)?;
    // Outlast the failure timeout, because most messages through NAT are no sign of life.
    cluster.run_for(2 * cluster.longest(|timing| timing.failure_timeout), |_| ())?;
    cluster.expect_connected("the nodes did not stay connected through NAT")?;
    ExpectedStore::default().spread(cluster, &one_per_node(cluster, "nat"), cluster.deadline())
}

pub fn small_mtu(cluster: &mut ProcessCluster<'_>) -> StepResult {
    cluster.relay.set_faults(Faults { max_payload: Some(SMALL_PAYLOAD), ..Faults::default() });
    cluster.form(0)?;

    let mut writes = Vec::new();
    for (number, node) in cluster.running() {
        // Entries of many sizes fill the datagrams up to the node's limit.
        writes.extend((0..40).map(|index| {
            let key = format!("{}/{index}", node.id);
            ObserverWrite::set(number, key.as_str(), incompressible(&key, 50 + 10 * index))
        }));
    }
    let converged = ExpectedStore::default().spread(cluster, &writes, cluster.deadline());

    // Whether the stores converge despite dropped datagrams is a matter of luck, so any drop fails.
    let findings: Vec<Blame> =
        cluster.numbers().filter_map(|number| large_datagrams(cluster, number)).collect();
    match converged {
        Ok(()) if findings.is_empty() => Ok(()),
        Ok(()) => {
            Err(StepFailure { findings, ..StepFailure::new("datagrams exceeded the MTU") }.into())
        }
        Err(ScenarioError::Failed(mut failure)) => {
            failure.findings.extend(findings);
            Err(failure.into())
        }
        Err(error) => Err(error),
    }
}

/// Reports the datagrams of a node that the relay dropped for their size, if there were any.
fn large_datagrams(cluster: &ProcessCluster<'_>, number: usize) -> Option<Blame> {
    let dropped =
        cluster.relay.records(|record| record.from == Role::Node(number) && !record.is_delivered);
    let largest = dropped.iter().map(|record| record.payload.len()).max()?;
    let expected = format!("datagrams of at most {SMALL_PAYLOAD} bytes");
    let actual = format!("{} larger datagrams, of up to {largest} bytes", dropped.len());
    Some(cluster.nodes[number].finding(Violation::new("MGP1-NET-005", expected, actual)))
}
