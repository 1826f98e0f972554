//! One update of the output: render, validate, replace the file, and run the command.

use std::ffi::OsStr;
use std::io::{self, ErrorKind};
use std::pin::pin;
use std::time::Duration;

use thiserror::Error;
use tokio::sync::watch;
use tokio::time::timeout;

use super::marker::Marker;
use super::output::{Candidate, Output};
use super::template::{Rendering, Template};
use super::view::View;
use crate::agent::commands::shell;
use crate::cli::terminal::report;

/// A command that runs for longer than this is reported.
const SLOW_COMMAND: Duration = Duration::from_secs(5);

#[derive(Debug, Error)]
pub(super) enum WriteError {
    #[error("{0}")]
    Template(String),
    /// The very first write failed for a reason that points to a wrong `--output`.
    #[error("{0}")]
    Unwritable(String),
    /// The file was not replaced, but a later attempt may succeed.
    #[error("{0}")]
    NotReplaced(String),
    /// The file is up to date, but `--exec` failed.
    #[error("{0}")]
    Command(String),
}

/// How far the last update has got.
#[derive(Clone, Copy, PartialEq)]
enum Progress {
    NeverWritten,
    /// The file has changed, and `--exec` has not succeeded since.
    AwaitingCommand,
    Done,
}

/// A shell command, and the time after which it is killed.
pub(super) struct Hook {
    pub(super) command: String,
    pub(super) limit: Option<Duration>,
}

pub(super) struct Writer {
    template: Template,
    output: Output,
    validate: Option<Hook>,
    exec: Option<Hook>,
    marker: Option<Marker>,
    /// What was written last, for a stream, which cannot be read back.
    printed: Option<String>,
    progress: Progress,
    /// The number of services that the last rendering has left out.
    skipped: usize,
}

impl Writer {
    pub(super) fn new(
        template: Template,
        output: Output,
        validate: Option<Hook>,
        exec: Option<Hook>,
    ) -> Self {
        let marker = exec.as_ref().and_then(|_| Marker::of(&output));
        let progress = Progress::NeverWritten;
        Self { template, output, validate, exec, marker, printed: None, progress, skipped: 0 }
    }

    pub(super) fn output(&self) -> &Output {
        &self.output
    }

    pub(super) fn set_template(&mut self, template: Template) {
        self.template = template;
    }

    /// Brings the file up to date with the view. Returns whether there was anything to do.
    pub(super) async fn update(
        &mut self,
        view: &watch::Receiver<View>,
    ) -> Result<bool, WriteError> {
        let Some(items) = view.borrow().items() else { return Ok(false) };
        if self.output.has_old_contents() {
            self.template.check_not_empty().map_err(WriteError::Template)?;
        }
        let Rendering { text, skipped, .. } =
            self.template.render(&items).map_err(WriteError::Template)?;
        self.skipped = skipped;

        let is_current = match self.output {
            Output::File(_) => {
                self.output.contents().is_some_and(|contents| contents == text.as_bytes())
            }
            Output::Stdout | Output::Stderr => self.printed.as_ref() == Some(&text),
        };
        if !is_current {
            self.replace(&text).await?;
            self.progress = Progress::AwaitingCommand;
            self.printed = Some(text);
        } else if self.progress == Progress::NeverWritten
            && self.marker.as_ref().is_some_and(Marker::may_be_set)
        {
            self.progress = Progress::AwaitingCommand;
        }

        let has_changed = self.progress == Progress::AwaitingCommand;
        self.run_command().await?;
        Ok(has_changed)
    }

    /// Fails if the last update has left services out.
    pub(super) fn check_complete(&self) -> Result<(), String> {
        match self.skipped {
            0 => Ok(()),
            count => Err(format!("{} is incomplete; services skipped: {count}", self.output)),
        }
    }

    /// Runs `--exec`, unless it has succeeded since the last change.
    pub(super) async fn run_command(&mut self) -> Result<(), WriteError> {
        if self.progress == Progress::AwaitingCommand
            && let Some(hook) = &self.exec
        {
            hook.run(None).await.map_err(WriteError::Command)?;
            self.marker.iter().for_each(Marker::clear);
        }
        self.progress = Progress::Done;
        Ok(())
    }

    async fn replace(&self, text: &str) -> Result<(), WriteError> {
        let candidate =
            Candidate::write(&self.output, text).map_err(|error| self.io_error(&error))?;
        if let Some(hook) = &self.validate {
            hook.run(Some(candidate.path().as_os_str())).await.map_err(|error| {
                WriteError::NotReplaced(format!("not replacing {}: {error}", self.output))
            })?;
        }

        // The marker comes first, because this process can be killed at any time.
        let marked = self.marker.as_ref().map_or(Ok(()), Marker::set);
        marked.and_then(|()| candidate.install()).map_err(|error| self.io_error(&error))
    }

    fn io_error(&self, error: &io::Error) -> WriteError {
        let message = format!("cannot write {}: {error}", self.output);
        let is_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
        if self.progress == Progress::NeverWritten && !is_full {
            WriteError::Unwritable(message)
        } else {
            WriteError::NotReplaced(message)
        }
    }
}

impl Hook {
    async fn run(&self, argument: Option<&OsStr>) -> Result<(), String> {
        let command = &self.command;
        let mut running = pin!(shell::run(command, argument, self.limit));
        let result = match timeout(SLOW_COMMAND, &mut running).await {
            Ok(result) => result,
            Err(_) => {
                report(&format!(
                    "`{command}` is still running; updates are on hold until it exits"
                ));
                running.await
            }
        };
        result.map_err(|error| format!("`{command}` failed ({error})"))
    }
}
