//! The progress of a run on standard error: groups of cases, cases that did not pass, and counts.
//!
//! There is no estimate of the remaining time, because a few cases take most of it, and which ones
//! depends on the node.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::console::heading;
use crate::lock;
use crate::run::{NotRun, Outcome, Progress};
use crate::text::{printable, shorten};

/// Pause between two status lines in a log file. A terminal shows the status all the time.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Writes progress to standard error.
pub struct Ticker {
    terminal: console::Term,
    running: Mutex<RunningGroups>,
}

/// One group of cases for each implementation.
struct RunningGroups {
    groups: BTreeMap<String, CaseGroup>,
    printed: Instant,
}

struct CaseGroup {
    done: usize,
    total: usize,
}

impl Default for Ticker {
    fn default() -> Self {
        Self {
            terminal: console::Term::stderr(),
            running: Mutex::new(RunningGroups { groups: BTreeMap::new(), printed: Instant::now() }),
        }
    }
}

// Write errors are ignored, because a run continues even if nobody reads its progress.
impl Progress for Ticker {
    fn begin(&self, implementation: &str, transport: &str, cases: usize) {
        let group = CaseGroup { done: 0, total: cases };
        let mut running = lock(&self.running);
        running.groups.insert(implementation.to_owned(), group);
        if self.terminal.is_term() {
            let _ = self.terminal.clear_line();
        }
        let _ =
            self.terminal.write_line(&format!("{implementation}, {transport}: {}", counted(cases)));
    }

    fn cannot_run(&self, NotRun { implementation, what, why, .. }: &NotRun) {
        let _running = lock(&self.running);
        if self.terminal.is_term() {
            let _ = self.terminal.clear_line();
        }
        let line = format!("  NOT RUN {implementation} {what}: {}", shorten(why, 8_000));
        let _ = self.terminal.write_line(&printable(&line));
    }

    fn end(&self, outcome: &Outcome) {
        let is_terminal = self.terminal.is_term();
        let mut running = lock(&self.running);
        if let Some(group) = running.groups.get_mut(&outcome.implementation) {
            group.done += 1;
        }
        if is_terminal {
            let _ = self.terminal.clear_line();
        }
        if outcome.is_problem() {
            let _ = self.terminal.write_line(&format!("  {}", heading(outcome)));
        }
        let Some(status) = running.status() else {
            return;
        };
        if is_terminal {
            let _ = self.terminal.write_str(&status);
        } else if running.printed.elapsed() >= LOG_INTERVAL {
            running.printed = Instant::now();
            let _ = self.terminal.write_line(&status);
        }
    }
}

/// `1 case`, `2 cases`.
fn counted(cases: usize) -> String {
    match cases {
        1 => "1 case".to_owned(),
        count => format!("{count} cases"),
    }
}

impl RunningGroups {
    /// `  java 31/158, python 1200/3089`; finished groups are omitted.
    fn status(&self) -> Option<String> {
        let unfinished = self.groups.iter().filter(|(_, group)| group.done < group.total);
        let counts: Vec<String> = unfinished
            .map(|(name, group)| format!("{name} {}/{}", group.done, group.total))
            .collect();
        (!counts.is_empty()).then(|| format!("  {}", counts.join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_cases_has_the_right_plural() {
        assert_eq!([counted(0), counted(1), counted(2)], ["0 cases", "1 case", "2 cases"]);
    }

    #[test]
    fn the_status_line_has_the_running_groups_only() {
        let group = |done| CaseGroup { done, total: 125 };
        let status = |groups: &[(&str, usize)]| {
            RunningGroups {
                groups: groups
                    .iter()
                    .map(|(name, done)| ((*name).to_owned(), group(*done)))
                    .collect(),
                printed: Instant::now(),
            }
            .status()
        };
        assert_eq!(
            status(&[("java", 1), ("python", 2), ("rust", 125)]).as_deref(),
            Some("  java 1/125, python 2/125")
        );
        assert_eq!(status(&[("java", 125)]), None);
    }
}
