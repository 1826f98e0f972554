//! The transcript of a test case as a packet capture.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

pub use crate::observe::writer::pcap_of_packets;
use crate::oracle::{self, sealed};
use crate::verdict::{Direction, LoggedDatagram};

/// The address of the suite if the datagrams have none.
const SUITE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9001);
/// The port of the implementation if no datagram names it.
const IUT_PORT: u16 = 9000;

/// The capture. `began_ms` is the Unix time of the start in milliseconds. The address of the
/// implementation is the one in its messages. Datagrams that are too large for UDP are omitted.
pub fn pcap(datagrams: &[LoggedDatagram], began_ms: u64) -> Vec<u8> {
    let iut = address_of_iut(datagrams);
    pcap_of_packets(datagrams.iter().map(|logged| {
        let peer = logged.peer.unwrap_or(SUITE);
        let iut = same_family(iut, peer);
        let (from, to) = match logged.direction {
            Direction::Sent => (iut, peer),
            Direction::Received => (peer, iut),
        };
        (Duration::from_millis(began_ms.saturating_add(logged.at_ms)), from, to, &*logged.bytes)
    }))
}

/// The address in the first message of the implementation.
fn address_of_iut(datagrams: &[LoggedDatagram]) -> SocketAddr {
    let own = |logged: &LoggedDatagram| {
        oracle::decode(&sealed::readable(&logged.bytes)).message()?["address"]
            .as_str()?
            .parse()
            .ok()
    };
    let mut sent = datagrams.iter().filter(|logged| logged.direction == Direction::Sent);
    sent.find_map(own).unwrap_or(SocketAddr::new(Ipv4Addr::LOCALHOST.into(), IUT_PORT))
}

/// Converts the address of the implementation to the IP version of the peer.
fn same_family(iut: SocketAddr, peer: SocketAddr) -> SocketAddr {
    if iut.is_ipv4() == peer.is_ipv4() {
        return iut;
    }
    let host: IpAddr = match peer {
        SocketAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
        SocketAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
    };
    SocketAddr::new(host, iut.port())
}
