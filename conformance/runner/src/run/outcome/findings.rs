//! The findings of a test case that plays generated sequences. Its verdict names only one of them,
//! but each finding is reported and matched against the known failures by itself.

use super::status::OutcomeStatus;
use super::{Omission, Outcome, Stage};
use crate::checks::{ModelFinding, Shortfall};
use crate::verdict::{Verdict, Violation};

impl Outcome {
    /// Returns each finding of the model, with the outcome that it would have alone.
    pub(crate) fn findings(&self) -> impl Iterator<Item = (&ModelFinding, Outcome)> {
        self.checked.model.findings.iter().map(|finding| {
            let alone = Outcome {
                crash: finding.is_crash.then(|| self.crash.clone().unwrap_or_default()),
                known_failure: finding.known_failure.clone(),
                ..self.with_only(&finding.violation)
            };
            (finding, alone)
        })
    }

    /// Returns the outcome that the case would have with nothing but this violation.
    fn with_only(&self, violation: &Violation) -> Outcome {
        Outcome {
            implementation: self.implementation.clone(),
            case: self.case.clone(),
            ..Verdict::Fail(Box::new(violation.clone())).into()
        }
    }

    /// Notes what follows if the sequences did not finish: a skipped case should have run, and the
    /// reports list an undecided failure as not confirmed.
    pub(in crate::run) fn note_shortfall(&mut self) {
        if self.checked.model.shortfall.is_some() && self.status() == OutcomeStatus::Skipped {
            self.omission = Some(Omission::OutOfTime);
        }
        if let Some((violation, _)) = self.checked.model.undecided_failure() {
            self.excused = vec![self.with_only(violation)];
        }
    }

    /// Returns the findings that the verdict does not name.
    pub(crate) fn further_findings(&self) -> impl Iterator<Item = (&ModelFinding, Outcome)> {
        self.findings().filter(|(_, alone)| *alone.verdict() != *self.verdict())
    }

    /// Lets `apply` mark each finding as known, and makes the most serious problem the verdict. A
    /// known failure therefore hides neither another failure, nor an undecided one, nor an error. An
    /// outcome without findings goes to `apply` as it is.
    pub(in crate::run) fn match_findings(&mut self, mut apply: impl FnMut(&mut Outcome)) {
        if self.checked.model.findings.is_empty() {
            return apply(self);
        }

        let outcomes = self.apply_to_each_finding(&mut apply);
        let first_note = outcomes.iter().find_map(|alone| alone.note.clone());
        let rank = |alone: &Outcome| {
            let is_warning =
                matches!(alone.verdict(), Verdict::Fail(violation) if violation.is_warning());
            (is_warning, alone.known_failure.is_some())
        };
        let Some(worst) = outcomes.into_iter().min_by_key(rank) else { return };

        let mut gap = None;
        if let Some((violation, undecided)) = self.checked.model.undecided_failure() {
            let mut alone = self.with_only(violation);
            apply(&mut alone);
            if alone.known_failure.is_none() {
                gap = Some(undecided);
            }
        }

        match (&self.checked.model.shortfall, gap) {
            (Some(Shortfall::Error(why)), _) if worst.status() != OutcomeStatus::Fail => {
                let error = Verdict::Error(why.clone());
                self.revise(Stage::Findings, "an error outweighs each finding", error);
            }
            (_, Some(gap)) if worst.status() != OutcomeStatus::Fail => {
                let undecided = Verdict::Inconclusive(Box::new(gap));
                self.revise(Stage::Findings, "an undecided failure is not known", undecided);
                self.known_failure = None;
            }
            _ => {
                self.revise(Stage::Findings, "the most serious finding", worst.verdict().clone());
                self.note = worst.note;
                // All findings are known, and the entry of another finding may need an update.
                if self.note.is_none() && worst.known_failure.is_some() {
                    self.note = first_note;
                }
                self.known_failure = worst.known_failure;
                self.crash = worst.crash;
            }
        }
    }

    /// Lets `apply` mark each finding as known, and returns the outcome of each finding alone.
    fn apply_to_each_finding(&mut self, apply: &mut impl FnMut(&mut Outcome)) -> Vec<Outcome> {
        for finding in &mut self.checked.model.findings {
            finding.is_crash |=
                self.crash.is_some() && finding.violation.requirement == "MGP1-ERR-004";
        }

        let mut outcomes = Vec::from_iter(self.findings().map(|(_, alone)| alone));
        for (finding, alone) in self.checked.model.findings.iter_mut().zip(&mut outcomes) {
            apply(alone);
            finding.known_failure.clone_from(&alone.known_failure);
        }
        outcomes
    }
}
