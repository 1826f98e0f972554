//! Sends and reads the items of `leases`.

use std::sync::Arc;

use serde_json::json;

use crate::cases::udp::shared::entries::send_until_stored;
use crate::cases::udp::shared::timing::HOUR;
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::oracle::LeaseItem;
use crate::spec::message::{registration, wall_ms, with};
use crate::udp::{Node, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

/// After this many `gossipInterval`s, a synchronized node ignores `leases`: the one interval of
/// MGP1-LEA-005, and one for a late timer. A node that still accepts them is not synchronized.
pub(crate) const DEADLINE_INTERVALS: u64 = 2;
/// The least time that may be left of a lease of an hour when the suite reads it back. A correct
/// node has counted down for seconds at most. A node that limits the lease to `deadRetention` has
/// far less.
const LEAST_TIME_LEFT: u64 = HOUR / 2;

/// Describes the node of [`node_and_reader`].
pub(crate) const NODE_WITH_READER: &str = "The node has a `deadRetention` of at least 100 ms, and a `suspectTimeout` of 35 and a \
     `failureTimeout` of 60 `gossipInterval`s if the command takes them.";

/// A node that removes DEAD members at once, and a member that reads from it.
pub(crate) fn node_and_reader(harness: &UdpHarness<'_>) -> Result<(Arc<Node>, UdpPeer), CaseError> {
    let settings = NodeSettings { dead_retention_ms: Some(100), ..NodeSettings::patient() };
    let node = harness.shared_node_with("leases", settings)?;
    let reader = harness.join_member("reader", &node)?;
    Ok((node, reader))
}

/// The item for `writer` in a SYNC response with the registration `key`, unless its time is 0.
pub(crate) fn fetch_item_for(
    reader: &UdpPeer,
    key: &str,
    writer: &str,
) -> Result<Option<LeaseItem>, CaseError> {
    let response = reader.fetch_sync_response(|| reader.send_entry_request(key))?;
    Ok(response.extensions.leases.get(writer).copied().filter(|item| item.time > 0))
}

pub(crate) fn describe_item(item: Option<LeaseItem>) -> String {
    item.map_or("no valid item for it with a time above 0".to_owned(), |item| {
        format!("the item {item}")
    })
}

/// Sends the registration of an absent writer with an item of `leases`, between two invalid items.
/// Returns whether the node has accepted the item: it then names the writer itself (MGP1-LEA-004).
pub(crate) fn ask_if_accepted(sender: &UdpPeer, member: &UdpPeer) -> Result<bool, CaseError> {
    let writer = format!("away-{:08x}", rand::random::<u32>());
    let cutoff = wall_ms();
    let entries = json!({&writer: registration(json!(1), cutoff, &writer)});
    let gossip = sender.build_message("GOSSIP", json!({"localData": entries}));
    let gossip = with(gossip, "leases", json!({"a": [1], &writer: [HOUR, cutoff], "z": "x"}));

    send_until_stored(member, &writer, || {
        sender.send_message(&gossip);
        member.send_entries(entries.clone());
    })?;

    let item = fetch_item_for(member, &writer, &writer)?;
    let is_right =
        |item: LeaseItem| item.cutoff == cutoff && (LEAST_TIME_LEFT..=HOUR).contains(&item.time);
    let expected = format!("the item [{HOUR}, {cutoff}] that it received, counted down");
    expect("MGP1-LEA-005", expected)
        .observed_if(item.is_some())
        .that(item.is_none_or(is_right), describe_item(item))?;
    Ok(item.is_some())
}

/// Starts a node whose only seed does not respond to SYNC yet, so that the node is not
/// synchronized. Checks that the node accepts `leases` for longer than a `gossipInterval`.
pub(crate) fn unsynchronized_node(
    harness: &UdpHarness<'_>,
) -> Result<(Arc<Node>, UdpPeer), CaseError> {
    let listen = harness.free_address()?;
    let seed = harness.peer("seed", listen)?;
    let settings = NodeSettings { listen, seeds: vec![seed.address()], ..NodeSettings::patient() };
    let node = harness.start_node(settings)?;
    harness.join(&seed)?;
    harness.pacer(&node)?.wait(DEADLINE_INTERVALS * node.timing.gossip_interval)?;

    let is_accepted = harness.wait_until(|| ask_if_accepted(&seed, &seed))?;
    let expected = "a node that is not synchronized to accept an item of `leases`, and to name \
            that writer itself";
    expect("MGP1-LEA-005", expected).that(is_accepted, "no item for the writer")?;
    Ok((node, seed))
}
