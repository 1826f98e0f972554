//! Calls that wait: reads on a loading node, and flushes.

use std::fs::File;
use std::net::UdpSocket;
use std::time::{Duration, SystemTime};

use mumbai_gossip::{Config, FlushError, Node, NodeError};
use serde_json::json;

use crate::saved_state::{builder, write_old_state};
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
async fn a_node_that_never_loads_fails_only_the_calls_that_depend_on_a_missing_key() {
    let (node, silent) = start_with_silent_seed().await;
    let seed = silent.local_addr().unwrap();
    let calls = async { tokio::join!(node.get("k"), node.entries(""), node.delete("k")) };
    let (value, entries, deletion) = soon(calls).await;
    for error in [value.unwrap_err(), entries.unwrap_err(), deletion.unwrap_err()] {
        assert!(matches!(error, NodeError::NotLoaded { .. }));
        // A `main` that returns the error prints it like this.
        let printed = format!("{error:?}");
        assert!(printed.contains(&format!("waits for its seeds ({seed})")), "{printed}");
    }

    node.try_set("k", json!(1)).await.unwrap();
    assert_eq!(node.get("k").await, Ok(Some(json!(1))));

    // Once ready, the node reports its keys again, even more than a subscription holds.
    let mut changes = node.watch_keys("").limit(1);
    drop(silent);
    let _seed = Node::start(Config::new("seed", seed)).await.unwrap();
    soon(node.loaded()).await.unwrap();
    node.kill().await;
    for key in ["k", "unsent"] {
        assert_eq!(changes.next().await.unwrap().unwrap().key, key);
    }
}

#[tokio::test]
async fn a_seed_that_reaches_the_own_socket_is_the_node_itself() {
    for own in ["localhost", "127.0.0.1"] {
        let listen = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        // As behind a port mapping, the node advertises an address that none of its seeds has.
        let config = Config::new("a", "127.0.0.1:9".parse().unwrap());
        let node = Node::builder(config).listen(listen).seed(format!("{own}:{}", listen.port()));
        let node = node.start().await.unwrap();
        assert_eq!(soon(node.get("k")).await, Ok(None), "{own}");
    }
}

#[tokio::test]
async fn after_a_long_absence_no_read_returns_a_key_that_was_deleted_meanwhile() {
    let [stayed, returned] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    write_old_state(stayed.path(), r#""deleted":true,"timestamp":9,"value":null"#);
    write_old_state(returned.path(), r#""timestamp":8,"value":1"#);
    let lock = File::create(returned.path().join("lock")).unwrap();
    lock.set_modified(SystemTime::now() - Duration::from_hours(48)).unwrap();

    let peer = Node::builder(config("a")).state_dir(stayed.path()).start().await.unwrap();
    let node = builder(returned.path()).seed(peer.local_addr().to_string()).start().await.unwrap();
    assert_eq!(soon(node.get("k")).await, Ok(None));
}

#[tokio::test]
async fn changes_that_arrive_while_reads_wait_do_not_count_toward_the_limit_of_a_subscription() {
    let (node, _seed) = start_with_silent_seed().await;
    let mut changes = node.watch_keys("k").limit(1);
    for number in 0..3 {
        node.try_set("k", json!(number)).await.unwrap();
    }
    node.kill().await;

    for number in 0..3 {
        assert_eq!(changes.next().await.unwrap().unwrap().after, Some(json!(number)));
    }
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
