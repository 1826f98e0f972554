//! Chapter 3: characters and escapes at their [limits], and metadata that is nested too deeply.

use serde_json::{Value, json};

use crate::cases::adapter::shared::codec::{CodecResult, check_decoding, message_from_peer};
use crate::cases::{Case, Needs, declare};
use crate::checks::expect;
use crate::implementation::Adapter;
use crate::oracle::{self, Sender};
use crate::spec::awkward;
use crate::spec::fixtures::one_peer;
use crate::spec::limits::{self, VALUE_DEPTH};
use crate::spec::message::{envelope, with};
use crate::verdict::CaseError;
use crate::virtual_time::{AdapterNode, Now, SentDatagram, WALL};

/// Stands in a message for the text that a case puts there.
const MARK: &str = "MARK";

/// JSON values in which `?` stands for a character of which the grammar allows only some.
const VALUE_TEMPLATES: [&str; 8] =
    [r#""?""#, r#""\?""#, r#""\u004?""#, "[?]", "[1?]", "[-?]", "[0.?]", "[1e?1]"];

pub(crate) fn characters_at_limits() -> Case {
    let case = declare(
        "MGP1-JSN-008/characters-at-limits",
        "misjudges the first or last character of a class, such as the digits or the surrogates",
    )
    .describe(
        "The decoder gets PONGs whose metadata has one borderline string: a code point at an edge \
         of UTF-8 or of the surrogates in its right form, an overlong or damaged form, or an \
         escape, alone or beside a surrogate. It also gets each ASCII punctuation mark, and the \
         control characters, digits and letters at the edges of their classes, inside a string, an \
         escape, an array and a number. The same ASCII characters are tried as the `senderId` and \
         the `prefix` of a SYNC. The decoder must return the meaning of each valid message, and \
         reject every other with the right reason.",
    );
    case.through_adapter(Needs::Codec, |adapter| {
        let pong = message_from_peer("PONG", json!({"pingId": "a", "metadata": {}}));
        for content in utf8_sequences().into_iter().chain(escapes()) {
            let string = [b"\"", &content[..], b"\""].concat();
            check_text(adapter, &pong, "data/metadata/m", &string)?;
        }

        for character in borderline_ascii() {
            for template in VALUE_TEMPLATES {
                let value = template.replace('?', &character.to_string());
                check_text(adapter, &pong, "data/metadata/m", value.as_bytes())?;
            }
        }

        let sync = message_from_peer("SYNC", json!({"prefix": ""}));
        for character in borderline_ascii() {
            let string = json!(character).to_string();
            for path in ["senderId", "data/prefix"] {
                check_text(adapter, &sync, path, string.as_bytes())?;
            }
        }
        Ok(())
    })
}

/// Checks how the adapter decodes the message with the raw bytes `text` as the value at `path`.
fn check_text(adapter: &mut dyn Adapter, message: &Value, path: &str, text: &[u8]) -> CodecResult {
    let message = with(message.clone(), path, json!(MARK)).to_string();
    let (before, after) = message.split_once(&json!(MARK).to_string()).unwrap_or_default();
    let datagram = [before.as_bytes(), text, after.as_bytes()].concat();

    let what = format!("{} at {path}", printable(text));
    check_decoding(adapter, "MGP1-JSN-008", &datagram, &what)
}

/// Shows printable ASCII unchanged, so that JSON escapes stay as they were sent, and other bytes as
/// `<0xff>`.
fn printable(bytes: &[u8]) -> String {
    let mut text = String::new();
    for &byte in bytes {
        match byte {
            b' '..=b'~' => text.push(char::from(byte)),
            _ => text.push_str(&format!("<{byte:#04x}>")),
        }
    }
    text
}

/// All punctuation, the controls around white space, and the ends of the digits, of the letters and
/// of the hex digits. The letters of the escapes are there too.
fn borderline_ascii() -> impl Iterator<Item = char> {
    let punctuation = (' '..='\x7f').filter(|character| !character.is_ascii_alphanumeric());
    punctuation.chain('\x08'..='\x0e').chain("\0\x01\x1f019AEFGZabefgnrtuz".chars())
}

/// Each code point in its UTF-8 form and in each longer form, and damaged forms of one character.
fn utf8_sequences() -> Vec<Vec<u8>> {
    let mut sequences = Vec::new();
    for point in awkward::code_points() {
        sequences.extend((2..=4).filter_map(|length| utf8_form(point, length)));
    }

    // Bytes at the edges of the continuation range: alone, as the lead byte, and as the last byte.
    for byte in awkward::edges::<u8>(&[limits::CONTINUATION]) {
        sequences.extend([
            vec![byte],
            vec![byte, 0xa9],
            vec![0xc3, byte],
            vec![0xf1, 0x80, 0x80, byte],
        ]);
    }

    // Sequences beyond U+10FFFF, cut off after each byte.
    for lead in [0xf4, 0xf5, 0xf8, 0xf9, 0xff] {
        sequences.extend((1..=4).map(|length| [lead, 0x90, 0x80, 0x80][..length].to_vec()));
    }
    sequences
}

/// Encodes a code point in exactly `length` bytes, if it fits, even if UTF-8 forbids that form.
fn utf8_form(point: u32, length: u32) -> Option<Vec<u8>> {
    // The lead byte begins with `length` ones and a zero. Each further byte holds six bits.
    let bits = |place: u32| point >> (6 * place);
    if bits(length - 1) >= 0x80 >> length {
        return None;
    }

    let lead = 0xff00 >> length | bits(length - 1);
    let rest = (0..length - 1).rev().map(|place| 0x80 | bits(place) & 0x3f);
    Some([lead].into_iter().chain(rest).map(|byte| byte as u8).collect())
}

/// Each code unit alone, and each unit around the surrogates before and after a surrogate.
fn escapes() -> Vec<Vec<u8>> {
    let units = awkward::code_points().into_iter().filter_map(|point| u16::try_from(point).ok());
    let singles = units.map(|unit| format!("\\u{unit:04x}"));
    let pairs = awkward::edges::<u16>(&limits::SURROGATES)
        .into_iter()
        .flat_map(|unit| [format!("\\u{unit:04x}\\udc00"), format!("\\ud800\\u{unit:04x}")]);
    singles.chain(pairs).map(String::into_bytes).collect()
}

/// MGP1-MSG-004 obliges a node to refuse only large metadata, so any valid answer passes.
pub(crate) fn invalid_metadata() -> Case {
    let case = declare(
        "MGP1-JSN-009/invalid-metadata",
        "starts with metadata that is one level too deep, and sends answers that its peers reject",
    )
    .describe(
        "The suite starts nodes whose metadata is nested 29, 30 and 31 levels deep, in arrays and \
         in objects, and sends each a PING. A message adds two levels, so a PONG with the deepest \
         metadata would exceed the limit of 32. A node may refuse to start, but every datagram \
         that it sends must be valid. A node with shallow metadata must answer the PING.",
    );
    case.through_adapter(Needs::Core, |adapter| {
        const RULE: &str = "MGP1-JSN-009";
        // A refusal says something only if the node starts with valid metadata.
        let sent = ping_node(adapter, json!({"m": []}))?;
        expect(RULE, "an answer to a PING").that(!sent.is_empty(), "no datagram at all")?;

        let is_deep = |metadata: &Value| awkward::depth(metadata) > VALUE_DEPTH.size();
        for metadata in awkward::metadata().into_iter().filter(is_deep) {
            let sent = match ping_node(adapter, metadata) {
                Err(CaseError::Adapter(error)) if error.is_refused_config() => continue,
                sent => sent?,
            };
            for datagram in sent {
                oracle::check_datagram(&datagram.bytes, &Sender::default(), None)?;
            }
        }
        Ok(())
    })
}

/// Starts a node with this metadata, and returns what it sends when it gets a PING.
fn ping_node(adapter: &mut dyn Adapter, metadata: Value) -> Result<Vec<SentDatagram>, CaseError> {
    let config = json!({
        "nodeId": "iut", "host": "127.0.0.1", "port": 9_000, "randomSeed": 1, "metadata": metadata,
    });
    let peer = one_peer()[0].address;
    let now = Now { wall: WALL, mono: 0 };
    let ping = envelope("PING", "p1", peer, WALL, WALL, json!({"pingId": "a"})).to_string();

    let (mut node, _) = AdapterNode::create_unchecked(adapter, &config, now)?;
    let effects = node.datagram(adapter, now, peer, ping.as_bytes())?;
    node.destroy(adapter)?;
    Ok(effects.sent)
}
