//! Questions about the cluster as a whole.

use std::collections::BTreeSet;

use serde_json::Value;
use simulation::time::Micros;

use super::{Cluster, ClusterNode, Report};
use crate::oracle::json_equal;
use crate::verdict::CaseError;

impl Cluster<'_> {
    /// The numbers of the nodes that are running and not paused.
    pub fn up(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].is_up()).collect()
    }

    /// The numbers of the nodes that are running, including paused nodes.
    pub fn running(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].machine.is_some()).collect()
    }

    /// Whether another node has the same id as this node.
    pub(super) fn has_shared_id(&self, node: usize) -> bool {
        self.nodes.iter().filter(|other| other.id == self.nodes[node].id).count() > 1
    }

    /// Describes the first few running nodes that some other node does not list as ALIVE.
    pub(super) fn missing_members(&self) -> String {
        const SHOWN: usize = 6;

        let up = || self.nodes.iter().filter(|node| node.is_up());
        let pairs = up().flat_map(|node| up().map(move |other| (node, other)));
        let missing = pairs.filter(|(node, other)| {
            node.address != other.address && !node.lists_as_alive(other.address)
        });

        let mut lines = Vec::new();
        for (node, other) in missing.take(SHOWN) {
            lines.push(match node.members.get(&other.address) {
                Some(state) => format!("{} lists {} as {state}", node.id, other.id),
                None => format!("{} does not list {}", node.id, other.id),
            });
        }
        lines.join("; ")
    }

    /// Whether all running nodes list each other as ALIVE.
    pub fn all_alive(&self) -> bool {
        let up: Vec<&ClusterNode> = self.nodes.iter().filter(|node| node.is_up()).collect();
        let sees = |node: &ClusterNode, other: &ClusterNode| {
            node.address == other.address || node.lists_as_alive(other.address)
        };

        // Compare the sizes first, because that is fast and they differ until the cluster has
        // formed.
        up.iter().all(|node| node.members.len() + 1 >= up.len())
            && up.iter().all(|node| up.iter().all(|other| sees(node, other)))
    }

    /// Whether all running nodes have that value for a key. Null means that there is none.
    pub fn all_have(&mut self, key: &str, value: &Value) -> Result<bool, CaseError> {
        for node in 0..self.nodes.len() {
            if self.nodes[node].is_up() && !json_equal(&self.get(node, key)?["value"], value) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether all nodes have started at least once.
    pub fn is_started(&self) -> bool {
        self.nodes.iter().all(|node| node.starts > 0)
    }

    /// Whether all running nodes hold the same entries, tombstones included.
    pub fn all_equal(&mut self) -> Result<bool, CaseError> {
        let mut first = None;
        for node in self.up() {
            let entries = self.state(node)?["entries"].take();
            if !json_equal(first.get_or_insert_with(|| entries.clone()), &entries) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns how long a write, given by its time and node, took to reach all running nodes.
    /// Returns `None` if it did not reach them all.
    pub fn spread(&self, at: Micros, writer: usize, key: &str) -> Option<Micros> {
        self.spread_of_all(at, writer, &[key.to_owned()])
    }

    /// How long the slowest of several keys that were written together took to reach all nodes.
    pub(super) fn spread_of_all(
        &self,
        at: Micros,
        writer: usize,
        keys: &[String],
    ) -> Option<Micros> {
        // Each other node has to report each key.
        let others =
            (0..self.nodes.len()).filter(|node| *node != writer && self.nodes[*node].is_up());
        let mut missing: BTreeSet<(usize, &str)> =
            others.flat_map(|node| keys.iter().map(move |key| (node, key.as_str()))).collect();

        let mut later = self.reports.iter().filter(|report| report.at >= at);
        let mut latest = at;
        while !missing.is_empty() {
            let Report { at, node, event } =
                later.find(|report| report.event["event"] == "entry")?;
            missing.remove(&(*node, event["key"].as_str().unwrap_or_default()));
            latest = *at;
        }
        Some(latest.since(at))
    }
}
