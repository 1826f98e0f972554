//! Runs the body of a case once, and collects what the suite has observed meanwhile. The runner
//! decides what those observations mean.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::UdpHarness;
use crate::checks::{self, CheckedRequirements};
use crate::implementation::node::exit::{Exit, ExitKind};
use crate::implementation::shortage::Shortage;
use crate::journal;
use crate::lock;
use crate::udp::blockers::Scope;
use crate::udp::datagram_log::violation_of_any_sender;
use crate::udp::reporters::invalid_reply_to;
use crate::udp::{Node, Timeout};
use crate::verdict::{CaseError, Direction, LoggedDatagram, Violation};

/// What the suite observed in one attempt at a case.
pub struct Attempt {
    /// What the body of the case returned.
    pub result: Result<(), CaseError>,
    /// The requirements that the case and the traffic checker checked.
    pub checked: CheckedRequirements,
    /// The violation in the traffic that this case should report.
    pub violation: Option<Violation>,
    /// How a node crashed. Another case that shares the node can be the cause.
    pub ended: Option<Arc<Exit>>,
    /// Whether a node wrote one of its keys (MGP1-SEA-016).
    pub has_written_key: bool,
    /// Whether threads of the suite woke late.
    pub was_machine_busy: bool,
    /// The datagrams, oldest first.
    pub datagrams: Vec<LoggedDatagram>,
    /// Whether all crashed nodes were shared with other cases.
    pub(crate) is_crash_shared: bool,
    /// Whether `result` is a violation of a profile that the node does not claim.
    pub(crate) is_result_unclaimed: bool,
    /// Every proven violation of a requirement that applies, whichever case reports it.
    pub(crate) proofs: Vec<Violation>,
    /// What is wrong with the reply that the case has waited for in vain.
    pub(crate) invalid_reply: Option<Violation>,
    /// How a node that claims MGP1-LIV-020 exited with an error after the case's stop signal.
    pub(crate) failed_stop: Option<String>,
    pub(crate) obstacle: Option<Obstacle>,
    /// The longest time for which a thread of the suite was late.
    pub(crate) longest_stall: Duration,
}

/// What kept the suite from doing its part of an attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// The failures of other cases have cancelled the whole run.
    Cancelled(String),
    /// The failure of another case has held back one of this case's inputs.
    Blocked(String),
    /// The system has denied something to the suite or to a node.
    System(String),
    /// A wrapper has exited on a signal, and has left its node running.
    SwallowedSignal,
}

impl Attempt {
    /// Describes an attempt in which nothing happened apart from the result of the case.
    pub(crate) fn of(result: Result<(), CaseError>) -> Self {
        Self {
            result,
            checked: CheckedRequirements::default(),
            violation: None,
            ended: None,
            has_written_key: false,
            was_machine_busy: false,
            datagrams: Vec::new(),
            is_crash_shared: false,
            is_result_unclaimed: false,
            proofs: Vec::new(),
            invalid_reply: None,
            failed_stop: None,
            obstacle: None,
            longest_stall: Duration::ZERO,
        }
    }

    /// Returns whether the case asked for another attempt, and nothing else went wrong.
    pub fn is_disturbed(&self) -> bool {
        matches!(self.result, Err(CaseError::Disturbed(_)))
            && self.violation.is_none()
            && self.ended.is_none()
            && self.obstacle.is_none()
            && !self.has_written_key
    }
}

impl UdpHarness<'_> {
    /// Runs a case, stops the nodes that no other case shares, and notes what else the nodes did.
    pub fn run(&self, procedure: impl FnOnce(&Self) -> Result<(), CaseError>) -> Attempt {
        // This timeout only measures how late the suite's threads are while the case runs.
        let load = Timeout::after(Duration::ZERO);
        let (result, mut checked) =
            checks::record(|| journal::keep(self.journal(), || procedure(self)));
        let result = result.and_then(|()| self.skip_if_doubted());
        self.journal().stop_clock();
        checked.merge(&self.log.checked());

        let mut attempt = Attempt {
            checked,
            was_machine_busy: load.was_machine_busy(),
            datagrams: self.log.datagrams(),
            ..Attempt::of(result)
        };
        if !self.ignores_stalls.load(Ordering::Relaxed) {
            attempt.longest_stall = load.longest_stall().max(self.log.longest_delay());
        } else if self.has_hung() {
            attempt.was_machine_busy = false;
        }

        self.observe_processes(&mut attempt);
        self.observe_own_violation(&mut attempt);
        self.observe_traffic(&mut attempt);
        attempt
    }

    /// Returns the exits of the processes that the case has started or shared.
    fn exits(&self) -> Vec<Arc<Exit>> {
        let mut exits = lock(&self.failed_starts).clone();
        exits.extend(self.used_nodes().iter().filter_map(|node| node.process().exit()));
        exits
    }

    fn exit_of_kind(&self, kind: ExitKind) -> Option<String> {
        self.exits().iter().find(|exit| exit.kind() == kind).map(|exit| exit.to_string())
    }

    /// Stops the case's own nodes, and notes the crashes and failed stops of all its nodes.
    fn observe_processes(&self, attempt: &mut Attempt) {
        let used = self.used_nodes();
        let own = Vec::from_iter(used.iter().filter(|node| !self.nodes.is_shared(node)));
        if self.blocker().is_none() {
            for node in &own {
                node.await_late_exit();
            }
        }

        // The cleanup below is no part of the case, so only a crash counts there.
        if self.applies("MGP1-LIV-020") {
            attempt.failed_stop = self.exit_of_kind(ExitKind::FailedStop);
        }
        attempt.obstacle = self.find_obstacle(&used);
        // The node of `--target` has no exit that the suite could see, and only stops answering.
        let disappearance = used.iter().find_map(|node| {
            let how = node.process().unexpected_exit()?;
            Some(Arc::new(Exit::presumed(node.address, node.settings().id.clone(), how)))
        });

        for node in &own {
            node.shut_down();
        }

        let crash = self.exits().into_iter().find(|exit| exit.is_crash());
        attempt.ended = crash.or(disappearance);
        let has_own_crash = own.iter().any(|node| node.process().has_crashed())
            || lock(&self.failed_starts).iter().any(|exit| exit.is_crash());
        attempt.is_crash_shared = attempt.ended.is_some() && !has_own_crash;

        attempt.has_written_key =
            used.iter().any(|node| node.key_file.is_some() && node.process().has_logged_key());
    }

    fn fatal_shortage(&self) -> Option<Shortage> {
        self.used_nodes().iter().find_map(|node| node.process().fatal_shortage())
    }

    fn find_obstacle(&self, used: &[Arc<Node>]) -> Option<Obstacle> {
        if let Some(reason) = self.nodes.blockers.of(Scope::All) {
            return Some(Obstacle::Cancelled(reason.clone()));
        }
        if let Some(reason) = self.blocker() {
            return Some(Obstacle::Blocked(reason));
        }
        if let Some(problem) = used.iter().find_map(|node| node.key_file.as_ref()?.problem()) {
            return Some(Obstacle::System(problem));
        }
        if let Some(shortage) = self.fatal_shortage() {
            return Some(Obstacle::System(shortage.record().to_string()));
        }
        if let Some(error) = self.log.send_error() {
            let why = format!("{error}; this is a limit of the system, not of the node");
            return Some(Obstacle::System(why));
        }
        if used.iter().any(|node| node.process().has_outlived_its_wrapper()) {
            return Some(Obstacle::SwallowedSignal);
        }
        None
    }

    /// Completes the violation that the body of the case has returned, if there is one.
    fn observe_own_violation(&self, attempt: &mut Attempt) {
        let Err(CaseError::Violated(own)) = &mut attempt.result else { return };

        if own.evidence.is_empty() {
            own.evidence = self.log.in_focus();
        }
        if !self.log.judges(own) {
            attempt.is_result_unclaimed = true;
            return;
        }

        if own.is_certain() && attempt.obstacle.is_none() {
            attempt.proofs.push((**own).clone());
        }
        let last_input =
            own.evidence.iter().rfind(|datagram| datagram.direction == Direction::Received);
        if let Some(request) = last_input {
            attempt.invalid_reply = invalid_reply_to(request, &self.log);
        }
    }

    /// Notes the violations that the traffic checker has found.
    fn observe_traffic(&self, attempt: &mut Attempt) {
        // If a node has lost its port or crashed, datagrams from that port may be another process's.
        let has_lost_port = matches!(self.fatal_shortage(), Some(Shortage::Port(_)));
        if has_lost_port || attempt.ended.is_some() {
            return;
        }

        for node in self.used_nodes() {
            let Some(answer) = node.process().invalid_answer() else { continue };
            if let Some(violation) = violation_of_any_sender(&answer) {
                self.log.add_violation(violation);
            }
        }

        attempt.violation = self.log.violation(self.case);
        attempt.proofs.extend(self.log.violations().into_iter().filter(Violation::is_certain));
    }
}
