//! A cluster in virtual time: nodes, their clocks, and a network with latency and faults.
//!
//! The [`Clock`] and the [`Link`] are the same as in the suite's clusters. This module adds the
//! faults that need the wire format or a node's speed. Time passes only in [`Simulator::run`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::{Index, RangeInclusive};

use mumbai_gossip_proto::internal::{is_sealed, mentions_ping_id, sent_at};
use mumbai_gossip_proto::protocol::{Now, Transmit};
use mumbai_gossip_proto::sealed::Keyring;
use mumbai_gossip_proto::wire::{self, DecodeOptions, Message};
use rand::SeedableRng;
use rand::rngs::StdRng;
use simulation::clock::Clock;
use simulation::network::{Latency, Link};
use simulation::random::{Probability, Stream};
use simulation::time::Micros;

/// The default range of the time that a datagram takes, in milliseconds.
const LATENCY: RangeInclusive<u64> = 2..=10;
/// The latency of each copy of a straggler.
const STRAGGLER_LATENCY: Latency = Latency::Uniform(Micros::millis(2), Micros::seconds(3));
/// The IPv4 and UDP headers, in bytes.
const HEADERS: u64 = 28;
/// The bytes of a datagram that takes a slow node its whole cost.
const FULL_DATAGRAM: u64 = 1_300;
/// How long a datagram can wait for a slow node.
const INBOX_EXPIRY: Micros = Micros::seconds(10);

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
    paused_until: Micros,
    /// The milliseconds that the node needs for a full datagram, and when it is done with its backlog.
    cost: u64,
    busy_until: Micros,
    /// The time of the node's next tick. Its other ticks in the clock are outdated.
    wake: Option<Micros>,
    events: Vec<P::Event>,
}

pub struct Datagram {
    pub from: SocketAddr,
    pub to: SocketAddr,
    pub bytes: Vec<u8>,
}

enum Due {
    Tick(SocketAddr),
    Arrival(Datagram),
}

pub struct Simulator<P: Process> {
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
    /// These nodes reach only each other.
    pub isolated: BTreeSet<SocketAddr>,
    /// The node that gets a datagram to this address, as behind a forwarded port.
    pub receiver: fn(SocketAddr) -> SocketAddr,
    /// The source address that a node's datagrams arrive with, as behind a NAT.
    pub source: fn(SocketAddr) -> SocketAddr,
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
    /// For a test's own choices. The network has its own random stream.
    pub random: StdRng,
    stream: Stream,
    clock: Clock<Due>,
    nodes: BTreeMap<SocketAddr, Node<P>>,
    /// How far each host's wall clock is ahead.
    skews: BTreeMap<SocketAddr, i64>,
    /// When the link has carried all queued datagrams.
    link_free_at: Micros,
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
            loss: 0.0,
            duplication: 0.0,
            latency: LATENCY,
            bits_per_second: None,
            cut: |_, _| false,
            isolated: BTreeSet::new(),
            receiver: |to| to,
            source: |from| from,
            omits: None,
            straggles: None,
            keyring: None,
            bytes: 0,
            sent: None,
            random: StdRng::seed_from_u64(seed),
            stream: Stream::new(seed, "network"),
            clock: Clock::default(),
            nodes: BTreeMap::new(),
            skews: BTreeMap::new(),
            link_free_at: Micros::ZERO,
        }
    }

    /// Runs a node that has just been created. A node at the same address crashes.
    pub fn add(&mut self, address: SocketAddr, process: P) {
        let node = Node {
            process,
            paused_until: Micros::ZERO,
            cost: 0,
            busy_until: Micros::ZERO,
            wake: None,
            events: Vec::new(),
        };
        self.nodes.insert(address, node);

        // An empty call carries out the effects of the start.
        self.call(address, |_, _| ());
    }

    /// Milliseconds since the start.
    pub fn now(&self) -> u64 {
        self.clock.now().as_millis()
    }

    /// Reads a host's clocks.
    pub fn time(&self, host: impl Host) -> Now {
        let ahead = self.skews.get(&host.address()).copied().unwrap_or(0);
        Now { wall: self.clock.wall(ahead), mono: self.now() }
    }

    /// Calls a node and carries out its effects.
    pub fn call<T>(&mut self, node: impl Host, call: impl FnOnce(&mut P, Now) -> T) -> T {
        let address = node.address();
        let now = self.time(address);
        let node = self.nodes.get_mut(&address).unwrap();
        let result = call(&mut node.process, now);

        let (sent, events) = node.process.take_effects();
        node.events.extend(events);

        let wake = Micros::millis(node.process.wake()).max(node.paused_until).max(self.clock.now());
        if node.wake != Some(wake) {
            node.wake = Some(wake);
            self.clock.schedule(wake, Due::Tick(address));
        }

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
        let to = (self.receiver)(to);
        if !self.connects(from, to) {
            return;
        }

        let from = (self.source)(from);
        let mut link = self.link();
        if self.straggles.is_some_and(|straggles| straggles(&self.decode(&datagram))) {
            link.latency = STRAGGLER_LATENCY;
            link.duplicate = Probability::ALWAYS;
        }
        for latency in link.carry(&mut self.stream) {
            self.launch(latency, Datagram { from, to, bytes: datagram.clone() });
        }
    }

    /// Whether the link from one node to another is up.
    pub fn connects(&self, from: SocketAddr, to: SocketAddr) -> bool {
        !(self.cut)(from, to) && self.isolated.contains(&from) == self.isolated.contains(&to)
    }

    fn link(&self) -> Link {
        let (min, max) = (*self.latency.start(), *self.latency.end());
        Link {
            latency: Latency::Uniform(Micros::millis(min), Micros::millis(max)),
            loss: Probability::new(self.loss).expect("a loss from 0 to 1"),
            duplicate: Probability::new(self.duplication).expect("a duplication from 0 to 1"),
        }
    }

    /// Sends a datagram with any source address. No fault applies to it.
    pub fn send(&mut self, from: SocketAddr, to: SocketAddr, bytes: Vec<u8>) {
        let latency = self.link().latency.draw(&mut self.stream);
        self.launch(latency, Datagram { from, to, bytes });
    }

    fn launch(&mut self, latency: Micros, datagram: Datagram) {
        let arrival = self.queue_for_link(datagram.bytes.len()) + latency;
        if let Some(handled) = self.queue_at_receiver(&datagram, arrival) {
            self.clock.schedule(handled, Due::Arrival(datagram));
        }
    }

    /// Returns when a node handles a datagram. Like a real node that is behind, a slow node handles
    /// probes first, and drops what has waited too long.
    fn queue_at_receiver(&mut self, datagram: &Datagram, arrival: Micros) -> Option<Micros> {
        let Datagram { to, bytes, .. } = datagram;
        let slow = self.nodes.get_mut(to).filter(|node| node.cost > 0 && !mentions_ping_id(bytes));
        let Some(node) = slow else { return Some(arrival) };
        if node.busy_until > arrival + INBOX_EXPIRY {
            return None;
        }

        let work = node.cost * (FULL_DATAGRAM / 10 + bytes.len() as u64);
        node.busy_until =
            node.busy_until.max(arrival) + Micros::millis(work.div_ceil(FULL_DATAGRAM));
        Some(node.busy_until)
    }

    /// Queues a datagram for the link, and returns when the link has carried it.
    fn queue_for_link(&mut self, length: usize) -> Micros {
        let now = self.clock.now();
        let Some(rate) = self.bits_per_second else { return now };
        let bits = 8 * (HEADERS + u64::try_from(length).unwrap());
        self.link_free_at = self.link_free_at.max(now) + Micros(bits * 1_000_000 / rate);
        self.link_free_at
    }

    /// Lets this many milliseconds pass.
    pub fn run(&mut self, time: u64) {
        let end = self.clock.now() + Micros::millis(time);
        while let Some(due) = self.clock.advance(end) {
            match due {
                Due::Tick(address) => self.tick(address),
                Due::Arrival(datagram) => self.deliver(datagram),
            }
        }
    }

    fn tick(&mut self, address: SocketAddr) {
        let Some(node) = self.nodes.get_mut(&address) else { return };
        if node.wake == Some(self.clock.now()) {
            node.wake = None;
            self.call(address, P::tick);
        }
    }

    fn deliver(&mut self, datagram: Datagram) {
        let Some(node) = self.nodes.get(&datagram.to) else { return };
        if node.paused_until > self.clock.now() {
            self.clock.schedule(node.paused_until, Due::Arrival(datagram));
            return;
        }

        let Datagram { from, to, bytes } = datagram;
        self.call(to, |process, now| process.receive(now, from, &bytes));
    }

    /// Runs until a condition holds, and returns how long that took. Panics after `limit`.
    #[track_caller]
    pub fn until(&mut self, limit: u64, mut holds: impl FnMut(&mut Self) -> bool) -> u64 {
        let start = self.now();
        while !holds(self) {
            assert!(self.now() - start < limit, "still not so after {limit} ms");
            self.run(10);
        }
        self.now() - start
    }

    fn node(&mut self, node: impl Host) -> &mut Node<P> {
        self.nodes.get_mut(&node.address()).unwrap()
    }

    pub fn pause(&mut self, node: impl Host, time: u64) {
        self.node(node).paused_until = self.clock.now() + Micros::millis(time);
        // An empty call postpones the node's next tick.
        self.call(node, |_, _| ());
    }

    pub fn is_paused(&self, node: impl Host) -> bool {
        self.nodes[&node.address()].paused_until > self.clock.now()
    }

    /// Makes a node take `cost` milliseconds for each full datagram.
    pub fn slow_down(&mut self, node: impl Host, cost: u64) {
        self.node(node).cost = cost;
    }

    /// Sets a host's wall clock, so that it is this many milliseconds ahead.
    pub fn set_clock(&mut self, host: impl Host, ahead: i64) {
        self.skews.insert(host.address(), ahead);
    }

    /// Removes a node without a leave message, as in a crash.
    pub fn kill(&mut self, node: impl Host) -> P {
        self.nodes.remove(&node.address()).unwrap().process
    }

    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.keys().copied().collect()
    }

    /// Takes the events that a node has reported since they were last taken.
    pub fn events(&mut self, node: impl Host) -> Vec<P::Event> {
        std::mem::take(&mut self.node(node).events)
    }
}
