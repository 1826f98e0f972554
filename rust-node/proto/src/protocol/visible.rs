//! The entries that readers see: no tombstones, and registrations only with their writer
//! (MGP1-STO-014).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::ops::Bound;

use super::Event;
use super::time::Wall;
use crate::prelude::*;
use crate::wire::Entry;

/// An entry that is sorted and looked up by its key.
#[derive(Debug, Clone)]
struct ByKey(Arc<Entry>);

impl Borrow<str> for ByKey {
    fn borrow(&self) -> &str {
        &self.0.key
    }
}

impl PartialEq for ByKey {
    fn eq(&self, other: &Self) -> bool {
        self.0.key == other.0.key
    }
}

impl Eq for ByKey {}

impl PartialOrd for ByKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for ByKey {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.key.cmp(&other.0.key)
    }
}

#[derive(Debug)]
pub(super) struct VisibleEntries {
    visible: BTreeSet<ByKey>,
    /// All registrations by writer, including hidden ones.
    registrations: BTreeMap<String, BTreeSet<ByKey>>,
    /// The `visible_from` of each writer that has one, as decided by `Leases`.
    writers: BTreeMap<String, Wall>,
}

impl VisibleEntries {
    pub(super) fn new(own_id: &str) -> Self {
        Self {
            visible: BTreeSet::new(),
            registrations: BTreeMap::new(),
            writers: BTreeMap::from([(own_id.to_owned(), Wall::MIN)]),
        }
    }

    pub(super) fn get(&self, key: &str) -> Option<&Arc<Entry>> {
        self.visible.get(key).map(|ByKey(entry)| entry)
    }

    /// Whether there is a registration that readers do not see.
    pub(super) fn has_hidden_registrations(&self) -> bool {
        self.hidden_registrations().next().is_some()
    }

    pub(super) fn hidden_registrations(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.registrations.iter().flat_map(|(writer, written)| {
            let visible_from = self.writers.get(writer).copied();
            let entries = written.iter().map(|ByKey(entry)| entry);
            entries.filter(move |entry| !is_shown(entry, visible_from))
        })
    }

    pub(super) fn len(&self) -> usize {
        self.visible.len()
    }

    /// The entries whose keys begin with `prefix`, in the order of their keys.
    pub(super) fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = &Arc<Entry>> {
        let from = self.visible.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        from.map(|ByKey(entry)| entry).take_while(move |entry| entry.key.starts_with(prefix))
    }

    /// Follows a change of the entry that the store holds for a key.
    pub(super) fn replace(
        &mut self,
        before: Option<&Entry>,
        after: Option<&Arc<Entry>>,
        events: &mut Vec<Event>,
    ) {
        if let Some(before) = before
            && before.registered
            && let Some(written) = self.registrations.get_mut(&before.source_node)
        {
            written.remove(before.key.as_str());
            if written.is_empty() {
                self.registrations.remove(&before.source_node);
            }
        }
        if let Some(after) = after
            && after.registered
        {
            let written = self.registrations.entry(after.source_node.clone()).or_default();
            written.insert(ByKey(Arc::clone(after)));
        }

        match (before, after) {
            (_, Some(after)) if self.is_visible(after) => self.show(after, events),
            (Some(before), _) => self.hide(&before.key, events),
            (None, _) => {}
        }
    }

    fn is_visible(&self, entry: &Entry) -> bool {
        if entry.deleted {
            return false;
        }
        !entry.registered || is_shown(entry, self.writers.get(&entry.source_node).copied())
    }

    /// Shows a writer's registrations from this timestamp on. `None` hides them all.
    pub(super) fn set_visible_from(
        &mut self,
        writer: &str,
        from: Option<Wall>,
        events: &mut Vec<Event>,
    ) {
        let before = match from {
            Some(from) => self.writers.insert(writer.to_owned(), from),
            None => self.writers.remove(writer),
        };
        if before == from {
            return;
        }

        let written = self.registrations.get(writer).cloned();
        for ByKey(entry) in written.into_iter().flatten() {
            match (is_shown(&entry, before), is_shown(&entry, from)) {
                (false, true) => self.show(&entry, events),
                (true, false) => self.hide(&entry.key, events),
                _ => {}
            }
        }
    }

    fn show(&mut self, entry: &Arc<Entry>, events: &mut Vec<Event>) {
        let before = self.visible.replace(ByKey(Arc::clone(entry))).map(|ByKey(entry)| entry);
        events.push(Event::Entry {
            key: entry.key.clone(),
            before,
            after: Some(Arc::clone(entry)),
        });
    }

    fn hide(&mut self, key: &str, events: &mut Vec<Event>) {
        if let Some(ByKey(before)) = self.visible.take(key) {
            let key = key.to_owned();
            events.push(Event::Entry { key, before: Some(before), after: None });
        }
    }
}

/// Whether readers see a registration whose writer has this `visible_from`.
fn is_shown(registration: &Entry, visible_from: Option<Wall>) -> bool {
    visible_from.is_some_and(|from| Wall(registration.timestamp) >= from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::testing::{entry, registration, tombstone};

    #[test]
    fn a_registration_is_visible_from_its_writers_cutoff_on() {
        let mut visible = VisibleEntries::new("own");
        let mut events = Vec::new();
        visible.replace(None, Some(&registration("web", 100, "peer")), &mut events);

        let mut is_shown_from = |from| {
            visible.set_visible_from("peer", from, &mut events);
            visible.get("web").is_some()
        };
        assert!(!is_shown_from(None));
        assert!(is_shown_from(Some(Wall(100))));
        assert!(!is_shown_from(Some(Wall(101))));

        assert!(visible.has_hidden_registrations());
        assert_eq!(events.len(), 2, "the registration came and went");
    }

    #[test]
    fn a_plain_entry_is_visible_without_its_writer_until_it_is_deleted() {
        let mut visible = VisibleEntries::new("own");
        let written = entry("k", 1, "peer");
        visible.replace(None, Some(&written), &mut Vec::new());
        assert_eq!(visible.get("k"), Some(&written));

        visible.replace(Some(&written), Some(&tombstone("k", 2, "peer")), &mut Vec::new());
        assert_eq!(visible.len(), 0);
    }
}
