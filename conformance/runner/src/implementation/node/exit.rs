//! Classifies every exit of a node's process, from its start to the last cleanup.
//!
//! An [`Exit`] holds what was observed, and only [`classify`] says what that means. Each launcher
//! keeps an [`ExitList`], so a crash reaches the report even if no test case was watching.

use std::fmt;
use std::net::SocketAddr;
use std::process::ExitStatus;
use std::sync::{Arc, Mutex};

#[cfg(unix)]
use rustix::process::Signal;

use crate::implementation::shortage::Shortage;
use crate::lock;

/// What a process was doing when it exited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(unix), allow(dead_code, reason = "only Unix has signals"))]
pub(crate) enum Stage {
    /// It had sent no datagram yet, and its settings are ones that no command has to support.
    OptionalStart,
    /// It could still refuse its settings, which the case knows to be invalid or extreme.
    InvalidStart,
    /// It had sent no datagram yet.
    Starting,
    Running,
    /// The suite had sent SIGTERM, so that the node would leave.
    Stopping,
    /// The suite had sent SIGINT instead.
    Interrupting,
    /// The suite was getting rid of the process, without giving it time to leave.
    BeingKilled,
}

/// The way in which a process exited. A wrapper script reports a signal as the status 128 plus the
/// signal's number, which counts like the signal itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(unix), allow(dead_code, reason = "only Unix has signals"))]
pub(super) enum Ending {
    /// Status 0.
    Success,
    /// Status 130 or 143, with which a JVM or a shell reports SIGINT or SIGTERM.
    Interrupted,
    /// Status 101 or 2, with which Rust and Go report a panic.
    Panic,
    /// Any other status, such as 1 after an uncaught exception in most languages.
    Error,
    /// A signal that the program has caused itself, such as SIGSEGV, or an exception on Windows.
    Fault,
    /// SIGABRT, as after a failed assertion or an uncaught exception in C++.
    Abort,
    /// SIGKILL.
    Kill,
    /// Any other signal.
    Signal,
}

/// What an exit says about the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExitKind {
    /// The node has refused its settings.
    Refusal,
    /// The suite has asked for the exit.
    Requested,
    /// The node has answered a stop signal with an error status.
    FailedStop,
    /// The machine lacked something that the process needed.
    Starved(Shortage),
    /// The node has crashed on settings that it need not support, which earns only a warning.
    ToleratedCrash,
    /// The node has violated MGP1-ERR-004.
    Crash,
}

/// Classifies an exit. `shortage` is what the machine lacked when the process exited.
pub(super) fn classify(stage: Stage, ending: Ending, shortage: Option<Shortage>) -> ExitKind {
    use Ending::{Abort, Error, Fault, Interrupted, Kill, Panic, Signal, Success};
    use Stage::{
        BeingKilled, Interrupting, InvalidStart, OptionalStart, Running, Starting, Stopping,
    };

    let kind = match (stage, ending) {
        // Many programs panic on a flag that they cannot parse, so any status is a refusal.
        (OptionalStart | InvalidStart | Starting, Success | Interrupted | Panic | Error) => {
            ExitKind::Refusal
        }
        // This is how an uncaught exception ends a C++ program.
        (InvalidStart, Abort) => ExitKind::Refusal,
        (OptionalStart, Fault | Abort | Kill | Signal) => ExitKind::ToleratedCrash,
        (InvalidStart | Starting, Fault | Abort | Kill | Signal) => ExitKind::Crash,
        // A node must keep running, so even status 0 is a violation.
        (Running, _) => ExitKind::Crash,
        // No signal from the suite explains these endings.
        (Stopping, Fault | Abort | Panic) | (Interrupting | BeingKilled, Fault | Abort) => {
            ExitKind::Crash
        }
        // The status cannot tell an uncaught exception from a deliberate `exit(1)`.
        (Stopping | Interrupting, Error) => ExitKind::FailedStop,
        // Some handlers exit with the number of their signal, which is 2 for SIGINT.
        (Interrupting, Panic) => ExitKind::FailedStop,
        (Stopping | Interrupting | BeingKilled, _) => return ExitKind::Requested,
    };

    match (shortage, ending) {
        // Without memory, a process is killed.
        (Some(lack @ Shortage::Memory(_)), Kill) => ExitKind::Starved(lack),
        // Without its port or a thread, a process exits or aborts.
        (Some(lack @ (Shortage::Port(_) | Shortage::Threads)), Success | Panic | Error | Abort) => {
            ExitKind::Starved(lack)
        }
        _ => kind,
    }
}

impl Ending {
    #[cfg(unix)]
    pub(super) fn of(status: ExitStatus) -> Self {
        const FAULTS: [Signal; 6] =
            [Signal::ILL, Signal::TRAP, Signal::BUS, Signal::FPE, Signal::SEGV, Signal::SYS];

        // The signal that has ended the process, or that a wrapper's status stands for.
        let number = match status.code() {
            Some(code) => Some(code - 128),
            None => std::os::unix::process::ExitStatusExt::signal(&status),
        };

        let is = |signal: Signal| number == Some(signal.as_raw());
        if FAULTS.into_iter().any(is) {
            Self::Fault
        } else if is(Signal::ABORT) {
            Self::Abort
        } else if is(Signal::KILL) {
            Self::Kill
        } else {
            status.code().map_or(Self::Signal, Self::of_code)
        }
    }

    #[cfg(not(unix))]
    pub(super) fn of(status: ExitStatus) -> Self {
        match status.code() {
            // Windows reports an exception as a status from 0xC0000000.
            Some(code) if code.cast_unsigned() >> 28 != 0xC => Self::of_code(code),
            _ => Self::Fault,
        }
    }

    fn of_code(code: i32) -> Self {
        match code {
            0 => Self::Success,
            130 | 143 => Self::Interrupted,
            2 | 101 => Self::Panic,
            _ => Self::Error,
        }
    }
}

/// What the exits of two processes have in common if they count as the same crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExitSignature {
    /// `None` if the process is not the suite's own.
    status: Option<ExitStatus>,
    stage: Stage,
}

/// The exit of one process.
#[derive(Debug)]
pub struct Exit {
    /// Where the suite reached the node.
    pub(crate) address: SocketAddr,
    pub(crate) node_id: String,
    /// One sentence with the signal or status. After a failed start, it has the command and the
    /// output too.
    pub(crate) description: String,
    /// The node's output, unless the suite has asked for the exit.
    pub(crate) log: Option<String>,
    /// The few lines in which the node most likely says why it has exited.
    pub(crate) message: Option<String>,
    pub(super) stage: Mutex<Stage>,
    pub(super) status: Option<ExitStatus>,
    pub(super) ending: Ending,
    /// This is measured once, so that no later shortage can excuse a crash.
    pub(super) shortage: Option<Shortage>,
}

impl Exit {
    /// Describes a node without a process of the suite, which has stopped answering.
    pub(crate) fn presumed(address: SocketAddr, node_id: String, description: String) -> Self {
        Self {
            address,
            node_id,
            description,
            log: None,
            message: None,
            stage: Mutex::new(Stage::Running),
            status: None,
            ending: Ending::Error,
            shortage: None,
        }
    }

    pub(crate) fn kind(&self) -> ExitKind {
        classify(self.stage(), self.ending, self.shortage)
    }

    pub(crate) fn signature(&self) -> ExitSignature {
        ExitSignature { status: self.status, stage: self.stage() }
    }

    pub(crate) fn is_crash(&self) -> bool {
        self.kind() == ExitKind::Crash
    }

    pub(crate) fn is_abort(&self) -> bool {
        self.ending == Ending::Abort
    }

    pub(crate) fn stage(&self) -> Stage {
        *lock(&self.stage)
    }

    /// Corrects the stage if it is `assumed`. A launcher sees only the answers to its own PINGs,
    /// whereas its caller knows what the peers have received and what the node may refuse.
    pub(crate) fn correct_stage(&self, assumed: Stage, actual: Stage) {
        let mut stage = lock(&self.stage);
        if *stage == assumed {
            *stage = actual;
        }
    }
}

impl PartialEq for Exit {
    /// Two processes never share an exit.
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for Exit {}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.description)
    }
}

/// The exits of all processes of one launcher, oldest first.
#[derive(Default)]
pub(super) struct ExitList(Mutex<Vec<Arc<Exit>>>);

impl ExitList {
    pub(super) fn add(&self, exit: Exit) -> Arc<Exit> {
        let exit = Arc::new(exit);
        lock(&self.0).push(Arc::clone(&exit));
        exit
    }

    pub(super) fn crashes(&self) -> Vec<Arc<Exit>> {
        lock(&self.0).iter().filter(|exit| exit.is_crash()).cloned().collect()
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::ExitKind::*;
    use super::Stage::*;
    use super::*;

    fn status(code: i32) -> Ending {
        Ending::of(ExitStatus::from_raw(code << 8))
    }

    fn signal(signal: Signal) -> Ending {
        Ending::of(ExitStatus::from_raw(signal.as_raw()))
    }

    #[test]
    fn every_way_to_exit_has_one_meaning_at_each_stage() {
        // Each array of results has one column for each stage.
        let stages = [OptionalStart, Starting, Running, Stopping, Interrupting, BeingKilled];
        let orderly = [Refusal, Refusal, Crash, Requested, Requested, Requested];
        let error = [Refusal, Refusal, Crash, FailedStop, FailedStop, Requested];
        let panic = [Refusal, Refusal, Crash, Crash, FailedStop, Requested];
        let from_outside = [ToleratedCrash, Crash, Crash, Requested, Requested, Requested];
        let fault = [ToleratedCrash, Crash, Crash, Crash, Crash, Crash];

        for (way, ending, expected) in [
            ("status 0", status(0), orderly),
            ("a JVM after SIGTERM", status(143), orderly),
            ("a JVM after SIGINT", status(130), orderly),
            ("an uncaught exception", status(1), error),
            ("a fatal error in PHP", status(255), error),
            ("a panic in Go", status(2), panic),
            ("a panic in Rust", status(101), panic),
            ("SIGTERM", signal(Signal::TERM), from_outside),
            ("SIGKILL", signal(Signal::KILL), from_outside),
            ("SIGKILL behind a wrapper", status(137), from_outside),
            ("SIGSEGV", signal(Signal::SEGV), fault),
            ("SIGSEGV behind a wrapper", status(139), fault),
            ("SIGABRT", signal(Signal::ABORT), fault),
            ("SIGABRT behind a wrapper", status(134), fault),
            ("SIGTRAP", signal(Signal::TRAP), fault),
        ] {
            assert_eq!(stages.map(|stage| classify(stage, ending, None)), expected, "{way}");
        }
    }

    #[test]
    fn sigabrt_is_the_only_signal_that_refuses_invalid_settings() {
        let kind = |ending| classify(InvalidStart, ending, None);
        assert_eq!([signal(Signal::ABORT), status(134), status(1)].map(kind), [Refusal; 3]);
        assert_eq!([Signal::SEGV, Signal::KILL, Signal::TERM].map(signal).map(kind), [Crash; 3]);
    }

    #[test]
    fn a_shortage_excuses_only_the_exits_that_it_can_cause() {
        let memory = Shortage::Memory(1);
        let threads = Shortage::Threads;

        // The results are for a shortage of memory and a shortage of threads.
        for (ending, expected) in [
            (status(2), [Crash, Starved(threads)]),
            (signal(Signal::ABORT), [Crash, Starved(threads)]),
            (signal(Signal::KILL), [Starved(memory), Crash]),
            (signal(Signal::SEGV), [Crash, Crash]),
        ] {
            let kinds = [memory, threads].map(|lack| classify(Running, ending, Some(lack)));
            assert_eq!(kinds, expected, "{ending:?}");
        }
    }
}
