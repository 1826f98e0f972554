//! How soon a node has loaded, and what a library's reads do until then. Node 1 is the reader.

use crate::support::*;

const PREFIX: Option<&str> = None;

fn read(net: &Network, key: Option<&str>) -> Read {
    net[1].plan_read(net.time(1), key)
}

/// Checks that a read waits until this time, and returns what it does then.
#[track_caller]
fn read_after_waiting(net: &Network, key: Option<&str>, until: u64) -> Read {
    assert_eq!(read(net, key), Read::Wait { until });
    let mut then = net.time(1);
    then.mono = until;
    net[1].plan_read(then, key)
}

/// The reader is among its own seeds, beside node 0.
fn own_seed() -> Settings {
    seeds([0, 1])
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

#[scenario(rust, java, python)]
fn without_a_peer_only_a_node_that_may_be_the_first_says_that_a_key_is_missing(lineup: Lineup) {
    let restored = |members: &[usize]| saved(members.to_vec(), json!({})).and(seeds([0]));
    let rows = [
        // The node, how long its reads wait, and what they do then.
        ("has a seed", defaults(), 25_000, Read::Fail),
        ("awaits a seed's address", seeds([]).with("awaitsSeeds", true), 25_000, Read::Fail),
        ("has restored a state without members", restored(&[]), 25_000, Read::Fail),
        ("has restored a state with members", restored(&[2]), 3_000, Read::Answer),
        ("is among its own seeds", own_seed(), 3_000, Read::Answer),
        ("accepts version 0", with("legacy", true), 3_000, Read::Answer),
    ];

    for (node, settings, wait, outcome) in rows {
        let mut net = lineup.network();
        net.start(1, settings);
        net.run(2_000);
        for key in [Some("k"), PREFIX] {
            assert_eq!(read(&net, key), Read::Wait { until: wait }, "the node {node}");
        }

        net.run(wait - 2_000);
        assert_eq!([read(&net, Some("k")), read(&net, PREFIX)], [outcome; 2], "the node {node}");
    }
}

#[scenario(rust, java, python)]
fn a_node_may_be_the_first_if_it_has_no_seeds_or_a_seed_has_ever_resolved_to_it(lineup: Lineup) {
    let mut net = lineup.network();
    net.start(1, seeds([]));
    assert_eq!(read(&net, PREFIX), Read::Answer);

    net.join(1);
    net.set_seeds(1, [0, 1]);
    net.set_seeds(1, [0]);
    assert_eq!(read_after_waiting(&net, PREFIX, 3_000), Read::Answer);
}

#[scenario(rust, java, python)]
fn a_hit_a_deleted_key_and_the_reads_of_a_stopping_node_never_fail(lineup: Lineup) {
    let mut net = lineup.network();
    net.join(1);
    net.set(1, "kept", 1);
    net.set(1, "deleted", 1);
    net.delete(1, "deleted");
    assert_eq!(read(&net, Some("kept")), Read::Answer);
    assert_eq!(read_after_waiting(&net, Some("deleted"), 3_000), Read::Answer);

    net.begin_stop(1, None);
    assert_eq!([read(&net, Some("absent")), read(&net, PREFIX)], [Read::Answer; 2]);
}

#[scenario(rust, java, python)]
fn after_a_long_absence_a_hit_waits_too_but_never_fails(lineup: Lineup) {
    let mut net = lineup.network();
    net.join(1);
    net.set(1, "k", 1);
    let state = net[1].save();
    net.start(1, with("saved", state));
    assert_eq!(read(&net, Some("k")), Read::Answer);

    net.call_privately(1, json!({"call": "expectDeletions"}));
    assert_eq!(read_after_waiting(&net, Some("k"), 3_000), Read::Answer);
    assert_eq!(read_after_waiting(&net, Some("absent"), 25_000), Read::Fail);
}

#[scenario]
fn reads_that_have_failed_succeed_once_a_seed_is_up(lineup: Lineup) {
    let mut net = lineup.network();
    net.join(1);
    net.run(25_000);
    assert_eq!(read(&net, PREFIX), Read::Fail);

    net.start(0, seeds([]));
    net.until(3_000, |net| read(net, PREFIX) == Read::Answer);
}

/// The reader has just started as one of its own seeds, and the network loses every SYNC message.
fn joining_without_sync(mut net: Network) -> Network {
    net.omits = Some(|message| message.kind == Type::Sync);
    net.start(1, own_seed());
    net
}

#[scenario]
fn a_node_that_may_be_the_first_does_not_wait_again_for_a_late_peer(lineup: Lineup) {
    let mut net = joining_without_sync(lineup.network());
    net.run(3_000);
    net.join(0);
    net.until(2_000, |net| net.all_alive());
    assert_eq!(read(&net, PREFIX), Read::Answer);
}

#[scenario]
fn a_node_that_may_be_the_first_waits_ten_seconds_for_a_peer_that_sends_nothing(lineup: Lineup) {
    let mut net = joining_without_sync(lineup.cluster(1));
    let waited = net.until(15_000, |net| read(net, PREFIX) == Read::Answer);
    assert!((10_000..10_100).contains(&waited), "{waited}");
}

#[scenario]
fn a_node_that_may_be_the_first_waits_up_to_25_seconds_while_entries_arrive(lineup: Lineup) {
    let mut net = joining_without_sync(lineup.cluster(1));
    let started = net.now();
    for number in 0..4 {
        net.run(6_000);
        net.set(0, "k", number);
    }

    net.run(500);
    assert_eq!(read_after_waiting(&net, PREFIX, started + 25_000), Read::Answer);
}
