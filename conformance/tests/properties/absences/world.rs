//! A cluster, and what its nodes must hold in the end.
//!
//! No two writes are concurrent, so the last write of a key must win. A node *remembers* that write
//! if the node has held it, and has not lost its store since.

use std::collections::{BTreeMap, BTreeSet};

use conformance_runner::cluster::Cluster;
use conformance_runner::verdict::CaseError;
use serde_json::{Value, json};
use simulation::time::Micros;

const HOUR: i64 = 3_600_000;
/// A stop takes at most five seconds, unless the node is paused.
const STOP_TIME: Micros = Micros::seconds(6);
/// The nodes have this many seconds to converge in the end.
const CONVERGENCE_SECONDS: u64 = 120;

/// The last accepted write or deletion of a key.
struct LastWrite {
    /// As in an adapter's `state`.
    entry: Value,
    remembered_by: BTreeSet<usize>,
}

impl LastWrite {
    fn is_deletion(&self) -> bool {
        self.entry["deleted"] == true
    }
}

#[derive(Default)]
pub struct Outcome {
    /// The violations of the property.
    pub problems: Vec<String>,
    /// Whether a node returned with a key that had been deleted.
    pub has_stale_return: bool,
    /// Whether a deleted key came back after every node had forgotten its deletion.
    pub has_undone_deletion: bool,
}

pub struct World<'a> {
    pub cluster: Cluster<'a>,
    last_writes: BTreeMap<String, LastWrite>,
    writes: u64,
    outcome: Outcome,
}

impl<'a> World<'a> {
    pub fn new(cluster: Cluster<'a>) -> Self {
        Self { cluster, last_writes: BTreeMap::new(), writes: 0, outcome: Outcome::default() }
    }

    /// Writes a value that no other write has.
    pub fn set(&mut self, node: usize, key: &str) -> Result<(), CaseError> {
        self.writes += 1;
        self.cluster.set(node, key, self.writes)?;
        self.note_write(node, key)
    }

    /// Deletes a key if the node has it.
    pub fn delete(&mut self, node: usize, key: &str) -> Result<(), CaseError> {
        match self.cluster.command(node, "delete", json!({"key": key}))? {
            Some(_refusal) => Ok(()),
            None => self.note_write(node, key),
        }
    }

    fn note_write(&mut self, node: usize, key: &str) -> Result<(), CaseError> {
        let entry = self.cluster.state(node)?["entries"][key].take();
        let write = LastWrite { entry, remembered_by: BTreeSet::from([node]) };
        self.last_writes.insert(key.to_owned(), write);
        // The next write gets a later timestamp, on whichever node it is made.
        self.cluster.run_for(Micros::millis(2))
    }

    /// Notes which of the last writes each running node holds.
    fn observe(&mut self) -> Result<(), CaseError> {
        for node in self.cluster.running() {
            let entries = self.cluster.state(node)?["entries"].take();
            for (key, write) in &mut self.last_writes {
                if entries[key] == write.entry {
                    write.remembered_by.insert(node);
                }
            }
        }
        Ok(())
    }

    /// Stops a node cleanly, and waits until it has left.
    pub fn stop(&mut self, node: usize) -> Result<(), CaseError> {
        self.observe()?;
        self.cluster.stop(node)?;
        self.cluster.run_until(STOP_TIME, |cluster| Ok(!cluster.is_stopping(node))).map(drop)
    }

    pub fn crash(&mut self, node: usize) -> Result<(), CaseError> {
        self.observe()?;
        self.cluster.kill(node)
    }

    /// Empties the state directory of a node that is down.
    pub fn lose_store(&mut self, node: usize) {
        self.cluster.wipe(node);
        for write in self.last_writes.values_mut() {
            write.remembered_by.remove(&node);
        }
    }

    /// Starts or resumes a node.
    pub fn bring_back(&mut self, node: usize) -> Result<(), CaseError> {
        self.cluster.start(node)?;

        let entries = self.cluster.state(node)?["entries"].take();
        let mut deletions = self.last_writes.iter().filter(|(_, write)| write.is_deletion());
        self.outcome.has_stale_return |= deletions.any(|(key, _)| entries[key]["deleted"] == false);
        self.cluster.resume(node)
    }

    /// Advances all wall clocks. Only a few seconds before and after that step are simulated.
    pub fn wait_hours(&mut self, hours: i64) -> Result<(), CaseError> {
        self.cluster.run_for(Micros::seconds(2))?;
        self.observe()?;
        for node in 0..self.cluster.nodes().len() {
            self.cluster.step_clock(node, hours * HOUR);
        }
        self.cluster.run_for(Micros::seconds(2))
    }

    /// Waits until the running nodes list each other and hold the same entries.
    pub fn converge(&mut self) -> Result<bool, CaseError> {
        for _ in 0..CONVERGENCE_SECONDS {
            if self.cluster.all_alive() && self.cluster.all_equal()? {
                return Ok(true);
            }
            self.cluster.run_for(Micros::seconds(1))?;
        }
        Ok(false)
    }

    /// Compares the final stores with the last writes, and removes the nodes from their adapters.
    pub fn finish(mut self) -> Result<Outcome, CaseError> {
        if !self.converge()? {
            self.outcome.problems.push("the nodes do not converge".to_owned());
        }

        for node in self.cluster.up() {
            let entries = self.cluster.state(node)?["entries"].take();
            self.check_store(node, &entries);
            self.cluster.kill(node)?;
        }
        Ok(self.outcome)
    }

    fn check_store(&mut self, node: usize, entries: &Value) {
        let id = &self.cluster.nodes()[node].id;
        for (key, write) in &self.last_writes {
            let held = &entries[key];
            if held["value"] == write.entry["value"] {
                continue;
            }

            if write.remembered_by.is_empty() {
                self.outcome.has_undone_deletion |= write.is_deletion();
            } else {
                self.outcome.problems.push(format!(
                    "{id} holds {held} for {key:?}, but the nodes {:?} remember {}",
                    write.remembered_by, write.entry
                ));
            }
        }
    }
}
