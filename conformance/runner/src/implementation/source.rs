//! How the user has named an implementation, so that a command can select it again.

use std::path::PathBuf;

use super::command::CommandLine;

/// Where the description of an implementation comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// `--impl` with the name of a reference node.
    BuiltIn(String),
    /// `--impl` with an implementation file, as the user wrote its path.
    File(PathBuf),
    /// Options on the command line.
    Commands {
        /// The name in reports.
        name: String,
        /// The profiles of `--profile`.
        profiles: Vec<String>,
        /// How the suite gets a node on a UDP port.
        node: Option<NodeSource>,
        /// The command of `--adapter`.
        adapter: Option<CommandLine>,
    },
}

/// How the suite gets a node on a UDP port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeSource {
    /// The command of `--wire`, or the command after `--`.
    Command(CommandLine),
    /// The address of `--target`, as the user wrote it.
    Target(String),
}
