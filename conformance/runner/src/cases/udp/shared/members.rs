//! Steps in which a peer sends signs of life or PINGs, or finds out whether it is a member.

use serde_json::{Value, json};

use crate::checks::expect;
use crate::spec::message::{with, without};
use crate::udp::{ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;
use crate::verdict::MessageKind;
use crate::verdict::Topic;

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
    let gossip = peer.wait_for_next(|message| message.is_gossip_probe());
    expect("MGP1-DIS-001", "a GOSSIP to the only member")
        .some_or(gossip, peer.lacks(MessageKind::GossipProbe))
        .map(drop)
}

/// Checks that these members are ALIVE, and that none has been DEAD since it joined. A busy machine
/// can make a member SUSPECT for a moment, so the check waits for their heartbeats.
///
/// A case that calls this must be [excused](crate::udp::excused_if_members_get_pings).
pub(crate) fn check_stayed_alive<'a>(
    harness: &UdpHarness<'_>,
    requirement: &str,
    watcher: &UdpPeer,
    members: impl IntoIterator<Item = &'a UdpPeer>,
    after: &str,
) -> Result<(), CaseError> {
    for member in members {
        // A member that is DEAD now gets a PING for its GOSSIP.
        let is_alive =
            harness.wait_until(|| Ok(member.ask_if_member()? && watcher.ask_if_alive(member)?))?;
        check_was_not_pinged(requirement, member, after)?;
        expect(requirement, format!("{} to stay ALIVE after {after}", member.address()))
            .about(Topic::Peer(member.address()))
            .that(is_alive, "no heartbeat of it")?;
    }
    Ok(())
}

/// Checks that a peer has got no PING since an answer showed that it is a member. A member cannot
/// return from DEAD without one.
pub(crate) fn check_was_not_pinged(
    requirement: &str,
    member: &UdpPeer,
    after: &str,
) -> Result<(), CaseError> {
    let received = member.all_received();
    let has_heartbeats = |message: &&ReceivedDatagram| !message.get("data/heartbeats").is_null();
    let joined = received.iter().find(has_heartbeats).map_or(u64::MAX, ReceivedDatagram::sent_at);
    let ping =
        received.iter().find(|message| message.kind().is_ping() && message.sent_at() > joined);

    expect(requirement, format!("{} to stay a member after {after}", member.address()))
        .about(Topic::Peer(member.address()))
        .showing(&ping)
        .showing(&member.last_sent())
        .that(ping.is_none(), "a PING to it at some time since it joined, as to a DEAD member")
}
