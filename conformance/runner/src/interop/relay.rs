//! A UDP relay that carries the traffic of one cluster, records it, and injects network faults.
//!
//! The relay owns one socket for each endpoint. A datagram that A sends to B's socket is forwarded
//! to B's real address *from A's socket*. If A advertises that socket, the datagram's source
//! equals the `address` in the message (MGP1-ENV-002), so nodes need no knowledge of the relay.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tokio::net::UdpSocket;
use tokio::runtime::{Builder, Runtime};

use crate::lock;
use crate::oracle::{self, Message, sealed};
use crate::udp::LOCALHOST;

/// The recording drops its oldest datagrams beyond this size, in case a node floods the relay.
const MAX_RECORDED_BYTES: usize = 32 << 20;

/// Who is behind an endpoint. Nodes are numbered from 0, and each node has one observer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The node with this number.
    Node(usize),
    /// The observer of the node with this number.
    Observer(usize),
}

/// The faults of the network between nodes. They never affect a node's link to its observer.
#[derive(Debug, Clone, Default)]
pub struct Faults {
    /// The probability that a datagram is lost.
    pub loss: f64,
    /// The probability that a datagram is delivered twice.
    pub duplication: f64,
    /// Each datagram is delayed by a random time up to this limit, which reorders datagrams.
    pub max_delay: Duration,
    /// Datagrams with a larger payload are dropped.
    pub max_payload: Option<usize>,
    /// Whether datagrams arrive from a different port than the one their sender advertises.
    pub has_nat: bool,
    /// Splits the cluster in two.
    pub partition: Option<Partition>,
}

/// Separates some nodes from the rest of the cluster.
#[derive(Debug, Clone)]
pub struct Partition {
    /// The numbers of the nodes inside.
    pub inside: Range<usize>,
    /// Whether the first datagram from the inside heals the partition, as it would open a stateful
    /// firewall. Until then, nothing from the outside gets in.
    pub heals_from_inside: bool,
}

/// A datagram that reached the relay.
#[derive(Debug, Clone)]
pub struct Record {
    /// When the datagram reached the relay.
    pub at: SystemTime,
    /// The sender.
    pub from: Role,
    /// The intended receiver.
    pub to: Role,
    /// The UDP payload.
    pub payload: Arc<[u8]>,
    /// False if a fault dropped the datagram.
    pub is_delivered: bool,
}

impl Record {
    /// Decodes the message, or returns `None` if the datagram is invalid.
    pub fn message(&self) -> Option<Message> {
        oracle::decode(&sealed::readable(&self.payload)).message().cloned()
    }
}

/// The relay of one cluster. Dropping it closes its sockets.
pub struct Relay {
    runtime: Runtime,
    network: Arc<Mutex<RelayState>>,
}

struct Endpoint {
    role: Role,
    real_address: SocketAddr,
    /// The socket that stands for this endpoint.
    socket: Arc<UdpSocket>,
    /// The source of this endpoint's datagrams behind NAT. Replies to it are forwarded as well.
    nat_socket: Arc<UdpSocket>,
}

struct RelayState {
    endpoints: Vec<Endpoint>,
    faults: Faults,
    random: ChaCha8Rng,
    recording: VecDeque<Record>,
    recorded_bytes: usize,
}

/// How to forward one copy of a datagram.
struct Delivery {
    socket: Arc<UdpSocket>,
    to: SocketAddr,
    delay: Duration,
}

impl Relay {
    /// Starts a relay without endpoints. `seed` seeds the random faults.
    pub fn start(seed: u64) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let network = RelayState {
            endpoints: Vec::new(),
            faults: Faults::default(),
            random: ChaCha8Rng::seed_from_u64(seed),
            recording: VecDeque::new(),
            recorded_bytes: 0,
        };
        Ok(Self { runtime, network: Arc::new(Mutex::new(network)) })
    }

    /// Adds an endpoint, and returns the address at which the other endpoints reach it.
    pub fn add(&self, role: Role, real_address: SocketAddr) -> io::Result<SocketAddr> {
        let listen = || {
            let socket = Arc::new(self.runtime.block_on(UdpSocket::bind((LOCALHOST, 0)))?);
            self.runtime.spawn(forward(Arc::clone(&socket), role, Arc::clone(&self.network)));
            io::Result::Ok(socket)
        };
        let socket = listen()?;
        let nat_socket = listen()?;
        let address = socket.local_addr()?;
        lock(&self.network).endpoints.push(Endpoint { role, real_address, socket, nat_socket });
        Ok(address)
    }

    /// Replaces the faults.
    pub fn set_faults(&self, faults: Faults) {
        lock(&self.network).faults = faults;
    }

    /// Whether a partition is in effect.
    pub fn is_partitioned(&self) -> bool {
        lock(&self.network).faults.partition.is_some()
    }

    /// Returns the recorded datagrams that match a predicate, oldest first.
    pub fn records(&self, is_wanted: impl Fn(&Record) -> bool) -> Vec<Record> {
        lock(&self.network).recording.iter().filter(|record| is_wanted(record)).cloned().collect()
    }
}

/// Forwards everything that arrives at one of the sockets of the endpoint `to`.
async fn forward(socket: Arc<UdpSocket>, to: Role, network: Arc<Mutex<RelayState>>) {
    let mut buffer = vec![0; 65_536];
    loop {
        // An error here is an ICMP message about an earlier datagram, for example to a dead node.
        let Ok((length, source)) = socket.recv_from(&mut buffer).await else { continue };
        let payload: Arc<[u8]> = buffer[..length].into();
        let deliveries = lock(&network).route(source, to, &payload);
        for delivery in deliveries {
            if delivery.delay.is_zero() {
                delivery.send(Arc::clone(&payload)).await;
            } else {
                tokio::spawn(delivery.send(Arc::clone(&payload)));
            }
        }
    }
}

impl Delivery {
    async fn send(self, payload: Arc<[u8]>) {
        if !self.delay.is_zero() {
            tokio::time::sleep(self.delay).await;
        }
        // A datagram that cannot be sent counts as lost.
        let _ = self.socket.send_to(&payload, self.to).await;
    }
}

impl RelayState {
    /// Records a datagram, and decides how many copies to deliver and when.
    fn route(&mut self, source: SocketAddr, to: Role, payload: &Arc<[u8]>) -> Vec<Delivery> {
        let sender = self.endpoints.iter().find(|endpoint| endpoint.real_address == source);
        let receiver = self.endpoints.iter().find(|endpoint| endpoint.role == to);
        let (Some(sender), Some(receiver)) = (sender, receiver) else { return Vec::new() };

        let from = sender.role;
        let (socket, delays) = match (from, to) {
            (Role::Node(a), Role::Node(b)) => (
                if self.faults.has_nat { &sender.nat_socket } else { &sender.socket },
                self.faults.delays(a, b, payload.len(), &mut self.random),
            ),
            (Role::Node(a), Role::Observer(b)) | (Role::Observer(a), Role::Node(b)) if a == b => {
                (&sender.socket, vec![Duration::ZERO])
            }
            // An observer that reached other nodes would bridge partitions and hide failures.
            _ => return Vec::new(),
        };

        let deliveries: Vec<Delivery> = delays
            .into_iter()
            .map(|delay| Delivery { socket: Arc::clone(socket), to: receiver.real_address, delay })
            .collect();
        self.record(Record {
            at: SystemTime::now(),
            from,
            to,
            payload: Arc::clone(payload),
            is_delivered: !deliveries.is_empty(),
        });
        deliveries
    }

    fn record(&mut self, record: Record) {
        let size = |record: &Record| size_of::<Record>() + record.payload.len();
        self.recorded_bytes += size(&record);
        self.recording.push_back(record);
        while self.recorded_bytes > MAX_RECORDED_BYTES
            && let Some(oldest) = self.recording.pop_front()
        {
            self.recorded_bytes -= size(&oldest);
        }
    }
}

impl Faults {
    /// Returns one delay for each copy of a datagram that gets through.
    fn delays(
        &mut self,
        from: usize,
        to: usize,
        length: usize,
        random: &mut ChaCha8Rng,
    ) -> Vec<Duration> {
        if let Some(partition) = &self.partition
            && partition.inside.contains(&from) != partition.inside.contains(&to)
        {
            let heals = partition.heals_from_inside && partition.inside.contains(&from);
            if !heals {
                return Vec::new();
            }
            self.partition = None;
        }

        if self.max_payload.is_some_and(|max| length > max) || random.random_bool(self.loss) {
            return Vec::new();
        }
        let copies = if random.random_bool(self.duplication) { 2 } else { 1 };
        (0..copies).map(|_| self.max_delay.mul_f64(random.random())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Host {
        socket: std::net::UdpSocket,
        public: SocketAddr,
    }

    impl Host {
        fn new(relay: &Relay, role: Role) -> Self {
            let socket = std::net::UdpSocket::bind((LOCALHOST, 0)).unwrap();
            socket.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
            Self { public: relay.add(role, socket.local_addr().unwrap()).unwrap(), socket }
        }

        fn send(&self, text: &str, to: SocketAddr) {
            self.socket.send_to(text.as_bytes(), to).unwrap();
        }

        fn receive(&self) -> (String, SocketAddr) {
            let mut buffer = [0; 100];
            let (length, source) = self.socket.recv_from(&mut buffer).unwrap();
            (String::from_utf8_lossy(&buffer[..length]).into_owned(), source)
        }
    }

    fn copies(faults: &mut Faults, from: usize, to: usize, length: usize) -> usize {
        faults.delays(from, to, length, &mut ChaCha8Rng::seed_from_u64(1)).len()
    }

    #[test]
    fn a_datagram_arrives_from_the_advertised_address_but_not_from_a_foreign_observer() {
        let relay = Relay::start(1).unwrap();
        let [a, b, observer] =
            [Role::Node(0), Role::Node(1), Role::Observer(0)].map(|role| Host::new(&relay, role));

        observer.send("blocked", b.public);
        a.send("hello", b.public);
        assert_eq!(b.receive(), ("hello".to_owned(), a.public));
    }

    #[test]
    fn nat_changes_the_source_and_forwards_replies() {
        let relay = Relay::start(1).unwrap();
        let [a, b] = [Role::Node(0), Role::Node(1)].map(|role| Host::new(&relay, role));
        relay.set_faults(Faults { has_nat: true, ..Faults::default() });

        a.send("ping", b.public);
        let (_, source) = b.receive();
        assert_ne!(source, a.public);

        b.send("pong", source);
        assert_eq!(a.receive().0, "pong");
    }

    #[test]
    fn only_a_datagram_from_the_inside_heals_a_partition() {
        let partition = Some(Partition { inside: 0..1, heals_from_inside: true });
        let faults = &mut Faults { partition, ..Faults::default() };

        assert_eq!(copies(faults, 1, 2, 10), 1, "between two nodes outside");
        assert_eq!(copies(faults, 1, 0, 10), 0, "into the partition");
        assert_eq!(copies(faults, 0, 1, 10), 1, "out of the partition");
        assert_eq!(copies(faults, 1, 0, 10), 1, "into the healed partition");
    }

    #[test]
    fn large_datagrams_and_the_configured_share_are_dropped() {
        let faults = &mut Faults { max_payload: Some(100), ..Faults::default() };
        assert_eq!(copies(faults, 0, 1, 100), 1);
        assert_eq!(copies(faults, 0, 1, 101), 0);

        let mut faults = Faults { loss: 0.2, ..Faults::default() };
        let mut random = ChaCha8Rng::seed_from_u64(1);
        let delivered: usize = (0..1_000).map(|_| faults.delays(0, 1, 1, &mut random).len()).sum();
        assert!((750..850).contains(&delivered), "{delivered}");
    }
}
