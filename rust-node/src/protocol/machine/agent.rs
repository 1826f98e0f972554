//! What the agent needs from its node beyond the library's API.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use super::Machine;
use super::write::EntryKind;
use crate::protocol::Now;
use crate::protocol::broadcast::Source;
use crate::wire::{CanonicalJson, Entry, Reason};

impl Machine {
    /// Deletes a key even if readers do not see it. For peers, this is the same as a write that is
    /// followed at once by a deletion.
    pub(crate) fn force_delete(&mut self, now: Now, key: &str) -> Result<(), Reason> {
        self.step(now, |machine| {
            machine.write_at(machine.now.wall, key, CanonicalJson::null(), EntryKind::Deleted)
        })
    }

    /// Like [`force_delete`](Self::force_delete), but for a [note](Self::notes). A note is not the
    /// application's data, so a shutdown neither waits for it nor warns about it.
    pub(crate) fn write_note(&mut self, now: Now, key: String) -> Result<(), Reason> {
        self.step(now, |machine| {
            let note = Entry {
                key,
                value: CanonicalJson::null(),
                timestamp: machine.now.wall.0,
                source_node: machine.config.node_id.clone(),
                deleted: true,
                registered: false,
            };
            let note = machine.store.write(note, machine.now.wall, &mut machine.events)?;
            machine.spread(note, Source::Gossip);
            Ok(())
        })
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
