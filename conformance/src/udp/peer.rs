//! A scripted peer on a UDP socket of its own.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use serde_json::{Value, json};

use super::order::{BARRIER_PREFIX, EFFECT_TIME, InputOrder, barrier_address};
use super::{DatagramLog, Node, Timeout};
use crate::checks::{Evidence, expect};
use crate::lock;
use crate::oracle::{self, Decoded, Extensions, sealed, store};
use crate::spec::message::{self, wall_ms};
use crate::verdict::{CaseError, Direction, LoggedDatagram, Violation};

/// The host on which peers listen by default.
pub const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// The size of a peer's send buffer in bytes, with room for several of the largest datagrams.
const SEND_BUFFER: usize = 256 << 10;

/// Interval at which a wait checks its timeout.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The pause between two reads of a state that is not yet as expected.
const READ_INTERVAL: Duration = Duration::from_millis(5);

/// The start of the `pingId` of every probe that [`UdpPeer::probe`] or [`UdpPeer::send_probe`] sends.
const PROBE_PREFIX: &str = "peer-";

/// What a peer sends. A case changes it at any time with [`UdpPeer::change`].
#[derive(Debug, Clone)]
pub struct Behaviour {
    /// Its node id.
    pub id: String,
    /// The `address` in its messages.
    pub address: SocketAddr,
    /// Cluster name.
    pub cluster: String,
    /// Its `updated`.
    pub updated: u64,
    /// Its wall clock minus that of the machine, in milliseconds.
    pub clock: i64,
    /// Whether it answers probes, which makes it a member.
    pub answers: bool,
    /// The number of the suite's own key that it seals with, instead of the first key of its node.
    pub key: Option<u8>,
    /// The `heartbeats` in its answers to a GOSSIP, or null to leave them out.
    pub heartbeats: Value,
    /// The `run` in its messages, valid or not. Null leaves it out.
    pub run: Value,
    /// The `lease` in its PONGs, valid or not. Null leaves it out.
    pub lease: Value,
    /// The `data`, without `prefix`, with which it responds to every SYNC request while it answers.
    pub sync: Option<Value>,
}

/// A datagram that a peer received.
#[derive(Debug, Clone)]
pub struct ReceivedDatagram {
    /// The payload.
    pub bytes: Vec<u8>,
    /// The message, or why it is invalid.
    pub decoded: Decoded,
    /// Its `run`, `lease` and `leases`.
    pub extensions: Extensions,
    /// When it arrived, in milliseconds since the case began.
    at_ms: u64,
    peer: SocketAddr,
}

impl Evidence for ReceivedDatagram {
    fn datagrams(&self) -> Vec<LoggedDatagram> {
        let (at_ms, peer, bytes) = (self.at_ms, Some(self.peer), self.bytes.clone());
        vec![LoggedDatagram { at_ms, direction: Direction::Sent, peer, bytes }]
    }
}

/// A peer shows the last datagram that the case sent from it, and the last three that it received.
impl Evidence for UdpPeer {
    fn datagrams(&self) -> Vec<LoggedDatagram> {
        let received = self.received_since(self.mark().saturating_sub(3));
        self.last_sent().into_iter().chain(received.datagrams()).collect()
    }
}

impl ReceivedDatagram {
    /// The field at a path of names separated by `/`, or null.
    pub fn get(&self, path: &str) -> &Value {
        let message = self.decoded.message().unwrap_or(&Value::Null);
        path.split('/').try_fold(message, |place, name| place.get(name)).unwrap_or(&Value::Null)
    }

    /// The message type, or an empty text.
    pub fn kind(&self) -> &str {
        self.get("type").as_str().unwrap_or_default()
    }

    /// The node's wall clock when it sent this, in milliseconds. Delays of the suite do not
    /// change it.
    pub fn sent(&self) -> u64 {
        self.get("timestamp").as_u64().unwrap_or_default()
    }

    /// Whether the node sent this at the same time as another message, or right after it.
    pub fn follows(&self, other: &Self) -> bool {
        (other.sent()..other.sent() + 5).contains(&self.sent())
    }

    /// The entry with that key, if the message has it.
    pub fn entry(&self, key: &str) -> Option<&Value> {
        self.get("data/localData").get(key)
    }

    /// The heartbeat of a member, if the message has it.
    pub fn heartbeat(&self, address: SocketAddr) -> Option<u64> {
        self.get("data/heartbeats").get(address.to_string())?.as_u64()
    }

    /// Whether it is a PONG whose `pingId` the case has chosen itself, for example in a vector.
    pub(crate) fn answers_written_probe(&self) -> bool {
        self.kind() == "PONG" && !self.has_ping_id_with(PROBE_PREFIX)
    }

    fn has_ping_id_with(&self, prefix: &str) -> bool {
        self.get("data/pingId").as_str().is_some_and(|id| id.starts_with(prefix))
    }

    /// Whether it is a GOSSIP without a `pingId`.
    pub fn is_broadcast(&self) -> bool {
        self.kind() == "GOSSIP" && !self.is_probe()
    }

    /// Whether it is a probe: a PING, or a GOSSIP with a `pingId`.
    pub fn is_probe(&self) -> bool {
        matches!(self.kind(), "PING" | "GOSSIP") && !self.get("data/pingId").is_null()
    }
}

/// What the receiving thread and the case share.
struct PeerState {
    address: SocketAddr,
    node: SocketAddr,
    socket: UdpSocket,
    log: DatagramLog,
    behaviour: Mutex<Behaviour>,
    stop: AtomicBool,
    inbox: Mutex<Vec<ReceivedDatagram>>,
    /// The `pingId`s of the barriers that were answered. A case never sees those answers.
    barriers: Mutex<Vec<Value>>,
    arrived: Condvar,
}

/// A scripted peer of one node. It receives on a thread of its own until it is dropped.
///
/// The peers of a test case let the earlier inputs settle before they send or read.
pub struct UdpPeer {
    shared: Arc<PeerState>,
    receiver: Option<JoinHandle<()>>,
    timeout: Duration,
    requests: AtomicUsize,
    last_sent: Mutex<Option<LoggedDatagram>>,
    /// The node whose exit ends every wait.
    watched: Weak<Node>,
    order: Option<Arc<InputOrder>>,
}

impl UdpPeer {
    /// Binds a peer of the node at that address. `timeout` is how long it waits for an answer.
    pub fn bind(
        id: &str,
        bind: SocketAddr,
        node: SocketAddr,
        timeout: Duration,
        log: DatagramLog,
    ) -> io::Result<Self> {
        Self::new(id, UdpSocket::bind(bind)?, node, timeout, log)
    }

    pub(super) fn new(
        id: &str,
        socket: UdpSocket,
        node: SocketAddr,
        timeout: Duration,
        log: DatagramLog,
    ) -> io::Result<Self> {
        // macOS refuses to send a datagram that is larger than this buffer, 9,216 bytes by default.
        // If the system refuses the size, sending a large datagram reports the problem.
        let _ = socket2::SockRef::from(&socket).set_send_buffer_size(SEND_BUFFER);
        let address = socket.local_addr()?;
        let behaviour = Behaviour {
            id: id.to_owned(),
            address,
            cluster: String::new(),
            updated: wall_ms(),
            clock: 0,
            answers: true,
            key: None,
            heartbeats: json!({}),
            run: Value::Null,
            lease: Value::Null,
            sync: None,
        };
        let shared = Arc::new(PeerState {
            address,
            node,
            socket,
            log,
            behaviour: Mutex::new(behaviour),
            stop: AtomicBool::new(false),
            inbox: Mutex::default(),
            barriers: Mutex::default(),
            arrived: Condvar::new(),
        });
        let receiver = std::thread::Builder::new().name(format!("peer {id}")).spawn({
            let shared = Arc::clone(&shared);
            move || shared.receive_until_stopped()
        })?;
        Ok(Self {
            shared,
            receiver: Some(receiver),
            timeout,
            requests: AtomicUsize::new(0),
            last_sent: Mutex::default(),
            watched: Weak::new(),
            order: None,
        })
    }

    /// Ends every wait early once this node has exited on its own or hangs, because no datagram can follow.
    pub(super) fn stop_waiting_after_exit_of(&mut self, node: &Arc<Node>) {
        self.watched = Arc::downgrade(node);
    }

    /// Keeps this peer's datagrams in order with those of the other peers that share `order`.
    pub(super) fn follow(&mut self, order: &Arc<InputOrder>) {
        self.order = Some(Arc::clone(order));
    }

    /// Waits until the node has handled all inputs of the case so far. Sending and reading do that
    /// by themselves, so a case needs it only before it reads a clock or looks at the inbox.
    pub(crate) fn settle(&self) {
        const BARRIERS: u32 = 4;
        let Some(order) = self.order.as_ref().filter(|it| it.take_inputs(self.node())) else {
            return;
        };
        // If the node answers no barrier, the case's next read reports that.
        if (0..BARRIERS).any(|_| self.passes_barrier(self.timeout / 4 / BARRIERS)) {
            Timeout::after(order.handling_time).wait();
        }
    }

    fn passes_barrier(&self, timeout: Duration) -> bool {
        let id = json!(format!("{BARRIER_PREFIX}{:016x}", rand::random::<u64>()));
        let ping = message::without(self.message("PING", json!({"pingId": id})), "run");
        let address = barrier_address(self.address()).to_string();
        self.shared.reply(&message::with(ping, "address", json!(address)));
        self.wait_for(timeout, |_| lock(&self.shared.barriers).contains(&id).then_some(()))
            .is_some()
    }

    fn wait_for_turn(&self) {
        if self.order.as_ref().is_some_and(|order| !order.is_suspended()) {
            self.settle();
        }
    }

    fn note_input(&self) {
        if let Some(order) = &self.order {
            order.add_input(self.node());
        }
    }

    /// Repeats a read until its result is as wanted, or until the deadline for an effect. Returns
    /// the last result. The first read waits for the earlier inputs, so the wanted state may be the
    /// old one.
    pub(crate) fn read_until<T>(
        &self,
        read: impl Fn() -> Result<T, CaseError>,
        is_wanted: impl Fn(&T) -> bool,
    ) -> Result<T, CaseError> {
        let timeout = Timeout::after(EFFECT_TIME.max(self.timeout / 4));
        loop {
            let result = read()?;
            if is_wanted(&result) || timeout.is_over() {
                return Ok(result);
            }
            std::thread::sleep(READ_INTERVAL);
        }
    }

    /// Works like [`Self::read_until`] for a state that only the last input can have caused. That
    /// input need not settle if its effect is visible already, which saves time.
    pub(crate) fn confirm<T>(
        &self,
        read: impl Fn() -> Result<T, CaseError>,
        is_effect: impl Fn(&T) -> bool,
    ) -> Result<T, CaseError> {
        if let Some(order) = &self.order {
            let result = order.suspended(&read)?;
            if is_effect(&result) {
                order.confirm_only_input(self.node());
                return Ok(result);
            }
        }
        self.read_until(read, is_effect)
    }

    /// The address it is bound to.
    pub fn address(&self) -> SocketAddr {
        self.shared.address
    }

    /// The address of its node.
    pub fn node(&self) -> SocketAddr {
        self.shared.node
    }

    /// Whether its node has keys.
    pub fn has_keys(&self) -> bool {
        self.shared.log.key(self.node()).is_some()
    }

    /// Whether the node sent an entry with that message. A node with keys sends it right after the
    /// message, in a GOSSIP of its own (MGP1-SEA-002).
    pub fn has_entry(&self, message: &ReceivedDatagram, key: &str) -> bool {
        let follows = |received: &ReceivedDatagram| {
            received.follows(message)
                && received.kind() == "GOSSIP"
                && !received.is_probe()
                && received.entry(key).is_some()
        };
        message.entry(key).is_some()
            || self.has_keys() && self.wait_within(0, self.timeout / 4, follows).is_some()
    }

    /// A copy of its current behaviour.
    pub fn behaviour(&self) -> Behaviour {
        lock(&self.shared.behaviour).clone()
    }

    /// Changes its behaviour. A reply that it has begun is sent before this returns.
    pub fn change(&self, change: impl FnOnce(&mut Behaviour)) {
        let inbox = lock(&self.shared.inbox);
        change(&mut lock(&self.shared.behaviour));
        // The node may still be working on an automatic reply with the old behaviour.
        if !inbox.is_empty() {
            self.note_input();
        }
    }

    /// Answers no more probes.
    pub fn stop_answering(&self) {
        self.change(|behaviour| behaviour.answers = false);
    }

    /// A message of that type from this peer.
    pub fn message(&self, kind: &str, data: Value) -> Value {
        self.shared.message(kind, data)
    }

    /// Sends bytes, sealed if the node has keys.
    pub fn send_bytes(&self, bytes: &[u8]) {
        // The seal has the time of sending.
        self.wait_for_turn();
        self.send_unsealed(&self.shared.seal(bytes));
    }

    /// Sends bytes as they are. If the system cannot send them, the case ends in an error.
    pub fn send_unsealed(&self, bytes: &[u8]) {
        self.wait_for_turn();
        self.transmit(bytes);
        self.note_input();
    }

    /// Sends a message that only reads the node's state, so that later datagrams need not wait.
    fn send_read(&self, kind: &str, data: Value) {
        self.wait_for_turn();
        self.transmit(&self.shared.seal(self.message(kind, data).to_string().as_bytes()));
    }

    fn transmit(&self, bytes: &[u8]) {
        let logged = self.shared.log.received(self.node(), self.address(), bytes);
        self.shared.log.note_input(&logged);
        self.shared.log.focus_on(logged.clone());
        *lock(&self.last_sent) = Some(logged);
        self.shared.transmit(bytes);
    }

    /// Returns the last datagram that the case sent from this peer. Automatic answers do not count.
    pub fn last_sent(&self) -> Option<LoggedDatagram> {
        lock(&self.last_sent).clone()
    }

    /// Names the vector in the last datagram from this peer, for a violation that the traffic
    /// checker traces back to that datagram.
    pub(crate) fn note_vector(&self, description: String) {
        if let Some(datagram) = self.last_sent() {
            self.shared.log.note_vector(&datagram, description);
        }
    }

    /// Sends a message of that type as JSON text.
    pub fn send(&self, kind: &str, data: Value) {
        // The message has the time of sending.
        self.wait_for_turn();
        self.send_bytes(self.message(kind, data).to_string().as_bytes());
    }

    /// Sends entries in a GOSSIP without a `pingId`.
    pub fn send_entries(&self, entries: Value) {
        self.send("GOSSIP", json!({"localData": entries}));
    }

    /// Sends a PING or GOSSIP and returns its `pingId`, for [`UdpPeer::answer`].
    pub fn send_probe(&self, kind: &str, data: Value) -> String {
        let id = new_ping_id();
        self.send(kind, message::with(data, "pingId", json!(id)));
        id
    }

    /// Waits for the answer to a probe.
    ///
    /// # Errors
    /// MGP1-LIV-001 after a timeout.
    pub fn answer(&self, id: &str) -> Result<ReceivedDatagram, CaseError> {
        let is_answer = |received: &ReceivedDatagram| {
            received.kind() == "PONG" && received.get("data/pingId") == id
        };
        let answer = self.wait_since(0, is_answer);
        let other = lock(&self.shared.inbox).iter().rfind(|it| it.kind() == "PONG").cloned();
        let actual = other.as_ref().map_or("no answer".to_owned(), |other| {
            format!("no such answer; the last PONG has the pingId {}", other.get("data/pingId"))
        });
        let expected = format!("a PONG with the pingId {id:?} within {:?}", self.timeout);
        expect("MGP1-LIV-001", expected)
            .showing(&self.last_sent())
            .showing(&other)
            .some(answer, actual)
    }

    /// Sends a PING or GOSSIP and returns the answer. Datagrams can be lost, so it sends up to four.
    pub fn probe(&self, kind: &str, data: Value) -> Result<ReceivedDatagram, CaseError> {
        let has_items = |field: &Value| field.as_object().is_some_and(|items| !items.is_empty());
        let send = || {
            let id = new_ping_id();
            self.send_read(kind, message::with(data.clone(), "pingId", json!(id)));
            // A node may answer before it applies the probe (chapter 14).
            if has_items(&data["heartbeats"]) || has_items(&data["localData"]) {
                self.note_input();
            }
            id
        };
        for _ in 0..3 {
            let (mark, id) = (self.mark(), send());
            let is_answer = |received: &ReceivedDatagram| {
                received.kind() == "PONG" && received.get("data/pingId") == &*id
            };
            if let Some(answer) = self.wait_within(mark, self.timeout / 4, is_answer) {
                return Ok(answer);
            }
        }
        self.answer(&send())
    }

    /// Whether it is a verified member: only then do answers have heartbeats (MGP1-LIV-002).
    pub fn is_member(&self) -> Result<bool, CaseError> {
        Ok(!self.probe("GOSSIP", json!({}))?.get("data/heartbeats").is_null())
    }

    /// An answer with the heartbeats of all members that are ALIVE for the node.
    pub fn heartbeats(&self) -> Result<ReceivedDatagram, CaseError> {
        self.probe("GOSSIP", json!({"heartbeats": {}}))
    }

    /// Whether another member is ALIVE for the node.
    pub fn sees_alive(&self, other: &Self) -> Result<bool, CaseError> {
        Ok(self.heartbeats()?.heartbeat(other.address()).is_some())
    }

    /// Requests the entry of one key by SYNC, and returns the prefix for [`UdpPeer::entry`].
    pub fn request_entry(&self, key: &str) -> String {
        // No other key has such a long prefix in common with this key. Each request uses another
        // length, so that the prefix identifies the response.
        let count = self.requests.fetch_add(1, Ordering::Relaxed);
        self.request(&store::path(key)[..16 + count % 48], &json!({}))
    }

    /// Sends a SYNC request, and returns its prefix for [`UdpPeer::ask`].
    pub(crate) fn request(&self, prefix: &str, digests: &Value) -> String {
        self.send_read("SYNC", json!({"prefix": prefix, "digests": digests}));
        prefix.to_owned()
    }

    /// Waits for the response to [`UdpPeer::request_entry`].
    ///
    /// # Errors
    /// MGP1-SYN-002 after a timeout.
    pub fn entry(&self, key: &str, prefix: &str, mark: usize) -> Result<Option<Value>, CaseError> {
        let response = self.response(prefix, mark, self.timeout);
        Ok(self.expect_response(prefix, response)?.entry(key).cloned())
    }

    fn expect_response(
        &self,
        prefix: &str,
        response: Option<ReceivedDatagram>,
    ) -> Result<ReceivedDatagram, CaseError> {
        let expected = format!("a SYNC response for {prefix:?} within {:?}", self.timeout);
        expect("MGP1-SYN-002", expected).showing(&self.last_sent()).some(response, "no response")
    }

    /// Repeats a SYNC request until a response comes: datagrams can be lost, and a busy machine can
    /// make this peer DEAD for a moment. `request` sends it, and returns its prefix.
    ///
    /// # Errors
    /// MGP1-SYN-002 after a timeout.
    pub fn ask(&self, request: impl Fn() -> String) -> Result<ReceivedDatagram, CaseError> {
        for _ in 0..3 {
            let (mark, prefix) = (self.mark(), request());
            if let Some(response) = self.response(&prefix, mark, self.timeout / 4) {
                return self.expect_response(&prefix, Some(response));
            }
        }
        let (mark, prefix) = (self.mark(), request());
        self.expect_response(&prefix, self.response(&prefix, mark, self.timeout))
    }

    /// Waits for the response to a SYNC request for that prefix.
    pub fn response(
        &self,
        prefix: &str,
        mark: usize,
        timeout: Duration,
    ) -> Option<ReceivedDatagram> {
        let is_response = |received: &ReceivedDatagram| {
            received.kind() == "SYNC"
                && received.get("data/prefix") == prefix
                && received.get("data/digests").is_null()
        };
        self.wait_within(mark, timeout, is_response)
    }

    /// The entry that the node holds for a key, tombstones included.
    pub fn read(&self, key: &str) -> Result<Option<Value>, CaseError> {
        Ok(self.ask(|| self.request_entry(key))?.entry(key).cloned())
    }

    /// The number of datagrams received so far, for the methods that take a mark.
    pub fn mark(&self) -> usize {
        lock(&self.shared.inbox).len()
    }

    /// Waits for a datagram after a mark that satisfies the predicate.
    pub fn wait_since(
        &self,
        mark: usize,
        predicate: impl FnMut(&ReceivedDatagram) -> bool,
    ) -> Option<ReceivedDatagram> {
        self.wait_within(mark, self.timeout, predicate)
    }

    /// Waits like [`UdpPeer::wait_since`], but with this timeout.
    pub fn wait_within(
        &self,
        mark: usize,
        timeout: Duration,
        mut predicate: impl FnMut(&ReceivedDatagram) -> bool,
    ) -> Option<ReceivedDatagram> {
        let mut next = mark;
        let found = self.wait_for(timeout, |inbox| {
            let unseen = &inbox[next.min(inbox.len())..];
            next = next.max(inbox.len());
            unseen.iter().find(|received| predicate(received)).cloned()
        })?;
        found.datagrams().into_iter().for_each(|it| self.shared.log.focus_on(it));
        Some(found)
    }

    /// Calls `find` with the inbox after each datagram, until it finds something.
    fn wait_for<T>(
        &self,
        timeout: Duration,
        mut find: impl FnMut(&[ReceivedDatagram]) -> Option<T>,
    ) -> Option<T> {
        let (timeout, mut is_quiet) = (Timeout::after(timeout), false);
        let mut inbox = lock(&self.shared.inbox);
        loop {
            let found = find(&inbox);
            let is_gone = || self.watched.upgrade().is_some_and(|node| node.is_gone());
            if found.is_some() || timeout.is_over() || is_quiet && is_gone() {
                return found;
            }
            let waited = self.shared.arrived.wait_timeout(inbox, CHECK_INTERVAL);
            let result;
            (inbox, result) = waited.unwrap_or_else(PoisonError::into_inner);
            is_quiet = result.timed_out();
        }
    }

    /// The probes that were received after a mark.
    pub fn probes_since(&self, mark: usize) -> Vec<ReceivedDatagram> {
        self.received_since(mark).into_iter().filter(ReceivedDatagram::is_probe).collect()
    }

    /// All datagrams that were received after a mark.
    pub fn received_since(&self, mark: usize) -> Vec<ReceivedDatagram> {
        lock(&self.shared.inbox)[mark..].to_vec()
    }
}

fn new_ping_id() -> String {
    format!("{PROBE_PREFIX}{:016x}", rand::random::<u64>())
}

impl Drop for UdpPeer {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        // Wakes the thread. If this cannot be sent, the thread ends with the next datagram.
        let is_woken = self.shared.socket.send_to(&[], self.shared.address).is_ok();
        if let Some(receiver) = self.receiver.take().filter(|_| is_woken) {
            // A panic of that thread has already been printed.
            let _ = receiver.join();
        }
    }
}

impl PeerState {
    fn message(&self, kind: &str, data: Value) -> Value {
        let Behaviour { id, address, cluster, updated, clock, run, lease, .. } =
            lock(&self.behaviour).clone();
        let now = wall_ms().saturating_add_signed(clock);
        let mut message = message::envelope(kind, &id, address, updated, now, data);
        if !cluster.is_empty() {
            message["cluster"] = json!(cluster);
        }
        message::with_extensions(message, &run, &lease)
    }

    fn seal(&self, bytes: &[u8]) -> Vec<u8> {
        let key = lock(&self.behaviour).key.map(sealed::own_key);
        match key.or_else(|| self.log.key(self.node)) {
            // The seal has the true time even if `clock` is wrong, or the node would reject the
            // datagram (MGP1-SEA-008).
            Some(key) => key.seal(bytes, wall_ms()),
            None => bytes.to_vec(),
        }
    }

    fn reply(&self, message: &Value) {
        let datagram = self.seal(message.to_string().as_bytes());
        self.log.received(self.node, self.address, &datagram);
        self.transmit(&datagram);
    }

    fn transmit(&self, bytes: &[u8]) {
        if let Err(error) = self.socket.send_to(bytes, self.node) {
            let (length, node) = (bytes.len(), self.node);
            self.log.add_send_error(format!("cannot send {length} bytes to {node}: {error}"));
        }
    }

    fn receive_until_stopped(&self) {
        let mut buffer = vec![0; 65_536];
        loop {
            let received = self.socket.recv_from(&mut buffer);
            if self.stop.load(Ordering::Relaxed) {
                return;
            }
            // An error is an ICMP message about an earlier datagram.
            if let Ok((length, from)) = received {
                self.take(buffer[..length].to_vec(), from);
            }
        }
    }

    fn take(&self, bytes: Vec<u8>, from: SocketAddr) {
        let frame = sealed::readable(&bytes);
        let (decoded, extensions) = (oracle::decode(&frame), Extensions::of_datagram(&frame));
        if from != self.node {
            // Nodes of other cases may send to this address, too.
            if decoded.message().is_some_and(|message| message["address"] == self.node.to_string())
            {
                let expected = format!("all datagrams of {0} from {0}", self.node);
                let actual = format!("one from {from}");
                self.log.add_violation(Violation::new("MGP1-ENV-002", expected, actual));
            }
            return;
        }
        let at_ms = self.log.sent(self.node, self.address, &bytes, &decoded).at_ms;
        let received = ReceivedDatagram { bytes, decoded, extensions, at_ms, peer: self.address };
        let mut inbox = lock(&self.inbox);
        let Behaviour { answers, heartbeats, clock, sync, .. } = lock(&self.behaviour).clone();
        if received.is_probe() && answers {
            let mut data = json!({"pingId": received.get("data/pingId"), "metadata": {}});
            if received.kind() == "GOSSIP" && !heartbeats.is_null() {
                data["heartbeats"] = heartbeats;
            }
            // The node measures clock skew with this timestamp, so it must not include delays.
            let timestamp = json!(received.sent().saturating_add_signed(clock));
            let answer = message::with(self.message("PONG", data), "timestamp", timestamp);
            self.reply(&answer);
        }
        if let Some(data) = sync.filter(|_| answers && received.get("data/digests").is_object()) {
            let data = message::with(data, "prefix", received.get("data/prefix").clone());
            self.reply(&self.message("SYNC", data));
        }
        if received.kind() == "PONG" && received.has_ping_id_with(BARRIER_PREFIX) {
            lock(&self.barriers).push(received.get("data/pingId").clone());
        } else {
            inbox.push(received);
        }
        self.arrived.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_answers_probes_until_it_is_told_to_stop() {
        let node = UdpSocket::bind((LOCALHOST, 0)).unwrap();
        let address = node.local_addr().unwrap();
        let log = DatagramLog::new(Arc::default());
        let timeout = Duration::from_secs(10);
        let peer =
            UdpPeer::bind("a", (LOCALHOST, 0).into(), address, timeout, log.clone()).unwrap();
        let probe = || {
            let ping = message::envelope("PING", "n", address, 1, 1, json!({"pingId": "q"}));
            node.send_to(ping.to_string().as_bytes(), peer.address()).unwrap();
        };
        probe();
        let mut buffer = [0; 1_400];
        let length = node.recv(&mut buffer).unwrap();
        assert_eq!(oracle::decode(&buffer[..length]).message().unwrap()["data"]["pingId"], "q");

        // A peer answers a probe before it is visible here.
        assert!(peer.wait_since(0, ReceivedDatagram::is_probe).is_some());
        peer.stop_answering();
        let mark = peer.mark();
        probe();
        assert!(peer.wait_since(mark, ReceivedDatagram::is_probe).is_some());
        assert_eq!(log.datagrams().len(), 3);
    }
}
