//! Starts node processes on UDP ports of the loopback interface.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::exit::Exit;
use super::key_file::KeyFile;
use super::launched::{LaunchedProcess, LauncherState};
use super::past_starts::PastStarts;
use super::placeholders::{self, not_offered, values};
use super::ports::is_taken;
use super::{Launcher, NodeProcess, NodeSettings, NotLaunched, Timing};
use crate::implementation::command::CommandLine;
use crate::implementation::command::template::TemplateError;
use crate::implementation::shortage::Shortage;
use crate::implementation::{SetupClock, Shutdown};

pub use super::ports::free_port;

/// Java nodes run for only seconds, so thorough compilation takes more time than it saves. Only
/// options that a node can override belong here: a JVM refuses to start with two garbage collectors.
/// Only the node's command gets these options, not the adapter or the build.
const JAVA_OPTIONS: &str = "-XX:TieredStopAtLevel=1";

/// Starts node processes from a command with the placeholders of [`placeholders`].
///
/// The node itself must receive SIGTERM, so a shell script must `exec` it.
pub struct ProcessLauncher {
    command: CommandLine,
    start_timeout: Duration,
    setup: SetupClock,
    past_starts: PastStarts,
    /// How nodes are shut down, how signals reach them, and which of them have exited.
    state: LauncherState,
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
            past_starts: PastStarts::new(),
            state: LauncherState::new(),
        })
    }

    /// Sets how nodes are stopped when they are no longer needed.
    #[must_use]
    pub fn with_shutdown(mut self, shutdown: Shutdown) -> Self {
        self.state.shutdown = shutdown;
        self
    }

    /// Spawns the process on a port that is already chosen, and waits until the node answers.
    fn spawn_and_wait(&self, settings: &NodeSettings) -> Result<Box<dyn NodeProcess>, NotLaunched> {
        let timing = self.timing(settings);
        let words = self
            .command
            .fill(&values(settings, timing))
            .map_err(|error| NotLaunched::Failed(error.to_string()))?;

        let began = Instant::now();
        let mut process =
            LaunchedProcess::spawn(&self.command, &words, settings, &self.state, began)
                .map_err(NotLaunched::Failed)?;
        if let Err(why) = process.wait_until_ready(self.start_timeout, &self.past_starts) {
            return Err(process.explain_failed_start(&self.command, &words, &why));
        }

        self.past_starts.note_success(settings, began.elapsed());
        self.setup.add_process(began.elapsed());
        Ok(Box::new(process))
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
        // A process that already has the port could answer in the node's place.
        if is_taken(settings.listen) {
            let shortage = Shortage::Port(settings.listen);
            shortage.record();
            return Err(NotLaunched::Failed(shortage.to_string()));
        }

        self.spawn_and_wait(&settings)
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

    fn start_timeout(&self) -> Option<Duration> {
        Some(self.start_timeout)
    }

    fn failed_shutdown(&self) -> Option<Arc<Exit>> {
        self.state.first_failed_shutdown.get().cloned()
    }

    fn has_overdue_shutdown(&self) -> bool {
        self.state.has_overdue_shutdown.load(Ordering::Relaxed)
    }

    fn crashes(&self) -> Vec<Arc<Exit>> {
        self.state.exits.crashes()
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
        assert!(line.contains("status: 3"), "{line}");
        assert!(line.contains("exited immediately"), "{line}");
    }
}
