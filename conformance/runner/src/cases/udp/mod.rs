//! Test cases that check any node over UDP, without an adapter.
//!
//! To add a case, copy `expiry` in `store.rs` and add the copy to `cases` in its file. To repeat a
//! case with other settings, add its id to `deployments`. Cases run at the same time and share
//! nodes, so each case needs its own peers and keys. Whatever a case is about, the [traffic
//! checker](crate::oracle::TrafficChecker) also checks every datagram that the node sends. Peers
//! keep their datagrams in order, even for a concurrent node, except within `in_any_order`. Check
//! for an effect with `poll_until`, and wait for that effect before you send anything that relies
//! on it. Measure times with the timestamps in the node's messages, because a busy machine delays
//! the suite too. The runner discards a failure if the suite itself has stalled, so a case need not
//! look for that. If loss or a slow node spoils a measurement, return
//! [`CaseError::Disturbed`](crate::verdict::CaseError::Disturbed) instead of trying again.

mod basic_messages;
mod contents;
mod defaults;
mod deployments;
mod digests;
mod dissemination;
mod edges;
mod envelope;
mod environment;
mod exchanges;
mod failure_detection;
mod forged_datagrams;
mod grid;
mod joining;
mod leases;
mod legacy;
mod limits;
mod networks;
mod operations;
mod own_data;
mod probes;
mod recovery;
mod sealed;
mod settings;
mod silent_member;
mod store;
mod sync;
mod takeovers;
mod vectors;

use super::seed::Seed;
use super::{Case, Level, Needs, OVER_UDP, Procedure, UdpTimeline, declare};
use crate::spec::fixtures::Vector;
use crate::udp::timeline::{Script, playable};
use crate::udp::{ReceivedDatagram, UdpHarness, UdpPeer};

/// Returns all cases in the order in which a report lists their failures. The cases that many other
/// cases rely on come first, and then the slowest cases, so that they start early. The last cases
/// must tolerate a sudden load, because `cargo test` starts its CPU-bound cases while they run.
pub(super) fn cases(seed: Seed, busy_steps: u32) -> Vec<Case> {
    [
        basic_messages::cases(),
        digests::cases(),
        probes::cases(),
        environment::cases(),
        defaults::cases(),
        deployments::cases(seed),
        silent_member::cases(),
        failure_detection::cases(),
        sealed::cases(),
        limits::cases(),
        settings::cases(),
        exchanges::cases(),
        dissemination::cases(),
        joining::cases(),
        forged_datagrams::cases(),
        sync::cases(seed),
        store::cases(),
        envelope::cases(),
        vectors::cases(),
        grid::cases(),
        legacy::cases(),
        edges::cases(),
        takeovers::cases(),
        contents::cases(seed),
        recovery::cases(),
        networks::cases(seed),
        leases::cases(),
        operations::cases(seed),
        operations::busy::cases(seed, busy_steps),
        timelines(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Returns a case for each timeline that a peer can play. The timeline's own id selects it too.
fn timelines() -> Vec<Case> {
    let case = |vector: Vector<Script>| {
        let fault = match vector.data.is_wholly_visible() {
            true => vector.fault.as_str(),
            false => "fails the part of this timeline that a peer can see",
        };
        let case = declare(&format!("{}{OVER_UDP}", vector.id), fault)
            .of_vector(vector.requirements.clone(), Vec::new())
            .at_level(Level::Timeline)
            .conditional();
        let case = vector.data.profiles().fold(case, |case, profile| case.needs_profile(profile));
        case.complete(Needs::Wire, Procedure::Timeline(UdpTimeline(vector)))
    };
    playable().into_iter().map(case).collect()
}

/// Sends a sign of life from each member.
fn keep_alive(harness: &UdpHarness<'_>, members: &[UdpPeer]) {
    let send = |member: &UdpPeer| member.send("GOSSIP", serde_json::json!({}));
    harness.in_any_order(|| members.iter().for_each(send));
}

/// Returns the milliseconds between consecutive messages by the node's clock, in ascending order. A
/// busy machine changes only a few of these gaps, but a wrong interval changes most of them.
fn sorted_gaps(received: &[ReceivedDatagram]) -> Vec<u64> {
    let gap = |pair: &[ReceivedDatagram]| pair[1].sent_at().saturating_sub(pair[0].sent_at());
    let mut gaps: Vec<u64> = received.windows(2).map(gap).collect();
    gaps.sort_unstable();
    gaps
}

/// Returns a case for each vector that a failure over UDP can name.
pub(crate) fn single_vectors() -> Vec<Case> {
    let others = digests::single_vectors().chain(legacy::single_vectors());
    vectors::single_vectors().into_iter().chain(others).collect()
}
