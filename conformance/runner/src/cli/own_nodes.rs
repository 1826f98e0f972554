//! The user's implementation in a simulated cluster, where `--mix` and scenario files call it
//! `adapter`.

use crate::cluster::Mixed;
use crate::implementation::adapter::mixed::adapters_with;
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
        Self(implementation)
    }

    /// Takes an implementation of `--impl`, and builds it.
    pub(super) fn build(implementation: Implementation) -> Result<Self, String> {
        let arguments = &implementation.arguments;
        if !implementation.offers(Needs::Cluster) {
            return Err(format!(
                "{arguments}: simulated clusters need an adapter; set `adapter` in the file"
            ));
        }

        implementation.prepare().map_err(|why| format!("{arguments}: {why}"))?;
        Ok(Self(implementation))
    }

    /// Returns the option that selects these nodes again, quoted for a shell.
    pub(super) fn arguments(&self) -> &str {
        &self.0.arguments
    }
}

/// Starts the adapters of the implementations in `mix`.
pub(super) fn start(mix: &[String], own: Option<&OwnNodes>) -> Result<Mixed, String> {
    adapters_with(mix, own.map(|own| &own.0))
}
