//! The key/value store and its digests (chapters 6 and 8).
//!
//! An entry's *path* is the hash of its key (`path.rs`). A *prefix* is some leading hex digits of a
//! path, and its *digest* is the XOR of the digests of all entries below it. Entries are sorted by
//! path, so the entries below a prefix are one range. The digests of the 256 two-digit prefixes are
//! kept up to date in *blocks*, so that comparing two whole stores visits no entry.

use alloc::collections::btree_map::Entry::Vacant;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;

use super::archive::Archive;
use super::blind_writes::BlindWrites;
use super::confirmation::{
    Confirmer, Doubt, Epoch, FirstRequests, Holders, OwnWrite, Rank, Unconfirmed, WitnessId,
};
use super::flushes::{FlushId, Flushes};
use super::key_cache::KeyCache;
use super::parameters::{Parameters, count};
use super::path::{self, NO_PATHS, PATH_DIGITS, Path, Paths, digit_at, path_of};
use super::time::{Millis, Mono, Wall};
use super::visible::VisibleEntries;
use super::{Counters, Event};
use crate::prelude::*;
use crate::wire::{Digests, Entry, Reason};

/// The number of values of a hex digit.
const DIGITS: usize = 16;
/// There is one block for each prefix of two digits.
const BLOCKS: usize = DIGITS * DIGITS;

/// A stored entry, and what the store has computed or learned about it.
#[derive(Debug)]
struct Held {
    entry: Arc<Entry>,
    digest: u64,
    /// The length of the entry's canonical form.
    size: u32,
    /// The epoch in which the entry arrived.
    epoch: Epoch,
    holders: Holders,
}

/// The number and the digest of the entries whose paths have the same first byte.
#[derive(Debug, Clone, Copy, Default)]
struct Block {
    entries: usize,
    digest: u64,
}

/// The kinds of entries that expire after `tombstoneRetention`.
#[derive(Debug, Clone, Copy)]
enum Expiring {
    Tombstone,
    Registration,
}

impl Expiring {
    fn of(entry: &Entry) -> Option<Self> {
        if entry.deleted {
            Some(Self::Tombstone)
        } else if entry.registered {
            Some(Self::Registration)
        } else {
            None
        }
    }
}

/// What became of a received entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Merged {
    /// The store holds the same entry or a newer one.
    Old,
    /// The entry is stored, and must be passed on.
    New,
    /// The entry is a tombstone that deleted its key, but the full list of tombstones dropped it at
    /// once. It is not passed on (MGP1-REC-003).
    Evicted,
    /// An archived tombstone beats the entry, so the sender has missed a deletion (MGP1-ARC-001).
    Outdated,
}

/// A tombstone or a registration that the store has gained or dropped.
#[derive(Debug, PartialEq, Eq)]
pub struct StoreChange {
    /// The tombstone or the registration.
    pub entry: Arc<Entry>,
    /// Whether the store has gained the entry, rather than dropped it.
    pub is_stored: bool,
}

/// Entries and tombstones by the paths of their keys.
#[derive(Debug)]
pub(super) struct Store {
    held: BTreeMap<Path, Held>,
    cache: KeyCache,
    pub(super) archive: Archive,
    pub(super) visible: VisibleEntries,
    /// The held entries that no staying peer is known to hold.
    pub(super) unconfirmed: BTreeMap<Path, Unconfirmed>,
    pub(super) first_requests: FirstRequests,
    pub(super) flushes: Flushes,
    pub(super) blind_writes: BlindWrites,
    /// Grows whenever an entry other than a registration changes.
    pub(super) revision: u64,
    /// An upper bound on the timestamps of all entries.
    latest: Wall,
    blocks: Vec<Block>,
    /// Tombstones and registrations by timestamp: the oldest go first.
    tombstones: BTreeSet<(Wall, Path)>,
    registrations: BTreeSet<(Wall, Path)>,
    /// The changes since the last call of [`take_changes`](Self::take_changes). `None` until the
    /// first call.
    changes: Option<Vec<StoreChange>>,
    /// Likewise for [`take_stored`](Self::take_stored).
    stored: Option<Vec<Arc<Entry>>>,
    max_entries: usize,
    max_tombstones: usize,
    max_future_skew: Millis,
    clock_warning: Millis,
    retention: Millis,
}

impl Store {
    pub(super) fn new(parameters: &Parameters, own_id: &str) -> Self {
        Self {
            held: BTreeMap::new(),
            cache: KeyCache::new(),
            archive: Archive::default(),
            visible: VisibleEntries::new(own_id),
            unconfirmed: BTreeMap::new(),
            first_requests: FirstRequests::default(),
            flushes: Flushes::new(own_id),
            blind_writes: BlindWrites::default(),
            revision: 0,
            latest: Wall::MIN,
            blocks: vec![Block::default(); BLOCKS],
            tombstones: BTreeSet::new(),
            registrations: BTreeSet::new(),
            changes: None,
            stored: None,
            max_entries: count(parameters.max_entries),
            max_tombstones: count(parameters.max_tombstones),
            max_future_skew: parameters.max_future_skew(),
            clock_warning: Millis(parameters.clock_warning),
            retention: parameters.tombstone_retention(),
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.held.values().map(|held| &held.entry)
    }

    /// Takes the changes of tombstones and registrations. The first call returns all that are held.
    pub(super) fn take_changes(&mut self) -> Vec<StoreChange> {
        self.changes.replace(Vec::new()).unwrap_or_else(|| {
            let held = self.iter().filter(|entry| entry.deleted || entry.registered);
            held.map(|entry| StoreChange { entry: Arc::clone(entry), is_stored: true }).collect()
        })
    }

    /// Takes the entries that have changed the snapshot. The first call starts their list.
    pub(super) fn take_stored(&mut self) -> Vec<Arc<Entry>> {
        self.stored.replace(Vec::new()).unwrap_or_default()
    }

    fn record_stored(&mut self, entry: &Arc<Entry>) {
        if let Some(stored) = &mut self.stored {
            stored.push(Arc::clone(entry));
        }
    }

    /// Whether this very entry is stored, and not only an equal one.
    pub(super) fn holds(&self, entry: &Arc<Entry>) -> bool {
        self.get(&entry.key).is_some_and(|held| Arc::ptr_eq(held, entry))
    }

    pub(super) fn get(&self, key: &str) -> Option<&Arc<Entry>> {
        // Most keys are visible, and finding them by name is faster than hashing them.
        let by_name = self.get_recent(key).or_else(|| self.visible.get(key));
        by_name.or_else(|| self.at(&self.path(key)))
    }

    pub(super) fn at(&self, path: &Path) -> Option<&Arc<Entry>> {
        self.held.get(path).map(|held| &held.entry)
    }

    pub(super) fn archived(&self, key: &str) -> Option<&Arc<Entry>> {
        self.archive.get(&self.path(key))
    }

    /// Like [`get`](Self::get), but faster, and can miss an entry that was not stored recently.
    pub(super) fn get_recent(&self, key: &str) -> Option<&Arc<Entry>> {
        self.cache.get(key).map(|(entry, _)| entry)
    }

    pub(super) fn path(&self, key: &str) -> Path {
        match self.cache.get(key) {
            Some((_, path)) => *path,
            None => path_of(key),
        }
    }

    /// Whether a newer entry has replaced this one. A tombstone that was dropped from a full list
    /// does not count as replaced, because peers still need it.
    pub(super) fn has_newer(&self, entry: &Arc<Entry>, wall: Wall) -> bool {
        let is_dropped_tombstone = |held: &Entry| {
            entry.deleted
                && entry.timestamp > held.timestamp
                && !self.is_future(Wall(entry.timestamp), wall)
        };
        let held = self.get(&entry.key).or_else(|| self.archived(&entry.key));
        held.is_some_and(|held| !Arc::ptr_eq(held, entry) && !is_dropped_tombstone(held))
    }

    /// The number of entries, not counting tombstones.
    pub(super) fn entries(&self) -> usize {
        self.held.len() - self.tombstones.len()
    }

    /// How many new keys this node may write (MGP1-STO-011).
    pub(super) fn free_entries(&self) -> usize {
        self.max_entries.saturating_sub(self.entries())
    }

    pub(super) fn tombstone_count(&self) -> usize {
        self.tombstones.len()
    }

    /// How many more tombstones fit before the oldest is dropped (MGP1-STO-013).
    pub(super) fn free_tombstones(&self) -> usize {
        self.max_tombstones.saturating_sub(self.tombstones.len())
    }

    /// Keeps a received entry if it is newer than the one that is held.
    pub(super) fn merge(
        &mut self,
        entry: &Arc<Entry>,
        wall: Wall,
        counters: &mut Counters,
        events: &mut Vec<Event>,
    ) -> Result<Merged, Reason> {
        if self.is_future(Wall(entry.timestamp), wall) {
            return Err(Reason::EntryFuture);
        }
        if self.has_expired(entry, wall) {
            self.apply_expired(entry, events);
            return Err(Reason::EntryExpired);
        }
        if self.get(&entry.key).is_some_and(|held| !self.wins(entry, held, wall)) {
            return Ok(Merged::Old);
        }

        let path = self.path(&entry.key);
        if let Some(archived) = self.archive.get(&path)
            && !self.is_misdated(archived, wall)
            && archived.beats(entry)
        {
            return Ok(Merged::Outdated);
        }

        self.insert(path, Arc::clone(entry), events);
        self.flushes.on_shown(path, entry);
        if entry.deleted && !self.held.contains_key(&path) {
            return Ok(Merged::Evicted);
        }

        let is_kept = self.drop_excess(path, counters, events);
        if is_kept { Ok(Merged::New) } else { Err(Reason::EntryCapacity) }
    }

    /// Whether a tombstone expired under a clock that was corrected since. It could delete a later
    /// write.
    fn is_misdated(&self, archived: &Entry, wall: Wall) -> bool {
        Wall(archived.timestamp) > wall + self.clock_warning.min(self.max_future_skew)
    }

    /// Whether a received entry replaces the entry that is held for its key.
    fn wins(&self, entry: &Arc<Entry>, held: &Arc<Entry>, wall: Wall) -> bool {
        self.is_future(Wall(held.timestamp), wall) || entry.beats(held)
    }

    /// Lets an expired tombstone delete an older value (MGP1-ARC-003).
    fn apply_expired(&mut self, expired: &Arc<Entry>, events: &mut Vec<Event>) {
        let value = self.get(&expired.key).filter(|held| !held.deleted && !held.registered);
        if expired.deleted && value.is_some_and(|value| expired.beats(value)) {
            let path = self.path(&expired.key);
            self.remove(path, events);
            self.archive.add(path, Arc::clone(expired));
            self.record_stored(expired);
        }
    }

    /// Drops the entries with the highest paths while there are more than twice `maxEntries`
    /// (MGP1-STO-012). Returns false if the last one dropped was the new entry, at `new_path`. The
    /// caller counts that entry, and this function counts the others.
    fn drop_excess(
        &mut self,
        new_path: Path,
        counters: &mut Counters,
        events: &mut Vec<Event>,
    ) -> bool {
        let mut is_kept = true;
        while self.entries() > self.max_entries.saturating_mul(2)
            && let Some((&highest, _)) = self.held.iter().rfind(|(_, held)| !held.entry.deleted)
        {
            self.remove(highest, events);
            is_kept = highest != new_path;
            if is_kept {
                counters.count(Reason::EntryCapacity);
            }
        }
        is_kept
    }

    /// Stores a local write. Its timestamp is raised if necessary, so that it wins against the
    /// stored entry or the archived tombstone (MGP1-ARC-004).
    pub(super) fn write(
        &mut self,
        mut entry: Entry,
        wall: Wall,
        events: &mut Vec<Event>,
    ) -> Result<Arc<Entry>, Reason> {
        let path = self.path(&entry.key);
        let held = self.at(&path).or_else(|| self.archive.get(&path));
        let is_present = held.is_some_and(|held| !held.deleted);
        if let Some(held) = held.filter(|held| !self.is_future(Wall(held.timestamp), wall)) {
            entry.timestamp = entry.timestamp.max(held.timestamp + 1);
        }

        entry.check()?;
        // Tombstones do not count toward `maxEntries`, so a full store can still rewrite one.
        if !is_present && !entry.deleted && self.free_entries() == 0 {
            return Err(Reason::EntryCapacity);
        }

        let entry = Arc::new(entry);
        self.insert(path, Arc::clone(&entry), events);
        Ok(entry)
    }

    /// Restores an entry from a previous run. It is kept even if it is future-dated, because this
    /// host's clock may be wrong.
    pub(super) fn restore(&mut self, entry: &Arc<Entry>, events: &mut Vec<Event>) {
        self.insert(self.path(&entry.key), Arc::clone(entry), events);
    }

    /// Archives the expired tombstones of a previous run, and returns its other entries.
    pub(super) fn restore_archive(
        &mut self,
        entries: Vec<Arc<Entry>>,
        wall: Wall,
    ) -> Vec<Arc<Entry>> {
        let (mut expired, others): (Vec<_>, Vec<_>) =
            entries.into_iter().partition(|entry| entry.deleted && self.has_expired(entry, wall));
        expired.sort_by_key(|tombstone| tombstone.timestamp);
        for tombstone in expired {
            self.archive.add(self.path(&tombstone.key), tombstone);
        }
        others
    }

    /// Marks the entry of a key as unconfirmed, unless a limit has dropped it.
    pub(super) fn doubt(&mut self, key: &str, doubt: Doubt) {
        if let Some(entry) = self.get(key).cloned() {
            self.mark(self.path(key), &entry, Unconfirmed::new(doubt));
        }
    }

    /// Like [`doubt`](Self::doubt), for a write of the application whose loss a stop reports.
    pub(super) fn doubt_own(&mut self, key: &str, written: Mono) {
        if let Some(entry) = self.get(key).cloned() {
            let path = self.path(key);
            let own = Some(OwnWrite::Unshared);
            self.mark(path, &entry, Unconfirmed { doubt: Doubt::Written, own });
            self.blind_writes.record(path, written);
        }
    }

    fn mark(&mut self, path: Path, held: &Entry, unconfirmed: Unconfirmed) {
        if self.unconfirmed.insert(path, unconfirmed).is_none() {
            self.flushes.on_doubt(path, held);
        }
    }

    /// Records that a SYNC response has carried the entry of a key.
    pub(super) fn served(&mut self, key: &str) {
        let path = self.path(key);
        if let Some(own) = self.unconfirmed.get_mut(&path).and_then(|entry| entry.own.as_mut()) {
            *own = OwnWrite::Served;
        }
    }

    /// Whether a key is among the [`own_writes`](Self::own_writes).
    pub(super) fn is_own_write(&self, key: &str) -> bool {
        self.unconfirmed.get(&self.path(key)).is_some_and(|entry| entry.own.is_some())
    }

    /// The keys of the application's writes that no peer has ever confirmed.
    pub(super) fn own_writes(&self) -> impl Iterator<Item = (&str, OwnWrite)> {
        let unconfirmed = self.unconfirmed.iter();
        unconfirmed.filter_map(|(path, entry)| Some((self.at(path)?.key.as_str(), entry.own?)))
    }

    /// For each local write below a prefix that no peer has shown, the digit after that prefix.
    pub(super) fn written_digits(&self, prefix: &str) -> impl Iterator<Item = usize> {
        let below = self.unconfirmed.range(self.paths_below(prefix));
        let written = below.filter(|(_, entry)| entry.doubt == Doubt::Written);
        let key = |path| self.at(path).map_or("", |entry| &entry.key);
        written.map(move |(path, _)| digit_at(path, prefix.len(), || key(path)))
    }

    /// Marks the entries as unconfirmed whose witnesses are all gone.
    pub(super) fn find_orphans(&mut self, stays: impl Fn(WitnessId) -> bool) {
        for (&path, held) in self.held.iter().filter(|(_, held)| held.holders.are_gone(&stays)) {
            if let Vacant(place) = self.unconfirmed.entry(path) {
                place.insert(Unconfirmed::new(Doubt::Orphaned));
                self.flushes.on_doubt(path, &held.entry);
            }
        }
    }

    /// Records a witness of an entry, if the store holds that version.
    pub(super) fn confirm(&mut self, entry: &Arc<Entry>, witness: Confirmer) {
        let path = self.path(&entry.key);
        if witness.rank == Rank::Senior {
            self.flushes.on_shown(path, entry);
        }

        if self.unconfirmed.get(&path).is_some_and(|entry| !witness.can_confirm(entry)) {
            return;
        }
        let Some(held) = self.held.get_mut(&path) else { return };

        if held.entry == *entry {
            held.holders.add(witness.id);
            if self.unconfirmed.remove(&path).is_some() {
                self.flushes.on_confirmed(path, entry);
            }
        } else if self.unconfirmed.contains_key(&path) && entry.beats(&held.entry) {
            // This node has skipped the later entry, and keeps its own. The peer will never take
            // that, so the waiting flushes must not wait for it.
            self.flushes.on_confirmed(path, &held.entry);
            self.flushes.on_doubt(path, &held.entry);
        }
    }

    /// Records a witness of the unconfirmed entries in a range that arrived in `epoch` or before.
    pub(super) fn confirm_below(&mut self, paths: Paths, witness: Confirmer, epoch: Epoch) {
        let is_covered = |path: &Path| self.held.get(path).is_some_and(|held| held.epoch <= epoch);
        let unconfirmed =
            self.unconfirmed.range(paths).filter(|(_, entry)| witness.can_confirm(entry));
        for path in Vec::from_iter(unconfirmed.map(|(path, _)| *path).filter(is_covered)) {
            if let Some(held) = self.held.get_mut(&path) {
                held.holders.add(witness.id);
                self.flushes.on_confirmed(path, &held.entry);
            }
            self.unconfirmed.remove(&path);
        }
    }

    /// Ends a flush, and returns the sorted keys that no peer has confirmed.
    pub(super) fn end_flush(&mut self, flush: FlushId) -> Vec<String> {
        let with_entry = |path| Some((path, &self.held.get(path)?.entry));
        self.flushes.end(flush, self.unconfirmed.keys().filter_map(with_entry))
    }

    /// The paths of the entries that a witness is known to hold.
    pub(super) fn shown_by(&self, witness: WitnessId) -> impl Iterator<Item = Path> {
        let shown = self.held.iter().filter(move |(_, held)| held.holders.contains(witness));
        shown.map(|(path, _)| *path)
    }

    /// Drops an entry without a tombstone.
    pub(super) fn forget(&mut self, key: &str, events: &mut Vec<Event>) {
        self.remove(self.path(key), events);
    }

    /// Drops old tombstones and registrations (MGP1-STO-010), and archives the tombstones
    /// (MGP1-ARC-001).
    pub(super) fn expire(&mut self, wall: Wall, events: &mut Vec<Event>) {
        for kind in [Expiring::Tombstone, Expiring::Registration] {
            while let Some((timestamp, path)) = self.by_age(kind).first().copied()
                && self.is_expired(timestamp, wall)
            {
                if let Some(held) = self.held.get(&path)
                    && held.entry.deleted
                {
                    self.archive.add(path, Arc::clone(&held.entry));
                }
                self.remove(path, events);
            }
        }
    }

    /// The latest timestamp that is not future-dated.
    pub(super) fn horizon(&self, wall: Wall) -> Wall {
        wall + self.max_future_skew
    }

    /// Whether a timestamp is future-dated. Received entries with such a timestamp are skipped. A
    /// stored one, left by a wrong wall clock, loses against any other entry (MGP1-STO-018).
    pub(super) fn is_future(&self, timestamp: Wall, wall: Wall) -> bool {
        timestamp > self.horizon(wall)
    }

    /// Whether the store has held a future-dated entry since [`find_latest`](Self::find_latest).
    pub(super) fn may_hold_future_entries(&self, wall: Wall) -> bool {
        self.is_future(self.latest, wall)
    }

    /// Recomputes the latest timestamp, which may belong to an entry that was replaced since.
    pub(super) fn find_latest(&mut self) {
        self.latest = self.iter().map(|entry| Wall(entry.timestamp)).max().unwrap_or(Wall::MIN);
    }

    /// Whether an entry is neither future-dated nor expired for a node whose clock shows `wall`.
    pub(super) fn is_acceptable(&self, entry: &Entry, wall: Wall) -> bool {
        !self.is_future(Wall(entry.timestamp), wall) && !self.has_expired(entry, wall)
    }

    fn has_expired(&self, entry: &Entry, wall: Wall) -> bool {
        (entry.deleted || entry.registered) && self.is_expired(Wall(entry.timestamp), wall)
    }

    fn is_expired(&self, timestamp: Wall, wall: Wall) -> bool {
        timestamp < wall - self.retention
    }

    fn by_age(&mut self, kind: Expiring) -> &mut BTreeSet<(Wall, Path)> {
        match kind {
            Expiring::Tombstone => &mut self.tombstones,
            Expiring::Registration => &mut self.registrations,
        }
    }

    fn insert(&mut self, path: Path, entry: Arc<Entry>, events: &mut Vec<Event>) {
        let (digest, size) = entry.digest_and_size();
        let held = Held {
            entry: Arc::clone(&entry),
            digest,
            size: u32::try_from(size).unwrap_or(u32::MAX),
            epoch: self.first_requests.current_epoch(),
            holders: Holders::default(),
        };

        let replaced = self.held.insert(path, held);
        let before = replaced.map(|replaced| self.uncount(path, replaced));
        if before.is_none() {
            self.archive.discard(&path);
        }
        self.visible.replace(before.as_deref(), Some(&entry), events);

        if !entry.registered {
            self.revision += 1;
        }
        // A registration is not saved, but the saved entry that it replaces must not return after
        // a crash.
        if !entry.registered || before.is_some_and(|before| !before.registered) {
            self.record_stored(&entry);
        }
        if let Some(kind) = Expiring::of(&entry) {
            self.by_age(kind).insert((Wall(entry.timestamp), path));
            if let Some(changes) = &mut self.changes {
                changes.push(StoreChange { entry: Arc::clone(&entry), is_stored: true });
            }
        }

        self.latest = self.latest.max(Wall(entry.timestamp));
        let block = &mut self.blocks[usize::from(path[0])];
        block.entries += 1;
        block.digest ^= digest;
        self.cache.insert(entry, path);

        // MGP1-STO-013. Of tombstones with one timestamp, the lowest path goes first (MGP1-REC-004).
        if self.tombstones.len() > self.max_tombstones
            && let Some((_, oldest)) = self.tombstones.first().copied()
        {
            self.remove(oldest, events);
        }
    }

    fn remove(&mut self, path: Path, events: &mut Vec<Event>) {
        let Some(removed) = self.held.remove(&path) else { return };
        let before = self.uncount(path, removed);
        self.cache.remove(&before.key);
        self.visible.replace(Some(&before), None, events);
    }

    /// Takes an entry that is no longer held out of the digests and the lists by age.
    fn uncount(&mut self, path: Path, Held { entry, digest, .. }: Held) -> Arc<Entry> {
        if self.unconfirmed.remove(&path).is_some() {
            self.flushes.on_replaced(path, &entry);
        }
        self.blind_writes.forget(&path);
        if let Some(kind) = Expiring::of(&entry) {
            self.by_age(kind).remove(&(Wall(entry.timestamp), path));
            if let Some(changes) = &mut self.changes {
                changes.push(StoreChange { entry: Arc::clone(&entry), is_stored: false });
            }
        }

        let block = &mut self.blocks[usize::from(path[0])];
        block.entries -= 1;
        block.digest ^= digest;

        if !entry.registered {
            self.revision += 1;
        }
        entry
    }

    /// A range that has the paths of exactly those held entries that are below a prefix.
    pub(super) fn paths_below(&self, prefix: &str) -> Paths {
        let paths = path::starting_with(prefix);
        let is_below = |(_, held): (_, &Held)| path::is_below(&held.entry.key, prefix);
        let is_exact = prefix.len() <= PATH_DIGITS || self.held.range(paths).any(is_below);
        if is_exact { paths } else { NO_PATHS }
    }

    fn below(&self, prefix: &str) -> impl Iterator<Item = (&Path, &Held)> + use<'_> {
        self.held.range(self.paths_below(prefix))
    }

    /// The digest of the entries below a prefix; `None` if there are none.
    pub(super) fn digest(&self, prefix: &str) -> Option<u64> {
        self.below(prefix).map(|(_, held)| held.digest).reduce(|a, b| a ^ b)
    }

    /// The digests of the 16 prefixes that are one digit longer.
    pub(super) fn digests(&self, prefix: &str) -> Digests {
        let mut digests = Digests::default();
        let mut add = |digit: usize, digest| *digests[digit].get_or_insert(0) ^= digest;

        match prefix.len() {
            0 => {
                for (index, block) in self.blocks.iter().enumerate() {
                    if block.entries > 0 {
                        add(index / DIGITS, block.digest);
                    }
                }
            }
            1 => {
                let first = usize::from_str_radix(prefix, 16).unwrap_or(0) * DIGITS;
                for (digit, block) in self.blocks[first..first + DIGITS].iter().enumerate() {
                    if block.entries > 0 {
                        add(digit, block.digest);
                    }
                }
            }
            length => {
                for (path, held) in self.below(prefix) {
                    add(digit_at(path, length, || &held.entry.key), held.digest);
                }
            }
        }
        digests
    }

    /// The bytes that the entries below a prefix take in a message, or `None` if they exceed `limit`.
    pub(super) fn size_below(&self, prefix: &str, limit: usize) -> Option<usize> {
        let mut total = 0;
        for (_, held) in self.below(prefix) {
            total += held.size as usize;
            if total > limit {
                return None;
            }
        }
        Some(total)
    }

    pub(super) fn entries_below(&self, prefix: &str) -> impl Iterator<Item = Arc<Entry>> + use<'_> {
        self.below(prefix).map(|(_, held)| Arc::clone(&held.entry))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::testing::{entry, store_with, tombstone};

    const DAY: u64 = 86_400_000;

    fn merge(store: &mut Store, entry: &Arc<Entry>, wall: u64) -> Result<Merged, Reason> {
        store.merge(entry, Wall(wall), &mut Counters::default(), &mut Vec::new())
    }

    #[test]
    fn stores_converge_whatever_the_order_of_arrival() {
        let mut entries = [entry("k", 1, "a"), entry("k", 2, "a"), entry("k", 2, "b")];
        let digests = [0, 1, 2].map(|_| {
            let mut store = store_with([]);
            entries.rotate_left(1);
            for entry in &entries {
                assert!(merge(&mut store, entry, 2).is_ok());
            }
            assert_eq!(store.get("k").unwrap().timestamp, 2);
            store.digest("")
        });
        assert_eq!(digests, [digests[0]; 3]);
    }

    #[test]
    fn a_local_write_wins_even_if_the_stored_entry_is_dated_later() {
        let mut store = store_with([entry("k", 500, "peer")]);
        let written =
            store.write(Entry::clone(&entry("k", 100, "own")), Wall(100), &mut Vec::new());
        assert_eq!(written.unwrap().timestamp, 501);
    }

    #[test]
    fn a_future_dated_entry_is_skipped_and_a_stored_one_loses() {
        let future = entry("k", DAY + 101, "peer");
        assert_eq!(merge(&mut store_with([]), &future, 100), Err(Reason::EntryFuture));
        assert_eq!(merge(&mut store_with([future]), &entry("k", 1, "peer"), 100), Ok(Merged::New));
    }

    #[test]
    fn tombstones_expire_but_values_do_not() {
        let mut store = store_with([tombstone("gone", 1, "own"), entry("kept", 1, "own")]);
        store.expire(Wall(DAY + 1), &mut Vec::new());
        assert_eq!(store.iter().count(), 2);
        store.expire(Wall(DAY + 2), &mut Vec::new());
        assert!(store.get("gone").is_none());
        assert!(store.get("kept").is_some());
    }

    #[test]
    fn a_key_has_its_last_entry_even_if_the_store_is_larger_than_its_cache() {
        let keys = || (0..3_000).map(|n| format!("k{n}"));
        let mut store = store_with(keys().map(|key| entry(&key, 1, "own")));
        for key in keys() {
            assert!(merge(&mut store, &entry(&key, 2, "own"), 2).is_ok());
        }
        for key in keys().step_by(2) {
            store.forget(&key, &mut Vec::new());
        }

        let timestamps = keys().map(|key| store.get(&key).map(|entry| entry.timestamp));
        assert!(timestamps.eq([None, Some(2)].repeat(1_500)));
    }

    #[test]
    fn every_digit_of_a_hash_counts_even_beyond_the_stored_path() {
        const HASH: &str = "ca978112ca1bbdcafac231b39a23dc4da786eff8147c4e72b9807785afee48bb";
        let store = store_with([entry("a", 1, "own")]);
        for length in 0..HASH.len() {
            let prefix = &HASH[..length];
            let next = usize::from_str_radix(&HASH[length..=length], 16).unwrap();
            for (digit, digest) in store.digests(prefix).into_iter().enumerate() {
                assert_eq!(digest.is_some(), digit == next, "{prefix}");
                assert_eq!(store.digest(&format!("{prefix}{digit:x}")), digest, "{prefix}");
            }
        }
    }

    #[test]
    fn a_tombstone_that_a_full_list_drops_at_once_is_not_new() {
        let mut store = store_with([tombstone("newer", 5, "own")]);
        store.max_tombstones = 1;
        assert_eq!(merge(&mut store, &tombstone("older", 4, "peer"), 5), Ok(Merged::Evicted));
    }
}
