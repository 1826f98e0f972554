//! What a node program gets from the operating system, and how that can fail or change. An adapter
//! replaces all of it. `untestable.toml` lists the failures that no case can provoke.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use serde_json::{Value, json};

use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::spec::message::{entry, wall_ms, with};
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

pub(crate) const DUTIES: &str = "MGP1-DIS-001/duties";
pub(crate) const BATCHES: &str = "MGP1-ERR-004/batches";

/// Linux refuses the first address unless the socket may broadcast, and a socket cannot send to the
/// other IP version. Neither address is outside this host.
const UNREACHABLE: [SocketAddr; 2] = [
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 255, 255, 255)), 9),
    SocketAddr::new(IpAddr::V6(Ipv6Addr::LOCALHOST), 9),
];

/// Returns the parts of [`send_errors`] that `deployments` repeats. They are not cases of a run.
pub(crate) fn parts() -> Vec<Case> {
    let batches = |harness: &UdpHarness<'_>| {
        let node = harness.shared_node()?;
        blame_send_errors(check_batches(harness, &node, &UNREACHABLE), || {
            check_batches(harness, &node, &[])
        })
    };
    vec![
        declare(DUTIES, "").over_udp(|harness| check_duties(harness, &*harness.shared_node()?)),
        declare(BATCHES, "").over_udp(batches),
    ]
}

/// Checks that a node admits members, gossips, broadcasts and detects a failure.
fn check_duties(harness: &UdpHarness<'_>, node: &Node) -> Result<(), CaseError> {
    let (reader, writer) =
        (harness.join_member("reader", node)?, harness.join_member("writer", node)?);
    let (pacer, timing) = (harness.pacer(node)?, node.timing);
    let (key, seen) = (format!("duty-{}", writer.address().port()), reader.received_count());
    // Even a member that is never drawn at random gets a probe before it becomes SUSPECT.
    let limit = 2 * timing.suspect_timeout;
    let is_probed = pacer.wait_until(limit, || !reader.probes_since(seen).is_empty())?;
    expect("MGP1-DIS-001", "periodic GOSSIPs").that(is_probed, format!("none for {limit} ms"))?;
    writer.send_entries(json!({&key: entry(json!(1), wall_ms(), "writer")}));
    let broadcast = reader.wait_since(seen, |it| it.is_broadcast() && it.entry(&key).is_some());
    expect("MGP1-DIS-003", "a broadcast of a new entry").some(broadcast, "none")?;
    writer.stop_answering();
    let silence = Duration::from_millis(timing.suspect_timeout);
    let is_suspect = harness.wait_longer(silence, || Ok(!reader.ask_if_alive(&writer)?))?;
    expect("MGP1-LIV-008", "a silent member to become SUSPECT").that(is_suspect, "it stays ALIVE")
}

pub(crate) fn send_errors() -> Case {
    let case = declare(
        "MGP1-ERR-004/send-errors",
        "stops, or neglects its other peers, when the system refuses to send a datagram",
    );
    case.conditional().over_udp(|harness| {
        let check = |seeds: &[SocketAddr], named: &[SocketAddr]| {
            let listen = harness.free_address()?;
            let [first, last] = around_unreachable(harness, listen)?;
            let seeds = [&[first.address()], seeds, &[last.address()]].concat();
            let node = harness.start_unless_declined(NodeSettings {
                listen,
                seeds,
                ..NodeSettings::default()
            })?;
            let Some(node) = node else { return Ok(None) };
            for seed in [&first, &last] {
                expect("MGP1-LIV-014", "repeated probes to each silent seed")
                    .some(seed.wait_since(2, ReceivedDatagram::is_probe), "fewer than three")?;
            }
            check_batches(harness, &node, named)?;
            // The node keeps probing the addresses in these answers as candidates.
            first.configure(|it| (it.answers, it.heartbeats) = (true, heartbeats(named)));
            harness.join(&first)?;
            check_duties(harness, &node).map(Some)
        };
        // A node may refuse such a seed as a mistake in its configuration.
        let result = check(&UNREACHABLE[..1], &UNREACHABLE).transpose();
        let Some(result) = result.or_else(|| check(&[], &UNREACHABLE).transpose()) else {
            return Err(CaseError::Skipped("the node does not start with a seed".to_owned()));
        };
        blame_send_errors(result, || check(&[], &[]).map(drop))
    })
}

/// Returns two silent peers, whose addresses sort before and after the first unreachable address as
/// strings. As numbers, only the addresses of an IPv6 node's peers can sort after it.
fn around_unreachable(
    harness: &UdpHarness<'_>,
    node: SocketAddr,
) -> Result<[UdpPeer; 2], CaseError> {
    let on_later_host = || harness.peer_on(Ipv4Addr::new(127, 3, 0, 1).into(), "last", node).ok();
    let last = node.is_ipv4().then(on_later_host).flatten();
    let last = last.map_or_else(|| harness.peer("last", node), Ok)?;
    last.stop_answering();
    Ok([harness.silent_peer("first", node)?, last])
}

fn heartbeats(addresses: &[SocketAddr]) -> Value {
    addresses.iter().map(|address| (address.to_string(), 1)).collect()
}

/// Makes the node send to these addresses in one step with other datagrams, which must arrive.
fn check_batches(
    harness: &UdpHarness<'_>,
    node: &Node,
    unreachable: &[SocketAddr],
) -> Result<(), CaseError> {
    let member = harness.join_member("batches", node)?;
    for address in unreachable {
        // The node answers this PING, and probes its `address`.
        let id = format!("unreachable-{}", address.is_ipv4());
        let ping = with(
            member.build_message("PING", json!({"pingId": id})),
            "address",
            json!(address.to_string()),
        );
        member.send_message(&ping);
        member.wait_for_answer(&id)?;
    }
    // By then, MGP1-DIS-005 lets the node probe all candidates in the same step.
    harness.sleep_ms(node.timing.gossip_interval);
    // In the order of a hash table, the unreachable addresses are unlikely to come last of eight.
    let mut candidates = Vec::new();
    for _ in 0..3 {
        candidates.extend(around_unreachable(harness, node.address)?);
    }
    // A host without a member would get only one probe at a time (MGP1-DIS-006).
    let neighbor = harness.peer_on(candidates[1].address().ip(), "neighbor", node.address)?;
    harness.join(&neighbor)?;
    let named = candidates.iter().map(UdpPeer::address).chain(unreachable.iter().copied());
    let named = heartbeats(&Vec::from_iter(named));
    [&member, &neighbor].iter().for_each(|peer| peer.configure(|it| it.heartbeats = named.clone()));
    candidates.iter().try_for_each(|candidate| {
        expect("MGP1-LIV-015", "repeated probes to each address in the heartbeats of an answer")
            .some(candidate.wait_since(2, ReceivedDatagram::is_probe).map(drop), "fewer than three")
    })
}

/// Reports a neglected duty under MGP1-ERR-004, unless the node neglects it without any error too.
fn blame_send_errors(
    result: Result<(), CaseError>,
    without_errors: impl FnOnce() -> Result<(), CaseError>,
) -> Result<(), CaseError> {
    let neglected = match result {
        Err(CaseError::Violated(duty)) => without_errors().map(|()| Some(duty))?,
        result => result.map(|()| None)?,
    };
    let [one, other] = UNREACHABLE;
    expect(
        "MGP1-ERR-004",
        format!("a node that keeps working although it cannot send to {one} or {other}"),
    )
    .none(neglected, |duty| format!("{}, instead of {}", duty.actual, duty.expected))
}

pub(crate) fn closed_ports() -> Case {
    let case = declare("MGP1-ERR-004/closed-ports", "stops when it sends to a port that is closed");
    case.over_udp(|harness| {
        let node = harness.shared_node()?;
        let peer = harness.join_member("stays", &node)?;
        for id in ["closed-1", "closed-2", "closed-3"] {
            drop(harness.join_member(id, &node)?);
        }
        // The node probes the closed ports until these members are DEAD.
        let end = wall_ms() + node.timing.failure_timeout;
        while wall_ms() < end {
            let is_member = harness.wait_until(|| peer.ask_if_member())?;
            let expected = "a node that keeps its members while other ports are closed";
            expect("MGP1-ERR-004", expected).that(is_member, "an answer without heartbeats")?;
            std::thread::sleep(Duration::from_millis(node.timing.gossip_interval / 2));
        }
        Ok(())
    })
}
