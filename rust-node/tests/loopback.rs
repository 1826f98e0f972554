//! Nodes over loopback UDP. Every wait is for an event, with a deadline.

use std::assert_matches;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::{Duration, Instant};

use mumbai_gossip::wire::Reason;
use mumbai_gossip::{Config, KeyChange, MemberChange, Node, NodeError, StartError, State};
use serde_json::json;

const DEADLINE: Duration = Duration::from_secs(30);

/// A PING from a stranger whose advertised port is closed.
const PING: &[u8] = br#"{"protocolVersion":1,"type":"PING","senderId":"x","address":"127.0.0.1:9",
        "updated":5,"timestamp":5,"data":{"pingId":"p"}}"#;

fn config(id: &str, seeds: &[SocketAddr]) -> Config {
    let mut config = Config::new(id, "127.0.0.1:0".parse().unwrap());
    config.seeds = seeds.to_vec();
    config.parameters.gossip_interval = 50;
    config.parameters.suspect_timeout = 400;
    config.parameters.failure_timeout = 800;
    config.parameters.verify_timeout = 200;
    config
}

async fn state(node: &Node, of: SocketAddr) -> Option<State> {
    node.members().await.unwrap().get(&of).map(|member| member.state)
}

async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let end = Instant::now() + DEADLINE;
    while !holds().await {
        assert!(Instant::now() < end, "still not so: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_stops_before_it_has_joined_sends_its_entries_first() {
    let a = Node::start(config("a", &[])).await.unwrap();
    let b = Node::start(config("b", &[a.local_addr()])).await.unwrap();
    b.try_set("early", json!(1)).await.unwrap();
    b.stop().await.unwrap();
    until("the entry arrives", async || a.get("early").await.unwrap().is_some()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_ends_after_many_writes_sends_them_all_first() {
    let a = Node::start(config("a", &[])).await.unwrap();
    for is_dropped in [false, true] {
        let b = Node::start(config("b", &[a.local_addr()])).await.unwrap();
        let a_address = a.local_addr();
        let b_address = b.local_addr();
        until("b has joined", async || state(&b, a_address).await == Some(State::Alive)).await;

        for number in 0..1_000 {
            b.try_set(format!("{is_dropped}/{number}"), json!(number)).await.unwrap();
        }
        if is_dropped {
            drop(b);
        } else {
            b.stop().await.unwrap();
        }

        until("a marks b DEAD", async || state(&a, b_address).await == Some(State::Dead)).await;
        assert_eq!(a.entries(format!("{is_dropped}/")).await.unwrap().len(), 1_000);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_join_share_entries_and_leave() {
    let a = Node::start(config("a", &[])).await.unwrap();
    assert!(a.is_synchronized().await.unwrap());
    let seeds = [a.local_addr()];
    let b = Node::start(config("b", &seeds)).await.unwrap();
    let c = Node::start(config("c", &seeds)).await.unwrap();
    for (node, other) in [(&a, &b), (&a, &c), (&b, &c), (&c, &b)] {
        until("all members are ALIVE", async || {
            state(node, other.local_addr()).await == Some(State::Alive)
        })
        .await;
    }

    let mut changes = c.watch_keys("lo");
    let value = json!({"x": 0.5, "name": "é\u{1F600}"});
    a.try_set("load", value.clone()).await.unwrap();
    b.try_register("service", json!(1)).await.unwrap();
    until("the value arrives", async || c.get("load").await.unwrap().as_ref() == Some(&value))
        .await;
    until("the registration arrives", async || c.get("service").await.unwrap().is_some()).await;

    let change = |before, after| Some(Ok(KeyChange { key: "load".to_owned(), before, after }));
    assert_eq!(changes.next().await, change(None, Some(value.clone())));

    b.delete("load").await.unwrap();
    assert_eq!(changes.next().await, change(Some(value), None));
    until("the deletion arrives", async || c.get("load").await.unwrap().is_none()).await;

    let refused = Err(NodeError::Refused(Reason::EntryUnknown));
    assert_eq!(b.delete("load").await, refused);
    b.try_set("exact", json!(10_u64.pow(18))).await.unwrap();
    let refused = b.try_set("id", json!([1_234_567_890_123_456_789_u64])).await.unwrap_err();
    assert!(refused.to_string().ends_with("write it as a string"), "{refused}");

    let b_address = b.local_addr();
    let c_address = c.local_addr();
    b.stop().await.unwrap();
    assert!(UdpSocket::bind(b_address).is_ok(), "the port is free");
    until("a node that left is DEAD", async || state(&a, b_address).await == Some(State::Dead))
        .await;
    let gone = a.get("service").await.unwrap();
    assert_eq!(gone, None, "the registration of a node that left is hidden");

    c.kill().await;
    until("a killed node is DEAD", async || state(&a, c_address).await == Some(State::Dead)).await;
    a.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_datagrams_do_not_stop_a_node() {
    let node = Node::start(config("a", &[])).await.unwrap();
    let sender = UdpSocket::bind("127.0.0.1:0").unwrap();
    for datagram in [&b""[..], b"{", b"\x78\x9c", &[b'{'; 65_507], &[0xff; 1_400]] {
        sender.send_to(datagram, node.local_addr()).unwrap();
    }

    // The node probes the closed port in the PING, which causes a socket error.
    // On a busy machine, the invalid datagrams can use up the time for strangers.
    sender.set_read_timeout(Some(Duration::from_millis(500))).unwrap();
    until("it answers", async || {
        sender.send_to(PING, node.local_addr()).unwrap();
        sender.recv(&mut [0; 1_400]).is_ok()
    })
    .await;

    let counters = node.status().await.unwrap().counters;
    assert!(counters.iter().map(|(_, n)| n).sum::<u64>() >= 5, "{counters:?}");
    assert_eq!(counters.get(Reason::SizeEmpty), 1);
    node.stop().await.unwrap();
}

#[tokio::test]
async fn a_taken_port_and_an_unusable_address_are_start_errors() {
    let taken = UdpSocket::bind("127.0.0.1:0").unwrap();
    let mut busy = config("a", &[]);
    busy.address = taken.local_addr().unwrap();
    assert_matches!(Node::start(busy).await, Err(StartError::Bind { .. }));

    let anywhere: SocketAddr = "0.0.0.0:0".parse().unwrap();
    let mut nowhere = config("a", &[]);
    nowhere.address = anywhere;
    assert_matches!(Node::start(nowhere).await, Err(StartError::Config(_)));

    let node =
        Node::builder(config("a", &[])).listen(anywhere).allow_unencrypted().start().await.unwrap();
    let advertised = node.status().await.unwrap().address;
    assert_eq!(advertised.ip().to_string(), "127.0.0.1");
    assert_eq!(advertised.port(), node.local_addr().port());
    node.kill().await;
}

#[tokio::test]
async fn no_datagram_of_a_burst_is_lost() {
    let node = Node::start(config("a", &[])).await.unwrap();
    let peer = UdpSocket::bind("127.0.0.1:0").unwrap();
    // The node runs on this thread: it finds all of them waiting.
    for _ in 0..200 {
        peer.send_to(b"x", node.local_addr()).unwrap();
    }

    until("all datagrams are counted", async || {
        let counters = node.status().await.unwrap().counters;
        counters.iter().map(|(_, count)| count).sum::<u64>() == 200
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscribers_see_what_readers_see() {
    let patient = |id, seeds: &[SocketAddr]| {
        let mut config = config(id, seeds);
        config.parameters.suspect_timeout = 10_000;
        config.parameters.failure_timeout = 20_000;
        Node::start(config)
    };
    let a = patient("a", &[]).await.unwrap();
    let mut keys = a.watch_keys("service/");
    let mut members = a.watch_members();

    let b = patient("b", &[a.local_addr()]).await.unwrap();
    let address = b.local_addr();
    let member =
        |before, after| Some(Ok(MemberChange { id: "b".to_owned(), address, before, after }));
    assert_eq!(members.next().await, member(None, Some(State::Alive)));

    a.try_set("other", json!(1)).await.unwrap();
    a.try_set("service/a", json!(1)).await.unwrap();
    a.try_set("service/a", json!(1)).await.unwrap();
    a.try_set("service/a", json!(2)).await.unwrap();

    let change = |key: &str, before: Option<i32>, after: Option<i32>| {
        let value = |number: Option<i32>| number.map(|number| json!(number));
        Some(Ok(KeyChange { key: key.to_owned(), before: value(before), after: value(after) }))
    };
    assert_eq!(keys.next().await, change("service/a", None, Some(1)));
    assert_eq!(keys.next().await, change("service/a", Some(1), Some(2)), "not one without effect");

    b.try_register("service/b", json!(3)).await.unwrap();
    assert_eq!(keys.next().await, change("service/b", None, Some(3)));
    let entries = a.entries("service/").await.unwrap();
    assert_eq!(json!(entries), json!({"service/a": 2, "service/b": 3}));

    let figures = a.statistics().await.unwrap();
    assert_eq!(figures.alive, 1);
    assert_eq!(figures.entries, 3);
    assert!(figures.synchronized);
    assert_eq!(figures.free_entries, 65_536 - 3);
    assert!(figures.sent_bytes > figures.sent_datagrams);
    assert!(figures.received_datagrams > 0);

    b.stop().await.unwrap();
    assert_eq!(keys.next().await, change("service/b", Some(3), None), "it goes with its writer");
    assert_eq!(members.next().await, member(Some(State::Alive), Some(State::Dead)));
    a.stop().await.unwrap();
    assert_eq!(keys.next().await, None, "the subscription ends with the node");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn busy_readers_do_not_keep_a_node_from_its_members() {
    let node = Arc::new(Node::start(config("a", &[])).await.unwrap());
    for key in 0..5_000 {
        node.try_set(key.to_string(), json!(key)).await.unwrap();
    }

    // These tasks request the status faster than the node builds it, so calls are always queued.
    for _ in 0..100 {
        let node = Arc::clone(&node);
        tokio::spawn(async move { while node.status().await.is_ok() {} });
    }

    let peer = UdpSocket::bind("127.0.0.1:0").unwrap();
    peer.set_read_timeout(Some(Duration::from_millis(500))).unwrap();
    let mut answers = 0;
    until("it answers ten times", async || {
        peer.send_to(PING, node.local_addr()).unwrap();
        if peer.recv(&mut [0; 1_400]).is_ok() {
            answers += 1;
        }
        answers == 10
    })
    .await;
    node.stop().await.unwrap();
}
