//! Node processes over UDP.

pub(crate) mod exit;
pub mod key_file;
mod launched;
mod past_starts;
pub mod placeholders;
mod ports;
pub mod process;
pub(crate) mod ready;
pub mod running;
pub(crate) mod silence;
pub(crate) mod start_limit;

use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use std::time::Instant;

use serde_json::Value;

use crate::implementation::command::tail::LineCounter;
use crate::oracle::{Keyring, Plain};
use crate::spec::parameters::scaled;
use crate::spec::settings::permitted_refusal;
pub use exit::Exit;
use exit::{ExitKind, Stage};
use key_file::KeyFile;

/// Starts processes of the implementation under test.
pub trait Launcher: Send + Sync {
    /// Starts a node and returns once it can receive datagrams.
    ///
    /// # Errors
    /// [`NotLaunched`], with no process left behind.
    fn launch(&self, settings: &NodeSettings) -> Result<Box<dyn NodeProcess>, NotLaunched>;

    /// Returns the timeouts and intervals that a node with these settings really has. Those for
    /// which the command has no placeholder keep their defaults.
    fn timing(&self, settings: &NodeSettings) -> Timing;

    /// Returns whether the node's command has this placeholder.
    fn has_placeholder(&self, _name: &str) -> bool {
        false
    }

    /// Returns the time after which a start has probably hung, if earlier starts show that.
    fn overdue_after(&self) -> Option<Duration> {
        None
    }

    /// Returns how long a new process may take to answer, if this launcher starts processes.
    fn start_timeout(&self) -> Option<Duration> {
        None
    }

    /// Returns the exit of the first node whose [shutdown has failed](NodeProcess::failed_shutdown).
    fn failed_shutdown(&self) -> Option<Arc<Exit>> {
        None
    }

    /// Returns whether a graceful stop has had to kill a node that did not exit in time.
    fn has_overdue_shutdown(&self) -> bool {
        false
    }

    /// Returns every crash of this launcher's nodes so far, oldest first.
    fn crashes(&self) -> Vec<Arc<Exit>> {
        Vec::new()
    }

    /// The id and the address of the only node, if this launcher cannot start others.
    fn running(&self) -> Option<(String, SocketAddr)> {
        None
    }
}

/// Why a node did not start.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotLaunched {
    /// The command lacks a placeholder that the case needs.
    #[error("{0}")]
    NotOffered(String),
    /// The process refused its settings.
    #[error("{0}")]
    Ended(Arc<Exit>),
    /// The process crashed before it answered.
    #[error("{0}")]
    Crashed(Arc<Exit>),
    /// The process kept running without answering. The text has its command and output.
    #[error("{0}")]
    Silent(String),
    /// The suite could not start a process: what it tried, and why that failed.
    #[error("{0}")]
    Failed(String),
}

impl NotLaunched {
    fn of(exit: Arc<Exit>) -> Self {
        match exit.kind() {
            ExitKind::Starved(shortage) => Self::Failed(format!("{shortage}\n  {exit}")),
            ExitKind::Crash | ExitKind::ToleratedCrash => Self::Crashed(exit),
            ExitKind::Refusal | ExitKind::Requested | ExitKind::FailedStop => Self::Ended(exit),
        }
    }

    /// Returns the exit of the process, if that is why the start has failed.
    pub(crate) fn exit(&self) -> Option<&Arc<Exit>> {
        match self {
            Self::Ended(exit) | Self::Crashed(exit) => Some(exit),
            Self::NotOffered(_) | Self::Silent(_) | Self::Failed(_) => None,
        }
    }

    /// Notes that the process had settings which it may refuse as invalid.
    pub(crate) fn with_invalid_settings(self) -> Self {
        let Some(exit) = self.exit() else { return self };
        exit.correct_stage(Stage::Starting, Stage::InvalidStart);
        Self::of(Arc::clone(exit))
    }

    /// Turns an exit before the first datagram into a reason to skip the case, if the process had
    /// an extreme setting. `config` has its settings under the names of chapter 11.
    pub(crate) fn with_config(self, config: &Value) -> Self {
        let Some(reason) = permitted_refusal(config) else { return self };
        match self.with_invalid_settings() {
            Self::Ended(exit) => Self::NotOffered(format!("{reason}\n  {exit}")),
            error => error,
        }
    }

    /// Notes that a peer has received a datagram from the process, which had therefore started.
    pub(crate) fn after_first_datagram(self) -> Self {
        let Some(exit) = self.exit() else { return self };
        exit.correct_stage(Stage::Starting, Stage::Running);
        Self::of(Arc::clone(exit))
    }
}

/// The timeouts and intervals of a node under test, in milliseconds (chapter 11).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// `gossipInterval`.
    pub gossip_interval: u64,
    /// `suspectTimeout`.
    pub suspect_timeout: u64,
    /// `failureTimeout`.
    pub failure_timeout: u64,
    /// `verifyTimeout`.
    pub verify_timeout: u64,
    /// `reconnectInterval`.
    pub reconnect_interval: u64,
    /// `deadRetention`.
    pub dead_retention: u64,
    /// `syncInterval`.
    pub sync_interval: u64,
}

impl Timing {
    /// Scales all default timeouts and intervals to this `gossipInterval`.
    pub fn scaled(gossip_interval: u64) -> Self {
        Self {
            gossip_interval,
            suspect_timeout: scaled("suspectTimeout", gossip_interval),
            failure_timeout: scaled("failureTimeout", gossip_interval),
            verify_timeout: scaled("verifyTimeout", gossip_interval),
            reconnect_interval: scaled("reconnectInterval", gossip_interval),
            dead_retention: scaled("deadRetention", gossip_interval),
            sync_interval: scaled("syncInterval", gossip_interval),
        }
    }

    /// Returns the placeholder of a time that is too short for a node with this `gossipInterval`.
    ///
    /// A shorter interval only saves time, but some cases need a long one to act between two ticks.
    /// The other times must be in the ranges of chapter 11.
    pub fn too_short_for(&self, gossip_interval: u64) -> Option<&'static str> {
        let own = self.gossip_interval;
        let checks = [
            ("gossip_interval_ms", own >= gossip_interval),
            ("suspect_timeout_ms", self.suspect_timeout > own),
            ("failure_timeout_ms", self.failure_timeout > self.suspect_timeout),
            ("verify_timeout_ms", self.verify_timeout >= own),
            ("reconnect_interval_ms", self.reconnect_interval >= own),
            ("sync_interval_ms", self.sync_interval >= own),
        ];
        checks.into_iter().find(|(_, is_long_enough)| !is_long_enough).map(|(name, _)| name)
    }
}

/// The settings of a node process.
#[derive(Debug, Clone)]
pub struct NodeSettings {
    /// Node id.
    pub id: String,
    /// Address to listen on; the launcher chooses a free port when the port is 0.
    pub listen: SocketAddr,
    /// Address at which others reach it, if it is not `listen`.
    pub advertise: Option<SocketAddr>,
    /// Seed addresses.
    pub seeds: Vec<SocketAddr>,
    /// Cluster name.
    pub cluster: String,
    /// `gossipInterval`; the other times follow from it ([`Launcher::timing`]).
    pub gossip_interval_ms: u64,
    /// `deadRetention`, if it does not follow from `gossip_interval_ms`.
    pub dead_retention_ms: Option<u64>,
    /// Which timeouts of failure detection are longer than usual.
    pub patience: Patience,
    /// `syncInterval` as a multiple of `gossipInterval`, if it differs from the usual one.
    pub sync_intervals: Option<u64>,
    /// Whether the timing placeholders are omitted, so that the node uses its own defaults.
    pub has_default_timing: bool,
    /// All timeouts and intervals, if they must be exactly these. The fields above do not count then.
    pub exact_timing: Option<Timing>,
    /// The `address` in the PINGs that wait for its start, if it must not probe their source.
    pub readiness_address: Option<SocketAddr>,
    /// Its own lease (chapter 18), in milliseconds.
    pub lease_ms: Option<u64>,
    /// Whether it receives version 0 (chapter 9).
    pub legacy: bool,
    /// Entries that it writes at its start.
    pub set: Vec<(String, Value)>,
    /// Registrations that it writes at its start.
    pub register: Vec<(String, Value)>,
    /// Its metadata.
    pub metadata: Vec<(String, Value)>,
    /// Further values of `{set}` or `{metadata}`, by placeholder. Their JSON need not be valid.
    pub texts: Vec<(&'static str, String)>,
    /// Parameters of chapter 11 that a case needs, by the names of their placeholders.
    pub limits: Vec<(&'static str, u64)>,
    /// Its keys (chapter 15).
    pub key_file: Option<KeyFile>,
    /// What it does with plain datagrams if it has keys.
    pub plain: Plain,
    /// The process sets this before it tells the node to stop.
    pub is_stopping: Arc<AtomicBool>,
    /// A case sets this once it no longer needs the node's first answer. The start then fails as if
    /// its time were over.
    pub is_start_canceled: Arc<AtomicBool>,
}

/// How long a node waits for a silent member. A case that does not test failure detection uses long
/// timeouts, so that a busy machine cannot make its peers SUSPECT or DEAD.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Patience {
    /// The timeouts are in the proportions of the defaults.
    Usual,
    /// `suspectTimeout` and `failureTimeout` are ten times as long.
    Long,
    /// Only `failureTimeout` is ten times as long.
    LongWhileSuspect,
}

impl NodeSettings {
    /// The default settings with [`Patience::Long`].
    pub fn patient() -> Self {
        Self { patience: Patience::Long, ..Self::default() }
    }

    /// Where the suite reaches the node. If it listens on all addresses, that is its advertised
    /// address, unless a datagram to that address would leave this host.
    pub(crate) fn address(&self) -> SocketAddr {
        match self.advertise {
            Some(advertised) if self.listen.ip().is_unspecified() => {
                if advertised.ip().is_loopback() {
                    advertised
                } else {
                    (Ipv4Addr::LOCALHOST, self.listen.port()).into()
                }
            }
            _ => self.listen,
        }
    }

    /// The keys in its key file, if it has a valid one.
    pub fn keyring(&self) -> Option<Keyring> {
        let keyring = self.key_file.as_ref()?.keyring()?;
        Some(Keyring { plain: self.plain, ..keyring })
    }
}

impl Default for NodeSettings {
    /// A node `iut` on a free port of 127.0.0.1, with short rounds and no seeds.
    fn default() -> Self {
        Self {
            id: "iut".to_owned(),
            listen: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
            advertise: None,
            seeds: Vec::new(),
            cluster: String::new(),
            gossip_interval_ms: 100,
            dead_retention_ms: None,
            patience: Patience::Usual,
            sync_intervals: None,
            has_default_timing: false,
            exact_timing: None,
            readiness_address: None,
            lease_ms: None,
            legacy: false,
            set: Vec::new(),
            register: Vec::new(),
            metadata: Vec::new(),
            texts: Vec::new(),
            limits: Vec::new(),
            key_file: None,
            plain: Plain::Refuse,
            is_stopping: Arc::default(),
            is_start_canceled: Arc::default(),
        }
    }
}

/// A running node process. Dropping it [shuts it down](Self::shut_down).
pub trait NodeProcess: Send {
    /// Returns the address on which the node listens.
    fn address(&self) -> SocketAddr;

    /// Returns whether the node is still running.
    fn is_running(&mut self) -> bool;

    /// Sends SIGTERM, so that the node leaves. Returns the exit status, or `None` if the node is
    /// still running after the deadline.
    fn terminate(&mut self, deadline: Duration) -> Option<i32>;

    /// Works like [`terminate`](Self::terminate), but sends SIGINT if the system has it.
    fn interrupt(&mut self, deadline: Duration) -> Option<i32> {
        self.terminate(deadline)
    }

    /// Kills the node, so that it sends no leave message. Unless the node
    /// [can be killed](Self::can_be_killed), it gets SIGTERM instead.
    fn kill(&mut self);

    /// Stops a node that is no longer needed, in a way on which no test case depends.
    fn shut_down(&mut self) {
        self.kill();
    }

    /// Returns the node's exit, if the node has answered the SIGTERM of
    /// [`shut_down`](Self::shut_down) with another status than 0.
    fn failed_shutdown(&self) -> Option<Arc<Exit>> {
        None
    }

    /// Waits until a signal would be sent at once. Call this before you time a reaction to a signal.
    fn wait_until_signals_arrive(&self) {}

    /// Returns whether SIGKILL would reach the node. A client such as `docker run` cannot relay it.
    fn can_be_killed(&mut self) -> bool {
        true
    }

    /// Returns whether the node still answers although a signal from the suite has ended the process
    /// that the suite started, which was therefore only a wrapper.
    fn has_outlived_its_wrapper(&mut self) -> bool {
        false
    }

    /// Pauses the node with SIGSTOP. Returns false if that is not possible.
    fn pause(&mut self) -> bool {
        false
    }

    /// Sends SIGSTOP without checking that the node has paused, which takes time.
    fn suspend(&mut self) {}

    /// Resumes the node with SIGCONT.
    fn resume(&mut self) {}

    /// Returns the node's recent output for a message, or a sentence that says there is none.
    fn log_tail(&self) -> String;

    /// Shows each further line of the node's output to the counter.
    fn report_lines_to(&self, _counter: &LineCounter) {}

    /// Returns whether the node has written one of the suite's encryption keys.
    fn has_logged_key(&self) -> bool {
        false
    }

    /// Returns the first and last lines of the node's output, if it wrote anything.
    fn log(&self) -> Option<String> {
        None
    }

    /// Works like [`log`](Self::log), but adds the lines around a moment.
    fn log_around(&self, _moment: Option<Instant>) -> Option<String> {
        self.log()
    }

    /// Returns the lines of output that were read in a period, each with its time.
    fn lines_during(&self, _period: &Range<Instant>) -> Vec<(Instant, String)> {
        Vec::new()
    }

    /// Returns how the node's process has exited, if it has.
    fn exit(&mut self) -> Option<Arc<Exit>> {
        None
    }

    /// Returns the few lines of output that explain a crash.
    fn crash_message(&mut self) -> Option<String> {
        self.exit().filter(|exit| exit.is_crash())?.message.clone()
    }

    /// Returns whether the node's [exit](Self::exit) is a crash.
    fn has_crashed(&mut self) -> bool {
        self.exit().is_some_and(|exit| exit.is_crash())
    }

    /// Returns whether the node is known to have exited without being told to. Never waits.
    fn has_exited_on_its_own(&mut self) -> bool {
        false
    }

    /// Returns the PONG that showed that the node had started.
    fn first_answer(&self) -> Option<&Value> {
        None
    }

    /// Returns an invalid datagram that the node sent before its first valid answer.
    fn invalid_answer(&self) -> Option<Vec<u8>> {
        None
    }

    /// Returns what the node's own process lacked, if it has exited for that reason.
    fn fatal_shortage(&mut self) -> Option<super::shortage::Shortage> {
        let ExitKind::Starved(shortage) = self.exit()?.kind() else { return None };
        Some(shortage)
    }

    /// Describes how the node has crashed, if it has.
    fn unexpected_exit(&mut self) -> Option<String> {
        (!self.is_running()).then(|| "the node is no longer running".to_owned())
    }
}
