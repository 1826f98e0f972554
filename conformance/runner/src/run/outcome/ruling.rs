//! The verdict of an outcome, and the only way to change it.

use super::Outcome;
use crate::verdict::{Verdict, Violation};

/// A verdict with the record of its changes. Only [`Outcome::revise`] can change it.
#[derive(Debug, Clone)]
pub struct Ruling {
    verdict: Verdict,
    revisions: Vec<Revision>,
}

/// One change of a verdict.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Revision {
    pub stage: Stage,
    pub reason: &'static str,
}

/// The stages that can change the verdict of an outcome, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// `triage::precondition` traces a failure over UDP to a rule that the test case relies on.
    Precondition,
    /// `run::case` skips a failure that belongs to an unclaimed profile.
    Claims,
    /// `outcome::findings` chooses among the findings of the model.
    Findings,
    /// `adapter::monitored` notices that the adapter has hung or exited after the result.
    Breakdown,
    /// `retry::attempts` finds that no attempt has decided the test case.
    Retries,
    /// A node of the test case has crashed or stayed silent outside the deciding attempt.
    Process,
    /// The test case answers for a crash, a hang or a failed stop that another case may have caused.
    /// Reports show the reason.
    Attribution,
    /// `triage::known_failures` uncovers a proof that a known failure would hide.
    KnownFailures,
}

impl Ruling {
    pub(super) fn new(verdict: Verdict) -> Self {
        Self { verdict, revisions: Vec::new() }
    }
}

impl Outcome {
    /// Returns the verdict.
    pub fn verdict(&self) -> &Verdict {
        &self.ruling.verdict
    }

    /// Returns the changes of the verdict, oldest first.
    pub fn revisions(&self) -> &[Revision] {
        &self.ruling.revisions
    }

    /// Changes the verdict, and records the stage and its reason.
    pub fn revise(&mut self, stage: Stage, reason: &'static str, verdict: Verdict) {
        if verdict != self.ruling.verdict {
            self.ruling.verdict = verdict;
            self.ruling.revisions.push(Revision { stage, reason });
        }
    }

    /// Takes over all of `other`, whose verdict counts as a revision.
    pub(in crate::run) fn replace(
        &mut self,
        stage: Stage,
        reason: &'static str,
        other: Self,
    ) -> Self {
        let verdict = other.verdict().clone();
        let earlier = std::mem::replace(self, Self { ruling: self.ruling.clone(), ..other });
        self.revise(stage, reason, verdict);
        earlier
    }

    /// Returns the violation of a failure, so that the caller can add to its evidence.
    pub fn violation_mut(&mut self) -> Option<&mut Violation> {
        let Verdict::Fail(violation) = &mut self.ruling.verdict else { return None };
        Some(violation)
    }

    /// Returns the text of an error or a skip, so that the caller can shorten it.
    pub(super) fn text_mut(&mut self) -> Option<&mut String> {
        let (Verdict::Error(text) | Verdict::Skipped(text)) = &mut self.ruling.verdict else {
            return None;
        };
        Some(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_of_a_verdict_is_recorded_and_only_an_attribution_is_shown() {
        let mut outcome = Outcome::from(Verdict::Pass);
        outcome.revise(Stage::Precondition, "no change", Verdict::Pass);
        outcome.revise(Stage::Breakdown, "it hung", Verdict::Error("x".to_owned()));
        assert_eq!(outcome.notes(), None);

        let crashed = Verdict::fail("MGP1-ERR-004", "x", "y");
        outcome.replace(Stage::Attribution, "it was shared", crashed.clone().into());
        let stages = Vec::from_iter(outcome.revisions().iter().map(|revision| revision.stage));
        assert_eq!(stages, [Stage::Breakdown, Stage::Attribution]);
        assert_eq!(*outcome.verdict(), crashed);
        assert_eq!(outcome.notes().as_deref(), Some("it was shared"));
    }
}
