//! Kills the suite's process groups and deletes its temporary directories if the suite itself is
//! killed.
//!
//! A process cannot react to SIGKILL, so a small shell script does the cleanup. The script reads
//! the list of running groups from a pipe. However the suite exits, the system closes the pipe, and
//! the script ends the groups of the last list in the way that `termination` describes.

use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use super::reach::LEAVE_TIMEOUT;
use super::termination::Target;
use super::{scratch, spawn};

/// A list has the ids of the ordinary groups, a colon, and the ids of the clients' groups. `read`
/// takes a system call for each byte, which is slow with hundreds of groups, so it only stands in for
/// a missing `tail`. The arguments are the clients' grace period and [`scratch::path_prefix`].
const SCRIPT: &str = r#"
trap 'rm -rf -- "${2:?}"*' EXIT
list=$(tail -n 1) || while read -r line; do list=$line; done
groups=${list%:*} clients=${list#*:}
[ -n "$groups$clients" ] || exit 0
for group in $groups; do kill -s TERM -- "-$group"; kill -s CONT -- "-$group"; done
for group in $clients; do kill -s TERM "$group"; kill -s CONT -- "-$group"; done
sleep 1
for group in $groups; do kill -s KILL -- "-$group"; done
for group in $clients; do kill -s 0 "$group" || kill -s TERM -- "-$group"; done
seconds=1
while [ -n "$clients" ] && [ "$seconds" -lt "$1" ]; do
    sleep 1
    seconds=$((seconds + 1))
    clients=$(for group in $clients; do kill -s 0 -- "-$group" && echo "$group"; done)
done
for group in $clients; do kill -s KILL -- "-$group"; done
"#;

/// The process that runs [`SCRIPT`].
pub(super) struct Watchdog(Child);

impl Watchdog {
    /// Starts the watchdog. Returns `None` on a system without `/bin/sh`.
    pub(super) fn start() -> Option<Self> {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", SCRIPT, "mumbai-conformance-watchdog"]);
        command.arg(LEAVE_TIMEOUT.as_secs().to_string()).arg(scratch::path_prefix());
        command.env_clear().current_dir("/");
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        // In its own group, the watchdog survives a signal that is sent to the suite's group.
        spawn::child(command.process_group(0)).ok().map(Self)
    }

    /// Replaces the list of groups.
    pub(super) fn guard<'a>(&mut self, targets: impl Iterator<Item = &'a Target>) {
        let mut groups = Vec::new();
        let mut clients = Vec::new();
        for target in targets {
            let list = if target.is_client() { &mut clients } else { &mut groups };
            list.push(target.id().to_string());
        }

        let line = format!("{}:{}\n", groups.join(" "), clients.join(" "));
        if let Some(pipe) = &mut self.0.stdin {
            // If the watchdog was killed, the suite still cleans up when it exits normally.
            let _ = pipe.write_all(line.as_bytes());
        }
    }
}
