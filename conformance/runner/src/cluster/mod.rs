//! Clusters of state machines in virtual time, on the seeded network of `simulation`. The same seed
//! gives the same run.
//!
//! A [`Cluster`] drives the nodes of one adapter. [`Mixed`] combines several implementations into
//! one adapter. The oracle checks every datagram.
//!
//! Nodes are numbered from 0. The cluster's methods are grouped by topic: `lifecycle` starts and
//! stops nodes, `partitions` separates them, `requests` writes and reads, `events` lets time pass,
//! and `queries` and `assertions` examine the result.

mod assertions;
mod conversation;
mod deaths;
mod events;
mod forgeries;
mod invariants;
mod lifecycle;
mod node;
mod partitions;
mod queries;
mod requests;
mod scenario;
mod setup;
mod steps;
mod support;
mod wrong_events;

pub use crate::implementation::adapter::mixed::{Mixed, adapters, mixed};
pub use crate::implementation::all_but_mixed as repository_nodes;
pub(crate) use forgeries::forgery;
pub use forgeries::{FORGERIES, send_forgeries};
pub use invariants::{Coverage, Exemption, FailedCheck, Invariant};
pub use node::ClusterNode;
pub use scenario::{ClockStep, Datagrams, Scenario, ScenarioEvent, ScenarioResult, Write};
pub use setup::Setup;
pub use simulation::clock::EPOCH;
pub use support::Support;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;

use serde_json::Value;
use simulation::clock::Clock;
use simulation::network::Network;
use simulation::time::Micros;

use crate::implementation::{Adapter, AdapterError};
use crate::verdict::CaseError;
use crate::virtual_time::SentDatagram;

/// How many nodes, starting with node 0, are the seed nodes of the cluster.
const SEEDS: usize = 3;

/// An event that a node reported. Changes to ALIVE and SUSPECT are not kept.
#[derive(Debug, Clone, PartialEq)]
pub struct Report {
    /// Virtual time.
    pub at: Micros,
    /// Number of the node.
    pub node: usize,
    /// The event of `conformance/ADAPTER.md`.
    pub event: Value,
}

/// A datagram that a node sent to another one.
#[derive(Debug, Clone)]
pub struct Recorded {
    /// Virtual time.
    pub at: Micros,
    /// The virtual times at which it arrives: none if it is lost.
    pub arrivals: Vec<Micros>,
    /// Source.
    pub from: SocketAddr,
    /// Destination.
    pub to: SocketAddr,
    /// Payload.
    pub bytes: Vec<u8>,
}

/// A node that left the cluster, and the entries that it held.
#[derive(Debug, Clone)]
pub struct DepartedNode {
    /// Number of the node.
    pub node: usize,
    /// When it was told to stop.
    pub told_at: Micros,
    /// The entries by key, in the form of the adapter's `state` response.
    pub entries: Value,
}

/// A datagram on its way.
#[derive(Debug, Clone)]
enum DatagramInFlight {
    /// A node of the cluster has sent it. Duplicates share the data.
    FromNode(Rc<SentDatagram>),
    /// The test case has made it up.
    Foreign(Vec<u8>),
}

/// Something that is due at a virtual time. Each `usize` is the number of a node.
enum Event {
    Start(usize),
    Wake(usize),
    Arrive { from: SocketAddr, to: usize, datagram: DatagramInFlight },
}

/// Nodes, the network between them, and their clock.
pub struct Cluster<'a> {
    adapter: &'a mut dyn Adapter,
    setup: Setup,
    support: Support,
    nodes: Vec<ClusterNode>,
    /// The number of the node at each address.
    hosts: BTreeMap<SocketAddr, usize>,
    network: Network,
    clock: Clock<Event>,
    /// One side of each partition that has not healed.
    islands: Vec<Vec<usize>>,
    /// When the last datagram from one node to another arrives.
    last_arrivals: BTreeMap<(usize, usize), Micros>,
    /// After this time without a disturbance, no node may call another one DEAD.
    detection_time: Micros,
    /// Counts the reports and departures. [`Self::run_until`] checks its goal whenever it grows.
    changes: u64,
    /// What was done to the cluster, oldest first.
    actions: Vec<steps::RecordedAction>,
    recent_traffic: conversation::RecentTraffic,
    /// How often a node marked a member DEAD that was down, paused or partitioned from it.
    true_deaths: u64,
    /// How often a node marked a member DEAD that was reachable, but not for long enough.
    excused_deaths: u64,
    /// The first difference that was found between a node's events and its state.
    wrong_events: Option<AdapterError>,
    /// The reports of the nodes, oldest first.
    pub reports: Vec<Report>,
    /// How often a node called a member SUSPECT.
    pub suspicions: usize,
    /// Reports that called a running and reachable node DEAD.
    pub wrong_deaths: Vec<Report>,
    /// The nodes that left since they were last taken.
    pub departures: Vec<DepartedNode>,
    /// The nodes' datagrams, if the setup records them.
    pub recorded: Vec<Recorded>,
    /// Number of datagrams that the nodes sent.
    pub datagrams: u64,
    /// Bytes that the nodes sent.
    pub bytes: u64,
    /// The bytes that the nodes sent to addresses outside the cluster, by host.
    pub bytes_to_others: BTreeMap<IpAddr, u64>,
}

impl<'a> Cluster<'a> {
    /// A cluster whose nodes start within the first second.
    pub fn new(adapter: &'a mut dyn Adapter, setup: Setup) -> Result<Self, CaseError> {
        let support = Support::of(adapter)?;
        let two_rounds = setup.parameter("gossipInterval").saturating_mul(2);
        let detection_time =
            Micros::millis(setup.parameter("failureTimeout").saturating_add(two_rounds));

        let mut cluster = Self {
            adapter,
            support,
            nodes: Vec::new(),
            hosts: BTreeMap::new(),
            network: Network::new(setup.seed, setup.link),
            clock: Clock::default(),
            islands: Vec::new(),
            last_arrivals: BTreeMap::new(),
            detection_time,
            changes: 0,
            actions: Vec::new(),
            recent_traffic: conversation::RecentTraffic::default(),
            true_deaths: 0,
            excused_deaths: 0,
            wrong_events: None,
            reports: Vec::new(),
            suspicions: 0,
            wrong_deaths: Vec::new(),
            departures: Vec::new(),
            recorded: Vec::new(),
            datagrams: 0,
            bytes: 0,
            bytes_to_others: BTreeMap::new(),
            setup,
        };

        for (node, at) in cluster.setup.start_times().into_iter().enumerate() {
            cluster.add_node(None, 0);
            cluster.clock.schedule(at, Event::Start(node));
        }
        Ok(cluster)
    }

    /// Virtual time.
    pub fn now(&self) -> Micros {
        self.clock.now()
    }

    /// True time in milliseconds since 1970.
    pub fn wall(&self) -> u64 {
        self.clock.wall(0)
    }

    /// `failureTimeout` and two rounds. After this time, nodes know about a failure.
    pub fn detection_time(&self) -> Micros {
        self.detection_time
    }

    /// The value that the nodes get for a parameter of chapter 11.
    pub fn parameter(&self, name: &str) -> u64 {
        self.setup.parameter(name)
    }

    /// The events with that name that a node reported.
    pub fn reports_of(&self, node: usize, name: &str) -> impl Iterator<Item = &Value> {
        let wanted = move |report: &&Report| report.node == node && report.event["event"] == name;
        self.reports.iter().filter(wanted).map(|report| &report.event)
    }

    /// Returns all nodes, including those that are not running.
    pub fn nodes(&self) -> &[ClusterNode] {
        &self.nodes
    }

    /// Returns the network, so that a case can change its links.
    pub fn network(&mut self) -> &mut Network {
        &mut self.network
    }

    /// Whether a node other than `except` was started, paused, resumed or partitioned within the
    /// last `period`.
    fn was_disturbed_within(&self, period: Micros, except: Option<usize>) -> bool {
        let mut others =
            self.nodes.iter().enumerate().filter(|(number, _)| Some(*number) != except);
        others.any(|(_, node)| self.clock.now().since(node.disturbed_at) < period)
    }
}
