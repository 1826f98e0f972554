//! What operators rely on, whatever happens to a cluster: checked after each scenario and in each
//! schedule of the search.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::Value;
use simulation::time::Micros;

use super::Cluster;
use crate::oracle::store::Entry;
use crate::spec::parameters;
use crate::verdict::CaseError;

/// A cluster without writes sends fewer datagrams per node and second.
const MAX_RATE: u64 = 30;
/// After the end of a partition or pause, a node may lose its writes if it stops this soon.
const UNSETTLED: Micros = Micros::seconds(2);
/// For so long, old answers of a resumed member can arrive.
const RESUMED: Micros = Micros::seconds(1);
/// Seconds after the nodes agree in which traffic is measured and registrations are repaired.
const SETTLE: u64 = 3;
/// Larger clusters than this need several hops to spread a write.
const ONE_HOP: usize = 10;
/// Three hops, each with a `broadcastInterval`.
const AT_ONCE: Micros = Micros::millis(200);
/// Heartbeats can come too late by chance, but not so often in a row.
const DETOURS: usize = 4;
/// Clocks and timers may differ by this much from the true time, in milliseconds.
const MARGIN: u64 = 10_000;
/// Milliseconds that a write may need to reach a node, and by which its renewals may drift.
const CROSSING: u64 = 3_000;

/// A promise to the operators of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Promise {
    /// No live member is called DEAD.
    Alive,
    /// All nodes agree in the end.
    Agree,
    /// Writes stay.
    Kept,
    /// Deletions stay.
    Deleted,
    /// A synchronized node has all entries.
    Loaded,
    /// Traffic ends with its reason.
    Quiet,
    /// Registrations follow their writer.
    Registered,
    /// News spreads at once.
    Spread,
    /// Signs of life take a detour.
    Detour,
}

impl Promise {
    /// The requirement that a node breaks with it, and the promise in one sentence.
    pub fn text(self) -> (&'static str, &'static str) {
        match self {
            Self::Alive => {
                ("MGP1-LIV-011", "no node calls a member DEAD that runs and can be reached")
            }
            Self::Agree => (
                "MGP1-SYN-001",
                "soon after the last fault, all nodes list each other and hold the same entries",
            ),
            Self::Kept => {
                ("MGP1-REC-002", "what a node has accepted stays until it is written again")
            }
            Self::Deleted => {
                ("MGP1-STO-006", "a deleted key stays deleted until it is written again")
            }
            Self::Loaded => {
                ("MGP1-SYN-007", "a node that is synchronized has the entries of the others")
            }
            Self::Quiet => ("MGP1-REC-003", "a cluster without writes and faults is quiet"),
            Self::Registered => (
                "MGP1-STO-015",
                "a registration is visible as long as the process that wrote it runs, and no longer",
            ),
            Self::Spread => {
                ("MGP1-DIS-003", "in a calm cluster, a write reaches nearly all nodes at once")
            }
            Self::Detour => (
                "MGP1-LIV-011",
                "two nodes whose link breaks stay members while a third one reaches both",
            ),
        }
    }
}

/// A promise that was broken.
#[derive(Debug, Clone, PartialEq)]
pub struct Broken {
    /// The promise.
    pub promise: Promise,
    /// Virtual time.
    pub at: Micros,
    /// What happened.
    pub what: String,
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (requirement, sentence) = self.promise.text();
        write!(f, "{requirement}: {sentence}\n  at {}: {}", self.at, self.what)
    }
}

/// The entries of a node by key.
type Held = BTreeMap<String, Entry>;

/// A write that a node accepted.
#[derive(Debug, Clone)]
struct Accepted {
    key: String,
    entry: Entry,
    node: usize,
    /// Which start of the node it was.
    start: u64,
    at: Micros,
}

/// Notes what nodes accept and report, and judges it at the end.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    writes: Vec<Accepted>,
    /// Entries that no running node held any more, for a reason that operators accept.
    lost: BTreeMap<String, Entry>,
    /// The newest entry of each key that can expire, in the stores of nodes that ended. No event
    /// shows the renewal of a registration, but it is a write, too (MGP1-STO-017).
    renewals: Held,
    /// What the cluster held when a node started.
    baselines: BTreeMap<usize, Held>,
    /// The number of writes before that start.
    writes_before: usize,
    /// Reports that were seen.
    seen: usize,
    /// When the last partition or pause ended.
    unsettled_until: Micros,
    broken: Vec<Broken>,
}

/// Whether an entry replaces another one of the same key, or is the same.
fn covers(held: &Entry, entry: &Entry, key: &str) -> bool {
    held == entry || held.order(entry, key).is_ge()
}

fn read(entries: &Value) -> Held {
    let entries = entries.as_object().into_iter().flatten();
    entries.filter_map(|(key, entry)| Some((key.clone(), Entry::read(entry)?))).collect()
}

fn held(cluster: &mut Cluster<'_>, node: usize) -> Result<Held, CaseError> {
    Ok(read(&cluster.state(node)?["entries"]))
}

/// The nodes that run, paused ones too.
fn running(cluster: &Cluster<'_>) -> Vec<usize> {
    let nodes = cluster.nodes().iter().enumerate();
    nodes.filter(|(_, node)| node.is_up() || node.is_paused()).map(|(number, _)| number).collect()
}

impl Ledger {
    /// A node has just accepted writes of these keys.
    pub(super) fn wrote(
        &mut self,
        cluster: &mut Cluster<'_>,
        node: usize,
        keys: Vec<String>,
    ) -> Result<(), CaseError> {
        if keys.is_empty() || !cluster.nodes()[node].is_up() {
            return Ok(());
        }
        let held = cluster.state(node)?;
        let (start, at) = (cluster.nodes()[node].starts, cluster.now());
        for key in keys {
            // Not there: a tombstone can be the oldest of a full list.
            if let Some(entry) = Entry::read(&held["entries"][&key]) {
                self.writes.push(Accepted { key, entry, node, start, at });
            }
        }
        Ok(())
    }

    /// A partition or pause ended.
    pub(super) fn settles(&mut self, now: Micros) {
        self.unsettled_until = now + UNSETTLED;
    }

    /// A node is about to crash: what only it holds is lost.
    pub(super) fn crashes(
        &mut self,
        cluster: &mut Cluster<'_>,
        node: usize,
    ) -> Result<(), CaseError> {
        if running(cluster).contains(&node) {
            let entries = held(cluster, node)?;
            self.note_renewals(&entries);
            self.loses(cluster, node, entries)?;
        }
        Ok(())
    }

    fn note_renewals(&mut self, entries: &Held) {
        for (key, entry) in entries.iter().filter(|(_, entry)| entry.registered || entry.deleted) {
            if !self.renewals.get(key).is_some_and(|known| covers(known, entry, key)) {
                self.renewals.insert(key.clone(), entry.clone());
            }
        }
    }

    fn loses(
        &mut self,
        cluster: &mut Cluster<'_>,
        node: usize,
        all: Held,
    ) -> Result<(), CaseError> {
        let mut others = Vec::new();
        for other in running(cluster).into_iter().filter(|other| *other != node) {
            others.push(held(cluster, other)?);
        }
        for (key, entry) in all {
            let is_held =
                |entries: &Held| entries.get(&key).is_some_and(|held| covers(held, &entry, &key));
            let is_known = self.lost.get(&key).is_some_and(|held| covers(held, &entry, &key));
            if !is_known && !others.iter().any(is_held) {
                self.lost.insert(key, entry);
            }
        }
        Ok(())
    }

    /// A node is about to start. What it has to load is known if all others are synchronized.
    pub(super) fn starts(
        &mut self,
        cluster: &mut Cluster<'_>,
        node: usize,
    ) -> Result<(), CaseError> {
        // Those that start now may find this one first.
        self.baselines.clear();
        self.writes_before = self.writes.len();
        let others = running(cluster);
        if others.contains(&node) || others.is_empty() {
            return Ok(());
        }
        let mut common: Option<Held> = None;
        for other in others {
            if !cluster.nodes()[other].is_synchronized {
                return Ok(());
            }
            let held = held(cluster, other)?;
            common = Some(match common {
                None => held,
                Some(mut common) => {
                    common.retain(|key, _| held.contains_key(key));
                    for (key, entry) in &mut common {
                        if covers(entry, &held[key], key) {
                            *entry = held[key].clone();
                        }
                    }
                    common
                }
            });
        }
        self.baselines.extend(common.map(|common| (node, common)));
        Ok(())
    }

    /// Looks at what the nodes reported since the last call.
    pub(super) fn look(
        &mut self,
        cluster: &mut Cluster<'_>,
        rules: &Rules,
    ) -> Result<(), CaseError> {
        let new = cluster.reports[self.seen..].iter();
        let ready =
            new.filter(|report| report.event["event"] == "synchronized").map(|report| report.node);
        let ready: Vec<usize> = ready.collect();
        self.seen = cluster.reports.len();
        for node in ready {
            let Some(baseline) = self.baselines.remove(&node) else { continue };
            // The entries of a member can be dated too far ahead after its clock was wrong.
            let is_skewed = rules.is_skewed() && cluster.nodes()[node].clock >= 0;
            // A resumed member answers requests of an earlier start, and this can come first.
            let is_overtaken = !rules.is_ordered && cluster.was_disturbed_since(RESUMED, node);
            if !cluster.nodes()[node].is_up() || rules.is_limited || is_skewed || is_overtaken {
                continue;
            }
            let (held, wall) = (held(cluster, node)?, cluster.wall());
            // With a wrong clock, others may have written an entry again, with a smaller timestamp.
            let has = |held: &Entry, entry: &Entry, key: &str| {
                rules.is_skewed() || covers(held, entry, key)
            };
            // Its clock and that of a writer can differ by more than `maxFutureSkew`.
            let own_wall = wall.saturating_add_signed(cluster.nodes()[node].clock);
            let latest = (own_wall + parameters::default("maxFutureSkew")).max(wall + MARGIN);
            let is_ahead = |entry: &Entry| entry.timestamp > latest;
            // A member that deleted a key meanwhile has nothing to send if the tombstone expired.
            let is_forgotten = |key: &str| {
                let mut since = self.writes[self.writes_before..].iter();
                !held.contains_key(key)
                    && since.any(|Accepted { key: of, entry, .. }| {
                        of == key && entry.deleted && rules.may_expire(entry, wall)
                    })
            };
            let lacks = |(key, entry): &(&String, &Entry)| {
                !held.get(*key).is_some_and(|held| has(held, entry, key))
                    && !rules.may_expire(entry, wall)
                    && !is_ahead(entry)
                    && !is_forgotten(key)
                    && !self.writes.iter().any(|write| write.key == **key && is_ahead(&write.entry))
            };
            if let Some((key, _)) = baseline.iter().find(lacks) {
                let id = &cluster.nodes()[node].id;
                let what = format!("{id} is synchronized without {key}, which all others held");
                self.breaks(cluster, Promise::Loaded, what);
            }
        }
        for departure in std::mem::take(&mut cluster.departures) {
            let others = running(cluster);
            let entries = read(&departure.entries);
            self.note_renewals(&entries);
            let is_calm = departure.told_at >= self.unsettled_until
                && !cluster.is_separated()
                && others.len() + 1 == cluster.nodes().len()
                && others.iter().all(|number| {
                    let node = &cluster.nodes()[*number];
                    node.is_up() && node.is_synchronized && !cluster.is_stopping(*number)
                });
            if !is_calm {
                self.loses(cluster, departure.node, entries)?;
            }
        }
        Ok(())
    }

    fn breaks(&mut self, cluster: &Cluster<'_>, promise: Promise, what: String) {
        self.broken.push(Broken { promise, at: cluster.now(), what });
    }

    /// Judges a cluster whose nodes agree, or do not after a long time.
    pub(super) fn judge(
        mut self,
        cluster: &mut Cluster<'_>,
        rules: &Rules,
        agrees: bool,
    ) -> Result<Vec<Broken>, CaseError> {
        for death in cluster.wrong_deaths.clone() {
            let id = &cluster.nodes()[death.node].id;
            let what = format!("{id} calls {} DEAD", death.event["id"]);
            self.broken.push(Broken { promise: Promise::Alive, at: death.at, what });
        }
        if !agrees && rules.has_lost_seeds {
            return Ok(self.broken);
        }
        if !agrees {
            let what = cluster.disagreement()?.unwrap_or_else(|| "they agree too late".to_owned());
            self.breaks(cluster, Promise::Agree, what);
            return Ok(self.broken);
        }
        let before = cluster.datagrams;
        cluster.run(Micros::seconds(SETTLE))?;
        let rate = (cluster.datagrams - before) / SETTLE / cluster.nodes().len() as u64;
        if rate > MAX_RATE {
            let what = format!("{rate} datagrams per node and second without a reason");
            self.breaks(cluster, Promise::Quiet, what);
        }
        let Some(first) = running(cluster).first().copied() else { return Ok(self.broken) };
        let held = held(cluster, first)?;
        if !rules.is_limited && !rules.is_skewed() {
            self.judge_writes(cluster, rules, &held);
        }
        if !rules.has_twins {
            self.judge_registrations(cluster, rules, &held)?;
        }
        if cluster.nodes().len() > ONE_HOP && rules.is_swift {
            self.judge_spread(cluster, first)?;
        }
        if let [a, b, c] = running(cluster)[..]
            && rules.is_swift
            && cluster.nodes().iter().all(|node| node.is_up())
        {
            for link in [[a, b], [a, c], [b, c]] {
                self.judge_detour(cluster, link)?;
            }
        }
        Ok(self.broken)
    }

    /// Breaks a link. Only then do nodes depend on heartbeats, and on the clock of their sender.
    fn judge_detour(
        &mut self,
        cluster: &mut Cluster<'_>,
        [a, b]: [usize; 2],
    ) -> Result<(), CaseError> {
        let time = cluster.detection_time();
        for _ in 0..DETOURS {
            let seen = cluster.reports.len();
            cluster.network().cut(&[a], &[b]);
            cluster.network().cut(&[b], &[a]);
            cluster.run(time)?;
            cluster.network().heal(&[a], &[b]);
            cluster.network().heal(&[b], &[a]);
            if cluster.reports.drain(seen..).all(|report| report.event["to"] != "DEAD") {
                return Ok(());
            }
            cluster.run(time)?;
        }
        let [a, b] = [a, b].map(|node| &cluster.nodes()[node].id);
        let what = format!("without the link between {a} and {b}, a member is called DEAD");
        self.breaks(cluster, Promise::Detour, what);
        Ok(())
    }

    fn judge_spread(&mut self, cluster: &mut Cluster<'_>, writer: usize) -> Result<(), CaseError> {
        const KEY: &str = "spread";
        cluster.set(writer, KEY, 1)?;
        cluster.run(AT_ONCE)?;
        let (all, mut have) = (running(cluster), 0);
        for node in &all {
            have += usize::from(!cluster.get(*node, KEY)?.is_null());
        }
        if have * 4 < all.len() * 3 {
            let what = format!("{have} of {} nodes have a write after {AT_ONCE}", all.len());
            self.breaks(cluster, Promise::Spread, what);
        }
        Ok(())
    }

    fn judge_writes(&mut self, cluster: &Cluster<'_>, rules: &Rules, held: &Held) {
        let mut newest: BTreeMap<&str, &Entry> = BTreeMap::new();
        let writes = self.writes.iter().map(|write| (&write.key, &write.entry));
        for (key, entry) in writes.chain(&self.renewals) {
            let known = newest.entry(key).or_insert(entry);
            if covers(entry, known, key) {
                *known = entry;
            }
        }
        let mut found: BTreeMap<&str, (Promise, String)> = BTreeMap::new();
        for Accepted { key, entry, node, start, at } in &self.writes {
            let (now, lost) = (held.get(key), self.lost.get(key));
            if now.into_iter().chain(lost).any(|held| covers(held, entry, key)) {
                continue;
            }
            let has_expired = rules.may_expire(newest[key.as_str()], cluster.wall());
            let is_gone = entry.registered && cluster.nodes()[*node].starts != *start;
            let promise = match now {
                Some(now) if entry.deleted && !now.deleted => {
                    // A deletion is forgotten while a node is away for too long.
                    if has_expired && rules.has_long_faults {
                        continue;
                    }
                    Promise::Deleted
                }
                _ if has_expired || is_gone => continue,
                _ => Promise::Kept,
            };
            let now = now.map_or("nothing".to_owned(), |held| held.canonical(key));
            let id = &cluster.nodes()[*node].id;
            let what = format!("{id} accepted {} at {at}; now {now}", entry.canonical(key));
            found.insert(key, (promise, what));
        }
        let found: Vec<_> = found.into_values().collect();
        for (promise, what) in found {
            self.breaks(cluster, promise, what);
        }
    }

    fn judge_registrations(
        &mut self,
        cluster: &mut Cluster<'_>,
        rules: &Rules,
        held: &Held,
    ) -> Result<(), CaseError> {
        let mut found = Vec::new();
        for (key, entry) in held.iter().filter(|(_, entry)| entry.registered) {
            let is_same = |accepted: &&Accepted| {
                let (id, value) = (&accepted.entry.source_node, &accepted.entry.value);
                accepted.key == *key && *id == entry.source_node && *value == entry.value
            };
            let of = self.writes.iter().rev().find(is_same);
            if of.is_some_and(|accepted| !cluster.nodes()[accepted.node].is_up()) {
                continue;
            }
            if of.is_none_or(|accepted| accepted.start != cluster.nodes()[accepted.node].starts) {
                // A full list drops the tombstone that replaces it.
                if !rules.is_limited {
                    found.push(format!("{} of an earlier start", entry.canonical(key)));
                }
                continue;
            }
            for node in 0..cluster.nodes().len() {
                if cluster.nodes()[node].is_up() && cluster.get(node, key)?.is_null() {
                    let id = &cluster.nodes()[node].id;
                    found.push(format!("{id} hides {}", entry.canonical(key)));
                }
            }
        }
        let mut last: BTreeMap<(usize, &str), &Accepted> = BTreeMap::new();
        for write in &self.writes {
            last.insert((write.node, &write.key), write);
        }
        let is_checked = !rules.is_limited && !rules.is_skewed();
        for ((node, key), write) in last.into_iter().filter(|_| is_checked) {
            let is_current = write.start == cluster.nodes()[node].starts;
            if !write.entry.registered || !is_current || !cluster.nodes()[node].is_up() {
                continue;
            }
            let now = held.get(key);
            let is_own = now.is_some_and(|held| held.registered && held.value == write.entry.value);
            // Another node replaced or deleted it, and the tombstone may have expired.
            let others =
                self.writes.iter().filter(|accepted| accepted.node != node && accepted.key == key);
            let is_replaced =
                others.clone().any(|accepted| covers(&accepted.entry, &write.entry, key));
            // A node renews its own registration before it learns of this one, and may end then.
            let is_renewed = now.into_iter().chain(self.renewals.get(key)).any(|renewal| {
                others.clone().any(|Accepted { entry, node, .. }| {
                    let age = renewal.timestamp.saturating_sub(entry.timestamp);
                    let was_away = rules.has_cuts || rules.paused.contains(node);
                    entry.registered
                        && entry.source_node == renewal.source_node
                        && age > rules.retention / 2
                        && (was_away || rules.is_renewed_near(entry, write.entry.timestamp))
                        && covers(renewal, &write.entry, key)
                })
            });
            if !is_own && !is_replaced && !is_renewed {
                let now = now.map_or("nothing".to_owned(), |held| held.canonical(key));
                found.push(format!("{} is lost; now {now}", write.entry.canonical(key)));
            }
        }
        for what in found {
            self.breaks(cluster, Promise::Registered, what);
        }
        Ok(())
    }
}

/// What the promises do not cover in a scenario.
#[derive(Debug, Clone, Default)]
pub(super) struct Rules {
    /// Whether full stores may drop entries.
    pub(super) is_limited: bool,
    /// Whether two nodes have one id.
    pub(super) has_twins: bool,
    /// Whether the seeds of a node went for good before it had joined.
    pub(super) has_lost_seeds: bool,
    /// Whether nodes are separated.
    pub(super) has_cuts: bool,
    /// The nodes that are paused at some time.
    pub(super) paused: Vec<usize>,
    /// Whether datagrams never overtake each other.
    pub(super) is_ordered: bool,
    /// Whether the network and the parameters let news take several hops in time.
    pub(super) is_swift: bool,
    /// Whether faults last so long that tombstones expire meanwhile.
    pub(super) has_long_faults: bool,
    /// By how much clocks are wrong at most, in milliseconds.
    pub(super) clock_error: u64,
    pub(super) retention: u64,
}

impl Rules {
    /// Other nodes skip the writes of such a clock, or their tombstones.
    fn is_skewed(&self) -> bool {
        self.clock_error > parameters::default("maxFutureSkew") / 2
    }

    /// Whether a renewal of a registration is due so near that time that it can cross a write.
    fn is_renewed_near(&self, entry: &Entry, time: u64) -> bool {
        let (age, period) = ((time + CROSSING).saturating_sub(entry.timestamp), self.retention / 2);
        age >= period && age % period.max(1) < 2 * CROSSING
    }

    fn may_expire(&self, entry: &Entry, wall: u64) -> bool {
        let end = entry.timestamp.saturating_add(self.retention);
        (entry.deleted || entry.registered) && wall + MARGIN + self.clock_error > end
    }
}
