//! Finds out with SYNC requests whether one peer holds the entries that this node holds.
//!
//! A response leaves out a digit if the peer has the requested digest there, but also if the peer
//! has no entries there (MGP1-SYN-003). So a request has a digit's digest only after a response has
//! shown that the peer has entries there. If the stores are equal, two requests are enough.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use core::net::SocketAddr;

use super::store::Store;
use super::time::{Mono, Wall};
use crate::prelude::*;
use crate::wire::{Digests, Entry, Message};

/// The number of requests that can be outstanding at once.
const MAX_REQUESTS: usize = 32;
/// After this many attempts without progress, the peer is probably down or skips the entries.
const MAX_ATTEMPTS: usize = 10;
const PATH_DIGITS: usize = 64;

/// One run of a peer, ordered by its start. A restart may empty the peer's store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Peer {
    pub(super) updated: Wall,
    pub(super) address: SocketAddr,
}

/// What has been tried since the last progress.
#[derive(Debug, Default)]
struct Attempts {
    retries: usize,
    retransmissions: usize,
}

/// Covers the entries that the store held before `began`, unless they have been replaced since.
#[derive(Debug)]
pub(super) struct Comparison {
    pub(super) peer: Peer,
    pub(super) began: Mono,
    /// The prefixes that the peer has yet to confirm, each with the entries that the peer is known
    /// to lack.
    open: BTreeMap<String, Vec<Arc<Entry>>>,
    /// The prefixes below which the peer has entries, with the timestamp of the first response that
    /// showed it.
    occupied: BTreeMap<String, u64>,
    requested: BTreeSet<String>,
    attempts: Attempts,
}

impl Comparison {
    pub(super) fn new(store: &Store, peer: Peer, began: Mono) -> Self {
        let (open, occupied, requested, attempts) = Default::default();
        let mut comparison = Self { peer, began, open, occupied, requested, attempts };
        comparison.split(store, "");
        comparison
    }

    pub(super) fn is_complete(&self) -> bool {
        self.open.is_empty()
    }

    pub(super) fn is_with_sender(&self, m: &Message) -> bool {
        self.peer == Peer { updated: Wall(m.updated), address: m.address }
    }

    /// Makes all requests due again. Returns whether the peer has stalled.
    pub(super) fn retry(&mut self) -> bool {
        self.requested.clear();
        self.attempts.retries += 1;
        self.attempts.retries.is_multiple_of(MAX_ATTEMPTS)
    }

    /// Returns the prefix and the digests of each request that is due. The shorter prefixes are
    /// requested too, because one equal digest confirms everything below it.
    pub(super) fn requests(&mut self, store: &Store) -> Vec<(String, Digests)> {
        let wanted: BTreeSet<_> =
            self.open.keys().flat_map(|part| (0..part.len()).map(|end| &part[..end])).collect();
        let mut requests = Vec::new();
        for prefix in wanted.into_iter().take(MAX_REQUESTS) {
            if self.requested.insert(prefix.to_owned()) {
                let mut digests = store.digests(prefix);
                for (part, digest) in parts(prefix).zip(&mut digests) {
                    *digest = digest.filter(|_| self.occupied.contains_key(&part));
                }
                requests.push((prefix.to_owned(), digests));
            }
        }
        requests
    }

    /// Takes a response whose entries have been merged, and returns the entries to retransmit.
    pub(super) fn on_response(&mut self, store: &Store, m: &Message) -> Vec<Arc<Entry>> {
        let prefix = m.data.prefix.as_deref().unwrap_or_default();
        let more = m.data.more.as_deref().unwrap_or_default();
        let mut listed: [Vec<&Arc<Entry>>; 16] = Default::default();
        for entry in m.data.local_data.iter().flatten() {
            let byte = usize::from(store.path(&entry.key)[prefix.len() / 2]);
            listed[if prefix.len().is_multiple_of(2) { byte >> 4 } else { byte & 15 }].push(entry);
        }
        let mut missing = Vec::new();
        for (part, listed) in parts(prefix).zip(listed) {
            let is_in_more = more.contains(&part[prefix.len()..]);
            let is_named = is_in_more || !listed.is_empty();
            let occupied = self.occupied.get(&part).copied();
            if let Some(since) = occupied.filter(|_| !is_named) {
                // A reordered response can date from when the peer had no entries there.
                if m.timestamp >= since {
                    self.close(&part);
                }
            } else if self.open.contains_key(&part) {
                if !is_in_more {
                    missing.extend(self.find_missing(store, &part, &listed));
                } else if occupied.is_none() {
                    self.requested.remove(prefix);
                } else if part.len() < PATH_DIGITS {
                    self.split(store, &part);
                }
                if is_named {
                    self.occupied.entry(part).or_insert(m.timestamp);
                }
            }
        }
        self.attempts.retransmissions += usize::from(!missing.is_empty());
        if self.attempts.retransmissions <= MAX_ATTEMPTS { missing } else { Vec::new() }
    }

    /// Only the first call reads the store, because a busy cluster always has newer entries in
    /// flight.
    fn find_missing(
        &mut self,
        store: &Store,
        part: &str,
        listed: &[&Arc<Entry>],
    ) -> Vec<Arc<Entry>> {
        let mut missing = self.open.remove(part).unwrap_or_default();
        let known = missing.len();
        if known == 0 {
            missing.extend(store.entries_below(part));
        }
        missing.retain(|entry| store.holds(entry) && !listed.contains(&entry));
        if known == 0 || missing.len() < known {
            self.attempts = Attempts::default();
        }
        if !missing.is_empty() {
            self.open.insert(part.to_owned(), missing.clone());
        }
        missing
    }

    /// Replaces an open prefix with the longer prefixes below which this node has entries.
    fn split(&mut self, store: &Store, prefix: &str) {
        self.close(prefix);
        let held = parts(prefix).zip(store.digests(prefix)).filter(|(_, digest)| digest.is_some());
        self.open.extend(held.map(|(part, _)| (part, Vec::new())));
    }

    fn close(&mut self, prefix: &str) {
        let before = self.open.len();
        self.open.retain(|part, _| !part.starts_with(prefix));
        if self.open.len() < before {
            self.attempts = Attempts::default();
        }
    }
}

/// The 16 prefixes that are one digit longer.
fn parts(prefix: &str) -> impl Iterator<Item = String> {
    (0..16).map(move |digit| format!("{prefix}{digit:x}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::testing::{answer, entry, store_with};
    use crate::wire::Data;

    /// Compares the key `a`, whose path starts with `c`. Each response is a timestamp and `more`.
    fn is_complete_after(responses: &[(u64, &str)]) -> bool {
        let (store, m) = (store_with([entry("a", 1, "own")]), answer(1, "peer", 0));
        let peer = Peer { updated: Wall(m.updated), address: m.address };
        let mut comparison = Comparison::new(&store, peer, Mono(0));
        for &(timestamp, more) in responses {
            let data = Data { more: Some(more.to_owned()), ..Data::default() };
            comparison.on_response(&store, &Message { timestamp, data, ..m.clone() });
        }
        comparison.is_complete()
    }

    #[test]
    fn an_omitted_digit_counts_only_after_the_peer_has_shown_entries_there() {
        assert!(is_complete_after(&[(1, "c"), (2, "")]));
        assert!(!is_complete_after(&[(1, "3"), (2, "")]));
        assert!(!is_complete_after(&[(2, "c"), (1, "")]), "the responses were reordered");
    }

    #[test]
    fn a_duplicate_response_does_not_delay_the_comparison() {
        assert!(is_complete_after(&[(1, "c"), (1, "c"), (2, "")]));
    }
}
