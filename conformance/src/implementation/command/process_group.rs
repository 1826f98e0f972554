//! Each process that the suite starts leads a process group. No group outlives the suite, even if
//! the suite is killed.
//!
//! A group can be a client such as `docker run`, whose node runs elsewhere. A client cannot relay
//! SIGKILL, so an interrupted suite sends SIGTERM first.

use std::collections::BTreeSet;
use std::io;
use std::ops::{Deref, DerefMut};
use std::process::{Child, Command, ExitStatus};
use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant};

#[cfg(unix)]
use rustix::process::{
    Pid, Signal, WaitOptions, kill_process_group, test_kill_process_group, waitpid,
};

use super::spawn;
#[cfg(unix)]
use super::watchdog::Watchdog;
use crate::lock;

/// How long a client gets to relay SIGTERM before it is killed.
#[cfg(unix)]
pub(crate) const RELAY_TIMEOUT: Duration = Duration::from_secs(1);

/// The running groups. They are process-wide state, because signals are too.
static GROUPS: LazyLock<Mutex<Groups>> = LazyLock::new(|| {
    Mutex::new(Groups {
        leaders: BTreeSet::new(),
        #[cfg(unix)]
        watchdog: Watchdog::start(),
    })
});

/// What to do before a signal ends the suite.
static LAST_ACT: Mutex<Option<LastAct>> = Mutex::new(None);

type LastAct = Box<dyn FnOnce() + Send>;

/// Runs `work`. If SIGINT, SIGTERM or SIGHUP arrives meanwhile, calls `last_act` before the suite
/// kills its processes and exits.
pub fn unless_interrupted<T>(
    last_act: impl FnOnce() + Send + 'static,
    work: impl FnOnce() -> T,
) -> T {
    *lock(&LAST_ACT) = Some(Box::new(last_act));
    let result = work();
    *lock(&LAST_ACT) = None;
    result
}

struct Groups {
    /// The process ids of the groups' leaders.
    leaders: BTreeSet<u32>,
    #[cfg(unix)]
    watchdog: Option<Watchdog>,
}

impl Groups {
    fn change<T>(&mut self, change: impl FnOnce(&mut BTreeSet<u32>) -> T) {
        change(&mut self.leaders);
        #[cfg(unix)]
        if let Some(watchdog) = &mut self.watchdog {
            watchdog.guard(&self.leaders);
        }
    }
}

/// A process and all processes that it starts. Dropping it kills them.
pub struct Group {
    child: Child,
    registered: Registered,
}

/// The leader's process id. It is forgotten when the group is killed, because the system can then
/// reuse it.
struct Registered(Option<u32>);

impl Group {
    /// Starts the command as the leader of a new group.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        #[cfg(unix)]
        {
            signals::watch();
            std::os::unix::process::CommandExt::process_group(command, 0);
        }
        // With this lock, no process starts while a signal ends the others.
        let mut groups = lock(&GROUPS);
        let child = spawn::child(command)?;
        let registered = Registered(Some(child.id()));
        groups.change(|leaders| leaders.insert(child.id()));
        Ok(Self { child, registered })
    }

    /// Kills the group and waits for its leader to exit.
    pub fn kill(&mut self) {
        self.registered.end();
        // An error means that it has ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Sends SIGTERM to the group, and waits for up to `limit` until all its processes have exited.
    #[cfg(unix)]
    pub(crate) fn terminate(&mut self, limit: Duration) {
        let Some(leader) = self.registered.0.and_then(pid) else { return };
        terminate_group(leader);
        poll(limit, || self.child.try_wait().ok().flatten().filter(|_| is_empty(leader)));
    }

    /// Returns whether all processes of the group have exited.
    pub(crate) fn has_exited(&mut self) -> bool {
        let has_exited = matches!(self.child.try_wait(), Ok(Some(_)));
        #[cfg(unix)]
        let has_exited = has_exited && self.registered.0.and_then(pid).is_none_or(is_empty);
        has_exited
    }

    /// Waits for the leader to exit. Returns `None` if it is still running after `limit`.
    pub fn wait_within(&mut self, limit: Duration) -> Option<ExitStatus> {
        poll(limit, || self.child.try_wait().ok().flatten())
    }
}

/// Calls `look` until it finds something, or until `limit` has passed.
fn poll<T>(limit: Duration, mut look: impl FnMut() -> Option<T>) -> Option<T> {
    let began = Instant::now();
    loop {
        let found = look();
        if found.is_some() || began.elapsed() >= limit {
            return found;
        }
        std::thread::sleep(Duration::from_millis(2));
    }
}

impl Deref for Group {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.child
    }
}

impl DerefMut for Group {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.child
    }
}

impl Registered {
    fn end(&mut self) {
        if let Some(leader) = self.0.take() {
            kill_group(leader);
            lock(&GROUPS).change(|leaders| leaders.remove(&leader));
        }
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        self.end();
    }
}

#[cfg(unix)]
fn pid(leader: u32) -> Option<Pid> {
    i32::try_from(leader).ok().and_then(Pid::from_raw)
}

#[cfg(unix)]
fn terminate_group(leader: Pid) {
    // A paused process handles SIGTERM only after SIGCONT. An error means that the group is empty.
    for signal in [Signal::TERM, Signal::CONT] {
        let _ = kill_process_group(leader, signal);
    }
}

/// Returns whether a group has no processes. A leader counts until it has been reaped.
#[cfg(unix)]
fn is_empty(leader: Pid) -> bool {
    test_kill_process_group(leader).is_err()
}

#[cfg(unix)]
fn kill_group(leader: u32) {
    // An error means that the group has no processes.
    if let Some(leader) = pid(leader) {
        let _ = kill_process_group(leader, Signal::KILL);
    }
}

#[cfg(not(unix))]
fn kill_group(_: u32) {}

/// Stops all groups, and ends the suite with that exit status.
#[cfg(unix)]
fn exit(status: i32) -> ! {
    // Both locks stay, so that no other thread finishes the run or starts a process.
    let mut last_act = lock(&LAST_ACT);
    if let Some(last_act) = last_act.take() {
        last_act();
    }
    let mut groups = lock(&GROUPS);
    let mut running = Vec::from_iter(groups.leaders.iter().copied().filter_map(pid));
    running.iter().copied().for_each(terminate_group);
    poll(RELAY_TIMEOUT, || {
        running.retain(|leader| {
            // An error means that the leader has already been reaped.
            let _ = waitpid(Some(*leader), WaitOptions::NOHANG);
            !is_empty(*leader)
        });
        running.is_empty().then_some(())
    });
    for leader in &groups.leaders {
        kill_group(*leader);
    }
    groups.change(BTreeSet::clear);
    std::process::exit(status)
}

#[cfg(unix)]
mod signals {
    use std::sync::{Once, mpsc};

    use tokio::signal::unix::{Signal, SignalKind, signal};

    /// Ends the suite and its processes on SIGINT, SIGTERM and SIGHUP.
    pub(super) fn watch() {
        static STARTED: Once = Once::new();
        STARTED.call_once(|| {
            let (ready_sender, ready) = mpsc::channel();
            std::thread::spawn(move || {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
                // Without a runtime, signals end only the suite.
                if let Ok(runtime) = runtime {
                    runtime.block_on(listen(&ready_sender));
                }
            });
            // Waiting fails at once if the thread could not create its runtime.
            let _ = ready.recv();
        });
    }

    async fn listen(ready_sender: &mpsc::Sender<()>) {
        let mut interrupt = signal(SignalKind::interrupt()).ok();
        let mut terminate = signal(SignalKind::terminate()).ok();
        let mut hangup =
            (!is_hangup_ignored()).then(|| signal(SignalKind::hangup()).ok()).flatten();
        let _ = ready_sender.send(());
        let received = tokio::select! {
            () = next(&mut interrupt) => SignalKind::interrupt(),
            () = next(&mut terminate) => SignalKind::terminate(),
            () = next(&mut hangup) => SignalKind::hangup(),
        };
        // A shell reports death by a signal as 128 plus the signal's number.
        super::exit(128 + received.as_raw_value());
    }

    async fn next(signal: &mut Option<Signal>) {
        match signal {
            Some(signal) => {
                signal.recv().await;
            }
            None => std::future::pending().await,
        }
    }

    /// Whether `nohup` started the suite. Only Linux shows this.
    fn is_hangup_ignored() -> bool {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        status
            .lines()
            .find_map(|line| line.strip_prefix("SigIgn:"))
            .and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok())
            .is_some_and(|mask| mask & 1 != 0)
    }
}
