//! Does the node accept one plain message of each type? These cases run first
//! ([`Level::Basic`]). If one of them fails, the others are skipped.

use serde_json::json;

use super::sync::is_request;
use super::{Case, Level, fail};
use crate::spec::message::{entry, tombstone, wall_ms};
use crate::udp::UdpHarness;
use crate::verdict::CaseError;

/// In this order, because each needs what the ones before it show.
pub(super) fn cases() -> Vec<Case> {
    vec![
        Case::udp(
            "MGP1-LIV-001/plain-ping",
            &["MGP1-ENV-002"],
            "answers no PING, or from another port, or to its `address` instead of its source",
            plain_ping,
        )
        .at_level(Level::Basic),
        Case::udp(
            "MGP1-LIV-003/plain-pong",
            &["MGP1-LIV-001", "MGP1-LIV-002", "MGP1-LIV-005"],
            "does not add a peer that answers its probe",
            |harness| harness.member("pong", &*harness.shared_node()?).map(drop),
        )
        .at_level(Level::Basic),
        Case::udp("MGP1-SYN-002/plain-sync", &[], "does not respond to SYNC", plain_sync)
            .at_level(Level::Basic),
        Case::udp(
            "MGP1-STO-006/plain-gossip",
            &["MGP1-SYN-003", "MGP1-SYN-004"],
            "ignores the entries of a member, or leaves them out of its SYNC responses",
            plain_gossip,
        )
        .at_level(Level::Basic),
    ]
}

fn plain_ping(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let node = harness.shared_node()?;
    // It never becomes a member, and yet gets an answer.
    harness.silent_peer("stranger", node.address)?.probe("PING", json!({}))?;
    let peer = harness.peer("ping", node.address)?;
    let elsewhere = harness.silent_peer("elsewhere", node.address)?;
    peer.change(|behaviour| behaviour.address = elsewhere.address());
    peer.probe("PING", json!({})).map(drop).or_else(|verdict| {
        if elsewhere.received_since(0).iter().all(|received| received.kind() != "PONG") {
            return Err(verdict);
        }
        let expected = format!("the answer to a PING at its UDP source address {}", peer.address());
        let actual = format!("an answer at {}, the `address` in the PING", elsewhere.address());
        fail("MGP1-LIV-001", expected, actual)
    })
}

fn plain_sync(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let node = harness.shared_node()?;
    match harness.member("sync", &node)?.read("nothing")? {
        None => Ok(()),
        Some(entry) => {
            fail("MGP1-SYN-003", "no entry for a key that nobody wrote", entry.to_string())
        }
    }
}

fn plain_gossip(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let node = harness.shared_node()?;
    let peer = harness.member("gossip", &node)?;
    let (now, id) = (wall_ms(), "gossip");
    for (key, sent) in [("plain", entry(json!(1), now, id)), ("deleted", tombstone(now, id))] {
        let mark = peer.mark();
        peer.send_entries(json!({key: sent}));
        if peer.read(key)?.is_some() {
            continue;
        }
        let response =
            peer.wait_since(mark, |received| received.kind() == "SYNC" && !is_request(received));
        let data = response.map(|response| response.get("data").clone()).unwrap_or_default();
        // An answer has the entries that the node took lately.
        let broken = match peer.has_entry(&peer.probe("GOSSIP", json!({}))?, key) {
            true if data["more"].as_str().is_some_and(|more| !more.is_empty()) => "MGP1-SYN-004",
            true => "MGP1-SYN-003",
            false if key == "plain" => "MGP1-STO-006",
            false => continue, // Few cases need tombstones.
        };
        let expected = format!("the entry {key:?} that a member sent, in a SYNC response");
        return fail(broken, expected, data.to_string());
    }
    Ok(())
}
