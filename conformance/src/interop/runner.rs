//! Runs scenarios in clusters, several at a time, and retries failures that load may have caused.

use std::sync::Mutex;
use std::time::Instant;

use super::cluster::{Cluster, ScenarioError};
use super::outcome::Failure;
use super::{Cell, Evidence, Participant, Scenario, Status, evidence};
use crate::implementation::command::quote;
use crate::lock;
use crate::udp::slowdown;

/// The largest slowdown for a first attempt, and the factor by which a retry is slower still.
const SLOWDOWN_STEP: u64 = 3;

/// Returns every pair of the items, followed by all items together if there are more than two.
/// A single item is paired with itself.
pub fn clusters<T: Copy>(items: &[T]) -> Vec<Vec<T>> {
    if let [only] = items {
        return vec![vec![*only, *only]];
    }
    let mut clusters = Vec::new();
    for (index, first) in items.iter().enumerate() {
        clusters.extend(items[index + 1..].iter().map(|second| vec![*first, *second]));
    }
    if items.len() > 2 {
        clusters.push(items.to_vec());
    }
    clusters
}

/// Runs scenarios.
#[derive(Debug, Clone, Copy)]
pub struct Runner {
    /// Seeds the relay's random faults.
    pub seed: u64,
    /// Multiplies all intervals and timeouts of the nodes.
    pub slowdown: u64,
}

impl Runner {
    /// Creates a runner whose nodes are slower if the machine is busy.
    pub fn new(seed: u64) -> Self {
        Self { seed, slowdown: slowdown().min(SLOWDOWN_STEP) }
    }

    /// Runs every scenario in every cluster, `jobs` at a time, and calls `finished` for each cell.
    ///
    /// If a cluster does not pass `join`, its other scenarios are skipped, because each of them
    /// would wait for the same failure.
    pub fn run_all(
        self,
        clusters: &[Vec<&Participant>],
        scenarios: &[&'static Scenario],
        jobs: usize,
        finished: impl Fn(&Cell) + Sync,
    ) -> Vec<Cell> {
        let tasks = clusters.iter().flat_map(|nodes| scenarios.iter().map(move |it| (nodes, *it)));
        let (joins, others): (Vec<_>, Vec<_>) =
            tasks.enumerate().partition(|(_, (_, scenario))| scenario.is_prerequisite());
        let mut cells = in_parallel(joins, jobs, |(index, (nodes, scenario))| {
            let cell = self.run(nodes, scenario);
            finished(&cell);
            (index, cell)
        });
        let later = in_parallel(others, jobs, |(index, (nodes, scenario))| {
            let has_not_joined = cells.iter().any(|(_, join)| {
                join.status != Status::Pass
                    && join.nodes.iter().eq(nodes.iter().map(|it| it.name()))
            });
            let cell = if has_not_joined && scenario.missing(nodes).is_none() {
                let reason = Some("join must pass first".to_owned());
                Cell { reason, ..self.skipped(nodes, scenario) }
            } else {
                self.run(nodes, scenario)
            };
            finished(&cell);
            (index, cell)
        });
        cells.extend(later);
        cells.sort_by_key(|(index, _)| *index);
        cells.into_iter().map(|(_, cell)| cell).collect()
    }

    /// Runs one scenario in one cluster.
    ///
    /// A node that is starved of CPU time looks like a broken one, so a scenario that does not pass
    /// is retried once with slower nodes. A finding does not make the retry unnecessary, because
    /// the violation may have nothing to do with the failure.
    pub fn run(self, nodes: &[&Participant], scenario: &'static Scenario) -> Cell {
        let first = self.run_once(nodes, scenario);
        if matches!(first.status, Status::Pass | Status::Skipped) {
            return first;
        }
        let slower = Self { slowdown: SLOWDOWN_STEP * self.slowdown, ..self };
        let second = slower.run_once(nodes, scenario);
        Cell { seconds: first.seconds + second.seconds, first_attempt: first.reason, ..second }
    }

    /// Runs one scenario in one cluster, without a retry.
    pub fn run_once(self, nodes: &[&Participant], scenario: &'static Scenario) -> Cell {
        let mut cell = self.skipped(nodes, scenario);
        if cell.reason.is_some() {
            return cell;
        }
        let began = Instant::now();
        match Cluster::new(nodes, self.slowdown, self.seed) {
            Ok(mut cluster) => match (scenario.procedure)(&mut cluster) {
                Ok(()) => cell.status = Status::Pass,
                Err(error) => {
                    let (status, failure) = match error {
                        ScenarioError::Failed(failure) => (Status::Fail, failure),
                        ScenarioError::Setup(reason) => (Status::Error, Failure::new(reason)),
                    };
                    cell.status = status;
                    cell.reason = Some(failure.summary.clone());
                    cell.evidence = evidence::collect(&cluster, failure);
                }
            },
            Err(error) => {
                cell.status = Status::Error;
                cell.reason = Some(format!("cannot set up the relay: {error}; try fewer --jobs"));
            }
        }
        cell.seconds = began.elapsed().as_secs_f64();
        cell
    }

    /// Returns the cell of a scenario that has not run. Its reason is what the nodes lack, if any.
    fn skipped(self, nodes: &[&Participant], scenario: &'static Scenario) -> Cell {
        let names: Vec<String> = nodes.iter().map(|node| node.name().to_owned()).collect();
        let mut selections: Vec<String> = nodes.iter().map(|node| node.arguments()).collect();
        selections.dedup();
        let repeat = format!(
            "mumbai-conformance interop --scenario {} --nodes {} --seed {} {}",
            scenario.name,
            quote(&names.join(",")),
            self.seed,
            selections.join(" ")
        );
        Cell {
            nodes: names,
            scenario: scenario.name,
            status: Status::Skipped,
            seconds: 0.0,
            reason: scenario.missing(nodes),
            first_attempt: None,
            repeat,
            evidence: Evidence::default(),
        }
    }
}

/// Maps the tasks on `jobs` threads, and returns the results in the order of their completion.
fn in_parallel<T: Send, R: Send>(
    tasks: Vec<T>,
    jobs: usize,
    run: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    let threads = jobs.min(tasks.len());
    let (tasks, results) = (Mutex::new(tasks.into_iter()), Mutex::new(Vec::new()));
    let next_task = || lock(&tasks).next();
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some(task) = next_task() {
                    let result = run(task);
                    lock(&results).push(result);
                }
            });
        }
    });
    std::mem::take(&mut lock(&results))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_pair_meets_once_and_then_all_meet() {
        assert_eq!(clusters(&[1]), [[1, 1]]);
        assert_eq!(clusters(&[1, 2]), [[1, 2]]);
        assert_eq!(clusters(&[1, 2, 3]), [vec![1, 2], vec![1, 3], vec![2, 3], vec![1, 2, 3]]);
    }
}
