//! How a node that restarts finds its cluster, and how the cluster notices the restart.

use crate::support::*;

#[scenario]
fn peers_notice_a_restart_with_an_earlier_clock(lineup: Lineup) {
    let mut net = lineup.cluster(5);
    net.set_clock(2, -HOUR);
    net.join(2);
    net.run(2_000);
    assert!(net.all_alive());

    for peer in [0, 1, 3, 4] {
        let events = net.events(peer);
        assert!(events.contains(&Event::Restarted { id: "node-2".to_owned(), address: host(2) }));
        assert!(events.iter().any(|event| matches!(event, Event::ClockSkew { .. })));
    }
}

#[scenario]
fn a_restored_node_has_a_later_start_time_despite_an_earlier_clock(lineup: Lineup) {
    let mut net = lineup.cluster(3);
    net.set(1, "k", 1);
    net.run(1_000);
    let updated = net[1].contents().own.updated;

    net.set_clock(1, -HOUR);
    net.restore(1);
    assert_eq!(net[1].contents().own.updated, updated + 1);
    assert!(net[1].has("k"));

    net.run(2_000);
    assert!(net.all_alive(), "it finds its peers without seeds");
    let restarted = Event::Restarted { id: "node-1".to_owned(), address: host(1) };
    assert!(net.events(0).contains(&restarted));
}

#[scenario]
fn a_restored_node_finds_one_of_many_earlier_members_in_seconds(lineup: Lineup) {
    let mut net = lineup.cluster(1);
    net.start(100, saved((0..=60).rev(), json!({})));
    net.until(5_000, |net| net.all_alive());
}

#[scenario]
fn a_founder_that_returns_has_its_cluster_s_entries_when_it_is_synchronized(lineup: Lineup) {
    let mut net = lineup.cluster(2);
    let earlier = with("saved", net.kill(0).save());
    net.set(1, "k", 1);

    net.start(0, earlier.clone());
    assert!(!net[0].is_synchronized());
    net.until(3_000, |net| net[0].is_synchronized());
    assert!(net[0].has("k"));

    net.kill(1);
    net.start(0, earlier);
    net.run(5_000);
    assert!(!net[0].is_synchronized(), "its peer could return");
    net.until(2_000, |net| net[0].is_synchronized());
}

#[scenario(rust, java, python)]
fn a_restored_node_looks_for_its_members_for_a_failure_timeout(lineup: Lineup) {
    let mut net = lineup.network();
    net.start(1, saved([0], json!({})));
    net.run(5_900);
    assert!(!net[1].is_synchronized());
    net.until(600, |net| net[1].is_loaded());
}

#[scenario(rust, java, python)]
fn a_restored_node_that_expects_a_seed_does_not_start_alone(lineup: Lineup) {
    let mut net = lineup.network();
    net.start(1, saved([0], json!({})));
    net.call_privately(1, json!({"call": "expectSeed"}));
    net.run(10_000);
    assert!(!net[1].is_synchronized());
}

#[scenario]
fn a_future_dated_entry_that_is_too_large_to_rewrite_stays_and_is_not_counted(lineup: Lineup) {
    // The entry fits with the id of its writer, but not with the longest id.
    let timestamp = 9_000_000_000_000_u64;
    let entry = json!({
        "value": "x".repeat(570), "timestamp": timestamp, "sourceNode": "p",
        "deleted": false, "registered": false,
    });
    let mut net = lineup.cluster(1);
    net.start(1, saved([0], json!({"k": entry})).id(&"n".repeat(64)));
    net.run(5_000);

    assert_eq!(net[1].save()["entries"], json!({"k": entry}));
    assert_eq!(net[1].count("entry.size"), 0);
}
