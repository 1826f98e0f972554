//! What an outcome records about a node that has crashed or hung.

use crate::implementation::node::exit::{Exit, ExitSignature};

/// What is known about a node's crash or hang.
#[derive(Debug, Clone, Default)]
pub struct Crash {
    /// Two crashes with equal causes count as one.
    pub cause: CrashCause,
    /// The few lines in which a node that has exited most likely says why.
    pub message: Option<String>,
}

/// How a node has crashed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum CrashCause {
    /// Its process has exited.
    Exit(ExitSignature),
    /// Its process has stayed silent.
    Hang,
    /// Its adapter has reported an internal error, with this message.
    InternalError(String),
    /// The findings of the model or of a cluster say how.
    #[default]
    InFindings,
}

impl Crash {
    pub(in crate::run) fn of(cause: CrashCause) -> Self {
        Self { cause, message: None }
    }

    pub(in crate::run) fn of_exit(exit: &Exit) -> Self {
        Self { cause: CrashCause::Exit(exit.signature()), message: exit.message.clone() }
    }
}
