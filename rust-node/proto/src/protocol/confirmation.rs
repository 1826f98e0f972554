//! What the store records about the peers that hold an entry. `witnesses.rs` has the rules.

use super::time::Mono;

/// The number that stands for one run of a peer.
pub(super) type WitnessId = core::num::NonZeroU32;

/// The last few peers that have shown an entry. With several, a departure rarely leaves none.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Holders([Option<WitnessId>; 4]);

impl Holders {
    pub(super) fn add(&mut self, witness: WitnessId) {
        if !self.contains(witness) {
            let [a, b, c, _] = self.0;
            self.0 = [Some(witness), a, b, c];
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

/// Why an entry is unconfirmed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Doubt {
    /// No peer has shown this local write yet.
    Written,
    /// The entry's witnesses are gone, or the entry is from a previous run. Peers probably hold it.
    Orphaned,
    /// The entry was orphaned, and a peer's store differs below its digit.
    Missing,
    /// A peer has received the entry, but skips it as future-dated. Waiting does not help.
    Skipped,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Unconfirmed {
    pub(super) doubt: Doubt,
    pub(super) since: Mono,
}
