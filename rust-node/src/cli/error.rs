//! The error that makes a command exit.

use crate::client::ClientError;

/// Why the program ends early.
#[derive(Debug)]
pub(super) struct CliError {
    pub(super) status: u8,
    /// Empty if the status says everything.
    pub(super) line: String,
}

impl CliError {
    pub(super) fn usage(line: impl ToString) -> Self {
        let line = line.to_string();
        Self { status: 2, line }
    }

    pub(super) fn failure(line: impl ToString) -> Self {
        let line = line.to_string();
        Self { status: 1, line }
    }
}

impl From<ClientError> for CliError {
    fn from(error: ClientError) -> Self {
        Self::failure(error)
    }
}
