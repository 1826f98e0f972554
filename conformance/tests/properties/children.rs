//! Keeps child processes from holding the ports of the Java nodes in this process.
//!
//! The embedded JVM opens its sockets without close-on-exec. A child process that any test starts
//! would inherit them, and a stopped Java node could not get its port again while that child lives.

use std::process::{Command, Stdio};
use std::sync::Once;

use conformance_runner::implementation::command::process_group::Group;
use conformance_runner::implementation::command::{CommandLine, quote};
use conformance_runner::implementation::reference::Reference;
use conformance_runner::implementation::{Implementation, built_in};

const CLOSE_FILES_AND_RUN: &str = "import os, runpy, sys; os.closerange(3, 16384); \
                                   runpy.run_path(sys.argv.pop(), run_name='__main__')";

/// Returns the Python node with this script as its adapter. The script inherits no sockets.
pub fn python_with_adapter(script: &str) -> Implementation {
    let is_python = |node: &Implementation| node.reference == Some(Reference::Python);
    let mut python = built_in().into_iter().find(is_python).expect("a checkout");

    let directory = python.adapter_command.as_ref().and_then(CommandLine::directory).unwrap();
    let command = format!("python3 -c {} {}", quote(CLOSE_FILES_AND_RUN), quote(script));
    let command = CommandLine::parse(&command).unwrap().in_directory(directory.to_owned());
    python.adapter_command = Some(command);
    python
}

/// Starts the suite's long-running helper processes. Call this before Java opens a socket.
#[cfg_attr(not(feature = "jni"), allow(dead_code, reason = "only JNI opens such sockets"))]
pub fn start_helpers() {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| {
        // This can run pip. A test that needs Python reports a failure.
        let _ = Reference::Python.set_up();

        // The first process group starts the watchdog.
        let mut tests = Command::new(std::env::current_exe().unwrap());
        drop(Group::spawn(tests.arg("--list").stdout(Stdio::null())).unwrap());
    });
}
