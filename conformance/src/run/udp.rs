//! Runs cases against node processes. They mostly wait, so many run at once.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Instant;

use super::judge::attempt_verdict;
use super::{NotRun, Outcome, Progress, Results, judge, out_of_time};
use crate::cases::{Case, Needs, Procedure, is_basic};
use crate::implementation::{Implementation, NodeSettings, Timing};
use crate::lock;
use crate::oracle::pattern::excerpt;
use crate::udp::{Nodes, UdpHarness};
use crate::verdict::{LoggedDatagram, Verdict};

/// After so many failures the other cases are skipped, so that a broken node takes seconds.
const MAX_FAILURES: usize = 20;
/// After so many cases that failed again when they were repeated, no more are repeated.
const MAX_CONFIRMED: usize = 3;
/// Repeated cases use slower nodes, up to this slowdown.
const MAX_SLOWDOWN: u64 = 8;

/// The cases of this process that passed only when they were repeated.
static REPEATED: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Runs the cases against processes of the implementation, if it starts at all. Their times are
/// longer by the factor `slowdown`.
pub(super) fn run(
    implementation: &Implementation,
    cases: &[&Case],
    slowdown: u64,
    ends: Instant,
    progress: &dyn Progress,
    results: &mut Results,
) {
    let started = implementation.launcher().and_then(|launcher| {
        let nodes = if implementation.limits.is_shared {
            Nodes::with_slowdown(launcher.into(), 1).starting_at_once()
        } else {
            Nodes::with_slowdown(launcher.into(), slowdown)
        };
        let nodes = nodes.of_profiles(&implementation.profiles);
        let nodes = if implementation.is_sealed { nodes.with_keys() } else { nodes };
        UdpHarness::new("", &nodes).shared_node().map_err(|error| match Verdict::from(error) {
            Verdict::Error(why) | Verdict::Skipped(why) => why,
            other => format!("{other:?}"),
        })?;
        Ok(nodes)
    });
    let nodes = match started {
        Ok(nodes) => nodes,
        Err(why) => return results.not_run.push(NotRun::failed(implementation, "wire", why)),
    };
    progress.begin(&implementation.name, &describe_speed(implementation, &nodes), cases.len());
    let (outcomes, failures) = (Mutex::new(Vec::new()), AtomicUsize::new(0));
    // A basic case that failed, and whether that is known.
    let failed_basic: OnceLock<(String, bool)> = OnceLock::new();
    let max_failures = implementation.limits.failures.unwrap_or(MAX_FAILURES);
    let run_case = |index: usize| {
        if Instant::now() >= ends {
            return;
        }
        let case = cases[index];
        let mut transcript = Vec::new();
        let mut outcome = judge(implementation, case, || {
            if let Some((basic, _)) = failed_basic.get() {
                return Verdict::Skipped(format!("{basic} must pass first"));
            }
            if failures.load(Ordering::Relaxed) >= max_failures {
                return Verdict::Skipped(format!("{max_failures} other cases failed"));
            }
            let (verdict, datagrams) = udp_verdict(&implementation.name, case, &nodes);
            transcript = datagrams;
            verdict
        });
        outcome.transcript = transcript;
        if let Verdict::Fail(failure) = &outcome.verdict {
            let is_known = outcome.known_failure.is_some();
            failures.fetch_add(usize::from(!is_known), Ordering::Relaxed);
            // A datagram that breaks another requirement does not affect the other cases.
            if is_basic(&case.id) && case.requirements.contains(&failure.requirement.to_string()) {
                failed_basic.get_or_init(|| (case.id.clone(), is_known));
            }
        }
        progress.end(&outcome);
        lock(&outcomes).push((index, outcome));
    };
    let (basic, others): (Vec<usize>, Vec<usize>) =
        (0..cases.len()).partition(|index| is_basic(&cases[*index].id));
    // With --target, all cases share one node, and this one fills its answers for seconds.
    let is_last = |index: &usize| {
        implementation.target.is_some() && cases[*index].id == "MGP1-FRM-003/compresses"
    };
    let (last, others): (Vec<usize>, Vec<usize>) = others.into_iter().partition(is_last);
    basic.into_iter().for_each(&run_case);
    let next = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for _ in 0..implementation.limits.jobs.min(others.len()) {
            scope.spawn(|| {
                while let Some(index) = others.get(next.fetch_add(1, Ordering::Relaxed)) {
                    run_case(*index);
                }
            });
        }
    });
    last.into_iter().for_each(&run_case);
    let mut outcomes = outcomes.into_inner().unwrap_or_else(PoisonError::into_inner);
    outcomes.sort_by_key(|(index, _)| *index);
    if outcomes.len() < cases.len() {
        let left = cases.len() - outcomes.len();
        results.not_run.push(out_of_time(implementation, "wire", left));
    }
    if let Some((basic, true)) = failed_basic.get() {
        let is_skipped =
            |numbered: &&(usize, Outcome)| matches!(numbered.1.verdict, Verdict::Skipped(_));
        let count = outcomes.iter().filter(is_skipped).count();
        let why = format!("{count} cases need {basic}, which is a known failure; correct it first");
        results.not_run.push(NotRun::failed(implementation, "wire", why));
    }
    results.outcomes.extend(outcomes.into_iter().map(|(_, outcome)| outcome));
}

/// How the suite reaches the node, and which placeholders would make the cases faster.
fn describe_speed(implementation: &Implementation, nodes: &Nodes) -> String {
    let fastest = Timing::scaled(NodeSettings::default().gossip_interval_ms);
    let (has, slowdown) = (nodes.timing(), nodes.slowdown());
    let syncs = implementation.profiles.iter().any(|profile| profile == "anti-entropy");
    let missing: Vec<&str> = [
        ("{gossip_interval_ms}", has.gossip_interval, fastest.gossip_interval),
        ("{suspect_timeout_ms}", has.suspect_timeout, fastest.suspect_timeout),
        ("{failure_timeout_ms}", has.failure_timeout, fastest.failure_timeout),
        ("{verify_timeout_ms}", has.verify_timeout, fastest.verify_timeout),
        ("{reconnect_interval_ms}", has.reconnect_interval, fastest.reconnect_interval),
        ("{dead_retention_ms}", has.dead_retention, fastest.dead_retention),
        ("{sync_interval_ms}", has.sync_interval, fastest.sync_interval),
    ]
    .into_iter()
    .filter(|(name, has, fastest)| *has > fastest * slowdown && (syncs || !name.contains("sync")))
    .map(|(name, _, _)| name)
    .collect();
    let mut text = implementation.transport(Needs::Wire).to_owned();
    if slowdown > 1 {
        text += &format!(", at 1/{slowdown} of the speed because this machine is busy");
    }
    if !missing.is_empty() && implementation.target.is_none() {
        text += ", with the default timeouts (slow; to speed it up, give the command the flags of \
                 your node for ";
        text += &format!("{})", missing.join(", "));
    }
    text
}

/// The cases that passed only when they were repeated: implementation, id and the first failure.
pub fn repeated() -> Vec<String> {
    lock(&REPEATED).clone()
}

/// Runs one case. Returns its verdict and its datagrams.
///
/// Other cases and programs can make a node late. So a case that does not pass is repeated alone,
/// with slower nodes of its own, until it passes or fails on an idle machine.
pub fn udp_verdict(
    implementation: &str,
    case: &Case,
    nodes: &Nodes,
) -> (Verdict, Vec<LoggedDatagram>) {
    let Procedure::Wire(procedure) = &case.procedure else {
        return (Verdict::Error("this case needs an adapter".to_owned()), Vec::new());
    };
    let run_once = |nodes: &Nodes| {
        let harness = UdpHarness::new(&case.id, nodes);
        // A node that lacks something basic should not take a minute to show it.
        let harness = if is_basic(&case.id) { harness.with_short_timeouts() } else { harness };
        let mut attempt = harness.run(procedure);
        let (datagrams, was_busy) =
            (std::mem::take(&mut attempt.datagrams), attempt.was_machine_busy);
        let (has_ended, violation) = (attempt.ended.is_some(), attempt.violation.clone());
        let verdict = attempt_verdict(attempt);
        let is_proven = matches!((&verdict, violation), (Verdict::Fail(failure), Some(violation))
            if failure.requirement == violation.requirement && violation.is_certain());
        (verdict, datagrams, was_busy, has_ended, is_proven)
    };
    let (mut verdict, mut datagrams, mut was_busy, has_ended, is_proven) = run_once(nodes);
    if is_proven {
        return (verdict, datagrams);
    }
    let first_failure = match &verdict {
        Verdict::Pass | Verdict::Skipped(_) => return (verdict, datagrams),
        Verdict::Fail(failure) => {
            format!("expected {}, got {}", failure.expected, failure.actual)
        }
        Verdict::Inconclusive(gap) => gap.missing.clone(),
        Verdict::Error(why) => why.clone(),
    };
    let was_idle = !was_busy;
    // Only one case at a time is repeated.
    let mut confirmed = nodes.confirmed_failures();
    let mut slowdown = nodes.slowdown();
    // Several cases share a node: only alone, a case shows whether it ended the process.
    while slowdown < MAX_SLOWDOWN && (*confirmed < MAX_CONFIRMED || has_ended) {
        slowdown = MAX_SLOWDOWN.min(2 * slowdown);
        let slower = nodes.slower(slowdown);
        let ended_alone;
        (verdict, datagrams, was_busy, ended_alone, _) = run_once(&slower);
        // The machine was idle, so the node fails now and then. It seldom passes twice.
        if verdict == Verdict::Pass && was_idle {
            (verdict, datagrams, was_busy, ..) = run_once(&slower);
        }
        if verdict == Verdict::Pass {
            let line = format!("{implementation} {}; before: {}", case.id, excerpt(&first_failure));
            lock(&REPEATED).push(line);
            break;
        }
        if !was_busy || ended_alone || slowdown == MAX_SLOWDOWN {
            *confirmed += 1;
            break;
        }
    }
    (verdict, datagrams)
}
