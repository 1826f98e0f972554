//! The *remains* of instances that readers do not see: their tombstones, hidden registrations and
//! failure notes. No event reports these, so a survey reads them from the store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::CheckStatus;
use super::notes::{self, Failure, Note};
use mumbai_gossip::protocol::Machine;
use mumbai_gossip::wire::Entry;

/// The key of each instance in question, and the latest note of its failure.
pub(super) type Questions = Vec<(String, Option<Arc<Entry>>)>;

#[derive(Debug, Default)]
pub(super) struct Remains {
    /// The instances in question that are not visible.
    pub(super) keys: BTreeSet<String>,
    /// The tombstones and hidden registrations of those instances and of their statuses.
    pub(super) entries: BTreeMap<String, Arc<Entry>>,
    /// The current failure of each instance that has one, and the note that tells of it.
    pub(super) failures: BTreeMap<String, (Failure, Arc<Entry>)>,
    /// When this node started, in Unix milliseconds.
    pub(super) started: u64,
}

impl Remains {
    pub(super) fn read(machine: &Machine, questions: Questions) -> Self {
        let mut remains = Self { started: machine.started(), ..Self::default() };
        for (key, note) in questions {
            if machine.get(&key).is_some() {
                continue;
            }

            for stored_key in [&key, &CheckStatus::key(&key)] {
                if let Some(entry) = machine.stored_entry(stored_key)
                    && machine.get(stored_key).is_none()
                {
                    remains.entries.insert(entry.key.clone(), Arc::clone(entry));
                }
            }

            if let Some(note) = &note
                && let Some(Note::Failed { failure, ahead, .. }) = Note::parse(note)
                && notes::is_current(machine, note, &key, ahead)
            {
                remains.failures.insert(key.clone(), (failure, Arc::clone(note)));
            }
            remains.keys.insert(key);
        }
        remains
    }
}
