//! The data of the page. Thousands of outcomes stay small, because they refer to shared tables by
//! index.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use super::pack::{self, PackedDatagrams};
use crate::cases::Case;
use crate::implementation::command::quote;
use crate::report::about::About;
use crate::report::datagram::shown;
use crate::report::facts;
use crate::report::json::records::{AboutRecord, ImplementationRecord, RequirementRecord};
use crate::report::matrix::{ScenarioGrid, label};
use crate::report::standing::{Standing, further_not_run};
use crate::report::{self, adapter, console, in_order, printable};
use crate::run::Task;
use crate::run::{Mode, Outcome, OutcomeStatus, Results, StatusCounts};
use crate::spec::groups;
use crate::spec::requirements;

/// How many datagrams are kept of a test case that passed, half from its start and half from its
/// end.
const PASSED_DATAGRAMS: usize = 16;

/// The page replaces this with the id of a test case in the command that repeats a pass.
const CASE: &str = "{case}";

/// The data of the page, and the packed datagrams of the cases that passed.
pub(super) fn of(results: &Results, about: &About, cases: &[Case]) -> (Value, String) {
    let all = requirements::all();
    let requirement_index: BTreeMap<&str, usize> = all
        .iter()
        .enumerate()
        .map(|(index, requirement)| (requirement.id.as_str(), index))
        .collect();
    let fault: BTreeMap<&str, &str> =
        cases.iter().map(|case| (case.id.as_str(), case.detects.as_str())).collect();
    let implementations = ImplementationRecord::all(results);
    let implementation_index =
        |name: &str| implementations.iter().position(|known| known.name == name);

    let mut table = CaseTable::default();
    // The datagrams of passed cases are compressed, because there are so many of them.
    let mut not_passed = PackedDatagrams::default();
    let mut passed = PackedDatagrams::default();
    let mut outcomes = Vec::new();
    for (index, outcome) in results.outcomes.iter().enumerate() {
        let case = table.index(outcome, &fault, &requirement_index);
        let exchanges = match outcome.status() {
            OutcomeStatus::Pass => &mut passed,
            _ => &mut not_passed,
        };
        let (kept, left_out) = shown(outcome, PASSED_DATAGRAMS);
        exchanges.add(index, &kept, left_out);
        outcomes.push(json!([
            implementation_index(&outcome.implementation),
            outcome.needs.route(),
            case,
            outcome.status(),
            milliseconds(outcome.took),
            details(outcome),
        ]));
    }

    let replay =
        Vec::from_iter(implementations.iter().map(|node| replay_template(node.name, results)));
    let names = implementations.iter().map(|node| node.name);
    let standings = Vec::from_iter(names.map(|name| Standing::of(name, results)));
    // The notes below the interop matrix already include the warnings.
    let warnings = match results.mode {
        Mode::Run => adapter::with_warnings(results),
        Mode::Interop => Vec::new(),
    };

    let data = json!({
        "about": AboutRecord::of(about),
        "seconds": results.took.as_secs_f64(),
        "java": if results.uses_jdk { about.jdk.as_ref() } else { None },
        "exitStatus": report::about::exit_status(results),
        "headline": results.headline(),
        "isConformant": results.is_conformant(),
        "profiles": results.profiles,
        "standings": standings,
        "counts": StatusCounts::of(results),
        "implementations": implementations,
        "groups": groups::GROUPS,
        "requirements": RequirementRecord::all(),
        "cases": table.rows,
        "outcomes": outcomes,
        "failureGroups": report::groups::lines(results),
        "notRun": Vec::from_iter(further_not_run(results)),
        "stale": results.stale,
        "warnings": warnings,
        "replay": replay,
        "problems": problem_indices(results),
        "interop": (results.mode == Mode::Interop).then(|| interop(results)),
        "exchanges": not_passed.into_value(),
    });
    (data, pack::pack(&passed.into_value()))
}

/// Rounds to a tenth of a millisecond.
fn milliseconds(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 10_000.0).round() / 10.0
}

/// Returns the command that repeats any test case on an implementation, with [`CASE`] for the id.
fn replay_template(name: &str, results: &Results) -> Option<String> {
    let is_own = |outcome: &&Outcome| outcome.implementation == name;
    let run = &results.outcomes.iter().find(is_own)?.invocation;
    let replay = run.with_task(Task::Cases(vec![CASE.to_owned()]));
    Some(format!("{} {replay}", facts::program()))
}

/// Returns the indices of the problems in the order of the reports, followed by those of the
/// outcomes that passed after a retry.
fn problem_indices(results: &Results) -> Vec<Option<usize>> {
    let index_of =
        |outcome: &Outcome| results.outcomes.iter().position(|other| std::ptr::eq(other, outcome));
    let problems = in_order(results).into_iter().filter(|outcome| outcome.is_problem());
    let retried = results.retried().map(|(outcome, _)| outcome);
    problems.chain(retried).map(index_of).collect()
}

/// Returns what the page shows about an outcome, apart from its transcript.
fn details(outcome: &Outcome) -> Value {
    if outcome.status() == OutcomeStatus::Pass && outcome.retry.is_none() {
        // The page's template fits only an id that needs no quotes.
        if quote(&outcome.case) == outcome.case {
            return Value::Null;
        }
        return json!({"facts": [], "replay": facts::replay_command(outcome)});
    }

    let facts_of = |outcome: &Outcome| {
        let mut facts = facts::of_page(outcome);
        facts.retain(|(label, _)| !["replay", "first try"].contains(label));
        Vec::from_iter(facts.into_iter().map(|(label, text)| (label, printable(&text))))
    };
    json!({
        "facts": facts_of(outcome),
        "firstAttempt": outcome.first_attempt.as_deref().map(facts_of),
        "violated": outcome.violated().first(),
        "retry": outcome.retry.is_some(),
        "crashed": outcome.has_crashed(),
        "replay": facts::replay_command(outcome),
    })
}

/// Returns the matrix and the notes of `interop`.
fn interop(results: &Results) -> Value {
    let grid = ScenarioGrid::of(results);
    let rows = grid.rows.iter().map(|(scenario, row)| {
        let cells =
            row.iter().map(|index| index.map(|index| (index, label(&results.outcomes[index]))));
        json!([scenario.name, scenario.passes_when, Vec::from_iter(cells)])
    });
    json!({"columns": grid.columns, "rows": Vec::from_iter(rows), "notes": console::notes(results)})
}

/// Lists each test case once, even if several implementations ran it.
#[derive(Default)]
struct CaseTable<'a> {
    rows: Vec<Value>,
    known: BTreeMap<&'a str, usize>,
}

impl<'a> CaseTable<'a> {
    /// Returns the index of an outcome's test case, and adds a row if the case is new.
    fn index(
        &mut self,
        outcome: &'a Outcome,
        fault: &BTreeMap<&str, &str>,
        requirements: &BTreeMap<&str, usize>,
    ) -> usize {
        *self.known.entry(&outcome.case).or_insert_with(|| {
            let tested: Vec<usize> = outcome
                .requirements
                .iter()
                .filter_map(|id| requirements.get(id.as_str()).copied())
                .collect();
            let fault = fault.get(outcome.case.as_str()).copied().unwrap_or("");
            let group = groups::of(&outcome.case);
            self.rows.push(json!([outcome.case, fault, tested, group]));
            self.rows.len() - 1
        })
    }
}
