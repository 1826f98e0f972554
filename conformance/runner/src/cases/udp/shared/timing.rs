//! Measures a node's timers, with allowances for a busy machine.

use crate::implementation::Timing;
use crate::udp::{ReceivedDatagram, UdpPeer};

/// How long a leaving node waits for an answer (MGP1-REC-002), in milliseconds.
pub(crate) const LEAVE_TIMEOUT: u64 = 5_000;
pub(crate) const HOUR: u64 = 3_600_000;
/// A heartbeat is an age in units of this many milliseconds.
pub(crate) const HEARTBEAT_UNIT: u64 = 100;

/// Returns the milliseconds between consecutive messages by the node's clock, in ascending order. A
/// busy machine changes only a few of these gaps, but a wrong interval changes most of them.
pub(crate) fn sorted_gaps(received: &[ReceivedDatagram]) -> Vec<u64> {
    let gap = |[one, next]: &[ReceivedDatagram; 2]| next.sent_at().saturating_sub(one.sent_at());
    let mut gaps: Vec<u64> = received.array_windows().map(gap).collect();
    gaps.sort_unstable();
    gaps
}

pub(crate) fn median_gap(probes: &[ReceivedDatagram]) -> Option<u64> {
    let gaps = sorted_gaps(probes);
    gaps.get(gaps.len() / 2).copied()
}

/// The latest time at which a node may show what is due after `time`.
pub(crate) fn latest_time(time: u64, gossip_interval: u64) -> u64 {
    /// A timer may be a quarter interval late (chapter 1), and the rest allows for a busy machine.
    /// A timeout that is more than two intervals too long, or never expires, still shows.
    const LATE_INTERVALS: u64 = 2;

    time + LATE_INTERVALS * gossip_interval
}

/// Returns by how many milliseconds pauses of the node can delay a timer that expires `limit` after
/// `since`. A pause is a gap in the node's answers to `prober`, which must probe it continuously.
/// A long pause extends the timer (MGP1-LIV-013). A short pause matters only once the timer is due.
pub(crate) fn delay_by_pauses(
    prober: &UdpPeer,
    since: u64,
    limit: u64,
    gossip_interval: u64,
) -> u64 {
    let mut delay = 0;
    // The time until the first answer counts as a gap too.
    let mut previous = since;
    let received = prober.all_received();
    for sent in received.iter().map(ReceivedDatagram::sent_at).filter(|sent| *sent >= since) {
        let gap = sent.saturating_sub(previous);
        let is_due = sent > since + limit;
        let harmless_gap = if is_due { gossip_interval / 2 } else { gossip_interval };
        if gap > harmless_gap {
            delay += gap;
        }
        previous = sent;
    }
    delay
}

/// Returns whether probes come every half `gossipInterval`, as MGP1-LIV-014 demands.
pub(crate) fn has_joining_rate(probes: &[ReceivedDatagram], times: Timing) -> bool {
    // Each probe may be a quarter interval late, so correct gaps reach three quarters of an
    // interval. The next slower rate is that of MGP1-LIV-018, a whole interval.
    let too_slow = times.gossip_interval * 9 / 10;
    median_gap(probes).is_some_and(|gap| gap < too_slow)
}
