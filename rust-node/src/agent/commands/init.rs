//! A minimal init process, for commands that run as PID 1 in a container.
//!
//! PID 1 is special in two ways: the kernel drops the signals that it does not catch, and it
//! inherits every orphaned process. So PID 1 starts the actual command as its child, forwards
//! signals to that child, and reaps orphans.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};

use rustix::process::{Pid, WaitOptions, kill_process, wait};

use super::signals::{Signal, Signals};

pub(super) fn is_pid_1() -> bool {
    std::process::id() == 1
}

/// Runs this process's command line again in a child process, and returns the child's status.
pub(super) async fn supervise() -> io::Result<ExitStatus> {
    let mut forwarded = Signals::forwarded()?;
    let mut exits = Signals::catch([Signal::CHILD])?;

    let mut arguments = std::env::args_os();
    let name = PathBuf::from(arguments.next().unwrap_or_default());
    // `current_exe` needs /proc, which a container may lack.
    let program = std::env::current_exe().unwrap_or(name);
    let child = Pid::from_child(&Command::new(program).args(arguments).spawn()?);

    loop {
        tokio::select! {
            signal = forwarded.next() => kill_process(child, signal)?,
            _ = exits.next() => {
                while let Some((process, status)) = wait(WaitOptions::NOHANG)? {
                    if process == child {
                        return Ok(ExitStatus::from_raw(status.as_raw()));
                    }
                }
            }
        }
    }
}
