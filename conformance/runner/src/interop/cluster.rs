//! The node processes of one scenario: starts and stops them, and waits for their member lists.

use std::io;
use std::time::{Duration, Instant, SystemTime};

use super::Participant;
use super::failure::StepFailure;
use super::node::ProcessNode;
use super::relay::{Record, Relay, Role};
use crate::implementation::node::ready::swallowed_sigterm;
use crate::implementation::{NodeProcess, NodeSettings, NotLaunched, Timing, shortage};
use crate::oracle::Message;
use crate::run::crash;
use crate::udp::Timeout;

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

impl ScenarioError {
    fn unsupported(node: &ProcessNode<'_>, reason: &str) -> Self {
        Self::Unsupported(format!("{}: {reason}", node.participant.name()))
    }
}

impl From<StepFailure> for ScenarioError {
    fn from(failure: StepFailure) -> Self {
        Self::Failed(failure)
    }
}

/// The result of a scenario, or of one of its steps.
pub type StepResult<T = ()> = Result<T, ScenarioError>;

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
        let intervals = participants
            .iter()
            .map(|participant| participant.launcher.timing(&wanted).gossip_interval);
        let round = Duration::from_millis(intervals.max().unwrap_or(wanted.gossip_interval_ms));

        let is_relayed =
            participants.iter().all(|participant| participant.has_placeholder("advertise"));
        let relay = Relay::start(seed)?;
        let mut nodes = Vec::new();
        for (number, participant) in participants.iter().enumerate() {
            nodes.push(ProcessNode::new(participant, number, &relay, is_relayed, round)?);
        }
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
        let sent =
            self.relay.records(|record| record.from == Role::Node(number) && record.at >= began);
        if !sent.is_empty() {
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
        let is_stopping = false;
        node.set_aside_if_silent(is_stopping);
        node.end(NodeProcess::shut_down);
    }

    /// Kills a node, so that it cannot announce that it leaves.
    pub fn kill(&mut self, number: usize) -> StepResult {
        let node = &mut self.nodes[number];
        if node.process.as_mut().is_some_and(|process| !process.can_be_killed()) {
            return Err(ScenarioError::unsupported(
                node,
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
            return Err(ScenarioError::unsupported(node, &swallowed_sigterm()));
        }
        let is_stopping = true;
        node.set_aside_if_silent(is_stopping);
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
        let began = Instant::now();
        let timeout = Timeout::after(limit);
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
                    let pause = polled.elapsed().clamp(self.round / 2, 5 * self.round);
                    std::thread::sleep(pause);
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
                let listed = list(&listed);
                let expected = list(&expected);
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
    ) -> Vec<Message> {
        let records = self.relay.records(|record| {
            record.from == Role::Node(from) && record.at >= since && is_wanted(record.to)
        });
        records.iter().filter_map(Record::message).collect()
    }
}
