//! What one case works with: nodes, peers, and a log of the datagrams between them.
//!
//! A [`UdpHarness`] serves one *attempt* at a case. The attempt is *blocked* once the failures of
//! other cases have made its result useless. A *control run* is a side experiment that tells
//! whether another bug explains the case's failure.

pub(super) mod attempt;
mod narration;
mod peers;
mod starts;
mod waiting;

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use super::order::InputOrder;
use super::{DatagramLog, Node, Nodes};
use crate::implementation::node::exit::Exit;
use crate::implementation::{Timing, shortage};
use crate::journal::{self, Journal, wording};
use crate::lock;
use crate::spec::requirements;
use crate::verdict::{CaseError, Violation};

pub(crate) use peers::can_send_from;
pub(crate) use starts::{crashed_at_start, unsupported_start};

/// The longest that a wait lasts before it checks whether it should end.
const MAX_PAUSE: Duration = Duration::from_millis(50);
/// The pause between two checks of a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Converts the error of a peer's socket, which is never the node's fault.
pub(super) fn no_socket(error: &io::Error) -> CaseError {
    shortage::note(error);
    CaseError::Suite(format!("no socket for a peer: {error}"))
}

/// The nodes and peers of one case.
pub struct UdpHarness<'a> {
    case: &'a str,
    nodes: &'a Nodes,
    log: DatagramLog,
    order: Arc<InputOrder>,
    /// The nodes that the case has started or shared.
    used: Mutex<Vec<Arc<Node>>>,
    /// The exits of the processes that never answered.
    failed_starts: Mutex<Vec<Arc<Exit>>>,
    /// The violations that a control run has put down to another bug.
    excused: Mutex<Vec<Violation>>,
    /// See [`Self::doubt_pass`].
    doubt: OnceLock<String>,
    /// How long the case has waited for nodes to start.
    starting: Mutex<Duration>,
    /// The node that stands for all others within [`Self::with_node`].
    only_node: Mutex<Option<Arc<Node>>>,
    timeout: Duration,
    /// See [`Self::ignore_stalls`].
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
            doubt: OnceLock::new(),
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
        match self.blocker() {
            Some(reason) => Err(CaseError::Skipped(reason)),
            None => Ok(()),
        }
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

    /// Returns the steps that the case has taken so far.
    pub(crate) fn journal(&self) -> &Journal {
        self.log.journal()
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
        requirements::find(requirement).is_some_and(|found| self.claims(&found.profile))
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

    /// Makes a control run. Its datagrams stay out of the case's report, but a crash or a proven
    /// violation counts like any other.
    pub(crate) fn control_run<T>(&self, control: impl FnOnce(&Self) -> T) -> T {
        let side_harness = Self::new(self.case, self.nodes);
        let result = journal::keep(side_harness.journal(), || control(&side_harness));

        self.log.adopt_proofs(&side_harness.log);
        let has_exited = |node: &Arc<Node>| node.process().has_exited_on_its_own();
        lock(&self.used).extend(side_harness.used_nodes().into_iter().filter(has_exited));
        lock(&self.failed_starts).append(&mut lock(&side_harness.failed_starts));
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

    /// Notes why a pass would prove nothing. The case goes on, and is skipped unless it fails.
    pub(crate) fn doubt_pass(&self, reason: String) {
        self.doubt.get_or_init(|| reason);
    }

    fn skip_if_doubted(&self) -> Result<(), CaseError> {
        self.doubt.get().map_or(Ok(()), |reason| Err(CaseError::Skipped(reason.clone())))
    }

    /// Returns whether an earlier attempt at this case did not pass.
    pub fn is_retry(&self) -> bool {
        self.nodes.is_retry
    }

    /// Lets this attempt count even if the suite has stalled. The rest of the case must depend only
    /// on a [`Timeout`](super::Timeout), which a stall extends.
    pub(crate) fn ignore_stalls(&self) {
        self.ignores_stalls.store(true, Ordering::Relaxed);
    }

    /// Records whether a part of the case's node is stuck, or the node is only slow. Load does not
    /// explain a stuck node.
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

    /// Runs `work`, in which the peers send and read without waiting for the earlier inputs. Use it
    /// for traffic whose order does not matter, and that has to keep its pace.
    pub(crate) fn in_any_order<T>(&self, work: impl FnOnce() -> T) -> T {
        self.order.suspended(work)
    }

    /// Runs `work`, which gets this node whenever it shares or starts a node, whatever the
    /// settings.
    pub(crate) fn with_node<T>(&self, node: &Arc<Node>, work: impl FnOnce() -> T) -> T {
        *lock(&self.only_node) = Some(Arc::clone(node));
        self.journal().note("the suite begins to repeat another case on this node".to_owned());
        let result = work();
        *lock(&self.only_node) = None;
        result
    }

    /// Changes the key file of a node. Until the node has read it, it uses its old keys.
    pub fn change_keys(&self, node: &Node, text: &str) {
        self.log.allow_all_keys(node.address);
        if let Some(key_file) = &node.key_file {
            key_file.write(text);
            let keys = wording::key_file(text);
            self.journal().note(format!("{} gives the node {keys}", key_file.replacement()));
        }
    }
}
