//! What survives a crash of a node with a state directory.

use std::assert_matches;
use std::fs;
use std::net::UdpSocket;
use std::path::Path;
use std::time::Duration;

use mumbai_gossip::{Node, StartError, StateError};
use serde_json::{Value, json};

use crate::process::in_own_process;
use crate::saved_state::{builder, obstruct_saves};
use crate::{DEADLINE, config, soon, start, until};

/// The entries of a node that starts in this directory, and is killed again.
async fn restored(directory: &Path) -> Value {
    let node = builder(directory).start().await.unwrap();
    let entries = node.status().await.unwrap().entries;
    node.kill().await;

    let visible = entries.iter().filter(|entry| !entry.deleted);
    visible.map(|entry| (entry.key.clone(), entry.value.to_value())).collect()
}

fn journals(directory: &Path) -> Vec<String> {
    let names = fs::read_dir(directory).unwrap().map(|file| file.unwrap().file_name());
    let names = names.map(|name| name.into_string().unwrap());
    names.filter(|name| name.starts_with("journal.")).collect()
}

async fn unsaved_age(node: &Node) -> Duration {
    node.diagnostics().await.unwrap().unsaved_age
}

fn snapshot_has(directory: &Path, text: &str) -> bool {
    fs::read_to_string(directory.join("state.json")).is_ok_and(|state| state.contains(text))
}

#[cfg(target_os = "linux")]
#[test]
fn a_stalled_disk_delays_a_confirmation_and_a_write_only_briefly() {
    in_own_process(async || {
        let directory = Path::new("state");
        let node = builder(directory).start().await.unwrap();
        let peer = Node::builder(config("peer")).seed(node.local_addr().to_string());
        let peer = peer.start().await.unwrap();
        soon(peer.loaded()).await.unwrap();

        // The first append opens the lock file again, which blocks until this pipe has a reader.
        assert!(std::process::Command::new("mkfifo").arg("pipe").status().unwrap().success());
        fs::rename("pipe", "state/lock").unwrap();
        let stalled = std::time::Instant::now();

        peer.try_set("received", json!(1)).await.unwrap();
        peer.flush(DEADLINE).await.unwrap();
        assert!(stalled.elapsed() >= Duration::from_millis(100), "the datagram did not wait");
        for value in [1, 2] {
            soon(node.try_set("own", json!(value))).await.unwrap();
            assert!(stalled.elapsed() >= Duration::from_secs(1), "the write did not wait");
        }
        assert!(unsaved_age(&node).await >= Duration::from_secs(1));

        let _reader = fs::File::open("state/lock").unwrap();
        until(async || snapshot_has(directory, r#""value":2"#)).await;
        assert!(snapshot_has(directory, "received"));
    });
}

#[tokio::test]
async fn failing_snapshots_share_a_journal_and_count_as_unsaved_until_one_succeeds() {
    let directory = tempfile::tempdir().unwrap();
    let node = builder(directory.path()).start().await.unwrap();
    obstruct_saves(directory.path());
    for failures in 0..3 {
        until(async || node.diagnostics().await.unwrap().failed_saves >= failures).await;
        node.try_set(failures.to_string(), json!(1)).await.unwrap();
    }
    assert_eq!(journals(directory.path()).len(), 2);
    assert!(unsaved_age(&node).await >= Duration::from_secs(1), "the first failure counts");

    fs::remove_dir(directory.path().join("state.json.new")).unwrap();
    until(async || unsaved_age(&node).await.is_zero()).await;
    node.kill().await;
    assert_eq!(restored(directory.path()).await, json!({"0": 1, "1": 1, "2": 1}));
}

#[cfg(unix)]
#[tokio::test]
async fn a_large_store_is_not_saved_for_one_write_unless_its_journal_is_removed() {
    let directory = tempfile::tempdir().unwrap();
    let node = builder(directory.path()).start().await.unwrap();
    for number in 0..20_000 {
        node.try_set(number.to_string(), json!("x".repeat(500))).await.unwrap();
    }
    node.stop().await.unwrap();
    assert_eq!(journals(directory.path()), [""; 0]);

    let node = builder(directory.path()).start().await.unwrap();
    node.try_set("late", json!(1)).await.unwrap();
    until(async || unsaved_age(&node).await.is_zero()).await;
    // The check that restores the lock file also decides whether a snapshot is due.
    let lock = directory.path().join("lock");
    for _ in 0..2 {
        fs::remove_file(&lock).unwrap();
        until(async || lock.exists()).await;
    }
    assert!(!snapshot_has(directory.path(), "late"));

    fs::remove_file(directory.path().join(&journals(directory.path())[0])).unwrap();
    until(async || snapshot_has(directory.path(), "late")).await;
}

#[tokio::test]
async fn writes_beside_a_damaged_snapshot_survive_but_make_no_later_run_ready() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("state.json"), "{").unwrap();
    let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
    let cut_off = builder(directory.path()).seed(silent.local_addr().unwrap().to_string());
    for key in ["first", "second"] {
        let node = cut_off.clone().start().await.unwrap();
        node.try_set(key, json!(1)).await.unwrap();
        assert!(!node.stop_confirmed(Duration::ZERO).await);
    }

    let error = builder(directory.path()).start().await.unwrap_err();
    assert_matches!(error, StartError::State(StateError::Damaged { .. }), "{error}");

    let peer = start().await;
    let node = builder(directory.path()).seed(peer.local_addr().to_string());
    let node = node.start().await.unwrap();
    until(async || snapshot_has(directory.path(), "first")).await;
    node.kill().await;
    assert_eq!(restored(directory.path()).await, json!({"first": 1, "second": 1}));
}
