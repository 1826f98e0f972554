//! Exits whose status says everything.

use std::process::ExitStatus;

use crate::cli::error::CliError;

impl CliError {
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
