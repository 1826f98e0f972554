//! What the agent needs from its node beyond the library's API.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use super::Machine;
use crate::protocol::Now;
use crate::protocol::broadcast::Source;
use crate::protocol::handover::Stakes;
use crate::wire::{CanonicalJson, Entry, Reason};

impl Machine {
    /// Deletes a key, after writing it if readers do not see it.
    pub(crate) fn force_delete(&mut self, now: Now, key: &str) -> Result<(), Reason> {
        if self.get(key).is_some() {
            return self.delete(now, key);
        }
        self.step(now, |machine| {
            let tombstone = machine.write_and_delete(key)?;
            machine.pending_writes.record(tombstone, Stakes::Data, machine.now.mono);
            Ok(())
        })
    }

    /// Leaves the tombstone of a [note](Self::notes), unless the application uses its key. A note is
    /// not the application's data, so a shutdown neither waits for it nor warns about it.
    pub(crate) fn write_note(&mut self, now: Now, key: &str) -> Result<(), Reason> {
        if self.get(key).is_some() {
            return Ok(());
        }
        self.step(now, |machine| machine.write_and_delete(key).map(drop))
    }

    /// Writes a key that readers do not see, because only a visible key may be deleted
    /// (MGP1-STO-009), and deletes it again. Readers see no change, and peers get the tombstone.
    fn write_and_delete(&mut self, key: &str) -> Result<Arc<Entry>, Reason> {
        let entry = Entry {
            key: key.to_owned(),
            value: CanonicalJson::null(),
            timestamp: self.now.wall.0,
            source_node: self.config.node_id.clone(),
            deleted: false,
            registered: false,
        };
        let (wall, mut cancelling_events) = (self.now.wall, Vec::new());
        self.store.write(entry.clone(), wall, &mut cancelling_events)?;
        let tombstone = Entry { deleted: true, ..entry };
        let tombstone = self.store.write(tombstone, wall, &mut cancelling_events)?;
        self.registrations.wrote(&tombstone);
        self.spread(Arc::clone(&tombstone), Source::Gossip);
        Ok(tombstone)
    }

    /// The tombstones whose keys start with [`NOTE_PREFIX`](crate::protocol::NOTE_PREFIX).
    pub(crate) fn notes(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.store.notes.values()
    }

    /// When this run started, in Unix milliseconds.
    pub(crate) fn started(&self) -> u64 {
        self.run.updated.0
    }

    /// The members that send to this node but receive nothing from it, if they are the majority.
    pub(crate) fn unreached_members(&self) -> BTreeSet<SocketAddr> {
        self.one_way_links.unreached().collect()
    }
}
