//! Puts the datagrams of a test case in order, because a node need not handle them in the order of
//! their arrival (chapter 1).
//!
//! An *input* is a datagram that may change the node. Before a peer sends the next input, or reads
//! the node's state, the earlier inputs must *settle*:
//!
//! 1. The peer sends a PING, the *barrier*. Its answer shows that the node has taken the earlier
//!    datagrams from its socket, however long the node was paused.
//! 2. The peer waits for [`HANDLING_TIME`], in which the node finishes its work on those datagrams.
//!
//! Nothing shows that a node has finished ignoring a datagram, so a check that an input has no
//! effect has to rely on that time. A check for an effect repeats its read until a deadline, because
//! a runtime that compiles code or loads a library on first use takes much longer. For the same
//! reason, a case waits for the effect of an input before it sends another that must not overtake it.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::lock;

/// How long a node may work on a datagram that it has read, on an idle machine.
pub(super) const HANDLING_TIME: Duration = Duration::from_millis(20);

/// The shortest deadline for the effect of an input, on an idle machine.
pub(super) const EFFECT_TIME: Duration = Duration::from_millis(500);

/// The start of the `pingId` of every barrier.
pub(super) const BARRIER_PREFIX: &str = "barrier-";

/// Returns the `address` in the barriers of a peer. It differs from the peer's address, so that a
/// barrier is no sign of life and causes no probe that a case could see.
pub(super) fn barrier_address(peer: SocketAddr) -> SocketAddr {
    const DISCARD_PORT: u16 = 9;
    // On the peers' host, that probe could delay the probes to a peer (MGP1-DIS-006).
    let has_other_hosts = peer.is_ipv4() && peer.ip().is_loopback();
    let host = if has_other_hosts { Ipv4Addr::new(127, 0, 0, 254).into() } else { peer.ip() };
    SocketAddr::new(host, DISCARD_PORT)
}

/// The inputs of one test case that have not settled.
pub(super) struct InputOrder {
    /// [`HANDLING_TIME`], or more if the nodes are slowed down.
    pub(super) handling_time: Duration,
    /// The number of unsettled inputs of each node.
    unsettled: Mutex<BTreeMap<SocketAddr, usize>>,
    /// How many calls of [`Self::suspended`] are running.
    suspensions: AtomicUsize,
}

impl InputOrder {
    pub(super) fn new(slowdown: u64) -> Self {
        Self {
            handling_time: HANDLING_TIME * u32::try_from(slowdown).unwrap_or(1),
            unsettled: Mutex::default(),
            suspensions: AtomicUsize::new(0),
        }
    }

    pub(super) fn add_input(&self, node: SocketAddr) {
        *lock(&self.unsettled).entry(node).or_default() += 1;
    }

    /// Returns whether a node has unsettled inputs, which the caller must then let settle.
    pub(super) fn take_inputs(&self, node: SocketAddr) -> bool {
        lock(&self.unsettled).remove(&node).is_some()
    }

    /// Notes that the effect of an input was seen. That says nothing about any other input.
    pub(super) fn confirm_only_input(&self, node: SocketAddr) {
        lock(&self.unsettled).retain(|address, count| *address != node || *count > 1);
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.suspensions.load(Ordering::Relaxed) > 0
    }

    /// Runs `work`, in which no datagram waits for earlier inputs.
    pub(super) fn suspended<T>(&self, work: impl FnOnce() -> T) -> T {
        self.suspensions.fetch_add(1, Ordering::Relaxed);
        let result = work();
        self.suspensions.fetch_sub(1, Ordering::Relaxed);
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_visible_effect_does_not_settle_two_inputs() {
        let order = InputOrder::new(1);
        let node = SocketAddr::from(([127, 0, 0, 1], 1));
        for (inputs, is_unsettled) in [(1, false), (2, true)] {
            (0..inputs).for_each(|_| order.add_input(node));
            order.confirm_only_input(node);
            assert_eq!(order.take_inputs(node), is_unsettled);
        }
    }
}
