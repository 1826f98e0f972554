//! The scheduler that `run`, `interop` and `audit` share.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Instant;

use super::outcome::Outcome;
use super::progress::Progress;
use crate::lock;

/// When a task runs. A phase begins after the previous phase has finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Tasks that other tasks rely on, and whose failure makes those tasks pointless.
    Prerequisite,
    /// Most tasks.
    Main,
    /// Tasks that would disturb other tasks.
    Last,
}

/// Runs test cases or interop scenarios, and reports their progress.
pub struct Scheduler<'a> {
    /// How many tasks run at once in each [`Phase`], in the order of the phases.
    pub jobs: [usize; 3],
    /// No task starts after this time.
    pub deadline: Option<Instant>,
    /// Hears of each outcome as soon as it is known.
    pub progress: &'a dyn Progress,
}

impl Scheduler<'_> {
    /// Returns the outcomes in the order of the tasks. A task that missed the deadline has none.
    pub fn run<T: Sync>(
        &self,
        tasks: &[T],
        phase_of: impl Fn(&T) -> Phase,
        run: impl Fn(&T) -> Outcome + Sync,
    ) -> Vec<Outcome> {
        let mut outcomes = BTreeMap::new();
        let phases = [Phase::Prerequisite, Phase::Main, Phase::Last];
        for (phase, jobs) in phases.into_iter().zip(self.jobs) {
            let numbered = tasks.iter().enumerate();
            let due = Vec::from_iter(numbered.filter(|(_, task)| phase_of(task) == phase));
            let finished = in_parallel(&due, jobs, |(index, task)| {
                if self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                    return None;
                }
                let outcome = run(task);
                self.progress.end(&outcome);
                Some((*index, outcome))
            });
            outcomes.extend(finished.into_iter().flatten());
        }
        outcomes.into_values().collect()
    }
}

/// Calls `work` with each item on up to `jobs` threads, and returns the results in the items' order.
pub fn in_parallel<'a, T: Sync, R: Send>(
    items: &'a [T],
    jobs: usize,
    work: impl Fn(&'a T) -> R + Sync,
) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let finished = Mutex::new(BTreeMap::new());
    let worker = || {
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some(item) = items.get(index) else { return };
            let result = work(item);
            lock(&finished).insert(index, result);
        }
    };

    thread::scope(|scope| {
        for _ in 1..jobs.min(items.len()) {
            // If the system limits threads, the remaining workers do the work.
            let _ = thread::Builder::new().spawn_scoped(scope, worker);
        }
        worker();
    });
    finished.into_inner().unwrap_or_else(PoisonError::into_inner).into_values().collect()
}
