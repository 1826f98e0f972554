//! Deletions whose tombstones have expired (chapter 21). The suite's timelines check the
//! requirements themselves.

use crate::support::*;

const RETENTION: u64 = 5_000;
const MAX_ARCHIVED: u64 = 65_536;

fn forgetful() -> Settings {
    with("tombstoneRetention", RETENTION)
}

fn delete_and_expire(net: &mut Network, key: &str) {
    net.delete(0, key);
    net.run(RETENTION + 1_000);
}

/// Node 1 saves the keys `live` and `gone`, and returns after the tombstone of `gone` has expired.
fn after_missed_deletion(lineup: Lineup) -> Network {
    let mut net = lineup.cluster_with(2, forgetful());
    net.set(0, "live", 1);
    net.set(0, "gone", 1);
    net.run(4_000);

    let saved = net.kill(1).save();
    delete_and_expire(&mut net, "gone");
    net.start(1, seeds([]).with("saved", saved));
    net
}

fn saved_keys(net: &Network) -> Vec<String> {
    net[0].save()["entries"].as_object().unwrap().keys().cloned().collect()
}

/// A saved entry with this value, or a tombstone for null.
fn entry(value: Value, timestamp: u64) -> Value {
    let deleted = value.is_null();
    json!({"value": value, "timestamp": timestamp, "sourceNode": "n", "deleted": deleted, "registered": false})
}

#[scenario]
fn a_returning_node_reports_the_deletion_that_it_has_missed(lineup: Lineup) {
    let mut net = after_missed_deletion(lineup);
    net.events(1);
    net.run(MINUTE);

    let mut changes = net.events(1);
    changes.retain(|event| matches!(event, Event::Changed { .. }));
    let deletion = Event::Changed { key: "gone".to_owned(), before: json!(1), after: json!(null) };
    assert_eq!(changes, [deletion]);
    assert_eq!([net[0].keys(""), net[1].keys("")], [["live"], ["live"]]);
    assert_eq!(net.warnings(0), [""; 0]);
}

#[scenario]
fn a_member_that_keeps_a_deleted_key_is_named_once(lineup: Lineup) {
    let mut net = after_missed_deletion(lineup);
    // Without the replies, the nodes seem to have no archive.
    net.omits = Some(is_broadcast);
    net.run(2 * MINUTE);

    let [warning] = net.warnings(0).try_into().expect("one warning");
    assert!(warning.starts_with(&format!("node-1 at {} keeps sending the key \"gone\"", host(1))));
    assert!(warning.contains("delete the key on that node"), "{warning}");
    assert_eq!(net[0].keys(""), ["live"]);
}

#[scenario]
fn the_keys_that_a_member_keeps_are_sent_only_a_few_times_per_sync_interval(lineup: Lineup) {
    const INTERVALS: usize = 10;
    let entries =
        |entry: Value| Value::from_iter((0..300).map(|n| (format!("k{n}"), entry.clone())));
    let mut net = lineup.network();
    net.start(0, saved([], entries(entry(json!(null), 2))));
    net.start(1, saved([], entries(entry(json!(1), 1))).and(seeds([0])));
    net.omits = Some(is_broadcast);

    // A node starts at most two exchanges per interval, and each has one value and one reply.
    let sent = net.record(INTERVALS as u64 * 10_000);
    let copies = sent.iter().filter(|sent| carries(&net.decode(&sent.bytes), "k0")).count();
    assert!((INTERVALS..=4 * INTERVALS).contains(&copies), "{copies} copies");
}

#[scenario(rust, java, python)]
fn the_snapshot_has_a_tombstone_that_came_and_expired_since_the_last_snapshot(lineup: Lineup) {
    let mut net = lineup.cluster_with(1, forgetful());
    assert_eq!(saved_keys(&net), [""; 0]);

    net.set(0, "gone", 1);
    delete_and_expire(&mut net, "gone");
    assert!(net[0].contents().entries.is_empty());
    assert_eq!(saved_keys(&net), ["gone"]);
}

#[scenario(rust, java, python)]
fn the_tombstone_of_a_registration_is_archived(lineup: Lineup) {
    let mut net = lineup.cluster_with(1, forgetful());
    net.register(0, "service", 1);
    delete_and_expire(&mut net, "service");
    assert_eq!(saved_keys(&net), ["service"]);
}

#[scenario]
fn a_tombstone_that_expired_under_a_fast_clock_does_not_delete_a_later_write(lineup: Lineup) {
    // A lone node would keep the tombstone in its queue, and broadcast it to the first member.
    let mut net = lineup.cluster_with(2, forgetful());
    net.set_clock(0, HOUR);
    net.set(0, "lock", "old");
    delete_and_expire(&mut net, "lock");

    net.kill(1);
    net.set_clock(0, 0);
    net.join(2);
    net.run(2_000);
    net.set(2, "lock", "new");
    net.run(1_000);
    assert!(net.all_read("lock", "new"));
}

#[scenario]
fn after_a_long_absence_a_node_is_ready_only_without_the_deleted_keys(lineup: Lineup) {
    let mut net = after_missed_deletion(lineup);
    net.call_privately(1, json!({"call": "expectDeletions"}));
    net.until(15_000, |net| net[1].is_loaded());
    assert_eq!(net[1].keys(""), ["live"]);
}

#[scenario]
fn after_a_long_absence_a_node_is_ready_once_no_peer_answers_or_asks(lineup: Lineup) {
    type Situation = (fn(&mut Network), std::ops::Range<u64>);
    let never_asks = |net: &mut Network| {
        net.omits = Some(|message| message.address == host(0) && message.data.digests.is_some());
    };
    let situations: [Situation; 2] =
        [(|net| drop(net.kill(0)), 6_000..7_000), (never_asks, 100_000..103_000)];

    for (prepare, wait) in situations {
        let mut net = after_missed_deletion(lineup);
        net.call_privately(1, json!({"call": "expectDeletions"}));
        prepare(&mut net);
        net.run(wait.start - 100);
        assert!(!net[1].is_loaded());
        net.until(wait.end - wait.start, |net| net[1].is_loaded());
    }
}

#[scenario]
fn the_journal_gets_each_entry_that_changes_the_snapshot(lineup: Lineup) {
    let mut net = after_missed_deletion(lineup);
    assert_eq!(net[1].take_stored(), [""; 0]);
    net.until(15_000, |net| !net[1].has("gone"));

    net.set(0, "received", 1);
    net.run(100);
    net.set(1, "written", 1);
    net.delete(1, "received");
    net.register(1, "service", 1);
    net.register(1, "live", 1);
    assert_eq!(net[1].take_stored(), ["gone", "received", "written", "received", "live"]);
}

#[scenario(rust, java, python)]
fn a_restart_archives_the_newest_expired_tombstones_and_stores_none(lineup: Lineup) {
    let tombstone = |timestamp| (format!("k{timestamp}"), entry(json!(null), timestamp));
    let mut net = lineup.network();
    net.start(0, saved([], (1..=MAX_ARCHIVED + 1).map(tombstone).collect()));

    let archived = saved_keys(&net);
    assert!(net[0].contents().entries.is_empty());
    assert_eq!(archived.len() as u64, MAX_ARCHIVED);
    assert!(!archived.contains(&"k1".to_owned()));
}

#[scenario(rust, java, python)]
fn a_version_0_node_neither_restores_a_deleted_key_nor_gets_a_reply(lineup: Lineup) {
    let mut net = lineup.cluster_with(1, forgetful().with("legacy", true));
    net.set(0, "gone", 1);
    delete_and_expire(&mut net, "gone");

    net.gossip_as_version_0(9, 0, &["gone", "new"]);
    net.run(1_000);
    assert_eq!(net[0].keys(""), ["new"]);
    assert_eq!(net.bytes, 0);
}
