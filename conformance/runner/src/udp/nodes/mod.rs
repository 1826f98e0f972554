//! The node processes of one run.
//!
//! A case either starts a [`Node`] of its own, or uses a *shared* node, which has a name and
//! outlives the case. On a busy machine, all timeouts and intervals of the nodes are multiplied by
//! a factor, the *slowdown*. A retry gets new [`Nodes`], and so shares no process with other cases.

mod start_history;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use self::start_history::StartHistory;
use super::blockers::{Blockers, Scope};
use super::timeouts::slowdown;
use super::{LOCALHOST, Timeout, TrafficCheckers, checker};
use crate::implementation::command::tail::LineCounter;
use crate::implementation::node::key_file::KeyFile;
use crate::implementation::node::process::free_port;
use crate::implementation::node::ready::{answers_at, connect};
use crate::implementation::node::silence::{SharedProcess, Silence, SilentProcess};
use crate::implementation::node::start_limit::STARTS;
use crate::implementation::{Launcher, NodeProcess, NodeSettings, NotLaunched, Timing, shortage};
use crate::lock;
use crate::oracle::Plain;
use crate::retry_policy::RetryPolicy;

/// The shared nodes that have the default settings. With `--target`, the target replaces them.
const DEFAULT_NODES: [&str; 2] = ["default", "vectors"];

/// How long a node that has fallen silent gets to answer or exit before the suite sets it aside.
pub(crate) const EXIT_TIME: Duration = Duration::from_secs(2);
/// How many of a silent node's peers the suite listens for. Each takes a socket.
const WATCHED_PEERS: usize = 16;

/// A running node process.
pub struct Node {
    process: SharedProcess,
    launcher: Arc<dyn Launcher>,
    settings: NodeSettings,
    /// A shared node passes this lock on to the node that replaces it.
    exclusive: Arc<Mutex<()>>,
    /// The watch over the process, once the node has been set aside.
    silence: OnceLock<Silence>,
    /// The addresses of its peers so far, oldest first.
    peers: Mutex<Vec<SocketAddr>>,
    /// Where it listens.
    pub address: SocketAddr,
    /// Its times.
    pub timing: Timing,
    /// Its keys.
    pub key_file: Option<KeyFile>,
}

impl Node {
    /// Its process.
    pub fn process(&self) -> MutexGuard<'_, Box<dyn NodeProcess>> {
        lock(&self.process)
    }

    /// Pauses the node. Returns false if that is not possible.
    pub fn pause(&self) -> bool {
        self.process().pause()
    }

    /// Resumes a node that was paused or suspended.
    pub fn resume(&self) {
        self.process().resume();
    }

    /// Counts the matching lines that the node writes from now on.
    pub(crate) fn count_lines(&self, is_match: fn(&str) -> bool) -> LineCounter {
        let counter = LineCounter::new(is_match);
        self.process().report_lines_to(&counter);
        counter
    }

    /// The settings with which it was started.
    pub(crate) fn settings(&self) -> &NodeSettings {
        &self.settings
    }

    /// Returns whether the node is set aside, or has exited on its own. An exit does not show while
    /// another thread uses the process, because that thread may wait for a long time.
    pub(super) fn is_gone(&self) -> bool {
        self.silence().is_some()
            || self.process.try_lock().is_ok_and(|mut process| process.has_exited_on_its_own())
    }

    /// Returns whether the node is running, and is not set aside.
    pub(crate) fn is_usable(&self) -> bool {
        self.silence().is_none() && self.process().is_running()
    }

    /// Lets a node that is about to crash do so, because a kill would hide the crash. Sets the node
    /// aside if it stays silent instead.
    pub(super) fn await_late_exit(&self) {
        self.set_aside_if_silent(EXIT_TIME);
    }

    /// Sets the node aside unless it answers a PING in time, so that no further case waits for it.
    pub(crate) fn set_aside_if_silent(&self, timeout: Duration) {
        if let Some(prober) = unanswered_prober(&self.settings, timeout, || self.is_usable()) {
            self.note_peer(prober);
            self.silence.get_or_init(|| Silence::watch(self.as_silent_process()));
        }
    }

    /// Waits until the node answers a PING or `is_over` returns true. Sets the node aside if it
    /// hangs instead.
    pub(crate) fn set_aside_if_hung(&self, is_over: impl Fn() -> bool) {
        if let Some(silence) = Silence::await_hang(self.as_silent_process(), is_over) {
            self.silence.get_or_init(|| silence);
        }
    }

    fn as_silent_process(&self) -> SilentProcess {
        SilentProcess {
            process: Arc::clone(&self.process),
            settings: self.settings.clone(),
            launcher: Arc::clone(&self.launcher),
            peers: lock(&self.peers).iter().rev().take(WATCHED_PEERS).copied().collect(),
        }
    }

    pub(super) fn note_peer(&self, address: SocketAddr) {
        lock(&self.peers).push(address);
    }

    /// Returns the watch over a node that is set aside.
    pub(crate) fn silence(&self) -> Option<&Silence> {
        self.silence.get()
    }

    /// Stops a node that is no longer needed. A node that is set aside is left to its watch.
    pub(super) fn shut_down(&self) {
        if self.silence().is_none() {
            self.process().shut_down();
        }
    }

    /// Locks the node for a case that would disturb other cases that also take this lock.
    pub fn exclusive(&self) -> MutexGuard<'_, ()> {
        lock(&self.exclusive)
    }
}

/// Sends PINGs until a node answers or exits, because a silent node may be crashing or leaving. If
/// the node stays silent until the timeout, returns the address from which the PINGs came.
pub(crate) fn unanswered_prober(
    settings: &NodeSettings,
    timeout: Duration,
    mut is_running: impl FnMut() -> bool,
) -> Option<SocketAddr> {
    let socket = connect(settings.address()).ok()?;
    let timeout = Timeout::after(timeout);
    while is_running() && !answers_at(&socket, settings) {
        if timeout.is_over() {
            return socket.local_addr().ok();
        }
        // A closed port makes the PING fail at once.
        Timeout::after(Duration::from_millis(10)).wait();
    }
    None
}

/// A node that cases share, once one of them has started it.
type Slot = Arc<Mutex<Option<Arc<Node>>>>;

/// Starts the nodes of an implementation. Cases share those that they leave intact.
pub struct Nodes {
    launcher: Arc<dyn Launcher>,
    slowdown: u64,
    /// The keys for nodes whose settings have none.
    key_file: Option<KeyFile>,
    /// The shared nodes by name. Each has its own lock, so that its start delays no other node.
    shared: Mutex<BTreeMap<&'static str, Slot>>,
    pub(crate) checkers: Arc<TrafficCheckers>,
    pub(crate) blockers: Arc<Blockers>,
    /// Every node that has been in `shared`, including those that have exited since.
    ever_shared: Mutex<Vec<Arc<Node>>>,
    /// The addresses of the node and the peer, for each peer so far.
    peers: Mutex<BTreeSet<(SocketAddr, SocketAddr)>>,
    /// Retries the cases that do not pass with these nodes.
    pub retries: RetryPolicy,
    history: Arc<StartHistory>,
    /// The ids of the cases that have found their node hung, in any attempt of the run.
    pub(super) hung_cases: Arc<Mutex<BTreeSet<String>>>,
    /// Whether the number of CPUs limits how many processes start at once.
    limits_starts: bool,
    /// Whether these nodes serve a retry.
    pub(super) is_retry: bool,
}

impl Nodes {
    /// Nodes of that launcher. On a busy machine all their times are longer.
    pub fn new(launcher: Arc<dyn Launcher>) -> Self {
        Self::with_slowdown(launcher, slowdown())
    }

    /// Nodes whose times are longer by this factor.
    pub fn with_slowdown(launcher: Arc<dyn Launcher>, slowdown: u64) -> Self {
        shortage::raise_file_limit();
        Self {
            launcher,
            slowdown,
            key_file: None,
            shared: Mutex::default(),
            checkers: Arc::default(),
            blockers: Arc::default(),
            ever_shared: Mutex::default(),
            peers: Mutex::default(),
            retries: RetryPolicy::default(),
            history: Arc::default(),
            hung_cases: Arc::default(),
            limits_starts: true,
            is_retry: false,
        }
    }

    /// Lets any number of processes start at once, which suits nodes that start quickly.
    #[must_use]
    pub fn starting_at_once(self) -> Self {
        Self { limits_starts: false, ..self }
    }

    /// Checks the datagrams of the nodes only against the requirements of these profiles.
    #[must_use]
    pub fn of_profiles(self, profiles: &[String]) -> Self {
        Self { checkers: Arc::new(TrafficCheckers::of_profiles(profiles)), ..self }
    }

    /// Gives all nodes encryption keys.
    #[must_use]
    pub fn with_keys(self) -> Self {
        Self { key_file: Some(KeyFile::new(&[0, 1])), ..self }
    }

    /// New nodes with another slowdown, for a case that is repeated alone.
    #[must_use]
    pub fn slower(&self, slowdown: u64) -> Self {
        Self {
            checkers: Arc::new(self.checkers.for_other_nodes()),
            key_file: self.key_file.clone(),
            blockers: Arc::clone(&self.blockers),
            history: Arc::clone(&self.history),
            hung_cases: Arc::clone(&self.hung_cases),
            limits_starts: self.limits_starts,
            is_retry: true,
            ..Self::with_slowdown(Arc::clone(&self.launcher), slowdown)
        }
    }

    /// New nodes for one attempt at a timeline, which brings its own permit to start.
    pub(crate) fn for_timeline(&self) -> Self {
        self.slower(1).starting_at_once()
    }

    /// The factor by which all times are longer than on an idle machine.
    pub fn slowdown(&self) -> u64 {
        self.slowdown
    }

    /// The times of a node with the usual settings.
    pub fn timing(&self) -> Timing {
        self.launcher.timing(&self.adapted(NodeSettings::default()))
    }

    pub(super) fn has_placeholder(&self, name: &str) -> bool {
        self.launcher.has_placeholder(name)
    }

    /// Whether all nodes have keys.
    pub fn have_keys(&self) -> bool {
        self.key_file.is_some()
    }

    /// How long a case waits for an event. A correct node needs much less.
    pub fn timeout(&self) -> Duration {
        const ROUNDS: u64 = 20;
        Duration::from_millis(ROUNDS * self.timing().gossip_interval)
    }

    /// Returns the nodes that cases have shared so far, including those that have exited.
    pub fn shared_so_far(&self) -> Vec<Arc<Node>> {
        lock(&self.ever_shared).clone()
    }

    /// Returns whether a node outlives an attempt, so that other cases can use it.
    pub(crate) fn is_shared(&self, node: &Arc<Node>) -> bool {
        !self.is_retry && lock(&self.ever_shared).iter().any(|shared| Arc::ptr_eq(shared, node))
    }

    /// Stops the shared nodes.
    pub(crate) fn finish(&self) {
        for node in self.shared_so_far() {
            node.await_late_exit();
            node.shut_down();
        }
    }

    /// Returns the launcher, which knows the exits of all nodes, including those of retries.
    pub(crate) fn launcher(&self) -> &dyn Launcher {
        &*self.launcher
    }

    /// Stops the shared nodes that no case is using. The next case that needs one starts it again.
    pub(crate) fn stop_idle_shared(&self) {
        let slots = Vec::from_iter(lock(&self.shared).values().cloned());
        for slot in slots.iter().filter_map(|slot| slot.try_lock().ok()) {
            // Only the slot and `ever_shared` refer to an idle node.
            if let Some(node) = slot.as_ref().filter(|node| Arc::strong_count(node) == 2) {
                node.shut_down();
            }
        }
    }

    /// Opens a socket at an address that no earlier peer of the node has had. The system reuses
    /// ports, and the node would take the new peer for the member that it knows at that address.
    pub(super) fn new_peer_socket(&self, host: IpAddr, node: SocketAddr) -> io::Result<UdpSocket> {
        // These sockets stay open, so that the system does not offer their ports again.
        let mut known = Vec::new();
        loop {
            let socket = UdpSocket::bind((host, 0))?;
            if lock(&self.peers).insert((node, socket.local_addr()?)) {
                return Ok(socket);
            }
            known.push(socket);
        }
    }

    /// Starts a node, on a free port if the settings have none.
    pub fn start(&self, settings: NodeSettings) -> Result<Arc<Node>, NotLaunched> {
        self.start_with_lock(settings, Arc::default())
    }

    fn start_with_lock(
        &self,
        settings: NodeSettings,
        exclusive: Arc<Mutex<()>>,
    ) -> Result<Arc<Node>, NotLaunched> {
        let mut settings = self.adapted(settings);
        if settings.listen.port() == 0 {
            settings.listen = free_address().map_err(NotLaunched::Failed)?;
        }
        let timing = self.launcher.timing(&settings);
        settings.is_stopping = Arc::default();

        self.checkers.add(settings.address(), checker::of(&*self.launcher, &settings));
        let process = self.launch(&settings)?;
        if let Some(answer) = process.first_answer()
            && let Some(checker) = self.checkers.of(settings.address())
        {
            lock(&checker).note_first_answer(answer);
        }

        Ok(Arc::new(Node {
            process: Arc::new(Mutex::new(process)),
            launcher: Arc::clone(&self.launcher),
            exclusive,
            silence: OnceLock::new(),
            peers: Mutex::default(),
            address: settings.address(),
            timing,
            key_file: settings.key_file.clone(),
            settings,
        }))
    }

    fn launch(&self, settings: &NodeSettings) -> Result<Box<dyn NodeProcess>, NotLaunched> {
        if !self.limits_starts {
            return self.launch_now(settings);
        }
        let _turn = self.history.queue_for_permit(settings);
        let permit = STARTS.acquire();
        permit.hold_during(self.overdue_after(), || self.launch_now(settings))
    }

    /// Returns how long one start may keep other starts waiting, if there is a limit.
    pub(super) fn overdue_after(&self) -> Option<Duration> {
        self.launcher.overdue_after()
    }

    fn launch_now(&self, settings: &NodeSettings) -> Result<Box<dyn NodeProcess>, NotLaunched> {
        if let Some(reason) = self.blockers.of(Scope::All) {
            return Err(NotLaunched::NotOffered(reason.clone()));
        }
        self.history.launch(settings, || self.launcher.launch(settings))
    }

    /// Returns whether nodes without keys answer, but every node with keys has stayed silent.
    pub(super) fn fails_only_with_keys(&self) -> bool {
        self.history.fails_only_with_keys()
    }

    /// Applies the keys and the slowdown of this run to the settings of a case.
    fn adapted(&self, mut settings: NodeSettings) -> NodeSettings {
        if settings.key_file.is_none() && self.key_file.is_some() {
            settings.key_file.clone_from(&self.key_file);
            // A node with keys that accepts version 0 must accept plaintext (MGP1-SEA-018).
            settings.plain = if settings.legacy { Plain::Accept } else { Plain::Refuse };
        }

        let slower = |factor: u64| NodeSettings {
            gossip_interval_ms: settings.gossip_interval_ms * factor,
            dead_retention_ms: settings.dead_retention_ms.map(|time| time * factor),
            ..settings.clone()
        };
        // Times without a placeholder keep their defaults, which limits how slow a node can be.
        let is_valid = |settings: &NodeSettings| {
            self.launcher.timing(settings).too_short_for(settings.gossip_interval_ms).is_none()
        };
        let slowest_valid = (2..=self.slowdown).rev().map(slower).find(is_valid);
        slowest_valid.unwrap_or(settings)
    }

    /// The shared node of that name. The first case that needs it starts it, and so does the first
    /// one after its process ended.
    pub fn shared(
        &self,
        name: &'static str,
        settings: NodeSettings,
    ) -> Result<Arc<Node>, NotLaunched> {
        // With `--target`, all nodes with the default settings are the target.
        let (name, settings) = match self.launcher.running() {
            Some((id, listen)) if DEFAULT_NODES.contains(&name) => {
                (DEFAULT_NODES[0], NodeSettings { id, listen, ..settings })
            }
            _ => (name, settings),
        };

        let slot = Arc::clone(lock(&self.shared).entry(name).or_default());
        let mut slot = lock(&slot);
        if let Some(node) = &*slot
            && node.is_usable()
        {
            return Ok(Arc::clone(node));
        }

        let exclusive = slot.as_ref().map_or_default(|node| Arc::clone(&node.exclusive));
        let node = slot.insert(self.start_with_lock(settings, exclusive)?);
        lock(&self.ever_shared).push(Arc::clone(node));
        Ok(Arc::clone(node))
    }
}

/// A loopback address on which nothing listens.
pub(super) fn free_address() -> Result<SocketAddr, String> {
    free_port((LOCALHOST, 0).into()).map(|port| (LOCALHOST, port).into())
}
