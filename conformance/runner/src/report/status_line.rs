//! The line that says how far a run has got, and which test cases hold it up. A terminal shows it
//! all the time, and a log file gets it at intervals.
//!
//! There is no estimate of the remaining time, because a few cases take most of it, and which ones
//! depends on the node.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use crate::lock;

/// The pause between two status lines in a log file, short enough to show that the run is alive.
const LOG_INTERVAL: Duration = Duration::from_secs(15);
/// The line counts whole seconds.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// A test case is slow once no case has finished for this long. Even on a busy machine, a correct
/// node finishes some case sooner, and a name would look like a warning.
const SLOW: Duration = Duration::from_mins(1);
/// The number of slow test cases that the line names. Hundreds of cases can run at once.
const MAX_NAMED: usize = 3;

pub(super) struct StatusLine {
    terminal: console::Term,
    /// How far each implementation has got with all of its cases, including the groups yet to start.
    counts: BTreeMap<String, CaseCount>,
    running: Vec<RunningCase>,
    logged: Instant,
    last_finished: Instant,
}

struct CaseCount {
    done: usize,
    total: usize,
}

struct RunningCase {
    /// The name of the implementation and the id of the case.
    title: String,
    since: Instant,
}

// Write errors are ignored, because a run continues even if nobody reads its progress.
impl StatusLine {
    /// Creates a line that stays current even while no test case ends.
    pub(super) fn start() -> Arc<Mutex<Self>> {
        let line = Arc::new(Mutex::new(Self::new()));
        let shared = Arc::downgrade(&line);
        // If the system limits threads, the line still changes whenever a test case ends.
        let _ = thread::Builder::new().spawn(move || {
            while let Some(line) = shared.upgrade() {
                lock(&line).refresh();
                thread::sleep(REFRESH_INTERVAL);
            }
        });
        line
    }

    fn new() -> Self {
        Self {
            terminal: console::Term::stderr(),
            counts: BTreeMap::new(),
            running: Vec::new(),
            logged: Instant::now(),
            last_finished: Instant::now(),
        }
    }

    pub(super) fn plan(&mut self, implementation: &str, total: usize) {
        self.counts.insert(implementation.to_owned(), CaseCount { done: 0, total });
    }

    pub(super) fn remove(&mut self, implementation: &str) {
        self.counts.remove(implementation);
    }

    pub(super) fn count_finished(&mut self, implementation: &str) {
        self.last_finished = Instant::now();
        if let Some(count) = self.counts.get_mut(implementation) {
            count.done += 1;
        }
    }

    pub(super) fn enter(&mut self, implementation: &str, id: &str) {
        self.running.push(RunningCase { title: title(implementation, id), since: Instant::now() });
    }

    pub(super) fn leave(&mut self, implementation: &str, id: &str) {
        let title = title(implementation, id);
        self.running.retain(|case| case.title != title);
        // The final report can follow directly, and must not continue this line.
        if self.running.is_empty() {
            self.print_above("");
        }
    }

    /// Replaces the status line with lines that stay.
    pub(super) fn print_above(&self, lines: &str) {
        if self.terminal.is_term() {
            let _ = self.terminal.clear_line();
        }
        let _ = self.terminal.write_str(lines);
    }

    fn refresh(&mut self) {
        if !self.running.is_empty() {
            self.print_above("");
            self.show();
        }
    }

    pub(super) fn show(&mut self) {
        let now = Instant::now();
        if self.terminal.is_term() {
            let Some(text) = self.text(now) else { return };
            // Clearing a line that has wrapped would leave its first row behind.
            let (_, columns) = self.terminal.size();
            let width = usize::from(columns).saturating_sub(1).max(1);
            let _ = self.terminal.write_str(&console::truncate_str(&text, width, "…"));
        } else if let Some(text) = self.take_log_line(now) {
            let _ = self.terminal.write_line(&text);
        }
    }

    /// Returns the next line for a log file if one is due.
    fn take_log_line(&mut self, now: Instant) -> Option<String> {
        if now - self.logged < LOG_INTERVAL {
            return None;
        }
        let text = self.text(now)?;
        self.logged = now;
        Some(text)
    }

    /// Returns a line such as `  java 31/1816; SLOW java MGP1-ERR-004/busy-node (72 s)`, without
    /// the implementations that have finished.
    fn text(&self, now: Instant) -> Option<String> {
        let unfinished = self.counts.iter().filter(|(_, count)| count.done < count.total);
        let counts =
            unfinished.map(|(name, count)| format!("{name} {}/{}", count.done, count.total));

        let mut parts = vec![Vec::from_iter(counts).join(", "), self.name_slow_cases(now)];
        parts.retain(|part| !part.is_empty());
        if parts.is_empty() { None } else { Some(format!("  {}", parts.join("; "))) }
    }

    /// Names the slow cases, starting with the longest-running.
    fn name_slow_cases(&self, now: Instant) -> String {
        let is_slow = |case: &&RunningCase| now - case.since.max(self.last_finished) >= SLOW;
        let slow = Vec::from_iter(self.running.iter().filter(is_slow));
        let describe = |RunningCase { title, since }: &RunningCase| {
            format!("{title} ({} s)", (now - *since).as_secs())
        };
        let named = Vec::from_iter(slow.iter().copied().take(MAX_NAMED).map(describe)).join(", ");

        match slow.len() {
            0 => String::new(),
            1..=MAX_NAMED => format!("SLOW {named}"),
            all => format!("SLOW {named} and {} more", all - MAX_NAMED),
        }
    }
}

fn title(implementation: &str, id: &str) -> String {
    format!("{implementation} {id}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_counts_all_planned_cases_of_the_unfinished_implementations() {
        let mut line = StatusLine::new();
        let now = Instant::now();
        line.plan("java", 2);
        line.plan("rust", 1);

        line.count_finished("java");
        assert_eq!(line.text(now).as_deref(), Some("  java 1/2, rust 0/1"));

        line.count_finished("rust");
        assert_eq!(line.text(now).as_deref(), Some("  java 1/2"));

        line.count_finished("java");
        assert_eq!(line.text(now), None);
    }

    #[test]
    fn the_line_names_a_case_only_while_no_case_finishes() {
        let mut line = StatusLine::new();
        line.plan("lua", 2);
        line.enter("lua", "a");
        line.enter("lua", "b");
        let began = line.running[1].since;
        line.leave("lua", "a");
        assert_eq!(line.text(began).as_deref(), Some("  lua 0/2"));
        assert_eq!(line.text(began + SLOW).as_deref(), Some("  lua 0/2; SLOW lua b (60 s)"));

        line.last_finished = began + SLOW / 2;
        assert_eq!(line.text(began + SLOW).as_deref(), Some("  lua 0/2"));
    }
}
