//! Sets up the three reference nodes: finds their toolchains and builds what is missing.
//!
//! The results describe the machine rather than one run, so each node is set up once per process.

mod class_archive;
pub(super) mod java;
mod python;
mod rust;

use super::command::CommandLine;

pub use python::{python_executable, python_packages};
pub use rust::REFERENCE_NODE_COMMAND;

/// A node of this repository.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reference {
    /// `rust-node`, which is built into the suite's binary.
    Rust,
    /// `java-node`.
    Java,
    /// `python-node`.
    Python,
}

/// A profile that a reference node supports, but that cannot be tested on this machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnavailableProfile {
    /// The name of the profile.
    pub profile: &'static str,
    /// What is missing, in a few words that can be shown beside each test case.
    pub reason: &'static str,
    /// The full explanation and what to do about it, to be shown once.
    pub advice: String,
}

impl Reference {
    /// Every reference node.
    pub const ALL: [Self; 3] = [Self::Rust, Self::Java, Self::Python];

    /// Returns the name that `--impl` takes.
    pub fn name(self) -> &'static str {
        match self {
            Self::Rust => "rust",
            Self::Java => "java",
            Self::Python => "python",
        }
    }

    /// Finds the node's toolchain and builds the node if necessary.
    ///
    /// # Errors
    /// What is missing, which version is needed, and how to go on without this node.
    pub fn set_up(self) -> Result<(), String> {
        let result = match self {
            Self::Rust => rust::program().map(drop),
            Self::Java => java::installation().map(drop),
            Self::Python => python::interpreter().map(drop),
        };
        result.map_err(|problem| format!("{problem}\n{}", self.how_to_leave_out()))
    }

    /// Returns the profile that cannot be tested because an optional package is missing.
    pub fn unavailable_profile(self) -> Option<UnavailableProfile> {
        match self {
            Self::Rust | Self::Java => None,
            Self::Python => python::interpreter().ok()?.unavailable_profile(),
        }
    }

    /// Makes a command from the node's implementation file use the toolchain that was found.
    /// `node` is the command that starts the node over UDP.
    pub(super) fn complete(
        self,
        command: &CommandLine,
        node: Option<&CommandLine>,
    ) -> Result<CommandLine, String> {
        self.set_up()?;
        Ok(match self {
            Self::Rust => command.clone().with_program(&rust::program()?),
            Self::Java => command.clone().with_program(&java::installation()?.program(node)),
            Self::Python => python::interpreter()?.complete(command),
        })
    }

    fn how_to_leave_out(self) -> String {
        let others = Self::ALL.into_iter().filter(|other| *other != self);
        let others: Vec<String> = others.map(|other| format!("--impl {}", other.name())).collect();
        format!(
            "To go on without it, add `{}` to the command, or run \
             `cargo test -p conformance -- --skip {} --skip mixed`",
            others.join(" "),
            self.name()
        )
    }
}
