//! Compares the final entries with the requested writes: nothing is lost, and nothing is invented.

use simulation::time::Micros;

use super::history::{Accepted, ClusterHistory, Loss, covers};
use super::local_writes::same_content;
use super::{CheckResult, Dispute, Exemption, FinalState, Invariant, InvariantChecker, describe};
use crate::cluster::{Cluster, EPOCH};
use crate::oracle::store::Entry;

/// Whether `entry` renews or ends the registration that `write` made.
fn continues(entry: &Entry, write: &Accepted) -> bool {
    write.entry.registered
        && entry.source_node == write.entry.source_node
        && (entry.deleted || same_content(entry, &write.entry))
}

impl InvariantChecker<'_> {
    /// Checks that each final entry goes back to a requested write.
    pub(super) fn check_provenance(&mut self, cluster: &Cluster<'_>, state: &FinalState) {
        let now = cluster.now();
        for (key, entry) in &state.store {
            let writes = self.history.writes_of(key);
            // Nodes give future-dated entries a new timestamp and writer (MGP1-REC-012).
            let is_repair = |write: &Accepted| {
                same_content(entry, &write.entry) || (entry.deleted && write.entry.registered)
            };
            let is_request = |write: &Accepted| write.entry.canonical(key) == entry.canonical(key);
            let is_requested =
                writes.iter().any(|write| is_request(write) || continues(entry, write))
                    || (self.history.is_skewed(key, now) && writes.iter().any(is_repair));

            let outcome = if is_requested {
                CheckResult::Held
            } else {
                let actual = format!("nobody wrote {}", entry.canonical(key));
                CheckResult::Violated("MGP1-STO-006", actual)
            };
            self.record(now, Invariant::Provenance, Some(key), outcome);
        }
    }

    /// Checks that each accepted write is in the final state, or was rightly replaced.
    pub(super) fn check_survival(&mut self, cluster: &Cluster<'_>, state: &FinalState) {
        let mut outcomes = Vec::new();
        for (key, writes) in &self.history.writes {
            let mut has_failed = false;
            // Only the latest lost write of a key is reported.
            for write in writes.iter().rev() {
                let outcome = match state.disputed.get(key) {
                    Some(Dispute::Exempt(exemption)) => CheckResult::Exempt(*exemption),
                    Some(Dispute::Reported) => break,
                    None => self.check_write(cluster, key, write, state.store.get(key)),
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

    /// Checks one write against `held`, the final entry of its key.
    fn check_write(
        &self,
        cluster: &Cluster<'_>,
        key: &str,
        write: &Accepted,
        held: Option<&Entry>,
    ) -> CheckResult {
        let history = &self.history;
        if held.is_some_and(|held| has_survived(history, key, write, held, cluster.now())) {
            return CheckResult::Held;
        }
        if let Some(exemption) = self.excuse_loss(cluster, key, write, held) {
            return CheckResult::Exempt(exemption);
        }

        let Accepted { entry, at, loss, .. } = write;
        let is_future_dated = entry.timestamp > EPOCH + at.as_millis() + history.max_future_skew;
        let requirement = if is_future_dated {
            "MGP1-REC-007"
        } else if *loss == Some(Loss::NotHandedOff) {
            "MGP1-REC-002"
        } else {
            overwritten_by_registration(cluster, history, key, held).unwrap_or("MGP1-STO-006")
        };
        let actual = format!(
            "{} accepted {} at {} ms, but the nodes end up with {}",
            entry.source_node,
            entry.canonical(key),
            at.as_millis(),
            describe(key, held),
        );
        CheckResult::Violated(requirement, actual)
    }

    /// Returns the exemption, if any, that lets a write be missing from the final state.
    fn excuse_loss(
        &self,
        cluster: &Cluster<'_>,
        key: &str,
        write: &Accepted,
        held: Option<&Entry>,
    ) -> Option<Exemption> {
        let history = &self.history;
        let now = cluster.now();
        let writes = history.writes_of(key);
        if let Some(Loss::Excused(exemption)) = write.loss {
            return Some(exemption);
        }

        // Another write of the key can replace a future-dated one, whatever their order.
        let can_vanish = |other: &Accepted| other.entry.deleted || other.entry.registered;
        if history.is_skewed(key, now) && (held.is_some() || writes.iter().any(can_vanish)) {
            return Some(Exemption::FutureDated);
        }

        if is_explained_by_expiry(history, key, write, held, now) {
            return Some(Exemption::Expired);
        }
        if let Some(exemption) = history.eviction(key) {
            return Some(exemption);
        }
        if history.may_be_crossed(key, write, now) {
            return Some(Exemption::RenewalCrossedWrite);
        }

        let has_shared_id =
            |other: &Accepted| other.entry.registered && cluster.has_shared_id(other.run.node);
        writes.iter().any(has_shared_id).then_some(Exemption::SharedId)
    }
}

/// Whether the final entry `held` is the write, or has replaced it rightly.
fn has_survived(
    history: &ClusterHistory,
    key: &str,
    write: &Accepted,
    held: &Entry,
    now: Micros,
) -> bool {
    let writes = history.writes_of(key);
    let accounts_for =
        |other: &Accepted| same_content(held, &other.entry) || continues(held, other);

    // Timestamps do not order the writes of a skewed key, so the times of the requests do.
    if history.is_skewed(key, now) {
        return writes.iter().any(|other| other.at >= write.at && accounts_for(other));
    }

    let mut newer = writes.iter().filter(|other| covers(&other.entry, &write.entry, key));
    covers(held, &write.entry, key)
        && newer.any(|other| accounts_for(other) || other.entry != write.entry)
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
    let mut registrations = history.writes_of(key).iter().filter(|write| write.entry.registered);
    registrations.find_map(|registration| {
        let rule_after_restart = registration.run.has_restarted(cluster).then_some("MGP1-REC-005");
        match held {
            Some(held) if !continues(held, registration) || *held == registration.entry => None,
            Some(held) if held.registered => Some("MGP1-STO-017"),
            Some(_) => rule_after_restart,
            // The tombstone that replaced the write is gone too.
            None if history.may_have_expired(key, &registration.entry, cluster.now()) => {
                rule_after_restart
            }
            None => None,
        }
    })
}
