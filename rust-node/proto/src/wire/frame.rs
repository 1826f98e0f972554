//! Converts between a datagram's bytes and its JSON text, which may be compressed (chapter 2).

extern crate std;

use core::cell::RefCell;

use flate2::{Compress, Compression, Decompress, FlushCompress, FlushDecompress, Status};

use super::constants::MAX_TEXT;
use super::reason::Reason;
use crate::prelude::*;

/// A zlib stream is at most this many bytes longer than a text of up to `MAX_TEXT` bytes.
const DEFLATE_OVERHEAD: usize = 64;
/// Selects the zlib format instead of raw DEFLATE.
const WITH_HEADER: bool = true;

/// A thread's zlib state and buffers. They are reused, because creating them costs more than
/// processing a datagram.
struct Zlib {
    decompress: Decompress,
    text: Vec<u8>,
    compress: Compress,
    stream: Vec<u8>,
}

std::thread_local! {
    static ZLIB: RefCell<Zlib> = RefCell::new(Zlib {
        decompress: Decompress::new(WITH_HEADER),
        // One byte more than the limit shows that a text is too long.
        text: vec![0; MAX_TEXT + 1],
        compress: Compress::new(Compression::default(), WITH_HEADER),
        stream: vec![0; MAX_TEXT + DEFLATE_OVERHEAD],
    });
}

/// Hands the text of a datagram to `read`.
///
/// # Errors
/// Returns the error of `read`, or `size.empty`, `frame.unknown`, `inflate.too-big` or
/// `inflate.invalid`.
pub(super) fn with_text<T>(
    datagram: &[u8],
    read: impl FnOnce(&[u8]) -> Result<T, Reason>,
) -> Result<T, Reason> {
    match *datagram {
        [] => Err(Reason::SizeEmpty),
        [b'{', ..] => read(datagram),
        [method, flags, ..] if is_zlib_header(method, flags) => {
            ZLIB.with_borrow_mut(|zlib| read(zlib.inflate(datagram)?))
        }
        _ => Err(Reason::FrameUnknown),
    }
}

/// Whether two bytes begin a zlib stream (RFC 1950) that a node accepts (MGP1-FRM-007).
fn is_zlib_header(method: u8, flags: u8) -> bool {
    let is_deflate = method & 0x0F == 8;
    let has_valid_window = method >> 4 <= 7;
    let has_valid_checksum = u16::from_be_bytes([method, flags]).is_multiple_of(31);
    let needs_dictionary = flags & 0x20 != 0;
    is_deflate && has_valid_window && has_valid_checksum && !needs_dictionary
}

/// Whether a frame may be a probe or an answer.
///
/// It looks for the name `pingId` without parsing, which an overloaded node has no time for. An entry
/// can contain that name too, so use the result only to choose the order of datagrams.
pub fn mentions_ping_id(frame: &[u8]) -> bool {
    mentions(frame, "\"pingId\"")
}

/// Like [`mentions_ping_id`], for a SYNC message.
pub fn mentions_sync(frame: &[u8]) -> bool {
    mentions(frame, "\"SYNC\"")
}

/// Like [`mentions_ping_id`], for a message with this `run`.
pub fn mentions_run(frame: &[u8], run: &str) -> bool {
    mentions(frame, run)
}

fn mentions(frame: &[u8], string: &str) -> bool {
    let has_string = |text: &str| text.contains(string);
    with_text(frame, |text| Ok(str::from_utf8(text).is_ok_and(has_string))).unwrap_or(false)
}

/// The zlib stream of a text of at most `MAX_TEXT` bytes.
pub(super) fn deflate(text: &[u8]) -> Vec<u8> {
    ZLIB.with_borrow_mut(|zlib| {
        zlib.compress.reset();
        // The buffer has room for any such text, so one call is enough.
        let _ = zlib.compress.compress(text, &mut zlib.stream, FlushCompress::Finish);
        let written = usize::try_from(zlib.compress.total_out()).unwrap_or(0);
        zlib.stream[..written].to_vec()
    })
}

impl Zlib {
    fn inflate(&mut self, datagram: &[u8]) -> Result<&[u8], Reason> {
        self.decompress.reset(WITH_HEADER);
        // Inflate in one call. With a growing buffer, the verdict would depend on the zlib backend.
        let status = self.decompress.decompress(datagram, &mut self.text, FlushDecompress::Finish);

        let written = usize::try_from(self.decompress.total_out()).unwrap_or(usize::MAX);
        let read = usize::try_from(self.decompress.total_in()).unwrap_or(usize::MAX);
        match status {
            _ if written > MAX_TEXT => Err(Reason::InflateTooBig),
            Ok(Status::StreamEnd) if read == datagram.len() => Ok(&self.text[..written]),
            _ => Err(Reason::InflateInvalid),
        }
    }
}
