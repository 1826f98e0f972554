//! Cases that judge any node over UDP, without an adapter.
//!
//! To add one, copy a case of `store.rs`: an id, the other requirements that it tests, the fault
//! that it finds, and a function that talks to a node. Cases run at the same time and share nodes,
//! so use peers and keys of your own. Everything that a node sends is checked as well
//! ([`crate::oracle::TrafficChecker`]). Take times from the node's timestamps: a busy machine delays the
//! suite, too.

mod basic_messages;
mod digests;
mod dissemination;
mod edges;
mod envelope;
mod failure_detection;
mod forged_datagrams;
mod joining;
mod leases;
mod legacy;
mod limits;
mod networks;
mod probes;
mod recovery;
mod sealed;
mod store;
mod sync;
mod vectors;

use super::seed::Seed;
use super::{Case, Level};
use crate::udp::Received;
use crate::verdict::CaseError;

/// All cases. A report lists failures in this order: first what many other cases need, then those
/// that start nodes of their own, the longest at the top.
pub(super) fn cases(seed: Seed) -> Vec<Case> {
    [
        basic_messages::cases(),
        digests::cases(),
        probes::cases(),
        failure_detection::cases(),
        sealed::cases(),
        limits::cases(),
        dissemination::cases(),
        joining::cases(),
        forged_datagrams::cases(),
        sync::cases(),
        store::cases(),
        envelope::cases(),
        vectors::cases(),
        legacy::cases(),
        edges::cases(),
        recovery::cases(),
        networks::cases(seed),
        leases::cases(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// The times between datagrams in milliseconds by the clock of the node, the least first. A busy
/// machine changes a few of them, a wrong interval most.
fn sorted_gaps(received: &[Received]) -> Vec<u64> {
    let gap = |pair: &[Received]| pair[1].sent().saturating_sub(pair[0].sent());
    let mut gaps: Vec<u64> = received.windows(2).map(gap).collect();
    gaps.sort_unstable();
    gaps
}

/// Fails a case: the broken requirement, what it demands here, and what the node did.
fn fail<T>(
    requirement: &str,
    expected: impl Into<String>,
    actual: impl Into<String>,
) -> Result<T, CaseError> {
    Err(CaseError::violated(requirement, expected, actual))
}
