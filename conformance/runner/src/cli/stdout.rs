//! Standard output. A failed write does not interrupt a command, which may have nodes to stop and
//! reports to save, but it counts in the exit status.

use std::io::{self, ErrorKind, Write};
use std::sync::OnceLock;

use super::give_up;
use crate::exit_status::Conclusion;

static FIRST_ERROR: OnceLock<io::Error> = OnceLock::new();

/// Writes to standard output, and remembers a failure.
pub fn print(text: &str) {
    remember(io::stdout().write_all(text.as_bytes()));
}

/// Remembers a failed write, unless the reader has exited early, as `head` does.
pub(super) fn remember(written: io::Result<()>) {
    if let Err(error) = written
        && error.kind() != ErrorKind::BrokenPipe
    {
        FIRST_ERROR.get_or_init(|| error);
    }
}

/// Flushes the output, and reports if any of it was lost.
pub(super) fn finish() -> Conclusion {
    remember(io::stdout().flush());
    match FIRST_ERROR.get() {
        Some(error) => give_up(&format!("cannot write to standard output: {error}")),
        None => Conclusion::PASSED,
    }
}
