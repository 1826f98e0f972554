//! An index of the notes in the store. A note is parsed only when it is added or removed, so old
//! notes cause no work. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::instance::names;
use super::notes::{self, Note};
use super::remains::Questions;
use mumbai_gossip::wire::Entry;
use mumbai_gossip_proto::internal::StoreChange;

#[derive(Debug, Default)]
pub(super) struct NoteIndex {
    /// The latest note about each instance.
    failures: BTreeMap<String, Arc<Entry>>,
    /// The number of all notes about instances, including the superseded ones.
    pub(super) failure_count: usize,
    /// That number for each service that has a note.
    failures_by_service: BTreeMap<String, usize>,
    /// When each host was last lost. All times in this module are Unix milliseconds.
    lost: BTreeMap<String, u64>,
    /// When a partition last healed.
    healed: u64,
    /// When each host was last retired.
    retired: BTreeMap<String, u64>,
    /// The time and the host of each retirement that was canceled, and when it was canceled.
    returned: BTreeMap<(u64, String), u64>,
    /// The start of the latest run that has taken each retired host's id.
    pub(super) replaced: BTreeMap<String, u64>,
}

impl NoteIndex {
    /// Records that the store has gained or dropped a tombstone, which may be a note. Returns the
    /// key of the instance that the note is about.
    pub(super) fn apply<'a>(&mut self, change: &'a StoreChange) -> Option<&'a str> {
        let note = &change.entry;
        let is_stored = change.is_stored;
        let time = is_stored.then_some(note.timestamp);
        match Note::parse(note)? {
            Note::Failed { key, .. } => {
                self.apply_failure(key, note, is_stored);
                return Some(key);
            }
            Note::Lost(host) => set(&mut self.lost, host, time),
            Note::Healed => self.healed = time.unwrap_or(0),
            Note::Retired(host) => set(&mut self.retired, host, time),
            Note::Returned { host, retired_at } if is_stored => {
                self.returned.insert((retired_at, host.to_owned()), note.timestamp);
            }
            Note::Returned { host, retired_at } => {
                self.returned.remove(&(retired_at, host.to_owned()));
            }
            Note::Replaced { host, started } => {
                if self.replaced.get(host).is_none_or(|latest| *latest <= started) {
                    set(&mut self.replaced, host, is_stored.then_some(started));
                }
            }
        }
        None
    }

    /// The store drops the oldest tombstones first, so no earlier note outlives the latest.
    fn apply_failure(&mut self, key: &str, note: &Arc<Entry>, is_stored: bool) {
        let change = if is_stored { 1 } else { -1 };
        let (service, _) = names(key);
        self.failure_count = self.failure_count.saturating_add_signed(change);
        match self.count_for(service).saturating_add_signed(change) {
            0 => self.failures_by_service.remove(service),
            count => self.failures_by_service.insert(service.to_owned(), count),
        };

        let latest = self.failures.get(key);
        if is_stored {
            let is_later = latest
                .is_none_or(|latest| (latest.timestamp, &latest.key) < (note.timestamp, &note.key));
            if is_later {
                self.failures.insert(key.to_owned(), Arc::clone(note));
            }
        } else if latest == Some(note) {
            self.failures.remove(key);
        }
    }

    fn count_for(&self, service: &str) -> usize {
        self.failures_by_service.get(service).copied().unwrap_or(0)
    }

    /// Whether a failure of the instance at `key` may get a new note.
    pub(super) fn has_room(&self, key: &str) -> bool {
        notes::has_room(self.failure_count, self.count_for(names(key).0))
    }

    /// Pairs each key with the latest note of its failure.
    pub(super) fn questions(&self, keys: BTreeSet<String>) -> Questions {
        let question = |key: String| {
            let note = self.failures.get(&key).cloned();
            (key, note)
        };
        keys.into_iter().map(question).collect()
    }

    /// The hosts that are retired, and since when.
    pub(super) fn retired_hosts(&self) -> BTreeMap<String, u64> {
        let mut retired = self.retired.clone();
        for (retired_at, host) in self.returned.keys() {
            if self.retired.get(host) == Some(retired_at) {
                retired.remove(host);
            }
        }
        retired
    }

    /// Records a run of a host if it started while the host was retired. Returns whether that is
    /// news, which other agents need a note about.
    pub(super) fn record_replacement(&mut self, host: &str, started: u64) -> bool {
        let Some(&retired_at) = self.retired.get(host) else { return false };
        let canceled_at = self.returned.get(&(retired_at, host.to_owned()));
        let started_while_retired =
            retired_at < started && canceled_at.is_none_or(|at| started <= *at);

        let is_news = started_while_retired
            && self.replaced.get(host).is_none_or(|latest| *latest < retired_at);
        if is_news {
            self.replaced.insert(host.to_owned(), started);
        }
        is_news
    }

    /// The hosts that an agent lost in a partition that has not healed, and when.
    pub(super) fn lost_hosts(&self) -> impl Iterator<Item = (&str, u64)> {
        self.lost.iter().filter(|(_, at)| **at > self.healed).map(|(id, at)| (id.as_str(), *at))
    }
}

/// Sets a host's time, or removes the host.
fn set(times: &mut BTreeMap<String, u64>, host: &str, time: Option<u64>) {
    match time {
        Some(time) => times.insert(host.to_owned(), time),
        None => times.remove(host),
    };
}

#[cfg(test)]
mod tests {
    use super::*;
    use mumbai_gossip::wire::CanonicalJson;

    fn index(notes: &[(Note, u64)]) -> NoteIndex {
        let mut index = NoteIndex::default();
        for (note, timestamp) in notes {
            let entry = Entry {
                key: note.key(),
                value: CanonicalJson::null(),
                timestamp: *timestamp,
                source_node: "z".into(),
                deleted: true,
                registered: false,
            };
            index.apply(&StoreChange { entry: Arc::new(entry), is_stored: true });
        }
        index
    }

    #[test]
    fn only_a_run_that_starts_during_a_retirement_replaces_the_host() {
        let notes = [(Note::Retired("a"), 10), (Note::Returned { host: "a", retired_at: 10 }, 20)];
        let replaces = |started| index(&notes).record_replacement("a", started);
        assert!(!replaces(5), "before the retirement");
        assert!(replaces(15));
        assert!(!replaces(25), "after its cancellation");
    }

    #[test]
    fn a_host_is_replaced_once_for_each_retirement() {
        // A run has replaced the host at the time 15, and another run starts at 25.
        let replaces_again = |retired_at| {
            let replaced = Note::Replaced { host: "a", started: 15 };
            index(&[(Note::Retired("a"), retired_at), (replaced, 16)]).record_replacement("a", 25)
        };
        assert!(!replaces_again(10), "the same retirement");
        assert!(replaces_again(20), "a later retirement");
    }
}
