//! Chapter 6: merging, local writes, expiry and the limits of the store.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;

use serde_json::Value;

use super::checks::{Checked, Finding, Name};
use super::members::Duty;
use super::room::longest_spelling;
use super::time::NEVER;
use super::{Message, MessageType, Model, Time};
use crate::pattern::short;
use crate::store::{Entry, digest, path};

/// The deepest value that a message can carry.
const MAX_VALUE_DEPTH: usize = 28;

/// Entries by key.
pub(super) type Entries = BTreeMap<String, Stored>;

/// An entry with its key. Two entries are equal if their canonical forms are.
#[derive(Debug, Clone)]
pub struct Stored {
    entry: Rc<Entry>,
    pub(super) key: Rc<str>,
    pub(super) path: Rc<str>,
    pub(super) digest: u64,
    /// The length of the canonical form.
    pub(super) size: usize,
    /// The length in the spelling of [`longest_spelling`].
    pub(super) longest_size: usize,
}

impl Stored {
    pub(super) fn new(key: &str, entry: Entry) -> Self {
        let text = entry.canonical(key);
        let digest = u64::from_str_radix(&digest(&text), 16).unwrap_or_default();
        Self {
            entry: entry.into(),
            key: key.into(),
            path: path(key).into(),
            digest,
            size: text.len(),
            longest_size: longest_spelling(&text),
        }
    }

    /// The entry's `timestamp`.
    pub fn time(&self) -> Time {
        Time::try_from(self.timestamp).unwrap_or(Time::MAX)
    }
}

impl std::ops::Deref for Stored {
    type Target = Entry;

    fn deref(&self) -> &Entry {
        &self.entry
    }
}

impl PartialEq for Stored {
    fn eq(&self, other: &Self) -> bool {
        self.digest == other.digest
    }
}

impl fmt::Display for Stored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.deleted, self.registered) {
            (true, _) => write!(f, "a tombstone")?,
            (_, true) => write!(f, "the registration {}", short(&self.value))?,
            _ => write!(f, "the value {}", short(&self.value))?,
        }
        write!(f, " of {} dated {}", self.source_node, self.timestamp)
    }
}

pub(super) fn describe(entry: Option<&Stored>) -> String {
    entry.map_or_else(|| "nothing".to_owned(), Stored::to_string)
}

/// What happens to the store in this step.
#[derive(Clone, Default)]
pub(super) struct Changes {
    /// The rule that decides what the node holds for each key of the input.
    rules: BTreeMap<String, Name>,
    /// The entries of the input that changed the store.
    pub merged: Entries,
    /// The received entries that lost against the entry that the node held.
    pub outvoted: Entries,
    /// What the node wrote of its own accord.
    pub own: Entries,
    pub has_skipped_future: bool,
    /// Whether the node also changed the store of its own accord, by writing or dropping entries.
    pub was_maintained: bool,
}

impl Changes {
    pub fn expect_unchanged(&mut self, message: &Message, rule: Name) {
        self.rules.extend(message.entries.keys().map(|key| (key.clone(), rule)));
    }
}

impl Model {
    /// The entries that the node holds.
    pub fn entries(&self) -> &BTreeMap<String, Stored> {
        &self.entries
    }

    pub(super) fn is_future(&self, timestamp: Time) -> bool {
        timestamp > self.wall + self.config.max_future_skew
    }

    pub(super) fn is_expired(&self, entry: &Stored) -> bool {
        (entry.deleted || entry.registered)
            && self.wall - entry.time() > self.config.tombstone_retention
    }

    /// MERGE of chapter 19. Returns the keys of the skipped entries, with the reasons.
    pub(super) fn merge(&mut self, message: &Message, is_relocated: bool) -> Vec<(String, String)> {
        let mut skipped = Vec::new();
        let values = self.entries.values().chain(message.entries.values()).filter(|it| !it.deleted);
        let may_overflow = message.entries.len() > 1 && values.count() > self.limit_for(false);
        for (key, entry) in &message.entries {
            let mut skip = |reason: &str| skipped.push((key.clone(), reason.to_owned()));
            let (rule, wins) = match self.entries.get(key) {
                _ if self.is_future(entry.time()) => {
                    skip("entry.future");
                    self.step.changes.has_skipped_future = true;
                    ("STO-007/not-stored", false)
                }
                _ if self.is_expired(entry) => {
                    skip("entry.expired");
                    ("STO-010/not-stored", false)
                }
                None if is_relocated => ("NET-002/entries", true),
                None => ("STO-006/new-key", true),
                Some(held) if self.is_future(held.time()) => ("STO-018/received", true),
                Some(held) => {
                    let wins = (entry.timestamp, entry.digest) > (held.timestamp, held.digest);
                    if !wins && entry != held {
                        self.step.changes.outvoted.insert(key.clone(), entry.clone());
                    }
                    ("STO-006/winner", wins)
                }
            };
            self.step.changes.rules.insert(key.clone(), rule);
            if wins {
                self.note_replacement(entry, may_overflow);
                self.put(entry);
            }
        }
        skipped
    }

    fn put(&mut self, entry: &Stored) {
        self.entries.insert(entry.key.to_string(), entry.clone());
        self.step.changes.merged.insert(entry.key.to_string(), entry.clone());
    }

    /// The entry that a local write makes, given the entry that the node holds.
    pub(super) fn written(&self, key: &str, held: Option<&Stored>, like: &Entry) -> Stored {
        let held = held.map(Stored::time).filter(|time| !self.is_future(*time));
        let time = self.wall.max(held.map_or(NEVER, |time| time + 1));
        let time = if like.registered { self.not_before_start(time) } else { time };
        self.own_entry(key, time, like)
    }

    /// An entry with the node's id, and with the value and the flags of `like`.
    pub(super) fn own_entry(&self, key: &str, time: Time, like: &Entry) -> Stored {
        let (timestamp, source_node) = (time.unsigned_abs(), self.config.id.clone());
        Stored::new(key, Entry { timestamp, source_node, ..like.clone() })
    }

    pub(super) fn set(
        &mut self,
        key: &str,
        value: &Value,
        registered: bool,
        refused: Option<&str>,
        actual: &Entries,
    ) -> Checked {
        let held = self.entries.get(key);
        if registered
            && refused.is_none()
            && actual.get(key) == held
            && self.may_skip_registration(key, value)
        {
            return Ok(());
        }
        let like = Entry { value: value.clone(), deleted: false, registered, ..tombstone() };
        let entry = self.written(key, held, &like);
        // Freedom: a write that is too deep and invalid in another way may get either reason.
        let mut reasons = Vec::from_iter(Entry::check(key, &entry.to_value()).err());
        reasons.extend((depth(value) > MAX_VALUE_DEPTH).then_some("entry.shape"));

        // Freedom: expired registrations count until the node drops them.
        let counts = |entry: &&Stored| !entry.deleted;
        let surely_counts = |entry: &&Stored| !entry.deleted && !self.is_expired(entry);
        let limit = self.config.max_entries;
        let is_full = self.entries.values().filter(surely_counts).count() >= limit;
        let may_be_full = self.entries.values().filter(counts).count() >= limit;
        let (name, duty) = if !reasons.is_empty() {
            ("STO-005/refuses", Duty::Must)
        } else if is_full && held.filter(counts).is_none() {
            ("STO-011/refuses", Duty::Must)
        } else if may_be_full && held.filter(surely_counts).is_none() {
            ("STO-011/refuses", Duty::May)
        } else {
            (if may_be_full { "STO-011/accepts" } else { "STO-005/accepts" }, Duty::MustNot)
        };
        if may_be_full && held.filter(surely_counts).is_none() {
            reasons.push("entry.capacity");
        }
        self.write(&entry, name, duty, reasons, refused)
    }

    pub(super) fn delete(&mut self, key: &str, refused: Option<&str>) -> Checked {
        let entry = self.written(key, self.entries.get(key), &tombstone());
        let duty = match self.visibility(key).0 {
            Duty::Must => Duty::MustNot,
            Duty::May => Duty::May,
            Duty::MustNot => Duty::Must,
        };
        let mut reasons = Vec::from_iter(Entry::check(key, &entry.to_value()).err());
        reasons.extend((duty != Duty::MustNot).then_some("entry.unknown"));
        self.write(&entry, "STO-009/refuses", duty, reasons, refused)
    }

    /// Applies a local write, which the node has the `duty` to refuse for one of the `reasons`.
    fn write(
        &mut self,
        entry: &Stored,
        name: Name,
        duty: Duty,
        mut reasons: Vec<&str>,
        refused: Option<&str>,
    ) -> Checked {
        // Freedom: if the held entry is exactly at `maxFutureSkew`, its successor may be refused.
        reasons.extend(self.is_future(entry.time()).then_some("entry.future"));
        let key = entry.key.to_string();
        if let Some(reason) = refused {
            require!(self, name => reasons.contains(&reason),
                expected "a refusal only for one of the reasons {reasons:?}", got "{reason}");
            // Freedom: a node may count its refusals.
            self.step.counts.allow(reason, 1);
            self.step.changes.rules.insert(key, "STO-005/unchanged");
            return Ok(());
        }
        require!(self, name => duty != Duty::Must,
            expected "a refusal for one of the reasons {reasons:?}", got "none");
        let rule = match self.entries.get(&key) {
            Some(held) if self.is_future(held.time()) => "STO-018/written",
            _ if entry.registered && self.wall < self.updated && self.config.implements.leases => {
                "LEA-003/timestamp"
            }
            _ if entry.deleted => "STO-009/tombstone",
            _ => "STO-008/timestamp",
        };
        self.step.changes.rules.insert(key, rule);
        self.note_own_write(entry);
        self.note_write_for_leaving(entry, Duty::Must);
        self.put(entry);
        Ok(())
    }

    /// What the node may have written of its own accord before the input, to the keys that changed.
    pub(super) fn due_writes(&self, actual: &Entries) -> Vec<Stored> {
        let keys = self.entries.keys().chain(self.registrations.keys());
        let changed = keys.filter(|key| self.entries.get(*key) != actual.get(*key));
        let write = |key: &String| {
            let options = self.own_writes(key, self.entries.get(key)).into_iter();
            options.map(|(_, entry)| entry).min_by_key(|entry| actual.get(key) != Some(entry))
        };
        changed.collect::<BTreeSet<_>>().into_iter().filter_map(write).collect()
    }

    pub(super) fn apply_due_writes(&mut self, writes: &[Stored]) {
        for entry in writes {
            self.note_own_write(entry);
            self.note_write_for_leaving(entry, Duty::May);
            self.note_new_entry(entry, Duty::May, Duty::May);
            self.entries.insert(entry.key.to_string(), entry.clone());
            self.step.changes.was_maintained = true;
        }
    }

    /// Adopts the node's store, if a rule permits each difference.
    pub(super) fn compare_store(&mut self, actual: &Entries) -> Checked {
        let keys = self.entries.keys().chain(actual.keys());
        let keys: BTreeSet<String> = keys.chain(self.registrations.keys()).cloned().collect();
        self.step.changes.was_maintained |= self.entries != *actual;
        let mut missing = Vec::new();
        for key in keys {
            match (self.entries.get(&key).cloned(), actual.get(&key)) {
                (held, None) => missing.push((key, held)),
                (held, Some(entry)) if held.as_ref() != Some(entry) => {
                    self.explain_entry(held.as_ref(), entry, actual)?;
                }
                _ => {}
            }
        }
        for (key, held) in missing {
            self.explain_absence(&key, held.as_ref(), actual)?;
        }
        self.step.changes.rules.values().for_each(|rule| self.ledger.reach(rule));
        self.allow_counts_near_the_limit(actual);
        self.note_new_entries(actual);
        self.update_registrations(actual);
        self.entries.clone_from(actual);
        self.note_future_entries();
        Ok(())
    }

    fn explain_entry(
        &mut self,
        held: Option<&Stored>,
        entry: &Stored,
        actual: &Entries,
    ) -> Checked {
        let key = &*entry.key;
        // Freedom: the node may have dropped the held entry before it wrote the key again, or
        // before it merged an older entry.
        let may_be_dropped = held.is_some_and(|held| self.may_drop(held, actual));
        let mut options = self.own_writes(key, held);
        if may_be_dropped {
            options.extend(self.own_writes(key, None));
        }
        if let Some((rule, _)) = options.iter().find(|(_, option)| option == entry) {
            self.ledger.reach(rule);
            self.note_own_write(entry);
            self.note_write_for_leaving(entry, Duty::May);
            self.step.changes.own.insert(key.to_owned(), entry.clone());
            return Ok(());
        }
        if self.step.changes.outvoted.get(key) == Some(entry) && may_be_dropped {
            self.note_replacement(entry, false);
            self.put(entry);
            return Ok(());
        }
        let similar = options.iter().find(|(_, option)| option.deleted == entry.deleted);
        // It is not certain when a node finds such an entry, so an early repair gets a check that
        // warns.
        let needs_repair =
            held.is_some_and(|it| it.source_node == self.config.id && self.is_future(it.time()));
        let (rule, wanted) = match (self.step.changes.rules.get(key), similar) {
            (Some(rule), _) => (*rule, held),
            (None, Some((rule, option))) => (*rule, Some(option)),
            (None, None) if self.step.is_rejected => ("ERR-002/unchanged", held),
            (None, None) if entry.registered => ("STO-017/needless", held),
            (None, None) if held.is_some_and(|held| held.registered) => ("STO-015/needless", held),
            (None, None) if needs_repair => ("REC-007/repairs", held),
            (None, None) => ("STO-006/needless", held),
        };
        self.ledger.report(self.finding_about(key, rule, wanted, Some(entry)))?;
        // The check only warns, so the model continues with the node's entry.
        if entry.source_node == self.config.id {
            self.note_own_write(entry);
            self.note_write_for_leaving(entry, Duty::May);
        }
        self.note_new_entry(entry, Duty::May, Duty::May);
        Ok(())
    }

    fn explain_absence(&mut self, key: &str, held: Option<&Stored>, actual: &Entries) -> Checked {
        // The node may have written the key and dropped the new entry in the same step.
        let options = self.own_writes(key, held).into_iter().map(|(_, entry)| entry);
        let unseen: Vec<_> = options.filter(|it| self.may_drop(it, actual)).collect();
        for entry in &unseen {
            self.step.counts.allow("entry.capacity", 1);
            self.note_write_for_leaving(entry, Duty::May);
            self.note_new_entry(entry, Duty::May, Duty::May);
        }
        let Some(held) = held else { return Ok(()) };
        // Freedom: it may have dropped the held entry, merged an older one, and dropped that too.
        let outvoted = self.step.changes.outvoted.get(key).filter(|_| self.may_drop(held, actual));
        if let Some(entry) = outvoted.filter(|it| !self.is_evicted_on_arrival(it)).cloned() {
            self.note_new_entry(&entry, Duty::May, Duty::May);
        }

        if self.is_expired(held) {
            self.ledger.reach("STO-010/drops");
        } else if self.may_evict(held, actual) {
            self.ledger.reach(self.eviction_rule(held));
            if !held.deleted && unseen.is_empty() && !self.may_drop_for_repair(held) {
                self.step.counts.require("entry.capacity");
            }
        } else if unseen.is_empty() && !self.may_drop_for_repair(held) {
            let rule = match self.step.changes.rules.get(key) {
                _ if self.is_over_limit(&self.entries, held.deleted) => self.eviction_rule(held),
                Some(rule) => rule,
                None => "STO-010/early",
            };
            return Err(self.finding_about(key, rule, Some(held), None));
        }
        Ok(())
    }

    /// A store that differs for no reason is a violation even if the closest rule is not a claimed MUST.
    fn finding_about(
        &self,
        key: &str,
        rule: Name,
        wanted: Option<&Stored>,
        actual: Option<&Stored>,
    ) -> Finding {
        let expected = format!("{key:?} to hold {}", describe(wanted));
        let finding = Finding::new(rule, expected.clone(), describe(actual));
        match self.ledger.applies(finding.check) && finding.check.is_absolute() {
            true => finding,
            false => Finding::new("STO-006/needless", expected, finding.actual),
        }
    }

    /// The number of tombstones, or of other entries, that the node may hold.
    pub(super) fn limit_for(&self, is_tombstone: bool) -> usize {
        if is_tombstone { self.config.max_tombstones } else { 2 * self.config.max_entries }
    }

    pub(super) fn is_over_limit(&self, entries: &Entries, is_tombstone: bool) -> bool {
        entries.values().filter(|it| it.deleted == is_tombstone).count()
            > self.limit_for(is_tombstone)
    }

    /// Whether the node evicts `entry` before `other`.
    pub(super) fn is_evicted_before(&self, entry: &Stored, other: &Stored) -> bool {
        match (entry.deleted, other.deleted) {
            _ if entry.key == other.key => false,
            (false, false) => entry.path > other.path,
            (true, true) if entry.timestamp == other.timestamp => self.loses_tie(entry, other),
            (true, true) => entry.timestamp < other.timestamp,
            _ => false,
        }
    }

    /// Freedom: a node may apply its limits at any point of a step, so every entry that it held
    /// during the step can have displaced this one.
    fn may_evict(&self, entry: &Stored, actual: &Entries) -> bool {
        let stores = [&self.step.entries_before, &self.entries, actual];
        let held = stores.into_iter().flat_map(Entries::values);
        let kept = held.filter(|other| self.is_evicted_before(entry, other));
        kept.map(|other| &other.key).collect::<BTreeSet<_>>().len() >= self.limit_for(entry.deleted)
    }

    fn may_drop(&self, entry: &Stored, actual: &Entries) -> bool {
        self.is_expired(entry) || self.may_evict(entry, actual)
    }

    fn eviction_rule(&self, entry: &Stored) -> Name {
        let is_tied =
            |it: &Stored| it.deleted && it.timestamp == entry.timestamp && it.key != entry.key;
        match entry.deleted {
            false => "STO-012/order",
            true if self.config.implements.recovery && self.entries.values().any(is_tied) => {
                "REC-004/order"
            }
            true => "STO-013/order",
        }
    }

    /// Freedom: how often a node counts `entry.capacity` depends on when it applies its limits. It
    /// may also count evicted tombstones, and its own writes that a full store refuses.
    fn allow_counts_near_the_limit(&mut self, actual: &Entries) {
        let all: BTreeSet<_> = self.entries.keys().chain(actual.keys()).collect();
        let (config, changes) = (&self.config, &self.step.changes);
        let lacks = |key| self.entries.get(key).is_none_or(|it| it.deleted || self.is_expired(it));
        let may_refuse = all.len() >= config.max_entries && self.registrations.keys().any(lacks);
        if may_refuse || all.len() > config.max_tombstones.min(2 * config.max_entries) {
            let dropped = all.len() - actual.len();
            let inputs =
                changes.merged.len() + changes.outvoted.len() + self.registrations.keys().count();
            self.step.counts.allow("entry.capacity", dropped + inputs);
        }
    }

    /// Whether the entry came in a message of this type in this step.
    pub(super) fn came_in(&self, entry: &Stored, kind: Option<MessageType>) -> bool {
        self.step.received.as_ref().is_some_and(|received| {
            kind.is_none_or(|kind| kind == received.message.kind)
                && received.message.entries.get(&*entry.key) == Some(entry)
        })
    }

    pub(super) fn store_deadlines(&mut self) -> Checked {
        let tick = self.config.tick();
        let expired = self.entries.values().filter(|entry| self.is_expired(entry));
        for entry in expired.cloned().collect::<Vec<_>>() {
            let what = format!("the expiry of {:?}, which holds {entry},", entry.key);
            self.due("STO-010/drops", what, tick, NEVER)?;
        }
        for (name, is_tombstone) in [("STO-012/limit", false), ("STO-013/limit", true)] {
            if self.is_over_limit(&self.step.entries_before, is_tombstone)
                || self.is_over_limit(&self.entries, is_tombstone)
            {
                // A tick may evict entries and then write, so every change restarts the deadline.
                let what = "an eviction".to_owned();
                if self.entries != self.step.entries_before {
                    self.deadlines.restart(name, what.clone());
                }
                self.due(name, what, tick, NEVER)?;
            }
        }
        Ok(())
    }
}

/// A tombstone whose writer and `timestamp` are still to be set.
pub(super) fn tombstone() -> Entry {
    Entry {
        value: Value::Null,
        timestamp: 0,
        source_node: String::new(),
        deleted: true,
        registered: false,
    }
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}
