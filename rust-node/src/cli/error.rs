//! The error that makes a command exit.

use std::process::ExitStatus;

use super::log::warn;
use mumbai_gossip::StopError;

/// The exit status of a command that has failed, and the line for standard error.
#[derive(Debug)]
pub(super) struct CliError {
    pub(super) status: u8,
    /// Empty if the exit status says everything.
    pub(super) line: String,
}

impl CliError {
    /// A mistake in the arguments or the configuration, which a retry would not fix.
    pub(super) fn usage(line: impl ToString) -> Self {
        Self { status: 2, line: line.to_string() }
    }

    /// An error that may be temporary.
    pub(super) fn failure(line: impl ToString) -> Self {
        Self { status: 1, line: line.to_string() }
    }

    pub(super) fn silent(status: u8) -> Self {
        Self { status, line: String::new() }
    }

    /// Exits with the status that a shell would report for a child process.
    pub(super) fn exit_like(child: ExitStatus) -> Result<(), Self> {
        // A shell reports a process that a signal has killed as 128 plus the signal's number.
        #[cfg(unix)]
        let killed =
            std::os::unix::process::ExitStatusExt::signal(&child).map(|signal| 128 + signal);
        #[cfg(not(unix))]
        let killed = None;

        let code = child.code().or(killed).unwrap_or(1);
        match u8::try_from(code).unwrap_or(1) {
            0 => Ok(()),
            status => Err(Self::silent(status)),
        }
    }
}

/// The result of `run` if no client has lost a write. MGP1-LIV-020 then requires status 0, unless
/// the disk has failed.
pub(super) fn stop_result(stopped: Result<(), StopError>) -> Result<(), CliError> {
    match stopped {
        Err(loss @ StopError::Unconfirmed { .. }) => warn(&loss.to_string()),
        stopped => stopped.map_err(CliError::failure)?,
    }
    Ok(())
}
