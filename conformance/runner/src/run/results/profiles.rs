//! The verdict for each profile that an implementation claims. Every report shows these verdicts,
//! and none computes its own.
//!
//! [`assess`] first finds the [`Completion`] of each test case that applies to an implementation.
//! For each profile, it then gathers the [`Evidence`] from those cases, which gives the verdict. A
//! [`Remedy`] says what would complete a profile that is partial or not tested. Last, a profile
//! stays conformant only if all its *bases*, the profiles on which it builds, are conformant too.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Serialize, Serializer};

use super::Results;
use crate::cases::{Case, CaseKind};
use crate::checks::Shortfall;
use crate::run::outcome::part::Part;
use crate::run::outcome::status::OutcomeStatus;
use crate::run::outcome::{Omission, Outcome};
use crate::sequences;
use crate::spec::profiles::bases_of;
use crate::spec::requirements::{self, Requirement};
use crate::text::clauses;
use crate::verdict::{Verdict, WarningReason};

/// The number of requirements that a verdict names. The JSON report lists all of them.
const MAX_NAMED: usize = 3;

/// The remedy for a profile that the user's selection has left incomplete.
const RUN_ALL: &str = "a run of all test cases would cover the rest";

/// The profiles that one implementation claims.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// The name of the implementation.
    pub implementation: String,
    /// The claimed profiles.
    pub profiles: Vec<String>,
    /// Whether the user or the adapter named the profiles. Otherwise they are the default.
    pub is_explicit: bool,
}

/// The verdict on one profile.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Conformance {
    /// Every test case that applies ran without violating a MUST, every testable MUST was checked,
    /// and every base is conformant.
    Conformant,
    /// No MUST is violated, but the checks are incomplete, or a base is not conformant.
    Partial,
    /// No requirement of the profile was checked.
    NotTested,
    /// A MUST is violated, even if the implementation file lists the failure as known.
    Failed,
}

impl Conformance {
    /// Returns the word that all reports use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Conformant => "conformant",
            Self::Partial => "partial",
            Self::NotTested => "not tested",
            Self::Failed => "failed",
        }
    }
}

impl Serialize for Conformance {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

/// The verdict on one claimed profile of one implementation, with the evidence for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ProfileVerdict {
    /// The name of the implementation.
    pub implementation: String,
    /// The name of the profile.
    pub profile: String,
    /// The verdict.
    pub verdict: Conformance,
    /// One line that explains the verdict.
    pub detail: String,
    /// The part of `detail` that says what the run found.
    #[serde(skip)]
    pub finding: String,
    /// What kept the profile incomplete, apart from a missing adapter or node command.
    #[serde(skip)]
    pub obstacle: Option<String>,
    /// Whether the claim is explicit; see [`Claim::is_explicit`].
    pub explicit: bool,
    /// The number of testable MUSTs that were checked and held.
    pub checked: usize,
    /// The number of MUSTs that a test case can check.
    pub testable: usize,
    /// The ids of the violated MUSTs.
    pub violated: Vec<String>,
    /// The ids of the testable MUSTs that are neither checked nor violated.
    pub unchecked: Vec<String>,
    /// The number of test cases that passed only after a retry.
    pub retried: usize,
    /// Whether the verdict is `failed` only because of known failures.
    #[serde(skip)]
    pub is_known_failure: bool,
    /// The number of test cases that this command, adapter or system could not run.
    #[serde(skip)]
    pub skipped_cases: usize,
    /// Whether the user has selected test cases of this profile, of which none has a result.
    #[serde(skip)]
    pub lacks_selected_results: bool,
}

/// How far a test case that applies to an implementation got.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Completion {
    Passed,
    /// The case is about a SHOULD or a default, and it ended with a warning.
    Warned,
    /// The case should have decided, but did not, for this reason.
    Undecided(String),
    /// The case cannot run with this command or adapter, or on this system, for this reason.
    Skipped(String),
    /// The implementation has no adapter, or no command that starts a node.
    NotOffered(Part),
}

impl Completion {
    fn is_complete(&self) -> bool {
        matches!(self, Self::Passed | Self::Warned)
    }
}

/// A test case that applies to an implementation.
struct Applied<'a> {
    case: &'a Case,
    is_selected: bool,
    outcome: Option<&'a Outcome>,
    completion: Completion,
}

impl Applied<'_> {
    /// Returns whether the case passed, and both lists and really checked the requirement.
    ///
    /// A case can fail more requirements than it counts for. Generated sequences list only
    /// MGP1-ERR-004, although they can fail any MUST that the model checks. The steps of a
    /// timeline over UDP can fail a MUST too, but the timeline counts only for a listed
    /// requirement that the traffic checker has checked meanwhile.
    fn has_checked(&self, requirement: &Requirement) -> bool {
        self.completion == Completion::Passed
            && self.case.requirements.contains(&requirement.id)
            && self.outcome.is_some_and(|outcome| outcome.checked.contains(&requirement.id))
    }

    /// Returns whether the case passed and is mainly about the requirement, even if it earns no
    /// credit.
    fn has_checked_in_part(&self, requirement: &Requirement) -> bool {
        self.completion == Completion::Passed && self.case.requirements[0] == requirement.id
    }

    /// Returns whether the case should have played generated sequences, and did not play them all.
    fn lacks_sequences(&self) -> bool {
        let has_finished = |outcome: &Outcome| {
            outcome.checked.model.shortfall.is_none()
                && matches!(outcome.verdict(), Verdict::Pass | Verdict::Fail(_))
        };
        self.case.kind == CaseKind::Sequences
            && matches!(self.completion, Completion::Undecided(_))
            && !self.outcome.is_some_and(has_finished)
    }

    /// Returns whether the verdict on a profile depends on this case.
    fn bears_on(&self, profile: &str) -> bool {
        if self.lacks_sequences() && sequences::can_fail_profile(profile) {
            return true;
        }

        let mut listed = self.case.requirements.iter().filter_map(|id| requirements::find(id));
        if listed.next().is_some_and(|own| own.profile == profile) {
            return true;
        }

        // `core` is complete without the cases of other profiles, so it does not miss them.
        let is_unavailable =
            matches!(self.completion, Completion::Skipped(_) | Completion::NotOffered(_));
        if profile == "core" && is_unavailable {
            return false;
        }
        listed.any(|requirement| requirement.profile == profile)
    }
}

/// Returns a verdict for each profile in `results.claims`, in the order of the specification.
///
/// `suite` has all test cases, including those that the run left out because of `is_selected`.
pub fn assess<'a>(
    results: &Results,
    suite: impl IntoIterator<Item = &'a Case>,
    is_selected: impl Fn(&Case) -> bool,
) -> Vec<ProfileVerdict> {
    let suite: Vec<&Case> = suite.into_iter().collect();
    let mut verdicts = Vec::new();
    for claim in &results.claims {
        let applied = applied_cases(claim, results, &suite, &is_selected);
        let applies = |requirement: &&Requirement| {
            requirements::reason_not_to_judge(&requirement.id, &claim.profiles).is_none()
        };
        let applicable = Vec::from_iter(requirements::all().iter().filter(applies));

        let mut own = Vec::new();
        let mut assessed = BTreeSet::new();
        for Requirement { profile, .. } in requirements::all() {
            if !claim.profiles.contains(profile) {
                continue;
            }
            let is_first_mention = assessed.insert(profile);
            if is_first_mention {
                own.push(assess_profile(profile, claim, &applicable, &applied));
            }
        }

        verdicts.extend(own.iter().map(|verdict| limited_by_bases(verdict, &own)));
    }
    verdicts
}

/// Lowers a conformant profile to partial unless all its bases are conformant. `all` has the
/// verdict of each claimed profile on its own evidence.
fn limited_by_bases(own: &ProfileVerdict, all: &[ProfileVerdict]) -> ProfileVerdict {
    let verdict_of = |base: &str| all.iter().find(|other| other.profile == base);
    let is_conformant =
        |base: &&str| verdict_of(base).is_some_and(|base| base.verdict == Conformance::Conformant);

    // Naming only the lowest bases gives all affected profiles one reason, which reports show once.
    let mut lowest = bases_of(&own.profile);
    lowest.retain(|base| !is_conformant(base) && bases_of(base).iter().all(is_conformant));
    if own.verdict != Conformance::Conformant || lowest.is_empty() {
        return own.clone();
    }

    let are_claimed = lowest.iter().all(|base| verdict_of(base).is_some());
    let wanted = if are_claimed { "conformant" } else { "claimed and conformant" };
    let subject = if lowest.len() == 1 { "it is" } else { "they are" };
    let bases = Vec::from_iter(lowest).join(" and ");
    let obstacle = format!("profiles that build on {bases} stay partial until {subject} {wanted}");
    ProfileVerdict {
        verdict: Conformance::Partial,
        detail: clauses(&[&own.detail, &obstacle]),
        obstacle: Some(obstacle),
        ..own.clone()
    }
}

/// Returns the test cases that apply to the implementation behind a claim, and how far each got.
fn applied_cases<'a>(
    claim: &Claim,
    results: &'a Results,
    suite: &[&'a Case],
    is_selected: impl Fn(&Case) -> bool,
) -> Vec<Applied<'a>> {
    let outcomes: BTreeMap<&str, &Outcome> = results
        .outcomes
        .iter()
        .filter(|outcome| outcome.implementation == claim.implementation)
        .map(|outcome| (outcome.case.as_str(), outcome))
        .collect();

    let mut applied = Vec::new();
    for case in suite.iter().filter(|case| case.applies_to(&claim.profiles)) {
        let outcome = outcomes.get(case.id.as_str()).copied();
        let is_selected = is_selected(case);
        let completion = match outcome {
            Some(outcome) => completion_of(case, outcome),
            // No verdict needs a timeline over UDP, because an adapter shows more of it.
            None if case.timeline().is_some() => None,
            None => Some(explain_absence(case, is_selected, claim, results)),
        };
        if let Some(completion) = completion {
            applied.push(Applied { case, is_selected, outcome, completion });
        }
    }
    applied
}

/// Returns `None` if the outcome shows that the case does not apply to this node after all. Such
/// a skip does not lower a verdict. For example, the case is about an optional feature, or relies
/// on behavior of an unclaimed profile that the suite cannot observe.
fn completion_of(case: &Case, outcome: &Outcome) -> Option<Completion> {
    let undecided = |what: &str| Completion::Undecided(format!("{} {what}", case.id));
    match &outcome.checked.model.shortfall {
        Some(Shortfall::Limit(reason)) => return Some(Completion::Undecided(reason.clone())),
        Some(Shortfall::Error(_)) => return Some(undecided("had an error")),
        None => {}
    }

    Some(match outcome.verdict() {
        Verdict::Pass => Completion::Passed,
        Verdict::Fail(violation)
            if violation.symptom().is_some() && outcome.checked.model.findings.is_empty() =>
        {
            undecided(&format!("relies on {}, which the node violates", violation.requirement))
        }
        Verdict::Fail(violation) if !violation.is_warning() => undecided("failed"),
        // The case reports this warning only after its own checks have held.
        Verdict::Fail(violation) if violation.only_warns == Some(WarningReason::MayBeRefusal) => {
            Completion::Passed
        }
        // A case about a MUST that stops at a violated SHOULD has not finished its own check.
        Verdict::Fail(_) if is_about_a_must(case) => undecided("stopped at a warning"),
        Verdict::Fail(_) => Completion::Warned,
        Verdict::Inconclusive(_) => undecided("was inconclusive"),
        Verdict::Error(_) | Verdict::ClusterFailed(_) => undecided("had an error"),
        Verdict::Skipped(reason) => match outcome.omission {
            Some(Omission::Blocked) => Completion::Undecided(reason.clone()),
            Some(Omission::OutOfTime) if case.timeline().is_none() => {
                Completion::Undecided(reason.clone())
            }
            None if !case.is_optional && !case.is_conditional => {
                // The further lines are details, which the list of skipped cases shows.
                Completion::Skipped(reason.lines().next().unwrap_or_default().to_owned())
            }
            _ => return None,
        },
    })
}

/// No verdict needs a timeline over UDP, so its warning counts like that of an optional case.
fn is_about_a_must(case: &Case) -> bool {
    let own = requirements::find(&case.requirements[0]);
    let is_needed = !case.is_optional && case.timeline().is_none();
    is_needed && own.is_some_and(|requirement| requirement.keyword.is_absolute())
}

/// Explains why a test case has no outcome.
fn explain_absence(case: &Case, is_selected: bool, claim: &Claim, results: &Results) -> Completion {
    let part = Part::of(case.needs);
    let not_run = results.not_run.iter().find(|not_run| {
        not_run.implementation == claim.implementation
            && [part, Part::Everything].contains(&not_run.what)
    });
    match not_run {
        Some(not_run) if !not_run.asked => Completion::Undecided(not_run.summary.clone()),
        _ if !is_selected => Completion::Undecided(RUN_ALL.to_owned()),
        Some(_) => Completion::NotOffered(part),
        None => Completion::Undecided("the run stopped early (--max-failures)".to_owned()),
    }
}

fn assess_profile(
    profile: &str,
    claim: &Claim,
    applicable: &[&Requirement],
    applied: &[Applied<'_>],
) -> ProfileVerdict {
    let evidence = Evidence::of(profile, applicable, applied);
    let (verdict, summary) = evidence.verdict();
    let retried = evidence.retried();
    let Evidence { testable, checked, unchecked, violations, incomplete, .. } = evidence;

    let remedy = match verdict {
        Conformance::Partial | Conformance::NotTested => Remedy::of(&incomplete, &unchecked),
        Conformance::Conformant | Conformance::Failed => Remedy::default(),
    };

    let mut remarks = Vec::new();
    if !violations.should.is_empty() {
        remarks.push(format!("warning for {}", name_some(&violations.should)));
    }
    if retried > 0 {
        remarks.push(format!("{retried} passed after a retry"));
    }
    let remarks = remarks.join("; ");

    let skipped =
        incomplete.iter().filter(|completion| matches!(completion, Completion::Skipped(_)));
    ProfileVerdict {
        implementation: claim.implementation.clone(),
        profile: profile.to_owned(),
        verdict,
        detail: clauses(&[&summary, &remedy.describe(), &remarks]),
        finding: clauses(&[&summary, &remarks]),
        obstacle: remedy.obstacle,
        explicit: claim.is_explicit,
        checked: checked.len(),
        testable: testable.len(),
        violated: violations.must.iter().map(|id| (*id).to_owned()).collect(),
        unchecked: unchecked.iter().map(|requirement| requirement.id.clone()).collect(),
        retried,
        skipped_cases: skipped.count(),
        lacks_selected_results: lacks_selected_results(profile, applied),
        is_known_failure: verdict == Conformance::Failed && violations.are_known,
    }
}

/// Considers only the cases whose own requirement belongs to the profile, and for which the
/// implementation has an adapter or a node command.
fn lacks_selected_results(profile: &str, applied: &[Applied<'_>]) -> bool {
    let is_wanted = |applied: &&Applied<'_>| {
        let own = requirements::find(&applied.case.requirements[0]);
        applied.is_selected
            && own.is_some_and(|own| own.profile == profile)
            && !matches!(applied.completion, Completion::NotOffered(_))
    };
    let lacks_result = |applied: &Applied<'_>| {
        applied.outcome.is_none_or(|outcome| outcome.status() == OutcomeStatus::Skipped)
    };

    let mut wanted = applied.iter().filter(is_wanted).peekable();
    wanted.peek().is_some() && wanted.all(lacks_result)
}

/// What a run has shown about one profile.
struct Evidence<'a> {
    /// The MUSTs that a test case can check. Each is checked, unchecked or violated.
    testable: Vec<&'a Requirement>,
    checked: Vec<&'a Requirement>,
    unchecked: Vec<&'a Requirement>,
    violations: Violations,
    /// The test cases on which the verdict depends.
    cases: Vec<&'a Applied<'a>>,
    passed: Vec<&'a Applied<'a>>,
    /// How far the cases got that neither passed nor ended with a warning.
    incomplete: Vec<&'a Completion>,
}

impl<'a> Evidence<'a> {
    fn of(profile: &str, applicable: &[&'a Requirement], applied: &'a [Applied<'a>]) -> Self {
        let violations = Violations::of(profile, applied);
        let cases = Vec::from_iter(applied.iter().filter(|case| case.bears_on(profile)));
        let mut passed = cases.clone();
        passed.retain(|case| case.completion == Completion::Passed);
        let completions = cases.iter().map(|case| &case.completion);
        let incomplete = completions.filter(|completion| !completion.is_complete()).collect();

        let mut testable = applicable.to_vec();
        testable
            .retain(|requirement| requirement.profile == profile && is_testable_must(requirement));
        let (checked, unchecked) = testable
            .iter()
            .copied()
            .filter(|requirement| !violations.must.contains(requirement.id.as_str()))
            .partition(|requirement| passed.iter().any(|case| case.has_checked(requirement)));

        Self { testable, checked, unchecked, violations, cases, passed, incomplete }
    }

    /// Returns the verdict, and the clause with which its explanation begins.
    fn verdict(&self) -> (Conformance, String) {
        let Self { testable, unchecked, violations, passed, incomplete, .. } = self;
        if !violations.must.is_empty() {
            let known = if violations.are_known { " (known)" } else { "" };
            (Conformance::Failed, format!("{}{known}", name_some(&violations.must)))
        } else if passed.is_empty() && violations.should.is_empty() {
            (Conformance::NotTested, String::new())
        } else if !unchecked.is_empty() {
            (Conformance::Partial, self.describe_unchecked())
        } else if !incomplete.is_empty() {
            (Conformance::Partial, self.describe_incomplete())
        } else {
            (Conformance::Conformant, format!("all {} MUST requirements passed", testable.len()))
        }
    }

    /// Says how many of the testable MUSTs were checked, if not all were.
    fn describe_unchecked(&self) -> String {
        let is_checked_in_part = |requirement: &&&Requirement| {
            self.passed.iter().any(|case| case.has_checked_in_part(requirement))
        };
        let in_part = self.unchecked.iter().filter(is_checked_in_part).count();
        let all = self.testable.len();

        match (self.checked.len(), in_part) {
            (checked, 0) => format!("{checked} of {all} MUST requirements checked"),
            (0, _) => format!("{in_part} of {all} MUST requirements checked in part"),
            (checked, _) => {
                format!("{checked} of {all} MUST requirements checked, and {in_part} in part")
            }
        }
    }

    /// Says what is missing although every testable MUST was checked.
    fn describe_incomplete(&self) -> String {
        let Self { testable, cases, incomplete, .. } = self;
        if incomplete.iter().all(|completion| matches!(completion, Completion::NotOffered(_))) {
            return format!("all {} MUST requirements checked in part", testable.len());
        }

        let has_run = |case: &&Applied<'_>| {
            !case.completion.is_complete()
                && case.outcome.is_some_and(|outcome| outcome.status() != OutcomeStatus::Skipped)
        };
        let verb = if cases.iter().any(has_run) { "finish" } else { "run" };
        format!("{} of {} test cases did not {verb}", incomplete.len(), cases.len())
    }

    /// Returns the number of test cases that passed only after a retry.
    fn retried(&self) -> usize {
        let outcomes = self.passed.iter().filter_map(|case| case.outcome);
        outcomes.filter(|outcome| outcome.retry.is_some()).count()
    }
}

/// A requirement whose test case is only `pending` counts as testable, so it stays unchecked.
fn is_testable_must(requirement: &Requirement) -> bool {
    let untested = requirements::untested_reason(&requirement.id);
    requirement.keyword.is_absolute()
        && untested.is_none_or(|untested| untested.kind != requirements::ReasonKind::Untestable)
}

/// The violated requirements of one profile, whichever test cases found them.
struct Violations {
    must: BTreeSet<&'static str>,
    should: BTreeSet<&'static str>,
    /// Whether every violation of a MUST is a known failure.
    are_known: bool,
}

impl Violations {
    fn of(profile: &str, applied: &[Applied<'_>]) -> Self {
        let mut found = Self { must: BTreeSet::new(), should: BTreeSet::new(), are_known: true };
        for outcome in applied.iter().filter_map(|case| case.outcome) {
            found.add(profile, outcome);
            outcome.further_findings().for_each(|(_, alone)| found.add(profile, &alone));
        }
        found
    }

    fn add(&mut self, profile: &str, outcome: &Outcome) {
        let Verdict::Fail(violation) = outcome.verdict() else { return };
        let requirement = violation.requirement.requirement();
        if requirement.profile != profile {
            return;
        }
        if violation.is_warning() {
            self.should.insert(&requirement.id);
        } else {
            self.must.insert(&requirement.id);
            self.are_known &= outcome.status() == OutcomeStatus::Known;
        }
    }
}

fn name_some(ids: &BTreeSet<&str>) -> String {
    let named = Vec::from_iter(ids.iter().copied().take(MAX_NAMED)).join(", ");
    match ids.len().saturating_sub(MAX_NAMED) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

/// What would complete a profile.
#[derive(Default)]
struct Remedy {
    /// An adapter or a node command that the implementation lacks.
    means: Option<String>,
    /// Whatever else keeps the profile incomplete.
    obstacle: Option<String>,
}

impl Remedy {
    fn of(incomplete: &[&Completion], unchecked: &[&Requirement]) -> Self {
        let mut undecided = Vec::new();
        let mut skipped = Vec::new();
        let mut parts = Vec::new();
        for completion in incomplete {
            match completion {
                Completion::Undecided(reason) => undecided.push(reason.as_str()),
                Completion::Skipped(reason) => skipped.push(reason.as_str()),
                Completion::NotOffered(part) => parts.push(part.means()),
                Completion::Passed | Completion::Warned => {}
            }
        }

        // An undecided case has a cause that the user must fix before anything else matters.
        if let Some(reason) = by_frequency(undecided).first() {
            return Self { means: None, obstacle: Some((*reason).to_owned()) };
        }

        let means = if parts.is_empty() { None } else { Some(by_frequency(parts).join(" and ")) };
        let obstacle = match by_frequency(skipped)[..] {
            [] if means.is_some() => None,
            [] => {
                let ids = unchecked.iter().map(|requirement| requirement.id.as_str()).collect();
                Some(format!("no test case checked {}", name_some(&ids)))
            }
            [only] => Some(only.to_owned()),
            // Every report lists the reasons together with the skipped test cases.
            _ => Some("see the skipped test cases".to_owned()),
        };
        Self { means, obstacle }
    }

    fn describe(&self) -> String {
        match (&self.means, &self.obstacle) {
            (Some(means), None) => format!("{means} would cover the rest"),
            (Some(means), Some(obstacle)) => format!("it needs {means}; {obstacle}"),
            (None, obstacle) => obstacle.clone().unwrap_or_default(),
        }
    }
}

/// Returns the distinct texts, the most frequent first.
fn by_frequency(texts: Vec<&str>) -> Vec<&str> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for text in texts {
        *counts.entry(text).or_default() += 1;
    }

    let mut distinct: Vec<&str> = counts.keys().copied().collect();
    distinct.sort_by_key(|text| Reverse(counts[text]));
    distinct
}
