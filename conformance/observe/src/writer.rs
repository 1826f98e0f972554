//! Writes packet captures in the classic pcap format, with bare IP packets (link type 101).

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use etherparse::PacketBuilder;
use pcap_file::pcap::{PcapHeader, PcapPacket, PcapWriter};
use pcap_file::{DataLink, Endianness};

const TIME_TO_LIVE: u8 = 64;

/// Returns a capture of datagrams that are given as Unix time, source, destination and payload.
/// Datagrams that are too large for UDP are omitted.
pub fn pcap_of_packets<'a>(
    datagrams: impl Iterator<Item = (Duration, SocketAddr, SocketAddr, &'a [u8])>,
) -> Vec<u8> {
    let header = PcapHeader {
        datalink: DataLink::RAW,
        endianness: Endianness::Little,
        ..PcapHeader::default()
    };
    let mut file = PcapWriter::with_header(Vec::new(), header).expect("writing into memory");

    for (at, from, to, payload) in datagrams {
        if let Some(packet) = packet(from, to, payload)
            && let Ok(packet) = PcapPacket::new(at, packet.len() as u32, &packet)
        {
            // The writer refuses only packets that are too long.
            let _ = file.write_packet(&packet);
        }
    }
    file.into_inner()
}

fn packet(from: SocketAddr, to: SocketAddr, payload: &[u8]) -> Option<Vec<u8>> {
    let builder = match (from.ip(), to.ip()) {
        (IpAddr::V4(from), IpAddr::V4(to)) => {
            PacketBuilder::ipv4(from.octets(), to.octets(), TIME_TO_LIVE)
        }
        (IpAddr::V6(from), IpAddr::V6(to)) => {
            PacketBuilder::ipv6(from.octets(), to.octets(), TIME_TO_LIVE)
        }
        _ => return None,
    }
    .udp(from.port(), to.port());

    let mut packet = Vec::with_capacity(builder.size(payload.len()));
    builder.write(&mut packet, payload).ok()?;
    Some(packet)
}
