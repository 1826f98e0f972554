//! What an archive changes for the invariants (chapter 21). Any node may have one, whatever it
//! claims.

use super::InvariantChecker;
use super::history::{Accepted, Snapshot, covers, store_of};
use crate::cluster::Cluster;
use crate::oracle::store::Entry;
use crate::verdict::CaseError;

impl InvariantChecker<'_> {
    /// Whether all nodes list each other and hold the same entries, apart from the keys that are
    /// [kept without an archive](Self::is_kept_without_archive).
    pub(in crate::cluster) fn has_converged(
        &self,
        cluster: &mut Cluster<'_>,
    ) -> Result<bool, CaseError> {
        if !cluster.all_alive() {
            return Ok(false);
        }

        let mut stores = Vec::new();
        for node in cluster.up() {
            stores.push((node, store_of(cluster, node)?));
        }
        let mut keys = stores.iter().flat_map(|(_, store)| store.keys());
        Ok(keys.all(|key| {
            let first = stores[0].1.get(key);
            stores.iter().all(|(_, store)| store.get(key) == first)
                || self.is_kept_without_archive(cluster, key, &stores)
        }))
    }

    /// Whether only nodes without the profile hold a key, all with the same value, and the other
    /// nodes can have archived a tombstone that beats that value.
    pub(super) fn is_kept_without_archive(
        &self,
        cluster: &Cluster<'_>,
        key: &str,
        stores: &[(usize, Snapshot)],
    ) -> bool {
        let holders = || stores.iter().filter_map(|(node, store)| Some((*node, store.get(key)?)));
        let Some((_, value)) = holders().next() else { return false };
        let lacks_profile =
            |node: usize| !cluster.support.node_claims(&cluster.nodes()[node].id, "archive");

        let now = cluster.now();
        let has_missed = |write: &Accepted| {
            self.may_be_archived(cluster, key, write, value)
                && self.history.may_have_missed(write, now)
        };
        !value.deleted
            && !value.registered
            && holders().all(|(node, held)| held == value && lacks_profile(node))
            && self.history.writes_of(key).iter().any(has_missed)
    }

    /// Whether a local write can be dated just after an archived tombstone (MGP1-ARC-004).
    pub(super) fn may_follow_archived(
        &self,
        cluster: &Cluster<'_>,
        key: &str,
        written: &Entry,
    ) -> bool {
        self.history.writes_of(key).iter().any(|Accepted { entry, .. }| {
            let is_next = entry.timestamp + 1 == written.timestamp;
            self.may_be_dropped(cluster, key, entry)
                && (is_next || self.has_unknown_tombstone(cluster, key, entry))
        })
    }

    /// Whether a write can have left an archived tombstone that beats a value.
    fn may_be_archived(
        &self,
        cluster: &Cluster<'_>,
        key: &str,
        Accepted { entry, .. }: &Accepted,
        value: &Entry,
    ) -> bool {
        self.may_be_dropped(cluster, key, entry)
            && (covers(entry, value, key) || self.has_unknown_tombstone(cluster, key, entry))
    }

    /// Whether the tombstone that an entry leaves can have expired or been evicted.
    fn may_be_dropped(&self, cluster: &Cluster<'_>, key: &str, entry: &Entry) -> bool {
        let leaves_tombstone = entry.deleted || entry.registered;
        self.history.may_have_expired(key, entry, cluster.now())
            || (leaves_tombstone && self.history.eviction(key).is_some())
    }

    /// Whether the nodes choose the timestamp of the tombstone that an entry leaves. They do so when
    /// they end a registration, and when they repair a future-dated tombstone.
    fn has_unknown_tombstone(&self, cluster: &Cluster<'_>, key: &str, entry: &Entry) -> bool {
        entry.registered || self.history.is_skewed(key, cluster.now())
    }
}
