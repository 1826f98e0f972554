//! Stops beside peers that leave, crash or join.

use rand::seq::SliceRandom;

use super::*;

#[scenario]
fn a_scale_down_in_any_order_loses_no_write_and_does_not_warn(lineup: Lineup) {
    for lineup in lineup.runs(lineup.affordable(36, 18)) {
        let size = 2 + lineup.seed as usize % 3;
        let is_encrypted = lineup.seed.is_multiple_of(2);
        let keys = if is_encrypted { encrypted() } else { defaults() };
        let mut net = lineup.cluster_with(size, keys);

        let mut order = Vec::from_iter(0..size);
        order.shuffle(&mut net.random);
        let survivor = order.pop().unwrap();
        let writer = net.pick(&order);
        let writes = net.pick(&[1, 3, 10, 11, 40, 150]);
        let gap = net.pick(&[0, 20, 200]);
        net.loss = net.pick(&[0.0, 0.05, 0.3]);
        let case = format!("{lineup:?}: {writes} writes, loss {}, gap {gap}", net.loss);

        // An encrypted probe confirms only one such entry, so a lossy network needs the default stop.
        let needs_overtime = is_encrypted && writes > 100 && net.loss > 0.0;
        let timeout = (!needs_overtime).then_some(TIMEOUT);

        net.write(writer, "k", writes, 500);
        for (place, &node) in order.iter().enumerate() {
            // During packet loss, the next stop waits until its node knows of the departures so far.
            net.until(20_000, |net| {
                let is_dead = |peer: &usize| net[node].state_of(*peer) == Some(State::Dead);
                net.loss == 0.0 || order[..place].iter().all(is_dead)
            });
            net.warnings(node);
            net.begin_stop(node, timeout);
            net.run(gap);
        }

        let warned =
            Vec::from_iter(order.iter().filter(|node| finish_stop(&mut net, **node).warns));
        assert_eq!(net[survivor].keys("k").len(), writes, "{case}");
        assert!(warned.is_empty(), "{case}, writer {writer}, order {order:?}: {warned:?} warned");
    }
}

#[scenario]
fn a_rolling_restart_is_quick_and_quiet_while_peers_keep_writing(lineup: Lineup) {
    let mut net = lineup.cluster(4);
    net.write(0, "k", lineup.affordable(2_000, 500), 20);
    net.run(500);

    for node in [0, 1, 2, 3, 2, 1] {
        let writer = (node + 1) % 4;
        begin_stop(&mut net, node);
        net.until(2_000, |net| {
            net.set(writer, "counter", net.now());
            net[node].has_left()
        });
        assert!(!finish_stop(&mut net, node).warns);

        net.start(node, seeds([writer]));
        net.run(3_000);
    }
}

#[scenario]
fn a_whole_cluster_stops_quickly_and_quietly(lineup: Lineup) {
    for size in [2, 3, 5, 20] {
        let mut net = lineup.cluster(size);
        net.write(0, "k", 30, 200);
        net.run(200);

        (0..size).for_each(|node| begin_stop(&mut net, node));
        net.until(1_000, |net| net.nodes().all(Node::has_left));
        assert!((0..size).all(|node| net.warnings(node).is_empty()), "{size} nodes");
    }
}

#[scenario]
fn a_node_hands_off_the_writes_of_a_peer_that_has_left(lineup: Lineup) {
    let mut net = lineup.cluster(3);
    net.cut = |_, to| to == host(2);
    net.write(0, "k", 100, 500);
    assert!(!stop(&mut net, 0).warns);

    net.run(20);
    net.cut = |_, _| false;
    assert!(!stop(&mut net, 1).warns);
    assert_eq!(net[2].keys("k").len(), 100);
}

#[scenario]
fn a_writer_hands_off_the_writes_that_only_a_departed_peer_has_confirmed(lineup: Lineup) {
    let mut net = lineup.cluster_with(3, without_exchanges());
    net.cut = |_, to| to == host(2);
    net.write(0, "k", 1_500, 20);
    net.run(500);

    assert!(!stop(&mut net, 1).warns);
    net.cut = |_, _| false;
    assert!(!stop(&mut net, 0).warns);
    assert_eq!(net[2].keys("k").len(), 1_500);
}

#[scenario]
fn a_node_that_cannot_hand_off_a_departed_peer_s_write_warns_after_five_seconds(lineup: Lineup) {
    let mut net = lineup.cluster(3);
    net.cut = |_, to| to == host(2);
    net.set(1, "k", 1);
    assert!(!stop(&mut net, 1).warns);

    net.run(20);
    net.begin_stop(0, Some(60 * MINUTE));
    let Stop { took, warns } = finish_stop(&mut net, 0);
    assert!(warns);
    assert!((5_000..5_500).contains(&took), "{took} ms");
}

#[scenario]
fn a_peer_that_has_just_joined_gets_the_whole_store(lineup: Lineup) {
    for lineup in lineup.runs(lineup.affordable(10, 3)) {
        let mut net = lineup.cluster(2);
        net.write(1, "k", 500, 100);
        assert!(!stop(&mut net, 1).warns);

        net.join(2);
        net.run(50);
        net.loss = 0.05;
        assert!(!stop(&mut net, 0).warns, "{lineup:?}");
        assert_eq!(net[2].keys("k").len(), 500, "{lineup:?}");
    }
}

/// Checks that a node with a new write leaves at once.
#[track_caller]
fn assert_does_not_wait(net: &mut Network, node: usize) {
    net.run(50);
    net.set(node, "k", 1);
    assert!(!must_wait(net, node));
    assert_eq!(stop(net, node).took, 0);
}

#[scenario]
fn the_last_node_does_not_wait_for_peers_that_have_left(lineup: Lineup) {
    let mut net = lineup.cluster(3);
    stop(&mut net, 0);
    net.leave(1);
    assert_does_not_wait(&mut net, 2);
}

#[scenario]
fn a_node_that_has_just_joined_does_not_wait_for_a_seed_that_has_left(lineup: Lineup) {
    for age in [200, 700] {
        let mut net = lineup.cluster(1);
        net.join(1);
        net.run(age);
        stop(&mut net, 0);
        assert_does_not_wait(&mut net, 1);
    }
}

#[scenario]
fn a_node_waits_for_a_peer_that_has_left_and_returned(lineup: Lineup) {
    let mut net = lineup.cluster(2);
    stop(&mut net, 1);
    net.run(50);
    net.join(1);
    net.run(3_000);

    net.cut = |_, to| to == host(1);
    net.set(0, "k", 1);
    assert_eq!(stop(&mut net, 0).took, TIMEOUT);
}

#[scenario]
fn a_node_waits_for_a_dead_peer_that_may_only_be_partitioned(lineup: Lineup) {
    let mut net = lineup.cluster(2);
    net.loss = 1.0;
    net.run(7_000);
    net.set(0, "k", 1);
    assert!(must_wait(&mut net, 0));

    net.loss = 0.0;
    net.until(5_000, |net| !net[0].has_unsent_entries);
    assert!(net[1].has("k"));
}

#[scenario]
fn an_unacknowledged_write_always_causes_a_warning(lineup: Lineup) {
    // The peer is still ALIVE, is DEAD, has been removed from the member list, or never existed.
    for (size, isolated_for) in [(2, 0), (2, 7_000), (2, 70_000), (1, 0)] {
        let mut net = lineup.cluster(size);
        net.loss = 1.0;
        net.run(isolated_for);
        net.set(0, "k", 1);
        assert!(stop(&mut net, 0).warns, "{size} nodes, isolated for {isolated_for} ms");
    }
}

#[scenario]
fn the_last_node_does_not_warn_about_deleting_its_own_registrations(lineup: Lineup) {
    let mut net = lineup.cluster(2);
    net.register(0, "web", 80);
    net.run(2_000);
    net.set(1, "k", 1);
    assert!(!stop(&mut net, 1).warns);

    net.run(20);
    assert!(!stop(&mut net, 0).warns);
}

#[scenario]
fn the_last_node_does_not_warn_about_acknowledged_writes_because_a_peer_has_crashed(
    lineup: Lineup,
) {
    let mut net = lineup.cluster(2);
    // Write between two syncs, because a sync makes the node forget its pending writes.
    net.run(3_000);
    net.set(0, "k", 1);
    net.run(2_000);

    net.loss = 1.0;
    net.run(7_000);
    assert!(must_wait(&mut net, 0));
    assert!(!stop(&mut net, 0).warns);
}

#[scenario]
fn a_node_that_has_left_keeps_a_write_with_a_warning_and_probes_no_new_seed(lineup: Lineup) {
    let mut net = lineup.cluster(2);
    stop(&mut net, 1);
    net.sent = Some(Vec::new());
    net.set(1, "k", 1);
    net.set_seeds(1, [9]);
    net.run(2_000);

    assert!(net[1].has("k"));
    assert!(net.sent.iter().flatten().all(|datagram| datagram.from != host(1)));
    let warning = "a write will not be sent because this node has already left the cluster";
    assert_eq!(net.warnings(1), [warning]);
}
