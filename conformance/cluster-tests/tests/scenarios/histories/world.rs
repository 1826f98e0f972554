//! The programs of a history, and what happens to them. Programs are numbered, and each *permanent*
//! program has its own host, on which *local* programs and jobs can run too.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::RangeInclusive;

use rand::seq::SliceRandom;
use serde::Deserialize;

use super::verdict::Judge;
use crate::support::*;

/// The number of a seed that never runs.
pub const MISSING: usize = 99;
/// A port that is forwarded to the node on the same host.
pub const FORWARDED_PORT: u16 = 9101;
/// The longest time between two looks at the nodes.
const STEP: u64 = 50;
/// How long the nodes may take to get ready once nothing disturbs them.
const PATIENCE: u64 = 20_000;
/// The time between a library's look-ups of its seeds' name, while it misses a peer.
const LOOK_UP_INTERVAL: u64 = 2_000;

#[derive(Debug)]
pub enum Action {
    Start(usize),
    Stop(usize),
    Kill(usize),
    /// Heals the last outage, and cuts these hosts off from the others.
    Isolate(Vec<usize>),
    /// A permanent program that is ready writes this many new keys.
    Write(usize),
    /// The name of the seeds now resolves to these addresses.
    Publish(Vec<SocketAddr>),
    /// The running programs resolve that name.
    LookUp,
}

pub struct Program {
    pub address: SocketAddr,
    /// The permanent program whose host this program runs on.
    pub host: usize,
    pub seeds: Vec<usize>,
    pub keeps_state: bool,
    /// A job stops a second after it is ready.
    pub is_job: bool,
    saved: Option<Value>,
}

/// A name that replaces all seeds. It resolves to the permanent programs that were running `lag`
/// ago, and they get a new address with each start.
pub struct Name {
    pub lag: u64,
    pub addresses: Vec<SocketAddr>,
}

pub struct World {
    pub net: Network,
    pub programs: Vec<Program>,
    pub name: Option<Name>,
    /// Whether programs name their seeds by [`FORWARDED_PORT`].
    pub uses_aliases: bool,
    judge: Judge,
    /// The running programs that have not been ready yet.
    waiting: Vec<usize>,
    isolated_hosts: Vec<usize>,
    agenda: BTreeMap<u64, Vec<Action>>,
    /// In a random order, because founding depends on the order of addresses.
    free_hosts: Vec<usize>,
}

/// Planning a history.
impl World {
    pub fn new(lineup: Lineup) -> Self {
        let mut net = lineup.network();
        net.loss = net.pick(&[0.0, 0.0, 0.02, 0.1]);
        net.latency = 1..=net.pick(&[2, 10, 40]);
        let mut free_hosts = Vec::from_iter(1..MISSING);
        free_hosts.shuffle(&mut net.random);

        Self {
            net,
            programs: Vec::new(),
            name: None,
            uses_aliases: false,
            judge: Judge::default(),
            waiting: Vec::new(),
            isolated_hosts: Vec::new(),
            agenda: BTreeMap::new(),
            free_hosts,
        }
    }

    pub fn draw(&mut self, range: RangeInclusive<u64>) -> u64 {
        self.net.random.random_range(range)
    }

    pub fn count(&mut self, range: RangeInclusive<usize>) -> usize {
        self.net.random.random_range(range)
    }

    pub fn new_address(&mut self) -> SocketAddr {
        host(self.free_hosts.pop().unwrap())
    }

    /// Adds a permanent program without a state directory.
    pub fn add(&mut self, seeds: impl IntoIterator<Item = usize>) -> &mut Program {
        let address = self.new_address();
        let host = self.programs.len();
        let seeds = Vec::from_iter(seeds);
        let program =
            Program { address, host, seeds, keeps_state: false, is_job: false, saved: None };
        self.programs.push_mut(program)
    }

    /// Adds a program with the IP address of a permanent program, and returns its number.
    pub fn add_local(&mut self, host: usize, seeds: Vec<usize>) -> usize {
        let n = self.programs.len();
        let address = SocketAddr::new(self.programs[host].address.ip(), 7_000 + n as u16);
        let program = self.add(seeds);
        program.address = address;
        program.host = host;
        n
    }

    pub fn permanent(&self) -> Vec<usize> {
        (0..self.programs.len()).filter(|n| self.programs[*n].host == *n).collect()
    }

    pub fn after(&mut self, delay: u64, action: Action) {
        self.agenda.entry(self.net.now() + delay).or_default().push(action);
    }

    /// Plans to start each of these programs after one of these delays.
    pub fn start_all(&mut self, programs: &[usize], delays: RangeInclusive<u64>) {
        for n in programs {
            let delay = self.draw(delays.clone());
            self.after(delay, Action::Start(*n));
        }
    }

    /// Starts all programs within `spread`, and fills the store once they are ready.
    pub fn form_cluster(&mut self, spread: u64) {
        self.start_all(&Vec::from_iter(0..self.programs.len()), 0..=spread);
        self.run(spread);
        self.expect_all_ready();

        // So many keys take an exchange several round trips.
        self.act(Action::Write(120));
        self.run(3_000);
    }
}

/// Playing a history.
impl World {
    /// Lets time pass, and carries out the actions that are due until its end.
    pub fn run(&mut self, time: u64) {
        let end = self.net.now() + time;
        loop {
            let now = self.net.now();
            while let Some(actions) = self.agenda.remove(&now) {
                actions.into_iter().for_each(|action| self.act(action));
            }
            if now == end {
                return;
            }

            let next = self.agenda.keys().next().map_or(end, |next| end.min(*next));
            self.judge.watch(&mut self.net, STEP.min(next - now));
            self.follow_programs();
        }
    }

    pub fn expect_all_ready(&mut self) {
        let deadline = self.net.now() + PATIENCE + self.name.as_ref().map_or(0, |name| name.lag);
        while !self.waiting.is_empty() {
            assert!(self.net.now() < deadline, "the programs {:?} are never ready", self.waiting);
            self.run(STEP);
        }
    }

    pub fn expect_all_waiting(&mut self) {
        self.run(PATIENCE);
        assert_eq!(self.judge.loading(), self.net.addresses(), "a node needs no operator");
    }

    pub fn act(&mut self, action: Action) {
        println!("{:7} {action:?}", self.net.now());
        match action {
            Action::Start(n) => self.start(n),
            Action::Stop(n) => self.net.begin_stop(self.programs[n].address, Some(250)),
            Action::Kill(n) => self.end(n),
            Action::Isolate(hosts) => {
                self.isolated_hosts = hosts;
                self.judge.network_changed = self.net.now();
                self.apply_outage();
            }
            Action::Write(count) => self.write(count),
            Action::Publish(addresses) => self.name.as_mut().unwrap().addresses = addresses,
            Action::LookUp => self.look_up(),
        }
    }

    fn is_running(&self, n: usize) -> bool {
        self.judge.runs.contains_key(&self.programs[n].address)
    }

    /// Notes the programs that have got ready, and ends those that have left.
    fn follow_programs(&mut self) {
        for n in 0..self.programs.len() {
            if !self.is_running(n) {
                continue;
            }

            let Program { address, is_job, .. } = self.programs[n];
            if self.net[address].has_left() {
                self.end(n);
            } else if self.waiting.contains(&n) && self.net[address].is_loaded() {
                self.waiting.retain(|other| *other != n);
                if is_job {
                    self.after(1_000, Action::Stop(n));
                }
            }
        }
    }

    fn start(&mut self, n: usize) {
        assert!(!self.is_running(n), "program {n} has not stopped");
        if self.name.is_some() {
            self.programs[n].address = self.new_address();
        }
        self.apply_outage();

        let program = &self.programs[n];
        let address = program.address;
        let address_of =
            |seed: &usize| self.programs.get(*seed).map_or(host(MISSING), |it| it.address);
        let seeds = match &self.name {
            Some(name) => name.addresses.clone(),
            None => program.seeds.iter().map(address_of).collect(),
        };
        let mut named = seeds.clone();
        if self.uses_aliases {
            let is_forwarded = |seed: &&mut SocketAddr| **seed != address;
            named.iter_mut().filter(is_forwarded).for_each(|seed| seed.set_port(FORWARDED_PORT));
        }

        let mut settings = with("seeds", named).id(&format!("node-{n}"));
        let mut remembered = Vec::new();
        if let Some(saved) = &program.saved {
            settings = settings.with("saved", saved);
            remembered = Deserialize::deserialize(&saved["members"]).unwrap();
        }

        println!("        at {address}, with the seeds {seeds:?} and the members {remembered:?}");
        self.net.start_at(address, settings);
        self.judge.on_start(self.net.now(), address, remembered);
        self.judge.on_seeds(self.net.now(), address, seeds);
        self.waiting.push(n);
        self.publish();

        // A flush makes a loading node sync with any peer that answers.
        let flushes = self.net.random.random_bool(0.3);
        if flushes && self.programs[n].is_job {
            self.net.set(address, &format!("job/{n}"), 1);
            self.net.call_privately(address, json!({"call": "flush"}));
        }
    }

    fn end(&mut self, n: usize) {
        let program = &mut self.programs[n];
        let node = self.net.kill(program.address);
        program.saved = program.keeps_state.then(|| node.save());

        self.judge.on_end(self.net.now(), program.address);
        self.waiting.retain(|other| *other != n);
        self.publish();
    }

    fn apply_outage(&mut self) {
        let isolated = self.programs.iter().filter(|it| self.isolated_hosts.contains(&it.host));
        self.net.isolated = isolated.map(|program| program.address).collect();
    }

    fn running_hosts(&self) -> Vec<SocketAddr> {
        let running = self.permanent().into_iter().filter(|n| self.is_running(*n));
        running.map(|n| self.programs[n].address).collect()
    }

    fn write(&mut self, count: usize) {
        let mut writers = self.running_hosts();
        writers
            .retain(|node| self.net[*node].is_loaded() && self.net[*node].status().accepts_writes);
        if !writers.is_empty() {
            let writer = self.net.pick(&writers);
            let prefix = format!("{}/", self.net.now());
            self.net.write(writer, &prefix, count, 100);
        }
    }

    /// A library keeps the last addresses of a name that does not resolve.
    fn publish(&mut self) {
        let addresses = self.running_hosts();
        if let Some(name) = self.name.as_ref().filter(|_| !addresses.is_empty()) {
            self.after(name.lag, Action::Publish(addresses));
        }
    }

    fn look_up(&mut self) {
        let found = self.name.as_ref().unwrap().addresses.clone();
        for address in self.net.addresses() {
            let node = &self.net[address];
            let seeds = &self.judge.runs[&address].seeds;
            let is_alone = node.members.values().all(|state| *state == State::Dead);
            let has_dead_seed = seeds.iter().any(|seed| node.state_of(*seed) == Some(State::Dead));
            if *seeds != found && (!node.is_loaded() || is_alone || has_dead_seed) {
                self.net.set_seeds(address, found.clone());
                self.judge.on_seeds(self.net.now(), address, found.clone());
            }
        }
        self.after(LOOK_UP_INTERVAL, Action::LookUp);
    }
}
