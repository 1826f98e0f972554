//! Calls that overlap with `stop`.

use std::net::UdpSocket;
use std::pin::pin;
use std::time::Duration;

use mumbai_gossip::{Node, NodeBuilder, NodeError};
use serde_json::json;

use crate::{config, soon, start, start_with_silent_seed, until};

#[tokio::test]
async fn extreme_durations_saturate() {
    let mut config = config("a");
    let max = 1 << 52;
    let parameters = &mut config.parameters;
    parameters.gossip_interval = max - 2;
    parameters.suspect_timeout = max - 1;
    parameters.failure_timeout = max;
    parameters.verify_timeout = max;
    parameters.reconnect_interval = max;
    parameters.sync_interval = max;
    parameters.broadcast_interval = max;
    parameters.max_future_skew = max;
    parameters.tombstone_retention = max;
    parameters.dead_retention = max;
    parameters.remembered_retention = max;
    parameters.clock_warning = max;

    let node = Node::builder(config).lease(Duration::MAX).start().await.unwrap();
    node.try_register_leased("k", json!(1), Duration::MAX).await.unwrap();
    assert_eq!(node.get("k").await, Ok(Some(json!(1))));
    soon(node.stop()).await.unwrap();
}

#[tokio::test]
async fn a_stop_refuses_writes_while_reads_work_and_the_shortest_timeout_applies() {
    let (node, _seed) = start_with_silent_seed().await;
    let mut patient = pin!(node.stop());

    let calls = async {
        assert_eq!(node.try_set("k", json!(1)).await.unwrap_err().kind, NodeError::Stopped);
        assert_eq!(node.get("unsent").await, Ok(Some(json!(1))));
    };
    tokio::select! {
        biased;
        _ = &mut patient => panic!("the node did not wait for its seed"),
        () = calls => {}
    }

    // The node leaves as soon as it sees the new deadline, so it never gets to the read.
    let impatient = node.stop_confirmed(Duration::ZERO);
    let (_, read) = soon(async { tokio::join!(biased; impatient, node.get("k")) }).await;
    assert_eq!(read, Err(NodeError::Stopped));

    assert_eq!(soon(patient).await.unwrap_err().keys(), ["unsent"]);
    assert!(!soon(node.stop_confirmed(Duration::MAX)).await);
}

#[tokio::test]
async fn a_stop_without_waiting_still_saves_the_state_and_tells_the_peers() {
    let directory = tempfile::tempdir().unwrap();
    let peer = start().await;
    let builder = Node::builder(config("b")).state_dir(directory.path());
    let node = builder.clone().seed(peer.local_addr().to_string()).start().await.unwrap();
    soon(node.loaded()).await.unwrap();
    until(async || peer.statistics().await.unwrap().alive == 1).await;

    node.try_set("k", json!(1)).await.unwrap();
    soon(node.stop_confirmed(Duration::ZERO)).await;
    until(async || peer.departed_members().await.unwrap().contains(&node.local_addr())).await;

    peer.kill().await;
    assert_eq!(builder.start().await.unwrap().get("k").await, Ok(Some(json!(1))));
}

#[tokio::test]
async fn a_stop_names_the_writes_that_no_peer_confirmed_unless_they_are_saved() {
    let seed = UdpSocket::bind("127.0.0.1:0").unwrap();
    let directory = tempfile::tempdir().unwrap();
    let builder = Node::builder(config("a")).seed(seed.local_addr().unwrap().to_string());
    let write_and_stop = async |builder: NodeBuilder| {
        let node = builder.start().await.unwrap();
        node.try_set("b", json!(1)).await.unwrap();
        node.try_set("a", json!(1)).await.unwrap();
        node.delete("a").await.unwrap();
        node.try_register("service", json!(1)).await.unwrap();
        soon(node.stop()).await
    };

    let saving = builder.clone().state_dir(directory.path());
    let (lost, saved) = tokio::join!(write_and_stop(builder), write_and_stop(saving));
    saved.unwrap();
    let error = lost.unwrap_err();
    assert_eq!(error.keys(), ["a", "b"]);
    assert!(
        error.to_string().contains(r#"2 of this node's writes before it stopped, such as "a""#)
    );
}

#[tokio::test]
async fn a_job_does_not_rely_on_another_job_while_an_older_member_may_be_cut_off() {
    let builder = |id| {
        let mut config = config(id);
        config.parameters.sync_interval = 100;
        Node::builder(config)
    };
    let agent = builder("agent").start().await.unwrap();
    // This is the agent's head start, which must exceed the time that the jobs run.
    tokio::time::sleep(Duration::from_secs(8)).await;

    let seed = agent.local_addr().to_string();
    let job = builder("job").seed(&seed).start().await.unwrap();
    let other = builder("other").seed(&seed).start().await.unwrap();
    until(async || job.statistics().await.unwrap().alive == 2).await;
    agent.kill().await;

    job.try_set("k", json!(1)).await.unwrap();
    assert_eq!(soon(job.stop()).await.unwrap_err().keys(), ["k"]);
    assert_eq!(other.get("k").await, Ok(Some(json!(1))));
    other.kill().await;
}
