//! A shortcut for reading heartbeats, which are most of the text in a large cluster.
//!
//! The general reader builds a JSON tree and sorts it by name. This reader recognizes only valid
//! IPv4 heartbeats at the place where the three nodes write them. It gives up on everything else,
//! so that the general reader alone decides what is invalid.

use core::net::SocketAddr;

use super::address::is_usable;
use super::message::Heartbeats;
use crate::prelude::*;

/// Returns the heartbeats of a text, sorted by address, and the text with an empty object in their
/// place. Returns `None` if the general reader has to read the whole text.
pub(super) fn extract(text: &[u8]) -> Option<(Heartbeats, Vec<u8>)> {
    let mut cursor = Cursor(text);
    cursor.skip(br#"{"address":"#)?;
    cursor.skip_plain_string()?;
    if cursor.skip(br#","cluster":"#).is_some() {
        cursor.skip_plain_string()?;
    }
    cursor.skip(br#","data":{"heartbeats":{"#)?;
    let before = &text[..text.len() - cursor.0.len()];

    let mut found = vec![cursor.heartbeat()?];
    while cursor.skip(b",").is_some() {
        found.push(cursor.heartbeat()?);
    }
    found.sort_unstable_by_key(|heartbeat| heartbeat.address);
    let is_unique = found.windows(2).all(|pair| pair[0].address != pair[1].address);
    let heartbeats: Heartbeats = found.iter().map(Packed::unpack).collect();
    let is_valid = heartbeats.iter().all(|(address, age)| is_usable(*address) && *age > 0);
    let is_closed = cursor.0.starts_with(b"}");
    (is_unique && is_valid && is_closed).then(|| (heartbeats, [before, cursor.0].concat()))
}

/// A heartbeat whose address is one integer, because integers are the fastest to sort.
struct Packed {
    /// The four octets, followed by the two bytes of the port.
    address: u64,
    age: u16,
}

impl Packed {
    fn unpack(&self) -> (SocketAddr, u64) {
        let [_, _, a, b, c, d, port @ ..] = self.address.to_be_bytes();
        (SocketAddr::from(([a, b, c, d], u16::from_be_bytes(port))), self.age.into())
    }
}

/// The text that has not been read yet. Each method returns `None` if something else comes next.
struct Cursor<'a>(&'a [u8]);

impl Cursor<'_> {
    fn skip<const N: usize>(&mut self, expected: &[u8; N]) -> Option<()> {
        self.0 = self.0.strip_prefix(expected)?;
        Some(())
    }

    /// Skips a string without escapes.
    fn skip_plain_string(&mut self) -> Option<()> {
        self.skip(b"\"")?;
        let length = self.0.iter().position(|byte| matches!(byte, b'"' | b'\\'))?;
        self.0 = &self.0[length..];
        self.skip(b"\"")
    }

    /// Reads `"a.b.c.d:port":age`.
    fn heartbeat(&mut self) -> Option<Packed> {
        self.skip(b"\"")?;
        let mut address = 0;
        for separator in [b".", b".", b".", b":"] {
            address = address << 8 | u64::from(u8::try_from(self.number()?).ok()?);
            self.skip(separator)?;
        }
        address = address << 16 | u64::from(self.number()?);
        self.skip(b"\":")?;
        Some(Packed { address, age: self.number()? })
    }

    /// Reads a decimal number without leading zeros.
    fn number(&mut self) -> Option<u16> {
        let length = self.0.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let (digits, rest) = self.0.split_at(length);
        self.0 = rest;
        if matches!(digits, [] | [b'0', _, ..]) {
            return None;
        }
        let append =
            |value: u16, digit: &u8| value.checked_mul(10)?.checked_add((digit - b'0').into());
        digits.iter().try_fold(0, append)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::{Index, select};
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::wire::{DecodeOptions, decode, decode_extended};

    fn text(cluster: &str, heartbeats: &str, rest: &str) -> Vec<u8> {
        let start = format!(r#"{{"address":"10.0.0.1:9"{cluster},"data":{{"heartbeats":"#);
        let end = r#""senderId":"a","timestamp":2,"updated":1}"#;
        format!(r#"{start}{{{heartbeats}}},"pingId":"x"}},{rest}{end}"#).into_bytes()
    }

    const GOSSIP: &str = r#""protocolVersion":1,"type":"GOSSIP","#;

    /// Mostly valid heartbeats from a small set, so that duplicates and boundary values are common.
    fn heartbeat() -> impl Strategy<Value = String> {
        let octet = || prop_oneof![20 => "[1-3]", 1 => "0|00|01|224|255|256|65537|"];
        let number = || prop_oneof![20 => "[1-9]", 1 => r"0|07|65535|65536|-1|1\.0|1e1|null|"];
        ([octet(), octet(), octet(), octet()], number(), number())
            .prop_map(|(octets, port, age)| format!(r#""{}:{port}":{age}"#, octets.join(".")))
    }

    /// A message with heartbeats, in which a few bytes may have been replaced, inserted or removed.
    fn damaged_text() -> impl Strategy<Value = Vec<u8>> {
        let cluster = select(&["", r#","cluster":"c""#, r#","cluster":"\u0063""#][..]);
        let rest = select(
            &[
                GOSSIP,
                r#""protocolVersion":1,"type":"PONG","#,
                r#""protocolVersion":1,"type":"PING","#,
                r#""messageId":"m","type":"GOSSIP","#,
                r#""data":{},"#,
            ][..],
        );
        let heartbeats = prop::collection::vec(heartbeat(), 0..6);
        let damage = (any::<Index>(), 0..2_usize, r#"[{}\[\]":,. 019e\\é]?"#);
        let damages = prop::collection::vec(damage, 0..3);
        (cluster, heartbeats, rest, damages).prop_map(|(cluster, heartbeats, rest, damages)| {
            let mut text = text(cluster, &heartbeats.join(","), rest);
            for (at, removed, inserted) in damages {
                let at = at.index(text.len());
                text.splice(at..at + removed, inserted.bytes());
            }
            text
        })
    }

    #[test]
    fn the_shortcut_reads_what_the_nodes_write() {
        let (heartbeats, rest) =
            extract(&text("", r#""10.0.0.10:80":1,"10.0.0.9:80":25"#, GOSSIP)).unwrap();
        let address = |host| SocketAddr::from(([10, 0, 0, host], 80));
        assert_eq!(heartbeats, [(address(9), 25), (address(10), 1)]);
        assert_eq!(rest, text("", "", GOSSIP));
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 5_000,
            rng_seed: RngSeed::Fixed(1),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn the_fast_heartbeat_parser_agrees_with_the_json_parser(text in damaged_text(), legacy: bool) {
            let options = DecodeOptions { cluster: None, legacy };
            let with_shortcut = decode_extended(&text, options, &|_| None).map(|(decoded, _)| decoded);
            let [found, expected] = [with_shortcut, decode(&text, options)].map(|mut result| {
                if let Ok(decoded) = &mut result {
                    decoded.message.data.heartbeats.iter_mut().for_each(|list| list.sort());
                }
                result
            });
            prop_assert_eq!(found, expected);
        }
    }
}
