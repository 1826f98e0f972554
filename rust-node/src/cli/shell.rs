//! Shell commands that the user passes in flags. An exit status other than 0 is an error.

use std::ffi::OsStr;
use std::io;
use std::process::{ExitStatus, Stdio};

use tokio::process::{Child, Command};

/// Runs a command with this process's standard streams. The `argument` is available as `$1`.
pub(super) async fn run(script: &str, argument: Option<&OsStr>) -> io::Result<()> {
    outcome(command(script).args(argument).status().await?)
}

/// Runs a command and discards its output. Dropping the future kills the command and its children.
pub(super) async fn run_quietly(script: &str) -> io::Result<()> {
    let mut command = command(script);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    #[cfg(unix)]
    command.process_group(0);
    let mut group = ProcessGroup(command.kill_on_drop(true).spawn()?);
    outcome(group.0.wait().await?)
}

fn command(script: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", script, "sh"]);
    command
}

fn outcome(status: ExitStatus) -> io::Result<()> {
    if status.success() { Ok(()) } else { Err(io::Error::other(status.to_string())) }
}

/// Kills a process group on drop, unless its leader has exited.
struct ProcessGroup(Child);

#[cfg(unix)]
impl Drop for ProcessGroup {
    fn drop(&mut self) {
        use rustix::process::{Pid, Signal, kill_process_group};
        if let Some(leader) = self.0.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = kill_process_group(leader, Signal::KILL);
        }
    }
}
