//! Chapter 2: zlib headers.

use crate::cases::adapter::shared::codec::{compare, ping_text};
use crate::cases::{Case, Needs, declare};
use crate::implementation::Adapter;
use crate::oracle::frame;
use crate::verdict::CaseError;

pub(crate) fn each_bit() -> Case {
    let case = declare("MGP1-FRM-007/each-bit", "does not check some bit of a zlib header");
    case.through_adapter(Needs::Codec, check_zlib_headers)
}

/// Flips each bit of a header. A flip alone spoils the checksum, so it is also tried with a new one.
fn check_zlib_headers(adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    let stream = frame::deflate(&ping_text(), 6);
    let header = u16::from_be_bytes([stream[0], stream[1]]);
    let flipped = (0..u16::BITS).map(|bit| header ^ 1 << bit);
    flipped.flat_map(|it| [it, (it & !0x1f).next_multiple_of(31)]).try_for_each(|header| {
        let datagram = [&header.to_be_bytes(), &stream[2..]].concat();
        compare(adapter, "MGP1-FRM-007", &datagram, &format!("the header {header:04x}"))
    })
}
