//! Calls that wait: reads on a loading node, and flushes.

use std::time::Duration;

use mumbai_gossip::{FlushError, Node};
use serde_json::json;

use crate::{DEADLINE, config, soon, start, start_with_silent_seed};

#[tokio::test]
async fn reads_and_deletions_right_after_a_start_find_the_keys_of_the_cluster() {
    let peer = start().await;
    for key in ["read", "deleted"] {
        peer.try_set(key, json!(1)).await.unwrap();
    }

    let node = Node::builder(config("b")).seed(peer.local_addr().to_string());
    let node = node.start().await.unwrap();
    let (value, entries, deletion) =
        tokio::join!(node.get("read"), node.entries("r"), node.delete("deleted"));
    assert_eq!(value, Ok(Some(json!(1))));
    assert_eq!(json!(entries.unwrap()), json!({"read": 1}));
    assert_eq!(deletion, Ok(()));
}

#[tokio::test]
async fn a_waiting_read_gets_its_key_at_once_and_a_cancelled_deletion_does_nothing() {
    let (node, _seed) = start_with_silent_seed().await;
    tokio::select! {
        biased;
        _ = node.delete("k") => panic!("the deletion did not wait"),
        _ = node.members() => {}
    }

    tokio::select! {
        biased;
        _ = node.get("absent") => panic!("a read waited although its key was there"),
        (value, _) = async { tokio::join!(biased; node.get("k"), node.try_set("k", json!(1))) } => {
            assert_eq!(value, Ok(Some(json!(1))));
        }
    }
    node.kill().await;
}

#[tokio::test]
async fn a_flush_fails_without_a_peer_and_succeeds_once_a_peer_has_the_writes() {
    let node = start().await;
    node.flush(Duration::ZERO).await.unwrap();
    for key in ["b", "a"] {
        node.try_set(key, json!(1)).await.unwrap();
    }

    let error = soon(node.flush(Duration::from_millis(10))).await.unwrap_err();
    assert_eq!(error.keys(), ["a", "b"]);
    assert!(error.to_string().contains(r#"2 of this node's writes yet, such as "a""#), "{error}");

    let peer = Node::builder(config("b")).seed(node.local_addr().to_string());
    let peer = peer.start().await.unwrap();
    node.flush(DEADLINE).await.unwrap();
    assert_eq!(peer.statistics().await.unwrap().entries, 2);
}

#[tokio::test]
async fn a_flush_ends_when_its_node_leaves() {
    let (node, _seed) = start_with_silent_seed().await;
    let stop = async {
        node.members().await.unwrap();
        node.stop_confirmed(Duration::ZERO).await
    };

    let (flushed, _) = soon(async { tokio::join!(biased; node.flush(Duration::MAX), stop) }).await;
    assert_eq!(flushed.unwrap_err().keys(), ["unsent"]);
    assert_eq!(node.flush(DEADLINE).await, Err(FlushError::Stopped));
}
