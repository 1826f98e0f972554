//! The report as JUnit XML, with one test suite per cluster and one test case per scenario.

use std::time::Duration;

use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};

use super::text;
use crate::interop::{Cell, Matrix, Status, Unavailable};
use crate::report::junit::to_xml;

/// Returns the XML text.
///
/// # Errors
/// The error of the XML writer.
pub fn report(matrix: &Matrix) -> Result<String, String> {
    let mut report = Report::new("Mumbai Gossip interop");
    for cells in matrix.cells.chunk_by(|a, b| a.nodes == b.nodes) {
        let mut suite = TestSuite::new(suite_name(&cells[0]));
        suite.add_test_cases(cells.iter().map(test_case));
        report.add_test_suite(suite);
    }
    if !matrix.unavailable.is_empty() {
        let mut suite = TestSuite::new("interop.unavailable");
        suite.add_test_cases(matrix.unavailable.iter().map(unavailable));
        report.add_test_suite(suite);
    }
    report.set_time(Duration::from_secs_f64(matrix.seconds));
    to_xml(&report)
}

fn suite_name(cell: &Cell) -> String {
    format!("interop.{}", cell.nodes.join("+"))
}

fn test_case(cell: &Cell) -> TestCase {
    let mut status = match cell.status {
        Status::Pass => TestCaseStatus::success(),
        Status::Fail => TestCaseStatus::non_success(NonSuccessKind::Failure),
        Status::Error => TestCaseStatus::non_success(NonSuccessKind::Error),
        Status::Skipped => TestCaseStatus::skipped(),
    };
    if let Some(reason) = &cell.reason {
        status.set_message(reason.as_str());
    }
    if matches!(cell.status, Status::Fail | Status::Error) {
        let finding = cell.evidence.findings.first();
        status.set_type(finding.map_or(cell.status.name(), |finding| finding.requirement));
        status.set_description(text::problem(cell));
    }
    let mut case = TestCase::new(cell.scenario, status);
    case.set_classname(suite_name(cell)).set_time(Duration::from_secs_f64(cell.seconds));
    if let Some(reason) = &cell.first_attempt {
        case.set_system_err(format!("retried with slower nodes; at first {reason}"));
    }
    case
}

fn unavailable(missing: &Unavailable) -> TestCase {
    let mut status = if missing.is_required {
        TestCaseStatus::non_success(NonSuccessKind::Error)
    } else {
        TestCaseStatus::skipped()
    };
    status.set_message(missing.reason.as_str());
    let mut case = TestCase::new(missing.implementation.as_str(), status);
    case.set_classname("interop.unavailable");
    case
}
