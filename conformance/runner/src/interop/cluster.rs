//! The node processes of one scenario: starts and stops them, and waits for their member lists.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime};

use serde_json::Value;

use super::failure::StepFailure;
use super::observer::{Observer, Unreadable};
use super::relay::{Relay, Role};
use super::{Blame, NodeLog, Participant};
use crate::implementation::node::process::free_port;
use crate::implementation::node::ready::swallowed_sigterm;
use crate::implementation::{NodeProcess, NodeSettings, NotLaunched, Timing, shortage};
use crate::oracle::is_name;
use crate::run::crash;
use crate::udp::{LOCALHOST, Timeout, await_late_exit};
use crate::verdict::Violation;

/// `deadRetention` in gossip rounds. It is short so that a partition can outlast it.
const DEAD_RETENTION_ROUNDS: u32 = 5;

/// Why a scenario stopped before its end.
#[derive(Debug)]
pub enum ScenarioError {
    /// The nodes did not do what the scenario expects.
    Failed(StepFailure),
    /// The scenario could not run, for example because a node did not start.
    Setup(String),
    /// A node's command cannot do what the scenario needs, which says nothing about the node.
    Unsupported(String),
}

impl From<StepFailure> for ScenarioError {
    fn from(failure: StepFailure) -> Self {
        Self::Failed(failure)
    }
}

/// The result of a scenario, or of one of its steps.
pub type StepResult<T = ()> = Result<T, ScenarioError>;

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
    process: Option<Box<dyn NodeProcess>>,
    /// The output of the node's previous runs.
    previous_logs: Vec<String>,
    /// How the node crashed, if any of its runs did.
    crash: Option<String>,
    /// Whether that crash followed a stop signal.
    is_crash_during_stop: bool,
    /// The invalid datagrams that the node sent to the launcher, which the relay does not see.
    pub invalid_answers: Vec<Vec<u8>>,
}

impl<'a> ProcessNode<'a> {
    fn new(
        participant: &'a Participant,
        number: usize,
        relay: &Relay,
        is_relayed: bool,
        round: Duration,
    ) -> io::Result<Self> {
        let port = free_port((LOCALHOST, 0).into()).map_err(io::Error::other)?;
        let listen = SocketAddr::from((LOCALHOST, port));
        let public = relay.add(Role::Node(number), listen)?;
        let name = Some(participant.name()).filter(|name| is_name(name, 48)).unwrap_or("node");
        let id = format!("{name}-{}", number + 1);
        let round_ms = u64::try_from(round.as_millis()).unwrap_or(u64::MAX);
        // No scenario has seen that node, so the first scenario reports its crash.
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
            observer: Observer::attach(relay, number, public, 4 * round)?,
            process: None,
            previous_logs: Vec::from_iter(crash.as_ref().and_then(|exit| exit.log.clone())),
            is_crash_during_stop: crash.as_ref().is_some_and(|exit| exit.is_during_stop()),
            crash: crash.map(|exit| exit.to_string()),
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

    fn unsupported(&self, reason: &str) -> ScenarioError {
        ScenarioError::Unsupported(format!("{}: {reason}", self.participant.name()))
    }

    fn note_crash(&mut self) {
        if self.crash.is_none() {
            self.crash = self.process.as_mut().and_then(|process| process.unexpected_exit());
            let exit = self.process.as_mut().and_then(|process| process.exit());
            self.is_crash_during_stop = exit.is_some_and(|it| it.is_crash() && it.is_during_stop());
        }
    }

    /// Stops the node's process with `stop`, and keeps its output.
    fn end(&mut self, stop: fn(&mut (dyn NodeProcess + 'static))) {
        self.note_crash();
        let Some(process) = &mut self.process else { return };
        stop(&mut **process);
        self.previous_logs.push(output(&**process));
        self.invalid_answers.extend(process.invalid_answer());
        // The stop itself can crash the node.
        self.note_crash();
        self.process = None;
    }
}

fn output(process: &dyn NodeProcess) -> String {
    process.log().unwrap_or_else(|| "(no output)".to_owned())
}

/// The nodes of one scenario, and the relay between them. Dropping it stops the nodes.
pub struct ProcessCluster<'a> {
    /// The nodes, whether running or not. A node's number is its index.
    pub nodes: Vec<ProcessNode<'a>>,
    /// Carries all traffic of the observers, and all traffic between nodes if `is_relayed`.
    pub relay: Relay,
    /// Whether every node advertises the relay's socket. Otherwise nodes talk to each other
    /// directly, because a node that cannot advertise would have to send from the wrong address.
    pub is_relayed: bool,
    /// The `gossipInterval` of all nodes.
    pub round: Duration,
}

impl<'a> ProcessCluster<'a> {
    /// Prepares one node for each participant, without starting any. `slowdown` multiplies all
    /// intervals and timeouts, and `seed` seeds the relay's random faults.
    pub fn new(participants: &[&'a Participant], slowdown: u64, seed: u64) -> io::Result<Self> {
        // Each cluster has dozens of sockets, so many clusters at once exceed the usual limit of
        // 1,024.
        shortage::raise_file_limit();
        let mut wanted = NodeSettings::default();
        wanted.gossip_interval_ms *= slowdown;
        // All nodes need the same interval, so one without the placeholder sets the pace.
        let intervals = participants.iter().map(|it| it.launcher.timing(&wanted).gossip_interval);
        let round = Duration::from_millis(intervals.max().unwrap_or(wanted.gossip_interval_ms));
        let is_relayed = participants.iter().all(|it| it.has_placeholder("advertise"));
        let relay = Relay::start(seed)?;
        let nodes = participants
            .iter()
            .enumerate()
            .map(|(number, participant)| {
                ProcessNode::new(participant, number, &relay, is_relayed, round)
            })
            .collect::<io::Result<_>>()?;
        Ok(Self { nodes, relay, is_relayed, round })
    }

    /// Returns the numbers of all nodes.
    pub fn numbers(&self) -> std::ops::Range<usize> {
        0..self.nodes.len()
    }

    /// Returns the running nodes with their numbers.
    pub fn running(&self) -> impl Iterator<Item = (usize, &ProcessNode<'a>)> {
        self.nodes.iter().enumerate().filter(|(_, node)| node.process.is_some())
    }

    /// Starts a node. Its only seed is the node `seed`, if given.
    pub fn start(&mut self, number: usize, seed: Option<usize>) -> StepResult {
        let seeds = seed.map(|seed| self.nodes[seed].address).into_iter().collect();
        let node = &mut self.nodes[number];
        node.settings.seeds = seeds;
        let began = SystemTime::now();
        let mut error = match node.participant.launcher.launch(&node.settings) {
            Ok(process) => {
                node.process = Some(process);
                return Ok(());
            }
            Err(error) => error,
        };
        // The relay needs a moment to read the node's last datagrams.
        Timeout::after(self.round).wait();
        if !self.relay.records(|it| it.from == Role::Node(number) && it.at >= began).is_empty() {
            error = error.after_first_datagram();
        }
        if let NotLaunched::Crashed(exit) = &error {
            node.crash = Some(exit.to_string());
        }
        Err(ScenarioError::Setup(format!("{} did not start: {error}", node.id)))
    }

    /// Starts all nodes with the node `seed` as their seed, and waits until they form a cluster.
    pub fn form(&mut self, seed: usize) -> StepResult {
        self.start(seed, None)?;
        for number in self.numbers().filter(|number| *number != seed) {
            self.start(number, Some(seed))?;
        }
        self.expect_connected(&format!("the nodes did not join through {}", self.nodes[seed].id))
    }

    /// Starts a stopped node with a running node as its seed, and waits until it has joined.
    pub fn add(&mut self, number: usize) -> StepResult {
        let seed = self.running().map(|(seed, _)| seed).next();
        self.start(number, seed)?;
        self.expect_connected(&format!("{} did not join the cluster", self.nodes[number].id))
    }

    /// Stops a node in whichever way its command allows.
    pub fn stop(&mut self, number: usize) {
        let node = &mut self.nodes[number];
        if let Some(process) = &mut node.process {
            await_late_exit(&node.settings, || process.is_running());
        }
        node.end(NodeProcess::shut_down);
    }

    /// Kills a node, so that it cannot announce that it leaves.
    pub fn kill(&mut self, number: usize) -> StepResult {
        let node = &mut self.nodes[number];
        if node.process.as_mut().is_some_and(|process| !process.can_be_killed()) {
            return Err(node.unsupported(
                "SIGKILL does not reach the node, because it runs behind a client such as \
                 `docker run`; run the suite where the node runs",
            ));
        }
        node.end(NodeProcess::kill);
        Ok(())
    }

    /// Sends SIGTERM to a node, and returns its exit status unless it had to be killed.
    pub fn terminate(&mut self, number: usize) -> StepResult<Option<i32>> {
        // A leaving node may wait five seconds for its peers, whatever its timing (MGP1-REC-002).
        let deadline = self.deadline() + Duration::from_secs(5);
        let node = &mut self.nodes[number];
        let status = node.process.as_mut().and_then(|process| process.terminate(deadline));
        if node.process.as_mut().is_some_and(|process| process.has_outlived_its_wrapper()) {
            return Err(node.unsupported(&swallowed_sigterm()));
        }
        node.end(NodeProcess::kill);
        Ok(status)
    }

    /// Returns the largest value that any node has for one of its intervals or timeouts.
    pub fn longest(&self, milliseconds: impl Fn(Timing) -> u64) -> Duration {
        let all = self.nodes.iter().map(|node| milliseconds(node.timing()));
        Duration::from_millis(all.max().unwrap_or_default())
    }

    /// Returns how long one step may take. It leaves time for a false death, two reconnection
    /// attempts and four anti-entropy exchanges, some of which go to the silent observer.
    pub fn deadline(&self) -> Duration {
        20 * self.round
            + self.longest(|timing| timing.failure_timeout + 2 * timing.reconnect_interval)
            + 4 * self.sync_interval()
    }

    fn sync_interval(&self) -> Duration {
        let syncing = self.nodes.iter().filter(|node| node.participant.claims("anti-entropy"));
        let longest = syncing.map(|node| node.timing().sync_interval).max();
        Duration::from_millis(longest.unwrap_or_default())
    }

    /// Polls until `check` succeeds. After `limit`, which stretches on a busy machine, the last
    /// failure is returned with `summary` as its headline. A node that exits fails the step at once.
    pub fn wait<T>(
        &mut self,
        limit: Duration,
        summary: &str,
        mut check: impl FnMut(&Self) -> Result<T, StepFailure>,
    ) -> StepResult<T> {
        let (began, timeout) = (Instant::now(), Timeout::after(limit));
        loop {
            self.expect_no_crash()?;
            let polled = Instant::now();
            match check(self) {
                Ok(value) => return Ok(value),
                Err(failure) if timeout.is_over() => {
                    let seconds = began.elapsed().as_secs_f64();
                    return Err(failure.titled(format!("{summary} within {seconds:.1} s")).into());
                }
                // Reading a large store keeps a node busy, so leave it at least half of the time.
                Err(_) => {
                    std::thread::sleep(polled.elapsed().clamp(self.round / 2, 5 * self.round))
                }
            }
        }
    }

    /// Lets the cluster run for a while, and calls `poll` twice per round.
    pub fn run_for(&mut self, duration: Duration, mut poll: impl FnMut(&Self)) -> StepResult {
        let timeout = Timeout::after(duration);
        while !timeout.is_over() {
            self.expect_no_crash()?;
            poll(self);
            std::thread::sleep(self.round / 2);
        }
        Ok(())
    }

    /// Fails if a node has crashed at any time, including during its start or its shutdown.
    pub fn expect_no_crash(&mut self) -> StepResult {
        for node in &mut self.nodes {
            node.note_crash();
            if let Some(exit) = node.crash.clone() {
                let failure = StepFailure::new(format!("{} crashed", node.id));
                return Err(failure.blaming(node.finding(crash(exit))).into());
            }
        }
        Ok(())
    }

    /// Returns whether [`Self::expect_no_crash`] has found a crash.
    pub fn has_crashed(&self) -> bool {
        self.nodes.iter().any(|node| node.crash.is_some())
    }

    /// Returns whether nodes have crashed, and only after a stop signal.
    pub(super) fn has_crashed_only_during_stop(&self) -> bool {
        let mut crashed = self.nodes.iter().filter(|node| node.crash.is_some());
        self.has_crashed() && crashed.all(|node| node.is_crash_during_stop)
    }

    /// Waits until every running node lists exactly the other running nodes as ALIVE.
    pub fn expect_connected(&mut self, summary: &str) -> StepResult {
        self.wait(self.deadline(), summary, |cluster| cluster.check_members(|_, _| true))
    }

    /// Checks that each running node lists exactly those running nodes for which `can_reach` holds.
    pub fn check_members(
        &self,
        can_reach: impl Fn(usize, usize) -> bool,
    ) -> Result<(), StepFailure> {
        let list = |ids: &[&str]| if ids.is_empty() { "nobody".to_owned() } else { ids.join(", ") };
        let mut differences = Vec::new();
        for (number, node) in self.running() {
            let members = node.observer.members().map_err(|reason| node.unreadable(reason))?;
            let listed = self.nodes.iter().filter(|peer| members.contains(&peer.address));
            let listed: Vec<&str> = listed.map(|peer| peer.id.as_str()).collect();
            let expected: Vec<&str> = self
                .running()
                .filter(|(peer, _)| *peer != number && can_reach(number, *peer))
                .map(|(_, peer)| peer.id.as_str())
                .collect();
            if listed != expected {
                let (listed, expected) = (list(&listed), list(&expected));
                differences
                    .push(format!("{} lists {listed} as ALIVE; expected {expected}", node.id));
            }
        }
        StepFailure::unless_empty(differences)
    }

    /// Returns the valid messages that a node has sent through the relay since a given time to the
    /// receivers that `is_wanted` selects, including messages that the relay dropped.
    pub fn messages(
        &self,
        from: usize,
        since: SystemTime,
        is_wanted: impl Fn(Role) -> bool,
    ) -> Vec<Value> {
        let records = self.relay.records(|record| {
            record.from == Role::Node(from) && record.at >= since && is_wanted(record.to)
        });
        records.iter().filter_map(super::relay::Record::message).collect()
    }
}
