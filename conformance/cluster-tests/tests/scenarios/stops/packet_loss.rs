//! Stops on a network that loses datagrams.

use super::*;

#[scenario]
fn a_stop_with_packet_loss_delivers_every_write_and_does_not_warn(lineup: Lineup) {
    let clusters = [(2, 0.05), (2, 0.2), (3, 0.05), (3, 0.2), (lineup.in_rust(10, 4), 0.3)];
    for (size, loss) in clusters {
        println!("{size} nodes, loss {loss}");
        let mut net = lineup.cluster(size);
        net.loss = loss;
        net.write(0, "k", 3_000, 20);
        net.run(500);
        stop_cleanly(&mut net);
    }
}

#[scenario]
fn a_stop_delivers_all_writes_from_a_partition(lineup: Lineup) {
    let mut net = lineup.cluster(2);
    net.loss = 1.0;
    net.write(0, "k", 3_000, 20);
    net.run(2_000);

    net.loss = 0.0;
    stop_cleanly(&mut net);
}

#[scenario]
fn a_stop_that_loses_a_write_always_warns(lineup: Lineup) {
    let mut losses = 0;
    for lineup in lineup.runs(lineup.affordable(60, 16)) {
        let seed = lineup.seed as usize;
        let mut net = lineup.cluster_with(2, if seed % 5 < 3 { encrypted() } else { defaults() });
        net.loss = [0.9, 0.7, 0.5, 0.3][seed / 4 % 4];
        net.write(0, "k", [1, 8, 30, 100][seed % 4], 500);

        let warns = stop(&mut net, 0).warns;
        let lost = lost(&mut net);
        assert!(warns || lost == 0, "{lineup:?} loses {lost} writes silently");
        losses += usize::from(lost > 0);
    }
    assert!(losses > lineup.affordable(5, 2), "only {losses} stops lost a write");
}
