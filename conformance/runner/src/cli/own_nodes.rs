//! The user's implementation in a simulated cluster, where `--mix` and scenario files call it
//! `adapter`.

use std::path::Path;

use super::implementations::default_limits;
use crate::cluster::Mixed;
use crate::implementation::adapter::mixed::{adapters_with, check_names};
use crate::implementation::adapter::preflight;
use crate::implementation::command::{CommandLine, show};
use crate::implementation::{Implementation, Needs, RunOptions, Source};
use crate::run::{Invocation, Task};

pub(super) const NAME: &str = "adapter";

#[derive(Debug)]
pub(super) struct OwnNodes(Implementation);

impl OwnNodes {
    /// Takes the command of `--adapter`.
    pub(super) fn of_command(command: &CommandLine) -> Self {
        let adapter = Some(command.clone());
        let mut implementation = Implementation::named(NAME);
        implementation.adapter_command.clone_from(&adapter);
        implementation.source =
            Source::Commands { name: NAME.to_owned(), profiles: Vec::new(), node: None, adapter };
        implementation.options.limits = default_limits(&implementation);
        Self(implementation)
    }

    /// Takes an implementation of `--impl`.
    pub(super) fn of(mut implementation: Implementation) -> Result<Self, String> {
        if !implementation.offers(Needs::Cluster) {
            return Err(format!(
                "{}: simulated clusters need an adapter; set `adapter` in the file",
                Self(implementation).arguments()
            ));
        }
        implementation.options.limits = default_limits(&implementation);
        Ok(Self(implementation))
    }

    /// Builds the implementation, and checks that its adapter has the profiles of its file.
    pub(super) fn prepare(&self) -> Result<(), String> {
        let prepared = self.0.prepare().and_then(|()| self.check_claims());
        prepared.map_err(|why| format!("{}: {why}", self.arguments()))
    }

    /// A cluster is held only to its adapters' profiles, so another profile would go unchecked.
    fn check_claims(&self) -> Result<(), String> {
        if !self.0.has_given_profiles {
            return Ok(());
        }
        let info = preflight::check(self.0.adapter()?.as_mut())
            .map_err(|why| format!("the adapter does not work: {why}"))?;
        self.0.check_claims(&info.profiles)
    }

    /// Returns the option that selects these nodes again, quoted for a shell.
    pub(super) fn arguments(&self) -> String {
        show(&replay(Some(self), Path::new("")).source_words())
    }
}

/// Returns the command that plays a scenario file with these nodes.
pub(super) fn replay(own: Option<&OwnNodes>, file: &Path) -> Invocation {
    let sources = Vec::from_iter(own.map(|own| own.0.source.clone()));
    Invocation { task: Task::Schedule(file.to_owned()), sources, options: RunOptions::default() }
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
