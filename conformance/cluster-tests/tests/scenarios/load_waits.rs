//! How soon a node has loaded, and how long a library's reads wait for that.

use crate::support::*;

fn wait_after(net: &Network, node: usize, started: u64) -> u64 {
    net[node].status().reads_wait_until - started
}

#[scenario]
fn a_small_store_loads_in_three_round_trips(lineup: Lineup) {
    for settings in [defaults(), encrypted()] {
        let mut net = lineup.cluster_with(1, settings);
        net.set(0, "k", 1);
        net.run(5_000);

        net.latency = 5..=5;
        net.join(1);
        net.until(30, |net| net[1].is_loaded());
        assert!(net[1].has("k"));
    }
}

#[scenario]
fn reads_wait_three_seconds_for_a_peer_and_not_again_for_a_late_one(lineup: Lineup) {
    let mut net = lineup.network();
    net.join(1);
    net.run(3_000);
    assert_eq!(wait_after(&net, 1, 0), 3_000);

    net.join(0);
    net.until(2_000, |net| net[1].is_loaded());
    assert_eq!(wait_after(&net, 1, 0), 3_000);
}

/// Node 1 has just started, and the network loses every SYNC message.
fn joining_without_sync(lineup: Lineup) -> Network {
    let mut net = lineup.cluster(1);
    net.omits = Some(|message| message.kind == Type::Sync);
    net.join(1);
    net
}

#[scenario]
fn reads_wait_ten_seconds_for_a_peer_that_sends_no_entries(lineup: Lineup) {
    let mut net = joining_without_sync(lineup);
    let started = net.now();
    net.run(15_000);
    assert!((10_000..10_100).contains(&wait_after(&net, 1, started)));
}

#[scenario]
fn reads_wait_up_to_25_seconds_while_entries_arrive(lineup: Lineup) {
    let mut net = joining_without_sync(lineup);
    let started = net.now();
    for number in 0..4 {
        net.run(6_000);
        net.set(0, "k", number);
    }

    net.run(2_000);
    assert_eq!(wait_after(&net, 1, started), 25_000);
}
