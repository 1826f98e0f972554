//! The reference decoder agrees with the golden vectors, which another program made.

use conformance_runner::cluster::{Cluster, Setup, mixed};
use conformance_runner::oracle::pattern::difference;
use conformance_runner::oracle::sealed::{key_line, own_key};
use conformance_runner::oracle::{self, Decoded, Keyring, Sender, TrafficChecker};
use conformance_runner::spec::fixtures::{self, Decode, Digest, KeyFileVector, Legacy, load};
use conformance_runner::spec::message;
use conformance_runner::verdict::Violation;
use serde_json::{Value, json};
use simulation::time::Micros;

use crate::assert_none;

/// Describes how the result of `decode` differs from what the vector expects, if it does.
fn mismatch(id: &str, vector: &Decode, decode: fn(&[u8]) -> Decoded) -> Option<String> {
    let decoded = match vector.keys.as_deref().and_then(Keyring::read) {
        None => decode(&vector.datagram),
        Some(keyring) => match keyring.open(&vector.datagram, vector.wall) {
            Ok(frame) => decode(&frame),
            Err(reason) => Decoded::Rejected { reason },
        },
    };
    let answer = decoded.to_value();

    if vector.or_reasons.iter().any(|reason| answer["reason"] == **reason) {
        return None;
    }
    let found = difference(&vector.expect, &answer, "answer")?;
    Some(format!("{id}: {:?}", found.lines()))
}

#[test]
fn the_oracle_decodes_every_vector_as_it_expects() {
    let mut wrong = Vec::new();
    for vector in load::<Decode>().0 {
        wrong.extend(mismatch(&vector.id, &vector.data, oracle::decode));
    }
    for vector in load::<Legacy>().0 {
        wrong.extend(mismatch(&vector.id, &vector.data.0, oracle::decode_legacy));
    }
    assert_none("vectors are decoded otherwise", &wrong);
}

#[test]
fn the_oracle_seals_every_vector_to_the_same_bytes() {
    let mut wrong = Vec::new();
    for fixtures::Vector { id, data, .. } in load::<Decode>().0 {
        let Some(keyring) = data.keys.as_deref().and_then(Keyring::read) else { continue };
        if data.frame.is_empty() {
            continue;
        }

        // The key's id follows the datagram's first byte.
        let key = keyring.keys.iter().find(|key| data.datagram.get(1..5) == Some(&key.id()));
        let time = || oracle::sealed::time(&data.datagram);
        let sealed = key.map(|key| key.seal(&data.frame, time()));
        if sealed != Some(data.datagram) {
            wrong.push(id);
        }
    }
    assert_none("vectors are sealed to other bytes", &wrong);
}

#[test]
fn the_oracle_reads_every_key_file_as_its_vector_expects() {
    let mut wrong = Vec::new();
    for fixtures::Vector { id, data, .. } in load::<KeyFileVector>().0 {
        let ids = |keyring: Keyring| -> Value {
            keyring.keys.iter().map(|key| hex::encode(key.id())).collect()
        };
        if Keyring::read(&data.keys).map_or(Value::Null, ids) != data.expect["ids"] {
            wrong.push(id);
        }
    }
    assert_none("key files are read otherwise", &wrong);
}

#[test]
fn the_judge_names_the_requirement_that_a_node_with_keys_breaks() {
    const NOW: u64 = 1_760_000_000_000;
    let keyring = Keyring::read(&[0, 1].map(key_line).concat());
    let sender = Sender { keyring, ..Sender::default() };
    let broken = |datagram: &[u8]| {
        let judged = oracle::check_datagram(datagram, &sender, Some(NOW..=NOW));
        judged.err().map(|violation| violation.requirement.as_str())
    };

    let entries = json!({"k": message::entry(json!("x".repeat(300)), 5, "iut")});
    let text = |data: Value| {
        let gossip =
            message::envelope("GOSSIP", "iut", ([127, 0, 0, 1], 9000).into(), 5, NOW, data);
        gossip.to_string().into_bytes()
    };
    let valid = text(json!({"localData": entries}));
    let compressed = oracle::frame::deflate(&valid, 6);
    let mixed = text(json!({"localData": entries, "heartbeats": {"127.0.0.1:9001": 1}}));

    assert_eq!(broken(&own_key(0).seal(&valid, NOW)), None);
    for (what, datagram, requirement) in [
        ("plain", valid.clone(), "MGP1-SEA-001"),
        ("second key", own_key(1).seal(&valid, NOW), "MGP1-SEA-001"),
        ("other time", own_key(0).seal(&valid, NOW - 1), "MGP1-SEA-001"),
        ("constant salt", own_key(0).seal_with_salt(&valid, NOW, [0; 10]), "MGP1-SEA-001"),
        ("compressed entries", own_key(0).seal(&compressed, NOW), "MGP1-SEA-002"),
        ("entries beside heartbeats", own_key(0).seal(&mixed, NOW), "MGP1-SEA-002"),
    ] {
        assert_eq!(broken(&datagram), Some(requirement), "{what}");
    }
}

#[test]
fn the_oracle_finds_the_digests_of_every_vector() {
    let mut wrong = Vec::new();
    for fixtures::Vector { id, data, .. } in load::<Digest>().0 {
        let mut entries = Vec::new();
        for (key, entry) in &data.local_data {
            if let Ok(entry) = oracle::store::Entry::check(key, entry) {
                entries.push((key, entry));
            }
        }

        for (prefix, wanted) in &data.digests {
            let entries = entries.iter().map(|(key, entry)| (key.as_str(), entry));
            let found = oracle::store::prefix_digest(prefix, entries);
            if json!(found) != *wanted {
                wrong.push(format!("{id}: {prefix:?} has {found:?}, not {wanted}"));
            }
        }
    }
    assert_none("digests are other ones", &wrong);
}

fn sent(kind: &str, data: Value) -> Value {
    message::envelope(kind, "iut", ([127, 0, 0, 1], 9000).into(), 5, 7, data)
}

/// The requirement that the oracle finds violated by this message of the node `iut`.
fn broken(message: &Value) -> Option<&'static str> {
    let sender = Sender {
        id: Some("iut".to_owned()),
        address: Some("127.0.0.1:9000".to_owned()),
        metadata: Some(json!({})),
        updated: Some(5),
        ..Sender::default()
    };
    oracle::check_datagram(message.to_string().as_bytes(), &sender, Some(7..=7))
        .err()
        .map(|violation| violation.requirement.as_str())
}

#[test]
fn the_judge_names_the_requirement_that_a_sent_datagram_breaks() {
    let gossip = |data: Value| sent("GOSSIP", data);
    let entry = message::entry(json!(1), 5, "iut");

    assert_eq!(broken(&gossip(json!({"localData": {"k": entry}}))), None);
    for (message, requirement) in [
        (gossip(json!({"pad": "x".repeat(1_400)})), "MGP1-FRM-002"),
        (message::without(gossip(json!({})), "updated"), "MGP1-ENV-001"),
        (message::with(gossip(json!({})), "timestamp", json!(8)), "MGP1-ENV-001"),
        (message::with(gossip(json!({})), "address", json!("127.0.0.1:9")), "MGP1-ENV-002"),
        (sent("PING", json!({})), "MGP1-ENV-007"),
        (sent("PONG", json!({"pingId": "a", "metadata": {"a": 1}})), "MGP1-LIV-001"),
        (gossip(json!({"heartbeats": {"127.0.0.1:9000": 1}})), "MGP1-DIS-002"),
        (gossip(json!({"localData": {"k": {}}})), "MGP1-STO-005"),
    ] {
        assert_eq!(broken(&message), Some(requirement), "{message}");
    }
}

#[test]
fn a_long_text_that_is_not_compressed_is_advised_against() {
    let message = sent("GOSSIP", json!({"pad": "x".repeat(300)})).to_string();
    let judged = oracle::check_datagram(message.as_bytes(), &Sender::default(), None).unwrap();
    assert_eq!(judged.advice.unwrap().requirement, "MGP1-FRM-003");
}

/// Checks the messages that a node sends to a member, at these times, after the member has probed
/// the node with the `pingId` `q`.
fn watched(sends: &[(u64, Value)]) -> Result<(), Violation> {
    let peer = ([127, 0, 0, 1], 9001).into();
    let mut checker = TrafficChecker::new(Sender::default(), [], 1_000);

    let first = sent("PING", json!({"pingId": "first-question"})).to_string();
    checker.sent(peer, first.as_bytes(), 0, None)?;
    for (kind, id) in [("PONG", "first-question"), ("GOSSIP", "q")] {
        let message = message::envelope(kind, "p1", peer, 1, 1, json!({"pingId": id}));
        checker.received(peer, message.to_string().as_bytes(), 1);
    }

    for (at, message) in sends {
        checker.sent(peer, message.to_string().as_bytes(), *at, None)?;
    }
    checker.settled()
}

#[test]
fn the_watch_names_the_requirement_that_several_datagrams_break() {
    let pong = || (1, sent("PONG", json!({"pingId": "q"})));
    let asks = |at: u64, kind: &str, id: &str| (at, sent(kind, json!({"pingId": id})));

    let entries = json!({"k": message::entry(json!(1), 5, "iut")});
    let outside_prefix = (2, sent("SYNC", json!({"prefix": "0", "localData": entries})));

    assert_eq!(watched(&[pong(), asks(600, "GOSSIP", "short")]), Ok(()));
    for (sends, requirement) in [
        (vec![], "MGP1-LIV-001"),
        (vec![pong(), pong()], "MGP1-LIV-001"),
        (vec![pong(), asks(600, "GOSSIP", "first-question")], "MGP1-ENV-007"),
        (vec![pong(), asks(400, "PING", "second-question")], "MGP1-DIS-005"),
        (vec![pong(), outside_prefix], "MGP1-SYN-003"),
    ] {
        assert_eq!(watched(&sends).unwrap_err().requirement, requirement, "{sends:?}");
    }
}

#[test]
fn an_empty_datagram_is_rejected_with_its_reason() {
    assert_eq!(oracle::decode(b""), Decoded::Rejected { reason: "size.empty" });
}

/// After its pause, a node may do what is overdue when it gets a datagram, even an invalid one.
#[test]
fn nodes_that_resume_after_a_pause_violate_no_requirement() {
    let mut adapter = mixed(&["rust".to_owned()]).unwrap();
    let mut cluster = Cluster::new(&mut adapter, Setup::new(30, 1)).unwrap();
    cluster.run_for(Micros::seconds(10)).unwrap();

    for node in 0..30 {
        cluster.pause(node);
        cluster.run_for(Micros::seconds(8)).unwrap();
        cluster.resume(node).unwrap();
    }
    cluster.run_for(Micros::seconds(1)).unwrap();
}

#[test]
fn the_oracle_depends_on_no_crate_of_this_repository() {
    let lock: toml::Table = include_str!("../../../../Cargo.lock").parse().unwrap();
    let packages = lock["package"].as_array().unwrap();
    let named = |name: &str| {
        packages.iter().find(|package| package["name"].as_str() == Some(name)).unwrap()
    };

    for dependency in named("conformance-oracle")["dependencies"].as_array().unwrap() {
        let name = dependency.as_str().unwrap().split(' ').next().unwrap();
        // Only crates from a registry have a `source`.
        assert!(named(name).get("source").is_some(), "the oracle depends on {name}");
    }
}
