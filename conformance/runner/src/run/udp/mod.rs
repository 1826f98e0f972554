//! Runs test cases against node processes. The cases mostly wait, so many run at once.
//!
//! A *Rust case* is a function in `cases::udp`, whereas a timeline comes from the fixtures.
//!
//! A [`UdpSession`] starts the nodes and schedules all test cases of one implementation. It hands each
//! test case to a [`CaseRunner`], which makes the attempts.

pub(super) mod case;
mod crashes;
mod hangs;
pub(super) mod speed;
mod timelines;
mod transcript;

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use self::case::CaseRunner;
use self::speed::{describe_speed, missing_timing_placeholders};
use self::timelines::{Schedule, TimelineRun};
use super::case::run_case;
use super::outcome::status::OutcomeStatus;
use super::outcome::{Omission, Outcome};
use super::progress::Progress;
use super::results::{NotRun, Results};
use super::retry::capacity::Reservation;
use super::schedule::{Phase, Scheduler};
use super::triage::attempt::Circumstances;
use super::triage::retry::MAX_SHORTAGES;
use crate::cases::{Case, Level, Procedure};
use crate::implementation::node::start_limit::{Permit, Permits};
use crate::implementation::shortage::Shortage;
use crate::implementation::{Implementation, NodeSettings, NotLaunched};
use crate::run::outcome::part::Part;
use crate::text::counted;
use crate::udp::Nodes;
use crate::udp::blockers::{Blockers, Scope};
use crate::udp::timeline::PlayOptions;
use crate::verdict::{Verdict, WarningReason};

/// After this many failures the remaining cases are cancelled, so that a broken node takes seconds.
const MAX_FAILURES: usize = 20;
/// The most Rust cases that run at once. They share nodes, and their timers are fast.
const MAX_RUST_CASE_JOBS: usize = 64;

/// The test cases over UDP of one implementation. They can run in several batches, and no node runs
/// between two batches.
pub(super) struct UdpSession<'a> {
    implementation: &'a Implementation,
    /// The factor by which the nodes' timers are longer than usual.
    slowdown: u64,
    deadline: Option<Instant>,
    progress: &'a dyn Progress,
    outcomes: Vec<Outcome>,
    /// Why the shared node did not start, if it did not.
    start_error: Option<NotRun>,
    /// The number of Rust cases that had not started at the deadline.
    missed: usize,
    /// Whether a graceful stop has had to kill a node.
    has_overdue_shutdown: bool,
    /// Whether the node has a default that differs from chapter 11, and that its command cannot set.
    has_other_default: AtomicBool,
    failures: AtomicUsize,
    blockers: Arc<Blockers>,
    /// The first basic case that failed.
    failed_basic: OnceLock<(String, OutcomeStatus)>,
    took: Duration,
}

impl<'a> UdpSession<'a> {
    pub(super) fn new(
        implementation: &'a Implementation,
        slowdown: u64,
        deadline: Option<Instant>,
        progress: &'a dyn Progress,
    ) -> Self {
        Self {
            implementation,
            slowdown,
            deadline,
            progress,
            outcomes: Vec::new(),
            start_error: None,
            missed: 0,
            has_overdue_shutdown: false,
            has_other_default: AtomicBool::new(false),
            failures: AtomicUsize::new(0),
            blockers: Arc::default(),
            failed_basic: OnceLock::new(),
            took: Duration::ZERO,
        }
    }

    /// Runs a batch of test cases on new nodes. Calls `work` right after the basic cases.
    ///
    /// The CPU load of `work` and of the timelines would disturb most Rust cases, but not those
    /// that only watch slow timers, so those run beside both.
    pub(super) fn run(&mut self, cases: &[&Case], work: impl FnOnce()) {
        if cases.is_empty() || self.start_error.is_some() {
            return work();
        }
        if let Some(blocked) = self.blocked(Scope::All) {
            let Self { implementation, progress, .. } = *self;
            let counted = cases.iter().filter(|case| progress.counts(&case.id)).count();
            progress.begin(&implementation.name, "UDP, held back by a failure", counted);

            let skip = |case: &&Case| run_case(self.implementation, case, || blocked.clone());
            self.outcomes.extend(cases.iter().map(skip));
            return work();
        }

        let began = Instant::now();
        // The time of `work` does not count as time over UDP.
        let mut worked = Duration::ZERO;
        let work = || {
            let began = Instant::now();
            work();
            worked = began.elapsed();
        };

        match self.start() {
            Ok(nodes) => {
                let outcomes = self.run_on(&nodes, cases, work);
                self.missed += cases.len() - outcomes.len();
                self.has_overdue_shutdown |= nodes.launcher().has_overdue_shutdown();
                self.outcomes.extend(outcomes);
            }
            Err(not_run) => {
                self.start_error = Some(not_run);
                work();
            }
        }
        self.took += began.elapsed() - worked;
    }

    /// Starts the shared node, so that a wrong command is reported once instead of in every case.
    fn start(&self) -> Result<Nodes, NotRun> {
        let Self { implementation, slowdown, .. } = *self;
        let not_run = |why| {
            NotRun::failed(&implementation.name, Part::Udp, why)
                .with_summary("the node did not start")
        };
        let launcher = implementation.launcher().map_err(not_run)?.into();

        let nodes = if implementation.options.limits.is_shared {
            Nodes::with_slowdown(launcher, 1).starting_at_once()
        } else {
            Nodes::with_slowdown(launcher, slowdown)
        };
        let nodes = nodes.of_profiles(&implementation.profiles);
        let mut nodes = if implementation.options.is_sealed { nodes.with_keys() } else { nodes };
        nodes.blockers = Arc::clone(&self.blockers);
        nodes.retries.deadline = self.deadline;

        let mut tries = 0;
        loop {
            tries += 1;
            let is_last_try = tries == MAX_SHORTAGES;
            let reservation = Reservation::acquire(1, is_last_try);
            let Err(error) = nodes.shared("default", NodeSettings::default()) else {
                return Ok(nodes);
            };

            let mut why = format!("the node did not start: {error}");
            let has_crashed = matches!(error, NotLaunched::Crashed(_));
            // No shortage excuses a crash.
            match reservation.release(has_crashed) {
                Some(_) if tries < MAX_SHORTAGES => continue,
                // The error names what the node's own process lacked.
                Some(Shortage::Memory(_) | Shortage::Port(_)) | None => {}
                Some(shortage) => why = format!("{shortage}\n  {error}"),
            }
            return Err(NotRun {
                is_unanswered: matches!(error, NotLaunched::Silent(_)),
                ..not_run(why)
            });
        }
    }

    /// Runs a batch on nodes that have started, and stops those nodes.
    fn run_on(&self, nodes: &Nodes, cases: &[&Case], work: impl FnOnce()) -> Vec<Outcome> {
        let Self { implementation, progress, deadline, .. } = *self;
        let runner = CaseRunner::new(implementation, nodes);
        let jobs = Permits::new(implementation.options.limits.jobs);
        let batch = Batch { session: self, runner, jobs, slow_cases: OnceLock::new() };
        let mut outcomes = batch.run_all(cases, nodes, work);

        let Batch { runner, slow_cases, .. } = batch;
        outcomes.extend(slow_cases.into_inner().unwrap_or_default());
        // Reports keep the order of the suite, whichever case has started first.
        outcomes.sort_by_cached_key(|outcome| cases.iter().position(|it| it.id == outcome.case));

        let has_time = deadline.is_none_or(|deadline| Instant::now() < deadline);
        if has_time && progress.needs_replay_commands() && implementation.target.is_none() {
            runner.check_replays(cases, &mut outcomes);
        }

        runner.finish(cases, &mut outcomes, progress);
        outcomes
    }

    /// Returns the outcome of a case that must not start, because other cases have failed.
    fn blocked(&self, scope: Scope) -> Option<Outcome> {
        self.blockers.of(Scope::All).or(self.blockers.of(scope)).cloned().map(Outcome::blocked)
    }

    /// Counts an outcome toward `--max-failures`, and returns its status.
    pub(super) fn count(&self, outcome: &Outcome) -> OutcomeStatus {
        if outcome.status() != OutcomeStatus::Fail {
            return outcome.status();
        }

        let limit = self.implementation.options.limits.failures.unwrap_or(MAX_FAILURES);
        if self.failures.fetch_add(1, Ordering::Relaxed) + 1 >= limit {
            let reason = format!("{} failed (--max-failures)", counted(limit, "other case"));
            self.blockers.add(Scope::All, reason);
        }
        OutcomeStatus::Fail
    }

    /// Notes what an outcome means for the other cases.
    fn note(&self, case: &Case, outcome: &Outcome) {
        if matches!(outcome.verdict(), Verdict::Fail(violation) if violation.only_warns == Some(WarningReason::OtherDefault))
        {
            let lacks_one = !missing_timing_placeholders(self.implementation).is_empty();
            self.has_other_default.store(lacks_one, Ordering::Relaxed);
        }
        let status = self.count(outcome);

        // A datagram that violates an unrelated requirement does not affect the other cases.
        let is_own = |id: &&str| case.requirements.iter().any(|own| own == id);
        let violates_own = || outcome.violated().iter().chain(&outcome.symptom()).any(is_own);
        if case.level == Level::Basic && (outcome.has_crashed() || violates_own()) {
            self.failed_basic.get_or_init(|| (case.id.clone(), status));
            let scope = if outcome.has_crashed() { Scope::All } else { case.holds_back };
            self.blockers.add(scope, format!("{} must pass first", case.id));
        }
    }

    /// Returns the reasons why test cases have not run so far.
    pub(super) fn not_run(&self) -> Vec<NotRun> {
        let name = &self.implementation.name;
        let mut not_run = Vec::from_iter(self.start_error.clone());

        let is_out_of_time = |outcome: &&Outcome| outcome.omission == Some(Omission::OutOfTime);
        let left = self.missed + self.outcomes.iter().filter(is_out_of_time).count();
        if left > 0 {
            not_run.push(NotRun::out_of_time(name, Part::Udp, left));
        }

        let blocked = self.outcomes.iter().filter(|outcome| outcome.is_blocked()).count();
        if blocked > 0
            && let Some((basic, OutcomeStatus::Known)) = self.failed_basic.get()
        {
            let why =
                format!("{blocked} cases need {basic}, which is a known failure; fix it first");
            not_run.push(NotRun::failed(name, Part::Udp, why));
        }
        not_run
    }

    /// Adds all batches to the results, and returns the time that they took.
    pub(super) fn finish(self, results: &mut Results) -> Duration {
        results.not_run.extend(self.not_run());
        if self.has_overdue_shutdown {
            results.not_run.extend(NotRun::overdue_shutdown(self.implementation, &self.outcomes));
        }
        results.outcomes.extend(self.outcomes);
        self.took
    }
}

/// The test cases that share one set of nodes.
struct Batch<'a> {
    session: &'a UdpSession<'a>,
    runner: CaseRunner<'a>,
    /// Rust cases and timelines can run together, and `--jobs` limits their sum.
    jobs: Permits,
    /// The outcomes of the cases that watch slow timers, once all of them have finished.
    slow_cases: OnceLock<Vec<Outcome>>,
}

impl Batch<'_> {
    /// Runs the basic cases, `work`, the other Rust cases and the timelines, in this order. Returns
    /// all outcomes except those of [`Self::slow_cases`], which run on another thread.
    fn run_all(&self, cases: &[&Case], nodes: &Nodes, work: impl FnOnce()) -> Vec<Outcome> {
        let UdpSession { implementation, progress, deadline, .. } = *self.session;
        let (timelines, mut rust_cases): (Vec<&Case>, Vec<&Case>) =
            cases.iter().partition(|case| case.timeline().is_some());
        let counted = rust_cases.iter().filter(|case| progress.counts(&case.id)).count();
        let announce = || {
            if counted > 0 {
                let speed = describe_speed(&[implementation], nodes.slowdown());
                progress.begin(&implementation.name, &format!("UDP{speed}"), counted);
            }
        };

        let basic = Vec::from_iter(rust_cases.extract_if(.., |case| case.level == Level::Basic));
        let slow = Vec::from_iter(rust_cases.extract_if(.., |case| case.watches_slow_timers));
        if !basic.is_empty() {
            announce();
        }
        let mut outcomes = self.run_rust_cases(&basic);

        thread::scope(|scope| {
            scope.spawn(|| self.slow_cases.get_or_init(|| self.run_rust_cases(&slow)));
            work();

            if basic.is_empty() {
                announce();
            }
            outcomes.extend(self.run_rust_cases(&rust_cases));

            if !timelines.is_empty() {
                progress.begin(&implementation.name, "timelines over UDP", timelines.len());
            }
            outcomes.extend(Schedule::new(self, &self.jobs, deadline).play(&timelines));
        });
        outcomes
    }

    fn run_rust_cases(&self, cases: &[&Case]) -> Vec<Outcome> {
        let UdpSession { implementation, progress, deadline, .. } = *self.session;
        let phase = |case: &&Case| match case.level {
            Level::Basic => Phase::Prerequisite,
            // With --target, all cases share one node, so a case that disturbs the node must wait.
            _ if case.runs_last && implementation.target.is_some() => Phase::Last,
            _ => Phase::Main,
        };
        let main_jobs = implementation.options.limits.jobs.min(MAX_RUST_CASE_JOBS);
        // The cases of the first and the last phase run one at a time.
        let jobs = [1, main_jobs, 1];

        Scheduler { jobs, deadline, progress }.run(cases, phase, |case| {
            let outcome = match self.session.blocked(Scope::All) {
                Some(blocked) => run_case(implementation, case, || blocked),
                None => {
                    let _job = self.jobs.acquire();
                    progress.during(&implementation.name, &case.id, || self.runner.run(case))
                }
            };
            self.session.note(case, &outcome);
            outcome
        })
    }

    /// Returns a skip if the node's defaults differ from the specification's. Timelines rely on
    /// those defaults wherever a timing placeholder is missing.
    fn other_default(&self) -> Option<Outcome> {
        if !self.session.has_other_default.load(Ordering::Relaxed) {
            return None;
        }
        let reason = "the node has other defaults than chapter 11, and lacks a timing placeholder";
        Some(Verdict::Skipped(reason.to_owned()).into())
    }
}

impl TimelineRun for Batch<'_> {
    fn skip_outcome(&self, case: &Case) -> Option<Outcome> {
        let scope = match &case.procedure {
            Procedure::Timeline(timeline) if timeline.data.reads_state() => Scope::SyncRequests,
            _ => Scope::All,
        };
        self.session.blocked(scope).or_else(|| self.other_default())
    }

    fn attempt(
        &self,
        case: &Case,
        options: &mut PlayOptions,
        start: Permit<'_>,
    ) -> (Outcome, Circumstances) {
        let UdpSession { implementation, progress, .. } = *self.session;
        progress.during(&implementation.name, &case.id, || self.runner.play(case, options, start))
    }

    fn exemption(&self) -> Option<Outcome> {
        if missing_timing_placeholders(self.session.implementation).is_empty() {
            return None;
        }
        // The cases that check the defaults may still be running.
        self.slow_cases.wait();
        self.other_default()
    }

    fn finish(&self, case: &Case, outcome: Outcome) -> Outcome {
        let UdpSession { implementation, progress, .. } = *self.session;
        let outcome = run_case(implementation, case, || outcome);
        self.runner.note_result(&outcome);
        self.session.note(case, &outcome);
        progress.end(&outcome);
        outcome
    }
}
