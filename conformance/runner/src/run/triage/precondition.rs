//! Traces the failure of a test case to a basic requirement on which the case relies.
//!
//! Many cases need a DEAD member or a merged entry before they reach their own rule, or read their
//! result from a member's state. A failure is blamed on such a *precondition* only if two
//! independent signs agree:
//!
//! 1. When the case runs again under the model, the first violation is about the precondition.
//!    The model cannot replay a cluster or a case over UDP, so such a case marks the failures
//!    that may be symptoms, and the table names the case as a *dependent*.
//! 2. The node also fails a *control*, which is a plain test case of that precondition.
//!
//! The first sign alone would blame a timer for a message that wrongly counted as a sign of life. The
//! control alone would blame one bug for every other bug of the node.
//!
//! For a new precondition, extend the table instead of adding a mechanism to a case.

use std::sync::LazyLock;

use crate::cases::{self, Case, CaseKind, Needs, Procedure, glob::matches};
use crate::checks::record;
use crate::implementation::Adapter;
use crate::oracle::model::Finding;
use crate::run::outcome::part::Part;
use crate::sequences::{ModelOpinion, replay_under_model};
use crate::spec::requirements::RequirementId;
use crate::verdict::{CaseError, Origin, Verdict, Violation};

/// A requirement that the cases of other requirements rely on.
struct Precondition {
    requirement: &'static str,
    /// Checks of the model about other requirements, which a violation can fail first.
    symptoms: &'static [&'static str],
    /// Patterns for the test cases that show a violation with nothing else involved.
    controls: &'static [&'static str],
    /// A pattern for the cases that rely on the requirement, and that the model cannot replay.
    dependents: Option<&'static str>,
}

const fn precondition(requirement: &'static str, controls: &'static [&str]) -> Precondition {
    Precondition { requirement, symptoms: &[], controls, dependents: None }
}

/// One of the SHOULDs that work together to save the writes of a node that stops. Its own cases are
/// its controls.
const fn saves_writes(requirement: &'static [&str; 1]) -> Precondition {
    Precondition { dependents: Some("MGP1-REC-*"), ..precondition(requirement[0], requirement) }
}

const PRECONDITIONS: &[Precondition] = &[
    Precondition {
        symptoms: &["MGP1-NET-002/full-answer"],
        ..precondition("MGP1-LIV-002", &["MGP1-LIV-002/lacking", "MGP1-LIV-002/recent-entries"])
    },
    Precondition {
        symptoms: &["MGP1-LIV-012/period"],
        ..precondition("MGP1-LIV-008", &["MGP1-LIV-008/suspect", "MGP1-LIV-008/heartbeat"])
    },
    precondition("MGP1-LIV-009", &["MGP1-LIV-009/dead"]),
    precondition("MGP1-LIV-010", &["MGP1-LIV-010/leave", "MGP1-LIV-010/restart"]),
    // The timelines of the three timers also show a state that changes too early.
    Precondition {
        symptoms: &["MGP1-LIV-013/early"],
        ..precondition(
            "MGP1-LIV-011",
            &["MGP1-LIV-008/suspect", "MGP1-LIV-009/dead", "MGP1-LIV-010/leave"],
        )
    },
    precondition("MGP1-LIV-012", &["MGP1-LIV-012/healthy"]),
    precondition("MGP1-LIV-016", &["MGP1-LIV-016/removed"]),
    Precondition {
        dependents: Some("*/datagrams"),
        ..precondition(
            "MGP1-STO-006",
            &["MGP1-STO-006/timestamp", "MGP1-STO-006/tie-*", "MGP1-STO-006/newer-entry"],
        )
    },
    precondition("MGP1-STO-008", &["MGP1-STO-008/clock", "MGP1-STO-008/ahead"]),
    saves_writes(&["MGP1-REC-002"]),
    saves_writes(&["MGP1-REC-010"]),
    saves_writes(&["MGP1-REC-001"]),
    saves_writes(&["MGP1-REC-009"]),
    saves_writes(&["MGP1-REC-008"]),
    saves_writes(&["MGP1-REC-014"]),
    saves_writes(&["MGP1-SYN-008"]),
];

static CONTROLS: LazyLock<Vec<Case>> = LazyLock::new(|| {
    let is_control =
        |case: &Case| PRECONDITIONS.iter().any(|precondition| precondition.has_control(case));
    cases::quick(1).into_iter().filter(is_control).collect()
});

/// Returns the verdict of an adapter case, with a broken precondition under its own requirement.
/// A warning only names the precondition, because it must not change the exit status.
pub(in crate::run) fn blame_precondition(
    verdict: Verdict,
    case: &Case,
    profiles: &[String],
    adapter: &mut dyn Adapter,
) -> Verdict {
    let Verdict::Fail(symptom) = &verdict else { return verdict };
    if symptom.origin == Origin::MayBeSymptom {
        return blame_dependent(verdict, case, |control| run(control, adapter));
    }

    // The findings of sequences already come from the model, and a crash needs no other cause.
    let is_final = case.needs == Needs::Codec
        || case.kind == CaseKind::Sequences
        || symptom.requirement == "MGP1-ERR-004";
    let cause = if is_final { None } else { cause(case, profiles, adapter) };
    match cause.filter(|cause| cause.requirement != symptom.requirement) {
        None => verdict,
        // The precondition is a MUST, so blaming it would turn this warning into a failure.
        Some(Violation { requirement, .. }) if symptom.is_warning() => {
            let note = format!("the case relies on {requirement}, which the node violates");
            let mut warning = symptom.clone();
            warning.trace.notes.push(note);
            Verdict::Fail(warning)
        }
        // The model and a control agree, so the case has only seen a consequence.
        Some(mut cause) => {
            cause.trace.clone_from(&symptom.trace);
            cause.trace.notes.push(format!(
                "the model saw that violation in one of the case's nodes; the case relies on this \
                 rule, so its check of {} failed too: expected {}, got {}",
                symptom.requirement, symptom.expected, symptom.actual
            ));
            cause.origin = Origin::Traced { symptom: symptom.requirement };
            Verdict::Fail(Box::new(Violation { evidence: symptom.evidence.clone(), ..cause }))
        }
    }
}

/// Blames a dependent's failure on the first of its preconditions whose control fails too.
pub(in crate::run) fn blame_dependent(
    verdict: Verdict,
    case: &Case,
    mut run: impl FnMut(&Case) -> Verdict,
) -> Verdict {
    let Verdict::Fail(symptom) = verdict else { return verdict };
    if symptom.origin != Origin::MayBeSymptom {
        return Verdict::Fail(symptom);
    }

    let mut candidates =
        Vec::from_iter(PRECONDITIONS.iter().filter(|candidate| candidate.has_dependent(case)));
    // If the requirement that the case itself reported is a candidate, it is the likeliest cause.
    candidates.sort_by_key(|candidate| symptom.requirement != candidate.requirement);

    for candidate in candidates {
        let requirement = RequirementId::new(candidate.requirement);
        for control in candidate.controls(Part::of(case.needs)) {
            let blamed = match run(control) {
                // A warning keeps its own evidence, and changes only its requirement.
                Verdict::Fail(_) if symptom.is_warning() => Violation { requirement, ..*symptom },
                // The control shows the bug with nothing else involved, so its evidence is clearer.
                Verdict::Fail(mut cause) if cause.requirement == requirement => {
                    let id = &control.id;
                    cause
                        .trace
                        .notes
                        .push(format!("this is the failure of {id}, on which the case relies"));
                    Violation { origin: Origin::Traced { symptom: symptom.requirement }, ..*cause }
                }
                // For example, the adapter lacks `stop`, so its nodes cannot hand off their writes.
                Verdict::Skipped(reason) if symptom.is_warning() => {
                    return CaseError::skipped_despite(&symptom, &reason).into();
                }
                _ => continue,
            };
            return Verdict::Fail(Box::new(blamed));
        }
    }
    Verdict::Fail(symptom)
}

/// Returns the preconditions that can explain the violation of a MUST.
fn musts() -> impl Iterator<Item = &'static Precondition> {
    PRECONDITIONS.iter().filter(|precondition| {
        RequirementId::new(precondition.requirement).requirement().keyword.is_absolute()
    })
}

/// Returns the violation of a precondition on which a failed case relies.
fn cause(case: &Case, profiles: &[String], adapter: &mut dyn Adapter) -> Option<Violation> {
    let replay = |case, adapter: &mut dyn Adapter| {
        replay_under_model(adapter, profiles, |adapter| drop(run(case, adapter)))
    };
    let seen = replay(case, adapter);
    if let Some(cause) = confirmed(&seen, adapter) {
        return Some(cause);
    }

    // If the model cannot show the violation in the case itself, it may show it in a control.
    let is_candidate = |candidate: &&Precondition| match &seen {
        ModelOpinion::Violated(Finding { check, symptom, .. }) => {
            candidate.symptoms.contains(&&*check.to_string())
                || symptom.is_some_and(|first| first.requirement() == candidate.requirement)
        }
        ModelOpinion::NotCovered => case.requirements.iter().any(|id| id == candidate.requirement),
        ModelOpinion::NothingFound => false,
    };
    for precondition in musts().filter(is_candidate) {
        for control in precondition.controls(Part::Adapter) {
            if let Some(cause) = confirmed(&replay(control, adapter), adapter) {
                let actual = format!("in {}, {}", control.id, cause.actual);
                return Some(Violation { actual, ..cause });
            }
        }
    }
    None
}

/// Returns the violation that the model saw, if it is about a precondition whose control fails.
fn confirmed(seen: &ModelOpinion, adapter: &mut dyn Adapter) -> Option<Violation> {
    let ModelOpinion::Violated(Finding { check, expected, actual, .. }) = seen else { return None };
    let requirement = check.requirement();
    let precondition = musts().find(|precondition| requirement == precondition.requirement)?;

    let fails = |control| matches!(run(control, adapter), Verdict::Fail(_));
    if !precondition.controls(Part::Adapter).any(fails) {
        return None;
    }
    Some(Violation::new(&requirement, expected, actual))
}

/// Runs a case without giving the calling case credit for its checks.
fn run(case: &Case, adapter: &mut dyn Adapter) -> Verdict {
    match &case.procedure {
        Procedure::Adapter(procedure) => record(|| procedure(adapter)).0,
        Procedure::Wire(_) | Procedure::Timeline(_) => {
            Verdict::Error("this case needs a node process".to_owned())
        }
    }
}

impl Precondition {
    fn has_control(&self, case: &Case) -> bool {
        let is_plain = case.needs != Needs::Cluster && case.timeline().is_none();
        is_plain && self.controls.iter().any(|pattern| matches(pattern, &case.id))
    }

    fn has_dependent(&self, case: &Case) -> bool {
        self.dependents.is_some_and(|pattern| matches(pattern, &case.id))
    }

    fn controls(&self, part: Part) -> impl Iterator<Item = &'static Case> {
        CONTROLS.iter().filter(move |case| Part::of(case.needs) == part && self.has_control(case))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::{Value, json};

    use super::*;
    use crate::implementation::AdapterError;
    use crate::implementation::adapter::in_process::RustInProcess;
    use crate::spec::parameters;

    /// The Rust node, with a bug that changes each request.
    struct Faulty<F>(RustInProcess, F);

    impl<F: Fn(&mut Value) + Send> Adapter for Faulty<F> {
        fn request(&mut self, mut body: Value) -> Result<Value, AdapterError> {
            self.1(&mut body);
            self.0.request(body)
        }
    }

    /// Makes a timeout half a second longer than it is configured.
    fn late(timeout: &'static str) -> impl Fn(&mut Value) + Send {
        move |request| {
            if let Some(config) = request.get_mut("config") {
                let wanted = config[timeout].as_u64().unwrap_or(parameters::default(timeout));
                config[timeout] = json!(wanted + 500);
            }
        }
    }

    /// Violates MGP1-STO-011.
    fn ignores_max_entries(request: &mut Value) {
        if let Some(config) = request.get_mut("config") {
            config["maxEntries"] = json!(1_000);
        }
    }

    fn verdicts(patterns: &[&str], bug: impl Fn(&mut Value) + Send) -> Vec<Verdict> {
        let profiles = crate::spec::requirements::profiles();
        let mut adapter = Faulty(RustInProcess::default(), bug);
        let is_wanted = |case: &Case| {
            case.needs == Needs::Core && patterns.iter().any(|pattern| matches(pattern, &case.id))
        };

        let judge = |case: Case| {
            blame_precondition(run(&case, &mut adapter), &case, &profiles, &mut adapter)
        };
        cases::quick(1).into_iter().filter(is_wanted).map(judge).collect()
    }

    /// Returns each violated requirement, with the symptom that was traced to it.
    fn blamed(verdicts: &[Verdict]) -> BTreeSet<(&'static str, Option<&'static str>)> {
        let names = |verdict: &Verdict| match verdict {
            Verdict::Fail(violation) => {
                Some((violation.requirement.as_str(), violation.symptom().map(|id| id.as_str())))
            }
            _ => None,
        };
        verdicts.iter().filter_map(names).collect()
    }

    #[test]
    fn a_late_timer_is_blamed_for_the_failures_of_other_profiles() {
        let cases =
            ["MGP1-LIV-01*", "MGP1-LEG-004", "MGP1-LEA-001", "MGP1-NET-004", "*-through-nat"];
        for (timeout, requirement) in [
            ("suspectTimeout", "MGP1-LIV-008"),
            ("failureTimeout", "MGP1-LIV-009"),
            ("verifyTimeout", "MGP1-LIV-010"),
        ] {
            let blamed = blamed(&verdicts(&cases, late(timeout)));
            assert!(blamed.iter().all(|(id, _)| *id == requirement), "{timeout}: {blamed:?}");
            let is_about_nat = |id: &str| id.starts_with("MGP1-NET-");
            assert!(blamed.iter().any(|(_, symptom)| symptom.is_some_and(is_about_nat)));
        }
    }

    #[test]
    fn a_broken_precondition_turns_no_warning_into_a_failure() {
        let reason = "the case relies on MGP1-LIV-009, which the node violates".to_owned();
        let verdicts = verdicts(&["MGP1-REC-002/dead-member"], |request| {
            (0..4).for_each(|_| late("failureTimeout")(request));
        });
        let [Verdict::Fail(warning)] = &verdicts[..] else { panic!("{verdicts:?}") };
        assert!(warning.is_warning(), "{warning:?}");
        assert!(warning.trace.notes.contains(&reason), "{warning:?}");
    }

    #[test]
    fn a_second_bug_keeps_its_own_requirement() {
        let verdicts = verdicts(&["MGP1-STO-011/full"], |request| {
            late("failureTimeout")(request);
            ignores_max_entries(request);
        });
        assert_eq!(blamed(&verdicts), [("MGP1-STO-011", None)].into());
    }

    #[test]
    fn a_correct_timer_is_not_blamed_when_another_bug_keeps_a_member_alive() {
        let ignores_nat = |request: &mut Value| {
            if request["from"] == "127.0.0.1:9050" {
                request["from"] = json!("127.0.0.1:9001");
            }
        };
        let verdicts = verdicts(&["MGP1-NET-004/sign-of-life"], ignores_nat);
        assert_eq!(blamed(&verdicts), [("MGP1-NET-004", None)].into());
    }

    #[test]
    fn a_dependents_failure_is_blamed_on_a_precondition_only_if_the_control_fails_too() {
        let case =
            cases::quick(1).into_iter().find(|case| case.id == "MGP1-JSN-014/datagrams").unwrap();
        let blame = |control: Verdict| {
            let failure = Violation {
                origin: Origin::MayBeSymptom,
                ..Violation::new("MGP1-JSN-014", "x", "y")
            };
            blamed(&[blame_dependent(Verdict::Fail(Box::new(failure)), &case, |_| control.clone())])
        };

        assert_eq!(blame(Verdict::Pass), [("MGP1-JSN-014", None)].into());
        assert_eq!(
            blame(Verdict::fail("MGP1-STO-006", "x", "y")),
            [("MGP1-STO-006", Some("MGP1-JSN-014"))].into()
        );
    }

    #[test]
    fn every_control_is_a_case_that_a_correct_node_passes() {
        for pattern in PRECONDITIONS.iter().flat_map(|precondition| precondition.controls) {
            assert!(CONTROLS.iter().any(|case| matches(pattern, &case.id)), "{pattern}");
        }
        for control in
            PRECONDITIONS.iter().flat_map(|precondition| precondition.controls(Part::Adapter))
        {
            assert_eq!(run(control, &mut RustInProcess::default()), Verdict::Pass);
        }
    }
}
