//! Random messages of every type, with every field that the specification defines.
//!
//! The larger strategies are boxed, because their nested state would overflow a thread's stack.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;

use proptest::collection::{btree_map, vec};
use proptest::option;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use serde_json::{Map, Value, json};

use super::values::{names, objects, values};
use crate::oracle::frame::MAX_TEXT_SIZE;
use crate::oracle::store::path;
use crate::oracle::{MAX_INTEGER, canonical};
use crate::spec::message;

/// The default `maxPacketSize`, in bytes.
const MAX_PACKET_SIZE: usize = 1_400;
/// The largest metadata in canonical form, in bytes (chapter 5).
const MAX_METADATA: usize = 512;
/// The longest key, in bytes.
const MAX_KEY: usize = 256;

/// Messages that every receiver accepts. Optional fields are sometimes absent, and a receiver must
/// skip a few entries because of their key or size. Some messages are as long as the limits allow.
pub fn messages() -> impl Strategy<Value = Value> {
    let size = prop_oneof![
        4 => Just(MAX_PACKET_SIZE),
        4 => MAX_PACKET_SIZE..4_000,
        1 => MAX_PACKET_SIZE..MAX_TEXT_SIZE,
        2 => Just(MAX_TEXT_SIZE),
    ];

    // Some messages are filled up to that size, with values of one width.
    let value_width = 50..250_usize;
    let filling = option::weighted(0.15, (size, value_width));
    (short_messages(), filling).prop_map(|(message, filling)| match filling {
        Some((size, width)) if takes_any_entry(&message) => filled_to_size(message, size, width),
        _ => message,
    })
}

/// Like [`messages`], but with only a few entries.
pub(super) fn short_messages() -> BoxedStrategy<Value> {
    let bodies = prop_oneof![
        1 => Just(json!({"type": "MEMBERSHIP", "data": {}})),
        1 => pings(),
        1 => sync_requests(),
        2 => sync_responses(),
        3 => gossips(),
        3 => pongs(),
    ];
    (envelopes(), bodies)
        .prop_map(|(envelope, mut body)| {
            // A node has no heartbeat of itself (MGP1-DIS-002).
            if let Some(Value::Object(heartbeats)) = body["data"].get_mut("heartbeats") {
                heartbeats.retain(|address, _| envelope["address"] != *address);
            }
            let mut fields = without_nulls(envelope);
            fields.extend(without_nulls(body));
            Value::Object(fields)
        })
        .boxed()
}

fn without_nulls(object: Value) -> Map<String, Value> {
    let Value::Object(mut fields) = object else { return Map::new() };
    fields.retain(|_, value| !value.is_null());
    fields
}

fn envelopes() -> BoxedStrategy<Value> {
    let cluster = option::of(identifiers(1..=32));
    let run = option::of(identifiers(11..=36));
    (cluster, node_ids(), addresses(), integers(), integers(), run)
        .prop_map(|(cluster, sender, address, updated, timestamp, run)| {
            json!({
                "protocolVersion": 1, "cluster": cluster, "senderId": sender, "address": address,
                "updated": updated, "timestamp": timestamp, "run": run,
            })
        })
        .boxed()
}

fn pings() -> impl Strategy<Value = Value> {
    ping_ids().prop_map(|id| json!({"type": "PING", "data": {"pingId": id}}))
}

fn gossips() -> BoxedStrategy<Value> {
    (option::of(ping_ids()), heartbeats(), local_data(), leases())
        .prop_map(|(id, heartbeats, entries, leases)| {
            let data = json!({"pingId": id, "heartbeats": heartbeats, "localData": entries});
            json!({"type": "GOSSIP", "data": without_nulls(data), "leases": leases})
        })
        .boxed()
}

fn pongs() -> BoxedStrategy<Value> {
    let metadata = objects(values(), 2)
        .prop_filter("too much metadata", |metadata| canonical(metadata).len() <= MAX_METADATA);
    let lease = option::of(integers());
    (ping_ids(), option::of(metadata), heartbeats(), local_data(), lease, leases())
        .prop_map(|(id, metadata, heartbeats, entries, lease, leases)| {
            let data = json!({
                "pingId": id, "metadata": metadata, "heartbeats": heartbeats, "localData": entries,
            });
            json!({"type": "PONG", "data": without_nulls(data), "lease": lease, "leases": leases})
        })
        .boxed()
}

fn sync_requests() -> BoxedStrategy<Value> {
    // A digest with leading zeros, or with only decimal digits, must stay a string of 16 digits.
    let digest = prop_oneof![0..3_u64, any::<u64>()].prop_map(|digest| format!("{digest:016x}"));
    let digests = (digits(), vec(digest, 16)).prop_map(|(digits, digests)| {
        Value::from_iter(digits.iter().map(char::to_string).zip(digests))
    });
    (prefix_lengths(), any::<u8>(), digests)
        .prop_map(|(length, key, digests)| {
            let prefix = &path(&key.to_string())[..length];
            json!({"type": "SYNC", "data": {"prefix": prefix, "digests": digests}})
        })
        .boxed()
}

fn sync_responses() -> BoxedStrategy<Value> {
    let more = option::of(digits().prop_map(String::from_iter));
    (prefix_lengths(), local_data(), more, leases())
        .prop_map(|(length, mut entries, more, leases)| {
            // A response has only entries below its prefix.
            let first_key = entries.iter().flat_map(Map::keys).next();
            let prefix = &path(first_key.map_or("", String::as_str))[..length];
            if let Some(entries) = &mut entries {
                entries.retain(|key, _| path(key).starts_with(prefix));
            }

            let data = json!({"prefix": prefix, "localData": entries, "more": more});
            json!({"type": "SYNC", "data": without_nulls(data), "leases": leases})
        })
        .boxed()
}

fn local_data() -> BoxedStrategy<Option<Map<String, Value>>> {
    let longest_keys =
        select(&["k", "é", "😀"][..]).prop_map(|letter| letter.repeat(MAX_KEY / letter.len()));
    let keys = prop_oneof![20 => names(), 1 => longest_keys];
    option::weighted(0.8, vec((keys, entries()), 0..4).prop_map(Map::from_iter)).boxed()
}

fn entries() -> BoxedStrategy<Value> {
    let contents = prop_oneof![
        1 => Just(json!({"deleted": true})),
        3 => values().prop_map(|value| json!({"value": value})),
        2 => (values(), any::<bool>()).prop_map(|(value, registered)| {
            json!({"value": value, "deleted": false, "registered": registered})
        }),
    ];
    (contents, integers(), node_ids())
        .prop_map(|(mut entry, timestamp, writer)| {
            entry["timestamp"] = json!(timestamp);
            entry["sourceNode"] = json!(writer);
            entry
        })
        .boxed()
}

fn heartbeats() -> BoxedStrategy<Option<Value>> {
    let ages = integers().prop_map(|age| age.max(1));
    option::of(btree_map(addresses(), ages, 0..4).prop_map(Value::from_iter)).boxed()
}

fn leases() -> BoxedStrategy<Option<Value>> {
    let items = (integers(), integers()).prop_map(|(time, cutoff)| json!([time, cutoff]));
    option::weighted(0.2, btree_map(node_ids(), items, 1..3).prop_map(Value::from_iter)).boxed()
}

fn node_ids() -> impl Strategy<Value = String> {
    identifiers(1..=64)
}

/// Fewer than 11 characters cannot hold the 64 random bits that a sender needs (MGP1-ENV-007).
fn ping_ids() -> impl Strategy<Value = String> {
    identifiers(11..=36)
}

/// Strings of the node id alphabet, often with the least or the greatest of these lengths.
fn identifiers(lengths: RangeInclusive<usize>) -> BoxedStrategy<String> {
    let (least, most) = lengths.into_inner();
    let lengths = prop_oneof![6 => least..least + 4, 1 => least..most, 1 => Just(most)];
    (vec(select(&b"azAZ019e._:-"[..]), 1..4), lengths)
        .prop_map(|(pattern, length)| {
            pattern.into_iter().cycle().take(length).map(char::from).collect()
        })
        .boxed()
}

fn integers() -> impl Strategy<Value = u64> {
    const EDGES: &[u64] = &[0, (1 << 31) - 1, 1 << 31, 1 << 32, 1_000_000_000_000_000, MAX_INTEGER];
    prop_oneof![0..100_u64, select(EDGES), 0..=MAX_INTEGER]
}

/// These addresses are only text in a message. Nothing is sent to them.
fn addresses() -> BoxedStrategy<String> {
    // Multicast and reserved addresses begin at 224.
    let v4 = (1..224_u8, any::<[u8; 3]>()).prop_map(|(a, [b, c, d])| IpAddr::from([a, b, c, d]));
    // Runs of zeros decide where `::` goes.
    let v6 = any::<u8>().prop_map(ipv6_with_zeros);

    let ports = prop_oneof![select(&[1, 32_768, u16::MAX][..]), 1..=u16::MAX];
    (prop_oneof![v4, v6], ports).prop_map(|address| SocketAddr::from(address).to_string()).boxed()
}

/// Returns an address in which each group is zero unless its bit is set in `nonzero`.
fn ipv6_with_zeros(nonzero: u8) -> IpAddr {
    let groups = [0x2001, 0xdb8, 1, 0xa, 0xbc, 0xf00, 0x10, 0xffff];
    let address = Ipv6Addr::from(std::array::from_fn(|place| {
        if (nonzero >> place) & 1 == 1 { groups[place] } else { 0_u16 }
    }));

    // Libraries write the obsolete IPv4-compatible addresses with dots, and no node has one.
    IpAddr::from(if address.to_ipv4().is_some() { Ipv6Addr::LOCALHOST } else { address })
}

fn prefix_lengths() -> impl Strategy<Value = usize> {
    prop_oneof![3 => Just(0), 2 => 1..63_usize, 1 => Just(63)]
}

/// Different hex digits in ascending order.
fn digits() -> impl Strategy<Value = Vec<char>> {
    subsequence(Vec::from_iter("0123456789abcdef".chars()), 0..=16)
}

/// Whether the message has entries, and no prefix that restricts their keys.
fn takes_any_entry(message: &Value) -> bool {
    let data = &message["data"];
    data["localData"].is_object() && data["prefix"].as_str().is_none_or(str::is_empty)
}

/// Adds entries with strings of `width` bytes, until the text has exactly `size` bytes. They
/// compress well, so even the longest text can fit into a datagram.
fn filled_to_size(mut message: Value, size: usize, width: usize) -> Value {
    let key = |number: usize| format!("filler-{number:03}");
    let entry = |width: usize| message::entry(json!("x".repeat(width)), 1, "n");
    message["data"]["localData"][key(0)] = entry(0);

    let room = size.saturating_sub(message.to_string().len());
    let entry_size = format!(",\"{}\":{}", key(0), entry(width)).len();

    // The first entry takes the bytes that remain after all entries of the full width.
    let entries = &mut message["data"]["localData"];
    entries[key(0)] = entry(room % entry_size);
    for number in 1..=room / entry_size {
        entries[key(number)] = entry(width);
    }
    message
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::strategy::ValueTree;
    use proptest::test_runner::TestRunner;

    use super::*;
    use crate::cases::values::seeded;
    use crate::oracle::{self, Extensions};

    fn sample() -> Vec<Value> {
        let messages = messages();
        let mut runner = TestRunner::new(seeded(1));
        (0..1_000).map(|_| messages.new_tree(&mut runner).unwrap().current()).collect()
    }

    #[test]
    fn every_message_is_accepted_with_its_extensions() {
        for message in sample() {
            let decoded = oracle::decode(message.to_string().as_bytes());
            assert!(decoded.message().is_some(), "{decoded:?}: {message}");
            let extended = Extensions::of(&message).added_to(&json!({}));
            assert_eq!(extended["run"], message["run"]);
            assert_eq!(extended["leases"], message["leases"]);
        }
    }

    #[test]
    fn every_field_of_every_type_occurs() {
        let mut seen = BTreeSet::new();
        for message in sample() {
            let kind = message["type"].as_str().unwrap();
            let fields =
                [&message, &message["data"]].map(|object| object.as_object().unwrap().keys());
            seen.extend(fields.into_iter().flatten().map(|field| format!("{kind} {field}")));
        }

        let envelope = "protocolVersion cluster type senderId address updated timestamp run data";
        let mut defined = BTreeSet::new();
        for (kind, fields) in [
            ("MEMBERSHIP", ""),
            ("PING", "pingId"),
            ("GOSSIP", "pingId heartbeats localData leases"),
            ("PONG", "pingId metadata heartbeats localData lease leases"),
            ("SYNC", "prefix digests localData more leases"),
        ] {
            let fields = envelope.split_whitespace().chain(fields.split_whitespace());
            defined.extend(fields.map(|field| format!("{kind} {field}")));
        }

        assert_eq!(seen, defined);
    }

    #[test]
    fn drawing_needs_only_half_of_the_default_stack() {
        let thread = std::thread::Builder::new().stack_size(1 << 20).spawn(sample).unwrap();
        assert_eq!(thread.join().unwrap().len(), 1_000);
    }

    #[test]
    fn texts_reach_both_size_limits_exactly() {
        let sizes = BTreeSet::from_iter(sample().iter().map(|message| message.to_string().len()));
        assert!(sizes.contains(&MAX_PACKET_SIZE));
        assert_eq!(sizes.last(), Some(&MAX_TEXT_SIZE));
    }
}
