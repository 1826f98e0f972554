//! Programs that end without calling `stop`.

use std::net::SocketAddr;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use mumbai_gossip::Node;
use serde_json::json;
use tokio::runtime::{Builder, Runtime};

use crate::{DEADLINE, config, soon, start, start_with_silent_seed, until};

const WRITES: usize = 50;

fn current_thread() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

fn multi_thread() -> Runtime {
    Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()
}

/// Starts a node and writes at once, so that it has not even joined when this returns.
async fn start_and_write(seed: SocketAddr) -> Node {
    let node = Node::builder(config("job")).seed(seed.to_string()).start().await.unwrap();
    for number in 0..WRITES {
        node.try_set(number.to_string(), json!(number)).await.unwrap();
    }
    node
}

/// Runs a program on its own thread, so that a deadlock fails the test.
fn run_to_end(program: impl FnOnce() + Send + 'static) {
    let (done, is_done) = mpsc::channel();
    thread::spawn(move || {
        program();
        done.send(())
    });
    is_done.recv_timeout(DEADLINE).expect("the program ends");
}

/// Checks on both kinds of runtime that a peer has all writes as soon as the program has ended.
fn assert_delivers(program: fn(Runtime, SocketAddr)) {
    for new_runtime in [current_thread, multi_thread] {
        let peers = multi_thread();
        let peer = peers.block_on(start());
        let seed = peer.local_addr();
        run_to_end(move || program(new_runtime(), seed));
        assert_eq!(peers.block_on(peer.entries("")).unwrap().len(), WRITES);
    }
}

#[test]
fn a_node_that_is_dropped_inside_its_runtime_hands_off_its_writes() {
    assert_delivers(|runtime, seed| {
        runtime.block_on(async { drop(start_and_write(seed).await) });
        // A runtime in a static variable never shuts down.
        std::mem::forget(runtime);
    });
}

#[test]
fn a_node_that_is_dropped_outside_its_runtime_hands_off_its_writes() {
    assert_delivers(|runtime, seed| {
        drop(runtime.block_on(start_and_write(seed)));
        std::mem::forget(runtime);
    });
}

#[test]
fn a_node_that_outlives_its_runtime_hands_off_its_writes() {
    // A node in a static variable is never dropped.
    assert_delivers(|runtime, seed| std::mem::forget(runtime.block_on(start_and_write(seed))));
}

#[test]
fn a_node_that_a_panicking_task_drops_hands_off_its_writes() {
    assert_delivers(|runtime, seed| {
        let task = runtime.spawn(async move {
            let _node = start_and_write(seed).await;
            panic!("a bug");
        });
        assert!(runtime.block_on(task).unwrap_err().is_panic());
    });
}

#[test]
fn the_last_node_of_a_runtime_waits_for_a_node_that_was_dropped_before() {
    assert_delivers(|runtime, seed| {
        runtime.block_on(async {
            let last = start().await;
            drop(start_and_write(seed).await);
            last.stop().await.unwrap();
        });
        std::mem::forget(runtime);
    });
}

#[tokio::test]
async fn a_peer_on_the_same_thread_gets_the_writes_of_a_dropped_node() {
    let peer = start().await;
    drop(start_and_write(peer.local_addr()).await);
    until(async || peer.entries("").await.unwrap().len() == WRITES).await;
}

#[tokio::test]
async fn a_start_waits_for_the_directory_and_the_port_of_a_dropped_node() {
    let peer = start().await;
    let directory = tempfile::tempdir().unwrap();
    let builder = Node::builder(config("b")).seed(peer.local_addr().to_string());
    let builder = builder.state_dir(directory.path());
    builder.clone().start().await.unwrap().try_set("k", json!(1)).await.unwrap();

    let node = builder.clone().start().await.unwrap();
    node.try_set("other", json!(1)).await.unwrap();
    let address = node.local_addr();
    drop(node);

    let node = builder.listen(address).start().await.unwrap();
    assert_eq!(node.statistics().await.unwrap().entries, 2);
}

#[test]
fn a_drop_gives_up_if_no_peer_answers() {
    run_to_end(|| {
        current_thread().block_on(async {
            let (node, _seed) = start_with_silent_seed().await;
            drop(node);
        });
    });
}

#[test]
fn a_drop_with_paused_time_hands_off_its_writes_or_gives_up() {
    let peers = multi_thread();
    let peer = peers.block_on(start());
    let seed = peer.local_addr();

    run_to_end(move || {
        let paused = Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
        paused.block_on(async {
            // A deadline on this clock would be far away on the real clock.
            tokio::time::advance(Duration::from_hours(1)).await;
            let (unheard, _seed) = start_with_silent_seed().await;
            drop(start_and_write(seed).await);
            drop(unheard);
        });
    });
    assert_eq!(peers.block_on(peer.entries("")).unwrap().len(), WRITES);
}

#[test]
fn a_node_can_be_dropped_on_its_own_task() {
    run_to_end(|| {
        current_thread().block_on(async {
            let node = Arc::new(start().await);
            node.try_set("k", json!(1)).await.unwrap();
            let mut changes = node.watch_keys("other/");

            let owned = Arc::clone(&node);
            let queued = node.delete_if("k", move |_| Arc::into_inner(owned).is_some());
            tokio::select! { biased; _ = queued => {} () = async {} => {} }
            drop(node);
            assert_eq!(soon(changes.next()).await, None);
        });
    });
}
