//! How a case gets a node: it shares one with other cases, or starts its own.
//!
//! The methods that start a node differ in what a failed start means for the case. They all build
//! on `start`, which returns the launcher's error as it is. `adopt` gives that error its usual
//! meaning.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::UdpHarness;
use crate::implementation::node::exit::{Exit, ExitKind, Stage};
use crate::implementation::{NodeSettings, NotLaunched};
use crate::lock;
use crate::udp::nodes::free_address;
use crate::udp::{Node, Timeout};
use crate::verdict::{CaseError, Violation, WarningReason};
use crate::warnings::warn;

/// How long the peers get to read the last datagrams of a process that has exited.
const READING_TIME: Duration = Duration::from_millis(100);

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

impl UdpHarness<'_> {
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
        self.adopt(self.record_start(settings, |settings| self.nodes.shared(name, settings)))
    }

    /// Starts a node for this case alone. That costs time, so share one where you can.
    pub fn start_node(&self, settings: NodeSettings) -> Result<Arc<Node>, CaseError> {
        self.adopt(self.start(settings))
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
            result => self.adopt(result).map(Some),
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
            result => self.adopt(result).map(Some),
        }
    }

    /// Works like [`Self::start_node`], but skips the case if the node refuses an extreme setting of
    /// `config`, which names some of the settings as chapter 11 does.
    pub(crate) fn start_with_extremes(
        &self,
        settings: NodeSettings,
        config: &Value,
    ) -> Result<Arc<Node>, CaseError> {
        self.adopt(self.start(settings).map_err(|error| error.with_config(config)))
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
        let Some(exit) = exits.find(|exit| exit.is_abort() && exit.kind() == ExitKind::Refusal)
        else {
            return Ok(());
        };

        let expected =
            "a node that refuses an invalid option before it answers, or with an exit status";
        let last_lines = exit.message.as_deref().unwrap_or("it wrote nothing");
        let actual = format!("a crash or a late refusal: {exit}\n{last_lines}");
        let violation = Violation::proven("MGP1-ERR-004", expected, actual);
        Err(Violation { only_warns: Some(WarningReason::MayBeRefusal), ..violation }.into())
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
            result => self.adopt(result),
        }
    }

    /// Whether a process runs with these invalid settings, even if it answers nothing.
    pub fn is_started(&self, settings: NodeSettings) -> Result<bool, CaseError> {
        match self.start(settings).map_err(NotLaunched::with_invalid_settings) {
            Err(NotLaunched::Ended(_)) => Ok(false),
            Err(NotLaunched::Silent(_)) => Ok(true),
            result => self.adopt(result).map(|_| true),
        }
    }

    /// Reserves an address for a node whose seeds are peers, which must exist before the node starts.
    pub fn free_address(&self) -> Result<SocketAddr, CaseError> {
        free_address().map_err(CaseError::Suite)
    }

    fn start(&self, settings: NodeSettings) -> Result<Arc<Node>, NotLaunched> {
        let began = Instant::now();
        let has_seeds = !settings.seeds.is_empty();
        let error = match self.record_start(settings, |settings| self.nodes.start(settings)) {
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

    /// Runs `start`, and records how long it took and whether its process exited.
    fn record_start(
        &self,
        settings: NodeSettings,
        start: impl FnOnce(NodeSettings) -> Result<Arc<Node>, NotLaunched>,
    ) -> Result<Arc<Node>, NotLaunched> {
        if let Some(node) = lock(&self.only_node).clone() {
            return Ok(node);
        }

        let began = Instant::now();
        let started = start(settings.clone());
        let took = began.elapsed();
        *lock(&self.starting) += took;
        self.note_start(&settings, &started, took);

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

    /// Adds a node to the used nodes, or turns its failed start into the case's error.
    fn adopt(&self, started: Result<Arc<Node>, NotLaunched>) -> Result<Arc<Node>, CaseError> {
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
}
