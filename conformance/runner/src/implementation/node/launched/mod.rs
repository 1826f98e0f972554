//! A node's process that the suite has started.
//!
//! The process is in one [`Stage`] at a time. It is `Starting` until its first answer, and then
//! `Running`. The suite changes the stage again just before it sends a signal that ends the
//! process, so the stage tells a requested exit from a crash.
//!
//! These methods of [`NodeProcess`] send the signals:
//!
//! | Method | Signal | Next stage |
//! |---|---|---|
//! | `pause`, `suspend` | SIGSTOP | unchanged |
//! | `resume` | SIGCONT | unchanged |
//! | `terminate` | SIGTERM | `Stopping` |
//! | `interrupt` | SIGINT | `Interrupting` |
//! | `kill` | SIGKILL, or first SIGTERM if the [`Reach`] requires it | `BeingKilled` |

mod output;
#[cfg(unix)]
mod signals;
mod start;

use std::net::SocketAddr;
use std::ops::Range;
use std::process::ExitStatus;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Once, OnceLock};
use std::time::{Duration, Instant};

use super::exit::{Ending, Exit, ExitKind, ExitList, Stage, classify};
use super::ports::is_taken;
use super::ready::{ReadinessProbe, answers_now};
use super::{NodeProcess, NodeSettings};
use crate::implementation::command::process_group::Group;
use crate::implementation::command::reach::{Reach, SharedReach};
use crate::implementation::command::tail::LineCounter;
use crate::implementation::shortage::{self, Shortage};
use crate::implementation::{Shutdown, memory};
use output::Output;

/// A process together with everything that it has started. Dropping it shuts the process down.
pub(super) struct LaunchedProcess {
    child: Group,
    settings: NodeSettings,
    output: Output,
    /// Waits for the node's first answer, and keeps what arrived meanwhile.
    probe: ReadinessProbe,
    shared: LauncherState,
    stage: Stage,
    resources: Resources,
    /// Set when the suite first sees that the process has exited.
    exit: Option<Arc<Exit>>,
    has_failed_shutdown: bool,
}

/// What all processes of one launcher have in common.
#[derive(Clone)]
#[cfg_attr(not(unix), allow(dead_code))]
pub(super) struct LauncherState {
    /// How signals reach the nodes.
    reach: SharedReach,
    pub(super) shutdown: Shutdown,
    /// Warns about the first node that does not shut down gracefully.
    unclean_exit: Arc<Once>,
    pub(super) first_failed_shutdown: Arc<OnceLock<Arc<Exit>>>,
    /// Whether a graceful stop has had to kill a node.
    pub(super) has_overdue_shutdown: Arc<AtomicBool>,
    pub(super) exits: Arc<ExitList>,
}

impl LauncherState {
    pub(super) fn new() -> Self {
        Self {
            reach: SharedReach::default(),
            shutdown: Shutdown::Kill,
            unclean_exit: Arc::new(Once::new()),
            first_failed_shutdown: Arc::default(),
            has_overdue_shutdown: Arc::default(),
            exits: Arc::default(),
        }
    }
}

/// The measurements that show whether a shortage on the machine has ended a process.
struct Resources {
    /// The largest size that was measured while the node started, in bytes.
    size: u64,
    /// When the process was last known to run.
    last_seen: Instant,
    /// [`memory::kills`] before the start.
    memory_kills: Option<u64>,
}

impl Resources {
    /// Measures the memory of the process and its descendants.
    fn measure(&mut self, child: &Group) {
        self.size = memory::size_of_tree(child.id()).max(self.size);
    }
}

impl LaunchedProcess {
    /// Notes that a signal is about to end the process.
    fn expect_exit(&mut self, stage: Stage) {
        self.settings.is_stopping.store(true, Ordering::SeqCst);
        self.stage = stage;
    }

    fn is_told_to_exit(&self) -> bool {
        matches!(self.stage, Stage::Stopping | Stage::Interrupting | Stage::BeingKilled)
    }

    /// Adds the exit to the launcher's list. Every process passes through here exactly once.
    fn record_exit(&mut self, status: ExitStatus, describe: impl Fn(&Self) -> String) -> Arc<Exit> {
        let ending = Ending::of(status);
        let mut shortage = None;
        let mut log = None;
        let mut message = None;
        // A run asks for thousands of exits, which need no explanation.
        if classify(self.stage, ending, None) != ExitKind::Requested {
            shortage = self.find_shortage(ending);
            self.output.settle();
            log = self.log();
            message = self.output.crash_message();
        }

        let exit = self.shared.exits.add(Exit {
            address: self.address(),
            node_id: self.settings.id.clone(),
            description: describe(self),
            log,
            message,
            stage: Mutex::new(self.stage),
            status: Some(status),
            ending,
            shortage,
        });
        if let ExitKind::Starved(shortage) = exit.kind() {
            shortage.record();
        }
        self.exit = Some(Arc::clone(&exit));
        exit
    }

    /// Returns what this process may have lacked when it exited.
    fn find_shortage(&mut self, ending: Ending) -> Option<Shortage> {
        let Resources { size, last_seen, memory_kills } = self.resources;
        let listen = self.settings.listen;

        if ending == Ending::Kill && memory::kills()? > memory_kills? {
            Some(Shortage::Memory(size))
        } else if ending != Ending::Success && Shortage::Threads.has_occurred_since(last_seen) {
            Some(Shortage::Threads)
        } else if !self.is_told_to_exit() && self.child.has_exited() && is_taken(listen) {
            Some(Shortage::Port(listen))
        } else {
            shortage::check_threads()
        }
    }

    /// Without signals, there is nothing that a client could fail to relay.
    #[cfg(not(unix))]
    fn find_reach(&mut self) -> Reach {
        Reach::Direct
    }
}

impl NodeProcess for LaunchedProcess {
    fn wait_until_signals_arrive(&self) {
        #[cfg(unix)]
        self.child.wait_until_signals_arrive();
    }

    fn address(&self) -> SocketAddr {
        self.settings.address()
    }

    fn is_running(&mut self) -> bool {
        self.exit().is_none()
    }

    #[cfg(unix)]
    fn terminate(&mut self, deadline: Duration) -> Option<i32> {
        self.signal_and_wait(rustix::process::Signal::TERM, deadline)
    }

    #[cfg(unix)]
    fn interrupt(&mut self, deadline: Duration) -> Option<i32> {
        self.signal_and_wait(rustix::process::Signal::INT, deadline)
    }

    #[cfg(not(unix))]
    fn terminate(&mut self, _deadline: Duration) -> Option<i32> {
        // This system has no SIGTERM, so a node that is still running would not exit later either.
        self.child.wait_within(Duration::ZERO)?.code()
    }

    /// Pauses the node, and resumes the group if the node keeps answering.
    #[cfg(unix)]
    fn pause(&mut self) -> bool {
        let is_paused = self.pause_and_confirm();
        if !is_paused {
            self.resume();
        }
        is_paused
    }

    /// Pauses the node without waiting for the effect.
    #[cfg(unix)]
    fn suspend(&mut self) {
        self.child.pause();
    }

    #[cfg(unix)]
    fn resume(&mut self) {
        self.note("gets SIGCONT");
        self.child.resume();
    }

    fn kill(&mut self) {
        let was_running = self.is_running();
        if was_running {
            self.expect_exit(Stage::BeingKilled);
        }

        let reach = self.find_reach();
        self.child.end(reach.grace_period());
        // Record the exit, because the process may have crashed just before the signal arrived.
        self.exit();

        // A node that still answers runs outside the group, although signals seemed to reach it.
        if reach == Reach::Direct && was_running && answers_now(&self.settings) {
            self.child.learn_reach(Reach::Relayed);
            self.child.warn_still_running();
        }
    }

    #[cfg(unix)]
    fn shut_down(&mut self) {
        if self.shared.shutdown == Shutdown::Graceful && self.is_running() {
            self.exit_gracefully();
        }
        self.kill();
    }

    fn failed_shutdown(&self) -> Option<Arc<Exit>> {
        self.exit.clone().filter(|_| self.has_failed_shutdown)
    }

    #[cfg(unix)]
    fn can_be_killed(&mut self) -> bool {
        let reach = self.find_reach();
        // `find_reach` can leave the group paused.
        self.child.resume();
        reach != Reach::Relayed
    }

    fn has_outlived_its_wrapper(&mut self) -> bool {
        const ATTEMPTS: usize = 3;
        self.is_told_to_exit()
            && !self.is_running()
            && (0..ATTEMPTS).any(|_| answers_now(&self.settings))
    }

    fn report_lines_to(&self, counter: &LineCounter) {
        self.output.report_lines_to(counter);
    }

    fn has_logged_key(&self) -> bool {
        self.output.has_had_key()
    }

    fn log(&self) -> Option<String> {
        self.log_around(None)
    }

    fn log_around(&self, moment: Option<Instant>) -> Option<String> {
        self.output.log_around(moment)
    }

    fn lines_during(&self, period: &Range<Instant>) -> Vec<(Instant, String)> {
        self.output.lines_during(period)
    }

    fn exit(&mut self) -> Option<Arc<Exit>> {
        if self.exit.is_some() {
            return self.exit.clone();
        }
        let Ok(Some(status)) = self.child.try_wait() else {
            self.resources.last_seen = Instant::now();
            return None;
        };

        let when = if self.is_told_to_exit() { " after a stop signal" } else { "" };
        Some(self.record_exit(status, |_| format!("the node's process exited ({status}){when}")))
    }

    fn has_exited_on_its_own(&mut self) -> bool {
        !self.is_told_to_exit() && !self.is_running()
    }

    fn first_answer(&self) -> Option<&serde_json::Value> {
        self.probe.first_answer.as_ref()
    }

    fn invalid_answer(&self) -> Option<Vec<u8>> {
        self.probe.invalid_answer.clone()
    }

    fn unexpected_exit(&mut self) -> Option<String> {
        self.exit().filter(|exit| exit.is_crash()).map(|exit| exit.to_string())
    }

    fn log_tail(&self) -> String {
        self.output.log_tail()
    }
}

impl Drop for LaunchedProcess {
    fn drop(&mut self) {
        self.shut_down();
    }
}
