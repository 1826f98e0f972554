//! Checks that a registration stays visible for its writer's lease after the writer has exited,
//! whether or not the writer restarts (chapter 18).

use simulation::time::Micros;

use super::history::NodeRun;
use super::local_writes::same_content;
use super::{CheckResult, Exemption, Invariant, InvariantChecker};
use crate::cluster::Cluster;
use crate::oracle::store::Entry;
use crate::verdict::CaseError;

/// A registration that one observer showed when the registration's writer exited.
pub(super) struct LeaseWatch {
    pub(super) key: String,
    entry: Entry,
    writer: NodeRun,
    observer: NodeRun,
    exited_at: Micros,
    /// Whether every running node listed the writer as ALIVE when it exited.
    was_known_to_all: bool,
    /// Whether the writer and a peer were starting at the same time since then.
    has_started_with_peer: bool,
}

impl InvariantChecker<'_> {
    /// Starts to watch the registrations of a node that is exiting.
    pub(super) fn watch_leases(
        &mut self,
        cluster: &mut Cluster<'_>,
        writer: usize,
    ) -> Result<(), CaseError> {
        let node = &cluster.nodes()[writer];
        if !node.has_lease {
            return Ok(());
        }

        let run = NodeRun::latest(cluster, writer);
        let address = node.address;
        let knows_writer = |other: &usize| cluster.nodes()[*other].lists_as_alive(address);
        let others = cluster.running().into_iter().filter(|other| *other != writer);
        let was_known_to_all = others.clone().all(|other| knows_writer(&other));
        let observers: Vec<usize> = others.filter(knows_writer).collect();

        for (key, writes) in &self.history.writes {
            let Some(write) = writes.last() else { continue };
            if write.run != run || !write.entry.registered {
                continue;
            }

            for observer in &observers {
                let shown = Entry::read(&cluster.get(*observer, key)?);
                if let Some(entry) = shown.filter(|shown| same_content(shown, &write.entry)) {
                    self.lease_watches.push(LeaseWatch {
                        key: key.clone(),
                        entry,
                        writer: run,
                        observer: NodeRun::latest(cluster, *observer),
                        exited_at: cluster.now(),
                        was_known_to_all,
                        has_started_with_peer: false,
                    });
                }
            }
        }
        Ok(())
    }

    /// Notes the watched writers that are starting at the same time as a peer, when `node` starts.
    ///
    /// A peer that has synced only with another restarted node has not heard of the lease either, so
    /// it counts as starting until it shows the registration.
    pub(super) fn note_concurrent_starts(
        &mut self,
        cluster: &mut Cluster<'_>,
        node: usize,
    ) -> Result<(), CaseError> {
        let running = cluster.running();
        let is_syncing = |other: &usize| !cluster.nodes()[*other].is_synchronized;
        let syncing: Vec<usize> = running.iter().copied().filter(is_syncing).collect();

        for watch in &mut self.lease_watches {
            let writer = watch.writer.node;
            if node != writer {
                watch.has_started_with_peer |= syncing.contains(&writer);
                continue;
            }

            watch.has_started_with_peer |= !syncing.is_empty();
            for peer in running.iter().copied() {
                let is_paused = cluster.nodes()[peer].is_paused();
                if !is_paused && cluster.get(peer, &watch.key)?.is_null() {
                    watch.has_started_with_peer = true;
                }
            }
        }
        Ok(())
    }

    /// Checks all watched registrations, or `only` the watch of this observer and key. A watch
    /// ends with its lease, or when its registration disappears.
    pub(super) fn check_leases(
        &mut self,
        cluster: &mut Cluster<'_>,
        only: Option<(usize, &str)>,
    ) -> Result<(), CaseError> {
        for watch in std::mem::take(&mut self.lease_watches) {
            let number = watch.observer.node;
            let observer = &cluster.nodes()[number];
            let is_selected = only.is_none_or(|only| only == (number, &watch.key));
            if !is_selected || observer.is_paused() {
                self.lease_watches.push(watch);
                continue;
            }
            // The watch ends with the observer's run.
            if !observer.is_up() || watch.observer.has_restarted(cluster) {
                continue;
            }

            let outcome = if cluster.now() >= watch.exited_at + self.scenario.lease {
                CheckResult::Held
            } else if cluster.get(number, &watch.key)?.is_null() {
                let writer = watch.writer.node;
                let writer_has_deleted =
                    cluster.nodes()[writer].is_up() && cluster.get(writer, &watch.key)?.is_null();
                self.explain_early_end(cluster, &watch, writer_has_deleted)
            } else {
                self.lease_watches.push(watch);
                continue;
            };
            self.record(cluster.now(), Invariant::Lease, Some(&watch.key), outcome);
        }
        Ok(())
    }

    /// Excuses or blames an observer that has stopped showing a registration too early.
    fn explain_early_end(
        &self,
        cluster: &Cluster<'_>,
        watch: &LeaseWatch,
        writer_has_deleted: bool,
    ) -> CheckResult {
        let LeaseWatch { key, entry, exited_at, .. } = watch;
        let history = &self.history;
        let now = cluster.now();
        let writes = history.writes_of(key);

        let is_contested = writes.last().is_some_and(|own| {
            // A write that was requested earlier can still be on its way, with a later timestamp.
            let is_newer =
                |other: &Entry| other != &own.entry && other.timestamp >= entry.timestamp;
            writes.iter().any(|other| is_newer(&other.entry))
                || history.may_be_crossed(key, own, now)
        });
        let has_restarted = watch.writer.has_restarted(cluster);

        let exemption = if cluster.has_shared_id(watch.writer.node) {
            Some(Exemption::SharedId)
        } else if history.is_skewed(key, now) {
            Some(Exemption::FutureDated)
        } else if history.may_have_expired(key, entry, now) {
            Some(Exemption::Expired)
        } else if is_contested {
            Some(Exemption::RenewalCrossedWrite)
        } else if has_restarted && !watch.was_known_to_all {
            // That peer can tell the new run that its earlier registrations are hidden.
            Some(Exemption::LeaseUnknownToPeer)
        } else if has_restarted && watch.has_started_with_peer && writer_has_deleted {
            Some(Exemption::RestartedWithPeer)
        } else {
            history.eviction(key)
        };
        if let Some(exemption) = exemption {
            return CheckResult::Exempt(exemption);
        }

        let actual = format!(
            "{} stopped showing {} only {:.3} s after its writer exited; the lease is {}",
            cluster.nodes()[watch.observer.node].id,
            entry.canonical(key),
            now.since(*exited_at).as_seconds(),
            self.scenario.lease,
        );
        let requirement = if has_restarted { "MGP1-LEA-002" } else { "MGP1-LEA-001" };
        CheckResult::Violated(requirement, actual)
    }
}
