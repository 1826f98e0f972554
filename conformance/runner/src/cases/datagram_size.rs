//! The check of MGP1-NET-005, for cases over UDP and through adapters.

use crate::checks::{Evidence, expect};
use crate::verdict::CaseError;

/// The largest datagram that fits into 1,280 bytes with its IPv6 and UDP headers.
pub(crate) const SAFE_SIZE: usize = 1_232;

/// Checks the largest of the datagrams that a node with many entries or members has sent. The
/// result is inconclusive if no datagram is more than half full.
pub(crate) fn check_sizes<D: Evidence>(
    sent: &[D],
    size: fn(&D) -> usize,
    limit: usize,
) -> Result<(), CaseError> {
    if sent.iter().all(|datagram| size(datagram) <= limit / 2) {
        return Err(CaseError::inconclusive(
            "a large datagram, although the node has many entries or members",
            "put as many heartbeats and recent entries into a GOSSIP as fit (MGP1-DIS-002)",
        ));
    }
    check_largest(sent, size, limit)
}

pub(crate) fn check_largest<D: Evidence>(
    sent: &[D],
    size: fn(&D) -> usize,
    limit: usize,
) -> Result<(), CaseError> {
    let largest = sent.iter().max_by_key(|datagram| size(datagram));
    let bytes = largest.map_or(0, size);
    expect("MGP1-NET-005", format!("datagrams of at most {limit} bytes"))
        .showing(&largest)
        .that(bytes <= limit, format!("one of {bytes} bytes"))
}
