//! Shell commands that the user passes in flags. An exit status other than 0 is an error.

use std::ffi::OsStr;
use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::process::{Child, Command};
use tokio::time::timeout;

/// The number of bytes that are kept of a command's output.
const MAX_OUTPUT: usize = 1_024;
/// How long to read after a command has exited. A background process may keep the pipe open.
const LAST_OUTPUT: Duration = Duration::from_millis(50);

/// The beginning of some output.
#[derive(Debug, Default)]
pub(super) struct Capture(Vec<u8>);

impl Capture {
    pub(super) fn add(&mut self, bytes: &[u8]) {
        self.0.extend(bytes.iter().take(MAX_OUTPUT - self.0.len()));
    }

    /// The output as one line without control characters.
    pub(super) fn text(&self) -> String {
        let text = String::from_utf8_lossy(&self.0).replace(char::is_control, " ");
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    }
}

/// Runs a command with this process's standard streams. The `argument` is available as `$1`. After
/// the time `limit`, the command and its children are killed. Dropping the future does not kill
/// them, because half a reload can leave a proxy down.
pub(super) async fn run(
    script: &str,
    argument: Option<&OsStr>,
    limit: Option<Duration>,
) -> io::Result<()> {
    let mut command = command(script);
    command.args(argument);
    let Some(limit) = limit else { return outcome(command.status().await?) };

    let mut leader = spawn_leader(command)?;
    let Ok(status) = timeout(limit, leader.wait()).await else {
        drop(ProcessGroup(leader));
        return Err(timed_out(limit));
    };
    outcome(status?)
}

pub(super) fn timed_out(limit: Duration) -> io::Error {
    io::Error::other(format!("timed out after {} s", limit.as_secs_f64()))
}

/// Runs a command, and captures or discards its output. Dropping the future kills the command and
/// its children.
pub(super) async fn run_quietly(script: &str, output: Option<&mut Capture>) -> io::Result<()> {
    let mut command = command(&format!("exec 2>&1; {script}"));
    let stdout = if output.is_some() { Stdio::piped() } else { Stdio::null() };
    command.stdin(Stdio::null()).stdout(stdout).stderr(Stdio::null());
    let mut group = ProcessGroup(spawn_leader(command)?);

    let pipe = group.0.stdout.take().zip(output);
    let mut reading = std::pin::pin!(async {
        let Some((mut pipe, output)) = pipe else { return };
        let mut buffer = vec![0; 8 * MAX_OUTPUT];
        // Reading continues beyond the limit, or a full pipe would block the command.
        while let Ok(length @ 1..) = pipe.read(&mut buffer).await {
            output.add(&buffer[..length]);
        }
    });

    tokio::select! {
        () = &mut reading => outcome(group.0.wait().await?),
        status = group.0.wait() => {
            let _ = timeout(LAST_OUTPUT, reading).await;
            outcome(status?)
        }
    }
}

fn command(script: &str) -> Command {
    let mut command = Command::new("sh");
    // The second "sh" becomes `$0`, so that a further argument is `$1`.
    command.args(["-c", script, "sh"]);
    command
}

fn outcome(status: ExitStatus) -> io::Result<()> {
    status.success().ok_or_else(|| io::Error::other(status.to_string()))
}

/// Starts a command in a process group of its own.
fn spawn_leader(mut command: Command) -> io::Result<Child> {
    #[cfg(unix)]
    command.process_group(0);
    command.spawn()
}

/// Kills a process group on drop, unless its leader has exited.
struct ProcessGroup(Child);

impl Drop for ProcessGroup {
    #[cfg(unix)]
    fn drop(&mut self) {
        use rustix::process::{Pid, Signal, kill_process_group};
        if let Some(leader) = self.0.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = kill_process_group(leader, Signal::KILL);
        }
    }

    #[cfg(not(unix))]
    fn drop(&mut self) {
        let _ = self.0.start_kill();
    }
}
