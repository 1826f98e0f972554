//! Keeps the outcomes of a run, so that an interrupted run can still report them.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Instant;

use crate::lock;
use crate::report::Screen;
use crate::report::console::{Focus, Layout, Ticker};
use crate::run::{Mode, NotRun, Outcome, Part, Progress, Results};

/// Shows the progress, and keeps the outcomes.
pub(super) struct PartialResults {
    ticker: Ticker,
    began: Instant,
    finished: Mutex<Vec<Outcome>>,
    /// The ids of the test cases that run without being selected.
    unselected: BTreeSet<String>,
}

impl Progress for PartialResults {
    fn plan(&self, implementation: &str, cases: usize) {
        self.ticker.plan(implementation, cases);
    }

    fn counts(&self, case: &str) -> bool {
        !self.unselected.contains(case)
    }

    fn begin(&self, implementation: &str, transport: &str, cases: usize) {
        self.ticker.begin(implementation, transport, cases);
    }

    fn enter(&self, implementation: &str, case: &str) {
        self.ticker.enter(implementation, case);
    }

    fn leave(&self, implementation: &str, case: &str) {
        self.ticker.leave(implementation, case);
    }

    fn end(&self, outcome: &Outcome) {
        // Only the report of a problem needs its datagrams, which take most of the memory.
        let datagrams = if outcome.is_problem() { outcome.datagrams.clone() } else { Vec::new() };
        lock(&self.finished).push(Outcome { datagrams, script: None, ..outcome.clone() });
        if self.counts(&outcome.case) {
            self.ticker.end(outcome);
        } else {
            self.ticker.end_uncounted(outcome);
        }
    }

    fn cannot_run(&self, cases: &NotRun) {
        self.ticker.cannot_run(cases);
    }

    fn finish(&self, implementation: &str, results: &Results) {
        self.ticker.finish(implementation, results);
    }

    fn needs_replay_commands(&self) -> bool {
        true
    }
}

impl PartialResults {
    pub(super) fn new() -> Self {
        Self {
            ticker: Ticker::default(),
            began: Instant::now(),
            finished: Mutex::default(),
            unselected: BTreeSet::new(),
        }
    }

    /// Creates empty results whose progress describes the first failure at once.
    pub(super) fn describing() -> Self {
        Self { ticker: Ticker::describing(), ..Self::new() }
    }

    /// Names the test cases that run without being selected.
    pub(super) fn with_unselected(self, unselected: BTreeSet<String>) -> Self {
        Self { unselected, ..self }
    }

    /// Returns the descriptions that were printed.
    pub(super) fn announced(&self) -> Vec<String> {
        self.ticker.announced()
    }

    /// Returns the results so far. `subjects` is as for [`interrupted_at_start`].
    pub(super) fn interrupted(&self, mode: Mode, seed: u64, subjects: &[String]) -> Results {
        let mut outcomes = lock(&self.finished).clone();
        outcomes.retain(|outcome| self.counts(&outcome.case) || outcome.is_problem());
        outcomes.sort_by(|a, b| a.implementation.cmp(&b.implementation));

        let took = self.began.elapsed();
        let announced = self.announced();
        Results { outcomes, took, announced, ..interrupted_at_start(mode, seed, subjects) }
    }
}

/// Returns the results of a run that was interrupted before it had any outcome. `subjects` names
/// what was not tested completely: the implementations of `run`, or `interop` as a whole.
pub(super) fn interrupted_at_start(mode: Mode, seed: u64, subjects: &[String]) -> Results {
    let (part, tasks) = match mode {
        Mode::Run => (Part::Everything, "cases"),
        Mode::Interop => (Part::Udp, "scenarios"),
    };
    let why = format!("the run was interrupted before all {tasks} had finished");
    let not_run = subjects.iter().map(|name| NotRun::failed(name, part, why.clone())).collect();
    Results { mode, seed, not_run, is_interrupted: true, ..Results::default() }
}

/// Prints the report of an interrupted `run` if it has found a problem.
pub(super) fn print_interrupted(results: &Results) {
    if results.outcomes.iter().any(Outcome::is_problem) {
        let layout = Layout {
            screen: Screen::stderr(),
            focus: Focus::WholeRun,
            saves_evidence: true,
            follows_progress: true,
        };
        // Standard output may be meant for a report that a program reads.
        eprintln!("\n{}", layout.render(results).trim_end());
    }
}
