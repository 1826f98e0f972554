//! Clusters of state machines in virtual time, on the seeded network of `simulation`. The same seed
//! gives the same run.
//!
//! A [`Cluster`] drives the nodes of one adapter. [`Mixed`] combines several implementations to one
//! adapter. The oracle checks every datagram.

mod assertions;
mod deaths;
mod forgeries;
mod invariants;
mod node;
mod queries;
mod scenario;
mod setup;
mod steps;
mod support;

pub use crate::implementation::adapter::mixed::{Mixed, adapters, mixed};
pub use crate::implementation::all_but_mixed as repository_nodes;
pub(crate) use forgeries::forgery;
pub use forgeries::{FORGERIES, send_forgeries};
pub use invariants::{Coverage, Exemption, FailedCheck, Invariant};
pub use node::ClusterNode;
pub use scenario::{ClockStep, Scenario, ScenarioEvent, ScenarioResult, Write};
pub use setup::Setup;
pub use support::Support;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::rc::Rc;

use serde_json::{Value, json};
use simulation::network::Network;
use simulation::queue::EventQueue;
use simulation::random::Stream;
use simulation::time::Micros;

use crate::implementation::Adapter;
use crate::verdict::CaseError;
use crate::virtual_time::{AdapterNode, Effects, Now, SentDatagram};

// Names from earlier releases.
#[doc(hidden)]
pub use self::{
    ClusterNode as Node, DepartedNode as Departure, FailedCheck as Broken, Invariant as Promise,
};

/// True time at the start, in milliseconds since 1970.
pub const EPOCH: u64 = 1_767_225_600_000;
/// The first nodes are the seeds of all.
const SEEDS: usize = 3;
/// How long a stopping node waits for its peers to have its entries (MGP1-REC-002).
const LAST_ENTRIES: Micros = Micros::seconds(5);

/// An event that a node reported. Changes to ALIVE and SUSPECT are not kept.
#[derive(Debug, Clone, PartialEq)]
pub struct Report {
    /// Virtual time.
    pub at: Micros,
    /// Number of the node.
    pub node: usize,
    /// The event of `conformance/ADAPTER.md`.
    pub event: Value,
}

/// A datagram that a node sent to another one.
#[derive(Debug, Clone)]
pub struct Recorded {
    /// Virtual time.
    pub at: Micros,
    /// The virtual times at which it arrives: none if it is lost.
    pub arrivals: Vec<Micros>,
    /// Source.
    pub from: SocketAddr,
    /// Destination.
    pub to: SocketAddr,
    /// Payload.
    pub bytes: Vec<u8>,
}

/// A node that left the cluster, and the entries that it held.
#[derive(Debug, Clone)]
pub struct DepartedNode {
    /// Number of the node.
    pub node: usize,
    /// When it was told to stop.
    pub told_at: Micros,
    /// The entries by key, in the form of the adapter's `state` response.
    pub entries: Value,
}

/// A datagram on its way.
#[derive(Debug, Clone)]
enum DatagramInFlight {
    FromNode(Rc<SentDatagram>),
    Foreign(Vec<u8>),
}

enum Event {
    Start(usize),
    Wake(usize),
    Arrive(SocketAddr, usize, DatagramInFlight),
}

/// Nodes, the network between them, and a queue of events.
pub struct Cluster<'a> {
    adapter: &'a mut dyn Adapter,
    setup: Setup,
    support: Support,
    nodes: Vec<ClusterNode>,
    hosts: BTreeMap<SocketAddr, usize>,
    network: Network,
    queue: EventQueue<Event>,
    now: Micros,
    /// One side of each partition that has not healed.
    islands: Vec<Vec<usize>>,
    /// When the last datagram from one node to another arrives.
    last_arrivals: BTreeMap<(usize, usize), Micros>,
    /// After this time without a disturbance, no node may call another one DEAD.
    detection_time: Micros,
    /// Number of reports so far.
    changes: u64,
    /// What was done to the cluster, oldest first.
    actions: Vec<steps::RecordedAction>,
    /// How often a node marked a member DEAD that was down, paused or partitioned from it.
    true_deaths: u64,
    /// How often a node marked a member DEAD that was reachable, but not for long enough.
    excused_deaths: u64,
    /// The reports of the nodes, oldest first.
    pub reports: Vec<Report>,
    /// How often a node called a member SUSPECT.
    pub suspicions: usize,
    /// Reports that called a running and reachable node DEAD.
    pub wrong_deaths: Vec<Report>,
    /// The nodes that left since they were last taken.
    pub departures: Vec<DepartedNode>,
    /// The nodes' datagrams, if the setup records them.
    pub recorded: Vec<Recorded>,
    /// Number of datagrams that the nodes sent.
    pub datagrams: u64,
    /// Bytes that the nodes sent.
    pub bytes: u64,
    /// The bytes that the nodes sent to addresses outside the cluster, by host.
    pub bytes_to_others: BTreeMap<IpAddr, u64>,
}

impl<'a> Cluster<'a> {
    /// A cluster whose nodes start within the first second.
    pub fn new(adapter: &'a mut dyn Adapter, setup: Setup) -> Result<Self, CaseError> {
        let support = Support::of(adapter)?;
        let mut cluster = Self {
            adapter,
            support,
            nodes: Vec::new(),
            hosts: BTreeMap::new(),
            network: Network::new(setup.seed, setup.link),
            queue: EventQueue::default(),
            now: Micros::ZERO,
            islands: Vec::new(),
            last_arrivals: BTreeMap::new(),
            detection_time: Micros::millis(
                setup
                    .parameter("failureTimeout")
                    .saturating_add(setup.parameter("gossipInterval").saturating_mul(2)),
            ),
            changes: 0,
            actions: Vec::new(),
            true_deaths: 0,
            excused_deaths: 0,
            reports: Vec::new(),
            suspicions: 0,
            wrong_deaths: Vec::new(),
            departures: Vec::new(),
            recorded: Vec::new(),
            datagrams: 0,
            bytes: 0,
            bytes_to_others: BTreeMap::new(),
            setup,
        };
        let mut random = Stream::new(cluster.setup.seed, "starts");
        for node in 0..cluster.setup.nodes {
            cluster.place(None, 0);
            let at = Micros(random.below_u64(Micros::seconds(1).0));
            cluster.queue.push(at, Event::Start(node));
        }
        Ok(cluster)
    }

    /// Virtual time.
    pub fn now(&self) -> Micros {
        self.now
    }

    /// True time in milliseconds since 1970.
    pub fn wall(&self) -> u64 {
        EPOCH + self.now.as_millis()
    }

    /// `failureTimeout` and two rounds. After this time, nodes know about a failure.
    pub fn detection_time(&self) -> Micros {
        self.detection_time
    }

    /// The value that the nodes get for a parameter of chapter 11.
    pub fn parameter(&self, name: &str) -> u64 {
        self.setup.parameter(name)
    }

    /// The events with that name that a node reported.
    pub fn reports_of(&self, node: usize, name: &str) -> impl Iterator<Item = &Value> {
        let wanted = move |report: &&Report| report.node == node && report.event["event"] == name;
        self.reports.iter().filter(wanted).map(|report| &report.event)
    }

    /// Returns all nodes, including those that are not running.
    pub fn nodes(&self) -> &[ClusterNode] {
        &self.nodes
    }

    /// Returns the network, so that a case can change its links.
    pub fn network(&mut self) -> &mut Network {
        &mut self.network
    }

    /// Adds and starts a node, and returns its number. `id` can be that of another node.
    pub fn join(&mut self, id: Option<&str>, clock: i64) -> Result<usize, CaseError> {
        let node = self.place(id, clock);
        self.log(node, &format!("joins with a clock error of {clock} ms"));
        self.start(node)?;
        Ok(node)
    }

    fn place(&mut self, id: Option<&str>, clock: i64) -> usize {
        let number = self.nodes.len();
        let names = &self.support.names;
        let kind = names.get(number % names.len().max(1)).map_or("n", String::as_str);
        let address = address(number);
        self.hosts.insert(address, number);
        let id = id.map_or_else(|| format!("{kind}-{number}"), str::to_owned);
        self.nodes.push(ClusterNode::new(id, address, clock, self.now));
        number
    }

    /// Starts a node unless it is running. It has no entries unless it has saved its state.
    pub fn start(&mut self, number: usize) -> Result<(), CaseError> {
        if self.nodes[number].machine.is_some() {
            return Ok(());
        }
        if self.nodes[number].has_started() {
            self.log(number, &format!("restarts at {}", self.nodes[number].address));
        }
        let now = self.clocks(number);
        // Seeds are resolved at each start, as DNS names would be.
        let seeds = (0..SEEDS.min(self.setup.nodes)).filter(|seed| *seed != number);
        let seeds: Vec<_> = seeds.map(|seed| self.nodes[seed].address.to_string()).collect();
        let node = &mut self.nodes[number];
        node.starts += 1;
        node.updated = if node.saved.is_some() { now.wall.max(node.updated + 1) } else { now.wall };
        let random =
            Stream::indexed(self.setup.seed, &node.address.to_string(), node.starts).bits();
        let mut config = json!({
            "nodeId": node.id, "host": node.address.ip().to_string(), "port": node.address.port(),
            "randomSeed": random >> 11, "seeds": seeds,
        });
        for (name, value) in &self.setup.config {
            config[name] = value.clone();
        }
        node.has_lease =
            self.setup.lease > Micros::ZERO && self.support.node_offers(&node.id, "lease");
        node.saves_state = self.setup.saves_state && self.support.node_offers(&node.id, "save");
        if node.has_lease {
            config["lease"] = self.setup.lease.as_millis().into();
        }
        if let Some(saved) = node.saved.take() {
            config["saved"] = saved;
        }
        if let Some(keys) = &node.key_file {
            config["keys"] = keys.as_str().into();
        }
        (node.disturbed_at, node.separated_at) = (self.now, self.now);
        node.members.clear();
        (node.is_synchronized, node.leaves_by, node.is_told) = (false, None, false);
        let create = match self.setup.is_recorded || !self.setup.is_checked {
            true => AdapterNode::create_unchecked,
            false => AdapterNode::create,
        };
        let (machine, effects) = create(self.adapter, &config, now)?;
        self.nodes[number].machine = Some(machine);
        self.handle(number, effects);
        Ok(())
    }

    /// Sets a field of `config` for the nodes that start from now on.
    pub fn configure(&mut self, name: &str, value: impl Into<Value>) {
        self.setup.config.insert(name.to_owned(), value.into());
    }

    /// Gives a node that is down a new address for its next start. Half of the new addresses sort
    /// before the old one, because nodes keep their members in the order of their addresses.
    pub fn relocate(&mut self, number: usize) {
        let node = &mut self.nodes[number];
        if node.machine.is_some() {
            return;
        }
        let old = node.address;
        let is_lower = Stream::indexed(self.setup.seed, "moves", node.starts).bits() & 1 == 0;
        node.address = match old.ip() {
            IpAddr::V4(host) if !is_lower => SocketAddr::from((
                Ipv4Addr::from(u32::from(host).wrapping_add(1 << 16)),
                old.port(),
            )),
            host => SocketAddr::new(host, old.port().saturating_sub(1)),
        };
        self.hosts.remove(&old);
        self.hosts.insert(node.address, number);
    }

    /// Replaces a node's key file. A node that is paused or down reads the file when it returns.
    pub fn set_keys(&mut self, node: usize, text: &str) -> Result<(), CaseError> {
        self.log(node, "gets a new key file");
        self.nodes[node].key_file = Some(text.to_owned());
        self.read_key_file(node)
    }

    fn read_key_file(&mut self, node: usize) -> Result<(), CaseError> {
        if let Some(text) = self.nodes[node].key_file.clone().filter(|_| self.nodes[node].is_up()) {
            self.call(node, |machine, adapter, now| machine.set_keys(adapter, now, &text))?;
        }
        Ok(())
    }

    /// Kills a node. It sends no leave message.
    pub fn kill(&mut self, number: usize) -> Result<(), CaseError> {
        if self.nodes[number].machine.is_some() {
            self.log(number, "is killed");
        }
        self.exit(number)
    }

    /// Removes a node from the adapter, after saving its state if it has a state directory.
    fn exit(&mut self, number: usize) -> Result<(), CaseError> {
        if self.nodes[number].saves_state && self.nodes[number].machine.is_some() {
            self.nodes[number].saved = Some(self.ask(number, "save", json!({}))?["saved"].take());
        }
        let node = &mut self.nodes[number];
        node.disturbed_at = self.now;
        node.paused = None;
        match node.machine.take() {
            Some(machine) => Ok(machine.destroy(self.adapter)?),
            None => Ok(()),
        }
    }

    /// Stops a node cleanly. The node leaves once its peers have its entries, or after five
    /// seconds. A paused node begins when it resumes.
    pub fn stop(&mut self, number: usize) -> Result<(), CaseError> {
        let node = &mut self.nodes[number];
        if node.machine.is_some() && node.leaves_by.is_none() {
            node.leaves_by = Some(self.now + LAST_ENTRIES);
            self.queue.push(self.now + LAST_ENTRIES, Event::Wake(number));
            self.log(number, "is told to stop");
            self.wake(number)?;
        }
        Ok(())
    }

    /// Whether a node was told to stop and still runs.
    pub fn is_stopping(&self, number: usize) -> bool {
        self.nodes[number].leaves_by.is_some() && self.nodes[number].machine.is_some()
    }

    /// Shuts down a node that was told to stop, once it may leave.
    fn depart(&mut self, number: usize) -> Result<(), CaseError> {
        let node = &mut self.nodes[number];
        if node.is_up() && node.leaves_by.is_some() && !std::mem::replace(&mut node.is_told, true) {
            return self.call(number, |machine, adapter, now| machine.stop(adapter, now)).map(drop);
        }
        let has_unsent = node.machine.as_ref().is_some_and(|machine| machine.has_unsent_entries);
        let may_leave = |by: &mut Micros| !has_unsent || self.now >= *by;
        let by = if node.is_up() { node.leaves_by.take_if(may_leave) } else { None };
        let Some(by) = by else {
            return Ok(());
        };
        let entries = self.state(number)?["entries"].take();
        self.departures.push(DepartedNode {
            node: number,
            told_at: Micros(by.0 - LAST_ENTRIES.0),
            entries,
        });
        self.changes += 1;
        self.leave(number)
    }

    /// Makes a node leave at once, and shuts it down.
    pub fn leave(&mut self, number: usize) -> Result<(), CaseError> {
        self.log(number, "leaves");
        self.command(number, "leave", json!({}))?;
        self.exit(number)
    }

    /// Pauses a node. Its datagrams wait.
    pub fn pause(&mut self, number: usize) {
        let node = &mut self.nodes[number];
        if node.machine.is_some() {
            let was_awake = node.paused.is_none();
            node.paused.get_or_insert_default();
            if was_awake && self.now.since(node.disturbed_at) > self.detection_time {
                node.paused_at = self.now;
            }
            node.disturbed_at = self.now;
            self.log(number, "is paused");
        }
    }

    /// Resumes a paused node.
    pub fn resume(&mut self, number: usize) -> Result<(), CaseError> {
        self.nodes[number].disturbed_at = self.now;
        if let Some(waiting) = self.nodes[number].paused.take() {
            self.log(number, "resumes");
            self.read_key_file(number)?;
            for (from, datagram) in waiting {
                self.arrive(from, number, datagram)?;
            }
        }
        self.wake(number)
    }

    /// Moves the wall clock of a node by that many milliseconds.
    pub fn step_clock(&mut self, number: usize, by: i64) {
        self.nodes[number].clock = self.nodes[number].clock.saturating_add(by);
        self.log(number, &format!("has its clock stepped by {by} ms"));
    }

    /// Partitions these nodes from all other nodes, until [`Cluster::rejoin`].
    pub fn separate(&mut self, island: &[usize]) {
        self.log_text(format!("a partition isolates {}", self.ids(island)));
        self.islands.push(island.to_vec());
        self.cut_islands();
    }

    /// Heals a partition that [`Cluster::separate`] created.
    pub fn rejoin(&mut self, island: &[usize]) {
        self.log_text(format!("the partition around {} heals", self.ids(island)));
        let others = self.others(island);
        self.network.heal(island, &others);
        self.network.heal(&others, island);
        if let Some(place) = self.islands.iter().position(|other| other == island) {
            self.islands.swap_remove(place);
        }
        self.disturb_all(self.now);
        // Another partition can separate the same nodes.
        self.cut_islands();
    }

    /// Whether some nodes are separated from others.
    pub fn is_separated(&self) -> bool {
        !self.islands.is_empty()
    }

    /// Whether any other node was recently started, paused, resumed or partitioned.
    fn was_disturbed_since(&self, time: Micros, except: usize) -> bool {
        let is_recent = |node: &ClusterNode| self.now.since(node.disturbed_at) < time;
        self.nodes.iter().enumerate().any(|(number, node)| number != except && is_recent(node))
    }

    fn disturb_all(&mut self, at: Micros) {
        self.nodes.iter_mut().for_each(|node| (node.disturbed_at, node.separated_at) = (at, at));
    }

    fn cut_islands(&mut self) {
        for island in self.islands.clone() {
            let others = self.others(&island);
            self.network.cut(&island, &others);
            self.network.cut(&others, &island);
            self.disturb_all(Micros::MAX);
        }
    }

    fn ids(&self, nodes: &[usize]) -> String {
        nodes.iter().map(|node| self.nodes[*node].id.as_str()).collect::<Vec<_>>().join(", ")
    }

    fn others(&self, island: &[usize]) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| !island.contains(node)).collect()
    }

    /// Writes a key at a node.
    ///
    /// # Errors
    /// [`CaseError`], also if the node refuses the write.
    pub fn set(
        &mut self,
        node: usize,
        key: &str,
        value: impl Into<Value>,
    ) -> Result<(), CaseError> {
        self.accepted(node, "set", json!({"key": key, "value": value.into()}))
    }

    /// Registers a key at a node.
    pub fn register(
        &mut self,
        node: usize,
        key: &str,
        value: impl Into<Value>,
    ) -> Result<(), CaseError> {
        let body = json!({"key": key, "value": value.into(), "registered": true});
        self.accepted(node, "set", body)
    }

    /// Deletes a key at a node.
    pub fn delete(&mut self, node: usize, key: &str) -> Result<(), CaseError> {
        self.accepted(node, "delete", json!({"key": key}))
    }

    fn accepted(&mut self, node: usize, op: &str, body: Value) -> Result<(), CaseError> {
        match self.command(node, op, body.clone())? {
            None => Ok(()),
            Some(reason) => {
                let actual = format!("{}: {op} {body} refused: {reason}", self.nodes[node].id);
                Err(CaseError::violated("MGP1-STO-005", "the write is accepted", actual))
            }
        }
    }

    /// Writes, deletes or leaves, as [`AdapterNode::command`]. Returns the reason of a refusal.
    pub fn command(
        &mut self,
        node: usize,
        op: &str,
        body: Value,
    ) -> Result<Option<String>, CaseError> {
        if let Some(key) = body["key"].as_str() {
            let verb = match op {
                "delete" => "deletes",
                _ if body["registered"] == true => "registers",
                _ => "writes",
            };
            self.log_write(node, verb, key);
        }
        self.call(node, |machine, adapter, now| machine.command(adapter, now, op, body))
    }

    /// The entry that a reader of that node sees, or null.
    pub fn get(&mut self, node: usize, key: &str) -> Result<Value, CaseError> {
        Ok(self.ask(node, "get", json!({"key": key}))?["entry"].take())
    }

    /// The state of a running node.
    pub fn state(&mut self, node: usize) -> Result<Value, CaseError> {
        self.ask(node, "state", json!({}))
    }

    fn ask(&mut self, number: usize, op: &str, body: Value) -> Result<Value, CaseError> {
        let now = self.clocks(number);
        let node = &self.nodes[number];
        let machine = node
            .machine
            .as_ref()
            .ok_or_else(|| CaseError::Invalid(format!("{} is down", node.id)))?;
        Ok(machine.ask(self.adapter, now, op, body)?)
    }

    /// Delivers a datagram from outside the cluster, from any source address.
    pub fn deliver(&mut self, from: SocketAddr, to: usize, bytes: &[u8]) -> Result<(), CaseError> {
        self.arrive(from, to, DatagramInFlight::Foreign(bytes.to_vec()))
    }

    /// Delivers a datagram to a running node. Describes the node's reaction, unless the node only
    /// rejects the datagram.
    pub(crate) fn reaction_to(
        &mut self,
        from: SocketAddr,
        to: usize,
        bytes: &[u8],
    ) -> Result<Option<String>, CaseError> {
        let mut reaction = None;
        self.call(to, |machine, adapter, now| {
            let effects = machine.datagram(adapter, now, from, bytes)?;
            let (outcome, sent, events) =
                (json!(effects.outcome), effects.sent.len(), json!(effects.events));
            if outcome["verdict"] == "accepted" || sent > 0 || !effects.events.is_empty() {
                reaction = Some(format!(
                    "the outcome {outcome}, {sent} datagrams, and the events {events}"
                ));
            }
            Ok(effects)
        })?;
        Ok(reaction)
    }

    fn arrive(
        &mut self,
        from: SocketAddr,
        to: usize,
        datagram: DatagramInFlight,
    ) -> Result<(), CaseError> {
        match &mut self.nodes[to] {
            ClusterNode { paused: Some(waiting), .. } => waiting.push((from, datagram)),
            ClusterNode { machine: None, .. } => {}
            _ => {
                self.call(to, |machine, adapter, now| match &datagram {
                    DatagramInFlight::FromNode(sent) => {
                        machine.datagram_of(adapter, now, from, sent)
                    }
                    DatagramInFlight::Foreign(bytes) => machine.datagram(adapter, now, from, bytes),
                })?;
            }
        }
        Ok(())
    }

    /// Lets time pass.
    pub fn run_for(&mut self, time: Micros) -> Result<(), CaseError> {
        self.run_until(time, |_| Ok(false)).map(drop)
    }

    /// Lets time pass until `goal` holds. Returns how long that took, or `None` after `limit`. The
    /// goal is checked after each report of a node, and at the end, because a node need not report a
    /// change that readers cannot see.
    pub fn run_until(
        &mut self,
        limit: Micros,
        mut goal: impl FnMut(&mut Self) -> Result<bool, CaseError>,
    ) -> Result<Option<Micros>, CaseError> {
        let began = self.now;
        let mut has_changed = true;
        loop {
            if has_changed && goal(self)? {
                return Ok(Some(self.now.since(began)));
            }
            if self.queue.next_at().is_none_or(|at| at > began + limit) {
                self.now = began + limit;
                return Ok(goal(self)?.then_some(limit));
            }
            has_changed = self.step()?;
        }
    }

    /// Handles the next event. Returns whether a node reported something.
    fn step(&mut self) -> Result<bool, CaseError> {
        let Some((at, event)) = self.queue.pop() else {
            return Ok(false);
        };
        self.now = at;
        let before = self.changes;
        match event {
            Event::Start(node) => self.start(node)?,
            Event::Wake(node) => {
                self.nodes[node].wake = None;
                self.wake(node)?;
            }
            // The node has moved since the datagram was sent.
            Event::Arrive(_, to, DatagramInFlight::FromNode(sent))
                if sent.to != self.nodes[to].address => {}
            Event::Arrive(from, to, datagram) => self.arrive(from, to, datagram)?,
        }
        Ok(self.changes != before)
    }

    fn clocks(&self, number: usize) -> Now {
        let mono = self.now.as_millis();
        Now { wall: (EPOCH + mono).saturating_add_signed(self.nodes[number].clock), mono }
    }

    /// Calls a node and handles its effects. Returns the reason of a refusal.
    fn call(
        &mut self,
        number: usize,
        run: impl FnOnce(&mut AdapterNode, &mut dyn Adapter, Now) -> Result<Effects, CaseError>,
    ) -> Result<Option<String>, CaseError> {
        let now = self.clocks(number);
        let node = &mut self.nodes[number];
        let Some(machine) = &mut node.machine else {
            return Err(CaseError::Invalid(format!("{} is down", node.id)));
        };
        let mut effects = run(machine, self.adapter, now).map_err(|error| {
            error.map_actual(|actual| {
                format!("{} at {:.3} s: {actual}", node.id, self.now.as_seconds())
            })
        })?;
        let refused = effects.refused.take();
        if refused.is_none() {
            self.handle(number, effects);
        }
        if self.nodes[number].leaves_by.is_some() {
            self.depart(number)?;
        }
        Ok(refused)
    }

    fn handle(&mut self, number: usize, effects: Effects) {
        for event in effects.events {
            self.note(Report { at: self.now, node: number, event });
        }
        for sent in effects.sent {
            self.bytes += sent.bytes.len() as u64;
            self.datagrams += 1;
            let Some(&to) = self.hosts.get(&sent.to) else {
                *self.bytes_to_others.entry(sent.to.ip()).or_default() += sent.bytes.len() as u64;
                continue;
            };
            let (from, sent) = (self.nodes[number].address, Rc::new(sent));
            let mut times = self.network.send(number, to);
            if self.setup.in_order {
                let last = self.last_arrivals.entry((number, to)).or_default();
                for time in &mut times {
                    *last = (*last).max(self.now + *time);
                    *time = last.since(self.now);
                }
            }
            if self.setup.is_recorded {
                self.recorded.push(Recorded {
                    at: self.now,
                    arrivals: times.iter().map(|time| self.now + *time).collect(),
                    from,
                    to: sent.to,
                    bytes: sent.bytes.clone(),
                });
            }
            for time in times {
                let datagram = DatagramInFlight::FromNode(Rc::clone(&sent));
                self.queue.push(self.now + time, Event::Arrive(from, to, datagram));
            }
        }
        let node = &mut self.nodes[number];
        let wanted = node.machine.as_ref().and_then(|machine| machine.wake);
        if let Some(wanted) = wanted.filter(|wanted| node.wake.is_none_or(|wake| *wanted < wake)) {
            node.wake = Some(wanted);
            self.queue.push(Micros::millis(wanted).max(self.now), Event::Wake(number));
        }
    }

    fn note(&mut self, report: Report) {
        self.changes += 1;
        if report.event["event"] == "member" {
            let address = report.event["address"].as_str().and_then(|text| text.parse().ok());
            let Some(address) = address else { return };
            let members = &mut self.nodes[report.node].members;
            match report.event["to"].as_str() {
                Some(state) => members.insert(address, state.to_owned()),
                None => members.remove(&address),
            };
            self.suspicions += usize::from(report.event["to"] == "SUSPECT");
            if report.event["to"] != "DEAD" {
                return;
            }
            self.classify_death(&report, address);
        }
        self.nodes[report.node].is_synchronized |= report.event["event"] == "synchronized";
        self.reports.push(report);
    }

    /// Ticks a node if it runs and a tick is due.
    fn wake(&mut self, number: usize) -> Result<(), CaseError> {
        let node = &self.nodes[number];
        let due = node.machine.as_ref().and_then(|machine| machine.wake);
        if !node.is_up() {
            return Ok(());
        }
        if due.is_some_and(|due| due <= self.now.as_millis()) {
            self.call(number, |machine, adapter, now| machine.tick(adapter, now))?;
        } else {
            self.handle(number, Effects::default());
            self.depart(number)?;
        }
        Ok(())
    }
}

/// The address of the node with that number. Each has its own host.
fn address(number: usize) -> SocketAddr {
    let number = u32::try_from(number).unwrap_or(u32::MAX);
    let ip = Ipv4Addr::from(0x0a00_0001 + number / 250 * 256 + number % 250);
    SocketAddr::from((ip, 9_100))
}
