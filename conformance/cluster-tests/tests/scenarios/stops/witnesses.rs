//! Which messages of a peer confirm an entry.

use super::*;

/// Whether a message is a SYNC request of a peer of node 0. A `core` node sends none.
fn is_request_of_peer(message: &Message) -> bool {
    message.address != host(0) && message.data.digests.is_some()
}

/// Restarts node 0 from its saved state, so that none of its entries has a witness.
fn restore(net: &mut Network) {
    net.restore(0);
    net.run(4_000);
}

#[scenario]
fn a_stop_right_after_a_few_writes_is_quick_and_quiet(lineup: Lineup) {
    for lineup in lineup.runs(lineup.affordable(20, 6)) {
        for keys in [defaults(), encrypted()] {
            let mut net = lineup.cluster_with(2, keys);
            net.write(0, "k", 3, 20);
            stop_quietly(&mut net, 0, 100);
        }
    }
}

#[scenario]
fn a_job_accepts_no_write_during_its_stop_and_leaves_half_a_second_after_its_start(lineup: Lineup) {
    let mut net = lineup.cluster_with(3, without_exchanges());
    net.join(3);
    net.run(300);
    net.set(3, "k", 1);
    assert!(net[3].status().accepts_writes);

    begin_stop(&mut net, 3);
    assert!(!net[3].status().accepts_writes);
    let Stop { took, warns } = finish_stop(&mut net, 3);
    assert!(took <= 250, "{took} ms");
    assert!(!warns);
}

#[scenario]
fn a_stop_repeats_a_confirmed_write_because_its_witness_may_have_restarted(lineup: Lineup) {
    let mut net = lineup.cluster(2);
    net.set(0, "k", 1);
    net.run(200);
    net.start(1, seeds([]));
    stop_cleanly(&mut net);
}

#[scenario]
fn a_stop_among_core_peers_is_quick_and_quiet(lineup: Lineup) {
    for (writes, is_restored) in [(3, false), (600, false), (600, true)] {
        let mut net = lineup.cluster(3);
        net.omits = Some(is_request_of_peer);
        net.write(0, "k", writes, 20);
        if is_restored {
            net.run(500);
            restore(&mut net);
        }

        stop_quietly(&mut net, 0, 1_000);
        assert_eq!(lost(&mut net), 0);
    }
}

#[scenario]
fn a_stop_is_quick_and_quiet_while_peers_keep_writing(lineup: Lineup) {
    let mut net = lineup.cluster(3);
    net.write(1, "k", 2_000, 20);
    net.run(500);

    begin_stop(&mut net, 0);
    net.until(500, |net| {
        net.set(2, "counter", net.now());
        net.write(2, &format!("{}-", net.now()), 20, 20);
        net[0].has_left()
    });
    assert!(!finish_stop(&mut net, 0).warns);
}

#[scenario]
fn an_empty_peer_does_not_delay_a_stop_if_another_peer_holds_the_entries(lineup: Lineup) {
    for slow in [1, 2] {
        let mut net = lineup.cluster(2);
        net.omits = Some(is_request_of_peer);
        net.write(0, "k", 500, 20);
        net.run(4_000);

        net.join(2);
        restore(&mut net);
        net.pause(slow, 50);
        stop_quietly(&mut net, 0, 400);
    }
}

#[scenario]
fn a_peer_that_only_answers_probes_confirms_only_the_entries_in_them(lineup: Lineup) {
    for (writes, should_warn) in [(20, false), (1_000, true)] {
        let mut net = lineup.cluster(2);
        net.omits = Some(|message| {
            message.address != host(0) && (is_broadcast(message) || message.kind == Type::Sync)
        });
        net.write(0, "k", writes, 20);

        let Stop { took, warns } = stop(&mut net, 0);
        assert_eq!(warns, should_warn, "{writes} writes");
        assert!(warns || took < 1_000);
        assert_eq!(lost(&mut net), 0);
    }
}

#[scenario]
fn a_write_that_the_peer_holds_but_never_sent_back_does_not_delay_the_stop(lineup: Lineup) {
    for keys in [defaults(), encrypted()] {
        let mut net = lineup.cluster_with(2, without_exchanges().and(keys));
        net.omits = Some(|message| message.kind == Type::Sync);
        net.cut = |from, _| from == host(1);
        net.set(0, "k", 1);
        net.run(3_500);

        net.cut = |_, _| false;
        stop_quietly(&mut net, 0, 1_200);
    }
}

#[scenario]
fn a_restored_store_is_confirmed_without_being_sent(lineup: Lineup) {
    for (keys, most_bytes) in [(defaults(), 10_000), (encrypted(), 20_000)] {
        let mut net = lineup.cluster_with(2, without_exchanges().and(keys));
        net.write(0, "k", lineup.affordable(3_000, 1_000), 20);
        net.run(5_000);
        net.restore(0);
        net.run(3_000);

        net.bytes = 0;
        assert!(must_wait(&mut net, 0));
        stop_quietly(&mut net, 0, 1_200);
        assert!(net.bytes < most_bytes, "{} bytes", net.bytes);
    }
}

#[scenario]
fn the_request_of_a_restarted_peer_confirms_its_restored_entries_despite_later_writes(
    lineup: Lineup,
) {
    let mut net = lineup.cluster_with(2, without_exchanges());
    net.run(4_000);
    net.write(0, "old", 150, 400);
    net.run(5_000);
    net.restore(1);
    net.run(3_000);

    net.write(0, "new", 100, 20);
    net.run(1_000);
    stop_quietly(&mut net, 0, 1_200);
}

#[scenario]
fn writes_that_a_busy_peer_has_fetched_by_sync_cause_no_warning(lineup: Lineup) {
    let mut net = lineup.cluster(2);
    net.loss = 1.0;
    net.write(0, "k", lineup.affordable(3_000, 2_000), 20);
    net.run(4_000);

    net.loss = 0.0;
    // A write is always in flight, so the two stores are never equal.
    for number in 0..4_000 {
        net.set(1, "counter", number);
        net.run(5);
    }

    net.loss = 1.0;
    assert!(!stop(&mut net, 0).warns);
    assert_eq!(net[1].keys("k"), net[0].keys("k"));
}

#[scenario]
fn the_answer_of_a_peer_that_skips_a_write_as_future_dated_does_not_confirm_it(lineup: Lineup) {
    let mut net = lineup.cluster(1);
    net.set_clock(1, -TWO_DAYS);
    net.join(1);
    net.run(4_000);

    net.set(0, "k", 1);
    assert!(stop(&mut net, 0).warns);
    assert_eq!(lost(&mut net), 1);
}

#[scenario]
fn the_answer_of_a_peer_that_skips_a_deletion_as_expired_does_not_confirm_it(lineup: Lineup) {
    let mut net = lineup.cluster(1);
    net.set_clock(1, TWO_DAYS);
    net.join(1);
    net.run(4_000);

    net.set(0, "k", 1);
    net.run(100);
    net.delete(0, "k");
    assert!(stop(&mut net, 0).warns);
    assert!(net[1].contents().entries.is_empty(), "it has no tombstone to pass on");
}

#[scenario]
fn an_empty_response_does_not_confirm_a_write_that_is_alone_below_its_digit(lineup: Lineup) {
    let mut net = lineup.cluster(2);
    net.write(0, "k", 12, 20);
    net.run(3_500);

    // The path of `y` starts with another digit than the paths of `k0` to `k11`.
    net.omits = Some(|message| carries(message, "y"));
    net.set(0, "y", 1);
    assert!(stop(&mut net, 0).warns);
    assert_eq!(lost(&mut net), 1);
}

#[scenario]
fn a_peer_that_has_restarted_does_not_confirm_writes_by_holding_nothing(lineup: Lineup) {
    for lineup in lineup.runs(lineup.affordable(60, 6)) {
        let mut net = lineup.cluster(2);
        net.write(0, "old", 150, 200);
        net.run(1_500);

        net.loss = 1.0;
        net.write(0, "new", 40, 500);
        net.run(3_500);

        net.join(1);
        net.loss = 0.2;
        net.run(30);

        let warns = stop(&mut net, 0).warns;
        net.run(20);
        assert!(warns || net[1].keys("new").len() == 40, "{lineup:?} loses writes silently");
    }
}

#[scenario]
fn a_node_hands_off_the_entries_of_a_version_0_node(lineup: Lineup) {
    let mut net = lineup.cluster_with(2, without_exchanges().with("legacy", true));
    net.loss = 1.0;
    net.gossip_as_version_0(9, 0, &["k"]);
    net.run(100);

    net.loss = 0.0;
    stop_cleanly(&mut net);
    assert!(net[1].has("k"));
}
