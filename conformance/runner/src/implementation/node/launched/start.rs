//! Takes a node's process from its start to its first answer, and explains a start that fails.

use std::process::Stdio;
use std::time::{Duration, Instant};

use super::output::Output;
use super::{LaunchedProcess, LauncherState, Resources};
use crate::implementation::command::process_group::NO_TERMINAL;
use crate::implementation::command::subject::Subject;
use crate::implementation::command::{CommandLine, show};
use crate::implementation::node::exit::Stage;
use crate::implementation::node::past_starts::{PastStarts, SLOW_START};
use crate::implementation::node::ready::ReadinessProbe;
use crate::implementation::{NodeProcess, NodeSettings, NotLaunched, memory, shortage};

/// A node's memory is not polled during this first part of its start, because hundreds of quick
/// starts can be waiting for their turn.
const QUICK_START: Duration = Duration::from_millis(20);

impl LaunchedProcess {
    /// Starts the process. `words` is the command with its placeholders filled in, and `began` is
    /// the time from which the start counts.
    pub(crate) fn spawn(
        command: &CommandLine,
        words: &[String],
        settings: &NodeSettings,
        shared: &LauncherState,
        began: Instant,
    ) -> Result<Self, String> {
        let resources = Resources { size: 0, last_seen: began, memory_kills: memory::kills() };
        let probe = ReadinessProbe::new(settings.address())?;
        let subject = Subject::node(settings.listen, shared.reach.clone());
        let mut child = command.spawn_for(words, Stdio::null(), subject)?;

        let output = Output::default();
        output.stdout.follow(child.stdout.take());
        output.stderr.follow(child.stderr.take());

        Ok(Self {
            child,
            settings: settings.clone(),
            output,
            probe,
            shared: shared.clone(),
            stage: Stage::Starting,
            resources,
            exit: None,
            has_failed_shutdown: false,
        })
    }

    /// Waits for the node's first answer, and measures the node's memory meanwhile.
    pub(crate) fn wait_until_ready(
        &mut self,
        within: Duration,
        past: &PastStarts,
    ) -> Result<(), String> {
        let Self { child, resources, settings, output, .. } = self;
        let on_silence = |waited: Duration| {
            // With a short timeout, the error itself comes soon enough.
            if within > 2 * SLOW_START {
                past.notify_if_late(waited, || {
                    report_slow_start(settings, waited, within, &output.describe());
                });
            }
        };
        let reason_to_give_up = || match child.try_wait() {
            Ok(Some(status)) => Some(format!(
                "exited immediately ({status}); a node must run until it gets SIGTERM, although \
                 its standard input is empty\n  try: run the command in a terminal, with \
                 `< /dev/null`"
            )),
            Ok(None) if resources.last_seen.elapsed() < QUICK_START => None,
            Ok(None) if child.waits_for_terminal() => Some(NO_TERMINAL.to_owned()),
            Ok(None) => {
                resources.measure(child);
                None
            }
            Err(error) => Some(error.to_string()),
        };
        self.probe.wait(settings, within, past, on_silence, reason_to_give_up)?;

        resources.measure(child);
        memory::note_node_size(resources.size);

        self.stage = Stage::Running;
        self.child.note_first_answer();
        Ok(())
    }

    /// Gets rid of a process that has not become ready. `why` is the error of
    /// [`Self::wait_until_ready`].
    pub(crate) fn explain_failed_start(
        mut self,
        command: &CommandLine,
        words: &[String],
        why: &str,
    ) -> NotLaunched {
        let describe = |process: &Self| describe_failed_start(command, words, why, &process.output);

        if let Ok(Some(status)) = self.child.try_wait() {
            let error = NotLaunched::of(self.record_exit(status, describe));
            // A node that has sent a datagram had started, so it has not refused its settings.
            self.probe.read_late_datagrams(&self.settings);
            if self.probe.has_heard() {
                return error.after_first_datagram();
            }
            return error;
        }

        // The process is still running, but is silent.
        let shortage = shortage::check_threads();
        self.shut_down();
        match shortage {
            Some(shortage) => NotLaunched::Failed(format!("{shortage}\n  {}", describe(&self))),
            None => NotLaunched::Silent(describe(&self)),
        }
    }
}

fn describe_failed_start(
    command: &CommandLine,
    words: &[String],
    why: &str,
    output: &Output,
) -> String {
    output.settle();
    let output = output.describe().replace('\n', "\n  ");

    // Only the node's output can show that it has tried to bind another port than `{port}`.
    let has_conflict = output.to_lowercase().contains("in use");
    let advice = match command.explain_exit(words) {
        Some(advice) => format!("\n  try: {advice}"),
        None if has_conflict => {
            "\n  try: make the node listen only on {port}, which was free".to_owned()
        }
        None => String::new(),
    };
    format!("`{}` {why}\n  {output}{advice}", show(words))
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
