//! Searches random schedules of faults for one that breaks a promise to operators.

mod schedules;

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use simulation::time::Micros;

use crate::cluster::{Promise, Scenario, ScenarioResult};
use crate::implementation::{Adapter, AdapterError};
use crate::verdict::{CaseError, Violation};

/// A smaller schedule may need other random numbers to fail.
const SEEDS: u64 = 4;
/// The oracle checks the datagrams of every tenth schedule: that takes as long as the rest.
const CHECKED: u64 = 10;

/// What to search, and for how long.
#[derive(Debug, Clone)]
pub struct Search {
    /// Implementations of the nodes, in turn.
    pub mix: Vec<String>,
    /// Seed of all schedules.
    pub seed: u64,
    /// Ends the search.
    pub time: Duration,
    /// Ends the search, too.
    pub schedules: u64,
    /// Schedules that run at the same time.
    pub jobs: usize,
    /// How long the schedule of a finding is made smaller.
    pub shrinking: Duration,
}

/// Why a schedule is a finding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// A promise was broken.
    Promise(Promise),
    /// A node broke this requirement, as the oracle saw in its datagrams.
    Requirement(String),
}

/// The first schedule that broke something.
#[derive(Debug)]
pub struct Finding {
    /// Its number, from 1.
    pub number: u64,
    /// What it broke.
    pub fault: Fault,
    /// The smallest schedule that still does, or the first one if there was no time.
    pub scenario: Scenario,
    /// What happened in it.
    pub what: String,
}

/// The result of a search.
#[derive(Debug, Default)]
pub struct Found {
    /// Schedules that ran.
    pub schedules: u64,
    /// How long after the last fault each cluster agreed, sorted.
    pub agreed: Vec<Micros>,
    /// The first finding.
    pub finding: Option<Finding>,
}

/// What a schedule broke, with the details.
fn first_fault(
    result: Result<&ScenarioResult, &CaseError>,
) -> Result<Option<(Fault, String)>, AdapterError> {
    match result {
        Ok(result) => Ok(result
            .broken
            .first()
            .map(|broken| (Fault::Promise(broken.promise), broken.to_string()))),
        Err(CaseError::Violated(Violation { requirement, expected, actual, .. })) => {
            let what = format!("{requirement}: expected {expected}\n  got {actual}");
            Ok(Some((Fault::Requirement(requirement.to_string()), what)))
        }
        Err(CaseError::Adapter(error)) => Err(error.clone()),
        // The generator makes only valid scenarios.
        Err(error) => Ok(Some((Fault::Requirement("the search".to_owned()), format!("{error:?}")))),
    }
}

impl Search {
    /// Searches until a schedule breaks something or the time is over. Each job has an adapter.
    ///
    /// # Errors
    /// Why an adapter failed.
    pub fn run(
        &self,
        adapter: impl Fn() -> Result<Box<dyn Adapter>, String> + Sync,
    ) -> Result<Found, String> {
        let began = Instant::now();
        let (next, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
        let found = Mutex::new(Found::default());
        let lock = || crate::lock(&found);
        let work = || -> Result<(), String> {
            let mut adapter = adapter()?;
            while began.elapsed() < self.time && !is_over.load(Ordering::Relaxed) {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= self.schedules {
                    break;
                }
                let mut tree = self.schedule(number)?;
                let scenario = tree.current();
                scenario.check().map_err(|why| format!("schedule {}: {why}", number + 1))?;
                let is_checked = number.is_multiple_of(CHECKED);
                let result = scenario.run_with(&mut *adapter, is_checked);
                let fault = first_fault(result.as_ref()).map_err(|error| error.to_string())?;
                let mut all = lock();
                all.schedules += 1;
                all.agreed.extend(result.ok().and_then(|result| result.agreed()));
                let Some((fault, what)) = fault else { continue };
                if is_over.swap(true, Ordering::Relaxed) {
                    break;
                }
                drop(all);
                let (scenario, what) =
                    shrink(&mut *adapter, &mut tree, &fault, what, self.shrinking);
                lock().finding = Some(Finding { number: number + 1, fault, scenario, what });
            }
            Ok(())
        };
        std::thread::scope(|scope| {
            let jobs: Vec<_> = (0..self.jobs.max(1)).map(|_| scope.spawn(work)).collect();
            jobs.into_iter().try_for_each(|job| {
                job.join().unwrap_or_else(|_| Err("a schedule made the suite panic".to_owned()))
            })
        })?;
        let mut found = found.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
        found.agreed.sort_unstable();
        Ok(found)
    }

    /// The schedule with that number. The same seed gives the same schedules.
    fn schedule(&self, number: u64) -> Result<impl ValueTree<Value = Scenario> + use<>, String> {
        let mut seed = [0; 32];
        seed[..8].copy_from_slice(&self.seed.to_le_bytes());
        seed[8..16].copy_from_slice(&number.to_le_bytes());
        let random = TestRng::from_seed(RngAlgorithm::ChaCha, &seed);
        let mut runner = TestRunner::new_with_rng(Config::default(), random);
        let schedules = schedules::schedules(number, self.mix.clone());
        schedules.new_tree(&mut runner).map_err(|why| why.to_string())
    }
}

/// The smallest schedule that breaks the same.
fn shrink(
    adapter: &mut dyn Adapter,
    tree: &mut impl ValueTree<Value = Scenario>,
    fault: &Fault,
    what: String,
    time: Duration,
) -> (Scenario, String) {
    let began = Instant::now();
    let mut fails = |scenario: &Scenario| {
        let found = first_fault(scenario.run(adapter).as_ref()).ok().flatten();
        found.filter(|(found, _)| found == fault).map(|(_, what)| what)
    };
    let (mut best, mut why) = (tree.current(), what);
    let mut is_simpler = tree.simplify();
    while is_simpler && began.elapsed() < time / 2 {
        is_simpler = match fails(&tree.current()) {
            Some(what) => {
                (best, why) = (tree.current(), what);
                tree.simplify()
            }
            None => tree.complicate(),
        };
    }
    // Then by steps that know what a schedule means, with other random numbers too.
    let mut steps = schedules::simpler(&best).into_iter();
    while let Some(smaller) = steps.next()
        && began.elapsed() < time
    {
        let seeds = (0..SEEDS).map(|seed| if seed == 0 { smaller.seed } else { seed });
        let mut tries = seeds.map(|seed| Scenario { seed, ..smaller.clone() });
        if let Some((scenario, what)) =
            tries.find_map(|scenario| fails(&scenario).map(|what| (scenario, what)))
        {
            (best, why) = (scenario, what);
            steps = schedules::simpler(&best).into_iter();
        }
    }
    (best, why)
}
