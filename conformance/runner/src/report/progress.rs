//! The progress of a run on standard error: groups of cases, and cases that did not pass.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use super::crash::CrashKind;
use super::description::{describe_on, heading};
use super::facts::Depth;
use super::status_line::StatusLine;
use super::{Screen, adapter};
use crate::lock;
use crate::run::{NotRun, Outcome, OutcomeStatus, Progress, Results};
use crate::text::{counted, shorten};

/// Writes progress to standard error.
pub struct Ticker {
    /// Its lock also keeps the lines of several threads apart.
    status: Arc<Mutex<StatusLine>>,
    /// Whether the first failure of each implementation is described, and not only named.
    describes_failures: bool,
    /// The description of each implementation's first failure.
    announced: Mutex<BTreeMap<String, String>>,
    /// The crashes that have been named.
    crashes: Mutex<Vec<CrashKind>>,
}

impl Default for Ticker {
    fn default() -> Self {
        Self {
            status: StatusLine::start(),
            describes_failures: false,
            announced: Mutex::default(),
            crashes: Mutex::default(),
        }
    }
}

impl Ticker {
    /// Creates a ticker that describes the first failure of each implementation at once.
    pub(crate) fn describing() -> Self {
        Self { describes_failures: true, ..Self::default() }
    }

    /// Returns the descriptions that were printed.
    pub(crate) fn announced(&self) -> Vec<String> {
        lock(&self.announced).values().cloned().collect()
    }

    /// Reports a test case that the plan does not count.
    pub(crate) fn end_uncounted(&self, outcome: &Outcome) {
        lock(&self.status).print_above(&self.announce(outcome));
    }

    /// Returns the lines to print about an outcome.
    fn announce(&self, outcome: &Outcome) -> String {
        if let Some(crash) = CrashKind::of(outcome) {
            let mut named = lock(&self.crashes);
            if named.contains(&crash) {
                return String::new();
            }
            named.push(crash);
        }
        if !outcome.is_problem() {
            return String::new();
        }

        let mut announced = lock(&self.announced);
        let is_first = outcome.status() == OutcomeStatus::Fail
            && !announced.contains_key(&outcome.implementation);
        if !(self.describes_failures && is_first) {
            return Screen::stderr().fill("  ", &heading(outcome));
        }

        let description = describe_on(Screen::stderr(), outcome, Depth::Normal);
        announced.insert(outcome.implementation.clone(), description.clone());
        let mut sections = adapter::diagnosis(outcome, Screen::stderr());
        sections.push(description);
        format!("\n{}\n", sections.join("\n"))
    }

    fn print(&self, text: &str) {
        lock(&self.status).print_above(&Screen::stderr().fill("", text));
    }
}

impl Progress for Ticker {
    fn plan(&self, implementation: &str, cases: usize) {
        lock(&self.status).plan(implementation, cases);
    }

    fn begin(&self, implementation: &str, transport: &str, cases: usize) {
        self.print(&format!("{implementation}, {transport}: {}", counted(cases, "case")));
    }

    fn cannot_run(&self, NotRun { implementation, what, why, .. }: &NotRun) {
        self.print(&format!("  NOT RUN {implementation} {what}: {}", shorten(why, 8_000)));
    }

    fn finish(&self, implementation: &str, results: &Results) {
        lock(&self.status).remove(implementation);
        if !results.outcomes.is_empty() {
            self.print(&format!("{implementation} finished: {}", tally(results)));
        }
    }

    fn enter(&self, implementation: &str, case: &str) {
        lock(&self.status).enter(implementation, case);
    }

    fn leave(&self, implementation: &str, case: &str) {
        lock(&self.status).leave(implementation, case);
    }

    fn end(&self, outcome: &Outcome) {
        let mut status = lock(&self.status);
        status.count_finished(&outcome.implementation);
        status.print_above(&self.announce(outcome));
        status.show();
    }
}

/// Counts the outcomes, as in `fail 2, pass 120`. The wording differs from the final totals, for
/// which scripts search.
fn tally(results: &Results) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for outcome in &results.outcomes {
        *counts.entry(outcome.status().name()).or_default() += 1;
    }
    let mut parts = Vec::from_iter(counts.iter().map(|(name, count)| format!("{name} {count}")));
    if results.not_run.iter().any(|part| !part.asked) {
        parts.push("but some cases could not run".to_owned());
    }
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::Part;
    use crate::verdict::Verdict;

    #[test]
    fn an_early_result_does_not_hide_the_cases_that_did_not_run() {
        let verdicts = [Verdict::Pass, Verdict::Skipped("no IPv6".to_owned()), Verdict::Pass];
        let outcomes = verdicts.map(Outcome::from).to_vec();
        let mut results = Results { outcomes, ..Results::default() };
        assert_eq!(tally(&results), "pass 2, skipped 1");

        results.not_run.push(NotRun::failed("java", Part::Udp, "no JDK".to_owned()));
        assert_eq!(tally(&results), "pass 2, skipped 1, but some cases could not run");
    }
}
