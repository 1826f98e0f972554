//! The process of the service that `register` runs, and the signals for it.

use std::io::{self, IsTerminal};
use std::process::{ExitStatus, Stdio};

use tokio::process::Command;

pub(super) use system::{Signal, Signals};

/// A running service.
pub(super) struct Child {
    process: tokio::process::Child,
    signals: Signals,
    #[cfg(unix)]
    _guard: Option<tokio::process::Child>,
}

/// Why the time of a service is over.
pub(super) enum End {
    Exited(io::Result<ExitStatus>),
    /// This signal asks for its end, and was not passed on.
    Asked(Signal),
}

impl Child {
    /// Starts it in a process group of its own: Ctrl-C must not reach it before the drain.
    pub(super) fn start(program: &str, arguments: &[String], signals: Signals) -> io::Result<Self> {
        let mut command = Command::new(program);
        system::separate(&mut command);
        if io::stdin().is_terminal() {
            // The terminal would suspend another group that reads from it.
            command.stdin(Stdio::null());
        }
        let process = command.args(arguments).kill_on_drop(true).spawn()?;
        Ok(Self {
            #[cfg(unix)]
            _guard: system::guard(&process),
            process,
            signals,
        })
    }

    /// Passes signals on until the service ends or should end.
    pub(super) async fn run(&mut self) -> End {
        loop {
            tokio::select! {
                status = self.process.wait() => return End::Exited(status),
                signal = self.signals.next() => match signal {
                    Signal::INT | Signal::TERM => return End::Asked(signal),
                    #[cfg(unix)]
                    _ => system::pass(signal, &mut self.process),
                },
            }
        }
    }

    /// Passes this signal on, and all later ones, until the service has ended.
    pub(super) async fn stop(&mut self, mut signal: Signal) -> io::Result<ExitStatus> {
        loop {
            system::pass(signal, &mut self.process);
            match self.run().await {
                End::Exited(status) => return status,
                End::Asked(again) => signal = again,
            }
        }
    }
}

#[cfg(unix)]
mod system {
    use std::future::poll_fn;
    use std::io;
    use std::process::Stdio;
    use std::task::Poll;

    pub(in crate::cli) use rustix::process::Signal;
    use rustix::process::{Pid, kill_process, kill_process_group};
    use tokio::process::{Child, Command};
    use tokio::signal::unix;

    use crate::cli::signals::ignores_hangup;

    pub(in crate::cli) struct Signals(Vec<(Signal, unix::Signal)>);

    impl Signals {
        /// Signals count from this call on.
        pub(in crate::cli) fn new() -> io::Result<Self> {
            // Under `nohup`, the service inherits that SIGHUP is ignored.
            let hangup = (!ignores_hangup()).then_some(Signal::HUP);
            let others = [Signal::INT, Signal::TERM, Signal::QUIT, Signal::USR1, Signal::USR2];
            let listen = |signal: Signal| Ok((signal, unix::signal(signal.as_raw().into())?));
            others.into_iter().chain(hangup).map(listen).collect::<io::Result<_>>().map(Self)
        }

        pub(super) async fn next(&mut self) -> Signal {
            poll_fn(|context| {
                for (signal, arrivals) in &mut self.0 {
                    if arrivals.poll_recv(context).is_ready() {
                        return Poll::Ready(*signal);
                    }
                }
                Poll::Pending
            })
            .await
        }
    }

    pub(super) fn separate(command: &mut Command) {
        command.process_group(0);
    }

    /// SIGKILL cannot be passed on. So a shell in the group of the service kills that group when
    /// its pipe from this process breaks. Containers may have no shell, but end as a whole.
    pub(super) fn guard(service: &Child) -> Option<Child> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", "trap '' HUP INT TERM; read line; kill -s KILL 0"]);
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        shell.process_group(service.id()?.cast_signed()).kill_on_drop(true).spawn().ok()
    }

    pub(super) fn pass(signal: Signal, process: &mut Child) {
        let Some(id) = process.id().and_then(|id| Pid::from_raw(id.cast_signed())) else { return };
        // It may have ended.
        let _ = match signal {
            // Ctrl-C means all processes of a command. On SIGINT, many would drop open requests.
            Signal::INT => kill_process_group(id, Signal::TERM),
            _ => kill_process(id, signal),
        };
    }
}

#[cfg(not(unix))]
mod system {
    use std::io;

    use tokio::process::{Child, Command};
    use tokio::signal::windows::{CtrlC, ctrl_c};

    #[allow(clippy::upper_case_acronyms, reason = "the names that Unix has")]
    #[derive(Clone, Copy)]
    pub(in crate::cli) enum Signal {
        INT,
        TERM,
    }

    pub(in crate::cli) struct Signals(CtrlC);

    impl Signals {
        pub(in crate::cli) fn new() -> io::Result<Self> {
            ctrl_c().map(Self)
        }

        pub(super) async fn next(&mut self) -> Signal {
            self.0.recv().await;
            Signal::INT
        }
    }

    pub(super) fn separate(command: &mut Command) {
        const CREATE_NEW_PROCESS_GROUP: u32 = 0x200;
        command.creation_flags(CREATE_NEW_PROCESS_GROUP);
    }

    pub(super) fn pass(_: Signal, process: &mut Child) {
        // It may have ended.
        let _ = process.start_kill();
    }
}
