//! Chapter 2: zlib headers.

use crate::cases::adapter::shared::codec::{check_decoding, ping_text};
use crate::cases::{Case, Needs, declare};
use crate::oracle::frame;

/// The bits of a zlib header that make it a multiple of 31 (FCHECK in RFC 1950).
const CHECKSUM_BITS: u16 = 0x1f;

pub(crate) fn each_bit() -> Case {
    let case = declare("MGP1-FRM-007/each-bit", "does not check some bit of a zlib header")
        .describe(
            "The decoder gets a PING as a zlib stream, with each of the 16 bits of its header \
             flipped in turn. Each changed header is tried as it is, and with its five check bits \
             recomputed so that it is a multiple of 31. The decoder must accept the PING if the \
             header satisfies MGP1-FRM-007, and otherwise reject it with `frame.unknown`.",
        );
    case.through_adapter(Needs::Codec, |adapter| {
        let stream = frame::deflate(&ping_text(), 6);
        let valid_header = u16::from_be_bytes([stream[0], stream[1]]);

        for bit in 0..u16::BITS {
            let flipped = valid_header ^ (1 << bit);
            // A flip alone spoils the checksum, so it is also tried with a new checksum.
            let with_new_checksum = (flipped & !CHECKSUM_BITS).next_multiple_of(31);
            for header in [flipped, with_new_checksum] {
                let datagram = [&header.to_be_bytes(), &stream[2..]].concat();
                let what = format!("the header {header:04x}");
                check_decoding(adapter, "MGP1-FRM-007", &datagram, &what)?;
            }
        }
        Ok(())
    })
}
