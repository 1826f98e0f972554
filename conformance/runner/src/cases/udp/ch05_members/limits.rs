//! A node with a small `maxMembers`.

use std::time::Duration;

use serde_json::json;

use crate::cases::udp::shared::timing::latest_time;
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::spec::message::wall_ms;
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

const MAX_MEMBERS: usize = 3;
/// How often one peer too many tries to join, half a `gossipInterval` apart. A node without a limit
/// probes it after the first attempt, and treats it as a member in the next.
const JOIN_ATTEMPTS: usize = 5;
/// How many new addresses one answer names, well above the limit.
const CANDIDATES: usize = 4 * MAX_MEMBERS;
/// `deadRetention` in milliseconds, so that a member is removed soon after it is DEAD.
const DEAD_RETENTION: u64 = 100;
/// `rememberedRetention` in `gossipInterval`s. The first members are removed about nine intervals
/// before the last, and must not expire before the probes have been counted.
const RETENTION_INTERVALS: u64 = 25;
/// For how many `gossipInterval`s the probed addresses are counted. A node probes one random
/// address in each, so a node that remembers all six picks only three of them in about 1 of 200
/// runs.
const COUNTING_INTERVALS: u64 = 12;
/// For how many `gossipInterval`s no probe may come after `rememberedRetention`. A node that still
/// remembers an address sends one in each (MGP1-LIV-018).
const QUIET_INTERVALS: u64 = 5;

pub(crate) fn full_lists() -> Case {
    let case = declare(
        "MGP1-LIV-007/full-lists",
        "holds or remembers more than maxMembers addresses, or remembers them forever",
    )
    .also(&["MGP1-LIV-016"])
    .describe(format!(
        "The node has `maxMembers` {MAX_MEMBERS}, a `deadRetention` of at least {DEAD_RETENTION} \
         ms and a `rememberedRetention` of {RETENTION_INTERVALS} `gossipInterval`s. After \
         {MAX_MEMBERS} peers have joined, a further peer that answers probes must not become a \
         member. One member names {CANDIDATES} silent addresses in the heartbeats of an answer, \
         and once the node has handled that answer, it may go on probing at most {MAX_MEMBERS} of \
         them. Then the members fall silent until they are removed, and {MAX_MEMBERS} new members \
         join and do the same. The node may probe at most {MAX_MEMBERS} of these former members in \
         the next {COUNTING_INTERVALS} `gossipInterval`s, and none after `rememberedRetention`."
    ));
    case.over_udp(|harness| {
        let retention = RETENTION_INTERVALS * harness.timing().gossip_interval;
        let limits =
            vec![("max_members", MAX_MEMBERS as u64), ("remembered_retention_ms", retention)];
        let node = harness.start_node(NodeSettings {
            dead_retention_ms: Some(DEAD_RETENTION),
            limits,
            ..Default::default()
        })?;
        let mut members = harness.join_members(&["member"; MAX_MEMBERS], &node)?;

        check_no_further_member_joins(harness, &node)?;
        check_candidates_are_limited(harness, &node, &members[0])?;

        let times = node.timing;
        let interval = times.gossip_interval;
        if times.dead_retention > interval {
            return Err(harness.skip_for_default_of("dead_retention_ms"));
        }

        let silence_until_removed = |members: &[UdpPeer]| {
            members.iter().for_each(UdpPeer::stop_answering);
            harness.sleep_ms(latest_time(times.failure_timeout + times.dead_retention, interval));
        };
        silence_until_removed(&members);
        members.extend(harness.join_members(&["member"; MAX_MEMBERS], &node)?);
        silence_until_removed(&members);
        let removed = wall_ms();

        let count = await_probes(harness, &members, COUNTING_INTERVALS * interval).len();
        let expected = format!("probes to at most {MAX_MEMBERS} former members (maxMembers)");
        let why = format!(
            "two groups of {MAX_MEMBERS} members have fallen silent and been \
            removed, and a node probes only the addresses that it remembers"
        );
        expect("MGP1-LIV-007", expected)
            .because(why)
            .that(count <= MAX_MEMBERS, format!("probes to {count}"))?;

        // The extra interval allows for a node that forgets an address a tick late.
        harness.sleep_until(removed + retention + interval);
        let probes = await_probes(harness, &members, QUIET_INTERVALS * interval);
        let why = format!(
            "the last members were removed more than `rememberedRetention` \
            ({retention} ms) ago, so their addresses are forgotten"
        );
        expect("MGP1-LIV-016", "no probe to a former member after rememberedRetention")
            .because(why)
            .showing(&probes)
            .that(probes.is_empty(), "a PING")
    })
}

fn check_no_further_member_joins(harness: &UdpHarness<'_>, node: &Node) -> Result<(), CaseError> {
    let extra = harness.peer("extra", node.address)?;
    for _ in 0..JOIN_ATTEMPTS {
        let why = "the list is full, and a new member can only replace a DEAD member";
        expect("MGP1-LIV-007", format!("at most {MAX_MEMBERS} members, as maxMembers says"))
            .because(why)
            .that(
                !extra.ask_if_member()?,
                "`heartbeats` in the answer to one more peer, as for a member",
            )?;
        std::thread::sleep(Duration::from_millis(node.timing.gossip_interval / 2));
    }
    Ok(())
}

/// The member names [`CANDIDATES`] silent addresses in the heartbeats of an answer.
fn check_candidates_are_limited(
    harness: &UdpHarness<'_>,
    node: &Node,
    member: &UdpPeer,
) -> Result<(), CaseError> {
    let candidates = (0..CANDIDATES).map(|_| harness.silent_peer("candidate", node.address));
    let candidates = candidates.collect::<Result<Vec<_>, _>>()?;

    let heartbeats = candidates.iter().map(|peer| (peer.address().to_string(), json!(1))).collect();
    member.configure(|behaviour| behaviour.heartbeats = heartbeats);
    member.wait_for_next(ReceivedDatagram::is_probe);
    member.configure(|behaviour| behaviour.heartbeats = json!({}));

    // A node may probe each address while it reads the answer, and then forget it for the next one.
    // Only later probes show which addresses it remembers.
    let handled_at = member.ping_and_wait()?.sent_at();
    harness.sleep_until(handled_at + node.timing.failure_timeout);
    let last_probes = candidates.iter().filter_map(|peer| peer.all_probes().pop());
    let probes: Vec<_> = last_probes.filter(|probe| probe.sent_at() > handled_at).collect();

    let why = format!(
        "an answer has named {CANDIDATES} silent addresses, and the node must \
        remember each address that it goes on probing"
    );
    expect("MGP1-LIV-007", format!("probes to at most {MAX_MEMBERS} new addresses (maxMembers)"))
        .because(why)
        .showing(&probes)
        .that(probes.len() <= MAX_MEMBERS, format!("probes to {}", probes.len()))
}

/// Waits for this many milliseconds, and returns the last probe that each peer got in that time.
fn await_probes(harness: &UdpHarness<'_>, peers: &[UdpPeer], time: u64) -> Vec<ReceivedDatagram> {
    let seen: Vec<usize> = peers.iter().map(UdpPeer::received_count).collect();
    harness.sleep_ms(time);
    peers.iter().zip(seen).filter_map(|(peer, seen)| peer.probes_since(seen).pop()).collect()
}
