//! Recovery from a wall clock that is or was wrong by more than `maxFutureSkew` (chapter 16).
//!
//! A node with a slow clock skips its peers' entries as future-dated, so it must not report that it
//! is synchronized. A node whose fast clock was corrected holds future-dated entries that its peers
//! skip, so it must write them again.

use std::sync::Arc;

use super::store::Store;
use super::time::Wall;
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
    pub(super) fn check(&mut self, store: &Store, wall: Wall) -> bool {
        let was_idle = *self == Self::Idle;
        *self =
            if store.may_hold_future_entries(wall) { Self::AwaitingExchange } else { Self::Idle };
        was_idle && *self == Self::AwaitingExchange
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
