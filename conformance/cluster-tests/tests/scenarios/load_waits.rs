//! How soon a node has loaded, and what a library's reads do until then. Node 1 is the reader.

use crate::support::*;

const PREFIX: Option<&str> = None;
/// How long after its start a node's reads wait, unless it makes progress.
const READ_WAIT: u64 = 25_000;
/// How long they wait after it has found a member with the store, or has loaded entries.
const PROGRESS_WAIT: u64 = 10_000;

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
fn without_a_peer_only_a_node_without_seeds_says_that_a_key_is_missing(lineup: Lineup) {
    let restored = |members: &[usize]| saved(members.to_vec(), json!({})).and(seeds([0]));
    let rows = [
        ("has a seed", defaults()),
        ("awaits a seed's address", seeds([]).with("awaitsSeeds", true)),
        ("has restored a state without members", restored(&[])),
        ("has restored a state with members", restored(&[2])),
        ("is among its own seeds", seeds([0, 1])),
    ];

    for (node, settings) in rows {
        let mut net = lineup.network();
        net.start(1, settings);
        let reads = |net: &Network| [read(net, Some("k")), read(net, PREFIX)];
        net.run(READ_WAIT - 1);
        assert_eq!(reads(&net), [Read::Wait { until: READ_WAIT }; 2], "the node {node}");

        net.run(1);
        assert_eq!(reads(&net), [Read::Fail; 2], "the node {node}");

        net.start(1, seeds([]));
        assert_eq!(reads(&net), [Read::Answer; 2]);
    }
}

#[scenario(rust, java, python)]
fn a_stop_fails_the_reads_that_wait_but_not_those_of_own_writes(lineup: Lineup) {
    let mut net = lineup.network();
    net.join(1);
    net.set(1, "kept", 1);
    net.set(1, "deleted", 1);
    net.delete(1, "deleted");
    let own_reads = |net: &Network| [read(net, Some("kept")), read(net, Some("deleted"))];
    assert_eq!(own_reads(&net), [Read::Answer; 2]);

    net.begin_stop(1, None);
    assert_eq!([read(&net, Some("absent")), read(&net, PREFIX)], [Read::Fail; 2]);
    assert_eq!(own_reads(&net), [Read::Answer; 2]);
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
    assert_eq!(read_after_waiting(&net, Some("k"), READ_WAIT), Read::Answer);
    assert_eq!(read_after_waiting(&net, Some("absent"), READ_WAIT), Read::Fail);
}

#[scenario]
fn reads_that_have_failed_wait_again_for_a_late_seed(lineup: Lineup) {
    let mut net = lineup.network();
    net.join(1);
    net.run(READ_WAIT);
    assert_eq!(read(&net, PREFIX), Read::Fail);

    net.omits = Some(|message| message.kind == Type::Sync);
    net.start(0, seeds([]));
    net.until(2_000, |net| read(net, PREFIX) != Read::Fail);
    let waited = net.until(MINUTE, |net| !matches!(read(net, PREFIX), Read::Wait { .. }));
    assert_eq!(read(&net, PREFIX), Read::Fail);
    assert!(waited.abs_diff(PROGRESS_WAIT) <= 10, "{waited}");

    net.omits = None;
    net.until(3_000, |net| read(net, PREFIX) == Read::Answer);
}

#[scenario]
fn reads_wait_on_while_the_store_arrives(lineup: Lineup) {
    let mut net = lineup.cluster(1);
    net.write(0, "k", 1_300, 500);
    // The restart empties the broadcast queue, so that only the sync delivers the entries.
    net.restore(0);

    net.pause(0, READ_WAIT - 1_000);
    net.join(1);
    net.run(READ_WAIT - 1_000);

    net.bits_per_second = Some(400_000);
    let took = net.until(MINUTE, |net| !matches!(read(net, PREFIX), Read::Wait { .. }));
    assert_eq!(read(&net, PREFIX), Read::Answer);
    assert!(took > PROGRESS_WAIT + 1_000, "the load must outlast the wait for a late seed");
}

#[scenario]
fn the_writes_of_a_peer_that_lacks_the_store_do_not_prolong_the_wait(lineup: Lineup) {
    let mut net = lineup.network();
    net.join(1);
    net.start(2, seeds([1]));

    // The reader gets the entries only through its exchanges.
    net.omits = Some(|message| message.kind != Type::Sync && carries(message, "k"));
    for second in 0..READ_WAIT / 1_000 {
        net.set(2, "k", second);
        net.run(1_000);
    }
    assert_eq!(read(&net, PREFIX), Read::Fail);
}

#[scenario]
fn after_a_failed_read_the_entries_are_reported_again_once_the_node_is_ready(lineup: Lineup) {
    let loaded =
        |key: &str| Event::Changed { key: key.into(), before: Value::Null, after: 1.into() };
    for has_failed in [false, true] {
        // The reader's seed is loading too, and has a key.
        let mut net = lineup.network();
        net.join(2);
        net.set(2, "early", 1);
        net.start(1, seeds([2]));
        net.until(3_000, |net| net[1].has("early"));
        net.run(3_000);
        if has_failed {
            net[1].fail_read();
        }
        net.events(1);

        net.run(1_000);
        net.start(0, seeds([]));
        net.set(0, "late", 1);
        net.until(5_000, |net| {
            assert!(net[1].is_loaded() || !net.events(1).contains(&loaded("early")));
            net[1].is_loaded()
        });
        net.run(3_000);

        let events = net.events(1);
        let reports = events.iter().filter(|event| **event == loaded("early")).count();
        assert_eq!(reports, usize::from(has_failed));
        assert!(!has_failed || events.contains(&loaded("late")));
    }
}
