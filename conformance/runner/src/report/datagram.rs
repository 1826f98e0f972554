//! Datagrams in reports, shown as they were sent.

use std::net::SocketAddr;

use serde::Serialize;
use serde_json::Value;

use super::shorten;
use crate::journal::seal::Seal;
use crate::oracle::pattern::excerpt;
use crate::oracle::{self, Decoded, sealed};
use crate::run::{Outcome, OutcomeStatus};
use crate::verdict::{Direction, LoggedDatagram};

/// The characters that are shown of a message's `type`. Every valid type is shorter.
const MAX_TYPE: usize = 20;
/// The reason for an invalid message without `protocolVersion` depends on its receiver's settings.
const BY_SETTING: &str = "version.unsupported, or legacy.invalid if version 0 is enabled";

/// Formats a line such as `1203 ms  sent to  127.0.0.1:9001  zlib 312 B  {"data":…}`, from the
/// implementation's point of view.
pub fn line(datagram: &LoggedDatagram) -> String {
    excerpt(&whole_line(datagram))
}

/// Works like [`line`], but does not shorten the datagram.
pub(super) fn whole_line(datagram: &LoggedDatagram) -> String {
    format!("{} ms  {}", datagram.at_ms, without_time(datagram))
}

/// Works like [`whole_line`], but cuts the line at about `width` characters. A cut line ends with
/// the type of its message, because `type` is usually among the last fields.
pub(super) fn line_of_width(datagram: &LoggedDatagram, width: usize) -> String {
    with_type(&whole_line(datagram), &datagram.bytes, width)
}

/// Cuts a line about a datagram at about `width` characters, and then adds the type of its message.
pub(super) fn with_type(whole: &str, bytes: &[u8], width: usize) -> String {
    let line = shorten(whole, width);
    if line == whole {
        return line;
    }

    let message = text(bytes).and_then(|text| serde_json::from_str::<Value>(&text).ok());
    match message.as_ref().and_then(|message| message.get("type")) {
        Some(kind) => format!("{line} (type {})", shorten(&kind.to_string(), MAX_TYPE)),
        None => line,
    }
}

/// Works like [`whole_line`], but leaves the time out.
pub(super) fn without_time(datagram: &LoggedDatagram) -> String {
    let LoggedDatagram { direction, peer, bytes, .. } = datagram;
    let arrow = match direction {
        Direction::Sent => "sent to ",
        Direction::Received => "got from",
    };
    let peer = peer.map_or_else(|| "the suite".to_owned(), |peer| peer.to_string());
    format!("{arrow} {peer}  {}", content(bytes))
}

/// Returns the frame, the size and the text of a datagram.
pub(super) fn content(bytes: &[u8]) -> String {
    let readable = sealed::readable(bytes);
    let text = oracle::frame::text_of(&readable).map_or(readable.to_vec(), |(_, text)| text);
    let is_text = text.trim_ascii_start().starts_with(b"{")
        || str::from_utf8(&text).is_ok_and(|text| !text.contains(char::is_control));
    let content = if is_text { one_line(&text) } else { hex::encode(text) };
    let remark = match Reading::of(bytes) {
        Reading::Message(_) => String::new(),
        Reading::Version0(_) => "version 0: ".to_owned(),
        Reading::Rejected(reason) => format!("invalid by the spec ({reason}): "),
        Reading::Unopened(seal) => format!("{seal}: "),
    };
    format!("{} {} B  {remark}{content}", form(bytes), bytes.len())
}

/// What a report can say about a datagram without knowing the settings of its receiver.
pub(super) enum Reading {
    Message(Decoded),
    /// A valid message of chapter 9, which only a node that accepts version 0 reads.
    Version0(Decoded),
    /// The reason for which a receiver rejects the content of the datagram.
    Rejected(&'static str),
    /// The suite's keys do not open the datagram.
    Unopened(Seal),
}

impl Reading {
    pub(super) fn of(bytes: &[u8]) -> Self {
        if let Some(seal) = Seal::of(bytes).filter(|seal| seal.reason().is_some()) {
            return Self::Unopened(seal);
        }

        let readable = sealed::readable(bytes);
        match oracle::decode(&readable) {
            Decoded::Rejected { reason } => match oracle::decode_legacy(&readable) {
                // A message of version 1 that only lacks its `protocolVersion` has an `address`.
                legacy @ Decoded::Accepted { .. } if !has_address(bytes) => Self::Version0(legacy),
                Decoded::Rejected { reason: "legacy.invalid" }
                    if reason == "version.unsupported" =>
                {
                    Self::Rejected(BY_SETTING)
                }
                _ => Self::Rejected(reason),
            },
            message => Self::Message(message),
        }
    }
}

fn has_address(bytes: &[u8]) -> bool {
    let message = text(bytes).and_then(|text| serde_json::from_str::<Value>(&text).ok());
    message.is_some_and(|message| message.get("address").is_some())
}

/// Names the frame of a datagram for people, and says whether the datagram is sealed.
pub(super) fn form(bytes: &[u8]) -> String {
    match Seal::of(bytes) {
        Some(Seal::Valid { .. }) => format!("sealed {}", frame(bytes)),
        _ => frame(bytes).to_owned(),
    }
}

/// Formats a datagram's content as one line, and escapes invalid UTF-8. A line break is shown as
/// its code point, because `\n` would look like a valid JSON escape.
fn one_line(text: &[u8]) -> String {
    let chunks = text
        .utf8_chunks()
        .map(|chunk| format!("{}{}", chunk.valid(), chunk.invalid().escape_ascii()));
    chunks.collect::<String>().replace('\n', "«U+000A»").replace('\r', "«U+000D»")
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

/// Returns the datagrams to show, and the number omitted from the middle. A test case that passed
/// shows at most `most` datagrams.
pub(super) fn shown(outcome: &Outcome, most: usize) -> (Vec<&LoggedDatagram>, usize) {
    let all = &outcome.datagrams;
    if !is_abridged(outcome) || all.len() <= most {
        return (all.iter().collect(), 0);
    }
    let half = most / 2;
    let kept = all[..half].iter().chain(&all[all.len() - half..]);
    (kept.collect(), all.len() - 2 * half)
}

/// Whether the datagrams are abridged. Thousands of test cases pass, and few readers need theirs.
pub(super) fn is_abridged(outcome: &Outcome) -> bool {
    matches!(outcome.status(), OutcomeStatus::Pass | OutcomeStatus::Skipped)
}

/// A datagram in the JSON report and in bundles.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct DatagramRecord {
    at_ms: u64,
    direction: &'static str,
    peer: Option<SocketAddr>,
    frame: &'static str,
    length: usize,
    hex: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    seal: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    decoded: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
}

impl DatagramRecord {
    /// A datagram of more than `longest` bytes is truncated and not decoded.
    pub(super) fn of(datagram: &LoggedDatagram, longest: usize) -> Self {
        let bytes = &datagram.bytes;
        let is_whole = bytes.len() <= longest;
        let seal = Seal::of(bytes);
        let decode = || match seal.as_ref().and_then(Seal::reason) {
            Some(reason) => Decoded::Rejected { reason },
            None => oracle::decode(&sealed::readable(bytes)),
        };

        Self {
            at_ms: datagram.at_ms,
            direction: match datagram.direction {
                Direction::Sent => "sent",
                Direction::Received => "received",
            },
            peer: datagram.peer,
            frame: frame(bytes),
            length: bytes.len(),
            hex: hex::encode(&bytes[..bytes.len().min(longest)]),
            seal: seal.as_ref().map(Seal::to_string),
            decoded: is_whole.then(|| decode().to_value()),
            text: is_whole.then(|| text(bytes)).flatten(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::Key;

    const TEXT: &[u8] = br#"{"type":"PING","senderId":"a","timestamp":1,"data":{"pingId":"q"}}"#;

    fn logged(bytes: Vec<u8>) -> LoggedDatagram {
        LoggedDatagram { at_ms: 0, direction: Direction::Received, peer: None, bytes }
    }

    #[test]
    fn a_sealed_datagram_that_the_suite_cannot_open_is_no_unknown_frame() {
        let valid = sealed::own_key(0).seal(TEXT, 1);
        for (bytes, reason) in [
            (sealed::own_key(0).seal_with_salt(TEXT, 1, [0; 10]), "seal.salt"),
            ([&valid[..], &[0]].concat(), "seal.tag"),
            (valid[..sealed::OVERHEAD].to_vec(), "seal.short"),
            (Key::new(&[7; 32]).seal(TEXT, 1), "seal.key"),
        ] {
            let datagram = logged(bytes);
            let line = whole_line(&datagram);
            assert!(line.contains("sealed"), "{line}");
            assert!(!line.contains("frame.unknown"), "{line}");
            let decoded = DatagramRecord::of(&datagram, usize::MAX).decoded.unwrap();
            assert_eq!(decoded["reason"], reason);
        }
    }

    #[test]
    fn a_cut_line_still_has_the_type_of_its_message() {
        let line = line_of_width(&logged(TEXT.to_vec()), 30);
        assert!(line.ends_with(r#"… (type "PING")"#), "{line}");
    }

    #[test]
    fn a_valid_message_of_version_0_is_not_called_invalid() {
        let line = whole_line(&logged(TEXT.to_vec()));
        assert!(line.contains(" B  version 0: {"), "{line}");
    }
}
