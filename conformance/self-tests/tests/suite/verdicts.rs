//! Each claimed profile gets one verdict, and every format shows that verdict.

use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use conformance_runner::cases::{self, Case, Needs};
use conformance_runner::checks::{CheckedRequirements, expect, record};
use conformance_runner::implementation::Implementation;
use conformance_runner::implementation::command::CommandLine;
use conformance_runner::implementation::test_paths::{in_checkout, suite_binary};
use conformance_runner::report::about::About;
use conformance_runner::report::{console, html, json, junit, summary};
use conformance_runner::run::{
    self, Claim, Conformance, Coverage, NotRun, Outcome, Part, Results, Retry,
};
use conformance_runner::spec::requirements;
use conformance_runner::verdict::{Verdict, Violation, WarningReason};

use Conformance::{Conformant, Failed, NotTested, Partial};

use crate::python::python;

static SUITE: LazyLock<Vec<Case>> = LazyLock::new(|| cases::quick(1));

/// The record of a case that has checked these requirements successfully.
fn checked(requirements: &[String]) -> CheckedRequirements {
    let ((), checked) = record(|| {
        for id in requirements {
            expect(id, "").that(true, "").unwrap();
        }
    });
    checked
}

/// Builds the results of a run in which `verdict` decides each case. `None` means no outcome.
fn results(profiles: &[&str], verdict: impl Fn(&Case) -> Option<Verdict>) -> Results {
    let profiles: Vec<String> = profiles.iter().map(ToString::to_string).collect();
    let outcome = |case: &Case| {
        Some(Outcome {
            case: case.id.clone(),
            requirements: case.requirements.clone(),
            checked: checked(&case.requirements),
            ..Outcome::empty("node", case.needs, verdict(case)?, Duration::ZERO)
        })
    };

    let applied = SUITE.iter().filter(|case| run::applies(case, &profiles));
    let outcomes = applied.filter_map(outcome).collect();
    let claim = Claim { implementation: "node".to_owned(), profiles, is_explicit: true };
    Results { outcomes, claims: vec![claim], ..Results::default() }
}

pub fn assessed(mut results: Results) -> Results {
    results.profiles = run::assess(&results, &*SUITE, |_| true);
    results
}

fn verdicts(results: &Results) -> Vec<Conformance> {
    results.profiles.iter().map(|profile| profile.verdict).collect()
}

fn lists(case: &Case, profile: &str) -> bool {
    case.requirements.iter().any(|id| requirements::find(id).unwrap().profile == profile)
}

pub fn all_pass(profiles: &[&str]) -> Results {
    results(profiles, |_| Some(Verdict::Pass))
}

fn outcome_of<'a>(results: &'a mut Results, requirement: &str) -> &'a mut Outcome {
    results.outcomes.iter_mut().find(|outcome| outcome.requirements[0] == requirement).unwrap()
}

fn decide(outcome: &mut Outcome, verdict: Verdict) {
    outcome.ruling = Outcome::from(verdict).ruling;
}

fn without_leases() -> Results {
    results(&["core", "leases"], |case| {
        let skipped = Verdict::Skipped("the command has no {register}".to_owned());
        Some(if lists(case, "leases") { skipped } else { Verdict::Pass })
    })
}

#[test]
fn every_profile_can_be_conformant() {
    let mut profiles: Vec<&str> =
        requirements::all().iter().map(|requirement| &*requirement.profile).collect();
    profiles.sort_unstable();
    profiles.dedup();

    let results = assessed(all_pass(&profiles));
    assert_eq!(verdicts(&results), vec![Conformant; profiles.len()]);
    assert_eq!(results.exit_status(), 0);
    assert_eq!(results.headline(), "conformant");
}

#[test]
fn core_can_be_conformant_without_any_other_profile() {
    assert_eq!(verdicts(&assessed(all_pass(&["core"]))), [Conformant]);
}

#[test]
fn a_profile_that_is_not_tested_fails_a_run_that_names_it_and_selects_its_cases() {
    let results = assessed(without_leases());
    assert_eq!(verdicts(&results), [Conformant, NotTested]);
    assert_eq!(results.profiles[1].detail, "the command has no {register}");
    assert_eq!(results.exit_status(), 3);

    let mut selection = assessed(Results { is_selection: true, ..without_leases() });
    assert_eq!(selection.exit_status(), 3);
    selection.profiles = run::assess(&selection, &*SUITE, |case| !lists(case, "leases"));
    assert_eq!(selection.exit_status(), 0);

    let mut by_default = without_leases();
    by_default.claims[0].is_explicit = false;
    assert_eq!(assessed(by_default).exit_status(), 0);
}

#[test]
fn a_run_without_an_adapter_is_partial_and_succeeds() {
    let mut results = results(&["core", "membership"], |case| {
        (case.needs == Needs::Wire).then_some(Verdict::Pass)
    });
    results.not_run = vec![NotRun::by_choice("node", Part::Adapter, String::new())];

    let results = assessed(results);
    assert_eq!(verdicts(&results), [Partial; 2]);
    assert_eq!(results.exit_status(), 0);

    for profile in &results.profiles {
        let detail = &profile.detail;
        assert!(detail.ends_with("; an adapter would cover the rest"), "{detail}");
        assert_eq!(profile.checked + profile.unchecked.len(), profile.testable);
    }
}

#[test]
fn a_requirement_that_passing_cases_only_list_is_not_credited() {
    let mut results = all_pass(&["core", "membership"]);
    for outcome in &mut results.outcomes {
        outcome.requirements.retain(|id| id != "MGP1-LIV-016");
        outcome.checked = checked(&outcome.requirements);
    }

    let membership = &assessed(results).profiles[1];
    assert_eq!(membership.verdict, Partial);
    assert_eq!(membership.unchecked, ["MGP1-LIV-016"]);
}

#[test]
fn one_skipped_case_makes_its_profile_partial_and_the_verdict_says_why() {
    let mut results = all_pass(&["core", "leases"]);
    let reason = "the adapter does not have the capability lease";
    decide(outcome_of(&mut results, "MGP1-LEA-001"), Verdict::Skipped(reason.to_owned()));

    let results = assessed(results);
    assert_eq!(verdicts(&results), [Conformant, Partial]);
    assert_eq!(results.exit_status(), 0);

    let detail = &results.profiles[1].detail;
    assert!(detail.starts_with("1 of "), "{detail}");
    assert!(detail.ends_with(&format!(" test cases did not run; {reason}")), "{detail}");
}

#[test]
fn a_default_that_differs_or_cannot_be_measured_does_not_prevent_conformance() {
    let differs = Violation {
        only_warns: Some(WarningReason::OtherDefault),
        ..Violation::new("MGP1-LIV-009", "x", "y")
    };
    for verdict in [Verdict::Fail(Box::new(differs)), Verdict::Skipped("x".to_owned())] {
        let results = assessed(results(&["core"], |case| {
            Some(if case.is_optional { verdict.clone() } else { Verdict::Pass })
        }));
        assert_eq!(verdicts(&results), [Conformant]);
        assert_eq!(results.exit_status(), 0);
    }
}

#[test]
fn an_adapter_that_only_decodes_is_not_conformant() {
    let results = assessed(results(&["core", "membership"], |case| {
        let skipped = Verdict::Skipped("the adapter does not offer core".to_owned());
        Some(if case.needs == Needs::Codec { Verdict::Pass } else { skipped })
    }));
    assert_eq!(verdicts(&results), [Partial, NotTested]);
    assert_eq!(results.exit_status(), 3);
}

#[test]
fn one_undecided_case_prevents_conformance_even_if_other_cases_check_its_requirement() {
    let blocked = Verdict::Skipped("20 other cases failed".to_owned());
    for verdict in [Verdict::inconclusive("x", "y"), Verdict::Error("x".to_owned()), blocked] {
        let mut results = all_pass(&["core"]);
        let outcome = outcome_of(&mut results, "MGP1-JSN-004");
        decide(outcome, verdict);
        outcome.omission = Some(run::Omission::Blocked);
        assert_eq!(verdicts(&assessed(results)), [Partial]);
    }
}

#[test]
fn leaving_out_a_case_prevents_conformance_to_its_profile_and_to_those_that_build_on_it() {
    let without = |pattern: &str| {
        let is_selected = |case: &Case| !cases::glob::matches(pattern, &case.id);
        let mut results =
            results(&UP_TO_ARCHIVE, |case| is_selected(case).then_some(Verdict::Pass));
        results.profiles = run::assess(&results, &*SUITE, is_selected);
        results.profiles.retain(|profile| profile.verdict == Conformant);
        Vec::from_iter(results.profiles.into_iter().map(|profile| profile.profile))
    };

    assert_eq!(without("MGP1-JSN-004/datagrams"), [""; 0]);
    assert_eq!(without("MGP1-ERR-004/sequences-archive"), [""; 0]);
    assert_eq!(without("MGP1-LIV-016/remembered"), ["core", "anti-entropy"]);
    assert_eq!(without("*/over-udp").len(), 5);
}

/// A claim in which `archive` has bases on three levels.
const UP_TO_ARCHIVE: [&str; 5] = ["core", "membership", "anti-entropy", "recovery", "archive"];

#[test]
fn a_profile_is_conformant_only_if_the_profiles_that_it_builds_on_are() {
    let failing = |requirement| {
        let mut results = all_pass(&UP_TO_ARCHIVE);
        decide(outcome_of(&mut results, requirement), Verdict::fail(requirement, "x", "y"));
        verdicts(&assessed(results))
    };

    assert_eq!(failing("MGP1-JSN-004"), [Failed, Partial, Partial, Partial, Partial]);
    assert_eq!(failing("MGP1-LIV-016"), [Conformant, Failed, Conformant, Partial, Partial]);
    assert_eq!(failing("MGP1-ARC-001"), [Conformant, Conformant, Conformant, Conformant, Failed]);
}

#[test]
fn the_report_names_the_lowest_base_that_is_not_conformant_once() {
    let mut results = all_pass(&UP_TO_ARCHIVE);
    for requirement in ["MGP1-JSN-004", "MGP1-LIV-016"] {
        decide(outcome_of(&mut results, requirement), Verdict::fail(requirement, "x", "y"));
    }

    let text = console::render(&assessed(results));
    assert_eq!(text.matches("profiles that build on").count(), 1, "{text}");
    assert!(text.contains("build on core stay partial until it is conformant"), "{text}");
}

#[test]
fn a_profile_whose_base_is_not_claimed_is_partial() {
    let results = assessed(all_pass(&["core", "membership", "leases"]));
    assert_eq!(verdicts(&results), [Conformant, Conformant, Partial]);

    let detail = &results.profiles[2].detail;
    assert!(detail.contains("anti-entropy stay partial until it is claimed"), "{detail}");
}

#[test]
fn timelines_that_pass_over_udp_check_their_requirements_in_part() {
    let mut results = results(&UP_TO_ARCHIVE, |case| case.timeline().map(|_| Verdict::Pass));
    for outcome in &mut results.outcomes {
        outcome.checked = CheckedRequirements::default();
    }

    let archive = assessed(results).profiles.pop().unwrap();
    assert_eq!(archive.verdict, Partial);
    assert!(archive.finding.ends_with("MUST requirements checked in part"), "{}", archive.finding);
}

#[test]
fn a_node_that_could_not_be_built_is_not_tested_and_not_blamed() {
    let mut results = results(&["core", "sealed"], |_| None);
    results.not_run.push(NotRun::failed("node", Part::Everything, "no JDK\ninstall".to_owned()));

    let results = assessed(results);
    assert_eq!(verdicts(&results), [NotTested; 2]);
    assert_eq!(results.exit_status(), 3);
    assert_eq!(results.profiles[0].detail, "no JDK");
}

#[test]
fn a_violation_counts_against_the_profile_of_the_violated_requirement() {
    let mut results = all_pass(&["core", "networks"]);
    decide(outcome_of(&mut results, "MGP1-NET-002"), Verdict::fail("MGP1-ERR-004", "x", "y"));

    let results = assessed(results);
    assert_eq!(verdicts(&results), [Failed, Partial]);
    assert_eq!(results.profiles[0].violated, ["MGP1-ERR-004"]);
}

#[test]
fn a_known_failure_keeps_status_0_but_is_never_conformant() {
    let mut results = all_pass(&["core"]);
    let outcome = outcome_of(&mut results, "MGP1-JSN-004");
    decide(outcome, Verdict::fail("MGP1-JSN-004", "x", "y"));
    outcome.known_failure = Some("later".to_owned());

    let results = assessed(results);
    assert_eq!(verdicts(&results), [Failed]);
    assert_eq!(results.exit_status(), 0);
    assert!(!summary::badge(&results).contains("conformant"));
    assert!(!junit::report(&results, &about()).unwrap().contains("<failure"));
}

#[test]
fn a_violated_should_is_named_but_does_not_prevent_conformance() {
    let mut results = all_pass(&["core"]);
    decide(outcome_of(&mut results, "MGP1-FRM-003"), Verdict::fail("MGP1-FRM-003", "x", "y"));

    let core = &assessed(results).profiles[0];
    assert_eq!(core.verdict, Conformant);
    assert!(core.detail.ends_with("warning for MGP1-FRM-003"), "{}", core.detail);
}

#[test]
fn a_case_about_a_must_that_stops_at_a_warning_prevents_conformance() {
    let mut results = all_pass(&["core"]);
    decide(outcome_of(&mut results, "MGP1-JSN-004"), Verdict::fail("MGP1-FRM-003", "x", "y"));
    assert_eq!(assessed(results).profiles[0].verdict, Partial);
}

/// Renders a run without an adapter, in which all cases passed, and some of them after a retry.
fn screen_over_udp(retried: usize) -> String {
    let mut results = results(&["core", "membership", "anti-entropy"], |case| {
        (case.needs == Needs::Wire).then_some(Verdict::Pass)
    });
    for outcome in &mut results.outcomes[..retried] {
        outcome.retry = Some(Retry { slowdown: 2, first_failure: "was late".to_owned() });
    }
    results.not_run = vec![NotRun::by_choice("node", Part::Adapter, "add an adapter".to_owned())];
    let mut results = assessed(results);

    let mut node = Implementation::named("node");
    node.wire_command = CommandLine::parse("node").ok();
    results.coverage = vec![Coverage::of(&node, &Vec::from_iter(&*SUITE), &[], &results)];
    console::render(&results)
}

#[test]
fn the_last_screen_has_one_total_and_asks_for_an_adapter_once() {
    let text = screen_over_udp(0);
    assert!(text.starts_with("node passed the suite's checks over UDP.\n"), "{text}");
    assert_eq!(text.matches("an adapter").count(), 1, "{text}");
    assert_eq!(text.matches(" passed,").count(), 1, "{text}");
}

#[test]
fn several_retries_are_named_as_a_possible_race() {
    let sentence = "over UDP; 2 test cases passed only after a retry, which can mean a race";
    assert!(screen_over_udp(2).contains(sentence));
    assert!(!screen_over_udp(1).contains("a race"));
}

fn about() -> About {
    About {
        jdk: Some("17.0.99".to_owned()),
        ..About::this_process(1, SystemTime::now(), Vec::new())
    }
}

#[test]
fn every_format_shows_the_same_verdicts_and_marks_a_retry() {
    let mut results = results(&["core", "legacy", "networks", "leases"], |case| {
        let skipped = Verdict::Skipped("the command has no {register}".to_owned());
        Some(if lists(case, "leases") { skipped } else { Verdict::Pass })
    });
    decide(outcome_of(&mut results, "MGP1-NET-002"), Verdict::fail("MGP1-NET-002", "x", "y"));
    decide(outcome_of(&mut results, "MGP1-LEG-001"), Verdict::inconclusive("x", "y"));
    let retry = Retry { slowdown: 4, first_failure: "too late".to_owned() };
    outcome_of(&mut results, "MGP1-JSN-004").retry = Some(retry);

    let results = assessed(results);
    assert_eq!(verdicts(&results)[1..], [Partial, Failed, NotTested]);

    let terminal = console::render(&results);
    let report = json::report(&results, &about(), &[]);
    let xml = junit::report(&results, &about()).unwrap();
    let document = roxmltree::Document::parse(&xml).unwrap();
    let markdown = summary::markdown(&results);
    let badge = summary::badge(&results);
    let page = html::page(&results, &about(), &[]);

    for (index, assessment) in results.profiles.iter().enumerate() {
        let run::ProfileVerdict { profile, detail, finding, obstacle, .. } = assessment;
        let verdict = assessment.verdict.name();

        assert!(terminal.contains(&format!("\n  {profile:<14}{verdict:<13}{finding}")));
        assert!(obstacle.iter().all(|obstacle| terminal.contains(obstacle)));
        assert!(markdown.contains(&format!("| node | {profile} | {verdict} | {detail} |")));
        assert_eq!(report["profiles"][index]["verdict"], verdict);
        assert!(page.contains(&report["profiles"][index].to_string()));

        let case = document.descendants().find(|node| node.attribute("name") == Some(profile));
        let output = case.unwrap().children().find(|node| node.has_tag_name("system-out"));
        assert_eq!(output.unwrap().text(), Some(&*format!("{verdict}: {detail}")));

        let mut segments = badge.split(['>', '<']).filter(|text| !text.contains(':'));
        assert!(segments.any(|text| text.contains(profile) && text.ends_with(verdict)), "{badge}");
    }

    for text in [&terminal, &report.to_string(), &xml, &markdown, &page, &badge] {
        assert!(text.contains("1 passed after a retry"));
    }
    assert!(xml.contains("<flakyFailure message=\"too late\""));
    assert!(page.contains("\"java\":null"), "no Java node took part");
}

#[test]
fn a_python_node_with_a_late_dead_fails_only_core_and_the_report_starts_there() {
    const LATE_DEAD: &str = r#"
import json, subprocess, sys
adapter = subprocess.Popen([sys.executable, sys.argv[1]], text=True, stdin=subprocess.PIPE)
for line in sys.stdin:
    request = json.loads(line)
    if request["op"] == "create":
        request["config"]["failureTimeout"] = request["config"].get("failureTimeout", 6000) + 500
    print(json.dumps(request), file=adapter.stdin, flush=True)
"#;
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("late.py"), LATE_DEAD).unwrap();
    let adapter = in_checkout("python-node/adapter.py");
    let cases = ["LIV-006/heartbeats", "LIV-009/dead", "LIV-019/dead", "NET-004/ping"];

    let output = std::process::Command::new(suite_binary())
        .args(["run", "--json", "r.json", "--adapter", &python(&format!("late.py '{adapter}'"))])
        .args(cases.map(|case| format!("--case=MGP1-{case}")))
        .current_dir(directory.path())
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");

    let report = std::fs::read(directory.path().join("r.json")).unwrap();
    let report: serde_json::Value = serde_json::from_slice(&report).unwrap();
    let cause = &report["commonCauses"][0];
    assert_eq!(cause["firstCase"], "MGP1-LIV-009/dead");
    assert_eq!(cause["failures"], 4);

    let failed = report["profiles"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|profile| profile["verdict"] == "failed");
    assert_eq!(Vec::from_iter(failed.map(|profile| &profile["profile"])), ["core"]);
}
