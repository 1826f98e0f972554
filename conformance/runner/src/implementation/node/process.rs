//! Starts node processes on UDP ports of the loopback interface.

use std::net::SocketAddr;
use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, Mutex, Once};
use std::time::{Duration, Instant};

use super::exit::{Ending, Exit, ExitKind, ExitList, Stage, classify};
use super::key_file::KeyFile;
use super::past_starts::{PastStarts, SLOW_START};
use super::placeholders::{self, not_offered, values};
use super::ports::is_taken;
use super::ready::{ReadinessProbe, answers_now};
use super::{Launcher, NodeProcess, NodeSettings, NotLaunched, Timing};
use crate::implementation::command::process_group::Group;
#[cfg(unix)]
use crate::implementation::command::reach::LEAVE_TIMEOUT;
use crate::implementation::command::reach::{Reach, SharedReach};
use crate::implementation::command::subject::Subject;
use crate::implementation::command::tail::{self, LineCounter, Tail};
use crate::implementation::command::template::TemplateError;
use crate::implementation::command::{CommandLine, show};
use crate::implementation::shortage::{self, Shortage};
use crate::implementation::{SetupClock, Shutdown, memory};

pub use super::ports::free_port;

/// How long a node may keep answering after SIGSTOP.
#[cfg(unix)]
const PAUSE_TIMEOUT: Duration = Duration::from_secs(5);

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
    reach: SharedReach,
    shutdown: Shutdown,
    unclean_exit: Arc<Once>,
    past_starts: PastStarts,
    exits: Arc<ExitList>,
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
            reach: SharedReach::default(),
            shutdown: Shutdown::Kill,
            unclean_exit: Arc::new(Once::new()),
            past_starts: PastStarts::new(),
            exits: Arc::default(),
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
        let subject = Subject::node(settings.listen, self.reach.clone());
        let spawned = self.command.spawn_for(&words, Stdio::null(), subject);
        let mut child = spawned.map_err(NotLaunched::Failed)?;
        let (output, errors) = (Tail::default(), Tail::default());
        output.follow(child.stdout.take());
        errors.follow(child.stderr.take());
        let mut process = LaunchedProcess {
            child,
            settings: settings.clone(),
            output,
            errors,
            probe,
            reach: self.reach.clone(),
            shutdown: self.shutdown,
            unclean_exit: Arc::clone(&self.unclean_exit),
            exits: Arc::clone(&self.exits),
            stage: Stage::Starting,
            size: 0,
            last_seen: began,
            memory_kills,
            exit: None,
        };
        match process.wait_until_ready(self.start_timeout, &self.past_starts) {
            Ok(()) => {
                process.stage = Stage::Running;
                process.child.note_first_answer();
                self.past_starts.note_success(settings, began.elapsed());
                self.setup.add_process(began.elapsed());
                Ok(Box::new(process))
            }
            Err(why) => Err(self.explain_failed_start(process, &words, &why)),
        }
    }

    fn explain_failed_start(
        &self,
        mut process: LaunchedProcess,
        words: &[String],
        why: &str,
    ) -> NotLaunched {
        let describe = |process: &LaunchedProcess| {
            process.wait_for_output();
            let output = process.describe_output().replace('\n', "\n  ");
            // The node's own words are the only sign of a conflict about another port.
            let has_conflict = output.to_lowercase().contains("in use");
            let conflict = "make the node listen only on {port}, which was free";
            let advice = self.command.explain_exit(words).or(has_conflict.then(|| conflict.into()));
            let advice = advice.map(|advice| format!("\n  try: {advice}")).unwrap_or_default();
            format!("`{}` {why}\n  {output}{advice}", show(words))
        };
        if let Ok(Some(status)) = process.child.try_wait() {
            let error = NotLaunched::of(process.record_exit(status, describe));
            process.probe.read_late_datagrams(&process.settings);
            if process.probe.has_heard() {
                return error.after_first_datagram();
            }
            return error;
        }
        let shortage = shortage::check_threads();
        process.shut_down();
        match shortage {
            Some(shortage) => NotLaunched::Failed(format!("{shortage}\n  {}", describe(&process))),
            None => NotLaunched::Silent(describe(&process)),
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

    fn overdue_after(&self) -> Option<Duration> {
        self.past_starts.overdue_after()
    }

    fn crashes(&self) -> Vec<Arc<Exit>> {
        self.exits.crashes()
    }
}

#[cfg_attr(not(unix), allow(dead_code))]
struct LaunchedProcess {
    child: Group,
    settings: NodeSettings,
    output: Tail,
    errors: Tail,
    probe: ReadinessProbe,
    /// What is known about all nodes of the launcher.
    reach: SharedReach,
    shutdown: Shutdown,
    /// Warns about the first node of the launcher that does not shut down gracefully.
    unclean_exit: Arc<Once>,
    exits: Arc<ExitList>,
    stage: Stage,
    /// The largest size that was measured while the node started, in bytes.
    size: u64,
    /// When the process was last known to run.
    last_seen: Instant,
    /// [`memory::kills`] before the start.
    memory_kills: Option<u64>,
    exit: Option<Arc<Exit>>,
}

impl LaunchedProcess {
    fn wait_until_ready(&mut self, within: Duration, past: &PastStarts) -> Result<(), String> {
        let Self { child, size, last_seen, settings, output, errors, .. } = self;
        let on_silence = |waited: Duration| {
            // With a short timeout, the error itself comes soon enough.
            if within > 2 * SLOW_START {
                past.notify_if_late(waited, || {
                    report_slow_start(settings, waited, within, &describe_streams(output, errors));
                });
            }
        };

        let ready = self.probe.wait(settings, within, past, on_silence, || match child.try_wait() {
            Ok(Some(status)) => Some(format!(
                "exited immediately ({status}); a node must run until it gets SIGTERM, although its standard input is empty\n  try: run the command in a terminal, with `< /dev/null`"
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

    /// Notes that a signal is about to end the process.
    fn expect_exit(&mut self, stage: Stage) {
        self.settings.is_stopping.store(true, std::sync::atomic::Ordering::SeqCst);
        self.stage = stage;
    }

    fn is_told_to_exit(&self) -> bool {
        matches!(self.stage, Stage::Stopping | Stage::Interrupting | Stage::BeingKilled)
    }

    /// Adds the exit to the launcher's list. Every process passes through here exactly once.
    fn record_exit(&mut self, status: ExitStatus, describe: impl Fn(&Self) -> String) -> Arc<Exit> {
        let ending = Ending::of(status);
        let (mut shortage, mut log, mut message) = (None, None, None);
        // A run asks for thousands of exits, which need no explanation.
        if classify(self.stage, ending, None) != ExitKind::Requested {
            shortage = self.find_shortage(ending);
            self.wait_for_output();
            log = self.log();
            message = tail::crash_message(&self.output, &self.errors);
        }
        let exit = self.exits.add(Exit {
            address: self.address(),
            node_id: self.settings.id.clone(),
            description: describe(self),
            log,
            message,
            stage: Mutex::new(self.stage),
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
        let listen = self.settings.listen;
        if ending == Ending::Kill && memory::kills()? > self.memory_kills? {
            Some(Shortage::Memory(self.size))
        } else if ending != Ending::Success && Shortage::Threads.has_occurred_since(self.last_seen)
        {
            Some(Shortage::Threads)
        } else if !self.is_told_to_exit() && self.child.has_exited() && is_taken(listen) {
            Some(Shortage::Port(listen))
        } else {
            shortage::check_threads()
        }
    }

    fn wait_for_output(&self) {
        self.errors.settle();
        self.output.settle();
    }

    /// Sends a signal and waits for the process to exit.
    #[cfg(unix)]
    fn signal_and_wait(
        &mut self,
        number: rustix::process::Signal,
        deadline: Duration,
    ) -> Option<i32> {
        use std::os::unix::process::ExitStatusExt;
        // If the process has already exited, only its status matters.
        if self.is_running() {
            let is_sigint = number == rustix::process::Signal::INT;
            self.expect_exit(if is_sigint { Stage::Interrupting } else { Stage::Stopping });
            self.child.signal_leader(number);
        }
        let status = self.child.wait_within(deadline)?;
        // As a shell reports it: 128 and the number of the signal.
        Some(status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0)))
    }

    /// Sends SIGSTOP to the group, and returns whether the node has stopped answering.
    #[cfg(unix)]
    fn pause_and_confirm(&mut self) -> bool {
        if !self.is_running() || !self.child.pause() {
            return false;
        }
        // On a busy machine, a process takes a while to pause. A node outside the group, such as one
        // in a container, never pauses.
        let began = Instant::now();
        while answers_now(&self.settings) {
            if began.elapsed() > PAUSE_TIMEOUT {
                return false;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        true
    }

    /// Finds out how signals reach the node, unless the system or an earlier node has shown it. The
    /// test is SIGSTOP, which no client can relay either, but which can be undone.
    ///
    /// The group stays paused, because a client in Python can miss a SIGTERM right after SIGCONT.
    #[cfg(unix)]
    fn find_reach(&mut self) -> Reach {
        if self.reach.get() == Reach::Unknown && self.is_running() && answers_now(&self.settings) {
            if self.pause_and_confirm() {
                self.child.learn_reach(Reach::Direct);
            } else if self.is_running() {
                self.child.learn_reach(Reach::Relayed);
            }
        }
        self.reach.get()
    }

    #[cfg(not(unix))]
    fn find_reach(&mut self) -> Reach {
        Reach::Direct
    }

    /// Lets the node run its exit handlers, and warns if it may not have finished them.
    #[cfg(unix)]
    fn exit_gracefully(&mut self) {
        let began = Instant::now();
        // Many programs take a second signal as the order to exit at once.
        if self.is_told_to_exit() {
            self.child.wait_within(LEAVE_TIMEOUT);
        } else {
            self.find_reach();
            self.expect_exit(Stage::Stopping);
            self.child.end(LEAVE_TIMEOUT);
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
        self.unclean_exit.call_once(|| {
            self.errors.settle();
            crate::warnings::warn(
                "--graceful-stop needs a command that exits with status 0 on SIGTERM",
            );
            eprintln!(
                "  the node at {} got SIGTERM and {problem}\n  {}",
                self.address(),
                crate::text::printable(&self.describe_output().replace('\n', "\n  "))
            );
        });
    }

    fn describe_output(&self) -> String {
        describe_streams(&self.output, &self.errors)
    }
}

fn describe_streams(output: &Tail, errors: &Tail) -> String {
    let mut text = errors.describe("standard error");
    if !output.is_empty() {
        text = format!("{text}\n{}", output.describe("standard output"));
    }
    text
}

fn report_slow_start(settings: &NodeSettings, waited: Duration, limit: Duration, output: &str) {
    eprintln!(
        "  no PONG from {} after {} s; waiting for up to {} s (--start-timeout)\n    {}",
        settings.address(),
        waited.as_secs(),
        limit.as_secs(),
        crate::text::printable(&output.replace('\n', "\n    "))
    );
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
    fn stop(&mut self) -> bool {
        let is_paused = self.pause_and_confirm();
        if !is_paused {
            self.go_on();
        }
        is_paused
    }

    /// Pauses the node without waiting for the effect.
    #[cfg(unix)]
    fn suspend(&mut self) {
        self.child.pause();
    }

    #[cfg(unix)]
    fn go_on(&mut self) {
        self.child.resume();
    }

    fn kill(&mut self) {
        let was_running = self.is_running();
        if was_running {
            self.expect_exit(Stage::BeingKilled);
        }
        let reach = self.find_reach();
        self.child.end(reach.grace_period());
        // The process may have crashed just before the signal arrived.
        self.exit();
        // The node only seemed to be within reach.
        if reach == Reach::Direct && was_running && answers_now(&self.settings) {
            self.child.learn_reach(Reach::Relayed);
            self.child.warn_still_running();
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
        self.is_told_to_exit()
            && !self.is_running()
            && (0..ATTEMPTS).any(|_| answers_now(&self.settings))
    }

    fn report_lines_to(&self, counter: &LineCounter) {
        self.output.report_to(counter);
        self.errors.report_to(counter);
    }

    fn has_logged_key(&self) -> bool {
        self.output.has_had_key() || self.errors.has_had_key()
    }

    fn log(&self) -> Option<String> {
        self.log_around(None)
    }

    fn log_around(&self, moment: Option<Instant>) -> Option<String> {
        let streams = [&self.output, &self.errors].map(|it| it.text_around(moment));
        let written: Vec<String> = streams.into_iter().filter(|text| !text.is_empty()).collect();
        (!written.is_empty()).then(|| written.join("\n"))
    }

    fn exit(&mut self) -> Option<Arc<Exit>> {
        if self.exit.is_some() {
            return self.exit.clone();
        }
        let Ok(Some(status)) = self.child.try_wait() else {
            self.last_seen = Instant::now();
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
        let (output, errors) = (self.output.text(), self.errors.text());
        match (output.is_empty(), errors.is_empty()) {
            (true, true) => "it wrote nothing".to_owned(),
            (true, false) => format!("standard error: {errors}"),
            (false, true) => format!("standard output: {output}"),
            (false, false) => format!("standard error: {errors}\nstandard output: {output}"),
        }
    }
}

impl Drop for LaunchedProcess {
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
