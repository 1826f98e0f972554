//! One node of an interop cluster: its process, its output and its crashes.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::failure::StepFailure;
use super::observer::{Observer, Unreadable};
use super::relay::{Relay, Role};
use super::{Blame, NodeLog, Participant};
use crate::implementation::node::process::free_port;
use crate::implementation::node::silence::{Silence, SilentProcess};
use crate::implementation::{NodeProcess, NodeSettings, Timing};
use crate::oracle::is_name;
use crate::run::wrong_exit_status;
use crate::udp::{
    LOCALHOST, {EXIT_TIME, unanswered_prober},
};
use crate::verdict::{Verdict, Violation};

/// `deadRetention` in gossip rounds. It is short so that a partition can outlast it.
const DEAD_RETENTION_ROUNDS: u32 = 5;
/// The observer's timeout, in gossip rounds.
const OBSERVER_TIMEOUT_ROUNDS: u32 = 4;
/// The longest name of an implementation that becomes part of a node id.
const MAX_NAME: usize = 48;

/// One node of a cluster, which keeps its address and observer across restarts.
pub struct ProcessNode<'a> {
    /// The node's implementation.
    pub participant: &'a Participant,
    /// The node id, which is also the node's name in reports.
    pub id: String,
    /// The address at which other nodes know this node.
    pub address: SocketAddr,
    /// The settings for the next start.
    pub settings: NodeSettings,
    /// Reads and writes the node's state.
    pub observer: Observer,
    /// The process, while the node is running.
    pub(super) process: Option<Box<dyn NodeProcess>>,
    /// The output of the node's previous runs.
    previous_logs: Vec<String>,
    /// How the node crashed, if any of its runs did.
    pub(super) crash: Option<String>,
    /// How a run of the node has answered the SIGTERM of `--graceful-stop`, unless with status 0.
    failed_shutdown: Option<String>,
    /// The watches over the runs that were silent when the scenario had finished with them.
    silences: Vec<Silence>,
    /// The invalid datagrams that the node sent to the launcher, which the relay does not see.
    pub invalid_answers: Vec<Vec<u8>>,
}

impl<'a> ProcessNode<'a> {
    /// Prepares the node with this number, and attaches it and its observer to the relay.
    pub(super) fn new(
        participant: &'a Participant,
        number: usize,
        relay: &Relay,
        is_relayed: bool,
        round: Duration,
    ) -> io::Result<Self> {
        let port = free_port((LOCALHOST, 0).into()).map_err(io::Error::other)?;
        let listen = SocketAddr::from((LOCALHOST, port));
        let public = relay.add(Role::Node(number), listen)?;

        let name = if is_name(participant.name(), MAX_NAME) { participant.name() } else { "node" };
        let id = format!("{name}-{}", number + 1);
        let round_ms = u64::try_from(round.as_millis()).unwrap_or(u64::MAX);
        // `Participant::prepare` has started a node outside any scenario. If that node crashed, the
        // scenario reports the crash.
        let crash = participant.crash_in_preparation();

        Ok(Self {
            participant,
            settings: NodeSettings {
                id: id.clone(),
                listen,
                advertise: is_relayed.then_some(public),
                gossip_interval_ms: round_ms,
                dead_retention_ms: Some(round_ms * u64::from(DEAD_RETENTION_ROUNDS)),
                ..NodeSettings::default()
            },
            id,
            address: if is_relayed { public } else { listen },
            observer: Observer::attach(relay, number, public, OBSERVER_TIMEOUT_ROUNDS * round)?,
            process: None,
            previous_logs: Vec::from_iter(crash.as_ref().and_then(|exit| exit.log.clone())),
            crash: crash.map(|exit| exit.to_string()),
            failed_shutdown: None,
            silences: Vec::new(),
            invalid_answers: Vec::new(),
        })
    }

    /// Returns the intervals and timeouts that this node actually uses.
    pub fn timing(&self) -> Timing {
        self.participant.launcher.timing(&self.settings)
    }

    /// Describes why the node's state could not be read.
    pub fn unreadable(&self, reason: Unreadable) -> StepFailure {
        StepFailure::with_differences([format!("{} {reason}", self.id)])
    }

    /// Attributes a violation to this node.
    pub fn finding(&self, violation: Violation) -> Blame {
        Blame::new(self.participant.name(), &self.id, violation)
    }

    /// Returns the end of the output of each of the node's runs.
    pub fn log(&self) -> NodeLog {
        let mut runs = self.previous_logs.clone();
        runs.extend(self.process.as_ref().map(|process| output(&**process)));
        let text =
            if runs.is_empty() { "not started".to_owned() } else { runs.join("\n(restarted)\n") };
        NodeLog { node: self.id.clone(), address: self.address, text }
    }

    /// Records how the process has crashed, unless an earlier crash is known.
    pub(super) fn note_crash(&mut self) {
        if self.crash.is_none() {
            self.crash = self.process.as_mut().and_then(|process| process.unexpected_exit());
        }
    }

    /// Returns the finding about a shutdown that has failed, if the node claims to exit with status 0.
    pub(super) fn failed_shutdown(&self) -> Option<Blame> {
        let exit =
            self.failed_shutdown.clone().filter(|_| self.participant.claims("membership"))?;
        Some(self.finding(wrong_exit_status(exit)))
    }

    /// Lets a process that is about to crash do so, and leaves it to a watch if it stays silent
    /// instead. `is_stopping` says whether the process has had a stop signal.
    pub(super) fn set_aside_if_silent(&mut self, is_stopping: bool) {
        let Some(process) = &mut self.process else { return };
        let prober = unanswered_prober(&self.settings, EXIT_TIME, || process.is_running());
        let Some(process) = self.process.take_if(|_| prober.is_some()) else { return };
        self.previous_logs.push(output(&*process));
        self.invalid_answers.extend(process.invalid_answer());

        let is_stopping = Arc::new(AtomicBool::new(is_stopping));
        let settings = NodeSettings { is_stopping, ..self.settings.clone() };
        let launcher = Arc::clone(&self.participant.launcher);
        let process = Arc::new(Mutex::new(process));
        let silent = SilentProcess { process, settings, launcher, peers: Vec::from_iter(prober) };
        self.silences.push(Silence::watch(silent));
    }

    /// Stops the node's process with `stop`, and keeps its output.
    pub(super) fn end(&mut self, stop: fn(&mut (dyn NodeProcess + 'static))) {
        self.note_crash();
        let Some(process) = &mut self.process else { return };
        stop(&mut **process);
        self.previous_logs.push(output(&**process));
        self.invalid_answers.extend(process.invalid_answer());
        if let Some(exit) = process.failed_shutdown() {
            self.failed_shutdown = Some(exit.to_string());
        }

        // The stop itself can crash the node.
        self.note_crash();
        self.process = None;
    }
}

/// A run of a node that has fallen silent, and may outlive its cluster.
pub(super) struct SilentNode {
    implementation: String,
    id: String,
    pub(super) silence: Silence,
}

impl SilentNode {
    /// Takes the silent runs of a node.
    pub(super) fn take_all(node: &mut ProcessNode<'_>) -> Vec<Self> {
        let name = node.participant.name();
        let silent =
            |silence| Self { implementation: name.to_owned(), id: node.id.clone(), silence };
        node.silences.drain(..).map(silent).collect()
    }

    /// Waits until the process has answered, exited or hung. Unless it has answered or exited,
    /// returns the verdict of its scenario, with the finding if there is one.
    pub(super) fn hang(&self) -> Option<(Verdict, Option<Blame>)> {
        Some(match self.silence.hang()?.verdict.clone() {
            Verdict::Fail(violation) => {
                let finding = Blame::new(&self.implementation, &self.id, *violation);
                (Verdict::ClusterFailed(format!("{} hung", finding.node)), Some(finding))
            }
            inconclusive => (inconclusive, None),
        })
    }
}

fn output(process: &dyn NodeProcess) -> String {
    process.log().unwrap_or_else(|| "(no output)".to_owned())
}
