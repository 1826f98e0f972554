//! Writes that explain their refusal, a stop with a timeout, and members that have left.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use mumbai_gossip::protocol::{Machine, Now};
use mumbai_gossip::{Config, Node, NodeError, WriteError};
use serde_json::json;

fn config() -> Config {
    Config::new("a", "127.0.0.1:0".parse().unwrap())
}

#[tokio::test]
async fn a_stopped_node_names_the_key_of_each_refused_write() {
    let node = Node::start(config()).await.unwrap();
    node.stop_timeout(Duration::ZERO).await;
    let results: [Result<(), WriteError>; 3] = [
        node.try_set("k", json!(1)).await,
        node.try_register("k".to_owned(), json!(1)).await,
        node.try_register_leased("k", json!(1), Duration::from_secs(15)).await,
    ];
    for error in results.map(Result::unwrap_err) {
        let WriteError { key, kind, .. } = error.clone();
        assert_eq!((key, kind), ("k".to_owned(), NodeError::Stopped));
        assert_eq!(NodeError::from(error), NodeError::Stopped);
    }
}

#[tokio::test]
async fn the_stop_of_a_node_without_entries_is_confirmed() {
    let node = Node::start(config()).await.unwrap();
    let is_confirmed: bool = node.stop_confirmed(Duration::from_secs(5)).await;
    assert!(is_confirmed);
}

#[tokio::test]
async fn no_member_has_left_a_new_node() {
    let node = Node::start(config()).await.unwrap();
    let departed: BTreeSet<SocketAddr> = node.departed_members().await.unwrap();
    assert!(departed.is_empty());
    let config = Config::new("b", node.local_addr());
    let machine = Machine::new(config, Now { wall: 1_800_000_000_000, mono: 0 }, 1).unwrap();
    assert!(!machine.has_departed(node.local_addr()));
}
