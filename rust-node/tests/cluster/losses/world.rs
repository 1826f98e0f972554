//! Applications that use their nodes as the library does, in a cluster with default parameters.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use mumbai_gossip::protocol::{Config, Machine, Now};
use mumbai_gossip::wire::{Entry, Reason};
use rand::RngExt;
use rand::distr::{Alphanumeric, SampleString};
use rand::seq::IndexedRandom;

use crate::network::{Network, host};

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
    /// Those of them that did not fail.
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
    /// The hex digit that the encryption key of new nodes repeats.
    pub key: Option<&'static str>,
    /// The nodes whose applications write once a second until their stop begins.
    pub steady_writers: Vec<usize>,
    /// The last accepted write or deletion of each node and key, without registrations.
    pub written: BTreeMap<(usize, String), Arc<Entry>>,
    next_key: usize,
    longest_stop: u64,
}

impl World {
    pub fn new(seed: u64) -> Self {
        Self {
            net: Network::new(seed),
            key: None,
            steady_writers: Vec::new(),
            written: BTreeMap::new(),
            next_key: 0,
            longest_stop: 0,
        }
    }

    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        *choices.choose(&mut self.net.random).unwrap()
    }

    pub fn wait_one_of(&mut self, times: &[u64]) {
        let time = self.pick(times);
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
                if self.net.now % 1_000 == node as u64 * 173 {
                    self.set(node, &format!("load{node}"), 8).unwrap();
                }
            }
        }
    }

    pub fn start(&mut self, node: usize, seeds: Range<usize>, clock: i64) {
        let mut config = Config::new(format!("n{node:03}"), host(node));
        config.seeds = seeds.map(host).collect();
        config.keyring = self.key.map(|digit| digit.repeat(64).parse().unwrap());
        self.net.start(config, clock);
    }

    /// Starts a node, and waits until it is ready.
    pub fn join(&mut self, node: usize, seeds: Range<usize>) {
        self.start(node, seeds, 0);
        self.net.until(40_000, |net| net.machine(host(node)).is_loaded());
    }

    /// Starts a cluster of one of these sizes, whose seeds are its first node or its first two.
    pub fn cluster(&mut self, sizes: &[usize]) -> Range<usize> {
        let size = self.pick(sizes);
        let seeds = self.pick(&[1, size.min(2)]);
        for node in 0..size {
            self.start(node, 0..seeds, 0);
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
    pub fn set(&mut self, node: usize, key: &str, length: usize) -> Result<(), Reason> {
        let value = Alphanumeric.sample_string(&mut self.net.random, length).into();
        self.write(node, key, |machine, now| {
            machine.check_clock(now)?;
            machine.set(now, key, &value)
        })
    }

    pub fn delete(&mut self, node: usize, key: &str) -> Result<(), Reason> {
        self.write(node, key, |machine, now| {
            machine.check_clock_to_delete(now, key)?;
            machine.delete(now, key)
        })
    }

    fn write(
        &mut self,
        node: usize,
        key: &str,
        write: impl FnOnce(&mut Machine, Now) -> Result<(), Reason>,
    ) -> Result<(), Reason> {
        let was_registered = self.machine(node).get(key).is_some_and(|entry| entry.registered);
        self.net.call(host(node), write)?;
        if !was_registered {
            let entry = Arc::clone(self.machine(node).stored_entry(key).unwrap());
            self.written.insert((node, key.to_owned()), entry);
        }
        Ok(())
    }

    pub fn register(&mut self, node: usize, key: &str) {
        self.net.call(host(node), |machine, now| machine.register(now, key, &1.into())).unwrap();
    }

    /// Writes new keys.
    pub fn burst(&mut self, node: usize, count: usize, length: usize) {
        for _ in 0..count {
            self.next_key += 1;
            self.set(node, &format!("w{}", self.next_key), length).unwrap();
        }
    }

    pub fn machine(&self, node: usize) -> &Machine {
        self.net.machine(host(node))
    }

    /// Begins default stops at random moments within `spread`, and waits until all have ended.
    pub fn stop(&mut self, nodes: impl IntoIterator<Item = usize>, spread: u64) {
        let began = self.net.now;
        let mut moments: Vec<_> = nodes
            .into_iter()
            .map(|node| (self.net.random.random_range(0..=spread), node))
            .collect();
        moments.sort_unstable();

        for &(moment, node) in &moments {
            self.wait(began + moment - self.net.now);
            self.steady_writers.retain(|writer| *writer != node);
            self.net.call(host(node), |machine, now| machine.stop(now, Duration::MAX));
        }

        let last_began = self.net.now;
        while !moments.iter().all(|(_, node)| self.machine(*node).has_left()) {
            assert!(self.net.now - last_began < LONGEST_STOP);
            self.wait(10);
        }
        self.longest_stop = self.longest_stop.max(self.net.now - last_began);
    }

    /// Checks the results of some stops. While any node stays, only the staying nodes count as holders.
    pub fn check(&mut self, stopped: impl IntoIterator<Item = usize>) -> Stops {
        self.net.cut = |_, _| false;
        self.net.loss = 0.0;
        // A slow node works through its backlog meanwhile.
        self.wait(11_000);

        let mut holders = self.net.addresses();
        let stays = |node: &SocketAddr| !self.net.machine(*node).has_left();
        if holders.iter().any(stays) {
            holders.retain(stays);
        }

        let mut stops = Stops { longest_ms: self.longest_stop, ..Stops::default() };
        for node in stopped {
            let is_held = |entry: &Arc<Entry>| {
                let mut others = holders.iter().filter(|holder| **holder != host(node));
                others.any(|other| self.net.machine(*other).stored_entry(&entry.key) == Some(entry))
            };
            let mut own = self.written.iter().filter(|((writer, _), _)| *writer == node);
            let is_lost = own.any(|(_, entry)| !is_held(entry));
            let has_failed = !self.machine(node).lost_writes().is_empty();

            stops.count += 1;
            stops.lost += usize::from(is_lost);
            stops.unreported += usize::from(is_lost && !has_failed);
            stops.false_alarms += usize::from(has_failed && !is_lost);
        }
        stops
    }
}
