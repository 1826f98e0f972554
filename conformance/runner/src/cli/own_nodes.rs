//! The user's implementation in a simulated cluster, where `--mix` and scenario files call it
//! `adapter`.

use super::implementations::default_limits;
use crate::cluster::Mixed;
use crate::implementation::adapter::mixed::{adapters_with, check_names};
use crate::implementation::command::{CommandLine, quote, show};
use crate::implementation::{Implementation, Needs};

pub(super) const NAME: &str = "adapter";

#[derive(Debug)]
pub(super) struct OwnNodes(Implementation);

impl OwnNodes {
    /// Takes the command of `--adapter`.
    pub(super) fn of_command(command: &CommandLine) -> Self {
        let arguments = format!("--adapter {}", quote(&show(command.words())));
        let mut implementation = Implementation::named(NAME, arguments);
        implementation.adapter_command = Some(command.clone());
        implementation.limits = default_limits(&implementation);
        Self(implementation)
    }

    /// Takes an implementation of `--impl`.
    pub(super) fn of(mut implementation: Implementation) -> Result<Self, String> {
        if !implementation.offers(Needs::Cluster) {
            return Err(format!(
                "{}: simulated clusters need an adapter; set `adapter` in the file",
                implementation.arguments
            ));
        }
        implementation.limits = default_limits(&implementation);
        Ok(Self(implementation))
    }

    /// Builds the implementation.
    pub(super) fn prepare(&self) -> Result<(), String> {
        self.0.prepare().map_err(|why| format!("{}: {why}", self.arguments()))
    }

    /// Returns the option that selects these nodes again, quoted for a shell.
    pub(super) fn arguments(&self) -> &str {
        &self.0.arguments
    }
}

/// Checks that each name in `mix` stands for an implementation.
pub(super) fn check_mix(mix: &[String], own: Option<&OwnNodes>) -> Result<(), String> {
    check_names(mix, own.map(|own| &own.0))
}

/// Returns an implementation in `mix` whose turn does not come in a cluster of this size.
pub(super) fn without_node(mix: &[String], nodes: usize) -> Option<&String> {
    let (assigned, rest) = mix.split_at_checked(nodes)?;
    rest.iter().find(|name| !assigned.contains(name))
}

/// Starts the adapters of the implementations in `mix`.
pub(super) fn start(mix: &[String], own: Option<&OwnNodes>) -> Result<Mixed, String> {
    adapters_with(mix, own.map(|own| &own.0))
}
