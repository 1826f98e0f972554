//! The progress of a run on standard error: groups of cases, cases that did not pass, and counts.
//!
//! There is no estimate of the remaining time, because a few cases take most of it, and which ones
//! depends on the node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::crash::CrashKind;
use super::description::{describe_on, heading};
use super::facts::Depth;
use super::{Screen, adapter};
use crate::lock;
use crate::run::{NotRun, Outcome, OutcomeStatus, Progress, Results};
use crate::text::{counted, shorten};

/// Pause between two status lines in a log file. A terminal shows the status all the time.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// From this time on, the status line warns against judging the remaining time by its counts.
const LONG_RUN: Duration = Duration::from_secs(10);

/// Writes progress to standard error.
pub struct Ticker {
    terminal: console::Term,
    began: Instant,
    running: Mutex<StatusLine>,
    /// Whether the first failure of each implementation is described, and not only named.
    describes_failures: bool,
    /// The description of each implementation's first failure.
    announced: Mutex<BTreeMap<String, String>>,
    /// The crashes that have been named.
    crashes: Mutex<BTreeSet<CrashKind>>,
}

/// How far each implementation has got with all of its cases, including the groups yet to start.
struct StatusLine {
    counts: BTreeMap<String, CaseCount>,
    printed: Instant,
}

struct CaseCount {
    done: usize,
    total: usize,
}

impl Default for Ticker {
    fn default() -> Self {
        Self {
            terminal: console::Term::stderr(),
            began: Instant::now(),
            describes_failures: false,
            announced: Mutex::default(),
            crashes: Mutex::default(),
            running: Mutex::new(StatusLine { counts: BTreeMap::new(), printed: Instant::now() }),
        }
    }
}

// Write errors are ignored, because a run continues even if nobody reads its progress.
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
        let _running = lock(&self.running);
        self.print_lines(&self.announce(outcome));
    }

    /// Returns the lines to print about an outcome.
    fn announce(&self, outcome: &Outcome) -> String {
        if let Some(crash) = CrashKind::of(outcome) {
            let is_new = lock(&self.crashes).insert(crash);
            if !is_new {
                return String::new();
            }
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
        self.print_lines(&Screen::stderr().fill("", text));
    }

    /// Replaces the status line with lines that stay.
    fn print_lines(&self, lines: &str) {
        if self.terminal.is_term() {
            let _ = self.terminal.clear_line();
        }
        let _ = self.terminal.write_str(lines);
    }
}

impl Progress for Ticker {
    fn plan(&self, implementation: &str, cases: usize) {
        let count = CaseCount { done: 0, total: cases };
        lock(&self.running).counts.insert(implementation.to_owned(), count);
    }

    fn begin(&self, implementation: &str, transport: &str, cases: usize) {
        let _running = lock(&self.running);
        self.print(&format!("{implementation}, {transport}: {}", counted(cases, "case")));
    }

    fn cannot_run(&self, NotRun { implementation, what, why, .. }: &NotRun) {
        let _running = lock(&self.running);
        self.print(&format!("  NOT RUN {implementation} {what}: {}", shorten(why, 8_000)));
    }

    fn finish(&self, implementation: &str, results: &Results) {
        let mut running = lock(&self.running);
        running.counts.remove(implementation);
        if !results.outcomes.is_empty() {
            self.print(&format!("{implementation} finished: {}", tally(results)));
        }
    }

    fn end(&self, outcome: &Outcome) {
        let mut running = lock(&self.running);
        if let Some(count) = running.counts.get_mut(&outcome.implementation) {
            count.done += 1;
        }
        self.print_lines(&self.announce(outcome));

        let Some(status) = running.status(self.began.elapsed()) else {
            return;
        };
        if self.terminal.is_term() {
            // Clearing a line that has wrapped would leave its first row behind.
            let (_, columns) = self.terminal.size();
            let width = usize::from(columns).saturating_sub(1).max(1);
            let _ = self.terminal.write_str(&console::truncate_str(&status, width, "…"));
        } else if running.printed.elapsed() >= LOG_INTERVAL {
            running.printed = Instant::now();
            let _ = self.terminal.write_line(&status);
        }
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

impl StatusLine {
    /// Returns a line such as `  java 31/1816, python 1200/1816`, without the implementations that
    /// have finished.
    fn status(&self, elapsed: Duration) -> Option<String> {
        let unfinished = self.counts.iter().filter(|(_, count)| count.done < count.total);
        let counts: Vec<String> = unfinished
            .map(|(name, count)| format!("{name} {}/{}", count.done, count.total))
            .collect();
        if counts.is_empty() {
            return None;
        }
        let caveat = if elapsed >= LONG_RUN { "; the last cases are the slowest" } else { "" };
        Some(format!("  {}{caveat}", counts.join(", ")))
    }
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

    #[test]
    fn the_status_line_counts_all_planned_cases_of_the_unfinished_implementations() {
        let ticker = Ticker::default();
        let status = || lock(&ticker.running).status(Duration::ZERO);
        let pass = |name: &str| {
            ticker.end(&Outcome { implementation: name.to_owned(), ..Verdict::Pass.into() });
        };
        ticker.plan("java", 2);
        ticker.plan("rust", 1);

        pass("java");
        assert_eq!(status().as_deref(), Some("  java 1/2, rust 0/1"));

        pass("rust");
        assert_eq!(status().as_deref(), Some("  java 1/2"));

        pass("java");
        assert_eq!(status(), None);
    }
}
