//! Chapter 9: nodes of the published listings.

use serde_json::json;

use super::vectors::winner;
use super::{Case, fail};
use crate::implementation::NodeSettings;
use crate::oracle::decode_legacy;
use crate::spec::fixtures::{Legacy, Vector, load};
use crate::udp::{Peer, UdpHarness};
use crate::verdict::CaseError;

pub(super) fn cases() -> Vec<Case> {
    let run = |harness: &UdpHarness<'_>| {
        let settings = NodeSettings { legacy: true, ..NodeSettings::default() };
        let member = harness.member("member", &*harness.shared_node_with("legacy", settings)?)?;
        load::<Legacy>().0.iter().try_for_each(|vector| check(harness, &member, vector))
    };
    vec![Case::udp(
        "MGP1-LEG-001/datagrams",
        &["MGP1-LEG-002", "MGP1-LEG-003", "MGP1-LEG-004", "MGP1-LEG-005", "MGP1-LEG-006"],
        "treats a datagram of version 0 in another way than the golden vectors",
        run,
    )]
}

/// A PING of version 0 is answered, and its entries are stored. The log checks the answer.
fn check(
    harness: &UdpHarness<'_>,
    member: &Peer,
    vector: &Vector<Legacy>,
) -> Result<(), CaseError> {
    let datagram = &vector.data.0.datagram;
    let decoded = decode_legacy(datagram);
    let message = decoded.message().cloned().unwrap_or_default();
    if message["protocolVersion"] == 1 {
        return Ok(());
    }
    let failure = |requirement: &str, expected: &str, actual: &str| {
        let expected = format!("{expected} (vector {}: a node that {})", vector.id, vector.fault);
        fail(requirement, expected, actual)
    };
    let entries = message["data"]["localData"].as_object().cloned().unwrap_or_default();
    let before = entries.keys().map(|key| member.read(key)).collect::<Result<Vec<_>, _>>()?;
    let old = harness.silent_peer("old", member.node())?;
    old.send_unsealed(datagram);
    member.probe("PING", json!({}))?;

    if member.sees_alive(&old)? {
        return failure("MGP1-LEG-006", "no heartbeat of a node of version 0", "a heartbeat");
    }
    let is_ping = message["type"] == "PING";
    if is_ping && old.wait_since(0, |_| true).is_none() {
        return failure("MGP1-LEG-005", "an answer to a PING of version 0", "no answer");
    }
    let count = old.mark();
    if count > usize::from(is_ping) {
        let is_valid = decoded.message().is_some();
        let requirement = if is_valid { "MGP1-LEG-006" } else { &vector.requirements[0] };
        let expected = "nothing but one answer to a valid PING of version 0";
        return failure(requirement, expected, &format!("{count} datagrams"));
    }
    for ((key, entry), before) in entries.iter().zip(before) {
        let (held, expected) = (member.read(key)?, winner(key, before, entry));
        if held != expected {
            let expected = format!("for the key {key:?} the entry {}", json!(expected));
            return failure("MGP1-LEG-003", &expected, &json!(held).to_string());
        }
    }
    Ok(())
}
