//! Chapter 2: from the bytes of a datagram to the bytes of its text.

use std::io::Write;

use flate2::write::ZlibEncoder;
use flate2::{Compression, Decompress, FlushDecompress, Status};

/// The longest text, in bytes.
pub const MAX_TEXT_SIZE: usize = 16_384;

/// How a text was put into its datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Frame {
    /// The text itself.
    Raw,
    /// One zlib stream of it.
    Zlib,
}

impl Frame {
    /// The name that vectors use.
    pub fn name(self) -> &'static str {
        match self {
            Frame::Raw => "raw",
            Frame::Zlib => "zlib",
        }
    }
}

/// Finds the frame of a datagram and takes the text out of it.
///
/// # Errors
/// The reason of chapter 2.
pub fn text_of(datagram: &[u8]) -> Result<(Frame, Vec<u8>), &'static str> {
    // MGP1-FRM-005
    if datagram.is_empty() {
        return Err("size.empty");
    }
    // MGP1-FRM-006
    if datagram[0] == b'{' {
        return Ok((Frame::Raw, datagram.to_vec()));
    }
    // MGP1-FRM-007
    if let [first, second, ..] = *datagram
        && is_zlib_header(first, second)
    {
        return Ok((Frame::Zlib, inflate(datagram)?));
    }
    // MGP1-FRM-008
    Err("frame.unknown")
}

/// Whether two bytes are a header of RFC 1950, which calls them CMF and FLG.
fn is_zlib_header(cmf: u8, flg: u8) -> bool {
    let is_deflate = cmf & 0x0F == 8;
    let has_valid_window = cmf >> 4 <= 7;
    let has_valid_check = u16::from_be_bytes([cmf, flg]).is_multiple_of(31);
    let has_dictionary = flg & 0x20 != 0;
    is_deflate && has_valid_window && has_valid_check && !has_dictionary
}

/// Inflates a whole zlib stream into at most [`MAX_TEXT_SIZE`] bytes (MGP1-FRM-009 to
/// MGP1-FRM-011).
fn inflate(stream: &[u8]) -> Result<Vec<u8>, &'static str> {
    let mut text = vec![0; 4 * stream.len()];
    let mut zlib = Decompress::new(true);
    loop {
        let read = zlib.total_in() as usize;
        let written = zlib.total_out() as usize;
        if written > MAX_TEXT_SIZE {
            return Err("inflate.too-big");
        }
        if written == text.len() {
            text.resize(2 * written, 0);
        }

        let status = zlib.decompress(&stream[read..], &mut text[written..], FlushDecompress::None);
        let has_progressed =
            zlib.total_in() as usize != read || zlib.total_out() as usize != written;
        match status {
            Ok(Status::StreamEnd) => break,
            Ok(_) if has_progressed => {}
            // Corrupt, or there is room for output and no more input.
            _ => return Err("inflate.invalid"),
        }
    }

    if zlib.total_out() as usize > MAX_TEXT_SIZE {
        return Err("inflate.too-big");
    }
    if (zlib.total_in() as usize) < stream.len() {
        return Err("inflate.invalid");
    }
    text.truncate(zlib.total_out() as usize);
    Ok(text)
}

/// What can be read of an invalid or oversized zlib stream. Only reports need this.
pub struct Salvage {
    /// The text up to the error.
    pub text: Vec<u8>,
    /// The number of bytes after the end of the stream, if that end was reached.
    pub trailing_bytes: Option<usize>,
}

/// Inflates as much of a stream as possible, but at most `limit` bytes.
pub fn salvage(stream: &[u8], limit: usize) -> Salvage {
    let mut text = vec![0; limit];
    let mut zlib = Decompress::new(true);
    let status = zlib.decompress(stream, &mut text, FlushDecompress::None);
    text.truncate(zlib.total_out() as usize);

    let has_ended = matches!(status, Ok(Status::StreamEnd));
    Salvage { text, trailing_bytes: has_ended.then(|| stream.len() - zlib.total_in() as usize) }
}

/// One zlib stream of a text, at a level from 0 to 9.
pub fn deflate(text: &[u8], level: u32) -> Vec<u8> {
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::new(level));
    encoder.write_all(text).and_then(|()| encoder.finish()).expect("writing into memory")
}
