//! Connects the player to a node's process: starts the node, and gives each peer a UDP socket.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use mio::net::UdpSocket;
use mio::{Events, Interest, Poll, Token};

use super::script::{NODE, UdpTimeline};
use super::{AttemptSetup, Link, Signal};
use crate::implementation::node::process::free_port;
use crate::implementation::node::start_limit::Permit;
use crate::implementation::{NodeSettings, NotLaunched};
use crate::oracle::sealed;
use crate::spec::fixtures::Vector;
use crate::spec::message::wall_ms;
use crate::udp::harness::no_socket;
use crate::udp::order::barrier_address;
use crate::udp::{DatagramLog, LOCALHOST, Node, UdpHarness, can_send_from, crashed_at_start};
use crate::verdict::CaseError;
use crate::{lock, oracle};

/// On a host of its own, the observer need not share the probes that MGP1-DIS-006 allows.
const OBSERVER_HOST: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 253));
/// How often the player checks whether a node without a datagram has started, in milliseconds.
const START_CHECK_INTERVAL: u64 = 50;
/// How often a waiting player checks whether its attempt is still needed, in milliseconds.
const BLOCKER_CHECK_INTERVAL: u64 = 500;

/// A player that wakes more than this many milliseconds late has waited for a CPU. Systems other
/// than Linux have coarser timers.
const LATE_WAKEUP: u64 = if cfg!(target_os = "linux") { 3 } else { 20 };

/// The counts are process-wide, because they measure the machine.
static WAKEUPS: Mutex<Wakeups> = Mutex::new(Wakeups { all: 0, late: 0 });

/// How often the players' timers have woken them. Unlike a slow answer, a late wakeup is never the
/// node's doing.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Wakeups {
    pub(crate) all: u64,
    pub(crate) late: u64,
}

pub(crate) fn wakeups() -> Wakeups {
    *lock(&WAKEUPS)
}

/// Starts a node for a timeline, and calls `play` as soon as the node has sent something or is ready.
pub(super) fn with_node<T>(
    harness: &UdpHarness<'_>,
    vector: &Vector<UdpTimeline>,
    mut permit: Permit<'_>,
    play: impl FnOnce(&AttemptSetup, &UdpTimeline, &mut dyn Link) -> T,
) -> Result<T, CaseError> {
    if cfg!(not(unix)) && vector.data.needs_signals() {
        return Err(CaseError::Skipped("this system has no signals".to_owned()));
    }

    // Only a node that has started needs a pause after it.
    let pause = permit.set_pause(Duration::ZERO);

    let no_socket = |error| no_socket(&error);
    let moved = choose_addresses(&vector.data)?;
    let mut sockets = Sockets::new(moved[&NODE], harness.log()).map_err(no_socket)?;
    for address in moved.values().filter(|address| **address != moved[&NODE]) {
        sockets.bind(*address).map_err(no_socket)?;
    }
    let barrier = sockets.bind((LOCALHOST, 0).into()).map_err(no_socket)?;
    let observer = sockets.bind((observer_host(), 0).into()).map_err(no_socket)?;

    let (setup, script, settings) = AttemptSetup::new(vector, &moved, barrier, observer)?;
    let settings = NodeSettings { readiness_address: Some(barrier_address(barrier)), ..settings };
    let process = Arc::clone(&sockets.process);

    std::thread::scope(|scope| {
        // The peers must answer the node's first probes, which can come before the node is ready.
        let start = move || {
            permit.set_pause(pause);
            let node =
                permit.hold_during(harness.overdue_after(), || harness.try_to_start(settings));
            process.get_or_init(|| node.clone().ok());
            node.map(drop)
        };
        let start = std::thread::Builder::new().spawn_scoped(scope, start).map_err(no_socket)?;

        // A node with seeds speaks first. Any other node waits for the player's PING.
        while !setup.seeds.is_empty() && !start.is_finished() && sockets.early.is_none() {
            sockets.early = sockets.receive(wall_ms() + START_CHECK_INTERVAL);
        }

        let join_start = |start: std::thread::ScopedJoinHandle<'_, _>| {
            start.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        };
        if sockets.early.is_some() {
            // The timeline has begun with that datagram, so the play cannot wait for the start.
            let result = play(&setup, &script, &mut sockets);
            join_start(start).map_err(|error| failed_after_first_datagram(error, &vector.data))?;
            return Ok(result);
        }

        match join_start(start) {
            Ok(()) => Ok(play(&setup, &script, &mut sockets)),
            Err(error) if sockets.receive(wall_ms()).is_some() => {
                Err(failed_after_first_datagram(error, &vector.data))
            }
            Err(error) => Err(not_started(error, &vector.data)),
        }
    })
}

/// On a system with one loopback address, such as macOS, the observer shares the peers' host.
fn observer_host() -> IpAddr {
    if can_send_from(OBSERVER_HOST).unwrap_or(false) { OBSERVER_HOST } else { LOCALHOST }
}

/// A node that has sent a datagram has accepted its settings, so it must keep running and answer.
fn failed_after_first_datagram(error: NotLaunched, script: &UdpTimeline) -> CaseError {
    match error.after_first_datagram() {
        NotLaunched::Silent(how) => {
            CaseError::violated("MGP1-LIV-001", "a PONG from a node that has probed its seeds", how)
        }
        error => not_started(error, script),
    }
}

/// Converts a failed start. Other cases report a node that does not start at all.
fn not_started(error: NotLaunched, script: &UdpTimeline) -> CaseError {
    let error = error.with_config(&script.config());
    match error {
        NotLaunched::NotOffered(reason) => CaseError::Skipped(reason),
        NotLaunched::Failed(why) => CaseError::Suite(why),
        NotLaunched::Crashed(exit) => crashed_at_start(&exit),
        NotLaunched::Ended(_) | NotLaunched::Silent(_) => {
            let settings = script.config();
            CaseError::Suite(format!(
                "the node does not start with the settings {settings}\n  {error}"
            ))
        }
    }
}

/// Returns a free address for each address of a timeline. The new addresses share hosts as the old
/// ones do, and have the same order, because the order decides about neighbors and holders.
fn choose_addresses(script: &UdpTimeline) -> Result<BTreeMap<SocketAddr, SocketAddr>, CaseError> {
    let addresses = script.addresses();
    let hosts = script.hosts().unwrap_or_default();
    let is_missing =
        |host: &&IpAddr| **host != LOCALHOST && !can_send_from(**host).unwrap_or(false);
    if let Some(host) = hosts.values().find(is_missing) {
        return Err(CaseError::Skipped(format!("this system does not send from {host}")));
    }

    let old_ports = BTreeSet::from_iter(addresses.iter().map(|address| address.port().to_string()));
    // The new ports all have five digits, so they have the same order as numbers and as text.
    let new_ports = old_ports.iter().map(|_| free_port((LOCALHOST, 0).into()));
    let new_ports: BTreeSet<u16> = new_ports.collect::<Result<_, _>>().map_err(CaseError::Suite)?;
    let ports = BTreeMap::from_iter(old_ports.into_iter().zip(new_ports));

    let mut moved = BTreeMap::new();
    for address in addresses {
        let host = hosts.get(&address.ip());
        let port = ports.get(&address.port().to_string());
        let (Some(host), Some(port)) = (host, port) else {
            return Err(CaseError::disturbed("enough free ports"));
        };
        moved.insert(address, SocketAddr::new(*host, *port));
    }
    Ok(moved)
}

/// The sockets of all peers. One thread serves them, because many timelines run at once.
struct Sockets {
    node: SocketAddr,
    /// The node once it is ready, or nothing if it has not started.
    process: Arc<OnceLock<Option<Arc<Node>>>>,
    log: DatagramLog,
    poll: Poll,
    events: Events,
    sockets: BTreeMap<SocketAddr, UdpSocket>,
    buffer: Vec<u8>,
    /// A datagram that arrived before the player began.
    early: Option<(SocketAddr, Vec<u8>)>,
    /// See [`Link::log_start`].
    log_start: Option<u64>,
}

impl Sockets {
    fn new(node: SocketAddr, log: DatagramLog) -> io::Result<Self> {
        let poll = Poll::new()?;
        let events = Events::with_capacity(1);
        Ok(Self {
            node,
            process: Arc::default(),
            log,
            poll,
            events,
            sockets: BTreeMap::new(),
            buffer: vec![0; 65_536],
            early: None,
            log_start: None,
        })
    }

    fn bind(&mut self, address: SocketAddr) -> io::Result<SocketAddr> {
        let mut socket = UdpSocket::bind(address)?;
        self.poll.registry().register(&mut socket, Token(0), Interest::READABLE)?;
        let address = socket.local_addr()?;
        self.sockets.insert(address, socket);
        Ok(address)
    }

    /// Returns a datagram of the node that is waiting at any socket, with that socket's address.
    fn next_datagram(&mut self) -> Option<(SocketAddr, Vec<u8>)> {
        self.sockets.iter().find_map(|(address, socket)| {
            loop {
                match socket.recv_from(&mut self.buffer) {
                    Ok((length, from)) if from == self.node => {
                        return Some((*address, self.buffer[..length].to_vec()));
                    }
                    // Other nodes may know this port, and Windows reports undelivered datagrams here.
                    Ok(_) => {}
                    Err(error) if error.kind() == io::ErrorKind::ConnectionReset => {}
                    Err(_) => return None,
                }
            }
        })
    }
}

impl Link for Sockets {
    fn wall(&self) -> u64 {
        wall_ms()
    }

    fn send(&mut self, from: SocketAddr, datagram: &[u8]) {
        self.log.note_input(&self.log.received(self.node, from, datagram));
        let socket = self.sockets.get(&from).ok_or_else(|| io::Error::other("no such peer"));
        if let Err(error) = socket.and_then(|socket| socket.send_to(datagram, self.node)) {
            self.log.add_send_error(format!("cannot send from {from}: {error}"));
        }
    }

    fn signal(&mut self, signal: Signal) {
        let Some(node) = self.process.wait() else { return };
        match signal {
            Signal::Terminate => _ = node.process().terminate(Duration::ZERO),
            Signal::Pause => node.process().suspend(),
            Signal::Resume => node.resume(),
        }
    }

    fn is_blocked(&self) -> bool {
        self.log.blocker().is_some()
    }

    fn log_start(&self) -> Option<u64> {
        self.log_start
    }

    fn has_exited(&self) -> bool {
        self.process.wait().as_ref().is_none_or(|node| !node.process().is_running())
    }

    fn receive(&mut self, until: u64) -> Option<(SocketAddr, Vec<u8>)> {
        if self.early.is_some() {
            return self.early.take();
        }

        loop {
            if let Some((to, datagram)) = self.next_datagram() {
                let decoded = oracle::decode(&sealed::readable(&datagram));
                let now = wall_ms();
                let logged = self.log.sent(self.node, to, &datagram, &decoded);
                self.log_start.get_or_insert(now.saturating_sub(logged.at_ms));
                return Some((to, datagram));
            }

            let left = until.saturating_sub(wall_ms()).min(BLOCKER_CHECK_INTERVAL);
            if left == 0 || self.is_blocked() {
                return None;
            }

            // An interrupted wait is simply repeated.
            let _ = self.poll.poll(&mut self.events, Some(Duration::from_millis(left)));
            if let Some(delay) = wall_ms().checked_sub(until) {
                let mut wakeups = lock(&WAKEUPS);
                wakeups.all += 1;
                if delay > LATE_WAKEUP {
                    wakeups.late += 1;
                }
            }
        }
    }
}
