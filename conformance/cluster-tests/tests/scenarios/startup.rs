//! What a new node has found and loaded when it reports that it is synchronized or ready.

use std::net::SocketAddr;

use crate::support::*;

#[scenario]
fn a_node_is_the_first_of_its_cluster_if_all_seeds_are_itself(lineup: Lineup) {
    let mut net = lineup.network();
    for node in 0..2 {
        net.start(node, seeds([]).with("awaitsSeeds", true));
        net.run(1_000);
        assert!(!net[node].is_synchronized());

        net.call_privately(
            node,
            json!({"call": "setSeeds", "seeds": [host(node)], "awaitsMore": true}),
        );
        assert!(!net[node].is_synchronized());

        net.set_seeds(node, [node]);
        assert!(net[node].is_synchronized());
    }

    // Both were the first, until their name has both addresses.
    net.set_seeds(0, [0, 1]);
    net.until(1_000, |net| net.all_alive());
}

#[scenario]
fn a_node_whose_seeds_are_resolved_later_joins_and_is_not_synchronized_before(lineup: Lineup) {
    let mut net = lineup.cluster(1);
    net.start(1, seeds([]).with("awaitsSeeds", true));
    net.run(MINUTE);
    assert_eq!(net.events(1), []);

    net.set_seeds(1, [1, 0]);
    net.until(5_000, |net| net.events(1).contains(&Event::Synchronized));
    assert!(net.all_alive());
}

#[scenario]
fn nodes_that_start_together_load_the_store_of_an_older_one(lineup: Lineup) {
    for lineup in lineup.runs(lineup.in_rust(10, 1)) {
        let mut net = lineup.cluster(1);
        net.set(0, "k", 1);
        (1..30).for_each(|node| net.start(node, seeds(0..30)));

        for node in 1..30 {
            net.until(3_000, |net| net[node].is_synchronized());
            assert!(net[node].has("k"), "{lineup:?}, node {node}");
        }
    }
}

#[scenario]
fn a_newcomer_is_ready_once_readers_see_all_registrations(lineup: Lineup) {
    for lineup in lineup.runs(lineup.affordable(10, 3)) {
        let mut net = lineup.cluster(6);
        (0..6).for_each(|node| net.register(node, &format!("service/{node}"), 1));
        net.run(2_000);

        net.join(9);
        net.until(2_000, |net| net[9].is_loaded());
        assert!((0..6).all(|node| net[9].has(&format!("service/{node}"))), "{lineup:?}");
    }
}

#[scenario]
fn a_restarted_node_is_not_ready_while_it_lacks_members(lineup: Lineup) {
    // Random IPv6 addresses compress badly, so an answer names only a part of even this cluster.
    let size = lineup.in_rust(90, 60);
    let mut net = lineup.network();
    let random_host = |_| SocketAddr::from((net.random.random::<[u8; 16]>(), 9100));
    let hosts: Vec<_> = (0..size).map(random_host).collect();
    let settings = |n: usize| with("seeds", [hosts[0]]).id(&format!("node-{n}"));
    for (n, address) in hosts.iter().enumerate() {
        net.start_at(*address, settings(n));
    }

    net.run(5_000);
    net.until(10_000, |net| net.all_alive());

    net.start_at(hosts[7], settings(7));
    net.until(10_000, |net| net[hosts[7]].is_loaded());
    assert_eq!(net[hosts[7]].members.len(), size - 1);
}
