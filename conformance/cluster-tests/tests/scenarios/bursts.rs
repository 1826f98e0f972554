//! How fast a burst of writes spreads. The nodes are encrypted, so that each write takes a
//! datagram.

use crate::support::*;

/// The datagrams that a node may always send in 100 ms.
const LEAST_PACE: usize = 160;

/// Node 0 has begun to broadcast a burst, and has had time to adapt to its neighbors.
fn bursting(lineup: Lineup, prepare: fn(&mut Network)) -> Network {
    let mut net = lineup.cluster_with(3, encrypted().and(without_exchanges()));
    net.latency = 1..=1;
    prepare(&mut net);
    net.write(0, "k", 1_200, 500);
    net.run(20);
    net
}

/// Runs for a time, and returns how many datagrams node 0 broadcasts to node 1.
fn broadcasts(net: &mut Network, ms: u64) -> usize {
    let sent = net.record(ms);
    let to_peer = sent.iter().filter(|sent| (sent.from, sent.to) == (host(0), host(1)));
    to_peer.filter(|sent| is_broadcast(&net.decode(&sent.bytes))).count()
}

#[scenario]
fn a_burst_speeds_up_while_all_neighbors_relay_it(lineup: Lineup) {
    let mut net = bursting(lineup, |_| {});
    let pace = broadcasts(&mut net, 100);
    assert!(pace > 2 * LEAST_PACE, "{pace} datagrams");
    net.until(200, |net| net.has_converged());
}

#[scenario]
fn a_burst_keeps_the_least_pace_beside_a_slow_or_crashed_neighbor(lineup: Lineup) {
    let troubles: [fn(&mut Network); 2] = [|net| net.slow_down(2, 2), |net| drop(net.kill(2))];
    for trouble in troubles {
        let mut net = bursting(lineup, trouble);
        // The recent entries that follow a probe or an answer can add a few datagrams.
        assert!((LEAST_PACE..LEAST_PACE + 10).contains(&broadcasts(&mut net, 100)));
    }
}

/// Node 0 has begun a burst in packets so large that the adapters' buffers have no room for more of
/// them than the least pace sends.
fn bursting_with_a_small_window(lineup: Lineup) -> Network {
    let large_packets = encrypted().and(without_exchanges()).with("maxPacketSize", 16_384);
    let mut net = lineup.cluster_with(3, large_packets);
    net.latency = 1..=1;
    net.write(0, "k", lineup.in_rust(15_000, 3_000), 500);
    // Without that limit, the broadcasts would have begun to grow by now.
    net.run(40);
    net
}

#[scenario]
fn a_broadcast_grows_only_as_far_as_a_socket_buffer_can_hold_it(lineup: Lineup) {
    let mut net = bursting_with_a_small_window(lineup);
    let largest = (0..20).map(|_| broadcasts(&mut net, 1)).max().unwrap();
    assert!((LEAST_PACE / 10..LEAST_PACE / 10 + 4).contains(&largest), "{largest} datagrams");
}

#[scenario(rust)]
fn echoes_end_the_pause_after_a_broadcast(lineup: Lineup) {
    let mut net = bursting_with_a_small_window(lineup);
    let sent = broadcasts(&mut net, 100);
    assert!(sent > 3 * LEAST_PACE / 2, "{sent} datagrams");
}
