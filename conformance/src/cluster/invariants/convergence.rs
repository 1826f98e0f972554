//! Checks, key by key, that all running nodes end up with the same members and entries.

use std::collections::BTreeSet;

use simulation::time::Micros;

use super::history::{Store, store_of};
use super::{Exemption, FinalState, Invariant, InvariantChecker, Outcome, describe};
use crate::cluster::Cluster;
use crate::verdict::CaseError;

impl InvariantChecker<'_> {
    pub(super) fn check_convergence(
        &mut self,
        cluster: &mut Cluster<'_>,
        has_lost_seeds: bool,
    ) -> Result<FinalState, CaseError> {
        let now = cluster.now();
        let is_cut_for_good = cluster.is_separated() || self.has_sealed_partition(cluster, now);
        let split = match cluster.all_alive() {
            true => None,
            false if is_cut_for_good => Some(Exemption::PermanentFault),
            false => has_lost_seeds.then_some(Exemption::SeedsGone),
        };
        let members = match split {
            Some(exemption) => Outcome::Exempt(exemption),
            None if cluster.all_alive() => Outcome::Held,
            None => Outcome::Violated("MGP1-LIV-017", cluster.missing_members()),
        };
        self.record(now, Invariant::Convergence, None, members);

        let mut stores = Vec::new();
        for node in cluster.up() {
            stores.push((cluster.nodes()[node].id.clone(), store_of(cluster, node)?));
        }
        let Some((first_id, first)) = stores.first() else {
            let keys = self.history.writes.keys();
            let disputed = keys.map(|key| (key.clone(), Some(Exemption::PermanentFault)));
            return Ok(FinalState { store: Store::new(), disputed: disputed.collect(), split });
        };
        let mut state = FinalState { store: first.clone(), split, ..FinalState::default() };
        // A node that is paused for good keeps to itself what only it holds.
        let mut paused = Vec::new();
        for node in cluster.running() {
            if cluster.nodes()[node].is_paused() {
                paused.push(store_of(cluster, node)?);
            }
        }
        let all = stores.iter().map(|(_, store)| store).chain(&paused);
        for key in all.flat_map(Store::keys).collect::<BTreeSet<_>>() {
            let ours = first.get(key);
            let Some((id, theirs)) = stores.iter().find(|(_, store)| store.get(key) != ours) else {
                self.record(now, Invariant::Convergence, Some(key), Outcome::Held);
                let mut frozen = paused.iter().filter_map(|store| store.get(key));
                if frozen.any(|it| ours.is_none_or(|ours| it.order(ours, key).is_gt())) {
                    state.disputed.insert(key.clone(), Some(Exemption::PermanentFault));
                }
                continue;
            };
            let (ours, theirs) = (describe(key, ours), describe(key, theirs.get(key)));
            let actual = format!("{first_id} holds {ours}, but {id} holds {theirs}");
            let outcome = match split {
                Some(exemption) => Outcome::Exempt(exemption),
                None => self.explain_dispute(cluster, key, &stores, actual),
            };
            let exemption = match &outcome {
                Outcome::Exempt(exemption) => Some(*exemption),
                _ => None,
            };
            let failures = self.failed.len();
            self.record(now, Invariant::Convergence, Some(key), outcome);
            let is_unclaimed = self.failed.len() == failures;
            let exemption = exemption.or(is_unclaimed.then_some(Exemption::ProfileNotClaimed));
            state.disputed.insert(key.clone(), exemption);
        }
        Ok(state)
    }

    /// Whether clocks are too far apart for encrypted datagrams at that time.
    pub(super) fn has_sealed_partition(&self, cluster: &Cluster<'_>, since: Micros) -> bool {
        self.scenario.encrypted
            && self.history.clock_spread(since, cluster.now()) > cluster.parameter("sealWindow")
    }

    /// Names the requirement that should have made the nodes agree on a key.
    fn explain_dispute(
        &self,
        cluster: &Cluster<'_>,
        key: &str,
        stores: &[(String, Store)],
        actual: String,
    ) -> Outcome {
        let (history, now) = (&self.history, cluster.now());
        let held = || stores.iter().filter_map(|(id, store)| Some((id, store.get(key)?)));
        let spread = history.clock_spread(now, now);
        let latest_valid = history.earliest_clock(now, now).saturating_add(history.max_future_skew);
        let future: Vec<_> = held().filter(|(_, entry)| entry.timestamp > latest_valid).collect();
        let is_expired_for_some = held().any(|(_, it)| history.may_have_expired(key, it, now));
        if spread > 0 && (is_expired_for_some || !future.is_empty()) {
            return Outcome::Exempt(Exemption::PermanentFault);
        }
        let requirement = match future.iter().find(|(id, entry)| entry.source_node == **id) {
            Some((_, own)) if own.registered => "MGP1-STO-017",
            Some(_) => "MGP1-REC-007",
            None if !future.is_empty() => "MGP1-REC-012",
            None if history.eviction(key) == Some(Exemption::TombstonesFull) => "MGP1-REC-004",
            None => "MGP1-SYN-001",
        };
        Outcome::Violated(requirement, actual)
    }
}
