//! When a stop gives up.

use super::*;

const LONGEST_DEFAULT_STOP: u64 = 20_000;

/// Node 0 has this many writes, and its peer gets only the few that each probe carries.
fn slowly_confirming(lineup: Lineup, writes: usize) -> Network {
    let mut net = lineup.cluster_with(2, with("legacy", true));
    net.omits = Some(|message| message.data.ping_id.is_none());
    net.write(0, "k", writes, 500);
    net
}

#[scenario]
fn the_earliest_deadline_applies(lineup: Lineup) {
    let mut net = lineup.cluster(2);
    net.loss = 1.0;
    net.set(0, "k", 1);
    for timeout in [3_000, 700, 2_000] {
        net.begin_stop(0, Some(timeout));
    }
    assert_eq!(finish_stop(&mut net, 0).took, 700);
}

#[scenario]
fn a_long_or_default_stop_waits_while_confirmations_arrive(lineup: Lineup) {
    for (timeout, writes) in [(Some(MINUTE), 100), (None, 60)] {
        let mut net = slowly_confirming(lineup, writes);
        net.begin_stop(0, timeout);

        let Stop { took, warns } = finish_stop(&mut net, 0);
        assert!(took > 6_000, "{took} ms");
        assert!(!warns);
        assert!(net[0].status().confirmed);
        assert_eq!(net[0].status().lost_writes, [""; 0]);
        assert_eq!(lost(&mut net), 0);
    }
}

#[scenario]
fn a_default_stop_takes_at_most_twenty_seconds_while_confirmations_arrive(lineup: Lineup) {
    let mut net = slowly_confirming(lineup, 400);
    net.begin_stop(0, None);
    assert_eq!(finish_stop(&mut net, 0).took, LONGEST_DEFAULT_STOP);
}

#[scenario]
fn a_default_stop_that_has_got_confirmations_outlasts_an_outage(lineup: Lineup) {
    let mut net = lineup.cluster(2);
    net.write(0, "k", 1_000, 500);
    net.begin_stop(0, None);
    // The peer confirms all entries in about 200 ms, so the outage begins well before that.
    net.run(100);

    net.loss = 1.0;
    net.run(5_000);
    assert!(!net[0].has_left());

    net.loss = 0.0;
    finish_stop(&mut net, 0);
    assert_eq!(net[0].status().lost_writes, [""; 0]);
}

#[scenario]
fn a_long_stop_does_not_wait_for_a_steady_version_0_writer(lineup: Lineup) {
    let mut net = slowly_confirming(lineup, 100);
    net.begin_stop(0, Some(MINUTE));
    for tenth in 0..60 {
        assert!(tenth >= 50 || !net[0].has_left());
        net.gossip_as_version_0(9, 0, &[&format!("old{tenth}")]);
        net.run(100);
    }

    assert!(net[0].has_left());
    assert!(finish_stop(&mut net, 0).warns);
    assert!(!net[0].status().confirmed);
}

#[scenario]
fn a_long_stop_is_not_confirmed_if_the_node_is_cut_off(lineup: Lineup) {
    let mut net = slowly_confirming(lineup, 100);
    net.loss = 1.0;
    net.begin_stop(0, Some(60 * MINUTE));
    assert!(finish_stop(&mut net, 0).warns);
    assert!(!net[0].status().confirmed);
}
