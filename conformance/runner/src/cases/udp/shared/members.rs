//! Steps in which a peer sends signs of life or PINGs, or waits for a GOSSIP.

use serde_json::{Value, json};

use crate::checks::expect;
use crate::spec::message::{with, without};
use crate::udp::{ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

/// Sends a sign of life from each member.
pub(crate) fn keep_alive(harness: &UdpHarness<'_>, members: &[UdpPeer]) {
    let send = |member: &UdpPeer| member.send("GOSSIP", json!({}));
    harness.in_any_order(|| members.iter().for_each(send));
}

/// Whether the node answers a PING with another value in one field. Null leaves the field out.
pub(crate) fn is_ping_answered_with(
    peer: &UdpPeer,
    field: &str,
    value: Value,
) -> Result<bool, CaseError> {
    let ping = peer.build_message("PING", json!({"pingId": "changed"}));
    let seen = peer.received_count();
    let ping = if value.is_null() { without(ping, field) } else { with(ping, field, value) };
    peer.send_message(&ping);
    // A node that answers nothing must not pass.
    peer.ping_and_wait()?;
    Ok(peer.received_since(seen).iter().any(ReceivedDatagram::answers_handmade_probe))
}

pub(crate) fn wait_for_gossip(peer: &UdpPeer) -> Result<(), CaseError> {
    let gossip = peer.wait_for_next(|it| it.is_gossip_probe());
    expect("MGP1-DIS-001", "a GOSSIP to the only member").some(gossip, "none").map(drop)
}
