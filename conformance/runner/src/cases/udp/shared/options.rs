//! Unusual options for a node's command, and a member that reads such a node's entries.

use serde_json::Value;

use crate::implementation::NodeSettings;
use crate::spec::awkward;
use crate::spec::limits::Limit;
use crate::udp::{Node, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

/// Describes [`NodeSettings::patient`], for a description that does not name these timeouts itself.
pub(crate) const PATIENT: &str = "The node has a `suspectTimeout` of 35 and a `failureTimeout` of 60 `gossipInterval`s if the \
     command takes them.";

/// Settings with long intervals, so that a case can tell an immediate reaction from the next tick.
pub(crate) fn slow_settings() -> NodeSettings {
    NodeSettings { gossip_interval_ms: 2_000, ..NodeSettings::default() }
}

pub(crate) fn name_of_length(length: usize) -> String {
    "n".repeat(length)
}

/// An array that is `excess` levels deeper than `limit` once `outer` levels enclose it.
pub(crate) fn nested_array(limit: Limit, outer: usize, excess: i64) -> Value {
    let depth = limit.most + excess;
    // The list has an array and an object for each of `depth - 1`, `depth` and `depth + 1`.
    awkward::nested(Limit::range(depth, depth), outer).swap_remove(2)
}

pub(crate) fn join_reader(harness: &UdpHarness<'_>, node: &Node) -> Result<UdpPeer, CaseError> {
    let peer = harness.peer("reader", node.address)?;
    peer.configure(|behaviour| behaviour.cluster.clone_from(&node.settings().cluster));
    harness.join(&peer)?;
    Ok(peer)
}
