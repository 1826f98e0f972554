//! What a node waits for and warns about when it stops.
//!
//! A stopping node *hands off* its entries: it waits until a peer has *confirmed* that it holds
//! them, and warns if its time runs out first. In most scenarios, node 0 is the node that stops.

mod departures;
mod pace;
mod packet_loss;
mod search;
mod timeouts;
mod witnesses;

use crate::support::*;

/// A timeout that leaves no extra time, so that a scenario can make a stop lose writes.
const TIMEOUT: u64 = 5_000;
const WARNING: &str = "recent writes may be lost: no peer acknowledged them before shutdown";

struct Stop {
    /// How long the node waited, rounded up to 10 ms.
    took: u64,
    warns: bool,
}

/// Begins a stop, and discards the node's earlier warnings.
fn begin_stop(net: &mut Network, node: usize) {
    net.warnings(node);
    net.begin_stop(node, Some(TIMEOUT));
}

/// Waits for a stopping node to leave.
#[track_caller]
fn finish_stop(net: &mut Network, node: usize) -> Stop {
    let took = net.until(100_000, |net| net[node].has_left());
    let warnings = net.warnings(node);
    assert!(warnings.is_empty() || warnings == [WARNING], "{warnings:?}");
    Stop { took, warns: !warnings.is_empty() }
}

#[track_caller]
fn stop(net: &mut Network, node: usize) -> Stop {
    begin_stop(net, node);
    let stop = finish_stop(net, node);
    assert!(stop.took <= TIMEOUT, "the stop took {} ms", stop.took);
    stop
}

/// Stops a node, which must leave in less than this time and without a warning.
#[track_caller]
fn stop_quietly(net: &mut Network, node: usize, limit: u64) {
    let Stop { took, warns } = stop(net, node);
    assert!(!warns, "node {node} has warned");
    assert!(took < limit, "the stop of node {node} took {took} ms");
}

/// Stops node 0, which must deliver every entry and must not warn.
#[track_caller]
fn stop_cleanly(net: &mut Network) {
    assert!(!stop(net, 0).warns);
    assert_eq!(lost(net), 0);
}

/// Takes a stop's first steps as an adapter does, and returns whether the node has to wait.
fn must_wait(net: &mut Network, node: usize) -> bool {
    net.request(node, json!({"op": "stop"})).unwrap();
    net[node].has_unsent_entries
}

/// The number of node 0's entries that no peer holds, once its last datagrams have arrived.
fn lost(net: &mut Network) -> usize {
    net.run(20);
    let is_held = |key: &String, entry: &Entry| {
        net.nodes().skip(1).any(|peer| peer.contents().entries.get(key) == Some(entry))
    };
    net[0].contents().entries.iter().filter(|(key, entry)| !is_held(key, entry)).count()
}
