//! What one case works with: nodes, peers, and a log of the datagrams between them.

pub(super) mod attempt;

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};

use serde_json::Value;

use super::nodes::free_address;
use super::order::InputOrder;
use super::{DatagramLog, LOCALHOST, Node, Nodes, Pacer, ReceivedDatagram, Timeout, UdpPeer};
use crate::checks::expect;
use crate::implementation::node::exit::{Exit, ExitKind, Stage};
use crate::implementation::node::ready::host_toward;
use crate::implementation::{NodeSettings, NotLaunched, Timing, shortage};
use crate::lock;
use crate::spec::message::wall_ms;
use crate::spec::requirements;
use crate::verdict::{CaseError, Violation};
use crate::warnings::warn;

/// How long [`UdpHarness::join`] waits before it checks again.
const RETRY: Duration = Duration::from_millis(50);
/// How long the peers get to read the last datagrams of a process that has exited.
const READING_TIME: Duration = Duration::from_millis(100);

/// Whether datagrams can have this source address. macOS and Wine have only one loopback address.
pub(crate) fn can_send_from(host: IpAddr) -> io::Result<bool> {
    let (sender, receiver) = (shortage::bind((host, 0))?, shortage::bind((LOCALHOST, 0))?);
    receiver.set_read_timeout(Some(Duration::from_secs(1)))?;
    sender.send_to(&[0], receiver.local_addr()?)?;
    Ok(receiver.recv_from(&mut [0])?.1.ip() == host)
}

pub(super) fn no_socket(error: &io::Error) -> CaseError {
    shortage::note(error);
    CaseError::Suite(format!("no socket for a peer: {error}"))
}

/// Skips a case whose node has failed to do something that its command need not support.
pub(crate) fn unsupported_start(error: &NotLaunched, task: &str) -> CaseError {
    if let NotLaunched::Crashed(exit) = error {
        exit.correct_stage(Stage::Starting, Stage::OptionalStart);
        if exit.kind() != ExitKind::ToleratedCrash {
            return crashed_at_start(exit);
        }
        warn(&format!(
            "the node crashes when it has to {task}; make it exit with an error instead"
        ));
    }
    CaseError::Skipped(format!("the node does not {task}"))
}

/// Ends a case whose node has crashed before it answered.
pub(crate) fn crashed_at_start(exit: &Exit) -> CaseError {
    let expected = "a node that starts, or that exits with an error message";
    Violation::proven("MGP1-ERR-004", expected, exit.to_string()).into()
}

/// The host from which peers reach a node.
fn host_for(node: SocketAddr) -> IpAddr {
    match node.ip() {
        IpAddr::V4(host) if host.is_loopback() => LOCALHOST,
        IpAddr::V6(host) if host.is_loopback() => host.into(),
        _ => host_toward(node),
    }
}

/// The nodes and peers of one case.
pub struct UdpHarness<'a> {
    case: &'a str,
    nodes: &'a Nodes,
    log: DatagramLog,
    order: Arc<InputOrder>,
    used: Mutex<Vec<Arc<Node>>>,
    /// The exits of the processes that never answered.
    failed_starts: Mutex<Vec<Arc<Exit>>>,
    /// The violations that a control run has put down to another bug.
    excused: Mutex<Vec<Violation>>,
    starting: Mutex<Duration>,
    /// The node that stands for all others within [`Self::with_node`].
    only_node: Mutex<Option<Arc<Node>>>,
    timeout: Duration,
    ignores_stalls: AtomicBool,
}

impl<'a> UdpHarness<'a> {
    /// A harness for the case with that id.
    pub fn new(case: &'a str, nodes: &'a Nodes) -> Self {
        let log = DatagramLog::new(Arc::clone(&nodes.checkers))
            .with_blockers(Arc::clone(&nodes.blockers));
        Self {
            case,
            nodes,
            log,
            order: Arc::new(InputOrder::new(nodes.slowdown())),
            used: Mutex::default(),
            failed_starts: Mutex::default(),
            excused: Mutex::default(),
            starting: Mutex::default(),
            only_node: Mutex::default(),
            timeout: nodes.timeout(),
            ignores_stalls: AtomicBool::new(false),
        }
    }

    /// Shortens the time that the case waits for each event to a quarter.
    pub fn with_short_timeouts(self) -> Self {
        Self { timeout: self.timeout / 4, ..self }
    }

    /// Returns why the failures of other cases have ended this attempt early, if they have.
    pub(crate) fn blocker(&self) -> Option<String> {
        self.log.blocker()
    }

    /// Ends a loop that waits for no datagram, once the attempt is blocked.
    pub(crate) fn ensure_unblocked(&self) -> Result<(), CaseError> {
        self.blocker().map(CaseError::Skipped).map_or(Ok(()), Err)
    }

    /// Returns what the [history](crate::oracle::model::history) has found so far.
    pub fn history_violations(&self) -> Vec<Violation> {
        let mut violations = self.log.violations();
        violations.retain(|violation| violation.history_check.is_some());
        violations
    }

    /// The factor by which the nodes' timers are longer than usual.
    pub(crate) fn slowdown(&self) -> u64 {
        self.nodes.slowdown()
    }

    pub(super) fn log(&self) -> DatagramLog {
        self.log.clone()
    }

    /// Returns the nodes that the case has started or shared so far.
    pub fn used_nodes(&self) -> Vec<Arc<Node>> {
        lock(&self.used).clone()
    }

    /// The times of a node with the usual settings.
    pub fn timing(&self) -> Timing {
        self.nodes.timing()
    }

    /// Whether the implementation claims this profile.
    pub fn claims(&self, profile: &str) -> bool {
        self.log.claims(profile)
    }

    /// Returns whether the implementation claims the profile of a requirement.
    pub(crate) fn applies(&self, requirement: &str) -> bool {
        requirements::find(requirement).is_some_and(|it| self.claims(&it.profile))
    }

    /// Returns whether the node's command has this placeholder.
    pub(crate) fn has_placeholder(&self, name: &str) -> bool {
        self.nodes.has_placeholder(name)
    }

    /// Skips a case because the parameter of this timing placeholder has kept its default.
    pub(crate) fn skip_for_default_of(&self, placeholder: &str) -> CaseError {
        // Without `{gossip_interval_ms}`, the other timing placeholders get their defaults too.
        let missing =
            if self.has_placeholder(placeholder) { "gossip_interval_ms" } else { placeholder };
        CaseError::Skipped(format!("the command has no {{{missing}}}"))
    }

    /// Returns how long one start may keep other starts waiting, if there is a limit.
    pub(super) fn overdue_after(&self) -> Option<Duration> {
        self.nodes.overdue_after()
    }

    /// Returns whether a requirement applies to the node and the traffic checker has not checked it,
    /// so that only an assertion of the case can check it.
    pub(crate) fn must_be_asserted(&self, requirement: &str) -> bool {
        self.applies(requirement) && !self.log.checked().contains(requirement)
    }

    /// Creates a [`Pacer`] for deadlines that a busy machine must not make the node miss.
    pub fn pacer(&self, node: &Node) -> Result<Pacer, CaseError> {
        let peer =
            self.bind(host_for(node.address), "pacer", node.address, self.log.in_background())?;
        peer.stop_answering();
        Ok(Pacer::new(peer, node.timing.gossip_interval, self.timeout()))
    }

    /// Makes a control run. Its datagrams stay out of the case's report, but a crash or a proven
    /// violation counts like any other.
    pub(crate) fn control_run<T>(&self, control: impl FnOnce(&Self) -> T) -> T {
        let aside = Self::new(self.case, self.nodes);
        let result = control(&aside);
        self.log.adopt_proofs(&aside.log);
        let has_exited = |node: &Arc<Node>| node.process().has_exited_on_its_own();
        lock(&self.used).extend(aside.used_nodes().into_iter().filter(has_exited));
        lock(&self.failed_starts).append(&mut lock(&aside.failed_starts));
        result
    }

    /// Skips a case whose failure a control run has put down to another bug. The reports keep the
    /// violation as not confirmed.
    pub(crate) fn excuse(&self, error: CaseError, reason: String) -> CaseError {
        if let CaseError::Violated(violation) = error {
            if violation.is_certain() {
                return CaseError::Violated(violation);
            }
            lock(&self.excused).push(*violation);
        }
        CaseError::Skipped(reason)
    }

    /// Returns the violations that [`Self::excuse`] has set aside.
    pub(crate) fn excused(&self) -> Vec<Violation> {
        lock(&self.excused).clone()
    }

    /// Returns whether an earlier attempt at this case did not pass.
    pub fn is_retry(&self) -> bool {
        self.nodes.is_retry
    }

    /// Lets this attempt count even if the suite has stalled. The rest of the case must depend only
    /// on a [`Timeout`], which a stall extends.
    pub(crate) fn ignore_stalls(&self) {
        self.ignores_stalls.store(true, Ordering::Relaxed);
    }

    /// Records whether the case's node hangs or is only slow. Load does not explain a hang.
    pub(crate) fn set_hung(&self, has_hung: bool) {
        let mut cases = lock(&self.nodes.hung_cases);
        if has_hung {
            cases.insert(self.case.to_owned());
        } else {
            cases.remove(self.case);
        }
    }

    /// Returns the last value of [`Self::set_hung`], even if an earlier attempt has set it.
    pub(crate) fn has_hung(&self) -> bool {
        lock(&self.nodes.hung_cases).contains(self.case)
    }

    /// Whether all nodes have keys.
    pub fn has_keys(&self) -> bool {
        self.nodes.have_keys()
    }

    /// How long to wait for an event. A correct node needs much less.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Waits for something that a correct node does at once, for a quarter of the usual timeout.
    pub fn wait_briefly(&self, mut condition: impl FnMut() -> bool) -> bool {
        let timeout = Timeout::after(self.timeout() / 4);
        while !condition() {
            if timeout.is_over() || self.blocker().is_some() {
                return false;
            }
            std::thread::sleep(RETRY / 10);
        }
        true
    }

    /// Checks a condition until it holds. Returns false after a timeout.
    pub fn wait_until(
        &self,
        condition: impl FnMut() -> Result<bool, CaseError>,
    ) -> Result<bool, CaseError> {
        self.wait_longer(Duration::ZERO, condition)
    }

    /// Waits like [`Self::wait_until`] for an event that a correct node delays by up to `delay`.
    pub fn wait_longer(
        &self,
        delay: Duration,
        mut condition: impl FnMut() -> Result<bool, CaseError>,
    ) -> Result<bool, CaseError> {
        let timeout = Timeout::after(delay + self.timeout());
        while !timeout.is_over() {
            self.ensure_unblocked()?;
            if condition()? {
                return Ok(true);
            }
            std::thread::sleep(RETRY / 10);
        }
        Ok(false)
    }

    /// Runs `work`, in which the peers send and read without waiting for the earlier inputs. Use it
    /// for traffic whose order does not matter, and that has to keep its pace.
    pub(crate) fn in_any_order<T>(&self, work: impl FnOnce() -> T) -> T {
        self.order.suspended(work)
    }

    /// Runs `work`, which gets this node whenever it shares or starts a node, whatever the
    /// settings.
    pub(crate) fn with_node<T>(&self, node: &Arc<Node>, work: impl FnOnce() -> T) -> T {
        *lock(&self.only_node) = Some(Arc::clone(node));
        let result = work();
        *lock(&self.only_node) = None;
        result
    }

    /// Sleeps for this many milliseconds.
    pub(crate) fn sleep_ms(&self, millis: u64) {
        self.sleep_until(wall_ms() + millis);
    }

    /// Sleeps until the wall clock shows that many milliseconds.
    pub fn sleep_until(&self, wall: u64) {
        while wall_ms() < wall && self.blocker().is_none() {
            let pause = RETRY.min(Duration::from_millis(wall.saturating_sub(wall_ms())));
            let due = Instant::now() + pause;
            std::thread::sleep(pause);
            self.log.note_delay(due.elapsed());
        }
    }

    /// Calls `action` once per `period` while `work` runs, however long `work` waits for the node.
    pub(crate) fn repeating<T>(
        &self,
        period: Duration,
        action: impl Fn() + Send,
        work: impl FnOnce() -> T,
    ) -> T {
        let (working, finished) = mpsc::channel::<()>();
        std::thread::scope(|scope| {
            scope.spawn(move || {
                let mut due = Instant::now();
                loop {
                    action();
                    self.log.note_delay(due.elapsed());
                    due = Instant::now() + period;
                    if finished.recv_timeout(period) != Err(mpsc::RecvTimeoutError::Timeout) {
                        return;
                    }
                }
            });
            let result = work();
            drop(working);
            result
        })
    }

    /// The node that most cases share. It has no seeds: peers contact it.
    pub fn shared_node(&self) -> Result<Arc<Node>, CaseError> {
        self.shared_node_with("default", NodeSettings::default())
    }

    /// The node for cases that conclude something from a missing heartbeat or recent entry. A node
    /// may leave out what does not fit (chapter 7), and the usual shared node has too many members
    /// and entries. With `--target`, there is no other node.
    pub(crate) fn uncrowded_node(&self) -> Result<Arc<Node>, CaseError> {
        match self.shared_node_with("uncrowded", NodeSettings::default()) {
            Err(CaseError::Skipped(_)) => self.shared_node(),
            node => node,
        }
    }

    /// Another node that cases share. The same name must always have the same settings.
    pub fn shared_node_with(
        &self,
        name: &'static str,
        settings: NodeSettings,
    ) -> Result<Arc<Node>, CaseError> {
        self.keep(self.timed(|| self.nodes.shared(name, settings)))
    }

    /// Changes the key file of a node. Until the node has read it, it uses its old keys.
    pub fn change_keys(&self, node: &Node, text: &str) {
        self.log.allow_all_keys(node.address);
        if let Some(key_file) = &node.key_file {
            key_file.write(text);
        }
    }

    /// Starts a node for this case alone. That costs time, so share one where you can.
    pub fn start_node(&self, settings: NodeSettings) -> Result<Arc<Node>, CaseError> {
        self.keep(self.start(settings))
    }

    /// Works like [`Self::start_node`], but lets the case decide what a failed start means.
    pub fn try_to_start(&self, settings: NodeSettings) -> Result<Arc<Node>, NotLaunched> {
        self.start(settings).inspect(|node| lock(&self.used).push(Arc::clone(node)))
    }

    /// Starts a node with settings that it may refuse: then its process ends before it answers.
    ///
    /// # Errors
    /// That it did not start for another reason.
    pub fn start_unless_refused(
        &self,
        settings: NodeSettings,
    ) -> Result<Option<Arc<Node>>, CaseError> {
        match self.start(settings).map_err(NotLaunched::with_invalid_settings) {
            Err(NotLaunched::Ended(_)) => Ok(None),
            result => self.keep(result).map(Some),
        }
    }

    /// Works like [`Self::start_unless_refused`] for valid settings that a node may dislike. An abort
    /// stays a crash, because it can come from using these settings as well as from refusing them.
    pub(crate) fn start_unless_declined(
        &self,
        settings: NodeSettings,
    ) -> Result<Option<Arc<Node>>, CaseError> {
        match self.start(settings) {
            Err(NotLaunched::Ended(_)) => Ok(None),
            result => self.keep(result).map(Some),
        }
    }

    /// Works like [`Self::start_node`], but skips the case if the node refuses an extreme setting of
    /// `config`, which names some of the settings as chapter 11 does.
    pub(crate) fn start_with_extremes(
        &self,
        settings: NodeSettings,
        config: &Value,
    ) -> Result<Arc<Node>, CaseError> {
        self.keep(self.start(settings).map_err(|error| error.with_config(config)))
    }

    /// Returns whether the node has exited without crashing. A case that asks this accepts such an
    /// exit as the node's way to refuse its settings.
    pub fn has_refused(&self, node: &Node) -> bool {
        let mut process = node.process();
        let Some(exit) = process.exit() else { return false };
        exit.correct_stage(Stage::Running, Stage::InvalidStart);
        !exit.is_crash()
    }

    /// Warns if a node has answered and then [refused](Self::has_refused) its settings by aborting,
    /// because a failed assertion looks the same.
    pub(crate) fn warn_about_late_abort(&self) -> Result<(), CaseError> {
        let mut exits = self.used_nodes().into_iter().filter_map(|node| node.process().exit());
        let Some(exit) = exits.find(|it| it.is_abort() && it.kind() == ExitKind::Refusal) else {
            return Ok(());
        };
        let expected =
            "a node that refuses an invalid option before it answers, or with an exit status";
        let last_lines = exit.message.as_deref().unwrap_or("it wrote nothing");
        let actual = format!("a crash or a late refusal: {exit}\n{last_lines}");
        let violation = Violation::proven("MGP1-ERR-004", expected, actual);
        Err(Violation { may_be_refusal: true, ..violation }.into())
    }

    /// Starts a node without the timing placeholders. Skips the case if the node needs them.
    pub fn start_with_default_timing(
        &self,
        settings: NodeSettings,
    ) -> Result<Arc<Node>, CaseError> {
        match self.start(NodeSettings { has_default_timing: true, ..settings }) {
            Err(
                error @ (NotLaunched::Ended(_) | NotLaunched::Crashed(_) | NotLaunched::Silent(_)),
            ) => Err(unsupported_start(&error, "start without its timing flags")),
            result => self.keep(result),
        }
    }

    /// Whether a process runs with these invalid settings, even if it answers nothing.
    pub fn is_started(&self, settings: NodeSettings) -> Result<bool, CaseError> {
        match self.start(settings).map_err(NotLaunched::with_invalid_settings) {
            Err(NotLaunched::Ended(_)) => Ok(false),
            Err(NotLaunched::Silent(_)) => Ok(true),
            result => self.keep(result).map(|_| true),
        }
    }

    /// Reserves an address for a node whose seeds are peers, which must exist before the node starts.
    pub fn free_address(&self) -> Result<SocketAddr, CaseError> {
        free_address().map_err(CaseError::Suite)
    }

    fn start(&self, settings: NodeSettings) -> Result<Arc<Node>, NotLaunched> {
        let (began, has_seeds) = (Instant::now(), !settings.seeds.is_empty());
        let error = match self.timed(|| self.nodes.start(settings)) {
            Ok(node) => return Ok(node),
            Err(error) => error,
        };
        // A node can probe its seeds before it answers the launcher's PING.
        if has_seeds && let Some(exit) = error.exit() {
            Timeout::after(READING_TIME).wait();
            if self.log.has_heard(exit.address, began) {
                return Err(error.after_first_datagram());
            }
        }
        Err(error)
    }

    fn timed(
        &self,
        start: impl FnOnce() -> Result<Arc<Node>, NotLaunched>,
    ) -> Result<Arc<Node>, NotLaunched> {
        if let Some(node) = lock(&self.only_node).clone() {
            return Ok(node);
        }
        let (began, started) = (Instant::now(), start());
        *lock(&self.starting) += began.elapsed();
        if let Err(error) = &started
            && let Some(exit) = error.exit()
        {
            lock(&self.failed_starts).push(Arc::clone(exit));
        }
        started
    }

    /// Returns how long the case has waited for nodes to start, which is not its own time.
    pub(crate) fn time_for_starts(&self) -> Duration {
        *lock(&self.starting)
    }

    fn keep(&self, started: Result<Arc<Node>, NotLaunched>) -> Result<Arc<Node>, CaseError> {
        let node = started.map_err(|error| match error {
            NotLaunched::NotOffered(what) => CaseError::Skipped(what),
            NotLaunched::Silent(why) if self.nodes.fails_only_with_keys() => {
                let expected = "an answer to a PING that is sealed with the node's first key";
                let why = why.lines().next().unwrap_or_default();
                CaseError::violated(
                    "MGP1-SEA-009",
                    expected,
                    format!("it answers only without keys; {why}"),
                )
            }
            NotLaunched::Crashed(exit) => crashed_at_start(&exit),
            NotLaunched::Ended(_) | NotLaunched::Silent(_) | NotLaunched::Failed(_) => {
                CaseError::Suite(format!("the node did not start: {error}"))
            }
        })?;
        lock(&self.used).push(Arc::clone(&node));
        Ok(node)
    }

    /// A peer that has not sent anything yet. It answers the probes of the node at that address.
    pub fn peer(&self, id: &str, node: SocketAddr) -> Result<UdpPeer, CaseError> {
        self.peer_on(host_for(node), id, node)
    }

    /// A peer whose traffic is neither checked nor kept in order, for a case that overloads a node.
    pub(crate) fn unchecked_peer(&self, id: &str, node: &Node) -> Result<UdpPeer, CaseError> {
        let log = DatagramLog::new(Arc::default());
        let peer = self.bind(host_for(node.address), id, node.address, log)?;
        peer.configure(|behaviour| behaviour.key = node.key_file.is_some().then_some(0));
        Ok(peer)
    }

    /// A peer that answers no probes.
    pub fn silent_peer(&self, id: &str, node: SocketAddr) -> Result<UdpPeer, CaseError> {
        let peer = self.peer(id, node)?;
        peer.stop_answering();
        Ok(peer)
    }

    /// Returns whether the node is on 127.0.0.1, and this system lacks one of these loopback hosts.
    /// A case must then do with ports, or be skipped.
    pub(crate) fn lacks_hosts(&self, hosts: &[Ipv4Addr], node: &Node) -> bool {
        let is_missing = |host: &Ipv4Addr| !can_send_from((*host).into()).unwrap_or(false);
        node.address.ip() == LOCALHOST && hosts.iter().any(is_missing)
    }

    /// A peer on another loopback host. The case is skipped on systems that have only one.
    pub fn peer_on(&self, host: IpAddr, id: &str, node: SocketAddr) -> Result<UdpPeer, CaseError> {
        if host.is_loopback() && !node.ip().is_loopback() {
            return Err(CaseError::Skipped("the node must be on the host of the suite".to_owned()));
        }
        if host.is_loopback() && host != host_for(node) && !can_send_from(host).unwrap_or(false) {
            return Err(CaseError::Skipped(format!("this system does not send from {host}")));
        }
        let mut peer = self.bind(host, id, node, self.log.clone())?;
        peer.follow(&self.order);
        Ok(peer)
    }

    fn bind(
        &self,
        host: IpAddr,
        id: &str,
        node: SocketAddr,
        log: DatagramLog,
    ) -> Result<UdpPeer, CaseError> {
        let socket = self.nodes.new_peer_socket(host, node);
        let bound = socket.and_then(|it| UdpPeer::new(id, it, node, self.timeout(), log));
        let mut peer = bound.map_err(|error| no_socket(&error))?;
        if let Some(node) = lock(&self.used).iter().rfind(|used| used.address == node) {
            peer.stop_waiting_after_exit_of(node);
            peer.configure(|behaviour| behaviour.cluster.clone_from(&node.settings().cluster));
        }
        Ok(peer)
    }

    /// Creates a peer, and waits until it is a member of the node.
    pub fn join_member(&self, id: &str, node: &Node) -> Result<UdpPeer, CaseError> {
        let peer = self.peer(id, node.address)?;
        self.join(&peer)?;
        Ok(peer)
    }

    /// Creates a member for each id, and stops at the first peer that cannot join.
    pub fn join_members(&self, ids: &[&str], node: &Node) -> Result<Vec<UdpPeer>, CaseError> {
        ids.iter().map(|id| self.join_member(id, node)).collect()
    }

    /// Waits until a peer is a member: the node probes each new sender, and the peer answers.
    pub fn join(&self, peer: &UdpPeer) -> Result<(), CaseError> {
        let seen = peer.received_count();
        let mut is_member = peer.ask_if_member()?;
        // The first answer cannot have heartbeats yet, so waiting for it must not use up the time.
        let timeout = Timeout::after(self.timeout());
        while !is_member && !timeout.is_over() {
            // The peer has answered a probe by the time the probe is visible here.
            peer.wait_within(seen, RETRY, ReceivedDatagram::is_probe);
            std::thread::sleep(RETRY / 10);
            is_member = peer.ask_if_member()?;
        }
        // A node sends GOSSIPs only to members, so a GOSSIP after its PING shows that the peer joined.
        let received = peer.received_since(seen);
        let mut after_ping = received.iter().skip_while(|message| message.kind() != "PING");
        let gets_gossip = after_ping.any(|message| message.kind() == "GOSSIP");
        let no_heartbeats = "an answer without `heartbeats`";
        expect("MGP1-LIV-002", "`heartbeats` in the answer to a GOSSIP of a member")
            .that(is_member || !gets_gossip, no_heartbeats)?;
        expect("MGP1-LIV-005", "a PING to a new sender after its GOSSIP")
            .that(is_member || received.iter().any(ReceivedDatagram::is_probe), "no probe")?;
        let expected = "a sender that answered a PING to be a member, so the next answer to its \
            GOSSIP has `heartbeats`";
        expect("MGP1-LIV-003", expected).that(is_member, no_heartbeats)
    }
}
