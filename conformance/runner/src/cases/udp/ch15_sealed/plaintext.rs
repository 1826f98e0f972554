//! What plain datagrams achieve at a node with keys.

use serde_json::json;

use crate::cases::udp::shared::forgery::{AttackedNode, Forgery, datagram};
use crate::cases::udp::shared::keys::{ping_as, send_and_find_answered, shared_node, with_keys};
use crate::cases::{Case, Level, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::oracle::Plain;
use crate::spec::message::{entry, wall_ms};
use crate::udp::{Node, ReceivedDatagram, UdpHarness, excused_if_members_get_pings};
use crate::verdict::CaseError;

/// Messages from a member, one of each type, have no effect if they are plain.
pub(super) fn message_types() -> Case {
    let case = declare("MGP1-SEA-003/message-types", "accepts a plain message of some type");
    case.over_udp(|harness| {
        let node = shared_node(harness)?;
        let peer = harness.join_member("plain-types", &node)?;
        let seen = peer.received_count();
        let entries = json!({"plain-types": entry(json!(1), wall_ms(), "plain-types")});
        let send_plain =
            |kind, data| peer.send_raw(peer.build_message(kind, data).to_string().as_bytes());

        for (kind, data) in [
            ("PING", json!({"pingId": "plain-ping"})),
            ("GOSSIP", json!({"pingId": "plain-gossip", "localData": entries})),
            ("SYNC", json!({"prefix": "abc", "digests": {}})),
            ("SYNC", json!({"prefix": "", "localData": entries})),
        ] {
            send_plain(kind, data);
        }

        // An answer would verify the member again, and so hide the effect of this message.
        peer.stop_answering();
        send_plain("MEMBERSHIP", json!({}));
        let is_member = peer.ask_if_member()?;
        peer.start_answering();

        let expected = "a member that stays verified after a plain MEMBERSHIP message";
        expect("MGP1-SEA-003", expected).that(is_member, "an answer without heartbeats")?;

        let answer = peer.received_since(seen).into_iter().find(is_reply_to_plain_message);
        expect("MGP1-SEA-003", "no answer to a plain message")
            .showing(&answer)
            .none(answer.as_ref(), |answer| format!("a {}", answer.kind()))?;

        let held = peer.fetch_entry("plain-types")?;
        expect("MGP1-SEA-003", "no entry of a plain message")
            .none(held, |entry| entry.to_string())?;

        check_plain_pong_is_ignored(harness, &node)
    })
}

/// Recognizes the replies to the probes and to the request of [`message_types`].
fn is_reply_to_plain_message(received: &ReceivedDatagram) -> bool {
    let ping_id = received.get("data/pingId").as_str().unwrap_or_default();
    let is_answer = received.kind() == "PONG" && ping_id.starts_with("plain-");
    is_answer || received.get("data/prefix") == "abc"
}

fn check_plain_pong_is_ignored(harness: &UdpHarness<'_>, node: &Node) -> Result<(), CaseError> {
    let newcomer = harness.silent_peer("plain-pong", node.address)?;
    newcomer.ping_and_wait()?;
    let probe = newcomer.wait_for(ReceivedDatagram::is_probe);
    let probe =
        expect("MGP1-LIV-005", "a PING to a new sender after its PING").some(probe, "no probe")?;

    let data = json!({"pingId": probe.get("data/pingId"), "metadata": {}});
    newcomer.send_raw(newcomer.build_message("PONG", data).to_string().as_bytes());
    let is_member = newcomer.ask_if_member()?;
    expect("MGP1-SEA-003", "no member after a plain PONG").that(!is_member, "a member")
}

/// Sends the forgeries of `shared/forgery.rs` in plaintext, so they must have no effect.
pub(super) fn forged_datagrams() -> Case {
    let case = declare(
        "MGP1-SEA-003/forged-datagrams",
        "answers a host without the key, or loses members because of its datagrams",
    )
    .at_level(Level::Flood);
    case.over_udp(excused_if_members_get_pings(|harness| {
        let attacked = AttackedNode::new(harness, shared_node(harness)?)?;

        for Forgery { sender, message, .. } in attacked.forged() {
            harness.in_any_order(|| sender.send_raw(&datagram(&message)));
        }
        let timing = attacked.node.timing;
        harness.sleep_ms(timing.failure_timeout + timing.gossip_interval);
        let received = attacked.outsiders.iter().flat_map(|peer| peer.all_received()).next();

        let expected = "nothing sent to hosts that only plain datagrams come from or name";
        expect("MGP1-SEA-003", expected)
            .showing(&received)
            .none(received.as_ref(), |received| format!("a {}", received.kind()))?;
        attacked.check_all_alive(harness, "plain datagrams")
    }))
}

/// With `plain` set to `send` or `accept`, a node with keys must answer a plain PING. The traffic
/// checker checks whether the node seals its own datagrams.
pub(super) fn plain() -> Case {
    let case = declare(
        "MGP1-SEA-003/plain",
        "does not send and accept what its setting for plain datagrams says",
    )
    .also(&["MGP1-SEA-001"]);
    case.over_udp(|harness| {
        for (plain, name) in [(Plain::Send, "send"), (Plain::Accept, "accept")] {
            let node = harness.start_node(NodeSettings { plain, ..with_keys(&[0, 1]) })?;
            let peer = harness.join_member(name, &node)?;

            let pings = [ping_as("a plain datagram", |text| text.to_vec())];
            let send = || send_and_find_answered(harness, &peer, &pings);
            let answer = peer.poll_until(send, Option::is_some)?;

            let expected = format!("an answer to a plain PING with `plain` = {name}");
            expect("MGP1-SEA-003", expected).some(answer, "none")?;
        }
        Ok(())
    })
}
