//! Decides whose registrations readers see, and for how long after their writer is gone
//! (MGP1-STO-014 and all of chapter 18).
//!
//! The answer for a writer is one timestamp, `visible_from`: readers see that writer's
//! registrations from this timestamp on. It is above zero if an agent has returned after its lease
//! expired, so that the services of its previous run do not reappear.

use alloc::collections::{BTreeMap, BTreeSet};
use core::net::SocketAddr;

use super::parameters::count;
use super::time::{Millis, Mono, Wall};
use super::{Config, Event, MemberChange, State};
use crate::prelude::*;
use crate::wire::Lease;

/// What a member said about itself in its last answer.
#[derive(Debug, Clone, Copy)]
pub(super) struct Claim<'a> {
    pub(super) id: &'a str,
    pub(super) address: SocketAddr,
    pub(super) updated: Wall,
    pub(super) lease: Millis,
}

/// A listed member in its role as a writer of registrations.
#[derive(Debug)]
struct Writer {
    id: String,
    updated: Wall,
    lease: Millis,
    visible_from: Wall,
}

/// What is left of the lease of a writer that is gone (MGP1-LEA-001).
#[derive(Debug, Clone, Copy)]
struct Remainder {
    until: Mono,
    visible_from: Wall,
}

/// The leases of this node, of its members, and of writers that are gone.
#[derive(Debug)]
pub(super) struct Leases {
    own_id: String,
    own_updated: Wall,
    /// The `lease` in this node's answers.
    advertised: Millis,
    /// Until then, this node keeps the registrations of its previous run.
    inherited_until: Option<Mono>,
    writers: BTreeMap<SocketAddr, Writer>,
    /// The addresses of the live writers with each id. An id has several addresses for a few
    /// seconds after an agent has restarted at a new one.
    live: BTreeMap<String, Vec<SocketAddr>>,
    remainders: BTreeMap<String, Remainder>,
    /// The ids whose visibility may have changed.
    changed: Vec<String>,
    /// Any host can answer and claim any lease, so their number and length are limited.
    max_remainders: usize,
    max_lease: Millis,
}

impl Leases {
    pub(super) fn new(config: &Config, updated: Wall) -> Self {
        Self {
            own_id: config.node_id.clone(),
            own_updated: updated,
            advertised: Millis::ZERO,
            inherited_until: None,
            writers: BTreeMap::new(),
            live: BTreeMap::new(),
            remainders: BTreeMap::new(),
            changed: Vec::new(),
            max_remainders: count(config.parameters.max_members),
            max_lease: config.parameters.tombstone_retention(),
        }
    }

    /// How long this node's registrations outlive it.
    pub(super) fn advertised(&self) -> Millis {
        self.advertised
    }

    /// Makes this node's registrations outlive it by at least `lease`.
    pub(super) fn extend(&mut self, lease: Millis) {
        self.advertised = self.advertised.max(lease);
    }

    /// Keeps the previous run's registrations for `lease`, so that their services can renew them.
    pub(super) fn inherit(&mut self, lease: Millis, now: Mono) {
        self.inherited_until = Some(now + lease);
        self.extend(lease);
    }

    /// Whether the previous run's registrations are still kept. Afterwards, MGP1-STO-015 applies.
    pub(super) fn is_inheriting(&self, now: Mono) -> bool {
        self.inherited_until.is_some_and(|until| now < until)
    }

    fn live_addresses(&self, id: &str) -> &[SocketAddr] {
        self.live.get(id).map_or(&[], Vec::as_slice)
    }

    fn live_writers(&self, id: &str) -> impl Iterator<Item = &Writer> {
        self.live_addresses(id).iter().map(|address| &self.writers[address])
    }

    /// The lowest timestamp of a visible registration by this writer, or `None` if all are hidden.
    /// Readers and the `leases` field both use this function, so they cannot disagree.
    pub(super) fn visible_from(&self, id: &str) -> Option<Wall> {
        let live = self.live_writers(id).map(|writer| writer.visible_from);
        let remainder = self.remainders.get(id).map(|remainder| remainder.visible_from);
        let own = (id == self.own_id).then_some(Wall::MIN);
        live.chain(remainder).chain(own).min()
    }

    /// Records that a member was added to the member list or has answered again.
    pub(super) fn member_listed(&mut self, claim: Claim<'_>, now: Mono) {
        let Claim { id, address, updated, lease } = claim;
        let is_live = self.live_addresses(id).contains(&address);

        // Another answer from a run that is already live can only change its lease.
        if let Some(writer) = self.writers.get_mut(&address)
            && is_live
            && writer.updated == updated
        {
            writer.lease = lease;
            if lease == Millis::ZERO && writer.visible_from != Wall::MIN {
                writer.visible_from = Wall::MIN;
                self.changed.push(id.to_owned());
            }
            return;
        }

        let visible_from = self.carried_over(claim);
        if !is_live {
            // If a writer with another id was live at this address, that writer is gone.
            self.member_died(address, now);
            self.live.entry(id.to_owned()).or_default().push(address);
        }
        self.writers.insert(address, Writer { id: id.to_owned(), updated, lease, visible_from });
        self.remainders.remove(id);
        self.changed.push(id.to_owned());
    }

    /// The `visible_from` of a run that has just appeared or returned. Registrations from a
    /// previous run stay visible only if that run's lease has lasted until now, at whatever
    /// address it ran (MGP1-LEA-002).
    fn carried_over(&self, claim: Claim<'_>) -> Wall {
        if claim.lease == Millis::ZERO {
            return Wall::MIN;
        }
        if let Some(writer) = self.writers.get(&claim.address)
            && writer.id == claim.id
            && writer.updated == claim.updated
        {
            return writer.visible_from;
        }

        let leased = self.live_writers(claim.id).filter(|writer| writer.lease > Millis::ZERO);
        let remainder = self.remainders.get(claim.id).map(|remainder| remainder.visible_from);
        let earlier = leased.map(|writer| writer.visible_from).chain(remainder);
        earlier.min().unwrap_or(claim.updated)
    }

    /// Follows the deaths and removals among these events.
    pub(super) fn follow(&mut self, events: &[Event], now: Mono) {
        for event in events {
            match event {
                Event::Member(MemberChange { address, after: Some(State::Dead), .. }) => {
                    self.member_died(*address, now);
                }
                Event::Member(MemberChange { id, address, after: None, .. }) => {
                    self.member_removed(id, *address);
                }
                _ => {}
            }
        }
    }

    /// Starts the lease of the live writer at an address, if there is one (MGP1-LEA-001).
    fn member_died(&mut self, address: SocketAddr, now: Mono) {
        let Some(Writer { id, lease, visible_from, .. }) = self.writers.get(&address) else {
            return;
        };
        let Some(live) = self.live.get_mut(id).filter(|live| live.contains(&address)) else {
            return;
        };

        live.retain(|other| *other != address);
        if live.is_empty() {
            self.live.remove(id);
        }

        if *lease > Millis::ZERO {
            let until = now + self.max_lease.min(*lease);
            if let Some(running) = self.remainders.get_mut(id) {
                running.until = running.until.max(until);
                running.visible_from = running.visible_from.min(*visible_from);
            } else if self.remainders.len() < self.max_remainders {
                self.remainders
                    .insert(id.clone(), Remainder { until, visible_from: *visible_from });
            }
        }
        self.changed.push(id.clone());
    }

    fn member_removed(&mut self, id: &str, address: SocketAddr) {
        // Another node may already have taken over the address.
        if self.writers.get(&address).is_some_and(|writer| writer.id == id) {
            self.writers.remove(&address);
        }
    }

    /// Ends the leases that have run out.
    pub(super) fn expire(&mut self, now: Mono) {
        let expired = self.remainders.extract_if(.., |_, remainder| remainder.until <= now);
        self.changed.extend(expired.map(|(id, _)| id));
    }

    /// Extends all running leases by the time for which this node was paused.
    pub(super) fn postpone(&mut self, pause: Millis) {
        let remainders = self.remainders.values_mut().map(|remainder| &mut remainder.until);
        for until in remainders.chain(&mut self.inherited_until) {
            *until += pause;
        }
    }

    /// Builds the `leases` field of a message that has registrations by these writers
    /// (MGP1-LEA-004). A node names itself only once it is synchronized, because peers may still
    /// tell it that they hide its previous run's registrations.
    pub(super) fn describe(
        &self,
        ids: &BTreeSet<&str>,
        is_synchronized: bool,
        now: Mono,
    ) -> BTreeMap<String, Lease> {
        let describe = |id: &&str| {
            let Millis(remaining) = self.longest_lease(id, is_synchronized, now)?;
            let Wall(visible_from) = self.visible_from(id)?;
            Some(((*id).to_owned(), Lease { remaining, visible_from }))
        };
        ids.iter().filter_map(describe).collect()
    }

    /// The longest lease that this writer has, or `None` if it has none. A live writer's lease
    /// counts in full, and a running lease counts with the time that is left.
    fn longest_lease(&self, id: &str, is_synchronized: bool, now: Mono) -> Option<Millis> {
        let names_itself = is_synchronized && id == self.own_id;
        let inherited_until = if names_itself { self.inherited_until } else { None };
        let running_until = self.remainders.get(id).map(|remainder| remainder.until);
        let running = running_until.max(inherited_until).map(|until| until.since(now));

        let longest = self.live_writers(id).map(|writer| writer.lease).chain(running).max();
        longest.filter(|lease| *lease > Millis::ZERO)
    }

    /// Takes over one item of a peer's `leases` field, so that a node that has just joined shows
    /// the same registrations as its peers (MGP1-LEA-005).
    pub(super) fn adopt(&mut self, id: String, lease: Lease, now: Mono) {
        let visible_from = Wall(lease.visible_from);
        if id == self.own_id {
            if visible_from == self.own_updated {
                // Peers already hide our previous run's registrations, so stop keeping them.
                self.inherited_until = None;
            }
            return;
        }

        if let Some(addresses) = self.live.get(&id) {
            for address in addresses {
                if let Some(writer) = self.writers.get_mut(address) {
                    writer.visible_from = writer.visible_from.min(visible_from);
                }
            }
        } else if self.remainders.len() < self.max_remainders {
            let until = now + Millis(lease.remaining).min(self.max_lease);
            self.remainders.entry(id.clone()).or_insert(Remainder { until, visible_from });
        }
        self.changed.push(id);
    }

    /// Returns each id whose visibility may have changed since the last call, with its
    /// [`visible_from`](Self::visible_from).
    pub(super) fn take_changed(&mut self) -> Vec<(String, Option<Wall>)> {
        let changed = core::mem::take(&mut self.changed).into_iter();
        changed
            .map(|id| {
                let visible_from = self.visible_from(&id);
                (id, visible_from)
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::testing::{address, config};

    const OWN_START: Wall = Wall(7_000);

    fn leases() -> Leases {
        Leases::new(&config(), OWN_START)
    }

    /// The answer of the run of `agent` that started at `updated`.
    fn agent(host: u8, updated: u64, lease: u64) -> Claim<'static> {
        Claim { id: "agent", address: address(host), updated: Wall(updated), lease: Millis(lease) }
    }

    /// The `remaining` and `visible_from` of this writer's item in the `leases` field.
    fn described(leases: &Leases, id: &str, now: u64) -> Option<(u64, u64)> {
        let is_synchronized = true;
        let lease =
            leases.describe(&BTreeSet::from([id]), is_synchronized, Mono(now)).remove(id)?;
        Some((lease.remaining, lease.visible_from))
    }

    #[test]
    fn without_a_lease_registrations_come_and_go_with_their_writer() {
        let mut leases = leases();
        leases.member_listed(agent(1, 100, 0), Mono(0));
        assert_eq!(leases.take_changed(), [("agent".to_owned(), Some(Wall::MIN))]);

        leases.member_died(address(1), Mono(0));
        assert_eq!(leases.take_changed(), [("agent".to_owned(), None)]);
    }

    #[test]
    fn a_lease_starts_when_its_writer_dies_and_does_not_run_during_a_pause() {
        let mut leases = leases();
        leases.member_listed(agent(1, 100, 5_000), Mono(0));
        leases.member_died(address(1), Mono(1_000));

        leases.postpone(Millis(2_000));
        leases.expire(Mono(7_999));
        assert_eq!(described(&leases, "agent", 7_999), Some((1, 100)));

        leases.expire(Mono(8_000));
        assert_eq!(leases.visible_from("agent"), None);
    }

    #[test]
    fn a_restart_within_the_lease_keeps_the_previous_runs_registrations() {
        let mut leases = leases();
        leases.member_listed(agent(1, 100, 5_000), Mono(0));
        leases.member_listed(agent(1, 200, 5_000), Mono(0));
        leases.member_died(address(1), Mono(0));
        leases.member_listed(agent(1, 300, 5_000), Mono(0));
        assert_eq!(leases.visible_from("agent"), Some(Wall(100)));
    }

    #[test]
    fn a_restart_after_the_lease_does_not_bring_registrations_back() {
        let mut leases = leases();
        leases.member_listed(agent(1, 100, 5_000), Mono(0));
        leases.member_died(address(1), Mono(0));
        leases.expire(Mono(5_000));
        leases.member_listed(agent(1, 300, 5_000), Mono(0));
        assert_eq!(leases.visible_from("agent"), Some(Wall(300)));
    }

    #[test]
    fn a_claimed_lease_is_limited_to_the_tombstone_retention() {
        let mut leases = leases();
        leases.member_listed(agent(1, 100, u64::MAX), Mono(0));
        leases.member_died(address(1), Mono(0));
        assert_eq!(described(&leases, "agent", 0), Some((86_400_000, 100)));
    }

    #[test]
    fn a_newcomer_adopts_the_lease_of_a_writer_that_it_has_never_seen() {
        let mut leases = leases();
        leases.adopt("agent".to_owned(), Lease { remaining: 3_000, visible_from: 100 }, Mono(0));
        assert_eq!(leases.visible_from("agent"), Some(Wall(100)));

        leases.expire(Mono(3_000));
        assert_eq!(leases.visible_from("agent"), None);
    }

    #[test]
    fn a_node_stops_inheriting_when_peers_already_hide_its_previous_run() {
        let mut leases = leases();
        leases.inherit(Millis(15_000), Mono(0));
        assert_eq!(described(&leases, "own", 1_000), Some((14_000, 0)));

        let from = |Wall(visible_from)| Lease { remaining: 15_000, visible_from };
        leases.adopt("own".to_owned(), from(Wall(100)), Mono(1_000));
        assert!(leases.is_inheriting(Mono(14_999)));
        assert!(!leases.is_inheriting(Mono(15_000)));

        leases.adopt("own".to_owned(), from(OWN_START), Mono(1_000));
        assert!(!leases.is_inheriting(Mono(1_000)));
    }

    #[test]
    fn a_restart_at_a_new_address_keeps_the_previous_runs_registrations() {
        for (old, new) in [(1, 2), (2, 1)] {
            let mut leases = leases();
            leases.member_listed(agent(old, 100, 5_000), Mono(0));
            leases.member_listed(agent(new, 200, 4_000), Mono(0));
            assert_eq!(described(&leases, "agent", 0), Some((5_000, 100)));

            leases.member_died(address(old), Mono(0));
            leases.expire(Mono(5_000));
            assert_eq!(described(&leases, "agent", 5_000), Some((4_000, 100)));
        }
    }

    #[test]
    fn a_second_death_with_the_same_id_does_not_shorten_the_lease() {
        let mut leases = leases();
        leases.member_listed(agent(1, 100, 9_000), Mono(0));
        leases.member_listed(agent(2, 200, 1_000), Mono(0));
        leases.member_died(address(1), Mono(0));
        leases.member_died(address(2), Mono(0));
        assert_eq!(described(&leases, "agent", 0), Some((9_000, 100)));
    }
}
