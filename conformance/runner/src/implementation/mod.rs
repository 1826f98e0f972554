//! The implementations under test: what each is called, what it claims, and how to reach it.

pub mod adapter;
pub mod build;
mod built_in;
pub(crate) mod cargo;
pub mod command;
pub(crate) mod file;
pub mod jdk;
pub(crate) mod memory;
pub(crate) mod misplaced;
pub mod node;
mod options;
mod processor;
pub mod reference;
pub(crate) mod shortage;
pub mod smoke_steps;
mod source;
#[doc(hidden)]
pub mod test_paths;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::lock;
use crate::spec::requirements;
use adapter::in_process::RustInProcess;
use adapter::mixed::mixed;
use adapter::stdio::StdioAdapter;
use command::CommandLine;
use node::process::ProcessLauncher;
use node::running::RunningNode;
use reference::{Reference, UnavailableProfile};

pub use adapter::{Adapter, AdapterError};
pub use built_in::{Absent, absent, built_in, names};
pub use file::{Mistake, read, template};
pub use node::{Launcher, NodeProcess, NodeSettings, NotLaunched, Timing};
pub use options::{CaseLimit, DEFAULT_SEED, Limits, RunOptions, Shutdown};
pub use processor::processor_share;
pub use source::{NodeSource, Source};

/// The profiles that are tested if neither the user nor an adapter names any.
pub const DEFAULT_PROFILES: [&str; 2] = ["core", "membership"];

/// What a test case needs from an implementation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Needs {
    /// Decode and encode as functions.
    Codec,
    /// One state machine without I/O.
    Core,
    /// Many state machines, as a simulated cluster.
    Cluster,
    /// A process on a UDP port.
    Wire,
}

impl Needs {
    /// Its name in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Needs::Codec => "codec",
            Needs::Core => "core",
            Needs::Cluster => "cluster",
            Needs::Wire => "wire",
        }
    }

    /// Its name for readers, who would take `core` for the profile.
    pub fn route(self) -> &'static str {
        if self == Needs::Core { "state-machine" } else { self.name() }
    }
}

/// How the suite reaches the adapter of an implementation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    /// A function in this process: the Rust node.
    InProcess,
    /// A Java virtual machine in this process: the Java node.
    Jni,
    /// A child process that reads and writes one JSON text per line.
    Stdio,
    /// The adapters of all implementations of this repository, for mixed clusters.
    Mixed,
}

/// One `[[known_failures]]` of an implementation file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownFailure {
    /// Id of a case, or a pattern with `*`.
    pub case: String,
    /// Why it fails.
    pub reason: String,
    /// The only requirement whose violation the entry covers. The default is the case's own.
    pub requirement: Option<String>,
    /// Whether the entry also covers a crash or a hang of the node.
    pub crashes: bool,
    /// Its file and line, as `file:line`.
    pub place: String,
}

/// The time that building and starting took.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SetupTime {
    /// The time of all builds.
    pub build: Duration,
    /// Node processes that were started.
    pub processes: usize,
    /// The total time from the start of each process to its first answer.
    pub starting: Duration,
}

/// Adds up [`SetupTime`]. Clones share the sums.
#[derive(Debug, Clone, Default)]
pub struct SetupClock(Arc<Mutex<SetupTime>>);

impl SetupClock {
    /// The sums so far.
    pub fn total(&self) -> SetupTime {
        *lock(&self.0)
    }

    fn build<T>(&self, build: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let built = build();
        lock(&self.0).build += began.elapsed();
        built
    }

    fn add_process(&self, took: Duration) {
        let mut setup = lock(&self.0);
        setup.processes += 1;
        setup.starting += took;
    }
}

/// An implementation under test.
#[derive(Debug, Clone)]
pub struct Implementation {
    /// Its name in reports.
    pub name: String,
    /// Its programming language, if known.
    pub language: Option<String>,
    /// Its version, if known.
    pub version: Option<String>,
    /// The profiles that it claims. Test cases of other profiles do not apply.
    pub profiles: Vec<String>,
    /// Whether the user gave these profiles. Otherwise those of its adapter replace them.
    pub has_given_profiles: bool,
    /// Cases that are known to fail.
    pub known_failures: Vec<KnownFailure>,
    /// How the user has named it.
    pub source: Source,
    /// How the suite reaches its adapter.
    pub transport: Transport,
    /// The reference node that this implementation is, or is a copy of. The suite sets up the
    /// toolchain of such a node.
    pub reference: Option<Reference>,
    /// The address of a node that is already running, if the suite starts no nodes.
    pub target: Option<SocketAddr>,
    /// Starts its adapter. Has no placeholders.
    pub adapter_command: Option<CommandLine>,
    /// Starts a node. Has the placeholders of [`node::placeholders`].
    pub wire_command: Option<CommandLine>,
    /// The command that builds the implementation.
    pub build: Option<CommandLine>,
    /// How it is tested.
    pub options: RunOptions,
    /// The time that building and starting took.
    pub setup: SetupClock,
}

impl Implementation {
    /// An implementation with that name and no commands.
    pub fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            language: None,
            version: None,
            profiles: DEFAULT_PROFILES.map(str::to_owned).to_vec(),
            has_given_profiles: false,
            known_failures: Vec::new(),
            source: Source::BuiltIn(name.to_owned()),
            transport: Transport::Stdio,
            reference: None,
            target: None,
            adapter_command: None,
            wire_command: None,
            build: None,
            options: RunOptions::default(),
            setup: SetupClock::default(),
        }
    }

    /// Returns whether the implementation has what test cases with these needs require.
    pub fn offers(&self, needs: Needs) -> bool {
        match needs {
            Needs::Wire => self.wire_command.is_some() || self.target.is_some(),
            Needs::Codec | Needs::Core if self.transport == Transport::Mixed => false,
            Needs::Codec | Needs::Core | Needs::Cluster => {
                self.transport != Transport::Stdio || self.adapter_command.is_some()
            }
        }
    }

    /// The first directory of its commands that does not exist.
    pub fn missing_directory(&self) -> Option<&Path> {
        [&self.wire_command, &self.adapter_command, &self.build]
            .into_iter()
            .flatten()
            .filter_map(CommandLine::directory)
            .find(|directory| !directory.is_dir())
    }

    /// Builds the implementation, so that nothing has to be compiled while test cases run.
    ///
    /// # Errors
    /// A missing toolchain, or the status and last output of a build that failed.
    pub fn prepare(&self) -> Result<(), String> {
        self.setup.build(|| {
            if let Some(command) = &self.build {
                build::by_command(command).map_err(|error| error.to_string())?;
            }

            if self.transport == Transport::Mixed {
                // The node that is missing explains why in its own result.
                let missing = Reference::ALL.into_iter().find(|node| node.set_up().is_err());
                if let Some(node) = missing {
                    let name = node.name();
                    return Err(format!(
                        "mixed clusters need the {name} node; see `--impl {name}`"
                    ));
                }
            }

            // Completing a reference node's command sets up its toolchain.
            if let Some(command) = &self.wire_command {
                self.complete(command)?;
            }
            Ok(())
        })
    }

    /// Returns a claimed profile that cannot be tested on this machine.
    pub fn unavailable_profile(&self) -> Option<UnavailableProfile> {
        if self.transport != Transport::Mixed {
            return self.reference?.unavailable_profile();
        }

        let unavailable = Reference::ALL.into_iter().find_map(Reference::unavailable_profile)?;
        let advice =
            format!("encrypted mixed clusters are not run, because {}", unavailable.reason);
        Some(UnavailableProfile { advice, ..unavailable })
    }

    /// Checks that the profiles which its adapter claims match those that the user named, if any.
    pub fn check_claims(&self, claimed: &[String]) -> Result<(), String> {
        let given = &self.profiles;
        // An adapter need not claim a profile for which this machine lacks a library.
        let unavailable = self.unavailable_profile();
        let is_excused = |profile: &String| {
            unavailable.as_ref().is_some_and(|missing| missing.profile == *profile)
        };
        let claims_only_given = claimed.iter().all(|profile| given.contains(profile));
        let claims_all_given =
            given.iter().all(|profile| claimed.contains(profile) || is_excused(profile));
        if !self.has_given_profiles || (claims_only_given && claims_all_given) {
            return Ok(());
        }
        Err(format!(
            "the adapter claims the profiles {}, but --profile or the implementation file says {}; \
             make the two lists equal",
            claimed.join(", "),
            given.join(", ")
        ))
    }

    /// A new adapter without nodes.
    pub fn adapter(&self) -> Result<Box<dyn Adapter>, String> {
        Ok(match self.transport {
            Transport::InProcess => Box::new(RustInProcess::default()),
            #[cfg(feature = "jni")]
            Transport::Jni => Box::new(adapter::jni::JavaJni::new()?),
            #[cfg(not(feature = "jni"))]
            Transport::Jni => Box::new(self.stdio_adapter()?),
            Transport::Stdio => Box::new(self.stdio_adapter()?),
            Transport::Mixed => Box::new(mixed(&all_but_mixed())?),
        })
    }

    /// Creates an adapter in a child process, even if the implementation usually has another
    /// transport.
    pub fn stdio_adapter(&self) -> Result<StdioAdapter, String> {
        let command = self
            .adapter_command
            .as_ref()
            .ok_or_else(|| "no adapter command was given".to_owned())?;
        StdioAdapter::new(self.complete(command)?, self.options.limits).map_err(|e| e.to_string())
    }

    /// Builds its node if needed, and returns what starts it.
    pub fn launcher(&self) -> Result<Box<dyn Launcher>, String> {
        if let Some(address) = self.target {
            return Ok(Box::new(RunningNode::find(address)?));
        }

        let command =
            self.wire_command.as_ref().ok_or_else(|| "no wire command was given".to_owned())?;
        let command = self.complete(command)?;
        let launcher = ProcessLauncher::new(command, self.options.limits.start, self.setup.clone())
            .map_err(|e| e.to_string())?;
        Ok(Box::new(launcher.with_shutdown(self.options.limits.shutdown)))
    }

    /// Names the transport that test cases with these needs use, for reports.
    pub fn transport(&self, needs: Needs) -> &'static str {
        match (needs, self.transport) {
            (Needs::Wire, _) => "UDP",
            (_, Transport::InProcess) => "in process",
            (_, Transport::Jni) if cfg!(feature = "jni") => "JNI",
            (_, Transport::Jni | Transport::Stdio) => "stdio",
            (_, Transport::Mixed) => "all transports",
        }
    }

    /// Puts the toolchain of a reference node into one of its commands.
    pub fn complete(&self, command: &CommandLine) -> Result<CommandLine, String> {
        match self.reference {
            Some(reference) => reference.complete(command, self.wire_command.as_ref()),
            None => Ok(command.clone()),
        }
    }
}

/// The names of the implementations whose nodes form mixed clusters.
pub fn all_but_mixed() -> Vec<String> {
    let all = built_in().into_iter();
    all.filter(|node| node.transport != Transport::Mixed).map(|node| node.name).collect()
}

/// Checks that the specification has all these profiles, and that `core` is among them.
pub fn check_profiles(profiles: &[String]) -> Result<(), String> {
    let known = requirements::profiles();
    if let Some(unknown) = profiles.iter().find(|name| !known.contains(name)) {
        return Err(format!(
            "version {} of the specification has no profile `{unknown}`; its profiles are {}. If a \
             later version adds that profile, use a newer suite",
            crate::spec::versions::latest(),
            known.join(", ")
        ));
    }

    if profiles.iter().any(|name| name == "core") {
        Ok(())
    } else {
        Err("`core` is missing; every implementation must support it (chapter 1)".to_owned())
    }
}
