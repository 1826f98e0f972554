//! Derives every command that the suite suggests from the options of the run, so that a replay
//! tests the node in the same way.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::implementation::build::chosen_checkout;
use crate::implementation::command::show;
use crate::implementation::{Implementation, Limits, NodeSource, RunOptions, Shutdown, Source};

/// More failures than the suite has test cases, in a number that is easy to read.
const NO_FAILURE_LIMIT: usize = 10_000;

/// What a command of the suite should do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Task {
    /// Run the test cases that match these patterns.
    Cases(Vec<String>),
    /// Run these test cases one after another, because the last needs the earlier cases.
    CasesInOrder(Vec<String>),
    /// Run all selected test cases.
    WholeRun,
    /// Rerun the recorded failures, each with its own random seed.
    Failed,
    /// Check that the suite reaches the node and its adapter.
    Smoke,
    /// Play a scenario of `interop`.
    Scenario {
        /// The name of the scenario.
        name: String,
        /// The implementation of each node in the cluster.
        nodes: Vec<String>,
    },
    /// Play all selected scenarios of `interop`.
    AllScenarios,
    /// Play the generated sequence in this file.
    Sequence(PathBuf),
    /// Play the schedule in this scenario file in virtual time.
    Schedule(PathBuf),
}

/// A command of the suite. It displays as its arguments, quoted for a shell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invocation {
    /// What the command does.
    pub task: Task,
    /// The implementations that it tests.
    pub sources: Vec<Source>,
    /// How it tests them.
    pub options: RunOptions,
}

impl Invocation {
    /// Creates the command that does a task on an implementation, with the options of this run.
    pub fn of(implementation: &Implementation, task: Task) -> Self {
        Self {
            task,
            sources: vec![implementation.source.clone()],
            options: implementation.options.clone(),
        }
    }

    /// Returns the same command for another task.
    #[must_use]
    pub fn with_task(&self, task: Task) -> Self {
        Self { task, ..self.clone() }
    }

    /// Returns the arguments of the suite.
    pub fn words(&self) -> Vec<String> {
        let mut words = Words::default();
        self.add_task(&mut words);
        words.0.extend(self.selection());
        words.0
    }

    /// Returns the arguments after the task and the random seed, which select the implementations
    /// and say how to test them.
    pub fn selection(&self) -> Vec<String> {
        let mut words = Words::default();
        self.add_options(&mut words);
        words.0.extend(self.source_words());
        words.0
    }

    /// Returns the arguments that only name the implementations.
    pub fn source_words(&self) -> Vec<String> {
        let mut words = Words::default();
        for source in &self.sources {
            self.add_source(source, &mut words);
        }
        words.0
    }

    fn add_task(&self, words: &mut Words) {
        match &self.task {
            Task::Cases(patterns) => {
                words.add(&["run"]);
                words.repeat("--case", patterns);
            }
            Task::CasesInOrder(ids) => {
                words.add(&["run", "--jobs", "1"]);
                words.repeat("--case", ids);
            }
            Task::WholeRun => words.add(&["run"]),
            Task::Failed => words.add(&["run", "--failed"]),
            Task::Smoke => words.add(&["smoke"]),
            Task::Scenario { name, .. } => words.add(&["interop", "--scenario", name]),
            Task::AllScenarios => words.add(&["interop"]),
            Task::Sequence(file) => words.add(&["sequences", "--replay", &file.to_string_lossy()]),
            Task::Schedule(file) => {
                words.add(&["simulate", "replay", "--steps", &file.to_string_lossy()]);
            }
        }

        let is_interop = matches!(self.task, Task::Scenario { .. } | Task::AllScenarios);
        let is_run = matches!(self.task, Task::Cases(_) | Task::CasesInOrder(_) | Task::WholeRun);
        words.option("--seed", (is_interop || is_run).then_some(self.options.seed));
        words.option("--checkout", chosen_checkout().filter(|_| is_interop).map(Path::display));
    }

    /// Adds the options that differ from their defaults, as far as the task's command has them.
    fn add_options(&self, words: &mut Words) {
        // These patterns have no `..`, so that a new option needs a decision here. The ignored
        // fields change no verdict, except for `run`, which would only cut the replay short.
        let RunOptions {
            seed: _,
            ref named,
            adds_related,
            ref skipped,
            limits,
            is_sealed,
            is_verbose: _,
            fails_on_retry,
            records_failures: _,
        } = self.options;
        let Limits {
            start,
            answer,
            case,
            jobs,
            failures,
            shutdown,
            run: _,
            slowdown: _,
            is_shared: _,
        } = limits;
        let default = Limits::default();
        let seconds = |time: Option<Duration>| time.map(|time| time.as_secs());

        let (has_adapter, runs_cases) = match &self.task {
            Task::Schedule(_) => return,
            Task::Scenario { nodes, .. } => {
                words.option("--nodes", Some(nodes.join(",")));
                (false, false)
            }
            Task::AllScenarios => (false, false),
            Task::Smoke | Task::Sequence(_) => (true, false),
            Task::Cases(_) | Task::CasesInOrder(_) | Task::WholeRun | Task::Failed => (true, true),
        };

        // Any other task has a selection of its own.
        if matches!(self.task, Task::WholeRun | Task::Failed | Task::AllScenarios) {
            words.repeat(if runs_cases { "--case" } else { "--scenario" }, named);
            words.switch("--related", adds_related);
            words.repeat("--skip", skipped);
        }
        words.switch("--sealed", runs_cases && is_sealed);
        let is_interop = matches!(self.task, Task::Scenario { .. } | Task::AllScenarios);
        words.switch("--fail-on-retry", (runs_cases || is_interop) && fails_on_retry);
        words.switch("--graceful-stop", shutdown == Shutdown::Graceful);
        words.option("--start-timeout", seconds((start != default.start).then_some(start)));
        words.option("--answer-timeout", seconds(answer.filter(|_| has_adapter)));
        words.option("--case-timeout", seconds(case.filter(|_| runs_cases)));
        if runs_cases && !matches!(self.task, Task::CasesInOrder(_)) && !self.is_one_case() {
            words.option("--jobs", (jobs != default.jobs).then_some(jobs));
        }
        // The default limit could cancel the case whose failure needs the whole run.
        if self.task == Task::WholeRun {
            words.option("--max-failures", failures.map(|limit| limit.min(NO_FAILURE_LIMIT)));
        }
    }

    fn is_one_case(&self) -> bool {
        let Task::Cases(patterns) = &self.task else { return false };
        matches!(&patterns[..], [pattern] if !pattern.contains('*'))
    }

    fn add_source(&self, source: &Source, words: &mut Words) {
        let (name, profiles, node, adapter) = match source {
            Source::BuiltIn(name) => return words.add(&["--impl", name]),
            Source::File(path) => return words.add(&["--impl", &path.to_string_lossy()]),
            Source::Commands { name, profiles, node, adapter } => (name, profiles, node, adapter),
        };

        // A scenario file has a fixed name for the user's nodes.
        if !matches!(self.task, Task::Schedule(_)) {
            words.add(&["--name", name]);
        }
        words.option("--profile", (!profiles.is_empty()).then(|| profiles.join(",")));
        words.option("--adapter", adapter.as_ref().map(|command| show(command.words())));
        match node {
            None => {}
            Some(NodeSource::Target(address)) => words.add(&["--target", address]),
            // A cluster can have several commands, but there is room for only one `--`.
            Some(NodeSource::Command(command)) if matches!(self.task, Task::Scenario { .. }) => {
                words.add(&["--wire", &show(command.words())]);
            }
            Some(NodeSource::Command(command)) => {
                words.add(&["--"]);
                words.0.extend_from_slice(command.words());
            }
        }
    }
}

impl fmt::Display for Invocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&show(&self.words()))
    }
}

/// The arguments of a command, without quotes.
#[derive(Default)]
struct Words(Vec<String>);

impl Words {
    fn add(&mut self, words: &[&str]) {
        self.0.extend(words.iter().map(|word| (*word).to_owned()));
    }

    fn switch(&mut self, name: &str, is_on: bool) {
        if is_on {
            self.add(&[name]);
        }
    }

    fn option(&mut self, name: &str, value: Option<impl ToString>) {
        if let Some(value) = value {
            self.add(&[name, &value.to_string()]);
        }
    }

    fn repeat(&mut self, name: &str, values: &[String]) {
        for value in values {
            self.add(&[name, value]);
        }
    }
}
