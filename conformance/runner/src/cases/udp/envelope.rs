//! Chapter 4: whose messages count.

use serde_json::{Value, json};

use super::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::spec::message::{wall_ms, with, without};
use crate::udp::{ReceivedDatagram, UdpPeer};
use crate::verdict::CaseError;

pub(super) fn cases() -> Vec<Case> {
    vec![clusters(), own_address()]
}

/// Whether the node answers a PING with another value in one field. Null leaves the field out.
pub(super) fn is_answered(peer: &UdpPeer, field: &str, value: Value) -> Result<bool, CaseError> {
    let (ping, seen) =
        (peer.build_message("PING", json!({"pingId": "changed"})), peer.received_count());
    let ping = if value.is_null() { without(ping, field) } else { with(ping, field, value) };
    peer.send_message(&ping);
    // A node that answers nothing must not pass.
    peer.ping_and_wait()?;
    Ok(peer.received_since(seen).iter().any(ReceivedDatagram::answers_handmade_probe))
}

fn clusters() -> Case {
    let case = declare("MGP1-ENV-004/clusters", "accepts messages of another cluster").also(&[
        "MGP1-ENV-001",
        "MGP1-ENV-002",
        "MGP1-ENV-007",
        "MGP1-FRM-001",
        "MGP1-JSN-009",
    ]);
    case.over_udp(|harness| {
        let (cluster, started) = ("prod".to_owned(), wall_ms());
        let node = harness.start_node(NodeSettings { cluster, ..NodeSettings::default() })?;
        let peer = harness.join_member("peer", &node)?;
        let updated = peer.fetch_heartbeats()?.get("updated").as_u64().unwrap_or_default();
        let expected = format!("the wall clock at its start as `updated`, about {started}");
        expect("MGP1-ENV-001", expected)
            .that((started..=wall_ms()).contains(&updated), updated.to_string())?;
        for other in ["", "PROD", "test"] {
            let is_accepted =
                is_answered(&peer, "cluster", json!((!other.is_empty()).then_some(other)))?;
            let expected = format!("no answer to a PING of the cluster {other:?} from \"prod\"");
            expect("MGP1-ENV-004", expected).that(!is_accepted, "a PONG")?;
        }
        Ok(())
    })
}

fn own_address() -> Case {
    let case = declare("MGP1-ENV-006/own-address", "accepts a message with its own address");
    case.over_udp(|harness| {
        let node = harness.shared_node()?;
        let own = node.settings().advertise.unwrap_or(node.address);
        let peer = harness.peer("mirror", node.address)?;
        let is_accepted = is_answered(&peer, "address", json!(own.to_string()))?;
        let expected = "no answer to a PING whose `address` is that of the node itself";
        expect("MGP1-ENV-006", expected).that(!is_accepted, "a PONG")
    })
}
