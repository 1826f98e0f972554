//! Reads the UDP datagrams in a packet capture: pcap or pcapng, as tcpdump and Wireshark write it.

use std::collections::{BTreeMap, HashMap};
use std::error::Error;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Chain, Cursor, Read};
use std::net::SocketAddr;
use std::time::Duration;

use flate2::read::MultiGzDecoder;
use pcap_file::DataLink;
use pcap_file::pcap::{PcapHeader, PcapReader};

use super::content::{is_dated, node_addresses};
pub use super::datagram::CapturedDatagram;
use super::packet::{self, Packet, Unread};
use super::pcapng::{self, Record};
use crate::oracle::sealed::{self, Keyring};

/// The magic number of gzip.
const GZIP: &[u8] = &[0x1F, 0x8B];
/// The magic number of pcapng.
const PCAPNG: &[u8] = &[0x0A, 0x0D, 0x0D, 0x0A];
/// The magic number of pcap.
const PCAP: u64 = 0xA1B2_C3D4;
/// Other compressed formats: the magic number, the name, and the command that unpacks the format.
const PACKED: [(&[u8], &str, &str); 5] = [
    (&[0x28, 0xB5, 0x2F, 0xFD], "zstd", "zstd -d"),
    (&[0xFD, b'7', b'z', b'X'], "xz", "xz -d"),
    (&[0x04, 0x22, 0x4D, 0x18], "lz4", "lz4 -d"),
    (b"BZh", "bzip2", "bzip2 -d"),
    (b"PK\x03\x04", "zip", "unzip"),
];
/// When the datagrams take this many bytes, the reader first drops those of other protocols.
const MAX_BYTES: usize = 32 << 20;
/// A capture on several interfaces records all copies of a datagram within this time.
const COPY_WINDOW: Duration = Duration::from_secs(1);

/// Packets of one kind that could not be used.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Omitted {
    /// The number of packets.
    pub count: u64,
    /// The packet number of the first of these packets.
    pub first: u64,
}

impl Omitted {
    pub(super) fn add(&mut self, number: u64) {
        self.count += 1;
        if self.count == 1 {
            self.first = number;
        }
    }
}

/// The contents of a capture.
#[derive(Debug, Default)]
pub struct Capture {
    /// The datagrams in time order, without duplicates.
    pub datagrams: Vec<CapturedDatagram>,
    /// All packets, of any protocol, and the other records that Wireshark numbers.
    pub packets: u64,
    /// Unix time of the earliest packet, which need not be the first in the file.
    pub start: Duration,
    /// Unix time of the latest packet.
    pub end: Duration,
    /// IP fragments.
    pub fragments: Omitted,
    /// UDP datagrams that the capture has truncated.
    pub truncated: Omitted,
    /// Packets of a link type that this reader does not know.
    pub unknown_links: Omitted,
    /// The name of that link type.
    pub unknown_link: String,
    /// Packets without a UDP datagram, by the name of their protocol.
    pub other_packets: BTreeMap<String, u64>,
    /// Datagrams of other protocols that were dropped to save memory.
    pub dropped: Omitted,
    /// Sealed datagrams for which no key was given.
    pub sealed: Omitted,
    /// Whether keys were given.
    pub has_keys: bool,
    /// Destination ports that were not selected, and their datagrams.
    pub other_ports: BTreeMap<u16, u64>,
    /// Why the rest of the file could not be read.
    pub broken_end: Option<String>,
    /// Whether the file goes on after that place. Otherwise it only stops in the middle of a packet,
    /// as it does while tcpdump is still writing.
    pub has_unread_rest: bool,
}

type CaptureStream<R> = Chain<Cursor<Vec<u8>>, R>;

impl Capture {
    /// Reads a capture, which may be compressed with gzip. Unless `ports` is empty, only datagrams
    /// from or to those ports are kept.
    ///
    /// # Errors
    /// Why this is not a capture, in one line.
    pub fn read(source: impl Read, ports: &[u16]) -> Result<Self, String> {
        let (magic, source) = peek(source)?;
        if magic.starts_with(GZIP) {
            Self::read_plain(MultiGzDecoder::new(source), ports)
        } else {
            Self::read_plain(source, ports)
        }
    }

    fn read_plain(source: impl Read, ports: &[u16]) -> Result<Self, String> {
        let (magic, source) = peek(source)?;
        let packed = PACKED.iter().find(|(known, ..)| magic.starts_with(known));
        if let Some((_, name, command)) = packed {
            return Err(format!("compressed by {name}: unpack it with `{command}`"));
        }

        let mut reader = CaptureReader {
            capture: Self::default(),
            ports,
            earliest: None,
            seen: HashMap::new(),
            bytes: 0,
            max_bytes: MAX_BYTES,
        };
        let end = if magic == PCAPNG {
            pcapng::read(source, |record| match record {
                Record::Packet { link, at, length, data } => reader.add(link, at, length, data),
                Record::Other => reader.capture.packets += 1,
            })
        } else {
            reader.read_pcap(source)
        };

        let mut capture = reader.capture;
        capture.start = reader.earliest.unwrap_or_default();
        if let Err(error) = end {
            let why = text_of(&*error);
            let last = capture.packets;
            if last == 0 {
                return Err(format!("not a pcap or pcapng file: {why}; `tcpdump -w` writes one"));
            }
            capture.broken_end = Some(why);
            capture.has_unread_rest = !is_end_of_file(&*error);
            // The damage may have begun in the previous packet.
            capture.datagrams.pop_if(|datagram| datagram.number == last);
        }

        // Captures on several interfaces are not always in order.
        capture.datagrams.sort_by_key(|datagram| datagram.at);
        Ok(capture)
    }

    /// Returns whether the file may have datagrams of nodes that could not be read.
    pub fn has_unread_datagrams(&self) -> bool {
        let unread = [self.fragments, self.truncated, self.unknown_links, self.sealed];
        self.has_unread_rest || unread.iter().any(|packets| packets.count > 0)
    }

    /// Decrypts the sealed datagrams, and removes and counts those for which there is no key.
    /// Datagrams of other protocols stay, even if they begin like a sealed datagram.
    pub fn unseal(&mut self, keys: Option<&Keyring>) {
        self.has_keys = keys.is_some();
        for datagram in &mut self.datagrams {
            if !sealed::is_sealed(&datagram.payload) {
                continue;
            }
            // The time in the datagram says when it was sealed.
            let time = sealed::time(&datagram.payload);
            if let Some(frame) = keys.and_then(|keys| keys.open(&datagram.payload, time).ok()) {
                datagram.payload = frame.into_owned();
                datagram.is_sealed = true;
            }
        }

        let nodes = node_addresses(&self.datagrams);
        let lacks_key = |datagram: &mut CapturedDatagram| {
            !datagram.is_sealed
                && sealed::is_sealed(&datagram.payload)
                && (nodes.contains(&datagram.from) || nodes.contains(&datagram.to))
        };
        for datagram in self.datagrams.extract_if(.., lacks_key) {
            self.sealed.add(datagram.number);
        }
    }
}

/// Returns the first four bytes of a stream, and a reader that still begins with them.
fn peek<R: Read>(mut source: R) -> Result<(Vec<u8>, CaptureStream<R>), String> {
    let mut magic = Vec::new();
    source.by_ref().take(4).read_to_end(&mut magic).map_err(|error| error.to_string())?;
    Ok((magic.clone(), Cursor::new(magic).chain(source)))
}

struct CaptureReader<'a> {
    capture: Capture,
    ports: &'a [u16],
    /// The time of the earliest packet so far.
    earliest: Option<Duration>,
    /// For each fingerprint, the index of the last datagram that had it.
    seen: HashMap<u64, usize>,
    /// The memory that the datagrams need.
    bytes: usize,
    /// The memory use at which the datagrams of other protocols are dropped next.
    max_bytes: usize,
}

impl CaptureReader<'_> {
    fn read_pcap<R: Read>(&mut self, source: CaptureStream<R>) -> Result<(), Box<dyn Error>> {
        let mut reader = PcapReader::new(source)?;
        let PcapHeader { datalink: link, ts_resolution, .. } = reader.header();
        while let Some(packet) = reader.next_raw_packet() {
            // Some programs write a snapshot length of 0, or one that is smaller than their
            // packets.
            let packet = packet?.try_into_pcap_packet(ts_resolution, u32::MAX)?;
            // The header of a second file looks like an empty packet, with the magic number as its
            // time.
            if packet.data().is_empty() && packet.timestamp().as_secs() == PCAP {
                return Err("another capture begins there; join captures with `mergecap`".into());
            }
            self.add(link, packet.timestamp(), packet.orig_len(), packet.data());
        }
        Ok(())
    }

    /// Counts a packet, and keeps its datagram if it has a whole one on a selected port. `length`
    /// is the packet's size before the capture truncated it.
    fn add(&mut self, link: DataLink, at: Duration, length: u32, data: &[u8]) {
        let capture = &mut self.capture;
        capture.packets += 1;
        let number = capture.packets;
        self.earliest = Some(self.earliest.map_or(at, |earliest| earliest.min(at)));
        capture.end = capture.end.max(at);

        let packet = match packet::read(link, data) {
            Ok(packet) => packet,
            Err(Unread::Link(link)) => {
                capture.unknown_link = format!("{link:?}");
                return capture.unknown_links.add(number);
            }
            Err(Unread::Fragment) => return capture.fragments.add(number),
            Err(Unread::Cut) => return capture.truncated.add(number),
            Err(Unread::Protocol(name)) => {
                *capture.other_packets.entry(name).or_default() += 1;
                return;
            }
        };

        let Packet { from, to, .. } = packet;
        let is_selected = self.ports.is_empty()
            || self.ports.contains(&from.port())
            || self.ports.contains(&to.port());
        if !is_selected {
            *capture.other_ports.entry(to.port()).or_default() += 1;
            return;
        }
        if packet.is_cut || length as usize > data.len() {
            return capture.truncated.add(number);
        }
        self.keep(number, at, &packet);
    }

    /// Stores a datagram, unless it is a copy of an earlier datagram.
    fn keep(&mut self, number: u64, at: Duration, packet: &Packet<'_>) {
        let capture = &mut self.capture;
        let Packet { from, to, id, payload, .. } = *packet;
        let identity = identity(id, from, to, payload);
        // Merged captures can have any clock skew. Equal bytes that include the time of sending are
        // a copy however late they come.
        let is_original =
            |earlier: &CapturedDatagram| at.abs_diff(earlier.at) < COPY_WINDOW || is_dated(earlier);
        if let Some(index) = self.seen.get(&identity)
            && is_original(&capture.datagrams[*index])
        {
            let original = &mut capture.datagrams[*index];
            original.copies += 1;
            original.at = original.at.min(at);
            original.last_copy = original.last_copy.max(at);
            return;
        }

        self.seen.insert(identity, capture.datagrams.len());
        capture.datagrams.push(CapturedDatagram {
            is_sealed: false,
            number,
            at,
            from,
            to,
            payload: payload.to_vec(),
            copies: 0,
            last_copy: at,
        });

        self.bytes += payload.len() + size_of::<CapturedDatagram>();
        if self.bytes > self.max_bytes {
            self.drop_others();
        }
    }

    /// Keeps only what a node sent or received, because a capture can have gigabytes of other
    /// protocols.
    fn drop_others(&mut self) {
        let capture = &mut self.capture;
        let nodes = node_addresses(&capture.datagrams);
        let mut new_indices = HashMap::new();
        let mut kept = Vec::new();
        for (index, datagram) in std::mem::take(&mut capture.datagrams).into_iter().enumerate() {
            if nodes.contains(&datagram.from) || nodes.contains(&datagram.to) {
                new_indices.insert(index, kept.len());
                kept.push(datagram);
            } else {
                capture.dropped.add(datagram.number);
            }
        }

        let seen = std::mem::take(&mut self.seen).into_iter();
        self.seen = seen.filter_map(|(id, index)| Some((id, *new_indices.get(&index)?))).collect();
        self.bytes = kept
            .iter()
            .map(|datagram| datagram.payload.len() + size_of::<CapturedDatagram>())
            .sum();
        self.max_bytes = MAX_BYTES.max(2 * self.bytes);
        capture.datagrams = kept;
    }
}

/// Returns a fingerprint that all copies of a datagram share. NAT can change the addresses, so they
/// count only if there is no IP identification to tell copies from equal datagrams.
fn identity(id: u16, from: SocketAddr, to: SocketAddr, payload: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    let addresses = (id == 0).then_some((from, to));
    (id, addresses, payload).hash(&mut hasher);
    hasher.finish()
}

/// Returns an error and its causes.
fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |error| (*error).source())
}

/// Describes an error with its causes, in one line.
fn text_of(error: &(dyn Error + 'static)) -> String {
    if is_end_of_file(error) {
        return "the file ends in the middle of a record".to_owned();
    }
    let mut texts = Vec::from_iter(causes(error).map(ToString::to_string));
    texts.dedup();
    texts.join(": ")
}

fn is_end_of_file(error: &(dyn Error + 'static)) -> bool {
    let mut io_errors = causes(error).filter_map(|cause| cause.downcast_ref::<io::Error>());
    io_errors.any(|error| error.kind() == io::ErrorKind::UnexpectedEof)
}
