//! Checks, key by key, that all running nodes end up with the same members and entries.
//!
//! A cluster is *split* if its nodes have an excuse for not listing each other as ALIVE. A key is
//! *disputed* if the nodes hold different entries for it.

use std::collections::BTreeSet;

use simulation::time::Micros;

use super::history::{MARGIN, Snapshot, store_of};
use super::{CheckResult, Dispute, Exemption, FinalState, Invariant, InvariantChecker, describe};
use crate::cluster::Cluster;
use crate::oracle::store::Entry;
use crate::verdict::CaseError;

impl InvariantChecker<'_> {
    /// Compares the member lists and the stores. Returns the entries for the checks that follow.
    pub(super) fn check_convergence(
        &mut self,
        cluster: &mut Cluster<'_>,
        has_lost_seeds: bool,
    ) -> Result<FinalState, CaseError> {
        let split = self.check_member_lists(cluster, has_lost_seeds);

        let mut stores = Vec::new();
        for node in cluster.up() {
            stores.push((node, store_of(cluster, node)?));
        }
        let Some((_, first)) = stores.first() else {
            // No node is up, so no write can be checked.
            let keys = self.history.writes.keys();
            let disputed =
                keys.map(|key| (key.clone(), Dispute::Exempt(Exemption::PermanentFault)));
            return Ok(FinalState { store: Snapshot::new(), disputed: disputed.collect() });
        };
        let mut state = FinalState { store: first.clone(), ..FinalState::default() };

        // A node that never resumes cannot pass on the entries that only it holds.
        let mut paused = Vec::new();
        for node in cluster.running() {
            if cluster.nodes()[node].is_paused() {
                paused.push(store_of(cluster, node)?);
            }
        }

        let all_stores = stores.iter().map(|(_, store)| store).chain(&paused);
        let keys: BTreeSet<_> = all_stores.flat_map(Snapshot::keys).collect();
        for key in keys {
            let ours = first.get(key);
            if stores.iter().any(|(_, store)| store.get(key) != ours) {
                let dispute = self.check_disputed_key(cluster, key, &stores, split);
                state.disputed.insert(key.clone(), dispute);
                continue;
            }

            self.record(cluster.now(), Invariant::Convergence, Some(key), CheckResult::Held);
            let is_newer = |entry: &Entry| ours.is_none_or(|ours| entry.order(ours, key).is_gt());
            if paused.iter().filter_map(|store| store.get(key)).any(is_newer) {
                state.disputed.insert(key.clone(), Dispute::Exempt(Exemption::PermanentFault));
            }
        }
        Ok(state)
    }

    /// Checks that all nodes list each other as ALIVE. Returns the excuse if the cluster is split.
    fn check_member_lists(
        &mut self,
        cluster: &Cluster<'_>,
        has_lost_seeds: bool,
    ) -> Option<Exemption> {
        let now = cluster.now();
        let is_cut_for_good = cluster.is_separated() || self.has_sealed_partition(cluster, now);
        let outcome = if cluster.all_alive() {
            CheckResult::Held
        } else if is_cut_for_good {
            CheckResult::Exempt(Exemption::PermanentFault)
        } else if has_lost_seeds {
            CheckResult::Exempt(Exemption::SeedsGone)
        } else {
            CheckResult::Violated("MGP1-LIV-017", cluster.missing_members())
        };

        let split = outcome.exemption();
        self.record(now, Invariant::Convergence, None, outcome);
        split
    }

    /// Records the check of a disputed key.
    fn check_disputed_key(
        &mut self,
        cluster: &Cluster<'_>,
        key: &str,
        stores: &[(usize, Snapshot)],
        split: Option<Exemption>,
    ) -> Dispute {
        let outcome = match self.find_disagreement(cluster, key, stores, split.is_some()) {
            Some(actual) => self.explain_dispute(cluster, key, stores, actual),
            None => split.map_or(CheckResult::Held, CheckResult::Exempt),
        };
        let exemption = outcome.exemption();

        // `record` does not count a violation that concerns an unclaimed profile.
        let failures = self.failed.len();
        self.record(cluster.now(), Invariant::Convergence, Some(key), outcome);
        if self.failed.len() > failures {
            return Dispute::Reported;
        }
        Dispute::Exempt(exemption.unwrap_or(Exemption::ProfileNotClaimed))
    }

    /// Describes two nodes that should agree on a key but do not. In a split cluster, these must be
    /// nodes on the same side.
    fn find_disagreement(
        &self,
        cluster: &Cluster<'_>,
        key: &str,
        stores: &[(usize, Snapshot)],
        is_split: bool,
    ) -> Option<String> {
        // A split cluster is examined at a fixed time, when a renewal or an expiry can be under way.
        let is_changing = |entry: &Entry| {
            self.history.may_have_expired(key, entry, cluster.now())
                || (entry.registered && entry.timestamp + MARGIN > cluster.wall())
        };

        for (our_number, our_store) in stores {
            for (their_number, their_store) in stores {
                let node = &cluster.nodes()[*our_number];
                let peer = &cluster.nodes()[*their_number];
                let ours = our_store.get(key);
                let theirs = their_store.get(key);

                let is_same_side =
                    || node.lists_as_alive(peer.address) && peer.lists_as_alive(node.address);
                let is_settled = || !ours.into_iter().chain(theirs).any(is_changing);
                let must_agree = !is_split || (is_same_side() && is_settled());
                if must_agree && ours != theirs {
                    let ours = describe(key, ours);
                    let theirs = describe(key, theirs);
                    return Some(format!(
                        "{} holds {ours}, but {} holds {theirs}",
                        node.id, peer.id
                    ));
                }
            }
        }
        None
    }

    /// Whether the clocks have been too far apart for encrypted datagrams at any moment since then.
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
        let history = &self.history;
        let now = cluster.now();
        let held = || {
            stores
                .iter()
                .filter_map(|(node, store)| Some((&cluster.nodes()[*node].id, store.get(key)?)))
        };

        // While clocks differ, an entry can be expired or future-dated for only some of the nodes.
        let do_clocks_differ = history.clock_spread(now, now) > 0;
        let latest_valid = history.earliest_clock(now, now).saturating_add(history.max_future_skew);
        let future: Vec<_> = held().filter(|(_, entry)| entry.timestamp > latest_valid).collect();
        let is_expired_for_some =
            held().any(|(_, entry)| history.may_have_expired(key, entry, now));
        if do_clocks_differ && (is_expired_for_some || !future.is_empty()) {
            return CheckResult::Exempt(Exemption::PermanentFault);
        }

        if self.is_kept_without_archive(cluster, key, stores) {
            return CheckResult::Exempt(Exemption::KeptWithoutArchive);
        }

        // A node may hold a relayed entry until its next tick applies the limit (MGP1-STO-012).
        if history.eviction(key) == Some(Exemption::StoreFull)
            && stores.iter().any(|(_, store)| store.contains_key(key) && history.is_overfull(store))
        {
            return CheckResult::Exempt(Exemption::StoreFull);
        }

        let held_by_its_writer = future.iter().find(|(id, entry)| entry.source_node == **id);
        let requirement = match held_by_its_writer {
            Some((_, own)) if own.registered => "MGP1-STO-017",
            Some(_) => "MGP1-REC-007",
            None if !future.is_empty() => "MGP1-REC-012",
            None if history.eviction(key) == Some(Exemption::TombstonesFull) => "MGP1-REC-004",
            None => "MGP1-SYN-001",
        };
        CheckResult::Violated(requirement, actual)
    }
}
