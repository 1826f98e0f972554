//! Chapter 4: the fields `cluster`, `updated` and `address`, and random `pingId`s.

use serde_json::{Value, json};

use crate::cases::udp::shared::members::{is_ping_answered_with, wait_for_gossip};
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::spec::message::{entry, wall_ms, with, without};
use crate::udp::{ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

/// How many probes a silent seed waits for, so that several `pingId`s of each node are compared. A
/// node sends one every half `gossipInterval` (MGP1-LIV-014), far more often than the timeout
/// needs.
const SEED_PROBES: usize = 3;

pub(crate) fn cases() -> Vec<Case> {
    vec![clusters(), own_address()]
}

fn clusters() -> Case {
    let case = declare("MGP1-ENV-004/clusters", "accepts a message of another cluster")
        .also(&["MGP1-ENV-001", "MGP1-ENV-002", "MGP1-ENV-007", "MGP1-FRM-001", "MGP1-JSN-009"])
        .describe(
            "The node starts with the cluster name \"prod\", and a peer of that cluster joins. \
             The `updated` in the node's answer must be its wall clock at some time between its \
             start and that answer. The peer then sends a PING, GOSSIPs with an entry and a SYNC \
             request, first without `cluster`, and then with \"PROD\", \"pro\" and \"prod2\". The \
             node must reply to none of them, and must not store the entry.",
        );
    case.over_udp(|harness| {
        let cluster = "prod".to_owned();
        let started = wall_ms();
        let node = harness.start_node(NodeSettings { cluster, ..NodeSettings::default() })?;
        let peer = harness.join_member("peer", &node)?;

        let updated = peer.fetch_heartbeats()?.get("updated").as_u64().unwrap_or_default();
        let expected = format!("the wall clock at its start as `updated`, about {started}");
        expect("MGP1-ENV-001", expected)
            .that((started..=wall_ms()).contains(&updated), updated.to_string())?;

        ["", "PROD", "pro", "prod2"].into_iter().try_for_each(|other| check_ignores(&peer, other))
    })
}

/// Checks that a member's messages have no effect if they name this cluster.
fn check_ignores(peer: &UdpPeer, cluster: &str) -> Result<(), CaseError> {
    const KEY: &str = "foreign";
    /// No read of the suite asks for a prefix of this length.
    const PREFIX: &str = "abc";

    let entries = json!({KEY: entry(json!(1), wall_ms(), "peer")});
    let messages = [
        ("PING", json!({"pingId": "foreign-ping"})),
        ("GOSSIP", json!({"pingId": "foreign-gossip", "localData": entries})),
        ("GOSSIP", json!({"localData": entries})),
        ("SYNC", json!({"prefix": PREFIX, "digests": {}})),
    ];
    let seen = peer.received_count();
    for (kind, data) in messages {
        peer.send_message(&in_cluster(peer.build_message(kind, data), cluster));
    }

    // A node that replies to nothing must not pass.
    peer.ping_and_wait()?;
    let stored = peer.fetch_entry(KEY)?;
    let is_reply = |message: &ReceivedDatagram| {
        message.answers_handmade_probe() || message.get("data/prefix") == PREFIX
    };
    let reply = peer.received_since(seen).into_iter().find(is_reply);

    let expected =
        format!("a node of the cluster \"prod\" to ignore the messages of the cluster {cluster:?}");
    expect("MGP1-ENV-004", &expected)
        .showing(&reply)
        .none(reply.as_ref(), |reply| format!("a {}", reply.kind()))?;
    expect("MGP1-ENV-004", expected).none(stored, |_| format!("it holds their entry {KEY:?}"))
}

fn in_cluster(message: Value, cluster: &str) -> Value {
    match cluster {
        "" => without(message, "cluster"),
        name => with(message, "cluster", json!(name)),
    }
}

fn own_address() -> Case {
    let case = declare("MGP1-ENV-006/own-address", "answers a PING with its own address").describe(
        "A peer sends a PING whose `address` is the node's own address, and then an ordinary \
         PING. The node must answer only the second PING.",
    );
    case.over_udp(|harness| {
        let node = harness.shared_node()?;
        let own = node.settings().advertise.unwrap_or(node.address);
        let peer = harness.peer("mirror", node.address)?;

        let is_accepted = is_ping_answered_with(&peer, "address", json!(own.to_string()))?;

        let expected = "no answer to a PING whose `address` is that of the node itself";
        expect("MGP1-ENV-006", expected).that(!is_accepted, "a PONG")
    })
}

pub(crate) fn each_start() -> Case {
    let case = declare(
        "MGP1-ENV-007/each-start",
        "does not seed its random generator, so that each start repeats the same `pingId`s",
    )
    .describe(format!(
        "The suite starts two nodes, one after the other and with the same id, within one second \
         if they start quickly enough. Each node has a seed of its own, which ignores at least \
         {SEED_PROBES} probes and then answers until it gets a GOSSIP with a `pingId`. No \
         `pingId` may occur in the probes of both nodes."
    ));
    case.may_skip().over_udp(|harness| {
        // If both nodes start within one second, a random seed such as `time(NULL)` shows too.
        harness.sleep_until(wall_ms().next_multiple_of(1_000) + 10);
        let first_seed = start_with_silent_seed(harness)?;
        let second_seed = start_with_silent_seed(harness)?;
        let first = wait_for_first_probes(first_seed)?;
        let second = wait_for_first_probes(second_seed)?;

        let id = |probe: &ReceivedDatagram| probe.get("data/pingId").to_string();
        let repeated =
            second.iter().find(|probe| first.iter().any(|earlier| id(earlier) == id(probe)));
        expect("MGP1-ENV-007", "other `pingId`s after each start")
            .showing(&repeated)
            .none(repeated, |probe| format!("{} from two processes", id(probe)))
    })
}

fn start_with_silent_seed(harness: &UdpHarness<'_>) -> Result<UdpPeer, CaseError> {
    let listen = harness.free_address()?;
    let seed = harness.silent_peer("seed", listen)?;
    let seeds = vec![seed.address()];
    harness.start_node(NodeSettings { listen, seeds, ..NodeSettings::default() })?;
    Ok(seed)
}

fn wait_for_first_probes(seed: UdpPeer) -> Result<Vec<ReceivedDatagram>, CaseError> {
    let last = seed.wait_since(SEED_PROBES - 1, ReceivedDatagram::is_probe);
    expect("MGP1-LIV-014", "repeated probes to a silent seed")
        .some(last, format!("fewer than {SEED_PROBES}"))?;

    // The probes to a member may get their ids elsewhere.
    seed.start_answering();
    wait_for_gossip(&seed)?;
    Ok(seed.all_probes())
}
