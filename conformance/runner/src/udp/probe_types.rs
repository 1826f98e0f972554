//! A peer cannot read the member list, so test cases tell a live member from a DEAD one by its
//! probes: a live member gets GOSSIPs, and a DEAD member gets PINGs. This module keeps those cases
//! from drawing wrong conclusions about a node that sends PINGs to live members too.

use std::time::Duration;

use serde_json::json;

use super::{ReceivedDatagram, UdpHarness, UdpPeer};
use crate::checks::expect;
use crate::spec::message::wall_ms;
use crate::verdict::CaseError;

/// The requirement that a PING to a live member violates.
const RULE: &str = "MGP1-LIV-012";
/// The test case that reports a PING to a live member.
pub(crate) const PROBE_TYPES_CASE: &str = "MGP1-LIV-010/leave-and-restart";

/// Wraps the body of a case that relies on the type of the node's probes.
///
/// If the body does not pass and the node sends PINGs to live members, the case is skipped. Only one
/// case reports that violation, so that it is one failure, and the same failure in every run.
pub(crate) fn excused_if_members_get_pings(
    body: impl Fn(&UdpHarness<'_>) -> Result<(), CaseError>,
) -> impl Fn(&UdpHarness<'_>) -> Result<(), CaseError> {
    move |harness| {
        let result = body(harness);
        if !matches!(result, Err(CaseError::Violated(_) | CaseError::Disturbed(_))) {
            return result;
        }

        match harness.control_run(check_probe_types) {
            Err(CaseError::Violated(violation)) if violation.requirement == RULE => {
                let why = "the node sends PINGs to live members";
                let reason = format!("{why}; {PROBE_TYPES_CASE} must pass first");
                result.map_err(|error| harness.excuse(error, reason))
            }
            _ => result,
        }
    }
}

/// Lets one member leave and another member fall silent, and checks that neither gets a PING while
/// the node's answers show that it is not DEAD.
pub(crate) fn check_probe_types(harness: &UdpHarness<'_>) -> Result<(), CaseError> {
    let expected = "a GOSSIP with a `pingId` as each probe to a live member";
    let node = harness.uncrowded_node()?;
    let watcher = harness.join_member("watcher", &node)?;

    let left = harness.join_member("left", &node)?;
    let seen = stop_answering(&left)?;
    // By then, MGP1-DIS-005 no longer keeps the node from probing the member at once.
    harness.sleep_until(wall_ms() + node.timing.gossip_interval * 3 / 4);
    let since = wall_ms();
    left.send("MEMBERSHIP", json!({}));
    let ping = first_ping(&left, seen, since + node.timing.verify_timeout);
    let answer = ping.as_ref().map(|_| watcher.fetch_heartbeats()).transpose()?;
    expect(RULE, expected).showing(&ping).showing(&answer).that(
        answer.as_ref().is_none_or(|answer| answer.heartbeat(left.address()).is_none()),
        "a PING to an unverified member that the node still lists as ALIVE",
    )?;

    let since = wall_ms();
    let silent = harness.join_member("silent", &node)?;
    let seen = stop_answering(&silent)?;
    let ping = first_ping(&silent, seen, since + node.timing.failure_timeout);
    let answer = ping.as_ref().map(|_| silent.fetch_heartbeats()).transpose()?;
    expect(RULE, expected).showing(&ping).showing(&answer).that(
        answer.as_ref().is_none_or(|answer| answer.get("data/heartbeats").is_null()),
        "a PING to a silent member that the node still treats as verified",
    )
}

/// Silences a member, and returns a mark after which no answer can bring it back from the DEAD.
fn stop_answering(member: &UdpPeer) -> Result<usize, CaseError> {
    member.stop_answering();
    member.probe_and_wait("PING", json!({}))?;
    Ok(member.received_count())
}

/// Waits for a PING that the node sends before `deadline`, when the member may become DEAD.
fn first_ping(member: &UdpPeer, seen: usize, deadline: u64) -> Option<ReceivedDatagram> {
    let timeout = Duration::from_millis(deadline.saturating_sub(wall_ms()));
    let ping = member.wait_within(seen, timeout, |received| received.kind().is_ping())?;
    (ping.sent_at() < deadline).then_some(ping)
}
