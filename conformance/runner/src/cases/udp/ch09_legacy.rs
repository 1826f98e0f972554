//! Chapter 9 (`LEG`): how a node treats the datagrams of version 0 nodes.

use std::time::Duration;

use serde_json::{Map, Value, json};

use crate::cases::udp::shared::entries::expected_entry;
use crate::cases::{Case, OVER_UDP, declare};
use crate::checks::{Expectation, expect};
use crate::implementation::NodeSettings;
use crate::notation::values;
use crate::oracle::{Decoded, decode_legacy};
use crate::spec::fixtures::{self, Legacy, Vector};
use crate::udp::{UdpHarness, UdpPeer};
use crate::verdict::{CaseError, MessageKind};

pub(crate) fn cases() -> Vec<Case> {
    vec![datagrams(), no_member_from_invalid_messages()]
}

fn datagrams() -> Case {
    let case = declare(
        "MGP1-LEG-001/datagrams",
        "treats a datagram of version 0 in another way than the golden vectors",
    )
    .also(&["MGP1-LEG-002", "MGP1-LEG-003", "MGP1-LEG-005", "MGP1-LEG-006"])
    .describe(
        "The node is configured to accept version 0, and has one member that reads its entries by \
         SYNC. Each datagram of the vectors in fixtures/v1/legacy, except those of version 1, \
         comes from a new peer that answers no probes. The node must answer a valid PING once in \
         its dialect, and send that peer nothing else. It must merge the valid entries of a \
         GOSSIP and give them the `sourceNode` \"v0\", skip the invalid entries, and never name \
         the sender in its heartbeats.",
    );
    case.over_udp(|harness| {
        let member = join_legacy_node(harness)?;
        let vectors = fixtures::all::<Legacy>();
        for vector in &vectors {
            check_vector(harness, &member, vector)?;
        }
        Ok(())
    })
}

/// Returns a case for each vector, which sends only that vector.
pub(crate) fn single_vectors() -> impl Iterator<Item = Case> {
    let vectors = fixtures::all::<Legacy>();
    vectors.into_iter().map(|vector| {
        let case = declare(&format!("{}{}", vector.id, OVER_UDP), &vector.fault);
        // Not every vector has an assertion about its own requirement.
        let case = case.of_vector(vector.requirements.clone(), Vec::new());
        let case = case.describe(describe_vector(&vector));
        case.needs_profile("legacy")
            .over_udp(move |harness| check_vector(harness, &join_legacy_node(harness)?, &vector))
    })
}

fn describe_vector(vector: &Vector<Legacy>) -> String {
    let Vector { id, file, data: Legacy(input), .. } = vector;
    let datagram = values::datagram(&input.datagram, None, None);
    let source = format!("The vector is in {file}, and has {datagram}");
    let expectation = match decode_legacy(&input.datagram).message() {
        Some(message) if message["protocolVersion"] == 1 => {
            return format!(
                "The datagram of the vector {id} is a version 1 message, so this case does not \
                 send it. {source}"
            );
        }
        Some(message) if message.kind.is_ping() => "answer that PING once in its dialect",
        Some(message) if message.kind.is_gossip() => {
            "merge exactly the valid entries of that GOSSIP, and send the peer nothing"
        }
        Some(_) => "send the peer nothing",
        None => "reject the datagram, and so send the peer nothing",
    };
    format!(
        "The node is configured to accept version 0, and has one member that reads its state. A \
         new peer that answers no probes sends the datagram of the vector {id}. The node must \
         {expectation}. Its heartbeats must not name the peer. {source}"
    )
}

fn join_legacy_node(harness: &UdpHarness<'_>) -> Result<UdpPeer, CaseError> {
    let settings = NodeSettings { legacy: true, ..NodeSettings::default() };
    harness.join_member("member", &*harness.shared_node_with("legacy", settings)?)
}

/// Sends one vector, and reads its effects through `member`. The traffic checker checks the
/// contents of the answer to a PING.
fn check_vector(
    harness: &UdpHarness<'_>,
    member: &UdpPeer,
    vector: &Vector<Legacy>,
) -> Result<(), CaseError> {
    let Legacy(input) = &vector.data;
    let decoded = decode_legacy(&input.datagram);
    let message = decoded.json().clone();
    if message["protocolVersion"] == 1 {
        return Ok(());
    }

    let entries = message["data"]["localData"].as_object().cloned().unwrap_or_default();
    let before =
        entries.keys().map(|key| member.fetch_entry(key)).collect::<Result<Vec<_>, _>>()?;
    let old = harness.silent_peer("old", member.node())?;

    old.send_raw(&input.datagram);
    member.ping_and_wait()?;

    let sent = SentVector { vector, old, member };
    sent.expect("MGP1-LEG-006", "no heartbeat of a node of version 0")
        .that(!member.ask_if_alive(&sent.old)?, "a heartbeat")?;
    sent.check_replies(&decoded)?;
    sent.check_entries_are_stored(&entries, before)?;
    sent.check_invalid_entries_are_skipped()
}

/// A vector whose datagram the node has received.
struct SentVector<'a> {
    vector: &'a Vector<Legacy>,
    /// The peer that has sent the datagram.
    old: UdpPeer,
    /// The member that reads the node's state.
    member: &'a UdpPeer,
}

impl SentVector<'_> {
    /// Begins an assertion whose report names the vector.
    fn expect(&self, requirement: &str, expected: &str) -> Expectation<'_> {
        let Vector { id, fault, .. } = self.vector;
        let expected = format!("{expected} (vector {id}, which detects a node that {fault})");
        expect(requirement, expected).showing(&self.old)
    }

    /// Checks that a valid PING gets one version 0 answer, and that anything else gets no reply.
    fn check_replies(&self, decoded: &Decoded) -> Result<(), CaseError> {
        let is_ping = decoded.kind().is_ping();
        if is_ping {
            self.expect("MGP1-LEG-005", "an answer to a PING of version 0")
                .some_or(self.old.wait_for(|_| true), self.old.lacks(MessageKind::Pong))?;
            let is_version_0 = self.old.all_received()[0].get("protocolVersion") != 1;
            self.expect("MGP1-LEG-001", "a PING of version 0 to be treated as such")
                .that(is_version_0, "a message of version 1 in return")?;
        }

        let count = self.old.received_count();
        let max_replies = if is_ping { 1 } else { 0 };
        let requirement =
            if decoded.message().is_some() { "MGP1-LEG-006" } else { &self.vector.requirements[0] };
        self.expect(requirement, "nothing but one answer to a valid PING of version 0")
            .that(count <= max_replies, format!("{count} datagrams"))
    }

    /// `before` has what the node held for each key of `entries` before it got the datagram.
    fn check_entries_are_stored(
        &self,
        entries: &Map<String, Value>,
        before: Vec<Option<Value>>,
    ) -> Result<(), CaseError> {
        for ((key, entry), before) in entries.iter().zip(before) {
            let wanted = expected_entry(key, before, entry);
            let is_right =
                |held: &Option<Value>| *held == wanted || is_own_write(&json!(held), entry);
            let held = self.member.poll_until(|| self.member.fetch_entry(key), is_right)?;
            let expected = format!("for the key {key:?} the entry {}", json!(wanted));
            self.expect("MGP1-LEG-003", &expected)
                .that(is_right(&held), json!(held).to_string())?;
        }
        Ok(())
    }

    fn check_invalid_entries_are_skipped(&self) -> Result<(), CaseError> {
        let Legacy(input) = &self.vector.data;
        // No vector has a valid entry for a key that another vector skips.
        let skipped = input.expect["skipped"].as_array().into_iter().flatten();
        for key in skipped.filter_map(|item| item["name"].as_str()) {
            let converted = self.member.fetch_entry(key)?.filter(|held| held["sourceNode"] == "v0");
            self.expect("MGP1-LEG-003", &format!("the invalid entry {key:?} to be skipped"))
                .none(converted, |held| held.to_string())?;
        }
        Ok(())
    }
}

/// The vectors have everyday keys such as `load`, which a node program may write too.
fn is_own_write(held: &Value, sent: &Value) -> bool {
    held["sourceNode"] == "iut"
        && held["value"] != sent["value"]
        && held["timestamp"].as_u64() > sent["timestamp"].as_u64()
}

fn no_member_from_invalid_messages() -> Case {
    let case = declare(
        "MGP1-LEG-002/no-member-from-invalid-messages",
        "lists the sender of an invalid version 0 message as a member",
    )
    .describe(
        "The node is configured to accept version 0, and has `maxMembers` 1. One peer keeps \
         sending all the datagrams in fixtures/v1/legacy that the node must reject, with a pause \
         of half a `gossipInterval` after each series. Another peer sends version 1 GOSSIPs and \
         answers probes. That peer must become a member and so get `heartbeats` in an answer, \
         which is impossible if the first peer has taken the only place.",
    );
    case.over_udp(|harness| {
        let limits = vec![("max_members", 1)];
        let node =
            harness.start_node(NodeSettings { legacy: true, limits, ..Default::default() })?;
        let vectors = fixtures::all::<Legacy>();
        let datagrams = vectors.iter().map(|Vector { data: Legacy(input), .. }| &input.datagram);
        let invalid: Vec<_> =
            datagrams.filter(|datagram| decode_legacy(datagram).message().is_none()).collect();

        let old = harness.silent_peer("old", node.address)?;
        let peer = harness.peer("peer", node.address)?;

        let has_joined = harness.wait_until(|| {
            // A member that stayed silent would become DEAD and make room for the peer.
            harness.in_any_order(|| invalid.iter().for_each(|datagram| old.send_raw(datagram)));
            std::thread::sleep(Duration::from_millis(node.timing.gossip_interval / 2));
            peer.ask_if_member()
        })?;

        let expected = "room for a member with maxMembers 1 after only invalid version 0 messages";
        expect("MGP1-LEG-002", expected).showing(&old).that(has_joined, "a peer cannot join")
    })
}
