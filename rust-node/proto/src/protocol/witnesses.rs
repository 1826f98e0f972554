//! Finds out which entries would outlive this node.
//!
//! A *witness* of an entry is a run of a peer that has shown that it holds the entry. The entry is
//! *confirmed* while one of its witnesses is a staying live member. A peer shows an entry by:
//!
//! - sending it, as every peer does that finds it new (MGP1-DIS-003);
//! - answering a probe that carried it (MGP1-LIV-002);
//! - sending a SYNC request with this node's digest for its digit;
//! - leaving its digit out of a SYNC response, although the peer has entries there.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use core::net::SocketAddr;

use super::confirmation::{Doubt, WitnessId};
use super::key_cache::Path;
use super::members::Members;
use super::store::{Store, paths_below};
use super::time::{Mono, Wall};
use crate::prelude::*;
use crate::wire::{Digests, Entry, Message};

/// The number of unconfirmed entries that a probe tries to carry.
const SAMPLE: usize = 32;

#[derive(Debug)]
struct Witness {
    id: WitnessId,
    /// The digests of the peer's last request for the empty prefix.
    digests: Option<Box<Digests>>,
    comparison: Option<Comparison>,
}

/// An exchange that finds out whether a peer holds the entries that were unconfirmed at `asked`.
#[derive(Debug)]
struct Comparison {
    asked: Mono,
    /// The `timestamp` of the peer's answer. Older responses do not count.
    answered: u64,
    /// What the peer had shown by then. A response may be older than what the peer shows later.
    shown: BTreeSet<Path>,
}

#[derive(Debug, Default)]
pub(super) struct Witnesses {
    /// By address and `updated`, because a restart may empty a peer's store.
    peers: BTreeMap<(SocketAddr, Wall), Witness>,
    issued_ids: u32,
    /// The entries in the probes of the handoff, by `pingId`.
    carried: BTreeMap<String, Vec<Arc<Entry>>>,
}

impl Witnesses {
    fn sender(&mut self, m: &Message) -> &mut Witness {
        self.peers.entry((m.address, Wall(m.updated))).or_insert_with(|| {
            self.issued_ids = self.issued_ids.wrapping_add(1);
            let id = WitnessId::MIN.saturating_add(self.issued_ids);
            Witness { id, digests: None, comparison: None }
        })
    }

    /// Forgets the peers that have left, died or restarted, and finds the entries that this orphans.
    pub(super) fn review(&mut self, store: &mut Store, members: &Members, now: Mono) {
        let before = self.peers.len();
        self.peers.retain(|(address, updated), _| members.is_staying(*address, *updated));
        if self.peers.len() == before {
            return;
        }
        let staying: BTreeSet<_> = self.peers.values().map(|peer| peer.id).collect();
        store.find_orphans(|id| staying.contains(&id), now);
        for peer in self.peers.values() {
            if let Some(digests) = &peer.digests {
                confirm_equal(store, "", digests, peer.id);
            }
        }
    }

    /// Confirms what a verified sender shows in a message whose entries have been merged.
    pub(super) fn on_message(&mut self, store: &mut Store, m: &Message) {
        if m.data.local_data.is_none() && m.data.prefix.is_none() {
            return;
        }
        let id = self.sender(m).id;
        m.data.local_data.iter().flatten().for_each(|entry| store.confirm(entry, id));
        match (m.data.prefix.as_deref(), &m.data.digests) {
            (Some(prefix), Some(digests)) => {
                confirm_equal(store, prefix, digests, id);
                if prefix.is_empty() {
                    self.sender(m).digests = Some(Box::new(*digests));
                }
            }
            (Some(prefix), None) => self.sender(m).on_response(store, prefix, m),
            (None, _) => {}
        }
    }

    pub(super) fn probed(&mut self, ping_id: String, carried: Vec<Arc<Entry>>) {
        self.carried.insert(ping_id, carried);
    }

    /// Confirms the entries of the probe that a peer has answered with `heartbeats`.
    pub(super) fn on_answer(&mut self, store: &mut Store, answer: &Message) {
        let carried = answer.data.ping_id.as_ref().and_then(|id| self.carried.remove(id));
        for entry in carried.unwrap_or_default() {
            if !store.is_future(Wall(entry.timestamp), Wall(answer.timestamp)) {
                store.confirm(&entry, self.sender(answer).id);
            } else if store.holds(&entry) {
                let path = store.path(&entry.key);
                store.unconfirmed.entry(path).and_modify(|it| it.doubt = Doubt::Skipped);
            }
        }
    }

    /// Lets the SYNC responses of a peer confirm entries. The peer has answered a probe from the
    /// time `asked`, so its responses from now on are to later requests, unless the probe overtook
    /// a request. `docs/guarantees.md` describes that risk.
    pub(super) fn begin_comparison(&mut self, store: &Store, answer: &Message, asked: Mono) {
        let peer = self.sender(answer);
        let shown = store.shown_by(peer.id).collect();
        peer.comparison = Some(Comparison { asked, answered: answer.timestamp, shown });
    }
}

impl Witness {
    /// A peer leaves a digit out if it has the same entries there, but also if it has none. So the
    /// digit counts only if the peer has shown an entry there.
    fn on_response(&self, store: &mut Store, prefix: &str, m: &Message) {
        let is_current = |it: &&Comparison| it.answered <= m.timestamp;
        let Some(comparison) = self.comparison.as_ref().filter(is_current) else { return };
        let more = m.data.more.as_deref().unwrap_or_default();
        let sent = Vec::from_iter(m.data.local_data.iter().flatten().map(|it| store.path(&it.key)));
        for digit in "0123456789abcdef".chars() {
            let below = paths_below(&format!("{prefix}{digit}"));
            if more.contains(digit) || sent.iter().any(|path| below.contains(path)) {
                let unconfirmed = store.unconfirmed.range_mut(below).map(|(_, it)| &mut it.doubt);
                unconfirmed
                    .filter(|it| **it == Doubt::Orphaned)
                    .for_each(|it| *it = Doubt::Missing);
            } else if comparison.shown.range(below.clone()).next().is_some() {
                store.confirm_below(below, self.id, comparison.asked);
            }
        }
    }
}

/// Confirms the entries below each digit for which a peer has this node's digest.
fn confirm_equal(store: &mut Store, prefix: &str, theirs: &Digests, peer: WitnessId) {
    if store.unconfirmed.is_empty() {
        return;
    }
    let ours = store.digests(prefix);
    for digit in (0..16).filter(|digit| ours[*digit] == theirs[*digit]) {
        store.confirm_below(paths_below(&format!("{prefix}{digit:x}")), peer, Mono(u64::MAX));
    }
}

/// A few unconfirmed entries from as many digits as possible. Once a peer has shown one entry below
/// a digit, a comparison can confirm the rest.
pub(super) fn sample(store: &Store) -> Vec<Arc<Entry>> {
    let (mut ranked, mut previous) = (Vec::new(), None);
    for (path, _) in store.unconfirmed.iter().filter(|(_, it)| it.doubt != Doubt::Skipped) {
        let start = u32::from_be_bytes([path[0], path[1], path[2], path[3]]);
        let shared_digits =
            previous.replace(start).map_or(0, |it| (it ^ start).leading_zeros() / 4);
        ranked.push((shared_digits, path));
    }
    ranked.sort_by_key(|(shared_digits, _)| *shared_digits);
    ranked.iter().take(SAMPLE).filter_map(|(_, path)| store.at(path)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::testing::{answer, entry, store_with};
    use crate::wire::Data;

    // The paths of the keys `a` and `w7` start with `c`, and the path of `b` starts with `3`.

    /// A store with `w7` from the peer, and with `a` and `b`, which were written at the time 100.
    fn written() -> (Store, Witnesses) {
        let mut store = store_with(["a", "b", "w7"].map(|key| entry(key, 1, "own")));
        store.doubt("a", Doubt::Written, Mono(100));
        store.doubt("b", Doubt::Written, Mono(100));
        let mut witnesses = Witnesses::default();
        witnesses.on_message(&mut store, &peer(with_entry("w7", 1)));
        (store, witnesses)
    }

    fn peer(data: Data) -> Message {
        Message { data, timestamp: 1, ..answer(1, "peer", 0) }
    }

    fn empty() -> Data {
        Data { prefix: Some(String::new()), ..Data::default() }
    }

    fn with_entry(key: &str, timestamp: u64) -> Data {
        Data { local_data: Some(vec![entry(key, timestamp, "own")]), ..empty() }
    }

    /// The unconfirmed keys after a message, during a comparison with the sender of `answer`.
    fn after(answer: &Message, asked: u64, m: &Message) -> Vec<String> {
        let (mut store, mut witnesses) = written();
        witnesses.begin_comparison(&store, answer, Mono(asked));
        witnesses.on_message(&mut store, m);
        sample(&store).iter().map(|entry| entry.key.clone()).collect()
    }

    fn after_data(data: Data) -> Vec<String> {
        after(&peer(empty()), 100, &peer(data))
    }

    #[test]
    fn only_the_same_version_of_a_key_confirms_a_write() {
        assert_eq!(after_data(with_entry("a", 0)), ["b", "a"]);
        assert_eq!(after_data(with_entry("a", 1)), ["b"]);
    }

    #[test]
    fn a_request_confirms_the_writes_below_the_digits_that_are_equal() {
        let digests = Some(store_with(["b", "w7"].map(|key| entry(key, 1, "own"))).digests(""));
        assert_eq!(after_data(Data { digests, ..empty() }), ["a"]);
    }

    #[test]
    fn a_response_counts_only_where_the_same_run_of_its_sender_has_shown_an_entry() {
        assert_eq!(after_data(empty()), ["b"]);
        let restarted = Message { updated: peer(empty()).updated + 1, ..peer(empty()) };
        assert_eq!(after(&restarted, 100, &restarted), ["b", "a"]);
        assert_eq!(after(&peer(empty()), 100, &restarted), ["b", "a"]);
    }

    #[test]
    fn a_response_confirms_nothing_below_a_digit_that_differs() {
        let more = Data { more: Some("c".to_owned()), ..empty() };
        assert_eq!([more, with_entry("w7", 1)].map(after_data), [["b", "a"]; 2]);
    }

    #[test]
    fn a_response_does_not_count_if_it_may_be_older_than_the_write() {
        let response = peer(empty());
        assert_eq!(after(&response, 99, &response), ["b", "a"]);
        assert_eq!(after(&Message { timestamp: 2, ..peer(empty()) }, 100, &response), ["b", "a"]);
    }
}
