//! Chapter 10 (`ERR`): a node keeps working when the operating system cannot deliver its datagrams.
//! `untestable.toml` lists the failures that no case can provoke.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use serde_json::{Value, json};

use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::spec::message::{entry, wall_ms, with};
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::{CaseError, MessageKind, Topic, Violation};

pub(crate) const DUTIES: &str = "MGP1-DIS-001/duties";
pub(crate) const BATCHES: &str = "MGP1-ERR-004/batches";

/// How many probes a silent seed or candidate must get, so that its first probe alone does not
/// pass. A correct node sends one every half `gossipInterval`, far more often than the timeout
/// needs.
const MIN_PROBES: usize = 3;
/// In the order of a hash table, the two unreachable addresses are unlikely to come after all these
/// pairs of candidates.
const CANDIDATE_PAIRS: usize = 3;

/// Linux refuses the first address unless the socket may broadcast, and a socket cannot send to the
/// other IP version. Neither address is outside this host.
const UNREACHABLE: [SocketAddr; 2] = [
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 255, 255, 255)), 9),
    SocketAddr::new(IpAddr::V6(Ipv6Addr::LOCALHOST), 9),
];

pub(crate) fn send_errors() -> Case {
    let [unreachable, other_version] = UNREACHABLE;
    let case = declare(
        "MGP1-ERR-004/send-errors",
        "stops, or neglects its other peers, when the system refuses to send a datagram",
    )
    .describe(format!(
        "The node gets addresses to which the system may refuse to send: {unreachable} as a seed \
         between two silent seeds (unless it refuses to start with that seed), and both \
         {unreachable} and {other_version} as the `address` of a member's PINGs and in the \
         heartbeats of answers. Those heartbeats also name {} silent peers. The node must answer \
         the PINGs, and send each silent seed and each of those peers at least {MIN_PROBES} \
         probes. It must then still add two new members, probe one of them, broadcast an entry of \
         the other, and stop sending that writer's heartbeat once the writer is silent.",
        2 * CANDIDATE_PAIRS
    ));
    case.may_skip().over_udp(|harness| {
        let [broadcast_address, _] = UNREACHABLE;
        // A node may refuse an unreachable seed as a mistake in its configuration.
        for seeds in [&[broadcast_address][..], &[]] {
            let has_started = check_new_node(harness, seeds, &UNREACHABLE);
            if !matches!(has_started, Ok(false)) {
                return blame_send_errors(harness, has_started.map(drop), |control| {
                    check_new_node(control, &[], &[]).map(drop)
                });
            }
        }
        Err(CaseError::Skipped("the node does not start with a seed".to_owned()))
    })
}

/// Starts a node with `seeds` between two silent seeds, and lets its peers name more addresses.
/// Returns whether the node has started.
fn check_new_node(
    harness: &UdpHarness<'_>,
    seeds: &[SocketAddr],
    named: &[SocketAddr],
) -> Result<bool, CaseError> {
    let listen = harness.free_address()?;
    let [first, last] = peers_around(harness, listen)?;
    let seeds = [&[first.address()], seeds, &[last.address()]].concat();
    let settings = NodeSettings { listen, seeds, ..NodeSettings::default() };
    let Some(node) = harness.start_unless_declined(settings)? else { return Ok(false) };

    for seed in [&first, &last] {
        expect_repeated_probes("MGP1-LIV-014", seed, "each silent seed")?;
    }
    check_other_datagrams_arrive(harness, &node, named)?;

    // The node keeps probing the addresses in these answers as candidates.
    first.configure(|behaviour| {
        behaviour.answers = true;
        behaviour.heartbeats = heartbeats(named);
    });
    harness.join(&first)?;
    check_keeps_working(harness, &node)?;
    Ok(true)
}

/// Makes the node send to these addresses in one step with other datagrams, which must arrive.
fn check_other_datagrams_arrive(
    harness: &UdpHarness<'_>,
    node: &Node,
    unreachable: &[SocketAddr],
) -> Result<(), CaseError> {
    let member = harness.join_member("batches", node)?;
    for address in unreachable {
        // The node answers this PING, and probes its `address`.
        let id = format!("unreachable-{}", address.is_ipv4());
        let ping = member.build_message("PING", json!({"pingId": id}));
        member.send_message(&with(ping, "address", json!(address.to_string())));
        member.wait_for_answer(&id)?;
    }

    // By then, MGP1-DIS-005 lets the node probe all candidates in the same step.
    harness.sleep_ms(node.timing.gossip_interval);

    let mut candidates = Vec::new();
    for _ in 0..CANDIDATE_PAIRS {
        candidates.extend(peers_around(harness, node.address)?);
    }
    // A host without a member would get only one probe at a time (MGP1-DIS-006).
    let later_host = candidates[1].address().ip();
    let neighbor = harness.peer_on(later_host, "neighbor", node.address)?;
    harness.join(&neighbor)?;

    let named = candidates.iter().map(UdpPeer::address).chain(unreachable.iter().copied());
    let named = heartbeats(&Vec::from_iter(named));
    member.configure(|behaviour| behaviour.heartbeats = named.clone());
    neighbor.configure(|behaviour| behaviour.heartbeats = named);

    for candidate in &candidates {
        let recipients = "each address in the heartbeats of an answer";
        expect_repeated_probes("MGP1-LIV-015", candidate, recipients)?;
    }
    Ok(())
}

/// Waits for [`MIN_PROBES`] probes to `peer`, which is one of `recipients`.
fn expect_repeated_probes(rule: &str, peer: &UdpPeer, recipients: &str) -> Result<(), CaseError> {
    let is_repeated = peer.wait_since(MIN_PROBES - 1, ReceivedDatagram::is_probe).is_some();
    let address = peer.address();
    expect(rule, format!("at least {MIN_PROBES} probes to {recipients}"))
        .about(Topic::Peer(address))
        .that(is_repeated, format!("fewer probes to {address}"))
}

/// Checks that a node admits members, gossips, broadcasts and detects a failure.
fn check_keeps_working(harness: &UdpHarness<'_>, node: &Node) -> Result<(), CaseError> {
    let reader = harness.join_member("reader", node)?;
    let writer = harness.join_member("writer", node)?;
    let pacer = harness.pacer(node)?;
    let seen = reader.received_count();

    // Even a member that is never drawn at random gets a probe before it becomes SUSPECT
    // (MGP1-LIV-012). Twice that time is enough for a late node, but not for one whose timers have
    // stopped.
    let limit = 2 * node.timing.suspect_timeout;
    let is_probed = pacer.wait_until(limit, || !reader.probes_since(seen).is_empty())?;
    expect("MGP1-DIS-001", "a probe to a new member")
        .that(is_probed, format!("none for {limit} ms"))?;

    let key = format!("duty-{}", writer.address().port());
    writer.send_entries(json!({&key: entry(json!(1), wall_ms(), "writer")}));
    let broadcast = reader.wait_since(seen, |message| message.is_broadcast_of(&key));
    expect("MGP1-DIS-003", "a broadcast of a new entry")
        .some_or(broadcast, reader.lacks(MessageKind::Broadcast))?;

    writer.stop_answering();
    let silence = Duration::from_millis(node.timing.suspect_timeout);
    let is_suspect = harness.wait_longer(silence, || Ok(!reader.ask_if_alive(&writer)?))?;
    expect("MGP1-LIV-008", "a silent member to become SUSPECT")
        .that(is_suspect, "its heartbeat is still in the answers")
}

/// Returns two silent peers, whose addresses sort before and after the first unreachable address as
/// strings. As numbers, only the addresses of an IPv6 node's peers can sort after it.
fn peers_around(harness: &UdpHarness<'_>, node: SocketAddr) -> Result<[UdpPeer; 2], CaseError> {
    let later_host = Ipv4Addr::new(127, 3, 0, 1).into();
    let last = if node.is_ipv4() {
        harness.peer_on(later_host, "last", node).or_else(|_| harness.peer("last", node))?
    } else {
        harness.peer("last", node)?
    };
    last.stop_answering();
    Ok([harness.silent_peer("first", node)?, last])
}

fn heartbeats(addresses: &[SocketAddr]) -> Value {
    addresses.iter().map(|address| (address.to_string(), 1)).collect()
}

/// Reports a neglected duty under MGP1-ERR-004, unless the node neglects it without any error too.
fn blame_send_errors(
    harness: &UdpHarness<'_>,
    result: Result<(), CaseError>,
    without_errors: impl FnOnce(&UdpHarness<'_>) -> Result<(), CaseError>,
) -> Result<(), CaseError> {
    let keeps_working = expect("MGP1-ERR-004", "a node that keeps working after a failed send");
    let mut duty = match result {
        Ok(()) => return keeps_working.that(true, ""),
        Err(CaseError::Violated(duty)) => duty,
        Err(error) => return Err(error),
    };

    let [one, other] = UNREACHABLE;
    // The steps must end at the neglected duty, and not after the control run.
    harness.journal().explain(&mut duty);
    match harness.control_run(without_errors) {
        Ok(()) => {}
        // The duty applies with or without errors, so its own requirement is still violated.
        Err(CaseError::Violated(in_control)) => {
            duty.trace.notes.push(format!(
                "a send to {one} or {other} can fail; in a control run without these addresses, \
                 the node violated {}",
                in_control.requirement
            ));
            return Err(CaseError::Violated(duty));
        }
        Err(error) => return Err(error),
    }

    keeps_working.that_or(false, |violation| {
        let why = format!(
            "a send to {one} or {other} can fail, which must not affect other datagrams; the node \
             passed this check in a control run without these addresses"
        );
        *violation = Violation {
            requirement: violation.requirement,
            basis: violation.basis,
            origin: violation.origin,
            why: Some(why),
            ..*duty
        };
    })
}

/// Returns the parts of [`send_errors`] that `deployments` repeats. They are not cases of a run.
pub(crate) fn parts() -> Vec<Case> {
    let batches = |harness: &UdpHarness<'_>| {
        let node = harness.shared_node()?;
        let result = check_other_datagrams_arrive(harness, &node, &UNREACHABLE);
        blame_send_errors(harness, result, |control| {
            control.with_node(&node, || {
                check_other_datagrams_arrive(control, &*control.shared_node()?, &[])
            })
        })
    };

    let [unreachable, other_version] = UNREACHABLE;
    vec![
        declare(DUTIES, "")
            .describe(
                "The peers \"reader\" and \"writer\" join, and the node must probe \"reader\" \
                 within twice `suspectTimeout`. Then \"writer\" sends a new entry, which the node \
                 must broadcast to \"reader\". Finally \"writer\" stops answering, and its \
                 heartbeat must disappear from the node's answers to \"reader\".",
            )
            .over_udp(|harness| check_keeps_working(harness, &*harness.shared_node()?)),
        declare(BATCHES, "")
            .describe(format!(
                "A member sends PINGs whose `address` is {unreachable} and {other_version}, to \
                 which the system may refuse to send, and the node must answer both PINGs. Two \
                 members then name these addresses and {} silent peers in the heartbeats of their \
                 answers. The node must send each of those peers at least {MIN_PROBES} probes.",
                2 * CANDIDATE_PAIRS
            ))
            .over_udp(batches),
    ]
}

pub(crate) fn closed_ports() -> Case {
    let case = declare("MGP1-ERR-004/closed-ports", "stops when it sends to a port that is closed")
        .describe(
            "Four peers join, and three of them close their sockets, so that the node's probes to \
             them can cause ICMP errors. For the next `failureTimeout`, the fourth member probes \
             the node with a GOSSIP every half `gossipInterval`. The node must keep answering that \
             member with `heartbeats`.",
        );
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
            let expected = "a node that still answers a member while other ports are closed";
            expect("MGP1-ERR-004", expected).that(is_member, "an answer without heartbeats")?;
            std::thread::sleep(Duration::from_millis(node.timing.gossip_interval / 2));
        }
        Ok(())
    })
}
