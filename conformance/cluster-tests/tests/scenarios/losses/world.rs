//! Applications that use their nodes as the library does, in a cluster with default parameters.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::{Range, RangeInclusive};

use rand::distr::{Alphanumeric, SampleString};

use crate::support::*;

/// Short jobs run on this host and the following ones.
pub const JOB: usize = 100;
/// The longest default stop, and one step of the simulation.
const LONGEST_STOP: u64 = 20_010;

/// What some stops did.
#[derive(Debug, Default)]
pub struct Stops {
    pub count: usize,
    /// The stops after which no other node has one of the application's writes.
    pub lost: usize,
    /// Those of them that did not report each such write.
    pub unreported: usize,
    /// The stops that failed although nothing was lost.
    pub false_alarms: usize,
    pub longest_ms: u64,
}

impl Stops {
    pub fn add(&mut self, other: &Self) {
        self.count += other.count;
        self.lost += other.lost;
        self.unreported += other.unreported;
        self.false_alarms += other.false_alarms;
        self.longest_ms = self.longest_ms.max(other.longest_ms);
    }
}

pub struct World {
    pub net: Network,
    /// The settings of new nodes.
    pub settings: Settings,
    /// The nodes whose applications write once a second until their stop begins.
    pub steady_writers: Vec<usize>,
    /// The last accepted write or deletion of each node and key, without registrations.
    pub written: BTreeMap<(usize, String), Entry>,
    next_key: usize,
    longest_stop: u64,
}

impl World {
    pub fn new(lineup: Lineup) -> Self {
        Self {
            net: lineup.network(),
            settings: defaults(),
            steady_writers: Vec::new(),
            written: BTreeMap::new(),
            next_key: 0,
            longest_stop: 0,
        }
    }

    pub fn wait_one_of(&mut self, times: &[u64]) {
        let time = self.net.pick(times);
        self.wait(time);
    }

    pub fn wait_within(&mut self, times: RangeInclusive<u64>) {
        let time = self.net.random.random_range(times);
        self.wait(time);
    }

    /// Lets time pass, during which the steady writers write.
    pub fn wait(&mut self, time: u64) {
        if self.steady_writers.is_empty() {
            return self.net.run(time);
        }
        for _ in 0..time {
            self.net.run(1);
            for node in self.steady_writers.clone() {
                // Each node has its own moment in the second.
                if self.net.now() % 1_000 == node as u64 * 173 {
                    self.set(node, &format!("load{node}"), 8).unwrap();
                }
            }
        }
    }

    pub fn start(&mut self, node: usize, seed_nodes: Range<usize>) {
        self.net.start(node, seeds(seed_nodes).and(self.settings.clone()));
    }

    /// Starts a node, and waits until it is ready.
    pub fn join(&mut self, node: usize, seeds: Range<usize>) {
        self.start(node, seeds);
        self.net.until(40_000, |net| net[node].is_loaded());
    }

    /// Starts a cluster of one of these sizes, whose seeds are its first node or its first two.
    pub fn cluster(&mut self, sizes: &[usize]) -> Range<usize> {
        let size = self.net.pick(sizes);
        let seeds = self.net.pick(&[1, size.min(2)]);
        for node in 0..size {
            self.start(node, 0..seeds);
            self.wait_within(0..=400);
        }
        self.wait(2_500);
        0..size
    }

    /// Partitions the jobs from the other nodes.
    pub fn cut_off_jobs(&mut self) {
        self.net.cut = |from, to| (from >= host(JOB)) != (to >= host(JOB));
    }

    /// Writes a random value of this length.
    pub fn set(&mut self, node: usize, key: &str, length: usize) -> Result<(), Refusal> {
        let value = Alphanumeric.sample_string(&mut self.net.random, length);
        self.net[node].check_clock(self.net.time(node), None)?;
        self.net.try_set(node, key, value.into())?;
        self.written.insert((node, key.to_owned()), self.net[node].entry(key).unwrap());
        Ok(())
    }

    pub fn delete(&mut self, node: usize, key: &str) -> Result<(), Refusal> {
        let was_registered = self.net[node].entry(key).is_some_and(|entry| entry.registered);
        self.net[node].check_clock(self.net.time(node), Some(key))?;
        self.net.try_delete(node, key)?;
        if !was_registered {
            let tombstone = self.net[node].contents().entries[key].clone();
            self.written.insert((node, key.to_owned()), tombstone);
        }
        Ok(())
    }

    /// Writes new keys.
    pub fn burst(&mut self, node: usize, count: usize, length: usize) {
        for _ in 0..count {
            self.next_key += 1;
            self.set(node, &format!("w{}", self.next_key), length).unwrap();
        }
    }

    /// Begins default stops at random moments within `spread`, and waits until all have ended.
    pub fn stop(&mut self, nodes: impl IntoIterator<Item = usize>, spread: u64) {
        let began = self.net.now();
        let mut moments: Vec<_> = nodes
            .into_iter()
            .map(|node| (self.net.random.random_range(0..=spread), node))
            .collect();
        moments.sort_unstable();

        for &(moment, node) in &moments {
            self.wait(began + moment - self.net.now());
            self.steady_writers.retain(|writer| *writer != node);
            self.net.begin_stop(node, None);
        }

        let last_began = self.net.now();
        while !moments.iter().all(|(_, node)| self.net[*node].has_left()) {
            assert!(self.net.now() - last_began < LONGEST_STOP);
            self.wait(10);
        }
        self.longest_stop = self.longest_stop.max(self.net.now() - last_began);
    }

    /// Checks the results of some stops. While any node stays, only the staying nodes count as holders.
    pub fn check(&mut self, stopped: impl IntoIterator<Item = usize>) -> Stops {
        self.net.cut = |_, _| false;
        self.net.loss = 0.0;
        // A slow node works through its backlog meanwhile.
        self.wait(11_000);

        let mut holders = self.net.addresses();
        let stays = |node: &SocketAddr| !self.net[*node].has_left();
        if holders.iter().any(stays) {
            holders.retain(stays);
        }

        let mut stops = Stops { longest_ms: self.longest_stop, ..Stops::default() };
        for node in stopped {
            let is_held = |key: &String, entry| {
                let mut others = holders.iter().filter(|holder| **holder != host(node));
                others.any(|other| self.net[*other].contents().entries.get(key) == Some(entry))
            };
            let own = self.written.iter().filter(|((writer, _), _)| *writer == node);
            let lost = own.filter(|((_, key), entry)| !is_held(key, *entry));
            let lost = Vec::from_iter(lost.map(|((_, key), _)| key));

            let reported = &self.net[node].status().lost_writes;
            let is_own = |key: &String| self.written.contains_key(&(node, key.clone()));
            assert!(reported.iter().all(is_own), "node {node} reports {reported:?}");
            assert!(reported.is_sorted());

            stops.count += 1;
            stops.lost += usize::from(!lost.is_empty());
            stops.unreported += usize::from(lost.iter().any(|key| !reported.contains(key)));
            stops.false_alarms += usize::from(lost.is_empty() && !reported.is_empty());
        }
        stops
    }
}
