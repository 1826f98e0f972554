//! The objects of the JSON reports. The schemas say what each field means.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::cases::Case;
use crate::implementation::command::show;
use crate::interop::ClusterEvidence;
use crate::report::about::{self, About};
use crate::report::datagram::{self, DatagramRecord};
use crate::report::trace::lines_of_pass;
use crate::report::{FirstFailure, adapter, console, facts, first_failures};
use crate::run::details::Details;
use crate::run::{
    Coverage, NotRun, Outcome, OutcomeStatus, Part, ProfileVerdict, Results, StaleFailure,
    StatusCounts,
};
use crate::spec::requirements::{self, Requirement, UncheckedClause};
use crate::spec::{groups, versions};
use crate::verdict::{LoggedDatagram, Verdict};

/// The version of both formats.
const FORMAT: u32 = 1;

/// How many datagrams are kept of a test case that passed, half from its start and half from its
/// end.
const PASSED_DATAGRAMS: usize = 8;

/// How many bytes are kept of each datagram of a test case that passed.
const PASSED_BYTES: usize = 1_400;

/// The fields that both reports have.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Overview<'a> {
    about: AboutRecord<'a>,
    seconds: f64,
    exit_status: i32,
    interrupted: bool,
    counts: StatusCounts,
    stale_known_failures: &'a [StaleFailure],
}

impl<'a> Overview<'a> {
    fn of(results: &'a Results, about: &'a About) -> Self {
        Self {
            about: AboutRecord::of(about),
            seconds: results.took.as_secs_f64(),
            exit_status: about::exit_status(results),
            interrupted: results.is_interrupted,
            counts: StatusCounts::of(results),
            stale_known_failures: &results.stale,
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(in crate::report) struct AboutRecord<'a> {
    #[serde(flatten)]
    run: &'a About,
    specification_version: &'static str,
}

impl<'a> AboutRecord<'a> {
    pub(in crate::report) fn of(run: &'a About) -> Self {
        Self { run, specification_version: versions::latest() }
    }
}

/// The report of `run`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RunReport<'a> {
    report: u32,
    #[serde(flatten)]
    overview: Overview<'a>,
    implementations: Vec<ImplementationRecord<'a>>,
    profiles: &'a [ProfileVerdict],
    coverage: Vec<CoverageRecord<'a>>,
    requirements: Vec<RequirementRecord>,
    outcomes: Vec<OutcomeRecord<'a>>,
    common_causes: Vec<FirstFailure>,
    not_run: &'a [NotRun],
    warnings: Vec<String>,
    passed_only_when_repeated: Vec<String>,
}

impl<'a> RunReport<'a> {
    pub(super) fn of(results: &'a Results, about: &'a About, cases: &'a [Case]) -> Self {
        let faults = BTreeMap::from_iter(cases.iter().map(|case| (&*case.id, &*case.detects)));
        // Finding the program takes system calls, which thousands of outcomes should not repeat.
        let program = facts::program();
        let replay = |outcome: &Outcome| format!("{program} {}", outcome.replay());
        let outcome = |outcome: &'a Outcome| {
            OutcomeRecord::of(outcome, faults.get(&*outcome.case).copied(), &replay)
        };
        let coverage = |coverage: &'a Coverage| CoverageRecord {
            coverage,
            play_rest: coverage.rest.as_ref().map(|rest| format!("{program} {rest}")),
        };
        let retried = results.retried().map(|(outcome, retry)| console::retried(outcome, retry));

        Self {
            report: FORMAT,
            overview: Overview::of(results, about),
            implementations: ImplementationRecord::all(results),
            profiles: &results.profiles,
            coverage: results.coverage.iter().map(coverage).collect(),
            requirements: RequirementRecord::all(),
            outcomes: results.outcomes.iter().map(outcome).collect(),
            common_causes: first_failures(results),
            not_run: &results.not_run,
            warnings: adapter::with_warnings(results),
            passed_only_when_repeated: retried.collect(),
        }
    }
}

#[derive(Serialize)]
pub(in crate::report) struct ImplementationRecord<'a> {
    pub(in crate::report) name: &'a str,
    says: Option<&'a str>,
    arguments: Option<String>,
}

impl<'a> ImplementationRecord<'a> {
    /// Lists each implementation once, including those on which nothing ran.
    pub(in crate::report) fn all(results: &'a Results) -> Vec<Self> {
        let tested =
            results.outcomes.iter().map(|outcome| (&*outcome.implementation, Some(outcome)));
        let not_run = results.not_run.iter().map(|part| (&*part.implementation, None));

        let mut records: Vec<Self> = Vec::new();
        for (name, first) in tested.chain(not_run) {
            if records.iter().all(|known| known.name != name) {
                let says = results.descriptions.get(name).map(String::as_str);
                let arguments = first.map(|outcome| show(&outcome.selection()));
                records.push(Self { name, says, arguments });
            }
        }
        records
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct CoverageRecord<'a> {
    #[serde(flatten)]
    coverage: &'a Coverage,
    play_rest: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(in crate::report) struct RequirementRecord {
    id: &'static str,
    profile: &'static str,
    keyword: &'static str,
    chapter: u32,
    title: &'static str,
    sentence: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    untested: Option<UntestedRecord>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unchecked_clauses: Vec<&'static UncheckedClause>,
}

#[derive(Serialize)]
struct UntestedRecord {
    kind: &'static str,
    reason: &'static str,
}

impl RequirementRecord {
    /// Lists the requirements of the specification.
    pub(in crate::report) fn all() -> Vec<Self> {
        requirements::all().iter().map(Self::of).collect()
    }

    fn of(requirement: &'static Requirement) -> Self {
        let untested = requirements::untested_reason(&requirement.id);
        Self {
            id: &requirement.id,
            profile: &requirement.profile,
            keyword: requirement.keyword.name(),
            chapter: requirement.chapter,
            title: &requirement.title,
            sentence: &requirement.sentence,
            unchecked_clauses: requirements::unchecked_clauses_of(&requirement.id).collect(),
            untested: untested
                .map(|it| UntestedRecord { kind: it.kind.name(), reason: &it.reason }),
        }
    }
}

/// One test case on one implementation.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct OutcomeRecord<'a> {
    implementation: &'a str,
    through: &'static str,
    case: &'a str,
    group: &'a str,
    fault: Option<&'a str>,
    requirements: &'a [String],
    verdict: OutcomeStatus,
    milliseconds: f64,
    datagrams: Vec<DatagramRecord>,
    datagrams_left_out: usize,
    replay: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    description: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    adapter: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    evidence: Option<Vec<DatagramRecord>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    sequences: BTreeMap<&'a str, u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    findings: Vec<FindingRecord>,
    #[serde(skip_serializing_if = "Option::is_none")]
    unfinished: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    first_attempt: Option<Box<Self>>,
    #[serde(flatten)]
    attempts: Attempts,
    #[serde(flatten)]
    details: Details,
}

impl<'a> OutcomeRecord<'a> {
    fn of(
        outcome: &'a Outcome,
        fault: Option<&'a str>,
        replay: &dyn Fn(&Outcome) -> String,
    ) -> Self {
        let (kept, datagrams_left_out) = datagram::shown(outcome, PASSED_DATAGRAMS);
        let longest = if datagram::is_abridged(outcome) { PASSED_BYTES } else { usize::MAX };
        let record = |logged: &LoggedDatagram| DatagramRecord::of(logged, longest);
        let evidence = match outcome.verdict() {
            Verdict::Fail(violation) => Some(violation.evidence.iter().map(record).collect()),
            _ => None,
        };
        let sequences = outcome.checked.sequences.iter().map(|(id, count)| (id.as_str(), *count));
        let first_attempt = outcome.first_attempt.as_deref();

        Self {
            implementation: &outcome.implementation,
            through: outcome.needs.name(),
            case: &outcome.case,
            group: groups::of(&outcome.case),
            fault,
            requirements: &outcome.requirements,
            verdict: outcome.status(),
            milliseconds: outcome.took.as_secs_f64() * 1_000.0,
            datagrams: kept.into_iter().map(record).collect(),
            datagrams_left_out,
            replay: replay(outcome),
            description: outcome.description.as_deref(),
            adapter: adapter::suspicion(outcome),
            evidence,
            sequences: sequences.collect(),
            findings: FindingRecord::all(outcome),
            unfinished: outcome.checked.model.shortfall.as_ref().map(|it| it.reason()),
            first_attempt: first_attempt.map(|first| Box::new(Self::of(first, fault, replay))),
            attempts: Attempts::of(outcome),
            details: details_of(outcome),
        }
    }
}

/// Returns the explanations of an outcome. `steps` has the steps of a violation or of a verbose pass.
fn details_of(outcome: &Outcome) -> Details {
    let mut details = Details::of(outcome);
    if details.steps.is_empty() {
        details.steps = lines_of_pass(outcome);
    }
    details
}

/// A check of the model that did not hold in generated sequences.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct FindingRecord {
    check: String,
    verdict: OutcomeStatus,
    found_in: u64,
    #[serde(flatten)]
    details: Details,
}

impl FindingRecord {
    fn all(outcome: &Outcome) -> Vec<Self> {
        let records = outcome.findings().map(|(finding, alone)| Self {
            check: finding.check.to_string(),
            verdict: alone.status(),
            found_in: finding.sequences,
            details: details_of(&alone),
        });
        records.collect()
    }
}

/// What the attempts at a test case or a scenario saw.
#[derive(Serialize)]
struct Attempts {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    attempts: Vec<AttemptRecord>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unconfirmed: Vec<Seen>,
}

#[derive(Serialize)]
struct AttemptRecord {
    result: &'static str,
    slowdown: u64,
    #[serde(flatten)]
    seen: Seen,
}

#[derive(Serialize)]
struct Seen {
    violated: Vec<&'static str>,
    summary: String,
}

impl Attempts {
    fn of(outcome: &Outcome) -> Self {
        let seen =
            |attempt: &Outcome| Seen { violated: attempt.violated(), summary: attempt.summary() };
        let attempts = outcome.attempts.iter().map(|attempt| AttemptRecord {
            result: attempt.result.name(),
            slowdown: attempt.leniency.slowdown(),
            seen: seen(&attempt.outcome),
        });
        Self {
            attempts: attempts.collect(),
            unconfirmed: outcome.unconfirmed().into_iter().map(seen).collect(),
        }
    }
}

/// The report of `interop`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct InteropReport<'a> {
    interop_report: u32,
    #[serde(flatten)]
    overview: Overview<'a>,
    cells: Vec<CellRecord<'a>>,
    unavailable: Vec<UnavailableRecord<'a>>,
    not_run: Vec<&'a str>,
    warnings: Vec<&'a str>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct UnavailableRecord<'a> {
    implementation: &'a str,
    reason: &'a str,
    is_required: bool,
}

impl<'a> InteropReport<'a> {
    pub(super) fn of(results: &'a Results, about: &'a About) -> Self {
        let (unavailable, not_run): (Vec<&NotRun>, Vec<&NotRun>) =
            results.not_run.iter().partition(|part| part.what == Part::Everything);
        let unavailable = unavailable.into_iter().map(|part| UnavailableRecord {
            implementation: &part.implementation,
            reason: &part.why,
            is_required: !part.asked,
        });
        let cells = results.outcomes.iter().map(CellRecord::of);

        Self {
            interop_report: FORMAT,
            overview: Overview::of(results, about),
            cells: cells.collect(),
            unavailable: unavailable.collect(),
            not_run: not_run.into_iter().map(|part| &*part.why).collect(),
            warnings: results.warnings(),
        }
    }
}

/// One scenario in one cluster.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct CellRecord<'a> {
    id: &'a str,
    status: OutcomeStatus,
    seconds: f64,
    reason: Option<String>,
    known: Option<&'a str>,
    note: Option<String>,
    first_attempt: Option<String>,
    first_attempt_cell: Option<Box<Self>>,
    repeat: String,
    replay: String,
    #[serde(flatten)]
    attempts: Attempts,
    #[serde(flatten)]
    cluster: Option<&'a ClusterEvidence>,
}

impl<'a> CellRecord<'a> {
    fn of(outcome: &'a Outcome) -> Self {
        let first = outcome.first_attempt.as_deref().map(|first| Box::new(Self::of(first)));
        let replay = facts::replay_command(outcome);
        Self {
            id: &outcome.case,
            status: outcome.status(),
            seconds: outcome.took.as_secs_f64(),
            reason: Details::of(outcome).reason,
            known: outcome.known_failure.as_deref(),
            note: outcome.notes(),
            first_attempt: first.as_ref().and_then(|first| first.reason.clone()),
            first_attempt_cell: first,
            repeat: replay.clone(),
            replay,
            attempts: Attempts::of(outcome),
            cluster: outcome.cluster.as_deref(),
        }
    }
}
