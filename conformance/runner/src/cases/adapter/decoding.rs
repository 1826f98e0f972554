//! Characters, escapes, addresses and headers at their [limits]. The oracle says what each datagram
//! means.

use std::net::{Ipv6Addr, SocketAddr};

use serde_json::{Value, json};

use super::codec::Decoder;
use crate::cases::{Case, Needs, declare};
use crate::checks::expect_no_mismatch;
use crate::implementation::Adapter;
use crate::oracle::pattern::difference;
use crate::oracle::reasons::requirement_of;
use crate::oracle::{self, Decoded, Keyring, Plain, frame, sealed};
use crate::spec::message::{envelope, with};
use crate::spec::{awkward, limits};
use crate::verdict::CaseError;
use crate::virtual_time::WALL;

/// Stands in a message for the text that a case puts there.
const MARK: &str = "MARK";

/// JSON values in which `?` stands for a character of which the grammar allows only some.
const VALUES: [&str; 8] =
    [r#""?""#, r#""\?""#, r#""\u004?""#, "[?]", "[1?]", "[-?]", "[0.?]", "[1e?1]"];

pub(super) fn cases() -> Vec<Case> {
    let characters = declare(
        "MGP1-JSN-008/characters-at-limits",
        "misjudges the first or last character of a class, such as the digits or the surrogates",
    );
    let addresses = declare(
        "MGP1-MSG-003/addresses-at-limits",
        "misjudges an address beside a forbidden range, or with some pattern of zeros",
    );
    let zlib = declare("MGP1-FRM-007/each-bit", "does not check some bit of a zlib header");
    let seal = declare("MGP1-SEA-007/each-byte", "does not check some byte of a seal");
    vec![
        zlib.through_adapter(Needs::Codec, check_zlib_headers),
        seal.through_adapter(Needs::Codec, check_seals),
        characters.through_adapter(Needs::Codec, check_characters),
        addresses.through_adapter(Needs::Codec, check_addresses),
    ]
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

fn check_addresses(adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    let mut addresses =
        Vec::from_iter(awkward::hosts().into_iter().map(|host| format!("{host}:1")));
    // Each pattern of zeros, in its canonical form and with all eight groups.
    for zeros in 0..=u8::MAX {
        let groups: [u16; 8] = std::array::from_fn(|place| u16::from(zeros >> place & 1));
        let in_full = groups.map(|group| group.to_string()).join(":");
        addresses.extend([format!("[{}]:1", Ipv6Addr::from(groups)), format!("[{in_full}]:1")]);
    }
    addresses.chunks(16).try_for_each(|addresses| {
        let heartbeats: Value = addresses.iter().map(|address| (address, 1)).collect();
        let gossip = message("GOSSIP", json!({"heartbeats": heartbeats})).to_string();
        compare(adapter, "MGP1-MSG-003", gossip.as_bytes(), &format!("the heartbeats {heartbeats}"))
    })
}

/// Flips each bit of a header. A flip alone spoils the checksum, so it is also tried with a new one.
fn check_zlib_headers(adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    let stream = frame::deflate(&ping(), 6);
    let header = u16::from_be_bytes([stream[0], stream[1]]);
    let flipped = (0..u16::BITS).map(|bit| header ^ 1 << bit);
    flipped.flat_map(|it| [it, (it & !0x1f).next_multiple_of(31)]).try_for_each(|header| {
        let datagram = [&header.to_be_bytes(), &stream[2..]].concat();
        compare(adapter, "MGP1-FRM-007", &datagram, &format!("the header {header:04x}"))
    })
}

/// Changes each byte of a header and a tag, seals with each wrong salt, and seals tiny frames.
fn check_seals(adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    const SALT: std::ops::Range<usize> = 11..21;
    let (key, ping) = (sealed::own_key(0), ping());
    let valid = key.seal(&ping, WALL);
    let mut datagrams = Vec::new();
    for place in (0..SALT.end).chain(SALT.end + ping.len()..valid.len()) {
        let mut changed = valid.clone();
        changed[place] ^= 1;
        if SALT.contains(&place) {
            let salt = std::array::from_fn(|index| changed[SALT.start + index]);
            datagrams.push((
                format!("a salt with another byte {place}"),
                key.seal_with_salt(&ping, WALL, salt),
            ));
        }
        datagrams.push((format!("a change of byte {place}"), changed));
    }
    for size in limits::SEALED.sizes() {
        datagrams
            .push((format!("{size} bytes"), key.seal(&b"{}"[..size - sealed::OVERHEAD], WALL)));
    }
    let keyring = Keyring { keys: vec![key], plain: Plain::Refuse, window: 0 };
    datagrams.into_iter().try_for_each(|(what, datagram)| {
        let wanted = match keyring.open(&datagram, WALL) {
            Ok(frame) => oracle::decode(&frame),
            Err(reason) => Decoded::Rejected { reason },
        };
        let answer = Decoder::with_keys(&sealed::key_line(0), WALL).ask(adapter, &datagram)?;
        compare_answer("MGP1-SEA-009", &wanted, &answer, &what)
    })
}

fn ping() -> Vec<u8> {
    message("PING", json!({"pingId": "a"})).to_string().into_bytes()
}

fn message(kind: &str, data: Value) -> Value {
    envelope(kind, "p1", SocketAddr::from(([127, 0, 0, 1], 9_001)), 1, 1, data)
}

fn compare(
    adapter: &mut dyn Adapter,
    rule: &str,
    datagram: &[u8],
    what: &str,
) -> Result<(), CaseError> {
    let answer = Decoder::default().ask(adapter, datagram)?;
    compare_answer(rule, &oracle::decode(datagram), &answer, what)
}

/// `rule` is the requirement that decides about the datagram if the oracle accepts it.
fn compare_answer(
    rule: &str,
    wanted: &Decoded,
    answer: &Value,
    what: &str,
) -> Result<(), CaseError> {
    let rule = match wanted {
        Decoded::Rejected { reason } => requirement_of(reason).unwrap_or(rule),
        Decoded::Accepted { .. } => rule,
    };
    let found = difference(&wanted.to_value(), answer, "answer").map(|it| it.lines());
    expect_no_mismatch(
        rule,
        found.map(|(expected, actual)| (format!("{expected}, for {what}"), actual)),
    )
}
