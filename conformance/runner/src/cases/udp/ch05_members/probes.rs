//! Chapter 5, "Probes and answers": who gets an answer, and which answers count.

use serde_json::{Value, json};

use crate::cases::udp::shared::entries::send_until_stored;
use crate::cases::udp::shared::forgery::{AttackedNode, Forgery, datagram};
use crate::cases::udp::shared::options::slow_settings;
use crate::cases::{Case, Level, declare};
use crate::checks::expect;
use crate::spec::message::{entry, wall_ms, with};
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer, excused_if_members_get_pings};
use crate::verdict::CaseError;
use crate::verdict::MessageKind;

/// A heartbeat that is older than any that the node can have of an ALIVE member.
const OLD_HEARTBEAT: u64 = 99_999;
/// How many milliseconds a probe seems to have been in transit. A node that adds this time to the
/// probe's heartbeats finds them all older than its own.
const TRANSIT_TIME: u64 = 10_000;

pub(crate) fn cases() -> Vec<Case> {
    vec![answers(), unsolicited_answers(), unverified_senders()]
}

fn answers() -> Case {
    let case = declare(
        "MGP1-LIV-001/answers",
        "answers to the `address` in a probe instead of its source, twice, or with the wrong \
             heartbeats or entries",
    )
    .also(&["MGP1-LIV-002", "MGP1-LIV-005"])
    .describe(format!(
        "A peer that is not a member sends a PING and a GOSSIP with a `pingId`, both with another \
         peer's `address`. The node must answer each probe once, to its source, and must probe \
         that `address`. Its answer to a member's PING must have no heartbeats or entries, but \
         its answer to that member's GOSSIP must have an entry that a second member has just \
         sent. The answer to a GOSSIP must have the second member's heartbeat if the GOSSIP lacks \
         that heartbeat or has the value {OLD_HEARTBEAT} for it. The answer must not have that \
         heartbeat if the GOSSIP has the value 1, even if the GOSSIP is dated {TRANSIT_TIME} ms \
         ago."
    ));
    case.over_udp(|harness| {
        let node = harness.uncrowded_node()?;
        let member = harness.join_member("member", &node)?;
        let other = harness.join_member("other", &node)?;
        let elsewhere = harness.silent_peer("elsewhere", node.address)?;
        let sender = harness.silent_peer("sender", node.address)?;

        sender.configure(|behaviour| behaviour.address = elsewhere.address());
        sender.ping_and_wait()?;
        sender.probe_and_wait("GOSSIP", json!({}))?;
        let probe = elsewhere.wait_for(ReceivedDatagram::is_probe);
        let expected = "a PING to the `address` in a message whose source is another address";
        let why = "the sender is unverified, so the node answers to the UDP source, but \
            probes the `address` in the message";
        expect("MGP1-LIV-005", expected)
            .because(why)
            .some_or(probe, elsewhere.lacks(MessageKind::Ping))?;

        // The traffic checker reports any heartbeats in the answer to this PING.
        member.ping_and_wait()?;
        check_answer_has_recent_entry(harness, &node, &member, &other)?;
        check_answer_has_newer_heartbeats(harness, &member, &other)
    })
}

fn check_answer_has_recent_entry(
    harness: &UdpHarness<'_>,
    node: &Node,
    member: &UdpPeer,
    writer: &UdpPeer,
) -> Result<(), CaseError> {
    let interval = node.timing.gossip_interval;
    // A new process, such as a JVM, can take so long over its first entry that the entry is no
    // longer recent.
    for key in ["answered", "answered-2", "answered-3"] {
        // With keys, entries follow the answers to a member only once per half interval
        // (chapter 15).
        harness.sleep_ms(interval);
        let mut written = 0;
        send_until_stored(writer, key, || {
            written = wall_ms();
            writer.send_entries(json!({key: entry(json!(1), written, "other")}));
        })?;

        let answer = member.probe_and_wait("GOSSIP", json!({}))?;
        let has_entry = member.wait_for_entry_with(&answer, key);
        // An entry is recent for three intervals, so a correct node has one interval to spare.
        let is_still_recent = answer.sent_at() <= written + 2 * interval;
        if has_entry || is_still_recent {
            let expected = "an entry that the node has just received in its answer to a GOSSIP";
            let why = format!(
                "the GOSSIP is from a verified member, and an entry is recent for \
                three `gossipInterval`s ({interval} ms each)"
            );
            return expect("MGP1-LIV-002", expected)
                .because(why)
                .that(has_entry, answer.get("data").to_string());
        }
    }
    Err(CaseError::disturbed("an answer while the entry is still recent"))
}

fn check_answer_has_newer_heartbeats(
    harness: &UdpHarness<'_>,
    member: &UdpPeer,
    other: &UdpPeer,
) -> Result<(), CaseError> {
    let address = other.address().to_string();
    let newest = json!({&address: 1});
    for sent in [json!({}), json!({&address: OLD_HEARTBEAT}), newest.clone()] {
        // The answer must have the heartbeat only if it is missing or older in the probe.
        let is_wanted = sent != newest;
        // A busy machine can make the other member SUSPECT for a moment.
        let mut data = Value::Null;
        let is_right = harness.wait_until(|| {
            let answer = member.probe_and_wait("GOSSIP", json!({"heartbeats": sent}))?;
            data = answer.get("data").clone();
            Ok(answer.heartbeat(other.address()).is_some() == is_wanted)
        })?;

        let wanted = if is_wanted { "a" } else { "no" };
        let expected = format!(
            "{wanted} heartbeat of the member {address} in the answer to a GOSSIP with the \
                 heartbeats {sent}"
        );
        let why = "that member is ALIVE, so an answer has its heartbeat unless the probe has an \
            equal or smaller number for it";
        expect("MGP1-LIV-002", expected).because(why).that(is_right, data.to_string())?;
    }

    // No heartbeat is less than 1, so the traffic checker reports the member's heartbeat in the
    // answer to this probe, although the probe seems to have been in transit for ten seconds.
    other.send("GOSSIP", json!({}));
    let probe =
        member.build_message("GOSSIP", json!({"pingId": "delayed", "heartbeats": {&address: 1}}));
    member.send_message(&with(probe, "timestamp", json!(wall_ms() - TRANSIT_TIME)));
    member.wait_for_answer("delayed").map(drop)
}

fn unsolicited_answers() -> Case {
    let case = declare(
        "MGP1-LIV-004/unsolicited-answers",
        "accepts an answer that it did not ask for, or that comes too late",
    )
    .also(&["MGP1-LIV-003", "MGP1-ERR-002"])
    .describe(
        "Peers that are not members send three PONGs with an entry: one with a `pingId` that the \
         node never sent, one with the `pingId` of a probe to another address, and one from the \
         probed address but a `gossipInterval` after `failureTimeout`. The node must not store \
         the entry, or make any of these senders a member. Another peer sends a PONG with the \
         right `pingId` from the probed address, but with a different `address`, and the peer at \
         that `address` must not become a member either. A peer counts as a member if the answer \
         to its next GOSSIP has `heartbeats`.",
    );
    case.over_udp(|harness| {
        let node = harness.shared_node()?;
        // Without a member on this host, the node would not probe two of its addresses at a time.
        let member = harness.join_member("member", &node)?;
        let probed = harness.silent_peer("probed", node.address)?;
        let other = harness.silent_peer("other", node.address)?;

        let unknown = "a PONG with a `pingId` that the node never sent";
        check_pong_is_rejected(&other, &json!("never-sent"), unknown)?;

        let seen = probed.received_count();
        probed.ping_and_wait()?;
        let ping = probed.wait_since(seen, ReceivedDatagram::is_probe);
        let ping = expect("MGP1-LIV-005", "a PING to a new sender after its PING")
            .some_or(ping, probed.lacks(MessageKind::Ping))?;
        let ping_id = ping.get("data/pingId");
        check_pong_is_rejected(&other, ping_id, "a PONG from another address than the probed one")?;

        // A valid `pingId` proves only the address that was probed.
        let impostor = harness.silent_peer("impostor", node.address)?;
        impostor.ping_and_wait()?;
        // Without a probe, this check is left out. MGP1-LIV-005 has a case of its own.
        if let Some(ping) = impostor.wait_for(ReceivedDatagram::is_probe) {
            impostor.configure(|behaviour| behaviour.address = other.address());
            impostor.send("PONG", json!({"pingId": ping.get("data/pingId"), "heartbeats": {}}));
            let is_member = other.ask_if_member()?;
            let expected = "no new member by a PONG whose `address` is not its source";
            expect("MGP1-LIV-003", expected).that(
                !is_member,
                "`heartbeats` in the next answer to that `address`, as for a member",
            )?;
        }

        let limit = node.timing.failure_timeout;
        // The extra interval allows for a node that forgets a probe a tick late.
        harness.sleep_until(ping.sent_at() + limit + node.timing.gossip_interval);
        let late = format!("a PONG more than {limit} ms (failureTimeout) after the probe");
        check_pong_is_rejected(&probed, ping_id, &late)?;

        let is_ignored = member.fetch_entry("unsolicited")?.is_none();
        expect("MGP1-ERR-002", "the entries of rejected PONGs to be ignored")
            .that(is_ignored, "an entry")
    })
}

/// Sends a PONG with an entry, and checks that its sender has not become a member.
fn check_pong_is_rejected(peer: &UdpPeer, ping_id: &Value, which: &str) -> Result<(), CaseError> {
    let entries = json!({"unsolicited": entry(json!(1), wall_ms(), "other")});
    peer.send("PONG", json!({"pingId": ping_id, "heartbeats": {}, "localData": entries}));
    let is_member = peer.ask_if_member()?;
    expect("MGP1-LIV-004", format!("{which} to be rejected"))
        .that(!is_member, "`heartbeats` in the next answer to its sender, as for a member")
}

fn unverified_senders() -> Case {
    let case = declare(
        "MGP1-LIV-005/unverified-senders",
        "probes a new sender late, or stores its entries before it has answered",
    )
    .also(&["MGP1-LIV-006"])
    .describe(format!(
        "The node has a `gossipInterval` of at least {} ms, with the other times scaled to match, \
         and at least one member. Four unknown peers that answer no probes each send one message: \
         a PING, a GOSSIP with an entry, a SYNC response with that entry, and a MEMBERSHIP \
         message. The node must probe each sender at once, which here means within a tenth of a \
         `gossipInterval`. It must not store the entry, which the member checks with a SYNC \
         request.",
        slow_settings().gossip_interval_ms
    ));
    case.over_udp(|harness| {
        let node = harness.shared_node_with("slow", slow_settings())?;
        let member = harness.join_member("member", &node)?;
        let entries = json!({"unverified": entry(json!(1), wall_ms(), "sender")});

        // A correct node probes at once, for which this is ample with the long interval. A node
        // that waits for its next tick, a quarter interval, is too late more often than not.
        let limit = node.timing.gossip_interval / 10;

        for (kind, data) in [
            ("PING", json!({"pingId": "p"})),
            ("GOSSIP", json!({"localData": entries})),
            ("SYNC", json!({"prefix": "", "localData": entries})),
            ("MEMBERSHIP", json!({})),
        ] {
            let sender = harness.silent_peer("sender", node.address)?;
            sender.wait_until_handled();
            let sent = wall_ms();
            sender.send(kind, data);

            let probe = sender.wait_for(ReceivedDatagram::is_probe);
            let delay = probe.map(|probe| probe.sent_at().saturating_sub(sent));
            let expected = format!("a PING to a new sender after its {kind}, within the suite's tolerance of {limit} ms");
            let is_in_time = delay.is_some_and(|delay| delay <= limit);
            expect("MGP1-LIV-005", expected).that_or(is_in_time, |violation| match delay {
                Some(delay) => violation.actual = format!("after {delay} ms"),
                None => sender.lacks(MessageKind::Ping)(violation),
            })?;
        }

        let expected = "the entries of a sender that has not answered a probe to be ignored";
        let held = member.fetch_entry("unverified")?;
        expect("MGP1-LIV-006", expected).none(held, |entry| format!("the node holds {entry}"))
    })
}

pub(crate) fn forged_datagrams() -> Case {
    let case = declare(
        "MGP1-LIV-003/forged-datagrams",
        "removes a member because of a single forged datagram",
    )
    .also(&["MGP1-LIV-011", "MGP1-DIS-007"])
    .at_level(Level::Flood)
    .describe(
        "Two members keep answering probes, while forged messages in the name of the first member \
         arrive from its own address and from two addresses that are not members. The forgeries \
         are a MEMBERSHIP message of this cluster and of another, a PING, an unsolicited PONG, a \
         SYNC request, and several GOSSIPs. The GOSSIPs have another `updated`, id or `address`, \
         the `timestamp` 0 or 2^53−1, a very old heartbeat of the second member, a `pingId`, or \
         an entry with 16 kB of numbers. Neither member may get a PING, because that would show \
         that it was DEAD. Both must be ALIVE when `failureTimeout` and one more `gossipInterval` \
         have passed.",
    );
    case.over_udp(excused_if_members_get_pings(|harness| {
        let attacked = AttackedNode::new(harness, harness.uncrowded_node()?)?;
        for Forgery { sender, what, message } in attacked.forged() {
            let seen = attacked.victims.each_ref().map(UdpPeer::received_count);
            sender.send_frame(&datagram(&message));

            for (victim, seen) in attacked.victims.iter().zip(seen) {
                if !attacked.watcher.ask_if_alive(victim)? {
                    // The next probe shows whether it is DEAD.
                    victim.wait_since(seen, ReceivedDatagram::is_probe);
                }
            }

            let named = &message["address"];
            let source = sender.address();
            let forgery = format!("{what} with the address {named} from {source}");
            attacked.check_no_victim_was_pinged(&forgery)?;
        }

        // Wait until an unverified or silent member would be DEAD.
        let times = attacked.node.timing;
        harness.sleep_ms(times.failure_timeout + times.gossip_interval);
        attacked.check_all_alive(harness, "forged datagrams")
    }))
}
