//! Recovery from a wall clock that is or was wrong by more than `maxFutureSkew` (chapter 16).
//!
//! A node with a slow clock skips its peers' entries as future-dated, so it must not report that it
//! is synchronized. A node whose fast clock was corrected holds future-dated entries that its peers
//! skip, so it must write them again.

use alloc::sync::Arc;

use super::store::Store;
use super::time::Wall;
use crate::prelude::*;
use crate::wire::{Entry, Message};

/// Whether this node has future-dated entries to repair.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ClockRepair {
    Idle,
    /// The store holds future-dated entries. They are repaired after an exchange, which first
    /// replaces the ones that peers have overwritten in the meantime (MGP1-REC-007).
    AwaitingExchange,
}

impl ClockRepair {
    /// Looks for future-dated entries. Returns true when they first appear: the caller then starts
    /// a new exchange, because an exchange that began earlier does not count.
    pub(super) fn check(&mut self, store: &mut Store, wall: Wall) -> bool {
        let was_idle = *self == Self::Idle;
        if was_idle && store.may_hold_future_entries(wall) {
            // The future-dated entry may have been replaced since, which needs no repair.
            store.find_latest();
        }

        let needs_repair = store.may_hold_future_entries(wall);
        *self = if needs_repair { Self::AwaitingExchange } else { Self::Idle };
        was_idle && needs_repair
    }
}

/// The clocks that this node can compare its wall clock with at the end of an exchange.
#[derive(Debug, Clone, Copy)]
pub(super) struct Evidence {
    /// Any time after this one is future-dated by this node's wall clock.
    pub(super) horizon: Wall,
    /// The latest time that the wall clock of any live member shows.
    pub(super) latest_member_clock: Wall,
    /// What this node's wall clock would show if nobody had set it since the start.
    pub(super) undisturbed_wall: Wall,
}

impl Evidence {
    /// Whether the last response of an exchange is itself future-dated. That exchange counts for
    /// nothing (MGP1-REC-006).
    pub(super) fn is_future_dated(self, response: &Message) -> bool {
        Wall(response.timestamp) > self.horizon
    }

    /// Whether an exchange may have missed entries because this node's clock is slow. The
    /// partner's clock can be slow too, so other clocks are consulted if entries were skipped
    /// (MGP1-REC-011).
    pub(super) fn is_clock_slow(self, response: &Message, skipped_future: bool) -> bool {
        let latest = Wall(response.updated).max(self.latest_member_clock);
        self.is_future_dated(response) || (skipped_future && latest > self.horizon)
    }

    /// Whether this node's clock is *right* in the sense of MGP1-REC-012. Otherwise its clock may
    /// be slow, or a writer with a fast clock may still have newer entries.
    pub(super) fn is_clock_right(self) -> bool {
        self.undisturbed_wall.max(self.latest_member_clock) <= self.horizon
    }
}

/// What to do with a future-dated entry.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Repair {
    /// Write the value or tombstone again with the current time.
    Rewrite(Arc<Entry>),
    /// Drop another writer's registration. Only its writer can renew it.
    Forget(Arc<Entry>),
}

/// Plans the repair of this node's future-dated entries (MGP1-REC-007) and, if its clock is right,
/// of other writers' entries (MGP1-REC-012). MGP1-STO-017 renews this node's own registrations.
pub(super) fn repairs(store: &Store, own_id: &str, evidence: Evidence) -> Vec<Repair> {
    let future_dated = store.iter().filter(|entry| Wall(entry.timestamp) > evidence.horizon);
    let repair = |entry: &Arc<Entry>| {
        let is_own = entry.source_node == own_id;
        match (is_own, entry.registered) {
            (true, true) => None,
            (false, _) if !evidence.is_clock_right() => None,
            (false, true) => Some(Repair::Forget(Arc::clone(entry))),
            (_, false) => Some(Repair::Rewrite(Arc::clone(entry))),
        }
    };
    future_dated.filter_map(repair).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::testing::{answer, entry, registration, store_with};
    use crate::protocol::time::Millis;

    const RIGHT: Evidence =
        Evidence { horizon: Wall(500), latest_member_clock: Wall(9), undisturbed_wall: Wall(9) };
    const BEHIND_A_MEMBER: Evidence = Evidence { latest_member_clock: Wall(501), ..RIGHT };

    #[test]
    fn future_dated_entries_start_one_exchange() {
        let wall = Wall(1_000);
        let mut store = store_with([entry("k", (wall + Millis(86_400_001)).0, "own")]);
        let mut repair = ClockRepair::Idle;

        assert!(repair.check(&mut store, wall));
        assert!(!repair.check(&mut store, wall));
        assert_eq!(repair, ClockRepair::AwaitingExchange);

        repair.check(&mut store, wall + Millis(1));
        assert_eq!(repair, ClockRepair::Idle);
    }

    #[test]
    fn a_future_dated_response_or_skipped_entries_reveal_a_slow_clock() {
        let response = |timestamp| Message { timestamp, updated: 0, ..answer(1, "peer", 0) };
        assert!(RIGHT.is_clock_slow(&response(501), false));
        assert!(BEHIND_A_MEMBER.is_clock_slow(&response(500), true));
        assert!(!BEHIND_A_MEMBER.is_clock_slow(&response(500), false));
        assert!(!RIGHT.is_clock_slow(&response(500), true), "the writer's clock was fast");
    }

    #[test]
    fn entries_of_other_writers_are_repaired_only_with_a_right_clock() {
        let own = entry("a", 501, "own");
        let theirs = entry("b", 501, "peer");
        let service = registration("c", 501, "peer");
        let untouched = [registration("d", 501, "own"), entry("e", 500, "own")];
        let store = store_with([&own, &theirs, &service].into_iter().cloned().chain(untouched));

        assert_eq!(repairs(&store, "own", BEHIND_A_MEMBER), [Repair::Rewrite(own.clone())]);

        let all = repairs(&store, "own", RIGHT);
        let expected = [Repair::Rewrite(own), Repair::Rewrite(theirs), Repair::Forget(service)];
        assert!(all.len() == 3, "{all:?}");
        assert!(expected.iter().all(|repair| all.contains(repair)), "{all:?}");
    }
}
