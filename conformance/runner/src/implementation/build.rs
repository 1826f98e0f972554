//! Finds the checkout, and runs the commands that build a node.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use crate::implementation::cargo;
use crate::implementation::command::excerpt::Excerpt;
use crate::implementation::command::process_group::NO_TERMINAL;
use crate::implementation::command::tail::Tail;
use crate::implementation::command::template::Values;
use crate::implementation::command::{CommandLine, show, spawn};

/// How many lines of a failed build's output an error shows.
const SHOWN_LINES: usize = 20;
/// The time limit of a `build` command.
const MAX_TIME: Duration = Duration::from_secs(3_600);
/// A `build` command that writes more lines than this is stuck in a loop.
const MAX_LINES: u64 = 2_000_000;

/// Why a build failed, and what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BuildError {
    /// This is an installed suite, or its repository no longer exists.
    #[error(
        "this needs a checkout of the repository; run `cargo run -p conformance --` there, or set \
         {CHECKOUT_VARIABLE} to its path"
    )]
    NoCheckout,
    /// The build command failed.
    #[error("{what} failed ({status}); its last lines:\n{tail}")]
    Failed {
        /// The command.
        what: String,
        /// Its exit status.
        status: String,
        /// The last lines of its output.
        tail: String,
    },
    /// A command could not be started, or a file could not be read or written.
    #[error("{0}")]
    Io(String),
}

impl BuildError {
    pub(super) fn at(path: &Path, error: &std::io::Error) -> Self {
        Self::Io(format!("{}: {error}", path.display()))
    }
}

/// Names a checkout in which an installed suite finds the Java and Python nodes.
const CHECKOUT_VARIABLE: &str = "MUMBAI_CONFORMANCE_CHECKOUT";

static CHOSEN_CHECKOUT: OnceLock<PathBuf> = OnceLock::new();

/// Names the checkout for the rest of this process. Only the first call has an effect.
pub fn choose_checkout(root: &Path) {
    CHOSEN_CHECKOUT.get_or_init(|| root.to_owned());
}

/// Returns the directory that [`choose_checkout`] has named, if it exists. A replay command from a
/// CI job names a directory of that job's machine, and must work in the user's checkout too.
pub fn chosen_checkout() -> Option<&'static Path> {
    CHOSEN_CHECKOUT.get().map(PathBuf::as_path).filter(|root| root.exists())
}

/// Returns the repository that [`chosen_checkout`] or `MUMBAI_CONFORMANCE_CHECKOUT` names.
/// Otherwise returns the repository in which Cargo has started this process, or else whose build
/// holds this binary.
///
/// # Errors
/// [`BuildError::NoCheckout`] for an installed suite.
pub fn checkout() -> Result<PathBuf, BuildError> {
    let root = named_checkout().or_else(cargo::workspace).ok_or(BuildError::NoCheckout)?;
    let root = root.canonicalize().ok().filter(|root| root.join("java-node/pom.xml").is_file());
    root.ok_or(BuildError::NoCheckout)
}

/// Returns whether the suite has a checkout, or should have one because the user has named it.
pub(crate) fn expects_checkout() -> bool {
    named_checkout().is_some() || checkout().is_ok()
}

fn named_checkout() -> Option<PathBuf> {
    let variable = std::env::var_os(CHECKOUT_VARIABLE).filter(|root| !root.is_empty());
    chosen_checkout().map(Path::to_owned).or(variable.map(PathBuf::from))
}

/// Keeps other processes from building in `directory` until the returned file is dropped.
pub(super) fn lock(directory: &Path) -> Result<File, BuildError> {
    std::fs::create_dir_all(directory).map_err(|error| BuildError::at(directory, &error))?;
    let path = directory.join("conformance.lock");
    let lock = File::create(&path).map_err(|error| BuildError::at(&path, &error))?;
    if lock.try_lock().is_err() {
        eprintln!("waiting for another process that is building in {}", directory.display());
        lock.lock().map_err(|error| BuildError::at(&path, &error))?;
    }
    Ok(lock)
}

/// Runs the build command of an implementation file. The build is over when the command exits, even
/// if it leaves a background process that keeps its output open.
///
/// # Errors
/// [`BuildError::Failed`] if the command fails or exceeds a limit, and [`BuildError::Io`] if it
/// cannot start.
pub fn by_command(command: &CommandLine) -> Result<(), BuildError> {
    run_within(command, MAX_TIME, MAX_LINES)
}

fn run_within(command: &CommandLine, max_time: Duration, max_lines: u64) -> Result<(), BuildError> {
    let words = command
        .fill(&Values::new())
        .map_err(|error| BuildError::Io(format!("the build command: {error}")))?;
    eprintln!("building: {}", show(&words));
    let mut build = command.spawn(&words, Stdio::null()).map_err(BuildError::Io)?;

    let streams = [Tail::default(), Tail::default()];
    streams[0].follow(build.stdout.take());
    streams[1].follow(build.stderr.take());

    let began = Instant::now();
    let status = loop {
        match build.wait_within(Duration::from_millis(50)) {
            Some(status) if status.success() => return Ok(()),
            Some(status) => break status.to_string(),
            None if build.waits_for_terminal() => break format!("it {NO_TERMINAL}"),
            None if began.elapsed() > max_time => {
                break format!("stopped at the limit of {} s", max_time.as_secs());
            }
            None if streams.iter().map(Tail::line_count).sum::<u64>() > max_lines => {
                break format!("stopped at the limit of {max_lines} lines of output");
            }
            None => {}
        }
    };

    build.kill();
    streams.iter().for_each(Tail::settle);
    let output = streams.map(|stream| stream.text()).join("\n");
    Err(failure(&format!("`{}`", show(&words)), status, &output))
}

/// Runs a build tool to its end. `what` names the command in errors.
pub(super) fn run(command: &mut Command, what: &str) -> Result<(), BuildError> {
    let output = spawn::output(command);
    let output = output.map_err(|error| BuildError::Io(format!("cannot run {what}: {error}")))?;
    if output.status.success() {
        return Ok(());
    }

    let printed = [output.stdout, output.stderr].concat();
    Err(failure(what, output.status.to_string(), &String::from_utf8_lossy(&printed)))
}

/// Describes a failed build with the end of its output.
fn failure(what: &str, status: String, output: &str) -> BuildError {
    let lines = output.lines().filter(|line| !line.trim().is_empty());
    let tail = Excerpt::of(lines).with_last(SHOWN_LINES).lines().join("\n");
    BuildError::Failed { what: what.to_owned(), status, tail }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    fn build(script: &str, max_time: Duration) -> Result<(), String> {
        let command = CommandLine::parse(&format!("sh -c '{script}'")).unwrap();
        run_within(&command, max_time, 1_000).map_err(|error| error.to_string())
    }

    #[test]
    fn a_build_is_over_when_its_command_exits() {
        assert_eq!(build("sleep 600 & echo built", Duration::from_secs(60)), Ok(()));

        let error = build("sleep 600 & echo no compiler >&2; exit 2", MAX_TIME).unwrap_err();
        assert!(error.contains("status: 2"), "{error}");
        assert!(error.ends_with("\nno compiler"), "{error}");
    }

    #[test]
    fn a_python_build_that_waits_for_the_terminal_fails_at_once() {
        // The system sends these signals to a background group that uses its terminal.
        for signal in ["TTIN", "TTOU"] {
            let script = format!(
                "import os, signal as s; s.signal(s.SIG{signal}, s.SIG_DFL); os.kill(0, s.SIG{signal})"
            );
            let error = build(&format!("exec python3 -c \"{script}\""), Duration::from_secs(60));
            assert!(error.unwrap_err().contains("ask for a password"));
        }
    }

    #[test]
    fn a_build_that_never_finishes_is_stopped() {
        assert!(build("yes", MAX_TIME).unwrap_err().contains("limit of 1000 lines"));
        assert!(build("sleep 600", Duration::ZERO).unwrap_err().contains("limit of 0 s"));
    }
}
