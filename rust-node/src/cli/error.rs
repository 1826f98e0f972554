//! The error that makes a command exit.

use super::log::warn;
use mumbai_gossip::StopError;

/// The exit status of a command that has failed, and the line for standard error.
#[derive(Debug)]
pub(crate) struct CliError {
    pub(crate) status: u8,
    /// Empty if the exit status says everything.
    pub(crate) line: String,
}

impl CliError {
    /// A mistake in the arguments or the configuration, which a retry would not fix.
    pub(crate) fn usage(line: impl ToString) -> Self {
        Self { status: 2, line: line.to_string() }
    }

    /// An error that may be temporary.
    pub(crate) fn failure(line: impl ToString) -> Self {
        Self { status: 1, line: line.to_string() }
    }
}

/// The result of `run` if no client has lost a write. MGP1-LIV-020 then requires status 0, unless
/// the disk has failed.
pub(crate) fn stop_result(stopped: Result<(), StopError>) -> Result<(), CliError> {
    match stopped {
        Err(loss @ StopError::Unconfirmed { .. }) => warn(&loss.to_string()),
        stopped => stopped.map_err(CliError::failure)?,
    }
    Ok(())
}
