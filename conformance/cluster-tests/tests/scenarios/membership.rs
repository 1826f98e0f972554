//! How nodes find each other, and notice failures.

use crate::support::*;

#[scenario]
fn nodes_that_start_together_find_each_other_through_one_seed(lineup: Lineup) {
    for (size, loss, limit) in [(30, 0.0, 2_000), (60, 0.0, 3_000), (30, 0.25, 20_000)] {
        let mut net = lineup.network();
        net.loss = loss;
        (0..size).for_each(|node| net.join(node));
        net.until(limit, |net| net.all_alive());
    }
}

#[scenario]
fn an_idle_node_reports_nothing_and_sends_less_than_1000_bytes_per_second(lineup: Lineup) {
    let size = lineup.affordable(30, 12);
    let mut net = lineup.cluster_with(size, with("metadata", json!({"zone": "bkc"})));
    net.run(5_000);

    net.bytes = 0;
    net.all_events();
    net.run(MINUTE);
    assert_eq!(net.all_events(), []);

    let rate = net.bytes / size / 60;
    assert!(rate <= 1_000, "{rate} bytes per node and second");
}

#[scenario]
fn only_a_killed_node_is_dead_everywhere_within_7_seconds(lineup: Lineup) {
    for lineup in lineup.runs(lineup.in_rust(5, 1)) {
        let mut net = lineup.cluster(30);
        net.kill(7);
        net.until(7_000, |net| net.nodes().all(|node| node.state_of(7) == Some(State::Dead)));
        assert!(net.all_alive());
    }
}

#[scenario]
fn a_node_that_leaves_is_silent_and_dead_within_the_verify_timeout_and_then_removed(
    lineup: Lineup,
) {
    let mut net = lineup.cluster(5);
    net.leave(3);
    assert!(net.record(2_500).iter().all(|datagram| datagram.from != host(3)));

    net.kill(3);
    assert!(net.nodes().all(|node| node.state_of(3) == Some(State::Dead)));
    assert!(net.all_live());
    net.until(62_000, |net| net.nodes().all(|node| node.state_of(3).is_none()));
}

#[scenario]
fn a_pause_of_4_seconds_makes_no_member_dead(lineup: Lineup) {
    let (size, pauses) = lineup.in_rust((30, 20), (10, 4));
    // With loss, a heartbeat can already be two seconds old, as in one of 120 pauses among 30
    // nodes.
    for (loss, most_deaths) in [(0.0, 0), (0.1, 1)] {
        let mut net = lineup.cluster(size);
        net.loss = loss;

        let mut deaths = 0;
        for node in 0..pauses {
            net.pause(node, 4_000);
            let mut has_stayed_live = true;
            for _ in 0..24 {
                net.run(250);
                has_stayed_live &= net.all_live();
            }
            deaths += usize::from(!has_stayed_live);
        }
        assert!(deaths <= most_deaths, "{deaths} deaths with loss {loss}");
    }
}

#[scenario]
fn a_node_suspects_no_member_after_its_own_pause(lineup: Lineup) {
    let mut net = lineup.cluster(lineup.affordable(10, 4));
    net.events(3);
    net.pause(3, 30_000);
    net.run(29_990);
    assert_eq!(net[0].state_of(3), Some(State::Dead));

    net.run(10);
    net.until(1_500, |net| net.all_alive());
    assert_eq!(net.events(3), []);
}

#[scenario]
fn halves_of_a_cluster_find_each_other_after_they_have_removed_each_other(lineup: Lineup) {
    let size = lineup.in_rust(10, 6);
    for &duration in lineup.affordable(&[100_000, 10 * MINUTE][..], &[100_000]) {
        let mut net = lineup.cluster(size);
        net.cut = |from, to| (from < host(4)) != (to < host(4));
        net.run(duration);
        assert_eq!(net[0].members.len(), 3, "the other half is removed");

        net.set(0, "here", 1);
        net.set(5, "there", 1);
        net.run(5_000);

        net.cut = |_, _| false;
        net.until(12_000, |net| net.all_alive());
        net.until(15_000, |net| net.all_read("here", 1) && net.all_read("there", 1));
    }
}

#[scenario]
fn heartbeats_keep_a_version_0_member_alive(lineup: Lineup) {
    let mut net = lineup.cluster_with(2, with("legacy", true));
    net.gossip_as_version_0(2, 0, &[]);

    for _ in 0..10 {
        net.gossip_as(1, 0, json!({"heartbeats": {host(2).to_string(): 1}}));
        net.run(1_000);
    }
    assert_eq!(net[0].state_of(2), Some(State::Alive));
}
