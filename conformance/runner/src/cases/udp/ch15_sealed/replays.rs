//! What a host without the key achieves by sending recorded datagrams again.

use serde_json::json;

use super::datagrams::sealed;
use crate::cases::udp::shared::keys::{shared_node, with_keys};
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::spec::message::{entry, tombstone, wall_ms};
use crate::udp::{ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;
use crate::verdict::MessageKind;

/// The keys of the two entries in replayed datagrams.
const OVERWRITTEN: &str = "replayed";
const DELETED: &str = "replayed-deleted";
/// The number of recorded datagrams. Each can make a node probe the sender that it names once
/// (MGP1-LIV-005), so more probes show a node that keeps probing a silent address.
const RECORDED: usize = 7;
/// How many of the recorded datagrams are probes, each of which gets one PONG (MGP1-LIV-001).
const RECORDED_PROBES: usize = 2;
/// The `gossipInterval`s between two replays. The limit of MGP1-DIS-005 has expired by then.
const PAUSE_INTERVALS: u64 = 2;
/// For how many `gossipInterval`s the suite counts datagrams after the last replay. A node that
/// probes every half interval sends eight probes in that time, which is more than [`RECORDED`].
const WATCH_INTERVALS: u64 = 4;

pub(super) fn reflected_datagram() -> Case {
    let case = declare(
        "MGP1-SEA-009/reflected-datagram",
        "answers its own probe when it is sent back",
    )
    .also(&["MGP1-ENV-006"])
    .describe(
        "A member of a node with keys waits for a probe, and sends that sealed datagram back to \
         the node unchanged. The seal is valid, but the message has the node's own `address`. The \
         node must send no PONG with the `pingId` of that probe, and must still answer the \
         member's next PING.",
    );
    case.over_udp(|harness| {
        let peer = harness.join_member("mirror", &*shared_node(harness)?)?;
        let probe = peer.wait_for_next(ReceivedDatagram::is_probe);
        let probe = expect("MGP1-DIS-001", "a GOSSIP with a `pingId` to a member")
            .some_or(probe, peer.lacks(MessageKind::GossipProbe))?;
        let seen = peer.received_count();

        peer.send_raw(&probe.bytes);
        let answer = peer.ping_and_wait().ok();
        expect("MGP1-SEA-009", "an answer to a sealed PING after the reflected datagram")
            .some_or(answer, peer.lacks(MessageKind::Pong))?;

        let id = probe.get("data/pingId");
        let is_answer =
            |reply: &ReceivedDatagram| reply.kind().is_pong() && reply.get("data/pingId") == id;
        let pong = peer.received_since(seen).into_iter().find(is_answer);
        expect("MGP1-ENV-006", "no answer to a probe of the node itself")
            .showing(&probe)
            .showing(&pong)
            .that(pong.is_none(), "a PONG")
    })
}

pub(super) fn replayed_datagrams() -> Case {
    let case = declare(
        "MGP1-SEA-009/replayed-datagrams",
        "lets a host without the key change entries or flood a host by repeating datagrams",
    )
    .also(&["MGP1-STO-006", "MGP1-DIS-006"])
    .describe(format!(
        "A member of a node with keys sends {RECORDED} sealed messages: a PING, a GOSSIP with a \
         `pingId` and one without, a PONG, a SYNC response, a SYNC request and a MEMBERSHIP \
         message. The GOSSIPs and the response have two entries, and the member then overwrites \
         one of them and deletes the other. The same datagrams arrive again from the member and \
         from a non-member, at once and after {PAUSE_INTERVALS} `gossipInterval`s, and must not \
         undo the later writes. A second node with the same keys gets such messages once from a \
         non-member, in the name of a silent peer that is not a member either. Non-members may get \
         only PINGs and PONGs: at most {RECORDED_PROBES} for each replay that they send, and \
         {RECORDED} for the silent peer."
    ));
    case.over_udp(|harness| {
        let node = shared_node(harness)?;
        let other_node = harness.start_node(with_keys(&[0, 1]))?;
        let peer = harness.join_member("replayed", &node)?;
        // At the other node, the sender of the datagrams and the attacker are not members.
        let sender = harness.silent_peer("sender", other_node.address)?;
        let attacker = harness.silent_peer("attacker", node.address)?;
        let other_attacker = harness.silent_peer("attacker", other_node.address)?;

        let started = wall_ms();
        let datagrams = sealed_messages_of_each_type(&peer, started + 1);
        datagrams.iter().for_each(|datagram| peer.send_raw(datagram));
        expect("MGP1-SEA-009", "an answer to the sealed PING when it first arrives")
            .some_or(peer.wait_for_answer("replayed-ping").ok(), peer.lacks(MessageKind::Pong))?;
        write_later(harness, &peer, started + 2)?;

        let replays = ["at once", "later"];
        for when in replays {
            for source in [&peer, &attacker] {
                datagrams.iter().for_each(|datagram| source.send_raw(datagram));
                harness.join(&peer)?;
                check_later_writes_remain(&peer, when)?;
            }
            harness.sleep_ms(PAUSE_INTERVALS * node.timing.gossip_interval);
        }

        for datagram in sealed_messages_of_each_type(&sender, started + 1) {
            other_attacker.send_raw(&datagram);
        }
        harness.sleep_ms(WATCH_INTERVALS * node.timing.gossip_interval);

        check_received_at_most(replays.len() * RECORDED_PROBES, &attacker, "source")?;
        check_received_at_most(RECORDED_PROBES, &other_attacker, "source")?;
        check_received_at_most(RECORDED, &sender, "`address`")
    })
}

fn sealed_messages_of_each_type(peer: &UdpPeer, written: u64) -> [Vec<u8>; RECORDED] {
    let original = entry(json!(1), written, "replayed");
    let entries = json!({OVERWRITTEN: original, DELETED: original});
    [
        ("PING", json!({"pingId": "replayed-ping"})),
        ("GOSSIP", json!({"pingId": "replayed-gossip", "localData": entries})),
        ("GOSSIP", json!({"localData": entries})),
        ("PONG", json!({"pingId": "replayed-pong", "metadata": {}, "heartbeats": {}})),
        ("SYNC", json!({"prefix": "", "localData": entries})),
        ("SYNC", json!({"prefix": "", "digests": {}})),
        ("MEMBERSHIP", json!({})),
    ]
    .map(|(kind, data)| sealed(peer.build_message(kind, data).to_string().as_bytes()))
}

/// Makes the later writes, which the replayed datagrams must not undo.
fn write_later(harness: &UdpHarness<'_>, peer: &UdpPeer, written: u64) -> Result<(), CaseError> {
    let write = || {
        // The node ignores the writes if it handles the MEMBERSHIP message only just before.
        harness.join(peer)?;
        let newer = entry(json!(2), written, "replayed");
        peer.send_entries(json!({OVERWRITTEN: newer, DELETED: tombstone(written, "replayed")}));
        peer.fetch_entry(OVERWRITTEN)
    };
    peer.poll_until(write, |held| json!(held)["value"] == 2).map(drop)
}

fn check_later_writes_remain(peer: &UdpPeer, when: &str) -> Result<(), CaseError> {
    let written = json!(peer.fetch_entry(OVERWRITTEN)?);
    let deleted = json!(peer.fetch_entry(DELETED)?);

    let expected = format!("no change of entries by datagrams that are repeated {when}");
    expect("MGP1-STO-006", expected)
        .that(written["value"] == 2 && deleted["deleted"] == true, format!("{written}, {deleted}"))
}

fn check_received_at_most(most: usize, peer: &UdpPeer, name: &str) -> Result<(), CaseError> {
    let received = peer.all_received();
    let is_small =
        |received: &ReceivedDatagram| received.kind().is_ping() || received.kind().is_pong();
    let kinds: Vec<&str> = received.iter().map(|it| it.kind().type_name()).collect();
    let expected = format!("at most {most} PINGs and PONGs to the {name} of replayed datagrams");
    expect("MGP1-DIS-006", expected)
        .that(received.len() <= most && received.iter().all(is_small), kinds.join(", "))
}
