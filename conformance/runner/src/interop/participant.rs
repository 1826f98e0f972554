//! An implementation that is ready to take part in clusters.

use std::sync::Arc;

use crate::implementation::node::Exit;
use crate::implementation::{Implementation, Launcher, NodeSettings};

/// An implementation together with the launcher that starts its nodes.
pub struct Participant {
    /// The implementation's name, profiles and command.
    pub implementation: Implementation,
    /// Starts its nodes.
    pub launcher: Arc<dyn Launcher>,
}

impl Participant {
    /// Builds an implementation, and checks that its node starts.
    ///
    /// # Errors
    /// A missing toolchain, a failed build, or the output of a node that did not start.
    pub fn prepare(implementation: Implementation) -> Result<Self, String> {
        implementation.prepare()?;
        let launcher = implementation.launcher()?;
        launcher.launch(&NodeSettings::default()).map_err(|error| error.to_string())?;
        Ok(Self { implementation, launcher: launcher.into() })
    }

    /// Returns the crash of the node that [`Self::prepare`] has started and stopped, if it crashed.
    pub(super) fn crash_in_preparation(&self) -> Option<Arc<Exit>> {
        self.launcher.crashes().into_iter().find(|exit| exit.node_id == NodeSettings::default().id)
    }

    /// Returns the implementation's name.
    pub fn name(&self) -> &str {
        &self.implementation.name
    }

    /// Whether the node's command has this placeholder.
    pub fn has_placeholder(&self, name: &str) -> bool {
        self.implementation.wire_command.as_ref().is_some_and(|command| command.has(name))
    }

    /// Whether the implementation claims this profile.
    pub fn claims(&self, profile: &str) -> bool {
        self.implementation.profiles.iter().any(|claimed| claimed == profile)
    }
}
