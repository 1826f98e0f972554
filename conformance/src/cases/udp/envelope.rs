//! Chapter 4: whose messages count.

use std::net::{Ipv4Addr, SocketAddr};

use serde_json::{Value, json};

use super::{Case, declare};
use crate::checks::expect;
use crate::implementation::node::process::free_port;
use crate::implementation::{NodeSettings, NotLaunched};
use crate::spec::message::{wall_ms, with, without};
use crate::udp::{ReceivedDatagram, UdpPeer, can_send_from};
use crate::verdict::CaseError;

pub(super) fn cases() -> Vec<Case> {
    vec![clusters(), wildcard(), own_address()]
}

/// Whether the node answers a PING with another value in one field. Null leaves the field out.
fn is_answered(peer: &UdpPeer, field: &str, value: Value) -> Result<bool, CaseError> {
    let (ping, mark) = (peer.message("PING", json!({"pingId": "changed"})), peer.mark());
    let ping = if value.is_null() { without(ping, field) } else { with(ping, field, value) };
    peer.send_bytes(ping.to_string().as_bytes());
    // A node that answers nothing must not pass.
    peer.probe("PING", json!({}))?;
    Ok(peer.received_since(mark).iter().any(ReceivedDatagram::answers_written_probe))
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
        let node = harness
            .start_node(NodeSettings { cluster: cluster.clone(), ..NodeSettings::default() })?;
        let peer = harness.peer("peer", node.address)?;
        peer.change(|behaviour| behaviour.cluster = cluster);
        harness.join(&peer)?;
        let updated = peer.heartbeats()?.get("updated").as_u64().unwrap_or_default();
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

/// No requirement says that a node can listen on all addresses, so the case is skipped for a node that
/// does not answer there.
fn wildcard() -> Case {
    let case = declare(
        "MGP1-ENV-002/wildcard",
        "listens on all addresses, and lets the system choose another source than the advertised address",
    );
    case.conditional().over_udp(|harness| {
        // To a peer on 127.0.0.1, the system sends from 127.0.0.1 unless the node chooses the source.
        let host = Ipv4Addr::new(127, 0, 0, 2);
        if !can_send_from(host.into()).unwrap_or(false) {
            return Err(CaseError::Skipped(format!("this system does not send from {host}")));
        }
        let mut listen = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
        listen.set_port(free_port(listen).map_err(CaseError::Suite)?);
        let advertise = Some((host, listen.port()).into());
        let started =
            harness.try_to_start(NodeSettings { listen, advertise, ..NodeSettings::patient() });
        let node = started.map_err(|error| match error {
            NotLaunched::Ended(_) | NotLaunched::Crashed(_) | NotLaunched::Silent(_) => {
                CaseError::Skipped("the node does not listen on 0.0.0.0 in {host}".to_owned())
            }
            NotLaunched::NotOffered(reason) => CaseError::Skipped(reason),
            NotLaunched::Failed(why) => CaseError::Suite(why),
        })?;
        // The peer checks the source of each datagram. A node may choose it only for its answers, so
        // the case also waits for a datagram that the node sends on its own.
        let peer = harness.member("peer", &node)?;
        let gossip = peer.wait_since(0, |received| received.kind() == "GOSSIP");
        expect("MGP1-DIS-001", "a GOSSIP to the only member").some(gossip, "none").map(drop)
    })
}

fn own_address() -> Case {
    let case = declare("MGP1-ENV-006/own-address", "accepts a message with its own address");
    case.over_udp(|harness| {
        let peer = harness.peer("mirror", harness.shared_node()?.address)?;
        let is_accepted = is_answered(&peer, "address", json!(peer.node().to_string()))?;
        let expected = "no answer to a PING whose `address` is that of the node itself";
        expect("MGP1-ENV-006", expected).that(!is_accepted, "a PONG")
    })
}
