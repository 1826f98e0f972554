//! A shortcut for reading heartbeats, which are most of the text in a large cluster.
//!
//! The general reader builds a JSON tree and sorts it by name. This reader recognizes only valid
//! IPv4 heartbeats at the place where the three nodes write them. It gives up on everything else,
//! so that the general reader alone decides what is invalid.

use core::net::SocketAddr;

use super::address::is_usable;
use super::cursor::Cursor;
use super::message::Heartbeats;
use crate::prelude::*;

/// Returns the heartbeats of a text, sorted by address, and the text with an empty object in their
/// place. Returns `None` if the general reader has to read the whole text.
pub(super) fn extract(text: &[u8]) -> Option<(Heartbeats, Vec<u8>)> {
    let mut cursor = Cursor::at_data(text)?;
    cursor.skip(br#""heartbeats":{"#)?;
    let before = &text[..text.len() - cursor.0.len()];

    let mut found = vec![heartbeat(&mut cursor)?];
    while cursor.skip(b",").is_some() {
        found.push(heartbeat(&mut cursor)?);
    }

    found.sort_unstable_by_key(|heartbeat| heartbeat.address);
    let is_unique = found.array_windows().all(|[one, next]| one.address != next.address);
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

/// Reads `"a.b.c.d:port":age`.
fn heartbeat(cursor: &mut Cursor<'_>) -> Option<Packed> {
    cursor.skip(b"\"")?;
    let mut address = 0;
    for separator in [b".", b".", b".", b":"] {
        address = address << 8 | u64::from(cursor.number::<u8>()?);
        cursor.skip(separator)?;
    }
    address = address << 16 | u64::from(cursor.number::<u16>()?);
    cursor.skip(b"\":")?;
    Some(Packed { address, age: cursor.number()? })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::{Index, select};
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::wire::{DecodeOptions, decode, decode_without_shortcuts};

    /// A message with these heartbeats. `rest` has the fields between `data` and `senderId`.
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
            prop_assert_eq!(decode(&text, options), decode_without_shortcuts(&text, options));
        }
    }
}
