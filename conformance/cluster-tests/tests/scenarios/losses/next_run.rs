//! A node object that is started again after its stop. The Rust library has no such call.

use crate::support::*;

/// Makes a default stop, and returns the keys that it reports as lost.
fn stop(net: &mut Network, node: usize) -> Vec<String> {
    net.begin_stop(node, None);
    net.until(20_000, |net| net[node].has_left());
    net[node].status().lost_writes.clone()
}

#[scenario(java, python)]
fn the_next_run_delivers_the_lost_writes_with_their_timestamps(lineup: Lineup) {
    let mut net = lineup.cluster(2);
    net.loss = 1.0;
    net.set(1, "kept", 1);
    net.set(1, "overwritten", "old");
    let kept = net[1].entry("kept");
    assert_eq!(stop(&mut net, 1), ["kept", "overwritten"]);

    net.resume(1);
    assert_eq!(stop(&mut net, 1), ["kept", "overwritten"]);

    net.set(0, "overwritten", "new");
    net.loss = 0.0;
    net.resume(1);
    assert_eq!(stop(&mut net, 1), [""; 0]);
    assert_eq!(net[0].entry("kept"), kept);
    assert_eq!(net[0].get("overwritten"), Some(json!("new")));
}

#[scenario(java, python)]
fn the_next_run_of_a_lone_node_knows_that_its_visitor_has_left(lineup: Lineup) {
    for absence in [100, 70_000] {
        let mut net = lineup.cluster(2);
        stop(&mut net, 1);
        net.run(absence);
        stop(&mut net, 0);

        net.resume(0);
        net.set(0, "k", 1);
        assert_eq!(stop(&mut net, 0), [""; 0]);
        assert!(!net[0].status().confirmed);
    }
}
