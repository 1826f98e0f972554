//! The writes of an encrypted node that no peer's clock has vouched for.
//!
//! With a wrong clock, such a node hears from nobody (MGP1-SEA-008), so it cannot refuse a write.
//! It dates these writes again when its clock steps, or they would lose against older values.

use alloc::collections::BTreeMap;

use super::path::Path;
use super::time::Mono;

#[derive(Debug, Default)]
pub(super) struct BlindWrites {
    /// When each key was written since the start or the last step. `None` once a peer has agreed
    /// with the clock, and in a node without keys.
    written: Option<BTreeMap<Path, Mono>>,
}

impl BlindWrites {
    /// Records a write or deletion of the application.
    pub(super) fn record(&mut self, path: Path, time: Mono) {
        if let Some(written) = &mut self.written {
            written.insert(path, time);
        }
    }

    /// Forgets an entry that the store has replaced or dropped.
    pub(super) fn forget(&mut self, path: &Path) {
        if let Some(written) = &mut self.written {
            written.remove(path);
        }
    }

    /// Records that a peer's clock is close to this node's.
    pub(super) fn on_agreement(&mut self) {
        self.written = None;
    }

    /// Begins to record writes, at the start or at a step. Returns the writes recorded until now.
    pub(super) fn restart(&mut self) -> BTreeMap<Path, Mono> {
        self.written.replace(BTreeMap::new()).unwrap_or_default()
    }
}
