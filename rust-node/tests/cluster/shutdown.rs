//! What a node waits for and warns about when it stops.

use mumbai_gossip::protocol::Machine;
use serde_json::json;

use crate::network::{Network, host};

/// Begins a clean shutdown, and returns whether the node has to wait before it leaves.
fn must_wait(net: &mut Network, node: usize) -> bool {
    net.call(host(node), Machine::end_registrations);
    net.call(host(node), Machine::confirm_entries);
    net.machine(host(node)).has_unsent_entries()
}

/// Shuts a node down as the runtime does, and returns whether it warned about lost writes.
fn warns_at_shutdown(net: &mut Network, node: usize) -> bool {
    must_wait(net, node);
    let deadline = net.now + 5_000;
    net.until(6_000, |net| !net.machine(host(node)).has_unsent_entries() || net.now >= deadline);
    net.call(host(node), Machine::leave);
    let warnings = net.call(host(node), |machine, _| machine.take_warnings());
    warnings.iter().any(|warning| warning.starts_with("recent writes may be lost"))
}

#[test]
fn a_node_does_not_wait_for_a_peer_that_has_announced_its_departure() {
    let mut net = Network::cluster(2, 1, |_| {});
    net.call(host(1), Machine::leave);
    net.run(20);
    net.set(host(0), "k", 1);
    assert!(!must_wait(&mut net, 0));
}

#[test]
fn a_node_that_has_just_joined_does_not_wait_for_a_seed_that_has_left() {
    let mut net = Network::cluster(1, 1, |_| {});
    net.join(1, "newcomer");
    net.run(700);
    net.call(host(0), Machine::leave);
    net.run(20);
    net.set(host(1), "k", 1);
    assert!(!must_wait(&mut net, 1));
}

#[test]
fn a_node_waits_for_a_dead_peer_that_may_only_be_partitioned() {
    let mut net = Network::cluster(2, 1, |_| {});
    net.cut = |_, _| true;
    net.run(7_000);
    net.set(host(0), "k", 1);
    assert!(must_wait(&mut net, 0));
    net.cut = |_, _| false;
    net.until(5_000, |net| !net.machine(host(0)).has_unsent_entries());
    assert!(net.machine(host(1)).get("k").is_some());
}

#[test]
fn an_unacknowledged_write_always_causes_a_warning() {
    // The peer is still ALIVE, is DEAD, or has been removed from the member list.
    for isolated_for in [0, 7_000, 70_000] {
        let mut net = Network::cluster(2, 1, |_| {});
        net.cut = |_, _| true;
        net.run(isolated_for);
        net.set(host(0), "k", 1);
        assert!(warns_at_shutdown(&mut net, 0), "isolated for {isolated_for} ms");
    }
    let mut net = Network::cluster(1, 1, |_| {});
    net.set(host(0), "k", 1);
    assert!(warns_at_shutdown(&mut net, 0), "a node that never had a peer");
}

#[test]
fn a_cluster_whose_writes_were_acknowledged_stops_without_warnings() {
    let mut net = Network::cluster(2, 1, |_| {});
    net.call(host(0), |machine, now| machine.register(now, "web", &json!(80))).unwrap();
    net.run(2_000);
    net.set(host(1), "k", 1);
    assert!(!warns_at_shutdown(&mut net, 1));
    net.run(20);
    assert!(!warns_at_shutdown(&mut net, 0), "the last node only retracts its registration");
}

#[test]
fn the_last_node_does_not_warn_about_acknowledged_writes_because_a_peer_has_crashed() {
    let mut net = Network::cluster(2, 1, |_| {});
    // Write between two syncs, because a sync makes the node forget its pending writes.
    net.run(3_000);
    net.set(host(0), "k", 1);
    net.run(2_000);
    net.cut = |_, _| true;
    net.run(7_000);
    assert!(must_wait(&mut net, 0));
    assert!(!warns_at_shutdown(&mut net, 0));
}

#[test]
fn a_write_after_leaving_stays_local_and_causes_a_warning() {
    let mut net = Network::cluster(2, 1, |_| {});
    net.call(host(1), Machine::leave);
    net.set(host(1), "k", 1);
    net.run(2_000);
    assert!(net.machine(host(1)).get("k").is_some() && net.machine(host(0)).get("k").is_none());
    let warnings = net.call(host(1), |machine, _| machine.take_warnings());
    assert_eq!(
        warnings,
        ["a write will not be sent because this node has already left the cluster"]
    );
}

/// Stops node 0 while it gets a write every 10 ms. Returns the time taken and the writes made.
fn stop_under_writes(net: &mut Network) -> (u64, usize) {
    net.set(host(0), "before", 1);
    must_wait(net, 0);
    let (began, mut written) = (net.now, 1);
    while net.machine(host(0)).has_unsent_entries() && net.now - began < 5_000 {
        net.call(host(0), |machine, now| {
            machine.admit_write(now);
            machine.set(now, &format!("k{written}"), &json!(1)).unwrap();
        });
        written += 1;
        net.run(10);
    }
    (net.now - began, written)
}

#[test]
fn steady_writes_during_a_stop_reach_a_peer_without_using_up_the_wait() {
    let mut net = Network::cluster(2, 1, |_| {});
    let (took, written) = stop_under_writes(&mut net);
    assert!(took < 2_500, "{took}");
    net.call(host(0), Machine::leave);
    net.run(20);
    assert_eq!(net.machine(host(1)).entry_count(), written);
}

#[test]
fn writes_that_outpace_the_broadcasts_of_a_stopping_node_are_stored_with_a_warning() {
    let mut net = Network::cluster(2, 1, |_| {});
    must_wait(&mut net, 0);
    let warnings = net.call(host(0), |machine, now| {
        for number in 0..2_000 {
            machine.admit_write(now);
            machine.set(now, &format!("k{number}"), &json!(1)).unwrap();
        }
        assert!(!machine.admit_write(now));
        assert_eq!(machine.entry_count(), 2_000);
        machine.take_warnings()
    });
    assert!(warnings[0].starts_with("recent writes may be lost"), "{warnings:?}");
    net.until(2_500, |net| !net.machine(host(0)).has_unsent_entries());
}
