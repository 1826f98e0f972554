//! Starts, pauses and stops the nodes of a cluster.
//!
//! A node is *running* from its start to its exit, and *up* while it is running and not paused. It
//! exits in one of three ways: [`Cluster::kill`] sends nothing, [`Cluster::leave`] sends the leave
//! message at once, and [`Cluster::stop`] first lets the node hand off its entries.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use serde_json::{Value, json};
use simulation::random::Stream;
use simulation::time::Micros;

use super::{Cluster, ClusterNode, DepartedNode, Event, SEEDS};
use crate::journal::wording;
use crate::verdict::CaseError;
use crate::virtual_time::AdapterNode;

/// How long a stopping node waits for its peers to have its entries (MGP1-REC-002).
const HANDOFF_TIMEOUT: Micros = Micros::seconds(5);

impl Cluster<'_> {
    /// Adds and starts a node, and returns its number. `id` can be that of another node, and
    /// `clock` is the error of the node's wall clock in milliseconds.
    pub fn join(&mut self, id: Option<&str>, clock: i64) -> Result<usize, CaseError> {
        let node = self.add_node(id, clock);
        let address = self.nodes[node].address;
        let skew = match clock {
            0 => String::new(),
            _ => format!(" and a wall clock that is off by {clock:+} ms"),
        };
        let random_seed = self.random_seed(node, 1);
        self.log(node, &format!("starts at {address} with randomSeed {random_seed}{skew}"));
        self.start(node)?;
        Ok(node)
    }

    /// Adds a node without starting it, and returns its number.
    pub(super) fn add_node(&mut self, id: Option<&str>, clock: i64) -> usize {
        let number = self.nodes.len();
        // In a mixed cluster, the implementations take turns, and the id selects the adapter.
        let names = &self.support.names;
        let prefix = names.get(number % names.len().max(1)).map_or("n", String::as_str);
        let id = id.map_or_else(|| format!("{prefix}-{number}"), str::to_owned);

        let address = initial_address(number);
        self.hosts.insert(address, number);
        self.nodes.push(ClusterNode::new(id, address, clock, self.clock.now()));
        if self.nodes.len() == self.setup.nodes {
            self.log_setup();
        }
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
        let node = &mut self.nodes[number];
        node.starts += 1;
        node.started_at = self.clock.now();
        // With saved state, `updated` grows even if the node's clock has gone back.
        node.updated = if node.saved.is_some() { now.wall.max(node.updated + 1) } else { now.wall };
        node.has_lease =
            self.setup.lease > Micros::ZERO && self.support.node_offers(&node.id, "lease");
        node.saves_state = self.setup.saves_state && self.support.node_offers(&node.id, "save");

        // Forget the previous run.
        node.disturbed_at = self.clock.now();
        node.separated_at = self.clock.now();
        node.members.clear();
        node.is_synchronized = false;
        node.leaves_by = None;
        node.has_stop_signal = false;

        let saved = node.saved.take();
        let config = self.config_of(number, saved);
        let (machine, effects) = if self.setup.is_checked && !self.setup.is_recorded {
            AdapterNode::create(self.adapter, &config, now)?
        } else {
            AdapterNode::create_unchecked(self.adapter, &config, now)?
        };
        self.nodes[number].machine = Some(machine);
        self.apply_effects(number, effects)
    }

    /// Returns the `randomSeed` of a node for its start with this number, which counts from 1.
    pub(super) fn random_seed(&self, node: usize, start: u64) -> u64 {
        let address = self.nodes[node].address.to_string();
        // A JSON number holds 53 bits exactly.
        Stream::indexed(self.setup.seed, &address, start).bits() >> 11
    }

    /// Returns the `config` of the adapter's `create` request for a node that is starting.
    fn config_of(&self, number: usize, saved: Option<Value>) -> Value {
        let node = &self.nodes[number];
        // Seeds are resolved at each start, as DNS names would be.
        let seeds = (0..SEEDS.min(self.setup.nodes)).filter(|seed| *seed != number);
        let seeds: Vec<_> = seeds.map(|seed| self.nodes[seed].address.to_string()).collect();

        let random_seed = self.random_seed(number, node.starts);
        let mut config = json!({
            "nodeId": node.id, "host": node.address.ip().to_string(), "port": node.address.port(),
            "randomSeed": random_seed, "seeds": seeds,
        });
        for (name, value) in &self.setup.config {
            config[name] = value.clone();
        }
        if node.has_lease {
            config["lease"] = self.setup.lease.as_millis().into();
        }
        if let Some(saved) = saved {
            config["saved"] = saved;
        }
        if let Some(keys) = &node.key_file {
            config["keys"] = keys.as_str().into();
        }
        config
    }

    /// Sets a field of `config` for the nodes that start from now on.
    pub fn configure(&mut self, name: &str, value: impl Into<Value>) {
        let value = value.into();
        self.log_text(format!(
            "nodes that start from now on get {}",
            wording::setting(name, &value)
        ));
        self.setup.config.insert(name.to_owned(), value);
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
            IpAddr::V4(host) if !is_lower => {
                // For example, 10.0.0.1 becomes 10.1.0.1.
                let higher_host = Ipv4Addr::from(u32::from(host).wrapping_add(1 << 16));
                SocketAddr::from((higher_host, old.port()))
            }
            host => SocketAddr::new(host, old.port().saturating_sub(1)),
        };

        self.hosts.remove(&old);
        self.hosts.insert(node.address, number);
    }

    /// Replaces a node's key file. A node that is paused or down reads the file when it returns.
    pub fn set_keys(&mut self, node: usize, text: &str) -> Result<(), CaseError> {
        self.log(node, &format!("gets the new key file {}", wording::key_file(text)));
        self.nodes[node].key_file = Some(text.to_owned());
        self.read_key_file(node)
    }

    fn read_key_file(&mut self, node: usize) -> Result<(), CaseError> {
        if !self.nodes[node].is_up() {
            return Ok(());
        }
        if let Some(text) = self.nodes[node].key_file.clone() {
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

    /// Empties the state directory of a node that is down.
    pub fn wipe(&mut self, number: usize) {
        self.log(number, "loses its saved state");
        self.nodes[number].saved = None;
    }

    /// Removes a node from the adapter, after saving its state if it has a state directory.
    fn exit(&mut self, number: usize) -> Result<(), CaseError> {
        if self.nodes[number].saves_state && self.nodes[number].machine.is_some() {
            self.nodes[number].saved = Some(self.ask(number, "save", json!({}))?["saved"].take());
        }

        let node = &mut self.nodes[number];
        node.disturbed_at = self.clock.now();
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
            node.leaves_by = Some(self.clock.now() + HANDOFF_TIMEOUT);
            self.clock.schedule(self.clock.now() + HANDOFF_TIMEOUT, Event::Wake(number));
            self.log(number, "is told to stop");
            self.wake(number)?;
        }
        Ok(())
    }

    /// Whether a node was told to stop and still runs.
    pub fn is_stopping(&self, number: usize) -> bool {
        self.nodes[number].leaves_by.is_some() && self.nodes[number].machine.is_some()
    }

    /// Takes a stopping node one step further: gives it the stop signal, or shuts it down once it
    /// may leave.
    pub(super) fn depart(&mut self, number: usize) -> Result<(), CaseError> {
        let node = &mut self.nodes[number];
        let Some(deadline) = node.leaves_by else { return Ok(()) };
        if !node.is_up() {
            return Ok(());
        }

        if !node.has_stop_signal {
            node.has_stop_signal = true;
            // `call` runs this function again, which takes the next step.
            self.call(number, |machine, adapter, now| machine.stop(adapter, now))?;
            return Ok(());
        }

        let has_unsent = node.machine.as_ref().is_some_and(|machine| machine.has_unsent_entries);
        if has_unsent && self.clock.now() < deadline {
            return Ok(());
        }

        node.leaves_by = None;
        let entries = self.state(number)?["entries"].take();
        self.departures.push(DepartedNode {
            node: number,
            told_at: Micros(deadline.0 - HANDOFF_TIMEOUT.0),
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
        if node.machine.is_none() {
            return;
        }

        let was_awake = node.paused.is_none();
        node.paused.get_or_insert_default();
        // A pause soon after a disturbance does not begin a new series of pauses.
        if was_awake && self.clock.now().since(node.disturbed_at) > self.detection_time {
            node.paused_at = self.clock.now();
        }
        node.disturbed_at = self.clock.now();
        self.log(number, "is paused");
    }

    /// Resumes a paused node.
    pub fn resume(&mut self, number: usize) -> Result<(), CaseError> {
        self.nodes[number].disturbed_at = self.clock.now();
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
        self.log(number, &format!("has its wall clock stepped by {by:+} ms"));
    }
}

/// Returns the address at which a node first starts. Each node has its own host.
fn initial_address(number: usize) -> SocketAddr {
    const FIRST_HOST: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);
    const HOSTS_PER_SUBNET: u32 = 250;
    const PORT: u16 = 9_100;

    let number = u32::try_from(number).unwrap_or(u32::MAX);
    let offset = number / HOSTS_PER_SUBNET * 256 + number % HOSTS_PER_SUBNET;
    let ip = Ipv4Addr::from(u32::from(FIRST_HOST) + offset);
    SocketAddr::from((ip, PORT))
}
