//! Attaches the steps, the datagrams and the nodes' output to the outcome of an attempt.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::journal::Journal;
use crate::run::outcome::Outcome;
use crate::trace::{Brief, Step, StepKind};
use crate::udp::{Attempt, Node, Timeout, UdpHarness};
use crate::verdict::{Direction, LoggedDatagram, Verdict, Violation};

/// How long a failed case waits for the last output of its nodes, on an idle machine.
const LOG_DELAY: Duration = Duration::from_millis(40);

/// How long after a failure a line of the log still counts as written before it.
const READING_TIME: Duration = Duration::from_millis(5);

/// Gives the violation of a Rust case the steps that led to it.
pub(super) fn explain(violation: &mut Violation, attempt: &Attempt, journal: &Journal) {
    // A case goes on after a violation in its traffic, so the offending datagram dates the failure.
    if attempt.violation.as_ref() == Some(violation) {
        let is_offending = |datagram: &&LoggedDatagram| {
            datagram.direction == Direction::Sent && attempt.datagrams.contains(datagram)
        };
        let times = violation.evidence.iter().filter(is_offending).map(|datagram| datagram.at_ms);
        if let Some(at_ms) = times.max() {
            journal.conclude(at_ms, Vec::new());
        }
    }
    journal.explain(violation);
}

pub(super) fn attach(
    outcome: &mut Outcome,
    mut datagrams: Vec<LoggedDatagram>,
    harness: &UdpHarness<'_>,
    began: Instant,
) {
    let mut moment = None;
    if let Verdict::Fail(violation) = outcome.verdict() {
        moment = include(&violation.evidence, &mut datagrams).map(|elapsed| began + elapsed);
        // Other threads read the nodes' output, and can lag behind the datagram that failed.
        Timeout::after(LOG_DELAY).wait();
    }

    let nodes = harness.used_nodes();
    if !outcome.has_crashed()
        && let Some(violation) = outcome.violation_mut()
    {
        let mut shown = nodes.clone();
        shown.retain(|node| !harness.journal().omits_node(node.address));
        violation.trace.log = lines_before_failure(violation, &shown, began);
    }
    outcome.datagrams = datagrams;
    outcome.log = logs(&nodes, moment);
    if let Some(crash) = &mut outcome.crash {
        crash.message = nodes.iter().find_map(|node| node.process().crash_message());
    }
}

/// Returns what the nodes wrote between the first action of a trace and its failure.
fn lines_before_failure(violation: &Violation, nodes: &[Arc<Node>], began: Instant) -> Vec<Step> {
    let trace = &violation.trace;
    let is_action = |step: &&Step| step.kind != StepKind::Setup && step.brief == Brief::Same;
    // The steps of a vector have no times, but its datagrams do.
    let times = violation.evidence.iter().map(|datagram| datagram.at_ms);
    let first_ms = trace.steps.iter().find(is_action).and_then(Step::ms).or(times.clone().min());
    let Some(last_ms) = trace.failure().and_then(Step::ms).or(times.max()) else {
        return Vec::new();
    };

    let origin = began + Duration::from_millis(trace.origin_ms);
    let instant = |ms| origin + Duration::from_millis(ms);
    // The suite can read a line a little after the datagram that the node has sent with it.
    let period = instant(first_ms.unwrap_or_default())..instant(last_ms) + READING_TIME;
    let mut lines =
        Vec::from_iter(nodes.iter().flat_map(|node| node.process().lines_during(&period)));
    lines.sort_by_key(|(at, _)| *at);
    lines.dedup();

    let to_step = |(at, text): (Instant, String)| {
        let ms = u64::try_from(at.duration_since(origin).as_millis()).unwrap_or(u64::MAX);
        Step::remark(text).at_ms(ms)
    };
    lines.into_iter().map(to_step).collect()
}

/// Adds the evidence that is missing from a transcript, because a long transcript loses its middle.
/// Returns the time of the most telling datagram.
fn include(evidence: &[LoggedDatagram], transcript: &mut Vec<LoggedDatagram>) -> Option<Duration> {
    let mut times = Vec::new();
    for datagram in evidence {
        // A timeline dates its evidence by its script, and not by the start of the case.
        let kept = transcript
            .iter()
            .find(|logged| logged.peer == datagram.peer && logged.bytes == datagram.bytes);
        if let Some(kept) = kept {
            times.push(kept.at_ms);
        } else {
            let position = transcript.partition_point(|logged| logged.at_ms <= datagram.at_ms);
            transcript.insert(position, datagram.clone());
            times.push(datagram.at_ms);
        }
    }
    times.first().copied().map(Duration::from_millis)
}

/// Returns the output of the nodes. If several nodes wrote something, each part names its node.
fn logs(nodes: &[Arc<Node>], moment: Option<Instant>) -> Option<String> {
    let mut logs = Vec::new();
    for node in nodes {
        let Some(log) = node.process().log_around(moment) else { continue };
        let entry = (node.address, log);
        if !logs.contains(&entry) {
            logs.push(entry);
        }
    }

    if logs.len() <= 1 {
        return logs.pop().map(|(_, log)| log);
    }
    let named = logs.iter().map(|(address, log)| format!("[node {address}]\n{log}"));
    Some(named.collect::<Vec<_>>().join("\n"))
}
