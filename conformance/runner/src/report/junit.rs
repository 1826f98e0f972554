//! The report as JUnit XML, for the viewers of CI services.
//!
//! There is one test suite for each implementation and each way of reaching it, and one with the
//! verdicts of its profiles. `interop` has one test suite for each cluster. Test cases are named by
//! their permanent ids:
//!
//! | verdict | in JUnit |
//! |---|---|
//! | pass | passed |
//! | pass after a retry | passed, with a `flakyFailure` and a line in `system-err` |
//! | fail | `failure`, whose `type` is the violated requirement |
//! | warning (a SHOULD is violated) | passed, with the warning in `system-err`, because the exit status is 0 |
//! | inconclusive | `error` of type `inconclusive` |
//! | error | `error` of type `error` |
//! | known failure | `skipped` with the reason of the implementation file |
//! | skipped | `skipped` with the reason |

use std::collections::BTreeMap;

use quick_junit::{
    NonSuccessKind, Report, TestCase, TestCaseStatus, TestRerun, TestSuite, XmlString,
};

use super::about::About;
use super::{console, facts, printable};
use crate::run::{Conformance, Mode, NotRun, Outcome, OutcomeStatus, ProfileVerdict, Results};
use crate::spec::groups;

/// What stands for a tab.
const TAB: &str = "    ";

/// Renders the report, with escapes for the characters that XML does not allow.
///
/// # Errors
/// The message of the XML serializer.
pub fn report(results: &Results, about: &About) -> Result<String, String> {
    let mut suites = Suites { by_name: BTreeMap::new(), about };
    suites.add_outcomes(results);
    for verdict in &results.profiles {
        suites.add(format!("{}.profiles", verdict.implementation), profile(verdict, results));
    }
    suites.add_not_run(results);
    for stale in &results.stale {
        let mut status = TestCaseStatus::non_success(NonSuccessKind::Failure);
        status.set_type("stale-known-failure");
        explain(&mut status, &stale.to_string());
        suites.add("known-failures".to_owned(), TestCase::new(stale.case.as_str(), status));
    }
    suites.add_properties(results);

    let mut report = Report::new(match results.mode {
        Mode::Run => "Mumbai Gossip conformance",
        Mode::Interop => "Mumbai Gossip interop",
    });
    report.add_test_suites(suites.by_name.into_values());

    // A CI service judges by this file alone, and would accept a run in which all was skipped.
    if results.exit_status() != 0 && report.failures + report.errors == 0 {
        let mut whole_run = suite("not-run", about);
        add_case(&mut whole_run, error_of_run(results));
        report.add_test_suite(whole_run);
    }
    report.set_time(results.took);
    to_xml(&report)
}

/// The test suites of a report.
struct Suites<'a> {
    by_name: BTreeMap<String, TestSuite>,
    about: &'a About,
}

impl Suites<'_> {
    /// Adds a test case to the test suite with this name, which is created if necessary.
    fn add(&mut self, name: String, case: TestCase) {
        add_case(self.by_name.entry(name).or_insert_with_key(|name| suite(name, self.about)), case);
    }

    fn add_outcomes(&mut self, results: &Results) {
        for outcome in &results.outcomes {
            let (suite, class, name) = match &outcome.cluster {
                Some(cluster) => {
                    let suite = format!("interop.{}", cluster.nodes.join("+"));
                    (suite.clone(), suite, cluster.scenario)
                }
                None => {
                    let suite = format!("{}.{}", outcome.implementation, outcome.needs.route());
                    let class = format!("{suite}.{}", groups::of(&outcome.case));
                    (suite, class, outcome.case.as_str())
                }
            };
            let mut case = case(name, outcome);
            case.set_classname(class);
            self.add(suite, case);
        }
    }

    fn add_not_run(&mut self, results: &Results) {
        for NotRun { implementation, what, why, asked, .. } in &results.not_run {
            let mut status = if *asked { TestCaseStatus::skipped() } else { not_run() };
            explain(&mut status, why);
            let (suite, class, name) = match results.mode {
                Mode::Run => (
                    format!("{implementation}.not-run"),
                    implementation.as_str(),
                    format!("not run: {what}"),
                ),
                Mode::Interop => (
                    "interop.unavailable".to_owned(),
                    "interop.unavailable",
                    implementation.clone(),
                ),
            };
            let mut case = TestCase::new(name, status);
            case.set_classname(class);
            self.add(suite, case);
        }
    }

    /// Adds each implementation's coverage to its profiles. The first suite gets the warnings, and
    /// the JDK if the run has used one.
    fn add_properties(&mut self, results: &Results) {
        for coverage in &results.coverage {
            let name = format!("{}.profiles", coverage.implementation);
            let Some(suite) = self.by_name.get_mut(&name) else { continue };
            suite.add_property(("summary", coverage.summary.as_str()));
            suite.add_property(("test cases", coverage.breakdown().as_str()));
            for (label, text) in facts::of_coverage(coverage) {
                suite.add_property((xml(label), xml(&text)));
            }
        }

        if let Some(first) = self.by_name.values_mut().next() {
            if let Some(jdk) = self.about.jdk.as_deref().filter(|_| results.uses_jdk) {
                first.add_property(("jdk", jdk));
            }
            let warnings = super::adapter::with_warnings(results);
            first.add_properties(warnings.iter().map(|text| (xml("warning"), xml(text))));
            if !warnings.is_empty() {
                // A property is an attribute, and so loses its line breaks.
                first.set_system_err(xml(&warnings.join("\n")));
            }
        }
    }
}

/// Prepares a text that can quote a node. The XML writer would delete its tabs and control
/// characters, and everything after an unfinished escape sequence.
fn xml(text: &str) -> XmlString {
    printable(text).replace('\t', TAB).into()
}

/// Gives a status its message. A parser turns the line breaks of an attribute into spaces, so the
/// message is the first line, and the element's text has all lines.
fn explain(status: &mut TestCaseStatus, text: &str) {
    status.set_message(first_line(text));
    if text.lines().count() > 1 {
        status.set_description(xml(text));
    }
}

fn first_line(text: &str) -> XmlString {
    xml(text.lines().next().unwrap_or_default())
}

/// Adds a test case. Viewers read `classname` and `time` without checking that they exist.
fn add_case(suite: &mut TestSuite, mut case: TestCase) {
    case.classname.get_or_insert_with(|| suite.name.clone());
    *suite.time.get_or_insert_default() += *case.time.get_or_insert_default();
    suite.add_test_case(case);
}

/// Explains a run that fails although none of its test cases does.
fn error_of_run(results: &Results) -> TestCase {
    let mut status = not_run();
    let name = if results.exit_status() == 1 {
        status.set_type("retry");
        "an attempt failed (--fail-on-retry)"
    } else if results.outcomes.iter().all(|outcome| outcome.status() == OutcomeStatus::Skipped) {
        "no test case ran"
    } else {
        "some test cases did not run"
    };
    status.set_message(results.headline()).set_description(xml(&console::notes(results)));
    TestCase::new(name, status)
}

fn not_run() -> TestCaseStatus {
    let mut status = TestCaseStatus::non_success(NonSuccessKind::Error);
    status.set_type("not-run");
    status
}

/// Serializes a report in the form that CI services accept.
fn to_xml(report: &Report) -> Result<String, String> {
    let text = report.to_string().map_err(|error| error.to_string())?;
    // The schema of Jenkins' xUnit plugin allows `skipped` on a test suite, but not on the root.
    let count = format!(" skipped=\"{}\"", report.skipped);
    // `xml` has escaped the other characters that XML forbids.
    Ok(text.replacen(&count, "", 1).replace(['\u{FFFE}', '\u{FFFF}'], "\u{FFFD}"))
}

fn suite(name: &str, about: &About) -> TestSuite {
    let mut suite = TestSuite::new(name);
    for (key, value) in [
        ("suite", about.suite_version.as_str()),
        ("specification", crate::spec::versions::latest()),
        ("seed", &about.seed.to_string()),
        ("platform", &about.platform),
    ] {
        suite.add_property((key, value));
    }
    if let Ok(started) = about.started.parse() {
        suite.set_timestamp(started);
    }
    suite
}

/// Only a conformant profile passes. A profile is a failure or an error only if it fails the run.
fn profile(verdict: &ProfileVerdict, results: &Results) -> TestCase {
    let message = format!("{}: {}", verdict.verdict.name(), verdict.detail);
    let mut status = match verdict.verdict {
        Conformance::Conformant => TestCaseStatus::success(),
        Conformance::Failed if !verdict.is_known_failure => {
            let mut status = TestCaseStatus::non_success(NonSuccessKind::Failure);
            status.set_type("profile");
            status
        }
        _ if results.misses(verdict) => not_run(),
        _ => TestCaseStatus::skipped(),
    };
    explain(&mut status, &message);
    let mut case = TestCase::new(verdict.profile.as_str(), status);
    case.set_classname(format!("{}.profiles", verdict.implementation));
    case.set_system_out(xml(&message));
    case
}

fn case(name: &str, outcome: &Outcome) -> TestCase {
    let text = console::problem(outcome).unwrap_or_default();
    let mut case = TestCase::new(name, status_of(outcome, &text));
    case.set_time(outcome.took);

    let mut remarks = Vec::new();
    if outcome.status() == OutcomeStatus::Warning {
        remarks.push(text);
    }
    if let Some(retry) = &outcome.retry {
        let mut first = TestRerun::new(NonSuccessKind::Failure);
        first.set_type("retry").set_message(first_line(&retry.first_failure));
        let first_attempt = outcome.first_attempt.as_ref();
        let problem = first_attempt.and_then(|attempt| console::problem(attempt));
        // Surefire's schema requires a stack trace, and allows no text beside it.
        first.set_stack_trace(xml(problem.as_ref().unwrap_or(&retry.first_failure)));
        case.status.add_rerun(first);
        remarks.push(format!("passed after a retry: {}", console::retried(outcome, retry)));
    }
    let unconfirmed = outcome.unconfirmed().into_iter().filter_map(console::problem);
    remarks.extend(unconfirmed.map(|problem| format!("not confirmed: {problem}")));
    if !remarks.is_empty() {
        case.set_system_err(xml(&remarks.join("\n")));
    }
    case
}

/// Translates an outcome as the table at the top of this file says. `description` is for a problem.
fn status_of(outcome: &Outcome, description: &str) -> TestCaseStatus {
    let verdict = outcome.status();
    let mut status = match verdict {
        OutcomeStatus::Pass | OutcomeStatus::Warning => TestCaseStatus::success(),
        OutcomeStatus::Fail => TestCaseStatus::non_success(NonSuccessKind::Failure),
        OutcomeStatus::Inconclusive | OutcomeStatus::Error => {
            TestCaseStatus::non_success(NonSuccessKind::Error)
        }
        OutcomeStatus::Known | OutcomeStatus::Skipped => TestCaseStatus::skipped(),
    };

    let known = outcome.known_failure.as_ref().map(|reason| format!("known failure: {reason}"));
    explain(&mut status, &known.unwrap_or_else(|| outcome.summary()));
    if outcome.is_problem() {
        status.set_description(xml(description));
    }
    if !matches!(verdict, OutcomeStatus::Known | OutcomeStatus::Skipped) {
        status.set_type(outcome.violated().first().copied().unwrap_or(verdict.name()));
    }
    status
}
