//! A scripted peer on a UDP socket of its own. This file creates peers and sends their datagrams.

mod absence;
mod inbox;
mod narration;
mod queries;
mod received;
mod responder;
mod settling;

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use serde_json::{Value, json};

use self::absence::VainWait;
pub use self::received::ReceivedDatagram;
pub use self::responder::Behaviour;
use self::responder::PeerState;
use super::order::InputOrder;
use super::{DatagramLog, Node};
use crate::checks::Evidence;
use crate::journal::Peer;
use crate::lock;
use crate::oracle::OwnActivity;
use crate::spec::message::wall_ms;
use crate::verdict::LoggedDatagram;

/// The host on which peers listen by default.
pub const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// The size of a peer's send buffer in bytes, with room for several of the largest datagrams.
const SEND_BUFFER: usize = 256 << 10;

/// A peer shows the last datagram that the case sent from it, and the last three that it received.
impl Evidence for UdpPeer {
    fn datagrams(&self) -> Vec<LoggedDatagram> {
        let received = self.received_since(self.received_count().saturating_sub(3));
        self.last_sent().into_iter().chain(received.datagrams()).collect()
    }
}

/// A scripted peer of one node. It receives on a thread of its own until it is dropped.
///
/// A method's name says whether it waits for the node:
///
/// | name | what the method does |
/// |---|---|
/// | `send…` | sends one datagram, and expects no reply |
/// | `wait…` | waits for a datagram until a timeout |
/// | `fetch…`, `ask…`, `…_and_wait` | sends a request, repeats it if necessary, and waits for the reply |
/// | `poll…` | repeats such a request until the reply is as wanted, or until a timeout |
/// | any other | only reads or changes the peer itself |
///
/// Before a peer sends anything, it lets the node handle the earlier inputs of the test case.
pub struct UdpPeer {
    shared: Arc<PeerState>,
    /// Its name in the steps of a report.
    name: String,
    receiver: Option<JoinHandle<()>>,
    timeout: Duration,
    /// How many entries the peer has requested.
    requests: AtomicUsize,
    last_sent: Mutex<Option<LoggedDatagram>>,
    vain_wait: Mutex<Option<VainWait>>,
    /// The node whose exit ends every wait.
    watched: Weak<Node>,
    /// The order that the peer's inputs keep, unless the peer sends without waiting.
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
            seals: true,
            heartbeats: json!({}),
            run: Value::Null,
            lease: Value::Null,
            sync: None,
        };
        let peer = Peer { id: id.to_owned(), address, updated: behaviour.updated, node };
        let name = log.journal_of_peer().map_or_default(|journal| journal.note_peer(peer));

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
            name,
            receiver: Some(receiver),
            timeout,
            requests: AtomicUsize::new(0),
            last_sent: Mutex::default(),
            vain_wait: Mutex::default(),
            watched: Weak::new(),
            order: None,
        })
    }

    /// Ends every wait early once this node has exited on its own or hangs, because no datagram can
    /// follow.
    pub(super) fn stop_waiting_after_exit_of(&mut self, node: &Arc<Node>) {
        self.watched = Arc::downgrade(node);
    }

    /// The address it is bound to.
    pub fn address(&self) -> SocketAddr {
        self.shared.address
    }

    /// The address of its node.
    pub fn node(&self) -> SocketAddr {
        self.shared.node
    }

    /// Returns what its node has done of its own accord so far.
    pub(crate) fn own_activity(&self) -> OwnActivity {
        self.shared.log.own_activity(self.node())
    }

    /// Whether its node has keys.
    pub fn has_keys(&self) -> bool {
        self.shared.log.key(self.node()).is_some()
    }

    /// A copy of its current behaviour.
    pub fn behaviour(&self) -> Behaviour {
        lock(&self.shared.behaviour).clone()
    }

    /// Changes its behaviour. A reply that it has begun is sent before this returns.
    pub fn configure(&self, change: impl FnOnce(&mut Behaviour)) {
        let inbox = lock(&self.shared.inbox);
        let old = self.behaviour();
        change(&mut lock(&self.shared.behaviour));
        self.note_change(&old, &self.behaviour());
        // The node may still be working on an automatic reply with the old behaviour.
        if !inbox.is_empty() {
            self.note_input();
        }
    }

    /// Answers no more probes.
    pub fn stop_answering(&self) {
        self.configure(|behaviour| behaviour.answers = false);
    }

    /// Answers probes from now on.
    pub(crate) fn start_answering(&self) {
        self.configure(|behaviour| behaviour.answers = true);
    }

    /// Sends an empty response to each SYNC request from now on.
    pub(crate) fn start_responding_to_sync(&self) {
        self.configure(|behaviour| behaviour.sync = Some(json!({})));
    }

    /// Returns a message of that type from this peer, without sending it.
    pub fn build_message(&self, kind: &str, data: Value) -> Value {
        self.shared.message(kind, data)
    }

    /// Sends a JSON text or a zlib stream, sealed if the node has keys.
    pub fn send_frame(&self, bytes: &[u8]) {
        // Wait before sealing, because the seal has the time of sending.
        self.wait_for_turn();
        self.send_raw(&self.shared.seal(bytes));
    }

    /// Sends bytes as they are. If the system cannot send them, the case ends in an error.
    pub fn send_raw(&self, bytes: &[u8]) {
        self.wait_for_turn();
        self.note_sent(bytes);
        self.transmit(bytes);
        self.note_input();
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
        // Wait before building, because the message has the time of sending.
        self.wait_for_turn();
        self.send_message(&self.build_message(kind, data));
    }

    /// Sends a complete message as JSON text.
    pub(crate) fn send_message(&self, message: &Value) {
        self.send_frame(message.to_string().as_bytes());
    }

    /// Sends entries in a GOSSIP without a `pingId`.
    pub fn send_entries(&self, entries: Value) {
        self.send("GOSSIP", json!({"localData": entries}));
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.shared.log.blocker().is_some()
    }
}

impl Drop for UdpPeer {
    fn drop(&mut self) {
        self.note_closing();
        self.shared.stop.store(true, Ordering::Relaxed);
        // Wakes the thread. If this cannot be sent, the thread ends with the next datagram.
        let is_woken = self.shared.socket.send_to(&[], self.shared.address).is_ok();
        if is_woken && let Some(receiver) = self.receiver.take() {
            // A panic of that thread has already been printed.
            let _ = receiver.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle;
    use crate::spec::message;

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
        let seen = peer.received_count();
        probe();
        assert!(peer.wait_since(seen, ReceivedDatagram::is_probe).is_some());
        assert_eq!(log.datagrams().len(), 3, "two probes, but only one answer");
    }

    #[test]
    fn a_peer_that_waits_in_vain_says_what_came_instead() {
        let node = UdpSocket::bind((LOCALHOST, 0)).unwrap();
        let address = node.local_addr().unwrap();
        let log = DatagramLog::new(Arc::default());
        let peer = UdpPeer::bind("a", (LOCALHOST, 0).into(), address, Duration::from_secs(10), log)
            .unwrap();
        let response = message::envelope("SYNC", "n", address, 1, 1, json!({"prefix": ""}));
        node.send_to(response.to_string().as_bytes(), peer.address()).unwrap();
        peer.wait_for(|_| true).unwrap();

        assert!(peer.wait_for_sync_response("a", 0, Duration::ZERO).is_none());
        let mut violation = crate::verdict::Violation::new("MGP1-SYN-002", "a response", "");
        peer.lacks(crate::verdict::MessageKind::SyncResponse)(&mut violation);
        assert_eq!(
            violation.actual,
            r#"none that fits among 1 SYNC response; the last SYNC has the prefix """#
        );
        assert!(violation.deciding.is_some());
    }
}
