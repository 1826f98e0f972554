//! Compares the final entries with the requested writes: nothing is lost, and nothing is invented.

use simulation::time::Micros;

use super::history::{Accepted, ClusterHistory, Loss, covers};
use super::local_writes::same_content;
use super::{CheckResult, Exemption, FinalState, Invariant, InvariantChecker, describe};
use crate::cluster::{Cluster, EPOCH};
use crate::oracle::store::Entry;

/// Whether `entry` renews or ends the registration that `write` made.
fn continues(entry: &Entry, write: &Accepted) -> bool {
    write.entry.registered
        && entry.source_node == write.entry.source_node
        && (entry.deleted || same_content(entry, &write.entry))
}

impl InvariantChecker<'_> {
    pub(super) fn check_provenance(&mut self, cluster: &Cluster<'_>, state: &FinalState) {
        let now = cluster.now();
        for (key, entry) in &state.store {
            let writes = self.history.writes_of(key);
            // Nodes give future-dated entries a new timestamp and writer (MGP1-REC-012).
            let is_repair = |write: &Accepted| {
                same_content(entry, &write.entry) || entry.deleted && write.entry.registered
            };
            let is_request = |write: &Accepted| write.entry.canonical(key) == entry.canonical(key);
            let is_requested = writes.iter().any(|it| is_request(it) || continues(entry, it))
                || self.history.is_skewed(key, now) && writes.iter().any(is_repair);
            let outcome = match is_requested {
                true => CheckResult::Held,
                false => {
                    let actual = format!("nobody wrote {}", entry.canonical(key));
                    CheckResult::Violated("MGP1-STO-006", actual)
                }
            };
            self.record(now, Invariant::Provenance, Some(key), outcome);
        }
    }

    pub(super) fn check_survival(&mut self, cluster: &Cluster<'_>, state: &FinalState) {
        let mut outcomes = Vec::new();
        for (key, writes) in &self.history.writes {
            let mut has_failed = false;
            // Only the latest lost write of a key is reported.
            for write in writes.iter().rev() {
                let outcome = match state.disputed.get(key) {
                    Some(Some(exemption)) => CheckResult::Exempt(*exemption),
                    // The check of convergence has reported this key.
                    Some(None) => break,
                    None => self.survival_of(cluster, key, write, state.store.get(key)),
                };
                let is_failure = matches!(outcome, CheckResult::Violated(..));
                if !(is_failure && has_failed) {
                    outcomes.push((key.clone(), outcome));
                }
                has_failed |= is_failure;
            }
        }
        for (key, outcome) in outcomes {
            self.record(cluster.now(), Invariant::Survival, Some(&key), outcome);
        }
    }

    fn survival_of(
        &self,
        cluster: &Cluster<'_>,
        key: &str,
        write: &Accepted,
        held: Option<&Entry>,
    ) -> CheckResult {
        let (history, now) = (&self.history, cluster.now());
        let writes = history.writes_of(key);
        let is_skewed = history.is_skewed(key, now);
        let has_survived = held.is_some_and(|held| {
            let accounts_for = |it: &Accepted| same_content(held, &it.entry) || continues(held, it);
            match is_skewed {
                true => writes.iter().any(|it| it.at >= write.at && accounts_for(it)),
                false => {
                    let is_newer = |it: &&Accepted| covers(&it.entry, &write.entry, key);
                    let mut newer = writes.iter().filter(is_newer);
                    covers(held, &write.entry, key)
                        && newer.any(|it| accounts_for(it) || it.entry != write.entry)
                }
            }
        });
        if has_survived {
            return CheckResult::Held;
        }
        if let Some(exemption) = self.excuse_loss(cluster, key, write, held) {
            return CheckResult::Exempt(exemption);
        }
        let Accepted { entry, at, loss, .. } = write;
        let is_future_dated = entry.timestamp > EPOCH + at.as_millis() + history.max_future_skew;
        let requirement = match held {
            _ if is_future_dated => "MGP1-REC-007",
            _ if *loss == Some(Loss::NotHandedOff) => "MGP1-REC-002",
            _ => overwritten_by_registration(cluster, history, key, held).unwrap_or("MGP1-STO-006"),
        };
        let actual = format!(
            "{} accepted {} at {:.3} s, but the nodes end up with {}",
            entry.source_node,
            entry.canonical(key),
            at.as_seconds(),
            describe(key, held),
        );
        CheckResult::Violated(requirement, actual)
    }

    fn excuse_loss(
        &self,
        cluster: &Cluster<'_>,
        key: &str,
        write: &Accepted,
        held: Option<&Entry>,
    ) -> Option<Exemption> {
        let (history, now) = (&self.history, cluster.now());
        let writes = history.writes_of(key);
        if let Some(Loss::Excused(exemption)) = write.loss {
            return Some(exemption);
        }
        // Another write of the key can replace a future-dated one, whatever their order.
        let can_vanish = |it: &Accepted| it.entry.deleted || it.entry.registered;
        if history.is_skewed(key, now) && (held.is_some() || writes.iter().any(can_vanish)) {
            return Some(Exemption::FutureDated);
        }
        if is_explained_by_expiry(history, key, write, held, now) {
            return Some(Exemption::Expired);
        }
        let has_shared_id = |it: &Accepted| it.entry.registered && cluster.has_shared_id(it.run.0);
        history
            .eviction(key)
            .or(history.may_be_crossed(key, write, now).then_some(Exemption::RenewalCrossedWrite))
            .or(writes.iter().any(has_shared_id).then_some(Exemption::SharedId))
    }
}

/// Whether the write, or a later one, has expired, and what the nodes hold is consistent with that.
fn is_explained_by_expiry(
    history: &ClusterHistory,
    key: &str,
    write: &Accepted,
    held: Option<&Entry>,
    now: Micros,
) -> bool {
    history.writes_of(key).iter().any(|later| {
        // An older value returns only through a node that has missed the expired entry.
        covers(&later.entry, &write.entry, key)
            && history.may_have_expired(key, &later.entry, now)
            && (held.is_none() || history.may_have_missed(later, now))
    })
}

/// If the writer of an older registration has replaced a write, returns the rule against that.
pub(super) fn overwritten_by_registration(
    cluster: &Cluster<'_>,
    history: &ClusterHistory,
    key: &str,
    held: Option<&Entry>,
) -> Option<&'static str> {
    let mut registrations = history.writes_of(key).iter().filter(|it| it.entry.registered);
    let has_restarted = |it: &Accepted| cluster.nodes()[it.run.0].starts != it.run.1;
    registrations.find_map(|it| match held {
        Some(held) if !continues(held, it) || *held == it.entry => None,
        Some(held) if held.registered => Some("MGP1-STO-017"),
        Some(_) => has_restarted(it).then_some("MGP1-REC-005"),
        // The tombstone that replaced the write is gone too.
        None if history.may_have_expired(key, &it.entry, cluster.now()) => {
            has_restarted(it).then_some("MGP1-REC-005")
        }
        None => None,
    })
}
