use std::time::Duration;

use super::stale::{stale, stale_failures};
use super::*;
use crate::cases::Needs;
use crate::spec::requirements::RequirementId;

pub(super) fn outcome(case: &str, verdict: Verdict) -> Outcome {
    Outcome { case: case.to_owned(), ..Outcome::empty("n", Needs::Wire, verdict, Duration::ZERO) }
}

/// Returns an entry with neither a requirement nor a revision.
fn entry_for(case: &str) -> KnownFailure {
    KnownFailure {
        case: case.to_owned(),
        reason: "not yet".to_owned(),
        place: "n.toml:7".to_owned(),
        requirement: None,
        crashes: false,
        revision: None,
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
fn an_entry_of_a_release_covers_its_failure_under_the_new_requirement_but_nothing_else() {
    let mut entries = known("*");
    entries[0].requirement = Some("MGP1-STO-005".to_owned());
    let apply = |requirement, has_crashed| {
        let failure = outcome(IDS[0], Verdict::fail(requirement, "x", "y"));
        let mut failure = Outcome { has_crashed, ..failure };
        apply_known_failures(&mut failure, &entries);
        (failure.status(), failure.note.unwrap_or_default())
    };

    let (status, note) = apply("MGP1-STO-001", false);
    assert_eq!(status, OutcomeStatus::Known);
    assert!(note.contains("n.toml:7 to MGP1-STO-001"), "{note}");
    assert_eq!(apply("MGP1-STO-005", false), (OutcomeStatus::Known, String::new()));
    assert_eq!(apply("MGP1-STO-006", false).0, OutcomeStatus::Fail);
    assert_eq!(apply("MGP1-STO-001", true).0, OutcomeStatus::Fail);
}

#[test]
fn only_an_entry_of_a_release_covers_the_cause_of_a_symptom_that_the_model_used_to_name() {
    const CASE: &str = "MGP1-ERR-004/sequences-1";
    let status = |revision, violated| {
        let requirement = Some("MGP1-LEA-004".to_owned());
        let entry = KnownFailure { requirement, revision, ..entry_for(CASE) };
        let mut failure = outcome(CASE, Verdict::fail(violated, "x", "y"));
        apply_known_failures(&mut failure, [&entry]);
        failure.status()
    };

    assert_eq!(status(None, "MGP1-LEA-002"), OutcomeStatus::Known);
    assert_eq!(status(None, "MGP1-NET-002"), OutcomeStatus::Known);
    assert_eq!(status(None, "MGP1-LEA-003"), OutcomeStatus::Fail);
    assert_eq!(status(Some(EXACT_ENTRIES), "MGP1-LEA-002"), OutcomeStatus::Fail);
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

const ADDED: &str = "MGP1-FRM-010/added";
const CHANGED: &str = "MGP1-JSN-004/changed";

/// Returns a history whose second revision has added one case and changed another.
fn history() -> CaseRevisions {
    let text = format!("[[revisions]]\nrevision = 2\nadded = ['{ADDED}']\nchanged = ['{CHANGED}']");
    CaseRevisions::parse(&text).unwrap()
}

/// Returns the status of an outcome in a run in which the entry's own case still fails.
fn status(entry: &KnownFailure, outcome: Outcome) -> OutcomeStatus {
    let own = violates(&entry.case, entry.requirement.as_deref().unwrap_or("MGP1-FRM-010"));
    let mut outcomes = [outcome, own];
    settle(std::slice::from_ref(entry), "n", &mut outcomes, false, &history());
    outcomes[0].status()
}

fn violates(case: &str, requirement: &str) -> Outcome {
    outcome(case, Verdict::fail(requirement, "x", "y"))
}

#[test]
fn a_newer_case_may_find_a_listed_bug_again_but_no_other_bug() {
    let requirement = Some("MGP1-STO-006".to_owned());
    let entry = KnownFailure { requirement, ..entry_for(IDS[0]) };
    for case in [ADDED, CHANGED] {
        assert_eq!(status(&entry, violates(case, "MGP1-STO-006")), OutcomeStatus::Known);
        assert_eq!(status(&entry, violates(case, "MGP1-FRM-010")), OutcomeStatus::Fail);
        let crash = Outcome { has_crashed: true, ..violates(case, "MGP1-STO-006") };
        assert_eq!(status(&entry, crash), OutcomeStatus::Fail);
        let inconclusive = outcome(case, Verdict::inconclusive("x", "y"));
        assert_eq!(status(&entry, inconclusive), OutcomeStatus::Known);
    }
}

#[test]
fn an_older_entry_for_a_failed_stop_covers_a_crash_only_during_a_stop() {
    const CASE: &str = "MGP1-LIV-020/before-joining";
    let check = |revision, case, is_crash_during_stop| {
        let entry = KnownFailure { revision: Some(revision), ..entry_for(CASE) };
        let failure = violates(case, "MGP1-ERR-004");
        status(&entry, Outcome { has_crashed: true, is_crash_during_stop, ..failure })
    };

    let older = CRASHES_DURING_STOP - 1;
    assert_eq!(check(older, CASE, true), OutcomeStatus::Known);
    assert_eq!(check(1, CHANGED, true), OutcomeStatus::Known, "in a case that has changed");
    assert_eq!(check(older, CASE, false), OutcomeStatus::Fail, "no stop signal");
    assert_eq!(check(CRASHES_DURING_STOP, CASE, true), OutcomeStatus::Fail, "a newer entry");
}

#[test]
fn a_pass_refutes_an_older_entry_unless_the_check_of_its_requirement_has_changed() {
    let history = "[[revisions]]\nrevision = 10\nchanged = ['MGP1-ENV-007']\nadded = []";
    let history = CaseRevisions::parse(history).unwrap();
    let is_refuted = |requirement: &str| {
        let case = "MGP1-JSN-004/datagrams";
        let requirement = Some(requirement.to_owned());
        let entry = KnownFailure { requirement, revision: Some(9), ..entry_for(case) };
        entry.is_refuted_by(case, &history)
    };

    assert!(is_refuted("MGP1-JSN-004"));
    assert!(!is_refuted("MGP1-ENV-007"));
}

#[test]
fn an_older_entry_covers_its_requirement_in_a_case_that_has_gained_vectors() {
    let history = format!("[[revisions]]\nrevision = 14\nextended = [{:?}]", IDS[1]);
    let history = CaseRevisions::parse(&history).unwrap();
    for (revision, status) in [(13, OutcomeStatus::Known), (14, OutcomeStatus::Fail)] {
        let requirement = Some("MGP1-FRM-010".to_owned());
        let revision = Some(revision);
        let entry = KnownFailure { requirement, revision, ..entry_for(IDS[0]) };
        let mut outcomes = IDS.map(|case| violates(case, "MGP1-FRM-010"));
        settle(&[entry], "n", &mut outcomes, false, &history);
        assert_eq!(outcomes[1].status(), status);
    }
}

/// Returns the status of `failure` in an unchanged case, if an entry without a requirement lists
/// the same failure in a case about stops.
fn status_beside_a_known_stop(revision: Revision, failure: Outcome) -> OutcomeStatus {
    const LISTED: &str = "MGP1-LIV-019/sigterm";
    let entry = KnownFailure { revision: Some(revision), crashes: true, ..entry_for(LISTED) };
    let mut outcomes = ["MGP1-NET-001/each-start", LISTED]
        .map(|case| Outcome { case: case.to_owned(), ..failure.clone() });
    settle(&[entry], "n", &mut outcomes, false, &HISTORY);
    outcomes[0].status()
}

#[test]
fn an_older_entry_without_a_requirement_covers_its_failed_stop_in_any_case() {
    let panic =
        Outcome { has_crashed: true, is_crash_during_stop: true, ..violates("", "MGP1-ERR-004") };
    for failure in [violates("", "MGP1-LIV-020"), panic] {
        assert_eq!(status_beside_a_known_stop(9, failure.clone()), OutcomeStatus::Known);
        assert_eq!(status_beside_a_known_stop(10, failure), OutcomeStatus::Fail);
    }
}

#[test]
fn the_history_may_show_a_listed_bug_in_any_case_and_any_bug_to_an_older_file() {
    let check = |revision, requirement| {
        let violation =
            Violation { history_check: Some(0), ..Violation::new(requirement, "x", "y") };
        let entry = KnownFailure { revision: Some(revision), ..entry_for(IDS[0]) };
        status(&entry, outcome("MGP1-LIV-001/other", Verdict::Fail(violation.into())))
    };

    assert_eq!(check(9, "MGP1-FRM-010"), OutcomeStatus::Known, "the listed bug");
    assert_eq!(check(9, "MGP1-SYN-001"), OutcomeStatus::Fail, "another bug");
    assert_eq!(check(8, "MGP1-SYN-001"), OutcomeStatus::Known, "another bug, in an older file");
}

const TIMELINE: &str = "MGP1-LIV-008/suspect/over-udp";

#[test]
fn a_case_that_the_file_cannot_know_only_warns_until_the_file_is_recorded_again() {
    let check = |revision, case| {
        let entries = [KnownFailure { revision, ..entry_for(IDS[0]) }];
        let mut outcomes = [violates(case, "MGP1-LIV-008"), violates(IDS[0], "MGP1-FRM-010")];
        let warnings = settle_known_failures(&entries, "n", &mut outcomes, false);
        (outcomes[0].status(), warnings.concat().contains(case))
    };

    let warns = (OutcomeStatus::Known, true);
    let fails = (OutcomeStatus::Fail, false);
    // Revision 7 has added the timelines over UDP.
    assert_eq!(check(None, TIMELINE), warns);
    assert_eq!(check(Some(6), TIMELINE), warns);
    assert_eq!(check(Some(7), TIMELINE), fails);
    assert_eq!(check(Some(5), "MGP1-DIS-003/renewal"), warns);
    assert_eq!(check(Some(6), "MGP1-DIS-003/renewal"), fails);
    assert_eq!(check(None, "MGP1-LIV-008/silent-member"), fails);
}

#[test]
fn only_an_entry_that_fails_in_this_run_covers_a_newer_case_and_only_without_strict() {
    let status = |own: Option<Verdict>, is_strict| {
        let entries = [KnownFailure { revision: Some(6), ..entry_for(IDS[0]) }];
        let mut outcomes = vec![violates(TIMELINE, "MGP1-FRM-010")];
        outcomes.extend(own.map(|verdict| outcome(IDS[0], verdict)));
        settle_known_failures(&entries, "n", &mut outcomes, is_strict);
        outcomes[0].status()
    };

    let failure = || Some(Verdict::fail("MGP1-FRM-010", "x", "y"));
    assert_eq!(status(failure(), false), OutcomeStatus::Known);
    assert_eq!(status(failure(), true), OutcomeStatus::Fail);
    for own in [None, Some(Verdict::Pass), Some(Verdict::Skipped(String::new()))] {
        assert_eq!(status(own, false), OutcomeStatus::Fail);
    }
}

#[test]
fn a_timeline_that_passes_over_udp_makes_no_entry_stale() {
    let entries = [KnownFailure { revision: Some(7), ..entry_for("MGP1-LIV-008/suspect") }];
    let outcomes = [outcome(TIMELINE, Verdict::Pass)];
    assert_eq!(stale_failures(&entries, "n", &outcomes, [TIMELINE].into_iter()), []);
}

#[test]
fn a_case_that_passed_when_the_entry_was_written_must_still_pass() {
    let old = entry_for(IDS[0]);
    assert_eq!(status(&old, violates(IDS[1], "MGP1-FRM-010")), OutcomeStatus::Fail);
    assert_eq!(status(&old, violates(ADDED, "MGP1-FRM-010")), OutcomeStatus::Known);
    let new = KnownFailure { revision: Some(2), ..old };
    assert_eq!(status(&new, violates(ADDED, "MGP1-FRM-010")), OutcomeStatus::Fail);
}

#[test]
fn an_entry_without_a_requirement_lists_what_its_case_violates() {
    let entries = known(IDS[0]);
    let mut outcomes = [
        violates(ADDED, "MGP1-STO-006"),
        violates(CHANGED, "MGP1-STO-007"),
        violates(IDS[0], "MGP1-STO-006"),
    ];
    settle(&entries, "n", &mut outcomes, false, &history());
    assert_eq!(outcomes[0].status(), OutcomeStatus::Known);
    assert_eq!(outcomes[1].status(), OutcomeStatus::Fail);
}

#[test]
fn a_newer_case_that_passes_gives_advice_instead_of_making_an_entry_stale() {
    let check = |pattern, revision, case| {
        let entries = [KnownFailure { revision, ..entry_for(pattern) }];
        let mut outcomes = [outcome(case, Verdict::Pass)];
        let stale = stale(&entries, "n", &outcomes, [case].into_iter(), &history());
        let warnings = settle(&entries, "n", &mut outcomes, false, &history());
        let advice = warnings.iter().filter(|warning| warning.contains("passed in this run"));
        (stale.len(), advice.count())
    };

    let only_advice = (0, 1);
    let only_stale = (1, 0);
    assert_eq!(check("MGP1-FRM-010/*", None, ADDED), only_advice);
    assert_eq!(check(CHANGED, None, CHANGED), only_advice);
    assert_eq!(check("MGP1-FRM-010/*", None, IDS[0]), only_stale);
    assert_eq!(check(ADDED, None, ADDED), only_stale);
    assert_eq!(check(CHANGED, Some(2), CHANGED), only_stale);
}

fn warnings(revision: Option<Revision>, outcomes: &mut [Outcome]) -> Vec<String> {
    let entries = [KnownFailure { revision, ..entry_for(IDS[0]) }];
    settle(&entries, "n", outcomes, false, &history())
}

#[test]
fn an_entry_without_a_revision_gets_a_warning_with_the_line_to_add() {
    let mut outcomes = [violates(IDS[0], "MGP1-FRM-010")];
    let [warning] = &warnings(None, &mut outcomes)[..] else { panic!("expected one warning") };
    assert!(warning.starts_with("n.toml:7: "), "{warning}");
    assert!(warning.contains("`revision = 2`"), "{warning}");
    assert_eq!(outcomes[0].status(), OutcomeStatus::Known);
    assert!(warnings(Some(1), &mut outcomes).is_empty());
}

#[test]
fn run_does_not_warn_about_an_entry_for_interop() {
    let mut outcomes = [outcome(IDS[0], Verdict::Pass)];
    assert!(settle(&known("interop/leave"), "n", &mut outcomes, false, &history()).is_empty());
}

#[test]
fn a_warning_names_the_cases_that_an_entry_covers_beyond_its_own() {
    let mut outcomes = [IDS[0], ADDED, CHANGED].map(|case| violates(case, "MGP1-FRM-010"));
    for revision in [None, Some(1)] {
        let warning = warnings(revision, &mut outcomes).remove(0);
        assert!(warning.contains(&format!(" in {ADDED}, {CHANGED}; ")), "{warning}");
        assert!(warning.contains("`revision = 2`"), "{warning}");
    }
    assert!(warnings(Some(2), &mut outcomes).is_empty());
    assert_eq!(outcomes[1].status(), OutcomeStatus::Fail);
}

#[test]
fn an_entry_whose_own_case_passes_excuses_no_inconclusive_case() {
    let status = |own: Outcome| {
        let mut outcomes = [own, outcome(CHANGED, Verdict::inconclusive("x", "y"))];
        warnings(None, &mut outcomes);
        outcomes[1].status()
    };
    assert_eq!(status(violates(IDS[0], "MGP1-FRM-010")), OutcomeStatus::Known);
    assert_eq!(status(outcome(IDS[0], Verdict::Pass)), OutcomeStatus::Inconclusive);
}

#[test]
fn an_entry_covers_its_failure_after_it_was_traced_to_a_precondition() {
    let status = |listed: &str| {
        let requirement = Some(listed.to_owned());
        let entry = KnownFailure { requirement, revision: Some(2), ..entry_for(IDS[0]) };
        let symptom = Some(RequirementId::new("MGP1-NET-004"));
        let traced = Violation { symptom, ..Violation::new("MGP1-LIV-009", "x", "y") };
        status(&entry, outcome(IDS[0], Verdict::Fail(Box::new(traced))))
    };

    assert_eq!(status("MGP1-NET-004"), OutcomeStatus::Known);
    assert_eq!(status("MGP1-LIV-009"), OutcomeStatus::Known);
    assert_eq!(status("MGP1-NET-002"), OutcomeStatus::Fail);
}

/// Returns the status of a case whose listed failure shows an invalid datagram, and which also
/// proves a violation of `further`.
fn status_after_invalid_datagram(
    listed: &str,
    direction: Direction,
    further: &str,
) -> &'static str {
    let requirement = Some(listed.to_owned());
    let entry = KnownFailure { requirement, revision: Some(10), ..entry_for(IDS[0]) };
    let evidence = vec![LoggedDatagram { at_ms: 0, direction, peer: None, bytes: b"{".to_vec() }];
    let failure = Violation { evidence, ..Violation::proven(listed, "x", "y") };

    let mut outcomes = [outcome(IDS[0], Verdict::Fail(Box::new(failure)))];
    outcomes[0].further_proofs.push(Violation::proven(further, "x", "y"));
    settle(&[entry], "n", &mut outcomes, true, &CaseRevisions::default());
    outcomes[0].status().name()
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
    // Returns the status, the requirement that is reported, and the number of warnings.
    let settled = |requirements: &[&str], revision, is_strict| {
        let entry = |id: &&str| KnownFailure {
            requirement: Some((*id).to_owned()),
            revision: Some(revision),
            ..entry_for(IDS[0])
        };
        let entries = Vec::from_iter(requirements.iter().map(entry));

        let mut outcomes = [outcome(IDS[0], Verdict::fail("MGP1-FRM-010", "x", "y"))];
        outcomes[0].further_proofs.push(Violation::proven("MGP1-LIV-001", "x", "y"));
        let warnings = settle(&entries, "n", &mut outcomes, is_strict, &CaseRevisions::default());
        (outcomes[0].status().name(), outcomes[0].violated()[0], warnings.len())
    };

    assert_eq!(settled(&["MGP1-FRM-010"], 10, false), ("fail", "MGP1-LIV-001", 0));
    assert_eq!(settled(&["MGP1-FRM-010", "MGP1-LIV-001"], 10, true), ("known", "MGP1-FRM-010", 0));
    // The file of an older suite keeps its exit status, with a warning.
    assert_eq!(settled(&["MGP1-FRM-010"], 9, false), ("known", "MGP1-FRM-010", 1));
    assert_eq!(settled(&["MGP1-FRM-010"], 9, true), ("fail", "MGP1-LIV-001", 0));
}
