//! Chapter 5, "Probes and answers": who gets an answer, and which answers count.

use serde_json::{Value, json};

use super::{Case, fail};
use crate::implementation::NodeSettings;
use crate::spec::message::{entry, wall_ms};
use crate::udp::{Peer, Received, UdpHarness};
use crate::verdict::CaseError;

pub(super) fn cases() -> Vec<Case> {
    vec![
        Case::udp(
            "MGP1-LIV-001/answers",
            &["MGP1-LIV-002", "MGP1-LIV-005"],
            "answers to the `address` in a probe instead of its source, twice, or with the wrong \
             heartbeats or entries",
            answers,
        ),
        Case::udp(
            "MGP1-LIV-004/unsolicited-answers",
            &["MGP1-LIV-003", "MGP1-ERR-002"],
            "accepts an answer that it did not ask for, or that comes too late",
            unsolicited_answers,
        ),
        Case::udp(
            "MGP1-LIV-005/unverified-senders",
            &["MGP1-LIV-006"],
            "probes a new sender late, or stores its entries before it has answered",
            unverified_senders,
        ),
    ]
}

fn answers(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let node = harness.shared_node()?;
    let (member, other) = (harness.member("member", &node)?, harness.member("other", &node)?);
    let elsewhere = harness.silent_peer("elsewhere", node.address)?;
    let sender = harness.silent_peer("sender", node.address)?;
    sender.change(|behaviour| behaviour.address = elsewhere.address());
    sender.probe("PING", json!({}))?;
    sender.probe("GOSSIP", json!({}))?;
    if elsewhere.wait_since(0, Received::is_probe).is_none() {
        let expected = "a PING to the `address` in a message whose source is another address";
        return fail("MGP1-LIV-005", expected, "no probe");
    }

    // The log reports heartbeats in this answer.
    member.probe("PING", json!({}))?;
    let address = other.address().to_string();
    // An entry that is delayed is no longer recent, but not three times.
    for attempt in 1..=3 {
        // With keys, entries follow the answers to a member once per half interval (chapter 15).
        harness.sleep_until(wall_ms() + node.timing.gossip_interval);
        other.send_entries(json!({"answered": entry(json!(attempt), wall_ms(), "other")}));
        let answer = member.probe("GOSSIP", json!({}))?;
        if member.has_entry(&answer, "answered") {
            break;
        }
        if attempt == 3 {
            let expected = "an entry that the node has just received in its answer to a GOSSIP";
            return fail("MGP1-LIV-002", expected, answer.get("data").to_string());
        }
    }
    for (sent, is_wanted) in
        [(json!({}), true), (json!({&address: 99_999}), true), (json!({&address: 1}), false)]
    {
        // A busy machine can make the other member SUSPECT for a moment.
        let mut data = Value::Null;
        let is_right = harness.wait_until(|| {
            let answer = member.probe("GOSSIP", json!({"heartbeats": sent}))?;
            data = answer.get("data").clone();
            Ok(answer.heartbeat(other.address()).is_some() == is_wanted)
        })?;
        if !is_right {
            let wanted = if is_wanted { "a" } else { "no" };
            let expected = format!(
                "{wanted} heartbeat of the member {address} in the answer to a GOSSIP with the \
                 heartbeats {sent}"
            );
            return fail("MGP1-LIV-002", expected, data.to_string());
        }
    }
    Ok(())
}

fn unsolicited_answers(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let node = harness.shared_node()?;
    // Without a member on this host, the node would not probe two of its addresses at a time.
    let member = harness.member("member", &node)?;
    let probed = harness.silent_peer("probed", node.address)?;
    let other = harness.silent_peer("other", node.address)?;
    let send_pong = |peer: &Peer, ping_id: &Value, which: &str| {
        let entries = json!({"unsolicited": entry(json!(1), wall_ms(), "other")});
        peer.send("PONG", json!({"pingId": ping_id, "heartbeats": {}, "localData": entries}));
        if peer.is_member()? {
            return fail(
                "MGP1-LIV-004",
                format!("{which} to be rejected"),
                "its sender is a member",
            );
        }
        Ok(())
    };
    send_pong(&other, &json!("never-sent"), "a PONG with a `pingId` that the node never sent")?;
    let mark = probed.mark();
    probed.probe("PING", json!({}))?;
    let Some(ping) = probed.wait_since(mark, Received::is_probe) else {
        return fail("MGP1-LIV-005", "a PING to a new sender after its PING", "no probe");
    };
    let ping_id = ping.get("data/pingId");
    send_pong(&other, ping_id, "a PONG from another address than the probed one")?;
    // A valid `pingId` proves only the address that was probed.
    let impostor = harness.silent_peer("impostor", node.address)?;
    impostor.probe("PING", json!({}))?;
    if let Some(ping) = impostor.wait_since(0, Received::is_probe) {
        impostor.change(|behaviour| behaviour.address = other.address());
        impostor.send("PONG", json!({"pingId": ping.get("data/pingId"), "heartbeats": {}}));
        if other.is_member()? {
            let expected = "no new member by a PONG whose `address` is not its source";
            return fail("MGP1-LIV-003", expected, "the `address` is a member");
        }
    }
    let limit = node.timing.failure_timeout;
    harness.sleep_until(ping.sent() + limit + node.timing.gossip_interval);
    let late = format!("a PONG more than {limit} ms (failureTimeout) after the probe");
    send_pong(&probed, ping_id, &late)?;
    if member.read("unsolicited")?.is_some() {
        return fail("MGP1-LIV-004", "the entries of rejected PONGs to be ignored", "an entry");
    }
    Ok(())
}

/// A node with long intervals: what it sends at once does not come from its next tick.
pub(super) fn slow_node() -> NodeSettings {
    NodeSettings { gossip_interval_ms: 2_000, ..NodeSettings::default() }
}

fn unverified_senders(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let node = harness.shared_node_with("slow", slow_node())?;
    let member = harness.member("member", &node)?;
    let entries = json!({"unverified": entry(json!(1), wall_ms(), "sender")});
    for (kind, data) in [
        ("PING", json!({"pingId": "p"})),
        ("GOSSIP", json!({"localData": entries})),
        ("SYNC", json!({"prefix": "", "localData": entries})),
        ("MEMBERSHIP", json!({})),
    ] {
        let sender = harness.silent_peer("sender", node.address)?;
        let sent = wall_ms();
        sender.send(kind, data);
        let delay =
            sender.wait_since(0, Received::is_probe).map(|probe| probe.sent().saturating_sub(sent));
        let limit = node.timing.gossip_interval / 10;
        if delay.is_none_or(|delay| delay > limit) {
            let expected = format!("a PING to a new sender within {limit} ms of its {kind}");
            let actual = delay.map_or("no PING".to_owned(), |delay| format!("after {delay} ms"));
            return fail("MGP1-LIV-005", expected, actual);
        }
    }
    match member.read("unverified")? {
        None => Ok(()),
        Some(entry) => {
            let expected = "the entries of a sender that has not answered a probe to be ignored";
            fail("MGP1-LIV-006", expected, format!("the node holds {entry}"))
        }
    }
}
