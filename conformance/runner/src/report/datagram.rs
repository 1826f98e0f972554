//! Datagrams in reports, shown as they were sent.

use serde_json::{Value, json};

use crate::oracle::pattern::excerpt;
use crate::oracle::{self, Decoded, sealed};
use crate::verdict::{Direction, LoggedDatagram};

/// Formats a line such as `1203 ms  sent to  127.0.0.1:9001  zlib 312 B  {"data":…}`, from the
/// implementation's point of view.
pub fn line(datagram: &LoggedDatagram) -> String {
    excerpt(&whole_line(datagram))
}

/// Works like [`line`], but does not shorten the datagram.
pub(super) fn whole_line(datagram: &LoggedDatagram) -> String {
    let LoggedDatagram { at_ms, direction, peer, bytes } = datagram;
    let arrow = match direction {
        Direction::Sent => "sent to ",
        Direction::Received => "got from",
    };
    let peer = peer.map_or_else(|| "the suite".to_owned(), |peer| peer.to_string());

    let readable = sealed::readable(bytes);
    let content = match oracle::frame::text_of(&readable) {
        Ok((_, text))
            if text.trim_ascii_start().starts_with(b"{") || str::from_utf8(&text).is_ok() =>
        {
            one_line(&text)
        }
        _ => oracle::beginning(bytes),
    };
    let content = match oracle::decode(&readable) {
        Decoded::Accepted { .. } => content,
        Decoded::Rejected { reason } => format!("{reason}: {content}"),
    };
    format!("{at_ms} ms  {arrow} {peer}  {} {} B  {content}", frame(bytes), bytes.len())
}

/// Shows a text with escapes for its line breaks, and for bytes that are not UTF-8.
fn one_line(text: &[u8]) -> String {
    let chunks = text
        .utf8_chunks()
        .map(|chunk| format!("{}{}", chunk.valid(), chunk.invalid().escape_ascii()));
    chunks.collect::<String>().replace('\n', "\\n").replace('\r', "\\r")
}

/// Returns the datagram's text after decryption and decompression, if that text is UTF-8.
fn text(bytes: &[u8]) -> Option<String> {
    String::from_utf8(oracle::frame::text_of(&sealed::readable(bytes)).ok()?.1).ok()
}

/// Names the frame of a datagram (chapter 2): `raw`, `zlib`, or `unread` if the frame is invalid.
/// For an encrypted datagram, this is the frame inside it.
pub fn frame(bytes: &[u8]) -> &'static str {
    oracle::frame::text_of(&sealed::readable(bytes)).map_or("unread", |(frame, _)| frame.name())
}

/// Describes a datagram for the JSON report and for bundles. A datagram of more than `longest`
/// bytes is truncated and not decoded.
pub fn value(datagram: &LoggedDatagram, longest: usize) -> Value {
    let bytes = &datagram.bytes;
    let mut value = json!({
        "atMs": datagram.at_ms,
        "direction": match datagram.direction {
            Direction::Sent => "sent",
            Direction::Received => "received",
        },
        "peer": datagram.peer.map(|peer| peer.to_string()),
        "frame": frame(bytes),
        "length": bytes.len(),
        "hex": hex::encode(&bytes[..bytes.len().min(longest)]),
    });

    if bytes.len() <= longest {
        value["decoded"] = oracle::decode(&sealed::readable(bytes)).to_value();
        if let Some(text) = text(bytes) {
            value["text"] = text.into();
        }
    }
    value
}
