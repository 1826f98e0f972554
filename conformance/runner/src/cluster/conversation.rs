//! Shows what two nodes last sent each other when a datagram of one of them violates a rule.

use std::collections::VecDeque;
use std::net::SocketAddr;

use simulation::time::Micros;

use super::{Cluster, DatagramInFlight};
use crate::journal;
use crate::verdict::{CaseError, Direction, LoggedDatagram};

/// The datagrams that a cluster remembers. In a small cluster, they span many `gossipInterval`s.
const REMEMBERED: usize = 512;
/// The earlier datagrams that a violation gets. With its own, they are as many as a report shows.
const SHOWN: usize = 3;

/// The last datagrams of all nodes, oldest first.
#[derive(Debug, Clone, Default)]
pub(super) struct RecentTraffic(VecDeque<Transfer>);

/// A datagram from the point of view of the node that has sent or received it.
#[derive(Debug, Clone)]
struct Transfer {
    at: Micros,
    node: usize,
    direction: Direction,
    peer: SocketAddr,
    datagram: DatagramInFlight,
}

impl Transfer {
    fn to_logged(&self) -> LoggedDatagram {
        let bytes = match &self.datagram {
            DatagramInFlight::FromNode(sent) => sent.bytes.clone(),
            DatagramInFlight::Foreign(bytes) => bytes.to_vec(),
        };
        let at_ms = self.at.as_millis();
        LoggedDatagram { at_ms, direction: self.direction, peer: Some(self.peer), bytes }
    }
}

/// Only test cases keep a journal, so `simulate` and `search` do not pay for any of this.
fn is_in_test_case() -> bool {
    journal::with(|_| ()).is_some()
}

impl Cluster<'_> {
    /// Remembers that a node has just sent or received a datagram.
    pub(super) fn remember(
        &mut self,
        node: usize,
        direction: Direction,
        peer: SocketAddr,
        datagram: &DatagramInFlight,
    ) {
        if !is_in_test_case() {
            return;
        }

        let recent = &mut self.recent_traffic.0;
        if recent.len() == REMEMBERED {
            recent.pop_front();
        }
        recent.push_back(Transfer {
            at: self.clock.now(),
            node,
            direction,
            peer,
            datagram: datagram.clone(),
        });
    }

    /// If a datagram of `node` has caused the error, says who its destination is, and adds the
    /// datagrams that the two exchanged before.
    pub(super) fn add_conversation(&self, node: usize, mut error: CaseError) -> CaseError {
        let CaseError::Violated(violation) = &mut error else { return error };
        let [LoggedDatagram { peer: Some(peer), .. }] = violation.evidence[..] else {
            return error;
        };
        if !is_in_test_case() {
            return error;
        }

        let recent = self.recent_traffic.0.iter().rev();
        let between = recent.filter(|transfer| transfer.node == node && transfer.peer == peer);
        violation.evidence.extend(between.take(SHOWN).map(Transfer::to_logged));

        let other = match self.nodes.iter().position(|other| other.address == peer) {
            Some(other) => self.introduce(other),
            None => format!("{peer}, where no node is"),
        };
        let id = &self.nodes[node].id;
        let state = self.nodes[node].members.get(&peer).map_or("no member", String::as_str);
        violation.trace.notes.extend([
            format!("the datagrams are those of {} with {other}", self.introduce(node)),
            format!("by the earlier events of {id}, {peer} is {state}"),
        ]);
        error
    }

    fn introduce(&self, number: usize) -> String {
        let node = &self.nodes[number];
        let start = if node.has_started() {
            format!("last started at {} ms", node.started_at.as_millis())
        } else {
            "not started yet".to_owned()
        };
        format!("{} at {} ({start})", node.id, node.address)
    }
}
