//! Chapter 6: entries that a node writes or drops itself. `vectors.rs` tests how it merges.

use serde_json::{Value, json};

use super::vectors::HOUR;
use super::{Case, fail};
use crate::implementation::NodeSettings;
use crate::spec::message::{entry, tombstone, wall_ms, with};
use crate::udp::{Peer, Received, UdpHarness};
use crate::verdict::CaseError;

pub(super) fn cases() -> Vec<Case> {
    vec![
        Case::udp(
            "MGP1-STO-015/registrations",
            &[
                "MGP1-STO-008",
                "MGP1-STO-009",
                "MGP1-STO-016",
                "MGP1-LIV-022",
                "MGP1-DIS-004",
                "MGP1-JSN-009",
            ],
            "keeps registrations of an earlier start, or loses its own to one of them",
            registrations,
        ),
        Case::udp(
            "MGP1-STO-010/expiry",
            &[],
            "keeps tombstones and registrations for ever, or drops them too early",
            expiry,
        ),
    ]
}

fn expiry(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let peer = harness.member("expiry", &*harness.shared_node()?)?;
    // Both are a day old in a moment.
    let left = u64::try_from(harness.timeout().as_millis()).unwrap_or(0) / 2;
    let written = wall_ms() - 24 * HOUR + left;
    let registration = with(entry(json!(1), written, "expiry"), "registered", json!(true));
    for (key, sent) in
        [("old-tombstone", tombstone(written, "expiry")), ("old-registration", registration)]
    {
        peer.send_entries(json!({key: sent}));
        if peer.read(key)?.is_none() {
            let expected = format!("the entry {key:?} until it is 24 hours old");
            return fail("MGP1-STO-010", expected, "no entry");
        }
    }
    for key in ["old-tombstone", "old-registration"] {
        if !harness.wait_until(|| Ok(peer.read(key)?.is_none()))? {
            let expected = format!("no entry {key:?} once it is more than 24 hours old");
            return fail("MGP1-STO-010", expected, "the entry");
        }
    }
    Ok(())
}

fn registrations(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let listen = harness.free_address()?;
    let peer = harness.silent_peer("peer", listen)?;
    let started = wall_ms();
    let value = json!({"a": [1, null, "a line\nand another"]});
    let node = harness.start_node(NodeSettings {
        listen,
        seeds: vec![peer.address()],
        set: vec![("plain".to_owned(), value.clone())],
        register: vec![("service".to_owned(), json!("new"))],
        ..NodeSettings::default()
    })?;
    // It has written its entries some time before it has a member.
    harness.sleep_until(wall_ms() + 2 * node.timing.gossip_interval);
    peer.change(|behaviour| behaviour.answers = true);
    harness.join(&peer)?;
    let is_broadcast = |received: &Received| {
        received.kind() == "GOSSIP" && !received.is_probe() && received.entry("plain").is_some()
    };
    if peer.wait_since(0, is_broadcast).is_none() {
        let expected = "a broadcast of the entries of the command as soon as there is a member";
        return fail("MGP1-DIS-004", expected, "none");
    }
    for (key, value, registered) in [("plain", value, false), ("service", json!("new"), true)] {
        let held = peer.read(key)?.unwrap_or_default();
        let timestamp = held["timestamp"].as_u64().unwrap_or_default();
        if held["value"] != value
            || held["registered"] != registered
            || held["sourceNode"] != "iut"
            || !(started..=wall_ms()).contains(&timestamp)
        {
            let expected = format!(
                "an entry {key:?} with the value {value}, the sourceNode \"iut\", registered \
                 {registered} and the time of the start, as the command line says"
            );
            return fail("MGP1-STO-008", expected, held.to_string());
        }
    }

    let earlier = |value: &str, timestamp: u64| {
        with(entry(json!(value), timestamp, "iut"), "registered", json!(true))
    };
    let is_deleted = |key: &str| Ok(peer.read(key)?.is_some_and(|entry| entry["deleted"] == true));
    let before = started - HOUR;
    peer.send_entries(
        json!({"old": earlier("old", before), "value": entry(json!(1), before, "iut")}),
    );
    if !harness.wait_until(|| is_deleted("old"))? {
        let expected = "a tombstone for a registration that the node wrote before it restarted";
        return fail("MGP1-STO-015", expected, held(&peer, "old")?);
    }
    if is_deleted("value")? {
        let expected = "an entry of an earlier start that is not a registration to stay";
        return fail("MGP1-STO-015", expected, held(&peer, "value")?);
    }

    let own = peer.read("service")?.unwrap_or_default()["timestamp"].as_u64().unwrap_or(started);
    let ahead = started + HOUR;
    for (timestamp, broken) in [(own + 1, "MGP1-STO-016"), (ahead, "MGP1-STO-008")] {
        let now = wall_ms();
        peer.send_entries(json!({"service": earlier("old", timestamp)}));
        let mut written = None;
        let is_restored = harness.wait_until(|| {
            let held = peer.read("service")?.unwrap_or_default();
            written = held["timestamp"].as_u64().filter(|_| held["value"] == "new");
            Ok(written > Some(timestamp))
        })?;
        if !is_restored {
            let expected = format!("its registration again, dated after the old one {timestamp}");
            return fail(broken, expected, held(&peer, "service")?);
        }
        if written < Some(now) {
            let expected = format!("the wall clock, at least {now}, as the timestamp of a write");
            return fail("MGP1-STO-008", expected, json!(written).to_string());
        }
    }
    peer.send_entries(json!({"service": entry(json!("theirs"), ahead + HOUR, "peer")}));

    // A member with the same id that started earlier is the holder of the id.
    let holder = harness.peer("iut", listen)?;
    holder.change(|behaviour| behaviour.updated = before);
    harness.join(&holder)?;
    peer.send_entries(json!({"of-holder": earlier("old", before)}));
    harness.sleep_until(wall_ms() + 3 * node.timing.gossip_interval);
    if is_deleted("of-holder")? {
        let expected = "a registration to stay while another member is the holder of its id";
        return fail("MGP1-LIV-022", expected, "a tombstone");
    }
    if peer.read("service")?.is_none_or(|entry| entry["value"] != "theirs") {
        let expected = "a registration to stay as another node overwrote it";
        return fail("MGP1-STO-016", expected, held(&peer, "service")?);
    }
    holder.stop_answering();
    if !harness.wait_until(|| is_deleted("of-holder"))? {
        let expected = "a tombstone for an old registration once the holder of its id is DEAD";
        return fail("MGP1-LIV-022", expected, held(&peer, "of-holder")?);
    }
    Ok(())
}

fn held(peer: &Peer, key: &str) -> Result<String, CaseError> {
    Ok(peer.read(key)?.as_ref().map_or("no entry".to_owned(), Value::to_string))
}
