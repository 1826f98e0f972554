//! Kills the suite's process groups if the suite itself is killed.
//!
//! A process cannot react to SIGKILL, so a small shell script does the cleanup. The script reads
//! the list of running groups from a pipe. However the suite exits, the system closes the pipe, and
//! the script stops the groups of the last list: first with SIGTERM, which a client such as
//! `docker run` can relay, and a second later with SIGKILL.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use super::spawn;

/// `read` takes a system call for each byte, which is slow with hundreds of groups, so it only stands
/// in for a missing `tail`.
const SCRIPT: &str = r#"
groups=$(tail -n 1) || while read -r line; do groups=$line; done
[ -n "$groups" ] || exit 0
for group in $groups; do kill -s TERM -- "-$group"; kill -s CONT -- "-$group"; done
sleep 1
for group in $groups; do kill -s KILL -- "-$group"; done
"#;

/// The process that runs [`SCRIPT`].
pub(super) struct Watchdog(Child);

impl Watchdog {
    /// Starts the watchdog. Returns `None` on a system without `/bin/sh`.
    pub(super) fn start() -> Option<Self> {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", SCRIPT, "mumbai-conformance-watchdog"]).env_clear().current_dir("/");
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        // In its own group, the watchdog survives a signal that is sent to the suite's group.
        spawn::child(command.process_group(0)).ok().map(Self)
    }

    /// Replaces the list of groups, given by the process ids of their leaders.
    pub(super) fn guard(&mut self, leaders: &BTreeSet<u32>) {
        let leaders: Vec<String> = leaders.iter().map(u32::to_string).collect();
        if let Some(pipe) = &mut self.0.stdin {
            // If the watchdog was killed, the suite still cleans up when it exits normally.
            let _ = pipe.write_all(format!("{}\n", leaders.join(" ")).as_bytes());
        }
    }
}
