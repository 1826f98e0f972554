//! Scenarios in which nodes join, crash, leave and restart.

use std::time::SystemTime;

use serde_json::{Value, json};

use super::values::own_entry;
use crate::interop::cluster::{ProcessCluster, StepResult};
use crate::interop::failure::StepFailure;
use crate::interop::model::ExpectedStore;
use crate::interop::observer::StoreContents;
use crate::interop::relay::Role;
use crate::oracle::store::Entry;
use crate::verdict::Violation;

pub fn join(cluster: &mut ProcessCluster<'_>) -> StepResult {
    for seed in cluster.numbers() {
        cluster.numbers().for_each(|number| cluster.stop(number));
        cluster.form(seed)?;
    }
    Ok(())
}

pub fn crash(cluster: &mut ProcessCluster<'_>) -> StepResult {
    cluster.form(0)?;
    for victim in cluster.numbers() {
        cluster.kill(victim)?;
        expect_dropped(cluster, victim)?;
        // Wait until the node is DEAD rather than SUSPECT, so that its return is a real rejoin.
        cluster.run_for(cluster.longest(|timing| timing.failure_timeout), |_| ())?;
        cluster.add(victim)?;
    }
    Ok(())
}

pub fn leave(cluster: &mut ProcessCluster<'_>) -> StepResult {
    cluster.form(0)?;
    for leaver in cluster.numbers() {
        let signaled = SystemTime::now();
        let status = cluster.terminate(leaver)?;
        // Only Unix has SIGTERM. Elsewhere the node is killed, and cannot announce anything.
        if cfg!(unix) {
            expect_clean_exit(cluster, leaver, status)?;
            expect_announcement(cluster, leaver, signaled)?;
        }
        expect_dropped(cluster, leaver)?;
        if leaver + 1 < cluster.nodes.len() {
            cluster.add(leaver)?;
        }
    }
    Ok(())
}

fn expect_clean_exit(
    cluster: &ProcessCluster<'_>,
    leaver: usize,
    status: Option<i32>,
) -> StepResult {
    let actual = match status {
        Some(0) => return Ok(()),
        Some(status) => format!("exit status {status}"),
        None => "the node kept running".to_owned(),
    };
    let node = &cluster.nodes[leaver];
    let violation = Violation::new("MGP1-LIV-020", "exit status 0 after SIGTERM", actual);
    let failure = StepFailure::new(format!("{} did not exit cleanly", node.id));
    Err(failure.blaming(node.finding(violation)).into())
}

/// Waits until the relay has seen the leave message to each peer, or to the node's observer if the
/// traffic between nodes bypasses the relay.
fn expect_announcement(
    cluster: &mut ProcessCluster<'_>,
    leaver: usize,
    since: SystemTime,
) -> StepResult {
    let receivers: Vec<(Role, String)> = if cluster.is_relayed {
        cluster.running().map(|(number, peer)| (Role::Node(number), peer.id.clone())).collect()
    } else {
        vec![(Role::Observer(leaver), cluster.nodes[leaver].observer.id.clone())]
    };

    let summary = format!("{} did not announce that it leaves", cluster.nodes[leaver].id);
    cluster.wait(10 * cluster.round, &summary, |cluster| {
        for (receiver, id) in &receivers {
            let sent = cluster.messages(leaver, since, |to| to == *receiver);
            if !sent.iter().any(|message| message.kind.is_leave()) {
                let expected = format!("a MEMBERSHIP message to {id}");
                let violation = Violation::new("MGP1-LIV-019", expected, "none");
                let finding = cluster.nodes[leaver].finding(violation);
                return Err(StepFailure::default().blaming(finding));
            }
        }
        Ok(())
    })
}

/// Waits until no peer lists a stopped node as ALIVE.
fn expect_dropped(cluster: &mut ProcessCluster<'_>, stopped: usize) -> StepResult {
    let limit = cluster.longest(|timing| timing.failure_timeout) + 10 * cluster.round;
    let summary = format!("the cluster did not notice that {} stopped", cluster.nodes[stopped].id);
    cluster.wait(limit, &summary, |cluster| cluster.check_members(|_, _| true))
}

pub fn restart(cluster: &mut ProcessCluster<'_>) -> StepResult {
    // Each node registers two keys in its first run, and only one of them in its second run.
    for node in &mut cluster.nodes {
        node.settings.register = ["kept", "stale"]
            .map(|name| (format!("{}/{name}", node.id), json!("first run")))
            .to_vec();
    }
    cluster.form(0)?;

    let mut model = ExpectedStore::default();
    for number in cluster.numbers() {
        model.adopt(cluster, number, &registrations(cluster, number))?;
    }
    model.expect_converged(cluster, cluster.deadline(), "the registrations did not spread")?;

    for number in cluster.numbers() {
        let id = cluster.nodes[number].id.clone();
        cluster.kill(number)?;
        cluster.nodes[number].settings.register = vec![(format!("{id}/kept"), json!("second run"))];
        cluster.add(number)?;

        let mut expected = registrations(cluster, number);
        let tombstone = Entry { deleted: true, ..own_entry(&id, Value::Null) };
        expected.insert(format!("{id}/stale"), tombstone);
        model.adopt(cluster, number, &expected)?;
        let summary = format!("the registrations did not converge after {id} restarted");
        model.expect_converged(cluster, cluster.deadline(), &summary)?;
    }
    Ok(())
}

/// Returns the entries that a node registers at startup.
fn registrations(cluster: &ProcessCluster<'_>, number: usize) -> StoreContents {
    let node = &cluster.nodes[number];
    let entry = |value: &Value| Entry { registered: true, ..own_entry(&node.id, value.clone()) };
    node.settings.register.iter().map(|(key, value)| (key.clone(), entry(value))).collect()
}
