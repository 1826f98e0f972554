//! Datagrams that have been read from the socket and wait to be handled.
//!
//! A sign of life is dated by its sender's clock. A node that worked through a long backlog in
//! order would see only old signs of life, and mark healthy members DEAD. So once a datagram has
//! waited too long, the node is behind until its inbox is empty. It then handles datagrams by
//! their [`Priority`]. It still detects a crash, but can take a few seconds longer.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::ops::Bound;
use std::time::{Duration, Instant};

use mumbai_gossip_proto::internal::{mentions_ping_id, mentions_run, mentions_sync};

use super::batch::Batch;
use super::socket::Datagram;

/// The wait after which the node is behind. Ordinary bursts take less, and keep their order.
const BEHIND: Duration = Duration::from_secs(1);
/// The wait after which a datagram is dropped.
const EXPIRY: Duration = Duration::from_secs(10);
/// In bytes. It exceeds the socket's buffer, so that any burst that fits there also fits here.
const CAPACITY: usize = 4 << 20;
/// The bytes to read from the socket in a row, so that a flood leaves time to handle some of them.
const READ_AT_ONCE: usize = 1 << 20;
/// Added to the size of each datagram, so that empty datagrams fill the inbox too.
const OVERHEAD: usize = 512;

/// The order in which a node that is behind handles datagrams.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Priority {
    /// A probe or an answer.
    Urgent,
    /// A SYNC message while the node loads the store. The newest goes first, because the node repeats
    /// each request whose response is waiting, and would otherwise spend its time on duplicates.
    InitialSync,
    /// Each sender's other datagrams keep their order, because a node ignores entries after a leave
    /// message.
    #[default]
    Deferred,
}

impl Priority {
    /// Classifies a frame, given the `run` of the verified member at its source.
    ///
    /// The probes of a member that has restarted at the same address wait behind its previous run's
    /// writes. The new run therefore gets no answer for up to [`EXPIRY`], and this node can list it
    /// as DEAD meanwhile. There is no `verified_run` if NAT has changed the source, or if the
    /// member lacks the `networks` profile. Its probes are then answered at once, and its previous
    /// run's remaining writes are ignored.
    pub(super) fn of(frame: &[u8], verified_run: Option<&str>, is_loaded: bool) -> Self {
        let priority = if mentions_ping_id(frame) {
            Self::Urgent
        } else if !is_loaded && mentions_sync(frame) {
            Self::InitialSync
        } else {
            return Self::Deferred;
        };

        // Once a node learns of a restart, it ignores the previous run's entries, so those must go
        // first.
        if verified_run.is_some_and(|run| !mentions_run(frame, run)) {
            return Self::Deferred;
        }
        priority
    }
}

/// What the inbox asks in order to choose a datagram.
pub(super) trait Triage {
    fn now(&self) -> Instant;
    fn is_member(&self, source: SocketAddr) -> bool;
    fn priority(&mut self, datagram: &Datagram) -> Priority;
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Sender {
    /// All non-members count as one sender.
    #[default]
    NonMembers,
    Member(SocketAddr),
}

struct Queued {
    /// The position in the order of arrival. A coarse clock gives many datagrams the same time.
    number: u64,
    sender: Sender,
    datagram: Datagram,
}

/// A queue for each sender. Senders take turns, so that a busy sender cannot hide a quiet one.
#[derive(Default)]
struct Turns {
    /// Each queue is ordered by arrival, and is not empty.
    queues: BTreeMap<Sender, VecDeque<Queued>>,
    last_turn: Sender,
}

impl Turns {
    fn add(&mut self, queued: Queued) {
        let queue = self.queues.entry(queued.sender).or_default();
        let position = queue.partition_point(|other| other.number < queued.number);
        queue.insert(position, queued);
    }

    /// Returns the sender whose turn it is.
    fn next_sender(&mut self) -> Option<Sender> {
        // After the last sender, start again with the first.
        let later = self.queues.range((Bound::Excluded(self.last_turn), Bound::Unbounded));
        let (&sender, _) = later.chain(&self.queues).next()?;
        self.last_turn = sender;
        Some(sender)
    }

    /// Removes and returns the newest datagram of the next sender.
    fn take_newest(&mut self) -> Option<Queued> {
        let sender = self.next_sender()?;
        let queue = self.queues.get_mut(&sender)?;
        let newest = queue.pop_back();
        if queue.is_empty() {
            self.queues.remove(&sender);
        }
        newest
    }

    /// Removes and returns the datagrams that have waited too long. This can leave a queue empty.
    fn take_expired(&mut self, now: Instant) -> Vec<Datagram> {
        let mut expired = Vec::new();
        for queue in self.queues.values_mut() {
            while let Some(oldest) =
                queue.pop_front_if(|queued| now - queued.datagram.arrived > EXPIRY)
            {
                expired.push(oldest.datagram);
            }
        }
        expired
    }
}

/// Decides which datagram is handled next, and which datagrams are dropped.
#[derive(Default)]
pub(super) struct Inbox {
    /// New datagrams, in the order of arrival. A node that is not behind uses only this queue.
    in_order: VecDeque<Datagram>,
    /// The datagrams of a node that is behind, until their priority is known.
    unexamined: Turns,
    initial_sync: Turns,
    deferred: Turns,
    /// Whether `initial_sync` or `deferred` had the last turn.
    last_turn: Priority,
    next_number: u64,
    /// The bytes in all queues, including [`OVERHEAD`].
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
    pub(super) fn take(&mut self, triage: &mut impl Triage, batch: &Batch) -> Option<Datagram> {
        let now = triage.now();
        let datagram = if self.is_behind(now) {
            self.queue_by_sender(triage);
            self.shed(now);
            self.find_urgent(triage, batch).or_else(|| self.take_in_turn())?
        } else {
            self.in_order.pop_front()?
        };

        self.size -= size(&datagram);
        Some(datagram)
    }

    /// Returns how many datagrams were dropped since the last call.
    pub(super) fn take_dropped(&mut self) -> usize {
        std::mem::take(&mut self.dropped)
    }

    fn is_behind(&self, now: Instant) -> bool {
        !self.unexamined.queues.is_empty()
            || !self.initial_sync.queues.is_empty()
            || !self.deferred.queues.is_empty()
            || self.size > CAPACITY
            || self.in_order.front().is_some_and(|oldest| now - oldest.arrived > BEHIND)
    }

    fn queue_by_sender(&mut self, triage: &impl Triage) {
        for datagram in self.in_order.drain(..) {
            let source = datagram.source;
            let sender =
                if triage.is_member(source) { Sender::Member(source) } else { Sender::NonMembers };
            self.unexamined.add(Queued { number: self.next_number, sender, datagram });
            self.next_number += 1;
        }
    }

    /// Drops expired datagrams, and then the oldest of the longest queue until the rest fits.
    fn shed(&mut self, now: Instant) {
        let mut expired = self.unexamined.take_expired(now);
        expired.extend(self.deferred.take_expired(now));
        self.dropped += expired.len();
        // Expired SYNC messages do not count as dropped, because their requests have been repeated.
        expired.extend(self.initial_sync.take_expired(now));
        self.size -= expired.iter().map(size).sum::<usize>();

        let backlog = [&mut self.unexamined, &mut self.initial_sync, &mut self.deferred];
        let mut queues: Vec<_> =
            backlog.into_iter().flat_map(|turns| turns.queues.values_mut()).collect();
        while self.size > CAPACITY
            && let Some(longest) = queues.iter_mut().max_by_key(|queue| queue.len())
            && let Some(oldest) = longest.pop_front()
        {
            self.size -= size(&oldest.datagram);
            self.dropped += 1;
        }
        self.remove_empty_queues();
    }

    fn remove_empty_queues(&mut self) {
        for turns in [&mut self.unexamined, &mut self.initial_sync, &mut self.deferred] {
            turns.queues.retain(|_, queue| !queue.is_empty());
        }
    }

    /// Examines each sender's newest datagram in turn, and sets aside those that are not urgent.
    fn find_urgent(&mut self, triage: &mut impl Triage, batch: &Batch) -> Option<Datagram> {
        loop {
            let queued = self.unexamined.take_newest()?;
            match triage.priority(&queued.datagram) {
                Priority::Urgent => return Some(queued.datagram),
                Priority::InitialSync => self.initial_sync.add(queued),
                Priority::Deferred => self.deferred.add(queued),
            }
            if !batch.may_search(triage.now()) {
                return None;
            }
        }
    }

    /// Alternates between the initial sync and deferred datagrams, so that neither starves the other.
    fn take_in_turn(&mut self) -> Option<Datagram> {
        let is_deferred_due =
            self.last_turn == Priority::InitialSync && !self.deferred.queues.is_empty();
        if is_deferred_due || self.initial_sync.queues.is_empty() {
            self.last_turn = Priority::Deferred;
            return self.take_oldest();
        }

        self.last_turn = Priority::InitialSync;
        self.initial_sync.take_newest().map(|newest| newest.datagram)
    }

    /// Removes and returns the oldest datagram that can be from the next sender. That datagram may
    /// be unexamined, or may have been queued before its sender became a member.
    fn take_oldest(&mut self) -> Option<Datagram> {
        let senders = [self.deferred.next_sender()?, Sender::NonMembers];
        let queues = self.deferred.queues.iter_mut().chain(&mut self.unexamined.queues);
        let (_, queue) = queues
            .filter(|(sender, _)| senders.contains(sender))
            .min_by_key(|(_, queue)| queue.front().map(|oldest| oldest.number))?;

        let oldest = queue.pop_front()?;
        self.remove_empty_queues();
        Some(oldest.datagram)
    }
}

fn size(datagram: &Datagram) -> usize {
    datagram.payload.len() + OVERHEAD
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROBE: &[u8] = br#"{"data":{"pingId":"1"}}"#;
    const ENTRIES: &[u8] = br#"{"data":{"localData":{}}}"#;
    const LEAVE: &[u8] = br#"{"type":"MEMBERSHIP"}"#;
    /// The ports of the two members, and of a node that can become a member.
    const BUSY: u16 = 1;
    const QUIET: u16 = 2;
    const NEWCOMER: u16 = 3;

    /// Virtual time, in which examining a datagram takes 1 ms, and handling it takes 100 ms.
    struct SlowNode {
        now: Instant,
        members: Vec<u16>,
        verified_run: Option<&'static str>,
    }

    impl Triage for SlowNode {
        fn now(&self) -> Instant {
            self.now
        }

        fn is_member(&self, source: SocketAddr) -> bool {
            self.members.contains(&source.port())
        }

        fn priority(&mut self, datagram: &Datagram) -> Priority {
            self.now += Duration::from_millis(1);
            let is_loaded = false;
            Priority::of(&datagram.payload, self.verified_run, is_loaded)
        }
    }

    impl SlowNode {
        fn new() -> Self {
            Self { now: Instant::now(), members: vec![BUSY, QUIET], verified_run: None }
        }

        fn add(&self, inbox: &mut Inbox, port: u16, payload: &[u8], count: usize) {
            let source = SocketAddr::from(([127, 0, 0, 1], port));
            let mut datagrams = (0..count).map(|_| Datagram {
                payload: payload.to_vec(),
                source,
                arrived: self.now,
                is_for_other: false,
            });
            assert_eq!(inbox.fill(|| datagrams.next().ok_or("all read")), Err("all read"));
        }

        fn take(&mut self, inbox: &mut Inbox) -> Option<Datagram> {
            let batch = Batch::new(self.now);
            inbox.take(self, &batch)
        }

        fn handle(&mut self, inbox: &mut Inbox) -> Datagram {
            let datagram = self.take(inbox).unwrap();
            self.now += Duration::from_millis(100);
            datagram
        }
    }

    #[test]
    fn a_late_burst_loses_nothing_and_the_next_burst_keeps_its_order() {
        let mut node = SlowNode::new();
        let mut inbox = Inbox::default();
        let burst = [ENTRIES, PROBE, ENTRIES];
        let cases = [
            // After two seconds, the node is behind.
            (2, [PROBE, ENTRIES, ENTRIES]),
            (0, burst),
        ];
        for (wait, expected) in cases {
            for payload in burst {
                node.add(&mut inbox, BUSY, payload, 1);
            }
            node.now += Duration::from_secs(wait);
            assert_eq!(burst.map(|_| node.handle(&mut inbox).payload), expected);
        }
        assert_eq!(inbox.take_dropped(), 0);
    }

    #[test]
    fn an_overloaded_node_handles_each_probe_and_some_entries() {
        for (prober, per_round) in [(BUSY, 10), (QUIET, 500)] {
            let mut node = SlowNode::new();
            let mut inbox = Inbox::default();
            node.add(&mut inbox, BUSY, ENTRIES, 1);
            node.now += Duration::from_secs(2);

            for _ in 0..60 {
                node.add(&mut inbox, prober, PROBE, 1);
                node.add(&mut inbox, BUSY, ENTRIES, per_round);
                assert_eq!(node.handle(&mut inbox).payload, PROBE);
                node.add(&mut inbox, BUSY, ENTRIES, per_round);
                assert_eq!(node.handle(&mut inbox).payload, ENTRIES);
            }
            assert!(inbox.take_dropped() > 0);

            node.now += Duration::from_secs(11);
            assert!(node.take(&mut inbox).is_none());
            assert!(inbox.is_empty());
        }
    }

    #[test]
    fn a_batch_searches_a_long_backlog_only_once() {
        let mut node = SlowNode::new();
        let mut inbox = Inbox::default();
        node.add(&mut inbox, BUSY, ENTRIES, 1_000);
        node.now += Duration::from_secs(2);

        let began = node.now;
        let batch = Batch::new(began);
        for _ in 0..10 {
            inbox.take(&mut node, &batch).unwrap();
        }
        // Once the search has used up its time, each turn examines only one more datagram.
        assert_eq!(node.now - began, Duration::from_millis(210));
    }

    #[test]
    fn members_take_turns_at_a_node_that_is_behind() {
        let mut node = SlowNode::new();
        let mut inbox = Inbox::default();
        node.add(&mut inbox, BUSY, ENTRIES, 20);
        node.add(&mut inbox, QUIET, ENTRIES, 1);

        node.now += Duration::from_secs(2);
        assert_ne!(node.handle(&mut inbox).source, node.handle(&mut inbox).source);
    }

    #[test]
    fn a_leave_message_does_not_overtake_the_writes_of_an_old_or_a_new_member() {
        // One search cannot examine this many datagrams.
        let writes = Vec::from_fn(500, |n| format!(r#"{{"write":{n}}}"#).into_bytes());
        for writer in [BUSY, NEWCOMER] {
            let mut node = SlowNode::new();
            let mut inbox = Inbox::default();
            for write in &writes {
                node.add(&mut inbox, writer, write, 1);
            }

            node.now += Duration::from_secs(2);
            assert_eq!(node.handle(&mut inbox).payload, writes[0]);

            node.members.push(NEWCOMER);
            node.add(&mut inbox, writer, LEAVE, 1);
            for write in &writes[1..] {
                assert_eq!(node.take(&mut inbox).unwrap().payload, *write);
            }
            assert_eq!(node.handle(&mut inbox).payload, LEAVE);
        }
    }

    #[test]
    fn the_initial_sync_alternates_with_entries_and_begins_with_its_newest_response() {
        const OLD: &[u8] = br#"{"type":"SYNC","timestamp":1}"#;
        const NEW: &[u8] = br#"{"type":"SYNC","timestamp":2}"#;
        let mut node = SlowNode::new();
        let mut inbox = Inbox::default();
        for payload in [ENTRIES, PROBE, OLD, NEW, LEAVE] {
            node.add(&mut inbox, BUSY, payload, 1);
        }

        node.now += Duration::from_secs(2);
        for payload in [PROBE, NEW, ENTRIES, OLD, LEAVE] {
            assert_eq!(node.handle(&mut inbox).payload, payload);
        }
    }

    #[test]
    fn a_probe_overtakes_writes_after_a_change_of_metadata_but_not_after_a_restart() {
        const CHANGED: &[u8] = br#"{"run":"first","updated":2,"data":{"pingId":"1"}}"#;
        const RESTARTED: &[u8] = br#"{"run":"second","updated":3,"data":{"pingId":"2"}}"#;
        let mut node = SlowNode::new();
        let mut inbox = Inbox::default();
        node.verified_run = Some("first");
        for payload in [ENTRIES, CHANGED, RESTARTED] {
            node.add(&mut inbox, BUSY, payload, 1);
        }

        node.now += Duration::from_secs(2);
        for payload in [CHANGED, ENTRIES, RESTARTED] {
            assert_eq!(node.handle(&mut inbox).payload, payload);
        }
    }

    #[test]
    fn duplicates_from_the_initial_sync_expire_without_a_warning() {
        let mut node = SlowNode::new();
        let mut inbox = Inbox::default();
        node.add(&mut inbox, BUSY, br#"{"type":"SYNC"}"#, 3);

        node.now += Duration::from_secs(2);
        node.handle(&mut inbox);

        node.now += EXPIRY;
        assert!(node.take(&mut inbox).is_none());
        assert!(inbox.is_empty());
        assert_eq!(inbox.take_dropped(), 0);
    }

    #[test]
    fn a_flood_from_many_non_members_does_not_displace_a_member() {
        let mut node = SlowNode::new();
        let mut inbox = Inbox::default();
        node.add(&mut inbox, QUIET, PROBE, 1);
        for port in 10_000..20_000 {
            node.add(&mut inbox, port, PROBE, 1);
        }

        assert!((0..2).any(|_| node.handle(&mut inbox).source.port() == QUIET));
        assert!(inbox.take_dropped() > 0);
    }
}
