//! Chapter 4: whose messages count.

use serde_json::json;

use crate::cases::udp::shared::members::{is_ping_answered_with, wait_for_gossip};
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::spec::message::wall_ms;
use crate::udp::{ReceivedDatagram, UdpPeer};
use crate::verdict::CaseError;

pub(crate) fn cases() -> Vec<Case> {
    vec![clusters(), own_address()]
}

fn clusters() -> Case {
    let case = declare("MGP1-ENV-004/clusters", "accepts messages of another cluster").also(&[
        "MGP1-ENV-001",
        "MGP1-ENV-002",
        "MGP1-ENV-007",
        "MGP1-FRM-001",
        "MGP1-JSN-009",
    ]);
    case.over_udp(|harness| {
        let (cluster, started) = ("prod".to_owned(), wall_ms());
        let node = harness.start_node(NodeSettings { cluster, ..NodeSettings::default() })?;
        let peer = harness.join_member("peer", &node)?;
        let updated = peer.fetch_heartbeats()?.get("updated").as_u64().unwrap_or_default();
        let expected = format!("the wall clock at its start as `updated`, about {started}");
        expect("MGP1-ENV-001", expected)
            .that((started..=wall_ms()).contains(&updated), updated.to_string())?;
        for other in ["", "PROD", "test"] {
            let is_accepted = is_ping_answered_with(
                &peer,
                "cluster",
                json!((!other.is_empty()).then_some(other)),
            )?;
            let expected = format!("no answer to a PING of the cluster {other:?} from \"prod\"");
            expect("MGP1-ENV-004", expected).that(!is_accepted, "a PONG")?;
        }
        Ok(())
    })
}

fn own_address() -> Case {
    let case = declare("MGP1-ENV-006/own-address", "accepts a message with its own address");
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
    );
    case.conditional().over_udp(|harness| {
        let start = || -> Result<UdpPeer, CaseError> {
            let listen = harness.free_address()?;
            let seed = harness.silent_peer("seed", listen)?;
            let seeds = vec![seed.address()];
            harness
                .start_node(NodeSettings { listen, seeds, ..NodeSettings::default() })
                .map(|_| seed)
        };
        let first_probes = |seed: UdpPeer| {
            expect("MGP1-LIV-014", "repeated probes to a silent seed")
                .some(seed.wait_since(2, ReceivedDatagram::is_probe), "fewer than three")?;
            // The probes to a member may get their ids elsewhere.
            seed.start_answering();
            wait_for_gossip(&seed).map(|()| seed.all_probes())
        };
        // If both nodes start within one second, a random seed such as `time(NULL)` shows too.
        harness.sleep_until(wall_ms().next_multiple_of(1_000) + 10);
        let (first, second) = (start()?, start()?);
        let (first, second) = (first_probes(first)?, first_probes(second)?);
        let id = |probe: &ReceivedDatagram| probe.get("data/pingId").to_string();
        let repeated = second.iter().find(|probe| first.iter().any(|it| id(it) == id(probe)));
        expect("MGP1-ENV-007", "other `pingId`s after each start")
            .showing(&repeated)
            .none(repeated, |probe| format!("{} from two processes", id(probe)))
    })
}
