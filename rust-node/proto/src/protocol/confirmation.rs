//! What the store records about the peers that hold an entry. `witnesses.rs` has the rules.

use alloc::collections::BTreeMap;
use core::net::SocketAddr;

/// The number that stands for one run of a peer.
pub(super) type WitnessId = core::num::NonZeroU32;

/// Whether a peer can confirm this node's own writes (`members/seniority.rs`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rank {
    Senior,
    /// The peer and this node may be short jobs that are both about to leave.
    Junior,
}

/// A peer that shows entries.
#[derive(Debug, Clone, Copy)]
pub(super) struct Confirmer {
    pub(super) id: WitnessId,
    pub(super) rank: Rank,
}

impl Confirmer {
    pub(super) fn can_confirm(self, entry: &Unconfirmed) -> bool {
        self.rank == Rank::Senior || entry.doubt != Doubt::Written
    }
}

/// The last few peers that have shown an entry. With several, a departure rarely leaves none.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Holders([Option<WitnessId>; 4]);

impl Holders {
    pub(super) fn add(&mut self, witness: WitnessId) {
        if !self.contains(witness) {
            let [newest, second, third, _oldest] = self.0;
            self.0 = [Some(witness), newest, second, third];
        }
    }

    pub(super) fn contains(self, witness: WitnessId) -> bool {
        self.0.contains(&Some(witness))
    }

    /// Whether the entry had witnesses, and none of them stays.
    pub(super) fn are_gone(self, stays: impl Fn(WitnessId) -> bool) -> bool {
        self.0[0].is_some() && !self.0.into_iter().flatten().any(stays)
    }
}

/// A period between two first SYNC requests. The epoch advances whenever this node sends its first
/// request to another address. Each entry records the epoch in which it arrived, which shows
/// whether the store already held it at the first request to an address.
pub(super) type Epoch = u16;

/// For each address, the epoch that ended with the first SYNC request to it. An address is kept
/// after its member is gone, because a delayed request can still arrive there.
#[derive(Debug, Default)]
pub(super) struct FirstRequests {
    epochs: BTreeMap<SocketAddr, Epoch>,
    current: Epoch,
}

impl FirstRequests {
    /// The number of addresses that are remembered. All further addresses share the last one's epoch.
    const LIMIT: Epoch = 4_096;

    pub(super) fn current_epoch(&self) -> Epoch {
        self.current
    }

    pub(super) fn on_request(&mut self, address: SocketAddr) {
        if self.current < Self::LIMIT && !self.epochs.contains_key(&address) {
            self.epochs.insert(address, self.current);
            self.current += 1;
        }
    }

    /// The last epoch whose entries every request to an address has covered.
    pub(super) fn covered(&self, address: SocketAddr) -> Option<Epoch> {
        let shared = (self.current == Self::LIMIT).then_some(Self::LIMIT - 1);
        self.epochs.get(&address).copied().or(shared)
    }
}

/// Why an entry is unconfirmed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Doubt {
    /// No peer has shown this local write yet.
    Written,
    /// The entry's witnesses are gone, or it is from a previous run or a version 0 node. Peers
    /// probably hold it.
    Orphaned,
    /// The entry was orphaned, and a peer's store differs below its digit.
    Missing,
    /// A peer has received the entry, but skips it as future-dated or expired. Waiting does not help.
    Skipped,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Unconfirmed {
    pub(super) doubt: Doubt,
    /// Set if the entry is a write or deletion of the application that no peer has ever confirmed.
    /// The result of a stop reports these. Registrations and their deletions do not count.
    pub(super) own: Option<OwnWrite>,
}

impl Unconfirmed {
    pub(super) fn new(doubt: Doubt) -> Self {
        Self { doubt, own: None }
    }
}

/// How far a write of the application has got without a confirmation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OwnWrite {
    Unshared,
    /// A SYNC response has carried it. A peer does not relay such an entry, so it can leave without
    /// ever showing it.
    Served,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_beyond_the_limit_cover_nothing_that_arrived_after_it_was_reached() {
        let address = |port| SocketAddr::from(([10, 0, 0, 1], port));
        let mut requests = FirstRequests::default();
        assert_eq!(requests.covered(address(0)), None);

        for port in (0..5_000).chain([0]) {
            requests.on_request(address(port));
        }
        assert_eq!(requests.epochs.len(), 4_096);
        assert_eq!(requests.covered(address(0)), Some(0));
        assert!(requests.covered(address(4_999)) < Some(requests.current_epoch()));
    }
}
