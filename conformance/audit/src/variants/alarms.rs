//! Runs test cases on a correct node, and collects everything that the suite holds against it.

use std::collections::{BTreeMap, BTreeSet};

use conformance_runner::cases::{Case, Needs};
use conformance_runner::checks::{self, expect};
use conformance_runner::run::{
    self, Claim, Conformance, Omission, Outcome, OutcomeStatus, Results,
};
use conformance_runner::verdict::Verdict;
use serde::Serialize;

use super::{Original, Variant, groups};
use crate::Silent;

/// A result that a correct node must not get.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Alarm {
    /// The test case, unless the alarm is about the whole run.
    pub(crate) case: Option<String>,
    /// What the suite says.
    pub(crate) summary: String,
}

/// Some alarms, and variants that together raise them.
pub(crate) struct Cause<'a> {
    pub(crate) variants: Vec<&'a Variant>,
    pub(crate) alarms: Vec<Alarm>,
}

/// Runs test cases on groups of variants.
pub(crate) struct Runner<'a> {
    pub(crate) original: &'a Original,
    /// All test cases, including those that are not run.
    pub(crate) suite: &'a [Case],
}

impl Runner<'_> {
    /// Runs the cases on a node that has all variants of the group, and returns their alarms.
    pub(crate) fn alarms(&self, group: &[&Variant], cases: &[&Case]) -> Result<Vec<Alarm>, String> {
        let node = self.original.with(group)?;
        let implementations = [node.implementation.clone()];
        let mut results = run::run(&implementations, cases, 1, &Silent);

        // Whatever `run` holds against a node counts at once. Only the alarms that the audit adds, a
        // retry or a skip for lateness, must occur twice, because the audit itself loads the machine.
        let is_doubtful = |outcome: &mut Outcome| {
            let is_accepted =
                matches!(outcome.status(), OutcomeStatus::Pass | OutcomeStatus::Skipped);
            outcome.needs == Needs::Wire
                && is_accepted
                && !outcome.is_blocked()
                && is_alarm(outcome, group)
        };
        let doubtful: Vec<Outcome> = results.outcomes.extract_if(.., is_doubtful).collect();
        let repeated = named(cases, doubtful.iter().map(|outcome| &outcome.case));
        if !repeated.is_empty() {
            let again = run::run(&implementations, &repeated, 1, &Silent);
            results.outcomes.extend(again.outcomes);
            results.not_run.extend(again.not_run);
        }

        let not_run = results.not_run.iter().filter(|part| !part.asked);
        let mut alarms =
            Vec::from_iter(not_run.map(|part| Alarm { case: None, summary: part.why.clone() }));
        let (alarming, rest): (Vec<&Outcome>, Vec<&Outcome>) = results
            .outcomes
            .iter()
            .filter(|outcome| !outcome.is_blocked())
            .partition(|outcome| is_alarm(outcome, group));
        for outcome in alarming {
            alarms.push(Alarm::of(outcome, outcome.status().name()));
        }
        alarms.extend(self.lower_verdicts(&results.claims, &rest));
        Ok(alarms)
    }

    /// Finds the variants behind a group's alarms. It runs only the cases that raised an alarm.
    pub(crate) fn split<'v>(
        &self,
        group: &[&'v Variant],
        cases: &[&Case],
        mut alarms: Vec<Alarm>,
    ) -> Result<Vec<Cause<'v>>, String> {
        // An alarm about the whole run needs all cases.
        let cases_of = |alarms: &[Alarm]| {
            let ids: Option<Vec<_>> = alarms.iter().map(|alarm| alarm.case.as_ref()).collect();
            match ids {
                Some(ids) => named(cases, ids),
                None => cases.to_vec(),
            }
        };

        let mut causes = Vec::new();
        while !alarms.is_empty() {
            let first = cases_of(&alarms[..1]);
            let raises = |variants: &[&Variant]| -> Result<bool, String> {
                Ok(self.alarms(variants, &first)?.iter().any(|alarm| alarm.case == alarms[0].case))
            };
            // Bisecting for an alarm that does not recur would take hundreds of runs.
            let variants =
                if raises(group)? { groups::minimize(group, raises)? } else { group.to_vec() };

            // These variants may explain other alarms too.
            let mut explained = self.alarms(&variants, &cases_of(&alarms))?;
            explained.retain(|raised| alarms.iter().any(|alarm| alarm.case == raised.case));
            if explained.iter().any(|raised| raised.case == alarms[0].case) {
                alarms.retain(|alarm| explained.iter().all(|raised| raised.case != alarm.case));
                causes.push(Cause { variants, alarms: explained });
            } else {
                // The alarm comes and goes, so the search has proved nothing about any variant.
                causes.push(Cause { variants: group.to_vec(), alarms: vec![alarms.remove(0)] });
            }
        }
        Ok(causes)
    }

    /// Returns an alarm for each skipped case or permitted warning that lowers a verdict.
    fn lower_verdicts(&self, claims: &[Claim], outcomes: &[&Outcome]) -> Vec<Alarm> {
        let Some(summary) = self.lower_verdict(claims, outcomes) else { return Vec::new() };

        let mut alarms = Vec::new();
        for outcome in outcomes.iter().filter(|outcome| outcome.status() != OutcomeStatus::Pass) {
            if let Some(effect) = self.lower_verdict(claims, &[outcome]) {
                alarms.push(Alarm::of(outcome, &effect));
            }
        }
        // If no outcome lowers the verdict by itself, the alarm is about the whole run.
        if alarms.is_empty() { vec![Alarm { case: None, summary }] } else { alarms }
    }

    /// Describes a profile that these outcomes keep from being conformant, assuming that every other
    /// case passes. That assumption gives a verdict even if only a few cases ran.
    fn lower_verdict(&self, claims: &[Claim], outcomes: &[&Outcome]) -> Option<String> {
        let ran: BTreeMap<&String, &Outcome> =
            outcomes.iter().map(|outcome| (&outcome.case, *outcome)).collect();
        let name = &claims.first()?.implementation;
        let outcomes = self.suite.iter().map(|case| match ran.get(&case.id) {
            Some(outcome) => (*outcome).clone(),
            None => assumed_pass(name, case),
        });
        let results =
            Results { outcomes: outcomes.collect(), claims: claims.to_vec(), ..Results::default() };

        let verdicts = run::assess(&results, self.suite, |_| true);
        let lower = verdicts.iter().find(|profile| profile.verdict != Conformance::Conformant)?;
        Some(format!("{} is {} ({})", lower.profile, lower.verdict.name(), lower.detail))
    }
}

impl Alarm {
    fn of(outcome: &Outcome, effect: &str) -> Self {
        let violated = outcome.violated().iter().fold(String::new(), |text, id| text + ", " + id);
        let mut summary = format!("{effect}{violated}: {}", outcome.summary());
        if let Some(retry) = &outcome.retry {
            summary += &format!(", but the first attempt {}", retry.first_failure);
        }
        Self { case: Some(outcome.case.clone()), summary }
    }
}

fn is_alarm(outcome: &Outcome, group: &[&Variant]) -> bool {
    let is_ignored =
        |id: &&str| group.iter().any(|variant| variant.ignores.iter().any(|own| own == id));
    match outcome.status() {
        // A retry would hide a race between a case and a concurrent variant. Larger groups run beside
        // each other, so load causes their retries.
        OutcomeStatus::Pass if group.len() == 1 => outcome.retry.is_some(),
        OutcomeStatus::Skipped if outcome.omission == Some(Omission::Unmeasured) => true,
        // The verdicts show whether any other skipped case matters.
        OutcomeStatus::Pass | OutcomeStatus::Skipped => false,
        OutcomeStatus::Warning => !outcome.violated().iter().all(is_ignored),
        OutcomeStatus::Fail
        | OutcomeStatus::Known
        | OutcomeStatus::Error
        | OutcomeStatus::Inconclusive => true,
    }
}

fn named<'c, 'i>(cases: &[&'c Case], ids: impl IntoIterator<Item = &'i String>) -> Vec<&'c Case> {
    let ids = BTreeSet::from_iter(ids);
    cases.iter().copied().filter(|case| ids.contains(&case.id)).collect()
}

/// Returns the outcome of a case that has passed and has checked all its requirements.
fn assumed_pass(implementation: &str, case: &Case) -> Outcome {
    let check_all = || case.requirements.iter().try_for_each(|id| expect(id, "").that(true, ""));
    let (_, checked) = checks::record(check_all);
    Outcome {
        implementation: implementation.to_owned(),
        case: case.id.clone(),
        checked,
        ..Verdict::Pass.into()
    }
}
