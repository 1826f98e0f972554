//! Chapter 4: a node whose address is an IPv6 address.
//!
//! No requirement says that a node can listen on IPv6, so the case is skipped for a node that does
//! not. A node that does listen there must work as it does on IPv4.

use std::io::ErrorKind;
use std::net::{Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use super::sync::hold;
use super::{Case, declare};
use crate::checks::expect;
use crate::implementation::node::process::free_port;
use crate::implementation::{NodeSettings, NotLaunched};
use crate::spec::message::{entry, wall_ms};
use crate::udp::{Node, ReceivedDatagram, UdpHarness};
use crate::verdict::CaseError;

pub(super) fn cases() -> Vec<Case> {
    let case = declare(
        "MGP1-LIV-001/ipv6",
        "listens on an IPv6 address, but cannot send to one or writes it in another form",
    )
    .also(&["MGP1-LIV-002", "MGP1-LIV-015", "MGP1-DIS-003"])
    .conditional();
    vec![case.over_udp(|harness| {
        let node = start(harness)?;
        let (member, other) = (harness.member("member", &node)?, harness.member("other", &node)?);
        let lists_other = |answer: &ReceivedDatagram| answer.heartbeat(other.address()).is_some();
        let answer = member.read_until(|| member.heartbeats(), lists_other)?;
        expect("MGP1-LIV-002", format!("a heartbeat of the member {}", other.address()))
            .showing(&answer)
            .some(answer.heartbeat(other.address()), answer.get("data/heartbeats").to_string())?;

        let entries = json!({"key": entry(json!(1), wall_ms(), "member")});
        hold(&member, "key", || member.send_entries(entries.clone()))?;
        let broadcast = other.wait_since(0, |it| it.is_broadcast() && it.entry("key").is_some());
        expect("MGP1-DIS-003", "a broadcast to a member with an IPv6 address")
            .some(broadcast, "none")?;

        let candidate = harness.peer("candidate", node.address)?;
        for peer in [&member, &other] {
            peer.change(|it| it.heartbeats = json!({candidate.address().to_string(): 1}));
        }
        expect("MGP1-LIV-015", "a probe to an IPv6 address in the heartbeats of an answer")
            .that(candidate.wait_since(0, ReceivedDatagram::is_probe).is_some(), "none")
    })]
}

/// Starts a node on the IPv6 loopback address.
fn start(harness: &UdpHarness<'_>) -> Result<Arc<Node>, CaseError> {
    let skipped = |reason: &str| CaseError::Skipped(reason.to_owned());
    let mut listen = SocketAddr::from((Ipv6Addr::LOCALHOST, 0));
    let port = UdpSocket::bind(listen).ok().and_then(|_| free_port(listen).ok());
    listen.set_port(port.ok_or_else(|| skipped("this system has no IPv6 loopback address"))?);
    // An exit says something about IPv6 only if the node starts on IPv4.
    harness.shared_node()?;
    let (started, has_listened) = std::thread::scope(|scope| {
        let settings = NodeSettings { listen, ..NodeSettings::patient() };
        let starting = scope.spawn(|| harness.try_to_start(settings));
        let mut has_listened = false;
        while !starting.is_finished() {
            has_listened = has_listened || is_open(listen);
            std::thread::sleep(Duration::from_millis(50));
        }
        (starting.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)), has_listened)
    });
    match started {
        Ok(node) => Ok(node),
        Err(NotLaunched::Silent(why)) if has_listened => {
            let expected = format!("a valid PONG from a node that listens on {listen}");
            Err(CaseError::violated("MGP1-LIV-001", expected, why))
        }
        Err(NotLaunched::Ended(_) | NotLaunched::Crashed(_) | NotLaunched::Silent(_)) => {
            Err(skipped("the node does not listen on the IPv6 address in {host}"))
        }
        Err(NotLaunched::NotOffered(reason)) => Err(CaseError::Skipped(reason)),
        Err(NotLaunched::Failed(why)) => Err(CaseError::Suite(why)),
    }
}

/// Returns whether a socket is bound to this address. Otherwise the system reports an error for a
/// datagram that is sent there.
fn is_open(address: SocketAddr) -> bool {
    let reply = UdpSocket::bind((address.ip(), 0)).and_then(|socket| {
        socket.connect(address)?;
        socket.set_read_timeout(Some(Duration::from_millis(200)))?;
        socket.send(&[0])?;
        socket.recv(&mut [0])
    });
    reply.is_err_and(|error| matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut))
}
