//! The results of a scenario, as `simulate` prints them.

use std::fmt;

use simulation::time::Micros;

use super::Scenario;
use crate::cluster::{Coverage, FailedCheck};
use crate::trace::Trace;
use crate::verdict::Violation;

/// The results of a scenario.
#[derive(Debug, Clone)]
pub struct ScenarioResult {
    /// The checks of invariants that failed, violated MUSTs first.
    pub failed: Vec<FailedCheck>,
    /// How many checks ran, and how many were exempted.
    pub coverage: Coverage,
    /// How long after the scenario's end the nodes had converged.
    pub converged: Option<Micros>,
    pub(super) scenario: Scenario,
    /// When all nodes first listed each other as ALIVE.
    pub(super) joined: Option<Micros>,
    /// How long each write took to reach all nodes.
    pub(super) writes: Vec<Option<Micros>>,
    /// What the scenario asked for but did not happen, one line each.
    pub(super) notes: Vec<String>,
    pub(super) wrong_deaths: usize,
    pub(super) bytes: u64,
    /// The steps that led to the first failed check.
    pub(super) explanation: Trace,
}

impl ScenarioResult {
    /// Whether no invariant was violated.
    pub fn holds(&self) -> bool {
        self.failed.is_empty()
    }

    /// The first failed check, with the steps that led to it.
    pub fn violation(&self) -> Option<Violation> {
        let first = self.failed.first()?;
        Some(Violation { trace: self.explanation.clone(), ..first.into() })
    }

    /// Prints how many writes reached all nodes, and how fast.
    fn fmt_writes(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let times: Vec<f64> =
            self.writes.iter().flatten().map(|time| time.as_seconds() * 1e3).collect();
        write!(f, "  writes everywhere   {} of {}", times.len(), self.writes.len())?;
        if let Some(most) = times.iter().copied().reduce(f64::max) {
            let mean = times.iter().sum::<f64>() / times.len() as f64;
            write!(f, ", in {mean:.0} ms, {most:.0} at most")?;
        }
        writeln!(f)
    }
}

impl fmt::Display for ScenarioResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        /// One bug can fail the checks of many keys.
        const SHOWN: usize = 10;

        let Scenario { nodes, mix, seed, duration, loss, .. } = &self.scenario;
        let after = |time: Option<Micros>| {
            time.map_or("never".to_owned(), |time| format!("after {:.1} s", time.as_seconds()))
        };

        // Rounding turns 7.000000000000001 into 7.
        let loss = (loss * 1e8).round() / 1e6;
        writeln!(f, "{nodes} nodes ({}), {loss} % loss, seed {seed}, {duration}", mix.join(", "))?;
        writeln!(f, "  member lists full   {}", after(self.joined))?;
        if !self.writes.is_empty() {
            self.fmt_writes(f)?;
        }
        for note in &self.notes {
            writeln!(f, "  {note}")?;
        }

        let rate = self.bytes as f64 / *nodes as f64 / duration.as_seconds();
        writeln!(f, "  traffic             {rate:.0} bytes per node and second")?;
        writeln!(f, "  live members DEAD   {}", self.wrong_deaths)?;
        writeln!(f, "  same state          {} without more events", after(self.converged))?;
        let (checked, exempted) = self.coverage.totals();
        writeln!(f, "  invariants          {checked} checked, {exempted} exempted")?;

        for check in self.failed.iter().take(SHOWN) {
            writeln!(f, "{check}")?;
        }
        match self.failed.len().saturating_sub(SHOWN) {
            0 => Ok(()),
            more => writeln!(f, "and {more} more"),
        }
    }
}
