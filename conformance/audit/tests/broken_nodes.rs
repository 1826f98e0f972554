//! The deliberately broken nodes of the audit.

use std::collections::BTreeSet;

use conformance_allocator as _;
use conformance_audit::mutants::{self, Mutant, Severity};
use conformance_audit::{self as audit, Base, Fault, Silent, Way};
use conformance_runner::cases::{self, Case};
use conformance_runner::implementation::{self, build::checkout};
use conformance_runner::run;
use conformance_runner::spec::requirements;
use conformance_runner::verdict::Verdict;

/// Fails with a list where there is anything on it.
fn assert_none(what: &str, found: &[String]) {
    assert!(found.is_empty(), "{} {what}:\n{}", found.len(), found.join("\n"));
}

#[test]
fn every_fault_applies_to_its_nodes_and_breaks_a_requirement_that_exists() {
    let repository = checkout().expect("a checkout");
    let mut wrong = Vec::new();
    for fault in audit::read(&repository).expect("a collection of faults") {
        let nodes = Base::ALL.into_iter().filter(|node| fault.is_for(*node));
        wrong.extend(nodes.filter_map(|node| fault.apply(&repository, node).err()));

        let broken = std::iter::once(&fault.breaks).chain(&fault.also);
        let unknown = broken.filter(|id| requirements::find(id).is_none());
        wrong.extend(unknown.map(|id| format!("`{}` breaks {id}", fault.name)));
    }
    assert_none("faults are out of date", &wrong);
}

#[test]
fn the_file_of_the_audited_node_claims_every_profile() {
    let file = checkout().expect("a checkout").join("implementations/python.toml");
    let claimed = implementation::read(&file).expect("the file of the Python node").profiles;
    assert_eq!(BTreeSet::from_iter(claimed), BTreeSet::from_iter(requirements::profiles()));
}

#[test]
fn every_testable_must_has_a_fault() {
    let faults = audit::read(&checkout().expect("a checkout")).expect("a collection of faults");
    let broken: BTreeSet<&str> = faults.iter().map(|fault| fault.breaks.as_str()).collect();
    let missing: Vec<String> = requirements::all()
        .iter()
        .filter(|requirement| requirement.keyword.is_absolute())
        .filter(|requirement| requirements::untested_reason(&requirement.id).is_none())
        .filter(|requirement| !broken.contains(requirement.id.as_str()))
        .map(|requirement| requirement.id.clone())
        .collect();
    assert_none("requirements have no broken node in conformance/audit/faults", &missing);
}

fn find(fault: &Fault, case: &str, omitted: &[&str]) -> Result<audit::FirstFailure, String> {
    let suite = cases::quick(1);
    let cases: Vec<&Case> = suite.iter().filter(|candidate| candidate.id == case).collect();
    audit::find(&checkout().unwrap(), &cases, Way::Udp(Base::Python), Some(fault), omitted)
}

fn first_fault(requirement: &str) -> Fault {
    let faults = audit::read(&checkout().unwrap()).unwrap();
    faults.into_iter().find(|fault| fault.breaks == requirement).unwrap()
}

#[test]
fn a_broken_python_node_that_does_not_start_is_an_error_and_not_a_find() {
    let typo = Fault { new: "(((".to_owned(), ..first_fault("MGP1-FRM-001") };
    let error = find(&typo, "MGP1-LIV-001/plain-ping", &[]).unwrap_err();
    assert!(error.contains("SyntaxError"), "{error}");
}

#[test]
fn a_python_fault_that_needs_an_omitted_placeholder_leaves_its_profile_partial() {
    let found =
        find(&first_fault("MGP1-LIV-007"), "MGP1-LIV-007/full-lists", &["max_members"]).unwrap();
    assert_eq!(found.case, None);
    assert!(found.is_partial);
}

#[test]
fn a_timeline_over_udp_fails_a_broken_python_node_and_passes_the_correct_one() {
    // This timeline needs no loopback address besides 127.0.0.1.
    const CASE: &str = "MGP1-STO-006/similar-keys/over-udp";
    const FAULT: &str = "lets keys that differ only in case compete";
    let repository = checkout().unwrap();
    let suite = cases::quick(1);
    let cases: Vec<&Case> = suite.iter().filter(|case| case.id == CASE).collect();

    let verdict = |fault: Option<&Fault>| {
        let copy = audit::Copy::new(&repository, fault).unwrap();
        let node = [copy.implementation.clone()];
        // The other tests load the machine, and a timeline that is always late is skipped.
        let mut verdicts = (0..10)
            .map(|_| run::run(&node, &cases, 1, &Silent).outcomes.remove(0).verdict().clone());
        verdicts
            .find(|verdict| !matches!(verdict, Verdict::Skipped(_)))
            .expect("an attempt without delays")
    };

    assert_eq!(verdict(None), Verdict::Pass);

    let fault =
        audit::read(&repository).unwrap().into_iter().find(|fault| fault.name == FAULT).unwrap();
    let Verdict::Fail(failure) = verdict(Some(&fault)) else { panic!("no failure") };
    assert_eq!(failure.requirement, "MGP1-STO-006");
    // In a late attempt, the checks of the node's history find the bug, and they list no steps.
    assert!(!failure.evidence.is_empty(), "{failure:?}");
}

#[test]
fn the_random_seed_alone_selects_the_python_mutants() {
    let sample = |count, seed| mutants::sample(&checkout().unwrap(), count, seed).unwrap().mutants;
    let ten = sample(10, 7);
    assert_eq!(sample(20, 7)[..10], ten);
    assert_ne!(sample(10, 8), ten);
}

/// The script parses each mutant that it selects, and fails on a syntax error.
#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn every_python_mutant_parses_applies_and_differs_from_the_node() {
    let repository = checkout().unwrap();
    let all = mutants::sample(&repository, usize::MAX, 7).unwrap();
    assert!(all.population > 1_000);
    assert_eq!(all.mutants.len(), all.population);
    for mutant in all.mutants {
        assert_ne!(mutant.old, mutant.new, "{}", mutant.name);
        Fault::from(mutant).apply(&repository, Base::Python).unwrap();
    }
}

/// Returns the severities without and with the model, if only these test cases exist.
fn measure(mutant: &Mutant, ids: &[&str]) -> (Severity, Severity) {
    let mut cases = cases::quick(1);
    cases.retain(|case| ids.contains(&case.id.as_str()));
    assert_eq!(cases.len(), ids.len());
    let measured = mutants::measure(&checkout().unwrap(), &cases, Some(mutant)).unwrap();
    (measured.without_model.severity, measured.with_model.severity)
}

fn in_receive(old: &str, new: &str) -> Mutant {
    let [name, file, old, new] = ["", "_protocol/machine/receive.py", old, new].map(str::to_owned);
    Mutant { name, file, old, new }
}

const FIRST_MEMBER: &str = "MGP1-LIV-003/first-member";

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_python_mutant_that_violates_a_must_is_found_through_the_adapter_or_over_udp() {
    let ignores_answers = in_receive("_on_answer(node, m, probe_sent)", "pass");
    assert_eq!(measure(&ignores_answers, &[FIRST_MEMBER]), (Severity::Fail, Severity::Fail));

    let wrong_ping_id = in_receive(
        r#"udp_source, "PONG", ping_id=m.ping_id"#,
        r#"udp_source, "PONG", ping_id="x""#,
    );
    let over_udp = measure(&wrong_ping_id, &["MGP1-LIV-001/plain-ping"]);
    assert_eq!(over_udp, (Severity::Fail, Severity::Fail));
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn a_python_mutant_that_only_the_model_notices_survives_without_the_model() {
    let forgets_counters =
        in_receive("node.counters.update(skip.reason for skip in skipped)", "pass");
    let (without, with) = measure(&forgets_counters, &[FIRST_MEMBER, "MGP1-ERR-004/sequences-1"]);
    assert_eq!(without, Severity::Pass);
    assert!(with > Severity::Pass);
}

#[test]
fn a_python_mutant_that_does_not_start_is_counted_as_an_error() {
    let broken = in_receive("from .state import State", "raise SystemExit(1)");
    assert_eq!(measure(&broken, &[FIRST_MEMBER]), (Severity::Error, Severity::Error));
}
