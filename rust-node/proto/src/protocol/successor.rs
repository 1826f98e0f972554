//! A stopping node's search for a *successor*: a peer that shows that it holds what this node holds.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use core::net::SocketAddr;

use super::comparison::{Comparison, Peer};
use super::store::Store;
use super::time::{Millis, Mono};
use crate::prelude::*;
use crate::wire::{Entry, Message};

/// Requests are retried after this long without any response, so a slow peer gets fewer of them.
const RETRY: Millis = Millis(50);
/// The search is exhausted when the best peer has stalled this often.
const MAX_STALLS: usize = 2;
/// If a large cluster stops at once, a node does not try every member.
const MAX_STOPPING: usize = 16;

/// Compares the store with one peer at a time.
#[derive(Debug, Default)]
pub(super) struct SuccessorSearch {
    comparison: Option<Comparison>,
    retry_at: Mono,
    stopping: BTreeSet<SocketAddr>,
    stalls: BTreeMap<Peer, usize>,
    has_found_missing: bool,
}

impl SuccessorSearch {
    /// If there is a successor, it holds the entries from before this time.
    pub(super) fn confirmed_until(&self) -> Option<Mono> {
        self.comparison.as_ref().filter(|it| it.is_complete()).map(|it| it.began)
    }

    /// Whether there is no successor yet, and a peer is still likely to become one.
    pub(super) fn is_running(&self) -> bool {
        let is_running = |it: &Comparison| !it.is_complete() && self.stalls(it.peer) < MAX_STALLS;
        self.comparison.as_ref().is_some_and(is_running)
    }

    /// Whether a peer has lacked an entry, and no comparison has been completed since.
    pub(super) fn has_found_missing(&self) -> bool {
        self.has_found_missing
    }

    /// The time of the next retry.
    pub(super) fn wake(&self, now: Mono) -> Option<Mono> {
        (self.retry_at > now).then_some(self.retry_at)
    }

    /// Returns the comparison with the best of these peers.
    pub(super) fn advance(
        &mut self,
        store: &Store,
        peers: impl Iterator<Item = Peer>,
        has_missing_writes: bool,
        now: Mono,
    ) -> Option<&mut Comparison> {
        if let Some(comparison) = self.comparison.as_mut().filter(|_| now >= self.retry_at) {
            self.retry_at = now + RETRY;
            if !comparison.is_complete() {
                *self.stalls.entry(comparison.peer).or_default() += usize::from(comparison.retry());
            } else if has_missing_writes {
                self.comparison = None;
            }
        }
        let best = peers.min_by_key(|peer| self.rank(*peer));
        if best != self.comparison.as_ref().map(|it| it.peer) {
            self.comparison = best.map(|peer| Comparison::new(store, peer, now));
            self.retry_at = now + RETRY;
        }
        self.comparison.as_mut()
    }

    /// Stopping peers come after all others have stalled. An older peer is less likely to be
    /// loading its store.
    fn rank(&self, peer: Peer) -> (usize, usize, Peer) {
        let stalls = self.stalls(peer);
        let penalty = if self.stopping.contains(&peer.address) { MAX_STALLS } else { 0 };
        (stalls + penalty, stalls, peer)
    }

    fn stalls(&self, peer: Peer) -> usize {
        self.stalls.get(&peer).copied().unwrap_or(0)
    }

    /// Takes a request for the empty prefix. Returns whether to show its sender that this node is
    /// stopping.
    ///
    /// A sender without digests is stopping too or has an empty store, so it is the last choice. It
    /// may rely on this node for entries that have just arrived, so the comparison starts again.
    pub(super) fn on_request(&mut self, m: &Message) -> bool {
        let has_digests = m.data.digests.iter().flatten().any(Option::is_some);
        if self.stopping.contains(&m.address) {
            return has_digests && !self.comparison.as_ref().is_some_and(|it| it.is_with_sender(m));
        }
        if has_digests || self.stopping.len() >= MAX_STOPPING {
            return false;
        }
        self.stopping.insert(m.address);
        self.comparison = None;
        true
    }

    /// Takes a response whose entries have been merged, and returns the entries to send back.
    pub(super) fn on_response(&mut self, store: &Store, m: &Message, now: Mono) -> Vec<Arc<Entry>> {
        let Some(comparison) = self.comparison.as_mut().filter(|it| it.is_with_sender(m)) else {
            return Vec::new();
        };
        self.retry_at = now + RETRY;
        let missing = comparison.on_response(store, m);
        self.has_found_missing =
            (self.has_found_missing || !missing.is_empty()) && !comparison.is_complete();
        missing
    }
}
