//! Turns the trials of the listed [faults](super::faults) into a report.
//!
//! A fault is *found* if a case fails in any of its trials. A trial *names it first* if the suite's
//! report starts with a requirement that the fault breaks. A *known miss* is a fault whose row in
//! the detection table says that it is not caught over UDP.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use comfy_table::{Table, presets};
use conformance_runner::exit_status::Conclusion;
use conformance_runner::spec::message::with;
use serde_json::{Value, json};

use super::Report;
use crate::detection::Row;
use crate::{Base, Fault, FirstFailure, Way};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Trial {
    pub(super) way: Way,
    /// The index of the node's fault, or `None` for the control.
    pub(super) fault: Option<usize>,
}

impl Trial {
    pub(super) fn control(way: Way) -> Self {
        Self { way, fault: None }
    }

    pub(super) fn of_fault(way: Way, index: usize) -> Self {
        Self { way, fault: Some(index) }
    }

    pub(super) fn fault_name(self, faults: &[Fault]) -> &str {
        self.fault.map_or("no fault", |index| &faults[index].name)
    }
}

/// What a trial found, or why its node could not be tested.
pub(super) type Finding = Result<FirstFailure, String>;
pub(super) type Findings = BTreeMap<Trial, Finding>;

struct Column {
    way: Way,
    title: &'static str,
}

const COLUMNS: [Column; 4] = [
    Column { way: Way::Udp(Base::Python), title: "Python" },
    Column { way: Way::Udp(Base::Go), title: "Go" },
    Column { way: Way::Adapter, title: "Python, adapter" },
    Column { way: Way::Clusters, title: "Python, model and clusters" },
];

pub(super) fn report(faults: &[Fault], findings: &Findings, known_misses: &[Row]) -> Report {
    let unusable = unusable_trials(faults, findings, known_misses);
    let unexpected = unexpected_results(faults, findings, known_misses);
    let conclusion =
        Conclusion::new(!unexpected.is_empty(), findings.is_empty() || !unusable.is_empty());
    let problems = [unusable, unexpected].concat();

    let rows = faults.iter().enumerate().map(|(index, fault)| row(index, fault, findings));
    Report { text: render(faults, findings, &problems), json: rows.collect(), conclusion }
}

/// Whether a case over UDP can show the fault.
pub(super) fn is_visible(fault: &Fault) -> bool {
    fault.udp.is_none() && fault.survives.is_none()
}

pub(super) fn is_found(findings: &Findings, index: usize) -> bool {
    results_of(findings, index).any(|found| found.case.is_some())
}

fn is_named_first(fault: &Fault, found: &FirstFailure) -> bool {
    found.names_first.as_ref().is_some_and(|first| fault.breaks(first))
}

fn is_known_miss(fault: &Fault, known_misses: &[Row]) -> bool {
    known_misses.iter().any(|row| row.is_about(fault))
}

fn was_tried(findings: &Findings, way: Way) -> bool {
    findings.contains_key(&Trial::control(way))
}

/// Returns the results of the trials of one fault in which the node could be tested.
fn results_of(findings: &Findings, index: usize) -> impl Iterator<Item = &FirstFailure> {
    findings
        .iter()
        .filter(move |(trial, _)| trial.fault == Some(index))
        .filter_map(|(_, found)| found.as_ref().ok())
}

/// One line for each node that could not be tested, and for each control that fails.
fn unusable_trials(faults: &[Fault], findings: &Findings, known_misses: &[Row]) -> Vec<String> {
    let mut problems = Vec::new();
    for (trial, found) in findings {
        let way = trial.way;
        match (trial.fault, found) {
            (Some(index), Err(_))
                if way == Way::Udp(Base::Python) && is_known_miss(&faults[index], known_misses) => {
            }
            (_, Err(why)) => {
                let name = trial.fault_name(faults);
                problems
                    .push(format!("error: {way:?}: the node with `{name}` was not tested: {why}"));
            }
            (None, Ok(FirstFailure { case: Some(case), .. })) => {
                problems.push(format!("{way:?}: {case} fails without any fault; fix that first"))
            }
            _ => {}
        }
    }
    problems
}

/// One line for each fault whose result differs from the recorded one.
fn unexpected_results(faults: &[Fault], findings: &Findings, known_misses: &[Row]) -> Vec<String> {
    let has_adapter = was_tried(findings, Way::Adapter);
    let mut problems = Vec::new();
    for (index, fault @ Fault { name, survives, .. }) in faults.iter().enumerate() {
        let has_full_verdict = results_of(findings, index).any(|found| !found.is_partial);
        let is_missed = has_full_verdict && (has_adapter || !is_known_miss(fault, known_misses));
        match (is_found(findings, index), survives) {
            (true, Some(_)) => problems.push(format!("`{name}` is found: remove its `survives`")),
            (false, None) if is_missed => problems.push(format!(
                "no case finds `{name}`: add one, or record the miss with --table --update"
            )),
            _ => {}
        }
    }
    problems
}

fn row(index: usize, fault: &Fault, findings: &Findings) -> Value {
    let found = |way| {
        let (found, error) = match findings.get(&Trial::of_fault(way, index)) {
            Some(Ok(found)) => (found.clone(), None),
            Some(Err(why)) => (FirstFailure::default(), Some(why)),
            None => (FirstFailure::default(), None),
        };
        with(json!(found), "error", json!(error))
    };

    json!({
        "fault": fault.name,
        "breaks": fault.breaks,
        "survives": fault.survives,
        "notVisibleOverUdp": fault.udp,
        "udp": found(Way::Udp(Base::Python)),
        "go": found(Way::Udp(Base::Go)),
        "adapter": found(Way::Adapter),
        "clusters": found(Way::Clusters),
    })
}

fn render(faults: &[Fault], findings: &Findings, problems: &[String]) -> String {
    let columns = Vec::from_iter(COLUMNS.iter().filter(|column| was_tried(findings, column.way)));

    let mut text = format!("{}\n", table(faults, findings, &columns));
    for problem in problems {
        let _ = writeln!(text, "{problem}");
    }
    for column in columns {
        let _ = writeln!(text, "{}: {}", column.title, totals(faults, findings, column.way));
    }

    let hidden = faults.iter().filter(|fault| !is_visible(fault)).count();
    if hidden > 0 && !was_tried(findings, Way::Adapter) {
        let _ = writeln!(text, "{hidden} faults need an adapter; --adapter tries them too");
    }
    text
}

fn table(faults: &[Fault], findings: &Findings, columns: &[&Column]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN);
    let titles = columns.iter().map(|column| column.title);
    table.set_header(["breaks", "fault"].into_iter().chain(titles));

    for (index, fault) in faults.iter().enumerate() {
        let trials = columns.iter().map(|column| Trial::of_fault(column.way, index));
        let cells = trials.map(|trial| cell(fault, findings.get(&trial)));
        table.add_row([fault.breaks.as_str(), &fault.name].into_iter().chain(cells));
    }
    table
}

fn cell<'a>(fault: &Fault, finding: Option<&'a Finding>) -> &'a str {
    match finding {
        None => "",
        Some(Err(_)) => "error",
        Some(Ok(found)) if found.is_partial => "partial",
        Some(Ok(found)) if found.case.is_none() => "✗",
        Some(Ok(found)) if is_named_first(fault, found) => "✓",
        Some(Ok(found)) => found.names_first.as_deref().unwrap_or("another"),
    }
}

fn totals(faults: &[Fault], findings: &Findings, way: Way) -> String {
    let mut tried = 0;
    let mut found = 0;
    let mut named = 0;
    let mut partial = 0;
    for (index, fault) in faults.iter().enumerate() {
        let Some(finding) = findings.get(&Trial::of_fault(way, index)) else { continue };
        tried += 1;
        if let Ok(result) = finding {
            found += usize::from(result.case.is_some());
            named += usize::from(is_named_first(fault, result));
            partial += usize::from(result.is_partial);
        }
    }

    // Percentages are rounded down, so that 100% means all.
    let percent = |part: usize| 100 * part / usize::max(tried, 1);
    let mut text = format!(
        "{tried} faults, {found} ({} %) found, {named} ({} %) named first",
        percent(found),
        percent(named),
    );
    if partial > 0 {
        let _ = write!(text, ", {partial} with a partial verdict");
    }
    text
}
