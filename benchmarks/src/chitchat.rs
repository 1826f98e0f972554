//! chitchat 0.13 over the same network, under tokio's paused clock.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context;
use async_trait::async_trait;
use chitchat::transport::{ChannelTransport, RecvOutcome, SendOutcome, Socket, Transport};
use chitchat::{
    ChitchatConfig, ChitchatEnvelope, ChitchatHandle, ChitchatId, FailureDetectorConfig,
    ProtocolVersion, spawn_chitchat,
};
use conformance_runner::cluster::Setup;
use simulation::network::Network;
use simulation::random::Stream;
use simulation::time::Micros;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use crate::Broadcasts;

const INTERVAL: Duration = Duration::from_secs(1);
/// Time in which the nodes find each other.
const WARM_UP: Duration = Duration::from_secs(30);
const TIME_LIMIT: Duration = Duration::from_secs(60);
const KEY: &str = "key";

/// The network that all sockets share.
struct SharedNetwork {
    network: Network,
    hosts: BTreeMap<SocketAddr, (usize, mpsc::UnboundedSender<RecvOutcome>)>,
    bytes: u64,
}

#[derive(Clone)]
struct SimulatedTransport(Arc<Mutex<SharedNetwork>>);

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

#[async_trait]
impl Transport for SimulatedTransport {
    async fn open(&self, address: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let (sender, receiver) = mpsc::unbounded_channel();
        let codec = Codec::new(address).await?;
        let mut wire = lock(&self.0);
        let host = wire.hosts.len();
        wire.hosts.insert(address, (host, sender));
        Ok(Box::new(SimulatedSocket { address, host, wire: self.clone(), receiver, codec }))
    }
}

/// Encodes and decodes as chitchat does. Its codec is private, but its in-process transport uses
/// it.
struct Codec {
    near: Box<dyn Socket>,
    far: Box<dyn Socket>,
    far_address: SocketAddr,
}

impl Codec {
    async fn new(address: SocketAddr) -> anyhow::Result<Self> {
        let transport = ChannelTransport::default();
        let far_address = SocketAddr::new(address.ip(), address.port() ^ 1);
        let (near, far) = (transport.open(address).await?, transport.open(far_address).await?);
        Ok(Self { near, far, far_address })
    }

    /// Returns the message as received, with its size in bytes.
    async fn pass(&mut self, envelope: ChitchatEnvelope) -> anyhow::Result<RecvOutcome> {
        self.near.send(self.far_address, envelope).await?;
        self.far.recv().await
    }
}

struct SimulatedSocket {
    address: SocketAddr,
    host: usize,
    wire: SimulatedTransport,
    receiver: mpsc::UnboundedReceiver<RecvOutcome>,
    codec: Codec,
}

#[async_trait]
impl Socket for SimulatedSocket {
    fn local_addr(&self) -> anyhow::Result<SocketAddr> {
        Ok(self.address)
    }

    async fn send(
        &mut self,
        to: SocketAddr,
        envelope: ChitchatEnvelope,
    ) -> anyhow::Result<SendOutcome> {
        let passed = self.codec.pass(envelope).await?;
        let outcome = SendOutcome { num_bytes_sent: passed.num_bytes_received };
        let mut wire = lock(&self.wire.0);
        wire.bytes += outcome.num_bytes_sent as u64;
        let Some((host, receiver)) = wire.hosts.get(&to).cloned() else {
            return Ok(outcome);
        };
        // This network does not duplicate datagrams.
        if let Some(time) = wire.network.send(self.host, host).pop() {
            tokio::spawn(async move {
                sleep(Duration::from_micros(time.0)).await;
                // At the end of the run, the receiver is closed.
                let _ = receiver.send(passed);
            });
        }
        Ok(outcome)
    }

    async fn recv(&mut self) -> anyhow::Result<RecvOutcome> {
        self.receiver.recv().await.context("the run is over")
    }
}

/// The current write, and when each node received it.
struct Write {
    value: String,
    written: Instant,
    arrivals: Vec<Option<Duration>>,
}

/// Measures a cluster of chitchat nodes on the same network.
pub fn measure(setup: &Setup, writes: usize) -> anyhow::Result<Broadcasts> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build()?.block_on(run(setup, writes))
}

async fn run(setup: &Setup, writes: usize) -> anyhow::Result<Broadcasts> {
    let network = Network::new(setup.seed, setup.link);
    let wire = SimulatedTransport(Arc::new(Mutex::new(SharedNetwork {
        network,
        hosts: BTreeMap::new(),
        bytes: 0,
    })));
    let write = Write { value: String::new(), written: Instant::now(), arrivals: Vec::new() };
    let write = Arc::new(Mutex::new(write));
    let mut random = Stream::new(setup.seed, "writes");
    let mut starting = Vec::new();
    for index in 0..setup.nodes {
        let phase = Duration::from_millis(u64::from(random.below(1_000)));
        starting.push(tokio::spawn(start(index, phase, wire.clone(), write.clone())));
    }
    let mut handles = Vec::new();
    for node in starting {
        handles.push(node.await??);
    }
    sleep(WARM_UP).await;
    let before = lock(&wire.0).bytes;
    sleep(10 * INTERVAL).await;
    let idle = (lock(&wire.0).bytes - before) as f64 / 10.0 / setup.nodes as f64;
    let mut times = Vec::new();
    for number in 0..writes {
        sleep(Duration::from_millis(1_000 + u64::from(random.below(1_000)))).await;
        let writer = random.below(setup.nodes as u32) as usize;
        let value = format!("{number} by {writer}");
        {
            let mut write = lock(&write);
            write.value.clone_from(&value);
            write.written = Instant::now();
            write.arrivals = vec![None; setup.nodes];
            write.arrivals[writer] = Some(Duration::ZERO);
        }
        handles[writer].with_chitchat(|node| node.self_node_state().set(KEY, &value)).await;
        let is_complete = || lock(&write).arrivals.iter().all(Option::is_some);
        let began = Instant::now();
        while began.elapsed() < TIME_LIMIT && !is_complete() {
            sleep(Duration::from_millis(5)).await;
        }
        let latest = lock(&write).arrivals.iter().copied().collect::<Option<Vec<_>>>();
        let latest = latest.and_then(|arrivals| arrivals.into_iter().max());
        times.push(latest.map(|time| Micros(time.as_micros() as u64)));
    }
    handles.iter().for_each(ChitchatHandle::abort);
    Ok(Broadcasts { times, idle })
}

async fn start(
    index: usize,
    phase: Duration,
    wire: SimulatedTransport,
    write: Arc<Mutex<Write>>,
) -> anyhow::Result<ChitchatHandle> {
    sleep(phase).await;
    let config = ChitchatConfig {
        chitchat_id: ChitchatId::new(format!("n{index}"), 0, address(index)),
        cluster_id: "benchmark".to_owned(),
        gossip_interval: INTERVAL,
        listen_addr: address(index),
        seed_nodes: (0..3).map(|seed| address(seed).to_string()).collect(),
        failure_detector_config: FailureDetectorConfig::default(),
        marked_for_deletion_grace_period: Duration::from_secs(3_600),
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: ProtocolVersion::V1,
    };
    let handle = spawn_chitchat(config, vec![(KEY.to_owned(), "0".to_owned())], &wire).await?;
    let listener = handle.with_chitchat(|node| {
        let write = write.clone();
        node.subscribe_event(KEY, move |change| {
            let mut write = lock(&write);
            let since = write.written.elapsed();
            if change.value == write.value
                && let Some(first @ None) = write.arrivals.get_mut(index)
            {
                *first = Some(since);
            }
        })
    });
    listener.await.forever();
    Ok(handle)
}

fn address(index: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, (index / 250) as u8, (index % 250) as u8 + 1], 9_100))
}
