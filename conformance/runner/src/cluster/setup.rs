//! The configuration of a cluster.

use serde_json::{Map, Value};
use simulation::network::{Latency, Link};
use simulation::random::{Probability, Stream};
use simulation::time::Micros;

use crate::spec::parameters;

/// The configuration of a cluster.
#[derive(Debug, Clone)]
pub struct Setup {
    /// Number of nodes.
    pub nodes: usize,
    /// Seed of all random numbers.
    pub seed: u64,
    /// The link between any two nodes.
    pub link: Link,
    /// More fields for the `config` of each node (`conformance/ADAPTER.md`).
    pub config: Map<String, Value>,
    /// Whether the oracle checks each datagram.
    pub is_checked: bool,
    /// Whether datagrams are recorded instead of checked.
    pub is_recorded: bool,
    /// Whether datagrams from one node to another never overtake each other.
    pub in_order: bool,
    /// The lease of each node whose adapter supports one; zero for no lease.
    pub lease: Micros,
    /// Whether nodes keep their state across restarts, if their adapter supports that.
    pub saves_state: bool,
}

impl Setup {
    /// Nodes on a network without loss, with the latency of a busy data center.
    pub fn new(nodes: usize, seed: u64) -> Self {
        let latency = Latency::LogNormal { median: Micros::millis(5), sigma: 0.4 };
        let link = Link { latency, loss: Probability::NEVER, duplicate: Probability::NEVER };
        let config = Map::new();
        let setup = Self {
            nodes,
            seed,
            link,
            config,
            is_checked: true,
            is_recorded: false,
            in_order: false,
            lease: Micros::ZERO,
            saves_state: false,
        };

        // Larger clusters work with the defaults too, but stored scenario files rely on these
        // longer timeouts.
        let (suspect, failure) = match nodes {
            0..=30 => return setup,
            31..=100 => (5_000, 10_000),
            101..=200 => (6_000, 12_000),
            _ => (20_000, 40_000),
        };
        setup.with("suspectTimeout", suspect).with("failureTimeout", failure)
    }

    /// Works like [`Self::new`], with the random seed 0.
    pub(crate) fn of_nodes(nodes: usize) -> Self {
        Self::new(nodes, 0)
    }

    /// Sets the random seed of the network and the nodes.
    pub(crate) fn random_seed(self, seed: u64) -> Self {
        Self { seed, ..self }
    }

    /// Returns when each of the first nodes starts, which is within the first second.
    pub(super) fn start_times(&self) -> Vec<Micros> {
        let mut random = Stream::new(self.seed, "starts");
        (0..self.nodes).map(|_| Micros(random.below_u64(Micros::seconds(1).0))).collect()
    }

    /// Makes all times ten times shorter.
    pub fn ten_times_faster(mut self) -> Self {
        for parameter in parameters::all().iter().filter(|parameter| parameter.scales) {
            self = self.with(parameter.name, parameter.default / 10);
        }
        self
    }

    /// The value that the nodes get for a parameter of chapter 11.
    pub fn parameter(&self, name: &str) -> u64 {
        let given = self.config.get(name).and_then(Value::as_u64);
        given.unwrap_or_else(|| parameters::default(name))
    }

    /// Sets a parameter of chapter 11 or another field of `config`.
    pub fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.config.insert(name.to_owned(), value.into());
        self
    }
}
