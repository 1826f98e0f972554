//! Which nodes found a cluster whose store nobody has. `histories` covers the shapes of seeds.

use std::net::SocketAddr;

use crate::support::*;

/// How long a node looks for a member with the store before it may found the cluster.
const SEARCH: u64 = 6_000;
/// Two seeds that name each other. Lower hosts are free for members that misbehave.
const PAIR: [usize; 2] = [5, 6];
const VERSION_0: usize = 9;

/// Starts the pair, which also names these seeds.
fn start_pair(net: &mut Network, more_seeds: &[usize]) {
    for node in PAIR {
        net.start(node, seeds([&PAIR, more_seeds].concat()));
    }
}

fn is_pair_ready(net: &Network) -> bool {
    PAIR.iter().all(|node| net[*node].is_loaded())
}

#[track_caller]
fn assert_pair_founds_after(net: &mut Network, time: u64) {
    net.run(time - 10);
    assert!(PAIR.iter().all(|node| !net[*node].is_loaded()));
    net.until(2_000, |net| is_pair_ready(net));
}

#[scenario]
fn new_seeds_found_a_cluster_after_six_seconds_in_which_they_were_not_paused(lineup: Lineup) {
    for pause in [0, 4_000] {
        let mut net = lineup.network();
        start_pair(&mut net, &[]);
        net.run(1_000);
        for node in PAIR {
            net.pause(node, pause);
        }

        // A node measures a pause from its next tick, which is due within 250 ms.
        assert_pair_founds_after(&mut net, SEARCH + pause - 1_250);
    }
}

#[scenario]
fn seeds_that_name_each_other_by_another_address_found_a_cluster(lineup: Lineup) {
    let mut net = lineup.network();
    net.receiver = |to| SocketAddr::new(to.ip(), host(0).port());
    for (node, seed) in [(PAIR[0], PAIR[1]), (PAIR[1], PAIR[0])] {
        let forwarded = SocketAddr::new(host(seed).ip(), 1_000);
        net.start(node, with("seeds", [forwarded]));
    }
    assert_pair_founds_after(&mut net, SEARCH);
}

#[scenario]
fn a_flush_does_not_make_a_loading_node_ready(lineup: Lineup) {
    let mut net = lineup.network();
    net.join(1);
    net.start(2, seeds([1]));
    net.run(SEARCH);

    net.set(1, "k", 1);
    net.call_privately(1, json!({"call": "flush"}));
    net.until(1_000, |net| net[1].status().flushed);
    net.run(SEARCH);
    assert!(!net.nodes().any(Node::is_loaded));
}

#[scenario(rust, java, python)]
fn legacy_lets_a_node_found_a_cluster_only_with_a_live_version_0_member(lineup: Lineup) {
    let rows = [
        // The version 0 member, the seconds in which it gossips, and whether the node gets ready.
        ("never appears", 0..0, false),
        ("stays", 0..20, true),
        ("appears late", 15..20, true),
    ];
    for (member, gossips, gets_ready) in rows {
        let mut net = lineup.network();
        net.start(1, seeds([VERSION_0]).with("legacy", true));
        for second in 0..20 {
            let may_be_ready = net.now() >= SEARCH && second > gossips.start;
            assert!(may_be_ready || !net[1].is_loaded(), "the member {member}");
            if gossips.contains(&second) {
                net.gossip_as_version_0(VERSION_0, 1, &["k"]);
            }
            net.run(1_000);
        }
        assert_eq!(net[1].is_loaded(), gets_ready, "the member {member}");
    }
}

#[scenario]
fn a_dead_version_0_member_leaves_legacy_nodes_to_the_other_rules(lineup: Lineup) {
    // Node 1 cannot found a cluster before its seed is DEAD, and the version 0 member dies first.
    let mut net = lineup.cluster_with(1, with("legacy", true));
    net.omits = Some(|message| message.kind == Type::Sync);
    net.join(1);
    net.gossip_as_version_0(VERSION_0, 1, &["k"]);
    net.run(2_000);
    net.kill(0);
    net.run(20_000);
    assert_eq!(net[1].state_of(VERSION_0), Some(State::Dead));
    assert!(!net[1].is_loaded());

    net.omits = None;
    start_pair(&mut net, &[]);
    assert_pair_founds_after(&mut net, SEARCH);
}

#[scenario]
fn members_that_answer_no_sync_do_not_keep_seeds_from_founding(lineup: Lineup) {
    let rows: [(&str, &[usize], &[usize]); 4] = [
        // What the members are, their hosts, and those among them that the pair names as seeds.
        ("a worker", &[1], &[]),
        ("two workers", &[1, 2], &[]),
        ("the lowest seed", &[1], &[1]),
        ("the two lowest seeds", &[1, 2], &[1, 2]),
    ];
    for (what, members, more_seeds) in rows {
        println!("{what}");
        let mut net = lineup.network();
        net.omits = Some(|message| message.kind == Type::Sync && message.address < host(PAIR[0]));
        for member in members {
            // Like nodes of other implementations, they do not say that they lack the store.
            net.start(*member, seeds([]));
            net.set_seeds(*member, PAIR);
        }

        // A loading node asks older members first.
        net.run(1_000);
        start_pair(&mut net, more_seeds);
        net.until(30_000, |net| is_pair_ready(net));
    }
}

/// The pair has just found node 0, which has the store, and has lost its first responses.
fn pair_with_late_holder(lineup: Lineup) -> Network {
    let mut net = lineup.network();
    net.start(0, seeds([]));
    net.set(0, "k", 1);
    // The restart empties the broadcast queue, which would deliver the key without a SYNC.
    net.restore(0);

    net.isolated = [host(0)].into();
    start_pair(&mut net, &[0]);
    net.run(3_500);

    net.isolated.clear();
    net.omits = Some(|message| message.kind == Type::Sync && message.address == host(0));
    net.run(1_500);
    net.omits = None;
    assert!(net.all_alive());
    net
}

#[track_caller]
fn assert_pair_loads_the_key(net: &mut Network) {
    net.until(MINUTE, |net| {
        let is_early = |node: &usize| net[*node].is_loaded() && !net[*node].has("k");
        assert!(!PAIR.iter().any(is_early), "the pair has skipped the member with the store");
        is_pair_ready(net)
    });
}

#[scenario]
fn seeds_wait_for_a_member_with_the_store_that_is_silent_for_four_seconds(lineup: Lineup) {
    let mut net = pair_with_late_holder(lineup);
    net.pause(0, 4_000);
    assert_pair_loads_the_key(&mut net);

    let mut net = pair_with_late_holder(lineup);
    net.isolated = [host(0)].into();
    net.run(4_000);
    assert!(PAIR.iter().all(|node| !net[*node].is_loaded()));
    net.isolated.clear();
    assert_pair_loads_the_key(&mut net);
}

#[scenario]
fn seeds_wait_for_a_member_with_the_store_despite_packet_loss(lineup: Lineup) {
    for lineup in lineup.runs(lineup.affordable(20, 2)) {
        println!("random seed {}", lineup.seed);
        let mut net = pair_with_late_holder(lineup);
        net.loss = 0.3;
        assert_pair_loads_the_key(&mut net);
    }
}

#[scenario]
fn a_waiting_node_names_its_silent_seeds_in_a_failed_read_and_in_its_log(lineup: Lineup) {
    let mut net = lineup.network();
    net.start(1, seeds([1, 7, 8]));
    net.start(2, seeds([1, 7]));
    net.start(3, seeds([1]));
    net.run(10_500);

    let silent = "start one of them, or check that it is reachable with the same cluster name and \
                  encryption key";
    let rows = [
        // The node, the seeds that it names, and its advice.
        (1, "10.0.0.7:9100, 10.0.0.8:9100", silent),
        (2, "10.0.0.7:9100", silent),
        (3, "10.0.0.1:9100", "they are waiting too, so see their logs"),
    ];
    for (node, named, advice) in rows {
        let expected = format!(
            "no member has the cluster's entries, so this node waits for its seeds ({named}): \
             {advice}; if the whole cluster was down, you can instead restart one node without seeds"
        );
        assert_eq!(net[node].fail_read().as_ref(), Some(&expected));
        assert_eq!(net.warnings(node), [expected]);
    }
}
