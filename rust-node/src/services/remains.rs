//! What the store has about instances that readers do not see. No event reports any of it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::CheckStatus;
use super::notes::{self, Failure, Note};
use mumbai_gossip::protocol::Machine;
use mumbai_gossip::wire::Entry;

#[derive(Debug, Default)]
pub(super) struct Remains {
    /// All hidden registrations, and the tombstones of the instances in question and their statuses.
    pub(super) entries: BTreeMap<String, Arc<Entry>>,
    /// The instances in question that are visible after all.
    pub(super) visible: BTreeSet<String>,
    /// The current failure of each instance that has one, and the note that tells of it.
    pub(super) failures: BTreeMap<String, (Failure, Arc<Entry>)>,
    /// The hosts that an agent lost in a partition that has not healed, and when, in Unix seconds.
    pub(super) lost_hosts: BTreeMap<String, u64>,
    /// When this node started, in Unix milliseconds.
    pub(super) started: u64,
}

impl Remains {
    /// Reads the store. `keys` are the instances in question.
    pub(super) fn read(machine: &mut Machine, mut keys: BTreeSet<String>) -> Self {
        machine.index_tombstones(notes::NOTE_PREFIX);
        let mut remains = Self { started: machine.started(), ..Self::default() };
        for entry in machine.hidden_registrations() {
            keys.extend(CheckStatus::instance_key(&entry.key).map(str::to_owned));
            remains.entries.insert(entry.key.clone(), Arc::clone(entry));
        }
        for key in keys {
            let stored = [&key, &CheckStatus::key(&key)].map(|key| machine.stored_entry(key));
            let tombstones = stored.into_iter().flatten().filter(|entry| entry.deleted);
            remains.entries.extend(tombstones.map(|entry| (entry.key.clone(), Arc::clone(entry))));
            if machine.get(&key).is_some() {
                remains.visible.insert(key);
            }
        }
        remains.read_notes(machine);
        remains
    }

    fn read_notes(&mut self, machine: &Machine) {
        let (mut lost, mut healed) = (Vec::new(), 0);
        for note in machine.indexed_tombstones() {
            match Note::parse(note) {
                Some(Note::Failed { key, failure, ahead })
                    if notes::is_current(machine, note, key, ahead) =>
                {
                    if self.failures.get(key).is_none_or(|(_, it)| it.timestamp < note.timestamp) {
                        self.failures.insert(key.to_owned(), (failure, Arc::clone(note)));
                    }
                }
                Some(Note::Lost(host)) => lost.push((host, note.timestamp)),
                Some(Note::Healed) => healed = note.timestamp,
                Some(Note::Failed { .. }) | None => {}
            }
        }
        let lost = lost.into_iter().filter(|(_, at)| *at > healed);
        self.lost_hosts = lost.map(|(host, at)| (host.to_owned(), at / 1_000)).collect();
    }
}
