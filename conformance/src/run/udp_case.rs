//! Makes attempts at a test case against node processes, and says what each attempt has shown.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::capacity::is_memory_tight;
use super::outcome::{attempt_verdict, blame_dependent, crash};
use super::{AttemptResult, CHECKED_REPLAYS, Cause, History, Outcome, OutcomeStatus, run_case};
use crate::cases::{Case, Level, Procedure};
use crate::implementation::Implementation;
use crate::implementation::node::ready::swallowed_sigterm;
use crate::implementation::node::start_limit::Permit;
use crate::lock;
use crate::spec::requirements::RequirementId;
use crate::udp::blockers::Scope;
use crate::udp::timeline::{Approach, Findings};
use crate::udp::{Node, Nodes, Timeout, UdpHarness, timeline};
use crate::verdict::{CaseError, LoggedDatagram, Verdict};

/// How long a failed case waits for the last output of its nodes, on an idle machine.
const LOG_DELAY: Duration = Duration::from_millis(40);

/// Runs one written test case over UDP, with the retries that the policy of `nodes` allows.
pub fn run_udp_case(implementation: &Implementation, case: &Case, nodes: &Nodes) -> Outcome {
    let mut outcome = UdpRunner::new(implementation, nodes).run(case);
    // No other outcome is at hand that could explain the crash of a shared node.
    if let Some(crashed) = seen_crash(&outcome).filter(|_| !outcome.has_crashed).cloned() {
        charge(&mut outcome, crashed);
    }
    outcome
}

/// What an attempt has met, apart from its outcome.
#[derive(Default)]
struct Circumstances {
    void: Option<Cause>,
    was_machine_busy: bool,
}

/// Runs test cases on the nodes of one implementation.
pub(super) struct UdpRunner<'a> {
    implementation: &'a Implementation,
    nodes: &'a Nodes,
    /// The ids of the test cases whose first attempt used the node at each address.
    users: Mutex<BTreeMap<SocketAddr, Vec<String>>>,
    /// The requirements that the traffic checker has reported in each test case.
    in_traffic: Mutex<BTreeSet<(String, RequirementId)>>,
}

impl<'a> UdpRunner<'a> {
    pub(super) fn new(implementation: &'a Implementation, nodes: &'a Nodes) -> Self {
        Self { implementation, nodes, users: Mutex::default(), in_traffic: Mutex::default() }
    }

    /// Runs a written case, with the retries that the policy of the nodes allows.
    pub(super) fn run(&self, case: &Case) -> Outcome {
        let outcome = self.nodes.retries.run(self.nodes.slowdown(), 1, |slowdown| {
            let slower = slowdown.map(|factor| self.nodes.slower(factor));
            let nodes = slower.as_ref().unwrap_or(self.nodes);
            let (outcome, met) = self.complete(case, || self.attempt(case, nodes));
            let result = match (AttemptResult::of(&outcome, 0, met.was_machine_busy), met.void) {
                (AttemptResult::Expected, _) => AttemptResult::Expected,
                (result, void) => void.map_or(result, AttemptResult::Void),
            };
            (outcome, result)
        });
        self.note_result(&outcome);
        outcome
    }

    /// Makes one attempt at a timeline, and adds what it has learned about the node's clock to
    /// `approach`.
    pub(super) fn play(
        &self,
        case: &Case,
        approach: &mut Approach,
        start: Permit<'_>,
    ) -> (Outcome, AttemptResult) {
        let mut found = Findings::default();
        let play = |harness: &UdpHarness<'_>| match &case.procedure {
            Procedure::Timeline(it) => {
                timeline::attempt(harness, &it.0, *approach, start, &mut found)
            }
            _ => Err(CaseError::Invalid("this case is no timeline".to_owned())),
        };
        let (outcome, met) =
            self.complete(case, || self.attempt_with(case, &self.nodes.for_timeline(), play));
        approach.clock_lag += found.clock_lag;
        let result = match (&outcome.verdict, met.void) {
            (Verdict::Error(_), _) => AttemptResult::Void(Cause::NoStart),
            (_, Some(_)) if found.has_failed_late => AttemptResult::Void(Cause::Slow),
            (_, Some(cause)) => AttemptResult::Void(cause),
            _ => AttemptResult::of(
                &outcome,
                found.step,
                met.was_machine_busy || found.has_failed_late,
            ),
        };
        (outcome, result)
    }

    /// Keeps other cases from repeating a violation in the traffic, once a case has ended with it.
    pub(super) fn note_result(&self, outcome: &Outcome) {
        if let Verdict::Fail(it) = &outcome.verdict
            && lock(&self.in_traffic).contains(&(outcome.case.clone(), it.requirement))
        {
            self.nodes.checkers.note_reported(it.requirement, &outcome.case);
        }
    }

    /// Makes an attempt through [`run_case`].
    fn complete(
        &self,
        case: &Case,
        attempt: impl FnOnce() -> (Outcome, Circumstances),
    ) -> (Outcome, Circumstances) {
        if is_memory_tight() {
            self.nodes.stop_idle_shared();
        }
        let mut met = Circumstances::default();
        let outcome = run_case(self.implementation, case, || {
            let outcome;
            (outcome, met) = attempt();
            outcome
        });
        (outcome, met)
    }

    fn attempt(&self, case: &Case, nodes: &Nodes) -> (Outcome, Circumstances) {
        let (outcome, met) = self.attempt_with(case, nodes, |harness| match &case.procedure {
            Procedure::Wire(procedure) => procedure(harness),
            _ => Err(CaseError::Invalid("this is no written case over UDP".to_owned())),
        });
        if outcome.is_proven() {
            return (outcome, met);
        }
        let mut proof = None;
        let verdict = blame_dependent(outcome.verdict.clone(), case, |control| {
            let control = self.attempt(control, nodes);
            let verdict = control.0.verdict.clone();
            proof = proof.take().or(Some(control).filter(|(it, _)| it.is_proven()));
            verdict
        });
        proof.unwrap_or((Outcome { verdict, ..outcome }, met))
    }

    fn attempt_with(
        &self,
        case: &Case,
        nodes: &Nodes,
        procedure: impl FnOnce(&UdpHarness<'_>) -> Result<(), CaseError>,
    ) -> (Outcome, Circumstances) {
        let began = Instant::now();
        let mut harness = UdpHarness::new(&case.id, nodes);
        // A node that lacks something basic should not take a minute to show it.
        if case.level == Level::Basic {
            harness = harness.with_short_timeouts();
        }
        let mut attempt = harness.run(procedure);
        // For `run_case`, zero means that the time was not measured.
        let took =
            began.elapsed().saturating_sub(harness.time_for_starts()).max(Duration::from_nanos(1));
        let used = harness.used_nodes();
        let mut shared = self.nodes.shared_so_far();
        shared.retain(|node| used.iter().any(|used| Arc::ptr_eq(used, node)));
        for node in &shared {
            lock(&self.users).entry(node.address).or_default().push(case.id.clone());
        }
        if !matches!(attempt.result, Ok(()) | Err(CaseError::Skipped(_))) {
            shared.iter().for_each(|node| node.kill_if_hung(nodes.timeout()));
        }
        let mut transcript = std::mem::take(&mut attempt.datagrams);
        let (checked, has_crashed) = (attempt.checked.clone(), attempt.ended.is_some());
        let has_exited = |node: &Arc<Node>| node.process().unexpected_exit().is_some();
        let is_shared = |node: &&Arc<Node>| shared.iter().any(|it| Arc::ptr_eq(it, node));
        let is_shared_crash = has_crashed
            && !attempt.has_written_key
            && shared.iter().any(has_exited)
            && !used.iter().filter(|node| !is_shared(node)).any(has_exited);
        // A node that the suite did not start is only presumed dead when it stops answering.
        let is_presumed = has_crashed && self.implementation.target.is_some();
        let void = match is_shared_crash || is_presumed {
            true => Some(Cause::SharedCrash),
            false => attempt.is_disturbed().then_some(Cause::Late),
        };
        let met = Circumstances { void, was_machine_busy: attempt.was_machine_busy };
        let in_traffic = attempt.violation.as_ref().map(|it| it.requirement);
        let verdict = attempt_verdict(attempt);
        if let Some(requirement) = in_traffic {
            lock(&self.in_traffic).insert((case.id.clone(), requirement));
            if !matches!(&verdict, Verdict::Fail(it) if it.requirement == requirement) {
                nodes.checkers.release(requirement, &case.id);
            }
        }
        let mut moment = None;
        if let Verdict::Fail(violation) = &verdict {
            moment = include(&violation.evidence, &mut transcript).map(|it| began + it);
            // Other threads read the nodes' output, and can lag behind the datagram that failed.
            Timeout::after(LOG_DELAY).wait();
        }
        let failure = |it| run_case(self.implementation, case, || Verdict::Fail(Box::new(it)));
        let excused = harness.excused().into_iter().map(failure).collect();
        let log = logs(&used, moment);
        let crash_message =
            used.iter().filter(|_| has_crashed).find_map(|node| node.process().crash_message());
        let outcome = Outcome {
            checked,
            transcript,
            log,
            has_crashed,
            crash_message,
            took,
            excused,
            ..verdict.into()
        };
        // Once the whole run is cancelled, it has failed already, and another proof adds nothing.
        let is_cancelled = nodes.blockers.of(Scope::All).is_some();
        if let Some(reason) = harness.blocker().filter(|_| is_cancelled || !outcome.is_proven()) {
            return (Outcome::blocked(reason), Circumstances::default());
        }
        match obstacle(&outcome, &used) {
            Some(verdict) => {
                (outcome.replaced_by(verdict.into()), Circumstances { void: None, ..met })
            }
            None => (outcome, met),
        }
    }

    /// Runs the first failures on a shared node again alone, unless a retry has done that already.
    pub(super) fn check_replays(&self, cases: &[&Case], outcomes: &mut [Outcome]) {
        let users = lock(&self.users).clone();
        let has_shared = |id: &String| {
            users.values().any(|ids| ids.contains(id) && ids.iter().any(|other| other != id))
        };
        let unconfirmed = outcomes.iter_mut().filter(|it| {
            it.status() == OutcomeStatus::Fail && it.attempts.is_empty() && has_shared(&it.case)
        });
        for outcome in unconfirmed.take(CHECKED_REPLAYS) {
            let Some(case) = cases.iter().find(|case| case.id == outcome.case) else { continue };
            let mut nodes = self.nodes.slower(self.nodes.slowdown());
            nodes.blockers = Arc::default();
            let (alone, _) = self.attempt(case, &nodes);
            if alone.verdict == Verdict::Pass {
                outcome.history = History::WholeRun;
            }
        }
    }

    /// Makes sure that every crash of a shared node fails a test case.
    ///
    /// All cases that see such a crash are retried alone, and usually one of them crashes its own
    /// node again. If none does, or if the node crashed between two cases, one of its users fails.
    pub(super) fn blame_shared_crashes(&self, cases: &[&Case], outcomes: &mut [Outcome]) {
        for node in self.nodes.shared_so_far() {
            let Some(exit) = node.process().unexpected_exit() else { continue };
            let ids = lock(&self.users).get(&node.address).cloned().unwrap_or_default();
            // The first shared node starts before any case, and a control run has no outcome.
            let has_user = outcomes.iter().any(|outcome| ids.contains(&outcome.case));
            let is_user = |outcome: &&mut Outcome| !has_user || ids.contains(&outcome.case);
            let users: Vec<&mut Outcome> = outcomes.iter_mut().filter(is_user).collect();
            // A known crash must not stand for a crash of another kind.
            let is_same =
                |it: &Outcome| matches!(&it.verdict, Verdict::Fail(it) if it.actual == exit);
            let explains = |it: &Outcome| {
                it.has_crashed && (it.status() == OutcomeStatus::Fail || is_same(it))
            };
            if users.iter().any(|outcome| explains(outcome)) {
                continue;
            }
            let saw_crash = |it: &Outcome| seen_crash(it).is_some();
            let finished = |it: &Outcome| ids.iter().rposition(|id| *id == it.case);
            // A case shows only one failure, and the crash should not displace another.
            let rank = |it: &&mut Outcome| {
                (it.status() != OutcomeStatus::Fail, saw_crash(it), finished(it))
            };
            let Some(outcome) = users.into_iter().max_by_key(rank) else {
                continue;
            };
            let Some(case) = cases.iter().find(|case| case.id == outcome.case) else { continue };
            let crashed = seen_crash(outcome).cloned().unwrap_or_else(|| {
                let crash_message = node.process().crash_message();
                run_case(self.implementation, case, || Outcome {
                    transcript: outcome.transcript.clone(),
                    log: node.process().log(),
                    has_crashed: true,
                    crash_message,
                    ..Verdict::Fail(Box::new(crash(exit))).into()
                })
            });
            charge(outcome, crashed);
            outcome.note.get_or_insert_with(|| {
                "no case reproduced the crash of this shared node, so another case may be the cause".to_owned()
            });
        }
    }
}

/// Returns the verdict of an attempt in which the suite's own input did not reach a node.
fn obstacle(outcome: &Outcome, nodes: &[Arc<Node>]) -> Option<Verdict> {
    if outcome.is_proven() {
        return None;
    }
    let has_failed = matches!(outcome.verdict, Verdict::Fail(_) | Verdict::Inconclusive(_));
    let lacks_signal = has_failed && nodes.iter().any(|it| it.process().has_outlived_its_wrapper());
    let lacks_keys = nodes.iter().find_map(|node| node.key_file.as_ref()?.problem());
    lacks_keys.map(Verdict::Error).or(lacks_signal.then(|| Verdict::Skipped(swallowed_sigterm())))
}

/// Returns the attempt in which a case saw a shared node crash.
fn seen_crash(outcome: &Outcome) -> Option<&Outcome> {
    outcome.attempts.iter().map(|it| &it.outcome).find(|it| it.has_crashed)
}

/// Fails a case for the crash of a shared node, and keeps the case's attempts.
fn charge(outcome: &mut Outcome, crashed: Outcome) {
    let mut earlier = std::mem::replace(outcome, crashed);
    outcome.attempts = std::mem::take(&mut earlier.attempts);
    outcome.excused = std::mem::take(&mut earlier.excused);
    outcome.excused.extend(earlier.is_problem().then_some(earlier));
}

/// Adds the evidence that a long transcript has lost with its middle. Returns the time of the most
/// telling datagram.
fn include(evidence: &[LoggedDatagram], transcript: &mut Vec<LoggedDatagram>) -> Option<Duration> {
    let times = Vec::from_iter(evidence.iter().map(|datagram| {
        // A timeline dates its evidence by its script, and not by the start of the case.
        let kept =
            transcript.iter().find(|it| (it.peer, &it.bytes) == (datagram.peer, &datagram.bytes));
        kept.map(|it| it.at_ms).unwrap_or_else(|| {
            transcript.insert(
                transcript.partition_point(|it| it.at_ms <= datagram.at_ms),
                datagram.clone(),
            );
            datagram.at_ms
        })
    }));
    times.first().copied().map(Duration::from_millis)
}

/// Returns the output of the nodes. If several nodes wrote something, each part names its node.
fn logs(nodes: &[Arc<Node>], moment: Option<Instant>) -> Option<String> {
    let mut logs = Vec::new();
    for node in nodes {
        let log = node.process().log_around(moment).map(|log| (node.address, log));
        logs.extend(log.filter(|log| !logs.contains(log)));
    }
    if logs.len() <= 1 {
        return logs.pop().map(|(_, log)| log);
    }
    let named = logs.iter().map(|(address, log)| format!("[node {address}]\n{log}"));
    Some(named.collect::<Vec<_>>().join("\n"))
}
