//! Whom a node syncs with or probes after an outage.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use crate::cases::udp::shared::options::PATIENT;
use crate::cases::udp::shared::sync::starts_exchange;
use crate::cases::udp::shared::timing::HOUR;
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::implementation::node::Patience;
use crate::udp::{
    Node, Pacer, ReceivedDatagram, UdpHarness, UdpPeer, excused_if_members_get_pings,
};
use crate::verdict::CaseError;

/// The members of a [`QuietCluster`]. A random choice of partner is unlikely to be right each time.
const MEMBERS: usize = 5;
/// `syncInterval` as a multiple of `gossipInterval`, so long that no periodic exchange can pass for
/// the expected one.
const SYNC_INTERVALS: u64 = 10_000;
/// The `gossipInterval`s until the first exchange is over, which may wait for one (MGP1-SYN-008).
const FIRST_EXCHANGE_INTERVALS: u64 = 2;
/// The `gossipInterval`s in which an exchange has to start. The requirements allow one, but on a
/// busy machine, four members that were SUSPECT for a moment can be queued first. A node that waits
/// for `syncInterval` still fails.
const EXCHANGE_INTERVALS: u64 = 6;

pub(super) fn both_triggers() -> Case {
    let case = declare(
        "MGP1-REC-001/both-triggers",
        "does not sync with a DEAD member that answers, or with one whose digests differ",
    )
    .describe(format!(
        "A node without seeds has {MEMBERS} members that send empty SYNC responses, and a \
         `syncInterval` of {SYNC_INTERVALS} `gossipInterval`s if its command takes one. One member \
         requests the empty prefix with digests that differ from the node's. Then two other \
         members in turn send a MEMBERSHIP message, stay silent until they are DEAD, and answer \
         probes again. After each of these three events, the node should send that member a SYNC \
         request for the empty prefix. The suite waits up to {EXCHANGE_INTERVALS} \
         `gossipInterval`s for each request. {PATIENT}"
    ));
    case.over_udp(excused_if_members_get_pings(|harness| {
        let cluster = QuietCluster::start(harness, Patience::Long)?;
        let requester = &cluster.members[4];
        let seen = requester.received_count();

        let other_digests = json!({"0": "0123456789abcdef"});
        requester.fetch_sync_response(|| requester.send_sync_request("", &other_digests))?;
        let cause = "its request with other digests";
        cluster.check_exchange("MGP1-REC-001", requester, seen, cause)?;

        // A node that picks a random partner is unlikely to pick the right one every time.
        for member in &cluster.members[2..4] {
            make_dead(harness, &cluster.node, member)?;
            let seen = member.received_count();
            member.start_answering();
            harness.join(member)?;

            let cause = "it answered while it was DEAD";
            cluster.check_exchange("MGP1-REC-001", member, seen, cause)?;
        }
        Ok(())
    }))
}

pub(super) fn suspect_answers() -> Case {
    let case =
        declare("MGP1-REC-009/suspect-answers", "does not sync with a SUSPECT member that answers")
            .describe(format!(
                "A node without seeds has {MEMBERS} members that send empty SYNC responses, and a \
                 `syncInterval` of {SYNC_INTERVALS} `gossipInterval`s if its command takes one. \
                 Its `failureTimeout` is 60 `gossipInterval`s, if the command takes that too. Two \
                 members in turn stay silent until the node's answers have no heartbeat for them, \
                 and then answer a probe while they are SUSPECT. After each answer, the node \
                 should send that member a SYNC request for the empty prefix. The suite waits up \
                 to {EXCHANGE_INTERVALS} `gossipInterval`s for each request."
            ));
    case.over_udp(|harness| {
        let cluster = QuietCluster::start(harness, Patience::LongWhileSuspect)?;
        let watcher = &cluster.members[0];
        let silence = Duration::from_millis(cluster.node.timing.suspect_timeout);

        for member in &cluster.members[3..] {
            member.stop_answering();
            let is_suspect = harness.wait_longer(silence, || Ok(!watcher.ask_if_alive(member)?))?;
            expect("MGP1-LIV-008", "a silent member to become SUSPECT")
                .that(is_suspect, "a heartbeat of it")?;

            // The member sends nothing else, because any other message would make it ALIVE too.
            let seen = member.received_count();
            member.start_answering();
            member.wait_since(seen, ReceivedDatagram::is_probe);

            let cause = "it answered while it was SUSPECT";
            cluster.check_exchange("MGP1-REC-009", member, seen, cause)?;
        }
        Ok(())
    })
}

pub(super) fn older_newcomer() -> Case {
    let case = declare(
        "MGP1-REC-014/older-newcomer",
        "does not sync with a new member that has been running the longest",
    )
    .describe(format!(
        "A node without seeds has {MEMBERS} members that send empty SYNC responses, and a \
         `syncInterval` of {SYNC_INTERVALS} `gossipInterval`s if its command takes one. A peer \
         joins whose `updated` is an hour before its `timestamp`. Then a peer joins whose clock is \
         three hours fast and whose `updated` is two hours before its `timestamp`, so it has the \
         greatest `updated` but has been running the longest. The node should send each newcomer a \
         SYNC request for the empty prefix. The suite waits up to {EXCHANGE_INTERVALS} \
         `gossipInterval`s for each request. {PATIENT}"
    ));
    case.over_udp(|harness| {
        let cluster = QuietCluster::start(harness, Patience::Long)?;
        let mut newcomers = Vec::new();
        for (skew, uptime) in [(0, HOUR), (3 * HOUR, 2 * HOUR)] {
            let newcomer = harness.peer("newcomer", cluster.node.address)?;
            newcomer.configure(|behaviour| {
                behaviour.clock = skew.cast_signed();
                behaviour.updated = behaviour.updated + skew - uptime;
                behaviour.sync = Some(json!({}));
            });
            harness.join(&newcomer)?;

            let cause = format!("it joined, having run for {} h", uptime / HOUR);
            cluster.check_exchange("MGP1-REC-014", &newcomer, 0, &cause)?;
            newcomers.push(newcomer);
        }
        Ok(())
    })
}

/// A synchronized node whose periodic exchanges are rare, and five members that respond to SYNC.
struct QuietCluster {
    node: Arc<Node>,
    pacer: Pacer,
    members: Vec<UdpPeer>,
}

impl QuietCluster {
    fn start(harness: &UdpHarness<'_>, patience: Patience) -> Result<Self, CaseError> {
        // A node without seeds is synchronized at its start (MGP1-SYN-007).
        let settings =
            NodeSettings { patience, sync_intervals: Some(SYNC_INTERVALS), ..Default::default() };
        let node = harness.start_node(settings)?;

        let mut members = Vec::new();
        for number in 0..MEMBERS {
            let peer = harness.peer(&format!("member-{number}"), node.address)?;
            peer.start_responding_to_sync();
            harness.join(&peer)?;
            members.push(peer);
        }

        let pacer = harness.pacer(&node)?;
        pacer.wait(FIRST_EXCHANGE_INTERVALS * node.timing.gossip_interval)?;
        Ok(Self { node, pacer, members })
    }

    /// Checks that the node soon starts an exchange with `member`, ignoring `seen` datagrams.
    fn check_exchange(
        &self,
        requirement: &str,
        member: &UdpPeer,
        seen: usize,
        cause: &str,
    ) -> Result<(), CaseError> {
        let interval = self.node.timing.gossip_interval;
        let limit = EXCHANGE_INTERVALS * interval;
        let has_request = || member.received_since(seen).iter().any(starts_exchange);
        let is_asked = self.pacer.wait_until(limit, has_request)?;

        let expected = format!(
            "an exchange with a member within {interval} ms after {cause} ({limit} ms with the \
             suite's tolerance)"
        );
        expect(requirement, expected)
            .that(is_asked, format!("no SYNC request for the empty prefix in {limit} ms"))
    }
}

pub(super) fn probes_after_a_death() -> Case {
    const PROBES: u64 = 5;
    /// The `gossipInterval`s between two probes (MGP1-REC-008).
    const PERIOD: u64 = 3;
    /// The `gossipInterval`s in which the probes have to arrive. Each may be a quarter interval
    /// late, which the four spare intervals cover. A node that probes every `reconnectInterval`
    /// needs 40.
    const MAX_INTERVALS: u64 = PERIOD * PROBES + 4;
    /// The fewest `gossipInterval`s from the first probe to the last. The first may be a reaction
    /// to the member's own messages, so a correct node needs at least nine. A node that probes in
    /// every interval needs four.
    const MIN_INTERVALS: u64 = 6;

    let case = declare(
        "MGP1-REC-008/probes-after-a-death",
        "probes a member that has just died only every reconnectInterval",
    )
    .describe(format!(
        "A node has two members. One stays ALIVE, and the other sends a MEMBERSHIP message and \
         answers no more probes, so it becomes DEAD. The node should then probe the DEAD member \
         every {PERIOD} `gossipInterval`s. The suite expects {PROBES} probes within \
         {MAX_INTERVALS} intervals, with at least {MIN_INTERVALS} intervals from the first to the \
         last. {PATIENT}"
    ));
    case.over_udp(excused_if_members_get_pings(|harness| {
        let node = harness.start_node(NodeSettings::patient())?;
        let interval = node.timing.gossip_interval;
        // Without a live member, MGP1-LIV-018 would apply.
        let _live = harness.join_member("live", &node)?;
        let dead = harness.join_member("dead", &node)?;
        let pacer = harness.pacer(&node)?;

        make_dead(harness, &node, &dead)?;
        dead.ping_and_wait()?;
        let seen = dead.received_count();
        let count = || dead.probes_since(seen).len() as u64;

        let limit = MAX_INTERVALS * interval;
        let expected =
            format!("a PING every {} ms to a member that has just died", PERIOD * interval);
        let is_probed = pacer.wait_until(limit, || count() >= PROBES)?;
        expect("MGP1-REC-008", &expected)
            .showing(&dead.probes_since(seen))
            .showing(&dead)
            .that(is_probed, format!("{} probes in {limit} ms", count()))?;

        let probes = dead.probes_since(seen);
        let span = probes[probes.len() - 1].sent_at().saturating_sub(probes[0].sent_at());
        expect("MGP1-REC-008", &expected)
            .showing(&probes)
            .that(span >= MIN_INTERVALS * interval, format!("{} probes in {span} ms", probes.len()))
    }))
}

/// Lets a member leave, and waits until it is DEAD: then its probes are PINGs.
fn make_dead(harness: &UdpHarness<'_>, node: &Node, member: &UdpPeer) -> Result<(), CaseError> {
    /// Each MEMBERSHIP message makes the node probe the member, and so show whether it is DEAD yet.
    const MESSAGES_PER_TIMEOUT: u32 = 40;

    member.stop_answering();
    let seen = member.received_count();
    let is_dead = harness.wait_longer(Duration::from_millis(node.timing.verify_timeout), || {
        member.send("MEMBERSHIP", json!({}));
        let is_ping = |message: &ReceivedDatagram| message.kind().is_ping();
        let pause = harness.timeout() / MESSAGES_PER_TIMEOUT;
        Ok(member.wait_within(seen, pause, is_ping).is_some())
    })?;

    expect("MGP1-LIV-010", "a member that left and does not answer to be DEAD")
        .that(is_dead, "no PING to it")
}
