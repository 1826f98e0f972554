//! Test cases that check any node over UDP, without an adapter.
//!
//! The [harness](crate::udp::UdpHarness) starts nodes and creates [peers](crate::udp::UdpPeer).
//! Unless a case silences a peer, the peer answers the node's probes by itself, and so stays a
//! member. Whatever a case is about, the [traffic checker](crate::oracle::TrafficChecker) also
//! checks every datagram that the node sends.
//!
//! To add a case, copy `expiry` in `ch06_store/entries.rs`, and add the copy to [`cases`]. To
//! repeat a case with other settings, add its id to `series/deployments`.
//!
//! - Cases run at the same time and share nodes, so each case needs its own peers and keys.
//! - Peers keep their datagrams in order, even for a concurrent node, except within `in_any_order`.
//! - Check for an effect with `poll_until` before you send anything that relies on that effect.
//! - Measure times with the timestamps in the node's messages, because a busy machine delays the
//!   suite too. The runner discards a failure if the suite itself has stalled.
//! - If loss or a slow node spoils a measurement, return
//!   [`CaseError::Disturbed`](crate::verdict::CaseError::Disturbed) instead of trying again.

mod ch02_framing;
mod ch03_json;
mod ch04_envelope;
mod ch05_members;
mod ch06_store;
mod ch07_dissemination;
mod ch08_sync;
mod ch09_legacy;
mod ch10_errors;
mod ch10_races;
mod ch15_sealed;
mod ch16_recovery;
mod ch17_networks;
mod ch18_leases;
mod series;
mod shared;

use crate::cases::seed::Seed;
use crate::cases::{Case, CaseKind};

/// Returns all cases in the order in which a report lists their failures. The cases that many other
/// cases rely on come first, and then the slowest cases, so that they start early. The last cases
/// must tolerate a sudden load, because `cargo test` starts its CPU-bound cases while they run.
pub(super) fn cases(seed: Seed, busy_steps: u32) -> Vec<Case> {
    [
        // First, the cases that many other cases rely on.
        series::basic_messages::cases(),
        ch08_sync::digests::cases(),
        ch05_members::probes::cases(),
        // Then the remaining cases, roughly the slowest first. A `vec!` only groups cases that are
        // listed one by one.
        vec![
            ch07_dissemination::periodic_gossip::steady_traffic(),
            ch10_errors::send_errors(),
            ch10_errors::closed_ports(),
            ch15_sealed::key_files::restored_key_file(),
            ch04_envelope::fields::each_start(),
        ],
        series::defaults::cases(),
        series::deployments::cases(seed),
        ch05_members::silent_member::cases(),
        ch05_members::failure_detection::cases(),
        ch15_sealed::cases(),
        vec![
            ch05_members::limits::full_lists(),
            ch06_store::limits::full_store(),
            ch05_members::answers::metadata(),
            ch06_store::limits::too_deep(),
            ch06_store::limits::one_too_many(),
            ch06_store::limits::too_large(),
            ch06_store::limits::too_many_registrations(),
        ],
        vec![
            ch06_store::extreme_options::extreme_options(),
            ch03_json::invalid_options(),
            ch04_envelope::invalid_options::invalid_envelope(),
        ],
        ch08_sync::exchanges::cases(),
        vec![
            ch07_dissemination::periodic_gossip::periodic_gossip(),
            ch07_dissemination::periodic_gossip::six_members(),
            ch07_dissemination::broadcasts::broadcast_recipients(),
            ch07_dissemination::broadcasts::broadcast_at_once(),
            ch02_framing::compresses(),
        ],
        ch05_members::joining::cases(),
        ch05_members::leaving::cases(),
        vec![ch07_dissemination::flood::flood(), ch05_members::probes::forged_datagrams()],
        ch08_sync::whole_stores::cases(seed),
        ch06_store::entries::cases(),
        ch04_envelope::fields::cases(),
        series::vectors::cases(),
        ch04_envelope::awkward_datagrams::cases(),
        ch09_legacy::cases(),
        vec![
            ch07_dissemination::heartbeats::heartbeat_units(),
            ch07_dissemination::broadcasts::ring_wraps_around(),
            ch05_members::answers::no_longer_recent(),
            ch06_store::limits::own_tombstones(),
            ch08_sync::digests::digests_in_requests(),
        ],
        ch06_store::takeovers::cases(),
        vec![
            ch07_dissemination::heartbeats::newest_heartbeats(seed),
            ch05_members::answers::recent_entries(seed),
        ],
        ch16_recovery::cases(),
        ch17_networks::cases(seed),
        ch18_leases::cases(),
        series::operations::cases(seed),
        series::operations::busy::cases(seed, busy_steps),
        vec![ch10_races::stream_of_entries()],
        // Last, the timelines, which read the state through several other rules.
        series::timelines::cases(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Returns a case for each vector that a failure over UDP can name.
pub(crate) fn single_vectors() -> Vec<Case> {
    let others = ch08_sync::digests::single_vectors().chain(ch09_legacy::single_vectors());
    let cases = series::vectors::single_vectors().into_iter().chain(others);
    cases.map(|case| Case { kind: CaseKind::VectorOverUdp, ..case }).collect()
}
