//! What a node guarantees about its state directory.

use std::assert_matches;
use std::fs;
use std::path::Path;

use mumbai_gossip::protocol::ConfigError;
use mumbai_gossip::{Node, NodeBuilder, StartError, StateError, StopError};
use serde_json::json;

use crate::{DEADLINE, config, soon, start, start_with_silent_seed, until};

pub fn builder(directory: &Path) -> NodeBuilder {
    Node::builder(config("b")).state_dir(directory)
}

/// Each save first writes this file, so a directory in its place makes saves fail.
pub fn obstruct_saves(directory: &Path) {
    fs::create_dir(directory.join("state.json.new")).unwrap();
}

#[tokio::test]
async fn an_empty_path_is_refused() {
    let error = builder(Path::new("")).start().await.unwrap_err();
    assert_matches!(error, StartError::Config(ConfigError::EmptyStateDir), "{error}");
}

#[tokio::test]
async fn a_state_stays_damaged_across_restarts_until_the_node_is_ready() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("state.json"), "{").unwrap();
    let (loading_peer, _silent) = start_with_silent_seed().await;
    for _ in 0..2 {
        let node = builder(directory.path()).seed(loading_peer.local_addr().to_string());
        let node = node.start().await.unwrap();
        until(async || node.is_synchronized().await.unwrap()).await;
        node.stop().await.unwrap();
        let error = builder(directory.path()).start().await.unwrap_err();
        assert_matches!(error, StartError::State(StateError::Damaged { .. }), "{error}");
    }
    assert_eq!(fs::read_to_string(directory.path().join("state.json.invalid")).unwrap(), "{");
    assert!(!directory.path().join("state.json.invalid.2").exists());
    loading_peer.kill().await;

    let empty_peer = start().await;
    let node = builder(directory.path()).seed(empty_peer.local_addr().to_string());
    let node = node.start().await.unwrap();
    soon(node.loaded()).await.unwrap();
    node.stop().await.unwrap();
    builder(directory.path()).start().await.unwrap().kill().await;
}

#[tokio::test]
async fn a_stop_that_neither_saves_nor_delivers_fails_once_after_releasing_everything() {
    let directory = tempfile::tempdir().unwrap();
    // This snapshot names no journal, so only another snapshot could save the write.
    write_old_state(directory.path(), r#""timestamp":8,"value":0"#);
    obstruct_saves(directory.path());
    let node = builder(directory.path()).start().await.unwrap();
    node.try_set("k", json!(1)).await.unwrap();

    let error = soon(node.stop()).await.unwrap_err();
    assert_matches!(error, StopError::NotSaved { .. }, "{error}");
    assert!(error.to_string().contains("state.json"), "{error}");

    builder(directory.path()).listen(node.local_addr()).start().await.unwrap().kill().await;
    node.stop().await.unwrap();
}

/// A state with one entry for the key `k`, which is decades old.
pub fn write_old_state(directory: &Path, fields: &str) {
    let entries = format!(r#""k":{{"sourceNode":"a",{fields}}}"#);
    let state =
        format!(r#"{{"cluster":"","entries":{{{entries}}},"members":[],"updated":5,"version":1}}"#);
    fs::write(directory.join("state.json"), state).unwrap();
}

#[tokio::test]
async fn an_archived_tombstone_survives_restarts_and_deletes_the_key_of_a_returning_node() {
    let [stayed, returned] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    write_old_state(stayed.path(), r#""deleted":true,"timestamp":9,"value":null"#);
    write_old_state(returned.path(), r#""timestamp":8,"value":1"#);
    for _ in 0..2 {
        let node = builder(stayed.path()).start().await.unwrap();
        assert_eq!(node.tombstone_usage().await.unwrap().held, 0);
        assert!(node.stop_confirmed(DEADLINE).await, "the archive needs no confirmation");
    }

    let mut syncs_often = config("a");
    syncs_often.parameters.sync_interval = 100;
    let peer = Node::builder(syncs_often).state_dir(stayed.path()).start().await.unwrap();
    let node = builder(returned.path()).seed(peer.local_addr().to_string()).start().await.unwrap();

    let state = || fs::read_to_string(returned.path().join("state.json")).unwrap();
    until(async || state().contains("deleted")).await;
    assert_eq!(node.get("k").await, Ok(None));
    assert_eq!(peer.get("k").await, Ok(None));
}
