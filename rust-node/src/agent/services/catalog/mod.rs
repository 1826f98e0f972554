//! Every instance that this agent knows of, its state, and the rule that decides whether it is
//! served. This module does no I/O.
//!
//! An instance's *host* is the node that registered it. Each instance has a *record* with a
//! [`Phase`], which follows the changes of its key and of its host. [`Catalog::evaluate`] turns the
//! phase into a *verdict*: the state that operators see, and whether the instance is served.
//!
//! The node reports that a key has disappeared, but not why. The instance is then a *question*,
//! which the next survey answers from the store's tombstones, hidden registrations and notes.
//!
//! The catalog is not saved, so an agent that restarts forgets the instances that the store no
//! longer describes. If a host restarts and an instance does not register again, only the agents
//! that knew the instance show it as failing.

mod absence;
mod hosts;
mod lifecycle;
mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::ops::Bound;
use std::sync::Arc;

use super::instance::{InstanceState, is_maintenance, names};
use super::{Address, Cause, CheckStatus};
use lifecycle::{Event, Phase};
use mumbai_gossip::wire::Entry;

/// The seconds for which a deleted instance stays in the catalog.
const REMEMBER: u64 = 3_600;
/// The number of deleted instances that are remembered.
const MAX_DELETED: usize = 10_000;

/// The keys for which the served entry differs from the visible entry: `Some` for a hidden
/// registration that is served, and `None` for a visible registration that is not.
pub(crate) type Overrides = BTreeMap<String, Option<Arc<Entry>>>;

/// How this agent sees the node that wrote a registration. The best state comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Host {
    Live,
    /// The host is a live member, but receives nothing.
    OneWay,
    /// The host is DEAD, and had announced its departure.
    Left,
    Dead {
        last_heard: u64,
    },
    /// This agent has no record of the host as a member.
    Unknown,
    Retired,
}

impl Host {
    /// Whether the host is a member that is not DEAD.
    fn is_member(self) -> bool {
        matches!(self, Self::Live | Self::OneWay)
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
struct Verdict {
    state: InstanceState,
    is_served: bool,
}

/// The last entry that described an instance, and what it said.
#[derive(Debug, PartialEq)]
struct Description {
    /// The instance's own entry, its status, or the note of its failure.
    entry: Arc<Entry>,
    address: Option<Address>,
    cause: Option<Cause>,
}

impl Description {
    fn of(entry: &Arc<Entry>) -> Self {
        Self {
            entry: Arc::clone(entry),
            address: Address::of(&entry.value.to_value()),
            cause: None,
        }
    }
}

/// What this agent knows about one instance.
#[derive(Debug)]
struct Record {
    about: Description,
    phase: Phase,
    /// The entry that last put the instance into maintenance.
    marker: Option<Arc<Entry>>,
    /// The store has nothing left that shows the phase, so only this catalog remembers it.
    is_memory: bool,
    /// `None` until the first call of [`Catalog::evaluate`].
    verdict: Option<Verdict>,
    /// When the state last changed. All times in this module are Unix seconds.
    since: u64,
}

impl Record {
    /// Whether readers see a value under the instance's key.
    fn has_value(&self) -> bool {
        self.phase.is_visible() || self.phase == Phase::Maintenance
    }

    fn is_in(&self, state: InstanceState) -> bool {
        self.verdict.is_some_and(|verdict| verdict.state == state)
    }

    /// The id of the node on which the instance depends. A permanent entry has none.
    fn host_id(&self) -> Option<&String> {
        let Entry { source_node, registered, deleted: is_note, .. } = &*self.about.entry;
        (*registered || *is_note).then_some(source_node)
    }

    /// Whether the instance is from before a new run took the id of its retired host.
    fn predates(&self, replaced: &BTreeMap<String, u64>) -> bool {
        let started = self.host_id().and_then(|id| replaced.get(id));
        started.is_some_and(|started| self.about.entry.timestamp < *started)
    }

    fn is_served(&self) -> bool {
        self.verdict.is_some_and(|verdict| verdict.is_served)
    }

    /// Returns whether this agent has seen the verdict change.
    fn set_verdict(&mut self, verdict: Verdict, now: u64, is_loaded: bool) -> bool {
        let before = self.verdict.replace(verdict);
        let is_change = is_loaded && before.is_some_and(|before| before != verdict);

        if before.is_none_or(|before| before.state != verdict.state) {
            // No entry says when a host was lost, and its registration may be hours older.
            let is_undated = is_change || self.phase.state() == InstanceState::Unreachable;
            self.since = if is_undated { now } else { self.about.entry.timestamp / 1_000 };
        }
        is_change
    }
}

/// The records whose verdicts may be out of date.
#[derive(Debug)]
enum Outdated {
    Keys(BTreeSet<String>),
    All,
}

/// A member's id and IP address, by either of which an operator may name it.
pub(super) struct MemberHost {
    pub(super) id: String,
    pub(super) ip: String,
}

#[derive(Debug)]
pub(super) struct Catalog {
    own_id: String,
    records: BTreeMap<String, Record>,
    /// The instances whose keys have just disappeared, for a reason that is not known yet.
    vanished: BTreeSet<String>,
    /// The other instances that the next survey must look up in the store.
    questions: BTreeSet<String>,
    /// The visible status of each instance that has one.
    statuses: BTreeMap<String, Arc<Entry>>,
    hosts: BTreeMap<String, Host>,
    /// When each listed host started, in Unix milliseconds by its own clock.
    starts: BTreeMap<String, u64>,
    /// The hosts of the current outage.
    lost: BTreeSet<String>,
    retired: BTreeSet<String>,
    /// When a new run took the id of each retired host, in Unix milliseconds by that run's clock.
    replaced: BTreeMap<String, u64>,
    overrides: Overrides,
    outdated: Outdated,
}

impl Catalog {
    pub(super) fn new(own_id: &str) -> Self {
        Self {
            own_id: own_id.to_owned(),
            records: BTreeMap::new(),
            vanished: BTreeSet::new(),
            questions: BTreeSet::new(),
            statuses: BTreeMap::new(),
            hosts: BTreeMap::new(),
            starts: BTreeMap::new(),
            lost: BTreeSet::new(),
            retired: BTreeSet::new(),
            replaced: BTreeMap::new(),
            overrides: Overrides::new(),
            outdated: Outdated::All,
        }
    }

    /// Replaces all visible entries, which must be sorted by key.
    pub(super) fn reload(&mut self, visible: &[Arc<Entry>]) {
        let is_gone = |key: &&String| visible.binary_search_by(|entry| entry.key.cmp(key)).is_err();
        let gone: Vec<_> = self.records.keys().filter(is_gone).cloned().collect();
        for key in gone {
            self.remove(&key);
        }

        self.questions.extend(mem::take(&mut self.statuses).into_keys());
        for entry in visible {
            self.show(entry);
        }
        self.outdated = Outdated::All;
    }

    /// Records that an entry has become visible. Returns true if the change takes effect only with
    /// [`explain_absences`](Self::explain_absences).
    pub(super) fn show(&mut self, entry: &Arc<Entry>) -> bool {
        if let Some(key) = CheckStatus::instance_key(&entry.key)
            && CheckStatus::of(entry).is_some()
        {
            self.statuses.insert(key.to_owned(), Arc::clone(entry));
            self.question(key);
            return true;
        }

        let key = &entry.key;
        let about = Description::of(entry);
        let record = self.records.get(key);
        let is_marker = is_maintenance(&entry.value.to_value());
        let had_address = record.is_some_and(|record| record.about.address.is_some());
        let is_instance =
            about.address.is_some() || (entry.registered && !had_address && !is_marker);

        if is_instance {
            self.apply(key, Event::Registered, Some(about));
        } else if record.is_some() || is_marker {
            // A known instance keeps its description, and with it its address and its host.
            let about = if record.is_some() { None } else { Some(about) };
            self.apply(key, Event::Overwritten, about);
            if let Some(record) = self.records.get_mut(key) {
                record.marker = Some(Arc::clone(entry));
            }
        }
        false
    }

    /// Records that a key is no longer visible. Returns true in the same case as
    /// [`show`](Self::show).
    pub(super) fn remove(&mut self, key: &str) -> bool {
        let instance_key = CheckStatus::instance_key(key);
        let status = instance_key.and_then(|key| self.statuses.remove_entry(key));
        let was_status = status.is_some();
        if let Some((instance_key, _)) = status {
            self.questions.insert(instance_key);
        }

        let was_instance = self.records.get(key).is_some_and(Record::has_value);
        if was_instance {
            self.vanished.insert(key.to_owned());
        }
        was_instance || was_status
    }

    /// Applies an event to the instance at `key`. An unknown instance is added if it is described.
    fn apply(&mut self, key: &str, event: Event, about: Option<Description>) {
        let is_memory = about.is_none() && event != Event::Overwritten;
        let mut has_changed = self.vanished.remove(key);

        if let Some(record) = self.records.get_mut(key) {
            let phase = record.phase.after(event);
            has_changed |= phase != record.phase;
            record.phase = phase;
            record.is_memory = is_memory;
            if let Some(about) = about
                && about != record.about
            {
                record.about = about;
                has_changed = true;
            }
        } else if let Some(about) = about {
            let phase = Phase::Stopped.after(event);
            let since = about.entry.timestamp / 1_000;
            let record = Record { about, phase, marker: None, is_memory, verdict: None, since };
            self.records.insert(key.to_owned(), record);
            has_changed = true;
        }

        if has_changed {
            self.outdated.add(key);
        }
    }

    /// Drops the instances that were deleted long ago, and the lost hosts that have no instances.
    /// An outage is dropped only if its service has a passing instance, so that no alert resolves
    /// merely because time has passed.
    pub(super) fn forget(&mut self, now: u64) {
        let passing = self.records.iter().filter(|(_, record)| record.phase == Phase::Passing);
        let running: BTreeSet<_> = passing.map(|(key, _)| names(key).0.to_owned()).collect();

        // The time of the newest record that exceeds `MAX_DELETED`.
        let memories = self.records.values().filter(|record| record.is_memory);
        let mut times: Vec<_> = memories.map(|record| record.since).collect();
        times.sort_unstable();
        let newest_excess = times.iter().rev().nth(MAX_DELETED).copied();

        self.records.retain(|key, record| {
            let is_settled = record.is_in(InstanceState::Deregistered)
                || record.about.address.is_none()
                || running.contains(names(key).0);
            let is_old = is_settled && record.since <= now.saturating_sub(REMEMBER);
            let is_excess = newest_excess.is_some_and(|newest| record.since <= newest);
            !(record.is_memory && (is_old || is_excess))
        });

        // Unlike `collect`, `extend` does not sort all the duplicates.
        let mut writers = BTreeSet::new();
        writers.extend(self.records.values().map(|record| &record.about.entry.source_node));
        self.hosts.retain(|id, host| host.is_member() || writers.contains(id));
    }

    fn host(&self, record: &Record) -> Host {
        match record.host_id().filter(|id| **id != self.own_id) {
            None => Host::Live,
            Some(id) if self.retired.contains(id) && !self.is_live(id) => Host::Retired,
            Some(id) => self.hosts.get(id).copied().unwrap_or(Host::Unknown),
        }
    }

    fn is_live(&self, id: &str) -> bool {
        id == self.own_id || self.hosts.get(id).is_some_and(|host| host.is_member())
    }

    fn host_event(&self, record: &Record) -> Event {
        // A host that restarted during a partition is back before its new registrations are.
        let is_returning =
            record.phase == Phase::Lost && self.lost.contains(&record.about.entry.source_node);
        if self.host(record) == Host::Live && !is_returning {
            Event::HostLive
        } else {
            Event::HostLost
        }
    }

    /// The rule. An instance is served while it is passing, and for its lease after its host is
    /// lost. If the host was lost in a partition, the instance stays served unless its service is
    /// `covered`. The instances of a retired host keep their phases, in case the host returns.
    fn verdict(&self, key: &str, record: &Record, covered: &BTreeSet<&str>) -> Verdict {
        if record.phase.state() == InstanceState::Unreachable && self.host(record) == Host::Retired
        {
            return Verdict { state: InstanceState::Deregistered, is_served: false };
        }

        let is_served = match record.phase {
            Phase::Passing => true,
            Phase::Leased => self.host(record) != Host::OneWay,
            Phase::Lost => {
                self.lost.contains(&record.about.entry.source_node)
                    && !covered.contains(names(key).0)
            }
            Phase::Failing | Phase::Down | Phase::Maintenance | Phase::Stopped => false,
        };
        Verdict { state: record.phase.state(), is_served }
    }

    /// The services that have a passing instance on a peer that the outage has spared.
    fn covered(&self) -> BTreeSet<&str> {
        let covers = |(_, record): &(&String, &Record)| {
            let Entry { registered, source_node: host, .. } = &*record.about.entry;
            let is_on_spared_peer =
                *registered && *host != self.own_id && !self.lost.contains(host);
            is_on_spared_peer && record.about.address.is_some() && record.phase == Phase::Passing
        };
        self.records.iter().filter(covers).map(|(key, _)| names(key).0).collect()
    }

    /// Applies the rule to what has changed. Returns the keys of the known instances whose verdicts
    /// have changed. Before the node `is_loaded`, such a change only means that it has learned more.
    pub(super) fn evaluate(&mut self, now: u64, is_loaded: bool) -> Vec<String> {
        let keys = self.take_outdated();
        for key in &keys {
            self.follow_host(key);
        }

        let mut changed = Vec::new();
        for (key, verdict) in self.verdicts(keys) {
            let Some(record) = self.records.get_mut(&key) else { continue };

            if verdict.is_served == record.phase.is_visible() {
                self.overrides.remove(&key);
            } else {
                let served = verdict.is_served.then(|| Arc::clone(&record.about.entry));
                self.overrides.insert(key.clone(), served);
            }

            if record.set_verdict(verdict, now, is_loaded) {
                changed.push(key);
            }
        }
        changed
    }

    /// Takes the keys whose verdicts may be out of date, except those that are still unexplained.
    fn take_outdated(&mut self) -> BTreeSet<String> {
        let mut keys = match mem::replace(&mut self.outdated, Outdated::Keys(BTreeSet::new())) {
            // In an outage, one instance can cover or uncover its whole service.
            Outdated::Keys(keys) if keys.is_empty() || self.lost.is_empty() => keys,
            _ => self.records.keys().cloned().collect(),
        };
        keys.retain(|key| !self.vanished.contains(key));
        keys
    }

    /// Applies the state of an instance's host to the instance's phase.
    fn follow_host(&mut self, key: &str) {
        let Some(event) = self.records.get(key).map(|record| self.host_event(record)) else {
            return;
        };
        let Some(record) = self.records.get_mut(key) else { return };
        record.phase = record.phase.after(event);

        // A new run with the id of a retired host is not to blame for that host's instances.
        if matches!(record.phase, Phase::Failing | Phase::Down) && record.predates(&self.replaced) {
            record.phase = record.phase.after(Event::Deleted);
            record.is_memory = true;
        }
    }

    /// The verdict for each of these keys that has a record.
    fn verdicts(&self, keys: BTreeSet<String>) -> Vec<(String, Verdict)> {
        let needs_cover = !keys.is_empty() && !self.lost.is_empty();
        let covered = if needs_cover { self.covered() } else { BTreeSet::new() };

        let judge = |key: String| {
            let verdict = self.verdict(&key, self.records.get(&key)?, &covered);
            Some((key, verdict))
        };
        keys.into_iter().filter_map(judge).collect()
    }

    /// The entries of the served instances whose keys start with `prefix`, ordered by key.
    pub(super) fn served(&self, prefix: &str) -> Vec<Arc<Entry>> {
        let served = with_prefix(&self.records, prefix).filter(|(_, record)| record.is_served());
        served.map(|(_, record)| Arc::clone(&record.about.entry)).collect()
    }

    /// The addresses of the served instances whose keys are `path` or lie below it.
    pub(super) fn addresses(&self, path: &str) -> Vec<Address> {
        let prefix = format!("{path}/");
        let below = with_prefix(&self.records, &prefix).map(|(_, record)| record);
        let served = self.records.get(path).into_iter().chain(below).filter(|it| it.is_served());
        served.filter_map(|record| record.about.address.clone()).collect()
    }

    pub(super) fn overrides(&self, prefix: &str) -> Overrides {
        let overrides = with_prefix(&self.overrides, prefix);
        overrides.map(|(key, served)| (key.clone(), served.clone())).collect()
    }

    /// Whether the instance at `key` has lost its key although nobody stopped it.
    pub(super) fn is_missing(&self, key: &str) -> bool {
        self.records.get(key).is_some_and(|record| record.phase.is_missing())
    }

    /// Whether the instance at `key` belongs to a host of the current outage.
    pub(super) fn is_in_outage(&self, key: &str) -> bool {
        self.records.get(key).and_then(Record::host_id).is_some_and(|id| self.lost.contains(id))
    }
}

impl Outdated {
    fn add(&mut self, key: &str) {
        if let Self::Keys(keys) = self {
            keys.insert(key.to_owned());
        }
    }
}

fn with_prefix<'a, T>(
    map: &'a BTreeMap<String, T>,
    prefix: &'a str,
) -> impl Iterator<Item = (&'a String, &'a T)> {
    let from = map.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
    from.take_while(move |(key, _)| key.starts_with(prefix))
}

#[cfg(test)]
mod tests;
