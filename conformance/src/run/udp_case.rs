//! Runs one test case against node processes, and decides how far its attempts can be trusted.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::capacity::within_capacity;
use super::outcome::{attempt_verdict, blame_dependent, crash};
use super::{CHECKED_REPLAYS, Doubt, History, Outcome, OutcomeStatus, run_case};
use crate::cases::{Case, Level, Procedure};
use crate::implementation::Implementation;
use crate::implementation::node::ready::swallowed_sigterm;
use crate::implementation::node::start_limit::Permit;
use crate::implementation::shortage;
use crate::lock;
use crate::udp::timeline::Hindsight;
use crate::udp::{Node, Nodes, Timeout, UdpHarness, timeline};
use crate::verdict::{CaseError, Verdict};

/// How long a failed case waits for the last output of its nodes, on an idle machine.
const LOG_DELAY: Duration = Duration::from_millis(40);

/// Runs one written test case over UDP, with the retries that the policy of `nodes` allows.
pub fn run_udp_case(implementation: &Implementation, case: &Case, nodes: &Nodes) -> Outcome {
    let mut outcome = UdpRunner::new(implementation, nodes).run(case);
    // No other outcome is at hand that could explain the crash of a shared node.
    let crashed = outcome.first_attempt.take_if(|first| first.has_crashed);
    crashed.map_or(outcome, |first| *first)
}

/// Runs test cases on the nodes of one implementation.
pub(super) struct UdpRunner<'a> {
    implementation: &'a Implementation,
    nodes: &'a Nodes,
    /// The ids of the test cases whose first attempt used the node at each address.
    users: Mutex<BTreeMap<SocketAddr, Vec<String>>>,
}

impl<'a> UdpRunner<'a> {
    pub(super) fn new(implementation: &'a Implementation, nodes: &'a Nodes) -> Self {
        Self { implementation, nodes, users: Mutex::default() }
    }

    /// Runs a written case, with the retries that the policy of the nodes allows.
    pub(super) fn run(&self, case: &Case) -> Outcome {
        self.nodes.retries.run(self.nodes.slowdown(), |slowdown| {
            let attempt = || {
                let slower = slowdown.map(|factor| self.nodes.slower(factor));
                self.complete(case, || self.attempt(case, slower.as_ref().unwrap_or(self.nodes)))
            };
            match within_capacity(attempt, |(outcome, _)| outcome.verdict == Verdict::Pass) {
                (attempt, None) => attempt,
                (_, Some(shortage)) => {
                    self.complete(case, || (Outcome::lacking(shortage), Doubt::None))
                }
            }
        })
    }

    /// Makes one attempt at a timeline.
    pub(super) fn play(
        &self,
        case: &Case,
        hindsight: &mut Hindsight,
        start: Permit<'_>,
    ) -> (Outcome, Doubt) {
        let play = |harness: &UdpHarness<'_>| match &case.procedure {
            Procedure::Timeline(it) => timeline::attempt(harness, &it.0, hindsight, start),
            _ => Err(CaseError::Invalid("this case is no timeline".to_owned())),
        };
        self.complete(case, || self.attempt_with(case, &self.nodes.for_timeline(), play))
    }

    /// Makes an attempt through [`run_case`].
    fn complete(
        &self,
        case: &Case,
        attempt: impl FnOnce() -> (Outcome, Doubt),
    ) -> (Outcome, Doubt) {
        let mut doubt = Doubt::None;
        let outcome = run_case(self.implementation, case, || {
            let outcome;
            (outcome, doubt) = attempt();
            outcome
        });
        if outcome.is_problem() && doubt != Doubt::Disturbed {
            shortage::check_threads();
        }
        (outcome, doubt)
    }

    fn attempt(&self, case: &Case, nodes: &Nodes) -> (Outcome, Doubt) {
        let Procedure::Wire(procedure) = &case.procedure else {
            return (
                Verdict::Error("this is no written case over UDP".to_owned()).into(),
                Doubt::None,
            );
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
        let (began, mut attempt) = (Instant::now(), harness.run(procedure));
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
            return (Outcome { transcript, took, ..verdict.into() }, Doubt::None);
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
        (
            Outcome { checked, transcript, log: logs(&used), has_crashed, took, ..verdict.into() },
            doubt,
        )
    }

    /// Runs the first failures on a shared node again alone, unless a retry has done that already.
    pub(super) fn check_replays(&self, cases: &[&Case], outcomes: &mut [Outcome]) {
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

    pub(super) fn has_shared_crash(&self) -> bool {
        self.nodes.shared_so_far().iter().any(|node| node.process().unexpected_exit().is_some())
    }

    /// Makes sure that every crash of a shared node fails a test case.
    ///
    /// All cases that see such a crash are retried alone, and usually one of them crashes its own
    /// node again. If none does, or if the node crashed between two cases, one of its users fails.
    pub(super) fn blame_shared_crashes(&self, cases: &[&Case], outcomes: &mut [Outcome]) {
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
