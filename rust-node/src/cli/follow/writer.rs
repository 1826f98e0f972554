//! One update of the output: render, validate, replace the file, and run the command.

use std::ffi::OsStr;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use thiserror::Error;
use tokio::sync::watch;
use tokio::time::timeout;

use super::output::{self, Candidate};
use super::template::Template;
use super::view::View;
use crate::cli::shell;
use crate::terminal::report;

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

#[derive(Clone, Copy, PartialEq)]
enum Progress {
    NeverWritten,
    /// The file has changed, and `--exec` has not succeeded since.
    AwaitingCommand,
    Done,
}

pub(super) struct Writer {
    template: Template,
    output: PathBuf,
    validate: Option<String>,
    exec: Option<String>,
    progress: Progress,
}

impl Writer {
    pub(super) fn new(
        template: Template,
        output: &Path,
        validate: Option<String>,
        exec: Option<String>,
    ) -> Self {
        Self { template, output: output.into(), validate, exec, progress: Progress::NeverWritten }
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
        let text = self.template.render(&items).map_err(WriteError::Template)?;
        if !output::has_contents(&self.output, &text) {
            self.replace(&text).await?;
            self.progress = Progress::AwaitingCommand;
        }
        let has_changed = self.progress == Progress::AwaitingCommand;
        if let Some(command) = self.exec.as_deref().filter(|_| has_changed) {
            let failed = |error| WriteError::Command(format!("`{command}` failed ({error})"));
            run(command, None).await.map_err(failed)?;
        }
        self.progress = Progress::Done;
        Ok(has_changed)
    }

    async fn replace(&self, text: &str) -> Result<(), WriteError> {
        let candidate =
            Candidate::write(&self.output, text).map_err(|error| self.io_error(&error))?;
        if let Some(command) = &self.validate {
            run(command, Some(candidate.path().as_os_str())).await.map_err(|error| {
                let path = self.output.display();
                WriteError::NotReplaced(format!(
                    "not replacing {path}: `{command}` failed ({error})"
                ))
            })?;
        }
        candidate.install().map_err(|error| self.io_error(&error))
    }

    fn io_error(&self, error: &io::Error) -> WriteError {
        let message = format!("cannot write {}: {error}", self.output.display());
        let is_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
        if self.progress == Progress::NeverWritten && !is_full {
            WriteError::Unwritable(message)
        } else {
            WriteError::NotReplaced(message)
        }
    }
}

async fn run(command: &str, argument: Option<&OsStr>) -> io::Result<()> {
    let mut running = pin!(shell::run(command, argument));
    if let Ok(result) = timeout(SLOW_COMMAND, &mut running).await {
        return result;
    }
    report(&format!("`{command}` is still running; updates are on hold until it exits"));
    running.await
}
