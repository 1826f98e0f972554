//! Finds out which entries would outlive this node.
//!
//! A *witness* of an entry is a run of a peer that has shown that it holds the entry. The entry is
//! *confirmed* while one of its witnesses is a staying live member. A peer shows an entry by:
//!
//! - sending it, as every peer does that finds it new (MGP1-DIS-003);
//! - answering a probe that carried it (MGP1-LIV-002);
//! - sending a SYNC request with this node's digest for its digit;
//! - leaving its digit out of a SYNC response, although the peer has entries there.
//!
//! The first three are proof even if they arrive late or twice. A response does not name its
//! request, and can be late or a duplicate. So it confirms only entries that every request has
//! covered, which are those that this node held at its first request to that address. This assumes
//! that an address leads to the peer that advertises it, and that the peer's clock is not set back
//! while the response is in flight.
//!
//! A node that has only just started beside much older members accepts only their proof of its own
//! writes (`members/seniority.rs`). Their relays rarely reach it in a large cluster, so a flush or
//! stop asks for that proof in an exchange (`machine/exchange.rs`).
//!
//! A node that gets no proof in time warns at its stop, even if its peers have every entry. For
//! that it is enough to stop right after restoring 2,000 values of 500 bytes. Half a minute later,
//! the peers' regular SYNC requests have usually confirmed them, unless the peers lack the
//! `anti-entropy` profile.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use core::net::SocketAddr;
use core::ops::RangeBounds;

use super::confirmation::{Confirmer, Doubt, Epoch, Rank, WitnessId};
use super::members::Members;
use super::path::{Path, Paths};
use super::store::Store;
use super::sync::HEX_DIGITS;
use super::time::Wall;
use crate::prelude::*;
use crate::wire::{Digests, Entry, Message};

/// The number of unconfirmed entries that a probe tries to carry.
const SAMPLE: usize = 32;
/// The number of probes whose entries are remembered. An answer to an older one is most likely
/// lost.
const MAX_CARRIED: usize = 256;

#[derive(Debug)]
struct Witness {
    id: WitnessId,
    /// The peer's rank when it last showed anything.
    rank: Rank,
    /// The digests of the peer's last request for the empty prefix.
    digests: Option<Box<Digests>>,
    /// The latest `timestamp` with which the peer has shown anything.
    latest: Wall,
    /// What the peer had shown at its last two answers, the newer first.
    shown: Vec<Shown>,
}

/// The entries that a peer had shown when it answered a probe of the handoff.
#[derive(Debug)]
struct Shown {
    paths: BTreeSet<Path>,
    /// The peer held them all by this time on its clock.
    by: Wall,
}

impl Shown {
    /// Whether the peer had shown an entry in this range that it still accepts at the time `wall`.
    fn has_entry_in(&self, paths: Paths, store: &Store, wall: Wall) -> bool {
        let mut entries = self.paths.range(paths).filter_map(|path| store.at(path));
        entries.any(|entry| store.is_acceptable(entry, wall))
    }
}

#[derive(Debug, Default)]
pub(super) struct Witnesses {
    /// By address and `updated`, because a restart may empty a peer's store.
    peers: BTreeMap<(SocketAddr, Wall), Witness>,
    issued_ids: u32,
    /// The entries in the probes of the handoff, the oldest first.
    carried: VecDeque<Carried>,
    /// The prefixes whose digests the requests of the current exchange have left out.
    left_out: BTreeSet<String>,
}

#[derive(Debug)]
struct Carried {
    ping_id: String,
    entries: Vec<Arc<Entry>>,
}

impl Witnesses {
    /// Returns the sender of a message, and records the message's `timestamp`.
    fn sender(&mut self, message: &Message) -> &mut Witness {
        let run = (message.address, Wall(message.updated));
        let peer = self.peers.entry(run).or_insert_with(|| {
            self.issued_ids = self.issued_ids.wrapping_add(1);
            let id = WitnessId::MIN.saturating_add(self.issued_ids);
            Witness { id, rank: Rank::Senior, digests: None, latest: Wall::MIN, shown: Vec::new() }
        });
        peer.latest = peer.latest.max(Wall(message.timestamp));
        peer
    }

    /// Like [`sender`](Self::sender), for a message that shows entries.
    fn confirmer(&mut self, message: &Message, rank: Rank) -> Confirmer {
        let peer = self.sender(message);
        peer.rank = rank;
        peer.confirmer()
    }

    /// Forgets the peers that have left, died or restarted, and finds the entries that this orphans.
    pub(super) fn review(&mut self, store: &mut Store, members: &Members) {
        let before = self.peers.len();
        self.peers.retain(|(address, updated), _| members.is_staying(*address, *updated));
        if self.peers.len() == before {
            return;
        }

        let staying: BTreeSet<_> = self.peers.values().map(|peer| peer.id).collect();
        store.find_orphans(|id| staying.contains(&id));

        for peer in self.peers.values() {
            if let Some(digests) = &peer.digests {
                confirm_equal(store, "", digests, peer.confirmer());
            }
        }
    }

    /// Confirms what a verified sender shows in a message whose entries have been merged. A
    /// message is not complete if the decoder has skipped an item, whose digit would seem to be
    /// left out.
    pub(super) fn on_message(
        &mut self,
        store: &mut Store,
        message: &Message,
        rank: Rank,
        is_complete: bool,
    ) {
        let peer = self.confirmer(message, rank);
        for entry in message.data.local_data.iter().flatten() {
            store.confirm(entry, peer);
        }

        match (message.data.prefix.as_deref(), &message.data.digests) {
            (Some(prefix), Some(digests)) => {
                confirm_equal(store, prefix, digests, peer);
                if prefix.is_empty() {
                    self.sender(message).digests = Some(Box::new(*digests));
                }
            }
            (Some(prefix), None) if is_complete => {
                let sender = &self.peers[&(message.address, Wall(message.updated))];
                sender.on_response(store, prefix, message, &self.left_out);
            }
            _ => {}
        }
    }

    /// Records the digits that a request has left out, although this node has entries there.
    pub(super) fn on_request(&mut self, prefix: &str, left_out: &BTreeSet<usize>) {
        if prefix.is_empty() {
            self.left_out.clear();
        }
        self.left_out.extend(left_out.iter().map(|digit| format!("{prefix}{digit:x}")));
    }

    /// Records the entries that a probe has carried, which its answer confirms.
    pub(super) fn probed(&mut self, ping_id: String, entries: Vec<Arc<Entry>>) {
        if self.carried.len() >= MAX_CARRIED {
            self.carried.pop_front();
        }
        self.carried.push_back(Carried { ping_id, entries });
    }

    /// Confirms the entries of the probe that a peer has answered with `heartbeats`.
    ///
    /// A peer whose clock is far ahead of `wall` may have kept a value that this node skips as
    /// future-dated, so its answer confirms nothing.
    pub(super) fn on_answer(
        &mut self,
        store: &mut Store,
        answer: &Message,
        rank: Rank,
        wall: Wall,
    ) {
        let answered = Wall(answer.timestamp);
        let is_ahead = store.is_future(answered, wall);

        let is_answered = |probe: &Carried| Some(&probe.ping_id) == answer.data.ping_id.as_ref();
        let position = self.carried.iter().position(is_answered);
        let Some(carried) = position.and_then(|position| self.carried.remove(position)) else {
            return;
        };

        for entry in carried.entries {
            if !is_ahead && store.is_acceptable(&entry, answered) {
                store.confirm(&entry, self.confirmer(answer, rank));
            } else if store.holds(&entry) {
                let path = store.path(&entry.key);
                store.unconfirmed.entry(path).and_modify(|entry| entry.doubt = Doubt::Skipped);
            }
        }
    }

    /// Lets the SYNC responses that a peer writes after this answer confirm entries. The previous
    /// answer still counts, because on a fast network a response has the `timestamp` of this answer.
    pub(super) fn begin_comparison(&mut self, store: &Store, answer: &Message) {
        let peer = self.sender(answer);
        peer.shown.truncate(1);
        peer.shown.insert(0, Shown { paths: store.shown_by(peer.id).collect(), by: peer.latest });
    }
}

impl Witness {
    fn confirmer(&self) -> Confirmer {
        Confirmer { id: self.id, rank: self.rank }
    }

    /// Confirms the covered entries below each digit that a response leaves out.
    ///
    /// A peer leaves a digit out if it has the same entries there, but also if it has none. So the
    /// digit counts only if the peer had shown an entry there before it wrote the response.
    fn on_response(
        &self,
        store: &mut Store,
        prefix: &str,
        message: &Message,
        left_out: &BTreeSet<String>,
    ) {
        if self.shown.is_empty() {
            return;
        }

        let written = Wall(message.timestamp);
        let shown = self.shown.iter().find(|shown| shown.by < written);
        let covered = store.first_requests.covered(message.address);
        let more = message.data.more.as_deref().unwrap_or_default();
        let entries = message.data.local_data.iter().flatten();
        let sent: Vec<_> = entries.map(|entry| store.path(&entry.key)).collect();

        for digit in HEX_DIGITS.chars() {
            let longer = format!("{prefix}{digit}");
            // A digit that the request left out always seems to differ, so longer prefixes decide.
            if more.contains(digit) && left_out.contains(&longer) {
                continue;
            }

            let below = store.paths_below(&longer);
            let differs = more.contains(digit) || sent.iter().any(|path| below.contains(path));
            if differs {
                mark_missing(store, below);
            } else if let Some(shown) = shown
                && let Some(covered) = covered
                && shown.has_entry_in(below, store, written)
            {
                store.confirm_below(below, self.confirmer(), covered);
            }
        }
    }
}

/// Records that a peer may lack the orphaned entries in a range.
fn mark_missing(store: &mut Store, paths: Paths) {
    for (_, unconfirmed) in store.unconfirmed.range_mut(paths) {
        if unconfirmed.doubt == Doubt::Orphaned {
            unconfirmed.doubt = Doubt::Missing;
        }
    }
}

/// Confirms the entries below each digit for which a peer has this node's digest.
fn confirm_equal(store: &mut Store, prefix: &str, theirs: &Digests, peer: Confirmer) {
    if store.unconfirmed.is_empty() {
        return;
    }
    let ours = store.digests(prefix);
    for digit in (0..16).filter(|digit| ours[*digit] == theirs[*digit]) {
        let below = store.paths_below(&format!("{prefix}{digit:x}"));
        store.confirm_below(below, peer, Epoch::MAX);
    }
}

/// A few unconfirmed entries from as many digits as possible. Once a peer has shown one entry below
/// a digit, a comparison can confirm the rest.
pub(super) fn sample(store: &Store) -> Vec<Arc<Entry>> {
    // The fewer leading digits a path shares with the one before it, the larger the subtree of
    // which it is the first entry.
    let mut ranked = Vec::new();
    let mut previous: Option<u32> = None;
    for (path, unconfirmed) in &store.unconfirmed {
        if unconfirmed.doubt == Doubt::Skipped {
            continue;
        }

        let start = u32::from_be_bytes([path[0], path[1], path[2], path[3]]);
        let shared_bits = previous.map_or(0, |previous| (previous ^ start).leading_zeros());
        let shared_digits = shared_bits / 4;
        ranked.push((shared_digits, path));
        previous = Some(start);
    }

    ranked.sort_by_key(|(shared_digits, _)| *shared_digits);
    ranked.iter().take(SAMPLE).filter_map(|(_, path)| store.at(path)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::testing::{address, answer, entry, store_with, tombstone};
    use crate::wire::Data;

    // The paths of the keys `a` and `w7` start with `c`, and the path of `b` starts with `3`.

    /// A node that has restored `a`, `b` and `w7`, and then sent its first request to the peer.
    struct Node {
        store: Store,
        witnesses: Witnesses,
    }

    impl Node {
        fn new() -> Self {
            let mut store = store_with([]);
            let witnesses = Witnesses::default();
            for key in ["a", "b", "w7"] {
                store.restore(&entry(key, 1, "own"), &mut Vec::new());
                store.doubt(key, Doubt::Orphaned);
            }
            store.first_requests.on_request(address(1));
            Self { store, witnesses }
        }

        /// The peer has shown `w7` at the time 10, and answered a probe at the time 20.
        fn comparing() -> Self {
            Self::new().receive(peer(10, with_entry("w7", 1))).answered(20)
        }

        fn write(mut self, entry: &Arc<Entry>) -> Self {
            self.store.restore(entry, &mut Vec::new());
            self.store.doubt(&entry.key, Doubt::Written);
            self
        }

        fn receive(mut self, message: Message) -> Self {
            let is_complete = true;
            self.witnesses.on_message(&mut self.store, &message, Rank::Senior, is_complete);
            self
        }

        fn answered(mut self, time: u64) -> Self {
            self.witnesses.begin_comparison(&self.store, &peer(time, Data::default()));
            self
        }

        fn unconfirmed(&self) -> Vec<String> {
            let entries = self.store.unconfirmed.keys().filter_map(|path| self.store.at(path));
            entries.map(|entry| entry.key.clone()).collect()
        }
    }

    /// A message that the peer has written at this time.
    fn peer(time: u64, data: Data) -> Message {
        Message { data, timestamp: time, ..answer(1, "peer", 0) }
    }

    /// A SYNC response for the empty prefix that leaves out every digit.
    fn empty() -> Data {
        Data { prefix: Some(String::new()), ..Data::default() }
    }

    fn with_entry(key: &str, timestamp: u64) -> Data {
        Data { local_data: Some(vec![entry(key, timestamp, "own")]), ..empty() }
    }

    /// The keys that are still unconfirmed after the peer has sent `data` at the time 30.
    fn after(data: Data) -> Vec<String> {
        Node::comparing().receive(peer(30, data)).unconfirmed()
    }

    #[test]
    fn only_the_same_version_of_a_key_confirms_a_write() {
        assert_eq!(after(with_entry("a", 0)), ["b", "a"]);
        assert_eq!(after(with_entry("a", 1)), ["b"]);
    }

    #[test]
    fn a_request_confirms_the_writes_below_the_digits_that_are_equal() {
        let digests = Some(store_with(["b", "w7"].map(|key| entry(key, 1, "own"))).digests(""));
        assert_eq!(after(Data { digests, ..empty() }), ["a"]);
    }

    #[test]
    fn a_response_counts_only_where_the_same_run_of_its_sender_has_shown_an_entry() {
        assert_eq!(after(empty()), ["b"]);
        let restarted = Message { updated: 1, ..peer(30, empty()) };
        assert_eq!(Node::comparing().receive(restarted).unconfirmed(), ["b", "a"]);
    }

    #[test]
    fn a_response_confirms_nothing_below_a_digit_that_differs() {
        let more = Data { more: Some("c".to_owned()), ..empty() };
        assert_eq!(after(more), ["b", "a"]);
        assert_eq!(after(with_entry("w7", 1)), ["b", "a"]);
    }

    #[test]
    fn a_differing_digit_shows_that_entries_are_missing_unless_the_request_left_it_out() {
        let has_missing_entries = |left_out: &[usize]| {
            let mut node = Node::comparing();
            node.witnesses.on_request("", &left_out.iter().copied().collect());
            let node = node.receive(peer(30, Data { more: Some("c".to_owned()), ..empty() }));
            node.store.unconfirmed.values().any(|entry| entry.doubt == Doubt::Missing)
        };
        assert!(has_missing_entries(&[]));
        assert!(!has_missing_entries(&[0xC]));
    }

    #[test]
    fn a_response_with_a_skipped_item_confirms_no_digit() {
        let mut node = Node::comparing();
        let is_complete = false;
        node.witnesses.on_message(&mut node.store, &peer(30, empty()), Rank::Senior, is_complete);
        assert_eq!(node.unconfirmed(), ["b", "a"]);
    }

    #[test]
    fn a_response_does_not_confirm_a_key_that_was_rewritten_after_the_first_request() {
        let mut node = Node::comparing().write(&entry("a", 2, "own"));
        node.store.first_requests.on_request(address(1));
        assert_eq!(node.answered(25).receive(peer(30, empty())).unconfirmed(), ["b", "a"]);
    }

    #[test]
    fn a_response_does_not_count_if_the_peer_may_have_written_it_while_the_digit_was_empty() {
        for written in [15, 20] {
            let node = Node::new().receive(peer(20, with_entry("w7", 1))).answered(10);
            assert_eq!(node.receive(peer(written, empty())).unconfirmed(), ["b", "a"]);
        }
    }

    #[test]
    fn a_response_with_the_timestamp_of_an_answer_counts_for_what_the_previous_answer_showed() {
        let node = Node::comparing().answered(30);
        assert_eq!(node.receive(peer(30, empty())).unconfirmed(), ["b"]);
    }

    #[test]
    fn a_tombstone_that_has_expired_at_the_peer_does_not_show_that_its_digit_has_entries() {
        let deleted = tombstone("w7", 2, "own");
        let shown = Data { local_data: Some(vec![Arc::clone(&deleted)]), ..Data::default() };
        let node = Node::new().write(&deleted).receive(peer(10, shown)).answered(20);
        assert_eq!(node.receive(peer(90_000_000, empty())).unconfirmed(), ["b", "a"]);
    }
}
