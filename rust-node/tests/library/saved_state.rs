//! What a node guarantees about its state directory.

use std::assert_matches;
use std::fs;
use std::net::UdpSocket;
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

#[cfg(unix)]
#[tokio::test]
async fn new_files_and_directories_are_private_and_an_existing_directory_keeps_its_mode() {
    use std::os::unix::fs::PermissionsExt;
    let existing = tempfile::tempdir().unwrap();
    fs::set_permissions(&existing, fs::Permissions::from_mode(0o755)).unwrap();
    for directory in ["", "new/state"] {
        let node = builder(&existing.path().join(directory)).start().await.unwrap();
        node.try_set("k", json!(1)).await.unwrap();
        node.kill().await;
    }

    let mode =
        |path| fs::metadata(existing.path().join(path)).unwrap().permissions().mode() & 0o777;
    assert_eq!(["", "new", "new/state"].map(mode), [0o755, 0o700, 0o700]);
    for file in fs::read_dir(existing.path().join("new/state")).unwrap() {
        assert_eq!(file.unwrap().metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
}

#[cfg(unix)]
#[tokio::test]
async fn a_stop_saves_an_unchanged_state_whose_directory_was_removed() {
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("state");
    let node = builder(&directory).start().await.unwrap();
    node.try_set("k", json!(1)).await.unwrap();
    node.stop().await.unwrap();

    let node = builder(&directory).start().await.unwrap();
    fs::remove_dir_all(&directory).unwrap();
    node.stop().await.unwrap();
    assert_eq!(builder(&directory).start().await.unwrap().get("k").await, Ok(Some(json!(1))));
}

#[tokio::test]
async fn a_node_that_is_its_own_seed_does_not_start_with_a_damaged_state() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("state.json");
    fs::write(&file, "{").unwrap();

    let address = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    for host in ["127.0.0.1", "localhost"] {
        let node = builder(directory.path()).listen(address);
        let error = node.seed(format!("{host}:{}", address.port())).start().await.unwrap_err();
        assert_matches!(error, StartError::State(StateError::Damaged { .. }), "{error}");
        assert_eq!(fs::read_to_string(&file).unwrap(), "{");
    }
}

#[tokio::test]
async fn a_start_names_the_cause_if_the_state_is_unreadable_or_in_utf_16() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("state.json");
    let error = async || builder(directory.path()).start().await.unwrap_err().to_string();

    for text in [&b"\xFF\xFE{\0}\0"[..], b"\0{\0}"] {
        fs::write(&file, text).unwrap();
        let error = error().await;
        assert!(error.contains("the file is UTF-16"), "{error}");
    }

    // Not even root can read a directory as a file.
    fs::remove_file(&file).unwrap();
    fs::create_dir(&file).unwrap();
    let error = error().await;
    assert!(error.starts_with(&format!("cannot read {}", file.display())), "{error}");
    assert!(error.ends_with("check its owner and mode"), "{error}");
}

#[tokio::test]
async fn a_node_with_a_seed_recovers_from_a_damaged_state_and_keeps_every_damaged_file() {
    let directory = tempfile::tempdir().unwrap();
    let peer = start().await;
    peer.try_set("k", json!(1)).await.unwrap();

    for text in ["first", "second"] {
        fs::write(directory.path().join("state.json"), text).unwrap();
        let node = builder(directory.path()).seed(peer.local_addr().to_string());
        let node = node.start().await.unwrap();
        soon(node.loaded()).await.unwrap();
        assert_eq!(node.get("k").await, Ok(Some(json!(1))));
        node.kill().await;
    }

    let read = |name| fs::read_to_string(directory.path().join(name)).unwrap();
    assert_eq!(["state.json.invalid", "state.json.invalid.2"].map(read), ["first", "second"]);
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

#[tokio::test]
async fn a_failed_save_does_not_fail_a_stop_that_peers_have_confirmed() {
    let directory = tempfile::tempdir().unwrap();
    write_old_state(directory.path(), r#""timestamp":8,"value":0"#);
    obstruct_saves(directory.path());
    let peer = start().await;
    let node = builder(directory.path()).seed(peer.local_addr().to_string());
    let node = node.start().await.unwrap();

    node.try_set("k", json!(1)).await.unwrap();
    soon(node.stop()).await.unwrap();
    assert_eq!(peer.get("k").await, Ok(Some(json!(1))));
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
