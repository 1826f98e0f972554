//! `run`: selects test cases and implementations, runs them, and reports the verdicts.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::about_this_run;
use super::last_failures::{self, Extent, Failure, LastFailures, Patterns, Repeats};
use super::output::Output;
use super::partial_results::{PartialResults, interrupted_at_start, print_interrupted};
use super::related::related_cases;
use super::reruns::{self, Rerun};
use super::test_options::TestOptions;
use crate::cases::glob::matches;
use crate::cases::{self, Case, CaseKind, Level, Needs, OVER_UDP};
use crate::exit_status::Conclusion;
use crate::implementation::DEFAULT_SEED;
use crate::implementation::command::process_group::unless_interrupted;
use crate::implementation::{Implementation, Shutdown};
use crate::report::console::Focus;
use crate::run::{
    self, Coverage, Mode, Named, NamedPattern, NotRun, Outcome, OutcomeStatus, Results,
    StaleFailure, stale_failures,
};
use crate::spec::groups::GROUPS;
use crate::spec::requirements;
use crate::warnings::warn;

/// Selects test cases and implementations.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct Selection {
    #[command(flatten)]
    pub(super) cases: CaseOptions,
    /// Rerun the selected test cases that failed when they last ran on this implementation, each with
    /// its random seed. If they pass but may depend on other cases, or if there are none, run all
    /// selected cases
    #[arg(long)]
    failed: bool,
    #[command(flatten)]
    tests: TestOptions,
    /// Exit with status 3 unless every claimed profile gets the verdict `conformant`
    #[arg(long, conflicts_with = "failed")]
    require_conformant: bool,
    /// Run only the test cases over UDP, with encryption enabled on every node (profile sealed)
    #[arg(long)]
    sealed: bool,
    /// Also print the steps of each test case that passes, with its datagrams
    #[arg(long)]
    verbose: bool,
    /// Whether `--failed` reruns a crash that has occurred under `--graceful-stop`.
    #[arg(skip)]
    needs_graceful_stop: bool,
    /// The value of `--fail-on-retry`, which replay commands repeat.
    #[arg(skip)]
    fails_on_retry: bool,
    /// The selected failures in the records of `--failed`.
    #[arg(skip)]
    recorded_cases: Vec<RecordedCase>,
}

/// A test case that has failed on one implementation.
#[derive(Debug, Clone)]
struct RecordedCase {
    node: String,
    id: String,
}

#[derive(Debug, Clone, clap::Args)]
pub(super) struct CaseOptions {
    /// Select test cases by id, by a pattern such as 'MGP1-FRM-*', or by a part of their ids
    /// (repeatable)
    #[arg(long = "case", value_name = "PATTERN")]
    cases: Vec<String>,
    /// Also select the other test cases that check a requirement whose own cases --case selects
    #[arg(long = "related", requires = "cases")]
    adds_related: bool,
    /// Leave out test cases, which are named as for --case (repeatable)
    #[arg(long = "skip", value_name = "PATTERN")]
    skipped: Vec<String>,
    /// Set the random seed of the test cases; each failure shows its seed [default: 1]
    #[arg(long)]
    seed: Option<u64>,
    /// The ids that `--related` selects, even if it is not given.
    #[arg(skip)]
    related: BTreeSet<String>,
    /// The ids to which `--failed` narrows the selection, if any.
    #[arg(skip)]
    failures: BTreeSet<String>,
    /// The ids and patterns in the record of `--failed`, which can name single vectors.
    #[arg(skip)]
    recorded: BTreeSet<String>,
}

impl CaseOptions {
    pub(super) fn seed(&self) -> u64 {
        self.seed.unwrap_or(DEFAULT_SEED)
    }

    fn extent(&self) -> Extent {
        let mut cases = BTreeSet::from_iter(self.cases.iter().cloned());
        if self.adds_related {
            cases.extend(self.related.iter().cloned());
        }
        let skipped = self.skipped.iter().cloned().collect();
        Extent {
            selection: Patterns { cases, skipped },
            is_narrowed: !self.failures.is_empty(),
            is_rerun: !self.recorded.is_empty(),
        }
    }

    fn named_patterns(&self) -> Vec<NamedPattern> {
        let named = |pattern: &String| NamedPattern {
            option: format!("--case '{pattern}'"),
            ids: pattern.clone(),
        };
        self.cases.iter().map(named).collect()
    }

    fn focus(&self) -> Focus {
        let is_whole = self.cases.is_empty() && self.failures.is_empty();
        if is_whole { Focus::WholeRun } else { Focus::NamedCases }
    }

    /// Returns all test cases, after making sure that every pattern matches at least one.
    pub(super) fn suite(&mut self) -> Result<Vec<Case>, String> {
        let mut suite = cases::all(self.seed());
        // Building the cases of single vectors takes time, so it needs a pattern that may name one.
        let named = self.cases.iter().chain(&self.recorded);
        let named = Vec::from_iter(named.filter(|id| id.ends_with(OVER_UDP)));
        if !named.is_empty() {
            suite.extend(
                cases::single_vectors().into_iter().filter(|vector| named.contains(&&vector.id)),
            );
        }

        for (option, patterns) in [("--case", &mut self.cases), ("--skip", &mut self.skipped)] {
            for pattern in std::mem::take(patterns) {
                patterns.extend(patterns_that_match(option, pattern, &suite)?);
            }
        }
        self.related = related_cases(&self.cases, &suite);
        Ok(suite)
    }

    /// Lets the id of a vector select its case over UDP, if no adapter could run the vector.
    fn adapt_to(&mut self, implementations: &[Implementation]) {
        if self.cases.is_empty() || implementations.iter().any(|node| node.offers(Needs::Codec)) {
            return;
        }
        let vectors = cases::single_vectors();
        for pattern in &mut self.cases {
            if vectors.iter().any(|vector| vector.id.strip_suffix(OVER_UDP) == Some(pattern)) {
                pattern.push_str(OVER_UDP);
            }
        }
    }

    pub(super) fn selects(&self, id: &str, kind: CaseKind) -> bool {
        let is_named = self.cases.iter().any(|pattern| matches(pattern, id));
        let is_added = self.adds_related && self.related.contains(id);
        (self.cases.is_empty() || is_named || is_added)
            && (self.failures.is_empty() || self.failures.contains(id))
            && !self.skips(id, kind)
    }

    /// Returns whether only the lack of `--related` leaves out a test case.
    fn omits_related(&self, case: &Case) -> bool {
        !self.adds_related && self.related.contains(&case.id) && !self.skips(&case.id, case.kind)
    }

    fn skips(&self, id: &str, kind: CaseKind) -> bool {
        // `--skip '*/over-udp'` is meant for the timelines, and not for a vector that was named.
        kind != CaseKind::VectorOverUdp && self.skipped.iter().any(|pattern| matches(pattern, id))
    }
}

/// Returns the pattern if it matches a test case. Otherwise returns patterns for the ids that
/// contain it, and for the requirement group of that name.
fn patterns_that_match(
    option: &str,
    pattern: String,
    suite: &[Case],
) -> Result<Vec<String>, String> {
    let has_match = |pattern: &String| suite.iter().any(|case| matches(pattern, &case.id));
    if has_match(&pattern) {
        return Ok(vec![pattern]);
    }

    let mut wider = vec![format!("*{pattern}*")];
    let group = GROUPS.iter().find(|(_, name)| *name == pattern);
    wider.extend(group.map(|(code, _)| format!("MGP1-{code}-*")));
    wider.retain(has_match);
    // An empty pattern usually comes from an unset variable, and must not stand for all cases.
    if wider.is_empty() || pattern.is_empty() {
        return Err(format!("{option} '{pattern}' matches no case; see `mumbai-conformance list`"));
    }

    let shown = wider.join("' and '");
    eprintln!("{option} '{pattern}' matches no whole id, so it selects by substring, as '{shown}'");
    Ok(wider)
}

pub(super) fn main(mut selection: Selection, output: &Output) -> Result<Conclusion, String> {
    selection.adapt_to(output);
    let (implementations, _) = selection.tests.select()?;
    selection.cases.adapt_to(&implementations);

    // Without `--failed`, there is one run. With it, the planned reruns follow each other until one
    // of them fails, and only the last run is reported.
    let mut reruns = if selection.failed { selection.plan_reruns()? } else { Vec::new() };
    loop {
        if !reruns.is_empty() {
            let Rerun { seed, only, explanation } = reruns.remove(0);
            eprintln!("--failed: {explanation}");
            if let Some(next) = reruns.first() {
                eprintln!("--failed: if they pass, another run follows with seed {}", next.seed);
            }
            selection.cases.seed = Some(seed);
            selection.cases.failures = only;
        }

        let suite = Arc::new(selection.cases.suite()?);
        output.check(&implementations)?;
        let about = about_this_run(selection.cases.seed());
        let empty = interrupted_at_start(Mode::Run, about.seed, &names_of(&implementations));
        output.replace_earlier_reports(&empty, &about);

        let save_interrupted = {
            let (output, about, suite) = (output.clone(), about.clone(), Arc::clone(&suite));
            move |results| output.save_interrupted(results, &about, &suite)
        };
        let results = selection.run(&suite, save_interrupted)?;

        if reruns.is_empty() || results.exit_status() != 0 {
            let focus = selection.cases.focus();
            return Ok(output.report(results, focus, &about, &suite, &implementations));
        }
        eprintln!("--failed: {}", results.headline());
    }
}

fn names_of(implementations: &[Implementation]) -> Vec<String> {
    implementations.iter().map(|implementation| implementation.name.clone()).collect()
}

/// Returns whether the report needs a basic case that ran without being selected.
fn has_seen_violation(outcome: &Outcome) -> bool {
    if outcome.is_problem() {
        return outcome.status() == OutcomeStatus::Fail;
    }
    outcome.first_attempt.as_ref().is_some_and(|first| !first.violated().is_empty())
}

impl Selection {
    /// Takes over the options of the output that affect how the test cases run or are replayed.
    pub(super) fn adapt_to(&mut self, output: &Output) {
        if output.writes_known_failures() {
            self.tests.expect_failures();
        }
        self.fails_on_retry = output.fail_on_retry;
    }

    /// Returns the runs of `--failed`, of which there is at least one.
    fn plan_reruns(&mut self) -> Result<Vec<Rerun>, String> {
        let failures = self.selected_failures()?;
        if self.cases.recorded.is_empty() {
            return Ok(vec![Rerun::of_all(self.cases.seed(), "no failure is recorded")]);
        }
        if failures.is_empty() {
            return Ok(vec![Rerun::of_all(self.cases.seed(), "no recorded failure is selected")]);
        }

        self.needs_graceful_stop = failures.iter().any(|(_, failure)| failure.needs_graceful_stop);

        let selection = self.cases.extent().selection;
        for (id, failure) in &failures {
            if failure.repeats != Repeats::Alone
                && !selection.include_possible_causes(&failure.selection)
            {
                warn(&format!(
                    "{id} may fail only after other cases, which this selection may leave out; run \
                     --failed without --case and --skip to check it"
                ));
            }
        }
        Ok(reruns::plan(&failures, self.cases.seed))
    }

    /// Reads the records, and returns their failures that are selected, each with its id. Notes all
    /// recorded ids and patterns in `recorded`.
    fn selected_failures(&mut self) -> Result<Vec<(String, Failure)>, String> {
        let (implementations, _) = self.implementations()?;
        let mut failures = Vec::new();
        for implementation in implementations {
            let Some(mut last) = LastFailures::read(&implementation) else { continue };
            for (id, failure) in &last.failures {
                self.cases.recorded.insert(id.clone());
                self.cases.recorded.extend(failure.selection.cases.iter().cloned());
            }

            for case in self.cases.suite()? {
                // An adapter can still add to the default profiles.
                let may_apply =
                    !implementation.has_given_profiles || case.applies_to(&implementation.profiles);
                if self.selects(&case) && implementation.offers(case.needs) && may_apply {
                    let Some(failure) = last.failures.remove_entry(&case.id) else { continue };
                    failures.push(failure);
                    let node = implementation.name.clone();
                    self.recorded_cases.push(RecordedCase { node, id: case.id });
                }
            }
        }
        Ok(failures)
    }

    /// Returns the implementations to test, and the reference nodes that are missing here.
    pub(super) fn implementations(&self) -> Result<(Vec<Implementation>, Vec<NotRun>), String> {
        let (mut implementations, missing) = self.tests.select()?;
        for Implementation { options, .. } in &mut implementations {
            options.seed = self.cases.seed();
            options.named.clone_from(&self.cases.cases);
            options.adds_related = self.cases.adds_related;
            options.skipped.clone_from(&self.cases.skipped);
            options.is_sealed = self.sealed;
            options.is_verbose = self.verbose;
            options.fails_on_retry = self.fails_on_retry;
            if self.needs_graceful_stop {
                options.limits.shutdown = Shutdown::Graceful;
            }
        }
        Ok((implementations, missing))
    }

    /// Runs the selected test cases of `suite`, and computes the verdicts. If a signal ends the
    /// run, `save_interrupted` gets the results so far.
    pub(super) fn run(
        &self,
        suite: &[Case],
        save_interrupted: impl FnOnce(Results) + Send + 'static,
    ) -> Result<Results, String> {
        let (implementations, missing) = self.implementations()?;
        let mut results = self.run_cases(&implementations, suite, save_interrupted);
        results.not_run.extend(missing);
        results.seed = self.cases.seed();
        results.is_selection = self.cases.focus() == Focus::NamedCases
            || !self.cases.skipped.is_empty()
            || self.sealed;

        results.stale.extend(stale_failures_of(&implementations, suite, &results.outcomes));
        results.profiles = run::assess(&results, suite, |case| self.selects(case));
        let selected = Vec::from_iter(suite.iter().filter(|case| self.selects(case)));
        let related = Vec::from_iter(suite.iter().filter(|case| self.cases.omits_related(case)));
        let coverage = |node| Coverage::of(node, &selected, &related, &results);
        results.coverage = implementations.iter().map(coverage).collect();
        results.requires_conformant = self.require_conformant;
        results.fails_on_retry = self.fails_on_retry;

        let advise = |node: &str, ids: &str| advice_on_gap(node, ids, &selected, &results);
        let named = self.named(&implementations);
        let gaps = Vec::from_iter(named.iter().flat_map(|named| named.gaps(&results, advise)));
        results.not_run.extend(gaps);

        last_failures::record(&implementations, &mut results, &self.cases.extent());
        Ok(results)
    }

    /// Returns what must have a result, which includes the recorded failures of each node. If
    /// `--failed` runs only those failures, a pattern or a node may have no case to run.
    fn named(&self, implementations: &[Implementation]) -> Vec<Named> {
        let only = &self.cases.failures;
        let mut named = Vec::new();
        if only.is_empty() {
            let nodes = self.tests.implementations.named_among(implementations);
            named.push(Named { nodes, patterns: self.cases.named_patterns() });
        }

        for RecordedCase { node, id } in &self.recorded_cases {
            if only.is_empty() || only.contains(id) {
                let option = format!("the recorded failure {id}");
                let patterns = vec![NamedPattern { option, ids: id.clone() }];
                named.push(Named { nodes: vec![node.clone()], patterns });
            }
        }
        named
    }

    /// Runs the planned test cases. If a signal ends the run, records, prints and saves its results.
    fn run_cases(
        &self,
        implementations: &[Implementation],
        suite: &[Case],
        save_interrupted: impl FnOnce(Results) + Send + 'static,
    ) -> Results {
        let jobs = self.tests.jobs;
        let plan = self.plan(implementations, suite);
        let unselected = plan.iter().filter(|case| !self.selects(case)).map(|case| case.id.clone());
        let partial = PartialResults::describing().with_unselected(unselected.collect());
        let partial = Arc::new(partial);
        let report_finished = {
            let partial = Arc::clone(&partial);
            let seed = self.cases.seed();
            let implementations = implementations.to_vec();
            let extent = self.cases.extent();
            move || {
                let mut results = partial.interrupted(Mode::Run, seed, &names_of(&implementations));
                last_failures::record(&implementations, &mut results, &extent);
                print_interrupted(&results);
                save_interrupted(results);
            }
        };

        let mut results = unless_interrupted(report_finished, || {
            run::run(implementations, &plan, jobs, &*partial)
        });
        results.outcomes.retain(|outcome| {
            self.cases.selects(&outcome.case, outcome.kind) || has_seen_violation(outcome)
        });
        results.announced = partial.announced();
        results
    }

    fn selects(&self, case: &Case) -> bool {
        self.cases.selects(&case.id, case.kind) && (!self.sealed || case.needs == Needs::Wire)
    }

    /// Returns the test cases to run. The basic UDP cases come first even if they are not selected,
    /// because the other UDP cases would wait in vain for a node that fails them.
    fn plan<'a>(&self, implementations: &[Implementation], suite: &'a [Case]) -> Vec<&'a Case> {
        let is_basic = |case: &&Case| case.needs == Needs::Wire && case.level == Level::Basic;
        let selected = || suite.iter().filter(|case| self.selects(case));
        let has_node = implementations.iter().any(|node| node.offers(Needs::Wire));
        let has_udp = selected().any(|case| case.needs == Needs::Wire);
        let is_needed = |case: &Case| has_node && has_udp && !self.cases.skips(&case.id, case.kind);
        let basic =
            suite.iter().filter(is_basic).filter(|case| self.selects(case) || is_needed(case));
        if basic.clone().any(|case| !self.selects(case)) {
            eprintln!(
                "running the basic cases first, because most other cases need them; they count only if they are selected or fail"
            );
        }
        basic.chain(selected().filter(|case| !is_basic(case))).collect()
    }
}

/// Says why none of the `selected` cases that match a pattern has an outcome on a node. Returns
/// `None` if some were skipped, because the report gives the reason for each skip.
fn advice_on_gap(node: &str, ids: &str, selected: &[&Case], results: &Results) -> Option<String> {
    let is_skip = |outcome: &Outcome| outcome.involves(node) && matches(ids, &outcome.case);
    if results.outcomes.iter().any(is_skip) {
        return None;
    }

    let cases = Vec::from_iter(selected.iter().copied().filter(|case| matches(ids, &case.id)));
    let Some(first) = cases.first() else {
        return Some("remove the option that leaves out all its cases".to_owned());
    };
    let claim = results.claims.iter().find(|claim| claim.implementation == node)?;
    let means = if first.needs == Needs::Wire { "a node command" } else { "an adapter" };
    profile_hint(&cases, &claim.profiles).or(Some(format!("add {means}")))
}

fn stale_failures_of(
    implementations: &[Implementation],
    suite: &[Case],
    outcomes: &[Outcome],
) -> Vec<StaleFailure> {
    let mut stale = Vec::new();
    for Implementation { known_failures, name, .. } in implementations {
        if !known_failures.is_empty() {
            let vectors = cases::single_vectors();
            let ids = suite.iter().chain(&vectors).map(|case| case.id.as_str());
            stale.extend(stale_failures(known_failures, name, outcomes, ids));
        }
    }
    stale
}

/// If none of these cases applies, names the fewest further profiles that one of them needs.
fn profile_hint(cases: &[&Case], claimed: &[String]) -> Option<String> {
    if cases.iter().any(|case| case.applies_to(claimed)) {
        return None;
    }

    let choices = cases.iter().map(|case| missing_profiles(case, claimed));
    let Some(missing) = choices.filter(|missing| !missing.is_empty()).min_by_key(Vec::len) else {
        // A claimed profile replaces the requirement of each case.
        return cases.first()?.reason_not_to_apply(claimed);
    };
    Some(format!("add {} to --profile or to the implementation file", missing.join(" and ")))
}

fn missing_profiles(case: &Case, claimed: &[String]) -> Vec<&'static str> {
    let requirement = case.requirements.first().and_then(|id| requirements::find(id));
    let mut needed = BTreeSet::from_iter(case.profiles.iter().copied());
    needed.extend(requirement.map(|requirement| requirement.profile.as_str()));
    needed.into_iter().filter(|profile| !claimed.iter().any(|name| name == profile)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hint_names_exactly_the_profiles_that_a_case_lacks() {
        let case =
            cases::declare("MGP1-LEG-001/x", "").needs_profile("sealed").over_udp(|_| Ok(()));
        let hint = |claimed: &str| {
            profile_hint(&[&case], &Vec::from_iter(claimed.split(',').map(str::to_owned)))
        };

        assert!(hint("core").unwrap().starts_with("add legacy and sealed to"));
        assert!(hint("core,legacy").unwrap().starts_with("add sealed to"));
        assert_eq!(hint("core,legacy,sealed"), None);
    }
}
