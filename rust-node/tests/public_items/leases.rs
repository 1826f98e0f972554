//! What a2bc8c2 added: leases, loading, and the steps of a clean shutdown.

use std::time::Duration;

use mumbai_gossip::protocol::{Config, Machine, Now};
use mumbai_gossip::wire::{Reason, changed_integer};
use mumbai_gossip::{Node, NodeError};
use serde_json::json;

const START: Now = Now { wall: 1_800_000_000_000, mono: 0 };

fn config() -> Config {
    Config::new("a", "127.0.0.1:0".parse().unwrap())
}

#[tokio::test]
async fn node_registers_with_a_lease_and_says_when_it_is_loaded() {
    let lease = Duration::from_secs(15);
    let node = Node::builder(config()).lease(lease).start().await.unwrap();
    let loaded: Result<(), NodeError> = node.loaded().await;
    assert_eq!((loaded, node.is_loaded().await), (Ok(()), Ok(true)));
    assert_eq!(node.register_leased("api/1", json!(1), lease).await, Ok(()));
    assert_eq!(node.get("api/1").await, Ok(Some(json!(1))));
    assert_eq!(node.is_hidden("api/1").await, Ok(false));
    node.stop().await;
}

#[test]
fn machine_keeps_leased_registrations_when_it_ends_its_own() {
    let config = Config::new("a", "127.0.0.1:1".parse().unwrap());
    let mut machine = Machine::new(config, START, 1).unwrap();
    machine.inherit_registrations(15_000_u64);
    let written: Result<(), Reason> = machine.register_leased(START, "api/1", &json!(1), 15_000);
    assert_eq!(written, Ok(()));
    machine.register(START, "own", &json!(1)).unwrap();
    machine.end_registrations(START);
    machine.confirm_entries(START);
    assert!(machine.get("api/1").is_some() && machine.get("own").is_none());
    assert!(machine.is_loaded() && !machine.is_hidden("api/1"));
    let _: Vec<String> = machine.take_warnings();
}

#[test]
fn an_integer_that_a_double_would_change_is_found() {
    assert_eq!(changed_integer("[9007199254740993]"), Some("9007199254740993"));
    assert_eq!(changed_integer("[1]"), None);
}
