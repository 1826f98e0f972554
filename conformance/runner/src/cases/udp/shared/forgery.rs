//! The datagrams of an attacker that can send from any address, but receive nothing (chapter 12).
//!
//! The victims are peers of the suite, so sending from a victim's socket forges the source address.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use serde_json::{Value, json};

use super::members::{check_stayed_alive, check_was_not_pinged};
use crate::oracle::frame;
use crate::spec::message::{entry, wall_ms, with};
use crate::udp::{Node, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

/// The hosts of the two victims, of the outsiders and of the attacker.
pub(crate) const HOSTS: [Ipv4Addr; 4] = [
    Ipv4Addr::new(127, 0, 0, 2),
    Ipv4Addr::new(127, 0, 0, 3),
    Ipv4Addr::new(127, 0, 0, 4),
    Ipv4Addr::new(127, 0, 0, 5),
];
/// The number of outsiders that share one host.
pub(crate) const OUTSIDER_PORTS: usize = 8;

/// A node with members on hosts of their own, and hosts that are not members. If the system lacks
/// these hosts, all peers are ports of 127.0.0.1. Only MGP1-DIS-006 tells hosts and ports apart.
pub(crate) struct AttackedNode {
    pub(crate) node: Arc<Node>,
    /// The member that reads the node's state.
    pub(crate) watcher: UdpPeer,
    pub(crate) victims: [UdpPeer; 2],
    /// Peers that never answer: [`OUTSIDER_PORTS`] ports of one host, and then the attacker.
    pub(crate) outsiders: Vec<UdpPeer>,
}

/// A message in the name of a victim.
pub(crate) struct Forgery<'a> {
    pub(crate) sender: &'a UdpPeer,
    /// Says what kind of message it is, or what is wrong with it.
    pub(crate) what: &'static str,
    pub(crate) message: Value,
}

impl AttackedNode {
    pub(crate) fn new(harness: &UdpHarness<'_>, node: Arc<Node>) -> Result<Self, CaseError> {
        let watcher = harness.join_member("watcher", &node)?;
        let [first, second, outside, attacker] =
            if harness.lacks_hosts(&HOSTS, &node) { [Ipv4Addr::LOCALHOST; 4] } else { HOSTS };
        let peer_on = |host, id: &str| harness.peer_on(IpAddr::V4(host), id, node.address);

        let victims = [peer_on(first, "victim-2")?, peer_on(second, "victim-3")?];
        for victim in &victims {
            harness.join(victim)?;
        }

        let mut outsiders = Vec::new();
        for host in [outside; OUTSIDER_PORTS].into_iter().chain([attacker]) {
            outsiders.push(peer_on(host, "outsider")?);
        }
        outsiders.iter().for_each(UdpPeer::stop_answering);

        let attacked = Self { node, watcher, victims, outsiders };
        // Otherwise the cases would wait in vain for a probe after each forged datagram.
        attacked.check_all_alive(harness, "it joined")?;
        Ok(attacked)
    }

    /// Returns each forgery three times: from the first victim, from the attacker and from an
    /// outsider.
    pub(crate) fn forged(&self) -> Vec<Forgery<'_>> {
        let [victim, other] = &self.victims;
        let outsider = &self.outsiders[0];
        let outsider_address = outsider.address().to_string();
        let attacker = &self.outsiders[OUTSIDER_PORTS];

        let ping_id = || json!(format!("{:016x}", rand::random::<u64>()));
        let message = |kind: &str, data: Value| victim.build_message(kind, data);
        let leave = || message("MEMBERSHIP", json!({}));
        let gossip = |data: Value| message("GOSSIP", data);
        let gossip_with = |field: &str, value: Value| with(gossip(json!({})), field, value);

        let heartbeats = json!({other.address().to_string(): 99_999, &outsider_address: 1});

        let numbers = entry(json!(vec![0.5; 4_000]), wall_ms(), "victim-2");
        let forged = [
            ("a MEMBERSHIP message", leave()),
            ("a GOSSIP with another `updated`", gossip_with("updated", json!(wall_ms() + 1))),
            ("a GOSSIP with another id", gossip_with("senderId", json!("attacker"))),
            ("a GOSSIP with another address", gossip_with("address", json!(outsider_address))),
            ("a GOSSIP from the far future", gossip_with("timestamp", json!((1_u64 << 53) - 1))),
            ("a GOSSIP from 1970", gossip_with("timestamp", json!(0))),
            ("a GOSSIP with false heartbeats", gossip(json!({"heartbeats": heartbeats}))),
            ("a PONG", message("PONG", json!({"pingId": ping_id(), "heartbeats": heartbeats}))),
            ("a PING", message("PING", json!({"pingId": ping_id()}))),
            ("a GOSSIP with a `pingId`", gossip(json!({"pingId": ping_id()}))),
            ("a SYNC request", message("SYNC", json!({"prefix": "", "digests": {}}))),
            ("a GOSSIP with 16 kB of numbers", gossip(json!({"localData": {"numbers": numbers}}))),
            ("a MEMBERSHIP message of another cluster", with(leave(), "cluster", json!("x"))),
        ];

        let from = |sender| forged.clone().map(|(what, message)| Forgery { sender, what, message });
        [victim, attacker, outsider].into_iter().flat_map(from).collect()
    }

    /// Checks that no victim was DEAD, not even for a moment: a DEAD member gets a PING.
    pub(crate) fn check_no_victim_was_pinged(&self, after: &str) -> Result<(), CaseError> {
        for victim in &self.victims {
            check_was_not_pinged("MGP1-LIV-011", victim, after)?;
        }
        Ok(())
    }

    /// Checks that all victims have stayed members, and waits until each is ALIVE.
    pub(crate) fn check_all_alive(
        &self,
        harness: &UdpHarness<'_>,
        after: &str,
    ) -> Result<(), CaseError> {
        check_stayed_alive(harness, "MGP1-LIV-011", &self.watcher, &self.victims, after)
    }
}

/// Encodes a message. A long text is compressed, so that a small datagram causes much work.
pub(crate) fn datagram(message: &Value) -> Vec<u8> {
    /// The default `maxPacketSize`.
    const LONGEST_UNCOMPRESSED: usize = 1_400;

    let text = message.to_string().into_bytes();
    if text.len() > LONGEST_UNCOMPRESSED { frame::deflate(&text, 9) } else { text }
}
