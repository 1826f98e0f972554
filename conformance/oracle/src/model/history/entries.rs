//! Chapters 6 and 7: which versions of each key the node can hold, and which it may pass on.
//!
//! A *version* is one entry that an input had for a key. It is *shown* once an output has had it,
//! and *lasting* if only a greater version can replace it. The *floor* of a key is the greatest
//! lasting version that the store is known to have had, so no later response may have a lesser one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::clock::{HANDLING, Moment};
use super::event::{Checked, Event, SeenDatagram};
use super::members::{Members, Origin};
use crate::model::stored::Stored;
use crate::model::time::Time;
use crate::store::path;
use crate::verdict::Basis;

/// How far the node's wall clock can be from the suite's without failing MGP1-ENV-001.
const CLOCK_ERROR: Time = 10_000;
/// Only an entry that has changed the store is relayed (chapter 7). Even so, a rival that arrives
/// within this time of the broadcast counts as concurrent.
const OVERLAP: Time = 20;
/// A node is assumed not to write this many keys before a peer has seen any of them.
const SMALL_LIMIT: usize = 10_000;

/// The `timestamp` and the digest of a version.
type Rank = (u64, u64);

#[derive(Debug, Clone)]
pub(super) struct Version {
    pub entry: Stored,
    /// The first input that had this version.
    pub arrival: SeenDatagram,
    /// The distinct senders of all its copies.
    origins: Vec<Origin>,
    /// How many copies each address has sent.
    copies: BTreeMap<String, usize>,
    /// How many replies with this tombstone each address has got (MGP1-ARC-002).
    replies: BTreeMap<String, usize>,
    /// Whether it came in another message than a SYNC, so that it can have caused a broadcast.
    was_gossiped: bool,
    /// The recipients of that broadcast.
    recipients: BTreeSet<String>,
    /// The first output that had this version.
    shown: Option<SeenDatagram>,
    /// The first SYNC response that had this version.
    read: Option<SeenDatagram>,
}

impl Version {
    /// If the node had to skip every copy so far, returns the check that says so, and the reason.
    fn skipped(&self, output: &Event<'_>) -> Option<(&'static str, &'static str)> {
        if output.config.is_future(self.entry.time(), output.wall() + CLOCK_ERROR) {
            return Some(("STO-007/skips", "is future-dated"));
        }
        if output.config.is_expired(&self.entry, self.arrival.at.wall - CLOCK_ERROR) {
            return Some(("STO-010/skips", "had expired"));
        }
        None
    }

    /// If every copy came from an unverified sender, returns the weakest basis for that claim.
    fn unverified(&self, members: &Members) -> Option<Basis> {
        let mut weakest = Basis::Proof;
        for origin in &self.origins {
            let basis = members.unverified(origin)?;
            if basis != Basis::Proof {
                weakest = basis;
            }
        }
        Some(weakest)
    }

    /// Returns what shows that the store had this version before a moment. Only a response proves
    /// that, because a node may relay an entry before its other threads can read it.
    fn stored_before(&self, moment: Moment) -> Option<Floor<'_>> {
        if let Some(seen) = &self.read
            && seen.at < moment
        {
            return Some(Floor { entry: &self.entry, seen, basis: Basis::Proof });
        }
        if let Some(seen) = &self.shown
            && seen.at.wall + HANDLING < moment.wall
        {
            return Some(Floor { entry: &self.entry, seen, basis: Basis::Observation });
        }
        None
    }
}

/// A version that the store has had, and that only a greater version can have replaced.
pub(super) struct Floor<'a> {
    pub entry: &'a Stored,
    pub seen: &'a SeenDatagram,
    pub basis: Basis,
}

/// Whether an entry is a tombstone that can have expired by the time of an output.
fn may_be_archived(output: &Event<'_>, entry: &Stored) -> bool {
    entry.deleted && output.config.is_expired(entry, output.wall() + CLOCK_ERROR)
}

#[derive(Debug, Clone, Default)]
pub(super) struct Key {
    /// In the order of MGP1-STO-006.
    pub versions: BTreeMap<Rank, Version>,
    /// Whether the node can have versions that no input had, because it may write the key itself.
    pub is_open: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Entries {
    by_path: BTreeMap<Arc<str>, Key>,
    /// The paths that can count toward the limit of MGP1-STO-012.
    values: BTreeSet<Arc<str>>,
    /// The paths that can count toward the limit of MGP1-STO-013.
    tombstones: BTreeSet<Arc<str>>,
    sources: Sources,
}

/// Where the node's keys come from. An application around the node may write keys of its own.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Sources {
    /// The node has sent no entry yet.
    #[default]
    Unknown,
    OnlyTheSuite,
    Others,
}

impl Entries {
    pub fn new(writes: &[String]) -> Self {
        let mut entries = Self::default();
        for key in writes {
            entries.open(&path(key).into());
        }
        entries
    }

    /// Notes that the node may write the key at this path itself.
    fn open(&mut self, path: &Arc<str>) {
        self.by_path.entry(Arc::clone(path)).or_default().is_open = true;
        self.values.insert(Arc::clone(path));
        self.tombstones.insert(Arc::clone(path));
    }

    pub fn are_all_keys_known(&self) -> bool {
        self.sources == Sources::OnlyTheSuite
    }

    /// The keys whose paths start with the prefix.
    pub fn below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Key> {
        let from = self.by_path.range(Arc::from(prefix)..);
        from.take_while(move |(path, _)| path.starts_with(prefix)).map(|(_, key)| key)
    }

    fn find(&self, entry: &Stored) -> Option<(&Key, &Version)> {
        let key = self.by_path.get(&entry.path)?;
        Some((key, key.versions.get(&entry.rank())?))
    }

    /// Whether the store can have dropped a version by now, or replaced it with a lesser one.
    fn may_drop(&self, output: &Event<'_>, version: &Version) -> bool {
        let config = output.config;
        let entry = &version.entry;
        let limit = config.store_limit(entry.deleted);
        let may_evict = if entry.deleted {
            self.tombstones.len() > limit
        } else {
            // A full store keeps the least paths (MGP1-STO-012).
            self.values.len() > limit
                && self.values.iter().nth(limit).is_some_and(|dropped| *dropped <= entry.path)
        };

        may_evict
            || config.is_expired(entry, output.wall() + CLOCK_ERROR)
            || config.is_future(entry.time(), version.arrival.at.wall - CLOCK_ERROR)
    }

    /// Returns the versions, the greatest first, that only a greater version can replace.
    fn lasting<'a>(&self, output: &Event<'_>, key: &'a Key) -> impl Iterator<Item = &'a Version> {
        // Even a skipped tombstone can delete a value if it has expired (MGP1-ARC-003).
        let has_effect = |version: &&Version| {
            version.skipped(output).is_none() || may_be_archived(output, &version.entry)
        };
        let versions = key.versions.values().rev().filter(has_effect);
        versions.take_while(|version| !key.is_open && !self.may_drop(output, version))
    }

    /// Returns the greatest version of a key that the store had before a moment.
    pub fn floor<'a>(&self, output: &Event<'_>, key: &'a Key, moment: Moment) -> Option<Floor<'a>> {
        let mut floor =
            self.lasting(output, key).find_map(|version| version.stored_before(moment))?;
        // In a small store, own writes that no peer has seen yet can have evicted the version.
        if output.config.max_entries.min(output.config.max_tombstones) < SMALL_LIMIT {
            floor.basis = Basis::Observation;
        }
        Some(floor)
    }

    /// Whether a version can have been new only once.
    fn is_lasting(&self, output: &Event<'_>, key: &Key, entry: &Stored) -> bool {
        self.lasting(output, key).any(|version| version.entry == *entry)
    }

    /// Notes the versions in an input.
    pub fn received(&mut self, input: &Event<'_>, origin: &Origin) {
        for entry in input.message.entries.values() {
            if entry.source_node == input.config.id {
                self.open(&entry.path);
            }

            let counted = if entry.deleted { &mut self.tombstones } else { &mut self.values };
            counted.insert(Arc::clone(&entry.path));

            let versions = &mut self.by_path.entry(Arc::clone(&entry.path)).or_default().versions;
            let version = versions.entry(entry.rank()).or_insert_with(|| Version {
                entry: entry.clone(),
                arrival: input.seen.clone(),
                origins: Vec::new(),
                copies: BTreeMap::new(),
                replies: BTreeMap::new(),
                was_gossiped: false,
                recipients: BTreeSet::new(),
                shown: None,
                read: None,
            });

            version.was_gossiped |= !input.message.kind.is_sync_response();
            *version.copies.entry(origin.address.clone()).or_default() += 1;
            if !version.origins.contains(origin) {
                version.origins.push(origin.clone());
            }
        }
    }

    /// Whether an output can be a reply with archived tombstones (MGP1-ARC-002).
    pub fn is_reply(&self, output: &Event<'_>) -> bool {
        let mut entries = output.message.entries.values();
        output.message.is_broadcast() && entries.all(|entry| self.may_reply_with(output, entry))
    }

    /// Whether the recipient has sent an entry that loses against this tombstone, and has yet to get
    /// its reply.
    fn may_reply_with(&self, output: &Event<'_>, tombstone: &Stored) -> bool {
        let Some(key) = self.by_path.get(&tombstone.path) else { return false };
        let may_be_evicted =
            tombstone.deleted && self.tombstones.len() > output.config.max_tombstones;
        if !may_be_archived(output, tombstone) && !may_be_evicted {
            return false;
        }

        let older = || key.versions.range(..tombstone.rank()).map(|(_, version)| version);
        let outdated: usize = older().filter_map(|version| version.copies.get(&output.peer)).sum();
        let Some(version) = key.versions.get(&tombstone.rank()) else {
            return key.is_open && outdated > 0;
        };
        let replies = version.replies.get(&output.peer).copied().unwrap_or(0);

        // A skipped tombstone is archived only if it deletes a value, which takes a copy of its own.
        let needs_value = version.skipped(output).is_some() && !key.is_open;
        let all_copies: usize = older().flat_map(|version| version.copies.values()).sum();
        outdated > replies && (!needs_value || all_copies > replies + 1)
    }

    /// Notes an output that [`Self::is_reply`].
    pub fn note_reply(&mut self, output: &Event<'_>) {
        for entry in output.message.entries.values() {
            if let Some(key) = self.by_path.get_mut(&entry.path)
                && let Some(version) = key.versions.get_mut(&entry.rank())
            {
                *version.replies.entry(output.peer.clone()).or_default() += 1;
            }
        }
    }

    /// Notes that an output has shown its entries.
    pub fn sent(&mut self, output: &Event<'_>) {
        for entry in output.message.entries.values() {
            let key = self.by_path.get_mut(&entry.path);
            if key.is_none() {
                self.sources = Sources::Others;
            } else if self.sources == Sources::Unknown {
                self.sources = Sources::OnlyTheSuite;
            }

            let version = key.and_then(|key| key.versions.get_mut(&entry.rank()));
            // A wrongly accepted entry must not cause further accusations.
            let Some(version) = version.filter(|version| version.skipped(output).is_none()) else {
                self.open(&entry.path);
                continue;
            };

            version.shown.get_or_insert_with(|| output.seen.clone());
            if output.message.kind.is_sync_response() {
                version.read.get_or_insert_with(|| output.seen.clone());
            }
        }
    }

    /// Checks that the node had to accept each entry of another writer that it sends.
    pub fn check_origins(&self, output: &Event<'_>, members: &Members) -> Checked {
        let entries = output.message.entries.values();
        for entry in entries.filter(|entry| entry.source_node != output.config.id) {
            let Some((_, version)) = self.find(entry) else {
                return self.report_unknown(output, entry);
            };

            let fails = |check, basis, reason| {
                let expected =
                    format!("the node to ignore {entry} for {:?}, which {reason}", entry.key);
                let actual = format!("that entry in a {}", output.message.kind.name());
                output.fails(check, basis, (expected, actual), [&version.arrival])
            };
            if let Some((check, reason)) = version.skipped(output) {
                return fails(check, Basis::Proof, reason);
            }
            if let Some(basis) = version.unverified(members) {
                return fails("LIV-006/ignores", basis, "came from an unverified sender");
            }
        }
        Ok(())
    }

    /// Reports an entry that no input had. That proves nothing, because the entry can come from
    /// saved state or another process.
    fn report_unknown(&self, output: &Event<'_>, entry: &Stored) -> Checked {
        let versions =
            self.by_path.get(&entry.path).into_iter().flat_map(|key| key.versions.values());
        let is_same_write = |version: &&Version| {
            version.entry.timestamp == entry.timestamp
                && version.entry.source_node == entry.source_node
        };
        let original = versions.filter(is_same_write).max_by_key(|version| version.arrival.at);

        let (check, expected) = match original {
            // The node has received this write, so it has altered the entry.
            Some(original) => ("JSN-014/relayed", original.entry.canonical(&entry.key)),
            // No valid message had this write, so it probably comes from a rejected datagram.
            None => ("ERR-002/received", "only entries that a valid message had".to_owned()),
        };

        let texts = (expected, entry.canonical(&entry.key));
        output.fails(check, Basis::Observation, texts, original.map(|version| &version.arrival))
    }

    /// Checks that a response has no key in an older version than the store had at the request.
    pub fn check_winners(&self, output: &Event<'_>, request: &SeenDatagram) -> Checked {
        for (key, version) in output.message.entries.values().filter_map(|entry| self.find(entry)) {
            let entry = &version.entry;
            let floor = self.floor(output, key, request.at);
            let greater = floor.filter(|floor| floor.entry.rank() > entry.rank());
            let Some(floor) = greater.or_else(|| self.beaten_by(output, key, version)) else {
                continue;
            };

            let expected =
                format!("{:?} to keep {}, which the node has shown", entry.key, floor.entry);
            let texts = (expected, entry.to_string());
            let evidence = [floor.seen, &version.arrival, request];
            return output.fails("STO-006/winner", floor.basis, texts, evidence);
        }
        Ok(())
    }

    /// Returns a greater version that the node had passed on before this version arrived. That is no
    /// proof, because a node may relay an entry first, and take any time to store it.
    fn beaten_by<'a>(
        &self,
        output: &Event<'_>,
        key: &'a Key,
        version: &Version,
    ) -> Option<Floor<'a>> {
        let is_greater = |rival: &&Version| rival.entry.rank() > version.entry.rank();
        for rival in self.lasting(output, key).take_while(is_greater) {
            if let Some(seen) = &rival.shown
                && seen.at.wall + OVERLAP < version.arrival.at.wall
            {
                return Some(Floor { entry: &rival.entry, seen, basis: Basis::Observation });
            }
        }
        None
    }

    /// Checks that a message has only entries that were new a short while ago.
    pub fn check_recent(&self, output: &Event<'_>) -> Checked {
        let entries = output.message.entries.values();
        for (key, version) in entries.filter_map(|entry| self.find(entry)) {
            let entry = &version.entry;
            let shown_long_ago = version.shown.as_ref().filter(|shown| {
                output.is_after(shown, 3 * output.config.gossip_interval)
                    && self.is_lasting(output, key, entry)
            });
            let rival = self.beaten_by(output, key, version).map(|floor| floor.seen);
            let Some(seen) = shown_long_ago.or(rival) else { continue };

            let expected = "only entries that changed the store within three `gossipInterval`s";
            let texts = (expected.to_owned(), format!("{entry} for {:?}", entry.key));
            let evidence = [seen, &version.arrival];
            return output.fails("DIS-002/only-recent", Basis::Observation, texts, evidence);
        }
        Ok(())
    }

    /// Checks that each entry of a broadcast stands for a new entry that the recipient has not got.
    /// That can be an older version, which was replaced while it waited for its broadcast.
    pub fn check_broadcast(&mut self, output: &Event<'_>) -> Checked {
        for entry in output.message.entries.values() {
            let Some((key, version)) = self.find(entry) else { continue };
            if let Some(rank) = self.cause_of_broadcast(output, key, version) {
                self.note_recipient(&entry.path, rank, &output.peer);
                continue;
            }
            // The node's own write of the key can be the cause.
            if key.is_open {
                continue;
            }

            let what = if !version.was_gossiped {
                "came in a SYNC response"
            } else if version.recipients.contains(&output.peer) {
                "this member has already received"
            } else {
                "had lost against the held entry"
            };
            let expected = "one broadcast of each new entry from a GOSSIP or an answer".to_owned();
            let actual = format!("a broadcast of {entry} for {:?}, which {what}", entry.key);
            let evidence = version.shown.iter().chain([&version.arrival]);
            return output.fails("DIS-003/once", Basis::Observation, (expected, actual), evidence);
        }
        Ok(())
    }

    /// Returns the greatest version, up to the sent one, whose broadcast the recipient can still get.
    fn cause_of_broadcast(&self, output: &Event<'_>, key: &Key, sent: &Version) -> Option<Rank> {
        if self.beaten_by(output, key, sent).is_some() {
            return None;
        }
        for (rank, version) in key.versions.range(..=sent.entry.rank()).rev() {
            let may_be_new =
                version.skipped(output).is_none() && self.beaten_by(output, key, version).is_none();
            let is_due = !version.recipients.contains(&output.peer)
                || !self.is_lasting(output, key, &version.entry);
            if version.was_gossiped && may_be_new && is_due {
                return Some(*rank);
            }
        }
        None
    }

    fn note_recipient(&mut self, path: &str, rank: Rank, recipient: &str) {
        if let Some(key) = self.by_path.get_mut(path)
            && let Some(version) = key.versions.get_mut(&rank)
        {
            version.recipients.insert(recipient.to_owned());
        }
    }
}
