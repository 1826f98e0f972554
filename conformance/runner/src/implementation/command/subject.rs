//! What a process group runs, and the warnings if that application outlives the group.

use std::io::Write as _;
use std::net::SocketAddr;

use super::reach::SharedReach;
#[cfg(unix)]
use crate::text::printable;

const HELP: &str = "see `mumbai-conformance spec troubleshooting`";

/// The application that a process group runs.
#[derive(Debug, Clone, Default)]
#[cfg_attr(not(unix), allow(dead_code, reason = "only Unix has signals"))]
pub(crate) struct Subject {
    /// The command, as a shell would show it.
    pub(super) command: String,
    /// The address on which the application listens, if it is a node.
    pub(super) listen: Option<SocketAddr>,
    pub(super) reach: SharedReach,
}

impl Subject {
    /// Describes a node.
    pub(crate) fn node(listen: SocketAddr, reach: SharedReach) -> Self {
        Self { command: String::new(), listen: Some(listen), reach }
    }

    /// Warns about a node that is known to have survived its command.
    pub(super) fn warn_still_running(&self) {
        let place = self.listen.map_or_default(|listen| format!(" at {listen}"));
        tell(&format!(
            "warning: the node{place} is still running after its command has ended, because the \
             node hangs or SIGTERM does not reach it; stop the node or its container yourself, and \
             {HELP}"
        ));
    }

    /// Warns that the suite ends a command that could be a client, and could not relay signals yet.
    #[cfg(unix)]
    pub(super) fn warn_interrupted_start(&self) {
        tell(&format!(
            "warning: interrupted the start of `{}`; if it starts a container, that container may \
             still be running, so {HELP}",
            printable(&self.command)
        ));
    }

    /// Warns that the suite has killed a command that could be a client.
    #[cfg(unix)]
    pub(super) fn warn_killed(&self) {
        tell(&format!(
            "warning: killed `{}`, because it did not exit on SIGTERM; if it started a container, \
             that container may still be running, so {HELP}",
            printable(&self.command)
        ));
    }
}

/// Prints a line to standard error. Unlike `eprintln!`, this does not panic if the terminal is gone,
/// which would keep the suite from exiting after SIGHUP.
pub(super) fn tell(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}
