//! `wire`: datagrams to messages and back, without a node.

use std::net::SocketAddr;
use std::sync::Arc;

use mumbai_gossip::wire::{
    CanonicalJson, Data, DecodeOptions, Decoded, Dialect, Digests, Entry, Heartbeats, Message,
    Reason, SizeLimits, Skipped, TooLarge, Type, decode, encode, outcome_json,
};
use serde_json::json;

fn entry() -> Entry {
    let value = CanonicalJson::from_value(&json!([1, "é"])).unwrap();
    let (key, source_node) = ("k".to_owned(), "p1".to_owned());
    Entry { key, value, timestamp: 8, source_node, deleted: false, registered: false }
}

fn gossip() -> Message {
    let address: SocketAddr = "127.0.0.1:9001".parse().unwrap();
    let heartbeats: Heartbeats = vec![("127.0.0.1:9002".parse().unwrap(), 3)];
    let data = Data {
        ping_id: Some("x".into()),
        heartbeats: Some(heartbeats),
        local_data: Some(vec![Arc::new(entry())]),
        ..Data::default()
    };
    Message {
        dialect: None,
        cluster: String::new(),
        kind: Type::Gossip,
        sender_id: "p1".into(),
        address,
        updated: 7,
        timestamp: 8,
        data,
    }
}

#[test]
fn message_is_encoded_and_decoded() {
    let message = gossip();
    let datagram: Vec<u8> = encode(&message, SizeLimits::default()).unwrap();
    let decoded: Decoded = decode(&datagram, DecodeOptions::default()).unwrap();
    assert_eq!(decoded, Decoded { message, skipped: Vec::new() });
}

#[test]
fn message_of_the_pong_type_has_metadata() {
    let metadata = CanonicalJson::from_value(&json!({"office": "worli"})).unwrap();
    let data = Data { ping_id: Some("x".into()), metadata: Some(metadata), ..Data::default() };
    let message = Message { kind: Type::Pong, data, ..gossip() };
    let datagram = encode(&message, SizeLimits::default()).unwrap();
    assert_eq!(decode(&datagram, DecodeOptions::default()).unwrap().message, message);
}

#[test]
fn message_of_the_sync_type_has_digests() {
    let mut digests: Digests = [None; 16];
    digests[3] = Some(7);
    let request = Data { prefix: Some("0a".into()), digests: Some(digests), ..Data::default() };
    let response = Data {
        prefix: Some("0a".into()),
        local_data: Some(Vec::new()),
        more: Some("3".into()),
        ..Data::default()
    };
    for data in [request, response] {
        let message = Message { kind: Type::Sync, data, ..gossip() };
        let datagram = encode(&message, SizeLimits::default()).unwrap();
        assert_eq!(decode(&datagram, DecodeOptions::default()).unwrap().message, message);
    }
}

#[test]
fn message_that_is_too_large_is_refused() {
    let sizes = SizeLimits { max_packet_size: 10, compression_threshold: 1_000 };
    let TooLarge { bytes, limit } = encode(&gossip(), sizes).unwrap_err();
    assert!(bytes > limit && limit == 10);
}

#[test]
fn decoder_takes_only_messages_of_its_cluster() {
    let datagram = encode(&gossip(), SizeLimits::default()).unwrap();
    let other = DecodeOptions { cluster: Some("other"), legacy: false };
    assert_eq!(decode(&datagram, other), Err(Reason::ClusterMismatch));
}

#[test]
fn decoder_takes_version_0_if_told() {
    let text =
        br#"{"type":"PING","senderId":"p1","data":{"pingId":"x"},"timestamp":8,"messageId":"m"}"#;
    assert_eq!(decode(text, DecodeOptions::default()), Err(Reason::VersionUnsupported));
    let decoded = decode(text, DecodeOptions { cluster: None, legacy: true }).unwrap();
    assert_eq!(decoded.message.dialect, Some(Dialect::Java));
    assert_ne!(Dialect::Java, Dialect::Python);
}

#[test]
fn decoder_skips_invalid_items() {
    let text = br#"{"protocolVersion":1,"type":"GOSSIP","senderId":"p1","address":"127.0.0.1:9001","updated":7,"timestamp":8,"data":{"localData":{"k":1}}}"#;
    let decoded = decode(text, DecodeOptions::default()).unwrap();
    assert_eq!(decoded.skipped, [Skipped { name: "k".into(), reason: Reason::EntryShape }]);
    let line: String = outcome_json(&Ok(decoded));
    assert!(line.contains(r#""verdict":"accepted""#), "{line}");
    assert_eq!(
        outcome_json(&Err(Reason::SizeEmpty)),
        r#"{"reason":"size.empty","verdict":"rejected"}"#
    );
}

#[test]
fn entry_has_a_canonical_form_and_a_digest() {
    let entry = entry();
    assert_eq!(entry.check(), Ok(()));
    assert_eq!(entry.canonical(), r#""k":{"sourceNode":"p1","timestamp":8,"value":[1,"é"]}"#);
    let digest: u64 = entry.digest();
    assert_eq!(digest, entry.clone().digest());
    assert_eq!(Entry { key: String::new(), ..entry }.check(), Err(Reason::EntryKey));
}

#[test]
fn canonical_json_holds_any_value() {
    let value = json!({"b": 1, "a": null});
    let canonical: CanonicalJson = CanonicalJson::from_value(&value).unwrap();
    assert_eq!((canonical.as_str(), canonical.to_value()), (r#"{"a":null,"b":1}"#, value));
    assert!(CanonicalJson::null().is_null() && CanonicalJson::empty_object().is_empty_object());
}

#[test]
fn types_have_the_names_of_the_wire() {
    let names =
        [Type::Gossip, Type::Ping, Type::Pong, Type::Membership, Type::Sync].map(Type::name);
    assert_eq!(names, ["GOSSIP", "PING", "PONG", "MEMBERSHIP", "SYNC"]);
}
