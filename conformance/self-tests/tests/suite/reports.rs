//! The files that a run writes, for a run with every kind of verdict and an implementation that
//! says hostile things. `tests/reports/test_report_page.py` tests the page that is left in
//! `target/tmp/report/`.

use std::path::PathBuf;
use std::time::Duration;

use crate::null::{Kind, NullAdapter};
use conformance_runner::cases::{self, Needs, Procedure};
use conformance_runner::implementation::adapter::recording::RecordingAdapter;
use conformance_runner::implementation::test_paths::scratch_directory;
use conformance_runner::interop::ClusterEvidence;
use conformance_runner::oracle::sealed::without_keys;
use conformance_runner::report::about::About;
use conformance_runner::report::bundle::{self, Bundle};
use conformance_runner::report::console::Layout;
use conformance_runner::report::{Screen, console, html, json, junit, summary};
use conformance_runner::run::{
    Conformance, Coverage, Crash, Mode, NotRun, Outcome, Part, ProfileVerdict, Results, Retry,
};
use conformance_runner::spec::message;
use conformance_runner::trace::{Mark, Step, Trace};
use conformance_runner::verdict::{Difference, Direction, Gap, LoggedDatagram, Verdict, Violation};
use serde_json::json;

const HOSTILE: &str = "</script><img src=x onerror=\"document.title='owned'\">";

fn outcome(case: &str, needs: Needs, verdict: Verdict) -> Outcome {
    let gossip = message::envelope(
        "GOSSIP",
        "hostile",
        ([127, 0, 0, 1], 9000).into(),
        1,
        1,
        json!({"a": HOSTILE}),
    );
    // Parsing and serializing this text in a browser would round the number.
    let gossip = gossip.to_string().replace(r#""a":"#, r#""n":9007199254740993,"a":"#);

    let logged = |at_ms, direction, bytes: Vec<u8>| LoggedDatagram {
        at_ms,
        direction,
        peer: "127.0.0.1:9001".parse().ok(),
        bytes,
    };

    Outcome {
        case: case.to_owned(),
        requirements: vec![case.split('/').next().unwrap_or(case).to_owned()],
        datagrams: vec![
            logged(0, Direction::Sent, gossip.into_bytes()),
            logged(5, Direction::Received, vec![1, 2, 3]),
        ],
        ..Outcome::empty("broken", needs, verdict, Duration::from_millis(3))
    }
}

/// A run with every kind of verdict.
fn results() -> Results {
    let gap = Gap {
        missing: "no answer".to_owned(),
        waited: "10 s".to_owned(),
        advice: "answer".to_owned(),
    };
    let known = Outcome {
        known_failure: Some("issue 12".to_owned()),
        ..outcome("MGP1-JSN-004/a", Needs::Codec, Verdict::fail("MGP1-JSN-004", "x", "y"))
    };

    let mut outcomes = vec![
        outcome("MGP1-FRM-003/a", Needs::Codec, Verdict::fail("MGP1-FRM-003", "compressed", "raw")),
        outcome("MGP1-LIV-008/open", Needs::Wire, Verdict::Inconclusive(Box::new(gap))),
        outcome("MGP1-LIV-008/broke", Needs::Core, Verdict::Error("the adapter died".to_owned())),
        outcome(
            "MGP1-LEG-001/a",
            Needs::Codec,
            Verdict::Skipped("the command has no {legacy}".to_owned()),
        ),
        known,
    ];
    for name in ["hostile", "b", "c"] {
        let verdict = Verdict::fail("MGP1-STO-006", "the greater one", HOSTILE);
        let mut failure = outcome(&format!("MGP1-STO-006/{name}"), Needs::Core, verdict);
        if name == "hostile" {
            failure.log = Some(format!("listening\n{HOSTILE}"));
            failure.detects = Some("keeps the older entry".to_owned());
            failure.description = Some("A member sends two entries for one key.".to_owned());
        }
        if let Some(violation) = failure.violation_mut() {
            violation.trace = Trace::of(vec![
                Step::action("p1 sends GOSSIP").at_ms(0),
                Step::check(Mark::Held, "expect an entry").at_ms(0),
                Step::check(Mark::Failed, "expect the greater one").at_ms(5),
            ]);
        }
        outcomes.push(failure);
    }
    for number in 4..8 {
        let mut pass = outcome(&format!("MGP1-FRM-00{number}/a"), Needs::Codec, Verdict::Pass);
        if number == 4 {
            let first_failure = "did not get a `PONG`".to_owned();
            pass.retry = Some(Retry { slowdown: 2, first_failure });
        }
        outcomes.push(pass);
    }

    let absent = NotRun::failed("absent", Part::Udp, "no node starts".to_owned());
    let profiles = vec![
        profile("core", Conformance::Failed, "MGP1-JSN-004, MGP1-STO-006"),
        profile("legacy", Conformance::NotTested, "the command has no {legacy}"),
    ];
    Results { seed: 1, outcomes, not_run: vec![absent], profiles, ..Results::default() }
}

fn profile(name: &str, verdict: Conformance, detail: &str) -> ProfileVerdict {
    ProfileVerdict {
        implementation: "broken".to_owned(),
        profile: name.to_owned(),
        verdict,
        detail: detail.to_owned(),
        finding: detail.to_owned(),
        obstacle: None,
        explicit: true,
        checked: 0,
        testable: 0,
        violated: Vec::new(),
        unchecked: Vec::new(),
        retried: 0,
        is_known_failure: false,
        skipped_cases: 0,
        lacks_selected_results: false,
    }
}

fn about() -> About {
    About {
        suite_version: "1.2.3".to_owned(),
        started: "2026-11-18T11:06:40Z".to_owned(),
        seed: 1,
        arguments: vec!["run".to_owned()],
        platform: "linux x86_64".to_owned(),
        processors: 2,
        jdk: None,
    }
}

fn without_version(report: &str) -> String {
    let latest = conformance_runner::spec::versions::latest();
    let report = report.replace(&format!("specification {latest}"), "specification LATEST");
    let report = report.replace(&format!("value=\"{latest}\""), "value=\"LATEST\"");
    report.replace(env!("CARGO_PKG_VERSION"), "VERSION")
}

/// Hides the version, and the widths that depend on its length: the image's and the last segment's.
fn badge_without_version(badge: &str) -> String {
    let is_width = |word: &str| word.starts_with("width=") || word.starts_with("textLength=");
    let mut text = String::new();
    for line in without_version(badge).split_inclusive('\n') {
        if line.starts_with("<svg") || line.contains("VERSION</text>") {
            text += &Vec::from_iter(line.split(' ').filter(|word| !is_width(word))).join(" ");
        } else {
            text += line;
        }
    }
    text
}

fn folder() -> PathBuf {
    let folder = scratch_directory().join("report");
    std::fs::create_dir_all(&folder).unwrap();
    folder
}

#[test]
fn the_json_report_decodes_datagrams() {
    let report = json::report(&results(), &about(), &[]);
    assert_eq!(report["outcomes"][0]["datagrams"][0]["decoded"]["verdict"], "accepted");
    std::fs::write(crate::samples::folder().join("report.json"), report.to_string()).unwrap();
}

#[test]
fn junit_has_every_verdict_in_its_place() {
    let _snapshots = crate::use_own_snapshots();
    insta::assert_snapshot!(without_version(&junit::report(&results(), &about()).unwrap()));
}

#[test]
fn a_parser_gets_every_word_and_line_of_a_node_from_junit() {
    let output = "it exited\nERROR\tport\n\x1b]unfinished\nlast line";
    let retry = Retry { slowdown: 2, first_failure: output.to_owned() };
    let retried = outcome("MGP1-LIV-001/a", Needs::Wire, Verdict::Pass);
    let results = Results {
        outcomes: vec![
            Outcome { retry: Some(retry), ..retried },
            outcome("MGP1-LIV-001/b", Needs::Wire, Verdict::Skipped(output.to_owned())),
        ],
        not_run: vec![NotRun::failed("absent", Part::Udp, output.to_owned())],
        ..Results::default()
    };

    let xml = junit::report(&results, &about()).unwrap();
    let document = roxmltree::Document::parse(&xml).unwrap();
    for element in ["error", "skipped", "stackTrace"] {
        let text = document.descendants().find(|node| node.has_tag_name(element)).unwrap().text();
        let lines = Vec::from_iter(text.unwrap().lines());
        assert_eq!([lines[1], lines[3]], ["ERROR    port", "last line"], "{element}");
    }
}

#[test]
fn a_summary_names_the_failures_and_their_requirements() {
    let _snapshots = crate::use_own_snapshots();
    insta::assert_snapshot!(without_version(&summary::markdown(&results())));
}

#[test]
fn a_badge_shows_the_verdict_of_each_claimed_profile() {
    let _snapshots = crate::use_own_snapshots();
    insta::assert_snapshot!(badge_without_version(&summary::badge(&results())));
}

#[test]
fn a_badge_is_as_wide_as_its_segments() {
    let badge = summary::badge(&results());
    let image = roxmltree::Document::parse(&badge).unwrap();
    let width = |node: roxmltree::Node| node.attribute("width").unwrap().parse::<usize>().unwrap();
    let segments = image.descendants().filter(|node| node.has_tag_name("rect"));
    assert_eq!(width(image.root_element()), segments.map(width).sum::<usize>());
}

#[test]
fn datagrams_are_shown_as_they_were_sent() {
    let sent = r#"{"type":"PING","protocolVersion":1,"senderId":"a","address":"127.0.0.1:9000","timestamp":1,"updated":1,"run":"0123456789abcdef","data":{"pingId":"p"}}"#;
    let mut results = results();
    results.outcomes[0].datagrams[0].bytes =
        conformance_runner::oracle::frame::deflate(sent.as_bytes(), 6);

    assert!(console::problem(&results.outcomes[0]).unwrap().contains(sent));
    assert_eq!(json::report(&results, &about(), &[])["outcomes"][0]["datagrams"][0]["text"], sent);
}

#[test]
fn the_steps_of_a_cluster_failure_replace_its_last_datagrams() {
    let mut violation = Violation::new("MGP1-STO-006", "x", "y");
    violation.trace = Trace::of(vec![Step::action("node 0 writes k").at_ms(1_000)]);
    let outcomes = vec![outcome("MGP1-STO-006/a", Needs::Cluster, Verdict::Fail(violation.into()))];
    let results = Results { outcomes, ..Results::default() };

    let terminal = console::render(&results);
    assert!(!terminal.contains("sent to"), "{terminal}");
    for text in [
        terminal,
        json::report(&results, &about(), &[]).to_string(),
        junit::report(&results, &about()).unwrap(),
        html::page(&results, &about(), &[]),
    ] {
        assert!(text.contains("node 0 writes k"));
    }
}

#[test]
fn the_steps_of_one_node_keep_its_last_datagrams_and_are_never_markup() {
    let trace = Trace::of(vec![Step::action("the node writes <img src=x>")]);
    let violation = Violation { trace, ..Violation::new("MGP1-STO-006", "x", "y") };
    let outcomes = vec![outcome("MGP1-STO-006/a", Needs::Core, Verdict::Fail(violation.into()))];
    let results = Results { outcomes, ..Results::default() };

    assert!(console::render(&results).contains("the node sends"));
    for text in [junit::report(&results, &about()).unwrap(), html::page(&results, &about(), &[])] {
        assert!(text.contains("the node writes"));
        assert!(!text.contains("<img"));
    }
}

#[test]
fn the_json_report_has_the_replay_command_of_the_console() {
    let report = json::report(&results(), &about(), &[]);
    let command = report["outcomes"][0]["replay"].as_str().unwrap();
    let failure = console::problem(&results().outcomes[0]).unwrap();
    assert!(failure.ends_with(&format!("  replay    {command}\n")), "{failure}");
}

#[test]
fn the_name_of_an_implementation_is_never_markup() {
    let mut results = results();
    let name = "<img src=x> | [a](b)";
    for outcome in &mut results.outcomes {
        outcome.implementation = name.to_owned();
    }
    results.profiles[0].implementation = name.to_owned();

    let markdown = summary::markdown(&results);
    let outside_code_blocks: String = markdown.split("```").step_by(2).collect();
    assert!(!outside_code_blocks.contains(name), "{markdown}");

    let badge = summary::badge(&results);
    let image = roxmltree::Document::parse(&badge).unwrap();
    let mut texts = image.descendants().filter_map(|node| node.text());
    assert!(texts.any(|text| text.contains(name)));
}

#[test]
fn hostile_text_is_never_markup() {
    let page = html::page(&results(), &about(), &[]);
    std::fs::write(folder().join("page.html"), &page).unwrap();

    assert!(!page.contains("<img"), "no element of the implementation's");
    assert!(page.contains("\\u003cimg src=x onerror"), "it is there as data");
    assert!(!junit::report(&results(), &about()).unwrap().contains("<img"));
}

#[test]
fn no_text_of_a_node_controls_the_terminal_or_breaks_the_xml() {
    let is_harmful = |character: char| {
        (character.is_control() && !"\n\t".contains(character))
            || "\u{2028}\u{202e}".contains(character)
    };

    // Reports shorten long texts, so the characters come in portions.
    for portion in Vec::from_iter((0..=0xFFFF).filter_map(char::from_u32)).chunks(500) {
        let verdict =
            Verdict::Error(format!("\u{1b}[31mred\u{1b}[0m {}", String::from_iter(portion)));
        let outcomes = vec![outcome("MGP1-FRM-004/a", Needs::Codec, verdict)];
        let results = Results { outcomes, ..Results::default() };

        roxmltree::Document::parse(&junit::report(&results, &about()).unwrap()).unwrap();
        for text in [console::render(&results), summary::markdown(&results)] {
            assert!(text.contains("red "));
            assert_eq!(text.contains("«U+202E»"), portion.contains(&'\u{202e}'));
            assert_eq!(text.find(is_harmful), None);
        }
    }
}

#[test]
fn the_console_shows_what_proves_each_failure() {
    let _snapshots = crate::use_own_snapshots();
    insta::assert_snapshot!(console::render(&results()));
}

const TERMINAL: Screen = Screen { width: Some(100), has_colors: false };

/// Renders the report for a terminal, in which only a command and the summary line may be wider
/// than the screen. Scripts read the summary line, which comes last, so it is never wrapped.
fn in_terminal(results: &Results) -> String {
    let text = Layout { screen: TERMINAL, ..Layout::default() }.render(results);
    let is_too_wide = |line: &&str| line.chars().count() > 100 && !line.starts_with("  replay ");
    assert_eq!(text.lines().rev().skip(1).find(is_too_wide), None, "{text}");
    text
}

#[test]
fn a_green_run_shows_only_the_verdicts_and_the_totals() {
    let mut results = crate::verdicts::assessed(crate::verdicts::all_pass(&["core"]));
    results.descriptions.insert("node".to_owned(), "node 1.0 (Go)".to_owned());
    let text = in_terminal(&results);

    assert!(text.starts_with("node\n  core          conformant   all "), "{text}");
    assert_eq!(text.lines().count(), 3, "{text}");
}

#[test]
fn a_green_run_counts_the_unchecked_clauses_once_and_a_stored_report_names_them() {
    let coverage = |name: &str, partly_checked| Coverage {
        implementation: name.to_owned(),
        partly_checked,
        ..Coverage::default()
    };
    let coverage = vec![
        coverage("a", vec!["MGP1-FRM-010", "MGP1-ENV-007"]),
        coverage("b", vec!["MGP1-FRM-010"]),
    ];
    let results = Results { coverage, ..Results::default() };

    let text = console::render(&results);
    assert_eq!(text.matches("2 requirements have a clause that no test case").count(), 1, "{text}");
    assert!(!text.contains("MGP1-"), "{text}");
    assert!(summary::markdown(&results).contains("parts of MGP1-FRM-010, MGP1-ENV-007;"));
}

#[test]
fn a_red_run_ends_with_the_only_description_of_its_first_failure() {
    let text = in_terminal(&results());
    let end = Vec::from_iter(text.lines().rev().take(3));

    assert!(end[0].starts_with("4 passed, 3 failed, "), "{text}");
    assert!(end[2].ends_with(" run --case MGP1-STO-006/hostile --seed 1 --impl broken"), "{text}");
    assert_eq!(text.matches("FAIL broken MGP1-STO-006/hostile\n").count(), 1, "{text}");
}

#[test]
fn a_run_that_fails_without_a_violation_ends_with_its_error_and_not_with_a_warning() {
    let mut results = results();
    results
        .outcomes
        .retain(|outcome| !outcome.case.starts_with("MGP1-STO-") && outcome.needs != Needs::Wire);
    let text = in_terminal(&results);
    let last = text.rsplit("\n\n").nth(1).unwrap();
    assert!(last.starts_with("ERROR broken MGP1-LIV-008/broke\n"), "{text}");
}

#[test]
fn a_known_failure_is_described_only_in_a_verbose_run() {
    let mut results = results();
    results.outcomes.retain(|outcome| outcome.known_failure.is_some());
    let named = Layout { focus: console::Focus::NamedCases, ..Layout::default() };
    assert!(
        named.render(&results).starts_with("KNOWN broken MGP1-JSN-004/a\n  known     issue 12\n")
    );

    results.outcomes[0].invocation.options.is_verbose = true;
    assert!(named.render(&results).contains("  expected  x\n"));
}

#[test]
fn the_console_does_not_recommend_a_report_that_the_run_writes() {
    let text = |saves_evidence| Layout { saves_evidence, ..Layout::default() }.render(&results());
    assert!(text(false).contains("--html"));
    assert!(!text(true).contains("--html"));
}

#[test]
fn a_matrix_that_is_wider_than_the_terminal_is_left_out() {
    let error = |case: &cases::Case| outcome(&case.id, case.needs, Verdict::Error("x".to_owned()));
    let outcomes = cases::quick(1).iter().map(error).collect();
    let results = Results { outcomes, ..Results::default() };

    assert!(console::render(&results).contains("| implementation "));
    assert!(!in_terminal(&results).contains("| implementation "));
}

#[test]
fn skipped_cases_are_named_and_their_missing_placeholders_share_a_line() {
    let skipped = |(number, name)| {
        let verdict = Verdict::Skipped(format!("the command has no {{{name}}}"));
        outcome(&format!("MGP1-STO-006/{number}"), Needs::Wire, verdict)
    };
    let outcomes = ["set", "seed", "set", "host"].into_iter().enumerate().map(skipped).collect();

    let text = console::render(&Results { outcomes, ..Results::default() });
    let note = "4 skipped: the command has no {host}, {seed} or {set} \
        (MGP1-STO-006/0, MGP1-STO-006/1 and 2 more)\n";
    assert!(text.starts_with(note), "{text}");
}

#[test]
fn the_clusters_of_a_wide_interop_matrix_have_numbers() {
    let cell = |number| {
        let nodes = vec!["rust".to_owned(), format!("minimal-node-{number}")];
        let cluster = ClusterEvidence { nodes, scenario: "join", ..ClusterEvidence::default() };
        Outcome { cluster: Some(cluster.into()), ..Verdict::Pass.into() }
    };
    let outcomes = (1..=7).map(cell).collect();
    let text = in_terminal(&Results { mode: Mode::Interop, outcomes, ..Results::default() });
    assert!(text.starts_with("| scenario | 1    | 2    |"), "{text}");
    assert!(text.contains("\nClusters: 1 = rust + minimal-node-1, 2 = "), "{text}");
}

#[test]
fn the_console_counts_failures_that_hardly_anybody_would_read() {
    let fail = |number| Verdict::fail("MGP1-STO-006", "the greater one", format!("entry {number}"));
    let failure = |number| outcome(&format!("MGP1-STO-006/{number}"), Needs::Core, fail(number));
    let results = Results { outcomes: (0..50).map(failure).collect(), ..Results::default() };

    let text = console::render(&results);
    assert_eq!(text.matches("FAIL ").count(), 10);
    assert!(text.contains("\n40 more: MGP1-STO-006 (40)\n"));
}

#[test]
fn identical_failures_share_a_line_and_leave_room_for_another_failure() {
    let failure = |number| {
        let actual = if number < 20 { "accepted" } else { "a crash" };
        let verdict = Verdict::fail("MGP1-JSN-004", "rejected", actual);
        outcome(&format!("MGP1-JSN-004/{number}"), Needs::Codec, verdict)
    };
    let results = Results { outcomes: (0..21).map(failure).collect(), ..Results::default() };

    let text = console::render(&results);
    assert!(text.contains("20 failures of MGP1-JSN-004: expected: rejected; actual: accepted,"));
    let described = Vec::from_iter(text.lines().filter(|line| line.starts_with("FAIL ")));
    assert_eq!(described, ["FAIL broken MGP1-JSN-004/20", "FAIL broken MGP1-JSN-004/0"]);
}

/// A failure without a typed difference, ten about the store, and then 24 of two rules that lack a
/// PONG. The last of those has the shortest steps.
fn failures_with_two_differences() -> Results {
    let failure = |case: String, violated: &str, missing: Option<&str>, length: usize| {
        let violation = Violation {
            difference: missing.map(|kind| Difference::TooFew(kind.to_owned())),
            trace: Trace::of(vec![Step::action("x".repeat(length))]),
            ..Violation::new(violated, "one thing", "another thing")
        };
        outcome(&case, Needs::Core, Verdict::Fail(violation.into()))
    };
    let store = |n| failure(format!("MGP1-STO-010/{n}"), "MGP1-STO-010", Some("SYNCs"), 1);
    let answer = |n: usize| {
        let rule = if n < 4 { "MGP1-LIV-001" } else { "MGP1-LIV-002" };
        failure(format!("{rule}/{n}"), rule, Some("PONGs"), 30 - n)
    };

    let mut outcomes = vec![failure("MGP1-STO-006/alone".to_owned(), "MGP1-STO-006", None, 1)];
    outcomes.extend((0..10).map(store).chain((0..24).map(answer)));
    Results { outcomes, ..Results::default() }
}

#[test]
fn failures_with_one_difference_share_a_line_and_the_largest_group_has_its_shortest_described() {
    let text = console::render(&failures_with_two_differences());

    let groups = "broken: 24 failures of MGP1-LIV-002 (20), MGP1-LIV-001 (4): too few PONGs, for \
        example in MGP1-LIV-002/23\nbroken: 10 failures of MGP1-STO-010: too few SYNCs, ";
    assert!(text.contains(groups), "{text}");
    let described = Vec::from_iter(text.lines().filter(|line| line.starts_with("FAIL ")));
    assert_eq!(described, ["FAIL broken MGP1-STO-006/alone", "FAIL broken MGP1-LIV-002/23"]);
}

#[test]
fn a_failed_basic_case_is_first_however_large_a_group_is() {
    let mut results = failures_with_two_differences();
    results.outcomes[0].level = cases::Level::Basic;

    let first = conformance_runner::report::first_failures(&results).remove(0);
    assert_eq!((&*first.requirement, first.failures, first.all_failures), ("MGP1-STO-006", 1, 35));
}

#[test]
fn only_a_terminal_cuts_long_lines() {
    let failure = |number: usize| {
        let long = |what: &str| format!("{what} {number} {}end", "of a long line ".repeat(99));
        let mut outcome = outcome(&format!("MGP1-STO-006/{number}"), Needs::Core, Verdict::Pass);
        outcome.datagrams[0].bytes = long("datagram").into_bytes();
        let violation = Violation {
            why: Some(long("why")),
            trace: Trace::of(vec![Step::action(long("step"))]),
            evidence: vec![outcome.datagrams[0].clone()],
            ..Violation::new("MGP1-STO-006", long("expected"), long("actual"))
        };
        let ruling = Outcome::from(Verdict::Fail(violation.into())).ruling;
        Outcome { ruling, log: Some(long("log")), ..outcome }
    };
    let results = Results { outcomes: (0..2).map(failure).collect(), ..Results::default() };

    let is_cut = |text: &str| text.contains('…') || text.contains("more characters»");
    assert!(is_cut(&in_terminal(&results)));
    for text in [console::render(&results), junit::report(&results, &about()).unwrap()] {
        assert!(!is_cut(&text), "{text}");
    }
}

#[test]
fn ten_long_failures_fit_on_two_screens_and_show_their_culprits() {
    let failure = |number: usize| {
        let mut outcome = outcome(&format!("MGP1-STO-006/{number}"), Needs::Wire, Verdict::Pass);
        let mut culprit = outcome.datagrams[1].clone();
        culprit.bytes = b"{\"the culprit\":\"\xff\"}".to_vec();
        let violation = Violation::new("MGP1-STO-006", "x ".repeat(999 + number), "y ".repeat(999));
        let failure = Verdict::Fail(Violation { evidence: vec![culprit], ..violation }.into());
        outcome.ruling = Outcome::from(failure).ruling;
        outcome.datagrams = vec![outcome.datagrams[0].clone(); 400];
        Outcome { log: Some("a line of another case\n".repeat(80)), ..outcome }
    };

    let results = Results { outcomes: (0..10).map(failure).collect(), ..Results::default() };
    let screen = Screen { width: Some(1_000), ..TERMINAL };
    let text = Layout { screen, ..Layout::default() }.render(&results);

    assert!(text.lines().count() < 100, "{text}");
    assert!(text.len() < 10_000, "{text}");
    assert_eq!(text.matches(r#"{"the culprit":"\xff"}"#).count(), 10, "{text}");
    assert!(!text.contains("GOSSIP"), "{text}");
}

#[test]
fn a_crash_shows_the_first_datagrams_that_the_node_did_not_answer() {
    let mut crash = outcome("MGP1-LIV-008/a", Needs::Wire, Verdict::fail("MGP1-ERR-004", "x", "y"));
    let futile = LoggedDatagram { at_ms: 9_999, ..crash.datagrams[1].clone() };
    crash.datagrams.extend(vec![futile; 50]);

    let outcomes = vec![Outcome { crash: Some(Crash::default()), ..crash }];
    let text = console::render(&Results { outcomes, ..Results::default() });
    assert!(text.contains(" 5 ms  got from"), "{text}");
}

#[test]
fn a_crash_in_many_cases_is_one_message_on_the_last_screen() {
    let crash = |number| {
        let verdict = Verdict::fail("MGP1-ERR-004", "a running node", "status 255");
        let failure = outcome(&format!("MGP1-LIV-008/{number}"), Needs::Wire, verdict);
        let crash = Crash { message: Some("no such method".to_owned()), ..Crash::default() };
        Outcome { crash: Some(crash), ..failure }
    };

    let mut results = results();
    results.outcomes.extend((0..28).map(crash));

    let text = in_terminal(&results);
    assert_eq!(text.matches("status 255").count(), 1, "{text}");
    for part in [
        "no such method",
        "invalid by the spec (frame.unknown): 010203",
        "MGP1-LIV-008/2 and 25 more",
    ] {
        assert!(text.lines().rev().take(24).any(|line| line.contains(part)), "{part}: {text}");
    }

    assert_eq!(junit::report(&results, &about()).unwrap().matches("\"MGP1-ERR-004\"").count(), 28);
}

#[test]
fn the_matrix_counts_a_failure_under_the_violated_requirement() {
    let failure = outcome("MGP1-LIV-008/a", Needs::Wire, Verdict::fail("MGP1-JSN-009", "x", "y"));
    let text = console::render(&Results { outcomes: vec![failure], ..Results::default() });
    assert!(text.contains("| JSN "), "{text}");
    assert!(!text.contains("| LIV "), "{text}");
}

#[test]
fn junit_has_an_error_if_every_case_was_skipped() {
    let skipped = outcome("MGP1-LIV-008/a", Needs::Wire, Verdict::Skipped("no {seed}".to_owned()));
    let results = Results { outcomes: vec![skipped], ..Results::default() };
    assert!(junit::report(&results, &about()).unwrap().contains("<error"));
}

#[test]
fn junit_says_why_a_run_fails_whose_cases_passed() {
    let outcomes =
        Vec::from_iter(results().outcomes.into_iter().filter(|outcome| outcome.retry.is_some()));
    let coverage = vec![Coverage { not_started: 1, ..Coverage::default() }];
    let mut results = Results { outcomes, coverage, ..Results::default() };

    assert!(junit::report(&results, &about()).unwrap().contains("\"some test cases did not run"));

    results.fails_on_retry = true;
    assert!(junit::report(&results, &about()).unwrap().contains("\"an attempt failed"));
}

#[test]
fn the_page_quotes_the_id_in_a_replay_command() {
    for verdict in [Verdict::Pass, Verdict::fail("MGP1-ENV-005", "x", "y")] {
        let outcomes = vec![outcome("MGP1-ENV-005/[::1]", Needs::Codec, verdict)];
        let page = html::page(&Results { outcomes, ..Results::default() }, &about(), &[]);
        assert!(page.contains("--case 'MGP1-ENV-005/[::1]'"));
    }
}

#[test]
fn an_argument_with_several_lines_is_replayed_as_it_was_given() {
    let failure = outcome("two\n lines", Needs::Codec, Verdict::fail("MGP1-ENV-005", "x", "y"));
    let text = console::problem(&failure).unwrap();
    assert!(text.contains("--case 'two\n lines'"), "{text}");
}

#[test]
fn the_interop_page_has_each_warning_once() {
    let input_warnings = vec!["an odd command".to_owned()];
    let results = Results { mode: Mode::Interop, input_warnings, ..Results::default() };
    assert_eq!(html::page(&results, &about(), &[]).matches("an odd command").count(), 1);
}

#[test]
fn a_bundle_can_be_read_again_and_has_the_datagrams() {
    let written = bundle::write_all(&folder().join("bundles"), &results(), &about()).unwrap();
    assert_eq!(written.len(), 7, "all that neither passed nor was skipped");

    let bundle = Bundle::read(&written[0]).unwrap();
    let command = bundle::command(&bundle.arguments);
    assert_eq!(command, "mumbai-conformance run --case MGP1-FRM-003/a --seed 1 --impl broken");

    let lines = std::fs::read_to_string(written[0].join("datagrams.ndjson")).unwrap();
    assert_eq!(lines.lines().count(), 2);

    let packets = std::fs::read(written[0].join("datagrams.pcap")).unwrap();
    // The file's header, and for each packet its own, IP, UDP and the payload.
    assert!(packets.len() > 24 + 2 * (16 + 20 + 8 + 3));
}

#[test]
fn no_report_contains_a_key() {
    let mut results = Results::default();
    for case in cases::all(1).into_iter().filter(|case| case.id.starts_with("MGP1-SEA-")) {
        let Procedure::Adapter(procedure) = &case.procedure else { continue };
        let mut null = NullAdapter::new(Kind::Random, 1);
        let mut adapter = RecordingAdapter::new(&mut null);
        let verdict = procedure(&mut adapter);
        results.outcomes.push(Outcome {
            datagrams: adapter.into_datagrams(),
            ..outcome(&case.id, case.needs, verdict)
        });
    }

    let mut texts = vec![
        json::report(&results, &about(), &[]).to_string(),
        html::page(&results, &about(), &[]),
        junit::report(&results, &about()).unwrap(),
        console::render(&results),
    ];

    let bundles = bundle::write_all(&folder().join("sealed"), &results, &about()).unwrap();
    assert!(bundles.len() > 50, "only {} bundles", bundles.len());
    for file in bundles.iter().flat_map(|bundle| std::fs::read_dir(bundle).unwrap()) {
        let bytes = std::fs::read(file.unwrap().path()).unwrap();
        texts.push(String::from_utf8_lossy(&bytes).into_owned());
        texts.push(hex::encode(bytes));
    }

    let with_key = texts.iter().filter(|text| without_keys(text) != **text).count();
    assert_eq!(with_key, 0, "files with a key");
}
