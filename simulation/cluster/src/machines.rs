//! A simulated cluster of Rust machines, for the tests and benchmarks that call them directly.

use std::net::SocketAddr;

use mumbai_gossip_proto::protocol::{Config, Event, Machine, Now, Snapshot, State, Transmit};
use mumbai_gossip_proto::wire::{Data, Message, Type};
use rand::RngExt;
use serde_json::Value;

use crate::{EPOCH, Process, Simulator, host};

pub type Network = Simulator<Machine>;

impl Process for Machine {
    type Event = Event;

    fn tick(&mut self, now: Now) {
        Machine::tick(self, now);
    }

    fn receive(&mut self, now: Now, from: SocketAddr, datagram: &[u8]) {
        // Rejected datagrams, such as late answers, are normal.
        let _ = Machine::receive(self, now, from, datagram);
    }

    fn wake(&self) -> u64 {
        Machine::wake(self)
    }

    fn take_effects(&mut self) -> (Vec<Transmit>, Vec<Event>) {
        let effects = Machine::take_effects(self);
        (effects.sent, effects.events)
    }
}

impl Network {
    /// A cluster of `count` nodes that start within a second, with the first node as their seed.
    pub fn cluster(count: usize, seed: u64, adjust: impl Fn(&mut Config)) -> Self {
        let mut network = Self::new(seed);
        for n in 0..count {
            let mut config = Config::new(format!("node-{n}"), host(n));
            config.seeds = vec![host(0)];
            adjust(&mut config);
            network.start(config, 0);
            network.run(1_000 / u64::try_from(count).unwrap());
        }
        network.run(9_000);
        network
    }

    /// Starts a node whose wall clock is `clock` milliseconds ahead.
    pub fn start(&mut self, config: Config, clock: i64) {
        self.restart(config, clock, None);
    }

    /// Starts a node on the n-th host, with the first host as its seed.
    pub fn join(&mut self, n: usize, id: &str) {
        let mut config = Config::new(id, host(n));
        config.seeds = vec![host(0)];
        self.start(config, 0);
    }

    /// Like [`Self::start`], but the node can continue from the state of an earlier run.
    pub fn restart(&mut self, config: Config, clock: i64, earlier: Option<Snapshot>) {
        let address = config.address;
        self.set_clock(address, clock);
        let machine = Machine::restart(config, self.time(address), self.random.random(), earlier);
        self.add(address, machine.unwrap());
    }

    pub fn machine(&self, address: SocketAddr) -> &Machine {
        &self[address]
    }

    pub fn set(&mut self, address: SocketAddr, key: &str, value: impl Into<Value>) {
        let value = value.into();
        self.call(address, |machine, now| machine.set(now, key, &value)).unwrap();
    }

    /// The state in which one node holds another.
    pub fn state(&self, at: SocketAddr, of: SocketAddr) -> Option<State> {
        self[at].member_state(of)
    }

    /// A message as a node at `address` would write it.
    pub fn message(&self, id: &str, address: SocketAddr, kind: Type, data: Data) -> Message {
        Message {
            dialect: None,
            cluster: String::new(),
            kind,
            sender_id: id.to_owned(),
            address,
            updated: EPOCH,
            timestamp: EPOCH + self.now(),
            data,
        }
    }
}
