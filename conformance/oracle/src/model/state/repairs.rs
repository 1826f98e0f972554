//! The future-dated entries that the node holds, and their repair (MGP1-REC-007, MGP1-REC-012).
//!
//! A node that finds such entries waits for the end of an exchange that started afterward. It then
//! *repairs* each entry, by writing it again with its current time or by dropping it. The model
//! does not know exactly when the node found the entries, so it distinguishes an exchange that
//! permits a repair from one that makes the repair due.

use std::collections::BTreeSet;

use super::exchanges::Exchange;
use super::me::Me;
use super::members::Members;
use super::store::Store;
use crate::model::finding::Name;
use crate::model::freedoms::{LATE_TICK, RESTART_FOR_REPAIR, TIMERS_FIRST};
use crate::model::stored::{Entries, Stored};
use crate::model::time::{NEVER, Span, Time};
use crate::store::MAX_ENTRY_SIZE;

#[derive(Clone, Default)]
pub struct Repairs {
    future: Option<FutureEntries>,
    /// When earlier entries became future-dated, if the node may still await an exchange for them.
    earlier: Option<Span>,
    /// When the node last held a future-dated entry.
    had_future: Option<Time>,
    repair: Option<Repair>,
}

#[derive(Clone)]
struct FutureEntries {
    /// When the first and the last of the entries became future-dated.
    since: Span,
    digests: BTreeSet<u64>,
    /// Whether an exchange that may have led to their repair has ended.
    was_repaired: bool,
}

/// The end of an exchange after which the node may write its future-dated entries again.
#[derive(Clone)]
struct Repair {
    at: Time,
    /// Whether the node's wall clock was plausible then.
    was_plausible: bool,
    /// The entries that the node has to write again or drop.
    due: Vec<Stored>,
}

/// Whether the node's wall clock is *plausible* (MGP1-REC-012).
fn is_plausible(me: &Me, members: &Members) -> bool {
    !members.has_fast_clock(me) && !me.is_future(me.updated() + me.now() - me.started())
}

/// The check that demands the repair of the entry.
pub fn repair_rule(me: &Me, entry: &Stored) -> Name {
    if me.is_writer_of(entry) { "REC-007/repairs" } else { "REC-012/repairs" }
}

/// The entry with which the node writes a future-dated entry again, unless it would be too large.
fn written_again(me: &Me, entry: &Stored) -> Option<Stored> {
    Some(me.write(&entry.key, None, entry)).filter(|again| again.size <= MAX_ENTRY_SIZE)
}

impl Repairs {
    /// Whether the node holds future-dated entries, or may have found some since its last tick.
    pub fn may_be_needed(&self, me: &Me, store: &Store) -> bool {
        me.is_since_last_tick(self.had_future.unwrap_or(NEVER))
            || me.was_just_set_back()
            || store.had_future_entries(me)
    }

    /// Whether the node may give up the exchange because it has found future-dated entries since
    /// the exchange started, including an entry that it has written in this step.
    pub fn may_interrupt(
        &self,
        me: &Me,
        store: &Store,
        exchange: &Exchange,
        actual: &Entries,
    ) -> bool {
        let found = self.future.as_ref().map_or(me.now(), |future| future.since.max);
        let is_unknown = |entry: &Stored| {
            me.is_future(entry.time())
                && self.future.as_ref().is_none_or(|known| !known.digests.contains(&entry.digest))
        };
        // A registration that the node writes over such an entry is future-dated. The node can find
        // and repair that registration within the step, so the store never shows it.
        let is_at_horizon = |entry: &Stored| me.is_future(entry.time() + 1);
        let is_found_since_start =
            || self.may_be_needed(me, store) && exchange.started() <= found + me.config().tick();

        RESTART_FOR_REPAIR.allows(
            me.was_just_set_back()
                || store.arrivals().any(is_at_horizon)
                || store.entries().values().chain(actual.values()).any(is_unknown)
                || is_found_since_start(),
        )
    }

    fn may_repair(&self, me: &Me, members: &Members, entry: &Stored) -> bool {
        self.repair.as_ref().is_some_and(|repair| {
            LATE_TICK.allows(me.is_since_last_tick(repair.at))
                && me.is_future(entry.time())
                && (me.is_writer_of(entry) || repair.was_plausible || is_plausible(me, members))
        })
    }

    /// The write with which the node may repair the entry now, and the check that allows it.
    pub fn rewrite(&self, me: &Me, members: &Members, held: &Stored) -> Option<(Name, Stored)> {
        if held.registered || !self.may_repair(me, members, held) {
            return None;
        }
        Some((repair_rule(me, held), written_again(me, held)?))
    }

    /// Whether the node may repair the entry now by dropping it.
    pub fn may_drop(&self, me: &Me, members: &Members, held: &Stored) -> bool {
        held.registered && !me.is_writer_of(held) && self.may_repair(me, members, held)
    }

    /// The entries that the node has to repair.
    pub fn due(&self) -> impl Iterator<Item = &Stored> {
        self.repair.iter().flat_map(|repair| &repair.due)
    }

    /// Notes which of the store's entries are future-dated.
    pub fn note_store(&mut self, me: &Me, store: &Store) {
        let digests: BTreeSet<u64> = store.future_entries(me).map(|entry| entry.digest).collect();
        if digests.is_empty() && !store.had_future_entries(me) {
            // The node remembers that it found such entries until an exchange has ended.
            let is_over = !self.may_be_needed(me, store);
            if let Some(known) = self.future.take_if(|known| known.was_repaired && is_over) {
                // That exchange did not count if the node found the entries only after its start.
                self.earlier.get_or_insert(known.since).max = known.since.max;
            }
            if let Some(known) = &mut self.future {
                known.digests.clear();
            }
            return;
        }

        self.had_future = Some(me.now());
        let known = self.future.get_or_insert_with(|| FutureEntries {
            since: Span::at(me.now()),
            digests: BTreeSet::new(),
            was_repaired: false,
        });
        if !digests.is_subset(&known.digests) {
            known.since.max = me.now();
        }
        known.digests = digests;
    }

    /// Starts a repair if an exchange has ended. `ends` has one item for each hypothesis: the
    /// exchange that ends in this step under that hypothesis. Without hypotheses, any response may
    /// end an exchange.
    pub fn note_ends(
        &mut self,
        me: &Me,
        members: &Members,
        store: &Store,
        ends: &[Option<Exchange>],
    ) {
        // A node that runs its timers first can find the entries, start an exchange and end it in
        // one step.
        if TIMERS_FIRST.allows(self.future.is_none()) {
            self.note_store(me, store);
        }

        let is_known = !ends.is_empty();
        let surely_counts = |since: Span| {
            let noticed = since.max + me.config().tick();
            let counts = |exchange: &Exchange| {
                exchange.started() > noticed && !exchange.has_skipped_future()
            };
            is_known && ends.iter().all(|end| end.as_ref().is_some_and(counts))
        };
        let earlier = self.earlier;
        self.earlier.take_if(|since| surely_counts(*since));

        let Some(future) = &mut self.future else { return };
        let found = earlier.unwrap_or(future.since).min;
        if is_known && !ends.iter().flatten().any(|exchange| exchange.started() >= found) {
            return;
        }

        let is_due = !future.was_repaired && surely_counts(future.since);
        let known = store.future_entries(me).filter(|entry| future.digests.contains(&entry.digest));
        let due = if is_due { known.cloned().collect() } else { Vec::new() };
        let was_plausible = is_plausible(me, members);
        self.repair = Some(Repair { at: me.now(), was_plausible, due });
        future.was_repaired = true;
    }

    /// Forgets the entries that the node has repaired, or no longer has to repair.
    pub fn expire(&mut self, me: &Me, members: &Members, store: &Store) {
        let Some(repair) = &mut self.repair else { return };
        let repairs_other_writers = repair.was_plausible && is_plausible(me, members);
        repair.due.retain(|entry| {
            let is_due = if me.is_writer_of(entry) {
                !entry.registered
            } else {
                repairs_other_writers && (entry.registered || written_again(me, entry).is_some())
            };
            is_due && store.future_entries(me).any(|held| held == entry)
        });
    }
}
