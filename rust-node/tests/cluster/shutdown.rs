//! What a node waits for and warns about when it stops.

use mumbai_gossip::protocol::Machine;

use crate::network::{Network, host};

/// Begins a clean shutdown, and returns whether the node has to wait before it leaves.
fn must_wait(net: &mut Network, node: usize) -> bool {
    net.call(host(node), Machine::end_registrations);
    net.call(host(node), Machine::confirm_entries);
    net.machine(host(node)).has_unsent_entries()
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
