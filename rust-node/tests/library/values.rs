//! A value is stored exactly, or refused with an explanation.

use std::time::Duration;

use mumbai_gossip::wire::Reason;
use mumbai_gossip::{Node, NodeError};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed, TestRunner};
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};

use crate::{config, soon, start, until};

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

fn runner(cases: u32) -> TestRunner {
    let rng_seed = RngSeed::Fixed(1);
    TestRunner::new(Config { cases, rng_seed, failure_persistence: None, ..Config::default() })
}

/// Short strings that include control characters, quotes and supplementary characters.
fn strings() -> impl Strategy<Value = String> {
    vec(any::<char>(), 0..5).prop_map(String::from_iter)
}

fn values() -> impl Strategy<Value = Value> {
    let scalar = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        (-(1_i64 << 53)..=1 << 53).prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        strings().prop_map(Value::from),
    ];
    scalar.prop_recursive(2, 6, 3, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..3).prop_map(Value::from),
            btree_map(strings(), inner, 0..3).prop_map(Value::from_iter),
        ]
    })
}

/// Equality in JSON, which has one number type. `Value` distinguishes `1.0` from `1`.
fn is_same(written: &Value, read: &Value) -> bool {
    match (written, read) {
        (Value::Number(a), Value::Number(b)) if a.is_f64() => a.as_f64() == b.as_f64(),
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_same(a, b))
        }
        (Value::Object(a), Value::Object(b)) => {
            a.len() == b.len() && a.iter().all(|(k, a)| b.get(k).is_some_and(|b| is_same(a, b)))
        }
        _ => written == read,
    }
}

#[test]
fn values_survive_reads_subscriptions_the_network_and_a_restart() {
    let runtime = runtime();
    let directory = tempfile::tempdir().unwrap();
    let builder = Node::builder(config("a")).state_dir(directory.path());
    let node = runtime.block_on(builder.clone().start()).unwrap();

    let round_trip = |(key, value): (String, Value)| {
        runtime.block_on(async {
            let key = format!("{}/{key}", node.statistics().await?.entries);
            let mut changes = node.watch_keys(&key);
            node.try_set(&key, value.clone()).await?;

            let read = node.get(&key).await?.unwrap();
            prop_assert!(is_same(&value, &read), "read {}", read);
            prop_assert_eq!(&node.entries(&key).await?[&key], &read);
            prop_assert_eq!(soon(changes.next()).await.unwrap()?.after, Some(read));
            Ok(())
        })
    };
    runner(200).run(&(strings(), values()), round_trip).unwrap();

    runtime.block_on(async {
        let written = node.entries("").await.unwrap();
        assert_eq!(written.len(), 200);

        let peer = Node::builder(config("b")).seed(node.local_addr().to_string());
        let peer = peer.start().await.unwrap();
        until(async || peer.statistics().await.unwrap().entries == written.len()).await;
        assert_eq!(peer.entries("").await.unwrap(), written);

        soon(node.stop()).await.unwrap();
        peer.kill().await;
        assert_eq!(builder.start().await.unwrap().entries("").await.unwrap(), written);
    });
}

#[test]
fn an_integer_keeps_all_its_digits_or_is_refused() {
    let runtime = runtime();
    let node = runtime.block_on(start());
    let integers = prop_oneof![
        any::<u64>().prop_map(Value::from),
        (any::<i64>(), 0_u32..12).prop_map(|(n, shift): (i64, u32)| json!(n >> shift)),
        any::<i64>().prop_map(|n| json!(n / 1_000 * 1_000)),
    ];

    let round_trip = |value: Value| {
        runtime.block_on(async {
            let before = node.get("k").await?;
            let expected = match node.try_set("k", value.clone()).await {
                Ok(()) => Some(value),
                Err(error) => {
                    prop_assert_eq!(error.kind, NodeError::Refused(Reason::EntryShape));
                    prop_assert!(value.as_i64().is_none_or(|n| n.unsigned_abs() > 1 << 53));
                    before
                }
            };
            prop_assert_eq!(node.get("k").await?, expected);
            Ok(())
        })
    };
    runner(500).run(&integers, round_trip).unwrap();
}

#[tokio::test]
async fn a_refusal_names_the_key_and_the_problem() {
    let mut config = config("a");
    config.parameters.max_entries = 1;
    let node = Node::start(config).await.unwrap();
    node.try_set("first", json!(1)).await.unwrap();

    let deep = (0..29).fold(json!(1), |inner, _| json!([inner]));
    for (key, value, reason, start) in [
        ("", json!(1), Reason::EntryKey, "'': the key is 0 bytes"),
        ("id", json!([u64::MAX]), Reason::EntryShape, "'id': 18446744073709551615 has too many"),
        ("a\nb", deep, Reason::EntryShape, r"'a\nb': the value is nested more than 28"),
        ("k", json!(1), Reason::EntryCapacity, "'k': the store is full; delete keys, or raise `P"),
    ] {
        let error = node.try_set(key, value).await.unwrap_err();
        assert_eq!(error.key, key);
        assert_eq!(error.kind, NodeError::Refused(reason));
        assert!(error.to_string().starts_with(&format!("cannot store {start}")), "{error}");
    }

    let error = node.try_set("é".repeat(100_000), json!(1)).await.unwrap_err().to_string();
    assert!(error.len() < 1_000, "{error}");
    assert!(error.contains("the key is 200000 bytes"), "{error}");

    soon(node.stop_confirmed(Duration::ZERO)).await;
    let error = node.try_register_leased("k", json!(1), Duration::MAX).await.unwrap_err();
    assert_eq!(error.to_string(), "cannot store 'k': the node has stopped");
}

#[test]
fn the_size_in_a_refusal_tells_exactly_how_much_to_remove() {
    let runtime = runtime();
    let node = runtime.block_on(start());

    let check = |(key, value, is_registration): (String, Value, bool)| {
        let write = |padding: usize| {
            let key = format!("k{key}");
            let value = json!(["x".repeat(padding), value]);
            if is_registration {
                runtime.block_on(node.try_register(key, value))
            } else {
                runtime.block_on(node.try_set(key, value))
            }
        };

        let message = write(1_000).unwrap_err().to_string();
        let (_, sizes) = message.rsplit_once("the entry is").unwrap();
        let sizes: Vec<usize> = sizes.split([' ', ';']).filter_map(|it| it.parse().ok()).collect();
        let excess = sizes[0] - sizes[1];

        let fitting = 1_000 - excess;
        prop_assert!(write(fitting).is_ok(), "{}", message);
        prop_assert!(write(fitting + 1).is_err(), "{}", message);
        Ok(())
    };
    runner(100).run(&(strings(), values(), any::<bool>()), check).unwrap();
}
