//! What the scenario has done to the cluster: the requested writes, the faults and the clocks.
//!
//! The checks ask this history whether a fault can excuse what they see. They use these terms:
//!
//! - A *holder* of a write is a node whose store has the write or a newer entry of its key.
//! - A key is *skewed* if some node can have seen one of its entries as future-dated.
//! - A write is *crossed* if another run rewrites its own registration of the same key before it
//!   has received the write.
//!
//! A time of type [`Micros`] is virtual time. A `u64` is a wall-clock time or a duration in
//! milliseconds.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde_json::Value;
use simulation::time::Micros;

use super::Exemption;
use crate::cluster::{Cluster, EPOCH, Scenario};
use crate::oracle::store::{Entry, path};
use crate::verdict::CaseError;

/// Timers can run this many milliseconds early or late, compared with the checker's estimates.
pub(super) const MARGIN: u64 = 10_000;

/// A node's entries by key.
pub(super) type Snapshot = BTreeMap<String, Entry>;

/// One run of a node, from a start to the next exit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NodeRun {
    pub(super) node: usize,
    /// How often the node had started.
    starts: u64,
}

impl NodeRun {
    /// Returns the node's current run, or its last run if it is down.
    pub(super) fn latest(cluster: &Cluster<'_>, node: usize) -> Self {
        Self { node, starts: cluster.nodes()[node].starts }
    }

    /// Whether the node has started again since this run.
    pub(super) fn has_restarted(self, cluster: &Cluster<'_>) -> bool {
        self != Self::latest(cluster, self.node)
    }
}

/// A write or deletion that the scenario requested and a node accepted.
#[derive(Debug, Clone)]
pub(super) struct Accepted {
    /// The requested content, with the timestamp that the node chose.
    pub(super) entry: Entry,
    pub(super) run: NodeRun,
    pub(super) at: Micros,
    /// Set if a node exited as the only holder of the write.
    pub(super) loss: Option<Loss>,
    /// The runs that are known to have held the write after they had registered the same key.
    pub(super) seen_by: BTreeSet<NodeRun>,
}

/// How the only holder of a write exited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Loss {
    Excused(Exemption),
    /// The node stopped cleanly while its peers were ready to take the write.
    NotHandedOff,
}

/// A period in which no clock jumps, with the least and greatest clock error in milliseconds.
struct ClockPeriod {
    time: Range<Micros>,
    slowest: i64,
    fastest: i64,
}

/// The writes and faults of one scenario, and the parameters that decide their consequences.
pub(super) struct ClusterHistory {
    /// The writes of each key, in the order of their requests.
    pub(super) writes: BTreeMap<String, Vec<Accepted>>,
    /// The runs that were told to stop.
    pub(super) stopped_runs: BTreeSet<NodeRun>,
    /// The periods of partitions and pauses.
    disruptions: Vec<Range<Micros>>,
    /// The periods in which a node is down that will restart.
    outages: Vec<Range<Micros>>,
    /// The clock errors during the whole scenario, in order.
    clocks: Vec<ClockPeriod>,
    /// How many restarts the scenario still has for each node.
    restarts_left: Vec<usize>,
    /// What the state directories of nodes that will restart must contain.
    saved: BTreeMap<usize, Snapshot>,
    /// `tombstoneRetention`.
    pub(super) retention: u64,
    pub(super) max_future_skew: u64,
    pub(super) max_entries: u64,
    pub(super) max_tombstones: u64,
}

/// Whether `held` is `entry`, or replaces it by last-writer-wins.
pub(super) fn covers(held: &Entry, entry: &Entry, key: &str) -> bool {
    held == entry || held.order(entry, key).is_ge()
}

/// Reads the `entries` of an adapter's state.
pub(super) fn read_store(entries: &Value) -> Snapshot {
    let entries = entries.as_object().into_iter().flatten();
    entries.filter_map(|(key, entry)| Some((key.clone(), Entry::read(entry)?))).collect()
}

pub(super) fn store_of(cluster: &mut Cluster<'_>, node: usize) -> Result<Snapshot, CaseError> {
    Ok(read_store(&cluster.state(node)?["entries"]))
}

/// Splits a scenario's time at each step of a clock.
fn clock_periods(scenario: &Scenario) -> Vec<ClockPeriod> {
    let mut steps: Vec<_> =
        scenario.events.iter().filter_map(|event| Some((event.at, event.clock?))).collect();
    steps.sort_by_key(|(at, _)| *at);

    let mut errors = vec![0_i64; scenario.nodes];
    let mut periods = Vec::new();
    let mut period = ClockPeriod { time: Micros::ZERO..Micros::MAX, slowest: 0, fastest: 0 };
    for (at, step) in steps {
        errors[step.node] = errors[step.node].saturating_add(step.by_ms);
        period.time.end = at;
        periods.push(period);

        // True time counts as a clock too, because timestamps are compared with it.
        let slowest = errors.iter().copied().fold(0, i64::min);
        let fastest = errors.iter().copied().fold(0, i64::max);
        period = ClockPeriod { time: at..Micros::MAX, slowest, fastest };
    }
    periods.push(period);
    periods
}

/// Returns what a wall clock with this error shows at a virtual time.
fn wall_clock(at: Micros, error: i64) -> u64 {
    (EPOCH + at.as_millis()).saturating_add_signed(error)
}

impl ClusterHistory {
    pub(super) fn new(scenario: &Scenario, cluster: &Cluster<'_>) -> Self {
        let clocks = clock_periods(scenario);
        let mut disruptions = Vec::new();
        let mut outages = Vec::new();
        let mut restarts_left = vec![0; scenario.nodes];
        for event in &scenario.events {
            let end = event.until.map(|until| until.min(scenario.duration));
            if !event.cut.is_empty() || !event.pause.is_empty() {
                disruptions.push(event.at..end.unwrap_or(Micros::MAX));
            }
            if let Some(end) = end {
                for node in event.kill.iter().chain(&event.leave) {
                    outages.push(event.at..end);
                    restarts_left[*node] += 1;
                }
            }
        }

        if scenario.encrypted {
            // Nodes reject each other's datagrams while their clocks are too far apart.
            let window = cluster.parameter("sealWindow");
            let apart =
                clocks.iter().filter(|period| period.fastest.abs_diff(period.slowest) > window);
            disruptions.extend(apart.map(|period| period.time.clone()));
        }

        Self {
            writes: BTreeMap::new(),
            stopped_runs: BTreeSet::new(),
            disruptions,
            outages,
            clocks,
            restarts_left,
            saved: BTreeMap::new(),
            retention: cluster.parameter("tombstoneRetention"),
            max_future_skew: cluster.parameter("maxFutureSkew"),
            max_entries: cluster.parameter("maxEntries"),
            max_tombstones: cluster.parameter("maxTombstones"),
        }
    }

    pub(super) fn writes_of(&self, key: &str) -> &[Accepted] {
        self.writes.get(key).map_or(&[], Vec::as_slice)
    }

    /// Notes that a node is about to restart. Its state directory then stops counting as a holder.
    pub(super) fn note_restart(&mut self, node: usize) {
        self.restarts_left[node] -= 1;
        self.saved.remove(&node);
    }

    /// Notes which write a node now holds, if that ends the node's own registration of the key.
    pub(super) fn note_arrival(
        &mut self,
        cluster: &mut Cluster<'_>,
        node: usize,
        key: &str,
    ) -> Result<(), CaseError> {
        let run = NodeRun::latest(cluster, node);
        let Some(writes) = self.writes.get_mut(key) else { return Ok(()) };

        let has_registered = writes.iter().any(|write| write.run == run && write.entry.registered);
        if has_registered && cluster.nodes()[node].is_up() {
            let held = Entry::read(&cluster.state(node)?["entries"][key]);
            for write in writes.iter_mut().filter(|write| Some(&write.entry) == held.as_ref()) {
                write.seen_by.insert(run);
            }
        }
        Ok(())
    }

    /// Marks each write that is left with no holder when a node exits with this store. An older
    /// write of the same key stays unmarked as long as another node holds it.
    pub(super) fn note_exit(
        &mut self,
        cluster: &mut Cluster<'_>,
        node: usize,
        store: &Snapshot,
        loss: Loss,
    ) -> Result<(), CaseError> {
        if cluster.nodes()[node].saves_state && self.restarts_left[node] > 0 {
            let mut saved = store.clone();
            saved.retain(|_, entry| !entry.registered);
            self.saved.insert(node, saved);
        }

        let mut survivors: Vec<Snapshot> = self.saved.values().cloned().collect();
        for other in cluster.running().into_iter().filter(|other| *other != node) {
            survivors.push(store_of(cluster, other)?);
        }

        let latest_valid = cluster.wall().saturating_add(self.max_future_skew);
        for (key, ours) in store {
            let is_skewed = self.is_skewed(key, cluster.now());
            let theirs = || survivors.iter().filter_map(|store| store.get(key));
            for write in self.writes.get_mut(key).into_iter().flatten() {
                if matches!(write.loss, Some(Loss::Excused(_))) {
                    continue;
                }

                // Timestamps of a skewed key change when nodes repair them, so any entry counts.
                if is_skewed {
                    if theirs().all(|held| held.timestamp > latest_valid) {
                        write.loss = Some(Loss::Excused(Exemption::FutureDated));
                    }
                    continue;
                }

                let is_holder = |held: &Entry| covers(held, &write.entry, key);
                if is_holder(ours) && !theirs().any(is_holder) {
                    write.loss = Some(loss);
                }
            }
        }
        Ok(())
    }

    /// Whether there was a partition or pause at any moment of this period.
    pub(super) fn was_disrupted(&self, from: Micros, to: Micros) -> bool {
        self.disruptions.iter().any(|time| time.start <= to && time.end > from)
    }

    /// Whether the nodes were kept apart for so long after a deletion that one can have missed it.
    pub(super) fn may_have_missed(&self, deletion: &Accepted, now: Micros) -> bool {
        /// Milliseconds that a returning node may need to find a peer that has the tombstone.
        const CATCH_UP_MS: u64 = 30_000;

        let faults = self.disruptions.iter().chain(&self.outages);
        let away = faults.map(|time| time.end.min(now).since(time.start.max(deletion.at)));
        let away_ms: u64 = away.map(Micros::as_millis).sum();

        let own_error = deletion.entry.timestamp.abs_diff(wall_clock(deletion.at, 0));
        let clock_error = own_error.saturating_add(self.clock_spread(deletion.at, now));
        (away_ms + CATCH_UP_MS).saturating_add(clock_error) > self.retention
    }

    fn clocks_between(&self, from: Micros, to: Micros) -> impl Iterator<Item = &ClockPeriod> {
        self.clocks.iter().filter(move |period| period.time.start <= to && period.time.end >= from)
    }

    /// The greatest difference between any two clock errors in this period, in milliseconds.
    pub(super) fn clock_spread(&self, from: Micros, to: Micros) -> u64 {
        let slowest = self.clocks_between(from, to).map(|period| period.slowest).min();
        let fastest = self.clocks_between(from, to).map(|period| period.fastest).max();
        fastest.unwrap_or(0).abs_diff(slowest.unwrap_or(0))
    }

    /// The earliest time that any wall clock showed in this period.
    pub(super) fn earliest_clock(&self, from: Micros, to: Micros) -> u64 {
        let periods = self.clocks_between(from, to);
        periods
            .map(|period| wall_clock(period.time.start.max(from), period.slowest))
            .min()
            .unwrap_or(0)
    }

    /// The latest time that any wall clock showed in this period.
    pub(super) fn latest_clock(&self, from: Micros, to: Micros) -> u64 {
        let periods = self.clocks_between(from, to);
        periods
            .map(|period| wall_clock(period.time.end.min(to), period.fastest))
            .max()
            .unwrap_or(u64::MAX)
    }

    /// Whether a node can have seen an entry of this key as future-dated. Last-writer-wins does not
    /// decide the value of such a key (MGP1-STO-018).
    pub(super) fn is_skewed(&self, key: &str, now: Micros) -> bool {
        self.writes_of(key).iter().any(|Accepted { entry, at, .. }| {
            let latest_valid = self.earliest_clock(*at, now).saturating_add(self.max_future_skew);
            // A writer renews its registration with whatever its clock shows at the time.
            let is_renewed = entry.registered && self.clock_spread(*at, now) > self.max_future_skew;
            entry.timestamp > latest_valid || is_renewed
        })
    }

    /// Whether some clock has passed the end of a tombstone or registration of this key.
    pub(super) fn may_have_expired(&self, key: &str, entry: &Entry, now: Micros) -> bool {
        let since = self.writes_of(key).first().map_or(Micros::ZERO, |write| write.at);
        let end = entry.timestamp.saturating_add(self.retention);
        (entry.deleted || entry.registered) && self.latest_clock(since, now) + MARGIN > end
    }

    /// Returns the limit, if any, because of which a node may drop this key.
    pub(super) fn eviction(&self, key: &str) -> Option<Exemption> {
        let key_count = self.writes.len() as u64;
        if key_count > self.max_entries.saturating_mul(2) {
            // A full store keeps the keys with the least paths (MGP1-STO-012).
            let own_path = path(key);
            let preferred = self.writes.keys().filter(|other| path(other) < own_path).count();
            if preferred as u64 >= 2 * self.max_entries {
                return Some(Exemption::StoreFull);
            }
        }

        if key_count > self.max_tombstones && self.may_lose_tombstone(key) {
            return Some(Exemption::TombstonesFull);
        }
        None
    }

    /// Whether a store holds more entries than MGP1-STO-012 lets it keep.
    pub(super) fn is_overfull(&self, store: &Snapshot) -> bool {
        let entries = store.values().filter(|entry| !entry.deleted).count();
        entries as u64 > self.max_entries.saturating_mul(2)
    }

    /// Whether `maxTombstones` other keys can have a tombstone that is at least as new as this
    /// key's.
    fn may_lose_tombstone(&self, key: &str) -> bool {
        let leaves_tombstone = |write: &&Accepted| write.entry.deleted || write.entry.registered;
        let own_writes = self.writes_of(key).iter().filter(leaves_tombstone);
        let Some(oldest) = own_writes.map(|write| write.entry.timestamp).min() else {
            return false;
        };

        // The tombstone that ends a registration can have any later timestamp.
        let is_newer = |write: &Accepted| write.entry.registered || write.entry.timestamp >= oldest;
        let others = self.writes.iter().filter(|(other, _)| *other != key);
        let newer =
            others.filter(|(_, writes)| writes.iter().filter(leaves_tombstone).any(is_newer));
        newer.count() as u64 >= self.max_tombstones
    }

    /// Whether the writer of an older registration may have overwritten `write` without knowing it,
    /// by renewing, repairing or ending that registration.
    pub(super) fn may_be_crossed(&self, key: &str, write: &Accepted, now: Micros) -> bool {
        let writes = self.writes_of(key);
        let mut rivals = writes.iter().filter(|rival| {
            rival.entry.registered && rival.run != write.run && !write.seen_by.contains(&rival.run)
        });

        rivals.any(|Accepted { entry, run, at, .. }| {
            let renewal = entry.timestamp.saturating_add(self.retention / 2);
            let may_be_renewed = self.latest_clock(*at, now) >= renewal;
            // MGP1-STO-016 repairs a registration that an entry of an earlier run, or of another
            // process with the same id, has replaced.
            let is_repaired = writes.iter().any(|other| {
                (other.run.node != run.node || other.run.starts < run.starts)
                    && other.entry.source_node == entry.source_node
                    && other.entry.timestamp >= entry.timestamp
            });
            // A stopping node deletes its registrations, but not after its own next start.
            let is_deleted_at_stop = self.stopped_runs.contains(run) && run.node != write.run.node;
            // The tombstone of MGP1-REC-005 is one millisecond newer than the registration.
            let is_adjacent = write.entry.timestamp.abs_diff(entry.timestamp) <= 1;

            may_be_renewed || is_repaired || is_deleted_at_stop || is_adjacent
        })
    }
}
