//! A node with a small `maxMembers`.

use std::time::Duration;

use serde_json::{Value, json};

use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::spec::message::wall_ms;
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;

const MAX_MEMBERS: usize = 3;

pub(crate) fn full_lists() -> Case {
    let case = declare(
        "MGP1-LIV-007/full-lists",
        "holds or remembers more than maxMembers addresses, or remembers them forever",
    )
    .also(&["MGP1-LIV-016"]);
    case.over_udp(|harness| {
        let remembered = 25 * harness.timing().gossip_interval;
        let limits =
            vec![("max_members", MAX_MEMBERS as u64), ("remembered_retention_ms", remembered)];
        let node = harness.start_node(NodeSettings {
            dead_retention_ms: Some(100),
            limits,
            ..Default::default()
        })?;
        let mut members = fill_member_list(harness, &node)?;
        check_no_further_member_joins(harness, &node)?;
        check_candidates_are_limited(harness, &node, &members[0])?;

        let (times, interval) = (node.timing, node.timing.gossip_interval);
        if times.dead_retention > interval {
            return Err(CaseError::Skipped("the command has no {dead_retention_ms}".to_owned()));
        }
        let remove = |members: &[UdpPeer]| {
            members.iter().for_each(UdpPeer::stop_answering);
            harness.sleep_ms(times.failure_timeout + times.dead_retention + 2 * interval);
        };
        remove(&members);
        members.extend(fill_member_list(harness, &node)?);
        remove(&members);
        let removed = wall_ms();
        let count = probes_during(harness, &members, 12 * interval).len();
        let expected = format!("probes to at most {MAX_MEMBERS} former members (maxMembers)");
        expect("MGP1-LIV-007", expected)
            .that(count <= MAX_MEMBERS, format!("probes to {count}"))?;

        harness.sleep_until(removed + remembered + interval);
        let probes = probes_during(harness, &members, 5 * interval);
        expect("MGP1-LIV-016", "no probe to a former member after rememberedRetention")
            .showing(&probes)
            .that(probes.is_empty(), "a PING")
    })
}

fn fill_member_list(harness: &UdpHarness<'_>, node: &Node) -> Result<Vec<UdpPeer>, CaseError> {
    harness.join_members(&["member"; MAX_MEMBERS], node)
}

/// Waits for this many milliseconds, and returns the last probe that each peer got in that time.
fn probes_during(harness: &UdpHarness<'_>, peers: &[UdpPeer], time: u64) -> Vec<ReceivedDatagram> {
    let marks: Vec<usize> = peers.iter().map(UdpPeer::received_count).collect();
    harness.sleep_ms(time);
    peers.iter().zip(marks).filter_map(|(peer, seen)| peer.probes_since(seen).pop()).collect()
}

fn check_no_further_member_joins(harness: &UdpHarness<'_>, node: &Node) -> Result<(), CaseError> {
    let extra = harness.peer("extra", node.address)?;
    for _ in 0..5 {
        expect("MGP1-LIV-007", format!("at most {MAX_MEMBERS} members, as maxMembers says"))
            .that(!extra.ask_if_member()?, "one more")?;
        std::thread::sleep(Duration::from_millis(node.timing.gossip_interval / 2));
    }
    Ok(())
}

fn check_candidates_are_limited(
    harness: &UdpHarness<'_>,
    node: &Node,
    member: &UdpPeer,
) -> Result<(), CaseError> {
    let named = (0..4 * MAX_MEMBERS).map(|_| harness.silent_peer("candidate", node.address));
    let named = named.collect::<Result<Vec<_>, _>>()?;
    let heartbeats: Value = named.iter().map(|it| (it.address().to_string(), json!(1))).collect();
    member.configure(|behaviour| behaviour.heartbeats = heartbeats);
    member.wait_for_next(ReceivedDatagram::is_probe);
    member.configure(|behaviour| behaviour.heartbeats = json!({}));
    // A node may probe each address while it reads the answer, and then forget it for the next one.
    // Only later probes show which addresses it remembers.
    let read = member.ping_and_wait()?.sent_at();
    harness.sleep_until(read + node.timing.failure_timeout);
    let last_probes = named.iter().filter_map(|peer| peer.all_probes().pop());
    let probes: Vec<_> = last_probes.filter(|probe| probe.sent_at() > read).collect();
    expect("MGP1-LIV-007", format!("probes to at most {MAX_MEMBERS} new addresses (maxMembers)"))
        .showing(&probes)
        .that(probes.len() <= MAX_MEMBERS, format!("probes to {}", probes.len()))
}
