//! Chapter 12: what an attacker achieves that can send from any address, but receive nothing.
//!
//! The victims are peers of the suite. A datagram from the socket of a victim is one with a forged
//! source address.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::{Case, Level, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::oracle::frame;
use crate::spec::message::{entry, wall_ms, with};
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer, relying_on_probe_types};
use crate::verdict::CaseError;

pub(super) fn cases() -> Vec<Case> {
    vec![flood(), forged_datagrams()]
}

/// The hosts of the two victims, of the outsiders and of the attacker.
const HOSTS: [Ipv4Addr; 4] = [
    Ipv4Addr::new(127, 0, 0, 2),
    Ipv4Addr::new(127, 0, 0, 3),
    Ipv4Addr::new(127, 0, 0, 4),
    Ipv4Addr::new(127, 0, 0, 5),
];

/// A node with members on hosts of their own, and hosts that are not members. If the system lacks
/// these hosts, all peers are ports of 127.0.0.1. Only MGP1-DIS-006 tells hosts and ports apart.
pub(super) struct AttackedNode {
    pub(super) node: Arc<Node>,
    pub(super) watcher: UdpPeer,
    victims: [UdpPeer; 2],
    /// The probes to each victim that came before it was a member.
    joined: [usize; 2],
    /// Peers that never answer: eight ports of one host, and then the attacker.
    pub(super) outsiders: Vec<UdpPeer>,
}

impl AttackedNode {
    pub(super) fn new(harness: &UdpHarness<'_>, node: Arc<Node>) -> Result<Self, CaseError> {
        let watcher = harness.join_member("watcher", &node)?;
        let [first, second, outside, attacker] =
            if harness.lacks_hosts(&HOSTS, &node) { [Ipv4Addr::LOCALHOST; 4] } else { HOSTS };
        let peer_on = |host, id: &str| harness.peer_on(IpAddr::V4(host), id, node.address);
        let victims = [peer_on(first, "victim-2")?, peer_on(second, "victim-3")?];
        victims.iter().try_for_each(|victim| harness.join(victim))?;
        let joined = victims.each_ref().map(UdpPeer::received_count);
        let outsiders = [outside; 8].into_iter().chain([attacker]);
        let outsiders =
            outsiders.map(|host| peer_on(host, "outsider")).collect::<Result<Vec<_>, _>>()?;
        outsiders.iter().for_each(UdpPeer::stop_answering);
        let attacked = Self { node, watcher, victims, joined, outsiders };
        // Otherwise the cases would wait in vain for a probe after each forged datagram.
        attacked.check_all_alive(harness, "it joined")?;
        Ok(attacked)
    }

    /// Datagrams in the name of a victim: their sender, what is wrong with them, and the message.
    pub(super) fn forged(&self) -> Vec<(&UdpPeer, &'static str, Value)> {
        let [victim, other] = &self.victims;
        let (outsider, attacker) = (&self.outsiders[0], &self.outsiders[8]);
        let ping_id = || json!(format!("{:016x}", rand::random::<u64>()));
        let message = |kind: &str, data: Value| victim.build_message(kind, data);
        let heartbeats =
            json!({other.address().to_string(): 99_999, outsider.address().to_string(): 1});
        let gossip = |data: Value| message("GOSSIP", data);
        let gossip_with = |field: &str, value: Value| with(gossip(json!({})), field, value);
        let numbers = entry(json!(vec![0.5; 4_000]), wall_ms(), "victim-2");
        let forged = [
            ("a MEMBERSHIP message", message("MEMBERSHIP", json!({}))),
            ("a GOSSIP with another `updated`", gossip_with("updated", json!(wall_ms() + 1))),
            ("a GOSSIP with another id", gossip_with("senderId", json!("attacker"))),
            (
                "a GOSSIP with another address",
                gossip_with("address", json!(outsider.address().to_string())),
            ),
            ("a GOSSIP from the far future", gossip_with("timestamp", json!((1_u64 << 53) - 1))),
            ("a GOSSIP from 1970", gossip_with("timestamp", json!(0))),
            ("a GOSSIP with false heartbeats", gossip(json!({"heartbeats": heartbeats}))),
            ("a PONG", message("PONG", json!({"pingId": ping_id(), "heartbeats": heartbeats}))),
            ("a PING", message("PING", json!({"pingId": ping_id()}))),
            ("a GOSSIP with a `pingId`", gossip(json!({"pingId": ping_id()}))),
            ("a SYNC request", message("SYNC", json!({"prefix": "", "digests": {}}))),
            ("a GOSSIP with 16 kB of numbers", gossip(json!({"localData": {"numbers": numbers}}))),
            (
                "a MEMBERSHIP message of another cluster",
                with(message("MEMBERSHIP", json!({})), "cluster", json!("x")),
            ),
        ];
        let from = |sender| forged.clone().map(|(what, message)| (sender, what, message));
        [victim, attacker, outsider].into_iter().flat_map(from).collect()
    }

    /// Checks that no victim was DEAD, not even for a moment: a DEAD member gets a PING.
    fn check_members(&self, after: &str) -> Result<(), CaseError> {
        for (victim, joined) in self.victims.iter().zip(self.joined) {
            let expected = format!("{} to stay a member after {after}", victim.address());
            let ping = victim.probes_since(joined).into_iter().find(|probe| probe.kind() == "PING");
            expect("MGP1-LIV-011", expected)
                .showing(&victim.last_sent())
                .showing(&ping)
                .that(ping.is_none(), "a PING to it, as to a DEAD member")?;
        }
        Ok(())
    }

    /// Checks that all victims are ALIVE at the end.
    pub(super) fn check_all_alive(
        &self,
        harness: &UdpHarness<'_>,
        after: &str,
    ) -> Result<(), CaseError> {
        self.check_members(after)?;
        for victim in &self.victims {
            let is_alive = harness.wait_until(|| self.watcher.ask_if_alive(victim))?;
            let expected = format!("{} to stay ALIVE after {after}", victim.address());
            expect("MGP1-LIV-011", expected).that(is_alive, "no heartbeat of it")?;
        }
        Ok(())
    }
}

/// Encodes a message. A long text is compressed, so that a small datagram costs the node much work.
pub(super) fn datagram(message: &Value) -> Vec<u8> {
    let text = message.to_string().into_bytes();
    if text.len() > 1_400 { frame::deflate(&text, 9) } else { text }
}

fn forged_datagrams() -> Case {
    let case = declare(
        "MGP1-LIV-003/forged-datagrams",
        "changes or removes a member because of a single forged datagram",
    )
    .also(&["MGP1-LIV-011", "MGP1-DIS-007"])
    .at_level(Level::Flood);
    case.over_udp(relying_on_probe_types(|harness| {
        let attacked = AttackedNode::new(harness, harness.uncrowded_node()?)?;
        for (sender, what, message) in attacked.forged() {
            let marks = attacked.victims.each_ref().map(UdpPeer::received_count);
            sender.send_bytes(&datagram(&message));
            for (victim, seen) in attacked.victims.iter().zip(marks) {
                if !attacked.watcher.ask_if_alive(victim)? {
                    // The next probe shows whether it is DEAD.
                    victim.wait_since(seen, ReceivedDatagram::is_probe);
                }
            }
            let (named, source) = (&message["address"], sender.address());
            attacked.check_members(&format!("{what} with the address {named} from {source}"))?;
        }
        // Until an unverified or silent member would be DEAD.
        let times = attacked.node.timing;
        harness.sleep_ms(times.failure_timeout + times.gossip_interval);
        attacked.check_all_alive(harness, "forged datagrams")
    }))
}

fn flood() -> Case {
    let case = declare(
        "MGP1-DIS-006/flood",
        "floods other hosts for an attacker, or loses members in a flood of forged datagrams",
    )
    .also(&["MGP1-DIS-005", "MGP1-DIS-007", "MGP1-LIV-011", "MGP1-ERR-004"])
    .at_level(Level::Flood);
    case.over_udp(relying_on_probe_types(|harness| {
        const DATAGRAMS: usize = 2_000;
        /// Bytes that may reach hosts that never answered, for each byte that the attacker sends.
        const LARGEST_GAIN: usize = 10;
        let node = harness.start_node(NodeSettings::default())?;
        // The only host of such a system is without a member only until the first peer joins.
        let _strangers = if harness.lacks_hosts(&HOSTS, &node) {
            ask_for_probes_to_many_ports(harness, &node)?
        } else {
            Vec::new()
        };
        let attacked = AttackedNode::new(harness, node)?;
        // 1,000 datagrams per second at a `gossipInterval` of 100 ms.
        let pause = Duration::from_micros(attacked.node.timing.gossip_interval * 10);
        let forged = attacked.forged();
        let (started, mut sent) = (Instant::now(), 0);
        for (index, (sender, _, message)) in forged.iter().cycle().take(DATAGRAMS).enumerate() {
            // Every second datagram names a host that never answers.
            let mut message = message.clone();
            if index % 2 == 1 {
                message["address"] = json!(attacked.outsiders[index % 8].address().to_string());
            }
            let bytes = datagram(&message);
            sent += bytes.len();
            harness.in_any_order(|| sender.send_bytes(&bytes));
            if index % 20 == 19 {
                // Wait until the node has read the datagrams, because a full socket would drop answers.
                harness.in_any_order(|| attacked.watcher.ping_and_wait())?;
                attacked.check_members("a flood of forged datagrams")?;
            }
            let due = pause * u32::try_from(index).unwrap_or(0);
            std::thread::sleep(due.saturating_sub(started.elapsed()));
        }
        let received = attacked.outsiders.iter().flat_map(|peer| peer.all_received());
        let received: usize = received.map(|datagram| datagram.bytes.len()).sum();
        let expected = format!(
            "at most {LARGEST_GAIN} bytes to hosts that never answered for each byte of forged \
             datagrams"
        );
        expect("MGP1-DIS-006", expected)
            .that(received <= LARGEST_GAIN * sent, format!("{received} bytes for {sent}"))?;
        attacked.watcher.send_entries(json!({"afterwards": entry(json!(1), wall_ms(), "watcher")}));
        let is_stored =
            harness.wait_until(|| Ok(attacked.watcher.fetch_entry("afterwards")?.is_some()))?;
        let expected = "a node that stores the entries of a member after a flood";
        expect("MGP1-ERR-004", expected).that(is_stored, "no entry")?;
        attacked.check_all_alive(harness, "a flood of forged datagrams")
    }))
}

/// Gives a node without members a reason to probe eight ports of one host at once, several times.
/// The checker of its traffic applies MGP1-DIS-006 to the probes. Returns the peers at these ports.
fn ask_for_probes_to_many_ports(
    harness: &UdpHarness<'_>,
    node: &Node,
) -> Result<Vec<UdpPeer>, CaseError> {
    let strangers = (0..8).map(|_| harness.silent_peer("stranger", node.address));
    let strangers = strangers.collect::<Result<Vec<_>, _>>()?;
    for _ in 0..4 {
        for stranger in &strangers {
            harness.in_any_order(|| stranger.ping_and_wait())?;
        }
        harness.sleep_ms(node.timing.gossip_interval);
    }
    let is_probed =
        harness.wait_until(|| Ok(strangers.iter().any(|it| !it.all_probes().is_empty())))?;
    expect("MGP1-LIV-005", "a PING to a new sender after its PING").that(is_probed, "no probe")?;
    Ok(strangers)
}
