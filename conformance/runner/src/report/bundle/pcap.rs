//! The transcript of a test case as a packet capture.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

pub use crate::observe::writer::pcap_of_packets;
use crate::oracle::{self, sealed};
use crate::verdict::{Direction, LoggedDatagram};

/// The address of the suite if the datagrams have none.
const SUITE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9001);
/// The port of the node if no datagram names it.
const NODE_PORT: u16 = 9000;

/// Returns the capture. `began_ms` is the Unix time of the start in milliseconds. The node's
/// address is the one in its messages. Datagrams that are too large for UDP are omitted.
pub fn pcap(datagrams: &[LoggedDatagram], began_ms: u64) -> Vec<u8> {
    let node = address_of_node(datagrams);
    pcap_of_packets(datagrams.iter().map(|logged| {
        let peer = logged.peer.unwrap_or(SUITE);
        let node = same_family(node, peer);
        let (from, to) = match logged.direction {
            Direction::Sent => (node, peer),
            Direction::Received => (peer, node),
        };
        (Duration::from_millis(began_ms.saturating_add(logged.at_ms)), from, to, &*logged.bytes)
    }))
}

/// Returns the address in the node's first message.
fn address_of_node(datagrams: &[LoggedDatagram]) -> SocketAddr {
    let own = |logged: &LoggedDatagram| {
        let decoded = oracle::decode(&sealed::readable(&logged.bytes));
        decoded.message()?["address"].as_str()?.parse().ok()
    };
    let mut sent = datagrams.iter().filter(|logged| logged.direction == Direction::Sent);
    sent.find_map(own).unwrap_or(SocketAddr::new(Ipv4Addr::LOCALHOST.into(), NODE_PORT))
}

/// Converts the node's address to the IP version of the peer.
fn same_family(node: SocketAddr, peer: SocketAddr) -> SocketAddr {
    if node.is_ipv4() == peer.is_ipv4() {
        return node;
    }
    let host: IpAddr = match peer {
        SocketAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
        SocketAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
    };
    SocketAddr::new(host, node.port())
}
