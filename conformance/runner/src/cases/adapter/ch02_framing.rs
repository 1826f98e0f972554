//! Chapter 2: zlib headers.

use crate::cases::adapter::shared::codec::{check_decoding, ping_text};
use crate::cases::{Case, Needs, declare};
use crate::oracle::frame;

/// The bits of a zlib header that make it a multiple of 31 (FCHECK in RFC 1950).
const CHECKSUM_BITS: u16 = 0x1f;

/// The decoder gets a compressed PING with each bit of the zlib header flipped in turn. It must
/// accept only the valid headers.
pub(crate) fn each_bit() -> Case {
    let case = declare("MGP1-FRM-007/each-bit", "does not check some bit of a zlib header");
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
