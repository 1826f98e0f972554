//! The one way in which the suite ends its commands: SIGTERM, a grace period, and then SIGKILL.
//!
//! SIGKILL to a client such as `podman run` would leave the container running, so a client needs
//! time to relay SIGTERM. Podman relays each signal through a child process in its own group, and
//! stops relaying if that child dies. SIGTERM therefore goes to the group's leader first. Podman also
//! begins to relay only after its container has started, so a new client gets SIGTERM a little
//! later.
//!
//! A node that is known to be in its command's group gets no grace period, unless `--graceful-stop`
//! is set. Only a node that answers can show where it runs, so a node that hangs before the suite
//! has found that out gets SIGTERM and a grace period, as a client does.

use std::cell::LazyCell;
use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process, kill_process_group, test_kill_process_group};

use super::process_table::ProcessTable;
use super::reach::Reach;
use super::spawn;
use super::subject::Subject;
use crate::lock;

/// How long a killed process may keep its port before it counts as a survivor.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// The shortest and the longest pause between two looks at the groups.
const MIN_PAUSE: Duration = Duration::from_micros(200);
const MAX_PAUSE: Duration = Duration::from_millis(20);

/// After this time, a client gets signals even if its node has not answered yet.
const START_ALLOWANCE: Duration = Duration::from_secs(15);

/// A process group that the suite has started.
pub(super) struct Target {
    pub(super) leader: Pid,
    pub(super) subject: Subject,
    /// SIGCONT goes only to a paused group, because a client would relay that signal too.
    is_paused: AtomicBool,
    started: Instant,
    /// The age from which the group, if it is a client, can be expected to relay signals.
    relays_after: Mutex<Duration>,
}

impl Target {
    pub(super) fn new(leader: Pid, subject: Subject) -> Self {
        Self {
            leader,
            subject,
            is_paused: AtomicBool::new(false),
            started: Instant::now(),
            relays_after: Mutex::new(START_ALLOWANCE),
        }
    }

    /// Notes that the node has answered. The rest of a client's start takes longer on a busy machine,
    /// so the client gets half the time that it has needed so far.
    pub(super) fn note_answer(&self) {
        let age = self.started.elapsed();
        *lock(&self.relays_after) = age + age.min(START_ALLOWANCE) / 2;
    }

    /// Returns how long a signal has to wait, because it would only end a client that is starting.
    pub(super) fn signal_delay(&self) -> Duration {
        if !self.is_client() {
            return Duration::ZERO;
        }
        lock(&self.relays_after).saturating_sub(self.started.elapsed())
    }

    /// Returns the id of the group, which is the process id of its leader.
    pub(super) fn id(&self) -> u32 {
        self.leader.as_raw_pid().cast_unsigned()
    }

    pub(super) fn is_client(&self) -> bool {
        self.subject.reach.get() == Reach::Relayed
    }

    /// Sends SIGSTOP to the group, and returns whether the group has a process.
    pub(super) fn pause(&self) -> bool {
        self.is_paused.store(true, Ordering::SeqCst);
        self.signal_group(Signal::STOP)
    }

    pub(super) fn resume(&self) {
        if self.is_paused.swap(false, Ordering::SeqCst) {
            self.signal_group(Signal::CONT);
        }
    }

    pub(super) fn kill(&self) {
        self.signal_group(Signal::KILL);
    }

    /// Returns whether the group has no processes. A process counts until it has been reaped.
    pub(super) fn is_empty(&self) -> bool {
        test_kill_process_group(self.leader).is_err()
    }

    fn signal_group(&self, signal: Signal) -> bool {
        kill_process_group(self.leader, signal).is_ok()
    }
}

/// The ending of one or more process groups, which share a grace period.
pub(super) struct Termination<'a>(Vec<Ending<'a>>);

/// The progress of one group.
struct Ending<'a> {
    target: &'a Target,
    /// The address on which the node may still be listening afterward.
    listen: Option<SocketAddr>,
    stage: Stage,
}

/// How far SIGTERM has gone. A group only moves down this list, and can skip stages.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Unsignaled,
    LeaderSignaled,
    GroupSignaled,
    Exited,
}

impl Ending<'_> {
    /// Sends the first SIGTERM, unless the group is a client that is still starting.
    fn signal(&mut self, is_leaderless: bool) {
        let target = self.target;
        if !target.signal_delay().is_zero() && !target.is_empty() {
            return;
        }

        if is_leaderless || target.subject.reach.get() == Reach::Direct {
            self.signal_group();
        } else {
            // An error means that the leader has just exited.
            let _ = kill_process(target.leader, Signal::TERM);
            self.stage = Stage::LeaderSignaled;
        }
        // A paused process handles SIGTERM only after SIGCONT.
        target.resume();
    }

    fn signal_group(&mut self) {
        self.target.signal_group(Signal::TERM);
        self.stage = Stage::GroupSignaled;
    }
}

impl<'a> Termination<'a> {
    /// Sends SIGTERM. `has_leader_exited` must reap the leader.
    pub(super) fn begin(
        targets: impl IntoIterator<Item = &'a Target>,
        mut has_leader_exited: impl FnMut(&Target) -> bool,
    ) -> Self {
        let begin = |target: &'a Target| {
            let is_leaderless = has_leader_exited(target);
            // The port of a command that has exited earlier may have a new owner.
            let listen = if is_leaderless { None } else { target.subject.listen };
            let mut ending = Ending { target, listen, stage: Stage::Unsignaled };
            ending.signal(is_leaderless);
            ending
        };
        Self(targets.into_iter().map(begin).collect())
    }

    /// Waits until all groups have exited, or until the grace period is over. The period begins
    /// again whenever a client exits, because hundreds of clients may share the CPUs, and it does not
    /// run while a client is still starting.
    pub(super) fn wait(
        &mut self,
        grace_period: Duration,
        mut has_leader_exited: impl FnMut(&Target) -> bool,
    ) {
        let began = Instant::now();
        // The start of the current grace period.
        let mut since = Instant::now();
        loop {
            let table = LazyCell::new(ProcessTable::read);
            let is_gone = |target: &Target| {
                target.is_empty()
                    || table.as_ref().is_some_and(|table| table.has_only_zombies(target.id()))
            };
            for ending in self.0.iter_mut().filter(|ending| ending.stage != Stage::Exited) {
                let target = ending.target;
                let is_leaderless = has_leader_exited(target);
                // A wrapper script can exit without passing the signal on, or wait for its child.
                let is_groups_turn = is_leaderless || since.elapsed() >= grace_period / 2;

                if is_leaderless && is_gone(target) {
                    ending.stage = Stage::Exited;
                    if target.is_client() {
                        since = Instant::now();
                    }
                } else if ending.stage == Stage::Unsignaled {
                    ending.signal(is_leaderless);
                    since = Instant::now();
                } else if ending.stage == Stage::LeaderSignaled && is_groups_turn {
                    ending.signal_group();
                }
            }

            let have_all_exited = self.0.iter().all(|ending| ending.stage == Stage::Exited);
            if since.elapsed() >= grace_period || have_all_exited {
                return;
            }
            std::thread::sleep((began.elapsed() / 8).clamp(MIN_PAUSE, MAX_PAUSE));
        }
    }

    /// Kills the groups, and warns about each application that may have survived its command.
    pub(super) fn finish(self) {
        // Only an application that may run outside its group can survive the kill.
        let mut suspects = Vec::new();
        for ending in &self.0 {
            if ending.target.subject.reach.get() != Reach::Direct {
                let was_listening = ending.listen.is_some_and(is_in_use);
                suspects.push((ending, was_listening));
            }
        }

        for ending in &self.0 {
            ending.target.kill();
        }

        let deadline = Instant::now() + RELEASE_TIMEOUT;
        for (ending, was_listening) in suspects {
            let subject = &ending.target.subject;
            if was_listening && ending.listen.is_some_and(|listen| stays_in_use(listen, deadline)) {
                subject.warn_still_running();
            } else if !was_listening && ending.stage != Stage::Exited {
                subject.warn_killed();
            }
        }
    }
}

fn is_in_use(listen: SocketAddr) -> bool {
    let bound = spawn::while_paused(|| UdpSocket::bind(listen).map(drop));
    bound.is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
}

fn stays_in_use(listen: SocketAddr, deadline: Instant) -> bool {
    while is_in_use(listen) {
        if Instant::now() >= deadline {
            return true;
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    false
}
