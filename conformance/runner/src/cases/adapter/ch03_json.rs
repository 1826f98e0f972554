//! Characters, escapes, addresses and headers at their [limits]. The oracle says what each datagram
//! means.

use serde_json::{Value, json};

use crate::cases::adapter::shared::codec::{compare, message};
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
const VALUES: [&str; 8] =
    [r#""?""#, r#""\?""#, r#""\u004?""#, "[?]", "[1?]", "[-?]", "[0.?]", "[1e?1]"];

pub(crate) fn characters_at_limits() -> Case {
    let case = declare(
        "MGP1-JSN-008/characters-at-limits",
        "misjudges the first or last character of a class, such as the digits or the surrogates",
    );
    case.through_adapter(Needs::Codec, check_characters)
}

fn check_characters(adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    let mut check = |kind: &str, data: Value, path: &str, text: &[u8]| {
        let message = with(message(kind, data), path, json!(MARK)).to_string();
        let (before, after) = message.split_once(&json!(MARK).to_string()).unwrap_or_default();
        let datagram = [before.as_bytes(), text, after.as_bytes()].concat();
        compare(adapter, "MGP1-JSN-008", &datagram, &format!("{} at {path}", text.escape_ascii()))
    };
    let strings =
        encodings().into_iter().chain(escapes()).map(|it| [b"\"", &it[..], b"\""].concat());
    let values = ascii().flat_map(|it| VALUES.map(|value| value.replace('?', &it.to_string())));
    for text in strings.chain(values.map(String::into_bytes)) {
        check("PONG", json!({"pingId": "a", "metadata": {}}), "data/metadata/m", &text)?;
    }
    for character in ascii() {
        let text = json!(character).to_string();
        for path in ["senderId", "data/prefix"] {
            check("SYNC", json!({"prefix": ""}), path, text.as_bytes())?;
        }
    }
    Ok(())
}

/// All punctuation, the controls around white space, and the ends of the digits, of the letters and
/// of the hex digits. The letters of the escapes are there too.
fn ascii() -> impl Iterator<Item = char> {
    let punctuation = (' '..='\x7f').filter(|it| !it.is_ascii_alphanumeric());
    punctuation.chain('\x08'..='\x0e').chain("\0\x01\x1f019AEFGZabefgnrtuz".chars())
}

/// Each code point in its UTF-8 form and in each longer form, and damaged forms of one character.
fn encodings() -> Vec<Vec<u8>> {
    let encode = |point: u32, length: u32| -> Option<Vec<u8>> {
        let part = |place: u32| point >> (6 * place);
        let lead =
            (part(length - 1) < 0x80 >> length).then(|| 0xff00 >> length | part(length - 1))?;
        let rest = (0..length - 1).rev().map(|place| 0x80 | part(place) & 0x3f);
        Some([lead].into_iter().chain(rest).map(|byte| byte as u8).collect())
    };
    let points = awkward::code_points().into_iter();
    let mut all =
        Vec::from_iter(points.flat_map(|point| (2..=4).filter_map(move |it| encode(point, it))));
    for byte in awkward::edges::<u8>(&[limits::CONTINUATION]) {
        all.extend([vec![byte], vec![byte, 0xa9], vec![0xc3, byte], vec![0xf1, 0x80, 0x80, byte]]);
    }
    for lead in [0xf4, 0xf5, 0xf8, 0xf9, 0xff] {
        all.extend((1..=4).map(|length| [lead, 0x90, 0x80, 0x80][..length].to_vec()));
    }
    all
}

/// Each code unit alone, and each unit around the surrogates before and after a surrogate.
fn escapes() -> Vec<Vec<u8>> {
    let units = awkward::code_points().into_iter().filter_map(|point| u16::try_from(point).ok());
    let pairs = awkward::edges::<u16>(&limits::SURROGATES)
        .into_iter()
        .flat_map(|unit| [format!("\\u{unit:04x}\\udc00"), format!("\\ud800\\u{unit:04x}")]);
    units.map(|unit| format!("\\u{unit:04x}")).chain(pairs).map(String::into_bytes).collect()
}

pub(crate) fn invalid_metadata() -> Case {
    let case = declare(
        "MGP1-JSN-009/invalid-metadata",
        "starts with metadata that is one level too deep, and sends answers that its peers reject",
    );
    case.through_adapter(Needs::Core, check_invalid_metadata)
}

/// MGP1-MSG-004 obliges a node to refuse only large metadata. With deep metadata, it may refuse to
/// start or answer with any valid metadata.
fn check_invalid_metadata(adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    const RULE: &str = "MGP1-JSN-009";
    // A refusal says something only if the node starts with valid metadata.
    let sent = answer_with(adapter, json!({"m": []}))?;
    expect(RULE, "an answer to a PING").that(!sent.is_empty(), "none")?;
    let is_deep = |it: &Value| awkward::depth(it) > VALUE_DEPTH.size();
    for metadata in awkward::metadata().into_iter().filter(is_deep) {
        let sent = match answer_with(adapter, metadata) {
            Err(CaseError::Adapter(error)) if error.is_refused_config() => continue,
            sent => sent?,
        };
        for datagram in sent {
            oracle::check_datagram(&datagram.bytes, &Sender::default(), None)?;
        }
    }
    Ok(())
}

/// Starts a node with this metadata, and returns what it sends when it gets a PING.
fn answer_with(adapter: &mut dyn Adapter, metadata: Value) -> Result<Vec<SentDatagram>, CaseError> {
    let config = json!({
        "nodeId": "iut", "host": "127.0.0.1", "port": 9_000, "randomSeed": 1, "metadata": metadata,
    });
    let (peer, now) = (one_peer()[0].address, Now { wall: WALL, mono: 0 });
    let ping = envelope("PING", "p1", peer, WALL, WALL, json!({"pingId": "a"})).to_string();
    let (mut node, _) = AdapterNode::create_unchecked(adapter, &config, now)?;
    let effects = node.datagram(adapter, now, peer, ping.as_bytes())?;
    node.destroy(adapter)?;
    Ok(effects.sent)
}
