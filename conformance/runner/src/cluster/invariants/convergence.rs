//! Checks, key by key, that all running nodes end up with the same members and entries.

use std::collections::BTreeSet;

use simulation::time::Micros;

use super::history::{MARGIN, Snapshot, store_of};
use super::{CheckResult, Exemption, FinalState, Invariant, InvariantChecker, describe};
use crate::cluster::Cluster;
use crate::oracle::store::Entry;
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
            Some(exemption) => CheckResult::Exempt(exemption),
            None if cluster.all_alive() => CheckResult::Held,
            None => CheckResult::Violated("MGP1-LIV-017", cluster.missing_members()),
        };
        self.record(now, Invariant::Convergence, None, members);

        let mut stores = Vec::new();
        for node in cluster.up() {
            stores.push((node, store_of(cluster, node)?));
        }
        let Some((_, first)) = stores.first() else {
            let keys = self.history.writes.keys();
            let disputed = keys.map(|key| (key.clone(), Some(Exemption::PermanentFault)));
            return Ok(FinalState { store: Snapshot::new(), disputed: disputed.collect() });
        };
        let mut state = FinalState { store: first.clone(), ..FinalState::default() };
        // A node that is paused for good keeps to itself what only it holds.
        let mut paused = Vec::new();
        for node in cluster.running() {
            if cluster.nodes()[node].is_paused() {
                paused.push(store_of(cluster, node)?);
            }
        }
        let all = stores.iter().map(|(_, store)| store).chain(&paused);
        for key in all.flat_map(Snapshot::keys).collect::<BTreeSet<_>>() {
            let ours = first.get(key);
            if stores.iter().all(|(_, store)| store.get(key) == ours) {
                self.record(now, Invariant::Convergence, Some(key), CheckResult::Held);
                let mut frozen = paused.iter().filter_map(|store| store.get(key));
                if frozen.any(|it| ours.is_none_or(|ours| it.order(ours, key).is_gt())) {
                    state.disputed.insert(key.clone(), Some(Exemption::PermanentFault));
                }
                continue;
            }
            let outcome = match self.dispute(cluster, key, &stores, split.is_some()) {
                Some(actual) => self.explain_dispute(cluster, key, &stores, actual),
                None => split.map_or(CheckResult::Held, CheckResult::Exempt),
            };
            let exemption = match &outcome {
                CheckResult::Exempt(exemption) => Some(*exemption),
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

    /// Describes two nodes that should agree on a key but do not. In a split cluster, these must be
    /// nodes on the same side.
    fn dispute(
        &self,
        cluster: &Cluster<'_>,
        key: &str,
        stores: &[(usize, Snapshot)],
        is_split: bool,
    ) -> Option<String> {
        // A split cluster is examined at a fixed time, when a renewal or an expiry can be under way.
        let is_changing = |entry: &Entry| {
            self.history.may_have_expired(key, entry, cluster.now())
                || entry.registered && entry.timestamp + MARGIN > cluster.wall()
        };
        let mut pairs = stores.iter().flat_map(|a| stores.iter().map(move |b| (a, b)));
        pairs.find_map(|((a, ours), (b, theirs))| {
            let (a, b) = (&cluster.nodes()[*a], &cluster.nodes()[*b]);
            let (ours, theirs) = (ours.get(key), theirs.get(key));
            let must_agree = !is_split
                || a.lists_as_alive(b.address)
                    && b.lists_as_alive(a.address)
                    && !ours.into_iter().chain(theirs).any(is_changing);
            (must_agree && ours != theirs).then(|| {
                let (ours, theirs) = (describe(key, ours), describe(key, theirs));
                format!("{} holds {ours}, but {} holds {theirs}", a.id, b.id)
            })
        })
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
        stores: &[(usize, Snapshot)],
        actual: String,
    ) -> CheckResult {
        let (history, now) = (&self.history, cluster.now());
        let held = || {
            stores
                .iter()
                .filter_map(|(node, store)| Some((&cluster.nodes()[*node].id, store.get(key)?)))
        };
        let spread = history.clock_spread(now, now);
        let latest_valid = history.earliest_clock(now, now).saturating_add(history.max_future_skew);
        let future: Vec<_> = held().filter(|(_, entry)| entry.timestamp > latest_valid).collect();
        let is_expired_for_some = held().any(|(_, it)| history.may_have_expired(key, it, now));
        if spread > 0 && (is_expired_for_some || !future.is_empty()) {
            return CheckResult::Exempt(Exemption::PermanentFault);
        }
        // A node may hold a relayed entry until its next tick applies the limit (MGP1-STO-012).
        if history.eviction(key) == Some(Exemption::StoreFull)
            && stores.iter().any(|(_, store)| store.contains_key(key) && history.is_overfull(store))
        {
            return CheckResult::Exempt(Exemption::StoreFull);
        }
        let requirement = match future.iter().find(|(id, entry)| entry.source_node == **id) {
            Some((_, own)) if own.registered => "MGP1-STO-017",
            Some(_) => "MGP1-REC-007",
            None if !future.is_empty() => "MGP1-REC-012",
            None if history.eviction(key) == Some(Exemption::TombstonesFull) => "MGP1-REC-004",
            None => "MGP1-SYN-001",
        };
        CheckResult::Violated(requirement, actual)
    }
}
