//! A cluster in virtual time: machines, a network with latency and loss, and forged datagrams.
//!
//! Time passes only in [`Network::run`], which handles ticks and arrivals in the order of their
//! times. A tick comes before an arrival in the same millisecond.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::RangeInclusive;

use mumbai_gossip::protocol::{Config, Event, Machine, Now, Snapshot, State};
use mumbai_gossip::wire::{self, Data, DecodeOptions, Message, SizeLimits, Type};
use mumbai_gossip_proto::internal::mentions_ping_id;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::Value;

/// The wall clock when a network starts.
const WALL: u64 = 1_760_000_000_000;

/// The default range of the time that a datagram takes, in milliseconds.
const LATENCY: RangeInclusive<u64> = 2..=10;
/// The range for each copy of a straggler.
const STRAGGLER_LATENCY: RangeInclusive<u64> = 2..=3_000;
/// The IPv4 and UDP headers, in bytes.
const HEADERS: u64 = 28;
/// The bytes of a datagram that takes a slow node its whole cost.
const FULL_DATAGRAM: u64 = 1_300;
/// How long a datagram can wait for a slow node.
const INBOX_EXPIRY: u64 = 10_000;

struct Node {
    machine: Machine,
    /// How far the node's wall clock is ahead.
    clock: i64,
    /// Until this time, the node does nothing, and datagrams wait in its socket.
    paused_until: u64,
    /// The milliseconds that the node needs for a full datagram, and when it is done with its backlog.
    cost: u64,
    busy_until: u64,
    /// The time of the node's next tick.
    wake: u64,
    events: Vec<Event>,
}

struct Datagram {
    from: SocketAddr,
    to: SocketAddr,
    bytes: Vec<u8>,
}

pub struct Network {
    /// Milliseconds since the start.
    pub now: u64,
    /// The share of datagrams that get lost.
    pub loss: f64,
    /// The range of the time that a datagram takes, in milliseconds.
    pub latency: RangeInclusive<u64>,
    /// If set, all datagrams queue for one link with this rate.
    pub bits_per_second: Option<u64>,
    /// Whether the link from the first address to the second is cut.
    pub cut: fn(SocketAddr, SocketAddr) -> bool,
    /// Whether a plaintext message is dropped, to imitate a node that never sends it.
    pub omits: Option<fn(&Message) -> bool>,
    /// Whether a plaintext message arrives twice, and each copy takes up to three seconds.
    pub straggles: Option<fn(&Message) -> bool>,
    /// Bytes sent by all nodes.
    pub bytes: usize,
    pub random: StdRng,
    nodes: BTreeMap<SocketAddr, Node>,
    /// The time of each node's next tick.
    wakes: BTreeSet<(u64, SocketAddr)>,
    /// The datagrams on their way, by time of arrival and then by `sequence`.
    flying: BTreeMap<(u64, u64), Datagram>,
    /// Counts the datagrams that were scheduled.
    sequence: u64,
    /// When the link has carried all queued datagrams, in microseconds.
    link_free_at: u64,
}

/// The address of the n-th host.
pub fn host(n: usize) -> SocketAddr {
    let [.., high, low] = n.to_be_bytes();
    SocketAddr::from(([10, 0, high, low], 9100))
}

impl Network {
    pub fn new(seed: u64) -> Self {
        Self {
            now: 0,
            loss: 0.0,
            latency: LATENCY,
            bits_per_second: None,
            cut: |_, _| false,
            omits: None,
            straggles: None,
            bytes: 0,
            random: StdRng::seed_from_u64(seed),
            nodes: BTreeMap::new(),
            wakes: BTreeSet::new(),
            flying: BTreeMap::new(),
            sequence: 0,
            link_free_at: 0,
        }
    }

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
        let now = self.time(clock);
        let machine = Machine::restart(config, now, self.random.random(), earlier).unwrap();

        let wake = machine.wake();
        self.wakes.insert((wake, address));
        let node = Node {
            machine,
            clock,
            paused_until: 0,
            cost: 0,
            busy_until: 0,
            wake,
            events: Vec::new(),
        };
        self.nodes.insert(address, node);

        // An empty call carries out the effects of the start.
        self.call(address, |_, _| ());
    }

    fn time(&self, clock: i64) -> Now {
        Now { wall: (WALL + self.now).saturating_add_signed(clock), mono: self.now }
    }

    /// Calls a machine and carries out its effects.
    pub fn call<T>(&mut self, address: SocketAddr, call: impl FnOnce(&mut Machine, Now) -> T) -> T {
        let clock = self.nodes[&address].clock;
        let now = self.time(clock);
        let node = self.nodes.get_mut(&address).unwrap();
        let result = call(&mut node.machine, now);

        let effects = node.machine.take_effects();
        node.events.extend(effects.events);

        self.wakes.remove(&(node.wake, address));
        node.wake = node.machine.wake().max(node.paused_until);
        self.wakes.insert((node.wake, address));

        for transmit in effects.sent {
            self.transmit(address, transmit.to, transmit.datagram);
        }
        result
    }

    /// Sends a node's datagram, unless one of the network's faults applies to it.
    fn transmit(&mut self, from: SocketAddr, to: SocketAddr, datagram: Vec<u8>) {
        let message = || wire::decode(&datagram, DecodeOptions::default()).unwrap().message;
        if self.omits.is_some_and(|omits| omits(&message())) {
            return;
        }

        self.bytes += datagram.len();
        let is_lost = self.random.random::<f64>() < self.loss;
        if is_lost || (self.cut)(from, to) {
            return;
        }

        if self.straggles.is_some_and(|straggles| straggles(&message())) {
            self.send_within(STRAGGLER_LATENCY, from, to, datagram.clone());
            self.send_within(STRAGGLER_LATENCY, from, to, datagram);
        } else {
            self.send(from, to, datagram);
        }
    }

    /// Sends a datagram with any source address.
    pub fn send(&mut self, from: SocketAddr, to: SocketAddr, datagram: Vec<u8>) {
        self.send_within(self.latency.clone(), from, to, datagram);
    }

    fn send_within(
        &mut self,
        latency: RangeInclusive<u64>,
        from: SocketAddr,
        to: SocketAddr,
        bytes: Vec<u8>,
    ) {
        let departure = self.queue_for_link(bytes.len());
        let arrival = departure + self.random.random_range(latency);
        if let Some(handled) = self.queue_at_receiver(to, arrival, &bytes) {
            self.schedule(handled, Datagram { from, to, bytes });
        }
    }

    /// Returns when a node handles a datagram. Like a real node that is behind, a slow node handles
    /// probes first, and drops what has waited too long.
    fn queue_at_receiver(&mut self, to: SocketAddr, arrival: u64, bytes: &[u8]) -> Option<u64> {
        let slow = self.nodes.get_mut(&to).filter(|node| node.cost > 0 && !mentions_ping_id(bytes));
        let Some(node) = slow else { return Some(arrival) };
        if node.busy_until > arrival + INBOX_EXPIRY {
            return None;
        }

        let work = node.cost * (FULL_DATAGRAM / 10 + bytes.len() as u64);
        node.busy_until = node.busy_until.max(arrival) + work.div_ceil(FULL_DATAGRAM);
        Some(node.busy_until)
    }

    /// Queues a datagram for the link, and returns when the link has carried it.
    fn queue_for_link(&mut self, length: usize) -> u64 {
        let Some(rate) = self.bits_per_second else { return self.now };
        let bits = 8 * (HEADERS + u64::try_from(length).unwrap());
        self.link_free_at = self.link_free_at.max(self.now * 1_000) + bits * 1_000_000 / rate;
        self.link_free_at / 1_000
    }

    fn schedule(&mut self, arrival: u64, datagram: Datagram) {
        self.sequence += 1;
        self.flying.insert((arrival, self.sequence), datagram);
    }

    /// Lets this many milliseconds pass.
    pub fn run(&mut self, time: u64) {
        let end = self.now + time;
        loop {
            let arrival = self.flying.keys().next().map_or(u64::MAX, |(at, _)| *at);
            let wake = self.wakes.first().map_or(u64::MAX, |(at, _)| *at);
            if arrival.min(wake) > end {
                self.now = end;
                return;
            }

            self.now = arrival.min(wake);
            if wake <= arrival {
                let (_, address) = *self.wakes.first().unwrap();
                self.call(address, Machine::tick);
            } else {
                let (_, datagram) = self.flying.pop_first().unwrap();
                self.deliver(datagram);
            }
        }
    }

    fn deliver(&mut self, datagram: Datagram) {
        let Some(node) = self.nodes.get(&datagram.to) else { return };
        if node.paused_until > self.now {
            self.schedule(node.paused_until, datagram);
            return;
        }

        let Datagram { from, to, bytes } = datagram;
        // Rejected datagrams, such as late answers, are normal.
        let _ = self.call(to, |machine, now| machine.receive(now, from, &bytes));
    }

    /// Runs until a condition holds, and returns how long that took. Panics after `limit`.
    pub fn until(&mut self, limit: u64, mut holds: impl FnMut(&mut Self) -> bool) -> u64 {
        let start = self.now;
        while !holds(self) {
            assert!(self.now - start < limit, "still not so after {limit} ms");
            self.run(10);
        }
        self.now - start
    }

    pub fn pause(&mut self, address: SocketAddr, time: u64) {
        self.nodes.get_mut(&address).unwrap().paused_until = self.now + time;
        // An empty call postpones the node's next tick.
        self.call(address, |_, _| ());
    }

    /// Makes a node take `cost` milliseconds for each full datagram.
    pub fn slow_down(&mut self, address: SocketAddr, cost: u64) {
        self.nodes.get_mut(&address).unwrap().cost = cost;
    }

    /// Makes a node's wall clock jump, so that it is `clock` milliseconds ahead.
    pub fn jump_clock(&mut self, address: SocketAddr, clock: i64) {
        self.nodes.get_mut(&address).unwrap().clock = clock;
    }

    /// Removes a node without a leave message, as in a crash.
    pub fn kill(&mut self, address: SocketAddr) {
        let node = self.nodes.remove(&address).unwrap();
        self.wakes.remove(&(node.wake, address));
    }

    pub fn machine(&self, address: SocketAddr) -> &Machine {
        &self.nodes[&address].machine
    }

    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.keys().copied().collect()
    }

    /// Takes the events that a node has reported since they were last taken.
    pub fn events(&mut self, address: SocketAddr) -> Vec<Event> {
        std::mem::take(&mut self.nodes.get_mut(&address).unwrap().events)
    }

    pub fn set(&mut self, address: SocketAddr, key: &str, value: impl Into<Value>) {
        let value = value.into();
        self.call(address, |machine, now| machine.set(now, key, &value)).unwrap();
    }

    /// The state in which one node holds another.
    pub fn state(&self, at: SocketAddr, of: SocketAddr) -> Option<State> {
        self.machine(at).member_state(of)
    }

    /// Counts the pairs of nodes in which the first does not list the second in one of these
    /// states. A paused node's own list is ignored.
    pub fn wrong(&self, states: &[State]) -> usize {
        let mut wrong = 0;
        for node in self.nodes.values().filter(|node| node.paused_until <= self.now) {
            let held = self.nodes.keys().filter_map(|peer| node.machine.member_state(*peer));
            let right = held.filter(|state| states.contains(state)).count();
            wrong += self.nodes.len() - 1 - right;
        }
        wrong
    }

    pub fn all_alive(&self) -> bool {
        self.wrong(&[State::Alive]) == 0
    }

    /// The number of different stores.
    pub fn stores(&self) -> usize {
        let digests = self.nodes.values().map(|node| node.machine.digest(""));
        digests.collect::<BTreeSet<_>>().len()
    }

    /// A message as a node at `address` would write it.
    pub fn message(&self, id: &str, address: SocketAddr, kind: Type, data: Data) -> Message {
        Message {
            dialect: None,
            cluster: String::new(),
            kind,
            sender_id: id.to_owned(),
            address,
            updated: WALL,
            timestamp: WALL + self.now,
            data,
        }
    }
}

pub fn encoded(message: &Message) -> Vec<u8> {
    wire::encode(message, SizeLimits { max_packet_size: 65_507, ..SizeLimits::default() }).unwrap()
}
