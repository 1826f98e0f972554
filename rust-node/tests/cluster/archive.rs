//! Deletions whose tombstones have expired (chapter 21). The suite's timelines check the
//! requirements themselves.

use std::sync::Arc;

use mumbai_gossip::protocol::{Config, Event, Snapshot};
use mumbai_gossip::wire::{CanonicalJson, Entry, Type};
use serde_json::json;

use crate::network::{Network, host};

const RETENTION: u64 = 5_000;
const MAX_ARCHIVED: u64 = 65_536;

fn forgetful(config: &mut Config) {
    config.parameters.tombstone_retention = RETENTION;
}

fn delete_and_expire(net: &mut Network, key: &str) {
    net.call(host(0), |machine, now| machine.delete(now, key)).unwrap();
    net.run(RETENTION + 1_000);
}

/// Node 1 saves the keys `live` and `gone`, and returns after the tombstone of `gone` has expired.
fn after_missed_deletion() -> Network {
    let mut net = Network::cluster(2, 1, forgetful);
    net.set(host(0), "live", 1);
    net.set(host(0), "gone", 1);
    net.run(4_000);

    let saved = net.machine(host(1)).snapshot();
    net.kill(host(1));
    delete_and_expire(&mut net, "gone");

    let mut config = Config::new("node-1", host(1));
    forgetful(&mut config);
    net.restart(config, 0, Some(saved));
    net
}

fn keys(net: &Network, node: usize) -> Vec<&str> {
    net.machine(host(node)).entries("").map(|entry| entry.key.as_str()).collect()
}

fn saved_keys(net: &Network) -> Vec<String> {
    net.machine(host(0)).snapshot().entries.iter().map(|entry| entry.key.clone()).collect()
}

fn warnings(net: &mut Network) -> Vec<String> {
    net.call(host(0), |machine, _| machine.take_warnings())
}

#[test]
fn a_returning_node_reports_the_deletion_that_it_has_missed() {
    let mut net = after_missed_deletion();
    net.run(60_000);

    let changes = net.events(host(1)).into_iter().filter_map(|event| match event {
        Event::Entry { key, after, .. } => Some((key, after)),
        _ => None,
    });
    assert_eq!(Vec::from_iter(changes), [("gone".to_owned(), None)]);
    assert_eq!([keys(&net, 0), keys(&net, 1)], [["live"], ["live"]]);
    assert_eq!(warnings(&mut net), [""; 0]);
}

#[test]
fn a_member_that_keeps_a_deleted_key_is_named_once() {
    let mut net = after_missed_deletion();
    net.omits = Some(|message| message.kind == Type::Gossip && message.data.ping_id.is_none());
    net.run(120_000);

    let [warning] = &warnings(&mut net)[..] else { panic!("not exactly one warning") };
    assert!(warning.starts_with(&format!("node-1 at {} keeps sending the key \"gone\"", host(1))));
    assert!(warning.contains("delete the key on that node"), "{warning}");
    assert_eq!(keys(&net, 0), ["live"]);
}

#[test]
fn the_snapshot_has_a_tombstone_that_has_expired() {
    let mut net = Network::cluster(1, 1, forgetful);
    net.set(host(0), "gone", 1);
    delete_and_expire(&mut net, "gone");

    assert_eq!(net.machine(host(0)).tombstone_count(), 0);
    assert_eq!(saved_keys(&net), ["gone"]);
}

#[test]
fn the_tombstone_of_a_registration_is_not_archived() {
    let mut net = Network::cluster(1, 1, forgetful);
    net.call(host(0), |machine, now| machine.register(now, "service", &json!(1))).unwrap();
    delete_and_expire(&mut net, "service");

    assert_eq!(saved_keys(&net), [""; 0]);
}

#[test]
fn a_restart_archives_the_newest_expired_tombstones_and_stores_none() {
    let tombstone = |timestamp| {
        Arc::new(Entry {
            key: format!("k{timestamp}"),
            value: CanonicalJson::null(),
            timestamp,
            source_node: "n".to_owned(),
            deleted: true,
            registered: false,
        })
    };
    let entries = (1..=MAX_ARCHIVED + 1).rev().map(tombstone).collect();
    let saved = Snapshot { updated: 1, members: Vec::new(), entries };
    let mut net = Network::new(1);
    net.restart(Config::new("node-0", host(0)), 0, Some(saved));

    let archived = saved_keys(&net);
    assert_eq!(net.machine(host(0)).tombstone_count(), 0);
    assert_eq!(archived.len() as u64, MAX_ARCHIVED);
    assert!(!archived.contains(&"k1".to_owned()));
}

#[test]
fn a_version_0_node_neither_restores_a_deleted_key_nor_gets_a_reply() {
    let mut net = Network::cluster(1, 1, |config| {
        forgetful(config);
        config.legacy = true;
    });
    net.set(host(0), "gone", 1);
    delete_and_expire(&mut net, "gone");

    let old = json!({"value": 1, "timestamp": 1});
    let data = json!({"localData": {"gone": old, "new": old}});
    let gossip = json!({"type": "GOSSIP", "senderId": "old", "timestamp": 1, "data": data});
    net.send(host(9), host(0), gossip.to_string().into_bytes());
    net.run(1_000);

    assert_eq!(keys(&net, 0), ["new"]);
    assert_eq!(net.bytes, 0);
}
