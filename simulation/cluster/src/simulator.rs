//! A cluster in virtual time: nodes, their clocks, and a network with latency and faults.
//!
//! Time passes only in [`Simulator::run`], which handles ticks and arrivals in the order of their
//! times. A tick comes before an arrival in the same millisecond.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::{Index, RangeInclusive};

use mumbai_gossip_proto::internal::{is_sealed, mentions_ping_id, sent_at};
use mumbai_gossip_proto::protocol::{Now, Transmit};
use mumbai_gossip_proto::sealed::Keyring;
use mumbai_gossip_proto::wire::{self, DecodeOptions, Message};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// The wall clock when a network starts.
pub const WALL: u64 = 1_760_000_000_000;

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

/// A node's state machine.
pub trait Process {
    type Event;

    fn tick(&mut self, now: Now);
    fn receive(&mut self, now: Now, from: SocketAddr, datagram: &[u8]);
    fn wake(&self) -> u64;
    fn take_effects(&mut self) -> (Vec<Transmit>, Vec<Self::Event>);
}

/// Names a node, by its address or by the number of its [`host`].
pub trait Host: Copy {
    fn address(self) -> SocketAddr;
}

impl Host for SocketAddr {
    fn address(self) -> SocketAddr {
        self
    }
}

impl Host for usize {
    fn address(self) -> SocketAddr {
        host(self)
    }
}

struct Node<P: Process> {
    process: P,
    /// Until this time, the node does nothing, and datagrams wait in its socket.
    paused_until: u64,
    /// The milliseconds that the node needs for a full datagram, and when it is done with its backlog.
    cost: u64,
    busy_until: u64,
    /// The time of the node's next tick.
    wake: u64,
    events: Vec<P::Event>,
}

pub struct Datagram {
    pub from: SocketAddr,
    pub to: SocketAddr,
    pub bytes: Vec<u8>,
}

pub struct Simulator<P: Process> {
    /// Milliseconds since the start.
    pub now: u64,
    /// The share of datagrams that get lost.
    pub loss: f64,
    /// The share of datagrams that arrive twice.
    pub duplication: f64,
    /// The range of the time that a datagram takes, in milliseconds.
    pub latency: RangeInclusive<u64>,
    /// If set, all datagrams queue for one link with this rate.
    pub bits_per_second: Option<u64>,
    /// Whether the link from the first address to the second is cut.
    pub cut: fn(SocketAddr, SocketAddr) -> bool,
    /// Whether a message is dropped, to imitate a node that never sends it.
    pub omits: Option<fn(&Message) -> bool>,
    /// Whether a message arrives twice, and each copy takes up to three seconds.
    pub straggles: Option<fn(&Message) -> bool>,
    /// The keys with which the simulator reads encrypted messages.
    pub keyring: Option<Keyring>,
    /// Bytes sent by all nodes.
    pub bytes: usize,
    /// If set, gets each datagram that a node sends, including those that are omitted or lost.
    pub sent: Option<Vec<Datagram>>,
    pub random: StdRng,
    nodes: BTreeMap<SocketAddr, Node<P>>,
    /// How far each host's wall clock is ahead.
    clocks: BTreeMap<SocketAddr, i64>,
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

impl<P: Process, H: Host> Index<H> for Simulator<P> {
    type Output = P;

    fn index(&self, node: H) -> &P {
        &self.nodes[&node.address()].process
    }
}

impl<P: Process> Simulator<P> {
    pub fn new(seed: u64) -> Self {
        Self {
            now: 0,
            loss: 0.0,
            duplication: 0.0,
            latency: LATENCY,
            bits_per_second: None,
            cut: |_, _| false,
            omits: None,
            straggles: None,
            keyring: None,
            bytes: 0,
            sent: None,
            random: StdRng::seed_from_u64(seed),
            nodes: BTreeMap::new(),
            clocks: BTreeMap::new(),
            wakes: BTreeSet::new(),
            flying: BTreeMap::new(),
            sequence: 0,
            link_free_at: 0,
        }
    }

    /// Runs a node that has just been created. A node at the same address crashes.
    pub fn add(&mut self, address: SocketAddr, process: P) {
        if self.nodes.contains_key(&address) {
            self.kill(address);
        }

        let events = Vec::new();
        let node = Node { process, paused_until: 0, cost: 0, busy_until: 0, wake: 0, events };
        self.nodes.insert(address, node);

        // An empty call carries out the effects of the start.
        self.call(address, |_, _| ());
    }

    /// Reads a host's clocks.
    pub fn time(&self, host: impl Host) -> Now {
        let clock = self.clocks.get(&host.address()).copied().unwrap_or(0);
        Now { wall: (WALL + self.now).saturating_add_signed(clock), mono: self.now }
    }

    /// Calls a node and carries out its effects.
    pub fn call<T>(&mut self, node: impl Host, call: impl FnOnce(&mut P, Now) -> T) -> T {
        let address = node.address();
        let now = self.time(address);
        let node = self.nodes.get_mut(&address).unwrap();
        let result = call(&mut node.process, now);

        let (sent, events) = node.process.take_effects();
        node.events.extend(events);

        self.wakes.remove(&(node.wake, address));
        node.wake = node.process.wake().max(node.paused_until);
        self.wakes.insert((node.wake, address));

        for transmit in sent {
            self.transmit(address, transmit.to, transmit.datagram);
        }
        result
    }

    /// Decodes a datagram that a node has sent.
    pub fn decode(&self, datagram: &[u8]) -> Message {
        let frame = match &self.keyring {
            Some(keys) if is_sealed(datagram) => {
                keys.open(datagram, sent_at(datagram), 0).unwrap().0
            }
            _ => datagram.to_vec(),
        };
        wire::decode(&frame, DecodeOptions::default()).unwrap().message
    }

    /// Sends a node's datagram, unless one of the network's faults applies to it.
    fn transmit(&mut self, from: SocketAddr, to: SocketAddr, datagram: Vec<u8>) {
        if let Some(sent) = &mut self.sent {
            sent.push(Datagram { from, to, bytes: datagram.clone() });
        }
        if self.omits.is_some_and(|omits| omits(&self.decode(&datagram))) {
            return;
        }

        self.bytes += datagram.len();
        let is_lost = self.random.random::<f64>() < self.loss;
        if is_lost || (self.cut)(from, to) {
            return;
        }

        if self.straggles.is_some_and(|straggles| straggles(&self.decode(&datagram))) {
            self.send_within(STRAGGLER_LATENCY, from, to, datagram.clone());
            self.send_within(STRAGGLER_LATENCY, from, to, datagram);
        } else if self.duplication > 0.0 && self.random.random_bool(self.duplication) {
            self.send(from, to, datagram.clone());
            self.send(from, to, datagram);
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
                self.call(address, P::tick);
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
        self.call(to, |process, now| process.receive(now, from, &bytes));
    }

    /// Runs until a condition holds, and returns how long that took. Panics after `limit`.
    #[track_caller]
    pub fn until(&mut self, limit: u64, mut holds: impl FnMut(&mut Self) -> bool) -> u64 {
        let start = self.now;
        while !holds(self) {
            assert!(self.now - start < limit, "still not so after {limit} ms");
            self.run(10);
        }
        self.now - start
    }

    fn node(&mut self, node: impl Host) -> &mut Node<P> {
        self.nodes.get_mut(&node.address()).unwrap()
    }

    pub fn pause(&mut self, node: impl Host, time: u64) {
        self.node(node).paused_until = self.now + time;
        // An empty call postpones the node's next tick.
        self.call(node, |_, _| ());
    }

    pub fn is_paused(&self, node: impl Host) -> bool {
        self.nodes[&node.address()].paused_until > self.now
    }

    /// Makes a node take `cost` milliseconds for each full datagram.
    pub fn slow_down(&mut self, node: impl Host, cost: u64) {
        self.node(node).cost = cost;
    }

    /// Sets a host's wall clock, so that it is this many milliseconds ahead.
    pub fn set_clock(&mut self, host: impl Host, ahead: i64) {
        self.clocks.insert(host.address(), ahead);
    }

    /// Removes a node without a leave message, as in a crash.
    pub fn kill(&mut self, node: impl Host) -> P {
        let address = node.address();
        let node = self.nodes.remove(&address).unwrap();
        self.wakes.remove(&(node.wake, address));
        node.process
    }

    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.keys().copied().collect()
    }

    /// Takes the events that a node has reported since they were last taken.
    pub fn events(&mut self, node: impl Host) -> Vec<P::Event> {
        std::mem::take(&mut self.node(node).events)
    }
}
