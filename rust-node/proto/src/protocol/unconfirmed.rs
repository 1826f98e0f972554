//! The local writes that no peer is known to hold.
//!
//! The answers of MGP1-REC-010 show only that a broadcast probably arrived. Two kinds of messages
//! *confirm* that a peer holds a write. A peer that finds an entry new relays it to its neighbors,
//! which include the writer (MGP1-DIS-003). If that datagram is lost, equal digests in the peer's
//! SYNC request or a complete comparison confirm the write instead.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;

use super::key_cache::Path;
use super::store::Store;
use super::time::Mono;
use crate::wire::{Digests, Entry};

/// Once peers have sent back more writes than this, a write that stays away was probably lost.
const MIN_RELAYED: usize = 10;
/// Writes that the store has dropped are not purged from a list that is shorter than this.
const MIN_PURGE: usize = 1_000;
/// Digests below longer prefixes are ignored, because each comparison scans all writes.
const MAX_PREFIX: usize = 1;

#[derive(Debug)]
struct Write {
    entry: Arc<Entry>,
    written: Mono,
}

#[derive(Debug, Default)]
pub(super) struct UnconfirmedWrites {
    /// The last write of each key. The store may have replaced or dropped it since.
    writes: BTreeMap<Path, Write>,
    /// The length at which such writes are purged.
    purge_at: usize,
    /// How many writes peers have sent back.
    relayed: usize,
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

    /// Confirms a write that a peer has sent back.
    pub(super) fn received(&mut self, entry: &Entry, store: &Store) {
        if self.contains(entry, store) {
            self.writes.remove(&store.path(&entry.key));
            self.relayed = self.relayed.saturating_add(1);
        }
    }

    /// Confirms the writes below each digit for which a peer's SYNC request has our digest.
    pub(super) fn on_request(&mut self, store: &Store, prefix: &str, theirs: &Digests) {
        if !self.writes.is_empty() && prefix.len() <= MAX_PREFIX {
            let ours = store.digests(prefix);
            let is_equal = |digit: usize| ours[digit] == theirs[digit];
            self.writes.retain(|path, _| !next_digit(path, prefix).is_some_and(is_equal));
        }
    }

    pub(super) fn confirm_before(&mut self, time: Mono) {
        self.writes.retain(|_, write| write.written >= time);
    }
}

/// The digit that follows a prefix of at most one digit, if the path lies below that prefix.
fn next_digit(path: &Path, prefix: &str) -> Option<usize> {
    let (first, second) = (usize::from(path[0] >> 4), usize::from(path[0] & 15));
    match prefix {
        "" => Some(first),
        _ => (usize::from_str_radix(prefix, 16) == Ok(first)).then_some(second),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::prelude::*;
    use crate::protocol::testing::{entry, store_with};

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

    #[test]
    fn only_the_same_version_of_a_key_confirms_a_write() {
        let (store, mut unconfirmed) = written();
        unconfirmed.received(&entry("a", 0, "own"), &store);
        unconfirmed.received(&entry("b", 1, "own"), &store);
        assert_eq!(keys(&unconfirmed, &store), ["a"]);
    }

    #[test]
    fn a_request_confirms_the_writes_below_the_digits_that_are_equal() {
        let (store, mut unconfirmed) = written();
        let theirs = store_with([entry("b", 1, "own"), entry("w7", 1, "peer")]);
        unconfirmed.on_request(&store, "", &theirs.digests(""));
        assert_eq!(keys(&unconfirmed, &store), ["a"]);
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
