//! The one place where the suite starts a process.
//!
//! A new process holds a copy of every open socket of the suite until it calls `exec`. A socket
//! that the suite closes in the meantime therefore keeps its port, for longer on a busy machine.
//! Code that needs a port to be free again opens and closes its socket in `while_paused`.

use std::io;
use std::process::{Child, Command, Output, Stdio};
use std::sync::Mutex;

use crate::lock;

static SPAWNING: Mutex<()> = Mutex::new(());

/// Starts the command.
pub(super) fn child(command: &mut Command) -> io::Result<Child> {
    let _turn = lock(&SPAWNING);
    command.spawn()
}

/// Runs the command without input until it exits, and collects its output.
pub fn output(command: &mut Command) -> io::Result<Output> {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    child(command)?.wait_with_output()
}

/// Runs `work` while no process is being started. `work` must not start a process itself.
pub(crate) fn while_paused<T>(work: impl FnOnce() -> T) -> T {
    let _turn = lock(&SPAWNING);
    work()
}
