//! What the simulator knows about one node.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde_json::Value;
use simulation::time::Micros;

use super::DatagramInFlight;
use crate::virtual_time::AdapterNode;

/// One node of a cluster, running or not.
#[derive(Debug, Clone)]
pub struct ClusterNode {
    /// Its id.
    pub id: String,
    /// Where it listens.
    pub address: SocketAddr,
    /// Its wall clock minus true time, in milliseconds.
    pub clock: i64,
    /// The `updated` that it must announce since its latest start.
    pub updated: u64,
    /// The state of each member, from this node's events.
    pub members: BTreeMap<SocketAddr, String>,
    /// Whether it has reported the end of its initial sync since its latest start.
    pub is_synchronized: bool,
    /// How often its events have been compared with its state.
    pub(super) spot_checks: usize,
    /// The node in the adapter, while it runs.
    pub(super) machine: Option<AdapterNode>,
    /// How often it has started.
    pub(super) starts: u64,
    /// When it last started, if it has started.
    pub(super) started_at: Micros,
    /// While it is paused, the datagrams that are waiting for it.
    pub(super) paused: Option<Vec<(SocketAddr, DatagramInFlight)>>,
    /// Its next tick in the queue, in milliseconds.
    pub(super) wake: Option<u64>,
    /// When it was last started, paused, resumed, partitioned or killed.
    pub(super) disturbed_at: Micros,
    /// When it was last started or partitioned. Its own pause is no reason to mark peers DEAD.
    pub(super) separated_at: Micros,
    /// When its latest series of pauses began, with less than the detection time between them.
    pub(super) paused_at: Micros,
    /// When it leaves at the latest, if it was told to stop.
    pub(super) leaves_by: Option<Micros>,
    /// Whether it has received the stop signal. A paused node receives the signal when it resumes.
    pub(super) has_stop_signal: bool,
    /// Whether its current run has a lease (chapter 18).
    pub(super) has_lease: bool,
    /// Whether its current run has a state directory.
    pub(super) saves_state: bool,
    /// The content of its state directory.
    pub(super) saved: Option<Value>,
    /// The content of its key file, if that has changed since the cluster was set up.
    pub(super) key_file: Option<String>,
}

impl ClusterNode {
    pub(super) fn new(id: String, address: SocketAddr, clock: i64, now: Micros) -> Self {
        Self {
            id,
            address,
            clock,
            updated: 0,
            members: BTreeMap::new(),
            is_synchronized: false,
            spot_checks: 0,
            machine: None,
            starts: 0,
            started_at: now,
            paused: None,
            wake: None,
            disturbed_at: now,
            separated_at: now,
            paused_at: now,
            leaves_by: None,
            has_stop_signal: false,
            has_lease: false,
            saves_state: false,
            saved: None,
            key_file: None,
        }
    }

    /// Whether it is running and not paused.
    pub fn is_up(&self) -> bool {
        self.machine.is_some() && self.paused.is_none()
    }

    /// Whether it is paused.
    pub fn is_paused(&self) -> bool {
        self.machine.is_some() && self.paused.is_some()
    }

    /// Whether it has ever run.
    pub fn has_started(&self) -> bool {
        self.starts > 0
    }

    /// Whether it lists the member at this address as ALIVE.
    pub fn lists_as_alive(&self, address: SocketAddr) -> bool {
        self.members.get(&address).is_some_and(|state| state == "ALIVE")
    }
}
