//! Each process that the suite starts leads a process group. No group outlives the suite, even if
//! the suite is killed. The module `termination` describes how a group is ended.

#[cfg(unix)]
use std::collections::BTreeMap;
use std::io;
use std::ops::{Deref, DerefMut};
use std::process::{Child, Command, ExitStatus};
#[cfg(unix)]
use std::sync::{Arc, LazyLock};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

#[cfg(unix)]
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitOptions, kill_process, waitid, waitpid,
};

use super::process_table::ProcessTable;
use super::reach::Reach;
#[cfg(unix)]
use super::reach::{LEAVE_TIMEOUT, RELAY_TIMEOUT};
use super::spawn;
#[cfg(unix)]
use super::subject;
use super::subject::Subject;
#[cfg(unix)]
use super::termination::{Target, Termination};
#[cfg(unix)]
use super::watchdog::Watchdog;
use crate::lock;

/// Says why a command for which [`Group::waits_for_terminal`] holds cannot go on, and what to do.
pub(crate) const NO_TERMINAL: &str = "tried to use the terminal, probably to ask for a password, \
    but the suite runs it in the background; let it run without a prompt, as with ssh-agent";

/// The running groups. They are process-wide state, because signals are too.
#[cfg(unix)]
static GROUPS: LazyLock<Mutex<Groups>> =
    LazyLock::new(|| Mutex::new(Groups { running: BTreeMap::new(), watchdog: Watchdog::start() }));

/// What to do before a signal ends the suite.
static LAST_ACT: Mutex<Option<LastAct>> = Mutex::new(None);

/// The status with which a signal is ending the suite.
static SIGNAL_STATUS: OnceLock<i32> = OnceLock::new();

/// Returns the status with which the suite exits, once a signal has arrived.
pub(crate) fn signal_status() -> Option<i32> {
    SIGNAL_STATUS.get().copied()
}

type LastAct = Box<dyn FnOnce() + Send>;

/// Runs `work`. If SIGINT, SIGTERM or SIGHUP arrives meanwhile, calls `last_act` before the suite
/// kills its processes and exits.
pub fn unless_interrupted<T>(
    last_act: impl FnOnce() + Send + 'static,
    work: impl FnOnce() -> T,
) -> T {
    *lock(&LAST_ACT) = Some(Box::new(last_act));
    #[cfg(unix)]
    signals::watch();
    let result = work();
    *lock(&LAST_ACT) = None;
    result
}

#[cfg(unix)]
struct Groups {
    /// The groups by their ids.
    running: BTreeMap<u32, Arc<Target>>,
    watchdog: Option<Watchdog>,
}

#[cfg(unix)]
impl Groups {
    fn update_watchdog(&mut self) {
        if let Some(watchdog) = &mut self.watchdog {
            watchdog.guard(self.running.values().map(Arc::as_ref));
        }
    }
}

/// A process and all processes that it starts. Dropping it kills them.
pub struct Group {
    child: Child,
    subject: Subject,
    #[cfg(unix)]
    registered: Registered,
}

/// The group as a target for signals. It is forgotten when the group is killed, because the system
/// can then reuse its id.
#[cfg(unix)]
struct Registered(Option<Arc<Target>>);

impl Group {
    /// Starts the command as the leader of a new group.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        let program = command.get_program().to_string_lossy().into_owned();
        Self::spawn_for(command, Subject { command: program, ..Subject::default() })
    }

    /// Kills the group and waits for its leader to exit.
    pub fn kill(&mut self) {
        #[cfg(unix)]
        self.registered.end();
        // An error means that the leader has exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Sends SIGTERM, waits for up to `grace_period` until the group has exited, and kills it. Warns
    /// if its application may still be running elsewhere. Without a grace period, only kills.
    pub(crate) fn end(&mut self, grace_period: Duration) {
        self.end_with(grace_period, || ());
    }

    /// Returns whether all processes of the group have exited.
    pub(crate) fn has_exited(&mut self) -> bool {
        let has_exited = matches!(self.child.try_wait(), Ok(Some(_)));
        #[cfg(unix)]
        let has_exited = has_exited && self.registered.0.as_deref().is_none_or(Target::is_empty);
        has_exited
    }

    /// Waits for the leader to exit. Returns `None` if it is still running after `limit`.
    pub fn wait_within(&mut self, limit: Duration) -> Option<ExitStatus> {
        let began = Instant::now();
        loop {
            let status = self.child.try_wait().ok().flatten();
            if status.is_some() || began.elapsed() >= limit {
                return status;
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// Notes that the group's node has answered for the first time, and finds out whether the node
    /// runs in this group, if the system shows that.
    pub(crate) fn note_first_answer(&self) {
        #[cfg(unix)]
        if let Some(target) = &self.registered.0 {
            target.note_answer();
        }

        if self.subject.reach.get() == Reach::Unknown
            && let Some(listen) = self.subject.listen
            && let Some(table) = ProcessTable::read()
        {
            self.learn_reach(table.reach(self.child.id(), listen.port()));
        }
    }

    /// Records how signals reach the applications of this group's command.
    pub(crate) fn learn_reach(&self, found: Reach) {
        self.subject.reach.learn(found);
        #[cfg(unix)]
        lock(&GROUPS).update_watchdog();
    }

    /// Warns that the node has survived its command.
    pub(crate) fn warn_still_running(&self) {
        self.subject.warn_still_running();
    }
}

#[cfg(unix)]
impl Group {
    pub(super) fn spawn_for(command: &mut Command, subject: Subject) -> io::Result<Self> {
        signals::watch();
        std::os::unix::process::CommandExt::process_group(command, 0);

        // With this lock, no process starts while a signal ends the others.
        let mut groups = lock(&GROUPS);
        let child = spawn::child(command)?;
        let target = Arc::new(Target::new(Pid::from_child(&child), subject.clone()));
        groups.running.insert(target.id(), Arc::clone(&target));
        groups.update_watchdog();
        Ok(Self { child, subject, registered: Registered(Some(target)) })
    }

    /// Works like [`Self::end`], and calls `after_signal` at the start of the grace period.
    pub(crate) fn end_with(&mut self, grace_period: Duration, after_signal: impl FnOnce()) {
        if !grace_period.is_zero()
            && let Some(target) = self.registered.0.as_deref()
        {
            let mut has_leader_exited = |_: &Target| !matches!(self.child.try_wait(), Ok(None));
            let mut termination = Termination::begin([target], &mut has_leader_exited);
            after_signal();
            termination.wait(grace_period, has_leader_exited);
            termination.finish();
        }
        self.kill();
    }

    /// Returns whether the system has stopped the group because it has used the suite's terminal.
    pub(crate) fn waits_for_terminal(&self) -> bool {
        let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let status = waitid(WaitId::Pid(Pid::from_child(&self.child)), options).ok().flatten();
        let signal = status.and_then(|status| status.stopping_signal());
        [Signal::TTIN, Signal::TTOU].iter().any(|stop| signal == Some(stop.as_raw()))
    }

    /// Returns whether the system shows that the group has no process but its leader.
    pub(crate) fn is_leader_alone(&self) -> bool {
        ProcessTable::read().is_some_and(|table| table.size_of_group(self.child.id()) == 1)
    }

    /// Sends a signal to the leader alone, as soon as a client can be expected to relay it.
    pub(crate) fn signal_leader(&self, signal: Signal) {
        if let Some(target) = &self.registered.0 {
            self.wait_until_signals_arrive();
            // An error means that the leader has just exited.
            let _ = kill_process(target.leader, signal);
        }
    }

    /// Waits until a client can be expected to relay signals. Other commands need no wait.
    pub(crate) fn wait_until_signals_arrive(&self) {
        if let Some(target) = &self.registered.0 {
            std::thread::sleep(target.signal_delay());
        }
    }

    /// Sends SIGSTOP to the whole group, which includes a node that a wrapper script started without
    /// `exec`. Returns whether the signal was sent. A client is never paused, because its
    /// application would keep running.
    pub(crate) fn pause(&self) -> bool {
        self.registered.0.as_ref().is_some_and(|target| !target.is_client() && target.pause())
    }

    /// Sends SIGCONT if the group is paused.
    pub(crate) fn resume(&self) {
        if let Some(target) = &self.registered.0 {
            target.resume();
        }
    }
}

#[cfg(not(unix))]
impl Group {
    pub(super) fn spawn_for(command: &mut Command, subject: Subject) -> io::Result<Self> {
        Ok(Self { child: spawn::child(command)?, subject })
    }

    /// This system lets every process use the terminal.
    pub(crate) fn waits_for_terminal(&self) -> bool {
        false
    }

    /// Kills the process at once, because this system has no SIGTERM.
    pub(crate) fn end_with(&mut self, _grace_period: Duration, _after_signal: impl FnOnce()) {
        self.kill();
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

#[cfg(unix)]
impl Registered {
    fn end(&mut self) {
        if let Some(target) = self.0.take() {
            target.kill();
            let mut groups = lock(&GROUPS);
            groups.running.remove(&target.id());
            groups.update_watchdog();
        }
    }
}

#[cfg(unix)]
impl Drop for Registered {
    fn drop(&mut self) {
        self.end();
    }
}

/// Ends all groups, deletes the temporary directories, and exits with that status.
#[cfg(unix)]
fn exit(status: i32) -> ! {
    SIGNAL_STATUS.get_or_init(|| status);
    // Both locks stay, so that no other thread finishes the run or starts a process.
    let mut last_act = lock(&LAST_ACT);
    if let Some(last_act) = last_act.take() {
        last_act();
    }

    let mut groups = lock(&GROUPS);
    // An error means that the leader has already been reaped.
    let has_leader_exited =
        |target: &Target| !matches!(waitpid(Some(target.leader), WaitOptions::NOHANG), Ok(None));
    let targets = groups.running.values().map(Arc::as_ref);
    let clients = targets.clone().filter(|target| target.is_client()).count();

    // Until a node has answered, nothing shows whether its command is a client.
    let is_starting =
        |subject: &&Subject| subject.listen.is_some() && subject.reach.get() == Reach::Unknown;
    if let Some(starting) = targets.clone().map(|target| &target.subject).find(is_starting) {
        starting.warn_interrupted_start();
    }

    let mut termination = Termination::begin(targets, has_leader_exited);
    if clients > 0 {
        subject::tell(&format!("waiting for the nodes in containers to exit ({clients} left)"));
    }
    // All commands share one grace period, which is long only if a known client is running.
    let grace_period = if clients > 0 { LEAVE_TIMEOUT } else { RELAY_TIMEOUT };
    termination.wait(grace_period, has_leader_exited);
    termination.finish();

    groups.running.clear();
    groups.update_watchdog();
    let _no_new_directories = super::scratch::delete_all();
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
        let mut hangup = if is_hangup_ignored() { None } else { signal(SignalKind::hangup()).ok() };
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
        /// The bit of SIGHUP in a mask of signals.
        const HANGUP: u64 = 1;

        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        status
            .lines()
            .find_map(|line| line.strip_prefix("SigIgn:"))
            .and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok())
            .is_some_and(|mask| mask & HANGUP != 0)
    }
}
