//! Finds the UDP datagram in a packet, even if a tunnel carries it.

use std::net::{IpAddr, SocketAddr};

use etherparse::{EtherType, IpNumber, LaxNetSlice, LaxSlicedPacket, UdpSlice};
use pcap_file::DataLink;

// The EtherTypes of encapsulations that `etherparse` does not open.
const PPPOE: u16 = 0x8864;
const MPLS_UNICAST: u16 = 0x8847;
const MPLS_MULTICAST: u16 = 0x8848;
/// The size of a PPPoE header, in bytes.
const PPPOE_HEADER: usize = 6;

/// The UDP datagram inside all encapsulations.
pub(super) struct Packet<'a> {
    pub(super) from: SocketAddr,
    pub(super) to: SocketAddr,
    /// The IPv4 identification, which all copies of a packet share, or 0 if the packet has none.
    pub(super) id: u16,
    pub(super) payload: &'a [u8],
    /// Whether the capture has truncated the datagram.
    pub(super) is_cut: bool,
}

/// Why a packet shows no datagram.
pub(super) enum Unread {
    /// The packet has this link type, which the reader does not know.
    Link(DataLink),
    Fragment,
    /// Not even the ports were captured.
    Cut,
    /// The innermost protocol, which is not UDP.
    Protocol(String),
}

/// Decapsulates a packet down to its UDP datagram.
pub(super) fn read(link: DataLink, data: &[u8]) -> Result<Packet<'_>, Unread> {
    let mut next = link_layer(link, data)?;
    let mut is_cut = false;
    // The loop ends, because each encapsulated payload is shorter than the payload around it.
    while let Some(packet) = next {
        let (source, destination, id) = match &packet.net {
            Some(LaxNetSlice::Ipv4(ip)) => {
                let header = ip.header();
                let id = header.identification();
                (IpAddr::from(header.source_addr()), IpAddr::from(header.destination_addr()), id)
            }
            Some(LaxNetSlice::Ipv6(ip)) => {
                (ip.header().source_addr().into(), ip.header().destination_addr().into(), 0)
            }
            Some(LaxNetSlice::Arp(_)) => return Err(Unread::Protocol("ARP".to_owned())),
            None => {
                let Some(inner) = packet.ether_payload() else { break };
                next = match inner.ether_type.0 {
                    PPPOE => inner.payload.get(PPPOE_HEADER..).and_then(ppp),
                    MPLS_UNICAST | MPLS_MULTICAST => mpls(inner.payload),
                    other => return Err(Unread::Protocol(format!("EtherType 0x{other:04X}"))),
                };
                continue;
            }
        };

        let Some(content) = packet.ip_payload() else { break };
        let has_no_datagram = [IpNumber::TCP, IpNumber::ICMP, IpNumber::IPV6_ICMP];
        if content.fragmented && !has_no_datagram.contains(&content.ip_number) {
            return Err(Unread::Fragment);
        }
        is_cut |= content.incomplete;

        next = match content.ip_number {
            IpNumber::UDP => {
                let udp = UdpSlice::from_slice_lax(content.payload).map_err(|_| Unread::Cut)?;
                let payload = udp.payload();
                match vxlan(payload).or_else(|| geneve(payload)) {
                    None => {
                        let from = SocketAddr::new(source, udp.source_port());
                        let to = SocketAddr::new(destination, udp.destination_port());
                        return Ok(Packet { from, to, id, payload, is_cut });
                    }
                    inner => inner,
                }
            }
            IpNumber::IPV4 | IpNumber::IPV6 => ip(content.payload),
            IpNumber::GRE => gre(content.payload),
            other => {
                let name = other.keyword_str().map(ToOwned::to_owned);
                let name = name.unwrap_or_else(|| format!("IP protocol {}", other.0));
                return Err(Unread::Protocol(name));
            }
        };
    }
    Err(Unread::Cut)
}

/// Parses a packet of the given link type. Returns `None` if its headers are incomplete or invalid.
fn link_layer(link: DataLink, data: &[u8]) -> Result<Option<LaxSlicedPacket<'_>>, Unread> {
    // The upper 16 bits only say whether a checksum follows each packet. The IP length excludes
    // that checksum, so the bits can be ignored.
    let link = DataLink::from(u32::from(link) & 0xFFFF);
    let packet = match link {
        DataLink::ETHERNET => ethernet(data),
        DataLink::LINUX_SLL => after_header(data, Header { length: 16, type_offset: 14 }),
        DataLink::LINUX_SLL2 => after_header(data, Header { length: 20, type_offset: 0 }),
        // Four bytes name the address family, differently on each system.
        DataLink::NULL | DataLink::LOOP => data.get(4..).and_then(ip),
        // Some systems write their own numbers for raw IP, 12 or 14.
        DataLink::RAW | DataLink::IPV4 | DataLink::IPV6 | DataLink::Unknown(12 | 14) => ip(data),
        DataLink::PPP | DataLink::PPP_HDLC => ppp(data),
        DataLink::PPP_ETHER => data.get(PPPOE_HEADER..).and_then(ppp),
        _ => return Err(Unread::Link(link)),
    };
    Ok(packet)
}

fn ethernet(data: &[u8]) -> Option<LaxSlicedPacket<'_>> {
    LaxSlicedPacket::from_ethernet(data).ok()
}

fn ip(data: &[u8]) -> Option<LaxSlicedPacket<'_>> {
    LaxSlicedPacket::from_ip(data).ok()
}

/// The layout of a header that names the type of its payload, in bytes.
struct Header {
    length: usize,
    /// Where the header has the EtherType.
    type_offset: usize,
}

/// Parses the payload that follows a header.
fn after_header(data: &[u8], header: Header) -> Option<LaxSlicedPacket<'_>> {
    /// An Ethernet frame in GRE or Geneve.
    const BRIDGED: u16 = 0x6558;

    let Header { length, type_offset } = header;
    let content = data.get(length..)?;
    match u16::from_be_bytes([*data.get(type_offset)?, *data.get(type_offset + 1)?]) {
        BRIDGED => ethernet(content),
        kind => Some(LaxSlicedPacket::from_ether_type(EtherType(kind), content)),
    }
}

fn ppp(data: &[u8]) -> Option<LaxSlicedPacket<'_>> {
    // The address and control bytes are optional, and the protocol number can be one byte long.
    // 0x21 stands for IPv4, and 0x57 for IPv6.
    match data.trim_prefix(&[0xFF, 0x03]) {
        [0x00, 0x21 | 0x57, content @ ..] | [0x21 | 0x57, content @ ..] => ip(content),
        control => after_header(control, Header { length: 2, type_offset: 0 }),
    }
}

/// Skips the MPLS labels. The last label has the lowest bit of its third byte set.
fn mpls(data: &[u8]) -> Option<LaxSlicedPacket<'_>> {
    let (labels, _) = data.as_chunks::<4>();
    let last = labels.iter().position(|label| label[2] & 1 == 1)?;
    let content = &data[4 * (last + 1)..];
    let ip_version = content.first()? >> 4;
    match ip_version {
        4 | 6 => ip(content),
        // An Ethernet frame after a control word.
        _ => ethernet(content.get(4..)?),
    }
}

fn gre(data: &[u8]) -> Option<LaxSlicedPacket<'_>> {
    // Three flags say whether the header has a checksum, a key and a sequence number, each of which
    // takes four bytes.
    let options = (data.first()? & 0b1011_0000).count_ones() as usize;
    after_header(data, Header { length: 4 + 4 * options, type_offset: 2 })
}

/// Recognizes VXLAN and Geneve on any port, because no datagram of a node begins like their
/// headers.
fn vxlan(payload: &[u8]) -> Option<LaxSlicedPacket<'_>> {
    match payload {
        [0x08, 0, 0, 0, _, _, _, 0, content @ ..] => ethernet(content),
        _ => None,
    }
}

fn geneve(payload: &[u8]) -> Option<LaxSlicedPacket<'_>> {
    // The third and fourth bytes are the EtherType of the content: Ethernet, IPv4 or IPv6.
    match payload {
        [options @ 0..0x40, flags, 0x65, 0x58, _, _, _, 0, ..]
        | [options @ 0..0x40, flags, 0x08, 0x00, _, _, _, 0, ..]
        | [options @ 0..0x40, flags, 0x86, 0xDD, _, _, _, 0, ..]
            if flags & 0x3F == 0 =>
        {
            after_header(payload, Header { length: 8 + 4 * usize::from(*options), type_offset: 2 })
        }
        _ => None,
    }
}
