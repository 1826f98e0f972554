//! Runs test cases through an adapter.
//!
//! Each adapter is a [`Worker`]. The workers take test cases from one queue, and record their
//! outcomes in one [`Tally`]. A *prerequisite* is a case whose failure blocks later cases, so with
//! several workers, the prerequisites run first.
//!
//! An adapter that crashes, hangs or reaches the time limit of a case has a *breakdown*, which loses
//! one case. After several breakdowns the run gives up.

mod monitored;
mod recorded;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use self::monitored::Monitored;
use self::recorded::Recorded;
use super::case::run_case;
use super::invocation::{Invocation, Task};
use super::outcome::status::OutcomeStatus;
use super::outcome::{CHECKED_REPLAYS, DependsOn, Outcome};
use super::progress::Progress;
use super::results::{NotRun, Results};
use super::triage::precondition::blame_precondition;
use crate::cases::{Case, Level, Needs, PREREQUISITE_OF_CLUSTERS, Procedure};
use crate::implementation::adapter::diagnosis::{
    AdapterFindings, Mistake, diagnose, diagnose_decoder,
};
use crate::implementation::adapter::fields::FieldWatcher;
use crate::implementation::adapter::preflight::{self, AdapterInfo};
use crate::implementation::{Adapter, AdapterError, Implementation, Transport};
use crate::lock;
use crate::oracle::pattern::excerpt;
use crate::run::outcome::part::Part;
use crate::verdict::Verdict;

/// The number of consecutive cases in which an adapter may fail.
const MAX_CONSECUTIVE_FAILURES: usize = 5;
/// The total time that an adapter's failures may take. A hanging adapter would take hours.
const MAX_LOST_TIME: Duration = Duration::from_secs(300);

/// Only cases that took less time than this run again to check a replay command.
const QUICK_CASE: Duration = Duration::from_secs(1);
/// How many of the preceding cases are tried as the cause of a failure that does not occur alone.
const MAX_SUSPECTS: usize = 8;

/// An adapter that has passed the preflight checks.
pub(super) struct OpenAdapter {
    adapter: Box<dyn Adapter>,
    info: AdapterInfo,
}

impl OpenAdapter {
    pub(super) fn offers(&self, needs: Needs) -> bool {
        self.info.offers(needs)
    }

    /// Returns whether several processes of the adapter can run at once. An adapter has to say so,
    /// because its processes could share a scratch file or a port.
    pub(super) fn allows_parallel_processes(&self) -> bool {
        self.info.allows_parallel_processes()
    }
}

/// Starts the adapter, or records why its cases cannot run. If the user named no profiles, the
/// implementation gets the adapter's.
pub(super) fn open(
    implementation: &mut Implementation,
    has_cases: bool,
    results: &mut Results,
) -> Option<OpenAdapter> {
    let name = implementation.name.clone();
    let not_run = |why, summary| NotRun::failed(&name, Part::Adapter, why).with_summary(summary);

    let (adapter, info) = match start(implementation) {
        Ok(started) => started,
        Err(why) => {
            results.not_run.push(if has_cases {
                not_run(why, "the adapter does not work")
            } else {
                // The adapter was started only to name the profiles, so the defaults will do.
                NotRun::by_choice(&name, Part::Adapter, why)
            });
            return None;
        }
    };

    results.descriptions.insert(name.clone(), excerpt(&info.description));

    if let Err(why) = implementation.check_claims(&info.profiles) {
        results.not_run.push(not_run(why, "the adapter claims other profiles"));
        return None;
    }
    if !implementation.has_given_profiles {
        implementation.profiles.clone_from(&info.profiles);
        implementation.has_given_profiles = true;
    }
    Some(OpenAdapter { adapter, info })
}

/// Runs the test cases on up to `processes` adapters at once, and then stops the adapters.
pub(super) fn run(
    implementation: &Implementation,
    first: OpenAdapter,
    cases: &[&Case],
    processes: usize,
    deadline: Option<Instant>,
    progress: &dyn Progress,
    results: &mut Results,
) {
    progress.begin(&implementation.name, implementation.transport(Needs::Core), cases.len());
    let mut run = AdapterRun {
        implementation,
        cases,
        deadline,
        progress,
        tally: Mutex::default(),
        mistakes: OnceLock::new(),
        decoder_mistakes: OnceLock::new(),
    };

    let mut first = Worker::new(first);
    // Other cases depend on the results of the prerequisites, so those cannot run beside them.
    let (prerequisites, rest): (VecDeque<usize>, VecDeque<usize>) =
        (0..cases.len()).partition(|index| processes > 1 && is_prerequisite(cases[*index]));
    run.work(&mut first, &Mutex::new(prerequisites), VecDeque::pop_front);

    let rest = Mutex::new(rest);
    thread::scope(|scope| {
        for _ in 1..processes.min(cases.len()) {
            // The slowest cases are the last, so further workers start at the end of the queue. If
            // an adapter does not start, the other workers do its share.
            let _ = thread::Builder::new().spawn_scoped(scope, || {
                if let Ok((adapter, info)) = start(implementation) {
                    let mut worker = Worker::new(OpenAdapter { adapter, info });
                    run.work(&mut worker, &rest, VecDeque::pop_back);
                }
            });
        }
        run.work(&mut first, &rest, VecDeque::pop_front);
    });

    // Some adapters cannot run beside another process of their own.
    drop(first);
    if progress.needs_replay_commands() {
        run.check_replays();
    }

    let tally = run.tally.get_mut().unwrap_or_else(PoisonError::into_inner);
    let left = cases.len() - tally.outcomes.len();
    results.outcomes.extend(std::mem::take(&mut tally.outcomes).into_values());
    results.not_run.extend(tally.not_run(implementation, left));
}

fn is_prerequisite(case: &Case) -> bool {
    case.level == Level::Basic || case.id == PREREQUISITE_OF_CLUSTERS
}

/// Why no further test case starts.
enum Stop {
    /// The caller has seen enough failures.
    Enough,
    OutOfTime,
    Breakdowns {
        consecutive: usize,
        last: AdapterError,
    },
}

/// What the adapters of one implementation have found so far.
#[derive(Default)]
struct Tally {
    /// The outcomes by the index of their test case.
    outcomes: BTreeMap<usize, Outcome>,
    /// For the first failures, the indices of the earlier cases of the same adapter process.
    earlier: BTreeMap<usize, Vec<usize>>,
    /// The indices of the prerequisites that have failed.
    failed_prerequisites: BTreeSet<usize>,
    failed: usize,
    /// The time of the cases in which an adapter broke down.
    lost: Duration,
    stop: Option<Stop>,
}

impl Tally {
    /// Explains why `left` test cases have no outcome, unless the caller wanted the run to stop.
    fn not_run(&self, implementation: &Implementation, left: usize) -> Option<NotRun> {
        let name = &implementation.name;
        match &self.stop {
            None | Some(Stop::Enough) => None,
            Some(Stop::OutOfTime) => Some(NotRun::out_of_time(name, Part::Adapter, left)),
            Some(Stop::Breakdowns { consecutive, last }) => {
                let why = format!(
                    "{left} cases did not run, because the adapter failed in {consecutive} \
                     consecutive cases and its failures took {} s; the last failure: {last}",
                    self.lost.as_secs()
                );
                let not_run = NotRun::failed(name, Part::Adapter, why);
                Some(not_run.with_summary("the adapter failed repeatedly"))
            }
        }
    }

    /// Notes that an adapter has broken down in a test case that began at this time, and stops the
    /// run if the breakdowns have become too many or too slow.
    fn add_breakdown(&mut self, consecutive: usize, began: Instant, last: AdapterError) {
        self.lost += began.elapsed();
        if consecutive >= MAX_CONSECUTIVE_FAILURES || self.lost >= MAX_LOST_TIME {
            self.stop.get_or_insert(Stop::Breakdowns { consecutive, last });
        }
    }
}

/// One adapter.
struct Worker {
    open: OpenAdapter,
    /// The number of consecutive cases in which it has broken down.
    breakdowns: usize,
    /// The indices of the cases that it has run.
    finished: Vec<usize>,
}

impl Worker {
    fn new(open: OpenAdapter) -> Self {
        Self { open, breakdowns: 0, finished: Vec::new() }
    }
}

/// What the workers of one implementation share.
struct AdapterRun<'a> {
    implementation: &'a Implementation,
    cases: &'a [&'a Case],
    deadline: Option<Instant>,
    progress: &'a dyn Progress,
    tally: Mutex<Tally>,
    /// The result of the diagnosis, which the first problem of a state machine starts.
    mistakes: OnceLock<Vec<Mistake>>,
    /// The result of the decoder's diagnosis, which the first problem of the codec starts.
    decoder_mistakes: OnceLock<Vec<Mistake>>,
}

impl AdapterRun<'_> {
    /// Runs the test cases that `next` takes from the queue, until it is empty or the run stops.
    fn work(
        &self,
        worker: &mut Worker,
        queue: &Mutex<VecDeque<usize>>,
        next: fn(&mut VecDeque<usize>) -> Option<usize>,
    ) {
        while lock(&self.tally).stop.is_none() {
            let Some(index) = next(&mut lock(queue)) else { return };
            let began = Instant::now();
            if self.deadline.is_some_and(|deadline| began >= deadline) {
                lock(&self.tally).stop.get_or_insert(Stop::OutOfTime);
                return;
            }

            let run = || self.run_one(&mut worker.open, index);
            let (mut outcome, breakdown) =
                self.progress.during(&self.implementation.name, &self.cases[index].id, run);
            // The message about a crash or a hang already names the adapter.
            let is_responsive = matches!(breakdown, None | Some(AdapterError::OutOfTime { .. }));
            if outcome.is_problem() && is_responsive {
                outcome.adapter.mistakes = self.mistakes_behind(&outcome, &mut worker.open);
            }
            self.progress.end(&outcome);

            let mut tally = lock(&self.tally);
            self.record(&mut tally, worker, index, outcome);
            if let Some(error) = breakdown {
                worker.breakdowns += 1;
                tally.add_breakdown(worker.breakdowns, began, error);
            } else {
                worker.breakdowns = 0;
            }
        }
    }

    /// Adds the outcome of a test case to the tally, and stops the run after enough failures.
    fn record(&self, tally: &mut Tally, worker: &mut Worker, index: usize, outcome: Outcome) {
        if is_prerequisite(self.cases[index]) && matches!(outcome.verdict(), Verdict::Fail(_)) {
            tally.failed_prerequisites.insert(index);
        }
        let has_failed = outcome.status() == OutcomeStatus::Fail;
        if has_failed {
            tally.failed += 1;
        }

        let limit = self.implementation.options.limits.failures;
        let is_at_limit = limit.is_some_and(|limit| tally.failed >= limit);
        if self.progress.stops_after(&outcome) || is_at_limit {
            tally.stop.get_or_insert(Stop::Enough);
        }

        // Keep what `check_replays` needs.
        if outcome.took < QUICK_CASE {
            if has_failed && tally.earlier.len() < CHECKED_REPLAYS {
                tally.earlier.insert(index, worker.finished.clone());
            }
            worker.finished.push(index);
        }
        tally.outcomes.insert(index, outcome);
    }

    /// Returns the mistakes in the adapter that could have caused a problem.
    fn mistakes_behind(&self, problem: &Outcome, open: &mut OpenAdapter) -> Vec<Mistake> {
        // The diagnosis is about a single adapter.
        if self.implementation.transport == Transport::Mixed {
            return Vec::new();
        }
        if problem.needs == Needs::Codec {
            let find = || diagnose_decoder(open.adapter.as_mut(), &mut |_, _| ());
            return self.decoder_mistakes.get_or_init(find).clone();
        }
        let find = || diagnose(open.adapter.as_mut(), &open.info.profiles, &mut |_, _| ());
        self.mistakes.get_or_init(find).clone()
    }

    /// Finds out whether the first failures depend on what their adapter had done before.
    fn check_replays(&self) {
        let failures = std::mem::take(&mut lock(&self.tally).earlier);
        for (index, earlier) in failures {
            let depends_on = self.dependency_of(index, &earlier);
            lock(&self.tally)
                .outcomes
                .entry(index)
                .and_modify(|outcome| outcome.depends_on = depends_on);
        }
    }

    /// Runs a failed case in new adapters, first alone and then after each of the last cases that
    /// its adapter had run `earlier`.
    fn dependency_of(&self, index: usize, earlier: &[usize]) -> DependsOn {
        let fails_after = |earlier: &[usize]| {
            let Ok((adapter, info)) = start(self.implementation) else { return true };
            let mut open = OpenAdapter { adapter, info };
            for earlier in earlier {
                self.run_one(&mut open, *earlier);
            }
            let (outcome, _) = self.run_one(&mut open, index);
            *outcome.verdict() != Verdict::Pass
        };
        if earlier.is_empty() || fails_after(&[]) {
            return DependsOn::Alone;
        }

        // A replay runs its cases in the order of the suite.
        let mut suspects = earlier.iter().rev().take(MAX_SUSPECTS).filter(|other| **other < index);
        match suspects.find(|suspect| fails_after(&[**suspect])) {
            Some(cause) => DependsOn::Cases(vec![self.cases[*cause].id.clone()]),
            None => DependsOn::WholeRun,
        }
    }

    /// Returns the id of an earlier test case that has failed and that this case needs.
    fn blocker(&self, index: usize) -> Option<&str> {
        let blocks = |earlier: &&Case| match self.cases[index].needs {
            Needs::Codec => false,
            needs => earlier.level == Level::Basic || needs == Needs::Cluster,
        };
        let tally = lock(&self.tally);
        let failed = tally.failed_prerequisites.range(..index).map(|failed| self.cases[*failed]);
        failed.filter(blocks).min_by_key(|case| case.level).map(|case| case.id.as_str())
    }

    /// Returns the outcome of a test case, and how the adapter broke down, if it did.
    fn run_one(&self, open: &mut OpenAdapter, index: usize) -> (Outcome, Option<AdapterError>) {
        let OpenAdapter { adapter, info } = open;
        let case = self.cases[index];
        let limit = self.implementation.options.limits.case_limit();
        let mut monitored = Monitored::new(adapter.as_mut(), limit, info.encodes());
        let blocker = self.blocker(index);

        let mut outcome =
            run_case(self.implementation, case, || match (&case.procedure, blocker) {
                _ if !info.offers(case.needs) => {
                    let capability = preflight::capability(case.needs);
                    Verdict::Skipped(format!("the adapter does not offer {capability}")).into()
                }
                (_, Some(blocker)) => Outcome::blocked(format!("{blocker} must pass first")),
                (Procedure::Adapter(procedure), None) => {
                    let mut watcher = FieldWatcher::new(&mut monitored);
                    let is_verbose = self.implementation.options.is_verbose;
                    let Recorded { verdict, checked, datagrams, script } =
                        recorded::run(case, procedure, &mut watcher, is_verbose);
                    let missing_field = checked.missing_field().or(watcher.missing());

                    let profiles = &self.implementation.profiles;
                    let verdict = blame_precondition(verdict, case, profiles, &mut monitored);
                    Outcome {
                        adapter: AdapterFindings { missing_field, mistakes: Vec::new() },
                        checked,
                        datagrams,
                        script,
                        log: monitored.adapter.take_log(),
                        ..monitored.explain(verdict)
                    }
                }
                (Procedure::Wire(_) | Procedure::Timeline(_), None) => {
                    Verdict::Error("this case needs a node process".to_owned()).into()
                }
            });
        monitored.uncover_breakdown(&mut outcome);
        // A case of generated sequences reports its own time limit, and keeps what it has found.
        let overrun = monitored.overrun.filter(|_| outcome.status() == OutcomeStatus::Error);
        (outcome, monitored.failure.or(overrun))
    }
}

fn start(implementation: &Implementation) -> Result<(Box<dyn Adapter>, AdapterInfo), String> {
    let mut adapter = implementation.adapter()?;
    let info = preflight::check(adapter.as_mut()).map_err(|why| {
        let smoke = Invocation::of(implementation, Task::Smoke);
        format!("the adapter does not work: {why}\n  see: mumbai-conformance {smoke}")
    })?;
    Ok((adapter, info))
}
