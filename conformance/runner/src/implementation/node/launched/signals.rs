//! Pauses and stops a node's process with Unix signals.

use std::os::unix::process::ExitStatusExt;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::LaunchedProcess;
use crate::implementation::NodeProcess;
use crate::implementation::command::reach::{LEAVE_TIMEOUT, Reach};
use crate::implementation::node::exit::{Ending, ExitKind, Stage};
use crate::implementation::node::ready::answers_now;

/// How long a node may keep answering after SIGSTOP.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time between two checks whether a node has paused.
const PAUSE_POLL_INTERVAL: Duration = Duration::from_millis(20);

impl LaunchedProcess {
    /// Sends a signal, and returns the exit status if the process exits before the deadline.
    pub(super) fn signal_and_wait(&mut self, signal: Signal, deadline: Duration) -> Option<i32> {
        // If the process has already exited, only its status matters.
        if self.is_running() {
            let stage = if signal == Signal::INT { Stage::Interrupting } else { Stage::Stopping };
            self.expect_exit(stage);
            self.note(if signal == Signal::INT { "gets SIGINT" } else { "gets SIGTERM" });
            self.child.signal_leader(signal);
        }

        let status = self.child.wait_within(deadline)?;
        // As a shell reports it: 128 and the number of the signal.
        Some(status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0)))
    }

    /// Adds a signal to the steps of the test case that sends it.
    pub(super) fn note(&self, predicate: &str) {
        crate::journal::note(|| format!("the node at {} {predicate}", self.settings.address()));
    }

    /// Sends SIGSTOP to the group, and returns whether the node has stopped answering.
    pub(super) fn pause_and_confirm(&mut self) -> bool {
        if !self.is_running() || !self.child.pause() {
            return false;
        }
        self.note("is paused with SIGSTOP");

        // On a busy machine, a process takes a while to pause. A node outside the group, such as one
        // in a container, never pauses.
        let began = Instant::now();
        while answers_now(&self.settings) {
            if began.elapsed() > PAUSE_TIMEOUT {
                return false;
            }
            std::thread::sleep(PAUSE_POLL_INTERVAL);
        }
        true
    }

    /// Finds out how signals reach the node, unless the system or an earlier node has shown it. A
    /// client such as `docker run` can relay neither SIGKILL nor SIGSTOP, so the test uses SIGSTOP,
    /// which can be undone.
    ///
    /// The group stays paused, because a client in Python can miss a SIGTERM right after SIGCONT.
    pub(super) fn find_reach(&mut self) -> Reach {
        let is_unknown = self.shared.reach.get() == Reach::Unknown;
        if is_unknown && self.is_running() && answers_now(&self.settings) {
            if self.pause_and_confirm() {
                self.child.learn_reach(Reach::Direct);
            } else if self.is_running() {
                self.child.learn_reach(Reach::Relayed);
            }
        }
        self.shared.reach.get()
    }

    /// Lets the node run its exit handlers, and warns if it may not have finished them.
    pub(super) fn exit_gracefully(&mut self) {
        let began = Instant::now();
        // Many programs take a second signal as the order to exit at once.
        if self.is_told_to_exit() {
            self.child.wait_within(LEAVE_TIMEOUT);
        } else {
            let has_answered = self.stage == Stage::Running;
            let is_node_itself = self.find_reach() == Reach::Direct && self.child.is_leader_alone();
            self.expect_exit(Stage::Stopping);
            self.child.end(LEAVE_TIMEOUT);
            if has_answered && began.elapsed() < LEAVE_TIMEOUT {
                self.note_failed_shutdown(is_node_itself);
            } else if has_answered && self.was_killed() {
                self.shared.has_overdue_shutdown.store(true, Ordering::Relaxed);
            }
        }

        // A crash fails the run, so it needs no warning.
        if self.has_crashed() {
            return;
        }

        let problem = match self.child.try_wait() {
            Ok(Some(status)) if status.success() => return,
            Ok(Some(status)) if began.elapsed() < LEAVE_TIMEOUT => format!("ended with {status}"),
            _ => format!("was killed {} s later", LEAVE_TIMEOUT.as_secs()),
        };
        self.shared.unclean_exit.call_once(|| self.warn_about_unclean_exit(&problem));
    }

    /// Returns whether the process did not exit by itself after SIGTERM.
    fn was_killed(&mut self) -> bool {
        let status = self.child.try_wait().ok().flatten();
        status.is_none_or(|status| status.signal() == Some(Signal::KILL.as_raw()))
    }

    /// Records an exit with another status than 0, unless that status may be a wrapper's. SIGTERM
    /// ends a wrapper script whatever its node does.
    fn note_failed_shutdown(&mut self, is_node_itself: bool) {
        let Some(exit) = self.exit() else { return };
        self.has_failed_shutdown = match exit.kind() {
            ExitKind::FailedStop => true,
            ExitKind::Requested => is_node_itself && exit.ending != Ending::Success,
            _ => false,
        };
        if self.has_failed_shutdown {
            self.shared.first_failed_shutdown.get_or_init(|| exit);
        }
    }

    fn warn_about_unclean_exit(&self, problem: &str) {
        self.output.stderr.settle();
        crate::warnings::warn(
            "--graceful-stop needs a command that exits with status 0 on SIGTERM",
        );
        eprintln!(
            "  the node at {} got SIGTERM and {problem}\n  {}",
            self.address(),
            crate::text::printable(&self.output.describe().replace('\n', "\n  "))
        );
    }
}
