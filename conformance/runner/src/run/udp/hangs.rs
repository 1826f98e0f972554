//! Makes sure that every process that has hung fails a test case, even if a retry has passed.

use std::sync::{Arc, Mutex};

use super::crashes::charge;
use crate::cases::Case;
use crate::implementation::Implementation;
use crate::implementation::node::silence::Hang;
use crate::lock;
use crate::run::case::complete;
use crate::run::outcome::status::OutcomeStatus;
use crate::run::outcome::{Crash, CrashCause, Outcome, Stage};
use crate::run::progress::Progress;
use crate::spec::requirements;
use crate::trace::Trace;
use crate::udp::Node;
use crate::verdict::Verdict;

/// A node that has fallen silent.
struct SilentNode {
    node: Arc<Node>,
    /// The ids of the test cases that found the node silent, in the order of their ends.
    witnesses: Vec<String>,
}

/// The nodes that have fallen silent in a run.
#[derive(Default)]
pub(super) struct SilentNodes(Mutex<Vec<SilentNode>>);

impl SilentNodes {
    /// Notes that a test case has found a node silent.
    pub(super) fn add(&self, node: &Arc<Node>, case: &str) {
        let mut nodes = lock(&self.0);
        let witness = case.to_owned();
        match nodes.iter_mut().find(|silent| Arc::ptr_eq(&silent.node, node)) {
            Some(silent) if silent.witnesses.contains(&witness) => {}
            Some(silent) => silent.witnesses.push(witness),
            None => nodes.push(SilentNode { node: Arc::clone(node), witnesses: vec![witness] }),
        }
    }

    pub(super) fn contains(&self, node: &Arc<Node>) -> bool {
        lock(&self.0).iter().any(|silent| Arc::ptr_eq(&silent.node, node))
    }

    /// Stops probing the nodes that a test case has found silent.
    pub(super) fn dismiss(&self, case: &str) {
        for SilentNode { node, witnesses } in lock(&self.0).iter() {
            if let Some(silence) = node.silence()
                && witnesses.iter().any(|witness| witness == case)
            {
                silence.dismiss();
            }
        }
    }

    /// Returns the latest hang so far of a node that only this test case has found silent.
    pub(super) fn hang_so_far(&self, case: &str) -> Option<Hang> {
        let nodes = lock(&self.0);
        let mut own = nodes.iter().rev().filter(|silent| silent.witnesses == [case]);
        own.find_map(|silent| silent.node.silence()?.hang_so_far().cloned())
    }

    /// Waits until each node has answered or hung, and fails a test case for each hang.
    pub(super) fn report_hangs(
        &self,
        implementation: &Implementation,
        cases: &[&Case],
        outcomes: &mut [Outcome],
        progress: Option<&dyn Progress>,
    ) {
        let mut nodes = std::mem::take(&mut *lock(&self.0));
        // A case whose own node has hung also explains the hang of a node that it has shared.
        nodes.sort_by_key(|silent| silent.witnesses.len());

        for SilentNode { node, witnesses } in &nodes {
            let Some(silence) = node.silence() else { continue };
            // Each retry can hang too, and waiting for its node would add nothing.
            if outcomes.iter().any(|it| it.has_crashed() && witnesses.contains(&it.case)) {
                silence.dismiss();
            }
            let hang = match progress {
                Some(progress) => {
                    progress.during(&implementation.name, &witnesses[0], || silence.hang())
                }
                None => silence.hang(),
            };
            if let Some(hang) = hang {
                report_hang(hang, witnesses, implementation, cases, outcomes);
            }
        }
    }
}

/// Fails one of the witnesses for a hang, unless one of them shows a hang or a crash already.
fn report_hang(
    hang: &Hang,
    witnesses: &[String],
    implementation: &Implementation,
    cases: &[&Case],
    outcomes: &mut [Outcome],
) {
    let position = |outcome: &Outcome| witnesses.iter().position(|id| *id == outcome.case);
    let candidates = Vec::from_iter(outcomes.iter_mut().filter(|it| position(it).is_some()));
    if candidates.iter().any(|outcome| outcome.has_crashed()) {
        return;
    }

    // A case that has a problem is a likelier cause than one that has passed with a new process.
    let rank = |outcome: &&mut Outcome| (!outcome.is_problem(), position(outcome));
    let Some(outcome) = candidates.into_iter().min_by_key(rank) else { return };
    let Some(case) = cases.iter().find(|case| case.id == outcome.case) else { return };

    let witness = outcome.first_attempt.as_deref().unwrap_or(outcome);
    let Some(mut hung) = outcome_of_hang(hang, witness, implementation, case) else { return };
    // An inconclusive silence must not take the place of a worse result.
    let is_worse = matches!(outcome.status(), OutcomeStatus::Fail | OutcomeStatus::Error);
    if !hung.has_crashed() && is_worse {
        return;
    }
    hung.took = outcome.took;

    // The hang explains a missing reply, even if the hang is a known failure.
    if outcome.is_problem() && !outcome.is_proven() {
        outcome.known_failure.clone_from(&hung.known_failure);
    }
    if witnesses.len() > 1 {
        let reason = "several cases shared the silent node, so another may be the cause";
        charge(outcome, Stage::Attribution, reason, hung);
    } else {
        charge(outcome, Stage::Process, "its node has stayed silent", hung);
    }
}

/// Returns the outcome of a test case whose node has stayed silent, with the evidence of the attempt
/// that is its `witness`. Returns `None` if the node need not answer.
pub(super) fn outcome_of_hang(
    hang: &Hang,
    witness: &Outcome,
    implementation: &Implementation,
    case: &Case,
) -> Option<Outcome> {
    let mut hung = Outcome {
        datagrams: witness.datagrams.clone(),
        took: witness.took,
        log: hang.log.clone(),
        ..hang.verdict.clone().into()
    };

    if let Some(violation) = hung.violation_mut() {
        let profiles = &implementation.profiles;
        if requirements::reason_not_to_judge(&violation.requirement, profiles).is_some() {
            return None;
        }
        if let Verdict::Fail(symptom) = witness.verdict() {
            violation.evidence.clone_from(&symptom.evidence);
            // The hang has the log of its own process.
            violation.trace = Trace { log: Vec::new(), ..symptom.trace.clone() };
        }
        hung.crash = Some(Crash::of(CrashCause::Hang));
    }

    let mut hung = complete(implementation, case, hung);
    // A known failure covers other inconclusive results, but this one may be a new hang.
    if !hung.has_crashed() {
        hung.known_failure = None;
    }
    Some(hung)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::implementation::KnownFailure;

    #[test]
    fn no_known_failure_covers_a_silence_on_a_starved_machine() {
        let case = crate::cases::declare("MGP1-JSN-003/x", "").over_udp(|_| Ok(()));
        let mut implementation = Implementation::named("n");
        implementation.known_failures.push(KnownFailure {
            case: case.id.clone(),
            reason: String::new(),
            requirement: None,
            crashes: false,
            place: String::new(),
        });
        let failure = Verdict::fail("MGP1-JSN-003", "x", "y");
        let mut outcomes = [complete(&implementation, &case, failure.into())];
        assert_eq!(outcomes[0].status(), OutcomeStatus::Known);

        let hang = Hang { verdict: Verdict::inconclusive("x", "y"), log: None };
        let witnesses = std::slice::from_ref(&case.id);
        report_hang(&hang, witnesses, &implementation, &[&case], &mut outcomes);
        assert_eq!(outcomes[0].status(), OutcomeStatus::Inconclusive);
    }
}
