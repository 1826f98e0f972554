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
use crate::verdict::MessageKind;

pub(super) fn message_types() -> Case {
    let case = declare("MGP1-SEA-003/message-types", "accepts a plain message of some type")
        .describe(
            "A member of a node with keys sends unsealed messages: a PING, a GOSSIP with a \
             `pingId` and an entry, a SYNC request, a SYNC response with an entry, and a \
             MEMBERSHIP message. The node must reply to none of them, store no entry, and keep the \
             member verified. Then a new peer sends a sealed PING, and answers the node's probe \
             with an unsealed PONG. That peer must not become a member.",
        );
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
    let is_answer = received.kind().is_pong() && ping_id.starts_with("plain-");
    is_answer || received.get("data/prefix") == "abc"
}

fn check_plain_pong_is_ignored(harness: &UdpHarness<'_>, node: &Node) -> Result<(), CaseError> {
    let newcomer = harness.silent_peer("plain-pong", node.address)?;
    newcomer.ping_and_wait()?;
    let probe = newcomer.wait_for(ReceivedDatagram::is_probe);
    let probe = expect("MGP1-LIV-005", "a PING to a new sender after its PING")
        .some_or(probe, newcomer.lacks(MessageKind::Ping))?;

    let data = json!({"pingId": probe.get("data/pingId"), "metadata": {}});
    newcomer.send_raw(newcomer.build_message("PONG", data).to_string().as_bytes());
    let is_member = newcomer.ask_if_member()?;
    expect("MGP1-SEA-003", "no member after a plain PONG").that(!is_member, "a member")
}

/// The forgeries are those of `shared/forgery.rs`.
pub(super) fn forged_datagrams() -> Case {
    let case = declare(
        "MGP1-SEA-003/forged-datagrams",
        "answers a host without the key, or loses members because of its datagrams",
    )
    .at_level(Level::Flood)
    .describe(
        "Three peers join a node with keys. The suite forges 13 unsealed messages in the name of \
         one member: probes, a PONG, a SYNC request, MEMBERSHIP messages, and GOSSIPs with false \
         heartbeats, a large entry, or another id, `address`, `updated` or `timestamp`. It sends \
         each from that member's address and from two non-members, and waits for `failureTimeout` \
         plus a `gossipInterval`. The node must send nothing to any non-member. The impersonated \
         member, and the member that the false heartbeats name, must stay ALIVE and get no PING.",
    );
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

pub(super) fn plain() -> Case {
    let case = declare(
        "MGP1-SEA-003/plain",
        "does not send and accept what its setting for plain datagrams says",
    )
    .also(&["MGP1-SEA-001"])
    .describe(
        "The suite starts a node with two keys and `plain` set to `send`, and then another with \
         `accept`. A member of each node sends an unsealed PING, which the node must answer. With \
         `send`, the node's own datagrams must be plain. With `accept`, they must be sealed with \
         its first key.",
    );
    case.over_udp(|harness| {
        for (plain, name) in [(Plain::Send, "send"), (Plain::Accept, "accept")] {
            let node = harness.start_node(NodeSettings { plain, ..with_keys(&[0, 1]) })?;
            let peer = harness.join_member(name, &node)?;

            let pings = [ping_as("a plain datagram", |text| text.to_vec())];
            let send = || send_and_find_answered(harness, &peer, &pings);
            let answer = peer.poll_until(send, Option::is_some)?;

            let expected = format!("an answer to a plain PING with `plain` = {name}");
            let actual = "no PONG with its pingId, but one for the sealed PING that followed";
            expect("MGP1-SEA-003", expected).some(answer, actual)?;
        }
        Ok(())
    })
}
