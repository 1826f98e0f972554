//! Unusual options for a node's command.

use serde_json::Value;

use crate::implementation::NodeSettings;
use crate::spec::awkward;
use crate::spec::limits::Limit;
use crate::udp::{Node, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

/// Settings with long intervals, so that a case can tell an immediate reaction from the next tick.
pub(crate) fn slow_settings() -> NodeSettings {
    NodeSettings { gossip_interval_ms: 2_000, ..NodeSettings::default() }
}

pub(crate) fn name_of_length(length: usize) -> String {
    "n".repeat(length)
}

/// An array that makes a value or metadata this many levels deeper than its limit.
pub(crate) fn nested_array(limit: Limit, outer: usize, excess: i64) -> Value {
    let depth = limit.most + excess;
    // The second of the three depths is the one that was asked for.
    awkward::nested(Limit::range(depth, depth), outer).swap_remove(2)
}

pub(crate) fn join_reader(harness: &UdpHarness<'_>, node: &Node) -> Result<UdpPeer, CaseError> {
    let peer = harness.peer("reader", node.address)?;
    peer.configure(|behaviour| behaviour.cluster.clone_from(&node.settings().cluster));
    harness.join(&peer).map(|_| peer)
}
