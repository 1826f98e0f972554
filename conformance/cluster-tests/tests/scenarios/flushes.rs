//! A flush succeeds only once a peer holds the node's earlier writes. Node 0 is the node that
//! flushes.

use crate::support::*;

const TIMEOUT: u64 = 5_000;

/// Flushes, and calls `meanwhile` every two milliseconds. Returns the time that the flush took, or
/// the unconfirmed keys.
fn flush_while(net: &mut Network, meanwhile: impl Fn(&mut Network)) -> Result<u64, Vec<String>> {
    let began = net.now();
    net.call_privately(0, json!({"call": "flush"}));
    while !net[0].status().flushed && net.now() - began < TIMEOUT {
        meanwhile(net);
        net.run(2);
    }

    let unconfirmed = net[0].end_flush();
    if unconfirmed.is_empty() { Ok(net.now() - began) } else { Err(unconfirmed) }
}

fn flush(net: &mut Network) -> Result<u64, Vec<String>> {
    flush_while(net, |_| {})
}

fn rewrite_key(net: &mut Network) {
    net.set(0, "k", net.now());
}

#[scenario]
fn a_flush_takes_one_round_trip_and_no_time_without_writes(lineup: Lineup) {
    let mut net = lineup.cluster_with(3, encrypted());
    net.set(0, "k", 1);
    assert!((1..=30).contains(&flush(&mut net).unwrap()));
    assert_eq!(flush(&mut net), Ok(0));

    net.delete(0, "k");
    assert!((1..=40).contains(&flush(&mut net).unwrap()));
}

#[scenario]
fn a_flush_without_a_peer_fails_and_the_node_keeps_delivering(lineup: Lineup) {
    let mut net = lineup.cluster(1);
    net.set(0, "b", 1);
    net.set(0, "a", 1);
    assert_eq!(flush(&mut net).unwrap_err(), ["a", "b"]);

    net.join(1);
    assert!(flush(&mut net).is_ok());
    assert_eq!(net[1].keys(""), ["a", "b"]);
}

#[scenario]
fn flushed_writes_survive_a_crash_despite_packet_loss(lineup: Lineup) {
    for lineup in lineup.runs(lineup.affordable(10, 3)) {
        let mut net = lineup.cluster_with(2, encrypted().and(without_exchanges()));
        net.loss = 0.2;
        net.write(0, "k", 10, 500);
        // A failed flush may be repeated.
        assert!(flush(&mut net).or_else(|_| flush(&mut net)).is_ok(), "{lineup:?}");

        net.kill(0);
        assert_eq!(net[1].keys("").len(), 10, "{lineup:?}");
    }
}

#[scenario]
fn a_flush_asks_a_peer_that_does_not_relay(lineup: Lineup) {
    let mut net = lineup.cluster_with(2, without_exchanges());
    net.cut = |_, to| to == host(0);
    net.set(0, "k", 1);
    // The write is no longer recent, so the peer never sends it again.
    net.run(3_500);
    net.cut = |_, _| false;
    net.omits = Some(|message| message.kind == Type::Sync);

    assert!(flush(&mut net).unwrap() < 1_000);
    let later = net.record(3_000);
    assert!(!later.iter().any(|sent| is_broadcast(&net.decode(&sent.bytes))), "the rounds go on");
}

#[scenario]
fn a_steady_writer_of_the_same_key_neither_starves_nor_confirms_a_flush(lineup: Lineup) {
    let mut net = lineup.cluster(2);
    rewrite_key(&mut net);
    assert!(flush_while(&mut net, rewrite_key).unwrap() < 100);

    net.run(100);
    net.cut = |from, _| from == host(0);
    rewrite_key(&mut net);
    let rarely = |net: &mut Network| {
        net.run(100);
        rewrite_key(net);
    };
    assert_eq!(flush_while(&mut net, rarely).unwrap_err(), ["k"]);
}

#[scenario]
fn a_later_write_of_a_peer_ends_a_flush(lineup: Lineup) {
    let mut net = lineup.cluster(2);
    net.cut = |from, _| from == host(0);
    net.set(0, "k", 1);
    net.run(1);
    net.set(1, "k", 2);
    assert!(flush(&mut net).is_ok());
}

#[scenario]
fn a_write_whose_witness_has_restarted_needs_another(lineup: Lineup) {
    let mut net = lineup.cluster(2);
    net.set(0, "k", 1);
    net.run(5_000);

    net.omits = Some(|message| message.kind == Type::Sync);
    net.join(1);
    net.run(15);
    assert!(flush(&mut net).is_ok());
    assert!(net[1].has("k"));
}

#[scenario]
fn a_flush_waits_for_an_overwritten_write_but_for_no_later_one(lineup: Lineup) {
    let mut net = lineup.cluster(2);
    net.cut = |from, _| from == host(0);
    net.set(0, "overwritten", 1);
    net.set(0, "untouched", 1);
    net.call_privately(0, json!({"call": "flush"}));

    net.set(0, "overwritten", 2);
    net.set(0, "later", 2);
    net.run(500);
    assert!(!net[0].status().flushed);
    assert_eq!(net[0].end_flush(), ["overwritten", "untouched"]);
}

#[scenario]
fn a_flush_does_not_wait_for_a_tombstone_that_was_dropped_before_it(lineup: Lineup) {
    let mut net = lineup.cluster_with(2, with("maxTombstones", 1));
    net.cut = |from, _| from == host(0);
    for key in ["a", "b", "c"] {
        net.set(0, key, 1);
        net.delete(0, key);
        net.run(10);
    }
    assert_eq!(flush(&mut net).unwrap_err(), ["c"]);
}

/// The only node that can confirm the writes of the newcomers.
const SENIOR: usize = 55;

/// A node that has run for five minutes, and this many newcomers, as after a deployment.
fn after_deployment(lineup: Lineup, newcomers: usize) -> Network {
    let mut net = lineup.network();
    net.start(SENIOR, seeds([]));
    net.age(5 * MINUTE);
    (0..newcomers).for_each(|node| net.start(node, seeds([SENIOR])));
    net.until(10_000, |net| net.all_alive() && net[0].is_loaded());
    net
}

#[scenario]
fn among_many_newcomers_a_flush_and_a_stop_ask_the_senior_for_confirmations(lineup: Lineup) {
    let mut net = after_deployment(lineup, lineup.in_rust(49, 13));
    // The senior's relays and requests confirm writes too, but reach node 0 in time only by chance.
    net.omits = Some(|message| {
        message.address == host(SENIOR) && (is_broadcast(message) || message.data.digests.is_some())
    });
    net.write(0, "flushed/", 60, 400);
    assert!(flush(&mut net).unwrap() < 1_500);
    assert_eq!(net[SENIOR].keys("flushed/").len(), 60);

    net.write(0, "stopped/", 60, 400);
    net.begin_stop(0, None);
    net.until(3_000, |net| net[0].has_left());
    assert!(net[0].status().confirmed);
    assert_eq!(net[SENIOR].keys("stopped/").len(), 60);
}

#[scenario]
fn newcomers_that_are_cut_off_from_the_senior_do_not_confirm_a_flush(lineup: Lineup) {
    // After ten seconds, the senior is DEAD.
    for (newcomers, cut_for) in [(2, 0), (2, 10_000), (12, 0)] {
        let mut net = after_deployment(lineup, newcomers);
        net.cut = |from, to| from == host(SENIOR) || to == host(SENIOR);
        net.run(cut_for);

        net.set(0, "k", 1);
        assert_eq!(flush(&mut net).unwrap_err(), ["k"]);
        assert!(net[1].has("k"));
    }
}
