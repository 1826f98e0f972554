//! Checks that a restarted node has its peers' entries when it reports the end of its initial sync.

use simulation::time::Micros;

use super::history::{MARGIN, Snapshot, covers, store_of};
use super::{CheckResult, Exemption, Invariant, InvariantChecker, describe};
use crate::cluster::Cluster;
use crate::oracle::store::Entry;
use crate::verdict::CaseError;

/// For this long after a pause, a resumed member's responses to old requests can arrive.
const STALE_RESPONSES: Micros = Micros::seconds(1);

/// What a node has to load, whichever peer it syncs with.
pub(super) struct Baseline {
    started_at: Micros,
    /// For each key that all peers held, the oldest of their entries.
    entries: Snapshot,
}

impl InvariantChecker<'_> {
    /// Notes what all running nodes hold before `node` starts.
    pub(super) fn take_baseline(
        &mut self,
        cluster: &mut Cluster<'_>,
        node: usize,
    ) -> Result<(), CaseError> {
        let peers = cluster.running();
        if peers.contains(&node) {
            return Ok(());
        }

        // Nodes that start together can sync with each other, and then load nothing.
        let abandoned = std::mem::take(&mut self.baselines);
        for _ in 0..abandoned.len() {
            self.coverage.count_exempt(Invariant::InitialSync, Exemption::ConcurrentStart);
        }
        if peers.iter().any(|peer| !cluster.nodes()[*peer].is_synchronized) {
            self.coverage.count_exempt(Invariant::InitialSync, Exemption::ConcurrentStart);
            return Ok(());
        }

        let Some((first, others)) = peers.split_first() else { return Ok(()) };
        // The node may sync with any peer, so only the oldest entry of each common key is certain.
        let mut entries = store_of(cluster, *first)?;
        for peer in others {
            let theirs = store_of(cluster, *peer)?;
            entries.retain(|key, _| theirs.contains_key(key));
            for (key, entry) in &mut entries {
                if covers(entry, &theirs[key], key) {
                    *entry = theirs[key].clone();
                }
            }
        }

        self.baselines.insert(node, Baseline { started_at: cluster.now(), entries });
        Ok(())
    }

    /// Compares the store of a node that has just finished its initial sync with its baseline.
    pub(super) fn check_initial_sync(
        &mut self,
        cluster: &mut Cluster<'_>,
        node: usize,
    ) -> Result<(), CaseError> {
        let Some(baseline) = self.baselines.remove(&node) else { return Ok(()) };
        if !cluster.nodes()[node].is_up() {
            return Ok(());
        }

        let store = store_of(cluster, node)?;
        for (key, entry) in &baseline.entries {
            let outcome = match store.get(key) {
                Some(held) if covers(held, entry, key) => CheckResult::Held,
                held => self.explain_gap(cluster, node, baseline.started_at, key, entry, held),
            };
            self.record(cluster.now(), Invariant::InitialSync, Some(key), outcome);
        }
        Ok(())
    }

    /// Excuses or blames a node that has `held` although all its peers had `entry`.
    fn explain_gap(
        &self,
        cluster: &Cluster<'_>,
        node: usize,
        started_at: Micros,
        key: &str,
        entry: &Entry,
        held: Option<&Entry>,
    ) -> CheckResult {
        let history = &self.history;
        let now = cluster.now();
        let writes = history.writes_of(key);
        let clock_of =
            |node: usize| cluster.wall().saturating_add_signed(cluster.nodes()[node].clock);
        let latest_valid = clock_of(node).saturating_add(history.max_future_skew);

        // A node whose own clock is slow must not report the end of its sync (MGP1-REC-006).
        let is_skipped_by_slow_clock = held.is_none()
            && (latest_valid + 1..=cluster.wall() + MARGIN).contains(&entry.timestamp)
            && writes.iter().all(|write| write.entry.timestamp <= cluster.wall() + MARGIN);
        // A peer that has deleted the key meanwhile has nothing to send once the tombstone expires.
        let is_forgotten = held.is_none()
            && writes.iter().any(|write| {
                (write.at >= started_at || covers(&write.entry, entry, key))
                    && history.may_have_expired(key, &write.entry, now)
            });

        let exemption = if is_forgotten || history.may_have_expired(key, entry, now) {
            Some(Exemption::Expired)
        } else if history.is_skewed(key, now) && !is_skipped_by_slow_clock {
            Some(Exemption::FutureDated)
        } else if !self.scenario.in_order
            && cluster.was_disturbed_within(STALE_RESPONSES, Some(node))
        {
            Some(Exemption::StaleResponse)
        } else {
            history.eviction(key)
        };
        if let Some(exemption) = exemption {
            return CheckResult::Exempt(exemption);
        }

        let mut peers = cluster.running().into_iter().filter(|peer| *peer != node);
        let requirement = if !is_skipped_by_slow_clock {
            "MGP1-SYN-007"
        } else if peers.all(|peer| clock_of(peer) > latest_valid) {
            "MGP1-REC-006"
        } else {
            "MGP1-REC-011"
        };
        let actual = format!(
            "{} reports that it is synchronized with {}, but all of its peers held {}",
            cluster.nodes()[node].id,
            describe(key, held),
            entry.canonical(key),
        );
        CheckResult::Violated(requirement, actual)
    }
}
