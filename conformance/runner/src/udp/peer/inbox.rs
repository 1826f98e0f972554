//! How a case waits for the datagrams that a peer receives, and reads them.
//!
//! The *inbox* has all these datagrams in the order of their arrival. A parameter `seen` is an
//! earlier length of the inbox, and makes a method ignore the datagrams up to there.

use std::sync::PoisonError;
use std::time::Duration;

use super::absence::VainWait;
use super::{ReceivedDatagram, UdpPeer};
use crate::checks::Evidence;
use crate::lock;
use crate::udp::Timeout;

/// Interval at which a wait checks its timeout.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

impl UdpPeer {
    /// The number of datagrams received so far. Pass it as `seen` to ignore these datagrams.
    pub fn received_count(&self) -> usize {
        lock(&self.shared.inbox).len()
    }

    /// All datagrams that were received so far.
    pub(crate) fn all_received(&self) -> Vec<ReceivedDatagram> {
        self.received_since(0)
    }

    /// All probes that were received so far.
    pub(crate) fn all_probes(&self) -> Vec<ReceivedDatagram> {
        self.probes_since(0)
    }

    /// The probes that were received after the first `seen` datagrams.
    pub fn probes_since(&self, seen: usize) -> Vec<ReceivedDatagram> {
        self.received_since(seen).into_iter().filter(ReceivedDatagram::is_probe).collect()
    }

    /// Empties the inbox, so that a long case needs little memory. Earlier counts become invalid.
    pub(crate) fn take_received(&self) -> Vec<ReceivedDatagram> {
        std::mem::take(&mut lock(&self.shared.inbox))
    }

    /// All datagrams that were received after the first `seen` datagrams.
    pub fn received_since(&self, seen: usize) -> Vec<ReceivedDatagram> {
        lock(&self.shared.inbox)[seen..].to_vec()
    }

    /// Waits for a datagram that satisfies the predicate. It may have arrived already.
    pub(crate) fn wait_for(
        &self,
        predicate: impl FnMut(&ReceivedDatagram) -> bool,
    ) -> Option<ReceivedDatagram> {
        self.wait_since(0, predicate)
    }

    /// Waits like [`UdpPeer::wait_for`], but ignores the datagrams that have arrived so far.
    pub(crate) fn wait_for_next(
        &self,
        predicate: impl FnMut(&ReceivedDatagram) -> bool,
    ) -> Option<ReceivedDatagram> {
        self.wait_since(self.received_count(), predicate)
    }

    /// Waits for a datagram that satisfies the predicate, and ignores the first `seen` datagrams.
    pub fn wait_since(
        &self,
        seen: usize,
        predicate: impl FnMut(&ReceivedDatagram) -> bool,
    ) -> Option<ReceivedDatagram> {
        self.wait_within(seen, self.timeout, predicate)
    }

    /// Waits like [`UdpPeer::wait_since`], but with this timeout.
    pub fn wait_within(
        &self,
        seen: usize,
        timeout: Duration,
        mut predicate: impl FnMut(&ReceivedDatagram) -> bool,
    ) -> Option<ReceivedDatagram> {
        let began_ms = self.shared.log.elapsed_ms();
        let mut next = seen;
        let found = self.wait_on_inbox(timeout, |inbox| {
            let unseen = &inbox[next.min(inbox.len())..];
            next = next.max(inbox.len());
            unseen.iter().find(|received| predicate(received)).cloned()
        });
        *lock(&self.vain_wait) =
            found.is_none().then_some(VainWait { seen, until: next, began_ms });

        let found = found?;
        for datagram in found.datagrams() {
            self.shared.log.focus_on(datagram);
        }
        Some(found)
    }

    /// Returns whether the node sent an entry with that message. It waits only for a node with
    /// keys, which sends the entry in a follow-up (MGP1-SEA-002).
    pub fn wait_for_entry_with(&self, message: &ReceivedDatagram, key: &str) -> bool {
        if message.entry(key).is_some() {
            return true;
        }

        let find_follow_up = |inbox: &[ReceivedDatagram]| {
            let place = inbox.iter().position(|received| received.bytes == message.bytes)?;
            // Two datagrams that the node has sent together can arrive in either order.
            let early = inbox[..place].iter().filter(|received| {
                received.is_broadcast() && received.sent_at() >= message.sent_at()
            });
            let candidates = early.chain(&inbox[place + 1..]);
            (self.count_broadcasts(candidates, key) > 0).then_some(())
        };
        self.has_keys() && self.wait_on_inbox(self.timeout / 4, find_follow_up).is_some()
    }

    /// Counts the broadcasts of a key among these messages, except for one follow-up of each probe
    /// or answer among them. Only the order counts, because a follow-up has no deadline.
    pub(crate) fn count_broadcasts<'a>(
        &self,
        messages: impl IntoIterator<Item = &'a ReceivedDatagram>,
        key: &str,
    ) -> usize {
        let has_keys = self.has_keys();
        let mut broadcasts = 0;
        let mut follow_ups_due = 0;
        for message in messages {
            if has_keys && message.can_have_follow_up() {
                follow_ups_due += 1;
            } else if message.is_broadcast_of(key) && follow_ups_due > 0 {
                follow_ups_due -= 1;
            } else if message.is_broadcast_of(key) {
                broadcasts += 1;
            }
        }
        broadcasts
    }

    /// Calls `find` with the inbox after each datagram, until it finds something.
    pub(super) fn wait_on_inbox<T>(
        &self,
        timeout: Duration,
        mut find: impl FnMut(&[ReceivedDatagram]) -> Option<T>,
    ) -> Option<T> {
        let timeout = Timeout::after(timeout);
        let is_gone = || self.watched.upgrade().is_some_and(|node| node.is_gone());
        // Whether the last wait has ended without a datagram.
        let mut is_quiet = false;

        let mut inbox = lock(&self.shared.inbox);
        while !self.is_blocked() {
            let found = find(&inbox);
            if found.is_some() || timeout.is_over() || (is_quiet && is_gone()) {
                return found;
            }

            let waited = self.shared.arrived.wait_timeout(inbox, CHECK_INTERVAL);
            let result;
            (inbox, result) = waited.unwrap_or_else(PoisonError::into_inner);
            is_quiet = result.timed_out();
        }

        drop(inbox);
        // A case that waits in a loop must not flood the node.
        std::thread::sleep(CHECK_INTERVAL / 4);
        None
    }
}
