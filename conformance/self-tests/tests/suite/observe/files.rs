//! Builds the bytes of packets and of capture files.

use std::net::SocketAddr;
use std::time::Duration;

use etherparse::PacketBuilder;
use pcap_file::DataLink;
use pcap_file::pcap::{PcapHeader, PcapPacket, PcapWriter};

/// When the captures begin, in milliseconds of Unix time.
pub const START: u64 = 1_760_000_000_000;

const HOP_LIMIT: u8 = 64;

/// An IP packet with a datagram. IPv4 packets with the same `id` are copies of each other.
pub fn packet(id: u16, from: SocketAddr, to: SocketAddr, payload: &[u8]) -> Vec<u8> {
    let builder = match (from, to) {
        (SocketAddr::V4(from), SocketAddr::V4(to)) => {
            PacketBuilder::ipv4(from.ip().octets(), to.ip().octets(), HOP_LIMIT)
        }
        (SocketAddr::V6(from), SocketAddr::V6(to)) => {
            PacketBuilder::ipv6(from.ip().octets(), to.ip().octets(), HOP_LIMIT)
        }
        _ => panic!("{from} and {to} have different IP versions"),
    };

    let mut packet = Vec::new();
    builder.udp(from.port(), to.port()).write(&mut packet, payload).unwrap();
    if from.is_ipv4() {
        packet[4..6].copy_from_slice(&id.to_be_bytes());
    }
    packet
}

/// What a capture file holds of one packet.
#[derive(Clone)]
pub struct Record {
    /// The milliseconds after [`START`].
    at: u64,
    bytes: Vec<u8>,
    real_length: usize,
}

/// A packet that was captured completely.
pub fn whole(at: u64, packet: Vec<u8>) -> Record {
    Record { at, real_length: packet.len(), bytes: packet }
}

/// A packet of which only the first `length` bytes were captured.
pub fn truncated(at: u64, packet: &[u8], length: usize) -> Record {
    Record { at, bytes: packet[..length].to_vec(), real_length: packet.len() }
}

pub fn pcap(link: DataLink, records: &[Record]) -> Vec<u8> {
    let header = PcapHeader { datalink: link, ..PcapHeader::default() };
    let mut writer = PcapWriter::with_header(Vec::new(), header).unwrap();
    for Record { at, bytes, real_length } in records {
        let at = Duration::from_millis(START + at);
        let packet = PcapPacket::new(at, u32::try_from(*real_length).unwrap(), bytes.as_slice());
        writer.write_packet(&packet.unwrap()).unwrap();
    }
    writer.into_inner()
}

/// A little-endian pcapng block with fixed fields and options.
pub fn block(kind: u32, fields: &[u8], options: &[(u16, &[u8])]) -> Vec<u8> {
    let padded = |bytes: &[u8]| [bytes, &[0; 3][..bytes.len().wrapping_neg() % 4]].concat();
    let mut body = padded(fields);
    for (code, value) in options {
        let length = u16::try_from(value.len()).unwrap();
        body.extend([&code.to_le_bytes()[..], &length.to_le_bytes(), &padded(value)].concat());
    }

    // The length includes the block's type, and both copies of the length itself.
    let length = u32::try_from(body.len() + 12).unwrap().to_le_bytes();
    [&kind.to_le_bytes()[..], &length, &body, &length].concat()
}
