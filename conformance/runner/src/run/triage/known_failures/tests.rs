use std::time::Duration;

use super::stale::stale_failures;
use super::*;
use crate::cases::{CaseKind, Needs};
use crate::run::outcome::cluster_evidence::{Blame, ClusterEvidence};
use crate::run::outcome::status::OutcomeStatus;
use crate::spec::requirements::RequirementId;
use crate::verdict::Origin;

pub(super) fn outcome(case: &str, verdict: Verdict) -> Outcome {
    Outcome { case: case.to_owned(), ..Outcome::empty("n", Needs::Wire, verdict, Duration::ZERO) }
}

/// Returns an entry without a requirement.
pub(super) fn entry_for(case: &str) -> KnownFailure {
    KnownFailure {
        case: case.to_owned(),
        reason: "not yet".to_owned(),
        place: "n.toml:7".to_owned(),
        requirement: None,
        crashes: false,
    }
}

/// Returns the known failures of a file with one entry.
fn known(case: &str) -> Vec<KnownFailure> {
    vec![entry_for(case)]
}

pub(super) const IDS: [&str; 2] = ["MGP1-FRM-010/a", "MGP1-FRM-010/b"];

#[test]
fn an_entry_whose_case_passes_is_stale_and_shows_the_lines_to_remove() {
    let outcomes = [outcome(IDS[0], Verdict::Pass)];
    let stale = stale_failures(&known("MGP1-FRM-010"), "n", &outcomes, IDS.into_iter());
    let line = stale[0].to_string();
    assert!(line.starts_with("n.toml:7: "), "{line}");
    assert!(line.contains(r#"case = "MGP1-FRM-010""#), "{line}");
}

#[test]
fn only_an_entry_that_matches_no_case_of_the_suite_is_stale() {
    let stale = |case| stale_failures(&known(case), "n", &[], IDS.into_iter()).len();
    assert_eq!(stale("MGP1-NON-*"), 1);
    assert_eq!(stale("MGP1-FRM-010/b"), 0);
}

#[test]
fn run_and_interop_each_ignore_the_entries_of_the_other() {
    let stale =
        |case, ids: &[&str]| stale_failures(&known(case), "n", &[], ids.iter().copied()).len();
    assert_eq!(stale("interop/leave", &IDS), 0);
    assert_eq!(stale("MGP1-FRM-010", &["interop/leave"]), 0);
    assert_eq!(stale("interop/leave/java+n", &["interop/leave"]), 0);
    assert_eq!(stale("interop/levae/java+n", &["interop/leave"]), 1);
}

#[test]
fn an_interop_entry_may_name_the_cluster_in_any_order() {
    for case in ["interop/join/rust+n", "interop/join/n+rust", "interop/join/rust + n"] {
        assert!(entry_for(case).names("interop/join/n+rust"), "{case}");
        assert!(!entry_for(case).names("interop/join/java+n"), "{case}");
    }
}

fn entry_with(case: &str, requirement: &str) -> KnownFailure {
    KnownFailure { requirement: Some(requirement.to_owned()), ..entry_for(case) }
}

fn violates(case: &str, requirement: &str) -> Outcome {
    outcome(case, Verdict::fail(requirement, "x", "y"))
}

/// Returns the outcome that a run reports for a node with these entries.
fn settled(entries: &[KnownFailure], mut outcome: Outcome) -> Outcome {
    apply_known_failures(&mut outcome, entries);
    settle_known_failures(entries, "n", std::slice::from_mut(&mut outcome));
    outcome
}

fn is_known(entry: &KnownFailure, outcome: Outcome) -> bool {
    settled(std::slice::from_ref(entry), outcome).status() == OutcomeStatus::Known
}

#[test]
fn an_entry_covers_no_other_case() {
    assert!(!is_known(&entry_for(IDS[0]), violates(IDS[1], "MGP1-FRM-010")));
}

#[test]
fn an_entry_without_a_requirement_covers_only_the_own_requirement_of_each_case() {
    for pattern in [IDS[0], "MGP1-FRM-*", "*"] {
        assert!(is_known(&entry_for(pattern), violates(IDS[0], "MGP1-FRM-010")));
        assert!(!is_known(&entry_for(pattern), violates(IDS[0], "MGP1-FRM-002")));
    }
}

#[test]
fn an_entry_with_a_requirement_covers_no_inconclusive_result() {
    let inconclusive = || outcome(IDS[0], Verdict::inconclusive("x", "y"));
    assert!(is_known(&entry_for(IDS[0]), inconclusive()));
    assert!(!is_known(&entry_with(IDS[0], "MGP1-FRM-010"), inconclusive()));
}

#[test]
fn an_entry_for_a_symptom_does_not_cover_its_cause() {
    let origin = Origin::Traced { symptom: RequirementId::new("MGP1-NET-004") };
    let traced = Violation { origin, ..Violation::new("MGP1-LIV-009", "x", "y") };
    let traced = outcome(IDS[0], Verdict::Fail(Box::new(traced)));

    assert!(is_known(&entry_with(IDS[0], "MGP1-LIV-009"), traced.clone()));
    assert!(!is_known(&entry_with(IDS[0], "MGP1-NET-004"), traced));
}

fn found_in_history(requirement: &str) -> Outcome {
    let violation = Violation { history_check: Some(0), ..Violation::new(requirement, "x", "y") };
    outcome("MGP1-LIV-001/other", Verdict::Fail(violation.into()))
}

#[test]
fn the_history_may_show_a_listed_bug_in_any_case_but_no_other_bug() {
    assert!(is_known(&entry_for(IDS[0]), found_in_history("MGP1-FRM-010")));
    assert!(!is_known(&entry_for(IDS[0]), found_in_history("MGP1-SYN-001")));
    assert!(!is_known(&entry_for("MGP1-FRM-*"), found_in_history("MGP1-FRM-010")));
}

#[test]
fn an_entry_is_not_stale_while_the_history_shows_its_bug_in_another_case() {
    let outcomes = [outcome(IDS[0], Verdict::Pass), found_in_history("MGP1-FRM-010")];
    assert_eq!(stale_failures(&known(IDS[0]), "n", &outcomes, IDS.into_iter()), []);
}

#[test]
fn a_timeline_that_passes_over_udp_gives_a_warning_instead_of_making_an_entry_stale() {
    const TIMELINE: &str = "MGP1-LIV-008/suspect/over-udp";
    let entries = known("MGP1-LIV-008/suspect");
    let kind = CaseKind::TimelineOverUdp;
    let mut outcomes = [Outcome { kind, ..outcome(TIMELINE, Verdict::Pass) }];

    assert_eq!(stale_failures(&entries, "n", &outcomes, [TIMELINE].into_iter()), []);
    assert_eq!(settle_known_failures(&entries, "n", &mut outcomes).len(), 1);
}

const CELL: &str = "interop/leave/n+rust";

fn failed_cluster(violations: &[Violation]) -> Outcome {
    let blame = |violation: &Violation| Blame::new("n", "n-1", violation.clone());
    let cluster = ClusterEvidence {
        nodes: vec!["n".to_owned(), "rust".to_owned()],
        findings: violations.iter().map(blame).collect(),
        ..ClusterEvidence::default()
    };
    Outcome {
        cluster: Some(Box::new(cluster)),
        further_proofs: violations.iter().filter(|found| found.is_certain()).cloned().collect(),
        ..outcome(CELL, Verdict::ClusterFailed("no".to_owned()))
    }
}

#[test]
fn an_interop_entry_without_a_requirement_covers_the_failed_step_but_no_proof() {
    let entry = entry_for("interop/leave");
    assert!(is_known(&entry, failed_cluster(&[])));
    assert!(is_known(&entry, failed_cluster(&[Violation::new("MGP1-LIV-019", "x", "y")])));
    assert!(!is_known(&entry, failed_cluster(&[Violation::proven("MGP1-FRM-002", "x", "y")])));
}

#[test]
fn each_requirement_that_a_cluster_violates_needs_an_entry() {
    let ids = ["MGP1-LIV-019", "MGP1-STO-006"];
    let failure = failed_cluster(&ids.map(|id| Violation::new(id, "x", "y")));
    let entries = ids.map(|id| entry_with(CELL, id));

    assert!(!is_known(&entries[0], failure.clone()));
    assert_eq!(settled(&entries, failure).status(), OutcomeStatus::Known);
}

/// Returns the status of a case whose listed failure shows an invalid datagram, and which also
/// proves a violation of `further`.
fn status_after_invalid_datagram(
    listed: &str,
    direction: Direction,
    further: &str,
) -> &'static str {
    let evidence = vec![LoggedDatagram { at_ms: 0, direction, peer: None, bytes: b"{".to_vec() }];
    let failure = Violation { evidence, ..Violation::proven(listed, "x", "y") };

    let mut failure = outcome(IDS[0], Verdict::Fail(Box::new(failure)));
    failure.further_proofs.push(Violation::proven(further, "x", "y"));
    settled(&[entry_with(IDS[0], listed)], failure).status().name()
}

#[test]
fn a_known_failure_to_reject_a_datagram_covers_the_effects_of_that_datagram() {
    let status =
        |further| status_after_invalid_datagram("MGP1-FRM-010", Direction::Received, further);
    assert_eq!(status("MGP1-LIV-001"), "known");
    assert_eq!(status("MGP1-LIV-002"), "known");
    assert_eq!(status("MGP1-FRM-002"), "fail", "a wrong format is no effect of the datagram");
}

#[test]
fn a_known_failure_of_a_rule_about_rejection_covers_effects_even_if_it_shows_only_the_answer() {
    let status = |listed| status_after_invalid_datagram(listed, Direction::Sent, "MGP1-LIV-001");
    assert_eq!(status("MGP1-ERR-002"), "known");
    assert_eq!(status("MGP1-SEA-003"), "known");
}

#[test]
fn another_known_failure_that_shows_an_invalid_datagram_covers_no_effects() {
    let status =
        |listed, direction| status_after_invalid_datagram(listed, direction, "MGP1-LIV-002");
    assert_eq!(status("MGP1-ERR-004", Direction::Received), "fail");
    assert_eq!(status("MGP1-JSN-003", Direction::Sent), "fail");
}

#[test]
fn a_known_failure_hides_no_proof_about_a_requirement_that_no_entry_names() {
    let reported = |requirements: &[&str]| {
        let entries = Vec::from_iter(requirements.iter().map(|id| entry_with(IDS[0], id)));
        let mut failure = violates(IDS[0], "MGP1-FRM-010");
        failure.further_proofs.push(Violation::proven("MGP1-LIV-001", "x", "y"));
        let outcome = settled(&entries, failure);
        (outcome.status().name(), outcome.violated()[0])
    };

    assert_eq!(reported(&["MGP1-FRM-010"]), ("fail", "MGP1-LIV-001"));
    assert_eq!(reported(&["MGP1-FRM-010", "MGP1-LIV-001"]), ("known", "MGP1-FRM-010"));
}
