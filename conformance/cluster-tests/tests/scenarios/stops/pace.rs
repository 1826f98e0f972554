//! How fast a stop sends its queue. The nodes are encrypted, so that each write takes a datagram.

use super::*;

/// Node 0 has queued this many writes.
fn backlog(lineup: Lineup, writes: usize) -> Network {
    let mut net = lineup.cluster_with(2, encrypted().and(without_exchanges()));
    net.run(4_000);
    net.write(0, "k", writes, 500);
    net
}

/// Runs for ten broadcast intervals, and returns how many datagrams node 0 broadcasts in each.
fn pace(net: &mut Network) -> usize {
    let sent = net.record(100);
    let own = sent.iter().filter(|sent| sent.from == host(0));
    // The recent entries that follow a probe or an answer add a few datagrams.
    own.filter(|sent| is_broadcast(&net.decode(&sent.bytes))).count() / 10
}

#[scenario]
fn a_stop_slows_from_sixteen_datagrams_to_four_only_if_it_has_the_time(lineup: Lineup) {
    for (timeout, expected) in [(5_000, 4), (500, 16)] {
        let mut net = backlog(lineup, 800);
        // Without echoes, a broadcast does not grow.
        net.cut = |_, to| to == host(0);
        assert_eq!(pace(&mut net), 16);

        net.begin_stop(0, Some(timeout));
        assert_eq!(pace(&mut net), expected);
    }
}

#[scenario]
fn a_fast_stop_repeats_its_entries_at_the_slow_pace(lineup: Lineup) {
    let mut net = backlog(lineup, 600);
    net.cut = |_, to| to == host(0);
    net.begin_stop(0, Some(1_400));
    net.run(1_000);
    assert_eq!(pace(&mut net), 4);
}

#[scenario]
fn a_slow_stop_catches_up_after_late_timers(lineup: Lineup) {
    let mut net = backlog(lineup, 300);
    net.cut = |_, to| to == host(0);
    begin_stop(&mut net, 0);
    net.pause(0, 600);
    net.run(800);
    assert_eq!(lost(&mut net), 0);
}

#[scenario]
fn a_stop_has_time_to_repeat_lost_writes_at_either_pace(lineup: Lineup) {
    // The slow pace sends 2,000 entries in five seconds.
    for writes in [1_990, 2_100] {
        let mut net = backlog(lineup, writes);
        net.loss = 0.01;
        stop(&mut net, 0);
        assert_eq!(lost(&mut net), 0, "of {writes} writes");
    }
}

#[scenario]
fn a_default_stop_sends_its_whole_queue_in_five_seconds_without_any_confirmation(lineup: Lineup) {
    let mut net = backlog(lineup, 3_000);
    net.cut = |_, to| to == host(0);
    net.begin_stop(0, None);

    let Stop { took, warns } = finish_stop(&mut net, 0);
    assert!(warns);
    assert_eq!(took, 5_000);
    assert_eq!(lost(&mut net), 0);
}
