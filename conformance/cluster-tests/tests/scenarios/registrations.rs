//! Entries that are visible only while their writer is a member (chapter 6).

use crate::support::*;

#[scenario]
fn a_registration_goes_and_comes_with_its_writer(lineup: Lineup) {
    let mut net = lineup.cluster(4);
    net.register(1, "service", 1);
    net.until(100, |net| net.all_read("service", 1));

    net.pause(1, 8_000);
    net.until(7_000, |net| !net[3].has("service"));
    net.until(15_000, |net| net[3].has("service"));
}

#[scenario]
fn a_writer_that_restarts_deletes_what_it_does_not_register_again(lineup: Lineup) {
    // It returns with its clock an hour behind, or at another address.
    for (new_host, clock) in [(3, -HOUR), (9, 0)] {
        let mut net = lineup.cluster(4);
        net.register(3, "kept", 1);
        net.register(3, "dropped", 1);
        net.run(100);
        net.kill(3);
        net.until(7_000, |net| !net[1].has("kept"));

        net.set_clock(new_host, clock);
        net.start(new_host, defaults().id("node-3"));
        net.register(new_host, "kept", 2);
        net.until(3_000, |net| {
            net[new_host].contents().entries.get("dropped").is_some_and(|entry| entry.deleted)
        });
        net.until(12_000, |net| net.all_read("kept", 2) && !net[1].has("dropped"));
    }
}

#[scenario]
fn a_previous_run_s_registration_is_deleted_in_time_even_before_the_node_has_joined(
    lineup: Lineup,
) {
    let mut net = lineup.network();
    net.join(0);
    net.join(1);
    net.until(1_000, |net| net[1].state_of(0).is_some());
    net.cut = |_, _| true;

    let entry =
        json!({"registered": true, "sourceNode": "node-1", "timestamp": EPOCH - 1, "value": 1});
    net.gossip_as(0, 1, json!({"localData": {"a": entry}}));
    net.run(10);
    assert_eq!(net[1].keys(""), ["a"]);

    net.run(990);
    assert!(!net[1].has("a"));
}

/// Node 1 has a registration, and then node 9 joins with the same id.
fn after_a_clone_joins(lineup: Lineup, size: usize, clone: Settings) -> Network {
    let mut net = lineup.cluster(size);
    net.register(1, "service", 1);
    net.run(5_000);
    net.start(9, clone.id("node-1"));
    net.run(10_000);
    net
}

#[scenario]
fn a_second_node_with_the_same_id_leaves_the_original_s_registrations_alone(lineup: Lineup) {
    // A Rust or Java clone that finds the original late deletes the registration (MGP1-STO-015).
    let is_python = lineup.language_at(host(9)) == Language::Python;
    let net = after_a_clone_joins(lineup, 2, if is_python { seeds([0]) } else { seeds([0, 1]) });
    assert_eq!(net[9].contents().entries["service"].timestamp, EPOCH + 10_000);

    // The original then repairs it.
    assert!(after_a_clone_joins(lineup, 4, seeds([0])).all_read("service", 1));
}

#[scenario]
fn a_deleted_registration_stays_deleted_even_if_its_tombstone_is_dropped_at_once(lineup: Lineup) {
    let mut net =
        lineup.cluster_with(2, with("maxTombstones", 1).with("tombstoneRetention", 8_000));
    net.cut = |from, _| from == host(0);
    net.register(0, "a", 1);

    // The store has room for only one tombstone, and keeps the newer one.
    let written = EPOCH + net.now();
    for (key, timestamp) in [("b", written + 2), ("a", written + 1)] {
        let tombstone = json!({"deleted": true, "sourceNode": "node-1", "timestamp": timestamp});
        net.gossip_as(1, 0, json!({"localData": {key: tombstone}}));
        net.run(50);
    }

    net.cut = |_, _| false;
    net.run(5_000);
    assert!(!net.nodes().any(|node| node.has("a")));
}

#[scenario]
fn registrations_are_renewed_before_they_expire(lineup: Lineup) {
    let mut net = lineup.cluster_with(3, with("tombstoneRetention", 20_000));
    net.register(1, "service", 1);
    for _ in 0..60 {
        net.run(1_000);
        assert!(net.all_read("service", 1));
    }
}

/// How many milliseconds after the start of the network a registration of node 0 is dated.
fn date(net: &Network, key: &str) -> u64 {
    net[0].contents().entries[key].timestamp - EPOCH
}

#[scenario(rust, java, python)]
fn each_registration_is_renewed_when_it_is_old_or_future_dated(lineup: Lineup) {
    let mut net = lineup.network();
    net.start(0, with("tombstoneRetention", 8_000).with("maxFutureSkew", 1_000));
    for key in ["a", "b", "a"] {
        net.register(0, key, 1);
        net.run(1_000);
    }

    net.run(2_500);
    assert_eq!(date(&net, "a"), 2_000, "still dated at its second write");
    assert_eq!(date(&net, "b"), 5_250, "renewed after half the retention");

    net.set_clock(0, -3_000);
    net.run(250);
    assert_eq!([date(&net, "a"), date(&net, "b")], [2_000, 2_750]);
}

#[scenario(rust, java, python)]
fn a_registration_is_renewed_with_the_start_time_if_the_clock_is_before_the_start(lineup: Lineup) {
    let mut net = lineup.network();
    net.start(0, with("maxFutureSkew", 5_000));
    net.run(2_000);
    net.register(0, "a", 1);

    net.set_clock(0, -7_000);
    net.run(250);
    assert_eq!(date(&net, "a"), 0);
}

#[scenario]
fn a_registration_with_a_wrong_timestamp_is_visible_after_the_clock_is_corrected(lineup: Lineup) {
    let mut net = lineup.cluster(2);
    net.set_clock(1, TWO_DAYS);
    net.register(1, "service", 1);
    net.run(1_000);
    assert!(!net[0].has("service"));

    net.set_clock(1, 0);
    net.run(1_000);
    assert!(net[0].has("service"));
}

#[scenario]
fn renewing_spreads_a_registration_that_was_made_before_joining(lineup: Lineup) {
    let mut net = lineup.network();
    net.join(1);
    net.register(1, "service", 80);
    net.run(5_000);

    net.join(0);
    net.until(5_000, |net| net[1].is_loaded());
    net.call_privately(1, json!({"call": "renew"}));
    net.until(50, |net| net[0].has("service"));
}
