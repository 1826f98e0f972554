//! What a scenario does with the nodes of a simulated cluster.

use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::rc::Rc;

use rand::seq::IndexedRandom;
use simulated_cluster::Simulator;

use super::connection::Connection;
use super::*;

/// Random seeds of adapters are below this limit.
const RANDOM_SEEDS: u64 = 1 << 53;

/// A [`Simulator`], and what it takes to start the nodes of a lineup in it.
pub struct Network {
    simulator: Simulator<Node>,
    lineup: Lineup,
    /// The settings of all nodes.
    settings: Settings,
    connections: Vec<Rc<Connection>>,
}

impl Deref for Network {
    type Target = Simulator<Node>;

    fn deref(&self) -> &Self::Target {
        &self.simulator
    }
}

impl DerefMut for Network {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.simulator
    }
}

/// Starting nodes. A node that is still running on the same host crashes.
impl Network {
    pub fn new(lineup: Lineup, settings: Settings) -> Self {
        let mut simulator = Simulator::new(lineup.seed);
        simulator.keyring = Some(KEY.parse().unwrap());
        Self { simulator, lineup, settings, connections: Vec::new() }
    }

    fn connection(&mut self, host: SocketAddr) -> Rc<Connection> {
        let language = self.lineup.language_at(host);
        let open = self.connections.iter().find(|open| open.language == language).cloned();
        open.unwrap_or_else(|| {
            Rc::clone(self.connections.push_mut(Rc::new(Connection::open(language))))
        })
    }

    /// Starts a node with the id `node-n` on the n-th host. Node 0 is its seed.
    pub fn join(&mut self, n: usize) {
        self.start(n, defaults());
    }

    /// Like [`Self::join`], with some other settings.
    pub fn start(&mut self, n: usize, settings: Settings) {
        self.start_at(host(n), seeds([0]).id(&format!("node-{n}")).and(settings));
    }

    pub fn start_at(&mut self, address: SocketAddr, settings: Settings) {
        let settings = (self.settings.clone().and(settings))
            .with("host", address.ip())
            .with("port", address.port())
            .with("randomSeed", self.random.random_range(0..RANDOM_SEEDS));
        let node = Node::create(self.connection(address), self.time(address), settings);
        self.add(address, node);
    }

    /// Restarts a node from its saved state, without seeds.
    pub fn restore(&mut self, n: usize) {
        self.start(n, seeds([]).with("saved", self[n].save()));
    }

    /// Starts a stopped node again, as the Java and Python libraries do for the same node object.
    pub fn resume(&mut self, n: usize) {
        let previous = self.kill(n);
        self.start(n, with("saved", previous.save()));
        self.call(n, |node, now| node.inherit_writes(now, &previous));
    }
}

/// The calls of an application.
impl Network {
    /// Sends a node a request of the adapter protocol that returns effects or a refusal.
    pub fn request(&mut self, node: impl Host, body: Value) -> Result<(), Refusal> {
        self.call(node, |node, now| node.try_step(now, body))
    }

    /// Makes a call of the private capability that returns effects.
    pub fn call_privately(&mut self, node: impl Host, mut body: Value) {
        body["op"] = "private".into();
        self.request(node, body).unwrap();
    }

    pub fn try_set(&mut self, node: impl Host, key: &str, value: Value) -> Result<(), Refusal> {
        self.request(node, json!({"op": "set", "key": key, "value": value}))
    }

    pub fn set(&mut self, node: impl Host, key: &str, value: impl Into<Value>) {
        self.try_set(node, key, value.into()).unwrap();
    }

    /// Writes `count` numbered keys whose values have this many random hex digits.
    pub fn write(&mut self, node: impl Host, prefix: &str, count: usize, digits: usize) {
        for number in 0..count {
            let digit = |_| char::from_digit(self.random.random_range(0..16), 16).unwrap();
            let value: String = (0..digits).map(digit).collect();
            self.set(node, &format!("{prefix}{number}"), value);
        }
    }

    pub fn register(&mut self, node: usize, key: &str, value: impl Into<Value>) {
        let body = json!({"op": "set", "key": key, "value": value.into(), "registered": true});
        self.request(node, body).unwrap();
    }

    pub fn try_delete(&mut self, node: usize, key: &str) -> Result<(), Refusal> {
        self.request(node, json!({"op": "delete", "key": key}))
    }

    pub fn delete(&mut self, node: usize, key: &str) {
        self.try_delete(node, key).unwrap();
    }

    /// Gives a node the complete list of its seeds.
    pub fn set_seeds(&mut self, node: impl Host, seeds: impl IntoIterator<Item: Host>) {
        let seeds = Vec::from_iter(seeds.into_iter().map(Host::address));
        self.call_privately(node, json!({"call": "setSeeds", "seeds": seeds, "awaitsMore": false}));
    }

    /// Begins a library's stop with this timeout, or the default stop.
    pub fn begin_stop(&mut self, node: impl Host, timeout: Option<u64>) {
        self.call_privately(node, json!({"call": "stop", "timeout": timeout}));
    }

    /// Makes a node send its leave message at once.
    pub fn leave(&mut self, node: usize) {
        self.request(node, json!({"op": "leave"})).unwrap();
    }

    /// Takes the warnings that a node has raised since they were last taken.
    pub fn warnings(&mut self, node: usize) -> Vec<String> {
        self.call(node, |node, _| node.take_warnings())
    }
}

/// Messages that no node has written.
impl Network {
    /// Sends a message with these fields. By default, it is from a stranger at `source`.
    pub fn forge(&mut self, source: impl Host, to: impl Host, fields: Value) {
        let mut message = json!({
            "protocolVersion": 1,
            "senderId": "stranger",
            "address": source.address(),
            "updated": EPOCH,
            "timestamp": EPOCH + self.now(),
            "data": {},
        });
        for (name, value) in fields.as_object().unwrap() {
            message[name] = value.clone();
        }
        self.send(source.address(), to.address(), message.to_string().into_bytes());
    }

    /// Sends a GOSSIP with this `data` in the name of a running node.
    pub fn gossip_as(&mut self, sender: usize, to: usize, data: Value) {
        let own = &self[sender].contents().own;
        let fields =
            json!({"type": "GOSSIP", "senderId": own.id, "updated": own.updated, "data": data});
        self.forge(sender, to, fields);
    }

    /// Sends the GOSSIP of a version 0 node, with a very old entry for each key.
    pub fn gossip_as_version_0(&mut self, source: usize, to: usize, keys: &[&str]) {
        let entry = json!({"value": 1, "timestamp": 1});
        let entries = Value::from_iter(keys.iter().map(|key| (*key, entry.clone())));
        let data = json!({"localData": entries});
        let gossip = json!({"type": "GOSSIP", "senderId": "old", "timestamp": 1, "data": data});
        self.send(host(source), host(to), gossip.to_string().into_bytes());
    }
}

/// Time, chance, and questions about the whole cluster.
impl Network {
    /// Works like [`Simulator::until`], with a condition that can use the methods of this type.
    #[track_caller]
    pub fn until(&mut self, limit: u64, mut holds: impl FnMut(&mut Self) -> bool) -> u64 {
        let start = self.now();
        while !holds(self) {
            assert!(self.now() - start < limit, "still not so after {limit} ms");
            self.run(10);
        }
        self.now() - start
    }

    /// Lets a long time pass. To save CPU time, the nodes are paused for all but its last ten seconds.
    pub fn age(&mut self, time: u64) {
        for node in self.addresses() {
            self.pause(node, time - 10_000);
        }
        self.run(time);
    }

    /// Lets time pass, and returns the datagrams that the nodes have sent meanwhile.
    pub fn record(&mut self, time: u64) -> Vec<Datagram> {
        self.sent = Some(Vec::new());
        self.run(time);
        self.sent.take().unwrap()
    }

    pub fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices.choose(&mut self.random).unwrap().clone()
    }

    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.addresses().into_iter().map(|address| &self[address])
    }

    /// Takes the events of all nodes.
    pub fn all_events(&mut self) -> Vec<Event> {
        self.addresses().into_iter().flat_map(|node| self.events(node)).collect()
    }

    /// Whether each node lists each other node in one of these states. Paused nodes are not asked.
    fn all_in(&self, states: &[State]) -> bool {
        let all = self.addresses();
        let is_right = |at: SocketAddr, of: SocketAddr| {
            at == of || self[at].state_of(of).is_some_and(|state| states.contains(&state))
        };
        all.iter().all(|at| self.is_paused(*at) || all.iter().all(|of| is_right(*at, *of)))
    }

    pub fn all_alive(&self) -> bool {
        self.all_in(&[State::Alive])
    }

    pub fn all_live(&self) -> bool {
        self.all_in(&[State::Alive, State::Suspect])
    }

    /// Whether the readers of every node see this value.
    pub fn all_read(&self, key: &str, value: impl Into<Value>) -> bool {
        let value = Some(value.into());
        self.nodes().all(|node| node.get(key) == value)
    }

    pub fn has_converged(&self) -> bool {
        let digests = Vec::from_iter(self.nodes().map(Node::digest));
        digests.iter().all(|digest| *digest == digests[0])
    }
}
