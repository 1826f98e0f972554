//! What survives a crash of a node with a state directory.

use std::assert_matches;
use std::fs;
use std::net::UdpSocket;
use std::path::Path;
use std::time::Duration;

use mumbai_gossip::{Node, StartError, StateError, StopError};
use serde_json::{Value, json};

use crate::process::{capture_log, in_own_process, log};
use crate::saved_state::{builder, obstruct_saves, write_old_state};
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

fn line(key: &str, timestamp: u64, value: u64) -> String {
    format!("\n{}", json!({key: {"sourceNode": "a", "timestamp": timestamp, "value": value}}))
}

#[tokio::test]
async fn a_kill_loses_no_write_of_the_node_or_that_it_has_confirmed() {
    let directory = tempfile::tempdir().unwrap();
    let node = builder(directory.path()).start().await.unwrap();
    for key in ["kept", "deleted", "registered"] {
        node.try_set(key, json!(1)).await.unwrap();
    }
    node.delete("deleted").await.unwrap();
    node.try_register("registered", json!(2)).await.unwrap();

    let job = Node::builder(config("job")).seed(node.local_addr().to_string());
    let job = job.start().await.unwrap();
    job.try_set("confirmed", json!(3)).await.unwrap();
    job.flush(DEADLINE).await.unwrap();
    node.kill().await;
    job.kill().await;

    assert_eq!(restored(directory.path()).await, json!({"kept": 1, "confirmed": 3}));
}

#[cfg(target_os = "linux")]
#[test]
fn a_stalled_disk_delays_a_confirmation_and_a_write_only_briefly() {
    in_own_process(async || {
        capture_log();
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
        until(async || log().contains("is slow")).await;

        let _reader = fs::File::open("state/lock").unwrap();
        until(async || snapshot_has(directory, r#""value":2"#)).await;
        assert!(snapshot_has(directory, "received"));
    });
}

#[tokio::test]
async fn only_the_journals_that_follow_the_snapshot_are_replayed_in_order() {
    let rows = [
        // The snapshot's field, and what the node restores.
        (r#""journal":9,"#, json!({"a": 3, "b": 2})),
        (r#""journal":11,"#, json!({})),
        ("", json!({})),
    ];

    for (field, expected) in rows {
        let directory = tempfile::tempdir().unwrap();
        let write = |name, text: String| fs::write(directory.path().join(name), text).unwrap();
        let rest = r#""members":[],"updated":5,"version":1"#;
        write("state.json", format!(r#"{{"cluster":"","entries":{{}},{field}{rest}}}"#));
        write("journal.8", line("earlier", 1, 1));
        write("journal.9", line("a", 7, 1) + &line("torn", 1, 1)[..20] + &line("b", 1, 2) + "\0");
        write("journal.10", line("a", 6, 3) + &line("torn", 1, 1)[..20]);
        write("journal.12", line("after the gap", 1, 1));

        assert_eq!(restored(directory.path()).await, expected, "{field}");
        assert_eq!(journals(directory.path()), [""; 0], "{field}");
    }
}

#[test]
fn a_journal_that_is_not_replayed_is_set_aside_if_it_has_a_newer_entry() {
    in_own_process(async || {
        capture_log();
        let directory = Path::new(".");
        // A rollback has left a snapshot that names no journal.
        write_old_state(directory, r#""timestamp":8,"value":1"#);
        fs::write("journal.1", line("k", 7, 0) + &line("k", 8, 1)).unwrap();
        fs::write("journal.2", line("k", 9, 2)).unwrap();
        fs::write("journal.3", line("absent", 1, 3)).unwrap();
        fs::write("set-aside-journal.3", "earlier").unwrap();

        for _ in 0..2 {
            assert_eq!(restored(directory).await, json!({"k": 1}));
        }
        assert_eq!(journals(directory), [""; 0]);
        assert_eq!(log().matches("may hold the only copy").count(), 6, "{}", log());

        let read = |name| fs::read_to_string(name).unwrap();
        assert_eq!(read("set-aside-journal.2"), line("k", 9, 2));
        assert_eq!(read("set-aside-journal.3"), "earlier");
        assert_eq!(read("set-aside-journal.3.2"), line("absent", 1, 3));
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

#[tokio::test]
async fn a_stop_whose_snapshot_fails_succeeds_only_while_the_journals_hold_every_write() {
    let directory = tempfile::tempdir().unwrap();
    let node = builder(directory.path()).start().await.unwrap();
    obstruct_saves(directory.path());
    node.try_set("k", json!(1)).await.unwrap();
    node.stop().await.unwrap();
    assert_eq!(restored(directory.path()).await, json!({"k": 1}));

    let node = builder(directory.path()).start().await.unwrap();
    fs::remove_file(directory.path().join(&journals(directory.path())[0])).unwrap();
    assert_matches!(node.stop().await, Err(StopError::NotSaved { .. }));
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

#[cfg(unix)]
#[tokio::test]
async fn a_node_that_has_lost_its_directory_never_writes_there_again() {
    let directory = tempfile::tempdir().unwrap();
    let first = builder(directory.path()).start().await.unwrap();
    // The first node may take a removed lock again before the second does.
    let second = loop {
        fs::remove_file(directory.path().join("lock")).unwrap();
        if let Ok(second) = builder(directory.path()).start().await {
            break second;
        }
    };

    second.try_set("second", json!(1)).await.unwrap();
    first.try_set("first", json!(1)).await.unwrap();
    second.kill().await;
    first.stop().await.unwrap_err();
    assert_eq!(restored(directory.path()).await, json!({"second": 1}));
}
