//! What a node waits for and warns about when it stops.
//!
//! A stopping node *hands off* its entries: it waits until a peer has *confirmed* that it holds
//! them, and warns if its time runs out first. In most tests, node 0 is the node that stops.

use std::sync::Arc;
use std::time::Duration;

use mumbai_gossip::protocol::{Config, Machine, State};
use mumbai_gossip::wire::{Entry, Message, Type};
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use serde_json::json;

use crate::network::{Network, host};

/// A clock that is this far ahead is beyond the default `maxFutureSkew`.
const TWO_DAYS: i64 = 48 * 3_600_000;

/// Begins a clean shutdown, and returns whether the node has to wait before it leaves.
fn must_wait(net: &mut Network, node: usize) -> bool {
    net.call(host(node), Machine::end_registrations);
    net.call(host(node), Machine::confirm_entries);
    net.machine(host(node)).has_unsent_entries()
}

/// Begins a stop that gets no extra time, so that a test can make it lose writes.
fn begin_stop(net: &mut Network, node: usize) {
    net.call(host(node), |machine, now| machine.stop(now, Duration::from_secs(5)));
}

/// Waits for a stopping node to leave, and returns whether it warned about lost writes.
fn warns_when_leaving(net: &mut Network, node: usize) -> bool {
    net.until(5_010, |net| net.machine(host(node)).has_left());
    let warnings = net.call(host(node), |machine, _| machine.take_warnings());
    warnings.iter().any(|warning| warning.starts_with("recent writes may be lost"))
}

fn warns_at_shutdown(net: &mut Network, node: usize) -> bool {
    begin_stop(net, node);
    warns_when_leaving(net, node)
}

/// Like [`write_at`] for node 0.
fn write(net: &mut Network, prefix: &str, count: usize, digits: usize) {
    write_at(net, 0, prefix, count, digits);
}

/// Writes keys whose values have `digits` random hex digits.
fn write_at(net: &mut Network, node: usize, prefix: &str, count: usize, digits: usize) {
    for number in 0..count {
        let digit = |_| char::from_digit(net.random.random_range(0..16), 16).unwrap();
        let value: String = (0..digits).map(digit).collect();
        net.set(host(node), &format!("{prefix}{number}"), value);
    }
}

/// The number of node 0's entries that no peer holds.
fn lost(net: &mut Network) -> usize {
    net.run(20);
    let peers = &net.addresses()[1..];
    let is_held = |key: &str| peers.iter().any(|peer| net.machine(*peer).get(key).is_some());
    net.machine(host(0)).entries("").filter(|entry| !is_held(&entry.key)).count()
}

fn without_exchanges(config: &mut Config) {
    config.parameters.sync_interval = 600_000;
}

fn plaintext(_: &mut Config) {}

fn encrypted(config: &mut Config) {
    config.keyring = Some("1".repeat(64).parse().unwrap());
}

/// Whether a message is a SYNC request of a peer of node 0. A `core` node sends none.
fn is_request_of_peer(message: &Message) -> bool {
    message.address != host(0) && message.data.digests.is_some()
}

/// Restarts node 0 from its saved state, so that none of its entries has a witness.
fn restore(net: &mut Network) {
    let snapshot = net.machine(host(0)).snapshot();
    net.kill(host(0));
    net.restart(Config::new("node-0", host(0)), 0, Some(snapshot));
    net.run(4_000);
}

#[test]
fn a_stop_among_core_peers_is_quick_and_quiet() {
    for (writes, is_restored) in [(3, false), (600, false), (600, true)] {
        let mut net = Network::cluster(3, 1, |_| {});
        net.omits = Some(is_request_of_peer);
        write(&mut net, "k", writes, 20);
        if is_restored {
            net.run(500);
            restore(&mut net);
        }

        let began = net.now;
        assert!(!warns_at_shutdown(&mut net, 0), "{writes} writes");
        assert!(net.now - began < 1_000, "{writes} writes");
        assert_eq!(lost(&mut net), 0);
    }
}

#[test]
fn a_peer_with_an_empty_store_does_not_delay_a_stop_if_another_peer_holds_the_entries() {
    for slow in [1, 2] {
        let mut net = Network::cluster(2, 1, |_| {});
        net.omits = Some(is_request_of_peer);
        write(&mut net, "k", 500, 20);
        net.run(4_000);

        net.join(2, "empty");
        restore(&mut net);
        net.pause(host(slow), 50);

        let began = net.now;
        assert!(!warns_at_shutdown(&mut net, 0), "node {slow} is slow");
        assert!(net.now - began < 400, "node {slow} is slow");
    }
}

#[test]
fn a_peer_that_only_answers_probes_confirms_only_the_entries_in_them() {
    for (writes, warns) in [(20, false), (1_000, true)] {
        let mut net = Network::cluster(2, 1, |_| {});
        net.omits = Some(|message| {
            let is_broadcast = message.kind == Type::Gossip && message.data.ping_id.is_none();
            message.address != host(0) && (is_broadcast || message.kind == Type::Sync)
        });
        write(&mut net, "k", writes, 20);

        let began = net.now;
        assert_eq!(warns_at_shutdown(&mut net, 0), warns, "{writes} writes");
        assert!(warns || net.now - began < 1_000);
        assert_eq!(lost(&mut net), 0);
    }
}

#[test]
fn a_scale_down_in_any_order_loses_no_write_and_does_not_warn() {
    for seed in 0..36 {
        let size = 2 + seed as usize % 3;
        let mut net =
            Network::cluster(size, seed, if seed % 2 == 0 { encrypted } else { plaintext });

        let mut order = Vec::from_iter(0..size);
        order.shuffle(&mut net.random);
        let survivor = order.pop().unwrap();
        let writer = *order.choose(&mut net.random).unwrap();

        let writes = *[1, 3, 10, 11, 40, 150].choose(&mut net.random).unwrap();
        let gap = *[0, 20, 200].choose(&mut net.random).unwrap();
        net.loss = *[0.0, 0.05, 0.3].choose(&mut net.random).unwrap();
        let case = format!("seed {seed}: {writes} writes, loss {}, gap {gap}", net.loss);

        write_at(&mut net, writer, "k", writes, 500);
        for (place, &node) in order.iter().enumerate() {
            // During packet loss, the next stop waits until its node knows of the departures so far.
            net.until(20_000, |net| {
                let machine = net.machine(host(node));
                let is_gone = |peer| {
                    machine.has_departed(peer) || machine.member_state(peer) == Some(State::Dead)
                };
                net.loss == 0.0 || order[..place].iter().copied().map(host).all(is_gone)
            });
            begin_stop(&mut net, node);
            net.run(gap);
        }

        for &node in &order {
            assert!(!warns_when_leaving(&mut net, node), "{case}");
        }
        assert_eq!(net.machine(host(survivor)).entries("k").count(), writes, "{case}");
    }
}

#[test]
fn a_node_hands_off_the_writes_of_a_peer_that_has_left() {
    let mut net = Network::cluster(3, 1, |_| {});
    net.cut = |_, to| to == host(2);
    write(&mut net, "k", 100, 500);
    assert!(!warns_at_shutdown(&mut net, 0));

    net.run(20);
    net.cut = |_, _| false;
    assert!(!warns_at_shutdown(&mut net, 1));
    assert_eq!(net.machine(host(2)).entries("k").count(), 100);
}

#[test]
fn a_writer_hands_off_the_writes_that_only_a_departed_peer_has_confirmed() {
    let mut net = Network::cluster(3, 1, without_exchanges);
    net.cut = |_, to| to == host(2);
    write(&mut net, "k", 1_500, 20);
    net.run(500);

    assert!(!warns_at_shutdown(&mut net, 1));
    net.cut = |_, _| false;
    assert!(!warns_at_shutdown(&mut net, 0));
    assert_eq!(net.machine(host(2)).entries("k").count(), 1_500);
}

#[test]
fn a_node_warns_if_it_cannot_hand_off_the_writes_of_a_peer_that_has_left() {
    let mut net = Network::cluster(3, 1, |_| {});
    net.cut = |_, to| to == host(2);
    net.set(host(0), "k", 1);
    assert!(!warns_at_shutdown(&mut net, 0));

    net.run(20);
    assert!(warns_at_shutdown(&mut net, 1));
}

#[test]
fn a_write_that_the_peer_holds_but_never_sent_back_does_not_delay_the_stop() {
    for keys in [plaintext, encrypted] {
        let mut net = Network::cluster(2, 1, |config| {
            without_exchanges(config);
            keys(config);
        });
        net.cut = |from, _| from == host(1);
        net.set(host(0), "k", 1);
        net.run(3_500);
        net.cut = |_, _| false;

        let began = net.now;
        assert!(!warns_at_shutdown(&mut net, 0));
        assert!(net.now - began < 1_200);
    }
}

#[test]
fn a_restored_store_is_confirmed_without_being_sent() {
    for keys in [plaintext, encrypted] {
        let mut net = Network::cluster(2, 1, |config| {
            without_exchanges(config);
            keys(config);
        });
        write(&mut net, "k", 3_000, 20);
        net.run(5_000);

        let snapshot = net.machine(host(0)).snapshot();
        let mut config = Config::new("new", host(0));
        keys(&mut config);
        net.kill(host(0));
        net.restart(config, 0, Some(snapshot));
        net.run(3_000);

        let began = net.now;
        let bytes = net.bytes;
        assert!(must_wait(&mut net, 0));
        assert!(!warns_at_shutdown(&mut net, 0));
        assert!(net.now - began < 1_200);
        assert!(net.bytes - bytes < 20_000);
    }
}

#[test]
fn a_peer_that_has_just_joined_gets_the_whole_store() {
    for seed in 0..10 {
        let mut net = Network::cluster(2, seed, |_| {});
        write_at(&mut net, 1, "k", 500, 100);
        assert!(!warns_at_shutdown(&mut net, 1));

        net.join(2, "newcomer");
        net.run(50);
        net.loss = 0.05;
        assert!(!warns_at_shutdown(&mut net, 0), "seed {seed}");
        assert_eq!(net.machine(host(2)).entries("k").count(), 500, "seed {seed}");
    }
}

#[test]
fn the_request_of_a_restarted_peer_confirms_its_restored_entries_despite_later_writes() {
    let mut net = Network::cluster(2, 1, without_exchanges);
    net.run(4_000);
    write(&mut net, "old", 150, 400);
    net.run(5_000);

    let snapshot = net.machine(host(1)).snapshot();
    let mut config = Config::new("node-1", host(1));
    without_exchanges(&mut config);
    net.kill(host(1));
    net.restart(config, 0, Some(snapshot));
    net.run(3_000);

    write(&mut net, "new", 100, 20);
    net.run(1_000);

    begin_stop(&mut net, 0);
    net.until(1_200, |net| net.machine(host(0)).has_left());
    assert!(!warns_when_leaving(&mut net, 0));
}

#[test]
fn a_rolling_restart_is_quick_and_quiet_while_peers_keep_writing() {
    let mut net = Network::cluster(4, 1, |_| {});
    write(&mut net, "k", 2_000, 20);
    net.run(500);

    for node in [0, 1, 2, 3, 2, 1] {
        let writer = host((node + 1) % 4);
        begin_stop(&mut net, node);
        net.until(2_000, |net| {
            net.set(writer, "counter", net.now);
            net.machine(host(node)).has_left()
        });
        assert!(!warns_when_leaving(&mut net, node));

        let mut config = Config::new(format!("node-{node}"), host(node));
        config.seeds = vec![writer];
        net.kill(host(node));
        net.start(config, 0);
        net.run(3_000);
    }
}

#[test]
fn the_answer_of_a_peer_that_skips_a_write_as_future_dated_does_not_confirm_it() {
    let mut net = Network::cluster(1, 1, |_| {});
    let mut config = Config::new("fast", host(1));
    config.seeds = vec![host(0)];
    net.start(config, TWO_DAYS);
    net.run(4_000);

    net.set(host(1), "k", 1);
    assert!(warns_at_shutdown(&mut net, 1));
}

#[test]
fn a_stop_is_quick_and_quiet_while_peers_keep_writing() {
    let mut net = Network::cluster(3, 1, |_| {});
    write_at(&mut net, 1, "k", 2_000, 20);
    net.run(500);

    begin_stop(&mut net, 0);
    net.until(500, |net| {
        net.set(host(2), "counter", net.now);
        write_at(net, 2, &format!("{}-", net.now), 20, 20);
        net.machine(host(0)).has_left()
    });
    assert!(!warns_when_leaving(&mut net, 0));
}

#[test]
fn a_whole_cluster_stops_quickly_and_quietly() {
    for size in [2, 3, 20] {
        let mut net = Network::cluster(size, 1, |_| {});
        write(&mut net, "k", 30, 200);
        net.run(200);

        let began = net.now;
        for node in 0..size {
            begin_stop(&mut net, node);
        }
        for node in 0..size {
            assert!(!warns_when_leaving(&mut net, node), "{size} nodes");
        }
        assert!(net.now - began < 1_000, "{size} nodes");
    }
}

#[test]
fn a_node_does_not_wait_for_a_peer_that_has_announced_its_departure() {
    let mut net = Network::cluster(2, 1, |_| {});
    net.call(host(1), Machine::leave);
    net.run(20);
    net.set(host(0), "k", 1);
    assert!(!must_wait(&mut net, 0));
}

#[test]
fn a_node_that_has_just_joined_does_not_wait_for_a_seed_that_has_left() {
    let mut net = Network::cluster(1, 1, |_| {});
    net.join(1, "newcomer");
    net.run(700);
    net.call(host(0), Machine::leave);
    net.run(20);
    net.set(host(1), "k", 1);
    assert!(!must_wait(&mut net, 1));
}

#[test]
fn a_node_waits_for_a_dead_peer_that_may_only_be_partitioned() {
    let mut net = Network::cluster(2, 1, |_| {});
    net.cut = |_, _| true;
    net.run(7_000);
    net.set(host(0), "k", 1);
    assert!(must_wait(&mut net, 0));

    net.cut = |_, _| false;
    net.until(5_000, |net| !net.machine(host(0)).has_unsent_entries());
    assert!(net.machine(host(1)).get("k").is_some());
}

#[test]
fn an_unacknowledged_write_always_causes_a_warning() {
    // The peer is still ALIVE, is DEAD, or has been removed from the member list.
    for isolated_for in [0, 7_000, 70_000] {
        let mut net = Network::cluster(2, 1, |_| {});
        net.cut = |_, _| true;
        net.run(isolated_for);
        net.set(host(0), "k", 1);
        assert!(warns_at_shutdown(&mut net, 0), "isolated for {isolated_for} ms");
    }

    let mut net = Network::cluster(1, 1, |_| {});
    net.set(host(0), "k", 1);
    assert!(warns_at_shutdown(&mut net, 0), "a node that never had a peer");
}

#[test]
fn a_cluster_whose_writes_were_acknowledged_stops_without_warnings() {
    let mut net = Network::cluster(2, 1, |_| {});
    net.call(host(0), |machine, now| machine.register(now, "web", &json!(80))).unwrap();
    net.run(2_000);
    net.set(host(1), "k", 1);

    assert!(!warns_at_shutdown(&mut net, 1));
    net.run(20);
    assert!(!warns_at_shutdown(&mut net, 0), "the last node only retracts its registration");
}

#[test]
fn the_last_node_does_not_warn_about_acknowledged_writes_because_a_peer_has_crashed() {
    let mut net = Network::cluster(2, 1, |_| {});
    // Write between two syncs, because a sync makes the node forget its pending writes.
    net.run(3_000);
    net.set(host(0), "k", 1);
    net.run(2_000);

    net.cut = |_, _| true;
    net.run(7_000);
    assert!(must_wait(&mut net, 0));
    assert!(!warns_at_shutdown(&mut net, 0));
}

#[test]
fn a_write_after_leaving_stays_local_and_causes_a_warning() {
    let mut net = Network::cluster(2, 1, |_| {});
    net.call(host(1), Machine::leave);
    net.set(host(1), "k", 1);
    net.run(2_000);
    assert!(net.machine(host(1)).get("k").is_some());
    assert!(net.machine(host(0)).get("k").is_none());

    let warnings = net.call(host(1), |machine, _| machine.take_warnings());
    assert_eq!(
        warnings,
        ["a write will not be sent because this node has already left the cluster"]
    );
}

#[test]
fn a_stop_with_packet_loss_delivers_every_write_and_does_not_warn() {
    for (seed, (nodes, loss)) in (1..).zip([(2, 0.05), (2, 0.2), (3, 0.2), (10, 0.3)]) {
        let mut net = Network::cluster(nodes, seed, |_| {});
        net.loss = loss;
        write(&mut net, "k", 3_000, 20);
        net.run(500);

        assert!(!warns_at_shutdown(&mut net, 0), "{nodes} nodes, loss {loss}");
        assert_eq!(lost(&mut net), 0, "{nodes} nodes, loss {loss}");
    }
}

/// Whether node 0 sends entries outside its probes and answers.
fn is_transfer(message: &Message) -> bool {
    let has_entries = message.data.local_data.as_ref().is_some_and(|entries| !entries.is_empty());
    message.address == host(0) && has_entries && message.data.ping_id.is_none()
}

struct StopOutcome {
    warns: bool,
    /// Whether the node has an entry that no peer holds.
    loses_a_write: bool,
}

/// Stops node 0 while SYNC messages are late and duplicated.
fn stop_among_stragglers(seed: u64) -> StopOutcome {
    let size = if seed.is_multiple_of(4) { 3 } else { 2 };
    let mut net = Network::cluster(size, seed, |config| config.parameters.sync_interval = 1_000);
    write(&mut net, "old", 60, 10);
    net.run(1_000);

    net.straggles = Some(if seed.is_multiple_of(3) {
        |message| message.kind == Type::Sync
    } else {
        |message| message.data.digests.is_some()
    });
    if net.random.random_bool(0.8) {
        net.omits = Some(is_transfer);
    }
    let pause = net.random.random_range(1_500..3_500);
    net.run(pause);

    // A batch with the prefix `old` rewrites keys.
    let prefix = ["old", "new"].choose(&mut net.random).unwrap();
    let count = [2, 20, 60].choose(&mut net.random).unwrap();
    write(&mut net, prefix, *count, 500);

    // One of the first two nodes may crash, and restart from its saved state.
    if let node @ 0..2 = net.random.random_range(0..8) {
        let snapshot = net.machine(host(node)).snapshot();
        net.kill(host(node));
        net.restart(Config::new(format!("node-{node}"), host(node)), 0, Some(snapshot));
        net.run(1_500);
    }

    let warns = warns_at_shutdown(&mut net, 0);
    let peers = &net.addresses()[1..];
    let is_held = |entry: &Arc<Entry>| {
        peers.iter().any(|peer| net.machine(*peer).snapshot().entries.contains(entry))
    };
    let is_all_held = net.machine(host(0)).snapshot().entries.iter().all(is_held);
    StopOutcome { warns, loses_a_write: !is_all_held }
}

#[test]
fn late_and_duplicated_sync_messages_never_hide_a_lost_write() {
    let mut silent_losses = Vec::new();
    let mut reported_losses = 0;
    let mut quiet_stops = 0;
    for seed in 0..40 {
        match stop_among_stragglers(seed) {
            StopOutcome { loses_a_write: true, warns: false } => silent_losses.push(seed),
            StopOutcome { loses_a_write: true, warns: true } => reported_losses += 1,
            StopOutcome { loses_a_write: false, warns: false } => quiet_stops += 1,
            StopOutcome { loses_a_write: false, warns: true } => {}
        }
    }

    assert_eq!(silent_losses, [0; 0], "these schedules lose a write silently");
    // The schedules must be neither harmless nor hopeless.
    assert!(quiet_stops > 4, "{quiet_stops} quiet stops");
    assert!(reported_losses > 4, "{reported_losses} stops with losses");
}

#[test]
fn the_answer_of_a_peer_that_skips_a_deletion_as_expired_does_not_confirm_it() {
    let mut net = Network::cluster(1, 1, |_| {});
    let mut config = Config::new("fast", host(1));
    config.seeds = vec![host(0)];
    net.start(config, TWO_DAYS);
    net.run(4_000);

    net.set(host(0), "k", 1);
    net.run(100);
    net.call(host(0), |machine, now| machine.delete(now, "k")).unwrap();

    assert!(warns_at_shutdown(&mut net, 0));
    assert_eq!(net.machine(host(1)).stored_entry("k"), None, "it has no tombstone to pass on");
}

#[test]
fn a_node_hands_off_the_entries_of_a_version_0_node() {
    let mut net = Network::cluster(2, 1, |config| {
        without_exchanges(config);
        config.legacy = true;
    });

    net.loss = 1.0;
    let data = json!({"localData": {"k": {"value": 1, "timestamp": 1}}});
    let gossip = json!({"type": "GOSSIP", "senderId": "old", "timestamp": 1, "data": data});
    net.send(host(9), host(0), gossip.to_string().into_bytes());
    net.run(100);
    net.loss = 0.0;

    assert!(!warns_at_shutdown(&mut net, 0));
    assert!(net.machine(host(1)).get("k").is_some());
}

#[test]
fn a_stop_that_loses_a_write_always_warns() {
    let mut losses = 0;
    for seed in 0..60 {
        let mut net = Network::cluster(2, seed, encrypted);
        net.loss = [0.3, 0.5, 0.7][seed as usize % 3];
        write(&mut net, "k", [1, 8, 30, 100][seed as usize % 4], 500);
        let warns = warns_at_shutdown(&mut net, 0);
        let lost = lost(&mut net);
        assert!(warns || lost == 0, "seed {seed}: {lost} writes were lost silently");
        if lost > 0 {
            losses += 1;
        }
    }

    assert!(losses > 5, "only {losses} stops lost a write");
}

#[test]
fn a_peer_that_has_restarted_does_not_confirm_writes_by_holding_nothing() {
    for seed in 0..60 {
        let mut net = Network::cluster(2, seed, |_| {});
        write(&mut net, "old", 150, 200);
        net.run(1_500);

        net.loss = 1.0;
        write(&mut net, "new", 40, 500);
        net.run(3_500);

        net.kill(host(1));
        net.join(1, "restarted");
        net.loss = 0.2;
        net.run(30);

        let warns = warns_at_shutdown(&mut net, 0);
        net.run(20);
        let held = net.machine(host(1)).entries("new").count();
        assert!(warns || held == 40, "seed {seed}: {} writes were lost silently", 40 - held);
    }
}

#[test]
fn a_stop_right_after_a_few_encrypted_writes_does_not_warn() {
    for seed in 0..20 {
        let mut net = Network::cluster(2, seed, encrypted);
        write(&mut net, "k", 3, 20);
        let began = net.now;
        assert!(!warns_at_shutdown(&mut net, 0), "seed {seed}");
        assert!(net.now - began < 100, "seed {seed}");
    }
}

#[test]
fn a_stop_delivers_all_writes_from_a_partition() {
    let mut net = Network::cluster(2, 1, |_| {});
    net.cut = |_, _| true;
    write(&mut net, "k", 3_000, 20);
    net.run(2_000);

    net.cut = |_, _| false;
    assert!(!warns_at_shutdown(&mut net, 0));
    assert_eq!(lost(&mut net), 0);
}

#[test]
fn writes_that_a_busy_peer_has_fetched_by_sync_cause_no_warning() {
    let mut net = Network::cluster(2, 1, |_| {});
    net.cut = |_, _| true;
    write(&mut net, "k", 3_000, 20);
    net.run(4_000);

    net.cut = |_, _| false;
    // A write is always in flight, so the two stores are never equal.
    for number in 0..5_000 {
        net.set(host(1), "counter", number);
        net.run(5);
    }

    net.cut = |_, _| true;
    assert!(!warns_at_shutdown(&mut net, 0));
}

#[test]
fn steady_writes_during_a_stop_reach_a_peer_without_using_up_the_wait() {
    for seed in 1..=5 {
        let mut net = Network::cluster(2, seed, |_| {});
        net.set(host(0), "before", 1);
        begin_stop(&mut net, 0);

        let began = net.now;
        while !net.machine(host(0)).has_left() {
            net.set(host(0), &format!("k{}", net.now), 1);
            net.run(10);
        }

        assert!(net.now - began < 2_500, "{}", net.now - began);
        // The last write can still be waiting for its broadcast.
        let has_warned = warns_when_leaving(&mut net, 0);
        assert!(lost(&mut net) <= usize::from(has_warned), "seed {seed}");
    }
}

#[test]
fn a_key_that_is_rewritten_in_a_tight_loop_does_not_use_up_the_wait() {
    let mut net = Network::cluster(2, 1, |_| {});
    net.set(host(0), "before", 1);
    begin_stop(&mut net, 0);
    net.until(2_500, |net| {
        for number in 0..500 {
            net.set(host(0), "k", number);
        }
        net.machine(host(0)).has_left()
    });
}

#[test]
fn a_large_batch_during_a_stop_is_delivered() {
    let mut net = Network::cluster(2, 1, |_| {});
    write(&mut net, "before", 1_000, 300);
    begin_stop(&mut net, 0);
    write(&mut net, "during", 3_000, 300);

    assert!(!warns_when_leaving(&mut net, 0));
    assert_eq!(lost(&mut net), 0);
}

#[test]
fn a_batch_that_does_not_fit_into_the_time_uses_all_of_it_and_causes_a_warning() {
    let mut net = Network::cluster(2, 1, encrypted);
    net.set(host(0), "before", 1);

    net.call(host(0), |machine, now| machine.stop(now, Duration::from_secs(2)));
    let began = net.now;
    write(&mut net, "during", 12_000, 500);
    assert!(warns_when_leaving(&mut net, 0));
    assert_eq!(net.now - began, 2_000);
    assert!((1..11_500).contains(&lost(&mut net)));
}

#[test]
fn the_earliest_deadline_applies() {
    let mut net = Network::cluster(2, 1, |_| {});
    net.cut = |_, _| true;
    net.set(host(0), "k", 1);

    for millis in [3_000, 700, 2_000] {
        net.call(host(0), |machine, now| machine.stop(now, Duration::from_millis(millis)));
    }
    assert_eq!(net.until(5_000, |net| net.machine(host(0)).has_left()), 700);
}

#[test]
fn a_write_that_is_not_admitted_does_not_prolong_a_handoff_that_the_caller_drives() {
    let mut net = Network::cluster(2, 1, |_| {});
    net.set(host(0), "before", 1);
    assert!(must_wait(&mut net, 0));

    let began = net.now;
    net.until(2_500, |net| {
        let is_over = net.now - began > 1_000 && !net.machine(host(0)).has_unsent_entries();
        assert_eq!(net.call(host(0), Machine::admit_write), net.now - began < 1_000);
        net.set(host(0), "load", net.now);
        net.run(15);
        is_over
    });
}

#[test]
fn a_stop_slows_from_sixteen_datagrams_to_four_only_if_it_has_the_time() {
    for (timeout, pace) in [(5, 4), (2, 16)] {
        let mut net = Network::cluster(2, 1, encrypted);
        net.run(4_000);
        write(&mut net, "k", 2_000, 500);

        // The rounded mean of 50 broadcasts, in which each entry takes a datagram.
        let burst = |net: &mut Network| {
            let before = lost(net);
            net.run(480);
            (before - lost(net) + 25) / 50
        };

        assert_eq!(burst(&mut net), 16);
        net.call(host(0), |machine, now| machine.stop(now, Duration::from_secs(timeout)));
        assert_eq!(burst(&mut net), pace);
    }
}

#[test]
fn a_stop_has_time_to_repeat_lost_writes_at_either_pace() {
    // The slow pace sends 2,000 entries in five seconds.
    for count in [1_990, 2_100] {
        let mut net = Network::cluster(2, 1, |config| {
            encrypted(config);
            without_exchanges(config);
        });
        net.run(4_000);
        net.loss = 0.01;
        write(&mut net, "k", count, 500);

        begin_stop(&mut net, 0);
        net.run(5_000);

        assert_eq!(lost(&mut net), 0, "of {count} writes");
    }
}

#[test]
fn a_default_stop_sends_its_whole_queue_even_if_no_confirmation_extends_it() {
    let mut net = Network::cluster(2, 1, encrypted);
    net.run(4_000);
    net.cut = |_, to| to == host(0);
    write(&mut net, "k", 3_000, 500);

    net.call(host(0), |machine, now| machine.stop(now, Duration::MAX));
    assert!(warns_when_leaving(&mut net, 0));
    assert_eq!(lost(&mut net), 0);
}

#[test]
fn a_fast_stop_repeats_its_entries_at_the_slow_pace() {
    let mut net = Network::cluster(2, 1, encrypted);
    net.run(4_000);
    net.cut = |_, to| to == host(0);
    write(&mut net, "k", 600, 500);

    net.call(host(0), |machine, now| machine.stop(now, Duration::from_millis(1_400)));
    net.run(1_000);

    // Each entry takes a datagram of 500 to 1,000 bytes. In 100 ms, the slow pace sends 40 of them,
    // and the fast pace 160.
    let before = net.bytes;
    net.run(100);
    let sent = net.bytes - before;
    assert!((40 * 500..40 * 1_000).contains(&sent), "{sent} bytes");
}

#[test]
fn a_slow_stop_catches_up_after_late_timers() {
    let mut net = Network::cluster(2, 1, without_exchanges);
    net.cut = |_, to| to == host(0);
    write(&mut net, "k", 300, 500);

    begin_stop(&mut net, 0);
    net.pause(host(0), 600);
    net.run(750);
    assert_eq!(lost(&mut net), 0);
}

#[derive(Debug, PartialEq)]
struct LongStop {
    /// The whole seconds that the stop took.
    seconds: u64,
    is_confirmed: bool,
}

/// Stops node 0 without a time limit, and calls `meanwhile` ten times per second.
fn long_stop(net: &mut Network, mut meanwhile: impl FnMut(&mut Network)) -> LongStop {
    let began = net.now;
    net.call(host(0), |machine, now| machine.stop_within(now, Duration::MAX));
    while !net.machine(host(0)).has_left() && net.now - began < 100_000 {
        meanwhile(net);
        net.run(100);
    }

    let is_confirmed = net.machine(host(0)).is_stop_confirmed();
    assert_ne!(warns_when_leaving(net, 0), is_confirmed);
    LongStop { seconds: (net.now - began) / 1_000, is_confirmed }
}

/// Node 0 has 100 writes, and its peer gets only the few that each probe carries.
fn slowly_confirming() -> Network {
    let mut net = Network::cluster(2, 1, |config| config.legacy = true);
    net.omits = Some(|message| message.data.ping_id.is_none());
    write(&mut net, "k", 100, 500);
    net
}

#[test]
fn a_long_stop_waits_while_confirmations_arrive() {
    let mut net = slowly_confirming();
    let LongStop { seconds, is_confirmed } = long_stop(&mut net, |_| {});
    assert!(seconds > 6, "{seconds} s");
    assert!(is_confirmed, "{seconds} s");
    assert_eq!(lost(&mut net), 0, "{seconds} s");
}

#[test]
fn a_default_stop_takes_at_most_twenty_seconds_while_confirmations_arrive() {
    let mut net = slowly_confirming();
    write(&mut net, "more", 300, 500);
    net.call(host(0), |machine, now| machine.stop(now, Duration::MAX));
    assert_eq!(net.until(30_000, |net| net.machine(host(0)).has_left()), 20_000);
}

#[test]
fn a_long_stop_does_not_wait_for_a_steady_writer_of_either_version() {
    let gives_up = LongStop { seconds: 5, is_confirmed: false };

    let local = |net: &mut Network| net.set(host(0), "load", net.now);
    assert_eq!(long_stop(&mut slowly_confirming(), local), gives_up);

    let legacy = |net: &mut Network| {
        let data = json!({"localData": {net.now.to_string(): {"value": 1, "timestamp": 1}}});
        let gossip = json!({"type": "GOSSIP", "senderId": "old", "timestamp": 1, "data": data});
        net.send(host(9), host(0), gossip.to_string().into_bytes());
    };
    assert_eq!(long_stop(&mut slowly_confirming(), legacy), gives_up);

    let fast = |net: &mut Network| write(net, &format!("{}-", net.now), 60, 500);
    assert!(long_stop(&mut Network::cluster(2, 1, encrypted), fast).seconds < 20);
}

#[test]
fn a_long_stop_is_not_confirmed_if_the_node_is_cut_off() {
    let mut net = slowly_confirming();
    net.loss = 1.0;
    assert!(!long_stop(&mut net, |_| {}).is_confirmed);
}

#[test]
fn a_few_large_values_do_not_slow_the_broadcast_of_small_values() {
    let mut net = Network::cluster(2, 1, without_exchanges);
    for number in 0..1_000 {
        if number % 400 == 0 {
            write(&mut net, &format!("large{number}-"), 6, 560);
        }
        net.set(host(0), &format!("k{number}"), "production ".repeat(12));
    }

    // With the time that `lost` waits, at most three broadcasts of 16 datagrams arrive.
    net.run(20);
    assert_eq!(lost(&mut net), 0);
}

#[test]
fn an_agent_takes_the_time_for_its_backlog_and_refuses_writes_after_a_second() {
    let mut net = Network::cluster(2, 1, encrypted);
    write(&mut net, "k", 4_000, 500);

    net.call(host(0), Machine::stop_as_agent);
    assert!(net.call(host(0), Machine::admit_write));

    net.run(1_000);
    assert!(!net.call(host(0), Machine::admit_write));

    net.run(9_000);
    assert!(!warns_when_leaving(&mut net, 0));
    assert_eq!(lost(&mut net), 0);
}
