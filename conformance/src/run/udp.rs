//! Runs test cases against node processes. The cases mostly wait, so many run at once.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use super::outcome::{attempt_verdict, blame_dependent, crash};
use super::retry::confirm_timeline;
use super::{
    CHECKED_REPLAYS, Doubt, History, NotRun, Outcome, OutcomeStatus, Part, Phase, Progress,
    Results, Scheduler, run_case,
};
use super::{describe_speed, missing_timing_placeholders};
use crate::cases::{Case, Level, Procedure};
use crate::implementation::Implementation;
use crate::implementation::node::ready::swallowed_sigterm;
use crate::lock;
use crate::udp::{Node, Nodes, Timeout, UdpHarness, timeline};
use crate::verdict::{CaseError, Verdict};

/// After this many failures the remaining cases are skipped, so that a broken node takes seconds.
const MAX_FAILURES: usize = 20;
/// How long a failed case waits for the last output of its nodes, on an idle machine.
const LOG_DELAY: Duration = Duration::from_millis(40);

/// The test cases over UDP of one implementation. They can run in several batches, and no node runs
/// between two batches.
pub(super) struct UdpRun<'a> {
    implementation: &'a Implementation,
    /// The factor by which the nodes' timers are longer than usual.
    slowdown: u64,
    deadline: Instant,
    progress: &'a dyn Progress,
    outcomes: Vec<Outcome>,
    /// Why the shared node did not start, if it did not.
    start_error: Option<String>,
    /// The numbers of written cases and of timelines that missed the deadline.
    missed: usize,
    missed_timelines: usize,
    /// Whether the node has a default that differs from chapter 11, and that its command cannot set.
    has_other_default: AtomicBool,
    failures: AtomicUsize,
    /// The first basic case that failed. It blocks all later cases.
    failed_basic: OnceLock<(String, OutcomeStatus)>,
    took: Duration,
}

impl<'a> UdpRun<'a> {
    pub(super) fn new(
        implementation: &'a Implementation,
        slowdown: u64,
        deadline: Instant,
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
            missed_timelines: 0,
            has_other_default: AtomicBool::new(false),
            failures: AtomicUsize::new(0),
            failed_basic: OnceLock::new(),
            took: Duration::ZERO,
        }
    }

    /// Runs a batch of test cases on new nodes.
    pub(super) fn run(&mut self, cases: &[&Case]) {
        self.run_and_notify(cases, &|_| ());
    }

    /// Runs a batch of test cases, and calls `work` once the only cases left are those that watch slow
    /// timers. Any earlier, the CPU load of `work` would disturb the cases with fast timers.
    pub(super) fn run_and_then(&mut self, cases: &[&Case], work: impl FnOnce()) {
        let (finished, reports) = mpsc::channel();
        thread::scope(|scope| {
            scope.spawn(move || {
                self.run_and_notify(cases, &|case| _ = finished.send(case.watches_slow_timers));
            });
            let sensitive = cases.iter().filter(|case| !case.watches_slow_timers).count();
            // The channel closes early if the batch cannot start or runs out of time.
            reports.iter().filter(|is_slow| !is_slow).take(sensitive).for_each(drop);
            work();
        });
    }

    fn run_and_notify(&mut self, cases: &[&Case], notify: &(dyn Fn(&Case) + Sync)) {
        if cases.is_empty() || self.start_error.is_some() {
            return;
        }
        let began = Instant::now();
        match start(self.implementation, self.slowdown) {
            Ok(nodes) => {
                let outcomes = self.run_on(&nodes, cases, notify);
                let finished = BTreeSet::from_iter(outcomes.iter().map(|it| &it.case));
                for case in cases.iter().filter(|case| !finished.contains(&case.id)) {
                    match case.timeline() {
                        Some(_) => self.missed_timelines += 1,
                        None => self.missed += 1,
                    }
                }
                self.outcomes.extend(outcomes);
            }
            Err(why) => self.start_error = Some(why),
        }
        self.took += began.elapsed();
    }

    fn run_on(
        &self,
        nodes: &Nodes,
        cases: &[&Case],
        notify: &(dyn Fn(&Case) + Sync),
    ) -> Vec<Outcome> {
        let Self { implementation, progress, .. } = *self;
        let speed = describe_speed(&[implementation], nodes.slowdown());
        progress.begin(&implementation.name, &format!("UDP{speed}"), cases.len());
        let runner = UdpRunner { implementation, nodes, users: Mutex::default() };
        // Timelines rely on the node's defaults where a placeholder is missing. Otherwise they need
        // not wait for the slow cases that check those defaults.
        let overlaps_slow_cases = cases.iter().any(|case| case.timeline().is_some())
            && missing_timing_placeholders(implementation).is_empty();
        let phase = |case: &&Case| match case.level {
            Level::Basic => Phase::Prerequisite,
            // With --target, all cases share one node, so a case that disturbs the node must wait.
            _ if case.runs_last && implementation.target.is_some() => Phase::Last,
            // The starts of their many nodes would disturb the written cases.
            _ if case.timeline().is_some() => Phase::Last,
            _ if case.watches_slow_timers && overlaps_slow_cases => Phase::Last,
            _ => Phase::Main,
        };
        let jobs = implementation.limits.jobs;
        let jobs = [1, jobs, if implementation.target.is_some() { 1 } else { jobs }];
        let scheduler = Scheduler { jobs, deadline: Some(self.deadline), progress };
        let mut longest_first = cases.to_vec();
        longest_first.sort_by_cached_key(|case| match &case.procedure {
            Procedure::Timeline(timeline) => Some(Reverse(timeline.0.data.duration())),
            Procedure::Adapter(_) | Procedure::Wire(_) => None,
        });
        let mut outcomes = scheduler.run(&longest_first, phase, |case| {
            let outcome = self.run_unless_blocked(&runner, case);
            notify(case);
            outcome
        });
        outcomes.sort_by_cached_key(|it| cases.iter().position(|case| case.id == it.case));
        runner.blame_shared_crashes(cases, &mut outcomes);
        if progress.needs_replay_commands() && implementation.target.is_none() {
            runner.check_replays(cases, &mut outcomes);
        }
        outcomes
    }

    fn run_unless_blocked(&self, runner: &UdpRunner<'_>, case: &Case) -> Outcome {
        let blocked = |reason| run_case(self.implementation, case, || Outcome::blocked(reason));
        let max_failures = self.implementation.limits.failures.unwrap_or(MAX_FAILURES);
        if let Some((basic, _)) = self.failed_basic.get() {
            return blocked(format!("{basic} must pass first"));
        } else if self.failures.load(Ordering::Relaxed) >= max_failures {
            return blocked(format!("{max_failures} other cases failed (--max-failures)"));
        }
        if case.timeline().is_some() && self.has_other_default.load(Ordering::Relaxed) {
            let reason =
                "the node has other defaults than chapter 11, and lacks a timing placeholder";
            return run_case(self.implementation, case, || Verdict::Skipped(reason.to_owned()));
        }
        let outcome = runner.run(case);
        if matches!(&outcome.verdict, Verdict::Fail(it) if it.is_about_default) {
            let lacks_one = !missing_timing_placeholders(self.implementation).is_empty();
            self.has_other_default.store(lacks_one, Ordering::Relaxed);
        }
        let has_failed = outcome.status() == OutcomeStatus::Fail;
        self.failures.fetch_add(usize::from(has_failed), Ordering::Relaxed);
        // A datagram that violates an unrelated requirement does not affect the other cases.
        let is_own = |id: &&str| case.requirements.iter().any(|own| own == id);
        if case.level == Level::Basic
            && (outcome.has_crashed || outcome.violated().iter().any(is_own))
        {
            self.failed_basic.get_or_init(|| (case.id.clone(), outcome.status()));
        }
        outcome
    }

    /// Returns the reasons why test cases have not run so far.
    pub(super) fn not_run(&self) -> Vec<NotRun> {
        let Implementation { name, limits, .. } = self.implementation;
        let mut not_run = Vec::new();
        if let Some(why) = &self.start_error {
            let cases = NotRun::failed(name, Part::Udp, why.clone());
            not_run.push(cases.with_summary("the node did not start"));
        }
        if self.missed > 0 {
            not_run.push(NotRun::out_of_time(name, Part::Udp, limits.run, self.missed));
        }
        if self.missed_timelines > 0 {
            // A time limit that was enough for the written cases must not fail a run.
            let (left, limit) = (self.missed_timelines, limits.run.as_secs());
            let why = format!("{left} timelines did not run within {limit} s (--run-timeout)");
            not_run.push(NotRun::by_choice(name, Part::Udp, why));
        }
        let blocked = self.outcomes.iter().filter(|outcome| outcome.is_blocked).count();
        if let Some((basic, OutcomeStatus::Known)) = self.failed_basic.get().filter(|_| blocked > 0)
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
        results.outcomes.extend(self.outcomes);
        self.took
    }
}

/// Starts the shared node, so that a wrong command is reported once instead of in every case.
fn start(implementation: &Implementation, slowdown: u64) -> Result<Nodes, String> {
    let launcher = implementation.launcher()?.into();
    let nodes = if implementation.limits.is_shared {
        Nodes::with_slowdown(launcher, 1).starting_at_once()
    } else {
        Nodes::with_slowdown(launcher, slowdown)
    };
    let nodes = nodes.of_profiles(&implementation.profiles);
    let nodes = if implementation.is_sealed { nodes.with_keys() } else { nodes };
    let started = UdpHarness::new("", &nodes).shared_node();
    started.map(|_| nodes).map_err(|error| error.to_string())
}

/// Runs one test case over UDP, with the retries that the policy of `nodes` allows.
pub fn run_udp_case(implementation: &Implementation, case: &Case, nodes: &Nodes) -> Outcome {
    let mut outcome = UdpRunner { implementation, nodes, users: Mutex::default() }.run(case);
    // No other outcome is at hand that could explain the crash of a shared node.
    let crashed = outcome.first_attempt.take_if(|first| first.has_crashed);
    crashed.map_or(outcome, |first| *first)
}

/// Runs test cases on the nodes of one implementation.
struct UdpRunner<'a> {
    implementation: &'a Implementation,
    nodes: &'a Nodes,
    /// The ids of the test cases whose first attempt used the node at each address.
    users: Mutex<BTreeMap<SocketAddr, Vec<String>>>,
}

impl UdpRunner<'_> {
    fn run(&self, case: &Case) -> Outcome {
        if let Procedure::Timeline(timeline) = &case.procedure {
            return run_case(self.implementation, case, || {
                confirm_timeline(|step| {
                    let play =
                        |harness: &UdpHarness<'_>| timeline::attempt(harness, &timeline.0, step);
                    self.attempt_with(case, &self.nodes.for_timeline(), play)
                })
            });
        }
        self.nodes.retries.run(self.nodes.slowdown(), |slowdown| {
            let slower = slowdown.map(|factor| self.nodes.slower(factor));
            let mut doubt = Doubt::None;
            let outcome = run_case(self.implementation, case, || {
                let run;
                (run, doubt) = self.attempt(case, slower.as_ref().unwrap_or(self.nodes));
                run
            });
            (outcome, doubt)
        })
    }

    fn attempt(&self, case: &Case, nodes: &Nodes) -> (Outcome, Doubt) {
        let Procedure::Wire(procedure) = &case.procedure else {
            return (Verdict::Error("this case needs an adapter".to_owned()).into(), Doubt::None);
        };
        let (outcome, doubt) = self.attempt_with(case, nodes, procedure);
        let run_control = |control: &Case| self.attempt(control, nodes).0.verdict;
        (Outcome { verdict: blame_dependent(outcome.verdict, case, run_control), ..outcome }, doubt)
    }

    fn attempt_with(
        &self,
        case: &Case,
        nodes: &Nodes,
        procedure: impl FnOnce(&UdpHarness<'_>) -> Result<(), CaseError>,
    ) -> (Outcome, Doubt) {
        let mut harness = UdpHarness::new(&case.id, nodes);
        // A node that lacks something basic should not take a minute to show it.
        if case.level == Level::Basic {
            harness = harness.with_short_timeouts();
        }
        let mut attempt = harness.run(procedure);
        let used = harness.used_nodes();
        let mut shared = self.nodes.shared_so_far();
        shared.retain(|node| used.iter().any(|used| Arc::ptr_eq(used, node)));
        for node in &shared {
            lock(&self.users).entry(node.address).or_default().push(case.id.clone());
        }
        if !matches!(attempt.result, Ok(()) | Err(CaseError::Skipped(_))) {
            shared.iter().for_each(|node| node.kill_if_hung(nodes.timeout()));
        }
        let transcript = std::mem::take(&mut attempt.datagrams);
        let (checked, has_crashed) = (attempt.checked.clone(), attempt.ended.is_some());
        let (is_disturbed, was_machine_busy) = (attempt.is_disturbed(), attempt.was_machine_busy);
        let certain = attempt.violation.clone().filter(|violation| violation.is_certain());
        let verdict = match used.iter().find_map(|node| node.key_file.as_ref()?.problem()) {
            Some(problem) => Verdict::Error(problem),
            None => attempt_verdict(attempt),
        };
        let is_proven = matches!((&verdict, certain), (Verdict::Fail(failure), Some(certain))
            if failure.requirement == certain.requirement);
        // A node that never got its signal cannot be blamed for what it did not do afterward.
        let is_unproven = !is_proven
            && !has_crashed
            && matches!(verdict, Verdict::Fail(_) | Verdict::Inconclusive(_));
        if is_unproven && used.iter().any(|node| node.process().has_outlived_its_wrapper()) {
            let verdict = Verdict::Skipped(swallowed_sigterm());
            return (Outcome { transcript, ..verdict.into() }, Doubt::None);
        }
        // Longer timers do not reach a node that uses its defaults, so a retry would change nothing.
        let is_about_default = matches!(&verdict, Verdict::Fail(it) if it.is_about_default);
        let has_exited = |node: &Arc<Node>| node.process().unexpected_exit().is_some();
        // A node that the suite did not start is only presumed dead when it stops answering.
        let doubt = if has_crashed
            && (self.implementation.target.is_some() || shared.iter().any(has_exited))
        {
            Doubt::SharedCrash
        } else if has_crashed || is_proven || is_about_default {
            Doubt::None
        } else if shared.iter().any(|node| node.has_hung()) {
            Doubt::SharedCrash
        } else if is_disturbed {
            Doubt::Disturbed
        } else {
            Doubt::about_timing(was_machine_busy)
        };
        if matches!(verdict, Verdict::Fail(_)) {
            // Other threads read the nodes' output, and can lag behind the datagram that failed.
            Timeout::after(LOG_DELAY).wait();
        }
        (Outcome { checked, transcript, log: logs(&used), has_crashed, ..verdict.into() }, doubt)
    }

    /// Runs the first failures on a shared node again alone, unless a retry has done that already.
    fn check_replays(&self, cases: &[&Case], outcomes: &mut [Outcome]) {
        let users = lock(&self.users).clone();
        let has_shared = |id: &String| {
            users.values().any(|ids| ids.contains(id) && ids.iter().any(|other| other != id))
        };
        let unconfirmed = outcomes.iter_mut().filter(|it| {
            it.status() == OutcomeStatus::Fail && it.first_attempt.is_none() && has_shared(&it.case)
        });
        for outcome in unconfirmed.take(CHECKED_REPLAYS) {
            let Some(case) = cases.iter().find(|case| case.id == outcome.case) else { continue };
            let (alone, _) = self.attempt(case, &self.nodes.slower(self.nodes.slowdown()));
            if alone.verdict == Verdict::Pass {
                outcome.history = History::WholeRun;
            }
        }
    }

    /// Makes sure that every crash of a shared node fails a test case.
    ///
    /// All cases that see such a crash are retried alone, and usually one of them crashes its own
    /// node again. If none does, or if the node crashed between two cases, one of its users fails.
    fn blame_shared_crashes(&self, cases: &[&Case], outcomes: &mut [Outcome]) {
        for node in self.nodes.shared_so_far() {
            let Some(exit) = node.process().unexpected_exit() else { continue };
            let ids = lock(&self.users).get(&node.address).cloned().unwrap_or_default();
            // The first shared node starts before any case, so it may have no user.
            let is_user = |outcome: &&mut Outcome| ids.is_empty() || ids.contains(&outcome.case);
            let users: Vec<&mut Outcome> = outcomes.iter_mut().filter(is_user).collect();
            if users.iter().any(|outcome| outcome.has_crashed) {
                continue;
            }
            let saw_crash =
                |it: &Outcome| it.first_attempt.as_ref().is_some_and(|it| it.has_crashed);
            let finished = |it: &Outcome| ids.iter().rposition(|id| *id == it.case);
            let Some(outcome) = users.into_iter().max_by_key(|it| (saw_crash(it), finished(it)))
            else {
                continue;
            };
            if let Some(first) = outcome.first_attempt.take_if(|first| first.has_crashed) {
                *outcome = *first;
            } else if let Some(case) = cases.iter().find(|case| case.id == outcome.case) {
                *outcome = run_case(self.implementation, case, || Outcome {
                    transcript: outcome.transcript.clone(),
                    log: node.process().log(),
                    has_crashed: true,
                    ..Verdict::Fail(Box::new(crash(exit))).into()
                });
            }
            outcome.note.get_or_insert_with(|| {
                "no case reproduced the crash of this shared node, so another case may be the cause".to_owned()
            });
        }
    }
}

/// Returns the output of the nodes. If several nodes wrote something, each part names its node.
fn logs(nodes: &[Arc<Node>]) -> Option<String> {
    let mut logs = Vec::new();
    for node in nodes {
        let log = node.process().log().map(|log| (node.address, log));
        logs.extend(log.filter(|log| !logs.contains(log)));
    }
    if logs.len() <= 1 {
        return logs.pop().map(|(_, log)| log);
    }
    let named = logs.iter().map(|(address, log)| format!("[node {address}]\n{log}"));
    Some(named.collect::<Vec<_>>().join("\n"))
}
