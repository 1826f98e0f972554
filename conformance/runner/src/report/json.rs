//! The report as JSON. `report.schema.json` and `interop.schema.json` describe its two forms.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::about::About;
use super::trace::lines_of_pass;
use super::{adapter, common_causes, console, datagram, facts};
use crate::cases::Case;
use crate::run::details::Details;
use crate::run::{Coverage, Mode, NotRun, Outcome, OutcomeStatus, Part, Results, StatusCounts};
use crate::spec::groups;
use crate::spec::requirements::{self, Requirement};
use crate::verdict::{LoggedDatagram, Verdict};

/// How many datagrams are kept of a test case that passed, half from its start and half from its
/// end.
const PASSED_DATAGRAMS: usize = 8;

/// How many bytes are kept of each datagram of a test case that passed.
const PASSED_BYTES: usize = 1_400;

/// Builds the report. `cases` must include the test cases of the run.
pub fn report(results: &Results, about: &About, cases: &[Case]) -> Value {
    if results.mode == Mode::Interop {
        return interop_report(results, about);
    }

    let faults: BTreeMap<&str, &str> =
        cases.iter().map(|case| (case.id.as_str(), case.fault.as_str())).collect();
    // Finding the program takes system calls, which thousands of outcomes should not repeat.
    let program = facts::program();
    let replay = &|outcome: &Outcome| format!("{program} {}", outcome.replay_arguments(about.seed));
    let outcomes: Vec<Value> = results
        .outcomes
        .iter()
        .map(|outcome| describe(outcome, faults.get(outcome.case.as_str()).copied(), replay))
        .collect();
    json!({
        "report": 1,
        "about": about.to_json(),
        "seconds": results.took.as_secs_f64(),
        "exitStatus": results.exit_status(),
        "counts": StatusCounts::of(results),
        "implementations": implementations(results),
        "profiles": results.profiles,
        "coverage": coverage(results),
        "requirements": requirements::all().iter().map(requirement).collect::<Vec<_>>(),
        "outcomes": outcomes,
        "commonCauses": common_causes(results),
        "notRun": results.not_run,
        "staleKnownFailures": results.stale,
        "warnings": adapter::with_warnings(results),
        "passedOnlyWhenRepeated": retried(results),
    })
}

fn coverage(results: &Results) -> Vec<Value> {
    let describe = |coverage: &Coverage| {
        let rest = coverage.rest.as_ref().map(|rest| format!("{} {rest}", facts::program()));
        merged(json!(coverage), json!({"playRest": rest}))
    };
    results.coverage.iter().map(describe).collect()
}

fn interop_report(results: &Results, about: &About) -> Value {
    let (unavailable, not_run): (Vec<&NotRun>, Vec<&NotRun>) =
        results.not_run.iter().partition(|part| part.what == Part::Everything);
    let unavailable = unavailable.iter().map(|NotRun { implementation, why, asked, .. }| {
        json!({"implementation": implementation, "reason": why, "isRequired": !asked})
    });
    json!({
        "interopReport": 1,
        "about": about.to_json(),
        "seconds": results.took.as_secs_f64(),
        "exitStatus": results.exit_status(),
        "counts": StatusCounts::of(results),
        "cells": Vec::from_iter(results.outcomes.iter().map(|outcome| cell(outcome, about.seed))),
        "unavailable": Vec::from_iter(unavailable),
        "notRun": Vec::from_iter(not_run.iter().map(|part| &part.why)),
        "staleKnownFailures": results.stale,
        "warnings": results.warnings(),
    })
}

/// Describes one scenario in one cluster.
fn cell(outcome: &Outcome, seed: u64) -> Value {
    let first = outcome.first_attempt.as_deref();
    let replay = facts::replay_command(outcome, seed);
    let fields = json!({
        "id": outcome.case,
        "status": outcome.status(),
        "seconds": outcome.took.as_secs_f64(),
        "reason": Details::of(outcome).reason,
        "known": outcome.known_failure,
        "note": outcome.notes(),
        "firstAttempt": first.map(|first| Details::of(first).reason),
        "firstAttemptCell": first.map(|first| cell(first, seed)),
        "repeat": replay,
        "replay": replay,
    });
    merged(merged(fields, attempts(outcome)), json!(outcome.cluster))
}

/// Returns the fields `attempts` and `unconfirmed`, unless they would be empty.
fn attempts(outcome: &Outcome) -> Value {
    let seen =
        |attempt: &Outcome| json!({"violated": attempt.violated(), "summary": attempt.summary()});
    let attempts = outcome.attempts.iter().map(|attempt| {
        merged(
            seen(&attempt.outcome),
            json!({"result": attempt.result.name(), "slowdown": attempt.leniency.slowdown()}),
        )
    });
    let unconfirmed = outcome.unconfirmed().into_iter().map(seen);
    let fields = [("attempts", Vec::from_iter(attempts)), ("unconfirmed", unconfirmed.collect())];
    fields.into_iter().filter(|(_, items)| !items.is_empty()).collect()
}

/// Adds the fields of the object `more` to the object `value`.
fn merged(mut value: Value, more: Value) -> Value {
    if let (Value::Object(fields), Value::Object(more)) = (&mut value, more) {
        fields.extend(more);
    }
    value
}

/// Describes each pass after a retry in one line.
pub(super) fn retried(results: &Results) -> Vec<String> {
    results.retried().map(|(outcome, retry)| console::retried(outcome, retry)).collect()
}

/// Lists the implementations, with their adapters' descriptions and the arguments that select them.
pub fn implementations(results: &Results) -> Vec<Value> {
    let tested = results
        .outcomes
        .iter()
        .map(|outcome| (&*outcome.implementation, Some(&*outcome.arguments)));
    let not_run = results.not_run.iter().map(|part| (&*part.implementation, None));

    let mut arguments: Vec<(&str, Option<&str>)> = Vec::new();
    for (name, given) in tested.chain(not_run) {
        if arguments.iter().all(|(known, _)| *known != name) {
            arguments.push((name, given));
        }
    }

    let describe = |(name, arguments)| {
        let says = results.descriptions.get(name);
        json!({"name": name, "says": says, "arguments": arguments})
    };
    arguments.into_iter().map(describe).collect()
}

/// Describes one requirement of the specification.
pub fn requirement(requirement: &Requirement) -> Value {
    let mut value = json!({
        "id": requirement.id,
        "profile": requirement.profile,
        "keyword": requirement.keyword.name(),
        "chapter": requirement.chapter,
        "title": requirement.title,
        "sentence": requirement.sentence,
    });
    if let Some(untested) = requirements::untested_reason(&requirement.id) {
        value["untested"] = json!({"kind": untested.kind.name(), "reason": untested.reason});
    }
    value
}

fn describe(outcome: &Outcome, fault: Option<&str>, replay: &dyn Fn(&Outcome) -> String) -> Value {
    let (kept, left_out) = shown(outcome, PASSED_DATAGRAMS);
    let longest = if is_brief(outcome) { PASSED_BYTES } else { usize::MAX };
    let datagrams = Vec::from_iter(kept.into_iter().map(|logged| datagram::value(logged, longest)));
    let mut value = json!({
        "implementation": outcome.implementation,
        "through": outcome.needs.name(),
        "case": outcome.case,
        "group": groups::of(&outcome.case),
        "fault": fault,
        "requirements": outcome.requirements,
        "verdict": outcome.status(),
        "milliseconds": outcome.took.as_secs_f64() * 1_000.0,
        "datagrams": datagrams,
        "datagramsLeftOut": left_out,
        "replay": replay(outcome),
    });

    if let Some(description) = &outcome.description {
        value["description"] = json!(description);
    }
    let script = lines_of_pass(outcome);
    if !script.is_empty() {
        value["steps"] = json!(script);
    }
    if let Some(suspicion) = adapter::suspicion(outcome) {
        value["adapter"] = json!(suspicion);
    }
    if let Verdict::Fail(violation) = &outcome.verdict {
        value["evidence"] =
            violation.evidence.iter().map(|logged| datagram::value(logged, longest)).collect();
    }

    for (requirement, count) in &outcome.checked.sequences {
        value["sequences"][requirement.as_str()] = json!(count);
    }
    let findings = outcome.findings().map(|(finding, alone)| {
        let check = finding.check.to_string();
        let fields =
            json!({"check": check, "verdict": alone.status(), "foundIn": finding.sequences});
        merged(fields, json!(Details::of(&alone)))
    });
    let findings = Vec::from_iter(findings);
    if !findings.is_empty() {
        value["findings"] = json!(findings);
    }
    if let Some(shortfall) = &outcome.checked.model.shortfall {
        value["unfinished"] = json!(shortfall.reason());
    }

    if let Some(first) = &outcome.first_attempt {
        value["firstAttempt"] = describe(first, fault, replay);
    }
    merged(merged(value, attempts(outcome)), json!(Details::of(outcome)))
}

/// Returns the datagrams to show, and the number omitted from the middle. A test case that passed
/// shows at most `most` datagrams.
pub fn shown(outcome: &Outcome, most: usize) -> (Vec<&LoggedDatagram>, usize) {
    let all = &outcome.transcript;
    if !is_brief(outcome) || all.len() <= most {
        return (all.iter().collect(), 0);
    }
    let half = most / 2;
    let kept = all[..half].iter().chain(&all[all.len() - half..]);
    (kept.collect(), all.len() - 2 * half)
}

/// Whether the datagrams are abridged. Thousands of test cases pass, and few readers need theirs.
fn is_brief(outcome: &Outcome) -> bool {
    matches!(outcome.status(), OutcomeStatus::Pass | OutcomeStatus::Skipped)
}
