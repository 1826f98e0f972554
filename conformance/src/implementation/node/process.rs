//! Starts node processes on UDP ports of the loopback interface.

use std::net::SocketAddr;
use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, Mutex, Once};
use std::time::{Duration, Instant};

use super::key_file::KeyFile;
use super::placeholders::{self, not_offered, values};
use super::ports::is_taken;
use super::ready::{ReadinessProbe, answers_now};
use super::{Launcher, NodeProcess, NodeSettings, NotLaunched, Timing};
use crate::implementation::command::process_group::Group;
#[cfg(unix)]
use crate::implementation::command::process_group::RELAY_TIMEOUT;
use crate::implementation::command::tail::{self, Tail};
use crate::implementation::command::template::TemplateError;
use crate::implementation::command::{CommandLine, show};
use crate::implementation::shortage::{self, Shortage};
use crate::implementation::{SetupClock, Shutdown, memory};
use crate::lock;

pub use super::ports::free_port;

/// How long a node may keep answering after SIGSTOP.
#[cfg(unix)]
const PAUSE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a node may take to exit after SIGTERM. It can wait five seconds for its peers
/// (MGP1-REC-002), and the next node may need its port.
#[cfg(unix)]
const LEAVE_TIMEOUT: Duration = Duration::from_secs(15);

/// A start that takes less is measured only at its end, because hundreds of starts wait for each
/// other.
const QUICK_START: Duration = Duration::from_millis(20);

/// Java nodes run for only seconds, so thorough compilation takes more time than it saves. Only
/// options that a node can override belong here: a JVM refuses to start with two garbage collectors.
const JAVA_OPTIONS: &str = "-XX:TieredStopAtLevel=1";

/// Starts node processes from a command with the placeholders of [`placeholders`].
///
/// The node itself must receive SIGTERM, so a shell script must `exec` it.
pub struct ProcessLauncher {
    command: CommandLine,
    start_timeout: Duration,
    setup: SetupClock,
    reach: Arc<Mutex<Reach>>,
    shutdown: Shutdown,
    unclean_exit: Arc<Once>,
    slow_start: Once,
}

/// How the suite's signals reach the nodes of one command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(unix), allow(dead_code))]
enum Reach {
    /// No node has shown it yet.
    Unknown,
    /// The node is in the process group that the suite started, so every signal reaches it.
    Direct,
    /// The node runs elsewhere, behind a client that cannot relay SIGKILL or SIGSTOP.
    Relayed,
}

impl ProcessLauncher {
    /// Creates a launcher whose nodes must answer within `start_timeout`. `setup` adds up the time
    /// that their starts take.
    pub fn new(
        command: CommandLine,
        start_timeout: Duration,
        setup: SetupClock,
    ) -> Result<Self, TemplateError> {
        placeholders::check(&command)?;
        let command = command.with_default_variable("JAVA_TOOL_OPTIONS", JAVA_OPTIONS);
        Ok(Self {
            command,
            start_timeout,
            setup,
            reach: Arc::new(Mutex::new(Reach::Unknown)),
            shutdown: Shutdown::Kill,
            unclean_exit: Arc::new(Once::new()),
            slow_start: Once::new(),
        })
    }

    /// Sets how nodes are stopped when they are no longer needed.
    #[must_use]
    pub fn with_shutdown(self, shutdown: Shutdown) -> Self {
        Self { shutdown, ..self }
    }

    fn start(&self, settings: &NodeSettings) -> Result<Box<dyn NodeProcess>, NotLaunched> {
        let timing = self.timing(settings);
        let words = self
            .command
            .fill(&values(settings, timing))
            .map_err(|error| NotLaunched::Failed(error.to_string()))?;
        let (began, memory_kills) = (Instant::now(), memory::kills());
        let probe = ReadinessProbe::new(settings.address()).map_err(NotLaunched::Failed)?;
        let mut child = self.command.spawn(&words, Stdio::null()).map_err(NotLaunched::Failed)?;
        let (output, errors) = (Tail::default(), Tail::default());
        output.follow(child.stdout.take());
        errors.follow(child.stderr.take());
        let mut process = Process {
            child,
            settings: settings.clone(),
            output,
            errors,
            probe,
            reach: Arc::clone(&self.reach),
            shutdown: self.shutdown,
            unclean_exit: Arc::clone(&self.unclean_exit),
            is_told_to_exit: false,
            size: 0,
            last_seen: began,
            memory_kills,
            exit: None,
        };
        match process.wait_until_ready(self.start_timeout, &self.slow_start) {
            Ok(()) => {
                self.setup.add_process(began.elapsed());
                Ok(Box::new(process))
            }
            Err(why) => {
                let (ended, crashed) = (!process.is_running(), process.has_crashed());
                let shortage =
                    if ended { process.fatal_shortage() } else { shortage::check_threads() };
                process.shut_down();
                process.errors.settle();
                process.output.settle();
                let output = process.describe_output().replace('\n', "\n  ");
                // The node's own words are the only sign of a conflict about another port.
                let has_conflict = output.to_lowercase().contains("in use");
                let conflict = "make the node listen only on {port}, which was free";
                let advice =
                    self.command.explain_exit(&words).or(has_conflict.then(|| conflict.into()));
                let advice = advice.map(|advice| format!("\n  try: {advice}")).unwrap_or_default();
                let line = format!("`{}` {why}\n  {output}{advice}", show(&words));
                Err(if let Some(shortage) = shortage {
                    NotLaunched::Failed(format!("{shortage}\n  {line}"))
                } else if crashed {
                    NotLaunched::Crashed(line)
                } else if ended {
                    NotLaunched::Ended(line)
                } else {
                    NotLaunched::Silent(line)
                })
            }
        }
    }
}

impl Launcher for ProcessLauncher {
    fn launch(&self, settings: &NodeSettings) -> Result<Box<dyn NodeProcess>, NotLaunched> {
        if let Some(what) = not_offered(&self.command, settings) {
            return Err(NotLaunched::NotOffered(what));
        }
        if let Some(problem) = settings.key_file.as_ref().and_then(KeyFile::problem) {
            return Err(NotLaunched::Failed(problem));
        }
        let mut settings = settings.clone();
        if settings.listen.port() == 0 {
            settings.listen.set_port(free_port(settings.listen).map_err(NotLaunched::Failed)?);
        }
        // The other process could answer in the node's place.
        if is_taken(settings.listen) {
            return Err(NotLaunched::Failed(Shortage::Port(settings.listen).record().to_string()));
        }
        self.start(&settings)
    }

    fn timing(&self, settings: &NodeSettings) -> Timing {
        placeholders::timing(&self.command, settings)
    }

    fn has_placeholder(&self, name: &str) -> bool {
        self.command.has(name)
    }
}

#[cfg_attr(not(unix), allow(dead_code))]
struct Process {
    child: Group,
    settings: NodeSettings,
    output: Tail,
    errors: Tail,
    probe: ReadinessProbe,
    /// What is known about all nodes of the launcher.
    reach: Arc<Mutex<Reach>>,
    shutdown: Shutdown,
    /// Warns about the first node of the launcher that does not shut down gracefully.
    unclean_exit: Arc<Once>,
    /// Whether the suite has sent a signal that ends the process.
    is_told_to_exit: bool,
    /// The largest size that was measured while the node started, in bytes.
    size: u64,
    /// When the process was last known to run.
    last_seen: Instant,
    /// [`memory::kills`] before the start.
    memory_kills: Option<u64>,
    exit: Option<Exit>,
}

/// Why a process has exited. That is decided once, so that no later shortage can excuse a crash.
#[derive(Clone, Copy)]
enum Exit {
    Requested,
    Starved(Shortage),
    Unexpected(ExitStatus),
}

impl Process {
    fn wait_until_ready(&mut self, within: Duration, slow_start: &Once) -> Result<(), String> {
        let Self { child, size, last_seen, .. } = self;
        let ready = self.probe.wait(&self.settings, within, slow_start, || match child.try_wait() {
            Ok(Some(status)) => Some(format!(
                "exited immediately ({status}); a node must run until it gets SIGTERM\n  try: run the command in a terminal"
            )),
            Ok(None) if last_seen.elapsed() < QUICK_START => None,
            Ok(None) => {
                *size = memory::size_of_tree(child.id()).max(*size);
                None
            }
            Err(error) => Some(error.to_string()),
        });
        ready.inspect(|()| {
            *size = memory::size_of_tree(child.id()).max(*size);
            memory::note_node_size(*size);
        })
    }

    /// Notes that a signal is about to end the process. Returns whether that has happened before.
    fn note_stop(&mut self) -> bool {
        self.settings.is_stopping.store(true, std::sync::atomic::Ordering::SeqCst);
        std::mem::replace(&mut self.is_told_to_exit, true)
    }

    /// Returns why the process has exited, unless it is still running.
    fn exit(&mut self) -> Option<Exit> {
        if self.exit.is_none() {
            let Ok(Some(status)) = self.child.try_wait() else {
                self.last_seen = Instant::now();
                return None;
            };
            self.exit = Some(if self.is_told_to_exit && !is_program_fault(status) {
                Exit::Requested
            } else {
                let shortage = self.shortage_behind(status).map(Shortage::record);
                shortage.map_or(Exit::Unexpected(status), Exit::Starved)
            });
        }
        self.exit
    }

    /// Returns what this process lacked, if that explains its exit. Without its port or a thread, a
    /// node exits or aborts, and without memory it is killed. Nothing explains any other signal.
    fn shortage_behind(&mut self, status: ExitStatus) -> Option<Shortage> {
        #[cfg(unix)]
        {
            use rustix::process::Signal;
            if has_died_of(status, Signal::KILL) {
                let is_out_of_memory = memory::kills()? > self.memory_kills?;
                return is_out_of_memory.then_some(Shortage::Memory(self.size));
            } else if is_crash(status) && !has_died_of(status, Signal::ABORT) {
                return None;
            }
        }
        let listen = self.settings.listen;
        if !status.success() && Shortage::Threads.has_occurred_since(self.last_seen) {
            Some(Shortage::Threads)
        } else if !self.is_told_to_exit && self.child.has_exited() && is_taken(listen) {
            Some(Shortage::Port(listen))
        } else {
            shortage::check_threads()
        }
    }

    /// Sends a signal and waits for the end.
    #[cfg(unix)]
    fn end_by(&mut self, number: rustix::process::Signal, deadline: Duration) -> Option<i32> {
        use std::os::unix::process::ExitStatusExt;
        // It may have ended before; then only its status matters.
        if self.is_running() {
            self.note_stop();
            let _ = rustix::process::kill_process(leader(&self.child), number);
        }
        let status = self.child.wait_within(deadline)?;
        // As a shell reports it: 128 and the number of the signal.
        Some(status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0)))
    }

    /// Sends SIGSTOP to the group, and returns whether the node has stopped answering.
    #[cfg(unix)]
    fn pause(&mut self) -> bool {
        if !self.is_running() || !signal_group(&self.child, rustix::process::Signal::STOP) {
            return false;
        }
        // On a busy machine, a process takes a while to stop. A node outside the group, such as one
        // in a container, never stops.
        let began = Instant::now();
        while answers_now(&self.settings) {
            if began.elapsed() > PAUSE_TIMEOUT {
                return false;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        true
    }

    /// Finds out how signals reach the node, unless an earlier node has shown it. The test is
    /// SIGSTOP, which no client can relay either, but which can be undone.
    ///
    /// The group stays paused, because a client in Python can miss a SIGTERM right after SIGCONT.
    #[cfg(unix)]
    fn find_reach(&mut self) -> Reach {
        let known = *lock(&self.reach);
        if known != Reach::Unknown || !self.is_running() || !answers_now(&self.settings) {
            return known;
        }
        let found = match self.pause() {
            true => Reach::Direct,
            false if self.is_running() => Reach::Relayed,
            false => return known,
        };
        let mut reach = lock(&self.reach);
        // Silence is weaker evidence than an answer, because a busy machine can cause it too.
        if *reach != Reach::Relayed {
            *reach = found;
        }
        found
    }

    /// Sends SIGTERM and waits for the node to exit, unless SIGKILL is known to reach the node.
    #[cfg(unix)]
    fn terminate_if_out_of_reach(&mut self) {
        match self.find_reach() {
            Reach::Direct => {}
            Reach::Unknown => self.child.terminate(RELAY_TIMEOUT),
            Reach::Relayed => self.child.terminate(LEAVE_TIMEOUT),
        }
    }

    /// Lets the node run its exit handlers, and warns if it may not have finished them.
    #[cfg(unix)]
    fn exit_gracefully(&mut self) {
        // Many programs take a second signal as the order to exit at once.
        if self.note_stop() {
            self.child.wait_within(LEAVE_TIMEOUT);
        } else {
            self.child.terminate(LEAVE_TIMEOUT);
        }
        let problem = match self.child.try_wait() {
            Ok(Some(status)) if status.success() => return,
            Ok(Some(status)) => format!("ended with {status}"),
            _ => format!("was killed {} s later", LEAVE_TIMEOUT.as_secs()),
        };
        self.unclean_exit.call_once(|| {
            self.errors.settle();
            eprintln!(
                "warning: the node at {} got SIGTERM and {problem}\n  --graceful-stop needs a \
                 command that exits with status 0 on SIGTERM\n  {}",
                self.address(),
                crate::text::printable(&self.describe_output().replace('\n', "\n  "))
            );
        });
    }

    fn describe_output(&self) -> String {
        let mut text = self.errors.describe("standard error");
        if !self.output.is_empty() {
            text = format!("{text}\n{}", self.output.describe("standard output"));
        }
        text
    }
}

impl NodeProcess for Process {
    fn address(&self) -> SocketAddr {
        self.settings.address()
    }

    fn is_running(&mut self) -> bool {
        self.exit().is_none()
    }

    #[cfg(unix)]
    fn terminate(&mut self, deadline: Duration) -> Option<i32> {
        self.end_by(rustix::process::Signal::TERM, deadline)
    }

    #[cfg(unix)]
    fn interrupt(&mut self, deadline: Duration) -> Option<i32> {
        self.end_by(rustix::process::Signal::INT, deadline)
    }

    #[cfg(not(unix))]
    fn terminate(&mut self, _deadline: Duration) -> Option<i32> {
        // This system has no SIGTERM, so a node that is still running would not exit later either.
        self.child.wait_within(Duration::ZERO)?.code()
    }

    #[cfg(unix)]
    fn stop(&mut self) -> bool {
        let is_paused = self.pause();
        if !is_paused {
            self.go_on();
        }
        is_paused
    }

    #[cfg(unix)]
    fn suspend(&mut self) {
        signal_group(&self.child, rustix::process::Signal::STOP);
    }

    #[cfg(unix)]
    fn go_on(&mut self) {
        // A process that has exited needs no signal.
        signal_group(&self.child, rustix::process::Signal::CONT);
    }

    fn kill(&mut self) {
        let was_running = self.is_running();
        if was_running {
            self.note_stop();
        }
        #[cfg(unix)]
        self.terminate_if_out_of_reach();
        self.child.kill();
        if was_running && answers_now(&self.settings) {
            *lock(&self.reach) = Reach::Relayed;
            eprintln!(
                "the node at {} is still running after its command was killed; stop the node \
                 yourself, and make the command pass SIGTERM on to it",
                self.address()
            );
        }
    }

    #[cfg(unix)]
    fn shut_down(&mut self) {
        if self.shutdown == Shutdown::Graceful && self.is_running() {
            self.exit_gracefully();
        }
        self.kill();
    }

    #[cfg(unix)]
    fn can_be_killed(&mut self) -> bool {
        let reach = self.find_reach();
        self.go_on();
        reach != Reach::Relayed
    }

    fn has_outlived_its_wrapper(&mut self) -> bool {
        const ATTEMPTS: usize = 3;
        self.is_told_to_exit
            && !self.is_running()
            && (0..ATTEMPTS).any(|_| answers_now(&self.settings))
    }

    fn log(&self) -> Option<String> {
        self.log_around(None)
    }

    fn log_around(&self, moment: Option<Instant>) -> Option<String> {
        let streams = [&self.output, &self.errors].map(|it| it.text_around(moment));
        let written: Vec<String> = streams.into_iter().filter(|text| !text.is_empty()).collect();
        (!written.is_empty()).then(|| written.join("\n"))
    }

    fn crash_message(&mut self) -> Option<String> {
        self.unexpected_exit().and_then(|_| tail::crash_message(&self.output, &self.errors))
    }

    fn has_crashed(&mut self) -> bool {
        !self.is_told_to_exit && self.child.try_wait().ok().flatten().is_some_and(is_crash)
    }

    fn has_exited_on_its_own(&mut self) -> bool {
        !self.is_told_to_exit && !self.is_running()
    }

    fn invalid_answer(&self) -> Option<Vec<u8>> {
        self.probe.invalid_answer.clone()
    }

    fn fatal_shortage(&mut self) -> Option<Shortage> {
        let Exit::Starved(shortage) = self.exit()? else { return None };
        Some(shortage)
    }

    fn unexpected_exit(&mut self) -> Option<String> {
        let Exit::Unexpected(status) = self.exit()? else { return None };
        self.errors.settle();
        self.output.settle();
        Some(format!("the node's process exited ({status})"))
    }

    fn log_tail(&self) -> String {
        let (output, errors) = (self.output.text(), self.errors.text());
        match (output.is_empty(), errors.is_empty()) {
            (true, true) => "it wrote nothing".to_owned(),
            (true, false) => format!("standard error: {errors}"),
            (false, true) => format!("standard output: {output}"),
            (false, false) => format!("standard error: {errors}\nstandard output: {output}"),
        }
    }
}

/// Whether a process died of this signal. A wrapper script reports that as 128 plus the signal.
#[cfg(unix)]
fn has_died_of(status: ExitStatus, signal: rustix::process::Signal) -> bool {
    let direct = std::os::unix::process::ExitStatusExt::signal(&status);
    direct.or(status.code().map(|code| code - 128)) == Some(signal.as_raw())
}

/// Whether a process died of a signal.
#[cfg(unix)]
fn is_crash(status: ExitStatus) -> bool {
    use rustix::process::Signal;
    let fatal = [Signal::ILL, Signal::ABORT, Signal::BUS, Signal::FPE, Signal::KILL, Signal::SEGV];
    status.code().is_none() || fatal.into_iter().any(|signal| has_died_of(status, signal))
}

/// Whether a process died of an exception, which Windows reports as a status from 0xC0000000.
#[cfg(not(unix))]
fn is_crash(status: ExitStatus) -> bool {
    status.code().is_none_or(|code| code.cast_unsigned() >> 28 == 0xC)
}

/// Whether a process died of its own fault, which no signal from the suite can explain.
#[cfg(unix)]
fn is_program_fault(status: ExitStatus) -> bool {
    use rustix::process::Signal;
    let signal = std::os::unix::process::ExitStatusExt::signal(&status);
    let faults = [Signal::ILL, Signal::ABORT, Signal::BUS, Signal::FPE, Signal::SEGV];
    faults.iter().any(|fault| signal == Some(fault.as_raw()))
}

#[cfg(not(unix))]
fn is_program_fault(status: ExitStatus) -> bool {
    is_crash(status)
}

#[cfg(unix)]
fn leader(group: &Group) -> rustix::process::Pid {
    rustix::process::Pid::from_child(group)
}

/// Signals the whole group, which includes a node that a wrapper script started without `exec`.
/// Returns whether the signal was sent.
#[cfg(unix)]
fn signal_group(group: &Group, signal: rustix::process::Signal) -> bool {
    rustix::process::kill_process_group(leader(group), signal).is_ok()
}

impl Drop for Process {
    fn drop(&mut self) {
        self.shut_down();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(command: &str) -> String {
        let launcher = ProcessLauncher::new(
            CommandLine::parse(command).unwrap(),
            Duration::from_secs(45),
            SetupClock::default(),
        )
        .unwrap();
        let settings = NodeSettings { id: "n1".into(), ..NodeSettings::default() };
        launcher.launch(&settings).err().unwrap().to_string()
    }

    #[test]
    fn a_command_that_does_not_exist_is_named() {
        let line = failure("/no/such/node --id {id} --port {port}");
        assert!(line.contains("/no/such/node --id n1"), "{line}");
    }

    #[cfg(unix)]
    #[test]
    fn a_node_that_ends_at_once_is_reported_with_its_status_and_its_words() {
        let line = failure("sh -c 'echo no such luck >&2; exit 3' {id} {port}");
        assert!(line.contains("status: 3") && line.contains("exited immediately"), "{line}");
    }
}
