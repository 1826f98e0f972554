//! How entries spread, and how stores converge.

use crate::support::*;

#[scenario]
fn a_write_reaches_all_nodes_within_100_ms(lineup: Lineup) {
    let size = lineup.in_rust(200, 30);
    let mut net =
        lineup.cluster_with(size, with("suspectTimeout", 6_000).with("failureTimeout", 12_000));
    net.until(20_000, |net| net.all_alive());

    let mut total_time = 0;
    for n in 0..10 {
        let key = format!("key-{n}");
        net.set(n * 17 % size, &key, n);
        total_time += net.until(lineup.in_rust(1_000, 100), |net| net.all_read(&key, n));
        net.run(300);
    }
    assert!(total_time / 10 <= 100, "{} ms on average", total_time / 10);
}

#[scenario]
fn the_last_of_many_writes_to_a_key_reaches_every_node_at_once(lineup: Lineup) {
    let mut net = lineup.cluster(3);
    let last = lineup.affordable(10_000, 2_000);
    (0..=last).for_each(|value| net.set(0, "k", value));
    net.until(100, |net| net.all_read("k", last));
}

#[scenario]
fn a_write_reaches_every_node_despite_loss(lineup: Lineup) {
    let mut net = lineup.cluster(30);
    net.loss = 0.25;
    net.set(7, "k", 1);
    net.until(3_000, |net| net.all_read("k", 1));
}

#[scenario]
fn stores_converge_despite_loss(lineup: Lineup) {
    let mut net = lineup.cluster_with(10, with("syncInterval", 2_000));
    net.loss = 0.25;
    for n in 0..100 {
        net.set(n % 10, &format!("k{n}"), n);
        net.run(10);
    }

    net.until(MINUTE, |net| net.has_converged());
    assert_eq!(net[0].keys("").len(), 100);
}

#[scenario]
fn a_few_large_values_do_not_slow_the_broadcast_of_small_values(lineup: Lineup) {
    let mut net = lineup.cluster_with(2, without_exchanges());
    for number in 0..1_000 {
        if number % 400 == 0 {
            net.write(0, &format!("large{number}-"), 6, 560);
        }
        net.set(0, &format!("k{number}"), "production ".repeat(12));
    }

    // In this time, at most three broadcasts of 16 datagrams arrive.
    net.run(40);
    assert!(net.has_converged());
}

#[scenario]
fn a_new_node_loads_the_store_and_reports_it(lineup: Lineup) {
    let mut net = lineup.cluster(1);
    assert_eq!(net.events(0), [Event::Synchronized], "its only seed is itself");
    for n in 0..lineup.affordable(5_000, 3_000) {
        net.set(0, &format!("k{n}"), "v".repeat(n % 500));
    }

    net.join(1);
    net.until(5_000, |net| net.events(1).contains(&Event::Synchronized));
    assert!(net.has_converged());
}

#[scenario]
fn a_slow_initial_sync_that_makes_progress_does_not_blame_the_network(lineup: Lineup) {
    let mut net = lineup.cluster(1);
    net.write(0, "k", 3_000, 480);
    // The restart empties the broadcast queue, so that only the sync delivers the entries.
    net.restore(0);
    net.run(10_000);

    net.start(1, with("gossipInterval", 20));
    let took = net.until(MINUTE, |net| net[1].is_loaded());
    assert!(took > 40 * 20, "the sync must outlast the patience of 30 intervals");
    assert_eq!(net.warnings(1), [""; 0]);
}

#[scenario]
fn repeated_requests_do_not_clog_a_slow_link(lineup: Lineup) {
    let mut net = lineup.cluster_with(1, encrypted());
    net.write(0, "k/", 1_000, 500);
    // The restart empties the broadcast queue, so that only the sync delivers the entries.
    net.restore(0);

    net.bits_per_second = Some(1_000_000);
    net.join(1);
    // The link needs about 12 seconds to carry each request and response once.
    net.until(14_000, |net| net[1].is_loaded());
    assert_eq!(net[1].keys("").len(), 1_000);
}

#[scenario]
fn deletions_leave_room_and_only_the_newest_tombstones_stay(lineup: Lineup) {
    let mut net = lineup.cluster_with(3, with("maxEntries", 100).with("maxTombstones", 500));
    for n in 0..1_000 {
        net.set(n % 3, &format!("k{n}"), n);
        net.delete(n % 3, &format!("k{n}"));
        net.run(n as u64 % 2 * 5);
    }

    net.run(1_000);
    net.set(0, "next", 1);
    net.until(100, |net| net.all_read("next", 1));
    assert_eq!(net[1].contents().entries.len(), 501);
}

#[scenario]
fn a_key_that_was_deleted_among_many_during_a_partition_stays_away(lineup: Lineup) {
    let mut net = lineup.cluster_with(3, with("maxEntries", 100));
    net.set(0, "old", 1);
    net.run(1_000);

    net.cut = |from, to| from == host(2) || to == host(2);
    for n in 0..1_000 {
        net.set(0, &format!("k{n}"), n);
        net.delete(0, &format!("k{n}"));
        net.run(5);
    }
    net.delete(0, "old");
    net.set(0, "next", 1);
    net.run(100_000);

    net.cut = |_, _| false;
    net.until(MINUTE, |net| net.has_converged());
    assert_eq!(net[2].keys(""), ["next"]);
}

#[scenario]
fn full_stores_become_equal_and_quiet(lineup: Lineup) {
    let limit = lineup.affordable(300, 100);
    let mut net = lineup.cluster_with(4, with("maxEntries", limit));
    net.cut = |_, _| true;
    (0..4).for_each(|node| net.write(node, &format!("{node}-"), limit, 2));

    net.cut = |_, _| false;
    net.until(MINUTE, |net| net.has_converged());
    // Local writes stop at the limit, but a store keeps received entries up to twice the limit.
    assert_eq!(net[0].keys("").len(), 2 * limit);
    assert_eq!(net.try_set(1, "more", json!(1)).unwrap_err().reason, "entry.capacity");

    // A node that relayed the entries which it drops on arrival would send them forever.
    net.run(10_000);
    net.bytes = 0;
    let datagrams = net.record(10_000).len();
    assert!(datagrams / 4 / 10 < 10, "{datagrams} datagrams from 4 nodes in 10 s");
    assert!(net.bytes / 4 / 10 < 2_000, "{} bytes from 4 nodes in 10 s", net.bytes);
}
