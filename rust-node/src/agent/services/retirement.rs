//! Hosts that an operator has declared gone for good. This module does no I/O.
//!
//! Retiring a host deletes no key. It leaves a note that the host's silence is no outage, so a host
//! that was only cut off still has all its instances when it returns.
//!
//! If a new machine takes a retired host's id, the old instances stay deregistered until they
//! register again. If it starts within the old host's lease, they are served at first, as after a
//! restart.

use std::collections::{BTreeMap, BTreeSet};

use super::partition::Peer;
use mumbai_gossip::State;

/// The milliseconds for which a retired host may stay live, because a termination hook runs before
/// its host stops.
const GRACE: u64 = 600_000;

/// Notices retired hosts that are not gone after all.
#[derive(Debug, Default)]
pub(super) struct Returns {
    /// The retired hosts that were not live at the last look.
    absent: BTreeSet<String>,
}

impl Returns {
    /// The retirements to cancel. `retired` has each host with the time of its note, and all times
    /// are Unix milliseconds.
    pub(super) fn find(
        &mut self,
        retired: &BTreeMap<String, u64>,
        peers: &[Peer],
        now: u64,
    ) -> Vec<(String, u64)> {
        let live = peers.iter().filter(|peer| peer.state != State::Dead);
        let live: BTreeSet<_> = live.map(|peer| &peer.id).collect();

        let mut returned = Vec::new();
        for (id, &retired_at) in retired {
            let is_overdue = now.saturating_sub(retired_at) > GRACE;
            if live.contains(id) && (self.absent.contains(id) || is_overdue) {
                returned.push((id.clone(), retired_at));
            }
        }

        self.absent = retired.keys().filter(|id| !live.contains(id)).cloned().collect();
        returned
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent::services::partition::tests::peers;

    /// The number of cancellations at each step, if the host `a` was retired at the time 0.
    fn cancellations(steps: &[(u64, &str)]) -> Vec<usize> {
        let mut returns = Returns::default();
        let retired = [("a".to_owned(), 0)].into();
        steps
            .iter()
            .map(|(now, members)| returns.find(&retired, &peers(members), *now).len())
            .collect()
    }

    #[test]
    fn a_retirement_is_canceled_if_the_host_returns_or_does_not_go() {
        assert_eq!(cancellations(&[(0, "a7"), (1, "a0")]), [0, 1]);
        assert_eq!(cancellations(&[(0, "a0"), (GRACE, "a4"), (GRACE + 1, "a0")]), [0, 0, 1]);
        assert_eq!(cancellations(&[(0, "a0"), (1, "a7"), (2 * GRACE, "b0")]), [0, 0, 0]);
    }
}
