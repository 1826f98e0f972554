//! Reads the packets of a pcapng file.
//!
//! The format forbids readers to assume that a string is valid UTF-8, but the library's reader stops
//! at such a string. This module therefore splits the file into blocks, and gives the library only
//! the parts that `observe` needs, none of which is a string.

use std::borrow::Cow;
use std::error::Error;
use std::io::{self, BufRead, BufReader, Read};
use std::time::Duration;

use pcap_file::pcapng::PcapNgState;
use pcap_file::pcapng::blocks::block_common::{Block, RawBlock};
use pcap_file::pcapng::blocks::{
    ENHANCED_PACKET_BLOCK, INTERFACE_DESCRIPTION_BLOCK, PACKET_BLOCK, SECTION_HEADER_BLOCK,
};
use pcap_file::{DataLink, Endianness};

/// The first field of a section header, which shows the section's byte order.
const BYTE_ORDER_MAGIC: u32 = 0x1A2B_3C4D;
/// The bytes of a block around its body: the type, and the length before and after the body.
const FRAME_SIZE: u32 = 12;
/// A block with a greater length counts as damaged.
const MAX_BLOCK_SIZE: u32 = 16 << 20;
/// The codes of the interface options `if_tsresol` and `if_tsoffset`, which define timestamps.
const TIME_OPTIONS: [u16; 2] = [9, 14];
const END_OF_OPTIONS: u16 = 0;

// The sizes of the fixed fields at the start of a block's body, in bytes.
const SECTION_FIELDS: usize = 16;
const INTERFACE_FIELDS: usize = 8;
const PACKET_FIELDS: usize = 20;
/// Where the body of a packet block has the number of captured bytes.
const CAPTURED_LENGTH_OFFSET: usize = 12;

/// The other blocks that get a line and a number in Wireshark's list of packets: simple packets,
/// systemd journal entries, three kinds of Sysdig events, and two kinds of custom blocks.
const NUMBERED_BLOCKS: [u32; 7] = [3, 9, 0x204, 0x216, 0x221, 0xBAD, 0x4000_0BAD];

/// A block that has a packet number.
pub(super) enum Record<'a> {
    /// A packet, with its Unix time and its length before the capture truncated it.
    Packet {
        link: DataLink,
        at: Duration,
        length: u32,
        data: &'a [u8],
    },
    Other,
}

/// Calls `add` with each record.
pub(super) fn read(
    source: impl Read,
    mut add: impl FnMut(Record<'_>),
) -> Result<(), Box<dyn Error>> {
    let mut source = BufReader::new(source);
    let mut state = PcapNgState::default();
    while !source.fill_buf()?.is_empty() {
        let mut raw = read_block(&mut source, state.endianness())?;
        if NUMBERED_BLOCKS.contains(&raw.type_) {
            add(Record::Other);
        }
        let Some(body) = needed_parts(&raw, state.endianness()) else { continue };
        raw.body = Cow::Owned(body);
        let block = raw.try_into_block(&state)?;
        state.update_from_block(&block);

        let (interface, at, length, data) = match &block {
            Block::EnhancedPacket(packet) => {
                (packet.interface_id as usize, packet.timestamp, packet.original_len, &packet.data)
            }
            Block::Packet(packet) => {
                let interface = usize::from(packet.interface_id);
                (interface, packet.timestamp, packet.original_len, &packet.data)
            }
            _ => continue,
        };
        add(match state.interfaces().get(interface) {
            Some(interface) => Record::Packet { link: interface.linktype, at, length, data },
            None => Record::Other,
        });
    }
    Ok(())
}

fn read_block(source: &mut impl Read, mut order: Endianness) -> io::Result<RawBlock<'static>> {
    let invalid = |why: &str| io::Error::new(io::ErrorKind::InvalidData, why);
    let mut head = [[0; 4]; 3];
    source.read_exact(head.as_flattened_mut())?;
    let [kind, length, first_word] = head;

    // The type of a section header reads the same in both byte orders.
    let type_ = word(kind, order);
    if type_ == SECTION_HEADER_BLOCK {
        let is_big_endian = first_word == BYTE_ORDER_MAGIC.to_be_bytes();
        order = if is_big_endian { Endianness::Big } else { Endianness::Little };
    }

    let initial_len = word(length, order);
    if !(FRAME_SIZE..=MAX_BLOCK_SIZE).contains(&initial_len) || !initial_len.is_multiple_of(4) {
        return Err(invalid("a block has an invalid length"));
    }

    let mut body = first_word.to_vec();
    let rest = u64::from(initial_len - FRAME_SIZE);
    let read = source.take(rest).read_to_end(&mut body)?;
    if (read as u64) < rest {
        return Err(if has_trailer(&body, order) {
            invalid("a block is shorter than its length says")
        } else {
            io::ErrorKind::UnexpectedEof.into()
        });
    }

    let trailer = body.split_off(body.len() - length.len());
    if trailer != length {
        return Err(invalid("the two lengths of a block differ"));
    }
    Ok(RawBlock { type_, initial_len, body: Cow::Owned(body), trailer_len: initial_len })
}

/// Returns whether these bytes after a block's first length contain the end of that block. If so,
/// the length is damaged. Otherwise the file was cut off.
fn has_trailer(bytes: &[u8], order: Endianness) -> bool {
    // The fixed fields of a packet block include two lengths, which could pass for a trailer.
    const FIXED_WORDS: usize = 5;
    let lengths = (FRAME_SIZE..).step_by(4);
    let mut words = bytes.as_chunks().0.iter().zip(lengths).skip(FIXED_WORDS);
    words.any(|(bytes, length)| word(*bytes, order) == length)
}

/// Returns a block's body without the options that `observe` has no use for, or `None` if it has no
/// use for the block. The library reports a body that is too short.
fn needed_parts(block: &RawBlock<'_>, order: Endianness) -> Option<Vec<u8>> {
    let body = &*block.body;
    let first = |size: usize| body[..size.min(body.len())].to_vec();
    match block.type_ {
        SECTION_HEADER_BLOCK => Some(first(SECTION_FIELDS)),
        INTERFACE_DESCRIPTION_BLOCK => {
            let options = body.get(INTERFACE_FIELDS..).unwrap_or_default();
            Some([first(INTERFACE_FIELDS), time_options(options, order)].concat())
        }
        ENHANCED_PACKET_BLOCK | PACKET_BLOCK => {
            let field = body.get(CAPTURED_LENGTH_OFFSET..).and_then(<[u8]>::first_chunk);
            let captured = field.map_or(0, |bytes| word(*bytes, order).min(MAX_BLOCK_SIZE));
            Some(first(PACKET_FIELDS + captured.next_multiple_of(4) as usize))
        }
        // Simple packet blocks have no time, and neither tcpdump nor Wireshark writes them.
        _ => None,
    }
}

/// Keeps only the interface options that define timestamps. Each option has a code, a length, and a
/// value that is padded to four bytes.
fn time_options(mut options: &[u8], order: Endianness) -> Vec<u8> {
    let mut kept = Vec::new();
    while let Some(&[a, b, c, d]) = options.first_chunk() {
        let code = half_word([a, b], order);
        let length = half_word([c, d], order);
        let size = 4 + usize::from(length).next_multiple_of(4);
        let (option, rest) = options.split_at(size.min(options.len()));
        if code == END_OF_OPTIONS {
            break;
        }
        if TIME_OPTIONS.contains(&code) {
            kept.extend(option);
        }
        options = rest;
    }
    kept
}

fn word(bytes: [u8; 4], order: Endianness) -> u32 {
    match order {
        Endianness::Big => u32::from_be_bytes(bytes),
        Endianness::Little => u32::from_le_bytes(bytes),
    }
}

fn half_word(bytes: [u8; 2], order: Endianness) -> u16 {
    match order {
        Endianness::Big => u16::from_be_bytes(bytes),
        Endianness::Little => u16::from_le_bytes(bytes),
    }
}
