//! The service's process, and the signals that are meant for it.

use std::io::{self, IsTerminal};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use tokio::process::Command;
use tokio::time::timeout;

use crate::agent::commands::signals::{Signal, Signals};
use crate::cli::terminal::report;

/// A running service.
pub(super) struct Child {
    process: tokio::process::Child,
    signals: Signals,
    stop_signal: Signal,
    /// Kills the service if this process is killed. See `system::guard`.
    #[cfg(unix)]
    _guard: Option<tokio::process::Child>,
}

/// Why [`Child::run`] has returned.
pub(super) enum End {
    Exited(io::Result<ExitStatus>),
    /// SIGINT or SIGTERM asked for a shutdown. The service has not been told yet.
    Requested(Signal),
}

impl Child {
    /// Starts the service in its own process group, so that Ctrl-C cannot bypass the drain.
    pub(super) fn start(
        program: &str,
        arguments: &[String],
        signals: Signals,
        stop_signal: Signal,
    ) -> io::Result<Self> {
        let mut command = Command::new(program);
        system::separate(&mut command);
        if io::stdin().is_terminal() {
            // The terminal would suspend a background process group that reads from it.
            command.stdin(Stdio::null());
        }

        let process = command.args(arguments).kill_on_drop(true).spawn()?;
        Ok(Self {
            #[cfg(unix)]
            _guard: system::guard(&process),
            process,
            signals,
            stop_signal,
        })
    }

    /// Forwards signals until the service exits or a shutdown is requested.
    pub(super) async fn run(&mut self) -> End {
        loop {
            tokio::select! {
                // If a supervisor signals both processes, the service's exit is not a crash.
                biased;
                signal = self.signals.next() => {
                    if matches!(signal, Signal::INT | Signal::TERM) {
                        return End::Requested(signal);
                    }
                    system::signal(&mut self.process, signal);
                }
                status = self.process.wait() => return End::Exited(status),
            }
        }
    }

    /// Stops the service. After the time `limit`, its whole process group is killed.
    pub(super) async fn stop(
        &mut self,
        request: Signal,
        limit: Option<Duration>,
    ) -> io::Result<ExitStatus> {
        let Some(limit) = limit else { return self.ask_to_stop(request).await };
        if let Ok(status) = timeout(limit, self.ask_to_stop(request)).await {
            return status;
        }

        report(&format!("the service did not stop within {} s; killing it", limit.as_secs_f64()));
        system::kill(&mut self.process);
        self.process.wait().await
    }

    /// Sends the stop signal for this `request` and every later one, until the service exits.
    async fn ask_to_stop(&mut self, mut request: Signal) -> io::Result<ExitStatus> {
        loop {
            // Ctrl-C is meant for all the processes of a command. They get the stop signal
            // instead of SIGINT, on which many servers drop open requests.
            if request == Signal::INT {
                system::signal_group(&mut self.process, self.stop_signal);
            } else {
                system::signal(&mut self.process, self.stop_signal);
            }

            match self.run().await {
                End::Exited(status) => return status,
                End::Requested(again) => request = again,
            }
        }
    }
}

#[cfg(unix)]
mod system {
    use std::process::Stdio;

    use rustix::process::{Pid, Signal, kill_process, kill_process_group};
    use tokio::process::{Child, Command};

    pub(super) fn separate(command: &mut Command) {
        command.process_group(0);
    }

    /// SIGKILL cannot be forwarded. Instead, a shell in the service's process group kills that
    /// group when its pipe from this process breaks. A container may have no shell, but all its
    /// processes are killed together.
    pub(super) fn guard(service: &Child) -> Option<Child> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", "trap '' HUP INT QUIT TERM USR1 USR2; read line; kill -s KILL 0"]);
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        shell.process_group(service.id()?.cast_signed()).kill_on_drop(true).spawn().ok()
    }

    /// Does nothing if the process has exited.
    pub(super) fn signal(process: &mut Child, signal: Signal) {
        if let Some(id) = id(process) {
            let _ = kill_process(id, signal);
        }
    }

    pub(super) fn signal_group(process: &mut Child, signal: Signal) {
        if let Some(id) = id(process) {
            let _ = kill_process_group(id, signal);
        }
    }

    pub(super) fn kill(process: &mut Child) {
        signal_group(process, Signal::KILL);
    }

    fn id(process: &Child) -> Option<Pid> {
        Pid::from_raw(process.id()?.cast_signed())
    }
}

#[cfg(not(unix))]
mod system {
    use tokio::process::{Child, Command};

    use crate::agent::commands::signals::Signal;

    pub(super) use signal as signal_group;

    pub(super) fn separate(command: &mut Command) {
        const CREATE_NEW_PROCESS_GROUP: u32 = 0x200;
        command.creation_flags(CREATE_NEW_PROCESS_GROUP);
    }

    /// Does nothing if the process has exited.
    pub(super) fn signal(process: &mut Child, _: Signal) {
        kill(process);
    }

    pub(super) fn kill(process: &mut Child) {
        let _ = process.start_kill();
    }
}
