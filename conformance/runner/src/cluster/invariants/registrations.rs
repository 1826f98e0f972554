//! Checks that registrations live as long as their writers (MGP1-STO-014 to 017).

use simulation::time::Micros;

use super::history::{Accepted, MARGIN, Snapshot, covers, store_of};
use super::local_writes::same_content;
use super::survival::overwritten_by_registration;
use super::{CheckResult, Dispute, Exemption, FinalState, Invariant, InvariantChecker, describe};
use crate::cluster::Cluster;
use crate::oracle::store::Entry;
use crate::verdict::CaseError;

/// Whether the run that made a write is still going on.
fn is_running(cluster: &Cluster<'_>, write: &Accepted) -> bool {
    let node = &cluster.nodes()[write.run.node];
    !write.run.has_restarted(cluster) && (node.is_up() || node.is_paused())
}

fn is_same_registration(held: &Entry, write: &Accepted) -> bool {
    held.source_node == write.entry.source_node && same_content(held, &write.entry)
}

/// Whether the readers of a node see a key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Visibility {
    Visible,
    Hidden,
}

/// The ids of those `nodes` at which a key has this visibility.
fn ids_with_visibility(
    cluster: &mut Cluster<'_>,
    nodes: Vec<usize>,
    key: &str,
    wanted: Visibility,
) -> Result<Vec<String>, CaseError> {
    let mut ids = Vec::new();
    for node in nodes {
        let entry = cluster.get(node, key)?;
        let visibility = if entry.is_null() { Visibility::Hidden } else { Visibility::Visible };
        if visibility == wanted {
            ids.push(cluster.nodes()[node].id.clone());
        }
    }
    Ok(ids)
}

impl InvariantChecker<'_> {
    /// Gives the nodes time to detect the last exits, to let leases expire and to converge again.
    pub(super) fn wait_for_registrations_to_end(
        &mut self,
        cluster: &mut Cluster<'_>,
    ) -> Result<(), CaseError> {
        let expiry_time = self.scenario.lease + cluster.detection_time();
        let end = cluster.now() + expiry_time + expiry_time + Micros::millis(3 * MARGIN);

        while let Some(first) = cluster.up().first().copied()
            && cluster.now() < end
        {
            let store = store_of(cluster, first)?;
            let ended = self.check_ended_registrations(cluster, &store)?;
            let is_stopping = cluster.up().into_iter().any(|node| cluster.is_stopping(node));
            let has_stale_registration =
                ended.iter().any(|(_, outcome)| matches!(outcome, CheckResult::Violated(..)));
            if !has_stale_registration
                && !is_stopping
                && cluster.all_alive()
                && cluster.all_equal()?
            {
                break;
            }
            self.run(cluster, Micros::seconds(1), |_| ())?;
        }
        Ok(())
    }

    /// Checks the registrations of ended runs, and the latest registration of each run that is up.
    pub(super) fn check_registrations(
        &mut self,
        cluster: &mut Cluster<'_>,
        state: &FinalState,
    ) -> Result<(), CaseError> {
        let mut outcomes = self.check_ended_registrations(cluster, &state.store)?;
        for (key, writes) in &self.history.writes {
            for (index, write) in writes.iter().enumerate() {
                let is_current = write.entry.registered
                    && is_running(cluster, write)
                    && cluster.nodes()[write.run.node].is_up()
                    && writes[index + 1..].iter().all(|later| later.run != write.run);
                if !is_current {
                    continue;
                }
                if let Some(outcome) =
                    self.check_live_registration(cluster, key, write, &state.store)?
                {
                    outcomes.push((key.clone(), outcome));
                }
            }
        }

        for (key, outcome) in outcomes {
            let outcome = match state.disputed.get(&key) {
                Some(Dispute::Reported) => continue,
                Some(Dispute::Exempt(exemption)) => CheckResult::Exempt(*exemption),
                None => outcome,
            };
            self.record(cluster.now(), Invariant::Registration, Some(&key), outcome);
        }
        Ok(())
    }

    /// Checks a registration whose writer is up. Returns `None` if another write has replaced it.
    fn check_live_registration(
        &self,
        cluster: &mut Cluster<'_>,
        key: &str,
        write: &Accepted,
        store: &Snapshot,
    ) -> Result<Option<CheckResult>, CaseError> {
        let held = store.get(key);
        if held.is_some_and(|held| is_same_registration(held, write)) {
            return check_visibility(cluster, key, write).map(Some);
        }

        let history = &self.history;
        let now = cluster.now();
        let writes = history.writes_of(key);
        let mut rivals =
            writes.iter().filter(|other| other.entry.source_node != write.entry.source_node);
        if rivals.clone().any(|rival| covers(&rival.entry, &write.entry, key)) {
            return Ok(None);
        }

        let exemption = if cluster.has_shared_id(write.run.node) {
            Some(Exemption::SharedId)
        } else if rivals.next().is_some() && history.is_skewed(key, now) {
            Some(Exemption::FutureDated)
        } else if history.may_be_crossed(key, write, now) && rivals_registered(writes, write) {
            Some(Exemption::RenewalCrossedWrite)
        } else {
            history.eviction(key)
        };
        if let Some(exemption) = exemption {
            return Ok(Some(CheckResult::Exempt(exemption)));
        }

        let requirement = match held {
            Some(held) if held.source_node == write.entry.source_node => "MGP1-STO-016",
            _ if rivals_registered(writes, write) => {
                overwritten_by_registration(cluster, history, key, held).unwrap_or("MGP1-STO-017")
            }
            _ => "MGP1-STO-017",
        };
        let own = write.entry.canonical(key);
        let actual = format!("{own} is lost; the nodes end up with {}", describe(key, held));
        Ok(Some(CheckResult::Violated(requirement, actual)))
    }

    /// Checks each key that was registered by a run that has since ended.
    fn check_ended_registrations(
        &self,
        cluster: &mut Cluster<'_>,
        store: &Snapshot,
    ) -> Result<Vec<(String, CheckResult)>, CaseError> {
        let mut outcomes = Vec::new();
        for (key, writes) in &self.history.writes {
            if !writes.iter().any(|write| write.entry.registered && !is_running(cluster, write)) {
                continue;
            }

            let held = store.get(key).filter(|held| held.registered);
            let origin = held
                .and_then(|held| writes.iter().rfind(|write| is_same_registration(held, write)));
            let outcome = match origin.filter(|origin| !is_running(cluster, origin)) {
                Some(origin) => self.check_stale_registration(cluster, key, origin)?,
                None => CheckResult::Held,
            };
            outcomes.push((key.clone(), outcome));
        }
        Ok(outcomes)
    }

    /// Checks a registration that the nodes still hold although the run that made it has ended.
    fn check_stale_registration(
        &self,
        cluster: &mut Cluster<'_>,
        key: &str,
        write: &Accepted,
    ) -> Result<CheckResult, CaseError> {
        let writer = write.run.node;
        let entry = write.entry.canonical(key);
        if cluster.has_shared_id(writer) {
            return Ok(CheckResult::Exempt(Exemption::SharedId));
        }
        if cluster.nodes()[writer].is_up() {
            return Ok(match self.history.eviction(key) {
                Some(exemption) => CheckResult::Exempt(exemption),
                None => {
                    let actual = format!("{entry} remains from the writer's previous run");
                    CheckResult::Violated("MGP1-STO-015", actual)
                }
            });
        }

        let seeing = ids_with_visibility(cluster, cluster.up(), key, Visibility::Visible)?;
        if seeing.is_empty() {
            return Ok(CheckResult::Held);
        }
        let actual = format!("{entry} is visible at {}, but its writer is gone", seeing.join(", "));
        Ok(CheckResult::Violated("MGP1-STO-014", actual))
    }
}

/// Checks that readers see a registration that the nodes hold, and whose writer is up.
fn check_visibility(
    cluster: &mut Cluster<'_>,
    key: &str,
    write: &Accepted,
) -> Result<CheckResult, CaseError> {
    // A node on the other side of a partition is right to hide the registration.
    let writer = write.run.node;
    let address = cluster.nodes()[writer].address;
    let mut peers = cluster.up();
    peers.retain(|node| *node == writer || cluster.nodes()[*node].lists_as_alive(address));

    let blind = ids_with_visibility(cluster, peers, key, Visibility::Hidden)?;
    if blind.is_empty() {
        return Ok(CheckResult::Held);
    }
    if cluster.has_shared_id(writer) {
        return Ok(CheckResult::Exempt(Exemption::SharedId));
    }
    let actual = format!("{} is hidden at {}", write.entry.canonical(key), blind.join(", "));
    Ok(CheckResult::Violated("MGP1-STO-014", actual))
}

/// Whether a node with another id than the writer's has registered the same key.
fn rivals_registered(writes: &[Accepted], write: &Accepted) -> bool {
    writes
        .iter()
        .any(|other| other.entry.registered && other.entry.source_node != write.entry.source_node)
}
