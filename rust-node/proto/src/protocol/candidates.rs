//! Addresses that answers named and that are not members yet (chapter 5).

use alloc::collections::{BTreeMap, VecDeque};
use core::net::SocketAddr;

use super::Parameters;
use super::parameters::count;
use super::time::{Millis, Mono};
use crate::prelude::*;

/// Candidates that are probed at a time (MGP1-LIV-015).
const MAX_PROBED: usize = 32;

/// The candidates, and which of them are being probed.
#[derive(Debug)]
pub(super) struct Candidates {
    /// When each candidate was first named.
    since: BTreeMap<SocketAddr, Mono>,
    waiting: VecDeque<SocketAddr>,
    /// The candidates that were probed within the last `probe_interval`, and when.
    probed: BTreeMap<SocketAddr, Mono>,
    max: usize,
    probe_interval: Millis,
    failure_timeout: Millis,
}

impl Candidates {
    pub(super) fn new(parameters: &Parameters) -> Self {
        Self {
            since: BTreeMap::new(),
            waiting: VecDeque::new(),
            probed: BTreeMap::new(),
            max: count(parameters.max_members),
            probe_interval: parameters.half_interval(),
            failure_timeout: parameters.failure_timeout(),
        }
    }

    pub(super) fn add(&mut self, address: SocketAddr, now: Mono) {
        if self.since.len() < self.max && !self.since.contains_key(&address) {
            self.since.insert(address, now);
            self.waiting.push_back(address);
        }
    }

    /// Whether any candidate has yet to answer.
    pub(super) fn are_waiting(&self) -> bool {
        !self.since.is_empty()
    }

    /// Removes a candidate that answered.
    pub(super) fn remove(&mut self, address: SocketAddr) {
        self.since.remove(&address);
        self.probed.remove(&address);
    }

    /// Queues the candidates whose probes were not answered, and removes those that were silent for
    /// `failureTimeout`.
    pub(super) fn expire(&mut self, now: Mono) {
        self.since.retain(|_, since| now.since(*since) <= self.failure_timeout);

        let is_recent = |probed_at: Mono| now.since(probed_at) < self.probe_interval;
        for (address, probed_at) in &self.probed {
            if !is_recent(*probed_at) && self.since.contains_key(address) {
                self.waiting.push_back(*address);
            }
        }
        self.probed.retain(|_, probed_at| is_recent(*probed_at));

        self.waiting.retain(|address| self.since.contains_key(address));
    }

    /// Takes the candidates to probe now. Call [`probed`](Self::probed) or
    /// [`requeue`](Self::requeue) for each.
    pub(super) fn take_due(&mut self) -> Vec<SocketAddr> {
        let free = MAX_PROBED.saturating_sub(self.probed.len());
        let mut due = Vec::new();
        while due.len() < free
            && let Some(address) = self.waiting.pop_front()
        {
            // A candidate may have answered or timed out while it was queued.
            if self.since.contains_key(&address) {
                due.push(address);
            }
        }
        due
    }

    /// Records that a probe was sent to a candidate.
    pub(super) fn probed(&mut self, address: SocketAddr, now: Mono) {
        self.probed.insert(address, now);
    }

    /// Makes a candidate that could not be probed wait for its next turn.
    pub(super) fn requeue(&mut self, address: SocketAddr) {
        self.waiting.push_back(address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::testing::address;

    fn probe_due(candidates: &mut Candidates, now: u64) -> Vec<SocketAddr> {
        candidates.expire(Mono(now));
        let due = candidates.take_due();
        for address in &due {
            candidates.probed(*address, Mono(now));
        }
        due
    }

    #[test]
    fn candidates_take_turns_32_at_a_time_until_they_time_out() {
        let mut candidates = Candidates::new(&Parameters::default());
        for host in 1..=40 {
            candidates.add(address(host), Mono(0));
        }
        assert_eq!(probe_due(&mut candidates, 0).len(), 32);

        candidates.remove(address(1));
        assert_eq!(probe_due(&mut candidates, 10), [address(33)], "an answer frees a slot");
        assert_eq!(probe_due(&mut candidates, 500)[0], address(34));

        assert_eq!(probe_due(&mut candidates, 6_001), []);
        assert!(!candidates.are_waiting());
    }
}
