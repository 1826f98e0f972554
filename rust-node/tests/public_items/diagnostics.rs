//! What eda15fc added: diagnostics, and entries that readers do not see.

use std::net::SocketAddr;
use std::sync::Arc;

use mumbai_gossip::protocol::{Config, Machine, Now};
use mumbai_gossip::wire::Entry;
use mumbai_gossip::{Diagnostics, Node};
use serde_json::json;

const START: Now = Now { wall: 1_800_000_000_000, mono: 0 };

#[tokio::test]
async fn node_reports_its_diagnostics_and_stored_entries() {
    let node = Node::start(Config::new("a", "127.0.0.1:0".parse().unwrap())).await.unwrap();
    let Diagnostics { hidden_registrations, one_way_members, holds_id, failed_saves, .. } =
        node.diagnostics().await.unwrap();
    let _: (Vec<Arc<Entry>>, Vec<SocketAddr>) = (hidden_registrations, one_way_members);
    assert_eq!((holds_id, failed_saves), (true, 0_u64));
    let stored: Option<Arc<Entry>> = node.stored_entry("missing").await.unwrap();
    assert!(stored.is_none());
    node.stop().await;
}

#[test]
fn machine_reports_its_diagnostics_and_stored_entries() {
    let config = Config::new("a", "127.0.0.1:1".parse().unwrap());
    let mut machine = Machine::new(config, START, 1).unwrap();
    machine.register(START, "api/1", &json!(1)).unwrap();
    machine.renew_registrations(START);
    let stored: Option<&Arc<Entry>> = machine.stored_entry("api/1");
    assert!(stored.is_some() && machine.holds_id());
    assert_eq!(machine.hidden_registrations().count(), 0);
    assert_eq!(machine.one_way_members(), Vec::<SocketAddr>::new());
}
