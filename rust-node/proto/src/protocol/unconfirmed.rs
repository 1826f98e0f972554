//! The local writes that no peer is known to hold.
//!
//! The answers of MGP1-REC-010 show only that a broadcast probably arrived. Two kinds of messages
//! *confirm* that a peer holds a write. A peer that finds an entry new relays it to its neighbors,
//! which include the writer (MGP1-DIS-003). If that datagram is lost, equal digests in an exchange
//! confirm the write instead.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::net::SocketAddr;

use super::key_cache::Path;
use super::store::Store;
use super::time::Mono;
use crate::prelude::*;
use crate::wire::{Digests, Entry, Message};

/// Once peers have sent back more writes than this, a write that stays away was probably lost.
const MIN_RELAYED: usize = 10;
/// Writes that the store has dropped are not purged from a list that is shorter than this.
const MIN_PURGE: usize = 1_000;
/// Digests below longer prefixes are ignored, because each comparison scans all writes.
const MAX_PREFIX: usize = 1;
/// With more peers than this, the node forgets what they hold. That only delays confirmations.
const MAX_PEERS: usize = 64;

#[derive(Debug)]
struct Write {
    entry: Arc<Entry>,
    written: Mono,
}

/// One run of a peer. A restart changes `updated`, and may empty the peer's store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Peer {
    address: SocketAddr,
    updated: u64,
}

impl Peer {
    fn sender(m: &Message) -> Self {
        Self { address: m.address, updated: m.updated }
    }
}

/// The prefixes of one or two digits below which a peer has shown an entry.
#[derive(Debug, Clone, Copy, Default)]
struct Occupied {
    first: [bool; 16],
    second: [[bool; 16]; 16],
}

impl Occupied {
    /// The digits that follow a prefix of at most one digit.
    fn below(&mut self, prefix: &str) -> &mut [bool; 16] {
        let first = usize::from_str_radix(prefix, 16).ok();
        first.and_then(|first| self.second.get_mut(first)).unwrap_or(&mut self.first)
    }

    fn insert(&mut self, path: &Path) {
        let (first, second) = first_digits(path);
        self.first[first] = true;
        self.second[first][second] = true;
    }
}

/// An exchange that finds out whether a peer holds the writes until `asked`.
#[derive(Debug, Clone, Copy)]
struct Comparison {
    peer: Peer,
    asked: Mono,
    /// A copy from before the request, because a response may be older than what the peer shows
    /// later.
    occupied: Occupied,
}

#[derive(Debug, Default)]
pub(super) struct UnconfirmedWrites {
    /// The last write of each key. The store may have replaced or dropped it since.
    writes: BTreeMap<Path, Write>,
    /// The length at which such writes are purged.
    purge_at: usize,
    /// How many writes peers have sent back.
    relayed: usize,
    occupied: BTreeMap<Peer, Occupied>,
    comparison: Option<Comparison>,
}

impl UnconfirmedWrites {
    pub(super) fn record(&mut self, entry: Arc<Entry>, store: &Store, now: Mono) {
        if self.writes.len() >= self.purge_at {
            self.writes.retain(|_, write| store.holds(&write.entry));
            self.purge_at = MIN_PURGE.max(2 * self.writes.len());
        }
        self.writes.insert(store.path(&entry.key), Write { entry, written: now });
    }

    /// Whether peers relay this node's writes, so that it is worth waiting for confirmations.
    pub(super) fn are_relayed(&self) -> bool {
        self.relayed > MIN_RELAYED
    }

    pub(super) fn contains(&self, entry: &Entry, store: &Store) -> bool {
        !self.writes.is_empty()
            && self.writes.get(&store.path(&entry.key)).is_some_and(|write| *write.entry == *entry)
    }

    /// The writes that the store still holds, with the time of each.
    pub(super) fn held(&self, store: &Store) -> impl Iterator<Item = (&Arc<Entry>, Mono)> {
        let held = self.writes.values().filter(|write| store.holds(&write.entry));
        held.map(|write| (&write.entry, write.written))
    }

    /// Confirms a write that a peer has sent back in the message `m`.
    pub(super) fn received(&mut self, entry: &Entry, m: &Message, store: &Store) {
        if self.contains(entry, store) {
            let path = store.path(&entry.key);
            self.writes.remove(&path);
            self.occupied_at(m).insert(&path);
            self.relayed = self.relayed.saturating_add(1);
        }
    }

    /// Confirms the writes below each digit for which a peer's SYNC request has our digest.
    pub(super) fn on_request(&mut self, store: &Store, request: &Message, theirs: &Digests) {
        let prefix = request.data.prefix.as_deref().unwrap_or_default();
        if prefix.len() > MAX_PREFIX {
            return;
        }
        for (is_occupied, digest) in self.occupied_at(request).below(prefix).iter_mut().zip(theirs)
        {
            *is_occupied |= digest.is_some();
        }
        if !self.writes.is_empty() {
            let ours = store.digests(prefix);
            let is_equal = |digit: usize| ours[digit] == theirs[digit];
            self.writes.retain(|path, _| !next_digit(path, prefix).is_some_and(is_equal));
        }
    }

    /// Lets the SYNC responses of a peer confirm the writes until `asked`. The peer has answered a
    /// probe from that time, so its responses from now on are to later requests.
    pub(super) fn begin_comparison(&mut self, answer: &Message, asked: Mono) {
        let occupied = *self.occupied_at(answer);
        self.comparison = Some(Comparison { peer: Peer::sender(answer), asked, occupied });
    }

    /// Confirms the writes below each digit that a response of the comparison leaves out.
    ///
    /// A peer leaves a digit out if it has the same entries there, but also if it has none. So the
    /// digit counts only if the peer has shown an entry there. Entries can expire, so this node
    /// must still hold another entry there too.
    pub(super) fn on_response(&mut self, store: &Store, m: &Message) {
        let Some(Comparison { peer, asked, mut occupied }) = self.comparison else { return };
        let response = &m.data;
        let prefix = response.prefix.as_deref().unwrap_or_default();
        if prefix.len() > MAX_PREFIX || peer != Peer::sender(m) {
            return;
        }
        let more = response.more.as_deref().unwrap_or_default();
        let mut is_equal = b"0123456789abcdef".map(char::from).map(|digit| {
            let mut below = store.entries_below(&format!("{prefix}{digit}"));
            !more.contains(digit) && below.any(|entry| !self.contains(&entry, store))
        });
        for (is_equal, is_occupied) in is_equal.iter_mut().zip(occupied.below(prefix)) {
            *is_equal &= *is_occupied;
        }
        for entry in response.local_data.iter().flatten() {
            if let Some(digit) = next_digit(&store.path(&entry.key), prefix) {
                is_equal[digit] = false;
            }
        }
        self.writes.retain(|path, write| {
            write.written > asked || !next_digit(path, prefix).is_some_and(|digit| is_equal[digit])
        });
    }

    fn occupied_at(&mut self, m: &Message) -> &mut Occupied {
        let peer = Peer::sender(m);
        if self.occupied.len() >= MAX_PEERS && !self.occupied.contains_key(&peer) {
            self.occupied.clear();
        }
        self.occupied.entry(peer).or_default()
    }
}

fn first_digits(path: &Path) -> (usize, usize) {
    (usize::from(path[0] >> 4), usize::from(path[0] & 15))
}

/// The digit that follows a prefix of at most one digit, if the path lies below that prefix.
fn next_digit(path: &Path, prefix: &str) -> Option<usize> {
    let (first, second) = first_digits(path);
    match prefix {
        "" => Some(first),
        _ => (usize::from_str_radix(prefix, 16) == Ok(first)).then_some(second),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::testing::{answer, entry, store_with};
    use crate::wire::Data;

    // The paths of the keys `a` and `w7` start with `c`, and the path of `b` starts with `3`.

    /// A store with three entries, of which `a` and `b` were written at the time 100.
    fn written() -> (Store, UnconfirmedWrites) {
        let writes = [entry("a", 1, "own"), entry("b", 1, "own")];
        let store = store_with(writes.iter().cloned().chain([entry("w7", 1, "peer")]));
        let mut unconfirmed = UnconfirmedWrites::default();
        writes.into_iter().for_each(|entry| unconfirmed.record(entry, &store, Mono(100)));
        (store, unconfirmed)
    }

    fn keys(unconfirmed: &UnconfirmedWrites, store: &Store) -> Vec<String> {
        unconfirmed.held(store).map(|(entry, _)| entry.key.clone()).collect()
    }

    fn peer() -> Message {
        answer(1, "peer", 0)
    }

    /// The unconfirmed writes after a comparison. `peer` has shown other entries below all digits.
    fn after_comparison(answer: &Message, asked: u64, response: &Message) -> Vec<String> {
        let (store, mut unconfirmed) = written();
        unconfirmed.on_request(&store, &peer(), &[Some(1); 16]);
        unconfirmed.begin_comparison(answer, Mono(asked));
        unconfirmed.on_response(&store, response);
        keys(&unconfirmed, &store)
    }

    fn after_response(response: &Data, asked: u64) -> Vec<String> {
        after_comparison(&peer(), asked, &Message { data: response.clone(), ..peer() })
    }

    #[test]
    fn only_the_same_version_of_a_key_confirms_a_write() {
        let (store, mut unconfirmed) = written();
        unconfirmed.received(&entry("a", 0, "own"), &peer(), &store);
        unconfirmed.received(&entry("b", 1, "own"), &peer(), &store);
        assert_eq!(keys(&unconfirmed, &store), ["a"]);
    }

    #[test]
    fn a_request_confirms_the_writes_below_the_digits_that_are_equal() {
        let (store, mut unconfirmed) = written();
        let theirs = store_with([entry("b", 1, "own"), entry("w7", 1, "peer")]);
        unconfirmed.on_request(&store, &peer(), &theirs.digests(""));
        assert_eq!(keys(&unconfirmed, &store), ["a"]);
    }

    #[test]
    fn an_empty_response_does_not_confirm_a_write_that_is_alone_below_its_digit() {
        assert_eq!(after_response(&Data::default(), 100), ["b"]);
    }

    #[test]
    fn a_response_counts_only_where_the_same_run_of_its_sender_has_shown_an_entry() {
        let restarted = Message { updated: peer().updated + 1, ..peer() };
        let other = answer(2, "other", 0);
        for (asked, responds) in [(&restarted, &restarted), (&peer(), &restarted), (&other, &other)]
        {
            assert_eq!(after_comparison(asked, 100, responds), ["b", "a"]);
        }
    }

    #[test]
    fn a_response_confirms_nothing_below_a_digit_that_differs() {
        let more = Data { more: Some("c".to_owned()), ..Data::default() };
        let entries = Data { local_data: Some(vec![entry("w7", 1, "peer")]), ..Data::default() };
        assert_eq!([more, entries].map(|it| after_response(&it, 100)), [["b", "a"]; 2]);
    }

    #[test]
    fn a_response_does_not_confirm_a_write_that_came_after_its_request() {
        assert_eq!(after_response(&Data::default(), 99), ["b", "a"]);
    }

    #[test]
    fn writes_that_the_store_has_dropped_do_not_accumulate() {
        let (store, mut unconfirmed) = written();
        for n in 0..3 * MIN_PURGE {
            unconfirmed.record(entry(&format!("k{n}"), 1, "own"), &store, Mono(0));
        }
        assert!(unconfirmed.writes.len() <= MIN_PURGE);
        assert_eq!(keys(&unconfirmed, &store), ["b", "a"]);
    }
}
