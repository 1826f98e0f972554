//! Datagrams that have been read from the socket and wait to be handled.
//!
//! A sign of life is dated by its sender's clock. A node that worked through a long backlog in
//! order would see only old signs of life, and mark healthy members DEAD. So once a datagram has
//! waited too long, the node is behind until its inbox is empty. It then handles probes and answers
//! first, and the other datagrams newest first. To the protocol, that is a network that reorders
//! and loses datagrams, and anti-entropy repairs the loss.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::ops::Bound;
use std::time::{Duration, Instant};

use super::socket::Datagram;

/// The wait after which the node is behind. Ordinary bursts take less, and keep their order.
const BEHIND: Duration = Duration::from_secs(1);
/// The wait after which a datagram is dropped.
const EXPIRY: Duration = Duration::from_secs(10);
/// How long one search for a probe or an answer may hold up timers and entries.
const SEARCH: Duration = Duration::from_millis(200);
/// In bytes. It exceeds the socket's buffer, so that any burst that fits there also fits here.
const CAPACITY: usize = 4 << 20;
/// The bytes to read from the socket in a row, so that a flood leaves time to handle some of them.
const READ_AT_ONCE: usize = 1 << 20;
/// Added to the size of each datagram, so that empty datagrams fill the inbox too.
const OVERHEAD: usize = 512;

/// What the inbox asks in order to choose a datagram.
pub(super) trait Triage {
    fn now(&self) -> Instant;
    fn is_member(&self, source: SocketAddr) -> bool;
    fn is_urgent(&mut self, datagram: &Datagram) -> bool;
}

/// A member's address, or `None` for all non-members together.
type Sender = Option<SocketAddr>;

/// A queue for each sender. Senders take turns, so that a busy sender cannot hide a quiet one.
#[derive(Default)]
struct Turns {
    /// Each queue is ordered by arrival, and is not empty.
    queues: BTreeMap<Sender, VecDeque<Datagram>>,
    last_turn: Sender,
}

impl Turns {
    fn add(&mut self, datagram: Datagram, triage: &impl Triage) {
        let sender = triage.is_member(datagram.source).then_some(datagram.source);
        let queue = self.queues.entry(sender).or_default();
        queue.insert(queue.partition_point(|queued| queued.arrived <= datagram.arrived), datagram);
    }

    /// Removes and returns the newest datagram of the next sender.
    fn take(&mut self) -> Option<Datagram> {
        let later = self.queues.range((Bound::Excluded(self.last_turn), Bound::Unbounded));
        self.last_turn = *later.chain(&self.queues).next()?.0;
        let queue = self.queues.get_mut(&self.last_turn)?;
        let newest = queue.pop_back();
        if queue.is_empty() {
            self.queues.remove(&self.last_turn);
        }
        newest
    }
}

/// Decides which datagram is handled next, and which datagrams are dropped.
#[derive(Default)]
pub(super) struct Inbox {
    in_order: VecDeque<Datagram>,
    unexamined: Turns,
    /// Datagrams that turned out not to be urgent.
    deferred: Turns,
    size: usize,
    dropped: usize,
}

impl Inbox {
    pub(super) fn is_empty(&self) -> bool {
        self.size == 0
    }

    /// Adds datagrams until `read` returns an error, up to a limit.
    pub(super) fn fill<E>(
        &mut self,
        mut read: impl FnMut() -> Result<Datagram, E>,
    ) -> Result<(), E> {
        let limit = self.size + READ_AT_ONCE;
        while self.size < limit {
            let datagram = read()?;
            self.size += size(&datagram);
            self.in_order.push_back(datagram);
        }
        Ok(())
    }

    /// Removes and returns the datagram to handle next.
    pub(super) fn take(&mut self, triage: &mut impl Triage) -> Option<Datagram> {
        let now = triage.now();
        let datagram = if self.is_behind(now) {
            self.in_order.drain(..).for_each(|datagram| self.unexamined.add(datagram, triage));
            self.shed(now);
            self.find_urgent(triage, now).or_else(|| self.deferred.take())
        } else {
            self.in_order.pop_front()
        };
        datagram.inspect(|datagram| self.size -= size(datagram))
    }

    /// Returns how many datagrams were dropped since the last call.
    pub(super) fn take_dropped(&mut self) -> usize {
        std::mem::take(&mut self.dropped)
    }

    fn is_behind(&self, now: Instant) -> bool {
        !self.unexamined.queues.is_empty()
            || !self.deferred.queues.is_empty()
            || self.size > CAPACITY
            || self.in_order.front().is_some_and(|oldest| now - oldest.arrived > BEHIND)
    }

    /// Drops expired datagrams, and then the oldest of the longest queue until the rest fits.
    fn shed(&mut self, now: Instant) {
        let mut queues: Vec<_> =
            self.unexamined.queues.values_mut().chain(self.deferred.queues.values_mut()).collect();
        for queue in &mut queues {
            while let Some(expired) = queue.pop_front_if(|oldest| now - oldest.arrived > EXPIRY) {
                self.size -= size(&expired);
                self.dropped += 1;
            }
        }
        while self.size > CAPACITY
            && let Some(longest) = queues.iter_mut().max_by_key(|queue| queue.len())
            && let Some(oldest) = longest.pop_front()
        {
            self.size -= size(&oldest);
            self.dropped += 1;
        }
        self.deferred.queues.retain(|_, queue| !queue.is_empty());
        self.unexamined.queues.retain(|_, queue| !queue.is_empty());
    }

    /// Examines each sender's newest datagram in turn, and defers those that are not urgent.
    fn find_urgent(&mut self, triage: &mut impl Triage, begin: Instant) -> Option<Datagram> {
        loop {
            let datagram = self.unexamined.take()?;
            if triage.is_urgent(&datagram) {
                return Some(datagram);
            }
            self.deferred.add(datagram, triage);
            if triage.now() - begin > SEARCH {
                return None;
            }
        }
    }
}

fn size(datagram: &Datagram) -> usize {
    datagram.payload.len() + OVERHEAD
}

#[cfg(test)]
mod tests {
    use mumbai_gossip_proto::internal::mentions_ping_id;

    use super::*;

    const PROBE: &[u8] = br#"{"data":{"pingId":"1"}}"#;
    const ENTRIES: &[u8] = br#"{"data":{"localData":{}}}"#;
    /// The ports of the two members.
    const BUSY: u16 = 1;
    const QUIET: u16 = 2;

    /// Virtual time, in which examining a datagram takes 1 ms, and handling it takes 100 ms.
    struct SlowNode(Instant);

    impl Triage for SlowNode {
        fn now(&self) -> Instant {
            self.0
        }

        fn is_member(&self, source: SocketAddr) -> bool {
            [BUSY, QUIET].contains(&source.port())
        }

        fn is_urgent(&mut self, datagram: &Datagram) -> bool {
            self.0 += Duration::from_millis(1);
            mentions_ping_id(&datagram.payload)
        }
    }

    impl SlowNode {
        fn add(&self, inbox: &mut Inbox, port: u16, payload: &[u8], count: usize) {
            let source = SocketAddr::from(([127, 0, 0, 1], port));
            let mut datagrams = (0..count).map(|_| Datagram {
                payload: payload.to_vec(),
                source,
                arrived: self.0,
                is_for_other: false,
            });
            assert_eq!(inbox.fill(|| datagrams.next().ok_or("all read")), Err("all read"));
        }

        fn handle(&mut self, inbox: &mut Inbox) -> Datagram {
            let datagram = inbox.take(self).unwrap();
            self.0 += Duration::from_millis(100);
            datagram
        }
    }

    #[test]
    fn a_late_burst_loses_nothing_and_the_next_burst_keeps_its_order() {
        let (mut node, mut inbox) = (SlowNode(Instant::now()), Inbox::default());
        let burst = [ENTRIES, PROBE, ENTRIES];
        for (wait, expected) in [(2, [PROBE, ENTRIES, ENTRIES]), (0, burst)] {
            for payload in burst {
                node.add(&mut inbox, BUSY, payload, 1);
            }
            node.0 += Duration::from_secs(wait);
            assert_eq!(burst.map(|_| node.handle(&mut inbox).payload), expected);
        }
        assert_eq!(inbox.take_dropped(), 0);
    }

    #[test]
    fn an_overloaded_node_handles_each_probe_and_fresh_entries() {
        for (prober, per_round) in [(BUSY, 10), (QUIET, 500)] {
            let (mut node, mut inbox) = (SlowNode(Instant::now()), Inbox::default());
            node.add(&mut inbox, BUSY, ENTRIES, 1);
            node.0 += Duration::from_secs(2);
            for _ in 0..60 {
                node.add(&mut inbox, prober, PROBE, 1);
                node.add(&mut inbox, BUSY, ENTRIES, per_round);
                assert_eq!(node.handle(&mut inbox).payload, PROBE);
                node.add(&mut inbox, BUSY, ENTRIES, per_round);
                assert!(node.handle(&mut inbox).arrived + Duration::from_secs(3) > node.0);
            }
            assert!(inbox.take_dropped() > 0);
            node.0 += Duration::from_secs(11);
            assert!(inbox.take(&mut node).is_none() && inbox.is_empty());
        }
    }

    #[test]
    fn a_node_that_is_behind_handles_the_newest_datagram_of_each_member_first() {
        let (mut node, mut inbox) = (SlowNode(Instant::now()), Inbox::default());
        for _ in 0..2 {
            node.0 += Duration::from_secs(2);
            node.add(&mut inbox, QUIET, ENTRIES, 1);
            node.add(&mut inbox, BUSY, ENTRIES, 20);
        }
        let (newest, first, second) = (node.0, node.handle(&mut inbox), node.handle(&mut inbox));
        assert_ne!(first.source, second.source);
        assert_eq!([first.arrived, second.arrived], [newest; 2]);
    }

    #[test]
    fn a_flood_from_many_non_members_does_not_displace_a_member() {
        let (mut node, mut inbox) = (SlowNode(Instant::now()), Inbox::default());
        node.add(&mut inbox, QUIET, PROBE, 1);
        (10_000..20_000).for_each(|port| node.add(&mut inbox, port, PROBE, 1));
        assert!((0..2).any(|_| node.handle(&mut inbox).source.port() == QUIET));
        assert!(inbox.take_dropped() > 0);
    }
}
