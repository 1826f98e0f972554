//! A flood of forged datagrams must not make the node flood other hosts.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::cases::udp::shared::forgery::{AttackedNode, Forgery, HOSTS, OUTSIDER_PORTS, datagram};
use crate::cases::{Case, Level, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::spec::message::{entry, wall_ms};
use crate::udp::{Node, UdpHarness, UdpPeer, excused_if_members_get_pings};
use crate::verdict::{CaseError, MessageKind};

/// The flood lasts for 20 `gossipInterval`s, more than three times `failureTimeout`.
const DATAGRAMS: usize = 2_000;
/// After so many datagrams the suite waits for the node, because a full socket would drop answers.
const BATCH_SIZE: usize = 20;
/// Bytes that may reach hosts that never answered, for each byte that the attacker sends. A correct
/// node sends at most a small PONG and a PING for each datagram. This is only a backstop, because
/// the traffic checker applies the limits of chapter 7 to each probe.
const MAX_AMPLIFICATION: usize = 10;
/// How often the ports of one host give the node a reason to probe them all. The traffic checker
/// reports a rate only if the node exceeds it repeatedly.
const STRANGER_ROUNDS: usize = 4;

pub(crate) fn flood() -> Case {
    let case = declare(
        "MGP1-DIS-006/flood",
        "floods other hosts for an attacker, or loses members in a flood of forged datagrams",
    )
    .also(&["MGP1-DIS-005", "MGP1-DIS-007", "MGP1-LIV-011", "MGP1-ERR-004"])
    .at_level(Level::Flood)
    .describe(format!(
        "Peers send {DATAGRAMS} forged datagrams in the name of a member, up to 100 per \
         `gossipInterval`, both from that member's address and from addresses that are not \
         members. They are the forgeries of MGP1-LIV-003/forged-datagrams, but in every second \
         datagram the `address` is a port of one host that never answers. The node must keep to \
         the limits on probes for each address and host, and send the peers that never answer only \
         PINGs and PONGs, with at most {MAX_AMPLIFICATION} bytes for each byte of the flood. That \
         member and a second one keep answering probes, and must stay ALIVE without ever getting a \
         PING. After the flood, the node must still store an entry from a member. On a system with \
         one loopback host, eight ports of that host first send PINGs in {STRANGER_ROUNDS} rounds, \
         before any peer joins, and the node must probe at least one of them."
    ));
    case.over_udp(excused_if_members_get_pings(|harness| {
        let node = harness.start_node(NodeSettings::default())?;
        // If the system has only one host, MGP1-DIS-006 applies only until the first peer joins.
        let has_one_host = harness.lacks_hosts(&HOSTS, &node);
        let _strangers = if has_one_host { provoke_probes(harness, &node)? } else { Vec::new() };
        let attacked = AttackedNode::new(harness, node)?;

        let sent = send_flood(harness, &attacked)?;

        let received = attacked.outsiders.iter().flat_map(|peer| peer.all_received());
        let received: usize = received.map(|datagram| datagram.bytes.len()).sum();
        let expected = format!(
            "at most {MAX_AMPLIFICATION} bytes to hosts that never answered for each byte of \
             forged datagrams"
        );
        expect("MGP1-DIS-006", expected)
            .that(received <= MAX_AMPLIFICATION * sent, format!("{received} bytes for {sent}"))?;

        attacked.watcher.send_entries(json!({"afterwards": entry(json!(1), wall_ms(), "watcher")}));
        let is_stored =
            harness.wait_until(|| Ok(attacked.watcher.fetch_entry("afterwards")?.is_some()))?;

        let expected = "a node that stores the entries of a member after a flood";
        expect("MGP1-ERR-004", expected).that(is_stored, "no entry")?;
        attacked.check_all_alive(harness, "a flood of forged datagrams")
    }))
}

/// Sends the forged datagrams, checks the members after each batch, and returns the bytes sent.
fn send_flood(harness: &UdpHarness<'_>, attacked: &AttackedNode) -> Result<usize, CaseError> {
    // 1,000 datagrams per second at a `gossipInterval` of 100 ms.
    let pause = Duration::from_micros(attacked.node.timing.gossip_interval * 10);

    let forged = attacked.forged();
    let started = Instant::now();
    let mut sent = 0;

    let flood = forged.iter().cycle().take(DATAGRAMS);
    for (index, Forgery { sender, message, .. }) in flood.enumerate() {
        // Every second datagram names a host that never answers.
        let mut message = message.clone();
        if index % 2 == 1 {
            let outsider = &attacked.outsiders[index % OUTSIDER_PORTS];
            message["address"] = json!(outsider.address().to_string());
        }

        let bytes = datagram(&message);
        sent += bytes.len();
        harness.in_any_order(|| sender.send_frame(&bytes));

        if (index + 1) % BATCH_SIZE == 0 {
            harness.in_any_order(|| attacked.watcher.ping_and_wait())?;
            attacked.check_no_victim_was_pinged("a flood of forged datagrams")?;
        }

        let due = pause * u32::try_from(index).unwrap_or(0);
        std::thread::sleep(due.saturating_sub(started.elapsed()));
    }
    Ok(sent)
}

/// Gives a node without members a reason to probe eight ports of one host at once, several times.
/// The traffic checker applies MGP1-DIS-006 to the probes. Returns the peers at these ports.
fn provoke_probes(harness: &UdpHarness<'_>, node: &Node) -> Result<Vec<UdpPeer>, CaseError> {
    let strangers = (0..8).map(|_| harness.silent_peer("stranger", node.address));
    let strangers = strangers.collect::<Result<Vec<_>, _>>()?;

    for _ in 0..STRANGER_ROUNDS {
        for stranger in &strangers {
            harness.in_any_order(|| stranger.ping_and_wait())?;
        }
        harness.sleep_ms(node.timing.gossip_interval);
    }

    let is_probed =
        harness.wait_until(|| Ok(strangers.iter().any(|peer| !peer.all_probes().is_empty())))?;
    expect("MGP1-LIV-005", "a PING to a new sender after its PING")
        .that_or(is_probed, strangers[0].lacks(MessageKind::Ping))?;
    Ok(strangers)
}
