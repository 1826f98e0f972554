//! The circumstances of a run: version, time, machine and options.

use std::time::SystemTime;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::implementation::command::process_group::signal_status;
use crate::implementation::jdk::Jdk;
use crate::run::Results;
use crate::spec::versions;

/// The version that every report names, because a later suite can reach another verdict.
pub(crate) const SUITE_VERSION: &str = env!("CARGO_PKG_VERSION");

/// Names the suite's release, and the version of the specification that it checks.
pub(crate) fn suite_and_specification() -> String {
    format!("mumbai-conformance {SUITE_VERSION}, specification {}", versions::latest())
}

/// Returns the status with which the process exits after it has reported these results.
pub(super) fn exit_status(results: &Results) -> i32 {
    /// The status after SIGKILL, which leaves the empty report that a run writes at its start.
    const KILLED: i32 = 137;

    if results.is_interrupted {
        signal_status().unwrap_or(KILLED)
    } else {
        results.exit_status().into()
    }
}

/// The circumstances of a run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct About {
    /// Version of the suite.
    pub suite_version: String,
    /// When the run started, as an RFC 3339 time in UTC.
    pub started: String,
    /// The random seed of the test cases.
    pub seed: u64,
    /// The command line, without the program.
    pub arguments: Vec<String>,
    /// The operating system and CPU architecture, such as `linux x86_64`.
    pub platform: String,
    /// The number of CPUs that the run could use.
    pub processors: usize,
    /// The version of the JDK on this machine, if there is one.
    pub jdk: Option<String>,
}

impl About {
    /// Describes the run of the current process.
    pub fn this_process(seed: u64, started: SystemTime, arguments: Vec<String>) -> Self {
        About {
            suite_version: SUITE_VERSION.to_owned(),
            started: format!("{:.0}", Timestamp::try_from(started).unwrap_or_default()),
            seed,
            arguments,
            platform: format!("{} {}", std::env::consts::OS, std::env::consts::ARCH),
            processors: std::thread::available_parallelism().map_or(1, usize::from),
            jdk: jdk(),
        }
    }
}

/// What the `release` file of the Java installation says, such as `25.0.3 (Debian)`.
fn jdk() -> Option<String> {
    let jdk = Jdk::find().ok()?;
    let version = jdk.release("JAVA_RUNTIME_VERSION").or_else(|| jdk.release("JAVA_VERSION"))?;
    Some(match jdk.release("IMPLEMENTOR") {
        Some(implementor) => format!("{version} ({implementor})"),
        None => version,
    })
}
