//! Whether the suite's signals reach the application that a command starts.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::lock;

/// How signals reach the application of a command.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(not(unix), allow(dead_code, reason = "only Unix has signals"))]
pub(crate) enum Reach {
    /// Nothing has shown it yet.
    #[default]
    Unknown,
    /// The application is in the command's process group, so every signal reaches it.
    Direct,
    /// The application runs elsewhere, behind a client such as `docker run`. A client cannot relay
    /// SIGKILL or SIGSTOP.
    Relayed,
}

/// How long a node may take to exit after SIGTERM. It can wait 20 seconds for its peers
/// (chapter 21), and a client needs time to relay the signal and to remove its container.
pub(crate) const LEAVE_TIMEOUT: Duration = Duration::from_secs(25);

/// How long a command gets after SIGTERM if it may be a client, but is not known to be one.
pub(crate) const RELAY_TIMEOUT: Duration = Duration::from_secs(1);

impl Reach {
    /// Returns how long a command gets between SIGTERM and SIGKILL if the suite only wants to get
    /// rid of it.
    pub(crate) fn grace_period(self) -> Duration {
        match self {
            Self::Direct => Duration::ZERO,
            Self::Unknown => RELAY_TIMEOUT,
            Self::Relayed => LEAVE_TIMEOUT,
        }
    }
}

/// What the processes of one command have shown about its [`Reach`].
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedReach(Arc<Mutex<Reach>>);

impl SharedReach {
    pub(crate) fn get(&self) -> Reach {
        *lock(&self.0)
    }

    /// Records a finding. [`Reach::Relayed`] is final, because the evidence for it is stronger: a
    /// busy machine can make any node look paused.
    pub(crate) fn learn(&self, found: Reach) {
        let mut known = lock(&self.0);
        if *known != Reach::Relayed && found != Reach::Unknown {
            *known = found;
        }
    }
}
