//! Searches random fault schedules for one that violates an invariant.
//!
//! A *schedule* is a [`Scenario`] that depends only on the random seed, its index and what the
//! nodes support. Several *jobs* take the indexes in turn. The first job whose schedule fails stops
//! the other jobs, and minimizes that schedule.

mod minimize;
mod schedules;

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use simulation::time::Micros;

pub use schedules::{FOCUSES, Features, schedule};

use crate::cluster::{Coverage, Datagrams, Invariant, Scenario, ScenarioResult, Support};
use crate::implementation::Adapter;
use crate::lock;
use crate::verdict::{CaseError, Violation};

/// The oracle checks the datagrams of one schedule in this many, because that doubles the time.
const CHECKED_EVERY: u64 = 10;

/// What to search, and for how long.
#[derive(Debug, Clone)]
pub struct Search {
    /// The implementations, which are assigned to the nodes in turn.
    pub mix: Vec<String>,
    /// The random seed of all schedules.
    pub seed: u64,
    /// The search stops after this time.
    pub time: Duration,
    /// The search stops after this many schedules.
    pub schedules: u64,
    /// How many schedules run at the same time.
    pub jobs: usize,
    /// How long to spend on minimizing a failing schedule.
    pub shrinking: Duration,
}

/// What a running search is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SearchProgress {
    /// This many schedules have run.
    Ran(u64),
    /// The schedule with this number has failed and is being minimized.
    Minimizing(u64),
}

/// A schedule that violates a requirement.
#[derive(Debug)]
pub struct FailingSchedule {
    /// The number of the original schedule, from 1.
    pub number: u64,
    /// The violated invariant, or `None` if the oracle rejected a datagram.
    pub invariant: Option<Invariant>,
    /// The violation in `scenario`.
    pub violation: Violation,
    /// The smallest schedule found that fails in the same way.
    pub scenario: Scenario,
}

/// The result of a search.
#[derive(Debug, Default)]
pub struct SearchResult {
    /// How many schedules ran.
    pub schedules: u64,
    /// The size of the largest cluster.
    pub most_nodes: usize,
    /// How long after the end of its schedule each cluster converged, sorted.
    pub converged: Vec<Micros>,
    /// How many checks ran, and how many were exempted.
    pub coverage: Coverage,
    /// The optional features that the schedules used.
    pub features: Features,
    /// The first failing schedule.
    pub counterexample: Option<FailingSchedule>,
}

/// Returns the first violation in the result of a schedule, with its invariant if it has one.
fn first_violation(
    result: &Result<ScenarioResult, CaseError>,
) -> Result<Option<(Option<Invariant>, Violation)>, String> {
    match result {
        Ok(result) => {
            let invariant = result.failed.first().map(|check| check.invariant);
            Ok(result.violation().map(|violation| (invariant, violation)))
        }
        Err(CaseError::Violated(violation)) => Ok(Some((None, *violation.clone()))),
        Err(error) => Err(error.to_string()),
    }
}

impl FailingSchedule {
    /// Runs one schedule, while the oracle checks every datagram. Returns `None` if it passes.
    ///
    /// # Errors
    /// Why the schedule is invalid, or the adapter failed.
    pub fn check(
        number: u64,
        scenario: Scenario,
        adapter: &mut dyn Adapter,
    ) -> Result<Option<Self>, String> {
        scenario.check()?;
        let failure = first_violation(&scenario.run(adapter))?;
        Ok(failure.map(|(invariant, violation)| Self { number, invariant, violation, scenario }))
    }
}

impl Search {
    /// Searches until a schedule fails or a limit is reached. Each job creates its own adapter.
    ///
    /// # Errors
    /// Why an adapter failed.
    pub fn run(
        &self,
        adapter: impl Fn() -> Result<Box<dyn Adapter>, String> + Sync,
        progress: impl Fn(SearchProgress) + Sync,
    ) -> Result<SearchResult, String> {
        let shared = SharedState {
            began: Instant::now(),
            next_index: AtomicU64::new(0),
            is_over: AtomicBool::new(false),
            total: Mutex::new(SearchResult::default()),
        };
        let work = || {
            let result =
                adapter().and_then(|mut adapter| self.run_job(&mut *adapter, &shared, &progress));
            // If one job fails, the others must not search on until the time is over.
            if result.is_err() {
                shared.is_over.store(true, Ordering::Relaxed);
            }
            result
        };

        std::thread::scope(|scope| {
            let jobs = Vec::from_fn(self.jobs.max(1), |_| scope.spawn(work));
            jobs.into_iter().try_for_each(|job| {
                job.join().unwrap_or_else(|_| Err("a schedule made the suite panic".to_owned()))
            })
        })?;

        let mut total = std::mem::take(&mut *lock(&shared.total));
        total.converged.sort_unstable();
        Ok(total)
    }

    /// Runs one schedule after another, until the search is over.
    fn run_job(
        &self,
        adapter: &mut dyn Adapter,
        shared: &SharedState,
        progress: impl Fn(SearchProgress),
    ) -> Result<(), String> {
        let SharedState { began, next_index, is_over, total } = shared;
        let support = Support::of(adapter).map_err(|error| error.to_string())?;
        let features = Features::of(&support);
        lock(total).features = features;

        while began.elapsed() < self.time && !is_over.load(Ordering::Relaxed) {
            let index = next_index.fetch_add(1, Ordering::Relaxed);
            if index >= self.schedules {
                break;
            }

            let number = index + 1;
            let scenario = schedule(self.seed, index, self.mix.clone(), features)?;
            let in_schedule = |error| format!("schedule {number}: {error}");
            scenario.check().map_err(in_schedule)?;

            let datagrams = if index.is_multiple_of(CHECKED_EVERY) {
                Datagrams::Checked
            } else {
                Datagrams::Unchecked
            };
            let result = scenario.run_with(adapter, datagrams, None);
            let failure = first_violation(&result).map_err(in_schedule)?;
            let count = lock(total).add(&scenario, result.ok());
            progress(SearchProgress::Ran(count));

            let Some((invariant, violation)) = failure else { continue };
            let is_first_failure = !is_over.swap(true, Ordering::Relaxed);
            if is_first_failure {
                progress(SearchProgress::Minimizing(number));
                let mut found = FailingSchedule { number, invariant, violation, scenario };
                found.minimize(adapter, self.shrinking);
                lock(total).counterexample = Some(found);
            }
        }
        Ok(())
    }
}

/// What the jobs of one search share.
struct SharedState {
    began: Instant,
    /// The index of the first schedule that no job has taken.
    next_index: AtomicU64,
    /// Whether a schedule or a job has failed.
    is_over: AtomicBool,
    total: Mutex<SearchResult>,
}

impl SearchResult {
    /// Counts one more schedule, and returns the number so far.
    fn add(&mut self, scenario: &Scenario, result: Option<ScenarioResult>) -> u64 {
        if let Some(result) = result {
            self.converged.extend(result.converged);
            self.coverage.add(&result.coverage);
        }
        self.most_nodes = self.most_nodes.max(scenario.nodes);
        self.schedules += 1;
        self.schedules
    }
}
